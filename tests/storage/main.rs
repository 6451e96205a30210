//! Transaction logs and snapshots: the files of Java and our releases, power loss and corruption.
//!
//! `cargo test --test storage`              a sample of the faults, in seconds
//! `SIM_LONG=1 cargo test --test storage`   many more

mod harness;
#[path = "../support/port.rs"]
mod port;

mod corruption;
mod formats;
mod golden;
mod power_loss;
mod starts;
