//! Brings back the symbolic links through which containers and compose files reach their data.

use std::fs;
use std::io::ErrorKind;

use anyhow::{Context, Result};

use super::{Outline, Session};
use crate::engine::resolved;
use crate::links::Link;
use crate::manifest::{Outcome, Owner};

/// Describes the links that must be created, and returns them.
pub(super) fn plan<'a>(session: &Session<'a>, outline: &mut Outline) -> Vec<&'a Link> {
    let manifest = session.manifest;
    let comes_with_data = |link: &Link| {
        let mut saved = manifest.data.iter().filter(|data| data.outcome == Outcome::Saved);
        saved.any(|it| matches!(it.owner, Owner::Host { .. }) && link.path.starts_with(&it.path))
    };

    let mut links = Vec::new();
    for link in manifest.links.iter().filter(|link| !comes_with_data(link)) {
        let step = format!("{} -> {}", link.path.display(), link.target.display());
        let is_equivalent = link.path.exists() && resolved(&link.path) == resolved(&link.resolved);
        // The engine creates an empty directory for a bind mount whose source is missing.
        let is_empty = link.path.read_dir().is_ok_and(|mut entries| entries.next().is_none());

        match link.path.read_link() {
            _ if is_equivalent => continue,
            Ok(target) if target == link.target => continue,
            Ok(target) => outline.replace(format!("{step}: it now leads to {}", target.display())),
            Err(error) if error.kind() == ErrorKind::NotFound || is_empty => outline.step("link", step),
            Err(_) => outline.obstacles.push(format!(
                "{}: it was a link to {}, where the data returns; move it away, or make that path a \
                 link to it",
                link.path.display(),
                link.resolved.display()
            )),
        }
        links.push(link);
    }
    links
}

pub(super) fn create(session: &Session<'_>, link: &Link) -> Result<()> {
    session.create_parents(&link.path)?;
    let create = || {
        if link.path.is_symlink() {
            fs::remove_file(&link.path)?;
        } else if link.path.is_dir() {
            fs::remove_dir(&link.path)?;
        }
        link.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        std::os::unix::fs::symlink(&link.target, &link.path)
    };
    create().with_context(|| format!("cannot create the link {}", link.path.display()))
}
