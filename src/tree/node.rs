//! One znode in memory: 40 bytes and one heap block that holds stat, name and data.
//! Knows neither its path nor the tree. Java: `DataNode`, `EphemeralType`.

use std::sync::Arc;

use crate::wire::{Stat, StatPersisted};

use super::acl::AclId;
use super::packed::{self, Packed};

/// A place in the slab. Valid while the read or write guard under which it was found is held:
/// places of deleted nodes are used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub(super) u32);

impl NodeId {
    /// "No such node" in links.
    pub(super) const NONE: Self = Self(u32::MAX);

    pub(super) fn some(self) -> Option<Self> {
        (self != Self::NONE).then_some(self)
    }
}

/// What `ephemeralOwner` says about a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum EphemeralKind {
    /// Persistent.
    Void = 0,
    /// Deleted when its session closes.
    Normal = 1,
    /// Deleted some time after its last child.
    Container = 2,
    /// Deleted when childless and unchanged for its time to live.
    Ttl = 3,
}

/// The owner of every container node.
pub const CONTAINER_OWNER: i64 = i64::MIN;
/// The longest time to live of a node, milliseconds.
pub const MAX_TTL: i64 = 0xff_ffff_ffff;
const EXTENDED_MASK: i64 = 0xff00_0000_0000_0000_u64 as i64;
const FEATURE_MASK: i64 = 0x00ff_ff00_0000_0000;

/// How to read `ephemeralOwner`: the properties `zookeeper.extendedTypesEnabled` and
/// `zookeeper.emulate353TTLNodes`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OwnerRules {
    pub extended_types: bool,
    pub emulate_353: bool,
}

impl OwnerRules {
    /// An owner that Java would refuse – the prefix of extended types, but none that is known –
    /// is taken for a session's. A TTL node is one even where none may be created: as a session's
    /// it would go at the next start, since there is no such session.
    pub fn kind(self, owner: i64) -> EphemeralKind {
        let ttl = |o: i64| o & EXTENDED_MASK == EXTENDED_MASK && o & FEATURE_MASK == 0;
        match owner {
            0 => EphemeralKind::Void,
            CONTAINER_OWNER => EphemeralKind::Container,
            o if ttl(o) || self.extended_types && self.emulate_353 && o < 0 => EphemeralKind::Ttl,
            _ => EphemeralKind::Normal,
        }
    }
}

/// The owner of a node that lives `ttl` milliseconds; `None` when out of range.
pub fn ttl_owner(ttl: i64) -> Option<i64> {
    (1..=MAX_TTL).contains(&ttl).then_some(EXTENDED_MASK | ttl)
}

/// The time to live, milliseconds, in the owner of a TTL node.
pub fn ttl_of(owner: i64) -> i64 {
    owner & MAX_TTL
}

/// A block up to this size is copied when its znode is; a bigger one is shared with frozen views.
pub(super) const SHARED_FROM: usize = 1024;

/// The [`Packed`] ACL id and stat of a node, and its content: heading, name and data, end to end.
/// The heading is one number, seven bits a byte, low bits first: length of the name << 3 |
/// kind << 1 | whether data is not null.
#[derive(Debug, Clone)]
enum Blob {
    Own(Box<[u8]>),
    Shared(Box<SharedBlob>),
}

/// A stat change must not copy large content.
#[derive(Debug, Clone)]
struct SharedBlob {
    stat: Box<[u8]>,
    content: Arc<Vec<u8>>,
}

/// The value of a large znode, or its encoded children, which later changes do not affect.
#[derive(Debug)]
pub(crate) struct SharedValue {
    content: Arc<Vec<u8>>,
    start: usize,
}

impl From<Arc<Vec<u8>>> for SharedValue {
    fn from(content: Arc<Vec<u8>>) -> Self {
        Self { content, start: 0 }
    }
}

impl SharedValue {
    pub fn bytes(&self) -> &[u8] {
        &self.content[self.start..]
    }
}

