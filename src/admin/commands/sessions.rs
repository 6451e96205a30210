//! The AdminServer commands for sessions and connections. Java: `ShedConnectionsCommand`, and the
//! JMX operation `ConnectionBean.terminateSession`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::thread;
use std::time::{Duration, Instant};

use super::{Call, Command, Method, listings, transient_refusal};
use crate::admin::facts::AdminContext;
use crate::admin::http::{Request, Response};
use crate::admin::json::Json;
use crate::admin::protection::Need;
use crate::admin::{NOT_SERVING, Value, access, rows};
use crate::base::listing::Listing;
use crate::base::memory_gauge::NoMemory;
use crate::base::sys;
use crate::pipeline::{CloseReason, ToIo};
use crate::replica::driver::Input;
use crate::session::{SessionDump, parse_session_id};
use crate::tree::WatcherId;
use crate::wire::Id;

pub(super) const COMMANDS: &[Command] = &[
    Command::privileged(&["close_session"], Method::Post, close_session),
    Command::open(&["sessions"], |call| match call.context.sessions() {
        Some(tracker) => listings::respond(call, sessions(call.context, call.request, &tracker)),
        None => call.failure(200, NOT_SERVING),
    }),
    Command::privileged(&["shed_connections", "shed"], Method::Post, shed_connections),
];

/// The limit on a JSON request body.
const MAX_BODY_BYTES: u64 = 64 << 10;
/// How long to wait for the I/O threads to report their connections.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a closeSession transaction to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// What this server knows of a session.
#[derive(Default)]
struct SessionFacts {
    is_local: bool,
    timeout_ms: Option<i32>,
    ephemerals: usize,
    watches: usize,
    unsent_bytes: usize,
    /// The address of a client that is connected to this server.
    client: Option<String>,
    identities: Option<Json>,
    /// By the session key. `None` if the commit thread does not respond.
    is_protected: Option<bool>,
}

/// The sessions that this server is responsible for: its clients', its local sessions and, unless
/// it has a leader, all global sessions. `connections` shows the same to anyone, except for the
/// identities, which therefore need the authorization of a privileged command. The backup account
/// gets them too, because `ironkeeper history` names the user who made a change.
fn sessions(
    context: &AdminContext,
    request: &Request,
    tracker: &SessionDump,
) -> Result<Listing, NoMemory> {
    rows::reserve_for_sessions(context)?;
    let is_leader = matches!(context.status.role().mode, "leader" | "standalone");
    let shows_identities = access::operator_ids(context, request).is_ok_and(|ids| {
        access::is_backup_account(context, &ids)
            || access::check(context, request, &ids, Need::AllPermissions).is_ok()
    });
    let identities = shows_identities.then(|| context.clients.identities(INSPECT_TIMEOUT));
    let unsent = context.clients.unsent_bytes(INSPECT_TIMEOUT);
    let mut all = BTreeMap::<i64, SessionFacts>::new();
    for id in tracker.local.iter().flat_map(|local| &local.sets).flat_map(|(_, ids)| ids) {
        all.entry(*id).or_default().is_local = true;
    }
    for connection in rows::connections(context)?.iter().filter(|it| it.session != 0) {
        let session = all.entry(connection.session).or_default();
        let ids = identities.as_ref().and_then(|all| all.get(&connection.id));
        session.client = Some(connection.peer.to_string());
        session.timeout_ms = Some(connection.timeout_ms);
        session.watches += context.db.read().watches().count_of(WatcherId(connection.id.0));
        session.unsent_bytes += unsent.get(&connection.id).unwrap_or(&0);
        session.identities = ids.map(|ids| identity_names(context, ids));
    }
    let db = context.db.read();
    // A connection outlives its closed session for a moment.
    all.retain(|id, session| session.is_local || db.tree.sessions().contains_key(id));
    for (id, timeout_ms) in db.tree.sessions() {
        if is_leader || all.contains_key(id) {
            let session = all.entry(*id).or_default();
            session.timeout_ms.get_or_insert(*timeout_ms);
            session.ephemerals = db.tree.ephemeral_count_of(*id);
        }
    }
    drop(db);
    add_protection(context, &mut all);
    let describe = |(id, session): &(i64, SessionFacts)| {
        Json::object([
            ("id", format!("{id:#x}").into()),
            ("local", session.is_local.into()),
            ("timeout_ms", Json::optional(session.timeout_ms.map(i64::from))),
            ("ephemerals", session.ephemerals.into()),
            ("client", Json::optional(session.client.clone())),
            ("identities", Json::optional(session.identities.clone())),
            ("watches", session.watches.into()),
            ("unsent_bytes", session.unsent_bytes.into()),
            ("protected", Json::optional(session.is_protected)),
        ])
    };
    let fields = [
        ("is_leader", is_leader.into()),
        ("local_sessions_enabled", tracker.local.is_some().into()),
        ("shows_identities", shows_identities.into()),
    ];
    let fields = listings::entries(fields.map(|(key, value)| (key.to_owned(), value)).into());
    Ok(fields.then(listings::list("sessions", all.into_iter().collect(), describe)))
}

