//! The export format: a header, a line for each znode and an end mark, each a JSON object.
//!
//! Paths are relative to the exported znode, in the order of a walk. Equal subtrees give equal
//! exports, except for the end mark.
//!
//! The end mark has the sequence counters that creating the children does not reach. They are known
//! only once the children have been read, and release 0.6.0 ignores a new key only there.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufRead, Read, Seek};

use crate::admin::Json;
use crate::auth::base64;
use crate::base::text_file;
use crate::cli::format::{acl_entry, parse_acl_entry};
use crate::tools::console::output::json_line;
use crate::tools::operations::subtree::paths;
use crate::wire::{Acl, path};

const NAME: &str = "ironkeeper-export";
const VERSION: i64 = 1;
const END: &str = r#"{"end":true}"#;
/// A raised `jute.maxbuffer`, or the counters of a large tree, can make a line very long.
const MAX_LINE_BYTES: usize = 1 << 30;
/// A longer line is examined before it is held in memory, in case the input is no export.
const CHUNK_BYTES: usize = 1 << 20;

pub(super) fn header() -> String {
    json_line(&Json::object([("format", NAME.into()), ("version", VERSION.into())]))
}

/// The next sequence number of some znodes, by their paths in the export.
pub(super) type Counters = BTreeMap<String, u32>;

pub(super) fn end(counters: Counters) -> String {
    if counters.is_empty() {
        return END.into();
    }
    let counters = counters.into_iter().map(|(path, counter)| (path, i64::from(counter).into()));
    json_line(&Json::object([("end", true.into()), ("counters", Json::object(counters))]))
}

