//! `ironkeeper rehearse`: follows an ensemble with an observer that only its own file names.

mod backlog;
mod observer;
mod settings;
mod watchdog;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use crate::admin::Json;
use crate::base::duration::parse_seconds;
use crate::cli::program::{Arguments, Opt, Subcommand, UsageError};
use crate::config::{QuorumConfig, ServerSpec};
use crate::server::preflight::AddressWarning;
use crate::tools::console::output::{Progress, Report, progress};
use crate::tools::operations::members::change::{self, MAX_ID};
use crate::tools::operations::members::health::{self, DIGEST_MISMATCHES, Findings};
use crate::tools::operations::members::refusal::HostRefusal;
use crate::tools::operations::members::survey::{Needs, POLL_INTERVAL, Survey};
use crate::tools::operations::members::template::Template;
use crate::tools::remote::retry::wait_until;
use crate::tools::remote::{self, Admin, Disruption, Error, Remote, Result};
use observer::Observer;
use watchdog::Watchdog;

const OWN_IP: Ipv4Addr = Ipv4Addr::LOCALHOST;

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "rehearse",
    summary: "follow an ensemble with a temporary observer",
    forms: &["[OPTIONS] [KEY=VALUE...]"],
    examples: &["ironkeeper rehearse --server zoo1:2181 --duration 10m"],
    description: "\
Runs an observer in TMPDIR that syncs with a Java or IronKeeper ensemble and
follows its traffic. Reports whether its digest equals the leader's, and its peak
memory, and then deletes it. The membership does not change. The settings come
from --config or a member's AdminServer; KEY=VALUE overrides one. The exit code is
6 if the digest differs or cannot be compared. If the observer falls behind, it is
stopped to protect the leader's memory, and the exit code is 1.",
    options: &[
        Opt::value("", "duration", "DURATION", "how long to follow the traffic (default: 60s)"),
        Opt::value("", "max-backlog", "MB", "how much the leader may have to queue (default: 32)"),
        Opt::value("", "settings", "FILE", "read KEY=VALUE lines, such as secrets, from a file"),
    ],
    run: |arguments| remote::run(arguments, rehearse),
    ..remote::COMMAND
};

fn rehearse(arguments: &Arguments) -> Result<Report> {
    let text = arguments.value("duration").unwrap_or("60".to_owned());
    let duration = parse_seconds(&text).ok_or_else(|| {
        UsageError::invalid("--duration", &text, "expected seconds, or a duration such as 5m")
    })?;
    let text = arguments.value("max-backlog").unwrap_or("32".to_owned());
    let megabytes: u32 = text
        .parse()
        .map_err(|_| UsageError::invalid("--max-backlog", &text, "expected megabytes"))?;
    if arguments.has("via") {
        return Err(Error::usage(
            "--via cannot be used: the observer needs the ensemble's network",
        ));
    }
    let remote = &Arc::new(Remote::new(arguments)?);
    let survey = &Survey::with_leader(remote, Needs::Leader)?;
    let template = settings::derive(arguments, remote, survey)?;
    let number =
        |key| template.settings.get(key).and_then(|value| value.parse().ok()).unwrap_or(0_u32);
    let sync_limit = Duration::from_millis(number("tickTime").into()) * number("initLimit");
    // Long enough for two attempts to sync.
    let limit = 2 * sync_limit + remote.timeout();

    let mut observer = Observer::prepare().map_err(local_failure)?;
    let members = survey.resolved_membership();
    let admin_port = configure(&observer, template, &members)?;
    check(&observer, own_id(&members))?;
    progress(format_args!("Syncing an observer in {}", observer.dir.display()));
    let admin = &Admin::on_loopback(admin_port, remote.timeout());
    let watchdog = Watchdog::start(remote, survey, admin, u64::from(megabytes) << 20);
    observer.start().map_err(local_failure)?;
    watchdog.supervise(&observer, || {
        let started = Instant::now();
        catch_up(&observer, admin, 0, limit)?;
        let sync_time = started.elapsed();
        follow(&observer, duration)?;
        catch_up(&observer, admin, commit_transaction(remote, survey)?, limit)?;
        // An equal digest says little if the members disagree with their leader.
        let findings = health::examine_members(remote, survey);
        let mut alerts = Vec::new();
        for (id, own) in &findings {
            alerts.extend(own.alerts.iter().flatten().map(|alert| format!("Server {id}: {alert}")));
        }
        let leader = survey.leader().and_then(|leader| findings.get(&leader.member.id));
        let digest = compare_digests(&observer, admin, leader, remote.timeout())?;
        report(&observer, admin, sync_time, digest, alerts)
    })
}

