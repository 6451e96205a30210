//! The choice between configuration files and data, for each kind of history.

use super::*;
use crate::quorum::recovery::Recovery;
use crate::tree::{CONFIG_NODE, TreeOptions};
use crate::wire::txn::SetDataTxn;
use crate::wire::{Txn, TxnHeader};

const FIRST: i64 = 0x1_0000_0000;
const FOUR: i64 = 0x1_0000_0004;
const FIVE: i64 = 0x1_0000_0005;

fn parse(text: &str) -> QuorumConfig {
    QuorumConfig::parse(&text.replace(' ', "\n"), false).unwrap()
}

fn config(host: &str, voters: i64, version: i64) -> QuorumConfig {
    let lines: String = (1..=voters).map(|n| format!("server.{n}={host}{n}:1:2 ")).collect();
    parse(&format!("{lines}version={version:x}"))
}

/// A history that has grown to four voters and then to five.
fn grown() -> DataTree {
    let mut tree = DataTree::new(TreeOptions::default());
    for (voters, zxid) in [(4, FOUR), (5, FIVE)] {
        let data = Some(config("h", voters, zxid).to_string().into_bytes().into());
        let txn = Txn::Reconfig(SetDataTxn { path: CONFIG_NODE.into(), data, version: -1 });
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: 0, op: txn.op() };
        tree.apply(&header, &txn, &mut |_| {});
    }
    tree
}

fn empty() -> DataTree {
    DataTree::new(TreeOptions::default())
}

/// The state that release 8ee3517 leaves: it has no history.
fn served(config: &QuorumConfig, config_epoch: i64) -> MemberState {
    MemberState {
        voters: config.participants().map(|voter| voter.id).collect(),
        committed: config.to_string(),
        config_version: config.version,
        config_epoch,
        ..MemberState::default()
    }
}

/// Server 1 began as one of three, and has served under four and five.
fn recorded() -> MemberState {
    let mut state = served(&config("h", 5, FIVE), 1);
    state.history.add_start(1, &config("h", 3, 0));
    state.history.add(&config("h", 4, FOUR));
    state.history.add(&config("h", 5, FIVE));
    state
}

fn files(committed: &QuorumConfig) -> Configured<'_> {
    Configured { my_id: 1, committed, proposed: None, is_initial: false }
}

fn initial(my_id: i64, lines: &QuorumConfig) -> Configured<'_> {
    Configured { my_id, is_initial: true, ..files(lines) }
}

