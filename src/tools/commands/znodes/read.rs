//! `ironkeeper get`, `ls` and `stat`.

use std::io::Write;

use super::walk::{Scope, Visit, Walk};
use crate::admin::Json;
use crate::auth::base64;
use crate::cli::program::{Arguments, JSON, Opt, Subcommand};
use crate::cli::{format, print};
use crate::tools::console::listing::Listing;
use crate::tools::console::output::{Progress, Report, printable, progress};
use crate::tools::console::time;
use crate::tools::operations::subtree::paths;
use crate::tools::operations::subtree::tree_client::{Absent, TreeClient};
use crate::tools::remote::{self, Result};
use crate::wire::proto::{AclResponse, Children2Response, GetDataResponse};
use crate::wire::{Record, Stat, code};

pub(super) const GET: Subcommand = Subcommand {
    name: "get",
    summary: "print a znode's data",
    forms: &["PATH [OPTIONS]"],
    examples: &["ironkeeper get /app/config > config.json"],
    description: "Writes exactly the bytes of a znode to standard output.",
    run: |arguments| remote::run(arguments, get),
    ..remote::COMMAND
};

pub(super) const LS: Subcommand = Subcommand {
    name: "ls",
    summary: "list a znode's children, or a subtree",
    forms: &["PATH [OPTIONS]"],
    examples: &["ironkeeper ls /", "ironkeeper ls /app --recursive --long"],
    description: "\
Prints the sorted names of a znode's children, one per line. With --recursive,
it prints the paths of PATH and of all znodes below it.",
    options: &[
        Opt::flag("R", "recursive", "list the whole subtree"),
        Opt::flag("l", "long", "also show version, children, size, time and owner"),
    ],
    run: |arguments| remote::run_listing(arguments, list),
    ..remote::COMMAND
};

pub(super) const STAT: Subcommand = Subcommand {
    name: "stat",
    summary: "show a znode's metadata and ACL",
    forms: &["PATH [OPTIONS]"],
    examples: &["ironkeeper stat /app/config"],
    description: "\
Prints the fields of a znode's stat under the names that the shell uses, and then
each entry of its ACL in the form that 'ironkeeper put --acl' takes.",
    run: |arguments| remote::run(arguments, stat),
    ..remote::COMMAND
};

/// Sends the read `op` for the operand PATH.
fn read<R: Record>(arguments: &Arguments, op: i32) -> Result<R> {
    let path = remote::path_operand(arguments)?;
    TreeClient::open(arguments)?.read_one(op, &path)?.map_err(|absent| absent.error(&path))
}

fn get(arguments: &Arguments) -> Result<Report> {
    let znode: GetDataResponse = read(arguments, code::GET_DATA)?;
    let data = znode.data.unwrap_or_default();
    if arguments.has(JSON.long) {
        let mut encoded = String::new();
        base64::encode_into(&data, &mut encoded);
        let fields =
            [("data_base64", encoded.into()), ("version", i64::from(znode.stat.version).into())];
        return Ok(Report::new("", Json::object(fields)));
    }
    let mut out = crate::tools::console::stdout::stdout();
    print::note_outcome(out.write_all(&data).and_then(|()| out.flush()));
    Ok(Report::already_printed())
}

fn stat(arguments: &Arguments) -> Result<Report> {
    let AclResponse { acl, stat } = read(arguments, code::GET_ACL)?;
    let entries: Vec<String> = acl.iter().map(format::acl_entry).collect();
    let mut text = format::stat(&stat, time::format);
    text.extend(entries.iter().map(|entry| format!("acl = {}\n", printable(entry))));
    let fields = stat_fields(&stat).into_iter().chain([("acl", Json::list(entries))]);
    Ok(Report::new(text, Json::object(fields)))
}

