//! The two ways snapshots can be compressed, streaming: gzip (RFC 1952), and snappy in the
//! framing of snappy-java's `SnappyOutputStream` (which is not the framing of Google's own tools).
//! Knows nothing of what it compresses. Java: `SnapStream`.

use std::io::{self, BufReader, ErrorKind, Read, Write};

use byteorder::{BigEndian, ByteOrder};
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;

const CHUNK: usize = 64 << 10;
/// What every gzip stream begins with.
pub const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// What every stream of snappy-java begins with.
pub const SNAPPY_MAGIC: [u8; 8] = *b"\x82SNAPPY\x00";
/// Version and lowest compatible version after the magic.
const SNAPPY_VERSIONS: [u8; 8] = [0, 0, 0, 1, 0, 0, 0, 1];
/// Replaces the version in a trailer, whose next field is the CRC-32 of the compressed blocks. To
/// other readers, a trailer is the header of an empty stream.
const SNAPPY_TRAILER: [u8; 4] = *b"CRC1";
const SNAPPY_BLOCK: usize = 32 << 10;
/// Three bytes copy at most 64: no block grows more. A damaged one would take memory at its word.
const SNAPPY_RATIO: usize = 22;
/// A block that claims to be longer is not believed: snappy-java's own limit.
const SNAPPY_BLOCK_LIMIT: usize = 512 << 20;

fn invalid(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what)
}

/// Something written that needs a last word.
pub trait Finish: Write {
    fn finish(&mut self) -> io::Result<()>;
}

/// Compresses at the level of `GZIPOutputStream`, and with its header.
pub fn gzip_writer<W: Write>(inner: W) -> impl Finish + use<W> {
    GzEncoder::new(inner, flate2::Compression::default())
}

impl<W: Write> Finish for GzEncoder<W> {
    fn finish(&mut self) -> io::Result<()> {
        self.try_finish()
    }
}

/// Reads as `GZIPInputStream` does: every member, up to the first bytes that are no header.
pub struct GzipReader<R> {
    /// `None` after such bytes.
    decoder: Option<MultiGzDecoder<BufReader<R>>>,
}

impl<R: Read> GzipReader<R> {
    pub fn new(inner: R) -> io::Result<Self> {
        let mut decoder = MultiGzDecoder::new(BufReader::with_capacity(CHUNK, inner));
        // An empty read reports what is wrong with the first header.
        decoder.read(&mut []).map(drop).map_err(classify)?;
        Ok(Self { decoder: Some(decoder) })
    }
}

impl<R: Read> Read for GzipReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Some(decoder) = &mut self.decoder else { return Ok(0) };
        match decoder.read(out).map_err(classify) {
            Err(error)
                if decoder.header().is_none()
                    && matches!(
                        error.kind(),
                        ErrorKind::InvalidData | ErrorKind::UnexpectedEof
                    ) =>
            {
                self.decoder = None;
                Ok(0)
            }
            read => read,
        }
    }
}

/// flate2 reports corruption as `InvalidInput`, but callers recognize it by `InvalidData`.
fn classify(error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::InvalidInput if error.raw_os_error().is_none() => invalid(&error.to_string()),
        _ => error,
    }
}

pub struct SnappyWriter<W> {
    inner: W,
    encoder: snap::raw::Encoder,
    crc: crc32fast::Hasher,
    block: Vec<u8>,
    out: Vec<u8>,
}

impl<W: Write> SnappyWriter<W> {
    pub fn new(mut inner: W) -> io::Result<Self> {
        inner.write_all(&SNAPPY_MAGIC)?;
        inner.write_all(&SNAPPY_VERSIONS)?;
        let out = vec![0; 4 + snap::raw::max_compress_len(SNAPPY_BLOCK)];
        let (encoder, block) = (snap::raw::Encoder::new(), Vec::with_capacity(SNAPPY_BLOCK));
        Ok(Self { inner, encoder, crc: crc32fast::Hasher::new(), block, out })
    }

    fn write_block(&mut self) -> io::Result<()> {
        let n = self.encoder.compress(&self.block, &mut self.out[4..]).map_err(io::Error::other)?;
        BigEndian::write_u32(&mut self.out, n as u32);
        self.crc.update(&self.out[4..4 + n]);
        self.block.clear();
        self.inner.write_all(&self.out[..4 + n])
    }
}

