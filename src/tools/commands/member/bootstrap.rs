//! Decides whether an empty server may help to form a new ensemble.
//!
//! With `db.autocreate=false` it follows a leader but elects none, until it restarts with the
//! `initialize` file. It gets that file only if *every* server of its configuration reports that it
//! is empty and has the same configuration. A majority would not do: the others may have the data.

use std::fs::File;

use super::host::about;
use crate::admin::Json;
use crate::config::{Config, Hostnames, QuorumConfig};
use crate::server::boot;
use crate::tools::console::output::Report;
use crate::tools::host::owner;
use crate::tools::remote::{Error, Member, Remote, Result};
use crate::transport::dns;

/// What a server's `member_status` says about its data.
#[derive(Debug, Clone)]
pub(super) struct Status {
    pub membership: QuorumConfig,
    zxid: i64,
    is_recovering: bool,
}

impl Status {
    pub fn of(remote: &Remote, member: &Member) -> Result<Self> {
        Self::parse(&remote.admin(member)?.query("member_status")?)
    }

    fn parse(json: &Json) -> Result<Self> {
        let parse = || {
            Some(Self {
                membership: QuorumConfig::parse(json.at("membership").as_str()?, true).ok()?,
                zxid: json.at("zxid").as_i64()?,
                is_recovering: json.at("recovering").is_true(),
            })
        };
        parse().ok_or_else(|| Error::unreachable("A server has not reported its membership"))
    }

    /// The first election gives the membership a version.
    fn knows_ensemble(&self) -> bool {
        self.zxid > 0 || self.is_recovering || self.membership.version != 0
    }
}

/// Whether the server `own` should be initialized. Fails while that cannot be decided.
pub(super) fn is_due(remote: &Remote, own: &Member) -> Result<bool> {
    let own = Status::of(remote, own).map_err(|it| it.context("Waiting for this server"))?;
    // At zxid 0 it is initialized already.
    if own.knows_ensemble() || own.zxid == 0 {
        return Ok(false);
    }
    let members = Member::all(&own.membership);
    let listed = Remote::for_each(&members, |it| Status::of(remote, it));
    // These may have joined later. The name of a container resolves only while it runs.
    let mut others = remote.servers()?;
    others.retain(|it| {
        members.iter().all(|m| !m.host.eq_ignore_ascii_case(&it.host)) && dns::resolve(it).is_ok()
    });
    let others: Vec<_> =
        others.iter().map(|it| Status::parse(&remote.member_status_on(&it.host)?)).collect();
    decide(&own.membership, &listed, &others)
        .map_err(|it| it.context("Waiting for all servers before forming a new ensemble"))
}

/// `listed` has the responses of the servers in `own`, in order.
fn decide(
    own: &QuorumConfig,
    listed: &[Result<Status>],
    others: &[Result<Status>],
) -> Result<bool> {
    if listed.iter().chain(others).flatten().any(Status::knows_ensemble) {
        return Ok(false);
    }
    for (id, status) in own.servers.keys().zip(listed) {
        if !status.clone()?.membership.same_as(own) {
            return Err(Error::refused(format!("Server {id} has other server lines")));
        }
    }
    others.iter().find_map(|it| it.clone().err()).map_or(Ok(true), Err)
}

pub(super) fn initialize(config: &Config) -> Result<Report> {
    let marker = boot::storage_settings(config).layout.initialize();
    let created = owner::with_file(&marker, |path| File::create(path));
    created.map_err(about(&marker)).map_err(Error::failed)?;
    let text = "All servers are empty. This one will form a new ensemble with them once restarted";
    let fields = ["initialized", "changed"].map(|key| (key, Json::Flag(true)));
    Ok(Report::new(text, Json::object(fields)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(more: &str, zxid: i64, is_recovering: bool) -> Result<Status> {
        let text = format!("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n{more}");
        let membership = QuorumConfig::parse(&text, false).map_err(Error::failed)?;
        Ok(Status { membership, zxid, is_recovering })
    }

    #[test]
    fn an_ensemble_forms_only_if_every_server_is_known_to_be_empty() {
        let empty = || status("", -1, false);
        let down = || Err(Error::unreachable("down"));
        let larger = || status("server.4=d:1:2", -1, false);
        let own = empty().unwrap().membership;
        let forms = |third, other| decide(&own, &[empty(), empty(), third], &[other]).ok();
        assert_eq!(forms(empty(), larger()), Some(true));
        assert_eq!(forms(status("", 0, false), empty()), Some(true));
        assert_eq!(forms(down(), empty()), None);
        assert_eq!(forms(empty(), down()), None);
        assert_eq!(forms(larger(), empty()), None);
        let elected = status("version=100000000", -1, false);
        for witness in [status("", 1, false), status("", -1, true), elected] {
            assert_eq!(forms(witness.clone(), down()), Some(false));
            assert_eq!(forms(empty(), witness), Some(false));
        }
    }
}
