//! End-to-end tests with real processes and sockets: the server, its tools and the launch scripts.
//!
//! `cargo test --test servers`                              everything that needs no Java
//! `cargo test --test servers election_live -- --ignored`   elections with Java servers
//!
//! All tests share one process, so the name passed to `Server::start` must be unique across these
//! modules: it names the server's temporary directory.

#[path = "../support/mutate.rs"]
mod mutate;
#[path = "../support/process.rs"]
mod process;

mod cleanup;
mod config;
mod election_live;
mod four_letter_words;
mod hostile;
mod scripts;
mod shell;