impl<W: Write> Write for SnappyWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let n = bytes.len().min(SNAPPY_BLOCK - self.block.len());
        self.block.extend_from_slice(&bytes[..n]);
        if self.block.len() == SNAPPY_BLOCK {
            self.write_block()?;
        }
        Ok(n)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl<W: Write> Finish for SnappyWriter<W> {
    fn finish(&mut self) -> io::Result<()> {
        if !self.block.is_empty() {
            self.write_block()?;
        }
        self.inner.write_all(&SNAPPY_MAGIC)?;
        self.inner.write_all(&SNAPPY_TRAILER)?;
        self.inner.write_all(&std::mem::take(&mut self.crc).finalize().to_be_bytes())
    }
}

pub struct SnappyReader<R> {
    inner: R,
    decoder: snap::raw::Decoder,
    crc: crc32fast::Hasher,
    block: Vec<u8>,
    from: usize,
}

impl<R: Read> SnappyReader<R> {
    pub fn new(mut inner: R) -> io::Result<Self> {
        let mut header = [0; 16];
        inner.read_exact(&mut header)?;
        if header[..8] != SNAPPY_MAGIC {
            return Err(invalid("not in snappy-java format"));
        }
        let crc = crc32fast::Hasher::new();
        Ok(Self { inner, decoder: snap::raw::Decoder::new(), crc, block: Vec::new(), from: 0 })
    }

    /// Reads what follows the first four bytes of a trailer, or of a concatenated stream's header.
    fn end_stream(&mut self) -> io::Result<()> {
        let mut rest = [0; 12];
        self.inner.read_exact(&mut rest)?;
        let crc = std::mem::take(&mut self.crc).finalize();
        if rest[4..8] == SNAPPY_TRAILER && rest[8..] != crc.to_be_bytes() {
            return Err(invalid("snappy checksum mismatch"));
        }
        Ok(())
    }

    /// Reads the next block; `false` at the end.
    fn next_block(&mut self) -> io::Result<bool> {
        let head = loop {
            let mut head = [0; 4];
            match self.inner.read(&mut head[..1])? {
                0 => return Ok(false),
                _ => self.inner.read_exact(&mut head[1..])?,
            }
            if head != SNAPPY_MAGIC[..4] {
                break head;
            }
            self.end_stream()?;
        };
        let len = BigEndian::read_u32(&head) as usize;
        if len > SNAPPY_BLOCK_LIMIT {
            return Err(invalid("snappy block too large"));
        }
        let mut packed = Vec::new();
        (&mut self.inner).take(len as u64).read_to_end(&mut packed)?;
        if packed.len() < len {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.crc.update(&packed);
        let unpacked = snap::raw::decompress_len(&packed).map_err(|e| invalid(&e.to_string()))?;
        if unpacked > SNAPPY_BLOCK_LIMIT.min(SNAPPY_RATIO * len) {
            return Err(invalid("snappy block too large"));
        }
        self.block.resize(unpacked, 0);
        self.from = 0;
        let done = self.decoder.decompress(&packed, &mut self.block);
        done.map(|_| true).map_err(|e| invalid(&e.to_string()))
    }
}

impl<R: Read> Read for SnappyReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.from == self.block.len() {
            if !self.next_block()? {
                return Ok(0);
            }
        }
        let n = out.len().min(self.block.len() - self.from);
        out[..n].copy_from_slice(&self.block[self.from..self.from + n]);
        self.from += n;
        Ok(n)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bytes that compress somewhat.
    fn sample(len: usize) -> Vec<u8> {
        (0..len as u64).map(|i| (i * i % 251 % 17) as u8).collect()
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        let mut writer = gzip_writer(&mut out);
        bytes.chunks(1000).for_each(|c| writer.write_all(c).unwrap());
        writer.finish().unwrap();
        drop(writer);
        out
    }

    fn snappy(bytes: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        let mut writer = SnappyWriter::new(&mut out).unwrap();
        bytes.chunks(1000).for_each(|c| writer.write_all(c).unwrap());
        writer.finish().unwrap();
        out
    }

    fn gunzip(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        GzipReader::new(bytes)?.read_to_end(&mut out)?;
        Ok(out)
    }

    fn unsnappy(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        SnappyReader::new(bytes)?.read_to_end(&mut out)?;
        Ok(out)
    }

