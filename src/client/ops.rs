//! The operations, typed: paths are checked and prefixed here, replies decoded.

use std::time::Duration;

use super::error::{Error, Result};
use super::multi::{self, Op, OpResult};
use super::paths::validate;
use super::session::WatchChange;
use super::watches::{Kind, Wish};
use super::{Client, Reply, Ticket};
use crate::wire::op::{WatcherType, code};
use crate::wire::proto::{
    AclResponse, AuthPacket, Children2Response, ClientInfo, Create2Response, CreateRequest,
    CreateTtlRequest, GetDataResponse, PathRequest, PathResponse, ReadRequest, ReconfigRequest,
    SetAclRequest, SetDataRequest, VersionRequest, WatchRequest,
};
use crate::wire::{Acl, CreateMode, ErrorCode, Reader, Record, Stat};

/// Where the ensemble's membership is kept; chroots do not apply to it.
const CONFIG_NODE: &str = "/zookeeper/config";

/// In milliseconds: a znode's owner has 40 bits for it.
const MAX_TTL: i64 = (1 << 40) - 1;

/// How `addWatch` watches. Java: `AddWatchMode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddWatchMode {
    /// Reports changes of the znode and of its list of children.
    Persistent = 0,
    /// Reports the creation, change and deletion of the znode and of all its descendants.
    PersistentRecursive = 1,
}

/// What a create asks for.
#[derive(Debug, Clone)]
pub struct Create<'a> {
    pub path: &'a str,
    pub data: Option<&'a [u8]>,
    pub acl: Vec<Acl>,
    pub mode: CreateMode,
    /// Milliseconds. The modes without a TTL ignore it.
    pub ttl: i64,
}

impl<'a> Create<'a> {
    /// A persistent node open to everybody.
    pub fn new(path: &'a str, data: &'a [u8]) -> Self {
        let mode = CreateMode::Persistent;
        Self { path, data: Some(data), acl: Acl::open_unsafe(), mode, ttl: 0 }
    }
}

