//! The ACL id and the stat of a znode in about 20 bytes instead of 64.
//!
//! | bytes | content |
//! |---|---|
//! | 1 | the length of this encoding |
//! | 4 | the ACL id |
//! | 5 | the width of each of the nine fields, in four bits |
//! | 0 to 8 each | the fields, little-endian, without leading zeros |
//!
//! `mzxid` and `pzxid` are relative to `czxid`, and `mtime` to `ctime`, so most fields are small.
//! The format exists only in memory.

use super::acl::AclId;
use crate::wire::StatPersisted;

const FIELDS: usize = 9;
const HEADER: usize = 10;

/// An encoding on the stack.
pub(super) struct Packed([u8; HEADER + 8 * FIELDS]);

impl Packed {
    #[inline]
    pub fn new(acl: AclId, stat: &StatPersisted) -> Self {
        let (mut bytes, mut end, mut widths) = ([0; HEADER + 8 * FIELDS], HEADER, 0);
        // Without a loop, the compiler sees that each field fits.
        let mut put = |i: u32, field: i64| {
            bytes[end..end + 8].copy_from_slice(&field.to_le_bytes());
            let width = 8 - field.leading_zeros() / 8;
            widths |= u64::from(width) << (4 * i);
            end += width as usize;
        };
        put(0, stat.czxid);
        put(1, stat.mzxid.wrapping_sub(stat.czxid));
        put(2, stat.pzxid.wrapping_sub(stat.czxid));
        put(3, stat.ctime);
        put(4, stat.mtime.wrapping_sub(stat.ctime));
        put(5, stat.ephemeral_owner);
        put(6, i64::from(stat.version as u32));
        put(7, i64::from(stat.cversion as u32));
        put(8, i64::from(stat.aversion as u32));
        bytes[0] = end as u8;
        bytes[1..5].copy_from_slice(&acl.0.to_le_bytes());
        bytes[5..HEADER].copy_from_slice(&widths.to_le_bytes()[..5]);
        Self(bytes)
    }

    pub fn bytes(&self) -> &[u8] {
        &self.0[..len(&self.0)]
    }
}

/// The length of the encoding that `bytes` starts with.
#[inline]
pub(super) fn len(bytes: &[u8]) -> usize {
    usize::from(bytes[0])
}

#[inline]
pub(super) fn acl(bytes: &[u8]) -> AclId {
    AclId(u32::from_le_bytes([bytes[1], bytes[2], bytes[3], bytes[4]]))
}

pub(super) fn stat(bytes: &[u8]) -> StatPersisted {
    // One load takes the eight bytes that end with a field. The header keeps it within bounds.
    let ending_at = |end: usize| {
        u64::from_le_bytes(bytes[end - 8..end].try_into().expect("a range of eight bytes"))
    };
    let (mut widths, mut end) = (ending_at(HEADER) >> 24, HEADER);
    let mut next = || {
        let width = widths as u32 & 0xf;
        widths >>= 4;
        end += width as usize;
        if width == 0 { 0 } else { (ending_at(end) >> (64 - 8 * width)) as i64 }
    };
    let czxid = next();
    let (mzxid, pzxid) = (czxid.wrapping_add(next()), czxid.wrapping_add(next()));
    let ctime = next();
    let (mtime, ephemeral_owner) = (ctime.wrapping_add(next()), next());
    let (version, cversion, aversion) = (next() as i32, next() as i32, next() as i32);
    StatPersisted {
        czxid,
        mzxid,
        ctime,
        mtime,
        version,
        cversion,
        aversion,
        ephemeral_owner,
        pzxid,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::hash::Seed;
    use std::hash::BuildHasher;

    #[test]
    fn fields_of_every_width_and_sign_round_trip() {
        for round in 0..5_000_u64 {
            let field = |n: u64| match Seed(1, 2).hash_one((round, n)) {
                random if random % 8 == 0 => [0, -1, i64::MIN, i64::MAX][random as usize / 8 % 4],
                random => random as i64 >> (random / 8 % 64),
            };
            let original = StatPersisted {
                czxid: field(0),
                mzxid: field(1),
                ctime: field(2),
                mtime: field(3),
                version: field(4) as i32,
                cversion: field(5) as i32,
                aversion: field(6) as i32,
                ephemeral_owner: field(7),
                pzxid: field(8),
            };
            let packed = Packed::new(AclId(field(9) as u32), &original);
            assert_eq!((acl(packed.bytes()).0, stat(packed.bytes())), (field(9) as u32, original));
        }
    }

    #[test]
    fn a_new_znode_of_an_ensemble_takes_21_bytes() {
        let (zxid, time) = (200 << 32 | 1_000_000, 1_800_000_000_000);
        let zxids = StatPersisted { czxid: zxid, mzxid: zxid, pzxid: zxid, ..Default::default() };
        let stat = StatPersisted { ctime: time, mtime: time, ..zxids };
        assert_eq!(Packed::new(AclId::OPEN, &stat).bytes().len(), 21);
    }
}
