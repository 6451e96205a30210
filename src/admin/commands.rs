//! The AdminServer's command table and request routing. The commands report the same state as the
//! four-letter words. Java: `Commands`, `JettyAdminServer`.

mod backup;
mod fields;

use std::sync::Arc;

use super::access;
use super::facts::AdminContext;
use super::http::{Body, Handler, Request, Response};
use super::json::Json;
use super::page;
use super::words::NOT_SERVING;
use crate::net::Serving;
pub use backup::Backup;
use fields::Fields;

struct Command {
    /// The primary name, which responses carry, followed by aliases.
    names: &'static [&'static str],
    /// The command fails while the server is not serving requests.
    requires_serving: bool,
    action: Action,
}

enum Action {
    Query(fn(&AdminContext, &Request) -> Fields),
    Snapshot,
    Restore,
}

const fn always(
    names: &'static [&'static str],
    query: fn(&AdminContext, &Request) -> Fields,
) -> Command {
    Command { names, requires_serving: false, action: Action::Query(query) }
}

const fn serving(
    names: &'static [&'static str],
    query: fn(&AdminContext, &Request) -> Fields,
) -> Command {
    Command { names, requires_serving: true, action: Action::Query(query) }
}

/// Sorted by primary name, which is the order of the index page.
static COMMANDS: [Command; 28] = [
    serving(&["configuration", "conf", "config"], |it, _| fields::configuration(it)),
    serving(&["connection_stat_reset", "crst"], |it, _| {
        it.clients.reset_connection_stats();
        Vec::new()
    }),
    serving(&["connections", "cons"], |it, _| fields::connections(it, false)),
    serving(&["dirs"], |it, _| fields::directories(it)),
    serving(&["dump"], |it, _| fields::dump(it)),
    always(&["environment", "env", "envi"], |_, _| fields::environment()),
    always(&["get_trace_mask", "gtmk"], |it, _| fields::trace_mask(it)),
    serving(&["hash"], |it, _| fields::digests(it)),
    serving(&["initial_configuration", "icfg"], |it, _| fields::initial_configuration(it)),
    serving(&["is_read_only", "isro"], |it, _| fields::read_only(it)),
    serving(&["last_snapshot", "lsnp"], |it, _| fields::last_snapshot(it)),
    serving(&["leader", "lead"], |it, _| fields::leader(it)),
    serving(&["monitor", "mntr"], |it, _| fields::monitor(it)),
    serving(&["observer_connection_stat_reset", "orst"], |_, _| Vec::new()),
    serving(&["observers", "obsr"], |it, _| fields::observers(it)),
    Command { names: &["restore", "rest"], requires_serving: true, action: Action::Restore },
    serving(&["ruok"], |_, _| Vec::new()),
    serving(&["server_stats", "srvr"], |it, _| fields::server_stats(it)),
    always(&["set_trace_mask", "stmk"], fields::set_trace_mask),
    Command { names: &["snapshot", "snap"], requires_serving: true, action: Action::Snapshot },
    serving(&["stat_reset", "srst"], |it, _| {
        it.reset_stats();
        Vec::new()
    }),
    serving(&["stats", "stat"], |it, _| {
        let mut fields = fields::server_stats(it);
        fields.extend(fields::connections(it, true));
        fields
    }),
    always(&["system_properties", "sysp"], |it, _| fields::system_properties(it)),
    serving(&["voting_view"], |it, _| fields::voting_view(it)),
    serving(&["watch_summary", "wchs"], |it, _| fields::watch_summary(it)),
    serving(&["watches", "wchc"], |it, _| fields::watches(it)),
    serving(&["watches_by_path", "wchp"], |it, _| fields::watches_by_path(it)),
    always(&["zabstate"], |it, _| fields::zab_state(it)),
];

/// Serves the commands under `admin.commandURL`, and the web page at all other paths.
pub struct Commands {
    context: Arc<AdminContext>,
    backup: Backup,
}

impl Commands {
    pub fn new(context: Arc<AdminContext>, backup: Backup) -> Self {
        Self { context, backup }
    }

    /// The index page, with a link to each command.
    fn list(&self) -> Response {
        let url = &self.context.config.admin_command_url;
        let link = |command: &Command| {
            let name = command.names[0];
            format!("<a href=\"{url}/{name}\">{name}</a>\n<br/>\n")
        };
        Response::text(
            200,
            "text/html;charset=utf-8",
            COMMANDS.iter().map(link).collect::<String>(),
        )
    }

    fn run(&self, name: &str, request: &Request, body: &mut Body<'_, '_>) -> Response {
        let Some(command) = COMMANDS.iter().find(|command| command.names.contains(&name)) else {
            return failure(200, name, format!("Unknown command: {name}"));
        };
        let is_monitor = command.names[0] == "monitor";
        if command.requires_serving && self.context.serving() == Serving::No {
            // Monitoring tools rely on this status to detect that there are no values.
            return failure(if is_monitor { 500 } else { 200 }, name, NOT_SERVING.to_owned());
        }
        if !matches!(command.action, Action::Query(_))
            && let Err(denied) = access::check(&self.context, request)
        {
            log::warn!("Rejected AdminServer command {name} from {}: {denied}", request.peer);
            return failure(denied.status(), name, denied.to_string());
        }
        let primary_name = command.names[0];
        let wrong_method = |method| {
            failure(
                500,
                primary_name,
                format!("Method not allowed: {primary_name} requires {method}"),
            )
        };
        match (&command.action, request.method == "POST") {
            (Action::Restore, true) => self.backup.restore(&self.context, body),
            (Action::Restore, false) => wrong_method("POST"),
            (_, true) => wrong_method("GET"),
            (Action::Query(query), _) => respond(200, primary_name, query(&self.context, request)),
            (Action::Snapshot, _) => self.backup.snapshot(&self.context, request),
        }
    }
}

impl Handler for Commands {
    fn handle(&self, request: &Request, body: &mut Body<'_, '_>) -> Response {
        match request.method.as_str() {
            "GET" | "HEAD" | "POST" => {}
            "TRACE" => return Response::error(403, "TRACE is forbidden"),
            other => {
                return Response::error(
                    405,
                    format!("Method not allowed: {other}. Use GET, HEAD or POST"),
                );
            }
        }
        let url = &self.context.config.admin_command_url;
        match request.path.strip_prefix(url.as_str()) {
            Some("" | "/") => self.list(),
            Some(rest) if rest.starts_with('/') => self.run(&rest[1..], request, body),
            _ => page::handle(&self.context, request).unwrap_or_else(|| {
                Response::error(404, format!("Not found. Commands are under {url}"))
            }),
        }
    }
}

/// Appends the `command` and `error` keys that every response has.
fn respond(status: u16, name: &str, mut fields: Fields) -> Response {
    let has_error = fields.iter().any(|(key, _)| key == "error");
    fields.push(("command".to_owned(), name.into()));
    if !has_error {
        fields.push(("error".to_owned(), Json::Null));
    }
    Response::text(status, "application/json", Json::Object(fields).to_string())
}

fn failure(status: u16, name: &str, message: String) -> Response {
    let fields = [("command", name.into()), ("error", message.into())];
    Response::text(status, "application/json", Json::object(fields).to_string())
}
