//! Compares the files of a root with the database.

use std::collections::{BTreeMap, HashMap};
use std::io;

use isopod_apk_format::installed::{Acl, File, Installed};
use isopod_apk_format::{Checksum, xattr_checksum};
use isopod_archive::path::{join, split};
use rustix::fs::{FileType, OFlags, Stat};

use crate::protected::{ProtectedPaths, Protection};
use crate::transaction::Tree;
use crate::{Database, Error};

/// The rules of a full audit: everything but data that is expected to change.
const FULL_RULES: &str = "+etc\n@etc/init.d\n-dev\n-home\n-lib/apk\n-lib/rc/cache\n-proc\n-root\n-run\n-sys\n-tmp\n-var\n";

/// The files that an audit looks at.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AuditScope {
    /// Protected files: what a backup of the configuration needs.
    #[default]
    Backup,
    /// The unprotected files of packages.
    System,
    /// Like `System`, and files that no package has.
    Full,
}

/// Options for [`Database::audit`].
#[derive(Debug, Clone, Default)]
pub struct AuditOptions {
    /// The files to look at.
    pub scope: AuditScope,
    /// Compare owners and modes too.
    pub permissions: bool,
    /// List the contents of new directories.
    pub recursive: bool,
    /// Leave out symbolic links to the BusyBox binary.
    pub ignore_busybox_symlinks: bool,
    /// Rules that replace the root's protected paths.
    pub protected_paths: Option<String>,
}

/// A difference.
#[derive(Debug, Clone)]
pub struct Finding<'a> {
    /// apk's letter for it, such as `U` for modified and `X` for deleted.
    pub letter: char,
    /// The path below the root; that of a directory ends with a slash.
    pub path: Vec<u8>,
    /// The package that owns the file.
    pub owner: Option<&'a Installed>,
    /// The attributes in the database.
    pub expected: Option<(Acl, Checksum)>,
    /// The attributes on disk.
    pub actual: Option<(Acl, Checksum)>,
}

struct Audit<'a> {
    options: &'a AuditOptions,
    tree: Tree,
    protected: ProtectedPaths,
    directories: HashMap<&'a [u8], Acl>,
    files: BTreeMap<Vec<u8>, (&'a Installed, &'a File)>,
    findings: Vec<Finding<'a>>,
}

impl Database<'_> {
    /// Audits the directories at `paths` below the root; the empty path is the root.
    pub fn audit<'a>(
        &'a self,
        options: &'a AuditOptions,
        paths: &[Vec<u8>],
    ) -> Result<Vec<Finding<'a>>, Error> {
        let packages = || self.installed.values();
        let mut audit = Audit {
            options,
            tree: Tree::new(&self.root).map_err(Error::io("Unable to open root"))?,
            protected: match (&options.protected_paths, options.scope) {
                (Some(rules), _) => ProtectedPaths::parse(rules),
                (None, AuditScope::Full) => ProtectedPaths::parse(FULL_RULES),
                (None, _) => ProtectedPaths::read(&self.root),
            },
            directories: packages()
                .flat_map(|package| &package.directories)
                .map(|directory| (&directory.path[..], directory.acl))
                .collect(),
            files: packages()
                .flat_map(|package| {
                    package.files().map(move |(path, file)| (path, (package, file)))
                })
                .collect(),
            findings: Vec::new(),
        };
        for path in paths {
            audit.directory(path).map_err(Error::io(String::from_utf8_lossy(path)))?;
            if options.scope != AuditScope::Backup {
                audit.find_deleted(path);
            }
        }
        Ok(audit.findings)
    }

    /// Gives every directory the owner and mode that the database has for it.
    pub fn reset_directory_permissions(&self) -> Result<(), Error> {
        let mut tree = Tree::new(&self.root).map_err(Error::io("Unable to open root"))?;
        let mut directories: Vec<_> =
            self.installed.values().flat_map(|package| &package.directories).collect();
        // Where packages disagree, an explicit owner or mode wins over the default.
        isopod_sort::sort_by_key(&mut directories, |directory| {
            directory.acl != isopod_apk_format::installed::Directory::new(b"").acl
        });
        for directory in directories
            .into_iter()
            .filter(|directory| !directory.path.is_empty() && !self.options.simulate)
        {
            tree.create_directory(&directory.path)
                .and_then(|_| tree.set_directory_acl(&directory.path, &directory.acl))
                .map_err(Error::io(String::from_utf8_lossy(&directory.path)))?;
        }
        Ok(())
    }
}

