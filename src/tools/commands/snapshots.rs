//! `ironkeeper snapshot` and `ironkeeper snapshot-summary`, which `zkSnapShotToolkit.sh` and
//! `zkSnapshotRecursiveSummaryToolkit.sh` run: offline inspection of a snapshot file. Java:
//! `SnapshotFormatter` and `SnapshotRecursiveSummary`, which list children in no fixed order.

pub(crate) mod compare;

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use crate::admin::{Json, Value};
use crate::auth::base64;
use crate::base::sys;
use crate::cli::err;
use crate::cli::program::{Arguments, Grammar, INVALID_INVOCATION, Opt, Subcommand, UsageError};
use crate::storage::excluded_files::original_name;
use crate::storage::snap_store::{self, SnapshotFile};
use crate::storage::{RealDisk, layout};
use crate::tools::console::stdout::print;
use crate::tools::host::memory_guard;
use crate::tree::{DataTree, NodeId, TreeOptions, Values, Znode};

pub(crate) const SUBCOMMAND: Subcommand = Subcommand {
    name: "snapshot",
    summary: "print the contents of a snapshot",
    forms: &["[-d|-json] FILE"],
    examples: &["ironkeeper snapshot -d version-2/snapshot.1a2b"],
    description: "\
Prints the znodes and sessions in a snapshot file, which may be compressed.",
    options: &[
        Opt::flag("d", "data", "include the data of each znode, in base64"),
        Opt::flag("", "json", "print znode sizes as JSON, for 'ncdu -f'"),
    ],
    grammar: Grammar::Toolkit { optional_dashes: false },
    exit_codes: "0 on success, 1 on failure, 2 for invalid arguments or an unreadable snapshot",
    run: execute,
    ..Subcommand::DEFAULT
};

pub(crate) const SUMMARY_SUBCOMMAND: Subcommand = Subcommand {
    name: "snapshot-summary",
    summary: "print subtree sizes from a snapshot",
    forms: &["FILE ZNODE DEPTH"],
    examples: &["ironkeeper snapshot-summary version-2/snapshot.1a2b / 2"],
    description: "\
Prints the number of descendants and the total data size of ZNODE, and of each
znode below it that has children, down to DEPTH levels. Use / for the whole tree,
and a DEPTH of 0 for all levels.",
    grammar: Grammar::Toolkit { optional_dashes: false },
    exit_codes: SUBCOMMAND.exit_codes,
    run: execute_summary,
    ..Subcommand::DEFAULT
};

fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let [file] = arguments.exactly(["FILE"])?;
    let (with_data, as_json) = (arguments.has("data"), arguments.has("json"));
    if with_data && as_json {
        return Err(UsageError::Other("-d and -json cannot be combined".into()));
    }
    let Some(tree) = load(file) else { return Ok(ExitCode::from(INVALID_INVOCATION)) };
    Ok(print(|out| if as_json { json(&tree, out) } else { details(&tree, file, with_data, out) }))
}

fn execute_summary(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let [file, top, depth] = arguments.exactly(["FILE", "ZNODE", "DEPTH"])?;
    let invalid = |_| UsageError::invalid("DEPTH", depth, "expected an integer");
    let depth: i32 = depth.parse().map_err(invalid)?;
    let Some(tree) = load(file) else { return Ok(ExitCode::from(INVALID_INVOCATION)) };
    let Some(id) = tree.lookup(top) else {
        err!("Znode not found: {top} is not in {file}");
        return Ok(ExitCode::FAILURE);
    };
    let mut text = String::new();
    summarize(&tree, id, top, (0, depth), &mut text);
    Ok(print(|out| writeln!(out, "{text}")))
}

/// Loads a snapshot with any compression. On failure, prints the error and returns `None`.
fn load(file: &str) -> Option<DataTree> {
    let path = Path::new(file);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // A copy may have been renamed.
    let zxid = layout::snapshot_zxid(&name).unwrap_or(0);
    let snapshot = SnapshotFile { zxid, path: path.to_owned(), size: 0 };
    let admit = || memory_guard::admit(&RealDisk, Some(path), Values::All);
    memory_guard::or_exit(false, admit).inspect_err(|shortage| err!("{shortage}")).ok()?;
    let load = || snap_store::load(&RealDisk, &snapshot, TreeOptions::default());
    match memory_guard::or_exit(false, load) {
        Ok(tree) => Some(tree),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            err!("File '{file}' does not exist.");
            None
        }
        Err(error) => {
            err!("Cannot read snapshot {file}: {error}");
            None
        }
    }
}

