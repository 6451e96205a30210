//! Connects the truststore and revocation checks to rustls, for client and server certificates.
//! Java: `ZKTrustManager`.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};

use super::certificate::Certificate;
use super::extensions::Usage;
use super::revocation::Revocation;
use super::signatures::Signatures;
use super::trust::TrustStore;

/// Java clients reject a handshake message above 32 KiB, so a longer list of CAs is not sent.
const MAX_HINT_BYTES: usize = 30_000;

type Cause = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug)]
pub(super) struct Verifier {
    trust: Arc<TrustStore>,
    /// The CA names by which a client chooses its certificate.
    hints: Vec<DistinguishedName>,
    signatures: Signatures,
    /// Whether clients must present a certificate.
    mandatory: bool,
    revocation: Option<Revocation>,
    /// Whether the caller checks revocation after the handshake, with [`Verifier::check_client`].
    defers_revocation: bool,
}

impl Verifier {
    pub fn new(trust: Arc<TrustStore>, mandatory: bool, revocation: Option<Revocation>) -> Self {
        let subjects = trust.entries().map(|entry| DistinguishedName::in_sequence(entry.subject));
        let mut hints: Vec<_> = subjects.collect();
        if hints.iter().map(|name| 2 + name.as_ref().len()).sum::<usize>() > MAX_HINT_BYTES {
            hints.clear();
        }
        let signatures = Signatures::default();
        Self { trust, hints, signatures, mandatory, revocation, defers_revocation: false }
    }

    /// For a thread that must not block during a handshake.
    pub fn deferring_revocation(self, defers: bool) -> Self {
        Self { defers_revocation: defers && self.revocation.is_some(), ..self }
    }

    pub fn defers_revocation(&self) -> bool {
        self.defers_revocation
    }

    /// Validates a client's chain, including revocation. This may block.
    pub fn check_client(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Cause> {
        self.check(leaf, intermediates, Usage::Client, now, self.revocation.as_ref())
    }

    fn check(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
        revocation: Option<&Revocation>,
    ) -> Result<(), Cause> {
        let now = now.as_secs() as i64;
        let path = self.trust.validate(leaf, intermediates, usage, now)?;
        Ok(revocation.map_or(Ok(()), |revocation| revocation.check(&path, now))?)
    }

    /// Checks that the peer has the private key.
    fn check_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
        is_tls12: bool,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = Certificate::read(leaf).ok_or(CertificateError::BadEncoding)?;
        match self.signatures.verifies_handshake(&leaf, message, signature, is_tls12) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }
}

fn rejected(cause: Cause) -> Error {
    CertificateError::Other(OtherError(Arc::from(cause))).into()
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let revocation = self.revocation.as_ref().filter(|_| !self.defers_revocation);
        self.check(leaf, intermediates, Usage::Client, now, revocation).map_err(rejected)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, leaf, signature, true)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, leaf, signature, false)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signatures.handshake_schemes()
    }
}

/// The caller verifies the hostname after the handshake.
impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let revocation = self.revocation.as_ref();
        self.check(leaf, intermediates, Usage::Server, now, revocation).map_err(rejected)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, leaf, signature, true)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, leaf, signature, false)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signatures.handshake_schemes()
    }
}
