//! Fetches blobs by pack: neighbours share a request, and several requests run at a time.

use std::collections::HashSet;
use std::sync::OnceLock;

use crate::files::Files;
use crate::format::{Blob, Handle};
use crate::index::{Index, Located};
use crate::{Result, parallel};

/// Unwanted bytes between two blobs that cost less than another round trip.
const MAX_GAP_BYTES: u64 = 1 << 20;
const MAX_REQUEST_BYTES: u64 = 24 << 20;

/// Takes a blob that is intact, its stored bytes, and its content.
pub(crate) type Sink<'a> = &'a (dyn Fn(&Blob, &[u8], Vec<u8>) -> Result<()> + Sync);

pub(crate) struct Blobs {
    pub(crate) files: Files,
    pub(crate) index: Index,
    /// The packs that no readable index names, if they may be used. They are read at the first miss.
    unindexed: Option<OnceLock<Index>>,
}

impl Blobs {
    /// Returns the blobs of an index, and no others.
    pub(crate) fn indexed(files: Files, index: Index) -> Self {
        Self { files, index, unindexed: None }
    }

    /// Returns all blobs that can be found, so that a damaged index costs a reader nothing.
    pub(crate) fn all(files: Files) -> Result<Self> {
        let index = Index::load(&files)?;
        Ok(Self { files, index, unindexed: Some(OnceLock::new()) })
    }

    /// Returns the copy of a blob with this number, counted from 0.
    pub(crate) fn copy(&self, handle: Handle, number: usize) -> Result<Option<Located>> {
        if let Some(copy) = self.index.copies(handle).nth(number) {
            return Ok(Some(copy));
        }
        let Some(unindexed) = &self.unindexed else { return Ok(None) };

        if unindexed.get().is_none() {
            // Another thread may have stored the same result meanwhile.
            unindexed.set(self.index.recover_others(&self.files)?).ok();
        }
        let number = number - self.index.copies(handle).count();
        Ok(unindexed.get().and_then(|index| index.copies(handle).nth(number)))
    }

    /// Passes each blob to `sink` once, in any order. Returns those that have no intact copy.
    pub(crate) fn fetch(
        &self,
        handles: impl IntoIterator<Item = Handle>,
        sink: Sink<'_>,
    ) -> Result<HashSet<Handle>> {
        let mut wanted = HashSet::<Handle>::from_iter(handles);
        let mut lost = HashSet::new();
        let mut number = 0;
        while !wanted.is_empty() {
            let mut copies = Vec::new();
            for handle in wanted {
                match self.copy(handle, number)? {
                    Some(copy) => copies.push(copy),
                    None => drop(lost.insert(handle)),
                }
            }

            let damaged = read_copies(&self.files, copies, sink)?;
            wanted = damaged.iter().map(|copy| copy.blob.handle()).collect();
            number += 1;
        }
        Ok(lost)
    }
}

/// Passes the intact ones among these copies to `sink`, and returns the others.
pub(crate) fn read_copies(
    files: &Files,
    mut copies: Vec<Located>,
    sink: Sink<'_>,
) -> Result<Vec<Located>> {
    copies.sort_unstable_by_key(|copy| (copy.pack, copy.blob.offset));

    let damaged = parallel::map(&requests(&copies), |request| {
        let start = request[0].blob.range().start;
        let end = request.iter().map(|copy| copy.blob.range().end).max().unwrap_or(start);
        let piece = files.read_range(&request[0].pack, start..end)?;

        let mut damaged = Vec::new();
        for copy @ Located { blob, .. } in *request {
            let stored = blob.bytes_in(&piece, start).unwrap_or_default();
            match files.codec.decode_blob(blob, stored) {
                Some(content) => sink(blob, stored, content)?,
                None => damaged.push(*copy),
            }
        }
        Result::Ok(damaged)
    })?;
    Ok(damaged.concat())
}

/// Splits sorted copies into runs that one request reads.
fn requests(mut copies: &[Located]) -> Vec<&[Located]> {
    let mut requests = Vec::new();
    while let Some(first) = copies.first() {
        let follows = |pair: &&[Located]| {
            let (previous, next) = (pair[0].blob.range(), pair[1].blob.range());
            pair[1].pack == first.pack
                && next.start <= previous.end + MAX_GAP_BYTES
                && next.end <= first.blob.range().start + MAX_REQUEST_BYTES
        };
        let (request, rest) = copies.split_at(1 + copies.windows(2).take_while(follows).count());
        requests.push(request);
        copies = rest;
    }
    requests
}
