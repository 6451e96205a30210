//! SHA-2 (FIPS 180-4) and SHA-3 (FIPS 202), for digest ACLs with a `digestAlg` other than SHA-1,
//! and for session passwords. Inputs are short, so the code is simple rather than fast. Pure.

/// The first 64 bits of the fractional parts of the cube roots of the first 80 primes.
const ROUND_CONSTANTS: [u64; 80] = [
    0x428a_2f98_d728_ae22,
    0x7137_4491_23ef_65cd,
    0xb5c0_fbcf_ec4d_3b2f,
    0xe9b5_dba5_8189_dbbc,
    0x3956_c25b_f348_b538,
    0x59f1_11f1_b605_d019,
    0x923f_82a4_af19_4f9b,
    0xab1c_5ed5_da6d_8118,
    0xd807_aa98_a303_0242,
    0x1283_5b01_4570_6fbe,
    0x2431_85be_4ee4_b28c,
    0x550c_7dc3_d5ff_b4e2,
    0x72be_5d74_f27b_896f,
    0x80de_b1fe_3b16_96b1,
    0x9bdc_06a7_25c7_1235,
    0xc19b_f174_cf69_2694,
    0xe49b_69c1_9ef1_4ad2,
    0xefbe_4786_384f_25e3,
    0x0fc1_9dc6_8b8c_d5b5,
    0x240c_a1cc_77ac_9c65,
    0x2de9_2c6f_592b_0275,
    0x4a74_84aa_6ea6_e483,
    0x5cb0_a9dc_bd41_fbd4,
    0x76f9_88da_8311_53b5,
    0x983e_5152_ee66_dfab,
    0xa831_c66d_2db4_3210,
    0xb003_27c8_98fb_213f,
    0xbf59_7fc7_beef_0ee4,
    0xc6e0_0bf3_3da8_8fc2,
    0xd5a7_9147_930a_a725,
    0x06ca_6351_e003_826f,
    0x1429_2967_0a0e_6e70,
    0x27b7_0a85_46d2_2ffc,
    0x2e1b_2138_5c26_c926,
    0x4d2c_6dfc_5ac4_2aed,
    0x5338_0d13_9d95_b3df,
    0x650a_7354_8baf_63de,
    0x766a_0abb_3c77_b2a8,
    0x81c2_c92e_47ed_aee6,
    0x9272_2c85_1482_353b,
    0xa2bf_e8a1_4cf1_0364,
    0xa81a_664b_bc42_3001,
    0xc24b_8b70_d0f8_9791,
    0xc76c_51a3_0654_be30,
    0xd192_e819_d6ef_5218,
    0xd699_0624_5565_a910,
    0xf40e_3585_5771_202a,
    0x106a_a070_32bb_d1b8,
    0x19a4_c116_b8d2_d0c8,
    0x1e37_6c08_5141_ab53,
    0x2748_774c_df8e_eb99,
    0x34b0_bcb5_e19b_48a8,
    0x391c_0cb3_c5c9_5a63,
    0x4ed8_aa4a_e341_8acb,
    0x5b9c_ca4f_7763_e373,
    0x682e_6ff3_d6b2_b8a3,
    0x748f_82ee_5def_b2fc,
    0x78a5_636f_4317_2f60,
    0x84c8_7814_a1f0_ab72,
    0x8cc7_0208_1a64_39ec,
    0x90be_fffa_2363_1e28,
    0xa450_6ceb_de82_bde9,
    0xbef9_a3f7_b2c6_7915,
    0xc671_78f2_e372_532b,
    0xca27_3ece_ea26_619c,
    0xd186_b8c7_21c0_c207,
    0xeada_7dd6_cde0_eb1e,
    0xf57d_4f7f_ee6e_d178,
    0x06f0_67aa_7217_6fba,
    0x0a63_7dc5_a2c8_98a6,
    0x113f_9804_bef9_0dae,
    0x1b71_0b35_131c_471b,
    0x28db_77f5_2304_7d84,
    0x32ca_ab7b_40c7_2493,
    0x3c9e_be0a_15c9_bebc,
    0x431d_67c4_9c10_0d4c,
    0x4cc5_d4be_cb3e_42b6,
    0x597f_299c_fc65_7e2a,
    0x5fcb_6fab_3ad6_faec,
    0x6c44_198c_4a47_5817,
];
/// The first 64 bits of the fractional parts of the square roots of the first 16 primes.
const INITIAL_VALUES: [u64; 16] = [
    0x6a09_e667_f3bc_c908,
    0xbb67_ae85_84ca_a73b,
    0x3c6e_f372_fe94_f82b,
    0xa54f_f53a_5f1d_36f1,
    0x510e_527f_ade6_82d1,
    0x9b05_688c_2b3e_6c1f,
    0x1f83_d9ab_fb41_bd6b,
    0x5be0_cd19_137e_2179,
    0xcbbb_9d5d_c105_9ed8,
    0x629a_292a_367c_d507,
    0x9159_015a_3070_dd17,
    0x152f_ecd8_f70e_5939,
    0x6733_2667_ffc0_0b31,
    0x8eb4_4a87_6858_1511,
    0xdb0c_2e0d_64f9_8fa7,
    0x47b5_481d_befa_4fa4,
];

