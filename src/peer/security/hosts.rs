//! The hostnames that a peer's certificate or Kerberos principal must match.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The hosts of all ensemble members.
#[derive(Debug, Default)]
pub struct MemberHosts(Mutex<BTreeSet<String>>);

impl MemberHosts {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn contains(&self, host: &str) -> bool {
        self.lock().iter().any(|member| member.eq_ignore_ascii_case(host))
    }
}
