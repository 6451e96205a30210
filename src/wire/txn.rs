//! Transactions: what the leader decides, the log keeps and every server applies.
//! Java: `zookeeper.jute` package `txn`, `server.util.SerializeUtils`.
//!
//! A server keeps and passes on a transaction only as an [`EncodedTxn`]. Code that needs the fields
//! decodes a [`TxnRecord`], which borrows them from those bytes.

use std::borrow::Cow;
use std::sync::Arc;

use super::encoded_acl::EncodedAcl;
use super::jute::{DecodeError, Put, Reader, Record, Result, record};
use super::op::code;

/// The encoded size of a [`TxnHeader`].
pub(crate) const HEADER_BYTES: usize = 32;

record! {
    TxnHeader {
        client_id: i64,
        cxid: i32,
        zxid: i64,
        /// Wall clock of the leader, milliseconds since 1970.
        time: i64,
        /// Op code of the body ([`Txn::op`]).
        op: i32,
    }
}
record! {
    /// The tree's digest after the transaction.
    TxnDigest { version: i32, digest: i64 }
}
impl Copy for TxnDigest {}
record! { CreateSessionTxn { timeout: i32 } }

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CloseSessionTxn<'a> {
    /// The ephemerals to delete; null: whatever the session owns.
    pub paths: Option<Vec<Cow<'a, str>>>,
}

/// create, create2 (ephemeral or not) – Java's `CreateTxn`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CreateTxn<'a> {
    pub path: Cow<'a, str>,
    pub data: Option<Cow<'a, [u8]>>,
    pub acl: EncodedAcl<'a>,
    pub ephemeral: bool,
    /// The parent's internal cversion after this create; −1: current + 1.
    pub parent_cversion: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CreateContainerTxn<'a> {
    pub path: Cow<'a, str>,
    pub data: Option<Cow<'a, [u8]>>,
    pub acl: EncodedAcl<'a>,
    pub parent_cversion: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CreateTtlTxn<'a> {
    pub path: Cow<'a, str>,
    pub data: Option<Cow<'a, [u8]>>,
    pub acl: EncodedAcl<'a>,
    pub parent_cversion: i32,
    /// Milliseconds.
    pub ttl: i64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SetDataTxn<'a> {
    pub path: Cow<'a, str>,
    pub data: Option<Cow<'a, [u8]>>,
    pub version: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SetAclTxn<'a> {
    pub path: Cow<'a, str>,
    pub acl: EncodedAcl<'a>,
    pub version: i32,
}