    #[test]
    fn what_is_packed_is_unpacked() {
        for len in [0, 1, 999, 32 << 10, 200_000] {
            let bytes = sample(len);
            assert!(gunzip(&gzip(&bytes)).unwrap() == bytes, "gzip {len}");
            assert!(unsnappy(&snappy(&bytes)).unwrap() == bytes, "snappy {len}");
        }
        let twice = [snappy(b"one "), snappy(b"two")].concat();
        assert_eq!(unsnappy(&twice).unwrap(), b"one two");
    }

    #[test]
    fn a_truncated_or_damaged_stream_is_an_error_or_differs_never_a_panic() {
        let bytes = sample(5000);
        let (gz, sn) = (gzip(&bytes), snappy(&bytes));
        for cut in 0..gz.len() {
            let kind = gunzip(&gz[..cut]).unwrap_err().kind();
            assert_eq!(kind, ErrorKind::UnexpectedEof, "gzip cut at {cut}");
        }
        for at in 0..gz.len() {
            let mut bad = gz.clone();
            bad[at] ^= 0x55;
            match gunzip(&bad).map_err(|error| error.kind()) {
                Err(ErrorKind::InvalidData | ErrorKind::UnexpectedEof) => {}
                // Bytes 3 to 9 of the header may say anything.
                read => assert!(read.is_ok() && (3..10).contains(&at), "gzip byte {at}"),
            }
        }
        for at in 0..sn.len() {
            let mut bad = sn.clone();
            bad[at] ^= 0x55;
            assert!(!unsnappy(&bad).is_ok_and(|read| read != bytes), "snappy byte {at}");
            let _ = unsnappy(&sn[..at]);
        }
        let liar = [&sn[..16], &[0, 0, 0, 5, 0x80, 0x80, 0x80, 0x40, 0]].concat();
        assert!(unsnappy(&liar).unwrap_err().to_string().contains("block too large"));
    }

    #[test]
    fn other_gzip_headers_are_understood() {
        let plain = gzip(b"abc");
        let mut fancy = vec![0x1f, 0x8b, 8, 4 | 8 | 16 | 2, 0, 0, 0, 0, 0, 3];
        fancy.extend(b"\x02\x00xxname\0comment\0");
        fancy.extend((crc32fast::hash(&fancy) as u16).to_le_bytes());
        fancy.extend(&plain[10..]);
        assert_eq!(gunzip(&fancy).unwrap(), b"abc");
    }

    #[test]
    fn every_gzip_member_is_read_and_other_trailing_bytes_are_not() {
        let both = [gzip(b"one "), gzip(b"two")].concat();
        for rest in [&b""[..], b"\0", &[0; 100], &GZIP_MAGIC] {
            assert_eq!(gunzip(&[&both, rest].concat()).unwrap(), b"one two", "{rest:?}");
        }
        assert_eq!(gunzip(&both[..both.len() - 1]).unwrap_err().kind(), ErrorKind::UnexpectedEof);
        let mut corrupt = both;
        *corrupt.last_mut().unwrap() ^= 1;
        assert_eq!(gunzip(&corrupt).unwrap_err().kind(), ErrorKind::InvalidData);
    }

    #[test]
    fn a_gzip_reader_stays_at_its_end_before_trailing_bytes() {
        let bytes = [gzip(b"one"), vec![0; 10], gzip(b"two")].concat();
        let mut reader = GzipReader::new(&bytes[..]).unwrap();
        assert_eq!(io::read_to_string(&mut reader).unwrap(), "one");
        assert_eq!(reader.read(&mut [0; 8]).unwrap(), 0);
    }

    #[test]
    fn an_error_of_the_disk_is_not_corruption() {
        let error = classify(io::Error::from_raw_os_error(libc::EINVAL));
        assert_eq!(error.raw_os_error(), Some(libc::EINVAL));
    }

    #[test]
    fn the_gzip_header_is_javas() {
        assert_eq!(gzip(b"")[..10], [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff]);
    }

    #[test]
    fn a_short_or_empty_read_is_not_the_end_of_a_gzip_stream() {
        let (packed, mut out) = (gzip(b"abc"), Vec::new());
        let (header, rest) = packed.split_at(11);
        let mut reader = GzipReader::new(header.chain(rest)).unwrap();
        assert_eq!(reader.read(&mut []).unwrap(), 0);
        reader.read_to_end(&mut out).unwrap();
        assert_eq!(out, b"abc");
    }
}
