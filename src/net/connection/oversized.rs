//! Log messages about requests and replies above `jute.maxbuffer`.

use log::Level;

use super::Connection;
use crate::base::log_limiter::LogLimiter;
use crate::base::text::abbreviate;
use crate::net::round::Round;
use crate::net::sampler::first_path;
use crate::wire::{Reader, code, op};

const SHOWN_PATH_BYTES: usize = 256;
/// For each I/O thread. A client that rejects a reply usually reconnects and asks again.
const REPLY_WARNINGS: LogLimiter = LogLimiter::per_minute().with_burst(5);

/// The operation, and its path if that is within `body`, which may be incomplete.
fn describe(op: i32, body: &[u8]) -> Option<String> {
    let name = op::name(op)?;
    let Some((first, path)) = first_path(op, body) else { return Some(name.into()) };
    let path = abbreviate(&String::from_utf8_lossy(path), SHOWN_PATH_BYTES);
    Some(match first == op {
        true => format!("{name} {path:?}"),
        false => format!("{name} starting with {} {path:?}", op::name(first)?),
    })
}

impl Connection {
    /// `start` is what has arrived of the message. The connection does not wait for more.
    pub(super) fn reject_length(&mut self, len: i32, start: &[u8], round: &mut Round<'_>) {
        let (max, mut request) = (round.options.max_request, None);
        // A peer without a session may not be a ZooKeeper client.
        if self.is_known() {
            round.tally.refused.push(("jute.maxbuffer", self.peer.ip()));
            let mut r = Reader::new(start);
            request = r.i32().and_then(|_xid| r.i32()).ok().and_then(|op| describe(op, r.rest()));
        }
        let request = request.map(|text| format!(". The request is {text}")).unwrap_or_default();
        self.close(
            Level::Warn,
            format_args!(
                "Len error. A message with advertised length of {len} is either a malformed \
                 message or too large to process (length is greater than jute.maxbuffer={max})\
                 {request}"
            ),
        );
    }

    /// Keeps the description of a read, since its body is gone when the reply arrives.
    pub(super) fn remember_large_read(&mut self, xid: i32, op: i32, body: &[u8]) {
        self.reserved.get_or_insert_default().large_read =
            describe(op, body).map(|text| (xid, text.into()));
    }

    #[cold]
    pub(super) fn warn_of_large_reply(&self, xid: i32, op: i32, len: usize, round: &mut Round<'_>) {
        // The length for a setWatches includes the missed events, which are separate messages.
        if matches!(op, code::SET_WATCHES | code::SET_WATCHES2)
            || !round.tally.reply_warnings.get_or_insert(REPLY_WARNINGS).allows(round.now)
        {
            return;
        }
        let request = match self.reserved.as_ref().and_then(|r| r.large_read.as_ref()) {
            Some((of, text)) if *of == xid => &**text,
            _ => op::name(op).unwrap_or("a request"),
        };
        log::warn!(
            "Reply exceeds jute.maxbuffer={}: {len} bytes for {request} from {} (session 0x{:x}). \
             A client with the same limit will disconnect. Request less, or raise its limit",
            round.options.max_request,
            self.peer,
            self.session.id
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::proto::MultiHeader;
    use crate::wire::{Put, Record};

    #[test]
    fn a_description_is_short_escaped_and_has_no_credentials() {
        let body = |mut start: Vec<u8>, path: &str| {
            start.put_str(path);
            start
        };
        let plain = body(Vec::new(), "/a\nb");
        assert_eq!(describe(code::SET_DATA, &plain).unwrap(), r#"setData "/a\nb""#);
        assert_eq!(describe(code::SET_DATA, &plain[..6]).unwrap(), "setData");
        assert_eq!(describe(code::SASL, &plain).unwrap(), "sasl");
        assert_eq!(describe(999, &plain), None);
        let multi = body(MultiHeader { op: code::CREATE, done: false, err: -1 }.to_bytes(), "/m");
        assert_eq!(describe(code::MULTI, &multi).unwrap(), r#"multi starting with create "/m""#);
        assert!(describe(code::CREATE, &body(Vec::new(), &"/é".repeat(999))).unwrap().len() < 300);
    }
}
