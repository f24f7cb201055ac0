//! Stores files that share large sections, such as the archives of images with one base, and reads
//! each such section once.
//!
//! A shared section begins and ends at a boundary of blobs, and its head is a blob of its own. So the
//! ID of that blob finds the section in any earlier file, and the snapshot needs no table of them.

use std::io::{self, Read};
use std::path::Path;

use rustic_core::DataId;
use rustic_core::repofile::{Node, NodeType};

use super::archiver::Archiver;
use super::part::{Opener, Section};
use crate::format::{Handle, hash, node};
use crate::{Error, Result};

impl Archiver {
    /// Appends a section to a node. `earlier` has the files in which a shared one may be found.
    pub(super) fn append_section(
        &mut self,
        section: Section,
        earlier: &[Node],
        path: &Path,
        node: &mut Node,
    ) -> Result<()> {
        let (head, body_bytes, body) = match section {
            Section::Stream(opener) => return self.append_stream(opener, path, node),
            Section::Shared { head, body_bytes, body } => (head, body_bytes, body),
        };

        let head_id = hash(&head);
        self.append(head.as_slice().take(head.len() as u64), path, node, None)?;

        let stored = self.shared_bodies.get(&head_id).cloned().or_else(|| {
            earlier.iter().find_map(|file| self.find_body(file, Handle::data(head_id), body_bytes))
        });
        let blobs = match stored {
            Some(blobs) => blobs,
            None => self.store_body(body, body_bytes, path)?,
        };

        node.content.get_or_insert_default().extend(blobs.iter().map(|blob| DataId::from(blob.id)));
        node.meta.size += body_bytes;
        self.shared_bodies.insert(head_id, blobs);
        Ok(())
    }

    /// Returns the blobs that follow a head in a file, if the repository has exactly the body in them.
    fn find_body(&self, file: &Node, head: Handle, body_bytes: u64) -> Option<Vec<Handle>> {
        let mut following = node::content(file);
        following.find(|blob| *blob == head)?;

        let mut blobs = Vec::new();
        let mut missing_bytes = body_bytes;
        while missing_bytes > 0 {
            let blob = following.next()?;
            missing_bytes = missing_bytes.checked_sub(self.stored_bytes(blob)?)?;
            blobs.push(blob);
        }
        Some(blobs)
    }

    fn store_body(&mut self, body: Opener, body_bytes: u64, path: &Path) -> Result<Vec<Handle>> {
        let mut stored = node::synthetic("".as_ref(), NodeType::File);
        self.append_stream(body, path, &mut stored)?;
        if stored.meta.size != body_bytes {
            let problem = format!("a section has {} bytes, not {body_bytes}", stored.meta.size);
            return Err(Error::file("read", path)(io::Error::other(problem)));
        }
        Ok(node::content(&stored).collect())
    }
}
