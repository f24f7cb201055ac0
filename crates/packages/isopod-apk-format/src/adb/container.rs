//! The blocks of a v3 file: metadata, signatures, then file data, each aligned to 8 bytes.
//!
//! ```text
//! file:      ["ADBd" | "ADBc" algorithm level] then, compressed: "ADB." schema block...
//! block:     type << 30 | size as u32; type 3 is followed by u32 0 and the size as u64
//! signature: version u8, hash u8, key id [16], signature
//! ```

use std::io::{self, BufRead, BufReader, Read, Write};

use crate::keys::Hash;
use crate::read::Chunks;
use crate::{Error, Keyring, METADATA_LIMIT_BYTES, SigningKey};

const EXTENDED: u32 = 3;
const SIZE_MASK: u32 = 0x3fff_ffff;
const SIGNATURE_HEADER_BYTES: usize = 18;
const SIGNATURE_LIMIT: usize = 64;
const HASH_SHA256: u8 = 3;
const HASH_SHA512: u8 = 4;

/// The type of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Block {
    /// The tree of values.
    Metadata = 0,
    /// One signature of the metadata.
    Signature = 1,
    /// The data of one file.
    Data = 2,
}

/// The compression of a v3 file, with its level; 0 is the default level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// None.
    None,
    /// Deflate.
    Deflate(u8),
    /// Zstandard.
    Zstd(u8),
}

impl Compression {
    /// Parses `ALGORITHM[:LEVEL]`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (name, level) = text.split_once(':').unwrap_or((text, "0"));
        match (name, level.parse().ok()?) {
            ("none", 0) => Some(Self::None),
            ("deflate", level @ 0..=9) => Some(Self::Deflate(level)),
            ("zstd", level @ 0..=22) => Some(Self::Zstd(level)),
            _ => None,
        }
    }

    /// Writes to `out`, compressed, what `body` writes.
    pub fn write(
        self,
        out: &mut dyn Write,
        body: &mut dyn FnMut(&mut dyn Write) -> Result<(), Error>,
    ) -> Result<(), Error> {
        match self {
            Self::None => body(out),
            Self::Deflate(level) => {
                let header = [b'A', b'D', b'B', b'c', 1, level];
                out.write_all(if level == 0 { b"ADBd" } else { &header })?;
                let level = flate2::Compression::new(if level == 0 { 6 } else { level.into() });
                let mut encoder = flate2::write::DeflateEncoder::new(out, level);
                body(&mut encoder)?;
                Ok(encoder.finish().map(drop)?)
            }
            Self::Zstd(level) => {
                out.write_all(&[b'A', b'D', b'B', b'c', 2, level])?;
                let mut encoder = zstd::Encoder::new(out, level.into())?;
                body(&mut encoder)?;
                Ok(encoder.finish().map(drop)?)
            }
        }
    }
}

/// The content of a signature block.
#[derive(Debug, Clone)]
pub struct Signature(pub Vec<u8>);

impl Signature {
    /// Signs the metadata block of a file.
    pub fn new(key: &SigningKey, schema: [u8; 4], metadata: &[u8]) -> Result<Self, Error> {
        let header = [&[0, HASH_SHA512][..], &key.public().id()].concat();
        let message = [&schema[..], &header, &Hash::Sha512.of(metadata)].concat();
        Ok(Self([header, key.sign(Hash::Sha512, &message)?].concat()))
    }

    /// Returns whether the signature is valid, or `None` if its key or algorithm is unknown.
    #[must_use]
    pub fn check(&self, keyring: &Keyring, schema: [u8; 4], metadata: &[u8]) -> Option<bool> {
        let (header, signature) = self.0.split_at_checked(SIGNATURE_HEADER_BYTES)?;
        let hash = match header[..2] {
            [0, HASH_SHA256] => Hash::Sha256,
            [0, HASH_SHA512] => Hash::Sha512,
            _ => return None,
        };
        let (_, key) = keyring.keys.iter().find(|(_, key)| key.id() == header[2..])?;
        Some(key.verifies(hash, &[&schema[..], header, &hash.of(metadata)].concat(), signature))
    }
}

/// A v3 file whose metadata and signatures have been read.
pub struct Container<'a> {
    /// The compression.
    pub compression: Compression,
    /// `pckg` or `indx`.
    pub schema: [u8; 4],
    /// The metadata block.
    pub metadata: Vec<u8>,
    /// The signatures, not yet verified.
    pub signatures: Vec<Signature>,
    input: Box<dyn BufRead + 'a>,
    /// Unread bytes of the current block.
    remaining: u64,
    /// Bytes that were lent out and are not yet consumed.
    lent: usize,
    padding: u64,
    /// Whether the header of a data block was read ahead.
    at_data: bool,
}

impl<'a> Container<'a> {
    /// Reads up to the first data block.
    pub fn open(input: &'a mut dyn BufRead) -> Result<Self, Error> {
        let (compression, mut input) = decompress(input)?;
        if compression != Compression::None && read_array(&mut input)? != *b"ADB." {
            return Err(Error::UnknownFormat);
        }
        let schema = read_array(&mut input)?;
        let mut container = Self {
            compression,
            schema,
            metadata: Vec::new(),
            signatures: Vec::new(),
            input,
            remaining: 0,
            lent: 0,
            padding: 0,
            at_data: false,
        };
        if container.next_block()?.ok_or(Error::Truncated)? != Block::Metadata {
            return Err(Error::invalid("the first block is not the metadata"));
        }
        container.metadata = container.read_block(METADATA_LIMIT_BYTES)?;
        while let Some(block) = container.next_block()? {
            if block == Block::Data {
                container.at_data = true;
                break;
            }
            if block == Block::Metadata || container.signatures.len() == SIGNATURE_LIMIT {
                return Err(Error::invalid("too many metadata or signature blocks"));
            }
            let signature = Signature(container.read_block(64 << 10)?);
            container.signatures.push(signature);
        }
        Ok(container)
    }

