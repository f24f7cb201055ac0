//! Applies the steps of a plan to the root and to the records of installed packages.
//!
//! A completed step leaves a mark in the staging directory. After a crash, marked steps are applied
//! to the records only, and the first unmarked one is repeated from its start.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;

use isopod_apk_format::installed::{self, Broken, Installed};
use isopod_apk_format::{Control, Manifest, PackageFile, Script, glob, io_text};
use isopod_archive::Kind;
use isopod_archive::path::split;

use super::areas::Areas;
use super::files::Tree;
use super::ownership::{Previous, Replacement, acl_of, record_of, take_file};
use super::plan::{Action, Plan, Step};
use crate::protected::ProtectedPaths;
use crate::{Accounts, Database, Directory, Error, Level};

/// The state of a transaction between steps.
struct Transaction<'t, 'a> {
    database: &'t mut Database<'a>,
    plan: &'t Plan,
    staging: &'t Directory,
    areas: Areas,
    tree: Tree,
    protected: ProtectedPaths,
    /// The name of the package that owns each file.
    owners: HashMap<Vec<u8>, std::rc::Rc<str>>,
    /// The number of packages that list each directory.
    directory_users: HashMap<Vec<u8>, usize>,
    modified_directories: BTreeSet<Vec<u8>>,
    /// Whether the current step is already done on disk.
    is_replay: bool,
    broken: Broken,
}

impl Database<'_> {
    /// Applies all steps and runs the triggers; returns the number of failed removals and triggers.
    pub(super) fn apply(&mut self, staging: &Directory, plan: &Plan) -> Result<usize, Error> {
        let mut transaction = Transaction {
            areas: Areas::open(&self.root, staging).map_err(Error::io(super::STAGING))?,
            tree: Tree::new(&self.root).map_err(Error::io("Unable to open root"))?,
            protected: ProtectedPaths::read(&self.root),
            owners: HashMap::new(),
            directory_users: HashMap::new(),
            modified_directories: BTreeSet::new(),
            is_replay: false,
            broken: Broken::default(),
            database: self,
            plan,
            staging,
        };
        if !plan.steps.is_empty() {
            transaction.index_files();
        }

        let mut errors = 0;
        for (position, step) in plan.steps.iter().enumerate() {
            let broken = transaction.step(position, step).map_err(Error::io(&step.name))?;
            errors +=
                usize::from(matches!(step.action, Action::Remove) && broken != Broken::default());
        }
        Ok(errors + transaction.run_triggers().map_err(Error::io("triggers"))?)
    }
}

impl Transaction<'_, '_> {
    /// Indexes the installed packages' files and directories.
    fn index_files(&mut self) {
        for (name, package) in &self.database.installed {
            let name: std::rc::Rc<str> = name.as_str().into();
            self.owners.extend(package.files().map(|(path, _)| (path, name.clone())));
            for directory in &package.directories {
                *self.directory_users.entry(directory.path.clone()).or_default() += 1;
            }
        }
    }

    /// Applies or replays one step, and returns what it has left broken.
    fn step(&mut self, position: usize, step: &Step) -> io::Result<Broken> {
        // A symbolic link is created atomically with its content, and needs no block.
        let mark = format!("done-{position}");
        let marked = rustix::fs::readlinkat(self.staging, &mark, Vec::new()).ok();
        self.is_replay = marked.is_some();
        self.broken = marked.map(|letters| Broken::parse(letters.as_bytes())).unwrap_or_default();

        self.report(Level::Info, &step.line);
        self.database.reporter.progress(position as u64, self.plan.steps.len() as u64);

        let old = self.database.installed.remove(&step.name);
        let new = match (&step.action, old) {
            (Action::Install { staged, manifest }, old) => {
                Some(self.install(position, *staged, manifest, old.as_ref())?)
            }
            (Action::Remove, Some(old)) => self.uninstall(&old).map(|()| None)?,
            (_, old) => old,
        };
        self.database
            .installed
            .extend(new.map(|new| (step.name.clone(), Installed { tag: step.tag.clone(), ..new })));

        if !self.is_replay {
            self.checkpoint()?;
            rustix::fs::symlinkat(format!("-{}", self.broken.letters()), self.staging, &mark)?;
        }
        Ok(self.broken)
    }

