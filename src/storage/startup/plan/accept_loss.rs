//! Makes the tree that `ironkeeper recover` has salvaged the server's data.
//!
//! The first step marks the directory as damaged, and only the last one withdraws that mark. After
//! a crash between them, the server claims no data, and the command can be repeated.

use crate::config::QuorumConfig;
use crate::storage::epoch::{self, ACCEPTED, CURRENT};
use crate::storage::layout::Layout;
use crate::storage::offline::accept_loss::Salvage;
use crate::storage::startup::step::Step;
use crate::storage::startup::survey::Salvaged;
use crate::storage::state::member_state::{MemberState, Scope};
use crate::storage::state::{epoch_floor, watermark};
use crate::wire::data_report::Condition;
use crate::wire::{epoch_of, epoch_start};

/// `membership` becomes the committed configuration.
pub(in crate::storage::startup) fn accept_loss(
    salvaged: Salvaged,
    layout: &Layout,
    is_member: bool,
    membership: Option<&QuorumConfig>,
) -> Vec<Step> {
    let Salvaged { salvage, footprint, highest_epoch, recorded_floor, interim_state } = salvaged;
    let Salvage { mut tree, damage } = salvage;
    let floor = epoch_floor::beyond(highest_epoch, recorded_floor);
    let mut steps = vec![Step::SaveState(interim_state)];
    if !is_member {
        // No election will move the zxids past those that clients have seen. Intact files may be a
        // restored backup.
        steps.push(Step::RecordEpochFloor(floor));
        tree.set_last_zxid(epoch_start(floor));
    }
    let last_zxid = tree.last_zxid();
    let replaces_history = damage.is_some() || !is_member;
    if replaces_history {
        steps.push(Step::ReplaceHistory(Box::new(tree.freeze())));
    }
    steps.push(Step::Remove(layout.snap_dir().join(watermark::FILE_NAME)));
    // A standalone server with epoch files was a member, and may become one again.
    if is_member || epoch::valid_or_zero(footprint.accepted_epoch) > 0 {
        // The server claims only the epoch of its data, so a peer with more data wins the election.
        let current = epoch_of(last_zxid);
        steps.push(Step::WriteEpoch(ACCEPTED, highest_epoch.max(current)));
        steps.push(Step::WriteEpoch(CURRENT, current));
    }
    let committed = membership.map(QuorumConfig::to_string).unwrap_or_default();
    let mut state = MemberState { committed, ..MemberState::default() };
    if is_member {
        // A half-written snapshot can have a later zxid than the history.
        let kept_snapshot = footprint.newest_snapshot.filter(|_| !replaces_history);
        let zxid = kept_snapshot.map_or(last_zxid, |zxid| zxid.max(last_zxid));
        state.condition = Condition::Survivor;
        state.scope = Some(Scope { epoch: highest_epoch, zxid });
        state.epoch_floor = floor;
    }
    steps.push(Step::SaveState(state));
    steps
}
