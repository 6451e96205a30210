//! The serving voters whose quorum ports other members report as blocked.

use std::collections::BTreeMap;

use crate::admin::{Json, quorum_ports};
use crate::tools::operations::members::health::is_java;
use crate::tools::operations::members::survey::{Survey, Surveyed};
use crate::tools::remote::Remote;

/// An alert for each of them, by server ID.
pub(super) fn alerts(remote: &Remote, survey: &Survey) -> BTreeMap<i64, String> {
    let testers = Vec::from_iter(survey.serving().filter(|it| !runs_java(it)));
    let statuses =
        Remote::for_each(&testers, |it| (it.member.id, it.status(remote).unwrap_or(Json::Null)));
    let alert = |id: i64| {
        let reports = statuses.iter().filter_map(|(source, status)| {
            let mut blocked = status.at("blocked_quorum_ports").items().iter();
            let port = blocked.find(|port| port.at("id").as_i64() == Some(id))?;
            Some((format!("server {source}"), port.at("address").as_str()?))
        });
        let (sources, addresses): (Vec<_>, Vec<_>) = reports.unzip();
        Some((id, quorum_ports::alert(&sources.join(" and "), id, addresses.first()?)))
    };
    survey.serving_ids().into_iter().filter_map(alert).collect()
}

/// The most failures after which a voter with an open port would still be elected.
pub(super) fn max_failures(survey: &Survey, alerts: &BTreeMap<i64, String>) -> usize {
    let candidates = survey.serving().filter(|it| survey.may_lead(it.member.id));
    let (blocked, open): (Vec<_>, Vec<_>) =
        candidates.partition(|it| alerts.contains_key(&it.member.id));
    // A Java server does not yield after it has failed to lead, and cannot be told that another
    // voter yields. The blocked voter can then win every election.
    let has_java_voter = survey.serving().any(|it| survey.is_voter(it.member.id) && runs_java(it));
    if has_java_voter && !blocked.is_empty() { 0 } else { open.len().saturating_sub(1) }
}

fn runs_java(member: &Surveyed) -> bool {
    member.state.as_ref().is_ok_and(|state| state.version.as_deref().is_some_and(is_java))
}
