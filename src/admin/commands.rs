//! The commands that are asked by HTTP: their names, what each needs, what it answers. They print
//! the facts that four-letter words print. Java: `Commands`, `JettyAdminServer`.

mod backup;
mod fields;

use std::sync::Arc;

use super::access;
use super::facts::Insight;
use super::http::{Body, Request, Response, Site};
use super::json::Json;
use super::page;
use super::words::NOT_SERVING;
use crate::net::Serving;
pub use backup::Backup;
use fields::Fields;

struct Command {
    /// The first is the one that its answers bear.
    names: &'static [&'static str],
    /// Only a server that serves can answer.
    is_of_service: bool,
    action: Action,
}

enum Action {
    Tell(fn(&Insight, &Request) -> Fields),
    Snapshot,
    Restore,
}

const fn always(names: &'static [&'static str], tell: fn(&Insight, &Request) -> Fields) -> Command {
    Command { names, is_of_service: false, action: Action::Tell(tell) }
}

const fn serving(
    names: &'static [&'static str],
    tell: fn(&Insight, &Request) -> Fields,
) -> Command {
    Command { names, is_of_service: true, action: Action::Tell(tell) }
}

/// By their first names, as the list at the root of the commands has them.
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
    Command { names: &["restore", "rest"], is_of_service: true, action: Action::Restore },
    serving(&["ruok"], |_, _| Vec::new()),
    serving(&["server_stats", "srvr"], |it, _| fields::server_stats(it)),
    always(&["set_trace_mask", "stmk"], fields::set_trace_mask),
    Command { names: &["snapshot", "snap"], is_of_service: true, action: Action::Snapshot },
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

/// The commands below `admin.commandURL`.
pub struct Commands {
    insight: Arc<Insight>,
    backup: Backup,
}

impl Commands {
    pub fn new(insight: Arc<Insight>, backup: Backup) -> Self {
        Self { insight, backup }
    }

    /// Links to all of them.
    fn list(&self) -> Response {
        let url = &self.insight.config.admin_command_url;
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
        if command.is_of_service && self.insight.serving() == Serving::No {
            // Tools know by that status that there are no values.
            return failure(if is_monitor { 500 } else { 200 }, name, NOT_SERVING.to_owned());
        }
        if !matches!(command.action, Action::Tell(_))
            && let Err(denied) = access::check(&self.insight, request)
        {
            log::warn!("Rejected AdminServer command {name} from {}: {denied}", request.peer);
            return failure(denied.status(), name, denied.to_string());
        }
        let own_name = command.names[0];
        let wrong_method =
            |right| failure(500, own_name, format!("{own_name} is asked by {right}"));
        match (&command.action, request.method == "POST") {
            (Action::Restore, true) => self.backup.restore(&self.insight, body),
            (Action::Restore, false) => wrong_method("POST"),
            (_, true) => wrong_method("GET"),
            (Action::Tell(tell), _) => answer(200, own_name, tell(&self.insight, request)),
            (Action::Snapshot, _) => self.backup.snapshot(&self.insight, request),
        }
    }
}

impl Site for Commands {
    fn answer(&self, request: &Request, body: &mut Body<'_, '_>) -> Response {
        match request.method.as_str() {
            "GET" | "HEAD" | "POST" => {}
            "TRACE" => return Response::refusal(403, "TRACE is forbidden"),
            other => return Response::refusal(405, format!("{other}: only GET, HEAD and POST do")),
        }
        let url = &self.insight.config.admin_command_url;
        match request.path.strip_prefix(url.as_str()) {
            Some("" | "/") => self.list(),
            Some(rest) if rest.starts_with('/') => self.run(&rest[1..], request, body),
            _ => page::answer(&self.insight, request).unwrap_or_else(|| {
                Response::refusal(404, format!("there is nothing here: commands are at {url}"))
            }),
        }
    }
}

/// Every answer ends with the name of the command and what went wrong, if anything.
fn answer(status: u16, name: &str, mut fields: Fields) -> Response {
    let has_error = fields.iter().any(|(key, _)| key == "error");
    fields.push(("command".to_owned(), name.into()));
    if !has_error {
        fields.push(("error".to_owned(), Json::Null));
    }
    Response::text(status, "application/json", Json::Object(fields).to_string())
}

fn failure(status: u16, name: &str, why: String) -> Response {
    let fields = [("command", name.into()), ("error", why.into())];
    Response::text(status, "application/json", Json::object(fields).to_string())
}
