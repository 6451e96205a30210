//! Reads a subtree depth first: a znode, then the subtree of each child, in the order of the names.
//!
//! The znodes still to be visited are on a stack, whose top is read ahead in pipelined rounds. A
//! round gets the stats first, and with them limits the lists and values that it asks for. Memory
//! is therefore that of the children of the current znode's ancestors, plus one round for each.

use crate::tools::operations::subtree::paths;
use crate::tools::operations::subtree::tree_client::{Absent, Read, TreeClient, count_within};
use crate::tools::remote::Result;
use crate::wire::proto::{AclResponse, Children2Response, GetDataResponse};
use crate::wire::{Acl, Stat, code};

const ROUND_ZNODES: usize = 1_024;
const ROUND_BYTES: usize = 4 << 20;
/// The estimated memory for the name of a child.
const CHILD_BYTES: usize = 128;

/// What a walk reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// The stats of the top znode and its children.
    Children,
    /// The stats of the subtree.
    Stats,
    /// Also the data and the ACLs.
    Contents,
}

#[derive(Debug, Default)]
pub(super) struct Znode {
    pub path: String,
    pub stat: Stat,
    pub data: Option<Box<[u8]>>,
    pub acl: Vec<Acl>,
}

/// A znode that is deleted before it is read is not visited.
pub(super) enum Visit {
    Readable(Box<Znode>),
    /// The ACL hides everything but the path, including the children.
    Denied(String),
}

enum Entry {
    Listed(String),
    Sized(Box<Znode>),
    /// Its children are below it on the stack.
    Ready(Visit),
}

pub(super) struct Walk {
    top: String,
    scope: Scope,
    stack: Vec<Entry>,
    /// The znodes that were deleted before they were read.
    pub missing: usize,
}

impl Walk {
    pub fn new(top: &str, scope: Scope) -> Self {
        Self { top: top.into(), scope, stack: vec![Entry::Listed(top.into())], missing: 0 }
    }

    pub fn next(&mut self, client: &mut TreeClient) -> Result<Option<Visit>> {
        loop {
            match self.stack.pop() {
                None => return Ok(None),
                Some(Entry::Ready(visit)) => return Ok(Some(visit)),
                Some(entry) => self.stack.push(entry),
            }
            let round = self.stack.split_off(self.stack.len().saturating_sub(ROUND_ZNODES));
            let listed = round.len();
            let mut round = with_stats(client, round)?;
            self.missing += listed - round.len();
            let affordable =
                count_within(round.iter().rev().map(|znode| self.bytes(znode)), ROUND_BYTES);
            let next = round.split_off(round.len() - affordable);
            self.stack.extend(round);
            self.read_and_push(client, next)?;
        }
    }

    fn descends(&self, znode: &Znode) -> bool {
        znode.stat.num_children > 0 && (self.scope != Scope::Children || znode.path == self.top)
    }

    /// The memory that an entry will need once it is read.
    fn bytes(&self, entry: &Entry) -> usize {
        let data = |znode: &Znode| match self.scope {
            Scope::Contents => znode.stat.data_length as usize,
            _ => 0,
        };
        match entry {
            Entry::Sized(znode) if self.descends(znode) => {
                data(znode) + znode.stat.num_children as usize * CHILD_BYTES
            }
            Entry::Sized(znode) | Entry::Ready(Visit::Readable(znode)) => data(znode),
            _ => 0,
        }
    }

    fn read_and_push(&mut self, client: &mut TreeClient, entries: Vec<Entry>) -> Result<()> {
        let unread = entries.iter().filter_map(|entry| match entry {
            Entry::Sized(znode) => Some(&**znode),
            _ => None,
        });
        let parents =
            unread.clone().filter(|znode| self.descends(znode)).map(|znode| znode.path.as_str());
        let whole =
            unread.filter(|_| self.scope == Scope::Contents).map(|znode| znode.path.as_str());
        let mut lists = client.read(code::GET_CHILDREN2, parents)?.into_iter();
        let mut values = client.read(code::GET_DATA, whole.clone())?.into_iter();
        let mut acls = client.read(code::GET_ACL, whole)?.into_iter();
        for entry in entries {
            let Entry::Sized(mut znode) = entry else {
                self.stack.push(entry);
                continue;
            };
            let list = if self.descends(&znode) { lists.next() } else { None };
            match znode.complete(list, values.next(), acls.next()) {
                Ok(names) => {
                    let child = |name: String| Entry::Listed(paths::child(&znode.path, &name));
                    self.stack.extend(names.into_iter().rev().map(child));
                    self.stack.push(Entry::Ready(Visit::Readable(znode)));
                }
                Err(Absent::Denied) => self.stack.push(Entry::Ready(Visit::Denied(znode.path))),
                Err(Absent::Missing) => self.missing += 1,
            }
        }
        Ok(())
    }
}

impl Znode {
    /// Takes the replies that were asked for, and returns the sorted names of the children.
    fn complete(
        &mut self,
        list: Option<Read<Children2Response>>,
        value: Option<Read<GetDataResponse>>,
        acl: Option<Read<AclResponse>>,
    ) -> Read<Vec<String>> {
        let mut names = Vec::new();
        if let Some(list) = list.transpose()? {
            names = list.children;
            self.stat = list.stat;
            names.sort_unstable();
        }
        if let Some(value) = value.transpose()? {
            self.data = value.data;
            self.stat = value.stat;
        }
        if let Some(reply) = acl.transpose()? {
            self.acl = reply.acl;
        }
        Ok(names)
    }
}

fn with_stats(client: &mut TreeClient, entries: Vec<Entry>) -> Result<Vec<Entry>> {
    let listed = entries.iter().filter_map(|entry| match entry {
        Entry::Listed(path) => Some(path.as_str()),
        _ => None,
    });
    let mut stats = client.read(code::EXISTS, listed)?.into_iter();
    let advance = |entry| match entry {
        Entry::Listed(path) => match stats.next()? {
            Ok(stat) => Some(Entry::Sized(Box::new(Znode { path, stat, ..Znode::default() }))),
            Err(Absent::Denied) => Some(Entry::Ready(Visit::Denied(path))),
            Err(Absent::Missing) => None,
        },
        entry => Some(entry),
    };
    Ok(entries.into_iter().filter_map(advance).collect())
}
