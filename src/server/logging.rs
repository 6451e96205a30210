//! The log of the process: its format, its level, and where it goes. One line an event:
//!
//! `2026-11-23 00:41:03,123 [myid:1] - INFO  [main:load@17] - text`
//!
//! That is the shape of Java's logback.xml, for the tools that read it, and so is where it goes:
//! standard output, or a file that is rolled; in local time. Nobody waits for either ([`lines`]).
//! What an audit tells has a file of its own, in the form of Java's RFAAUDIT.
//! Messages at INFO and above are limited in rate ([`limiter`]) and in length.
//! Knows the environment (RUST_LOG, ZOO_LOG4J_PROP) and nothing of what is logged.

mod limiter;
mod lines;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{env, thread};

use env_logger::{Builder, Target};
use log::{LevelFilter, Log, Metadata, Record};

use crate::base::log_limiter::KeyedLogLimiter;
use crate::base::sys;
use crate::config::Config;
use crate::pipeline::audit;
use limiter::CallSite;
use lines::Lines;

/// Lines that are to be written, of so many bytes at most.
static LINES: Lines = Lines::new(1 << 20);
static AUDIT: Lines = Lines::new(1 << 20);
/// The audit's file, in the directory of the log.
const AUDIT_FILE: &str = "zookeeper_audit.log";

/// Time from the first suppressed line to the report that counts it.
const REPORT_DELAY: Duration = Duration::from_secs(5);
/// Longer messages are truncated: a string from a client can be as large as `jute.maxbuffer`.
const MAX_MESSAGE_BYTES: usize = 4_096;

/// When a log file is full, in bytes, and how many full ones are kept.
#[derive(Debug, Clone, Copy)]
struct Limits {
    size: u64,
    kept: u32,
}

const LOG_LIMITS: Limits = Limits { size: 256 << 20, kept: 20 };
const AUDIT_LIMITS: Limits = Limits { size: 10 << 20, kept: 10 };

/// The log, and the audit's lines, unless they go there, too.
struct Logger {
    log: env_logger::Logger,
    has_audit_file: bool,
}

/// What is logged and where.
#[derive(Debug, PartialEq, Eq)]
struct Choice {
    /// In env_logger's language: a level, or levels by module.
    filter: String,
    /// A file, if not standard output.
    file: Option<PathBuf>,
}

/// Starts logging, once a process. Without a configuration (it is wrong, and that is what is
/// to be logged) lines go to standard output.
///
/// RUST_LOG has the first word on levels, then `-Dzookeeper.root.logger`, then ZOO_LOG4J_PROP;
/// the last two are a level and where to: `INFO,CONSOLE` or `INFO,ROLLINGFILE`, which is the
/// file ZOO_LOG_FILE in ZOO_LOG_DIR (the scripts hand these over as properties). The console of a
/// server in the background is the file ZOO_DAEMON_OUT, which makes room like the other.
pub fn init(config: Option<&Config>) {
    let variable = |name: &str| env::var(name).ok();
    let choice = choose(variable("RUST_LOG"), variable("ZOO_LOG4J_PROP"), config);
    let file = choice.file.or_else(|| variable("ZOO_DAEMON_OUT").map(PathBuf::from));
    let my_id =
        config.and_then(|config| config.server_id).map_or(String::new(), |id| id.to_string());
    let mut builder = Builder::new();
    builder.parse_filters(&choice.filter);
    builder.target(Target::Pipe(Box::new(&LINES)));
    builder.format(move |out, record| line(out, SystemTime::now(), &my_id, record));
    let log = builder.build();
    let audit_file = config.and_then(audit_file);
    let has_audit_file = audit_file.is_some();
    let least = if has_audit_file { LevelFilter::Info } else { LevelFilter::Off };
    log::set_max_level(log.filter().max(least));
    // A second call would be a slip of ours that costs nothing: the first logger stays.
    if log::set_boxed_logger(Box::new(Logger { log, has_audit_file })).is_ok() {
        write_lines("logging", &LINES, file, LOG_LIMITS);
        if has_audit_file {
            write_lines("audit", &AUDIT, audit_file, AUDIT_LIMITS);
        }
    }
}