fn parse_counters(end: &Json) -> Option<Counters> {
    let parse = |(path, counter): &(String, Json)| {
        path::validate(path).ok()?;
        let counter = i32::try_from(counter.as_i64()?).ok()?;
        Some((path.clone(), u32::try_from(counter).ok()?))
    };
    match end.get("counters") {
        None => Some(Counters::new()),
        Some(Json::Object(counters)) => counters.iter().map(parse).collect(),
        Some(_) => None,
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub path: String,
    pub data: Option<Box<[u8]>>,
    /// `None` in an export without ACLs.
    pub acl: Option<Vec<Acl>>,
}

impl Record {
    pub fn line(&self) -> String {
        let is_binary = |c: char| c.is_control() && !"\t\n\r".contains(c);
        let data = match self.data.as_deref().map(|bytes| (bytes, str::from_utf8(bytes))) {
            None => ("data", Json::Null),
            Some((_, Ok(text))) if !text.contains(is_binary) => ("data", text.into()),
            Some((bytes, _)) => {
                let mut encoded = String::new();
                base64::encode_into(bytes, &mut encoded);
                ("data_base64", encoded.into())
            }
        };
        let acl = self.acl.as_ref().map(|acl| ("acl", Json::list(acl.iter().map(acl_entry))));
        json_line(&Json::object([("path", self.path.as_str().into()), data].into_iter().chain(acl)))
    }

    fn parse(json: &Json) -> Result<Self, Fault> {
        let mut path = None;
        let mut data = None;
        let mut acl = None;
        for (key, value) in json.fields() {
            let invalid = || Fault::Value(key.clone());
            let text = || value.as_str().ok_or_else(invalid);
            let is_repeated = match key.as_str() {
                "path" => path.replace(text()?).is_some(),
                "data" if *value == Json::Null => data.replace(None).is_some(),
                "data" => data.replace(Some(text()?.as_bytes().into())).is_some(),
                "data_base64" => {
                    let bytes = base64::decode(text()?).ok_or_else(invalid)?;
                    data.replace(Some(bytes.into())).is_some()
                }
                "acl" => acl.replace(parse_acl(value).ok_or_else(invalid)?).is_some(),
                _ => true,
            };
            if is_repeated {
                return Err(Fault::Key(key.clone()));
            }
        }
        let (path, data) = path.zip(data).ok_or(Fault::Incomplete)?;
        path::validate(path).map_err(|_| Fault::Value("path".into()))?;
        Ok(Self { path: path.into(), data, acl })
    }
}

fn parse_acl(list: &Json) -> Option<Vec<Acl>> {
    let entries = list.items().iter().map(|entry| parse_acl_entry(entry.as_str()?));
    entries.collect::<Option<Vec<_>>>().filter(|acl| !acl.is_empty())
}

/// Why the input is no complete export.
#[derive(Debug)]
pub(super) struct InvalidExport {
    line: usize,
    fault: Fault,
}

#[derive(Debug)]
enum Fault {
    Io(io::Error),
    Syntax(String),
    Utf16,
    CarriageReturns,
    Header,
    NewerVersion,
    InvalidVersion,
    Truncated,
    TooLong,
    NoMemory(usize),
    AfterEnd,
    Key(String),
    Value(String),
    Incomplete,
    NoParent(String),
    Order(String),
}

impl fmt::Display for InvalidExport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Invalid export, line {}: ", self.line)?;
        match &self.fault {
            Fault::Io(error) => write!(f, "cannot read it: {error}"),
            Fault::Syntax(error) => f.write_str(error),
            Fault::Utf16 => f.write_str("it is UTF-16. Convert it with 'iconv -f UTF-16 -t UTF-8'"),
            Fault::CarriageReturns => {
                f.write_str(r#"its lines end with CR alone. Convert it with "tr '\r' '\n'""#)
            }
            Fault::Header => f.write_str("expected the header that 'ironkeeper export' writes"),
            Fault::NewerVersion => {
                f.write_str("this version of the format needs a newer IronKeeper")
            }
            Fault::InvalidVersion => {
                write!(f, "\"version\" must be the number {VERSION}, without quotes")
            }
            Fault::Truncated => write!(f, "it is truncated before its last line, {END}"),
            Fault::TooLong => {
                write!(f, "it exceeds {} MiB, which no znode may", MAX_LINE_BYTES >> 20)
            }
            Fault::NoMemory(bytes) => write!(f, "not enough memory for its {bytes} bytes"),
            Fault::AfterEnd => write!(f, "text follows {END}"),
            Fault::Key(key) => write!(f, "unknown or repeated key {key:?}"),
            Fault::Value(key) => write!(f, "invalid value for {key:?}"),
            Fault::Incomplete => f.write_str("expected \"path\", and \"data\" or \"data_base64\""),
            Fault::NoParent(path) => write!(f, "{path:?} is not preceded by its parent"),
            Fault::Order(path) => write!(f, "{path:?} is repeated, or not sorted by name"),
        }
    }
}

impl std::error::Error for InvalidExport {}

/// Reads and validates an export.
pub(super) struct Reader<R> {
    input: R,
    line: usize,
    /// The path of the last record.
    last: Option<String>,
    /// Empty until the end mark has been read.
    pub counters: Counters,
}

impl<R: BufRead + Seek> Reader<R> {
    pub fn new(input: R) -> Result<Self, InvalidExport> {
        let mut reader = Self { input, line: 0, last: None, counters: Counters::new() };
        reader.read_header().map_err(|fault| reader.error(fault))?;
        Ok(reader)
    }

    /// `None` at the end mark, after which this must not be called.
    pub fn next(&mut self) -> Result<Option<Record>, InvalidExport> {
        self.read_record().map_err(|fault| self.error(fault))
    }

    fn error(&self, fault: Fault) -> InvalidExport {
        InvalidExport { line: self.line, fault }
    }

    fn read_header(&mut self) -> Result<(), Fault> {
        match self.read_line() {
            Ok(None) => Err(Fault::Truncated),
            Ok(Some(header)) if header.at("format").as_str() == Some(NAME) => {
                match header.at("version").as_i64() {
                    Some(VERSION) => Ok(()),
                    Some(version) if version > VERSION => Err(Fault::NewerVersion),
                    _ => Err(Fault::InvalidVersion),
                }
            }
            Ok(_) | Err(Fault::Syntax(_)) => Err(Fault::Header),
            Err(fault) => Err(fault),
        }
    }

