//! Prints the selected events as they are read, and tracks from when the record is complete.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::ops::RangeInclusive;

use super::events::{self, Event};
use crate::admin::Json;
use crate::cli::print;
use crate::storage::point_in_time::Stamp;
use crate::tools::backup::time;
use crate::tools::remote::{Error, Result, printable, progress, without_controls};
use crate::tools::session::inventory::Session;
use crate::wire::{Record, Txn, TxnHeader, TxnRecord};

pub(super) struct Filter {
    pub path: Option<String>,
    pub is_recursive: bool,
    pub session: Option<i64>,
    pub times: RangeInclusive<i64>,
}

impl Filter {
    fn admits_path(&self, path: Option<&str>) -> bool {
        let Some(wanted) = &self.path else { return true };
        let Some(rest) = path.and_then(|path| path.strip_prefix(wanted)) else { return false };
        let is_below = rest.starts_with('/') || wanted == "/";
        rest.is_empty() || (self.is_recursive && is_below)
    }
}

pub(super) struct Listing {
    filter: Filter,
    as_json: bool,
    out: BufWriter<io::Stdout>,
    count: usize,
    /// The sessions that the servers still know.
    pub sessions: BTreeMap<i64, Session>,
    /// The first transaction since the last gap.
    first: Option<Stamp>,
    pub last: Option<Stamp>,
    has_close_without_paths: bool,
    /// Standard output takes no more.
    pub is_closed: bool,
}

impl Listing {
    pub fn new(filter: Filter, as_json: bool) -> Self {
        Self {
            filter,
            as_json,
            out: BufWriter::new(io::stdout()),
            count: 0,
            sessions: BTreeMap::new(),
            first: None,
            last: None,
            has_close_without_paths: false,
            is_closed: false,
        }
    }

    /// Transactions may be missing before the next one.
    pub fn note_gap(&mut self) {
        self.first = None;
        if let Some(last) = self.last.take() {
            progress(format_args!("Warning: transactions may be missing after {}", describe(last)));
        }
    }

    pub fn add(&mut self, bytes: &[u8]) -> Result<()> {
        let TxnRecord { header, txn, .. } = TxnRecord::from_bytes(bytes)
            .map_err(|error| Error::failed(format!("Cannot decode a transaction: {error}")))?;
        let stamp = Stamp { zxid: header.zxid, time: header.time };
        self.first.get_or_insert(stamp);
        self.last = Some(stamp);
        let is_other_session = self.filter.session.is_some_and(|id| id != header.client_id);
        if is_other_session || !self.filter.times.contains(&header.time) {
            return Ok(());
        }
        self.has_close_without_paths |= matches!(txn, Txn::CloseSession(None));
        for event in events::of(&header, &txn) {
            if self.filter.admits_path(event.path) {
                self.write(&self.format(&header, event));
                self.count += 1;
            }
        }
        Ok(())
    }

    fn format(&self, header: &TxnHeader, Event { name, path, detail }: Event<'_>) -> String {
        let time = time::format(header.time);
        let zxid = format!("{:#x}", header.zxid);
        let session = format!("{:#x}", header.client_id);
        let known = self.sessions.get(&header.client_id);
        let client = known.and_then(|it| it.client.clone());
        let identities = known.and_then(|it| it.identities.clone());
        if !self.as_json {
            let path = path.unwrap_or("-");
            let mut line = format!("{time} zxid {zxid} session {session} {name} {path} ({detail})");
            line.extend(client.iter().map(|client| format!(" from {client}")));
            line.extend(identities.iter().flatten().map(|identity| format!(" {identity}")));
            return printable(&line) + "\n";
        }
        let event = Json::object([
            ("time", time.into()),
            ("zxid", zxid.into()),
            ("session", session.into()),
            ("event", name.into()),
            ("path", Json::optional(path)),
            ("detail", detail.into()),
            ("client", Json::optional(client)),
            ("identities", Json::optional(identities.map(Json::list))),
        ]);
        let separator = if self.count == 0 { JSON_START } else { ", " };
        without_controls(format_args!("{separator}{event}"))
    }

    fn write(&mut self, text: &str) {
        let written = self.out.write_all(text.as_bytes());
        self.is_closed |= written.is_err();
        print::note_outcome(written);
    }

    /// Whether an error has to go into the JSON object that is being written.
    pub fn has_open_json(&self) -> bool {
        self.as_json && self.count > 0
    }

    pub fn finish(mut self, error: Option<&Error>) {
        if self.has_close_without_paths {
            progress("Warning: without closeSessionTxn.enabled, a session's end lists no znodes");
        }
        let summary = if self.as_json {
            let time = |stamp: Option<Stamp>| Json::optional(stamp.map(|it| time::format(it.time)));
            format!(
                r#"{}], "complete_from": {}, "complete_until": {}, "error": {}}}"#,
                if self.count == 0 { JSON_START } else { "" },
                time(self.first),
                time(self.last),
                Json::optional(error.map(Error::to_string)),
            )
        } else if let Some((first, last)) = self.first.zip(self.last) {
            format!("The record is complete from {} to {}", describe(first), describe(last))
        } else {
            "The record is empty: the source has no logged transaction".to_owned()
        };
        self.write(&without_controls(summary + "\n"));
        print::note_outcome(self.out.flush());
    }
}

const JSON_START: &str = r#"{"events": ["#;

fn describe(stamp: Stamp) -> String {
    format!("{} (zxid {:#x})", time::format(stamp.time), stamp.zxid)
}
