//! Formats connections and their watches for `cons`, `stat`, `dump`, `wchs`, `wchc` and `wchp`.
//! Java: `ServerCnxn.dumpConnectionInfo`, `ExpiryQueue.dump`, `WatchManager.dumpWatches`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::admin::java_text::{address, date};
use crate::admin::rows::{PathSession, SessionPath};
use crate::base::listing::Listing;
use crate::net::ConnInfo;
use crate::tree::WatchSummary;

/// One line per connection. `brief` omits the session details.
pub fn lines(connections: Vec<ConnInfo>, brief: bool) -> Listing {
    Listing::of(connections, move |_, c, out| {
        let (peer, ops) = (address(c.peer), c.interest_ops);
        let counts = format!("queued={},recved={},sent={}", c.queued, c.received, c.sent);
        let session = if brief || c.session == 0 { String::new() } else { session_part(c) };
        writeln!(out, " {peer}[{ops:x}]({counts}{session})")
    })
}

fn session_part(c: &ConnInfo) -> String {
    // A ping has no cxid.
    let cxid = match c.last_cxid {
        0.. => format!(",lcxid=0x{:x}", c.last_cxid),
        _ => String::new(),
    };
    format!(
        ",sid=0x{:x},lop={},est={},to={}{cxid},lzxid=0x{:x},lresp={},llat={},minlat={},avglat={},\
         maxlat={}",
        c.session,
        c.last_op,
        c.established,
        c.timeout_ms,
        c.last_zxid,
        c.last_response,
        c.last_latency,
        c.min_latency,
        c.avg_latency,
        c.max_latency
    )
}

/// Connections grouped by expiry time.
pub fn expiries(connections: &[ConnInfo]) -> String {
    let mut sets = BTreeMap::<i64, Vec<&ConnInfo>>::new();
    for c in connections {
        sets.entry(c.expires).or_default().push(c);
    }
    let mut out = format!("Connections Sets ({})/({}):\n", sets.len(), connections.len());
    for (expires, set) in sets {
        out += &format!("{} expire at {}:\n", set.len(), date(expires));
        for c in set {
            out += &format!("\tip: {} sessionId: 0x{:x}\n", address(c.peer), c.session);
        }
    }
    out
}

pub fn watch_summary(summary: WatchSummary) -> String {
    let WatchSummary { connections, paths, watches } = summary;
    format!("{connections} connections watching {paths} paths\nTotal watches:{watches}\n")
}

pub fn watches_by_session(watches: Vec<SessionPath>) -> Listing {
    let lines = Listing::of(watches, |previous, (session, path), out| {
        if previous.is_none_or(|(other, _)| other != session) {
            writeln!(out, "0x{session:x}")?;
        }
        writeln!(out, "\t{path}")
    });
    lines.then("\n")
}

pub fn watches_by_path(watches: Vec<PathSession>) -> Listing {
    let lines = Listing::of(watches, |previous, (path, session), out| {
        if previous.is_none_or(|(other, _)| other != path) {
            writeln!(out, "{path}")?;
        }
        writeln!(out, "\t0x{session:x}")
    });
    lines.then("\n")
}
