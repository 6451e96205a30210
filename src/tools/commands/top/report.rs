//! Merges the members' load reports, and formats the result. Pure.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use crate::admin::{Json, Value};
use crate::tools::console::format;
use crate::tools::console::output::{Table, printable};
use crate::tools::remote::{Error, Result};

const RATE_KEYS: [&str; 3] = ["reads_per_second", "writes_per_second", "bytes_per_second"];

/// Reads, writes and bytes per second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Rates([f64; 3]);

impl Rates {
    fn of(row: &Json) -> Self {
        Self(RATE_KEYS.map(|key| row.at(key).as_f64().unwrap_or(0.0)))
    }

    fn requests(self) -> f64 {
        self.0[0] + self.0[1]
    }

    fn cells(self) -> [String; 3] {
        let [reads, writes, bytes] = self.0;
        [format::number(reads), format::number(writes), format::bytes(bytes) + "/s"]
    }

    /// An object with `fields`, followed by the rates.
    fn json<const N: usize>(self, fields: [(&str, Json); N]) -> Json {
        let rates = self.0.map(|rate| Value::Real((rate * 100.0).round() / 100.0).into());
        Json::object(fields.into_iter().chain(RATE_KEYS.into_iter().zip(rates)))
    }
}

impl AddAssign for Rates {
    fn add_assign(&mut self, other: Self) {
        self.0 = std::array::from_fn(|i| self.0[i] + other.0[i]);
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Session {
    id: String,
    server: i64,
    address: String,
    user: Option<String>,
}

/// The load on all members.
#[derive(Debug, Default)]
pub struct EnsembleLoad {
    pub by_bytes: bool,
    /// Each member's total, or why it has none.
    servers: Vec<(i64, Result<Rates>)>,
    total: Rates,
    addresses: BTreeMap<String, Rates>,
    sessions: BTreeMap<Session, Rates>,
    paths: BTreeMap<String, Rates>,
    hidden: Rates,
}

impl EnsembleLoad {
    /// Takes each member's id and its response to the `top` command.
    pub fn merge(reports: impl IntoIterator<Item = (i64, Result<Json>)>, by_bytes: bool) -> Self {
        let mut load = Self { by_bytes, ..Self::default() };
        for (server, report) in reports {
            let total = report.map(|report| load.add(server, &report));
            load.servers.push((server, total));
        }
        load
    }

    /// Returns the member's total.
    fn add(&mut self, server: i64, report: &Json) -> Rates {
        let text = |row: &Json, key| row.at(key).as_str().unwrap_or_default().to_owned();
        for row in report.at("addresses").items() {
            *self.addresses.entry(text(row, "address")).or_default() += Rates::of(row);
        }
        for row in report.at("sessions").items() {
            let user = row.at("user").as_str().map(str::to_owned);
            let session =
                Session { id: text(row, "session"), server, address: text(row, "address"), user };
            *self.sessions.entry(session).or_default() += Rates::of(row);
        }
        for row in report.at("paths").items() {
            *self.paths.entry(text(row, "path")).or_default() += Rates::of(row);
        }
        let total = Rates::of(report.at("total"));
        self.hidden += Rates::of(report.at("hidden_paths"));
        self.total += total;
        total
    }

    fn failures(&self) -> impl Iterator<Item = (i64, &Error)> {
        self.servers.iter().filter_map(|(id, total)| Some((*id, total.as_ref().err()?)))
    }

    pub fn is_complete(&self) -> bool {
        self.failures().next().is_none()
    }

    /// If no member has reported, an error; preferably one that a server returned.
    pub fn total_failure(&self) -> Option<Error> {
        let error = self.failures().map(|(_, error)| error).min_by_key(|it| it.status.is_none());
        error.filter(|_| self.failures().count() == self.servers.len()).cloned()
    }

    fn busiest<'a, K>(
        &self,
        rows: &'a BTreeMap<K, Rates>,
        limit: usize,
    ) -> impl Iterator<Item = (&'a K, Rates)> + use<'a, K> {
        let rank = |rates: Rates| if self.by_bytes { rates.0[2] } else { rates.requests() };
        let mut rows: Vec<_> = rows.iter().map(|(key, rates)| (key, *rates)).collect();
        rows.sort_by(|(_, a), (_, b)| rank(*b).total_cmp(&rank(*a)));
        rows.into_iter().take(limit)
    }

    pub fn text(&self, limit: usize) -> String {
        let [reads, writes, traffic] = self.total.cells();
        let (all, missing) = (self.servers.len(), self.failures().count());
        let mut text = format!(
            "{reads} reads/s, {writes} writes/s, {traffic} on {} of {all} servers\n",
            all - missing
        );
        for (id, error) in self.failures() {
            text += &format!("Server {id} is missing: {}\n", printable(&error.to_string()));
        }
        let by_name = |heading, rows: &BTreeMap<String, Rates>| {
            let mut table = Table::new([">READS/S", ">WRITES/S", ">  TRAFFIC", heading]);
            for (name, rates) in self.busiest(rows, limit) {
                let [reads, writes, traffic] = rates.cells();
                table.row([&reads, &writes, &traffic, name]);
            }
            table
        };
        let mut sessions = Table::new([
            ">READS/S",
            ">WRITES/S",
            ">  TRAFFIC",
            "SESSION",
            "SERVER",
            "ADDRESS",
            "USER",
        ]);
        for (Session { id, server, address, user }, rates) in self.busiest(&self.sessions, limit) {
            let ([reads, writes, traffic], user) = (rates.cells(), user.as_deref().unwrap_or("-"));
            sessions.row([&reads, &writes, &traffic, id, server, address, &user]);
        }
        let (addresses, paths) =
            (by_name("ADDRESS", &self.addresses), by_name("PATH", &self.paths));
        text += &format!("\n{addresses}\n{sessions}\n{paths}");
        if self.hidden.requests() > 0.0 {
            let hidden = format::number(self.hidden.requests());
            text += &format!("Not shown: {hidden} requests/s for znodes that you may not read\n");
        }
        text
    }

    pub fn json(&self, limit: usize) -> Json {
        let by_name = |key, rows: &BTreeMap<String, Rates>| {
            let rows = self.busiest(rows, limit);
            Json::list(rows.map(|(name, rates)| rates.json([(key, name.as_str().into())])))
        };
        let servers = self.servers.iter().map(|(id, total)| match total {
            Ok(total) => total.json([("id", (*id).into()), ("error", Json::Null)]),
            Err(error) => Json::object([("id", (*id).into()), ("error", error.to_string().into())]),
        });
        let sessions = self.busiest(&self.sessions, limit).map(|(session, rates)| {
            rates.json([
                ("session", session.id.as_str().into()),
                ("server", session.server.into()),
                ("address", session.address.as_str().into()),
                ("user", Json::optional(session.user.as_deref())),
            ])
        });
        Json::object([
            ("total", self.total.json([])),
            ("servers", Json::list(servers)),
            ("addresses", by_name("address", &self.addresses)),
            ("sessions", Json::list(sessions)),
            ("paths", by_name("path", &self.paths)),
            ("hidden_paths", self.hidden.json([])),
        ])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(paths: &[(&str, [f64; 3])]) -> Result<Json> {
        let rows = paths.iter().map(|(path, rates)| Rates(*rates).json([("path", (*path).into())]));
        Ok(Json::object([
            ("total", Rates([9.0, 1.0, 500.0]).json([])),
            ("paths", Json::list(rows)),
        ]))
    }

    fn merged(by_bytes: bool) -> EnsembleLoad {
        let first = report(&[("/a", [5.0, 0.0, 10.0]), ("/shared", [3.0, 0.0, 10.0])]);
        let second = report(&[("/shared", [2.0, 1.0, 10.0]), ("/large", [1.0, 0.0, 900.0])]);
        EnsembleLoad::merge(
            [(1, first), (2, second), (3, Err(Error::unreachable("down")))],
            by_bytes,
        )
    }

    #[test]
    fn rows_are_summed_across_members_before_they_are_ranked() {
        let text = merged(false).text(1);
        let start = "18 reads/s, 2 writes/s, 1 kB/s on 2 of 3 servers\nServer 3 is missing: down\n";
        assert!(text.starts_with(start), "{text}");
        assert!(text.ends_with("PATH\n      5         1     20 B/s  /shared\n"), "{text}");
        assert!(merged(true).text(1).ends_with("/large\n"));
        assert!(!merged(false).is_complete() && merged(false).total_failure().is_none());
    }
}
