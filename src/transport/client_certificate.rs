//! The checks of a client's certificate that follow chain validation: revocation and hostname
//! verification. Every port on which a certificate is an `x509` identity applies them.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use super::dns;
use crate::tls;

/// Runs the checks that do not block. Returns those that may, if any are needed.
pub(crate) fn check(
    tls: &Arc<tls::Server>,
    chain: Vec<Vec<u8>>,
    peer: IpAddr,
) -> io::Result<Option<impl FnOnce() -> io::Result<()> + Send + use<>>> {
    let needs_name = !tls.allows_host(&chain, &peer.to_string());
    if needs_name && !tls.looks_up_names() {
        return Err(io::Error::other("the certificate does not match the client's IP address"));
    }
    let (tls, revocation) = (Arc::clone(tls), tls.examination(chain.clone()));
    Ok((needs_name || revocation.is_some()).then_some(move || {
        revocation.map_or(Ok(()), |check| check()).map_err(io::Error::other)?;
        if needs_name { check_name(&tls, &chain, peer) } else { Ok(()) }
    }))
}

fn check_name(tls: &tls::Server, chain: &[Vec<u8>], peer: IpAddr) -> io::Result<()> {
    match dns::confirmed_name(peer) {
        Ok(Some(name)) if tls.allows_host(chain, &name) => Ok(()),
        Ok(_) => Err(io::Error::other(
            "the certificate matches neither the client's IP address nor its hostname",
        )),
        Err(e) => Err(io::Error::other(format!("reverse DNS lookup failed: {e}"))),
    }
}

/// The subject of a chain from another port's handshake, if `tls` would accept it from `peer` too.
/// This may block.
pub(crate) fn subject(
    tls: &Arc<tls::Server>,
    chain: &[Vec<u8>],
    peer: IpAddr,
) -> io::Result<String> {
    let subject = tls.trusted_subject(chain)?;
    check(tls, chain.to_vec(), peer)?.map_or(Ok(()), |lookups| lookups())?;
    Ok(subject)
}