fn stat_fields(stat: &Stat) -> [(&'static str, Json); 11] {
    let hexadecimal = |number: i64| Json::from(format!("{number:#x}"));
    let number = |number: i32| Json::from(i64::from(number));
    [
        ("czxid", hexadecimal(stat.czxid)),
        ("ctime", time::format(stat.ctime).into()),
        ("mzxid", hexadecimal(stat.mzxid)),
        ("mtime", time::format(stat.mtime).into()),
        ("pzxid", hexadecimal(stat.pzxid)),
        ("cversion", number(stat.cversion)),
        ("version", number(stat.version)),
        ("aversion", number(stat.aversion)),
        ("ephemeral_owner", Json::optional(owner(stat))),
        ("data_length", number(stat.data_length)),
        ("num_children", number(stat.num_children)),
    ]
}

fn owner(stat: &Stat) -> Option<String> {
    (stat.ephemeral_owner != 0).then(|| format!("{:#x}", stat.ephemeral_owner))
}

fn list(arguments: &Arguments, listing: &mut Listing) -> Result<Report> {
    if arguments.has("recursive") || arguments.has("long") {
        return list_walk(arguments, listing);
    }
    let Children2Response { children: mut names, .. } = read(arguments, code::GET_CHILDREN2)?;
    names.sort_unstable();
    Ok(Report::new(names.join("\n"), Json::object([("children", Json::list(names))])))
}

/// Goes on after a znode that it may not read, as `find` does, and fails at the end.
fn list_walk(arguments: &Arguments, listing: &mut Listing) -> Result<Report> {
    let is_recursive = arguments.has("recursive");
    let is_long = arguments.has("long");
    let top = remote::path_operand(arguments)?;
    let client = &mut TreeClient::open(arguments)?;
    let mut walk = Walk::new(&top, if is_recursive { Scope::Stats } else { Scope::Children });
    let mut next = match walk.next(client)? {
        None => return Err(Absent::Missing.error(&top)),
        Some(Visit::Denied(_)) => return Err(Absent::Denied.error(&top)),
        first if is_recursive => first,
        _ => walk.next(client)?,
    };
    let (list_key, key) = if is_recursive { ("znodes", "path") } else { ("children", "name") };
    let heading = row(["VERSION", "CHILDREN", "BYTES", "MODIFIED", "OWNER"], &key.to_uppercase());
    listing.begin(list_key, if is_long { &heading } else { "" });
    let mut count = 0;
    let mut first_denied = None;
    let mut listed = Progress::beside_output();
    while let Some(visit) = next.filter(|_| !listing.is_closed()) {
        let (path, stat) = match &visit {
            Visit::Readable(znode) => (&znode.path, Some(&znode.stat)),
            Visit::Denied(path) => {
                progress(format_args!("Warning: not authorized to read {path}"));
                first_denied.get_or_insert_with(|| path.clone());
                (path, None)
            }
        };
        let name = if is_recursive { client.shown(path) } else { paths::name(path) };
        if is_long {
            let fields = stat.into_iter().flat_map(stat_fields);
            let json = || Json::object([(key, name.into())].into_iter().chain(fields));
            listing.add(long_row(stat, name), json);
        } else {
            listing.add(name, || name.into());
        }
        count += 1;
        listed.update(format_args!("Listed {count} znodes"));
        next = walk.next(client)?;
    }
    first_denied.map_or(Ok(Report::already_printed()), |path| {
        Err(Absent::Denied.error(&path).context("Listing incomplete"))
    })
}

fn long_row(stat: Option<&Stat>, name: &str) -> String {
    let Some(stat) = stat else { return row(["?"; 5], name) };
    let [version, children, bytes] =
        [stat.version, stat.num_children, stat.data_length].map(|number| number.to_string());
    let owner = owner(stat).unwrap_or_else(|| "-".into());
    row([&version, &children, &bytes, &time::format(stat.mtime), &owner], name)
}

/// The widths are fixed, since rows are printed before the rest is known.
fn row([version, children, bytes, modified, owner]: [&str; 5], name: &str) -> String {
    format!("{version:>7}  {children:>8}  {bytes:>7}  {modified:24}  {owner:18}  {name}")
}
