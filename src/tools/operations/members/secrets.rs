//! Compares the members' session secrets by their fingerprints. A client whose password is rejected
//! gives up its session, so every member must accept the passwords that any member issues.

use std::collections::BTreeMap;

use super::health::is_java;
use super::survey::Survey;
use crate::admin::Json;
use crate::auth::session_secrets::JAVA;
use crate::config::Config;
use crate::server::secret_file;
use crate::tools::console::output::printable;
use crate::tools::remote::server_stats::ServerStats;
use crate::tools::remote::{Admin, Error, Member, Remote, Result};

const MISMATCH: &str = "Session secret mismatch";
const REMEDY: &str = "Clients that reconnect can lose their sessions. Every member's \
    sessionSecretFile must have the first entry of every other";
const UNSUPPORTED: &str = "runs Java, which ignores sessionSecretFile. Keep 'java' as the first \
    entry until it is migrated";

/// What a running server reports.
#[derive(Debug, Clone)]
pub struct Secrets {
    pub fingerprints: Vec<String>,
    /// The connected clients that presented the password of another entry than the first.
    pub old_passwords: Option<i64>,
    is_supported: bool,
}

impl Secrets {
    fn unsupported() -> Self {
        Self { fingerprints: vec![JAVA.to_owned()], old_passwords: Some(0), is_supported: false }
    }

    pub fn ask(admin: &Admin) -> Option<Self> {
        let status = admin.query("member_status").ok()?;
        let Some(list) = status.get("session_secrets") else { return Some(Self::unsupported()) };
        Some(Self {
            fingerprints: list.items().iter().filter_map(Json::as_str).map(str::to_owned).collect(),
            old_passwords: status.at("old_session_passwords").as_i64(),
            is_supported: true,
        })
    }

    /// Java is recognized by `srvr`, since it may have no AdminServer.
    fn of_member(remote: &Remote, member: &Member, state: Option<&ServerStats>) -> Option<Self> {
        if state.and_then(|state| state.version.as_deref()).is_some_and(is_java) {
            Some(Self::unsupported())
        } else {
            Self::ask(&remote.admin(member).ok()?)
        }
    }

    pub fn has_secret(&self) -> bool {
        has_secret(&self.fingerprints)
    }

    pub fn describe(&self) -> String {
        let list = printable(&self.fingerprints.join(", ")).to_string();
        match self.old_passwords {
            _ if self.fingerprints.len() == 1 => list,
            Some(count) => format!("{list} (clients with an old password: {count})"),
            None => format!("{list} (clients with an old password: unknown)"),
        }
    }
}

fn has_secret(fingerprints: &[String]) -> bool {
    fingerprints.iter().any(|fingerprint| fingerprint != JAVA)
}

fn accepts(verifier: &[String], issuer: &[String]) -> bool {
    issuer.first().is_some_and(|fingerprint| verifier.contains(fingerprint))
}

/// The members that could be asked, by server id.
pub fn of_members(remote: &Remote, survey: &Survey) -> BTreeMap<i64, Secrets> {
    let members = Vec::from_iter(survey.members.iter().map(|it| it.member.clone()));
    let responses = Remote::for_each(&members, |member| {
        let state = survey.member(member.id)?.state.as_ref().ok()?;
        Some((member.id, Secrets::of_member(remote, member, Some(state))?))
    });
    responses.into_iter().flatten().collect()
}

/// The alert of member `id` in `member list`.
pub fn alert(all: &BTreeMap<i64, Secrets>, id: i64) -> Option<String> {
    let own = all.get(&id)?;
    if !own.is_supported && all.values().any(Secrets::has_secret) {
        return Some(format!("{MISMATCH}: it {UNSUPPORTED}"));
    }
    let rejected =
        all.iter().filter(|(_, secrets)| !accepts(&own.fingerprints, &secrets.fingerprints));
    let servers = Vec::from_iter(rejected.map(|(id, _)| format!("server {id}"))).join(", ");
    (!servers.is_empty())
        .then(|| format!("{MISMATCH}: it rejects the passwords of {servers}. {REMEDY}"))
}

/// Why a server that starts with the `planned` entries would lose sessions beside `running`.
fn conflict(planned: &[String], server: &str, running: &Secrets) -> Option<String> {
    let agree = accepts(planned, &running.fingerprints) && accepts(&running.fingerprints, planned);
    let ours = planned.join(", ");
    let theirs = running.describe();
    (!agree)
        .then(|| format!("{MISMATCH}: {server} has {theirs}, but this host has {ours}. {REMEDY}"))
}

/// Refuses a new member that disagrees with the ensemble.
pub fn check_join(remote: &Remote, survey: &Survey, config: &Config) -> Result<()> {
    let planned = secret_file::load(config).map_err(Error::refused)?.fingerprints();
    let all = of_members(remote, survey);
    let found =
        all.iter().find_map(|(id, secrets)| conflict(&planned, &format!("server {id}"), secrets));
    found.map_or(Ok(()), |text| Err(Error::refused(text)))
}

/// What `check` says about a restart with the `planned` entries. It opens no session.
pub fn restart_warnings(config: &Config, planned: &[String]) -> Vec<String> {
    let remote = match Remote::anonymous(config) {
        Ok(remote) => remote,
        Err(error) => return vec![format!("Session secrets not compared: {error}")],
    };
    if !config.distributed {
        // It need not accept the new passwords, since it will be gone.
        let running = remote.any_admin().ok().and_then(|admin| Secrets::ask(&admin));
        return Vec::from_iter(running.and_then(|secrets| {
            if accepts(planned, &secrets.fingerprints) {
                early_removal(planned, "the running server", &secrets)
            } else {
                conflict(planned, "the running server", &secrets)
            }
        }));
    }
    let members = Member::all(&config.quorum);
    remote.expect(&config.quorum, &members);
    let warnings = Remote::for_each(&members, |member| {
        let server = format!("server {}", member.id);
        let state =
            remote.client_address(member).and_then(|address| remote.server_stats(&address)).ok();
        match Secrets::of_member(&remote, member, state.as_ref()) {
            None if Some(member.id) == config.server_id => None,
            None => Some(format!(
                "Session secrets not compared: the AdminServer of {server} cannot be reached. \
                 Compare the fingerprints in its log"
            )),
            Some(running) if !running.is_supported && has_secret(planned) => {
                Some(format!("{MISMATCH}: {server} {UNSUPPORTED}"))
            }
            Some(running) => {
                conflict(planned, &server, &running).or(early_removal(planned, &server, &running))
            }
        }
    });
    warnings.into_iter().flatten().collect()
}

fn early_removal(planned: &[String], server: &str, running: &Secrets) -> Option<String> {
    let count = running.old_passwords.filter(|count| *count > 0)?;
    let removed = running.fingerprints.iter().find(|fingerprint| !planned.contains(fingerprint))?;
    Some(format!(
        "Session secret may still be in use: this host lacks {removed}, and {server} has clients \
         with an old password ({count}). Make them reconnect before you remove the entry"
    ))
}