/// Whether the observer's digest equals the leader's, if that is known, and the text for that.
fn compare_digests(
    observer: &Observer,
    admin: &Admin,
    leader: Option<&Findings>,
    timeout: Duration,
) -> Result<(Option<bool>, String)> {
    let is_verified = admin.query("health")?.at("digest_verified").is_true();
    let mismatches = admin.query("monitor")?.at(DIGEST_MISMATCHES).as_i64().unwrap_or(0);
    // A Java leader counts its own wrong predictions. They last until no write is outstanding.
    let predicts_wrongly = leader.is_some_and(|it| it.data.digest_matches == Some(false));
    let matches_now = || admin.query("health").is_ok_and(|it| it.at("digest_verified").is_true());
    Ok(if mismatches == 0 && is_verified {
        (Some(true), "equal to the leader's".to_owned())
    } else if mismatches == 0 {
        (None, "not compared. That needs digest.enabled=true, and a write meanwhile".to_owned())
    } else if predicts_wrongly && wait_until(timeout, POLL_INTERVAL, matches_now) {
        let text = format!(
            "equal to the leader's. {mismatches} earlier digests differed, but the leader has \
             also logged digests that differ from its own data, as Java does for some requests"
        );
        (Some(true), text)
    } else {
        let line = observer.first_mismatch();
        (Some(false), format!("differs from the leader's. The observer has logged:\n{line}"))
    })
}

fn check(observer: &Observer, id: i64) -> Result<()> {
    let findings = observer.check().map_err(local_failure)?;
    // The observer's own address is a loopback address on purpose.
    let expected = AddressWarning::Loopback { id, host: OWN_IP.to_string(), ip: OWN_IP.into() };
    let expected = format!("Warning: {expected}");
    findings
        .lines()
        .filter(|line| line.starts_with("Warning: ") && *line != expected)
        .for_each(progress);
    let errors: Vec<_> = findings.lines().filter_map(|line| line.strip_prefix("Error: ")).collect();
    if errors.is_empty() {
        Ok(())
    } else {
        Err(HostRefusal::InvalidConfig(errors.join("\n")).into())
    }
}

