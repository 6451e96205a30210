//! Wire formats and request processing, in-process: byte-for-byte comparison with Java's recorded
//! transactions and replies, and mutated input for every decoder.
//!
//! `cargo test --test protocol`

#[path = "../fuzz/src/golden.rs"]
mod golden;
#[path = "../support/mutate.rs"]
mod mutate;

mod fuzz_decoders;
mod prep_golden;
mod write_golden;
