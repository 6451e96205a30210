//! Decides under which membership a server starts if its data knows a later one than its
//! configuration files, which a recreated container or a deployment tool has reset.
//!
//! A reconfiguration that is not known to be committed counts as pending. That is safe either way,
//! since an election then needs a quorum of both memberships.

use std::collections::BTreeMap;
use std::fmt;

use crate::config::{PeerAddress, QuorumConfig};
use crate::storage::MemberState;
use crate::tree::DataTree;
use crate::wire::{counter_of, epoch_of};

/// The configurations that the data has and the configuration files lack.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredMembership {
    pub committed: Option<QuorumConfig>,
    pub pending: Option<QuorumConfig>,
}

/// The data is either a copy from another ensemble, or that of a server whose peers have all been
/// replaced. Each membership would be unsafe in one of the two cases.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnrelatedMembership(QuorumConfig);

impl fmt::Display for UnrelatedMembership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Membership conflict: the data was reconfigured to {}, but none of these servers is \
             configured. Correct dataDir or the server lines. To start a new ensemble from this \
             data, start all its members once with reconfigEnabled=false",
            self.0.to_string().replace('\n', " ")
        )
    }
}

impl std::error::Error for UnrelatedMembership {}

impl StoredMembership {
    /// `configured` and `proposed` are from the configuration files; reconfiguration is enabled.
    pub fn find(
        my_id: i64,
        (configured, proposed): (&QuorumConfig, Option<&QuorumConfig>),
        state: &MemberState,
        tree: &DataTree,
    ) -> Result<Self, UnrelatedMembership> {
        let mut stored = stored_configs(state, tree, configured.version == 0);
        stored.retain(|version, _| *version > configured.version);
        // A version with counter 0 is a static configuration, which the operator may edit.
        let Some((version, (last, is_committed))) =
            stored.pop_last().filter(|(v, _)| counter_of(*v) != 0)
        else {
            return Ok(Self::default());
        };
        let is_joiner = configured.observers().any(|server| server.id == my_id);
        if is_joiner && !last.servers.contains_key(&my_id) {
            return Ok(Self::default());
        }
        let mut earlier: Vec<_> = stored.into_values().map(|(config, _)| config).collect();
        if !earlier.iter().chain([&last]).any(|config| shares_address(config, configured)) {
            let has_moved = has_same_quorums(&last, configured);
            return if has_moved { Ok(Self::default()) } else { Err(UnrelatedMembership(last)) };
        }
        // Under Java, the operator may since have edited the server lines, which logs nothing.
        if configured.version == 0
            && epoch_of(version) < state.foreign_epoch
            && !has_same_quorums(&last, configured)
        {
            return Ok(Self { committed: None, pending: Some(last) });
        }
        let proposed = proposed.map_or(0, |config| config.version);
        if is_committed && version != proposed {
            return Ok(Self { committed: Some(last), pending: None });
        }
        // A leader proposes a configuration only after it has committed the previous one.
        let committed = earlier.pop();
        Ok(Self { committed, pending: Some(last).filter(|_| version > proposed) })
    }
}

/// The configurations in the member state and the later ones in the history, by version, and
/// whether each is committed. `recover` and a restore leave the membership to the operator.
fn stored_configs(
    state: &MemberState,
    tree: &DataTree,
    is_static: bool,
) -> BTreeMap<i64, (QuorumConfig, bool)> {
    let parse = |text: &str| QuorumConfig::parse(text, true).ok();
    let is_decided = |config: &QuorumConfig| epoch_of(config.version) < epoch_of(tree.last_zxid());
    let has_served = |config: &QuorumConfig| config.version == state.config_version;
    let is_later = |config: &QuorumConfig| {
        config.version > state.config_version
            && epoch_of(config.version) >= state.config_epoch.max(state.epoch_floor)
    };
    // A snapshot has no earlier configuration to fall back on.
    let is_only_one =
        is_static && tree.previous_config().is_none_or(|it| Some(it) == tree.config());
    let logged = [tree.previous_config(), tree.config()].into_iter().flatten().filter_map(parse);
    let logged = logged.filter(|config| has_served(config) || is_later(config)).map(|config| {
        let is_committed = has_served(&config) || is_decided(&config) || is_only_one;
        (config, is_committed)
    });
    let proposed = parse(&state.proposed).filter(|it| is_later(it) && !is_decided(it));
    let copies = [proposed.zip(Some(false)), parse(&state.committed).zip(Some(true))];
    logged.chain(copies.into_iter().flatten()).map(|it| (it.0.version, it)).collect()
}

fn shares_address(a: &QuorumConfig, b: &QuorumConfig) -> bool {
    fn addresses(config: &QuorumConfig) -> impl Iterator<Item = &PeerAddress> {
        config.servers.values().flat_map(|server| &server.addresses)
    }
    addresses(a).any(|one| !one.election().is_wildcard() && addresses(b).any(|other| one == other))
}

