//! The files that IronKeeper adds to Java's: `memberState`, `highWatermark`, `lastLog` and its
//! copy, `ensembleId`, `epochFloor`, `restoreTarget`, `sessionKey` and `standaloneAfter`.
//! `startup/plan/invariants.rs` has their joint invariants.

pub mod ensemble_id;
pub(super) mod epoch_floor;
pub(crate) mod last_log;
pub(super) mod member_state;
mod membership_history;
pub(super) mod other_program;
pub(crate) mod restore_target;
pub mod session_key;
pub(super) mod standalone_run;
pub(super) mod watermark;

/// How a server uses its data directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Standalone,
    Member,
}
