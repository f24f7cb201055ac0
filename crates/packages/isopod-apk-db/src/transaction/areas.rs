//! Staging areas. A file is unpacked on the file system that it is installed on, so that it needs
//! no room elsewhere and is moved into place by a rename.
//!
//! The first area is the staging directory itself. Each further one is a hidden directory at the
//! top of another file system, and the link `staging/area-NUMBER` holds its path in the root.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use isopod_base::lock;

use super::STAGING;
use crate::Directory;

const LINK_PREFIX: &str = "area-";
const AREA_PREFIX: &str = ".apk-staging-";

/// A staging directory on one file system. It has a subdirectory for each package.
#[derive(Debug)]
pub(super) struct Area {
    pub(super) directory: Directory,
    pub(super) device: u64,
    pub(super) free_bytes: u64,
}

/// The areas of one transaction.
#[derive(Debug)]
pub(super) struct Areas {
    /// The staging directory, and then the others.
    all: Mutex<Vec<Arc<Area>>>,
    /// Whether an area has disappeared, as one on a tmpfs does at a reboot.
    pub(super) is_incomplete: bool,
}

impl Area {
    fn new(directory: Directory) -> io::Result<Arc<Self>> {
        // Some file systems report no sizes at all.
        let space = rustix::fs::fstatvfs(&directory).ok().filter(|space| space.f_blocks > 0);
        let free_bytes =
            space.map_or(u64::MAX, |space| space.f_bfree.saturating_mul(space.f_frsize));
        Ok(Arc::new(Self { device: device_of(&directory)?, free_bytes, directory }))
    }
}

impl Areas {
    /// Opens the areas that a staging directory lists.
    pub(super) fn open(root: &Directory, staging: &Directory) -> io::Result<Self> {
        let mut all = vec![Area::new(staging.child(".")?)?];
        let mut is_incomplete = false;
        for path in listed(staging)? {
            match root.child(path) {
                Ok(directory) => all.push(Area::new(directory)?),
                Err(_) => is_incomplete = true,
            }
        }
        Ok(Self { all: Mutex::new(all), is_incomplete })
    }

    /// Returns the area for the files of a directory, which need not exist yet.
    pub(super) fn for_directory(&self, root: &Directory, path: &str) -> io::Result<Arc<Area>> {
        let ends = path.match_indices('/').map(|(slash, _)| slash).chain([path.len()]);
        let ancestors = ["."].into_iter().chain(ends.map(|end| &path[..end]));
        let existing: Vec<(&str, u64)> = ancestors
            .map_while(|ancestor| Some((ancestor, device_of(&root.child(ancestor).ok()?).ok()?)))
            .collect();

        let mut all = self.lock();
        let main = Arc::clone(&all[0]);
        let device = existing.last().map_or(main.device, |(_, device)| *device);
        if let Some(area) = all.iter().find(|area| area.device == device) {
            return Ok(Arc::clone(area));
        }
        let Some((top, _)) = existing.iter().find(|(_, other)| *other == device) else {
            return Ok(main);
        };

        // The link comes first, so that a crash leaves no area that nothing lists.
        let location = format!("{top}/{AREA_PREFIX}{}", &isopod_base::id::full()[..12]);
        let link = format!("{LINK_PREFIX}{}", all.len());
        rustix::fs::symlinkat(&location, &main.directory, &link)?;
        let Ok(directory) = root.create_child(&location, 0o700) else {
            // The top may be closed to this user. The files are then copied from the main area.
            main.directory.remove(&link)?;
            return Ok(main);
        };
        let area = Area::new(directory)?;
        all.push(Arc::clone(&area));
        Ok(area)
    }

    /// Returns a package's directories in all areas.
    pub(super) fn of_package(&self, package: usize) -> io::Result<Vec<Directory>> {
        let name = package.to_string();
        let all = self.lock();
        let used = all.iter().filter(|area| area.directory.has(&name));
        used.map(|area| area.directory.child(&name)).collect()
    }

    /// Removes what an earlier attempt has unpacked of a package.
    pub(super) fn discard(&self, package: usize) -> io::Result<()> {
        self.lock().iter().try_for_each(|area| area.directory.remove(&package.to_string()))
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Arc<Area>>> {
        lock(&self.all)
    }
}

/// Removes all areas, and the staging directory last.
pub(super) fn remove_all(root: &Directory, database: &Directory) -> io::Result<()> {
    if let Ok(staging) = database.child(STAGING) {
        for path in listed(&staging)? {
            if let Some((top, name)) = path.rsplit_once('/')
                && name.starts_with(AREA_PREFIX)
                && let Ok(top) = root.child(top)
            {
                top.remove(name)?;
            }
        }
    }
    database.remove(STAGING)
}

fn listed(staging: &Directory) -> io::Result<Vec<String>> {
    let links = staging.names()?.into_iter().filter(|name| name.starts_with(LINK_PREFIX));
    let target = |link: String| {
        Ok(rustix::fs::readlinkat(staging, link, Vec::new())?.to_string_lossy().into_owned())
    };
    links.map(target).collect()
}

fn device_of(directory: &Directory) -> io::Result<u64> {
    Ok(rustix::fs::fstat(directory)?.st_dev)
}
