//! IronKeeper is the Apache ZooKeeper server rewritten in Rust.
//!
//! The library interface is [`client`], a blocking ZooKeeper client. Its documentation has an
//! example. It uses the protocol types of [`wire`], such as `Acl`, `Stat` and `ErrorCode`.
//!
//! The other modules implement the server and the `ironkeeper` program. `src/ARCHITECTURE.md`
//! describes them.

#[cfg(not(target_os = "linux"))]
compile_error!("IronKeeper runs on Linux only: it relies on epoll and /proc.");

pub mod admin;
pub mod auth;
pub mod base;
mod bench;
pub mod cli;
pub mod client;
mod compat;
pub mod config;
pub mod net;
pub mod peer;
pub mod pipeline;
pub mod quorum;
pub mod replica;
pub mod server;
pub mod session;
pub mod storage;
#[cfg(feature = "tls")]
pub mod tls;
#[cfg(not(feature = "tls"))]
#[path = "tls/absent.rs"]
pub mod tls;
pub mod tools;
pub mod transport;
pub mod tree;
pub mod wire;

#[doc(hidden)]
pub use crate::compat::root::*;