/// Visits a subtree, parents first.
fn visit(
    tree: &DataTree,
    id: NodeId,
    path: &str,
    each: &mut impl FnMut(&str, &Znode) -> io::Result<()>,
) -> io::Result<()> {
    each(path, tree.node(id))?;
    for child in tree.child_ids(id) {
        visit(tree, child, &child_path(path, tree.node(child).name()), each)?;
    }
    Ok(())
}

fn child_path(parent: &str, name: &str) -> String {
    if parent == "/" { format!("/{name}") } else { format!("{parent}/{name}") }
}

fn details(tree: &DataTree, file: &str, with_data: bool, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "ZNode Details (count={}):", tree.node_count())?;
    let mut last = 0;
    visit(tree, tree.root(), "/", &mut |path, node| {
        let stat = node.persisted();
        last = last.max(stat.mzxid).max(stat.pzxid);
        let data = node.data().unwrap_or_default();
        writeln!(out, "----\n{path}")?;
        writeln!(out, "  cZxid = {:#016x}\n  ctime = {}", stat.czxid, date(stat.ctime))?;
        writeln!(out, "  mZxid = {:#016x}\n  mtime = {}", stat.mzxid, date(stat.mtime))?;
        writeln!(out, "  pZxid = {:#016x}\n  cversion = {}", stat.pzxid, stat.cversion)?;
        writeln!(out, "  dataVersion = {}\n  aclVersion = {}", stat.version, stat.aversion)?;
        writeln!(out, "  ephemeralOwner = {:#016x}", stat.ephemeral_owner)?;
        match with_data {
            true => {
                let mut text = String::new();
                base64::encode_into(data, &mut text);
                writeln!(out, "  data = {text}")
            }
            false => writeln!(out, "  dataLength = {}", data.len()),
        }
    })?;
    writeln!(out, "----\nSession Details (sid, timeout, ephemeralCount):")?;
    for (session, timeout) in tree.sessions() {
        writeln!(out, "{session:#016x}, {timeout}, {}", tree.ephemerals(*session).count())?;
    }
    let name = Path::new(file).file_name().unwrap_or_default().to_string_lossy();
    let last = last.max(layout::snapshot_zxid(original_name(&name).unwrap_or(&name)).unwrap_or(-1));
    writeln!(out, "----\nLast zxid: {last:#x}")
}

/// Formats a timestamp in the local time zone, as Java does.
pub(super) fn date(ms: i64) -> String {
    sys::local_time(ms.div_euclid(1000)).map_or(format!("{ms} ms"), |time| time.to_string())
}

/// Writes ncdu's export format: a directory is an array whose first element describes it.
fn json(tree: &DataTree, out: &mut dyn Write) -> io::Result<()> {
    let now = sys::wall_clock_ms();
    write!(out, r#"[1,0,{{"progname":"ironkeeper","progver":"0.01","timestamp":{now}}}"#)?;
    json_node(tree, tree.root(), &mut 1000, out)?;
    writeln!(out, "]")
}

fn json_node(tree: &DataTree, id: NodeId, inode: &mut u64, out: &mut dyn Write) -> io::Result<()> {
    let node = tree.node(id);
    let name = if id == tree.root() { "/" } else { node.name() };
    let (has_children, size) =
        (tree.child_ids(id).next().is_some(), node.data().map_or(0, <[u8]>::len));
    *inode += 1;
    let open = if has_children { "[" } else { "" };
    write!(
        out,
        r#",{open}{{"name":{},"asize":{size},"dsize":{size},"dev":0,"ino":{inode}}}"#,
        Json::from(Value::Text(name.to_owned()))
    )?;
    for child in tree.child_ids(id) {
        json_node(tree, child, inode, out)?;
    }
    if has_children { write!(out, "]") } else { Ok(()) }
}

/// Returns the descendant count and data size of a subtree, and describes each znode that has
/// children in `out`. `level` is the level of this znode, and `depth` the last one to describe.
fn summarize(
    tree: &DataTree,
    id: NodeId,
    path: &str,
    (level, depth): (i32, i32),
    out: &mut String,
) -> (u64, u64) {
    let mut bytes = tree.node(id).data().map_or(0, <[u8]>::len) as u64;
    let (mut nodes, mut lines) = (0, String::new());
    for child in tree.child_ids(id) {
        let path = child_path(path, tree.node(child).name());
        let (more, size) = summarize(tree, child, &path, (level + 1, depth), &mut lines);
        nodes += more + 1;
        bytes += size;
    }
    if nodes > 0 && (depth == 0 || level <= depth) {
        let tab = "--".repeat(level as usize);
        *out += &format!("{tab} {path}\n{tab}   children: {nodes}\n{tab}   data: {bytes}\n{lines}");
    }
    (nodes, bytes)
}
