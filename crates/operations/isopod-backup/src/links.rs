//! The symbolic links on the way to saved data. Data is saved at its real path, but a container's
//! definition or a compose file names the path with its links, so those must come back too.

use std::path::{Component, Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The kernel's limit for one path.
const MAX_LINKS: usize = 40;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Link {
    /// Its own place, which has no link in it.
    pub(crate) path: PathBuf,
    /// Its content.
    pub(crate) target: PathBuf,
    /// The real path that it leads to.
    pub(crate) resolved: PathBuf,
}

impl Link {
    /// Returns whether a path through this link can reach a real path, or something inside it.
    pub(crate) fn leads_to(&self, real: &Path) -> bool {
        real.starts_with(&self.resolved) || self.resolved.starts_with(real)
    }
}

/// Returns the links that the kernel follows for an absolute path that exists.
pub(crate) fn trace(path: &Path) -> Vec<Link> {
    let mut links = Vec::new();
    trace_into(path, &mut links);
    links
}

fn trace_into(path: &Path, links: &mut Vec<Link>) {
    let mut real = PathBuf::new();
    for component in path.components() {
        step(&mut real, component);
        let (Ok(target), Ok(resolved)) = (real.read_link(), real.canonicalize()) else { continue };
        if links.len() == MAX_LINKS {
            return;
        }

        let next = real.parent().unwrap_or(&real).join(&target);
        let path = std::mem::replace(&mut real, resolved.clone());
        links.push(Link { path, target, resolved });
        trace_into(&next, links);
    }
}

/// Returns the real path that a path had on the saved machine.
pub(crate) fn follow(links: &[Link], path: &Path) -> PathBuf {
    let mut real = PathBuf::new();
    for component in path.components() {
        step(&mut real, component);
        if let Some(link) = links.iter().find(|link| link.path == real) {
            real.clone_from(&link.resolved);
        }
    }
    real
}

fn step(real: &mut PathBuf, component: Component<'_>) {
    match component {
        Component::ParentDir => drop(real.pop()),
        Component::CurDir => {}
        name => real.push(name),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn every_link_on_the_way_is_found() -> std::io::Result<()> {
        let directory = tempfile::tempdir()?;
        let root = directory.path().canonicalize()?;
        std::fs::create_dir_all(root.join("disk/db"))?;
        std::fs::create_dir_all(root.join("releases/5"))?;
        symlink("releases/5", root.join("shop"))?;
        symlink("../../mounted/db", root.join("releases/5/data"))?;
        symlink(root.join("disk"), root.join("mounted"))?;
        symlink("loop", root.join("loop"))?;

        let named = root.join("shop/data");
        let links = trace(&named);
        let paths = Vec::from_iter(links.iter().map(|link| link.path.clone()));
        assert_eq!(paths, ["shop", "releases/5/data", "mounted"].map(|name| root.join(name)));
        assert_eq!(follow(&links, &named.join("table")), root.join("disk/db/table"));
        assert_eq!(follow(&links, &root.join("shop/../4")), root.join("releases/4"));
        assert_eq!(trace(&root.join("loop/file")), []);
        Ok(())
    }
}
