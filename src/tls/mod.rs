//! TLS, by rustls. Beside the protocol it takes to know who one is and whom to believe: key stores
//! of every format that Java's servers have, certificates, the names in them, and whether they are
//! revoked. Only `endpoint`, `reloaded` and `download` look at files; sockets are the caller's, but
//! for those of `download`. A build without the cargo feature `tls` has `absent.rs` in place of
//! this module. Java: `X509Util`.

pub mod certificate;
mod ciphers;
pub mod der;
mod download;
mod endpoint;
mod extensions;
pub mod host;
pub mod identity;
mod jks;
pub mod key_store;
mod name;
pub mod ocsp;
pub mod password;
mod pem;
mod pkcs12;
mod reloaded;
mod revocation;
pub mod revoked_list;
mod session;
pub mod signatures;
#[cfg(test)]
pub mod tests;
mod verifier;

pub use endpoint::{Client, Server};
pub use session::Session;
