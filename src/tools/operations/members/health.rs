//! The health of a member as the commands show it, and the alerts that make it degraded.

use std::collections::{BTreeMap, BTreeSet};

use super::survey::{Survey, Surveyed};
use crate::admin::Json;
use crate::config::Address;
use crate::tools::console::output::progress;
use crate::tools::remote::server_stats::Mode;
use crate::tools::remote::serving::Verdict;
use crate::tools::remote::{Admin, Member, Remote};

pub const DIGEST_MISMATCHES: &str = "digest_mismatches_count";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    Healthy,
    /// It serves, but has an alert.
    Degraded,
    Unverified,
    NotServing,
    Recovering,
    SecondLeader,
    /// It runs outside the quorum, such as in read-only mode.
    Detached(Mode),
    Unreachable,
}

impl Health {
    /// Of a server that has responded.
    pub fn of(verdict: &Verdict, mode: Option<&Mode>) -> Self {
        match (verdict, mode) {
            (Verdict::Commits | Verdict::Ready, _) => Self::Healthy,
            (Verdict::Unverified(_), _) => Self::Unverified,
            (Verdict::Down, Some(mode)) => Self::Detached(mode.clone()),
            (Verdict::Down | Verdict::Failing(_), _) => Self::NotServing,
        }
    }

    /// Whether it allows the exit code 0.
    pub fn is_acceptable(&self) -> bool {
        matches!(self, Self::Healthy | Self::Degraded | Self::Unverified)
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unverified => "unverified",
            Self::NotServing => "not serving",
            Self::Recovering => "recovering",
            Self::SecondLeader => "second leader",
            Self::Detached(mode) => mode.as_str(),
            Self::Unreachable => "unreachable",
        }
    }
}

/// A server's alerts; `None` if it cannot be asked. Java reports only digest mismatches.
pub fn alerts(
    remote: &Remote,
    admin: Option<&Admin>,
    address: Option<&Address>,
) -> Option<Vec<String>> {
    if let Some(health) = admin.and_then(|admin| admin.query("health").ok()) {
        let alerts = health.at("alerts").items().iter().filter_map(Json::as_str);
        return Some(alerts.map(str::to_owned).collect());
    }
    // IronKeeper resyncs after a mismatch, so its count says nothing about the present.
    let from_admin = || {
        let metrics = admin?.query("monitor").ok()?;
        let count = metrics.at(DIGEST_MISMATCHES).as_f64()?;
        is_java(metrics.at("version").as_str()?).then_some(count)
    };
    let from_client_port = || {
        let text = remote.four_letter_word(address?, "mntr").ok()?;
        let value =
            |name| text.lines().find_map(|line| line.strip_prefix("zk_")?.strip_prefix(name));
        let count = value(DIGEST_MISMATCHES)?.trim().parse().ok()?;
        is_java(value("version")?).then_some(count)
    };
    let count = from_admin().or_else(from_client_port)?;
    let alert = format!(
        "Digest mismatch: its data has differed from the leader's {count} times. If a quorum has \
         no mismatch, stop it, move its version-2 directories away, and start it to resync. \
         Otherwise the leader's data may be wrong: copy every member's data and compare it first"
    );
    Some(if count > 0.0 { vec![alert] } else { Vec::new() })
}

pub fn is_java(version: &str) -> bool {
    !version.contains("ironkeeper")
}

/// The alerts of the running members that could be asked, by server id.
pub fn of_members(remote: &Remote, survey: &Survey) -> BTreeMap<i64, Vec<String>> {
    let running: Vec<Member> = survey.with_role().map(|surveyed| surveyed.member.clone()).collect();
    let responses = Remote::for_each(&running, |member| {
        let address = survey.member(member.id)?.address.as_ref();
        Some((member.id, alerts(remote, remote.admin(member).ok().as_ref(), address)?))
    });
    responses.into_iter().flatten().collect()
}

pub fn warn_if_degraded(alerts: &BTreeMap<i64, Vec<String>>, id: i64) {
    for alert in alerts.get(&id).into_iter().flatten() {
        progress(format_args!("Warning: server {id} is degraded. {alert}"));
    }
}

/// The serving voter with the fewest alerts, and then the highest zxid, that is not `excluded`.
pub fn best_successor(
    survey: &Survey,
    alerts: &BTreeMap<i64, Vec<String>>,
    excluded: &BTreeSet<i64>,
) -> Option<i64> {
    let is_candidate =
        |it: &&Surveyed| survey.may_lead(it.member.id) && !excluded.contains(&it.member.id);
    let rank = |it: &&Surveyed| {
        let alert_count = alerts.get(&it.member.id).map_or(0, Vec::len);
        (std::cmp::Reverse(alert_count), it.zxid().unwrap_or(0))
    };
    survey.serving().filter(is_candidate).max_by_key(rank).map(|surveyed| surveyed.member.id)
}
