//! Leader election and Zab, without threads or sockets: scripted regression scenarios and bounded
//! model checking. Randomized histories are in `tests/sim`.
//!
//! `cargo test --test consensus`

mod model_check;
mod zab;
