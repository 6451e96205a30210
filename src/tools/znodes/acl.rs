//! Compares ACLs as a client sees them. Pure.

use std::slice;

use crate::auth::mask_digests;
use crate::wire::{Acl, perms};

/// The permissions of a client that has not authenticated.
pub(super) fn of_anyone(acl: &[Acl]) -> i32 {
    let entries = acl.iter().filter(|entry| entry.id.scheme == "world");
    entries.fold(0, |all, entry| all | entry.perms)
}

/// Whether the server has replaced a password digest, as it does without the ADMIN permission.
pub(super) fn is_masked(acl: &[Acl]) -> bool {
    acl.iter().any(|entry| entry.id.scheme == "digest" && entry.id.id.ends_with(":x"))
}

/// Whether `live` can be what a server has stored for `wanted`.
pub(super) fn is_same(live: &[Acl], wanted: &[Acl]) -> bool {
    let is_wanted = |entry| wanted.iter().any(|wanted| is_same_entry(entry, wanted));
    includes(live, wanted) && live.iter().all(is_wanted)
}

/// Whether `live` has all entries of `wanted`.
pub(super) fn includes(live: &[Acl], wanted: &[Acl]) -> bool {
    wanted.iter().all(|wanted| live.iter().any(|entry| is_same_entry(entry, wanted)))
}

fn is_same_entry(live: &Acl, wanted: &Acl) -> bool {
    // The server replaces `auth` with the identities of the client.
    let is_identity = wanted.id.scheme == "auth" && !["world", "ip"].contains(&&*live.id.scheme);
    let is_same_id = live.id == wanted.id || live.id == mask_digests(slice::from_ref(wanted))[0].id;
    (live.perms ^ wanted.perms) & perms::ALL == 0 && (is_identity || is_same_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::format::parse_acl;

    #[test]
    fn order_masks_and_auth_make_no_difference() {
        for (live, wanted, expected) in [
            ("ip:::1:r,sasl:a:w", "sasl:a:w,ip:::1:r", true),
            ("digest:a:x:r", "digest:a:hash:r", true),
            ("digest:a:hash:r", "auth::r", true),
            ("world:anyone:r", "auth::r", false),
            ("digest:a:other:r", "digest:a:hash:r", false),
            ("sasl:a:rw", "sasl:a:r", false),
            ("sasl:a:r,world:anyone:r", "sasl:a:r", false),
            ("sasl:a:r", "sasl:a:r,sasl:b:r", false),
        ] {
            assert_eq!(is_same(&parse_acl(live).0, &parse_acl(wanted).0), expected, "{live}");
        }
    }
}
