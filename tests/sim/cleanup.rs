//! The clean-up of containers and TTL znodes, while clients renew and replace them.

use ironkeeper::internals::tree::{DataTree, EphemeralKind, ttl_of};
use ironkeeper::internals::wire::proto::{
    CreateRequest, CreateTtlRequest, SetDataRequest, VersionRequest,
};
use ironkeeper::internals::wire::{Acl, Record, Txn, TxnRecord, code};

use super::failover::healthy;
use super::knobs::FixedRequest;
use super::rng::Rng;
use super::world::{MS, SECOND};

const TTL_MS: i64 = 200;
const PERSISTENT: i32 = 0;
const CONTAINER: i32 = 4;
const WITH_TTL: i32 = 5;

/// A random write to the znode of client `c`: its operation, body and path, without a watch.
pub fn request(rng: &mut Rng, c: usize, data: Option<Box<[u8]>>) -> (i32, Vec<u8>, String, bool) {
    let path = format!("/expiring{c}");
    let child = format!("{path}/child");
    let acl = Some(Acl::open_unsafe());
    let create = |path: &str, flags| {
        CreateRequest { path: path.into(), data: data.clone(), acl: acl.clone(), flags }.to_bytes()
    };
    let delete = |path: &str| VersionRequest { path: path.into(), version: -1 }.to_bytes();
    let (op, body) = match rng.below(9) {
        0 => (code::CREATE, create(&path, PERSISTENT)),
        1 => (code::CREATE_CONTAINER, create(&path, CONTAINER)),
        2 => {
            let path = path.clone();
            let request = CreateTtlRequest { path, data, acl, flags: WITH_TTL, ttl: TTL_MS };
            (code::CREATE_TTL, request.to_bytes())
        }
        3 => (code::CREATE, create(&child, PERSISTENT)),
        4..=5 => (code::DELETE, delete(&child)),
        6 => (code::DELETE, delete(&path)),
        _ => (code::SET_DATA, SetDataRequest { path: path.clone(), data, version: -1 }.to_bytes()),
    };
    (op, body, path, false)
}

/// The clean-up deletes only a znode that has expired in the committed history, which `tree` has up
/// to this transaction. Returns whether the transaction is such a deletion.
pub fn check(tree: &DataTree, TxnRecord { header, txn, .. }: &TxnRecord) -> bool {
    let Txn::DeleteContainer(path) = txn else { return false };
    let znode = tree.node(tree.lookup(path).expect("the clean-up deletes an existing znode"));
    let stat = znode.persisted();
    let has_expired = match tree.kind_of_owner(stat.ephemeral_owner) {
        EphemeralKind::Container => stat.cversion > 0,
        EphemeralKind::Ttl => header.time - stat.mtime > ttl_of(stat.ephemeral_owner),
        _ => false,
    };
    assert!(
        has_expired && znode.num_children() == 0,
        "{:#x} deletes {path}, which has not expired: {stat:?}",
        header.zxid
    );
    true
}

#[test]
fn the_cleanup_deletes_no_acknowledged_write() {
    let mut cleanups = 0;
    for seed in 0..4 {
        let mut world = healthy(seed, |knobs| {
            (knobs.fixed_request, knobs.failover_ms) = (Some(FixedRequest::Expiring), 0);
        });
        // Each stall includes a clean-up, with writes outstanding.
        for _ in 0..10 {
            let until = world.now + 1_100 * MS;
            world.servers.iter_mut().for_each(|server| server.disk_hangs_until = until);
            world.wait(2 * SECOND + 300 * MS);
        }
        cleanups += world.checks.cleanups();
        world.finish();
    }
    assert!(cleanups >= 5, "only {cleanups} znodes have expired");
}
