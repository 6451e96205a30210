//! Why a data directory is opened, which selects the rules that apply.

/// The settings of a starting server that startup depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Start {
    pub is_member: bool,
    pub force_sync: bool,
    /// If this is false, the files of the session key are neither read nor changed.
    pub takes_session_key: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Start(Start),
    /// A running server reads its data again. No other program can have run meanwhile.
    Reload,
    /// `ironkeeper recover` keeps what it can, whatever the state files say.
    Salvage,
    /// A restore replaces the history, so only the member state matters.
    Restore,
}

impl Purpose {
    pub fn discards_obsolete_state(self) -> bool {
        self != Self::Reload
    }

    pub fn accepts_import(self) -> bool {
        matches!(self, Self::Start(_) | Self::Salvage)
    }
}
