//! Checksums of packages and files, and their text forms (`Q1…`, `X1…`).

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig};
use isopod_base::hex;
use sha1::Digest;

/// Hand-written indexes have stray bits in the last character, and apk-tools accepts them.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

/// Bytes of a checksum that the v2 database stores, and that identify a package.
const SHORT_BYTES: usize = 20;

/// A digest of up to 32 bytes. The default is empty and stands for none.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Checksum {
    bytes: [u8; 32],
    length: u8,
}

impl Checksum {
    /// Wraps a digest, cut to 32 bytes.
    #[must_use]
    pub fn new(digest: &[u8]) -> Self {
        let mut bytes = [0; 32];
        let length = digest.len().min(bytes.len());
        bytes[..length].copy_from_slice(&digest[..length]);
        Self { bytes, length: length as u8 }
    }

    /// Parses `Q1` or `Q2` with base64, `X1` or `X2` with hex, or an MD5 sum in hex.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (length, bytes) = match text.split_at_checked(2)? {
            ("Q1", rest) => (20, BASE64.decode(rest).ok()?),
            ("Q2", rest) => (32, BASE64.decode(rest).ok()?),
            ("X1", rest) => (20, hex::decode(rest)?),
            ("X2", rest) => (32, hex::decode(rest)?),
            _ => (16, hex::decode(text)?),
        };
        (bytes.len() == length).then(|| Self::new(&bytes))
    }

    /// Returns the digest.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }

    /// Returns whether there is no digest.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Returns the first 160 bits, as the database stores them.
    #[must_use]
    pub fn short(&self) -> Self {
        Self::new(&self.bytes()[..self.bytes().len().min(SHORT_BYTES)])
    }

    /// Returns whether this is `expected`, which may have been shortened to 160 bits.
    #[must_use]
    pub fn matches(&self, expected: &Self) -> bool {
        !expected.is_empty() && (self == expected || self.short() == *expected)
    }
}

impl fmt::Display for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.length {
            20 => write!(f, "Q1{}", BASE64.encode(self.bytes())),
            32 => write!(f, "Q2{}", BASE64.encode(self.bytes())),
            _ => f.write_str(&hex::encode(self.bytes())),
        }
    }
}

impl fmt::Debug for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Computes the checksum of a file: SHA-1 in v2 packages, SHA-256 in v3.
#[derive(Debug, Clone)]
pub enum Hasher {
    /// SHA-1.
    Sha1(sha1::Sha1),
    /// SHA-256.
    Sha256(sha2::Sha256),
}

impl Hasher {
    /// Returns a SHA-256 hasher if `sha256`, and a SHA-1 hasher otherwise.
    #[must_use]
    pub fn new(sha256: bool) -> Self {
        if sha256 { Self::Sha256(sha2::Sha256::new()) } else { Self::Sha1(sha1::Sha1::new()) }
    }

    /// Returns the checksum of `bytes`.
    #[must_use]
    pub fn of(sha256: bool, bytes: &[u8]) -> Checksum {
        let mut hasher = Self::new(sha256);
        hasher.update(bytes);
        hasher.finish()
    }

    /// Adds bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Sha1(hasher) => hasher.update(bytes),
            Self::Sha256(hasher) => hasher.update(bytes),
        }
    }

    /// Returns the checksum.
    #[must_use]
    pub fn finish(self) -> Checksum {
        match self {
            Self::Sha1(hasher) => Checksum::new(&hasher.finalize()),
            Self::Sha256(hasher) => Checksum::new(&hasher.finalize()),
        }
    }
}

impl std::io::Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Returns the checksum that the database keeps of a file's extended attributes.
#[must_use]
pub fn xattr_checksum(xattrs: &[(Vec<u8>, Vec<u8>)]) -> Checksum {
    let mut sorted: Vec<_> = xattrs.iter().collect();
    isopod_sort::sort(&mut sorted);
    let mut hasher = Hasher::new(false);
    for part in sorted.iter().flat_map(|(name, value)| [name, value]) {
        hasher.update(&(part.len() as u32).to_be_bytes());
        hasher.update(part);
    }
    if xattrs.is_empty() { Checksum::default() } else { hasher.finish() }
}
