//! Tests of the tree's crate-private operations. `tests/tree` has those of the public ones.

use super::chunk::{CHUNK, Chunk};
use super::index::{SEGMENTS, hash_path};
use super::{CONTAINER_OWNER, DIGEST_VERSION, DataTree, TreeBuilder, TreeOptions, ttl_owner};
use crate::wire::txn::CreateTxn;
use crate::wire::{Acl, StatPersisted, Txn, TxnDigest, TxnHeader};

/// `owner` is 0 for a persistent znode.
fn create(tree: &mut DataTree, path: &str, data: &[u8], owner: i64) {
    let (path, data, acl) = (path.into(), Some(data.into()), Acl::open_unsafe().into());
    let txn =
        Txn::Create(CreateTxn { path, data, acl, ephemeral: owner != 0, parent_cversion: -1 });
    let zxid = tree.last_zxid() + 1;
    let header = TxnHeader { client_id: owner, cxid: 1, zxid, time: 0, op: txn.op() };
    assert_eq!(tree.apply(&header, &txn, &mut |_| {}).err, 0);
}

fn with_znode(path: &str) -> DataTree {
    let mut tree = DataTree::new(TreeOptions::default());
    create(&mut tree, path, b"data", 0);
    tree
}

#[test]
fn a_digest_in_a_charset_of_java_verifies_the_tree_but_does_not_stand_for_its_own() {
    // In US-ASCII, Java hashes this path as "/?".
    let (mut tree, digest) = (with_znode("/é"), with_znode("/?").digest());
    assert!(tree.has_java_digest(digest) && !tree.has_java_digest(digest + 1));
    assert!(tree.compare_digest(1, &TxnDigest { version: DIGEST_VERSION, digest: tree.digest() }));
    assert!(tree.trusts_logged_digest(1));

    let mut tree = with_znode("/é");
    assert!(tree.compare_digest(1, &TxnDigest { version: DIGEST_VERSION, digest }));
    assert!(tree.is_verified() && !tree.trusts_logged_digest(1));
    assert_eq!(tree.digest_mismatches(), 0);
}

#[test]
fn defragmentation_moves_the_small_znodes_in_steps_and_changes_none() {
    const LARGE: usize = 200_000;
    let mut tree = DataTree::new(TreeOptions::default());
    let lens = [LARGE, 30_000].into_iter().chain([10; 2 * CHUNK]);
    let znodes: Vec<_> =
        lens.enumerate().map(|(n, len)| (format!("/{n}"), vec![n as u8; len])).collect();
    znodes.iter().for_each(|(path, data)| create(&mut tree, path, data, 0));
    let address = |tree: &DataTree, path: &str| {
        tree.node(tree.lookup(path).unwrap()).data().unwrap().as_ptr()
    };
    let before: Vec<_> = znodes.iter().map(|(path, _)| address(&tree, path)).collect();

    let positions = std::iter::successors(Some(0), |from| tree.reallocate(*from, 1));
    assert_eq!(Vec::from_iter(positions.take(9)), [0, 1, 2]);
    for ((path, data), before) in znodes.iter().zip(before) {
        assert_eq!(tree.node(tree.lookup(path).unwrap()).data(), Some(&data[..]));
        assert_eq!(address(&tree, path) == before, data.len() == LARGE, "{path}");
    }
    assert_eq!(Chunk::released().reallocate(), 0, "a released chunk must take no memory");
}

/// A lookup relies on this where the hashes of two paths collide.
#[test]
fn a_znode_is_at_no_other_path_than_its_own() {
    let mut tree = with_znode("/a");
    create(&mut tree, "/a/b", b"", 0);
    let id = tree.lookup("/a/b").unwrap();
    assert!(tree.slab.is_at(id, "/a/b"));
    assert_eq!(tree.freeze().path_of(id), "/a/b");
    for other in ["/a/c", "/c/b", "/b", "/ab", "/a/ab", "a/b", "/a/a/b", ""] {
        assert!(!tree.slab.is_at(id, other), "{other}");
    }
}

#[test]
fn ephemerals_are_counted_by_session() {
    let mut tree = with_znode("/persistent");
    for (path, owner) in [("/a", 5), ("/b", 5), ("/c", 6)] {
        create(&mut tree, path, b"", owner);
    }
    assert_eq!([5, 6, 7].map(|session| tree.ephemeral_count_of(session)), [2, 1, 0]);
}

/// Loads a snapshot in which all znodes but the root have this stat.
fn loaded(paths: &[&str], stat: StatPersisted) -> DataTree {
    let mut builder = TreeBuilder::new(TreeOptions::default());
    builder.add_node("", None, -1, &StatPersisted::default()).unwrap();
    paths.iter().for_each(|path| builder.add_node(path, None, -1, &stat).unwrap());
    builder.finish(1, None).unwrap()
}

/// A tree of ten million znodes has several such pairs.
#[test]
fn znodes_with_the_same_name_and_index_slot_are_no_duplicates() {
    let paths = ["/402874", "/402874/x", "/4382951", "/4382951/x"];
    let slot = |path| hash_path(TreeOptions::default().seed, path) % ((SEGMENTS as u64) << 32);
    assert_eq!(slot(paths[1]), slot(paths[3]), "the hash has changed: find another collision");
    let tree = loaded(&paths, StatPersisted::default());
    assert_eq!(paths.map(|path| tree.path_of(tree.lookup(path).unwrap())), paths);
}

#[test]
fn a_loaded_tree_has_no_quota_for_the_servers_own_znodes() {
    for (top, has_quota) in [("/a", true), ("/zookeeper", false)] {
        let quota = format!("/zookeeper/quota{top}");
        let limits = format!("{quota}/zookeeper_limits");
        let tree = loaded(&["/zookeeper", "/zookeeper/quota", &quota, &limits], Default::default());
        assert_eq!(tree.quota_prefix(top).is_some(), has_quota);
    }
}

#[test]
fn only_containers_and_ttl_znodes_with_a_limit_expire() {
    let ttl = ttl_owner(5).unwrap();
    for (what, ephemeral_owner, cversion, max_never_used, expires) in [
        ("a persistent znode with the id of a deleted container", 0, 1, 5, false),
        ("an unused container", CONTAINER_OWNER, 0, 5, true),
        ("an unused container without a limit", CONTAINER_OWNER, 0, 0, false),
        ("a TTL", ttl, 0, 0, true),
        ("a TTL of 0", ttl - 5, 0, 5, false),
    ] {
        let tree =
            loaded(&["/a"], StatPersisted { ephemeral_owner, cversion, ..Default::default() });
        let expired = tree.expired_container(tree.lookup("/a").unwrap(), 100, max_never_used);
        assert_eq!(expired.is_some(), expires, "{what}");
    }
}

#[test]
fn no_logged_digest_stands_for_a_tree_without_digests() {
    let tree = DataTree::new(TreeOptions { digest_enabled: false, ..TreeOptions::default() });
    assert!(!tree.trusts_logged_digest(1));
}
