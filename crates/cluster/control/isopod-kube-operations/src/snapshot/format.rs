//! The snapshot file: a readable header, then compressed and encrypted frames of records.
//! `DESIGN.md` draws the layout.

use std::io::{self, Read, Write};
use std::num::NonZeroU32;

use bytes::{Buf, Bytes};
use isopod_base::Digest;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

const MAGIC: &[u8; 8] = b"isopodsn";
const VERSION: u8 = 1;
/// PBKDF2's iterations, which slow the guessing of a token that a person chose.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(210_000).expect("it is not zero");
const HEADER_BYTES_MAX: usize = 1 << 16;
/// A frame ends with the record that takes it past this size.
const FRAME_BYTES: usize = 1 << 20;
const FRAME_BYTES_MAX: usize = 64 << 20;
const FILE: u8 = 1;
const KEY: u8 = 2;

/// The part of a snapshot that can be read without the token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Header {
    /// The time of the snapshot, in RFC 3339.
    pub created: String,
    /// The server that took it.
    pub server: String,
    /// That server's version of isopod.
    pub version: String,
    /// The store's revision.
    pub revision: i64,
    /// The number of objects.
    pub objects: usize,
    /// Random text that makes the encryption key unique to this file.
    pub salt: String,
}

/// The content of a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Content {
    /// The cluster's keys and certificates, by path below the server's directory.
    pub files: Vec<(String, Bytes)>,
    /// The store's keys and values, in the order of their last writes.
    pub keys: Vec<(Bytes, Bytes)>,
}

/// A failure to read a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// The file is something else.
    #[error("it is not a snapshot of an isopod cluster")]
    Foreign,
    /// The format's version is higher than this build's.
    #[error("it was written by a newer isopod; upgrade this one")]
    Newer,
    /// The first frame does not decrypt.
    #[error("the token is not that of the cluster that took the snapshot, or the file is damaged")]
    WrongToken,
    /// The file is cut short or altered.
    #[error("the file is damaged or incomplete")]
    Damaged,
    /// The file cannot be read.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for FormatError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::UnexpectedEof { Self::Damaged } else { Self::Io(error) }
    }
}

/// Writes a snapshot that only `token` opens.
pub fn write(
    out: &mut dyn Write,
    header: &Header,
    content: &Content,
    token: &str,
) -> io::Result<()> {
    let json = serde_json::to_vec(header)?;
    out.write_all(MAGIC)?;
    out.write_all(&[VERSION])?;
    write_field(out, &json)?;

    let mut cipher = Cipher::new(token, header, &json);
    let files = content.files.iter().map(|(name, value)| (FILE, name.as_bytes(), value));
    let keys = content.keys.iter().map(|(key, value)| (KEY, &key[..], value));
    let mut frame = Vec::new();
    for (tag, name, value) in files.chain(keys) {
        frame.push(tag);
        write_field(&mut frame, name)?;
        write_field(&mut frame, value)?;
        if frame.len() >= FRAME_BYTES {
            write_field(out, &cipher.seal(&std::mem::take(&mut frame))?)?;
        }
    }
    if !frame.is_empty() {
        write_field(out, &cipher.seal(&frame)?)?;
    }
    // An empty frame proves that none was cut off.
    write_field(out, &cipher.seal(&[])?)
}

/// Reads the header. It is not authenticated until the content is read.
pub fn read_header(input: &mut dyn Read) -> Result<Header, FormatError> {
    Ok(read_start(input)?.0)
}

/// Reads and verifies a whole snapshot.
pub fn read(input: &mut dyn Read, token: &str) -> Result<(Header, Content), FormatError> {
    let (header, json) = read_start(input)?;
    let mut cipher = Cipher::new(token, &header, &json);
    let mut content = Content::default();
    loop {
        let frame = cipher.open(read_field(input, FRAME_BYTES_MAX)?)?;
        if frame.is_empty() {
            let is_at_end = input.read(&mut [0])? == 0;
            return if is_at_end { Ok((header, content)) } else { Err(FormatError::Damaged) };
        }
        read_records(frame.into(), &mut content).ok_or(FormatError::Damaged)?;
    }
}