    /// Installs or upgrades a package, and returns its new record.
    fn install(
        &mut self,
        position: usize,
        staged: usize,
        manifest: &Manifest,
        old: Option<&Installed>,
    ) -> io::Result<Installed> {
        let control = &manifest.control;
        // Scripts get the new version, and then the old one if there is one.
        let mut versions = vec![&*control.info.version];
        versions.extend(old.map(|old| &*old.control.info.version));
        let (before, after) = match old {
            Some(_) => (Script::PreUpgrade, Script::PostUpgrade),
            None => (Script::PreInstall, Script::PostInstall),
        };
        self.run_script(control, before, &versions)?;

        // The script may have added the users that own the files.
        let accounts = Accounts::read(&self.database.root);

        // Decide which files the package gets. A replay does this too, because it changes the
        // records.
        let mut previous: HashMap<Vec<u8>, Previous> = HashMap::new();
        if let Some(old) = old {
            let is_sha256 = old.control.sha256;
            previous.extend(
                old.files()
                    .map(|(path, file)| (path, Previous { checksum: file.checksum, is_sha256 })),
            );
        }

        let mut owned = Vec::new();
        for (index, file) in manifest.files.iter().enumerate() {
            if file.entry.kind == Kind::Directory
                || self.claim(position, control, &file.entry.path, &mut previous)
            {
                owned.push((index, file));
            }
        }

        let record = record_of(control, owned.iter().map(|&(_, file)| file), &accounts);
        for directory in &record.directories {
            *self.directory_users.entry(directory.path.clone()).or_default() += 1;
            self.modified_directories.insert(directory.path.clone());
        }

        // Move the files into place. Those that a directory blocks are tried again below.
        let mut blocked = Vec::new();
        let staged = self.areas.of_package(staged)?;
        if !self.is_replay && !owned.is_empty() {
            if self.areas.is_incomplete {
                let text = "unpacked files may be lost; 'apk fix' installs the package again";
                self.report(Level::Error, &format!("{}: {text}", control.info));
                self.broken.files = true;
            }

            let created = self.create_directories(&record, old, &previous)?;

            for (index, file) in
                owned.into_iter().filter(|(_, file)| file.entry.kind != Kind::Directory)
            {
                self.checkpoint()?;
                match self.place(
                    &staged,
                    index,
                    file,
                    control,
                    &accounts,
                    previous.get(&file.entry.path),
                ) {
                    Err(error) if error.kind() == io::ErrorKind::IsADirectory => {
                        blocked.push((index, file))
                    }
                    result => self.tolerate(control, "extract", &file.entry.path, result)?,
                }
            }

            // The directories get their modes last, children first.
            for directory in created.into_iter().rev() {
                let result = self.tree.set_directory_acl(&directory.path, &directory.acl);
                self.tolerate(control, "set permissions of", &directory.path, result)?;
            }
        }

        if let Some(old) = old {
            self.remove_files(old, Some(&record))?;
        }

        // A directory of the old version may have made way by now.
        for (index, PackageFile { entry, .. }) in blocked {
            let name = index.to_string();
            let Some(staged) = staged.iter().find(|directory| directory.has(&name)) else {
                continue;
            };
            let result = self.tree.move_in(staged, &name, &entry.path, entry.kind);
            self.tolerate(control, "extract", &entry.path, result)?;
        }

        self.run_script(control, after, &versions)?;
        Ok(Installed { broken: self.broken, ..record })
    }

    /// Removes a package's files, between its two removal scripts.
    fn uninstall(&mut self, old: &Installed) -> io::Result<()> {
        let version = [&*old.control.info.version];
        self.run_script(&old.control, Script::PreDeinstall, &version)?;
        self.remove_files(old, None)?;
        self.run_script(&old.control, Script::PostDeinstall, &version)
    }

