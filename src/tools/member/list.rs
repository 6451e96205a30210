//! `ironkeeper member list`.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::process::ExitCode;

use super::health;
use super::secrets::{self, Secrets};
use super::survey::{Survey, Surveyed};
use super::tolerance::failures_tolerated;
use crate::admin::Json;
use crate::cli::program::{Arguments, Subcommand, UsageError};
use crate::config::{Address, QuorumConfig};
use crate::tools::remote::{
    self, Error, Kind, LocalServer, Remote, Report, Result, Table, printable, progress,
};
use crate::tools::server_stats::{Mode, ServerStats, release};

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "member list",
    summary: "list the members and their health",
    forms: &["[OPTIONS]"],
    examples: &["ironkeeper member list --server zoo1:2181"],
    description: "\
Lists each member's role, version, zxid, lag and health, and how many more
failures the ensemble tolerates. Works with Java servers too. The exit code is 6
if a member is not serving, cannot be reached or is a second leader, and 5 if no
quorum is found. A member that serves, but has an alert, is degraded. That alone
exits with 0.",
    run: execute,
    ..remote::COMMAND
};

const HEALTHY: &str = "healthy";

/// A line of the report.
struct Row {
    id: Option<i64>,
    address: Option<Address>,
    role: Option<String>,
    state: ServerStats,
    lag: Option<i64>,
    health: String,
    /// `None` if they are unknown.
    alerts: Option<Vec<String>>,
    secrets: Option<Secrets>,
    error: Option<Error>,
}

struct Listing {
    report: Report,
    has_quorum: bool,
    /// For standard error. They follow the report, which an operator needs first.
    remarks: Vec<String>,
}

fn execute(arguments: &Arguments) -> std::result::Result<ExitCode, UsageError> {
    let (mut lacks_quorum, mut remarks) = (false, Vec::new());
    let code = remote::run(arguments, |arguments| {
        arguments.exactly([])?;
        let listing = list(arguments, &Remote::new(arguments)?)?;
        (lacks_quorum, remarks) = (!listing.has_quorum, listing.remarks);
        Ok(listing.report)
    })?;
    remarks.iter().flat_map(|it| it.lines()).for_each(progress);
    Ok(if lacks_quorum { Kind::Unreachable.exit_code().into() } else { code })
}

fn list(arguments: &Arguments, remote: &Remote) -> Result<Listing> {
    let error = match remote.membership() {
        Ok(Some(membership)) => return Ok(of_members(remote, membership, true)),
        Ok(None) => return of_standalone(remote),
        Err(error) if matches!(error.kind, Kind::Unreachable | Kind::NotAuthorized) => error,
        Err(error) => return Err(error),
    };
    if let Some(membership) = membership_without_session(arguments, remote) {
        let mut listing = of_members(remote, membership, false);
        let source = "Using one server's record of the membership";
        // Without a quorum, the report shows why there is no session.
        listing.remarks.push(match listing.has_quorum || error.kind == Kind::NotAuthorized {
            true => format!("{source}. {error}"),
            false => source.to_owned(),
        });
        return Ok(listing);
    }
    if error.kind == Kind::NotAuthorized {
        return Err(error);
    }
    let row = |address: &Address| Row::without_id(address.clone(), remote.server_stats(address));
    let rows = Remote::for_each(&remote.servers()?, row);
    match &rows[..] {
        _ if rows.iter().all(|row| row.error.is_some()) => Err(error),
        // A standalone server whose disk has stalled opens no session, but still has alerts.
        [row] if row.state.mode == Some(Mode::Standalone) => of_standalone(remote),
        _ => {
            let mut listing = of_rows(&rows);
            let remark =
                "Membership unknown: listing only --server. Pass --config to see every member";
            listing.remarks.push(remark.to_owned());
            Ok(listing)
        }
    }
}

fn membership_without_session(arguments: &Arguments, remote: &Remote) -> Option<QuorumConfig> {
    let reported = || {
        let status = remote.any_admin().and_then(|admin| admin.query("member_status")).ok()?;
        QuorumConfig::parse(status.at("membership").as_str()?, true).ok()
    };
    // The installed configuration may belong to another ensemble than --server.
    let applies = arguments.has("config") || !Remote::names_address(arguments);
    let configured = || Some(LocalServer::find(arguments).ok()??.examine().0.quorum);
    reported().or_else(|| applies.then(configured)?).filter(|it| !it.servers.is_empty())
}

