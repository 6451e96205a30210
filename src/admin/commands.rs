//! The AdminServer's command table and request routing. The commands report the same state as the
//! four-letter words. Java: `Commands`, `JettyAdminServer`.

mod audit;
mod backup;
mod command;
mod fields;
mod listings;
mod members;
mod sessions;
mod transfer;
mod tunnel;
mod usage;

use std::sync::{Arc, LazyLock};

use super::facts::AdminContext;
use super::http::{Body, Handler, Request, Response};
use super::json::Json;
use super::page;
use crate::base::{log_level, sys};
use crate::config::Address;
pub use backup::Backup;
pub(crate) use backup::{GAP_DENIED, SNAPSHOT_DISABLED};
pub(crate) use command::ENSEMBLE_CHANGING;
use command::{Method, failure, respond, transient_refusal};
use fields::Fields;

type Command = command::Command<Backup>;
type Call<'a, 'b, 'c> = command::Call<'a, 'b, 'c, Backup>;

const TABLES: [&[Command]; 8] = [
    COMMANDS,
    backup::COMMANDS,
    listings::COMMANDS,
    members::COMMANDS,
    sessions::COMMANDS,
    transfer::COMMANDS,
    tunnel::COMMANDS,
    usage::COMMANDS,
];

fn all() -> impl Iterator<Item = &'static Command> {
    TABLES.into_iter().flatten()
}

const fn always(
    names: &'static [&'static str],
    query: fn(&AdminContext, &Request) -> Fields,
) -> Command {
    Command::query(names, query).even_if_not_serving()
}

const fn serving(
    names: &'static [&'static str],
    query: fn(&AdminContext, &Request) -> Fields,
) -> Command {
    Command::query(names, query)
}

const COMMANDS: &[Command] = &[
    // Lets a dry run verify its credentials.
    Command::privileged(&["check_access"], Method::Get, |call| call.success::<&str>([]))
        .even_if_not_serving(),
    serving(&["configuration", "conf", "config"], |it, _| fields::configuration(it)),
    serving(&["connection_stat_reset", "crst"], |it, _| {
        it.clients.reset_connection_stats();
        Vec::new()
    })
    .changing_state(),
    serving(&["dirs"], |it, _| fields::directories(it)),
    always(&["environment", "env", "envi"], |_, _| fields::environment()),
    always(&["get_trace_mask", "gtmk"], |it, _| fields::trace_mask(it)),
    serving(&["hash"], |it, _| fields::digests(it)),
    always(&["identity"], |it, _| identity(it)),
    serving(&["initial_configuration", "icfg"], |it, _| fields::initial_configuration(it)),
    serving(&["is_read_only", "isro"], |it, _| fields::read_only(it)),
    serving(&["last_snapshot", "lsnp"], |it, _| fields::last_snapshot(it)),
    serving(&["leader", "lead"], |it, _| fields::leader(it)),
    serving(&["monitor", "mntr"], fields::monitor),
    serving(&["observer_connection_stat_reset", "orst"], |it, _| fields::reset_observer_stats(it))
        .changing_state(),
    serving(&["observers", "obsr"], |it, _| fields::observers(it)),
    serving(&["ruok"], |_, _| Vec::new()),
    serving(&["server_stats", "srvr"], |it, _| fields::server_stats(it)),
    Command::privileged(&["set_log_level"], Method::Post, set_log_level).even_if_not_serving(),
    always(&["set_trace_mask", "stmk"], fields::set_trace_mask).changing_state(),
    serving(&["stat_reset", "srst"], |it, _| {
        it.reset_stats();
        Vec::new()
    })
    .changing_state(),
    always(&["system_properties", "sysp"], |it, _| fields::system_properties(it)),
    serving(&["voting_view"], |it, _| fields::voting_view(it)),
    serving(&["watch_summary", "wchs"], |it, _| fields::watch_summary(it)),
    always(&["zabstate"], |it, _| fields::zab_state(it)),
];

/// Overrides the configured log level until the next restart.
fn set_log_level(call: &mut Call<'_, '_, '_>) -> Response {
    let name = call.parameter("level").unwrap_or_default().to_uppercase();
    let level = name.parse().ok();
    if level.is_none() && name != "DEFAULT" {
        return call.failure(
            400,
            "Invalid level. Set level to ERROR, WARN, INFO, DEBUG, TRACE or DEFAULT",
        );
    }
    log::warn!("Changing the log level to {name} at the request of {}", call.request.peer);
    log_level::set(level);
    call.success([("level", name.into())])
}

/// Tells operator commands which member and process this is, and where its clients connect.
fn identity(context: &AdminContext) -> Fields {
    static INSTANCE: LazyLock<u64> = LazyLock::new(|| u64::from_ne_bytes(sys::random()));
    let config = &context.config;
    let port = |address: &Option<Address>| {
        address.as_ref().map_or(Json::Null, |address| i64::from(address.port).into())
    };
    let id = config.server_id.filter(|_| config.distributed).unwrap_or(0);
    let clients = context.client_addresses();
    vec![
        ("server_id".to_owned(), id.into()),
        ("client_port".to_owned(), port(&clients.plaintext)),
        ("secure_client_port".to_owned(), port(&clients.tls)),
        ("instance".to_owned(), format!("{:016x}", *INSTANCE).into()),
    ]
}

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
        let mut names: Vec<&str> = all().map(|command| command.names[0]).collect();
        names.sort_unstable();
        let link = |name: &&str| format!("<a href=\"{url}/{name}\">{name}</a>\n<br/>\n");
        Response::text(200, "text/html;charset=utf-8", names.iter().map(link).collect::<String>())
    }

    fn run(&self, name: &str, request: &Request, body: &mut Body<'_, '_>) -> Response {
        match all().find(|command| command.names.contains(&name)) {
            Some(command) => command.execute(name, (&self.context, &self.backup), request, body),
            None => failure(200, name, format!("Unknown command: {name}")),
        }
    }
}

impl Handler for Commands {
    fn handle(&self, request: &Request, body: &mut Body<'_, '_>) -> Response {
        match request.method.as_str() {
            "GET" | "HEAD" | "POST" | "OPTIONS" => {}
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
            // As in Java, this runs no command.
            Some(rest) if request.method == "OPTIONS" && rest.starts_with('/') => {
                Response::options()
            }
            Some("" | "/") => self.list(),
            Some(rest) if rest.starts_with('/') => self.run(&rest[1..], request, body),
            _ => page::handle(&self.context, request).unwrap_or_else(|| {
                Response::error(404, format!("Not found. Commands are under {url}"))
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn no_two_commands_share_a_name() {
        let mut seen = BTreeSet::new();
        for name in super::all().flat_map(|command| command.names) {
            assert!(seen.insert(name), "{name}");
        }
    }
}
