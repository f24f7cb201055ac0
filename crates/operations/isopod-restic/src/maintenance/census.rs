//! Walks snapshots, to find the blobs that they need and the files that they have lost.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use rustic_core::TreeId;
use rustic_core::repofile::Node;

use crate::format::{Handle, node};
use crate::trees::{Trees, root_node};
use crate::{Result, Snapshot};

pub(super) struct Census<'a> {
    trees: &'a Trees,
    pub(super) used: HashSet<Handle>,
    /// The lost paths below each tree that was walked. The empty path is the tree itself.
    losses: HashMap<TreeId, Vec<PathBuf>>,
}

impl<'a> Census<'a> {
    pub(super) fn new(trees: &'a Trees) -> Self {
        Self { trees, used: HashSet::new(), losses: HashMap::new() }
    }

    /// Adds a snapshot's blobs, and returns the absolute paths that the index cannot supply.
    pub(super) fn add(&mut self, snapshot: &Snapshot) -> Result<Vec<PathBuf>> {
        let lost = self.lost_in(&root_node(snapshot.0.tree))?;
        Ok(lost.iter().map(|path| below(Path::new("/"), path)).collect())
    }

    /// Returns the lost paths below a node. The empty path is the node itself.
    pub(super) fn lost_in(&mut self, node: &Node) -> Result<Vec<PathBuf>> {
        let Some(tree) = node.subtree else {
            self.used.extend(node::content(node));
            let is_whole = node::content(node).all(|blob| self.trees.blobs.index.contains(blob));
            return Ok(if is_whole { Vec::new() } else { vec![PathBuf::new()] });
        };
        if let Some(lost) = self.losses.get(&tree) {
            return Ok(lost.clone());
        }

        self.used.insert(Handle::tree(*tree));
        let children = self.trees.descend(node)?;
        let mut lost = Vec::from_iter(children.is_none().then(PathBuf::new));
        for child in children.into_iter().flatten() {
            let paths = self.lost_in(&child)?;
            lost.extend(paths.iter().map(|path| below(Path::new(&child.name()), path)));
        }
        self.losses.insert(tree, lost.clone());
        Ok(lost)
    }
}

/// Joins paths, without a final slash if the second is empty.
fn below(directory: &Path, path: &Path) -> PathBuf {
    directory.components().chain(path.components()).collect()
}
