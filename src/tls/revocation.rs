//! Checks revocation with the OCSP responder and the CRL distribution points that a certificate
//! names. It fails closed: a certificate whose status is undetermined is rejected. Java: the JDK's
//! `RevocationChecker`, as `X509Util.createTrustManager` configures it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use super::certificate::Certificate;
use super::crl::Crl;
use super::der::SEQUENCE;
use super::download;
use super::host::label;
use super::ocsp::Subject;
use super::pem::{self, Block};
use super::signatures::Signatures;
use crate::config::RevocationMode;

#[cfg(test)]
mod tests;

/// Seconds between attempts to refresh a cached CRL.
const REFRESH_INTERVAL: i64 = 30;
/// Seconds between attempts while no CRL is cached. Each attempt on an unresponsive server delays
/// all handshakes that need its CRL.
const RETRY_INTERVAL: i64 = 5;
/// The cache is cleared when it reaches this many entries.
const MAX_CACHED_CRLS: usize = 1_000;

/// Checks certification paths and caches CRLs. OCSP responses are not cached.
#[derive(Debug)]
pub struct Revocation {
    mode: RevocationMode,
    signatures: Signatures,
    /// The outer lock is held only to find an entry. The entry's lock is held during a download, so
    /// threads that need the same CRL wait for it instead of downloading it too.
    cache: Mutex<HashMap<CacheKey, Arc<Mutex<CachedCrl>>>>,
}

/// The URL of a CRL and the public key of its issuer.
type CacheKey = (String, Vec<u8>);

/// The last CRL downloaded from a distribution point, if any.
#[derive(Debug, Default)]
struct CachedCrl {
    crl: Option<Crl>,
    /// Makes the next download conditional.
    modified: Option<String>,
    /// The time of the last download attempt, and its error.
    last_attempt: Option<(i64, Option<String>)>,
}

/// A certificate to check, its issuer, and the time in seconds since 1970.
#[derive(Clone, Copy)]
struct Query<'a> {
    certificate: &'a Certificate<'a>,
    issuer: &'a Certificate<'a>,
    now: i64,
}

impl Revocation {
    pub fn new(mode: RevocationMode) -> Self {
        Self { mode, signatures: Signatures::default(), cache: Mutex::default() }
    }

    /// Checks a path from the leaf to the trust anchor, which is itself not checked. An error names
    /// the rejected certificate and the reason. May block on the network.
    pub fn check(&self, path: &[Certificate<'_>], now: i64) -> Result<(), String> {
        let pairs = path.iter().zip(path.iter().skip(1));
        // Starts at the anchor, so that a revoked CA never vouches for the certificates below it.
        pairs.rev().try_for_each(|(certificate, issuer)| {
            self.check_certificate(Query { certificate, issuer, now })
        })
    }

    fn check_certificate(&self, query: Query<'_>) -> Result<(), String> {
        let responder =
            query.certificate.responder().filter(|_| self.mode == RevocationMode::Answers);
        let ocsp = responder.into_iter().map(|url| (url, self.check_ocsp(url, query)));
        let crls =
            query.certificate.lists().into_iter().map(|url| (url, self.check_crl(url, query)));
        let (name, mut errors) = (label(query.certificate), Vec::new());
        for (url, is_revoked) in ocsp.chain(crls) {
            match is_revoked {
                Ok(false) => return Ok(()),
                Ok(true) => {
                    return Err(format!(
                        "Certificate has been revoked: {name}, according to {url}"
                    ));
                }
                Err(why) => errors.push(format!("{url}: {why}")),
            }
        }
        let why = match (errors.is_empty(), self.mode) {
            (false, _) => errors.join("; "),
            (true, RevocationMode::Lists) => "it has no CRL distribution point".into(),
            (true, RevocationMode::Answers) => {
                "it has no OCSP responder URL and no CRL distribution point".into()
            }
        };
        Err(format!("Cannot determine the revocation status of certificate {name}: {why}"))
    }

    fn check_ocsp(&self, url: &str, query: Query<'_>) -> Result<bool, String> {
        let subject = Subject::new(query.certificate, query.issuer);
        let response = download::post(url, "application/ocsp-request", &subject.question());
        let response = response.map_err(|e| e.to_string())?;
        Ok(subject.is_revoked(&response, query.issuer, &self.signatures, query.now)?)
    }

    fn check_crl(&self, url: &str, query: Query<'_>) -> Result<bool, String> {
        let key = (url.to_owned(), query.issuer.key_info.to_vec());
        let cached = {
            let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
            if cache.len() >= MAX_CACHED_CRLS {
                cache.clear();
            }
            Arc::clone(cache.entry(key).or_default())
        };
        let mut cached = cached.lock().unwrap_or_else(PoisonError::into_inner);
        cached.refresh(url, query, &self.signatures);
        match &cached.crl {
            Some(crl) => Ok(crl.is_revoked(query.certificate, query.now)?),
            None => Err(cached.last_error().unwrap_or_default().into()),
        }
    }
}

impl CachedCrl {
    fn last_error(&self) -> Option<&str> {
        self.last_attempt.as_ref().and_then(|(_, error)| error.as_deref())
    }

    /// Downloads the CRL if that is due. After a failure the cached CRL is used until it expires.
    fn refresh(&mut self, url: &str, query: Query<'_>, signatures: &Signatures) {
        let interval = if self.crl.is_none() { RETRY_INTERVAL } else { REFRESH_INTERVAL };
        // A range, so that setting the clock back does not postpone the next attempt.
        let is_recent = |at: i64| (at..at + interval).contains(&query.now);
        if self.last_attempt.as_ref().is_some_and(|(at, _)| is_recent(*at)) {
            return;
        }
        let error = self.fetch(url, query.issuer, signatures).err();
        if let (Some(why), Some(_)) = (&error, &self.crl) {
            log::warn!(
                "Failed to refresh CRL from {url}: {why}. Using the cached CRL until it expires"
            );
        }
        self.last_attempt = Some((query.now, error));
    }

    fn fetch(
        &mut self,
        url: &str,
        issuer: &Certificate<'_>,
        signatures: &Signatures,
    ) -> Result<(), String> {
        let document = download::get(url, self.modified.as_deref()).map_err(|e| e.to_string())?;
        let Some(document) = document else { return Ok(()) };
        let crl = match document.bytes.first() {
            Some(&SEQUENCE) => document.bytes,
            _ => {
                let blocks = pem::read(&document.bytes, "")?.into_iter();
                let crl = |block| if let Block::Crl(crl) = block { Some(crl) } else { None };
                blocks.filter_map(crl).next().unwrap_or_default()
            }
        };
        self.crl = Some(Crl::read(&crl, issuer, signatures)?);
        self.modified = document.modified;
        Ok(())
    }
}
