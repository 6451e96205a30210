//! Released public paths whose items have moved or been renamed. Each module here is re-exported,
//! hidden, from the module of the same name. Code in this crate uses the current paths.

pub mod root {
    pub use crate::auth::kerberos::{libgssapi as gssapi, login as kerberos};
    pub use crate::base::{backoff, hash, mailbox, metrics, sys};
    pub use crate::transport::stream;
}

pub mod auth {
    pub use crate::auth::kerberos::mechanism as gssapi;
}

pub mod net {
    pub use crate::transport::{Listener, dns as names, listener};
}

pub mod pipeline {
    pub use crate::replica as node;
}

pub mod replica {
    pub use crate::replica::Replica as Node;
}

pub mod server {
    pub use crate::peer::{link, mesh, security as peer_security};
}
