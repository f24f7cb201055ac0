//! Writes layers in another compression. Their content, and so their diff IDs, stay the same.

use std::fs::File;
use std::io::{self, Read};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use flate2::write::GzEncoder;
use isopod_base::{Digest, lock};
use isopod_oci::image::{Descriptor, media_type};

use super::Transaction;
use super::commit::Sink;
use crate::error::ImageError;
use crate::layer::decompress;

/// A compression that layers can be written in, with its level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LayerEncoding {
    /// A plain tar archive.
    Plain,
    /// gzip, at a level from 0 to 9.
    Gzip(u32),
    /// zstd, at a level from 0 to 22.
    Zstd(i32),
}

impl LayerEncoding {
    /// gzip at its default level.
    pub const GZIP: Self = Self::Gzip(6);
    /// zstd at its default level.
    pub const ZSTD: Self = Self::Zstd(3);

    /// Returns the OCI media type of such a layer.
    #[must_use]
    pub fn media_type(self) -> &'static str {
        match self {
            Self::Plain => media_type::LAYER,
            Self::Gzip(_) => media_type::LAYER_GZIP,
            Self::Zstd(_) => media_type::LAYER_ZSTD,
        }
    }

    /// Writes no name and no time, so that the same layer always gets the same digest.
    fn write(self, plain: &mut dyn Read, sink: &mut Sink) -> io::Result<()> {
        match self {
            Self::Plain => io::copy(plain, sink).map(drop),
            Self::Gzip(level) => {
                let mut encoder = GzEncoder::new(sink, flate2::Compression::new(level));
                io::copy(plain, &mut encoder)?;
                encoder.try_finish()
            }
            Self::Zstd(level) => zstd::stream::copy_encode(plain, sink, level),
        }
    }
}

impl Transaction {
    /// Encodes layers, given with their diff IDs, on all processors. The results have OCI's media
    /// types and the order of `layers`.
    pub fn encode_layers(
        &self,
        layers: &[(&Descriptor, &Digest)],
        encoding: LayerEncoding,
    ) -> Result<Vec<Descriptor>, ImageError> {
        let next = AtomicUsize::new(0);
        let done = Mutex::new(Vec::with_capacity(layers.len()));
        let work = || -> Result<(), ImageError> {
            loop {
                let index = next.fetch_add(1, Ordering::Relaxed);
                let Some((layer, diff_id)) = layers.get(index) else { return Ok(()) };
                let encoded = self.encode_layer(layer, diff_id, encoding)?;
                lock(&done).push((index, encoded));
            }
        };

        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        std::thread::scope(|scope| {
            let workers: Vec<_> =
                (0..processors.min(layers.len())).map(|_| scope.spawn(work)).collect();
            workers.into_iter().try_for_each(|worker| {
                worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            })
        })?;

        let mut done = done.into_inner().unwrap_or_else(PoisonError::into_inner);
        done.sort_by_key(|(index, _)| *index);
        Ok(done.into_iter().map(|(_, layer)| layer).collect())
    }

    fn encode_layer(
        &self,
        layer: &Descriptor,
        diff_id: &Digest,
        encoding: LayerEncoding,
    ) -> Result<Descriptor, ImageError> {
        let (_, mut plain) = decompress(self.open_blob(&layer.digest)?).map_err(|source| {
            let image = "to compress".to_owned();
            ImageError::Layer { image, layer: layer.digest.to_string(), source }
        })?;

        let mut sink = Sink { incoming: self.ingest_unnamed()?, error: None };
        let written = encoding.write(&mut plain, &mut sink);
        if let Some(error) = sink.error {
            return Err(error.into());
        }
        written.map_err(ImageError::stream("compress a layer"))?;

        let size = sink.incoming.offset();
        let digest = sink.incoming.finish()?;
        self.know_diff_id(&digest, diff_id);
        Ok(Descriptor::new(encoding.media_type(), digest, size))
    }

    /// Opens a blob of this transaction or of the store.
    fn open_blob(&self, digest: &Digest) -> Result<File, ImageError> {
        Ok(match self.lock().sealed.get(digest) {
            Some(sealed) => sealed.reopen()?,
            None => self.images.content().blob(digest)?.into_file(),
        })
    }
}
