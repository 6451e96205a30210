//! What a server and its TLS endpoints know of each other. A build without TLS has these too.

use std::fmt;

/// The names and addresses for which peers accept this member's certificate. Each method returns
/// whether one of them `matches`, and waits only briefly for DNS, because handshakes wait too.
pub(crate) trait OwnNames: fmt::Debug + Send + Sync {
    fn as_server(&self, matches: &dyn Fn(&str) -> bool) -> bool;
    fn as_client(&self, matches: &dyn Fn(&str) -> bool) -> bool;
}

/// A certificate that this server presents to clients or peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The setting that names its keystore.
    pub setting: String,
    /// The subject name.
    pub name: String,
    /// When it expires, in seconds since the Unix epoch.
    pub ends: i64,
}

/// The state of one endpoint.
pub(crate) struct InUse {
    /// The certificate of its chain that expires first.
    pub certificate: Option<Certificate>,
    /// What is wrong with its files, and the remedy.
    pub problem: Option<String>,
}