    /// Checks that a trusted key signed the metadata.
    pub fn verify(&self, keyring: &Keyring) -> Result<(), Error> {
        let check = |signature: &Signature| signature.check(keyring, self.schema, &self.metadata);
        keyring.decide(self.signatures.iter().filter_map(check))
    }

    /// Moves to the next data block, which [`Read`] then yields; returns its length.
    pub fn next_data(&mut self) -> Result<Option<u64>, Error> {
        if std::mem::take(&mut self.at_data) {
            return Ok(Some(self.remaining));
        }
        match self.next_block()? {
            None => Ok(None),
            Some(Block::Data) => Ok(Some(self.remaining)),
            Some(_) => Err(Error::invalid("a block is out of order")),
        }
    }

    fn next_block(&mut self) -> Result<Option<Block>, Error> {
        self.remaining = self.remaining.saturating_add(std::mem::take(&mut self.padding));
        while !self.next_chunk(u64::MAX)?.is_empty() {}
        if self.input.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let word = u32::from_le_bytes(read_array(&mut self.input)?);
        let (kind, size, header) = if word >> 30 == EXTENDED {
            read_array::<4>(&mut self.input)?;
            (word & SIZE_MASK, u64::from_le_bytes(read_array(&mut self.input)?), 16)
        } else {
            (word >> 30, u64::from(word & SIZE_MASK), 4)
        };
        self.remaining =
            size.checked_sub(header).ok_or_else(|| Error::invalid("invalid block size"))?;
        self.padding = size.wrapping_neg() % 8;
        let block = [Block::Metadata, Block::Signature, Block::Data].get(kind as usize).copied();
        block.map(Some).ok_or_else(|| Error::invalid("unknown block type"))
    }

    fn read_block(&mut self, limit: u64) -> Result<Vec<u8>, Error> {
        if self.remaining > limit {
            return Err(Error::TooLarge { what: "a metadata block".to_owned(), limit });
        }
        let mut bytes = Vec::new();
        self.read_to_end(&mut bytes)?;
        Ok(bytes)
    }
}

impl Chunks for Container<'_> {
    fn next_chunk(&mut self, limit: u64) -> io::Result<&[u8]> {
        self.input.consume(std::mem::take(&mut self.lent));
        let wanted = usize::try_from(self.remaining.min(limit)).unwrap_or(usize::MAX);
        if wanted == 0 {
            return Ok(&[]);
        }
        let buffered = self.input.fill_buf()?;
        if buffered.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.lent = buffered.len().min(wanted);
        self.remaining -= self.lent as u64;
        Ok(&buffered[..self.lent])
    }
}

impl Read for Container<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let chunk = self.next_chunk(buffer.len() as u64)?;
        buffer[..chunk.len()].copy_from_slice(chunk);
        Ok(chunk.len())
    }
}

fn decompress<'a>(
    input: &'a mut dyn BufRead,
) -> Result<(Compression, Box<dyn BufRead + 'a>), Error> {
    let compression = match &read_array(input)? {
        b"ADB." => Compression::None,
        b"ADBd" => Compression::Deflate(0),
        b"ADBc" => match read_array(input)? {
            [1, level] => Compression::Deflate(level),
            [2, level] => Compression::Zstd(level),
            _ => return Err(Error::invalid("unknown compression")),
        },
        _ => return Err(Error::UnknownFormat),
    };
    let decoder: Box<dyn Read> = match compression {
        Compression::None => return Ok((compression, Box::new(input))),
        Compression::Deflate(_) => Box::new(flate2::bufread::DeflateDecoder::new(input)),
        Compression::Zstd(_) => Box::new(zstd::Decoder::with_buffer(input)?),
    };
    Ok((compression, Box::new(BufReader::with_capacity(128 << 10, decoder))))
}

fn read_array<const N: usize>(input: &mut dyn BufRead) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes).map(|()| bytes)
}

/// Writes the file header, the metadata and the signatures.
pub fn write_head(
    out: &mut dyn Write,
    schema: [u8; 4],
    metadata: &[u8],
    signatures: &[Signature],
) -> io::Result<()> {
    out.write_all(&[*b"ADB.", schema].concat())?;
    write_block(out, Block::Metadata, metadata.len() as u64, &mut &*metadata)?;
    signatures.iter().try_for_each(|Signature(bytes)| {
        write_block(out, Block::Signature, bytes.len() as u64, &mut &bytes[..])
    })
}

/// Writes a block with `length` bytes of `content`.
pub fn write_block(
    out: &mut dyn Write,
    block: Block,
    length: u64,
    content: &mut dyn Read,
) -> io::Result<()> {
    let header = match u32::try_from(length + 4) {
        Ok(size) if size <= SIZE_MASK => ((block as u32) << 30 | size).to_le_bytes().to_vec(),
        _ => [u64::from(EXTENDED << 30 | block as u32), length + 16].map(u64::to_le_bytes).concat(),
    };
    out.write_all(&header)?;
    crate::copy_exactly(content, out, length)?;
    out.write_all(&[0; 8][..((header.len() as u64 + length).wrapping_neg() % 8) as usize])
}
