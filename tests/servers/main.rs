//! End-to-end tests with real processes and sockets: the server, its tools and the launch scripts.
//!
//! `cargo test --test servers`                              all that needs neither Java nor root
//! `cargo test --test servers config:: -- --ignored`        needs root or user namespaces
//! `cargo test --test servers election_live -- --ignored`   elections with Java servers
//! `SIM_LONG=1 cargo test --test servers`                   more generated cases
//! `SIM_OFFSET=123456 cargo test --test servers`            other seeds
//!
//! `Server::start` starts a standalone server, and `Members` the servers of an ensemble. All tests
//! share one process, so the name passed to either must be unique across these modules: it names
//! the server's temporary directory.

#[path = "../support/mutate.rs"]
mod mutate;
#[path = "../support/process.rs"]
mod process;

mod admin_access;
mod assumptions;
mod backups;
mod cleanup;
mod command_line;
mod config;
mod credentials;
mod election_live;
mod ensembles;
mod four_letter_words;
mod generated;
mod harness;
mod hostile;
mod io_threads;
mod lifecycle;
mod listings;
mod permissions;
mod priorities;
mod scripts;
mod sharing;
mod shell;
mod startup;
mod znodes;
