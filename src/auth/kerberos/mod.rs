//! Kerberos authentication with SASL GSSAPI, for clients and between servers.
//!
//! - [`mechanism`]: the SASL exchange, over an abstract security context. Pure.
//! - `names`: maps principals to user names with `auth_to_local` rules. Pure.
//! - [`libgssapi`]: bindings to MIT Kerberos, which is loaded at run time.
//! - [`login`]: builds acceptors, initiators and the name mapping from the configuration.
//!
//! The library reads keytabs and contacts the KDC, so pure code must not use the last two.

pub mod libgssapi;
pub mod login;
pub mod mechanism;
mod names;

pub use names::*;