impl Blob {
    fn new(stat: &Packed, name: &[u8], kind: EphemeralKind, data: Option<&[u8]>) -> Self {
        let (stat, payload) = (stat.bytes(), data.unwrap_or_default());
        let mut heading = name.len() << 3 | (kind as usize) << 1 | usize::from(data.is_some());
        let heading_len = (usize::BITS - heading.leading_zeros()).div_ceil(7).max(1) as usize;
        let len = heading_len + name.len() + payload.len();
        let prefix = if len < SHARED_FROM { stat } else { &[] };
        let mut bytes = Vec::with_capacity(prefix.len() + len);
        bytes.extend_from_slice(prefix);
        while heading >= 0x80 {
            bytes.push(heading as u8 | 0x80);
            heading >>= 7;
        }
        bytes.push(heading as u8);
        bytes.extend_from_slice(name);
        bytes.extend_from_slice(payload);
        if len < SHARED_FROM {
            return Self::Own(bytes.into_boxed_slice());
        }
        Self::Shared(Box::new(SharedBlob { stat: stat.into(), content: Arc::new(bytes) }))
    }

    /// Bytes that start with the packed stat.
    #[inline]
    fn stat(&self) -> &[u8] {
        match self {
            Self::Own(bytes) => bytes,
            Self::Shared(shared) => &shared.stat,
        }
    }

    #[inline]
    fn content(&self) -> &[u8] {
        match self {
            Self::Own(bytes) => &bytes[packed::len(bytes)..],
            Self::Shared(shared) => &shared.content,
        }
    }

    fn set_stat(&mut self, stat: &Packed) {
        let (new, old_len) = (stat.bytes(), packed::len(self.stat()));
        match self {
            Self::Own(bytes) if old_len == new.len() => bytes[..old_len].copy_from_slice(new),
            Self::Own(bytes) => *bytes = [new, &bytes[old_len..]].concat().into(),
            Self::Shared(shared) if old_len == new.len() => shared.stat.copy_from_slice(new),
            Self::Shared(shared) => shared.stat = new.into(),
        }
    }

    /// All bytes that end with the data, unless a frozen view or a reply shares them.
    fn exclusive(&mut self) -> Option<&mut [u8]> {
        match self {
            Self::Own(bytes) => Some(bytes),
            Self::Shared(shared) => Arc::get_mut(&mut shared.content).map(Vec::as_mut_slice),
        }
    }

    /// The heading, and what follows it.
    #[inline]
    fn split(&self) -> (usize, &[u8]) {
        match self.content() {
            [only @ ..0x80, rest @ ..] => (usize::from(*only), rest),
            [low, high @ ..0x80, rest @ ..] => {
                (usize::from(low & 0x7f) | usize::from(*high) << 7, rest)
            }
            bytes => split_long_heading(bytes),
        }
    }
}

/// [`Blob::split`] for a name of 2,048 bytes or more.
#[cold]
fn split_long_heading(bytes: &[u8]) -> (usize, &[u8]) {
    let len = bytes.iter().position(|b| b & 0x80 == 0).map_or(0, |last| last + 1);
    let (heading, rest) = bytes.split_at(len);
    (heading.iter().rfold(0, |high, b| high << 7 | usize::from(b & 0x7f)), rest)
}

/// A znode. Links are kept by [`super::slab::Slab`].
#[derive(Debug, Clone)]
pub struct Znode {
    pub(super) parent: NodeId,
    pub(super) first_child: NodeId,
    /// The next child of the same parent.
    pub(super) next_sibling: NodeId,
    /// The previous child of the same parent; the first child's points at the last.
    pub(super) prev_sibling: NodeId,
    pub(super) child_count: u32,
    /// This node's share in the tree's digest; 0 when it has none.
    pub(super) digest: u32,
    blob: Blob,
}

impl Znode {
    /// A clone that shares no heap block with this znode.
    pub(super) fn deep_copy(&self) -> Self {
        let mut copy = self.clone();
        if let Blob::Shared(shared) = &mut copy.blob {
            Arc::make_mut(&mut shared.content);
        }
        copy
    }

