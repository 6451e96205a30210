//! What an AdminServer command consists of, and the checks that precede it: whether the server is
//! serving, authorization, and the HTTP method. Privileged commands are audited here, so that none
//! can omit it.

use super::audit;
use super::fields::Fields;
use crate::admin::access::{self, ACCEPTED_AT, Denied};
use crate::admin::cross_site;
use crate::admin::facts::AdminContext;
use crate::admin::http::{Body, Request, Response};
use crate::admin::json::Json;
use crate::admin::protection::{self, Need};
use crate::admin::words::NOT_SERVING;
use crate::base::whitespace::JavaTrim;
use crate::config::Config;
use crate::net::Serving;
use crate::pipeline::audit::OperatorAction;
use crate::wire::Id;

/// A row of a command table. `S` is the state that commands keep between requests.
pub(super) struct Command<S> {
    /// The primary name, which responses carry, followed by aliases.
    pub names: &'static [&'static str],
    /// The command fails while the server is not serving requests.
    requires_serving: bool,
    /// No other site may run the command through a browser.
    changes_state: bool,
    method: Method,
    action: Action<S>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    Get,
    Post,
}

type Query = fn(&AdminContext, &Request) -> Fields;
type Run<S> = fn(&mut Call<'_, '_, '_, S>) -> Response;

enum Action<S> {
    Query(Query),
    Open(Run<S>),
    Read(Run<S>),
    Audited(Run<S>),
    Privileged(Run<S>, Need),
}

/// A request for a command.
pub(super) struct Call<'a, 'b, 'c, S> {
    pub context: &'a AdminContext,
    pub request: &'a Request,
    pub body: &'a mut Body<'b, 'c>,
    pub state: &'a S,
    /// The command's primary name.
    pub name: &'static str,
    /// The caller's identities.
    pub ids: Vec<Id>,
    /// What the audit record shows: the query parameters, and whatever the command adds.
    pub audited: Vec<(String, String)>,
    /// Set by a command that a continuous backup repeats twice per second.
    pub is_periodic: bool,
}

impl<S> Call<'_, '_, '_, S> {
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.request.parameters.get(name).map(String::as_str)
    }

    pub fn success<K: ToString>(&self, fields: impl IntoIterator<Item = (K, Json)>) -> Response {
        let fields = fields.into_iter().map(|(key, value)| (key.to_string(), value));
        respond(200, self.name, fields.collect())
    }

    /// An operator command exits with 3 for status 400, 404 or 409, 5 for 503, and 1 for 500.
    pub fn failure(&self, status: u16, message: impl ToString) -> Response {
        failure(status, self.name, message.to_string())
    }

    /// `status` is `None` if the request was rejected before the command ran.
    fn audit(&self, status: Option<u16>) {
        if !self.context.config.audit_enable {
            return;
        }
        let names = self.ids.iter().map(|id| self.context.auth.user_name(id));
        let user = names.filter(|name| !name.java_trim().is_empty()).collect::<Vec<_>>().join(",");
        let ip = self.request.peer.to_string();
        let action = OperatorAction {
            user: &user,
            ip: Some(&ip),
            operation: self.name,
            arguments: &self.audited,
        };
        match status {
            None | Some(401 | 403) => audit::record_refusal(&action, self.request.peer),
            Some(200) if self.is_periodic && audit::is_repetition(&action) => {}
            Some(status) => audit::record(&action, status == 200),
        }
    }
}

