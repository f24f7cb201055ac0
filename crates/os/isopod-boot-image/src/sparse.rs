//! A disk image in memory that stores only the clusters which hold data.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;

/// The unit of allocation, which is also qcow2's default cluster size.
pub(crate) const CLUSTER: u64 = 64 << 10;

/// A fixed-size, seekable image whose unwritten parts read as zeros.
#[derive(Clone, Default)]
pub struct SparseImage {
    size: u64,
    position: u64,
    pub(crate) clusters: BTreeMap<u64, Vec<u8>>,
}

impl SparseImage {
    /// Returns an image of zeros.
    #[must_use]
    pub fn new(size_bytes: u64) -> Self {
        Self { size: size_bytes, ..Self::default() }
    }

    /// Returns the size in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns all bytes, holes included.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.size as usize];
        for (offset, data) in self.extents() {
            crate::put(&mut bytes, offset as usize, data);
        }
        bytes
    }

    /// Writes the image into an empty regular file, leaving holes.
    pub fn write_raw(&self, file: &File) -> io::Result<()> {
        file.set_len(self.size)?;
        self.extents().try_for_each(|(offset, data)| file.write_all_at(data, offset))
    }

    fn extents(&self) -> impl Iterator<Item = (u64, &[u8])> {
        self.clusters.iter().map(|(index, data)| {
            let offset = index * CLUSTER;
            (offset, &data[..CLUSTER.min(self.size - offset) as usize])
        })
    }

    /// Returns the current cluster, the offset in it, and how many of `length` bytes it can take.
    fn span(&self, length: usize) -> (u64, usize, usize) {
        let within = self.position % CLUSTER;
        let available = (CLUSTER - within).min(self.size.saturating_sub(self.position));
        (self.position / CLUSTER, within as usize, length.min(available as usize))
    }
}

impl From<&[u8]> for SparseImage {
    fn from(bytes: &[u8]) -> Self {
        let mut image = Self::new(bytes.len() as u64);
        image.write_all(bytes).expect("the image has the size of the bytes");
        image.position = 0;
        image
    }
}

impl std::fmt::Debug for SparseImage {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "SparseImage({} bytes)", self.size)
    }
}

impl Read for SparseImage {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (cluster, within, length) = self.span(buffer.len());
        match self.clusters.get(&cluster) {
            Some(data) => buffer[..length].copy_from_slice(&data[within..within + length]),
            None => buffer[..length].fill(0),
        }
        self.position += length as u64;
        Ok(length)
    }
}

impl Write for SparseImage {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        let (cluster, within, length) = self.span(buffer.len());
        let bytes = &buffer[..length];
        if self.clusters.contains_key(&cluster) || bytes.iter().any(|&byte| byte != 0) {
            let data = self.clusters.entry(cluster).or_insert_with(|| vec![0; CLUSTER as usize]);
            crate::put(data, within, bytes);
        }
        self.position += length as u64;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for SparseImage {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        let position = match target {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::End(offset) => self.size.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
