//! IronKeeper is the Apache ZooKeeper server rewritten in Rust.
//!
//! The library interface is [`client`], a blocking ZooKeeper client. Its documentation has an
//! example. It uses the protocol types of [`wire`], such as `Acl`, `Stat` and `ErrorCode`.
//!
//! The other modules implement the server and the `ironkeeper` program. They are hidden here, and
//! `src/ARCHITECTURE.md` describes them.

// The hidden modules are read as source, where a link to a private item is useful.
#![allow(rustdoc::private_intra_doc_links)]

#[cfg(not(target_os = "linux"))]
compile_error!("IronKeeper runs on Linux only: it relies on epoll and /proc.");

#[doc(hidden)]
pub mod admin;
#[doc(hidden)]
pub mod auth;
#[doc(hidden)]
pub mod base;
mod bench;
#[doc(hidden)]
pub mod cli;
#[warn(rustdoc::private_intra_doc_links)]
pub mod client;
mod compat;
#[doc(hidden)]
pub mod config;
#[doc(hidden)]
pub mod net;
#[doc(hidden)]
pub mod peer;
#[doc(hidden)]
pub mod pipeline;
#[doc(hidden)]
pub mod quorum;
#[doc(hidden)]
pub mod replica;
#[doc(hidden)]
pub mod server;
#[doc(hidden)]
pub mod session;
#[doc(hidden)]
pub mod storage;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub mod tls;
#[cfg(not(feature = "tls"))]
#[path = "tls/absent.rs"]
#[doc(hidden)]
pub mod tls;
#[doc(hidden)]
pub mod tools;
#[doc(hidden)]
pub mod transport;
#[doc(hidden)]
pub mod tree;
#[warn(rustdoc::private_intra_doc_links)]
pub mod wire;

#[doc(hidden)]
pub use crate::compat::root::*;
