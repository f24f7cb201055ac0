//! The cache of command locations, which saves searching `PATH` each time.

use std::ffi::{CString, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::rc::Rc;

use isobox_applet::{Applet, Registry};
use rustix::fs::{Access, AtFlags, CWD, FileType, accessat, stat};

use crate::names::Map;

/// The result of looking up a command's name.
#[derive(Debug, Clone)]
pub(crate) enum Lookup {
    /// A program.
    Program(Rc<CString>),
    /// An applet of this binary, and the link to it if `PATH` has one.
    Applet(&'static Applet, Option<Rc<CString>>),
    /// A file that cannot be executed.
    Denied,
    /// Nothing.
    Missing,
}

impl Lookup {
    /// Returns the file to execute.
    pub(crate) fn executable(&self) -> Option<Rc<CString>> {
        match self {
            Self::Program(path) | Self::Applet(_, Some(path)) => Some(Rc::clone(path)),
            Self::Applet(_, None) => Some(own_executable()),
            Self::Denied | Self::Missing => None,
        }
    }
}

/// Returns a path that executes this binary.
pub(crate) fn own_executable() -> Rc<CString> {
    let path = isobox_applet::program::own_executable().into_os_string();
    Rc::new(CString::new(path.as_bytes()).unwrap_or_default())
}

/// The commands that were found.
#[derive(Debug, Default)]
pub(crate) struct Hash {
    known: Map<Vec<u8>, (Lookup, u32)>,
    /// Device and inode of this binary, once somebody asked.
    own: Option<Option<(u64, u64)>>,
}

impl Hash {
    /// Forgets everything.
    pub(crate) fn clear(&mut self) {
        self.known.clear();
    }

    /// Forgets one; false if it was not known.
    pub(crate) fn forget(&mut self, name: &[u8]) -> bool {
        self.known.remove(name).is_some()
    }

    /// Finds a command and remembers it.
    pub(crate) fn find(&mut self, name: &[u8], path: &[u8], registry: Registry) -> Lookup {
        if let Some((found, uses)) = self.known.get_mut(name) {
            *uses += 1;
            return found.clone();
        }

        let found = self.search(name, path, registry);
        if matches!(found, Lookup::Program(_) | Lookup::Applet(_, Some(_))) && !name.contains(&b'/')
        {
            self.known.insert(name.to_vec(), (found.clone(), 1));
        }
        found
    }

    /// Finds a command without the cache. A link to this binary is the applet of the link's name.
    /// An applet that is not on `PATH` is found last.
    pub(crate) fn search(&mut self, name: &[u8], path: &[u8], registry: Registry) -> Lookup {
        let mut denied = false;
        if name.contains(&b'/') {
            return self.file(name, registry, &mut denied).unwrap_or(if denied {
                Lookup::Denied
            } else {
                Lookup::Missing
            });
        }

        for directory in path.split(|&byte| byte == b':') {
            let mut full = directory.to_vec();
            if !full.is_empty() && full.last() != Some(&b'/') {
                full.push(b'/');
            }
            full.extend_from_slice(name);
            if let Some(found) = self.file(&full, registry, &mut denied) {
                return found;
            }
        }

        match registry.find(OsStr::from_bytes(name)) {
            Some(applet) => Lookup::Applet(applet, None),
            None if denied => Lookup::Denied,
            None => Lookup::Missing,
        }
    }

    /// Classifies the file at `path`. Sets `denied` if it exists but cannot be executed.
    fn file(&mut self, path: &[u8], registry: Registry, denied: &mut bool) -> Option<Lookup> {
        let status = match stat(OsStr::from_bytes(path)) {
            Ok(status) => status,
            Err(error) => {
                *denied |= error == rustix::io::Errno::ACCESS;
                return None;
            }
        };

        if FileType::from_raw_mode(status.st_mode) != FileType::RegularFile
            || accessat(CWD, OsStr::from_bytes(path), Access::EXEC_OK, AtFlags::EACCESS).is_err()
        {
            *denied = true;
            return None;
        }

        let file = Rc::new(CString::new(path).ok()?);
        if !registry.all().is_empty() && self.own() == Some((status.st_dev, status.st_ino)) {
            let name = path.rsplit(|&byte| byte == b'/').next().unwrap_or_default();
            if let Some(applet) = registry.find(OsStr::from_bytes(name)) {
                return Some(Lookup::Applet(applet, Some(file)));
            }
        }
        Some(Lookup::Program(file))
    }

    fn own(&mut self) -> Option<(u64, u64)> {
        *self.own.get_or_insert_with(|| {
            stat(&*own_executable()).ok().map(|status| (status.st_dev, status.st_ino))
        })
    }

    /// All that is known, sorted.
    #[must_use]
    pub(crate) fn all(&self) -> Vec<(Vec<u8>, Lookup, u32)> {
        let mut all: Vec<_> = self
            .known
            .iter()
            .map(|(name, (found, uses))| (name.clone(), found.clone(), *uses))
            .collect();
        isobox_applet::order::sort_by(&mut all, |left, right| left.0.cmp(&right.0));
        all
    }
}
