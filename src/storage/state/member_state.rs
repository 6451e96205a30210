//! The `memberState` file: whether an ensemble member can trust its data, and which of its
//! peers may have acknowledged writes. The format is in `FORMATS.md`.
//!
//! Java ignores the file, so it can resync a damaged member without recording that. Every condition
//! but `Intact` therefore has a [`Scope`], and the file is *obsolete* once another program has
//! taken the directory beyond it (`other_program.rs`).

use std::collections::BTreeSet;

use super::epoch_floor;
use super::membership_history::MembershipHistory;
use super::watermark::Watermark;
use crate::config::QuorumConfig;
use crate::storage::disk::{self, Disk};
use crate::storage::epoch;
use crate::storage::error::{Result, StorageError};
use crate::storage::layout::{self, Layout};
use crate::wire::data_report::Condition;

pub(crate) const FILE_NAME: &str = "memberState";

pub(in crate::storage) const ORDER_PENDING: &str = "Recovery order pending: after 'ironkeeper \
    recover', this server's history can replace that of the other members. If their data is \
    lost, this is expected. Otherwise, start this server only once they are serving";

/// How far the data may advance before its condition is obsolete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Scope {
    /// `currentEpoch` is at most this.
    pub epoch: i64,
    /// No log begins after this zxid. It applies until the server accepts a later epoch.
    pub zxid: i64,
}

impl Scope {
    /// For damage that is found without knowing the epochs. The next start narrows it.
    pub(in crate::storage) const UNLIMITED: Self = Self::up_to(i64::MAX);

    pub(in crate::storage) const fn up_to(epoch: i64) -> Self {
        Self { epoch, zxid: i64::MAX }
    }
}

/// The durable state of the recovery protocol. It is written at startup (`startup.rs`), by
/// `recover` and a restore (`offline/`), and while the server runs only by `quorum/recovery.rs`.
/// Serving under a quorum resets each field that describes an outage. The default is the state of
/// a directory that only Java has used.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberState {
    /// Whether the data can be trusted; all writers set it. A change is durable before the member's
    /// next acknowledgement. The default, `Intact`, means that no loss is known.
    pub(crate) condition: Condition,
    /// With `Replaced`: no peer has expected data of this member, so it is joining. Cleared once
    /// one does, since the disk then counts as lost.
    pub(crate) no_data_expected: bool,
    /// Written with the condition, and extended before this member joins a later epoch. Files
    /// beyond it are therefore another program's. `None` for an intact member.
    pub(crate) scope: Option<Scope>,
    /// The voters of the membership under which this member last served or resynced. They may have
    /// acknowledged writes. If it is empty, an intact member expects data of no peer.
    pub(crate) voters: BTreeSet<i64>,
    /// The version of that membership; 0 for server lines. At startup, earlier memberships in the
    /// log are ignored.
    pub(crate) config_version: i64,
    /// An epoch in which this member has served under that membership, or 0. At startup,
    /// reconfigurations of earlier epochs are ignored, even if their versions are higher.
    pub(crate) config_epoch: i64,
    /// The last epoch that another program has joined with this data, perhaps under other server
    /// lines; 0 if there is none. Startup sets it.
    pub(crate) foreign_epoch: i64,
    /// A copy of the committed configuration, so that it outlives the configuration files. It is
    /// written with those files, and by `recover` and a restore. If it is empty, only a
    /// reconfiguration in the snapshot or the log can override the files.
    pub(crate) committed: String,
    /// A copy of the pending configuration, written before that is acknowledged. Empty if there is
    /// none.
    pub(crate) proposed: String,
    /// The whole text of the membership of `voters`; empty if it is unknown. Invariant: only
    /// serving or resyncing sets it, so its addresses are those at which this data was in use.
    /// `committed` cannot show that, since a vote can replace it. Startup compares these addresses
    /// with the server lines to tell whether the data is a copy from another host.
    pub(crate) served: String,
    /// This member has served alone, so it may have acknowledged writes that no other member has.
    /// Cleared when it serves with peers, or another program has served since.
    pub(crate) served_alone: bool,
    /// The version of the last reconfiguration that this member has proposed as the leader. By Zab,
    /// every leader of that membership has the writes that it had served alone until then. Reset to
    /// 0 when it serves under a membership, serves alone again, or starts with edited lines.
    pub(crate) own_reconfig: i64,
    /// The last zxid of writes that this member has served apart, and that a leader's snapshot has
    /// replaced. Only for the alert. 0 if there are none, or their set-aside files are gone.
    pub(crate) discarded: i64,
    /// Each membership that this member has started with or seen committed. Configuration files
    /// that equal one of them are an earlier state, and not an operator's edit.
    pub(crate) history: MembershipHistory,
    /// Written when history is rolled back on purpose. The next epoch is greater, so that no zxid
    /// is used twice. 0 sets no bound.
    pub(crate) epoch_floor: i64,
    /// Written with `Damaged`: the last zxid that the member is known to have logged. Only for
    /// display. 0 if that is unknown.
    pub(crate) damaged_at: i64,
    /// Why there is no quorum, written by the running server for `status`. Each start clears it.
    /// Empty if the operator need not act.
    pub(crate) alert: String,
}

