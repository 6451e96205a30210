//! Writes the records of an export in batches.
//!
//! Each attempt at a batch compares it with the live znodes first, and sends only the difference.
//! The same steps therefore serve a first import, a repeated one, and a batch whose reply was lost.

use super::plan::{self, Live, Outcome, Step, Write};
use crate::client;
use crate::client::multi::Op;
use crate::tools::remote::pipeline::decode;
use crate::tools::remote::{Error, Result};
use crate::tools::znodes::format::Record;
use crate::tools::znodes::paths;
use crate::tools::znodes::tree_client::{
    Absent, BATCH_BYTES, BATCH_OPERATIONS, Commit, Request, TreeClient,
};
use crate::wire::proto::{
    AclResponse, ClientInfo, CreateRequest, GetDataResponse, SetAclRequest, SetDataRequest,
};
use crate::wire::{Acl, CreateMode, ErrorCode, Id, Record as _, Stat, code};

/// What a create adds to its path, data and ACL in a multi, with the entries of an interim ACL.
const OPERATION_BYTES: usize = 128;
/// How often a batch is compared again, not counting lost replies.
const MAX_ATTEMPTS: usize = 10;

struct Item {
    /// With the path on the server.
    record: Record,
    has_children: bool,
    bytes: usize,
    /// What an attempt has sent for it. The next attempt may find it done.
    sent: Option<Outcome>,
}

pub(super) struct Writer<'a> {
    client: &'a mut TreeClient,
    overwrites: bool,
    is_dry_run: bool,
    /// Gets each record's path and outcome, in order.
    report: &'a mut dyn FnMut(&str, &str, Outcome),
    queue: Vec<Item>,
    queued_bytes: usize,
    /// The znodes with an interim ACL whose subtree is incomplete, and their exported ACLs.
    open: Vec<(String, Vec<Acl>)>,
    /// Whom an interim ACL lets write. It is looked up when it is first needed.
    importer: Option<Id>,
    attempts: usize,
}

impl<'a> Writer<'a> {
    /// `report` gets a path with and without the chroot.
    pub fn new(
        client: &'a mut TreeClient,
        overwrites: bool,
        is_dry_run: bool,
        report: &'a mut dyn FnMut(&str, &str, Outcome),
    ) -> Self {
        let (queue, open) = Default::default();
        Self {
            client,
            overwrites,
            is_dry_run,
            report,
            queue,
            queued_bytes: 0,
            open,
            importer: None,
            attempts: 0,
        }
    }

    pub fn add(&mut self, record: Record, has_children: bool) -> Result<()> {
        let bytes = OPERATION_BYTES
            + record.path.len()
            + record.data.as_ref().map_or(0, |data| data.len())
            + record.acl.as_ref().map_or(0, |acl| acl.to_bytes().len());
        if self.queue.len() == BATCH_OPERATIONS || self.queued_bytes + bytes > BATCH_BYTES {
            self.flush()?;
        }
        self.queued_bytes += bytes;
        self.queue.push(Item { record, has_children, bytes, sent: None });
        Ok(())
    }

    pub fn finish(mut self) -> Result<()> {
        self.flush()?;
        set_final_acls(self.client, &self.open)
    }

    fn flush(&mut self) -> Result<()> {
        while !self.queue.is_empty() {
            let len = self.client.batch_len(self.queue.iter().map(|item| item.bytes));
            let live = read_live(self.client, &self.queue[..len])?;
            let step = |(item, live): (&Item, &Live)| {
                plan::step(&item.record, item.has_children, live, self.overwrites)
            };
            let steps: Vec<Step> = self.queue.iter().zip(&live).map(step).collect();
            if self.is_dry_run || self.attempt(&steps)? {
                self.conclude(&steps)?;
            }
        }
        self.queued_bytes = 0;
        Ok(())
    }

    /// Sends the writes for the front of the queue. Returns whether that is complete.
    fn attempt(&mut self, steps: &[Step]) -> Result<bool> {
        if self.importer.is_none() && steps.iter().any(|step| step.is_interim) {
            self.importer = Some(importer(self.client)?);
        }
        let (mut operations, mut acl_requests) = (Vec::new(), Vec::new());
        for (Item { record, sent, .. }, step) in self.queue.iter_mut().zip(steps) {
            let Some(write) = step.write else { continue };
            *sent = Some(step.outcome);
            let (path, data) = (record.path.clone(), record.data.clone());
            let mut acl = record.acl.clone().unwrap_or_else(Acl::open_unsafe);
            if let Some(importer) = self.importer.as_ref().filter(|_| step.is_interim) {
                acl = plan::interim(&acl, importer);
            }
            let operation = match write {
                Write::Create => {
                    let flags = CreateMode::Persistent as i32;
                    Op::Create(CreateRequest { path, data, acl: Some(acl), flags })
                }
                Write::Data { version } => Op::SetData(SetDataRequest { path, data, version }),
                Write::InterimAcl { version } => {
                    acl_requests.push(set_acl(&record.path, acl, version));
                    continue;
                }
            };
            operations.push((record.path.as_str(), operation));
        }
        // A multi cannot set an ACL. The next attempt finds these set, and sends the rest.
        let error = if acl_requests.is_empty() {
            match self.client.commit(operations)? {
                Commit::Applied => return Ok(true),
                Commit::Unknown => return Ok(false),
                Commit::Failed(_, error) => Some(error),
            }
        } else {
            let replies = self.client.send_all(&acl_requests)?;
            let failed = replies.iter().zip(&acl_requests).find(|(reply, _)| reply.err != 0);
            failed.map(|(reply, request)| client::Error::new(reply.err, request.path))
        };
        self.attempts += 1;
        match error {
            Some(error) => self.tolerate(error).map(|()| false),
            None if self.attempts <= MAX_ATTEMPTS => Ok(false),
            None => {
                Err(Error::failed(format!("the ACL of {} keeps changing", acl_requests[0].path)))
            }
        }
    }

