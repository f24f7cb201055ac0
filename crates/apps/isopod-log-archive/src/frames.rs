//! Checksummed frames in a file that only grows.
//!
//! ```text
//! magic (4) │ length (4, little-endian) │ CRC-32 of the payload (4, little-endian) │ payload
//! ```
//!
//! A reader passes over whatever is no whole frame. So a writer repairs nothing after a crash, and
//! damage costs only the frames that it touches.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Its last byte is the version.
const MAGIC: &[u8; 4] = b"\xf5IF\x01";

/// Returns a payload as a frame.
#[must_use]
pub fn encode(payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("the stores bound their payloads");
    [MAGIC, &length.to_le_bytes(), &crc32fast::hash(payload).to_le_bytes(), payload].concat()
}

/// Appends a frame, and returns the file, which is not synced. The caller keeps other writers out.
///
/// # Errors
/// Fails if the frame was not written whole.
pub fn append(path: &Path, payload: &[u8]) -> io::Result<File> {
    let mut file = File::options().create(true).append(true).mode(0o600).open(path)?;
    let length = file.metadata()?.len();
    if let Err(error) = file.write_all(&encode(payload)) {
        // This only frees the space: readers pass over a part of a frame.
        file.set_len(length).ok();
        return Err(error);
    }
    Ok(file)
}

/// Replaces a buffer's bytes by a file's. One that has expired just now counts as empty. A search reuses
/// its buffer, since the page faults of a new one cost more than the reading.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn read_into(buffer: &mut Vec<u8>, path: &Path) -> io::Result<()> {
    buffer.clear();
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        file => file?.read_to_end(buffer).map(drop),
    }
}

/// Returns the payloads of the whole frames.
pub fn decode(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        loop {
            bytes = bytes.strip_prefix(MAGIC).or_else(|| {
                memchr::memmem::find(bytes, MAGIC).map(|start| &bytes[start + MAGIC.len()..])
            })?;
            if let Some((payload, rest)) = split(bytes) {
                bytes = rest;
                return Some(payload);
            }
        }
    })
}

fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let (payload, rest) = rest.split_at_checked(u32::from_le_bytes(*length).try_into().ok()?)?;
    // Zeros are a valid empty frame, and a power cut may leave them after a magic.
    let is_whole = !payload.is_empty() && crc32fast::hash(payload) == u32::from_le_bytes(*checksum);
    is_whole.then_some((payload, rest))
}

/// Appends bytes after their length, as a varint.
pub fn put_field(output: &mut Vec<u8>, field: &[u8]) {
    isopod_base::varint::put(output, field.len() as u64);
    output.extend_from_slice(field);
}

/// Takes what [`put_field`] has written.
pub fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = isopod_base::varint::take(bytes).ok()?;
    bytes.split_off(..usize::try_from(length).ok()?)
}

/// Compresses bytes with zstd.
///
/// # Errors
/// Fails without memory.
pub fn compress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    // Level 1 takes only longer matches, so a search decompresses a third faster than after the default.
    zstd::bulk::compress(bytes, 1)
}

/// Undoes [`compress`], unless the bytes are damaged or yield more than `bytes_max`.
#[must_use]
pub fn decompress(bytes: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let size = zstd::zstd_safe::get_frame_content_size(bytes).ok()??;
    let size = usize::try_from(size).ok().filter(|size| *size <= bytes_max)?;
    zstd::bulk::decompress(bytes, size).ok()
}