fn read_start(input: &mut dyn Read) -> Result<(Header, Vec<u8>), FormatError> {
    let mut start = Vec::new();
    input.take(MAGIC.len() as u64 + 1).read_to_end(&mut start)?;
    match start.strip_prefix(MAGIC) {
        Some([VERSION]) => {}
        Some([version]) if *version > VERSION => return Err(FormatError::Newer),
        _ => return Err(FormatError::Foreign),
    }
    let json = read_field(input, HEADER_BYTES_MAX)?;
    Ok((serde_json::from_slice(&json).map_err(|_| FormatError::Damaged)?, json))
}

fn read_records(mut frame: Bytes, content: &mut Content) -> Option<()> {
    while let Ok(tag) = frame.try_get_u8() {
        let mut field = || {
            let length = frame.try_get_u32().ok()? as usize;
            (length <= frame.len()).then(|| frame.split_to(length))
        };
        let name = field()?;
        let value = field()?;
        match tag {
            FILE => content.files.push((String::from_utf8(name.into()).ok()?, value)),
            KEY => content.keys.push((name, value)),
            _ => return None,
        }
    }
    Some(())
}

fn write_field(out: &mut dyn Write, bytes: &[u8]) -> io::Result<()> {
    out.write_all(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_be_bytes())?;
    out.write_all(bytes)
}

fn read_field(input: &mut dyn Read, limit_bytes: usize) -> Result<Vec<u8>, FormatError> {
    let mut length = [0; 4];
    input.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > limit_bytes {
        return Err(FormatError::Damaged);
    }
    let mut bytes = vec![0; length];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Encrypts the frames of one file. Each is bound to its position and to the header.
struct Cipher {
    key: LessSafeKey,
    header: Digest,
    frames: u64,
}

impl Cipher {
    fn new(token: &str, header: &Header, json: &[u8]) -> Self {
        let mut key = [0; 32];
        let algorithm = ring::pbkdf2::PBKDF2_HMAC_SHA256;
        let salt = header.salt.as_bytes();
        let password = password(token).as_bytes();
        ring::pbkdf2::derive(algorithm, ITERATIONS, salt, password, &mut key);
        let key = UnboundKey::new(&AES_256_GCM, &key).expect("the length is right");
        Self { key: LessSafeKey::new(key), header: Digest::sha256(json), frames: 0 }
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[4..].copy_from_slice(&self.frames.to_be_bytes());
        self.frames += 1;
        Nonce::assume_unique_for_key(nonce)
    }

    fn seal(&mut self, frame: &[u8]) -> io::Result<Vec<u8>> {
        let mut sealed = zstd::bulk::compress(frame, 1)?;
        let nonce = self.next_nonce();
        let result =
            self.key.seal_in_place_append_tag(nonce, Aad::from(self.header.hex()), &mut sealed);
        result.map(|()| sealed).map_err(|_| io::Error::other("cannot encrypt a frame"))
    }

    fn open(&mut self, mut sealed: Vec<u8>) -> Result<Vec<u8>, FormatError> {
        let failure = if self.frames == 0 { FormatError::WrongToken } else { FormatError::Damaged };
        let nonce = self.next_nonce();
        let opened = self.key.open_in_place(nonce, Aad::from(self.header.hex()), &mut sealed);
        let mut frame = Vec::new();
        let decoder = zstd::Decoder::new(&*opened.map_err(|_| failure)?)?;
        decoder.take(FRAME_BYTES_MAX as u64).read_to_end(&mut frame)?;
        Ok(frame)
    }
}

/// Returns the secret of `K10HASH::USER:PASSWORD`, so that both forms of a token open a snapshot.
fn password(token: &str) -> &str {
    let token = token.trim();
    let credentials = token.strip_prefix("K10").and_then(|rest| rest.split_once("::"));
    credentials.and_then(|(_, rest)| rest.split_once(':')).map_or(token, |(_, password)| password)
}