impl MemberState {
    pub(crate) fn damaged() -> Self {
        Self { condition: Condition::Damaged, scope: Some(Scope::UNLIMITED), ..Self::default() }
    }

    /// Keeps the condition valid when this server joins `epoch`.
    pub(crate) fn extend_to(&mut self, epoch: i64) {
        let scope = self.scope.filter(|scope| scope.epoch >= epoch);
        self.scope = match self.condition {
            Condition::Intact => None,
            _ if self.has_order() => scope.or(Some(Scope::up_to(epoch))),
            _ => Some(Scope::up_to(scope.map_or(epoch, |scope| scope.epoch))),
        };
    }

    /// Records that this member serves alone. The leaders of a membership that it has proposed
    /// earlier need not have these new writes.
    pub(crate) fn set_served_alone(&mut self) {
        self.served_alone = true;
        self.own_reconfig = 0;
    }

    /// Whether `config` is a membership that this member has had. The pending one counts: a crash
    /// can leave it committed in the configuration files, but still pending here.
    pub(crate) fn has_had(&self, config: &QuorumConfig) -> bool {
        self.history.contains(config) || self.proposed == config.to_string()
    }

    /// Whether a recovery order stands: `ironkeeper recover` was run, and no quorum has served
    /// since.
    pub(crate) fn has_order(&self) -> bool {
        matches!(self.condition, Condition::Survivor | Condition::LossAccepted)
    }

    /// Whether the member has to resync from a leader before it leads or serves. That includes a
    /// joining member, although its vote may count.
    pub fn is_recovering(&self) -> bool {
        self.condition.is_recovering()
    }

    /// What to show the operator, if anything.
    pub(crate) fn alert(&self) -> Option<String> {
        let waiting = "Recovering: this server serves again once it has resynced from a leader";
        match self.alert.as_str() {
            "" if self.has_order() => Some(ORDER_PENDING.into()),
            "" => self.is_recovering().then(|| waiting.into()),
            alert => Some(alert.into()),
        }
    }

    /// Reads the state, even if it is obsolete. A missing file yields the default.
    pub(in crate::storage) fn read(disk: &dyn Disk, layout: &Layout) -> Result<Self> {
        let path = layout.snap_dir().join(FILE_NAME);
        let Some(bytes) = layout::read_if_present(disk, &path)? else { return Ok(Self::default()) };

        Self::parse(&bytes, |state| state.upgraded(disk, layout))
            .ok_or_else(|| StorageError::corrupt(&path, 0, "checksum mismatch"))
    }

