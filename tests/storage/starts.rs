//! Compares what startup makes of generated directories with `starts/record.txt`, and crashes at
//! each of its writes.
//!
//! Each line of the record has a directory, an action, a letter for the verdict after each change
//! of the files, and a checksum of those verdicts and of the resulting files. To see what differs,
//! run both commits with `STARTS_DETAILS=FILE`, which lists every case with its messages.
//! `STARTS_RECORD=1` rewrites the record.

mod directories;
mod recover;

use std::cell::RefCell;
use std::fmt::Write;
use std::path::Path;
use std::{env, fs, slice};

use ironkeeper::internals::replica::{Boot, BootKey};
use ironkeeper::internals::server::boot::{self, Process, StorageSettings};
use ironkeeper::internals::storage::Result;
use ironkeeper::internals::storage::mem_disk::{Fault, MemDisk, Unsynced};
use ironkeeper::internals::wire::session_key::Secret;

use crate::harness::is_long;
use directories::{Change, Directory, Files, directories, files_of, settings};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Standalone,
    Member,
    /// A member with `snapshot.trust.empty`, and without `forceSync` and `db.autocreate`.
    Trusting,
    Reload,
    Recover,
}

const ACTIONS: [Action; 5] =
    [Action::Standalone, Action::Member, Action::Trusting, Action::Reload, Action::Recover];

/// Returns what the replica starts with, and whether it has its session key.
fn start(settings: &StorageSettings, is_member: bool) -> Result<(Boot, bool)> {
    let session_key = Some(BootKey { stored: None, seed: Secret([0; 32]), declines: false });
    let (_, boot, _) = boot::start(settings, Process { is_member, instance: 1, session_key })?;
    let has_key = boot.session_key.as_ref().is_some_and(|key| key.stored.is_some());
    Ok((boot, has_key))
}

/// Returns the verdict. Its first letter is that of the member's condition, or `o` for OK.
fn perform(action: Action, directory: &Directory, disk: &MemDisk) -> Result<String> {
    let mut settings = settings(disk, &directory.layout);
    match action {
        Action::Reload => {
            let (tree, ..) = boot::recover_with(&settings, false)?;
            return Ok(format!("ok {:#x}", tree.last_zxid()));
        }
        Action::Recover => return boot::accept_loss(&settings, true, None).map(|()| "ok".into()),
        Action::Trusting => {
            settings.recovery.trust_empty = true;
            settings.recovery.create_db = false;
            settings.log.force_sync = false;
        }
        Action::Standalone | Action::Member => {}
    }
    let (boot, has_key) = start(&settings, action != Action::Standalone)?;
    let state = MemDisk::new();
    boot.member_state.save(&state, &directory.layout)?;
    let state = String::from_utf8(state.files().remove(0).1).unwrap();
    let Boot { last_logged, newest_snapshot, accepted_epoch, current_epoch, .. } = boot;
    let is_set = |line: &&str| !["=", "=0", "=false"].iter().any(|end| line.ends_with(end));
    let fields = state["condition=".len()..].lines().filter(is_set);
    Ok(format!(
        "{} zxid={last_logged:#x} snapshot={newest_snapshot:#x} accepted={accepted_epoch} \
         current={current_epoch} key={has_key}",
        Vec::from_iter(fields.filter(|line| !line.starts_with("crc32="))).join(" ")
    ))
}

fn describe_difference(before: &Files, after: &Files) -> String {
    let mut text = String::new();
    for path in before.keys().filter(|path| !after.contains_key(*path)) {
        write!(text, " -{}", path.display()).unwrap();
    }
    for (path, bytes) in after.iter().filter(|(path, bytes)| before.get(*path) != Some(bytes)) {
        // A CRC-32 would be the same for all files that end in their own.
        write!(text, " +{}:{:x}", path.display(), adler2::adler32_slice(bytes)).unwrap();
    }
    text
}

thread_local! {
    static MESSAGES: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

struct Messages;

impl log::Log for Messages {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        MESSAGES.with_borrow_mut(|it| it.push(format!("{} {}", record.level(), record.args())));
    }

    fn flush(&self) {}
}

/// No change, each single one, and a sample of the pairs.
fn cases(directory: &Directory) -> Vec<Vec<Change>> {
    let changes = directory.changes();
    let mut cases = vec![Vec::new()];
    cases.extend(changes.iter().map(|change| vec![change.clone()]));
    let pairs = changes.iter().enumerate().flat_map(|(index, first)| {
        changes[index + 1..].iter().map(|second| vec![first.clone(), second.clone()])
    });
    cases.extend(pairs.step_by(97));
    cases
}