/// The body of a transaction. Sub-transactions of a multi are the same, without header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Txn<'a> {
    CreateSession(CreateSessionTxn),
    /// `None` in logs written without `closeSessionTxn.enabled`.
    CloseSession(Option<CloseSessionTxn<'a>>),
    Create(CreateTxn<'a>),
    /// Same body and effect as `Create`; the reply differs.
    Create2(CreateTxn<'a>),
    CreateContainer(CreateContainerTxn<'a>),
    CreateTtl(CreateTtlTxn<'a>),
    Delete(Cow<'a, str>),
    DeleteContainer(Cow<'a, str>),
    SetData(SetDataTxn<'a>),
    Reconfig(SetDataTxn<'a>),
    SetAcl(SetAclTxn<'a>),
    /// Path and version that a multi's check passed with.
    Check(Cow<'a, str>, i32),
    /// A request that failed; it uses up a zxid all the same.
    Error(i32),
    Multi(Vec<Txn<'a>>),
}

impl<'a> Txn<'a> {
    /// Op code under which the body is stored.
    pub fn op(&self) -> i32 {
        match self {
            Self::CreateSession(_) => code::CREATE_SESSION,
            Self::CloseSession(_) => code::CLOSE_SESSION,
            Self::Create(_) => code::CREATE,
            Self::Create2(_) => code::CREATE2,
            Self::CreateContainer(_) => code::CREATE_CONTAINER,
            Self::CreateTtl(_) => code::CREATE_TTL,
            Self::Delete(_) => code::DELETE,
            Self::DeleteContainer(_) => code::DELETE_CONTAINER,
            Self::SetData(_) => code::SET_DATA,
            Self::Reconfig(_) => code::RECONFIG,
            Self::SetAcl(_) => code::SET_ACL,
            Self::Check(..) => code::CHECK,
            Self::Error(_) => code::ERROR,
            Self::Multi(_) => code::MULTI,
        }
    }

    pub fn write_body(&self, out: &mut Vec<u8>) {
        match self {
            Self::CreateSession(t) => t.write(out),
            Self::CloseSession(None) => {}
            Self::CloseSession(Some(CloseSessionTxn { paths: None })) => out.put_i32(-1),
            Self::CloseSession(Some(CloseSessionTxn { paths: Some(paths) })) => {
                out.put_count(paths.len());
                paths.iter().for_each(|path| out.put_str(path));
            }
            Self::Create(t) | Self::Create2(t) => {
                write_znode(&t.path, t.data.as_deref(), &t.acl, out);
                out.put_bool(t.ephemeral);
                out.put_i32(t.parent_cversion);
            }
            Self::CreateContainer(t) => {
                write_znode(&t.path, t.data.as_deref(), &t.acl, out);
                out.put_i32(t.parent_cversion);
            }
            Self::CreateTtl(t) => {
                write_znode(&t.path, t.data.as_deref(), &t.acl, out);
                out.put_i32(t.parent_cversion);
                out.put_i64(t.ttl);
            }
            Self::Delete(path) | Self::DeleteContainer(path) => out.put_str(path),
            Self::SetData(t) | Self::Reconfig(t) => {
                out.put_str(&t.path);
                out.put_buffer(t.data.as_deref());
                out.put_i32(t.version);
            }
            Self::SetAcl(t) => {
                out.put_str(&t.path);
                out.extend_from_slice(t.acl.bytes());
                out.put_i32(t.version);
            }
            Self::Check(path, version) => {
                out.put_str(path);
                out.put_i32(*version);
            }
            Self::Error(err) => out.put_i32(*err),
            Self::Multi(txns) => {
                out.put_count(txns.len());
                for txn in txns {
                    out.put_i32(txn.op());
                    let start = out.len();
                    out.put_i32(0);
                    txn.write_body(out);
                    let len = (out.len() - start - 4) as i32;
                    out[start..start + 4].copy_from_slice(&len.to_be_bytes());
                }
            }
        }
    }

    /// Reads the body stored under `op`.
    pub fn read_body(op: i32, r: &mut Reader<'a>) -> Result<Self> {
        Ok(match op {
            code::CREATE_SESSION => Self::CreateSession(r.record()?),
            code::CLOSE_SESSION if is_bare(r.rest()) => Self::CloseSession(None),
            code::CLOSE_SESSION => {
                let paths = r.count()?.map(|count| (0..count).map(|_| r.str()).collect());
                Self::CloseSession(Some(CloseSessionTxn { paths: paths.transpose()? }))
            }
            code::CREATE => Self::Create(read_create(r)?),
            code::CREATE2 => Self::Create2(read_create(r)?),
            code::CREATE_CONTAINER => Self::CreateContainer(CreateContainerTxn {
                path: r.str()?,
                data: read_data(r)?,
                acl: EncodedAcl::read(r)?,
                parent_cversion: r.i32()?,
            }),
            code::CREATE_TTL => Self::CreateTtl(CreateTtlTxn {
                path: r.str()?,
                data: read_data(r)?,
                acl: EncodedAcl::read(r)?,
                parent_cversion: r.i32()?,
                ttl: r.i64()?,
            }),
            code::DELETE => Self::Delete(r.str()?),
            code::DELETE_CONTAINER => Self::DeleteContainer(r.str()?),
            code::SET_DATA => Self::SetData(read_set_data(r)?),
            code::RECONFIG => Self::Reconfig(read_set_data(r)?),
            code::SET_ACL => Self::SetAcl(SetAclTxn {
                path: r.str()?,
                acl: EncodedAcl::read(r)?,
                version: r.i32()?,
            }),
            code::CHECK => Self::Check(r.str()?, r.i32()?),
            code::ERROR => Self::Error(r.i32()?),
            code::MULTI => Self::Multi(read_multi(r)?),
            _ => return Err(DecodeError::BadValue { what: "transaction type", value: op as i64 }),
        })
    }
}

/// Writes the fields that every kind of create begins with.
fn write_znode(path: &str, data: Option<&[u8]>, acl: &EncodedAcl<'_>, out: &mut Vec<u8>) {
    out.put_str(path);
    out.put_buffer(data);
    out.extend_from_slice(acl.bytes());
}

/// Whether a closeSession has no paths: nothing follows, or a digest of version 2 does. Two paths
/// in the same twelve bytes would both be empty, which no path is.
fn is_bare(rest: &[u8]) -> bool {
    rest.is_empty() || rest.len() == 12 && rest.starts_with(&[0, 0, 0, 2])
}

/// Logs from before 3.4 lack `parentCVersion` (Java's `CreateTxnV0`).
#[inline]
fn read_create<'a>(r: &mut Reader<'a>) -> Result<CreateTxn<'a>> {
    Ok(CreateTxn {
        path: r.str()?,
        data: read_data(r)?,
        acl: EncodedAcl::read(r)?,
        ephemeral: r.bool()?,
        parent_cversion: if r.is_empty() { -1 } else { r.i32()? },
    })
}

#[inline]
fn read_set_data<'a>(r: &mut Reader<'a>) -> Result<SetDataTxn<'a>> {
    Ok(SetDataTxn { path: r.str()?, data: read_data(r)?, version: r.i32()? })
}

#[inline]
fn read_data<'a>(r: &mut Reader<'a>) -> Result<Option<Cow<'a, [u8]>>> {
    Ok(r.buffer()?.map(Cow::Borrowed))
}

fn read_multi<'a>(r: &mut Reader<'a>) -> Result<Vec<Txn<'a>>> {
    let n = r.count()?.unwrap_or(0);
    // The count is not verified yet, so it reserves only a little memory.
    let mut txns = Vec::with_capacity(n.min(16));
    for _ in 0..n {
        let op = r.i32()?;
        if op == code::MULTI {
            return Err(DecodeError::BadValue { what: "transaction inside a multi", value: 14 });
        }
        let body = r.buffer()?.unwrap_or_default();
        txns.push(Txn::read_body(op, &mut Reader::new(body))?);
    }
    Ok(txns)
}

/// When a transaction was made – wall clock of the leader, ms – by its bytes alone.
pub fn time_of(txn: &[u8]) -> Option<i64> {
    let time = txn.get(20..)?.first_chunk()?;
    Some(i64::from_be_bytes(*time))
}

/// A whole transaction: header, body and, if the leader computed one, digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnRecord<'a> {
    pub header: TxnHeader,
    pub txn: Txn<'a>,
    pub digest: Option<TxnDigest>,
}

impl<'a> TxnRecord<'a> {
    /// Decodes one record that fills `bytes`: what follows the body is the digest.
    #[inline]
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self> {
        let r = &mut Reader::new(bytes);
        let header: TxnHeader = r.record()?;
        let txn = Txn::read_body(header.op, r)?;
        let digest = if r.is_empty() { None } else { Some(r.record()?) };
        Ok(Self { header, txn, digest })
    }

    #[cfg(feature = "internals")]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = self.header.to_bytes();
        self.txn.write_body(&mut out);
        self.digest.iter().for_each(|digest| digest.write(&mut out));
        out
    }
}

/// A transaction as the log and the proposals have it. Invariant: the bytes decode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedTxn(Arc<[u8]>);

const DECODES: &str = "an `EncodedTxn` is valid";

impl EncodedTxn {
    /// Verifies a transaction that a peer has sent.
    pub fn parse(bytes: Arc<[u8]>) -> Result<Self> {
        TxnRecord::from_bytes(&bytes)?;
        Ok(Self(bytes))
    }

    /// Takes a transaction that this server has encoded, which needs no verification.
    pub(crate) fn from_written(bytes: Arc<[u8]>) -> Self {
        Self(bytes)
    }

    pub fn bytes(&self) -> &Arc<[u8]> {
        &self.0
    }

    pub(crate) fn into_bytes(self) -> Arc<[u8]> {
        self.0
    }

    #[inline]
    pub fn record(&self) -> TxnRecord<'_> {
        TxnRecord::from_bytes(&self.0).expect(DECODES)
    }

    /// Inlined, so that a caller loads only the fields that it uses.
    #[inline(always)]
    pub fn header(&self) -> TxnHeader {
        TxnHeader::from_bytes(&self.0[..HEADER_BYTES]).expect(DECODES)
    }

    /// The encoded body, and the digest after it.
    pub(crate) fn body(&self) -> &[u8] {
        &self.0[HEADER_BYTES..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_round_trips() {
        let record = TxnRecord {
            header: TxnHeader { client_id: 5, cxid: 6, zxid: 7, time: 8, op: code::MULTI },
            txn: Txn::Multi(vec![
                Txn::Delete("/a".into()),
                Txn::Error(-101),
                Txn::Create2(CreateTxn {
                    path: "/b".into(),
                    parent_cversion: 3,
                    ..CreateTxn::default()
                }),
            ]),
            digest: Some(TxnDigest { version: 2, digest: -9 }),
        };
        let bytes = record.to_bytes();
        assert_eq!(TxnRecord::from_bytes(&bytes), Ok(record));
        assert_eq!((time_of(&bytes), time_of(&bytes[..27])), (Some(8), None));
    }

    #[test]
    fn a_close_session_without_paths_may_have_a_digest() {
        let header = TxnHeader { client_id: 5, cxid: 6, zxid: 7, time: 8, op: code::CLOSE_SESSION };
        let lists = [None, Some(vec![]), Some(vec!["/abc".into()]), Some(vec!["/a".into(); 2])];
        let listed = lists.into_iter().map(|paths| Some(CloseSessionTxn { paths }));
        for txn in listed.chain([None]) {
            for digest in [None, Some(TxnDigest { version: 2, digest: 1 << 34 })] {
                let txn = Txn::CloseSession(txn.clone());
                let record = TxnRecord { header: header.clone(), txn, digest };
                assert_eq!(TxnRecord::from_bytes(&record.to_bytes()), Ok(record));
            }
        }
    }

    #[test]
    fn a_multi_inside_a_multi_is_refused() {
        let inner = Txn::Multi(vec![Txn::Multi(vec![])]);
        let mut bytes = Vec::new();
        inner.write_body(&mut bytes);
        assert!(Txn::read_body(code::MULTI, &mut Reader::new(&bytes)).is_err());
    }
}
