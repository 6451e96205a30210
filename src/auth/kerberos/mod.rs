//! Kerberos authentication. `names` and `mechanism` are pure; `login` and `libgssapi` use the
//! system's library.

pub mod libgssapi;
pub mod login;
pub mod mechanism;
mod names;

pub use names::*;
