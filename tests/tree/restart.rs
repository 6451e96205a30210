//! A restart, a SNAP and a change of leader must not change what anybody may do: at any time, a
//! tree made anew of what a snapshot holds is the tree that there is, with what quotas have used.

use std::collections::BTreeMap;

use ironkeeper::tree::*;
use ironkeeper::wire::txn::{CreateTxn, SetDataTxn};
use ironkeeper::wire::{Acl, Txn, TxnHeader};

/// What a server has that loads its snapshot, or is sent it.
fn restarted(tree: &DataTree) -> DataTree {
    let frozen = tree.freeze();
    let mut builder = TreeBuilder::new(*tree.options());
    frozen.acls().for_each(|(index, acl)| builder.add_acl(index, acl));
    let mut walk = frozen.walk();
    while let Some(node) = walk.next_node() {
        let path = str::from_utf8(node.path).unwrap();
        builder.add_node(path, node.data, node.acl_index, &node.stat).unwrap();
    }
    builder.finish(frozen.last_zxid(), frozen.digest()).unwrap()
}

fn data(tree: &DataTree) -> BTreeMap<String, String> {
    let (frozen, mut all) = (tree.freeze(), BTreeMap::new());
    let mut walk = frozen.walk();
    while let Some(node) = walk.next_node() {
        let text = [node.path, node.data.unwrap_or_default()].map(String::from_utf8_lossy);
        all.insert(text[0].to_string(), text[1].to_string());
    }
    all
}

struct History {
    tree: DataTree,
}

impl History {
    fn new() -> Self {
        Self { tree: DataTree::new(TreeOptions::default()) }
    }

    fn apply(&mut self, txn: &Txn) -> i32 {
        let zxid = self.tree.last_zxid() + 1;
        let header = TxnHeader { client_id: 1, cxid: 0, zxid, time: 0, op: txn.op() };
        self.tree.apply(&header, txn, &mut |_| {}).err
    }

    fn create(&mut self, path: &str, data: &str) -> i32 {
        self.apply(&Txn::Create(CreateTxn {
            path: path.into(),
            data: Some(data.as_bytes().into()),
            acl: Acl::world(31).into(),
            ephemeral: false,
            parent_cversion: -1,
        }))
    }

    fn delete(&mut self, path: &str) -> i32 {
        self.apply(&Txn::Delete(path.into()))
    }

    fn set_data(&mut self, path: &str, data: &str) -> i32 {
        let data = Some(data.as_bytes().into());
        self.apply(&Txn::SetData(SetDataTxn { path: path.into(), data, version: 1 }))
    }

    fn usage(&self, path: &str) -> String {
        data(&self.tree).remove(&stats_path(path)).unwrap()
    }
}

/// An application with 4 nodes of 12 could create none, since what had been deleted below a quota
/// of its own was never taken off.
#[test]
fn a_quota_counts_what_is_below_another_one() {
    let mut history = History::new();
    for path in ["/app", "/app/team", "/app/team/1", "/app/team/2"] {
        assert_eq!(history.create(path, "data"), 0);
    }
    for (path, limits) in [("/app", "count=-1,bytes=-1=;countHardLimit=4"), ("/app/team", "")] {
        history.create(&format!("{QUOTA_ROOT}{path}"), "");
        history.create(&limits_path(path), limits);
        history.create(&stats_path(path), "count=0,bytes=0");
    }
    assert_eq!(history.tree.check_quota("/app/new", 0, 1).len(), 1);
    history.delete("/app/team/1");
    history.set_data("/app/team/2", "more data");
    let used = ["/app", "/app/team"].map(|path| history.usage(path));
    assert_eq!(used, ["count=3,bytes=17", "count=2,bytes=13"]);
    assert_eq!(history.tree.check_quota("/app/new", 0, 1), []);
}

/// Whoever may write the node of a quota's usage could else do without the quota until a restart.
#[test]
fn usage_is_what_is_there_whatever_clients_write_and_in_which_order() {
    let mut history = History::new();
    history.create("/a", "four");
    history.create(&format!("{QUOTA_ROOT}/a"), "");
    history.create(&stats_path("/a"), "count=0,bytes=0");
    history.create("/a/b", "");
    history.create(&limits_path("/a"), "count=1,bytes=-1");
    assert_eq!(history.usage("/a"), "count=2,bytes=4");
    history.set_data(&stats_path("/a"), "count=-100,bytes=0");
    assert_eq!(history.usage("/a"), "count=2,bytes=4");
}

#[test]
fn a_restart_at_any_time_changes_nothing() {
    let mut seed = 7_u64;
    let mut below = |n: usize| {
        seed = seed.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (seed >> 33) as usize % n
    };
    let paths = ["/a", "/a/b", "/a/b/c", "/a/x", "/b", "/b/c"];
    let mut history = History::new();
    let (mut done, mut breaches) = (0, 0);
    for path in paths {
        history.create(&format!("{QUOTA_ROOT}{path}"), "");
    }
    for _ in 0..2_000 {
        let path = paths[below(paths.len())];
        let node = match below(4) {
            0 => limits_path(path),
            1 => stats_path(path),
            _ => path.into(),
        };
        let text = ["", "count=2,bytes=9", "count=0,bytes=0", "nonsense"][below(4)];
        let has_children = |tree: &DataTree| {
            tree.lookup(&node).is_some_and(|id| tree.children(id).next().is_some())
        };
        let err = match below(5) {
            0 if has_children(&history.tree) => continue,
            0 => history.delete(&node),
            1 | 2 => history.set_data(&node, text),
            _ => history.create(&node, text),
        };
        done += usize::from(err == 0);
        let again = restarted(&history.tree);
        assert_eq!(data(&history.tree), data(&again), "after {node} {text:?}");
        assert_eq!(history.tree.approximate_data_size(), again.approximate_data_size());
        for path in paths {
            let verdicts = [&history.tree, &again].map(|tree| tree.check_quota(path, 1, 1));
            assert_eq!(verdicts[0], verdicts[1], "{path}");
            breaches += verdicts[0].len();
        }
    }
    assert!(done > 500 && breaches > 500, "{done} changes, {breaches} breaches");
}