/// Starts the thread that writes the lines.
fn write_lines(name: &str, lines: &'static Lines, file: Option<PathBuf>, limits: Limits) {
    let what = name.to_owned();
    let admit = move |lost| {
        log::error!(
            "Log messages dropped: {lost} lines ({what} thread). The output failed or was too slow"
        );
    };
    let write = move || lines.write_to(open(file, limits), admit);
    // Without a thread the server does not start, and says so on standard error.
    let _ = thread::Builder::new().name(name.into()).spawn(write);
}

/// Waits until all that was logged is written, but no longer than that.
pub fn flush(patience: Duration) {
    log::logger().flush();
    AUDIT.flush(patience);
    LINES.flush(patience);
}

impl Log for Logger {
    fn enabled(&self, metadata: &Metadata) -> bool {
        self.is_audit(metadata) || self.log.enabled(metadata)
    }

    fn log(&self, record: &Record) {
        if !self.is_audit(record.metadata()) {
            if self.log.matches(record) && is_within_rate(record) {
                self.log.log(record);
            }
            return;
        }
        let (time, level) = (timestamp(SystemTime::now()), record.level());
        let line = format!("{time} {level} o.a.z.a.Slf4jAuditLogger: {}\n", record.args());
        // Writing to memory does not fail.
        let _ = (&AUDIT).write(line.as_bytes());
    }

    /// Reports suppressed lines, each count under the level and location of its call site.
    fn flush(&self) {
        let suppressed = lock_limiter().take_suppressed();
        for (site, count) in suppressed {
            self.log.log(
                &Record::builder()
                    .level(site.level)
                    .target(site.module)
                    .line(site.line)
                    .args(format_args!("Log rate limit: suppressed {count} similar messages"))
                    .build(),
            );
        }
    }
}

fn lock_limiter() -> MutexGuard<'static, KeyedLogLimiter<CallSite>> {
    static LIMITER: Mutex<KeyedLogLimiter<CallSite>> = Mutex::new(limiter::per_call_site());
    LIMITER.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether the record may be logged. If not, it is counted in the next report.
fn is_within_rate(record: &Record) -> bool {
    let allowed = !limiter::applies_to(record)
        || lock_limiter().allows(CallSite::of(record), sys::monotonic_ms());
    if !allowed {
        schedule_report();
    }
    allowed
}

/// Ensures that suppressed lines are reported even if nothing else is logged afterwards.
fn schedule_report() {
    static SCHEDULED: AtomicBool = AtomicBool::new(false);
    if SCHEDULED.swap(true, Ordering::SeqCst) {
        return;
    }
    let report = || {
        thread::sleep(REPORT_DELAY);
        SCHEDULED.store(false, Ordering::SeqCst);
        log::logger().flush();
    };
    if thread::Builder::new().name("log-limit".into()).spawn(report).is_err() {
        // The next suppressed line retries.
        SCHEDULED.store(false, Ordering::SeqCst);
    }
}

impl Logger {
    fn is_audit(&self, metadata: &Metadata) -> bool {
        self.has_audit_file && metadata.target() == audit::TARGET
    }
}

fn audit_file(config: &Config) -> Option<PathBuf> {
    let directory = config.log_dir.as_ref().filter(|_| config.audit_enable)?;
    Some(Path::new(directory).join(AUDIT_FILE))
}

/// Opens what the lines go to. That may take its time, too.
fn open(file: Option<PathBuf>, limits: Limits) -> Box<dyn Write> {
    if let Some(path) = file {
        match RollingFile::open(path.clone(), limits) {
            Ok(file) => return Box::new(file),
            Err(error) => log::warn!(
                "Failed to open log file {}: {error}. Logging to standard output",
                path.display()
            ),
        }
    }
    // Not by way of `Stdout`, which keeps what it could not write, and tries again at the end.
    match io::stdout().as_fd().try_clone_to_owned() {
        Ok(output) => Box::new(File::from(output)),
        Err(_) => Box::new(io::stdout()),
    }
}