    /// Decides whether the package gets `path`, and takes it from the package that had it.
    fn claim(
        &mut self,
        position: usize,
        control: &Control,
        path: &[u8],
        previous: &mut HashMap<Vec<u8>, Previous>,
    ) -> bool {
        let name = &*control.info.name;
        let owner = self.owners.get(path).filter(|owner| ***owner != *name);
        if let Some(owner) = owner.and_then(|owner| self.database.installed.get(&**owner)) {
            let info = &owner.control.info;
            let shown = String::from_utf8_lossy(path);
            match Replacement::decide(control, &owner.control) {
                Replacement::Allowed => {}
                Replacement::KeepOwner => return false,
                Replacement::Conflict if self.gives_up_later(position, &info.name, path) => {}
                Replacement::Conflict if self.plan.options.force_overwrite => {
                    self.report(
                        Level::Warning,
                        &format!("{}: overwriting {shown} owned by {info}.", control.info),
                    );
                }
                Replacement::Conflict => {
                    self.report(
                        Level::Error,
                        &format!("{}: trying to overwrite {shown} owned by {info}.", control.info),
                    );
                    self.broken.files = true;
                    return false;
                }
            }

            let owner = info.name.to_string();
            previous.extend(
                self.database
                    .installed
                    .get_mut(&owner)
                    .and_then(|owner| take_file(owner, path))
                    .map(|taken| (path.to_vec(), taken)),
            );
        }
        self.owners.insert(path.to_vec(), name.into());
        true
    }

    /// Returns whether a later step removes `owner`, or replaces it by a version without `path`.
    fn gives_up_later(&self, position: usize, owner: &str, path: &[u8]) -> bool {
        let mut steps = self.plan.steps[position..].iter().filter(|step| step.name == owner);
        steps.any(|step| match &step.action {
            Action::Install { manifest, .. } => {
                manifest.files.iter().all(|file| file.entry.path != path)
            }
            Action::Remove => true,
            Action::Keep => false,
        })
    }