/// `is_confirmed` if a server with a quorum has supplied the membership.
fn of_members(remote: &Remote, membership: QuorumConfig, is_confirmed: bool) -> Listing {
    let survey = Survey::of(remote, membership);
    let mut alerts = health::of_members(remote, &survey);
    let secrets = secrets::of_members(remote, &survey);
    for id in secrets.keys() {
        if let Some(alert) = secrets::alert(&secrets, *id) {
            alerts.entry(*id).or_default().push(alert);
        }
    }
    let row = |it: &Surveyed| {
        let mut row = Row::of(remote, &survey, it);
        if let Some(alerts) = alerts.remove(&it.member.id) {
            row.alerts.get_or_insert_default().extend(alerts);
        }
        Row { secrets: secrets.get(&it.member.id).cloned(), ..row }
    };
    let rows: Vec<Row> = survey.members.iter().map(row).collect();
    let up = survey.serving_ids();
    let leader = survey.leader().map(|it| it.member.id).or_else(|| remote.reported_leader());
    let voters = survey.membership.participants().count();
    let serving = up.iter().filter(|id| survey.is_voter(**id)).count();
    let unreachable = survey.members.iter().filter(|it| it.state.is_err()).map(|it| it.member.id);
    let unknown: BTreeSet<i64> = unreachable.filter(|id| survey.is_voter(*id)).collect();
    let tolerated = failures_tolerated(&survey.membership, &up);
    let is_possible = failures_tolerated(&survey.membership, &(&up | &unknown)).is_some();
    let is_evident = !up.is_empty() || (is_confirmed && survey.is_from_outside);
    let has_quorum = leader.is_some() || (is_possible && is_evident);
    let mut counts = format!("{serving} of {voters} voters are serving");
    if !unknown.is_empty() {
        counts += &format!(", and {} cannot be reached from here", unknown.len());
    }
    let summary = match (tolerated, leader) {
        (Some(failures), _) => format!("Quorum: {counts}. Failures tolerated: {failures}"),
        (None, Some(leader)) => format!("Server {leader} leads: {counts}"),
        (None, None) if has_quorum => format!("The ensemble has a quorum: {counts}"),
        (None, None) if is_possible => format!("Quorum unknown: {counts}"),
        (None, None) => format!("No quorum: {counts}"),
    };
    let id = survey.ensemble_id.map(|id| id.to_string());
    let id_line = id.as_ref().map_or(String::new(), |id| format!("Ensemble ID: {id}\n"));
    let fields = [
        ("ensemble_id", Json::optional(id)),
        ("leader", Json::optional(leader)),
        ("config_version", format!("{:#x}", survey.membership.version).into()),
        ("voters", voters.into()),
        ("voters_serving", serving.into()),
        ("failures_tolerated", Json::optional(tolerated)),
    ];
    let mut listing = report(&rows, &id_line, &summary, has_quorum, fields.into());
    if remote.via.is_none() && survey.members.iter().any(|it| survey.is_hidden(it)) {
        listing.remarks.push(remote::USE_VIA.to_owned());
    }
    listing
}

fn of_standalone(remote: &Remote) -> Result<Listing> {
    let address = remote.presumed_server()?;
    let state = remote.sole_admins().find_map(|admin| admin.server_stats().ok());
    let state = state.map_or_else(|| remote.server_stats(&address), Ok);
    let admin = remote.any_admin().ok();
    let secrets = admin.as_ref().and_then(Secrets::ask);
    let alerts = health::alerts(remote, admin.as_ref(), remote.named_servers().first());
    Ok(of_rows(&[Row { alerts, secrets, ..Row::without_id(address, state) }]))
}

/// For a standalone server, and for servers whose membership is unknown.
fn of_rows(rows: &[Row]) -> Listing {
    let serves = rows.iter().any(|row| row.health == HEALTHY);
    let summary = if serves { "" } else { "Quorum unknown: no server that responds is serving" };
    report(rows, "", summary, serves, Vec::new())
}

impl Row {
    fn new(address: Option<Address>, response: Result<ServerStats>) -> Self {
        let health = match &response {
            Ok(state) if state.has_role() => HEALTHY,
            Ok(state) => state.mode.as_ref().map_or("not serving", Mode::as_str),
            Err(_) => "unreachable",
        };
        let health = health.to_owned();
        let error = response.clone().err();
        let state = response.unwrap_or_default();
        Self {
            id: None,
            address,
            role: state.mode.as_ref().map(Mode::to_string),
            state,
            lag: None,
            health,
            alerts: None,
            secrets: None,
            error,
        }
    }

