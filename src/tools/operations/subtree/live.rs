//! Reads what a plan depends on: the live znodes, and the user's identities.

use super::plan::{Found, Live, User, Znode};
use super::tree_client::{Absent, Request, TreeClient};
use crate::tools::remote::Result;
use crate::tools::remote::pipeline::decode;
use crate::wire::proto::{AclResponse, ClientInfo, GetDataResponse};
use crate::wire::{Stat, code};

/// Reads a value only if it is empty or has the source's length, which limits the memory to that of
/// the batch.
pub(super) fn read(client: &mut TreeClient, znodes: &[&Znode]) -> Result<Vec<Live>> {
    let stats = client.read::<Stat>(code::EXISTS, znodes.iter().map(|znode| &*znode.path))?;
    let found = || znodes.iter().zip(&stats).filter_map(|(znode, stat)| Some((znode, stat.ok()?)));
    let is_compared =
        |znode: &Znode, stat: &Stat| [0, znode.data_len()].contains(&(stat.data_length as usize));
    let compared = found().filter(|(znode, stat)| is_compared(znode, stat));
    let values =
        client.read::<GetDataResponse>(code::GET_DATA, compared.map(|(znode, _)| &*znode.path))?;
    let acls = client.read::<AclResponse>(code::GET_ACL, found().map(|(znode, _)| &*znode.path))?;
    let mut values = values.into_iter();
    let mut acls = acls.into_iter();
    let mut compare = |znode: &Znode, mut stat: Stat| {
        let value = if is_compared(znode, &stat) { values.next() } else { None };
        let live_acl = acls.next().expect("each znode that was found has a reply")?;
        // Each version belongs to what was compared.
        let value = value.transpose()?.inspect(|value| stat.version = value.stat.version);
        stat.aversion = live_acl.stat.aversion;
        let data = value.map(|value| value.data);
        let has_same_data = data.as_ref() == Some(&znode.data);
        let has_null_data = data == Some(None);
        Ok(Live::Found(Found { stat, has_same_data, has_null_data, acl: live_acl.acl }))
    };
    let live = znodes.iter().zip(&stats).map(|(znode, stat)| {
        stat.and_then(|stat| compare(znode, stat)).unwrap_or_else(|absent| match absent {
            Absent::Missing => Live::Missing,
            Absent::Denied => Live::Denied,
        })
    });
    Ok(live.collect())
}

/// Servers before ZooKeeper 3.7 do not report the identities. The user is then taken to have a
/// login; without one, the server rejects the first interim ACL.
pub(super) fn user(client: &mut TreeClient) -> Result<User> {
    let request = Request { path: "/", op: code::WHO_AM_I, body: Vec::new() };
    let identities: Vec<ClientInfo> = decode(&client.send_all(&[request])?[0]).unwrap_or_default();
    let is_address = |identity: &ClientInfo| identity.auth_scheme == "ip";
    let has_login = identities.is_empty() || !identities.iter().all(is_address);
    let address = identities.into_iter().find(is_address).map(|identity| identity.user);
    Ok(User { has_login, address: address.unwrap_or_default() })
}
