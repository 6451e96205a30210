//! MD5 (RFC 1321), for SASL DIGEST-MD5 and `digestAlg=MD5`. It is broken: do not use it elsewhere.

/// The rotation amounts of each round.
const ROTATIONS: [[u32; 4]; 4] =
    [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];

/// The digest of the concatenated parts.
pub fn md5(parts: &[&[u8]]) -> [u8; 16] {
    let mut bytes = parts.concat();
    let bits = 8 * bytes.len() as u64;
    bytes.push(0x80);
    bytes.resize(bytes.len().next_multiple_of(64), 0);
    if bits / 8 % 64 > 55 {
        bytes.resize(bytes.len() + 64, 0);
    }
    let end = bytes.len() - 8;
    bytes[end..].copy_from_slice(&bits.to_le_bytes());

    // The integer parts of 2^32 · |sin n|, for n from 1 to 64.
    let sines: [u32; 64] =
        std::array::from_fn(|n| ((n as f64 + 1.0).sin().abs() * 2f64.powi(32)) as u32);
    let mut state = [0x6745_2301u32, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];
    for block in bytes.chunks_exact(64) {
        let word = |n: usize| {
            let four = [block[4 * n], block[4 * n + 1], block[4 * n + 2], block[4 * n + 3]];
            u32::from_le_bytes(four)
        };
        let [mut a, mut b, mut c, mut d] = state;
        for (step, sine) in sines.iter().enumerate() {
            let (mixed, n) = match step / 16 {
                0 => (b & c | !b & d, step),
                1 => (d & b | !d & c, 5 * step + 1),
                2 => (b ^ c ^ d, 3 * step + 5),
                _ => (c ^ (b | !d), 7 * step),
            };
            let added = a.wrapping_add(mixed).wrapping_add(*sine).wrapping_add(word(n % 16));
            let rotated = added.rotate_left(ROTATIONS[step / 16][step % 4]);
            (a, d, c, b) = (d, c, b, b.wrapping_add(rotated));
        }
        for (total, part) in state.iter_mut().zip([a, b, c, d]) {
            *total = total.wrapping_add(part);
        }
    }
    let mut digest = [0; 16];
    for (four, word) in digest.chunks_exact_mut(4).zip(state) {
        four.copy_from_slice(&word.to_le_bytes());
    }
    digest
}

/// Lowercase hexadecimal.
pub fn hex(digest: [u8; 16]) -> String {
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_around_the_block_boundary() {
        let table = [
            (0, "d41d8cd98f00b204e9800998ecf8427e"),
            (1, "0cc175b9c0f1b6a831c399e269772661"),
            (55, "ef1772b6dff9a122358552954ad0df65"),
            (56, "3b0c8ac703f828b04c6c197006d17218"),
            (63, "b06521f39153d618550606be297466d5"),
            (64, "014842d480b571495a4a0363793f7367"),
            (65, "c743a45e0d2e6a95cb859adae0248435"),
            (1000, "cabe45dcc9ae5b66ba86600cca6b8ba8"),
        ];
        for (length, expected) in table {
            assert_eq!(hex(md5(&[&vec![b'a'; length]])), expected, "{length} bytes");
        }
        assert_eq!(md5(&[b"ab", b"", b"c"]), md5(&[b"abc"]));
    }
}