fn follow(observer: &Observer, duration: Duration) -> Result<()> {
    progress(format_args!("Following the ensemble for {} s", duration.as_secs()));
    let started = Instant::now();
    while started.elapsed() < duration {
        if !observer.is_running() {
            let log = observer.log_tail();
            return Err(Error::failed(format!(
                "The observer has exited. Its log ends with:\n{log}"
            )));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Opens a session with any member, so that even an idle leader sends a digest. Returns a zxid
/// that includes this transaction.
fn commit_transaction(remote: &Remote, survey: &Survey) -> Result<i64> {
    let members: Vec<_> = survey.members.iter().map(|it| it.member.clone()).collect();
    let zxid = |id| remote.server_stats(survey.member(id)?.address.as_ref()?).ok()?.zxid;
    remote.election().retry(|| {
        drop(survey.session(remote, &BTreeSet::new())?);
        let highest =
            Remote::for_each(&members, |member| zxid(member.id)).into_iter().flatten().max();
        let none = || Error::unreachable("No member is serving").disrupted(Disruption::NotServing);
        highest.ok_or_else(none)
    })
}

fn local_failure(error: io::Error) -> Error {
    Error::failed(format!("Cannot run an observer: {error}. Check TMPDIR"))
}

/// The higher id opens an election connection, so no member has to reach the observer.
fn own_id(members: &QuorumConfig) -> i64 {
    let highest = members.servers.keys().max().copied().unwrap_or(0);
    MAX_ID.max(highest.saturating_add(1))
}

/// Writes the observer's files, and returns the port of its AdminServer.
fn configure(observer: &Observer, mut template: Template, members: &QuorumConfig) -> Result<u16> {
    let mut files = template.files();
    files.retain(|(_, path)| fs::File::open(path).is_err());
    if !files.is_empty() {
        return Err(HostRefusal::UnreadableFiles(files).into());
    }
    let [quorum_port, election_port, client_port, admin_port] =
        free_ports().map_err(local_failure)?;
    let id = own_id(members);
    let line = format!("{OWN_IP}:{quorum_port}:{election_port}:observer");
    let own = ServerSpec::parse(id, &line, false).map_err(Error::failed)?;
    settings::set(&mut template, "dataDir", observer.dir.display());
    settings::set(&mut template, "dataLogDir", observer.dir.display());
    settings::set(&mut template, "clientPort", client_port);
    settings::set(&mut template, "admin.serverPort", admin_port);
    let write =
        |name, text: String| fs::write(observer.dir.join(name), text).map_err(local_failure);
    write("myid", id.to_string())?;
    write("zoo.cfg", template.config_file(&change::with(members, &own, None)?))?;
    write("jvm.options", template.options_file())?;
    Ok(admin_port)
}

fn free_ports() -> io::Result<[u16; 4]> {
    let mut ports = [0; 4];
    // The sockets stay open until all ports are chosen, so that these differ.
    let mut sockets = Vec::new();
    for port in &mut ports {
        let socket = TcpListener::bind("127.0.0.1:0")?;
        *port = socket.local_addr()?.port();
        sockets.push(socket);
    }
    Ok(ports)
}

/// Waits until the observer serves, and has applied the transactions up to `zxid`.
fn catch_up(observer: &Observer, admin: &Admin, zxid: i64, limit: Duration) -> Result<()> {
    let started = Instant::now();
    let mut waiting = Progress::start();
    while !admin.server_stats().is_ok_and(|stats| stats.has_role() && stats.lag(zxid) == Some(0)) {
        if started.elapsed() >= limit || !observer.is_running() {
            return Err(Error::failed(format!(
                "The observer has not synced. Check that the members accept this host's address, \
                 certificate and SASL login. On a slow link, raise initLimit. Its log ends \
                 with:\n{}",
                observer.log_tail()
            )));
        }
        waiting.update("Waiting for the observer to catch up");
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn report(
    observer: &Observer,
    admin: &Admin,
    sync_time: Duration,
    (is_equal, verdict): (Option<bool>, String),
    mut alerts: Vec<String>,
) -> Result<Report> {
    let health = admin.query("health")?;
    let metrics = admin.query("monitor")?;
    let memory = observer.peak_memory().ok_or_else(|| Error::failed("The observer has exited"))?;
    let znodes = metrics.at("znode_count").as_i64().unwrap_or(0);
    let mut text = format!(
        "Synced {znodes} znodes in {:.1} s\nPeak memory: {} MB, without clients and watches\n\
         Digest: {verdict}\n",
        sync_time.as_secs_f64(),
        memory >> 20,
    );
    alerts.extend(health.at("alerts").items().iter().filter_map(Json::as_str).map(str::to_owned));
    for alert in &alerts {
        text += &format!("Alert: {alert}\n");
    }
    let json = Json::object([
        ("digest_equal", Json::optional(is_equal)),
        ("znodes", znodes.into()),
        ("sync_ms", (sync_time.as_millis() as i64).into()),
        ("peak_memory_bytes", memory.into()),
        ("alerts", Json::list(alerts)),
    ]);
    Ok(Report { is_healthy: is_equal == Some(true), ..Report::new(text, json) })
}