    /// A znode that another client has created, changed or deleted meanwhile is compared again.
    fn tolerate(&mut self, error: client::Error) -> Result<()> {
        let races = [ErrorCode::NodeExists, ErrorCode::BadVersion, ErrorCode::NoNode];
        if self.attempts > MAX_ATTEMPTS || !races.into_iter().any(|race| error.is(race)) {
            return Err(error.into());
        }
        if let client::Error::Code { path: Some(path), .. } = &error {
            let failed = self.queue.iter_mut().filter(|item| item.record.path == *path);
            failed.for_each(|item| item.sent = None);
        }
        Ok(())
    }

    /// Reports the front of the queue, and completes the subtrees that end in it.
    fn conclude(&mut self, steps: &[Step]) -> Result<()> {
        self.attempts = 0;
        let mut complete = Vec::new();
        for (Item { record, sent, .. }, step) in self.queue.drain(..steps.len()).zip(steps) {
            let Record { path, acl, .. } = record;
            let outcome =
                sent.filter(|_| step.outcome != Outcome::Different).unwrap_or(step.outcome);
            (self.report)(&path, self.client.shown(&path), outcome);
            let ancestors = self.open.partition_point(|(top, _)| paths::is_within(&path, top));
            complete.extend(self.open.drain(ancestors..));
            self.open
                .extend(acl.filter(|_| step.is_interim && !self.is_dry_run).map(|it| (path, it)));
        }
        set_final_acls(self.client, &complete)
    }
}

/// Reads a value only if it has the record's length, which limits the memory to that of the batch.
fn read_live(client: &mut TreeClient, items: &[Item]) -> Result<Vec<Live>> {
    let records = || items.iter().map(|item| &item.record);
    let stats = client.read::<Stat>(code::EXISTS, records().map(|it| it.path.as_str()))?;
    let found = || records().zip(&stats).filter_map(|(record, stat)| Some((record, stat.ok()?)));
    let has_same_length = |record: &Record, stat: &Stat| {
        record.data.as_ref().map_or(0, |data| data.len()) == stat.data_length as usize
    };
    let comparable = found().filter(|(record, stat)| has_same_length(record, stat));
    let values =
        client.read::<GetDataResponse>(code::GET_DATA, comparable.map(|it| &*it.0.path))?;
    let acls = client.read::<AclResponse>(code::GET_ACL, found().map(|it| &*it.0.path))?;
    let (mut values, mut acls) = (values.into_iter(), acls.into_iter());
    let mut compare = |record: &Record, mut stat: Stat| {
        let value = if has_same_length(record, &stat) { values.next() } else { None };
        let live_acl = acls.next().expect("each znode that was found has a reply")?;
        // Each version belongs to what was compared.
        let value = value.transpose()?.inspect(|value| stat.version = value.stat.version);
        stat.aversion = live_acl.stat.aversion;
        let has_same_data = value.is_some_and(|value| value.data == record.data);
        Ok(Live::Found { stat, has_same_data, acl: live_acl.acl })
    };
    let live = records().zip(&stats).map(|(record, stat)| {
        stat.and_then(|stat| compare(record, stat)).unwrap_or_else(|absent| match absent {
            Absent::Missing => Live::Missing,
            Absent::Denied => Live::Denied,
        })
    });
    Ok(live.collect())
}

/// The client's logins, or else its IP address. Servers before ZooKeeper 3.7 do not report either.
fn importer(client: &mut TreeClient) -> Result<Id> {
    let request = Request { path: "/", op: code::WHO_AM_I, body: Vec::new() };
    let identities: Vec<ClientInfo> = decode(&client.send_all(&[request])?[0]).unwrap_or_default();
    Ok(match &identities[..] {
        [only] if only.auth_scheme == "ip" => Id::new("ip", &only.user),
        _ => Id::new("auth", ""),
    })
}

fn set_acl(path: &str, acl: Vec<Acl>, version: i32) -> Request<'_> {
    let body = SetAclRequest { path: path.into(), acl: Some(acl), version }.to_bytes();
    Request { path, op: code::SET_ACL, body }
}

/// Replaces the interim ACLs of these znodes. One that a client has replaced meanwhile stays.
fn set_final_acls(client: &mut TreeClient, znodes: &[(String, Vec<Acl>)]) -> Result<()> {
    let live = client.read::<AclResponse>(code::GET_ACL, znodes.iter().map(|it| it.0.as_str()))?;
    let requests = znodes.iter().zip(live).filter_map(|((path, acl), live)| {
        let live = live.ok().filter(|live| plan::is_interim(&live.acl))?;
        Some(set_acl(path, acl.clone(), live.stat.aversion))
    });
    let requests: Vec<_> = requests.collect();
    for (reply, Request { path, .. }) in client.send_all(&requests)?.iter().zip(&requests) {
        // A request that is repeated after a lost reply fails because it has succeeded.
        if reply.err != 0
            && let Ok(live) = client.read_one::<AclResponse>(code::GET_ACL, path)?
            && plan::is_interim(&live.acl)
        {
            return Err(Error::from(client::Error::new(reply.err, path)));
        }
    }
    Ok(())
}
