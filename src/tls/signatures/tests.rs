//! Compares the verdicts on handshake signatures with those of rustls.

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::internal::msgs::codec::Codec;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{DigitallySignedStruct, SignatureScheme};

use super::{Certificate, PSS_SCHEMES, RSA_PSS, Signatures};
use crate::tls::der::{BIT_STRING, Der, INTEGER, OID, SEQUENCE, tagged, write};

const MESSAGE: &[u8] = b"handshake";

fn rsa_key() -> Vec<u8> {
    KeyPair::generate(KeySize::Rsa2048).unwrap().as_der().unwrap().as_ref().to_vec()
}

/// One private key of each supported type, in PKCS#8.
fn keys() -> Vec<Vec<u8>> {
    let curves = [
        &signature::ECDSA_P256_SHA256_ASN1_SIGNING,
        &signature::ECDSA_P384_SHA384_ASN1_SIGNING,
        &signature::ECDSA_P521_SHA512_ASN1_SIGNING,
    ];
    let ecdsa = curves.map(|curve| EcdsaKeyPair::generate(curve).unwrap().to_pkcs8v1());
    let others = ecdsa.into_iter().chain([Ed25519KeyPair::generate().unwrap().to_pkcs8v1()]);
    others.map(|key| key.unwrap().as_ref().to_vec()).chain([rsa_key()]).collect()
}

/// A version 3 certificate without a valid signature of its own.
fn certificate(key_info: &[u8]) -> CertificateDer<'static> {
    let number = write(INTEGER, &[&[2]]);
    let version = write(tagged(0), &[&number]);
    let empty = write(SEQUENCE, &[]);
    let time = write(23, &[b"200101000000Z"]);
    let validity = write(SEQUENCE, &[&time, &time]);
    let content =
        write(SEQUENCE, &[&version, &number, &empty, &empty, &validity, &empty, key_info]);
    write(SEQUENCE, &[&content, &empty, &write(BIT_STRING, &[&[0]])]).into()
}

fn labelled(scheme: SignatureScheme, signature: &[u8]) -> DigitallySignedStruct {
    let length = (signature.len() as u16).to_be_bytes();
    DigitallySignedStruct::read_bytes(&[&scheme.to_array(), &length, signature].concat()).unwrap()
}

/// The verdicts in TLS 1.2 and TLS 1.3.
fn verdicts(der: &[u8], message: &[u8], signed: &DigitallySignedStruct) -> [bool; 2] {
    let signer = Certificate::read(der).unwrap();
    [true, false].map(|is_tls12| {
        Signatures::default().verifies_handshake(&signer, message, signed, is_tls12)
    })
}

#[test]
fn each_key_and_scheme_gets_the_verdict_of_rustls() {
    let signatures = Signatures::default();
    let schemes = signatures.handshake_schemes();
    let mut accepted = [0, 0];
    for key in keys() {
        let key = any_supported_type(&PrivateKeyDer::Pkcs8(key.into())).unwrap();
        let der = certificate(&key.public_key().unwrap());
        for signer in schemes.iter().filter_map(|scheme| key.choose_scheme(&[*scheme])) {
            let signature = signer.sign(MESSAGE).unwrap();
            for scheme in &schemes {
                let signed = labelled(*scheme, &signature);
                let expected = [verify_tls12_signature, verify_tls13_signature]
                    .map(|verify| verify(MESSAGE, &der, &signed, &signatures.0).is_ok());
                assert_eq!(verdicts(&der, MESSAGE, &signed), expected, "{signer:?} as {scheme:?}");
                assert_eq!(verdicts(&der, b"another", &signed), [false; 2]);
                accepted = [0, 1].map(|version| accepted[version] + u8::from(expected[version]));
            }
        }
    }
    // Only TLS 1.2 has the three schemes of PKCS#1 v1.5.
    assert_eq!(accepted, [10, 7]);
}

#[test]
fn a_pss_key_is_accepted_only_with_its_own_schemes() {
    let key = any_supported_type(&PrivateKeyDer::Pkcs8(rsa_key().into())).unwrap();
    let key_info = key.public_key().unwrap();
    let mut fields = Der(&key_info).inside(SEQUENCE).unwrap();
    let [_, bits] = [(); 2].map(|()| fields.any().unwrap().whole);
    let der = certificate(&write(SEQUENCE, &[&write(SEQUENCE, &[&write(OID, &[RSA_PSS])]), bits]));
    let schemes = Signatures::default().handshake_schemes();
    for signer in schemes.iter().filter_map(|scheme| key.choose_scheme(&[*scheme])) {
        let signature = signer.sign(MESSAGE).unwrap();
        for scheme in &schemes {
            let is_valid = PSS_SCHEMES.contains(&(*scheme, signer.scheme()));
            assert_eq!(verdicts(&der, MESSAGE, &labelled(*scheme, &signature)), [is_valid; 2]);
        }
    }
}