    /// Replaces the file atomically and durably.
    pub fn save(&self, disk: &dyn Disk, layout: &Layout) -> Result<()> {
        let Self { condition, voters, config_version, epoch_floor, damaged_at, alert, .. } = self;
        let scope = self.scope.map_or(String::new(), |it| format!("{},{}", it.epoch, it.zxid));
        let voters: Vec<String> = voters.iter().map(i64::to_string).collect();
        let body = format!(
            "condition={}\nvoters={}\nconfigVersion={config_version}\nepochFloor={epoch_floor}\n\
             damagedAt={damaged_at}\nalert={alert}\nscope={scope}\nconfigEpoch={}\n\
             foreignEpoch={}\ncommitted={}\nproposed={}\nhistory={}\nserved={}\n\
             servedAlone={}\nownReconfig={}\ndiscarded={}\njoining={}\n",
            condition.name(),
            voters.join(","),
            self.config_epoch,
            self.foreign_epoch,
            self.committed.replace('\n', "\t"),
            self.proposed.replace('\n', "\t"),
            self.history,
            self.served.replace('\n', "\t"),
            self.served_alone,
            self.own_reconfig,
            self.discarded,
            self.no_data_expected,
        );
        let text = format!("{body}crc32={}\n", crc32fast::hash(body.as_bytes()));
        let path = layout.snap_dir().join(FILE_NAME);
        layout::recreating(disk, &layout.snap_dir(), || {
            disk::write_atomically(disk, &path, text.as_bytes())
                .map_err(StorageError::io("writing", &path))
        })
    }

    fn parse(bytes: &[u8], upgrade: impl Fn(Self) -> Self) -> Option<Self> {
        let (body, crc) = str::from_utf8(bytes).ok()?.rsplit_once("crc32=")?;
        if crc.trim_end().parse() != Ok(crc32fast::hash(body.as_bytes())) {
            return None;
        }
        let field = |key| body.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        let voters = field("voters")?.split_terminator(',').map(|id| id.parse().ok());
        let mut state = Self {
            condition: Condition::parse(field("condition")?)?,
            voters: voters.collect::<Option<_>>()?,
            config_version: field("configVersion")?.parse().ok()?,
            epoch_floor: field("epochFloor")?.parse().ok()?,
            damaged_at: field("damagedAt")?.parse().ok()?,
            alert: field("alert")?.into(),
            committed: field("committed").unwrap_or_default().replace('\t', "\n"),
            proposed: field("proposed").unwrap_or_default().replace('\t', "\n"),
            served: field("served").unwrap_or_default().replace('\t', "\n"),
            served_alone: field("servedAlone") == Some("true"),
            own_reconfig: field("ownReconfig").map_or(Ok(0), str::parse).ok()?,
            discarded: field("discarded").map_or(Ok(0), str::parse).ok()?,
            no_data_expected: field("joining") == Some("true"),
            ..Self::default()
        };
        if let Some(history) = field("history") {
            state.history = MembershipHistory::parse(history)?;
        }
        let Some(scope) = field("scope") else { return Some(upgrade(state)) };
        if let Some((epoch, zxid)) = scope.split_once(',') {
            state.scope = Some(Scope { epoch: epoch.parse().ok()?, zxid: zxid.parse().ok()? });
        }
        state.config_epoch = field("configEpoch")?.parse().ok()?;
        state.foreign_epoch = field("foreignEpoch")?.parse().ok()?;
        Some(state)
    }

    /// Derives `scope` and `configEpoch`, which release 793a6fb does not write.
    fn upgraded(self, disk: &dyn Disk, layout: &Layout) -> Self {
        let mark = Watermark::load(disk, layout).unwrap_or_default();
        let dir = layout.snap_dir();
        let joined = mark.current_epoch;
        let scope = match self.condition {
            Condition::Intact => None,
            Condition::Damaged if joined == 0 => Some(Scope::UNLIMITED),
            _ if self.has_order() && joined > 0 => Some(Scope { epoch: joined, zxid: mark.zxid }),
            // `recover` writes this file last, and Java rewrites `currentEpoch` whenever it syncs.
            // So Java has run since the order, and this scope makes it obsolete.
            _ if self.has_order()
                && disk::modified(&dir.join(epoch::CURRENT))
                    > disk::modified(&dir.join(FILE_NAME)) =>
            {
                Some(Scope::up_to(-1))
            }
            _ => {
                let accepted = epoch::read(disk, &dir, epoch::ACCEPTED).ok().flatten().unwrap_or(0);
                Some(Scope::up_to(joined.max(accepted.min(self.epoch_floor - epoch_floor::JUMP))))
            }
        };
        Self { scope, config_epoch: if self.voters.is_empty() { 0 } else { joined }, ..self }
    }
}