fn add_protection(context: &AdminContext, sessions: &mut BTreeMap<i64, SessionFacts>) {
    let ids = Vec::from_iter(sessions.keys().copied());
    let answers = context
        .status
        .inspect(|replica| Vec::from_iter(ids.into_iter().map(|id| replica.protects_session(id))));
    for (session, is_protected) in sessions.values_mut().zip(answers.unwrap_or_default()) {
        session.is_protected = Some(is_protected);
    }
}

/// `scheme:name`, without password hashes, and without the address that every connection has.
fn identity_names(context: &AdminContext, ids: &[Id]) -> Json {
    let named = ids.iter().filter(|id| id.scheme != "ip" && id.scheme != "super");
    let names = named.map(|id| format!("{}:{}", id.scheme, context.auth.user_name(id)));
    Json::list(names.collect::<BTreeSet<_>>())
}

/// Closes the session in the `id` parameter, and responds once that is committed.
fn close_session(call: &mut Call<'_, '_, '_>) -> Response {
    let Some(id) = call.parameter("id").and_then(parse_session_id) else {
        return call.failure(400, "Invalid session id. Set id to a session id such as 0x1000a2b");
    };
    let context = call.context;
    let existed = match context.status.request(|reply| Input::CloseSession(id, reply)) {
        Some(Ok(existed)) => existed,
        Some(Err(error)) => {
            return transient_refusal(call.name, format!("Cannot close session {id:#x}: {error}"));
        }
        None => return call.failure(503, "The server is shutting down"),
    };
    if existed {
        log::info!("Closing session {id:#x} at the request of {}", call.request.peer);
    }
    let deadline = Instant::now() + COMMIT_TIMEOUT;
    while context.db.read().tree.sessions().contains_key(&id) {
        if Instant::now() >= deadline {
            return call
                .failure(503, format!("No quorum has closed session {id:#x} yet. Retry later"));
        }
        thread::sleep(POLL_INTERVAL);
    }
    call.audited.push(("closed".to_owned(), existed.to_string()));
    call.success([("closed", existed.into())])
}

/// Closes each client connection with the probability in the body's `percentage`. The sessions
/// remain, so the clients reconnect to any server.
fn shed_connections(call: &mut Call<'_, '_, '_>) -> Response {
    let unreadable = |error: &dyn std::error::Error| {
        format!("Invalid JSON or failed to read request body: {error}")
    };
    let mut text = String::new();
    let body = match call.body.take(MAX_BODY_BYTES).read_to_string(&mut text) {
        Ok(_) if text.trim().is_empty() => Ok(Json::Null),
        Ok(_) => Json::parse(&text).map_err(|error| unreadable(&error)),
        Err(error) => Err(unreadable(&error)),
    };
    let percentage = match body.as_ref().map(|body| body.get("percentage").map(whole_number)) {
        Ok(Some(Some(percentage @ 0..=100))) => percentage,
        Ok(Some(_)) => return call.failure(400, "Percentage must be between 0 and 100"),
        Ok(None) => return call.failure(400, "Missing required field: percentage"),
        Err(message) => return call.failure(400, message),
    };
    call.audited.push(("percentage".to_owned(), percentage.to_string()));
    let mut connections = call.context.connections();
    let total = connections.len();
    connections.retain(|_| i64::from(u32::from_le_bytes(sys::random()) % 100) < percentage);
    for connection in &connections {
        let close = ToIo::Close { conn: connection.id, reason: CloseReason::NotServing };
        call.context.clients.send(connection.id.io_thread(), close);
    }
    call.context.clients.wake();
    let shed = connections.len();
    log::info!("Shed {shed} out of {total} connections ({percentage}%) for {}", call.request.peer);
    call.success([("connections_shed", shed.into()), ("percentage_requested", percentage.into())])
}

/// As Jackson does, truncates a fraction and accepts a number in quotes.
fn whole_number(json: &Json) -> Option<i64> {
    match json {
        Json::Value(Value::Text(text)) => text.trim().parse().ok(),
        _ => json.as_f64().map(|number| number as i64),
    }
}
