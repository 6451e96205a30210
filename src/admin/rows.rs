//! Collects the rows of the listings whose length clients control, if memory is free for them.
//! Rows with a path that the viewer may not see are left out, and counted. That is decided
//! without the lock.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use super::facts::AdminContext;
use super::usage::viewer::Viewer;
use crate::base::background;
use crate::base::listing::Listing;
use crate::base::memory_gauge::NoMemory;
use crate::net::ConnInfo;
use crate::tree::Paths;

pub(crate) type SessionPath = (i64, Arc<str>);
pub(crate) type PathSession = (Arc<str>, i64);

/// The rows that a viewer may see.
pub(super) struct Visible<T> {
    pub rows: Vec<T>,
    /// The number of other rows. Every listing reports it, or it would look complete.
    pub hidden: usize,
}

impl<T> Visible<T> {
    /// The text of a four-letter word. `what` names the rows.
    pub fn text(self, what: &str, format: impl FnOnce(Vec<T>) -> Listing) -> Listing {
        let listing = format(self.rows);
        match self.hidden {
            0 => listing,
            count => listing.then(format!(
                "Hidden {what} ({count}): their paths need credentials, which the AdminServer \
                 accepts\n"
            )),
        }
    }
}

/// The memory of an ephemeral's row, without the text of its path.
const EPHEMERAL_BYTES: usize = 72;
/// The memory of a session's row, and of what it is collected from.
const SESSION_BYTES: usize = 256;

pub(super) fn connections(context: &AdminContext) -> Result<Vec<ConnInfo>, NoMemory> {
    let count = context.clients.totals().connections as usize;
    context.view.memory.reserve(2 * count * size_of::<ConnInfo>())?;
    Ok(context.connections())
}

pub(super) fn reserve_for_sessions(context: &AdminContext) -> Result<(), NoMemory> {
    context.view.memory.reserve(context.db.read().tree.sessions().len() * SESSION_BYTES)
}

/// The data watches, sorted.
pub(super) fn watches_by_session(
    context: &AdminContext,
    viewer: Viewer<'_>,
) -> Result<Visible<SessionPath>, NoMemory> {
    watches(context, viewer, |session, path| (session, path), |(_, path)| path)
}

pub(super) fn watches_by_path(
    context: &AdminContext,
    viewer: Viewer<'_>,
) -> Result<Visible<PathSession>, NoMemory> {
    watches(context, viewer, |session, path| (path, session), |(path, _)| path)
}

fn watches<T: Ord>(
    context: &AdminContext,
    mut viewer: Viewer<'_>,
    row: fn(i64, Arc<str>) -> T,
    path_of: fn(&T) -> &str,
) -> Result<Visible<T>, NoMemory> {
    let sessions: HashMap<_, _> =
        connections(context)?.iter().map(|c| (c.id.0, c.session)).collect();
    let db = context.db.read();
    let watches = db.watches();
    let count = watches.summary().watches;
    context.view.memory.reserve(count * size_of::<T>())?;
    let mut rows = Vec::with_capacity(count);
    for (watcher, paths) in watches.shared_paths() {
        if let Some(session) = sessions.get(&watcher.0).filter(|session| **session != 0) {
            rows.extend(paths.map(|path| row(*session, Arc::clone(path))));
        }
    }
    drop(watches);
    let frozen = db.freeze_for_reads(None, None);
    drop(db);
    let total = rows.len();
    if !(frozen.tree.has_data() && viewer.may_read_all(frozen.tree.acl_lists(), total)) {
        rows.retain(|row| {
            background::step();
            viewer.visible_prefix(&frozen.tree, path_of(row)).is_some()
        });
    }
    drop(frozen);
    background::sort(&mut rows);
    Ok(Visible { hidden: total - rows.len(), rows })
}

/// Also returns the number of sessions that own ephemerals, visible or not. The rows are sorted.
/// Their paths are copied, since a slow receiver must not keep a frozen view.
pub(super) fn ephemerals(
    context: &AdminContext,
    mut viewer: Viewer<'_>,
) -> Result<(Visible<SessionPath>, usize), NoMemory> {
    // Concurrent callers could all reserve the same memory, since they fill it slowly.
    static COLLECTING: Mutex<()> = Mutex::new(());
    let _collecting = COLLECTING.lock();
    let db = context.db.read();
    let tree = db.tree.freeze();
    let acls = db.tree.acl_lists().clone();
    let owners = db.tree.shared_ephemerals();
    drop(db);
    // Release the sets first, before a write has to copy one.
    let mut znodes = Vec::new();
    for (session, owned) in owners {
        let ids: Vec<_> = owned.iter().inspect(|_| background::step()).copied().collect();
        znodes.push((session, ids));
    }
    let owners = znodes.iter().filter(|(_, ids)| !ids.is_empty()).count();
    let total: usize = znodes.iter().map(|(_, ids)| ids.len()).sum();
    if !viewer.may_read_all(&acls, total) {
        for (_, ids) in &mut znodes {
            ids.retain(|id| {
                background::step();
                viewer.may_see(&tree, *id)
            });
        }
    }
    let (mut bytes, mut paths) = (0, Paths::new(|id| tree.path_of(id)));
    for id in znodes.iter().flat_map(|(_, ids)| ids) {
        background::step();
        bytes += EPHEMERAL_BYTES + paths.of(tree.node(*id)).len();
    }
    context.view.memory.reserve(bytes)?;
    let mut rows = Vec::new();
    for (session, ids) in znodes {
        let nodes = ids.into_iter().inspect(|_| background::step()).map(|id| tree.node(id));
        rows.extend(nodes.map(|node| (session, paths.of(node).into())));
    }
    drop(tree);
    background::sort(&mut rows);
    Ok((Visible { hidden: total - rows.len(), rows }, owners))
}
