//! `ironkeeper txnlog`, which `zkTxnLogToolkit.sh` runs: prints a transaction log, or writes a copy
//! that has valid checksums or is truncated after a transaction. The log itself is never modified.
//! Java: `TxnLogToolkit`, `LogChopper`.

use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::base::sys;
use crate::cli::err;
use crate::cli::program::{Arguments, Grammar, Opt, Subcommand, UsageError};
use crate::storage::log_reader::{Frame, FrameError, Frames, HEADER};
use crate::tools::host::owner;
use crate::wire::{Acl, Txn, TxnRecord, counter_of, epoch_of, parse_zxid};

pub(crate) const SUBCOMMAND: Subcommand = Subcommand {
    name: "txnlog",
    summary: "print, repair or truncate a transaction log",
    forms: &["[OPTIONS] FILE...", "-r [-v] [-y] FILE", "-c -z ZXID FILE"],
    examples: &["ironkeeper txnlog version-2/log.1a2c"],
    description: "\
Prints the transactions in each transaction log, or writes a repaired or
truncated copy next to it. FILE itself is never modified.",
    options: &[
        Opt::flag("d", "dump", "print all transactions (the default)"),
        Opt::flag("r", "recover", "write FILE.fixed, with recalculated checksums"),
        Opt::flag("v", "verbose", "with -r: print all transactions, not only corrupt ones"),
        Opt::flag("y", "yes", "with -r: fix all checksums without prompting"),
        Opt::flag("c", "chop", "write FILE.choppedZXID, which ends with that transaction"),
        Opt::value("z", "zxid", "ZXID", "with -c: the last zxid to keep, as 31 or 0x1f"),
    ],
    grammar: Grammar::Toolkit { optional_dashes: false },
    starts_server: false,
    wraps_command: false,
    reject: |command, error| {
        command.report(error);
        ExitCode::FAILURE
    },
    exit_codes: "0 on success, 1 on failure or for invalid arguments",
    run: execute,
};

/// The longest transaction that Java reads by default: `jute.maxbuffer` plus its extra size.
const JAVA_MAX_TXN: u64 = 2 * 0xf_ffff;

#[derive(Debug)]
struct Options {
    recover: bool,
    verbose: bool,
    yes: bool,
    /// The last zxid to keep, with `--chop`.
    zxid: Option<i64>,
}

fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let zxid = arguments.value("zxid").map(|text| {
        number(&text).ok_or_else(|| UsageError::invalid("--zxid", &text, "expected an integer"))
    });
    let options = Options {
        recover: arguments.has("recover"),
        verbose: arguments.has("verbose"),
        yes: arguments.has("yes"),
        zxid: zxid.transpose()?,
    };
    if arguments.has("chop") != options.zxid.is_some() {
        return Err(UsageError::Other("-c and -z must be used together".into()));
    }
    if arguments.operands.is_empty() {
        return Err(UsageError::Missing("FILE"));
    }
    if options.zxid.is_some() {
        // Only one log can hold the zxid of a truncation.
        arguments.exactly(["FILE"])?;
    }
    let mut code = ExitCode::SUCCESS;
    for file in &arguments.operands {
        if let Err(error) = process(&options, Path::new(file)) {
            err!("Failed to process transaction log {file}: {error}");
            code = ExitCode::FAILURE;
        }
    }
    Ok(code)
}

/// Parses `0x1f`, `1f` or `31`.
fn number(text: &str) -> Option<i64> {
    let prefixed = parse_zxid(&text.to_lowercase());
    prefixed.or(text.parse().ok()).or(parse_zxid(&format!("0x{text}")))
}

fn process(options: &Options, path: &Path) -> io::Result<()> {
    let mut file = BufReader::new(File::open(path)?);
    let mut header = [0; HEADER.len()];
    file.read_exact(&mut header)?;
    if !header.starts_with(&HEADER[..4]) {
        return Err(io::Error::other("invalid magic number: not a transaction log"));
    }
    let mut out = crate::tools::console::stdout::stdout();
    let version = u32::from_be_bytes([header[4], header[5], header[6], header[7]]);
    let database = header[8..].iter().fold(0, |id, byte| id << 8 | u64::from(*byte)) as i64;
    writeln!(
        out,
        "ZooKeeper Transactional Log File with dbid {database} txnlog format version {version}"
    )?;
    let mut log = Frames::new(path, file);
    let done = match options.zxid {
        Some(zxid) => chop(&mut log, &header, path, zxid, &mut out),
        None if options.recover => recover(&mut log, &header, path, options, &mut out),
        None => dump(&mut log, &mut out),
    };
    match done.and_then(|()| out.flush()) {
        // A closed pipe is not an error.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        done => done,
    }
}