    fn read_record(&mut self) -> Result<Option<Record>, Fault> {
        let json = self.read_line()?.ok_or(Fault::Truncated)?;
        if json.at("end").is_true() && self.last.is_some() {
            self.counters = parse_counters(&json).ok_or(Fault::Value("counters".into()))?;
            return self.read_line()?.map_or(Ok(None), |_| Err(Fault::AfterEnd));
        }
        let record = Record::parse(&json)?;
        let path = record.path.clone();
        let has_parent = match (&self.last, paths::parent(&path)) {
            (Some(last), _) if last.split('/').ge(path.split('/')) => {
                return Err(Fault::Order(path));
            }
            (Some(last), Some(parent)) => paths::is_within(last, parent),
            (_, parent) => parent.is_none(),
        };
        if !has_parent {
            return Err(Fault::NoParent(path));
        }
        self.last = Some(path);
        Ok(Some(record))
    }

    /// Skips empty lines. `None` at the end of the input.
    fn read_line(&mut self) -> Result<Option<Json>, Fault> {
        let mut bytes = Vec::new();
        while bytes.trim_ascii().is_empty() {
            self.line += 1;
            let is_long = self.read_up_to(CHUNK_BYTES, &mut bytes)?;
            if self.line == 1 {
                check_text_format(&bytes)?;
            }
            if is_long {
                let len = self.measure_line(&mut bytes)?;
                bytes.try_reserve_exact(len).map_err(|_| Fault::NoMemory(len))?;
                self.read_up_to(len, &mut bytes)?;
            }
            if bytes.is_empty() {
                return Ok(None);
            }
        }
        let text = text_file::utf8(&bytes).map_err(|_| "it is not UTF-8".to_owned());
        match text.and_then(|text| Json::parse(&text).map_err(|error| error.to_string())) {
            Ok(json) => Ok(Some(json)),
            Err(error) if bytes.ends_with(b"\n") => Err(Fault::Syntax(error)),
            Err(_) => Err(Fault::Truncated),
        }
    }

    /// Replaces `bytes` with the next part of a line. Returns whether the line may go on.
    fn read_up_to(&mut self, limit: usize, bytes: &mut Vec<u8>) -> Result<bool, Fault> {
        bytes.clear();
        self.input.by_ref().take(limit as u64).read_until(b'\n', bytes).map_err(Fault::Io)?;
        Ok(bytes.len() == limit && !bytes.ends_with(b"\n"))
    }

    /// Returns the length of the line that begins with `chunk`, and goes back to its start. Fails
    /// if it can be neither a znode nor the end mark.
    fn measure_line(&mut self, chunk: &mut Vec<u8>) -> Result<usize, Fault> {
        if self.line == 1 {
            return Err(Fault::Header);
        }
        let mut len = 0;
        let mut last = None;
        loop {
            len += chunk.len();
            last = chunk.trim_ascii_end().last().copied().or(last);
            if len > MAX_LINE_BYTES {
                return Err(Fault::TooLong);
            }
            if chunk.is_empty() || chunk.ends_with(b"\n") {
                break;
            }
            self.read_up_to(CHUNK_BYTES, chunk)?;
        }
        match last {
            None | Some(b'}') => self.input.seek_relative(-(len as i64)).map_err(Fault::Io)?,
            _ if chunk.is_empty() => return Err(Fault::Truncated),
            _ => return Err(Fault::Syntax("expected '}' at its end".into())),
        }
        Ok(len)
    }
}

