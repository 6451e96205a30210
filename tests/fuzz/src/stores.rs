//! Files with keys and certificates: PEM, PKCS12 and JKS.

use std::fs;

use ironkeeper::auth::base64;
use ironkeeper::tls::der::{Der, SEQUENCE, write};
use ironkeeper::tls::identity::certify;
use ironkeeper::tls::key_store::KeyStore;
use ironkeeper::tls::password::{salt_and_rounds, utf16};
use sha1_smol::{DIGEST_LENGTH, Sha1};

use crate::golden::golden;

const PASSWORD: &str = "secret";

pub fn run(bytes: &[u8]) {
    if is_slow(bytes) {
        return;
    }
    match KeyStore::read(&with_checksum(bytes), PASSWORD) {
        Ok(store) => store.keys.into_iter().for_each(|key| drop(certify(key))),
        Err(why) => assert!(!why.contains(PASSWORD), "{why}"),
    }
}

/// Many rounds take seconds, as they are meant to, and lead nowhere new.
fn is_slow(bytes: &[u8]) -> bool {
    let mut found = (0..bytes.len()).filter_map(|at| salt_and_rounds(&mut Der(&bytes[at..])));
    found.any(|(_, rounds)| rounds > 100)
}

/// Nothing of a JKS file is read unless it ends with the right one.
fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    match bytes.split_last_chunk::<DIGEST_LENGTH>() {
        Some((content @ [0xfe, 0xed, ..], _)) => {
            let summed = [&utf16(PASSWORD)[..], b"Mighty Aphrodite", content].concat();
            [content, &Sha1::from(summed).digest().bytes()].concat()
        }
        _ => bytes.to_vec(),
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let files = fs::read_dir(golden("stores")).unwrap();
    let mut seeds: Vec<_> = files.map(|file| fs::read(file.unwrap().path()).unwrap()).collect();
    let (key, chain) = KeyStore::read(&seeds[0], PASSWORD).unwrap().keys.remove(0);
    let mut pem = String::new();
    for (label, bytes) in [("PRIVATE KEY", key.secret_der()), ("CERTIFICATE", &chain[0])] {
        pem += &format!("-----BEGIN {label}-----\n");
        base64::encode_into(bytes, &mut pem);
        pem += &format!("\n-----END {label}-----\n");
    }
    seeds.push(pem.into());
    assert!(seeds.iter().all(|seed| !is_slow(seed) && with_checksum(seed) == *seed));
    // Old ciphers, which no change would reach behind their checksum.
    let old = fs::read(golden("stores").join("old.p12")).unwrap();
    let mut old = Der(&old).inside(SEQUENCE).unwrap();
    seeds.push(write(SEQUENCE, &[old.any().unwrap().whole, old.any().unwrap().whole]));
    seeds
}