/// An error if a record lacks its end marker. As in Java, such a record is printed first.
type Complete = Result<(), FrameError>;

/// As in Java, a file that ends inside a transaction is not an error.
fn next_record(log: &mut Frames) -> Result<Option<(Frame, Complete)>, FrameError> {
    match log.read() {
        Ok(frame) => Ok(frame.map(|frame| (frame, Ok(())))),
        Err(FrameError::Unterminated { offset, frame }) => {
            Ok(Some((frame.clone(), Err(FrameError::Unterminated { offset, frame }))))
        }
        // A greater length is more likely corrupt, and valid records may follow it.
        Err(error @ FrameError::Truncated { len: ..=JAVA_MAX_TXN, .. }) => {
            err!("Ignoring an incomplete last record: {error}");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

fn dump(log: &mut Frames, out: &mut impl Write) -> io::Result<()> {
    let mut count = 0;
    while let Some((frame, complete)) = next_record(log)? {
        if !frame.has_valid_checksum() {
            write!(out, "CRC ERROR - {}", line(&frame.txn))?;
        }
        write!(out, "{}", line(&frame.txn))?;
        complete?;
        count += 1;
    }
    writeln!(out, "EOF reached after {count} txns.")
}

/// Writes a copy in which the checksums that the user confirms are recalculated.
fn recover(
    log: &mut Frames,
    header: &[u8],
    path: &Path,
    options: &Options,
    out: &mut impl Write,
) -> io::Result<()> {
    let target = with_suffix(path, ".fixed");
    let mut copy = BufWriter::new(create_copy(path, &target, File::options().create_new(true))?);
    copy.write_all(header)?;
    let mut count = 0;
    let mut fixed = 0;
    while let Some((mut frame, complete)) = next_record(log)? {
        if !frame.has_valid_checksum() {
            let what = if options.yes { "CRC FIXED" } else { "CRC ERROR" };
            write!(out, "{what} - {}", line(&frame.txn))?;
            if options.yes || confirm_fix(out)? {
                frame.fix_checksum();
                fixed += 1;
            }
        }
        if options.verbose {
            write!(out, "{}", line(&frame.txn))?;
        }
        complete?;
        frame.write(&mut copy)?;
        count += 1;
    }
    copy.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()?;
    writeln!(out, "EOF reached after {count} txns.")?;
    let target = target.display();
    writeln!(out, "Recovery file {target} has been written with {fixed} fixed CRC error(s)")
}

fn confirm_fix(out: &mut impl Write) -> io::Result<bool> {
    loop {
        write!(out, "Would you like to fix it (Yes/No/Abort) ? ")?;
        out.flush()?;
        let mut answer = String::new();
        if io::stdin().lock().read_line(&mut answer)? == 0 {
            return Err(io::Error::other("no answer on standard input. Use -y to skip prompts"));
        }
        match answer.trim().chars().next().map(|letter| letter.to_ascii_uppercase()) {
            Some('Y') => return Ok(true),
            Some('N') => return Ok(false),
            Some('A') => return Err(io::Error::other("Recovery aborted.")),
            _ => {}
        }
    }
}

/// Writes a copy that ends with the transaction `last`.
fn chop(
    log: &mut Frames,
    header: &[u8],
    path: &Path,
    last: i64,
    out: &mut impl Write,
) -> io::Result<()> {
    let target = with_suffix(path, &format!(".chopped{last}"));
    let mut copy = Vec::from(header);
    let mut count = 0;
    let mut before = None;
    while let Some((frame, complete)) = next_record(log)? {
        complete?;
        let zxid = TxnRecord::from_bytes(&frame.txn).map_err(io::Error::other)?.header.zxid;
        if !frame.has_valid_checksum() {
            return Err(io::Error::other(format!("checksum mismatch at zxid {zxid:#x}")));
        }
        if let Some(before) = before.filter(|before| zxid != before + 1) {
            let is_same = epoch_of(zxid) == epoch_of(before);
            if is_same || counter_of(zxid) != 1 {
                let kind = if is_same { "intra" } else { "inter" };
                writeln!(out, "There is {kind}-epoch gap between {before:x} and {zxid:x}")?;
            }
        }
        if zxid > last {
            break;
        }
        before = Some(zxid);
        frame.write(&mut copy)?;
        count += 1;
    }
    if before != Some(last) {
        return Err(io::Error::other(format!("zxid {last:#x} not found")));
    }
    let mut file = create_copy(path, &target, File::options().create(true).truncate(true))?;
    file.write_all(&copy)?;
    file.sync_all()?;
    writeln!(out, "Chopping at {last:x} new log has {count} records")
}

/// Creates a file that is no more readable than the log.
fn create_copy(log: &Path, target: &Path, options: &mut OpenOptions) -> io::Result<File> {
    let mode = log.metadata()?.mode() & 0o666 | 0o600;
    owner::with_file(target, |path| options.write(true).mode(mode).open(path))
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Formats a transaction as Java's tool does.
fn line(bytes: &[u8]) -> String {
    let record = match TxnRecord::from_bytes(bytes) {
        Ok(record) => record,
        Err(error) => return format!("Unreadable transaction: {error}\n"),
    };
    let header = &record.header;
    format!(
        "{} session {:#x} cxid {:#x} zxid {:#x} {} {}\n",
        timestamp(header.time),
        header.client_id,
        header.cxid,
        header.zxid,
        name(&record.txn),
        body(&record.txn)
    )
}

/// `11/23/26, 1:08:40 AM UTC`
fn timestamp(ms: i64) -> String {
    let Some(time) = sys::local_time(ms.div_euclid(1000)) else { return format!("{ms} ms") };
    let half = if time.hour < 12 { "AM" } else { "PM" };
    let hour = (time.hour + 11) % 12 + 1;
    format!(
        "{}/{}/{:02}, {hour}:{:02}:{:02} {half} {}",
        time.month + 1,
        time.day,
        time.year % 100,
        time.minute,
        time.second,
        time.zone
    )
}

fn name(txn: &Txn) -> &'static str {
    match txn {
        Txn::CreateSession(_) => "createSession",
        Txn::CloseSession(_) => "closeSession",
        Txn::Create(_) => "create",
        Txn::Create2(_) => "create2",
        Txn::CreateContainer(_) => "createContainer",
        Txn::CreateTtl(_) => "createTTL",
        Txn::Delete(_) => "delete",
        Txn::DeleteContainer(_) => "deleteContainer",
        Txn::SetData(_) => "setData",
        Txn::Reconfig(_) => "reconfig",
        Txn::SetAcl(_) => "setACL",
        Txn::Check(..) => "check",
        Txn::Error(_) => "error",
        Txn::Multi(_) => "multi",
    }
}

fn body(txn: &Txn) -> String {
    let text = |data: &Option<_>| -> String {
        data.as_deref().map_or(String::new(), |data: &[u8]| String::from_utf8_lossy(data).into())
    };
    match txn {
        Txn::CreateSession(txn) => txn.timeout.to_string(),
        Txn::CloseSession(txn) => {
            let paths = txn.iter().flat_map(|txn| txn.paths.iter().flatten());
            let paths: Vec<_> = paths.map(|path| format!("'{path}")).collect();
            format!("v{{{}}}", paths.join(","))
        }
        Txn::Create(txn) | Txn::Create2(txn) => format!(
            "{},{},{},{},{}",
            txn.path,
            text(&txn.data),
            acl_list(&txn.acl.list()),
            txn.ephemeral,
            txn.parent_cversion
        ),
        Txn::CreateContainer(txn) => {
            format!(
                "{},{},{},{}",
                txn.path,
                text(&txn.data),
                acl_list(&txn.acl.list()),
                txn.parent_cversion
            )
        }
        Txn::CreateTtl(txn) => format!(
            "{},{},{},{},{}",
            txn.path,
            text(&txn.data),
            acl_list(&txn.acl.list()),
            txn.parent_cversion,
            txn.ttl
        ),
        Txn::Delete(path) | Txn::DeleteContainer(path) => format!("'{path}"),
        Txn::SetData(txn) | Txn::Reconfig(txn) => {
            format!("{},{},{}", txn.path, text(&txn.data), txn.version)
        }
        Txn::SetAcl(txn) => {
            let entries =
                txn.acl.list().into_iter().map(|entry| format!("s{{{}}}", acl_entry(&entry)));
            let entries = entries.collect::<Vec<_>>().join(",");
            format!("'{},v{{{entries}}},{}", txn.path, txn.version)
        }
        Txn::Check(path, version) => format!("'{path},{version}"),
        Txn::Error(code) => code.to_string(),
        Txn::Multi(txns) => {
            let parts = txns.iter().map(|txn| format!("{}:{}", name(txn), body(txn)));
            parts.collect::<Vec<_>>().join(";")
        }
    }
}

fn acl_entry(Acl { perms, id }: &Acl) -> String {
    format!("{perms},s{{'{},'{}}}", id.scheme, id.id)
}

fn acl_list(acl: &[Acl]) -> String {
    let mut text = String::from("[");
    for (n, entry) in acl.iter().enumerate() {
        let comma = if n == 0 { "" } else { ", " };
        // Java ends each entry with a newline.
        let _ = writeln!(text, "{comma}{}", acl_entry(entry));
    }
    text + "]"
}