/// Returns the line of the record, and appends to `details`.
fn record_line(directory: &Directory, action: Action, details: &mut String) -> String {
    let (mut letters, mut checksum) = (String::new(), crc32fast::Hasher::new());
    for changes in cases(directory) {
        let disk = directory.disk_after(&changes);
        let before = files_of(&disk);
        MESSAGES.take();
        let verdict = perform(action, directory, &disk).unwrap_or_else(|error| {
            log::error!("{error}");
            "refused".into()
        });
        let outcome = verdict + &describe_difference(&before, &files_of(&disk));
        letters.push_str(&outcome[..1]);
        checksum.update(outcome.as_bytes());
        let messages = MESSAGES.take().join(" | ");
        writeln!(details, "{} {action:?} {changes:?}\t{outcome}\t{messages}", directory.name)
            .unwrap();
    }
    format!("{} {action:?} {letters} {:08x}\n", directory.name, checksum.finalize())
}

#[test]
fn each_directory_gets_the_recorded_verdict_and_files() {
    let details_file = env::var_os("STARTS_DETAILS");
    if details_file.is_some() {
        log::set_logger(&Messages).unwrap();
        log::set_max_level(log::LevelFilter::Info);
    }
    let (mut record, mut details) = (String::new(), String::new());
    for directory in directories() {
        record.extend(ACTIONS.map(|action| record_line(&directory, action, &mut details)));
    }
    details_file.into_iter().for_each(|file| fs::write(file, &details).unwrap());
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/storage/starts/record.txt");
    if env::var_os("STARTS_RECORD").is_some() {
        fs::write(&path, &record).unwrap();
    }
    let recorded = fs::read_to_string(path).unwrap();
    for (line, recorded) in record.lines().zip(recorded.lines()) {
        assert_eq!(line, recorded);
    }
    assert_eq!(record.len(), recorded.len());
}

/// What a start after a crash must repeat: the condition, the data and the epochs.
fn essence(verdict: &str) -> Vec<&str> {
    let kept = ["zxid=", "accepted=", "current=", "key="];
    let is_kept = |word: &&str| !word.contains('=') || kept.iter().any(|it| word.starts_with(it));
    verdict.split(' ').filter(is_kept).collect()
}

/// Cuts the power at each of the `writes` of `run`. Returns a description and the disk for each
/// distinct outcome of each crash.
fn crashes(before: &MemDisk, writes: u64, run: impl Fn(&MemDisk)) -> Vec<(String, MemDisk)> {
    let mut crashes = Vec::new();
    for nth in 1..=writes {
        let interrupted = before.copy();
        interrupted.fail(nth, Fault::PowerCut);
        run(&interrupted);
        let mut seen = Vec::new();
        for unsynced in [Unsynced::Lost, Unsynced::Kept, Unsynced::Some(nth)] {
            let disk = interrupted.copy();
            disk.crash(unsynced);
            if !seen.contains(&disk.files()) {
                seen.push(disk.files());
                crashes.push((format!("write {nth}, {unsynced:?}"), disk));
            }
        }
    }
    crashes
}

/// Describes each crash during a start after which the next start has another verdict.
fn crash_at_each_write(directory: &Directory, changes: &[Change], action: Action) -> Vec<String> {
    let verdict = |disk: &MemDisk| perform(action, directory, disk).unwrap_or("refused".into());
    let before = directory.disk_after(changes);
    let uninterrupted = before.copy();
    let expected = verdict(&uninterrupted);
    let mut failures = Vec::new();
    for (crash, disk) in crashes(&before, uninterrupted.ops(), |disk| _ = verdict(disk)) {
        let found = verdict(&disk);
        if essence(&found) != essence(&expected) {
            let case = format!("{} {action:?} {changes:?}", directory.name);
            failures.push(format!("{case}, {crash}: {found}, not {expected}"));
        }
    }
    failures
}

#[test]
fn a_crash_at_any_write_of_a_start_does_not_change_the_verdict() {
    let mut failures = Vec::new();
    for (index, directory) in directories().iter().enumerate() {
        let changes = directory.changes();
        // A long run adds changed files, with another sample for each directory.
        let sample =
            changes.iter().skip(index % 16).step_by(16).filter(|it| is_long() && it.is_stable());
        for changes in sample.map(slice::from_ref).chain([&[][..]]) {
            for action in [Action::Standalone, Action::Member] {
                failures.extend(crash_at_each_write(directory, changes, action));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