/// Defines SHA-2 for one word size, given the rotation and shift amounts of Σ0, Σ1, σ0 and σ1.
macro_rules! sha2 {
    ($name:ident, $word:ident, $rounds:expr, $big_sigmas:expr, $small_sigmas:expr) => {
        fn $name(bytes: &[u8], mut hash: [$word; 8]) -> Vec<u8> {
            const SIZE: usize = size_of::<$word>();
            let big_sigma = |x: $word, by: [u32; 3]| {
                x.rotate_right(by[0]) ^ x.rotate_right(by[1]) ^ x.rotate_right(by[2])
            };
            let small_sigma = |x: $word, by: [u32; 3]| {
                x.rotate_right(by[0]) ^ x.rotate_right(by[1]) ^ (x >> by[2])
            };
            let mut padded = [bytes, &[0x80]].concat();
            // The last two words of the final block hold the message length.
            padded.resize((padded.len() + 2 * SIZE).next_multiple_of(16 * SIZE) - 8, 0);
            padded.extend_from_slice(&(8 * bytes.len() as u64).to_be_bytes());
            for block in padded.chunks_exact(16 * SIZE) {
                let mut words: Vec<$word> = block
                    .chunks_exact(SIZE)
                    .map(|word| word.iter().fold(0, |all, byte| all << 8 | $word::from(*byte)))
                    .collect();
                for n in 16..$rounds {
                    let parts =
                        [words[n - 16], small_sigma(words[n - 15], $small_sigmas[0]), words[n - 7]];
                    let last = small_sigma(words[n - 2], $small_sigmas[1]);
                    words.push(parts.into_iter().fold(last, $word::wrapping_add));
                }
                let [mut a, mut b, mut c, mut d, mut e, mut f, mut g, mut h] = hash;
                for (word, constant) in words.into_iter().zip(ROUND_CONSTANTS) {
                    let constant = (constant >> (64 - 8 * SIZE)) as $word;
                    let parts = [h, e & f ^ !e & g, constant, word];
                    let t1 =
                        parts.into_iter().fold(big_sigma(e, $big_sigmas[1]), $word::wrapping_add);
                    let t2 = big_sigma(a, $big_sigmas[0]).wrapping_add(a & b ^ a & c ^ b & c);
                    (h, g, f, e) = (g, f, e, d.wrapping_add(t1));
                    (d, c, b, a) = (c, b, a, t1.wrapping_add(t2));
                }
                for (total, part) in hash.iter_mut().zip([a, b, c, d, e, f, g, h]) {
                    *total = total.wrapping_add(part);
                }
            }
            hash.into_iter().flat_map($word::to_be_bytes).collect()
        }
    };
}

sha2!(sha2_32, u32, 64, [[2, 13, 22], [6, 11, 25]], [[7, 18, 3], [17, 19, 10]]);
sha2!(sha2_64, u64, 80, [[28, 34, 39], [14, 18, 41]], [[1, 8, 7], [19, 61, 6]]);

/// `bits` is 224, 256, 384 or 512.
pub fn sha2(bits: usize, bytes: &[u8]) -> Vec<u8> {
    let start = |from: usize| std::array::from_fn(|n| INITIAL_VALUES[from + n]);
    let halves =
        |from: usize, by: u32| std::array::from_fn(|n| (INITIAL_VALUES[from + n] >> by) as u32);
    let mut hash = match bits {
        224 => sha2_32(bytes, halves(8, 0)),
        256 => sha2_32(bytes, halves(0, 32)),
        384 => sha2_64(bytes, start(8)),
        _ => sha2_64(bytes, start(0)),
    };
    hash.truncate(bits / 8);
    hash
}

