//! Transaction logs and snapshots: Java's data directories, power loss and corruption.
//!
//! `cargo test --test storage`              a sample of the faults, in seconds
//! `SIM_LONG=1 cargo test --test storage`   many more

mod harness;

mod corruption;
mod golden;
mod power_loss;
