//! Who has changed what: a line for each write that a client of this server has asked for, done or
//! refused, and for the ephemeral nodes that go with a session. Reads leave none.
//! Java: `AuditHelper`, `AuditEvent`.

use std::sync::Arc;

use super::origin::ReplyTo;
use super::prep::asked::{self, AuditedChange};
use crate::auth::AuthSchemes;
use crate::tree::Applied;
use crate::wire::{CreateMode, code};

pub use super::origin::Audited;

/// By this target the log knows these lines: they may have a file of their own.
pub const TARGET: &str = "audit";

/// Writes the lines. What there is to tell of a client's request is in its [`ReplyTo`].
#[derive(Debug, Clone)]
pub struct Audit {
    /// Who runs this server, and does what no client asks for.
    server: Arc<str>,
}

/// One line; what is empty is left out.
#[derive(Default)]
struct Event<'a> {
    session: Option<i64>,
    user: &'a str,
    ip: Option<&'a str>,
    operation: &'a str,
    znode: Option<&'a str>,
    mode: Option<CreateMode>,
    acl: Option<&'a str>,
}

impl Audit {
    pub fn new(server: &str) -> Self {
        Self { server: server.into() }
    }

    /// The server begins to serve, or was told to end.
    pub fn server(&self, operation: &str, result: &str) {
        Event { user: &self.server, operation, ..Event::default() }.log(result);
    }

    /// An ephemeral node is gone with its session.
    pub fn ephemeral_deleted(&self, session: i64, path: &str) {
        let operation = "ephemeralZNodeDeletionOnSessionCloseOrExpire";
        let (session, znode) = (Some(session), Some(path));
        Event { session, user: &self.server, operation, znode, ..Event::default() }.log("success");
    }
}

impl Audited {
    /// `None`: there is nothing to tell of such a request.
    pub fn new(session: i64, op: i32, body: &[u8]) -> Option<Self> {
        asked::is_audited(op).then(|| Self { session, body: body.into() })
    }
}

/// Tells of a request that has been answered; `applied` is what came of its transaction, if there
/// was one.
pub fn answered(auth: &AuthSchemes, to: &ReplyTo, applied: Option<&Applied<'_>>) {
    let Some(Audited { session, body }) = &to.audited else { return };
    // What makes no sense is in the log already.
    let Ok(asked) = asked::changes(to.op, body) else { return };
    let names = to.caller.ids.iter().map(|id| auth.user_name(id));
    let users: Vec<&str> = names.filter(|name| !name.trim().is_empty()).collect();
    let users = users.join(",");
    let ip = to.caller.to_string();
    let base =
        || Event { session: Some(*session), user: &users, ip: Some(&ip), ..Event::default() };
    let done = applied.filter(|applied| applied.err == 0);
    if to.op == code::MULTI && done.is_none() {
        return Event { operation: "multiOperation", ..base() }.log("failure");
    }
    for (n, asked) in asked.iter().enumerate() {
        let Some(AuditedChange { operation, path, mode, acl }) = asked else { continue };
        // A sequential node has its number only now.
        let part = match to.op {
            code::MULTI => done.and_then(|done| done.sub.get(n)),
            _ => done,
        };
        let znode = part.and_then(|part| part.path).or(path.as_deref());
        let event = Event { operation, znode, mode: *mode, acl: acl.as_deref(), ..base() };
        event.log(if done.is_some() { "success" } else { "failure" });
    }
}

impl Event<'_> {
    fn log(&self, result: &str) {
        let level = if result == "failure" { log::Level::Error } else { log::Level::Info };
        log::log!(target: TARGET, level, "{}", self.line(result));
    }

    fn line(&self, result: &str) -> String {
        let session = self.session.map(|session| format!("{session:#x}"));
        let fields = [
            ("session", session.as_deref()),
            ("user", Some(self.user)),
            ("ip", self.ip),
            ("operation", Some(self.operation)),
            ("znode", self.znode),
            ("znode_type", self.mode.map(mode_name)),
            ("acl", self.acl),
            ("result", Some(result)),
        ];
        let shown = fields.into_iter().filter_map(|(name, value)| Some((name, value?)));
        let fields: Vec<String> =
            shown.map(|(name, value)| format!("{name}={}", clean(value))).collect();
        fields.join("\t")
    }
}

/// A value cannot look like another field, or another line.
fn clean(value: &str) -> String {
    value.chars().filter(|c| !c.is_control()).collect()
}

fn mode_name(mode: CreateMode) -> &'static str {
    match mode {
        CreateMode::Persistent => "persistent",
        CreateMode::Ephemeral => "ephemeral",
        CreateMode::PersistentSequential => "persistent_sequential",
        CreateMode::EphemeralSequential => "ephemeral_sequential",
        CreateMode::Container => "container",
        CreateMode::PersistentWithTtl => "persistent_with_ttl",
        CreateMode::PersistentSequentialWithTtl => "persistent_sequential_with_ttl",
    }
}