    fn without_id(address: Address, response: Result<ServerStats>) -> Self {
        let mut row = Self::new(Some(address), response);
        if row.state.mode == Some(Mode::Standalone) {
            row.health = HEALTHY.to_owned();
        }
        row
    }

    fn of(remote: &Remote, survey: &Survey, member: &Surveyed) -> Self {
        let id = member.member.id;
        let mut row =
            Self { id: Some(id), ..Self::new(member.address.clone(), member.state.clone()) };
        if !member.is_serving() {
            row.role = Some(if survey.is_voter(id) { "voter" } else { "observer" }.to_owned());
            if let Some(status) = member.state.is_ok().then(|| member.status(remote)).flatten() {
                row.state.version = status.at("version").as_str().map(release);
                row.state.zxid = status.at("zxid").as_i64();
                row.alerts = status.at("recovery_alert").as_str().map(|it| vec![it.to_owned()]);
                if status.at("recovering").is_true() {
                    row.health = "recovering".to_owned();
                }
            }
        }
        if row.state.mode == Some(Mode::Leader)
            && survey.leader().is_some_and(|it| it.member.id != id)
        {
            row.health = "second leader".to_owned();
        }
        row.lag = survey.leader_zxid().and_then(|zxid| row.state.lag(zxid));
        row
    }

    fn verdict(&self) -> &str {
        let has_alert = self.alerts.as_ref().is_some_and(|alerts| !alerts.is_empty());
        if has_alert && self.health == HEALTHY { "degraded" } else { &self.health }
    }

    /// A member without data reports -1, which would look like the most recent zxid.
    fn zxid(&self) -> Option<String> {
        self.state.zxid.filter(|zxid| *zxid >= 0).map(|zxid| format!("{zxid:#x}"))
    }

    fn json(&self) -> Json {
        let secrets = self.secrets.as_ref();
        let fingerprints = secrets.map(|it| Json::list(it.fingerprints.clone()));
        Json::object([
            ("id", Json::optional(self.id)),
            ("address", Json::optional(self.address.as_ref().map(Address::to_string))),
            ("role", Json::optional(self.role.clone())),
            ("version", Json::optional(self.state.version.clone())),
            ("zxid", Json::optional(self.zxid())),
            ("lag", Json::optional(self.lag)),
            ("health", self.verdict().into()),
            ("alerts", Json::optional(self.alerts.clone().map(Json::list))),
            ("error", Json::optional(self.error.as_ref().map(Error::to_string))),
            ("session_secrets", Json::optional(fingerprints)),
            ("old_session_passwords", Json::optional(secrets.and_then(|it| it.old_passwords))),
        ])
    }
}

fn report(
    rows: &[Row],
    id_line: &str,
    summary: &str,
    has_quorum: bool,
    mut fields: Vec<(&str, Json)>,
) -> Listing {
    fn cell(value: Option<impl Display>) -> String {
        value.map_or_else(|| "-".to_owned(), |value| value.to_string())
    }
    let mut table = Table::new(["ID", "ADDRESS", "ROLE", "VERSION", "ZXID", ">LAG", "HEALTH"]);
    let mut notes = String::new();
    let has_secret = rows.iter().flat_map(|row| &row.secrets).any(Secrets::has_secret);
    for row in rows {
        let server = row.id.map_or("Server".to_owned(), |id| format!("Server {id}"));
        if has_secret {
            let secrets = row.secrets.as_ref().map_or("unknown".to_owned(), Secrets::describe);
            notes += &format!("{server}: Session secrets: {secrets}\n");
        }
        for alert in row.alerts.iter().flatten() {
            notes += &format!("{server}: {}\n", printable(alert));
        }
        table.row([
            &cell(row.id),
            &cell(row.address.as_ref()),
            &cell(row.role.as_ref()),
            &cell(row.state.version.as_ref()),
            &cell(row.zxid()),
            &cell(row.lag),
            &row.verdict(),
        ]);
    }
    let remarks = rows.iter().flat_map(|row| &row.error).map(Error::to_string).collect();
    fields.push(("members", Json::List(rows.iter().map(Row::json).collect())));
    let is_healthy = rows.iter().all(|row| row.health == HEALTHY);
    let text = match has_quorum {
        true => format!("{table}{notes}{id_line}{summary}"),
        false => format!("{summary}\n{table}{notes}{id_line}"),
    };
    let report = Report { is_healthy, ..Report::new(text, Json::object(fields)) };
    Listing { report, has_quorum, remarks }
}