fn has_same_quorums(a: &QuorumConfig, b: &QuorumConfig) -> bool {
    a.hierarchy == b.hierarchy && a.participants().map(|s| s.id).eq(b.participants().map(|s| s.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::{CONFIG_NODE, TreeOptions};
    use crate::wire::txn::SetDataTxn;
    use crate::wire::{Txn, TxnHeader};

    const FOUR: i64 = 0x1_0000_0004;
    const FIVE: i64 = 0x1_0000_0005;

    fn config(host: &str, voters: i64, version: i64) -> QuorumConfig {
        let lines: String = (1..=voters).map(|n| format!("server.{n}={host}{n}:1:2\n")).collect();
        QuorumConfig::parse(&format!("{lines}version={version:x}"), false).unwrap()
    }

    /// A history that has grown to four voters and then to five.
    fn grown() -> DataTree {
        let mut tree = DataTree::new(TreeOptions::default());
        for (voters, zxid) in [(4, FOUR), (5, FIVE)] {
            let data = Some(config("h", voters, zxid).to_string().as_bytes().into());
            let txn = Txn::Reconfig(SetDataTxn { path: CONFIG_NODE.into(), data, version: -1 });
            let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: 0, op: txn.op() };
            tree.apply(&header, &txn, &mut |_| {});
        }
        tree
    }

    fn served(config: &QuorumConfig, config_epoch: i64) -> MemberState {
        let (config_version, committed) = (config.version, config.to_string());
        MemberState { committed, config_version, config_epoch, ..MemberState::default() }
    }

    /// The versions of the committed and the pending configuration; 0 for none.
    fn find(configured: &QuorumConfig, state: &MemberState, tree: &DataTree) -> [i64; 2] {
        let found = StoredMembership::find(1, (configured, None), state, tree).unwrap();
        [found.committed, found.pending].map(|config| config.map_or(0, |it| it.version))
    }

    #[test]
    fn the_last_reconfiguration_is_pending_unless_it_is_known_to_be_committed() {
        let (stale, mut tree, of_java) = (config("h", 3, 0), grown(), MemberState::default());
        assert_eq!(find(&stale, &served(&config("h", 5, FIVE), 1), &tree), [FIVE, 0]);
        assert_eq!(find(&stale, &served(&config("h", 4, FOUR), 1), &tree), [FOUR, FIVE]);
        assert_eq!(find(&stale, &of_java, &tree), [FOUR, FIVE]);
        tree.set_last_zxid(0x2_0000_0001);
        assert_eq!(find(&stale, &of_java, &tree), [FIVE, 0]);
        assert_eq!(find(&config("h", 4, FOUR), &of_java, &tree), [FIVE, 0]);
    }

    #[test]
    fn server_lines_that_java_may_have_used_need_a_quorum_too() {
        let state = MemberState { foreign_epoch: 2, ..served(&config("h", 5, FIVE), 1) };
        assert_eq!(find(&config("h", 7, 0), &state, &grown()), [0, FIVE]);
        assert_eq!(find(&config("h", 5, 0), &state, &grown()), [FIVE, 0]);
    }

    #[test]
    fn either_a_snapshot_or_the_member_state_suffices() {
        let (stale, five) = (config("h", 3, 0), config("h", 5, FIVE));
        let mut tree = DataTree::new(TreeOptions::default());
        assert_eq!(find(&stale, &served(&five, 1), &tree), [FIVE, 0]);
        let four = served(&config("h", 4, FOUR), 1);
        assert_eq!(
            find(&stale, &MemberState { proposed: five.to_string(), ..four }, &tree),
            [FOUR, FIVE]
        );
        tree.init_config(&five.to_string(), FIVE, 0, &mut |_| {});
        assert_eq!(find(&stale, &MemberState::default(), &tree), [FIVE, 0]);
    }

    #[test]
    fn deliberate_changes_prevail() {
        let (three, five) = (config("h", 3, 0), served(&config("h", 5, FIVE), 1));
        for (change, configured, state) in [
            ("an edited dynamic file", &config("h", 3, FIVE), five.clone()),
            ("new addresses", &config("other", 5, 0), five),
            ("reconfiguration was disabled", &three, served(&three, 2)),
            ("a later static configuration", &three, served(&config("h", 2, 2 << 32), 2)),
            ("a restore", &three, MemberState { epoch_floor: 65_537, ..MemberState::default() }),
        ] {
            assert_eq!(find(configured, &state, &grown()), [0, 0], "{change}");
        }
    }

    #[test]
    fn an_unrelated_membership_is_an_error() {
        let (other, state) = (config("other", 3, 0), MemberState::default());
        let found = StoredMembership::find(1, (&other, None), &state, &grown());
        assert_eq!(found, Err(UnrelatedMembership(config("h", 5, FIVE))));
    }
}