/// `bits` is 224, 256, 384 or 512.
pub fn sha3(bits: usize, bytes: &[u8]) -> Vec<u8> {
    let block = 200 - bits / 4;
    let mut padded = [bytes, &[6]].concat();
    padded.resize(padded.len().next_multiple_of(block), 0);
    if let Some(last) = padded.last_mut() {
        *last |= 0x80;
    }
    // Five rows of five words.
    let mut state = [0u64; 25];
    for block in padded.chunks_exact(block) {
        for (word, bytes) in state.iter_mut().zip(block.chunks_exact(8)) {
            *word ^= bytes.iter().rev().fold(0, |all, byte| all << 8 | u64::from(*byte));
        }
        permute(&mut state);
    }
    state.into_iter().flat_map(u64::to_le_bytes).take(bits / 8).collect()
}

/// Keccak-f\[1600\].
fn permute(state: &mut [u64; 25]) {
    // The LFSR that generates the round constants.
    let mut lfsr = 1u8;
    for _ in 0..24 {
        let columns: [u64; 5] =
            std::array::from_fn(|x| (0..5).fold(0, |c, y| c ^ state[x + 5 * y]));
        for (n, word) in state.iter_mut().enumerate() {
            *word ^= columns[(n + 4) % 5] ^ columns[(n + 1) % 5].rotate_left(1);
        }
        let (mut at, mut carried) = ((1, 0), state[1]);
        for step in 1..25 {
            at = (at.1, (2 * at.0 + 3 * at.1) % 5);
            let rotated = carried.rotate_left(step * (step + 1) / 2 % 64);
            carried = std::mem::replace(&mut state[at.0 + 5 * at.1], rotated);
        }
        for row in state.chunks_exact_mut(5) {
            let old = [row[0], row[1], row[2], row[3], row[4]];
            for (x, word) in row.iter_mut().enumerate() {
                *word ^= !old[(x + 1) % 5] & old[(x + 2) % 5];
            }
        }
        for bit in 0..7 {
            state[0] ^= u64::from(lfsr & 1) << ((1 << bit) - 1);
            lfsr = (lfsr << 1) ^ ((lfsr >> 7) * 0x71);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex_prefix(hash: Vec<u8>) -> String {
        hash[..8].iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// The expected values are from openssl, for lengths around the block boundaries.
    #[test]
    fn digests_match_openssl() {
        for (bits, length, hash) in [
            (224, 0, "d14a028c2a3a2bc9"),
            (224, 3, "ed782653bfec275c"),
            (224, 55, "fb0bd626a70c2854"),
            (224, 64, "a88cd5cde6d6fe91"),
            (224, 133, "e4472c43c059671d"),
            (256, 0, "e3b0c44298fc1c14"),
            (256, 3, "9834876dcfb05cb1"),
            (256, 55, "9f4390f8d30c2dd9"),
            (256, 64, "ffe054fe7ae0cb6d"),
            (256, 133, "d8daa29582b1421a"),
            (384, 0, "38b060a751ac9638"),
            (384, 3, "8e07e5bdd64aa375"),
            (384, 111, "3c37955051cb5c30"),
            (384, 128, "edb12730a366098b"),
            (384, 261, "78c8c35463bee961"),
            (512, 0, "cf83e1357eefb8bd"),
            (512, 3, "d6f644b19812e97b"),
            (512, 111, "fa9121c7b32b9e01"),
            (512, 128, "b73d1929aa615934"),
            (512, 261, "e0af06009a72e23b"),
        ] {
            assert_eq!(hex_prefix(sha2(bits, &vec![b'a'; length])), hash, "sha2 {bits} {length}");
        }
        for (bits, length, hash) in [
            (224, 0, "6b4e03423667dbb7"),
            (224, 3, "a99a788ac95cc8b7"),
            (224, 143, "73b1b22b54f515f6"),
            (224, 144, "f9019111996dcf16"),
            (224, 293, "1ba774671d1bd24a"),
            (256, 0, "a7ffc6f8bf1ed766"),
            (256, 3, "80fb34a2c6bc537d"),
            (256, 135, "8094bb53c44cfb1e"),
            (256, 136, "3fc5559f14db8e45"),
            (256, 277, "12de7ecceb081b47"),
            (384, 0, "0c63a75b845e4f7d"),
            (384, 3, "e4a9e91e5c0dce64"),
            (384, 103, "af61fb4fd1c6afe8"),
            (384, 104, "3a4f3b6284e57123"),
            (384, 213, "83947a231d402d1e"),
            (512, 0, "a69f73cca23a9ac5"),
            (512, 3, "f6518719cabaf626"),
            (512, 71, "070faf98d2a8fddf"),
            (512, 72, "a8ae722a78e10cbb"),
            (512, 149, "0e65ff97a243fdf7"),
        ] {
            assert_eq!(hex_prefix(sha3(bits, &vec![b'a'; length])), hash, "sha3 {bits} {length}");
        }
    }
}
