//! Unpacking one layer from a stream of its compressed bytes.

use std::io::{self, Read};

use isopod_base::{Algorithm, Digest, Hasher};
use rustix::fs::{CWD, Mode, OFlags, openat};

use super::compression::{Compression, decompress};
use super::sink::Sink;
use crate::error::LayerError;
use crate::limits::Limits;
use crate::snapshot::StagedLayer;
use crate::tar::Reader;

/// The result of unpacking a layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// Digest of the decompressed layer.
    pub diff_id: Digest,
    /// Length of the decompressed layer.
    pub size: u64,
    /// The compression format.
    pub compression: Compression,
    /// Up to 100 devices and attributes that were skipped for lack of privileges.
    pub skipped: Vec<String>,
}

/// Reads a layer to its end and unpacks it into `layer`.
///
/// `algorithm` is that of the diff id. `read` counts the compressed bytes taken in so far, for
/// the limit on expansion. If somebody hashes the input by `algorithm` anyway, `hashed` tells the
/// digest once the input has ended: a layer that is not compressed need not be hashed again.
pub(crate) fn unpack<R: Read + Send>(
    input: R,
    read: impl Fn() -> u64 + Send,
    layer: &mut StagedLayer,
    algorithm: Algorithm,
    hashed: Option<&dyn Fn() -> Option<Digest>>,
    limits: &Limits,
) -> Result<Outcome, LayerError> {
    let (compression, decoded) = decompress(input)?;
    let hashed = hashed.filter(|_| compression == Compression::Plain);
    let measured = Measured {
        input: decoded,
        hasher: hashed.is_none().then(|| Hasher::new(algorithm)),
        size: 0,
        allowed: |size| {
            // Looked at once per buffer: plenty, given how large the floor is.
            size <= limits.expansion_floor_bytes.min(limits.layer_bytes)
                || size <= limits.expanded(read())
        },
        limits,
    };
    let root = layer.root();
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let fd = openat(CWD, &root, flags, Mode::empty())
        .map_err(|error| LayerError::io("open the layer's directory")(error.into()))?;
    let mut sink = Sink::new(fd, layer.style(), limits)?;
    let mut reader = Reader::new(measured, &limits.archive());
    while let Some(entry) = reader.next_entry()? {
        sink.entry(entry, &mut reader)?;
    }
    reader.drain()?;
    let measure = sink.must_measure();
    let (fixups, mut usage, skipped) = sink.finish()?;
    if measure {
        usage = crate::snapshot::measure(&root)
            .map_err(|error| LayerError::io("measure the layer")(io::Error::other(error)))?;
    }
    layer.set_outcome(fixups, usage);
    let measured = reader.into_inner();
    let diff_id = match measured.hasher {
        Some(hasher) => hasher.finish(),
        None => hashed.and_then(|hashed| hashed()).ok_or(LayerError::Abandoned)?,
    };
    Ok(Outcome { diff_id, size: measured.size, compression, skipped })
}

/// Hashes and counts what it reads, and stops when there is too much of it.
struct Measured<'a, R, F> {
    input: R,
    hasher: Option<Hasher>,
    size: u64,
    allowed: F,
    limits: &'a Limits,
}

impl<R: Read, F: Fn(u64) -> bool> Read for Measured<'_, R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        if let Some(hasher) = &mut self.hasher {
            hasher.update(&buffer[..count]);
        }
        self.size += count as u64;
        if !(self.allowed)(self.size) {
            return Err(io::Error::other(LayerError::Limit {
                what: format!("the layer's decompressed size, {} bytes and more,", self.size),
                limit: self.limits.layer_bytes.min(self.size),
            }));
        }
        Ok(count)
    }
}