    /// Creates the directories; returns those that are to get the package's owner and mode: new
    /// ones, and those that the administrator has not changed.
    fn create_directories<'r>(
        &mut self,
        record: &'r Installed,
        old: Option<&Installed>,
        previous: &HashMap<Vec<u8>, Previous>,
    ) -> io::Result<Vec<&'r installed::Directory>> {
        let old_acls: HashMap<_, _> = old
            .iter()
            .flat_map(|old| &old.directories)
            .map(|directory| (&directory.path, directory.acl))
            .collect();
        let mut to_set = Vec::new();

        for directory in record.directories.iter().filter(|directory| !directory.path.is_empty()) {
            let path = &directory.path;
            self.checkpoint()?;

            // A file of an earlier package may be where the directory belongs.
            if previous.contains_key(path) && self.tree.root.directory(path).is_err() {
                self.tree.remove_file(path)?;
            }

            let is_new = self.tree.create_directory(path);
            // Without an earlier version, a directory that nobody else lists and that looks freshly
            // made counts as new too: an interrupted attempt leaves it so.
            let expected = old_acls
                .get(path)
                .copied()
                .or((self.directory_users[path] == 1).then(|| installed::Directory::new(path).acl));
            let is_untouched = |stat: rustix::fs::Stat| {
                expected.is_some_and(|acl| {
                    acl != directory.acl
                        && (stat.st_uid, stat.st_gid, stat.st_mode)
                            == (acl.uid, acl.gid, 0o040_000 | acl.mode)
                })
            };
            if matches!(is_new, Ok(true)) || self.tree.stat(path).is_ok_and(is_untouched) {
                to_set.push(directory);
            }
            self.tolerate(&record.control, "create", path, is_new.map(drop))?;
        }
        Ok(to_set)
    }

    /// Moves one staged file into place, or beside a configuration file that was modified.
    fn place(
        &mut self,
        staged: &[Directory],
        index: usize,
        file: &PackageFile,
        control: &Control,
        accounts: &Accounts,
        previous: Option<&Previous>,
    ) -> io::Result<()> {
        let name = index.to_string();
        let entry = &file.entry;
        // A file that is no longer staged was moved before an interruption.
        let Some(staged) = staged.iter().find(|directory| directory.has(&name)) else {
            return Ok(());
        };
        if self.plan.options.overlay.contains(&entry.path) {
            return Ok(());
        }

        if let Some(volume) = super::uvol::volume(control, &entry.path) {
            return self.database.create_volume(
                &self.plan.options,
                &volume,
                staged.open_file(&name)?,
            );
        }

        let mut path = entry.path.clone();
        if self.is_modified_configuration(&path, previous)? {
            if self.plan.options.clean_protected
                || self.tree.checksum(&path, control.sha256)? == Some(file.checksum.short())
            {
                return Ok(());
            }
            path.extend(b".apk-new");
            self.report(
                Level::Info,
                &format!("  Installing file to {}", String::from_utf8_lossy(&path)),
            );
        }

        self.broken.xattrs |=
            !self.tree.set_attributes(staged, &name, entry, &acl_of(file, accounts))?;
        self.tree.move_in(staged, &name, &path, entry.kind)
    }

    /// Returns whether `path` is protected, exists, and is not what a package installed there.
    fn is_modified_configuration(
        &mut self,
        path: &[u8],
        previous: Option<&Previous>,
    ) -> io::Result<bool> {
        if !self.protected.of(split(path).0).is_protected() {
            return Ok(false);
        }
        let actual = self.tree.checksum(path, previous.is_some_and(|file| file.is_sha256))?;
        Ok(actual.is_some_and(|actual| previous.is_none_or(|file| file.checksum != actual)))
    }

    /// Removes the files and directories of `old` that `new` does not have.
    fn remove_files(&mut self, old: &Installed, new: Option<&Installed>) -> io::Result<()> {
        let kept: HashSet<Vec<u8>> =
            new.iter().flat_map(|new| new.files()).map(|(path, _)| path).collect();
        let obsolete: Vec<_> = old.files().filter(|(path, _)| !kept.contains(path)).collect();

        // After a /usr merge, an old path may lead to a file of the new version.
        let names: HashSet<_> = obsolete.iter().map(|(_, file)| &file.name[..]).collect();
        let locations: HashSet<_> = kept
            .iter()
            .filter(|path| names.contains(split(path).1))
            .filter_map(|path| self.location(path))
            .collect();

        for (path, file) in &obsolete {
            self.owners.remove(path);
            if self.is_replay
                || (!locations.is_empty()
                    && self.location(path).is_some_and(|location| locations.contains(&location)))
            {
                continue;
            }
            self.checkpoint()?;
            let result = self.remove_file(old, path, file);
            self.tolerate(&old.control, "remove", path, result)?;
        }
        self.tree.root.clear_cache();

        // A directory goes with the last package that lists it. The reverse order has children
        // first.
        let mut directories: Vec<_> =
            old.directories.iter().map(|directory| &directory.path).collect();
        isopod_sort::sort(&mut directories);
        for path in directories.into_iter().rev() {
            self.modified_directories.insert(path.clone());
            let users = self.directory_users.entry(path.clone()).or_insert(1);
            *users -= 1;
            if *users == 0 {
                self.directory_users.remove(path);
                if !self.is_replay && !path.is_empty() {
                    self.tree.remove_directory(path);
                }
            }
        }
        Ok(())
    }

    /// Returns the inode of a path's directory, and its name there.
    fn location(&mut self, path: &[u8]) -> Option<(u64, u64, Vec<u8>)> {
        let (parent, name) = split(path);
        let stat = rustix::fs::fstat(self.tree.root.directory(parent).ok()?).ok()?;
        Some((stat.st_dev, stat.st_ino, name.to_vec()))
    }

    /// Removes one file. A modified configuration file stays, unless `--purge` is given.
    fn remove_file(
        &mut self,
        old: &Installed,
        path: &[u8],
        file: &installed::File,
    ) -> io::Result<()> {
        if let Some(volume) = super::uvol::volume(&old.control, path) {
            return self.database.remove_volume(&self.plan.options, &volume);
        }
        if self.protected.of(split(path).0).is_protected() {
            self.tree.remove_file(&[path, b".apk-new"].concat())?;
        }

        let recorded = Previous { checksum: file.checksum, is_sha256: old.control.sha256 };
        if !self.plan.options.purge && self.is_modified_configuration(path, Some(&recorded))? {
            return Ok(());
        }
        self.tree.remove_file(path)
    }

    /// Runs a package's script. A failure marks the package as broken, and the transaction goes on.
    fn run_script(
        &mut self,
        control: &Control,
        script: Script,
        arguments: &[&str],
    ) -> io::Result<()> {
        if !self.is_replay {
            self.checkpoint()?;
            self.broken.scripts |=
                !self.database.run_script(&self.plan.options, control, script, arguments)?;
            // The script may have replaced any directory.
            self.tree.root.clear_cache();
        }
        Ok(())
    }

    /// Runs each trigger whose directories changed; returns the number that failed.
    fn run_triggers(&mut self) -> io::Result<usize> {
        let is_installed = |name: &str| {
            self.plan
                .steps
                .iter()
                .any(|step| step.name == name && matches!(step.action, Action::Install { .. }))
        };
        let all: BTreeSet<_> =
            self.directory_users.keys().chain(&self.modified_directories).collect();

        let mut errors = 0;
        let packages =
            self.plan.trigger_order.iter().filter_map(|name| self.database.installed.get(name));
        for package in packages {
            let control = &package.control;
            if control.triggers.is_empty() {
                continue;
            }

            let is_new = is_installed(&control.info.name);
            // A newly installed trigger fires for all matching directories, and others only for
            // modified ones. A pattern with `+` passes only modified ones as arguments.
            let mut fires = false;
            let mut arguments = Vec::new();
            for &directory in &all {
                let is_modified = self.modified_directories.contains(directory);
                let path = [b"/", &directory[..]].concat();
                let matches = |pattern: &&String| {
                    glob::matches_path(pattern.trim_start_matches('+').as_bytes(), &path)
                };
                if let Some(pattern) =
                    control.triggers.iter().filter(|_| is_new || is_modified).find(matches)
                {
                    fires = true;
                    arguments.extend(
                        (is_modified || !pattern.starts_with('+'))
                            .then(|| String::from_utf8_lossy(&path).into_owned()),
                    );
                }
            }

            if fires {
                self.checkpoint()?;
                let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
                errors += usize::from(!self.database.run_script(
                    &self.plan.options,
                    control,
                    Script::Trigger,
                    &arguments,
                )?);
            }
        }
        Ok(errors)
    }

    /// Marks the package broken if a change failed, unless the cause may pass: then the transaction
    /// stops, so that it can be completed later.
    fn tolerate(
        &mut self,
        control: &Control,
        action: &str,
        path: &[u8],
        result: io::Result<()>,
    ) -> io::Result<()> {
        use io::ErrorKind::{OutOfMemory, QuotaExceeded, StorageFull};
        match result {
            Err(error) if !matches!(error.kind(), StorageFull | QuotaExceeded | OutOfMemory) => {
                let path = String::from_utf8_lossy(path);
                self.report(
                    Level::Error,
                    &format!("{}: failed to {action} {path}: {}", control.info, io_text(&error)),
                );
                self.broken.files = true;
                Ok(())
            }
            other => other,
        }
    }

    /// Reports to the user, except about a step that was done before an interruption.
    fn report(&self, level: Level, text: &str) {
        if !self.is_replay {
            self.database.reporter.report(level, text);
        }
    }

    fn checkpoint(&self) -> io::Result<()> {
        self.database.reporter.checkpoint()
    }
}