impl Audit<'_> {
    fn directory(&mut self, path: &[u8]) -> io::Result<()> {
        for name in
            isopod_archive::list(&self.tree.root.open(path, OFlags::RDONLY | OFlags::DIRECTORY)?)?
        {
            let path = join(path, name.as_bytes());
            let result = self.tree.stat(&path).map_err(io::Error::from).and_then(|stat| {
                match FileType::from_raw_mode(stat.st_mode) {
                    FileType::Directory => self.subdirectory(&path, &stat),
                    _ => self.file(&path, &stat),
                }
            });
            if result.is_err() {
                self.findings.push(Finding {
                    letter: 'e',
                    path,
                    owner: None,
                    expected: None,
                    actual: None,
                });
            }
        }
        Ok(())
    }

    fn subdirectory(&mut self, path: &[u8], stat: &Stat) -> io::Result<()> {
        let expected = self.directories.get(path).copied();
        let protection = self.protected.of(path);
        let actual = acl_of(stat);
        let is_reported = self.is_in_scope(protection);
        let (letter, descends) = match expected {
            _ if protection == Protection::Ignored && self.options.scope != AuditScope::System => {
                (None, false)
            }
            Some(acl) => {
                let differs = (acl.uid, acl.gid, acl.mode) != (actual.uid, actual.gid, actual.mode);
                ((is_reported && self.options.permissions && differs).then_some('m'), true)
            }
            None if self.options.scope == AuditScope::System => (None, false),
            None if !is_reported => (
                None,
                self.options.scope == AuditScope::Backup && self.protected.has_rules_below(path),
            ),
            None if self.options.recursive => (Some('d'), true),
            None => (Some('D'), false),
        };
        self.findings.extend(letter.map(|letter| Finding {
            letter,
            path: [path, b"/"].concat(),
            owner: None,
            expected: expected.map(|acl| (acl, Checksum::default())),
            actual: Some((actual, Checksum::default())),
        }));
        if descends { self.directory(path) } else { Ok(()) }
    }

    fn file(&mut self, path: &[u8], stat: &Stat) -> io::Result<()> {
        let protection = self.protected.of(path);
        let is_symlink = FileType::from_raw_mode(stat.st_mode) == FileType::Symlink;
        let record = self.files.get(path).copied();
        if !self.is_in_scope(protection)
            || (protection == Protection::Symlinks && !is_symlink)
            || (record.is_none() && self.options.scope == AuditScope::System)
            || (is_symlink && self.options.ignore_busybox_symlinks && self.links_to_busybox(path))
        {
            return Ok(());
        }
        let checksum = self
            .tree
            .checksum(path, record.is_some_and(|(package, _)| package.control.sha256))?
            .unwrap_or_default();
        let actual = acl_of(stat);
        let letter = match record {
            None => 'A',
            Some(_) if protection == Protection::All => 'A',
            Some((_, file)) if file.checksum != checksum => 'U',
            Some((_, file))
                if !is_symlink
                    && !file.acl.xattrs.is_empty()
                    && file.acl.xattrs != self.xattrs(path)? =>
            {
                'x'
            }
            Some((_, file))
                if self.options.permissions
                    && !is_symlink
                    && (Acl { xattrs: Checksum::default(), ..file.acl }) != actual =>
            {
                'M'
            }
            Some(_) => return Ok(()),
        };
        let (owner, expected) =
            record.map(|(package, file)| (package, (file.acl, file.checksum))).unzip();
        self.findings.push(Finding {
            letter,
            path: path.to_vec(),
            owner,
            expected,
            actual: Some((actual, checksum)),
        });
        Ok(())
    }

    fn find_deleted(&mut self, below: &[u8]) {
        let prefix = if below.is_empty() { Vec::new() } else { [below, b"/"].concat() };
        for (path, &(package, file)) in
            self.files.iter().filter(|(path, _)| path.starts_with(&prefix))
        {
            if !self.protected.of(path).is_protected() && self.tree.stat(path).is_err() {
                let expected = Some((file.acl, file.checksum));
                self.findings.push(Finding {
                    letter: 'X',
                    path: path.clone(),
                    owner: Some(package),
                    expected,
                    actual: None,
                });
            }
        }
    }

    fn is_in_scope(&self, protection: Protection) -> bool {
        match self.options.scope {
            AuditScope::Backup => protection.is_protected(),
            AuditScope::System => !protection.is_protected(),
            AuditScope::Full => protection == Protection::None,
        }
    }

    fn xattrs(&mut self, path: &[u8]) -> io::Result<Checksum> {
        let (parent, name) = split(path);
        Ok(xattr_checksum(&isopod_archive::xattr::archived(
            self.tree.root.directory(parent)?,
            &std::ffi::CString::new(name)?,
        )?))
    }

    fn links_to_busybox(&mut self, path: &[u8]) -> bool {
        let (parent, name) = split(path);
        let target = self
            .tree
            .root
            .directory(parent)
            .and_then(|parent| rustix::fs::readlinkat(parent, name, Vec::new()));
        target.is_ok_and(|target| {
            matches!(
                split(target.as_bytes()).1,
                b"busybox" | b"bbsuid" | b"busybox-extras" | b"isobox"
            )
        })
    }
}

fn acl_of(stat: &Stat) -> Acl {
    Acl {
        uid: stat.st_uid,
        gid: stat.st_gid,
        mode: stat.st_mode & 0o7777,
        xattrs: Checksum::default(),
    }
}
