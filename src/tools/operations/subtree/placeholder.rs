//! The child that is created and deleted to advance a sequence counter, and its ACL.
//!
//! That ACL should grant nothing, because a server sends a watch event only to a client that may
//! read the znode. But it must also be the ACL of a lasting znode. Otherwise Java gives it a new ID
//! in each step, a snapshot can have a placeholder without its ACL, and some releases cannot start
//! from that snapshot (ZOOKEEPER-4846). Any member may be such a server, whichever one is asked.
//!
//! So an ephemeral *anchor* has the ACL for the rest of the session. It is in `/zookeeper`, where
//! no application takes it for a contender of its lock or an item of its queue.

use super::tree_client::{Absent, Read, Request, TreeClient};
use super::{acl, paths};
use crate::tools::remote::Result;
use crate::tools::remote::pipeline::decode;
use crate::wire::proto::{AclResponse, CreateRequest};
use crate::wire::{Acl, CreateMode, Record, code, perms};

pub(super) const NAME: &str = "ironkeeper-restore";

#[derive(Default)]
pub(super) struct Anchor {
    /// The last session that has tried to create one.
    session: Option<i64>,
    exists: bool,
}

impl Anchor {
    /// The ACL for a placeholder below each parent. Without an anchor, it is the parent's own.
    pub fn acls<'a>(
        &mut self,
        client: &mut TreeClient,
        parents: impl Iterator<Item = &'a str>,
    ) -> Result<Vec<Read<Vec<Acl>>>> {
        let session = Some(client.session.session_id());
        if self.session != session {
            *self = Self { session, exists: create_anchor(client)? };
        }
        if self.exists {
            return Ok(parents.map(|_| Ok(hidden())).collect());
        }
        let usable = |live: Read<AclResponse>| match live?.acl {
            // With a masked digest, it would be another ACL.
            acl if acl::is_masked(&acl) => Err(Absent::Denied),
            acl => Ok(acl),
        };
        Ok(client.read(code::GET_ACL, parents)?.into_iter().map(usable).collect())
    }
}

fn hidden() -> Vec<Acl> {
    vec![Acl::placeholder()]
}

/// Returns whether the server has accepted it. The ACL is set by a second request, whose replay
/// repairs the anchor if a snapshot has caught it without its ACL.
fn create_anchor(client: &mut TreeClient) -> Result<bool> {
    let prefix = paths::child(paths::SYSTEM, &format!("{NAME}-"));
    let create = CreateRequest {
        path: prefix.clone(),
        data: None,
        acl: Some([hidden(), Acl::world(perms::ADMIN)].concat()),
        flags: CreateMode::EphemeralSequential as i32,
    };
    let request = Request { path: &prefix, op: code::CREATE, body: create.to_bytes() };
    let Ok(path) = decode::<String>(&client.send_all(&[request])?[0]) else { return Ok(false) };
    Ok(client.send_all(&[Request::set_acl(&path, &hidden(), -1)])?[0].err == 0)
}
