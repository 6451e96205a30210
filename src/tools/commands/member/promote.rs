//! `ironkeeper member promote`.

use std::collections::BTreeSet;

use super::reconfig;
use crate::admin::Json;
use crate::cli::program::{Arguments, Opt, Subcommand};
use crate::config::{PeerRole, QuorumConfig, ServerSpec};
use crate::tools::console::output::Report;
use crate::tools::operations::members::refusal::Refusal;
use crate::tools::operations::members::survey::{Needs, POLL_INTERVAL, Survey, parse_id};
use crate::tools::operations::members::{change, health};
use crate::tools::remote::retry::wait_until;
use crate::tools::remote::server_stats::ServerStats;
use crate::tools::remote::{self, DRY_RUN, Error, Remote, Result};

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "member promote",
    summary: "make an observer a voter",
    forms: &["[OPTIONS] ID"],
    examples: &["ironkeeper member promote 4 --user super"],
    description: "\
Makes the observer ID a voter, and waits until it serves as one. Refuses unless it
is serving, and the other serving voters are a quorum of the new membership. Needs
write permission on /zookeeper/config.",
    options: &[Opt::value("", "group", "GROUP", "its group, if the ensemble has groups"), DRY_RUN],
    run: |arguments| remote::run(arguments, promote),
    ..remote::COMMAND
};

fn promote(arguments: &Arguments) -> Result<Report> {
    let [id] = arguments.exactly(["ID"])?;
    let id = parse_id("ID", id)?;
    let group = arguments.value("group").map(|text| parse_id("--group", &text)).transpose()?;
    let report = |verb: &str, changed: bool| {
        let json = Json::object([("id", id.into()), ("changed", changed.into())]);
        Report::new(format!("Server {id} {verb} a voter"), json)
    };
    let remote = &Remote::new(arguments)?;
    let survey = &Survey::with_leader(remote, Needs::Network)?;
    let up = survey.serving_ids();
    // Applied twice: to refuse early, and by the commit to the membership that is current then.
    let promoted = |current: &QuorumConfig| with_voter(current, id, group, &up);
    if promoted(&survey.membership)?.is_none() {
        return if up.contains(&id) {
            Ok(report("is already", false))
        } else {
            Err(not_serving(id))
        };
    }
    let leaving = &BTreeSet::new();
    reconfig::check_members(remote, survey, leaving)?;
    let session = survey.session(remote, leaving)?;
    reconfig::check_permission(&session)?;
    drop(session);
    health::warn_if_degraded(&health::of_members(remote, survey), id);
    if arguments.has(DRY_RUN.long) {
        return Ok(report("would be", false));
    }
    reconfig::commit(remote, survey, leaving, promoted)?;
    wait_until_voting(remote, survey, id)?;
    Ok(report("is", true))
}

/// The membership in which `id` votes, or `None` if it does already.
fn with_voter(
    current: &QuorumConfig,
    id: i64,
    group: Option<i64>,
    up: &BTreeSet<i64>,
) -> Result<Option<QuorumConfig>> {
    let mut others = current.clone();
    let server = others.servers.remove(&id).ok_or(Refusal::UnknownId(id))?;
    if server.role == PeerRole::Participant {
        return Ok(None);
    }
    if !up.contains(&id) {
        return Err(Error::refused(format!("Server {id} is not serving. Start it first")));
    }
    let next = change::with(&others, &ServerSpec { role: PeerRole::Participant, ..server }, group)?;
    // An observer acknowledges no proposal, including this one.
    if change::check_quorum(&next, &(up - &BTreeSet::from([id]))).is_err() {
        return Err(Error::refused(format!(
            "Too few voters are serving: server {id} cannot vote for its own promotion. Start or \
             remove the voters that are down, or add one with 'ironkeeper member join'"
        )));
    }
    Ok(Some(next))
}

fn wait_until_voting(remote: &Remote, survey: &Survey, id: i64) -> Result<()> {
    let address = survey.member(id).and_then(|member| member.address.as_ref());
    let votes = |state: ServerStats| state.mode.is_some_and(|mode| mode.is_voter());
    let is_voting = || address.is_none_or(|address| remote.server_stats(address).is_ok_and(votes));
    if wait_until(remote.timeout(), POLL_INTERVAL, is_voting) {
        Ok(())
    } else {
        Err(not_serving(id))
    }
}

fn not_serving(id: i64) -> Error {
    Error::failed(format!("Server {id} is a voter, but is not serving yet. See its log"))
}