impl Client {
    /// Sends a request whose reply the caller will wait for.
    fn send(
        &self,
        op: i32,
        change: Option<WatchChange>,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> Result<Ticket> {
        if self.is_in_callback() {
            // The session would expire meanwhile, and no thread could report that.
            let text =
                "The event callback cannot wait for a reply. Pass the event to another thread";
            return Err(Error::Argument(text.into()));
        }
        Ok(self.session.submit(op, change, body))
    }

    /// Sends a request for `path`, waits, and decodes the reply.
    fn call<R: Record>(&self, op: i32, request: &impl Record, path: &str) -> Result<R> {
        finish(self.send(op, None, |b| request.write(b))?, path)
    }

    fn server_path(&self, path: &str) -> Result<String> {
        validate(path)?;
        Ok(self.session.servers().to_server(path))
    }

    /// Checks the arguments of a create, and returns the server's path.
    fn path_to_create(&self, path: &str, mode: CreateMode, ttl: i64) -> Result<String> {
        // A number will follow a sequential path, so that may end in a slash.
        let number = if mode.is_sequential() { "1" } else { "" };
        let mut server_path = self.server_path(&format!("{path}{number}"))?;
        server_path.truncate(server_path.len() - number.len());
        if mode.is_ttl() && !(1..=MAX_TTL).contains(&ttl) {
            let text = format!("ttl must be positive and cannot be larger than: {MAX_TTL}");
            return Err(Error::Argument(text));
        }
        Ok(server_path)
    }

    /// Creates a znode and returns its path, which ends in a number if the mode is sequential.
    /// Fails with `NodeExists`, or with `NoNode` if the parent is missing.
    pub fn create(&self, create: &Create<'_>) -> Result<String> {
        let path = create.path;
        let request = CreateRequest {
            path: self.path_to_create(path, create.mode, create.ttl)?,
            data: create.data.map(Box::from),
            acl: Some(checked_acl(&create.acl)?),
            flags: create.mode as i32,
        };
        let created = if create.mode.is_ttl() {
            let CreateRequest { path: server_path, data, acl, flags } = request;
            let ttl = create.ttl;
            let request = CreateTtlRequest { path: server_path, data, acl, flags, ttl };
            self.call::<Create2Response>(code::CREATE_TTL, &request, path)?.path
        } else if create.mode == CreateMode::Container {
            self.call::<Create2Response>(code::CREATE_CONTAINER, &request, path)?.path
        } else {
            self.call::<PathResponse>(code::CREATE, &request, path)?.path
        };
        Ok(self.session.servers().to_client(&created).to_owned())
    }

    /// Deletes a znode whose version is `version`, or any with −1. Fails with `NoNode`,
    /// `BadVersion` or `NotEmpty`, and with `BadArguments` for the root, even under a chroot.
    pub fn delete(&self, path: &str, version: i32) -> Result<()> {
        let server_path = if path == "/" { path.to_owned() } else { self.server_path(path)? };
        let request = VersionRequest { path: server_path, version };
        succeeded(self.send(code::DELETE, None, |b| request.write(b))?.wait(), path).map(drop)
    }

    /// A znode's stat, or `None` if it does not exist. With `watch`, its next creation, change or
    /// deletion causes an event.
    pub fn exists(&self, path: &str, watch: bool) -> Result<Option<Stat>> {
        match finish(self.read(code::EXISTS, path, watch.then_some(Kind::Exist))?, path) {
            Ok(stat) => Ok(Some(stat)),
            Err(e) if e.is(ErrorCode::NoNode) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// A znode's data and stat. With `watch`, its next change or deletion causes an event. Fails
    /// with `NoNode`, and then sets no watch.
    pub fn get_data(&self, path: &str, watch: bool) -> Result<GetDataResponse> {
        finish(self.read(code::GET_DATA, path, watch.then_some(Kind::Data))?, path)
    }

    /// The names of a znode's children, unsorted, and its stat. With `watch`, the next creation or
    /// deletion of a child, or the znode's own deletion, causes an event.
    pub fn get_children(&self, path: &str, watch: bool) -> Result<(Vec<String>, Stat)> {
        let ticket = self.read(code::GET_CHILDREN2, path, watch.then_some(Kind::Child))?;
        let Children2Response { children, stat } = finish(ticket, path)?;
        Ok((children, stat))
    }

    /// The names of a znode's children, or `None` after any error or after `patience`.
    pub fn get_children_within(&self, path: &str, patience: Duration) -> Option<Vec<String>> {
        let reply = self.read(code::GET_CHILDREN2, path, None).ok()?.wait_for(patience)?;
        let Children2Response { children, .. } = decode(succeeded(reply, path).ok()?, path).ok()?;
        Some(children)
    }

    fn read(&self, op: i32, path: &str, watch: Option<Kind>) -> Result<Ticket> {
        self.read_node(op, self.server_path(path)?, watch)
    }

    fn read_node(&self, op: i32, path: String, watch: Option<Kind>) -> Result<Ticket> {
        let change = watch.map(|kind| WatchChange::Add(Wish { kind, path: path.clone() }));
        let request = ReadRequest { path, watch: watch.is_some() };
        self.send(op, change, |b| request.write(b))
    }

    /// Replaces the data of a znode whose version is `version`, or any with −1, and returns the new
    /// stat. Fails with `NoNode` or `BadVersion`. A server closes the connection if a request
    /// exceeds its `jute.maxbuffer`.
    pub fn set_data(&self, path: &str, data: &[u8], version: i32) -> Result<Stat> {
        let data = Some(Box::from(data));
        let request = SetDataRequest { path: self.server_path(path)?, data, version };
        self.call(code::SET_DATA, &request, path)
    }

    /// A znode's ACL and stat.
    pub fn get_acl(&self, path: &str) -> Result<(Vec<Acl>, Stat)> {
        let AclResponse { acl, stat } = self.of_path(code::GET_ACL, path)?;
        Ok((acl, stat))
    }

    /// Replaces the ACL of a znode whose `aversion` is `version`, or any with −1, and returns the
    /// new stat. It does not affect the children. Fails with `InvalidAcl` or `BadVersion`.
    pub fn set_acl(&self, path: &str, acl: &[Acl], version: i32) -> Result<Stat> {
        let server_path = self.server_path(path)?;
        let request = SetAclRequest { path: server_path, acl: Some(checked_acl(acl)?), version };
        self.call(code::SET_ACL, &request, path)
    }

    /// Calls an operation whose request is a path and nothing else.
    fn of_path<R: Record>(&self, op: i32, path: &str) -> Result<R> {
        self.call(op, &PathRequest { path: self.server_path(path)? }, path)
    }

    /// Asks the server to catch up with the leader, without waiting. If the ticket's reply has no
    /// error, later reads see everything that was committed before this call.
    pub fn sync(&self, path: &str) -> Result<Ticket> {
        let request = PathRequest { path: self.server_path(path)? };
        Ok(self.submit(code::SYNC, |b| request.write(b)))
    }

    /// This session's ephemeral znodes whose paths start with `prefix`. Unlike in Java, the chroot
    /// applies to the prefix and to the result.
    pub fn get_ephemerals(&self, prefix: &str) -> Result<Vec<String>> {
        let paths: Vec<String> = self.of_path(code::GET_EPHEMERALS, prefix)?;
        Ok(paths.iter().map(|p| self.session.servers().to_client(p).to_owned()).collect())
    }

    /// The number of a znode's descendants.
    pub fn get_all_children_number(&self, path: &str) -> Result<i32> {
        self.of_path(code::GET_ALL_CHILDREN_NUMBER, path)
    }

    /// Applies all operations and returns a result for each, or applies none. [`Error::Multi`] then
    /// names the one that has failed. As in Java, the paths in the results include the chroot.
    pub fn multi(&self, mut ops: Vec<Op>) -> Result<Vec<OpResult>> {
        let results = self.checked_multi(code::MULTI, &mut ops)?;
        let Some((index, code)) = multi::first_failure(&results) else { return Ok(results) };
        let path = ops.get_mut(index).map_or("", |op| op.path_mut());
        Err(Error::Multi { index, code, path: self.session.servers().to_client(path).to_owned() })
    }

    /// Runs [`Op::GetData`] and [`Op::GetChildren`] in one request. Each may fail by itself, with
    /// an [`OpResult::Error`].
    pub fn multi_read(&self, mut ops: Vec<Op>) -> Result<Vec<OpResult>> {
        self.checked_multi(code::MULTI_READ, &mut ops)
    }

    /// Sends a transaction as it is, without checks or chroot. A failure is among the results.
    pub(crate) fn raw_multi(&self, ops: Vec<Op>) -> Result<Vec<OpResult>> {
        self.multi_of(code::MULTI, &ops)
    }

    fn checked_multi(&self, kind: i32, ops: &mut [Op]) -> Result<Vec<OpResult>> {
        for op in &mut *ops {
            if op.is_read() != (kind == code::MULTI_READ) {
                let text = "Pass only writes and checks to multi, and only reads to multi_read";
                return Err(Error::Argument(text.into()));
            }
            let creation = op.creation();
            let path = op.path_mut();
            *path = match creation.map(|(flags, ttl)| (CreateMode::from_flags(flags), ttl)) {
                Some((Some(mode), ttl)) => self.path_to_create(path, mode, ttl)?,
                Some((None, _)) => return Err(Error::new(ErrorCode::BadArguments.code(), path)),
                None => self.server_path(path)?,
            };
        }
        if ops.is_empty() { Ok(Vec::new()) } else { self.multi_of(kind, ops) }
    }

    fn multi_of(&self, kind: i32, ops: &[Op]) -> Result<Vec<OpResult>> {
        let reply = succeeded(self.send(kind, None, |b| multi::put(ops, b))?.wait(), "")?;
        multi::read(&reply.body).map_err(|_| Error::new(ErrorCode::MarshallingError.code(), ""))
    }

    /// Sends credentials, such as `user:password` for the scheme `digest`, on this and every later
    /// connection. It does not wait. A rejection ends the session with
    /// [`KeeperState::AuthFailed`](super::KeeperState::AuthFailed).
    pub fn add_auth(&self, scheme: &str, auth: Option<&[u8]>) {
        let (scheme, auth) = (scheme.to_owned(), auth.map(Box::from));
        self.session.add_auth(AuthPacket { kind: 0, scheme, auth });
    }

    /// The identities that the server has authenticated on this connection.
    pub fn who_am_i(&self) -> Result<Vec<ClientInfo>> {
        finish(self.send(code::WHO_AM_I, None, |_| {})?, "")
    }

    /// Sets a watch that remains after its events. It misses the changes that are made while the
    /// client is disconnected, so read again after reconnecting.
    pub fn add_watch(&self, path: &str, mode: AddWatchMode) -> Result<()> {
        let server_path = self.server_path(path)?;
        let kind = match mode {
            AddWatchMode::Persistent => Kind::Persistent,
            AddWatchMode::PersistentRecursive => Kind::PersistentRecursive,
        };
        let change = WatchChange::Add(Wish { kind, path: server_path.clone() });
        let request = WatchRequest { path: server_path, mode: mode as i32 };
        let ticket = self.send(code::ADD_WATCH, Some(change), |b| request.write(b))?;
        succeeded(ticket.wait(), path).map(drop)
    }

    /// Removes the watches of a kind from a path, with an event for each kind. With `local`, it
    /// does so even if no server can be reached. Fails with `NoWatcher` if there is none.
    pub fn remove_watches(&self, path: &str, which: WatcherType, local: bool) -> Result<()> {
        let server_path = self.server_path(path)?;
        if !self.session.with_watches(|w| w.has(which, &server_path)) {
            return Err(Error::new(ErrorCode::NoWatcher.code(), path));
        }
        let mode = match which {
            WatcherType::Children => 1,
            WatcherType::Data => 2,
            WatcherType::Any => 3,
            WatcherType::Persistent => 4,
            WatcherType::PersistentRecursive => 5,
        };
        let request = WatchRequest { path: server_path.clone(), mode };
        let change = WatchChange::Remove { path: server_path, which, local };
        let reply = self.send(code::REMOVE_WATCHES, Some(change), |b| request.write(b))?.wait();
        if local { Ok(()) } else { succeeded(reply, path).map(drop) }
    }

    /// The ensemble's membership, from `/zookeeper/config` regardless of the chroot. With `watch`,
    /// its next change causes an event.
    pub fn get_config(&self, watch: bool) -> Result<GetDataResponse> {
        let watch = watch.then_some(Kind::Data);
        finish(self.read_node(code::GET_DATA, CONFIG_NODE.into(), watch)?, CONFIG_NODE)
    }

    /// Changes the ensemble's membership, and returns the new one. It needs `reconfigEnabled`, and
    /// write permission on `/zookeeper/config`.
    pub fn reconfig(&self, request: &ReconfigRequest) -> Result<GetDataResponse> {
        self.call(code::RECONFIG, request, "")
    }
}

fn checked_acl(acl: &[Acl]) -> Result<Vec<Acl>> {
    match acl {
        [] => Err(Error::Code { code: ErrorCode::InvalidAcl.code(), path: None }),
        _ => Ok(acl.to_vec()),
    }
}

/// Waits, and decodes the body or makes the error.
fn finish<R: Record>(ticket: Ticket, path: &str) -> Result<R> {
    decode(succeeded(ticket.wait(), path)?, path)
}

fn succeeded(reply: Reply, path: &str) -> Result<Reply> {
    if reply.err == 0 { Ok(reply) } else { Err(Error::new(reply.err, path)) }
}

fn decode<R: Record>(reply: Reply, path: &str) -> Result<R> {
    let malformed = |_| Error::new(ErrorCode::MarshallingError.code(), path);
    R::read(&mut Reader::new(&reply.body)).map_err(malformed)
}