    pub(super) fn new(
        name: &str,
        kind: EphemeralKind,
        data: Option<&[u8]>,
        acl: AclId,
        stat: &StatPersisted,
    ) -> Self {
        Self::with_blob(Blob::new(&Packed::new(acl, stat), name.as_bytes(), kind, data))
    }

    fn with_blob(blob: Blob) -> Self {
        Self {
            parent: NodeId::NONE,
            first_child: NodeId::NONE,
            next_sibling: NodeId::NONE,
            prev_sibling: NodeId::NONE,
            child_count: 0,
            digest: 0,
            blob,
        }
    }

    /// A free place. It has no stat, name or data to ask for.
    pub(super) fn vacant() -> Self {
        Self::with_blob(Blob::Own(Box::default()))
    }

    #[inline]
    pub(super) fn is_vacant(&self) -> bool {
        self.blob.stat().is_empty()
    }

    /// The heap block, for prefetching.
    #[inline]
    pub(super) fn block(&self) -> &[u8] {
        self.blob.stat()
    }

    /// The last part of the path; "" for the root.
    pub fn name(&self) -> &str {
        // A blob is only ever made of a `&str`.
        std::str::from_utf8(self.name_bytes()).expect("the name of a node is UTF-8")
    }

    /// [`Znode::name`] as bytes, unchecked and so cheaper.
    #[inline]
    pub fn name_bytes(&self) -> &[u8] {
        let (heading, rest) = self.blob.split();
        &rest[..heading >> 3]
    }

    /// Null and empty data differ.
    #[inline]
    pub fn data(&self) -> Option<&[u8]> {
        let (heading, rest) = self.blob.split();
        (heading & 1 == 1).then(|| &rest[heading >> 3..])
    }

    /// The data without a copy, if it has at least `min_len` bytes and can be shared.
    pub(crate) fn shared_value(&self, min_len: usize) -> Option<SharedValue> {
        let Blob::Shared(shared) = &self.blob else { return None };
        let len = self.data_len();
        let start = shared.content.len() - len;
        (len >= min_len).then(|| SharedValue { content: Arc::clone(&shared.content), start })
    }

    /// Bytes of data; 0 for null.
    #[inline]
    pub fn data_len(&self) -> usize {
        self.data().map_or(0, <[u8]>::len)
    }

    pub(super) fn set_stat(&mut self, acl: AclId, stat: &StatPersisted) {
        self.blob.set_stat(&Packed::new(acl, stat));
    }

    pub(super) fn set_data(&mut self, data: Option<&[u8]>, stat: &StatPersisted) {
        let stat = Packed::new(self.acl_id(), stat);
        let fits = self.data().map(<[u8]>::len) == data.map(<[u8]>::len);
        match (self.blob.exclusive(), data) {
            (Some(bytes), Some(data)) if fits => {
                let at = bytes.len() - data.len();
                bytes[at..].copy_from_slice(data);
                self.blob.set_stat(&stat);
            }
            _ => self.blob = Blob::new(&stat, self.name_bytes(), self.kind(), data),
        }
    }

    #[inline]
    pub fn kind(&self) -> EphemeralKind {
        match self.blob.split().0 >> 1 & 3 {
            0 => EphemeralKind::Void,
            1 => EphemeralKind::Normal,
            2 => EphemeralKind::Container,
            _ => EphemeralKind::Ttl,
        }
    }

    #[inline]
    pub fn num_children(&self) -> usize {
        self.child_count as usize
    }

    /// For [`super::DataTree::acl`].
    #[inline]
    pub fn acl_id(&self) -> AclId {
        packed::acl(self.blob.stat())
    }

    /// This node's share in the tree's digest: what [`super::node_digest`] gives for it. 0 when
    /// digests are off.
    pub fn digest(&self) -> i64 {
        i64::from(self.digest)
    }

    pub fn parent(&self) -> Option<NodeId> {
        self.parent.some()
    }

    /// What clients see.
    pub fn stat(&self) -> Stat {
        self.visible(&self.persisted())
    }