/// The versions of the committed and the pending configuration from the data; 0 for none.
fn find(configured: &QuorumConfig, state: &MemberState, tree: &DataTree) -> [i64; 2] {
    match choose(files(configured), state, tree).unwrap() {
        Choice::Stored(found) => {
            [found.committed, found.pending].map(|config| config.map_or(0, |it| it.version))
        }
        Choice::Configured | Choice::Edited(_) => [0, 0],
        other => panic!("{other:?}"),
    }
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
fn either_a_snapshot_or_the_member_state_suffices() {
    let (stale, five, mut tree) = (config("h", 3, 0), config("h", 5, FIVE), empty());
    assert_eq!(find(&stale, &served(&five, 1), &tree), [FIVE, 0]);
    let state = MemberState { proposed: five.to_string(), ..served(&config("h", 4, FOUR), 1) };
    assert_eq!(find(&stale, &state, &tree), [FOUR, FIVE]);
    tree.init_config(&five.to_string(), FIVE, 0, &mut |_| {});
    assert_eq!(find(&stale, &MemberState::default(), &tree), [FIVE, 0]);
}

#[test]
fn files_that_have_the_recorded_proposal_are_no_edit() {
    let alone = config("h", 1, FIRST);
    let proposed = config("h", 3, FOUR);
    let mut state = MemberState { proposed: proposed.to_string(), ..served(&alone, 1) };
    state.history.add_start(1, &alone);
    let successors = parse(&format!("server.2=h2:1:2 server.3=h3:1:2 version={FIVE:x}"));
    let mut tree = empty();
    tree.init_config(&successors.to_string(), FIVE, 0, &mut |_| {});
    assert_eq!(find(&proposed, &state, &tree), [0, FIVE]);
}

#[test]
fn they_are_still_no_edit_after_a_vote_has_replaced_that_proposal() {
    let alone = config("h", 1, FIRST);
    let proposed = config("h", 3, FOUR);
    let mut state = MemberState { proposed: proposed.to_string(), ..served(&alone, 1) };
    state.history.add_start(1, &alone);
    let mut recovery = Recovery::new(1, state);
    recovery.remember_files(&proposed);
    let successor = parse(&format!("server.3=h3:1:2 version={FIVE:x}"));
    recovery.copy_configs(&successor, &successor);
    assert_eq!(find(&proposed, recovery.state(), &empty()), [FIVE, 0]);
}

#[test]
fn only_an_earlier_state_of_the_history_is_overridden() {
    let with_client_ports = "server.1=h1:1:2;3 server.2=h2:1:2;3 server.3=h3:1:2;3";
    for earlier in [config("h", 3, 0), config("h", 4, 0), parse(with_client_ports)] {
        assert_eq!(find(&earlier, &recorded(), &grown()), [FIVE, 0], "{earlier}");
    }
    for edited in [
        config("h", 1, 0),
        config("h", 7, 0),
        config("copy", 3, 0),
        parse("server.1=h1:1:2 server.2=h2:1:2 server.3=moved:1:2"),
        parse("server.1=h1:1:2 server.2=h2:1:2 server.3=h3:1:2:observer"),
        parse("server.1=h1:1:2 server.2=h3:1:2 server.3=h2:1:2"),
    ] {
        let choice = choose(files(&edited), &recorded(), &grown());
        assert_eq!(choice, Ok(Choice::Edited(FIVE)), "{edited}");
    }
}

#[test]
fn a_membership_with_this_server_on_another_host_never_applies() {
    let moved_to = |line: &str| {
        let committed = format!("server.1={line}\nserver.2=h2:1:2\nversion=100000009");
        find(&config("h", 3, 0), &MemberState { committed, ..recorded() }, &grown())
    };
    assert_eq!(moved_to("elsewhere:1:2"), [0, 0]);
    assert_eq!(moved_to("h1:7:8"), [0x1_0000_0009, 0]);
}

#[test]
fn without_a_complete_record_only_lines_that_move_this_server_prevail() {
    let mut of_another_server = served(&config("h", 5, FIVE), 1);
    of_another_server.history.add_start(4, &config("h", 4, 0));
    for state in [served(&config("h", 5, FIVE), 1), of_another_server] {
        assert_eq!(find(&config("h", 3, 0), &state, &grown()), [FIVE, 0]);
        let replaced = parse("server.1=h1:1:2 server.2=h2:1:2 server.3=former:1:2");
        assert_eq!(find(&replaced, &state, &grown()), [FIVE, 0]);
        for text in [
            "server.1=copy1:1:2 server.2=copy2:1:2",
            "server.1=h1:3:4 server.2=h2:1:2",
            "server.1=0.0.0.0:1:2 server.6=copy6:1:2",
        ] {
            assert_eq!(find(&parse(text), &state, &grown()), [0, 0], "{text}");
        }
    }
}

#[test]
fn server_lines_that_java_may_have_used_prevail_or_need_a_quorum_too() {
    let of_java = MemberState { foreign_epoch: 2, ..MemberState::default() };
    assert_eq!(find(&config("h", 3, 0), &of_java, &grown()), [0, 0]);
    let state = MemberState { foreign_epoch: 2, ..recorded() };
    assert_eq!(find(&config("h", 7, 0), &state, &grown()), [0, 0]);
    assert_eq!(find(&config("h", 3, 0), &state, &grown()), [0, FIVE]);
    assert_eq!(find(&config("h", 5, 0), &state, &grown()), [FIVE, 0]);
}

#[test]
fn deliberate_changes_prevail() {
    let (three, five) = (config("h", 3, 0), served(&config("h", 5, FIVE), 1));
    for (change, configured, state) in [
        ("an edited dynamic file", &config("h", 3, FIVE), five),
        ("reconfiguration was disabled", &three, served(&three, 2)),
        ("a later static configuration", &three, served(&config("h", 2, 2 << 32), 2)),
        ("a restore", &three, MemberState { epoch_floor: 65_537, ..MemberState::default() }),
    ] {
        assert_eq!(choose(files(configured), &state, &grown()), Ok(Choice::Configured), "{change}");
    }
}

#[test]
fn initial_lines_yield_to_any_membership_at_the_same_address() {
    for (stored, tree) in [(config("h", 3, FIRST), empty()), (config("h", 5, FIVE), grown())] {
        let mut state = served(&stored, 1);
        state.history.add_start(1, &config("h", 3, 0));
        let expected = StoredMembership { committed: Some(stored), pending: None };
        let choice = choose(initial(1, &config("h", 7, 0)), &state, &tree);
        assert_eq!(choice, Ok(Choice::Stored(expected)));
    }
}

#[test]
fn initial_lines_apply_to_a_server_without_data() {
    let committed = config("h", 3, FIRST).to_string();
    let state = MemberState { committed, ..MemberState::default() };
    assert_eq!(choose(initial(1, &config("h", 3, 0)), &state, &empty()), Ok(Choice::Configured));
}

#[test]
fn a_copy_has_the_voters_of_the_original_at_its_own_addresses() {
    let copy = |size| choose(initial(1, &config("copy", size, 0)), &recorded(), &grown());
    assert_eq!(copy(5), Ok(Choice::Relocated(config("copy", 5, 0))));
    assert_eq!(copy(7), Ok(Choice::Relocated(config("copy", 5, 0))));
    assert_eq!(copy(3), Err(MissingVoters(vec![4, 5])));
}

#[test]
fn a_removed_server_has_no_vote_under_initial_lines() {
    for host in ["h", "copy"] {
        let choice = choose(initial(6, &config(host, 6, 0)), &recorded(), &grown());
        let mut expected = config(host, 6, 0);
        expected.servers.get_mut(&6).unwrap().role = PeerRole::Observer;
        assert_eq!(choice, Ok(Choice::Removed(expected)));
    }
    let alone = parse("server.6=h6:1:2");
    assert!(choose(initial(6, &alone), &recorded(), &grown()).is_err());
}

#[test]
fn a_copy_ignores_a_reconfiguration_that_it_logged_in_an_interrupted_sync() {
    let lines = config("copy", 6, 0);
    let mut state = served(&config("h", 6, FIRST), 1);
    state.history.add_start(6, &lines);
    let files = Configured { my_id: 6, ..files(&lines) };
    assert_eq!(choose(files, &state, &grown()), Ok(Choice::Edited(FIVE)));
    // Its own ensemble may replace all servers.
    state.proposed = config("h", 5, FIVE).to_string();
    assert!(matches!(choose(files, &state, &grown()), Ok(Choice::Stored(_))));
}

#[test]
fn a_repair_keeps_the_stored_membership_only_under_initial_lines_at_the_same_address() {
    let (three, copy) = (config("h", 3, 0), config("copy", 3, 0));
    assert_eq!(after_repair(initial(1, &three), &recorded()), config("h", 5, FIVE));
    assert_eq!(after_repair(initial(1, &three), &MemberState::default()), three);
    assert_eq!(after_repair(initial(1, &copy), &recorded()), copy);
    assert_eq!(after_repair(files(&three), &recorded()), three);
    let after_java = MemberState { foreign_epoch: 2, ..recorded() };
    assert_eq!(after_repair(initial(1, &three), &after_java), three);
}

#[test]
fn a_vote_is_foreign_only_if_initial_lines_share_no_server_with_it() {
    let lines = config("h", 4, 0);
    let own = Configured { my_id: 4, committed: &lines, proposed: None, is_initial: true };
    assert!(is_foreign(own, true, 1, &config("copy", 3, FIVE)));
    assert!(is_foreign(own, false, 1, &config("copy", 4, FIVE)));
    assert!(
        !is_foreign(own, false, 1, &config("alias", 3, FIVE)),
        "a new server may use other names"
    );
    assert!(!is_foreign(own, true, 1, &parse("server.1=h1:1:2 server.4=moved:1:2")));
    assert!(!is_foreign(
        Configured { is_initial: false, ..own },
        true,
        1,
        &config("alias", 4, FIVE)
    ));
    assert!(!is_foreign(own, true, 1, &config("H", 4, FIVE)));
    assert!(!is_foreign(own, true, 5, &config("alias", 5, 0)), "server 5 is joining");
    assert!(is_foreign(own, true, 5, &config("copy", 5, FIVE)));
    assert!(is_foreign(own, true, 1, &config("copy", 4, 0)));
}

#[test]
fn only_lines_that_keep_a_voter_override_the_membership_in_the_data() {
    let lowest = |id, lines: &QuorumConfig, stored: &QuorumConfig| {
        outdated_below(id, lines, &served(stored, 1), &empty())
    };
    let (three, four) = (config("h", 3, FIVE), config("h", 4, FIVE));
    let joining = parse("server.1=h1:1:2 server.4=h4:1:2:observer");
    assert_eq!(lowest(4, &joining, &three), FIVE, "it was removed, and joins again");
    assert_eq!(lowest(4, &joining, &four), FIVE, "a joiner leaves the membership to its peers");
    assert_eq!(lowest(4, &config("h", 4, 0), &three), FIVE, "the lines from before its removal");
    assert_eq!(lowest(4, &config("h", 5, 0), &four), 0, "the operator has edited the lines");
    assert_eq!(lowest(4, &config("h", 4, FIVE + 1), &three), 0, "it was added again");
    assert_eq!(outdated_below(4, &joining, &MemberState::default(), &empty()), 0);
}

#[test]
fn a_removal_counts_although_only_a_snapshot_has_it() {
    let removal = parse(&format!("server.2=h2:1:2 server.3=h3:1:2 version={FIVE:x}"));
    let data = Some(removal.to_string().into_bytes().into());
    let txn = Txn::Reconfig(SetDataTxn { path: CONFIG_NODE.into(), data, version: -1 });
    let mut tree = empty();
    let header = TxnHeader { client_id: 1, cxid: 1, zxid: FIVE, time: 0, op: txn.op() };
    tree.apply(&header, &txn, &mut |_| {});
    let uses_data = |host| {
        let (lines, mut state) = (config(host, 1, 0), served(&config("h", 3, FOUR), 1));
        state.history.add_start(1, &lines);
        matches!(choose(files(&lines), &state, &tree), Ok(Choice::Stored(_)))
    };
    assert_eq!(["h", "copy"].map(uses_data), [true, false]);
}

#[test]
fn a_joiner_with_new_lines_keeps_its_pending_addition() {
    let mut state = served(&parse(&format!("server.2=h2:1:2 version={FOUR:x}")), 1);
    state.history.add_start(1, &config("h", 1, 0));
    state.proposed = config("h", 2, FIVE).to_string();
    let pending = |host| {
        let lines = parse(&format!("server.1={host}:1:2:observer server.2=h2:1:2"));
        match choose(files(&lines), &state, &empty()) {
            Ok(Choice::Stored(stored)) => stored.pending.map(|config| config.version),
            _ => None,
        }
    };
    assert_eq!(["h1", "copy"].map(pending), [Some(FIVE), None]);
}

#[test]
fn without_a_complete_record_a_removed_server_learns_of_its_removal_from_the_data() {
    let (lines, five) = (config("h", 6, 0), config("h", 5, FIVE));
    let choice = choose(Configured { my_id: 6, ..files(&lines) }, &served(&five, 1), &grown());
    let expected = StoredMembership { committed: Some(five), pending: None };
    assert_eq!(choice, Ok(Choice::Stored(expected)));
}

#[test]
fn initial_lines_stay_if_they_lack_this_server_or_the_files_have_the_stored_proposal() {
    let (lines, five) = (config("h", 3, 0), config("h", 5, FIVE));
    let with_proposal = Configured { proposed: Some(&five), ..initial(1, &lines) };
    for files in [initial(4, &lines), with_proposal] {
        assert_eq!(choose(files, &served(&five, 1), &empty()), Ok(Choice::Configured));
    }
}

#[test]
fn after_java_has_served_even_initial_lines_or_other_weights_need_a_quorum_too() {
    let weighted = parse(&format!("{} group.1=1:2:3:4:5 weight.1=9", config("h", 5, 0)));
    let three = config("h", 3, 0);
    let mut state = MemberState { foreign_epoch: 2, ..recorded() };
    state.history.add(&weighted);
    for files in [initial(1, &three), files(&weighted)] {
        let expected = StoredMembership { committed: None, pending: Some(config("h", 5, FIVE)) };
        assert_eq!(choose(files, &state, &grown()), Ok(Choice::Stored(expected)));
    }
}

#[test]
fn a_removed_server_with_joiner_lines_keeps_its_vote_until_the_removal_is_committed() {
    let (before, removal) = (config("h", 5, FOUR), config("h", 4, FIVE));
    let lines = parse("server.1=h1:1:2 server.5=h5:1:2:observer");
    let files = Configured { my_id: 5, ..files(&lines) };
    assert_eq!(choose(files, &served(&removal, 1), &empty()), Ok(Choice::Configured));
    let mut state = MemberState { proposed: removal.to_string(), ..served(&before, 1) };
    let expected = StoredMembership { committed: Some(before), pending: Some(removal) };
    assert_eq!(choose(files, &state, &empty()), Ok(Choice::Stored(expected)));
    // A complete history shows that the lines are new. A joiner's lines override no membership.
    state.history.add_start(5, &config("h", 5, 0));
    assert_eq!(choose(files, &state, &empty()), Ok(Choice::Configured));
}

#[test]
fn a_wildcard_in_the_own_line_is_no_other_host() {
    let lines = parse("server.1=0.0.0.0:1:2 server.2=h2:1:2 server.3=h3:1:2");
    let mut state = served(&config("h", 5, FIVE), 1);
    state.history.add_start(1, &lines);
    assert_eq!(find(&lines, &state, &grown()), [FIVE, 0]);
}

#[test]
fn lines_without_this_server_tie_it_to_no_stored_membership() {
    let lines = parse("server.2=copy2:1:2 server.3=copy3:1:2");
    let mut state = served(&config("h", 4, FOUR), 1);
    state.history.add_start(1, &lines);
    assert_eq!(choose(files(&lines), &state, &grown()), Ok(Choice::Edited(FIVE)));
    assert_eq!(after_repair(initial(1, &lines), &state), lines);
}

#[test]
fn an_unreadable_stored_membership_leaves_the_lines_in_charge() {
    let text = format!("server.1=?\nversion={FIVE:x}");
    let state = MemberState { committed: text.clone(), proposed: text, ..recorded() };
    let lines = config("h", 3, 0);
    assert_eq!(after_repair(initial(1, &lines), &state), lines);
    assert_eq!(outdated_below(1, &lines, &state, &empty()), 0);
}

#[test]
fn only_an_ensemble_member_with_reconfiguration_has_a_dynamic_membership() {
    let (quorum, proposed) = (config("h", 3, FOUR), config("h", 4, FIVE));
    for (distributed, reconfig_enabled) in [(true, true), (true, false), (false, true)] {
        let config = Config {
            server_id: Some(2),
            quorum: quorum.clone(),
            last_seen_quorum: Some(proposed.clone()),
            distributed,
            reconfig_enabled,
            ..Config::defaults()
        };
        let files = Configured::of(&config).map(|it| (it.my_id, it.committed, it.proposed));
        let is_dynamic = distributed && reconfig_enabled;
        assert_eq!(files, is_dynamic.then_some((2, &quorum, Some(&proposed))));
    }
}
