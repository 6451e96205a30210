//! The data tree: transactions, watches, quotas and digests, checked against Java's recorded
//! results and against a reference model.
//!
//! `cargo test --test tree`

mod apply;
mod golden;
mod memory;
mod model;
mod restart;
