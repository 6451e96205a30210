//! Looks into snapshot files: `ironkeeper snapshot [-d|-json] FILE`, which `zkSnapShotToolkit.sh`
//! runs, and `ironkeeper snapshot-summary FILE NODE DEPTH` of
//! `zkSnapshotRecursiveSummaryToolkit.sh`. Knows no server.
//! Java: `SnapshotFormatter`, `SnapshotRecursiveSummary`; their order of children is any.

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use super::{INVALID_INVOCATION, print};
use crate::admin::{Json, Value};
use crate::auth::base64;
use crate::base::sys;
use crate::cli::err;
use crate::storage::retained::original_name;
use crate::storage::snap_store::{self, SnapshotFile};
use crate::storage::{RealDisk, layout};
use crate::tree::{DataTree, NodeId, TreeOptions, Znode};

const USAGE: &str = "\
usage: snapshot [-d|-json] FILE
  -d      with the data of each node, in base64
  -json   sizes as JSON, for ncdu -f";

const SUMMARY_USAGE: &str = "\
usage: snapshot-summary FILE NODE DEPTH
  NODE    where to begin: / is everything
  DEPTH   how many levels below that are shown; 0: all";

/// Runs `snapshot` with the words behind it.
pub fn run(arguments: &[String]) -> ExitCode {
    let (with_data, as_json, file) = match arguments {
        [file] if !file.starts_with('-') => (false, false, file),
        [option, file] if option == "-d" => (true, false, file),
        [option, file] if option == "-json" => (false, true, file),
        _ => {
            err!("{USAGE}");
            return ExitCode::from(INVALID_INVOCATION);
        }
    };
    let Some(tree) = load(file) else { return ExitCode::from(INVALID_INVOCATION) };
    print(|out| if as_json { json(&tree, out) } else { details(&tree, file, with_data, out) })
}

/// Runs `snapshot-summary` with the words behind it.
pub fn run_summary(arguments: &[String]) -> ExitCode {
    let [file, top, depth] = arguments else {
        err!("{SUMMARY_USAGE}");
        return ExitCode::from(INVALID_INVOCATION);
    };
    let Ok(depth) = depth.parse::<i32>() else {
        err!("{SUMMARY_USAGE}\nThis is no number: {depth}");
        return ExitCode::from(INVALID_INVOCATION);
    };
    let Some(tree) = load(file) else { return ExitCode::from(INVALID_INVOCATION) };
    let Some(id) = tree.lookup(top) else {
        err!("There is no node {top} in {file}.");
        return ExitCode::FAILURE;
    };
    let mut text = String::new();
    summarize(&tree, id, top, (0, depth), &mut text);
    print(|out| writeln!(out, "{text}"))
}

/// The tree of a snapshot, whatever its compression; else says why not.
pub(super) fn load(file: &str) -> Option<DataTree> {
    let path = Path::new(file);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // People give copies other names.
    let zxid = layout::snapshot_zxid(&name).unwrap_or(0);
    let snapshot = SnapshotFile { zxid, path: path.to_owned(), size: 0 };
    match snap_store::load(&RealDisk, &snapshot, TreeOptions::default()) {
        Ok(tree) => Some(tree),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            err!("File '{file}' does not exist.");
            None
        }
        Err(error) => {
            err!("{file} cannot be read as a snapshot: {error}");
            None
        }
    }
}

/// All nodes below this one, parents first.
fn visit(
    tree: &DataTree,
    id: NodeId,
    path: &str,
    each: &mut impl FnMut(&str, &Znode) -> io::Result<()>,
) -> io::Result<()> {
    each(path, tree.node(id))?;
    for child in tree.child_ids(id) {
        visit(tree, child, &below(path, tree.node(child).name()), each)?;
    }
    Ok(())
}

fn below(parent: &str, name: &str) -> String {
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

/// In the local time zone, as Java has it.
pub(super) fn date(ms: i64) -> String {
    sys::local_time(ms.div_euclid(1000)).map_or(format!("{ms} ms"), |time| time.to_string())
}

/// The format of ncdu: a directory is a list, whose first element is itself.
fn json(tree: &DataTree, out: &mut dyn Write) -> io::Result<()> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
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

/// Adds up nodes and bytes below a node, and tells of those that have children. `(level, depth)`:
/// how deep it is, and down to where that is told.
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
        let path = below(path, tree.node(child).name());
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