fn choose(rust_log: Option<String>, log4j: Option<String>, config: Option<&Config>) -> Choice {
    let property = config.and_then(|config| config.root_logger.clone());
    let root = property.or(log4j).unwrap_or_default();
    let mut words = root.split(',').map(str::trim);
    let level = level_of(words.next().unwrap_or_default());
    let filter = rust_log.filter(|text| !text.is_empty()).unwrap_or_else(|| level.to_owned());
    let to_file = words.any(|word| word.ends_with("FILE"));
    let file = config.filter(|_| to_file).and_then(|config| {
        Some(Path::new(config.log_dir.as_ref()?).join(config.log_file.as_ref()?))
    });
    Choice { filter, file }
}

/// The level that a word of log4j means.
fn level_of(word: &str) -> &'static str {
    match word.to_ascii_uppercase().as_str() {
        "OFF" => "off",
        "FATAL" | "ERROR" => "error",
        "WARN" => "warn",
        "DEBUG" => "debug",
        "TRACE" | "ALL" => "trace",
        _ => "info",
    }
}

/// A log file that makes room when it is full: `<file>.1` is the one before, `<file>.2` the one
/// before that.
struct RollingFile {
    path: PathBuf,
    file: File,
    /// Bytes in the file.
    size: u64,
    limits: Limits,
}

impl RollingFile {
    fn open(path: PathBuf, limits: Limits) -> io::Result<Self> {
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory)?;
        }
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let size = file.metadata()?.len();
        Ok(Self { path, file, size, limits })
    }

    fn roll(&mut self) -> io::Result<()> {
        let numbered = |number: u32| format!("{}.{number}", self.path.display());
        for number in (1..self.limits.kept).rev() {
            // There may be none of that number yet.
            let _ = fs::rename(numbered(number), numbered(number + 1));
        }
        match fs::rename(&self.path, numbered(1)) {
            // Somebody has moved it, or removed it, and wants a new one.
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            _ => {}
        }
        let is_output = is_output(&self.file);
        *self = Self::open(self.path.clone(), self.limits)?;
        if is_output { sys::redirect_output(&self.file) } else { Ok(()) }
    }
}

/// Whether what the process prints goes there, too.
fn is_output(file: &File) -> bool {
    let output = io::stdout().as_fd().try_clone_to_owned().map(File::from);
    let which = |file: &File| file.metadata().map(|it| (it.dev(), it.ino())).ok();
    which(file).is_some_and(|it| output.is_ok_and(|output| which(&output) == Some(it)))
}

impl Write for RollingFile {
    /// Is given whole lines.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.size >= self.limits.size && self.roll().is_err() {
            // Better too long a file than no log; the next try is after as much again.
            self.size = 0;
        }
        let written = self.file.write(bytes)?;
        self.size += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn line(out: &mut dyn Write, now: SystemTime, my_id: &str, record: &Record) -> io::Result<()> {
    let thread = thread::current();
    let module = record.target().rsplit("::").next().unwrap_or_default();
    writeln!(
        out,
        "{} [myid:{my_id}] - {:<5} [{}:{module}@{}] - {}",
        timestamp(now),
        record.level(),
        thread.name().unwrap_or("-"),
        record.line().unwrap_or(0),
        message(record),
    )
}

/// The record's text, escaped and limited in length. A long text loses its middle, because the
/// reason often follows the client's string.
fn message(record: &Record) -> String {
    let text = one_line(record.args().to_string());
    if text.len() <= MAX_MESSAGE_BYTES || !limiter::applies_to(record) {
        return text;
    }
    let boundary = |at| (0..=at).rfind(|at| text.is_char_boundary(*at)).unwrap_or(0);
    let kept = MAX_MESSAGE_BYTES / 2;
    let (head, tail) = (boundary(kept), boundary(text.len() - kept));
    format!("{}[{} bytes omitted]{}", &text[..head], tail - head, &text[tail..])
}

/// A text without what would begin a line, or a colour: clients have their words in the log, too.
pub fn one_line(text: String) -> String {
    if !text.contains(char::is_control) {
        return text;
    }
    let escape = |c: char| match c.is_control() {
        true => c.escape_default().to_string(),
        false => c.to_string(),
    };
    text.chars().map(escape).collect()
}