/// Names what a shell or an editor has done to an export, given the start of its first line.
fn check_text_format(start: &[u8]) -> Result<(), Fault> {
    if text_file::is_utf16(start) {
        Err(Fault::Utf16)
    } else if start.windows(3).any(|it| it == b"}\r{") {
        Err(Fault::CarriageReturns)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::format;

    fn read(text: &[u8]) -> Result<Vec<Record>, InvalidExport> {
        let mut reader = Reader::new(io::Cursor::new(text))?;
        std::iter::from_fn(|| reader.next().transpose()).collect()
    }

    fn record(path: &str, data: Option<&[u8]>) -> Record {
        Record { path: path.into(), data: data.map(Box::from), acl: None }
    }

    #[test]
    fn an_export_is_read_back_exactly_and_only_if_it_is_complete() {
        let acl = format::parse_acl_entry("x509:CN=a,O=b:ra").map(|entry| vec![entry]);
        let records = [
            Record { acl, ..record("/", None) },
            record("/a", Some(b"")),
            record("/a/b", Some("\"张\u{202e}\\\r\n😀".as_bytes())),
            record("/a-b", Some(b"\xff\0")),
            record("/b", Some(b"\x1b[2J")),
        ];
        let lines = records.iter().map(Record::line);
        let text =
            Vec::from_iter([header()].into_iter().chain(lines).chain([END.into()])).join("\n");
        assert!(text.contains(r#"{"path":"/a/b","data":"\"张\u202e\\\r\n😀"}"#), "{text}");
        assert_eq!(read(text.as_bytes()).unwrap(), records);
        assert_eq!(read(text.replace('\n', "\r\n\n").as_bytes()).unwrap(), records);
        for len in 0..text.len() {
            let error = read(&text.as_bytes()[..len]).unwrap_err();
            assert!(matches!(error.fault, Fault::Truncated), "{len}: {error}");
        }
    }

    #[test]
    fn a_long_line_is_read_if_it_can_be_a_znode_or_the_end_mark() {
        let empty = record("/", Some(b"")).line().len();
        for len in [CHUNK_BYTES - 1, CHUNK_BYTES, 2 * CHUNK_BYTES + 1] {
            let large = record("/", Some(&vec![b'a'; len - empty]));
            let end = end(Counters::from([(format!("/{}", "a".repeat(len)), 7)]));
            let text = [header(), large.line(), end].join("\n");
            assert_eq!(read(text.as_bytes()).unwrap(), [large]);
            let error = read(&text.as_bytes()[..text.len() - 3]).unwrap_err();
            assert!(matches!(error.fault, Fault::Truncated), "{error}");
        }
    }

    #[test]
    fn another_encoding_or_line_end_is_named() {
        for len in [0, CHUNK_BYTES] {
            let top = record("/", Some(&vec![b'a'; len]));
            let text = format!("\u{feff}{}\n{}\n{END}\n", header(), top.line());
            assert_eq!(read(text.as_bytes()).unwrap(), [top]);
            let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
            assert!(matches!(read(&utf16).unwrap_err().fault, Fault::Utf16));
            let error = read(text.replace('\n', "\r").as_bytes()).unwrap_err();
            assert!(matches!(error.fault, Fault::CarriageReturns), "{error}");
        }
    }

    #[test]
    fn an_error_names_the_line_and_the_mistake() {
        for (line, expected) in [
            (r#"{"path":"/b","data":""}"#, "line 4: \"/b\" is repeated"),
            (r#"{"path":"/a","data":""}"#, "not sorted"),
            (r#"{"path":"/c/d","data":""}"#, "its parent"),
            (r#"{"path":"/b/../c","data":""}"#, "value for \"path\""),
            (r#"{"path":"/c","date":""}"#, "key \"date\""),
            (r#"{"path":"/c","data":"","data_base64":""}"#, "key \"data_base64\""),
            (r#"{"path":"/c","data":1}"#, "value for \"data\""),
            (r#"{"path":"/c"}"#, "expected \"path\", and"),
            (r#"{"path":"/c","data":"","acl":[]}"#, "value for \"acl\""),
            (r#"{"path":"/c","data":"","acl":["world:anyone:x"]}"#, "value for \"acl\""),
            ("<<<<<<< HEAD", "line 4: expected a value"),
            (END, "line 5: text follows"),
            (r#"{"end":true,"counters":{"/b":-1}}"#, "value for \"counters\""),
            (r#"{"end":true,"counters":{"b":1}}"#, "value for \"counters\""),
            (r#"{"end":true,"counters":[1]}"#, "value for \"counters\""),
        ] {
            let [top, child] = ["/", "/b"].map(|path| record(path, None).line());
            let text = [&header(), &top, &child, line, END].join("\n");
            let error = read(text.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