    /// [`Znode::stat`], given [`Znode::persisted`].
    pub(super) fn visible(&self, stat: &StatPersisted) -> Stat {
        let children = self.child_count as i32;
        let is_ephemeral = stat.ephemeral_owner != 0 && self.kind() == EphemeralKind::Normal;
        Stat {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            cversion: stat.cversion.wrapping_mul(2).wrapping_sub(children),
            aversion: stat.aversion,
            ephemeral_owner: if is_ephemeral { stat.ephemeral_owner } else { 0 },
            data_length: self.data_len() as i32,
            num_children: children,
            pzxid: stat.pzxid,
        }
    }

    /// What snapshots keep and digests hash: the internal cversion, the raw owner.
    pub fn persisted(&self) -> StatPersisted {
        packed::stat(self.blob.stat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_40_bytes() {
        assert_eq!(size_of::<Blob>(), 16);
        assert_eq!(size_of::<Znode>(), 40);
    }

    #[test]
    fn name_kind_and_data_come_back_out_of_the_blob() {
        use EphemeralKind::*;
        let names = [0, 1, 15, 16, 2047, 2048, 70_000].map(|len| "x".repeat(len));
        let data: [Option<&[u8]>; 4] = [None, Some(b""), Some(b"data"), Some(&[7; 5000])];
        for name in names.iter().map(String::as_str) {
            for kind in [Void, Normal, Container, Ttl] {
                for data in data {
                    let stat = StatPersisted::default();
                    let node = Znode::new(name, kind, data, AclId::OPEN, &stat);
                    assert_eq!((node.name(), node.kind(), node.data()), (name, kind, data));
                    assert!(!node.is_vacant());
                }
            }
        }
        assert!(Znode::vacant().is_vacant());
    }

    #[test]
    fn a_change_keeps_the_rest_of_the_node_and_does_not_affect_a_clone() {
        let values: [Option<&[u8]>; 5] =
            [None, Some(b"one"), Some(b"two"), Some(&[1; 5000]), Some(&[2; 5000])];
        let stat = |version| StatPersisted { version, ..StatPersisted::default() };
        let view = |n: &Znode| (n.name().len(), n.data().map(Vec::from), n.acl_id(), n.persisted());
        for (before, after) in values.iter().flat_map(|a| values.map(|b| (*a, b))) {
            for (version, is_frozen) in [(2, false), (2, true), (70_000, false), (0, true)] {
                let mut node = Znode::new("ab", EphemeralKind::Void, before, AclId(3), &stat(1));
                let frozen = is_frozen.then(|| node.clone());
                node.set_data(after, &stat(version));
                assert_eq!(view(&node), (2, after.map(Vec::from), AclId(3), stat(version)));
                node.set_stat(AclId(4), &stat(3));
                assert_eq!(view(&node), (2, after.map(Vec::from), AclId(4), stat(3)));
                let original = (2, before.map(Vec::from), AclId(3), stat(1));
                assert!(frozen.is_none_or(|frozen| view(&frozen) == original));
            }
        }
    }

    #[test]
    fn owners() {
        use EphemeralKind::*;
        let plain = OwnerRules::default();
        let extended = OwnerRules { extended_types: true, emulate_353: false };
        let emulate = OwnerRules { extended_types: true, emulate_353: true };
        let ttl = 0xff00_0000_0000_1388_u64 as i64;
        let old_ttl = 0x8000_0000_0000_1388_u64 as i64;
        let rows = [
            (0, Void, Void, Void),
            (0x1000_0000_0000_0001, Normal, Normal, Normal),
            (CONTAINER_OWNER, Container, Container, Container),
            (ttl, Ttl, Ttl, Ttl),
            (old_ttl, Normal, Normal, Ttl),
        ];
        for (owner, a, b, c) in rows {
            let kinds = [plain.kind(owner), extended.kind(owner), emulate.kind(owner)];
            assert_eq!(kinds, [a, b, c], "{owner:x}");
        }
        assert_eq!((ttl_owner(5000), ttl_of(ttl), ttl_of(old_ttl)), (Some(ttl), 5000, 5000));
        assert_eq!((ttl_owner(0), ttl_owner(-1), ttl_owner(MAX_TTL + 1)), (None, None, None));
    }
}