/// A point in time as `2026-11-23 00:41:03,123`, on the clock of the machine's time zone.
fn timestamp(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let Some(t) = sys::local_time(since.as_secs() as i64) else { return String::new() };
    let (month, millis) = (t.month + 1, since.subsec_millis());
    format!(
        "{:04}-{month:02}-{:02} {:02}:{:02}:{:02},{millis:03}",
        t.year, t.day, t.hour, t.minute, t.second
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{CompanionFiles, Draft};

    #[test]
    fn a_full_file_makes_room() {
        let dir = std::env::temp_dir().join(format!("ironkeeper-logging-{}", std::process::id()));
        let path = dir.join("logs/zk.log");
        let read = |name: &str| fs::read_to_string(dir.join("logs").join(name)).ok();
        for line in ["one\n", "two\n", "three\n", "four\n", "five\n", "six\n", "seven\n"] {
            // Also what an earlier process left counts.
            let mut log = RollingFile::open(path.clone(), Limits { size: 8, kept: 2 }).unwrap();
            log.write_all(line.as_bytes()).unwrap();
        }
        let found = || ["zk.log", "zk.log.1", "zk.log.2", "zk.log.3"].map(read);
        let expected = [Some("seven\n"), Some("five\nsix\n"), Some("three\nfour\n"), None];
        assert_eq!(found(), expected.map(|text| text.map(str::to_owned)));
        // One that somebody takes away is made anew.
        let mut log = RollingFile::open(path.clone(), Limits { size: 8, kept: 2 }).unwrap();
        fs::remove_file(&path).unwrap();
        for line in ["eight\n", "nine\n"] {
            log.write_all(line.as_bytes()).unwrap();
        }
        let found = found();
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(found[0].as_deref(), Some("nine\n"));
    }

    #[test]
    fn a_line_says_when_who_where_and_what() {
        let mut out = Vec::new();
        let record = Record::builder()
            .level(log::Level::Info)
            .target("ironkeeper::storage::log")
            .line(Some(12))
            .args(format_args!("text"))
            .build();
        line(&mut out, UNIX_EPOCH, "3", &record).unwrap();
        let thread = thread::current().name().unwrap().to_owned();
        let time = timestamp(UNIX_EPOCH);
        let expected = format!("{time} [myid:3] - INFO  [{thread}:log@12] - text\n");
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }

    #[test]
    fn a_long_message_is_truncated_at_character_boundaries() {
        let (text, kept) = ("世".repeat(10_000), "世".repeat(682));
        let at =
            |level| message(&Record::builder().level(level).args(format_args!("<{text}>")).build());
        assert_eq!(at(log::Level::Warn), format!("<{kept}[25905 bytes omitted]世{kept}>"));
        assert_eq!(at(log::Level::Debug), format!("<{text}>"));
    }

    #[test]
    fn nobody_writes_a_line_of_his_own() {
        let text = "scheme: \"x\"\n2026-11-23 - ERROR\x1b[31m\0 é".to_owned();
        assert_eq!(one_line(text), "scheme: \"x\"\\n2026-11-23 - ERROR\\u{1b}[31m\\u{0} é");
    }

    #[test]
    fn levels_come_from_the_loudest_voice() {
        let config = |root: &str| {
            let text = format!("dataDir=/d\nlog.dir=/l\nlog.file=f.log\n{root}");
            let draft = Draft::from_file("zoo.cfg", text.as_bytes(), &[]);
            draft.finish(&CompanionFiles::default()).unwrap()
        };
        let plain = config("");
        let rooted = config("root.logger=ERROR,ROLLINGFILE");
        let word = |text: &str| Some(text.to_owned());
        let file = Some(PathBuf::from("/l/f.log"));
        for (rust_log, log4j, config, filter, file) in [
            (None, None, None, "info", None),
            (None, word("WARN,CONSOLE"), Some(&plain), "warn", None),
            (None, word("DEBUG,ROLLINGFILE"), Some(&plain), "debug", file.clone()),
            (None, word("DEBUG"), Some(&rooted), "error", file),
            (word("net=trace"), word("WARN"), Some(&plain), "net=trace", None),
            (word(""), word("all"), None, "trace", None),
        ] {
            let expected = Choice { filter: filter.to_owned(), file };
            assert_eq!(choose(rust_log, log4j, config), expected);
        }
    }
}
