//! Adler-32, the checksum of logs and snapshots (RFC 1950). Java: `java.util.zip.Adler32`.

pub use simd_adler32::Adler32;

/// The checksum of a record.
pub fn adler32(bytes: &[u8]) -> u32 {
    simd_adler32::adler32(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::random::Random;

    /// The crate selects its code by the CPU, and a wrong sum would make logs unreadable elsewhere.
    #[test]
    fn agrees_with_another_implementation_whatever_the_length_and_the_pieces() {
        const LEN: usize = 200_000;
        let mut random = Random(1);
        let noise: Vec<u8> = (0..LEN).map(|_| random.next() as u8).collect();
        for bytes in [noise, vec![0xff; LEN]] {
            for len in (0..400).chain(5_500..5_600).chain([LEN]) {
                assert_eq!(adler32(&bytes[..len]), adler2::adler32_slice(&bytes[..len]), "{len}");
            }
            let mut pieces = Adler32::new();
            let (mut rest, mut len) = (bytes.as_slice(), 0);
            while !rest.is_empty() {
                let (piece, behind) = rest.split_at(len.min(rest.len()));
                pieces.write(piece);
                (rest, len) = (behind, len + 1);
            }
            assert_eq!(pieces.finish(), adler2::adler32_slice(&bytes));
        }
    }
}