impl<S> Command<S> {
    const fn new(names: &'static [&'static str], method: Method, action: Action<S>) -> Self {
        Self { names, requires_serving: true, changes_state: false, method, action }
    }

    /// A GET command for anyone who can connect.
    pub const fn query(names: &'static [&'static str], query: Query) -> Self {
        Self::new(names, Method::Get, Action::Query(query))
    }

    /// Like [`Self::query`], but the command builds the response, in which it must name only the
    /// znodes that [`Call::ids`] may see.
    pub const fn open(names: &'static [&'static str], run: Run<S>) -> Self {
        Self::new(names, Method::Get, Action::Open(run))
    }

    /// A GET command that must itself check [`Call::ids`] against the ACLs of what it shows.
    pub const fn reader(names: &'static [&'static str], run: Run<S>) -> Self {
        Self::new(names, Method::Get, Action::Read(run))
    }

    /// A command for callers that pass [`access::check`]. Requests for it are audited.
    pub const fn privileged(names: &'static [&'static str], method: Method, run: Run<S>) -> Self {
        Self::new(names, method, Action::Privileged(run, Need::AllPermissions)).changing_state()
    }

    /// Like [`Self::privileged`], for a command that a backup needs, and that changes no znode.
    /// Of the audited commands, the backup account may run only these.
    pub const fn for_backups(names: &'static [&'static str], method: Method, run: Run<S>) -> Self {
        Self::new(names, method, Action::Privileged(run, Need::Copy)).changing_state()
    }

    /// Like [`Self::privileged`], but the command must itself authorize [`Call::ids`].
    pub const fn audited(names: &'static [&'static str], method: Method, run: Run<S>) -> Self {
        Self::new(names, method, Action::Audited(run)).changing_state()
    }

    /// Marks a command that has an effect.
    pub const fn changing_state(mut self) -> Self {
        self.changes_state = true;
        self
    }

    /// Makes the command available while the server is not serving requests.
    pub const fn even_if_not_serving(mut self) -> Self {
        self.requires_serving = false;
        self
    }

    /// `alias` is the name in the request, which rejections repeat, as in Java.
    pub fn execute(
        &self,
        alias: &str,
        (context, state): (&AdminContext, &S),
        request: &Request,
        body: &mut Body<'_, '_>,
    ) -> Response {
        let audited = request.parameters.clone().into_iter().collect();
        let name = self.names[0];
        let mut call = Call {
            context,
            request,
            body,
            state,
            name,
            ids: Vec::new(),
            audited,
            is_periodic: false,
        };
        let response = self.check_and_run(alias, &mut call);
        if matches!(self.action, Action::Audited(_) | Action::Privileged(..)) {
            call.audit(response.as_ref().ok().map(|response| response.status));
        }
        response.unwrap_or_else(|rejection| rejection)
    }

    fn check_and_run(
        &self,
        alias: &str,
        call: &mut Call<'_, '_, '_, S>,
    ) -> Result<Response, Response> {
        let context = call.context;
        let request = call.request;
        let name = call.name;
        let authorized = self.authorize(call);
        // As in Java, a leader with `leaderServes=no` runs commands too.
        if self.requires_serving && context.serving() == Serving::No && !context.has_quorum() {
            // Monitoring tools rely on this status to detect that there are no values.
            let status = if name == "monitor" { 500 } else { 200 };
            return Err(failure(status, alias, NOT_SERVING.to_owned()));
        }
        if let Err(denied) = authorized {
            log::warn!("Rejected AdminServer command {alias} from {}: {denied}", request.peer);
            let mut fields = vec![("command", alias.into()), ("error", denied.to_string().into())];
            fields.extend(self.remedy(&context.config, &denied).map(|it| ("remedy", it.into())));
            let body = Json::object(fields).to_string();
            let mut response = Response::text(denied.status(), "application/json", body);
            response.headers.extend(denied.accepted_at().map(|ip| (ACCEPTED_AT, ip.to_string())));
            return Err(response);
        }
        if (request.method == "POST") != (self.method == Method::Post) {
            let method = if self.method == Method::Post { "POST" } else { "GET" };
            return Err(call.failure(500, format!("Method not allowed: {name} requires {method}")));
        }
        Ok(match self.action {
            Action::Query(query) => respond(200, name, query(context, request)),
            Action::Open(run)
            | Action::Read(run)
            | Action::Audited(run)
            | Action::Privileged(run, _) => run(call),
        })
    }

    /// What operator commands print in place of their guess that the password is wrong.
    fn remedy(&self, config: &Config, denied: &Denied) -> Option<String> {
        let has_backup_account = !config.admin_backup_digests.is_empty();
        let needs_superuser =
            !(has_backup_account && matches!(self.action, Action::Privileged(_, Need::Copy)));
        match denied {
            Denied::OtherSite => None,
            _ if needs_superuser && protection::has_only_sasl_superuser(config) => {
                Some(protection::SASL_SUPERUSER.to_owned())
            }
            Denied::LockedOut(_) => {
                Some(format!("{denied}. To log in, pass --user and --password-file"))
            }
            Denied::BackupAccount | Denied::NoClientPort(_) | Denied::ForeignHostname(_) => {
                Some(denied.to_string())
            }
            _ => None,
        }
    }

    /// Sets the caller's identities even if they are not authorized, for the audit record.
    fn authorize(&self, call: &mut Call<'_, '_, '_, S>) -> Result<(), Denied> {
        if self.changes_state && cross_site::is_suspected(&call.context.config, call.request) {
            return Err(Denied::OtherSite);
        }
        match self.action {
            Action::Query(_) => {}
            Action::Open(_) => call.ids = access::optional_ids(call.context, call.request),
            Action::Read(_) => call.ids = access::reader_ids(call.context, call.request)?,
            Action::Audited(_) => {
                call.ids = access::operator_ids(call.context, call.request)?;
                if access::is_backup_account(call.context, &call.ids) {
                    return Err(Denied::BackupAccount);
                }
            }
            Action::Privileged(_, need) => {
                call.ids = access::operator_ids(call.context, call.request)?;
                access::check(call.context, call.request, &call.ids, need)?;
            }
        }
        Ok(())
    }
}

/// Appends the `command` and `error` keys that every response has.
pub(super) fn respond(status: u16, name: &str, mut fields: Fields) -> Response {
    let has_error = fields.iter().any(|(key, _)| key == "error");
    fields.push(("command".to_owned(), name.into()));
    if !has_error {
        fields.push(("error".to_owned(), Json::Null));
    }
    Response::text(status, "application/json", Json::Object(fields).to_string())
}

/// The `error_code` of an error that an election or a sync can cause. Commands retry after it.
pub(crate) const ENSEMBLE_CHANGING: &str = "ensemble_changing";

/// A refusal with [`ENSEMBLE_CHANGING`].
pub(super) fn transient_refusal(name: &str, message: String) -> Response {
    let fields = [("error", message.into()), ("error_code", ENSEMBLE_CHANGING.into())];
    respond(409, name, fields.map(|(key, value)| (key.to_owned(), value)).into())
}

/// A failure with [`ENSEMBLE_CHANGING`].
pub(super) fn transient_failure(name: &str, message: String) -> Response {
    let code = ("error_code", ENSEMBLE_CHANGING.into());
    let fields = [("command", name.into()), ("error", message.into()), code];
    Response::text(500, "application/json", Json::object(fields).to_string())
}

pub(super) fn failure(status: u16, name: &str, message: String) -> Response {
    let fields = [("command", name.into()), ("error", message.into())];
    Response::text(status, "application/json", Json::object(fields).to_string())
}
