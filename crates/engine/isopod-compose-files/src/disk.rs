//! The file system and the process's environment as the source of a project.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use isopod_compose::{FILE_LIMIT_BYTES, LoadOptions, Source, join_path, load_environment};

use crate::{Error, ProjectLookup, Result, Shell};

/// The files and variables that a project is loaded from.
#[derive(Clone)]
pub struct Disk {
    /// The variables.
    pub variables: BTreeMap<String, String>,
    /// The files read so far. Loading reads some twice, which stdin and pipes do not allow.
    pub(crate) cache: RefCell<BTreeMap<PathBuf, String>>,
    /// The canonical path of the directory that every file must be in.
    root: Option<PathBuf>,
    /// The optional files that this and its clones have looked for in vain.
    pub absent: Arc<Mutex<BTreeSet<PathBuf>>>,
}

impl Disk {
    /// Returns the disk with the variables of a command.
    #[must_use]
    pub fn of(lookup: &ProjectLookup) -> Self {
        match &lookup.shell {
            Some(Shell { variables, root, .. }) => {
                Self { variables: variables.clone(), root: root.clone(), ..Self::new() }
            }
            None => Self::new(),
        }
    }

    /// Keeps it from reading a file outside a directory, whose path is canonical.
    #[must_use]
    pub fn within(self, root: Option<&Path>) -> Self {
        Self { root: root.map(Path::to_owned).or(self.root), ..self }
    }

    fn new() -> Self {
        // A compose file is text, so it cannot use a variable that is not UTF-8.
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let variables = variables.collect();
        Self { variables, cache: RefCell::default(), root: None, absent: Arc::default() }
    }
}

impl Source for Disk {
    fn read(&self, path: &Path) -> io::Result<String> {
        if let Some(text) = self.cache.borrow().get(path) {
            return Ok(text.clone());
        }
        if let Some(root) = &self.root
            && !path.canonicalize()?.starts_with(root)
        {
            return Err(io::Error::other("it is outside the project"));
        }
        let reader: Box<dyn Read> = if path.ends_with("-") {
            Box::new(io::stdin())
        } else {
            Box::new(std::fs::File::open(path)?)
        };
        let mut bytes = Vec::new();
        if reader.take(FILE_LIMIT_BYTES as u64 + 1).read_to_end(&mut bytes)? > FILE_LIMIT_BYTES {
            return Err(io::Error::other(format!(
                "the file is larger than {} MiB",
                FILE_LIMIT_BYTES >> 20
            )));
        }
        let text = isopod_base::text::decode_with_comments(&bytes)?.into_owned();
        self.cache.borrow_mut().insert(path.to_owned(), text.clone());
        Ok(text)
    }

    fn exists(&self, path: &Path) -> bool {
        let exists = match path.metadata() {
            Ok(metadata) => !metadata.is_dir(),
            // A file in a directory that the user may not search is absent too: after `sudo -u`,
            // the working directory is often such a one, and is searched for `.env`. After any other
            // error the file counts as present, so that reading it reports the cause.
            Err(error) => !matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
            ),
        };
        if !exists {
            isopod_base::lock(&self.absent).insert(path.to_owned());
        }
        exists
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }

    fn variables(&self) -> BTreeMap<String, String> {
        self.variables.clone()
    }
}

/// Returns the working directory as the shell has it, with symbolic links unresolved.
pub fn current_directory() -> Result<PathBuf> {
    let physical = std::env::current_dir().map_err(Error::NoDirectory)?;
    // `$PWD` is used only if it is known to be the same directory. The physical path is always right.
    let is_same = |path: &PathBuf| path.canonicalize().is_ok_and(|real| real == physical);
    let logical = std::env::var_os("PWD").map(|path| join_path(Path::new("/"), path));
    Ok(logical.filter(is_same).unwrap_or(physical))
}

/// Returns the variables that environment files define. References resolve among the files.
pub fn read_env_files(files: Vec<PathBuf>) -> Result<BTreeMap<String, String>> {
    if files.is_empty() {
        return Ok(BTreeMap::new());
    }
    let disk = Disk { variables: BTreeMap::new(), ..Disk::new() };
    Ok(load_environment(&disk, &LoadOptions { env_files: files, ..LoadOptions::default() })?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_fails_is_not_absent() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(".env");
        assert!(!Disk::new().exists(&path));

        std::os::unix::fs::symlink(".env", &path).unwrap();
        assert!(Disk::new().exists(&path));
    }

    #[test]
    fn a_shells_root_confines_every_load() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        std::os::unix::fs::symlink("/dev/null", root.join(".env")).unwrap();

        let shell = Shell { root: Some(root.clone()), ..Shell::default() };
        let lookup = ProjectLookup { shell: Some(shell), ..ProjectLookup::default() };
        assert!(Disk::of(&lookup).within(None).read(&root.join(".env")).is_err());
    }

    #[test]
    fn encodings() {
        let read = |bytes: &[u8]| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, bytes).unwrap();
            Disk::new().read(file.path()).map_err(|error| error.to_string())
        };
        assert_eq!(read(b"\xff\xfeA\0=\0\xe9\0").as_deref(), Ok("A=é"));
        assert_eq!(read(b"# caf\xe9\nA=1").as_deref(), Ok("# caf\u{fffd}\nA=1"));
        assert!(read(b"A=1\nB=caf\xe9").is_err_and(|reason| reason.starts_with("line 2 ")));
    }
}
