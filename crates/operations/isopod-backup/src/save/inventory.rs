//! The list of everything on this machine that a backup saves, leaves out or cannot reach.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use isopod_client::api::apps::{ACCOUNTS_FILE, AUDIT_DIRECTORY, GIT_LINKS_FILE, Lookup};

use super::nodes::Elsewhere;
use super::pod_binds::DeclaredBind;
use super::writers::BindSources;
use super::{layers, units};
use crate::cluster::Cluster;
use crate::engine::{Engine, is_system_path, resolved};
use crate::hooks::{COMMAND_KEY, parse_command};
use crate::links::{self, Link};
use crate::manifest::{self, Data, Dump, Manifest, Outcome, Owner, Ownership, Scope};
use crate::output::warn;
use crate::restorable;
use crate::settings::Settings;

/// `false` on a volume, or on a claim, leaves its data out.
pub(super) const BACKUP_KEY: &str = "isopod.io/backup";
/// The container of a pod that runs the command.
pub(super) const CONTAINER_KEY: &str = "isopod.io/backup-container";
/// `false` keeps a container or a pod running while its volumes are read.
pub(super) const PAUSE_KEY: &str = "isopod.io/backup-pause";

/// The prefix of an `--exclude` pattern for a kind of cluster object. Only the export of the objects
/// knows the kinds, so the inventory cannot tell whether such a pattern matches anything.
pub(super) const KIND_PREFIX: &str = "kind/";

#[derive(Default)]
pub(super) struct Inventory {
    pub(super) manifest: Manifest,
    pub(super) commands: Vec<DumpCommand>,
    pub(super) elsewhere: Vec<Elsewhere>,
    /// The cluster, if this machine belongs to one and reaches it.
    pub(super) cluster: Option<Cluster>,
    /// The repository and isopod's data, which no saved directory may contain.
    own_directories: Vec<PathBuf>,
    /// The bind mounts, by their real paths.
    pub(super) binds: BTreeMap<PathBuf, Bind>,
    /// The real paths of the writable bind mounts of compose projects on the cluster.
    pub(super) pod_binds: BTreeSet<PathBuf>,
    pub(super) bind_sources: BindSources,
    /// The bind mounts that a server has found in the cluster's controllers.
    pub(super) declared_binds: Vec<DeclaredBind>,
    /// The ID of the cluster whose server has started this backup from another machine.
    pub(super) leader: Option<String>,
    links: BTreeSet<Link>,
    /// The files that projects have read, and that do not exist, each with its project.
    pub(super) missing_files: BTreeMap<PathBuf, Option<String>>,
    patterns: Vec<String>,
    used_patterns: BTreeSet<String>,
}

/// A directory or a file of the host that containers or pods mount.
#[derive(Default)]
pub(super) struct Bind {
    /// The paths by which they name it.
    pub(super) names: BTreeSet<String>,
    pub(super) projects: BTreeSet<String>,
    /// The name of one container, pod or service that can write to it.
    pub(super) writer: Option<String>,
}

pub(super) struct DumpCommand {
    pub(super) dump: Dump,
    pub(super) scopes: BTreeSet<units::Scope>,
    pub(super) container_id: String,
    pub(super) arguments: Vec<String>,
}

impl Inventory {
    pub(super) fn take(
        settings: &Settings,
        engine: &Engine,
        previous: Option<&Manifest>,
    ) -> Result<Self> {
        let data_root = engine.data_root()?;
        let data_dir = crate::places::cluster_directory(settings, engine)?;
        let mut inventory = Self::new(settings, &data_root, &data_dir);

        inventory.add_engine(engine)?;
        if let Err(error) = inventory.add_applications(engine, &data_root) {
            inventory.add_gap("applications", format!("{error:#}"));
        }
        inventory.add_images(engine)?;
        if let Some(previous) = previous {
            inventory.add_forgotten_projects(previous);
        }
        inventory.add_cluster(&data_dir, settings.data_dir.is_some(), engine, previous);
        if let Err(error) = inventory.add_cluster_pushes() {
            inventory.add_gap("applications", format!("{error:#}"));
        }
        inventory.add_own_files(&data_root);
        if engine.is_default() {
            // The dashboard does not follow a data root that daemon.json has moved.
            inventory.add_own_files(&crate::state::data_root());
            inventory.add_configuration();
        }
        for path in &settings.paths {
            inventory.add_given_path(path);
        }

        inventory.account_for_binds();
        inventory.merge_nested_paths();
        inventory.record_links();
        inventory.warn_of_unsaved_mounts();
        inventory.warn_of_missing_files();
        // A relayed backup has the patterns of all machines.
        if !settings.is_relayed() {
            inventory.warn_of_unused_patterns();
        }
        Ok(inventory)
    }

    /// Takes the inventory of one application. On a cluster, that is this machine's share of its namespace.
    pub(super) fn of_project(settings: &Settings, engine: &Engine, scope: &Scope) -> Result<Self> {
        let data_root = engine.data_root()?;
        let data_dir = crate::places::cluster_directory(settings, engine)?;
        let mut inventory = Self::new(settings, &data_root, &data_dir);
        let name = &scope.project;
        inventory.manifest.scope = Some(scope.clone());

        if scope.namespace.is_none() {
            let Lookup::Known(application) = engine.run(engine.client.apps().find(name))? else {
                bail!("the engine has no record of {name}");
            };
            inventory.add_application(&application, &data_root);
            inventory.add_engine(engine)?;
        } else if crate::cluster::is_member(&data_dir) {
            let cluster = Cluster::connect(&data_dir, None, engine.runtime.clone())?;
            inventory.add_workloads(&cluster)?;
            inventory.cluster = Some(cluster);
        }
        inventory.add_images(engine)?;
        inventory.manifest.data_roots.push(data_root);

        // Of the machine's `path` list, the project owns what it mounts.
        let given = Vec::from_iter(settings.paths.iter().map(resolved));
        let mut covered = Vec::from_iter(inventory.binds.keys().cloned());
        covered.retain(|bind| given.iter().any(|path| bind.starts_with(path)));
        covered.into_iter().for_each(|bind| inventory.add_path(bind, Some(name)));

        let writable = inventory.binds.iter().filter(|(_, bind)| bind.writer.is_some());
        let writable_binds = writable.map(|(path, _)| path.clone()).collect();
        inventory.manifest.scope = Some(Scope { writable_binds, ..scope.clone() });

        inventory.account_for_binds();
        inventory.merge_nested_paths();
        inventory.record_links();
        inventory.warn_of_unsaved_mounts();
        Ok(inventory)
    }

    fn new(settings: &Settings, data_root: &Path, data_dir: &Path) -> Self {
        let mut own_directories = vec![data_root.to_owned(), resolved(data_dir)];
        own_directories.extend(settings.repository_folder());
        Self {
            manifest: Manifest { version: manifest::VERSION, ..Manifest::default() },
            patterns: settings.exclude.clone(),
            declared_binds: settings.starter.iter().flat_map(|it| it.binds.clone()).collect(),
            leader: settings.starter.as_ref().and_then(|it| it.cluster_id.clone()),
            own_directories,
            ..Self::default()
        }
    }

    /// Returns the cluster, if this machine is one of its servers.
    pub(super) fn server(&self) -> Option<&Cluster> {
        self.cluster.as_ref().filter(|cluster| crate::cluster::is_server(&cluster.data_dir))
    }

    /// Returns whether this is the backup of one application, which a release has asked for.
    pub(super) fn is_for_release(&self) -> bool {
        self.manifest.scope.is_some()
    }

    /// Returns whether a namespace of the cluster is being saved.
    pub(super) fn covers(&self, namespace: &str) -> bool {
        self.manifest.only_namespace().is_none_or(|only| only == namespace)
    }

    /// Returns the names of what will be saved.
    pub(super) fn names(&self) -> Vec<String> {
        let manifest = &self.manifest;
        let saved = manifest.data.iter().filter(|data| data.outcome == Outcome::Saved);
        let containers = manifest.containers.iter().map(crate::engine::name_of);

        let mut names: Vec<_> = saved.map(Data::name).collect();
        names.extend(self.commands.iter().map(|command| command.dump.label()));
        names.extend(manifest.images.iter().map(manifest::Image::name));
        names.extend(containers.map(|name| format!("container/{name}")));
        names.extend(manifest.networks.iter().map(|network| format!("network/{}", network.name)));
        if manifest.cluster.as_ref().is_some_and(|cluster| cluster.has_snapshot) {
            names.push("cluster".to_owned());
        }
        names
    }

    /// Returns whether `--exclude` matches a name, and notes the matching patterns as used.
    pub(super) fn is_excluded(&mut self, name: &str) -> bool {
        let matching = self.patterns.iter().filter(|pattern| matches(pattern, name));
        let matching: Vec<_> = matching.cloned().collect();
        self.used_patterns.extend(matching.iter().cloned());
        !matching.is_empty()
    }

    /// Like [`Inventory::is_excluded`], for something with several names. All are tried, so that no
    /// pattern that matches one of them is reported as unused.
    pub(super) fn is_any_excluded(&mut self, names: impl Iterator<Item = String>) -> bool {
        let mut is_excluded = false;
        for name in names {
            is_excluded |= self.is_excluded(&name);
        }
        is_excluded
    }

    pub(super) fn add_gap(&mut self, name: &str, reason: impl std::fmt::Display) {
        // Several containers and records may lead to the same path.
        let gap = format!("{name}: {reason}");
        if !self.manifest.gaps.contains(&gap) {
            self.manifest.gaps.push(gap);
        }
    }

    /// Returns whether a name is excluded, or its labels or annotations opt out.
    pub(super) fn is_left_out(&mut self, name: &str, keys: &BTreeMap<String, String>) -> bool {
        let is_excluded = self.is_excluded(name);
        let wants_backup = switch(keys, BACKUP_KEY).unwrap_or_else(|error| {
            warn(format!("{name}: {error}; it is saved"));
            true
        });
        is_excluded || !wants_backup
    }

    pub(super) fn add_command(
        &mut self,
        dump: Dump,
        scopes: BTreeSet<units::Scope>,
        command: &str,
        container_id: Result<String>,
    ) {
        let label = dump.label();
        if self.is_excluded(&label) {
            return;
        }
        match container_id.and_then(|id| Ok((id, parse_command(COMMAND_KEY, command)?))) {
            Ok((container_id, arguments)) => {
                self.commands.push(DumpCommand { dump, scopes, container_id, arguments });
            }
            Err(error) => self.add_gap(&label, format!("{error:#}")),
        }
    }

    /// Adds a path, unless it is absent or an empty directory.
    pub(super) fn add_existing_path(&mut self, path: &Path, project: Option<&str>) {
        let is_empty = is_empty_directory(path);
        match path.canonicalize() {
            Ok(_) if is_empty => {}
            Ok(real) => {
                self.add_links(path);
                self.add_path(real, project);
            }
            Err(error) if means_absent(&error) => {}
            Err(error) => self.add_unreadable(path, &error),
        }
    }

    /// Returns the paths in a directory. A directory that exists and cannot be listed is a gap.
    pub(super) fn entries_of(&mut self, directory: &Path) -> Vec<PathBuf> {
        crate::directories::list(directory).unwrap_or_else(|error| {
            self.add_unreadable(directory, &error);
            Vec::new()
        })
    }

    pub(super) fn add_unreadable(&mut self, path: &Path, error: &io::Error) {
        let name = path.display().to_string();
        if !self.is_excluded(&name) {
            self.add_gap(&name, format!("cannot read it: {error}"));
        }
    }

    /// Notes the links in a path. Those that lead to saved data are recorded.
    pub(super) fn add_links(&mut self, path: &Path) {
        // A restore follows the new machine's data root, wherever that leads.
        let is_wanted = |link: &Link| {
            let is_text =
                [&link.path, &link.target, &link.resolved].iter().all(|it| it.to_str().is_some());
            is_text && !self.own_directories.contains(&link.resolved)
        };
        let found = Vec::from_iter(links::trace(path).into_iter().filter(is_wanted));
        self.links.extend(found);
    }

    /// Adds the value of a `--path`. A missing one is a gap, unless it is excluded.
    fn add_given_path(&mut self, path: &str) {
        match Path::new(path).canonicalize() {
            Ok(real) => {
                self.add_links(&std::path::absolute(path).unwrap_or_default());
                self.add_path(real, None);
            }
            Err(_) if self.is_excluded(path) => {}
            Err(error) => self.add_gap(path, error),
        }
    }

    /// Adds a path without symbolic links.
    pub(super) fn add_path(&mut self, path: PathBuf, project: Option<&str>) {
        let name = path.display().to_string();
        if self.is_excluded(&name) {
            return;
        }
        if path.to_str().is_none() {
            return self.add_gap(&name, "its name is not UTF-8");
        }
        if let Err(error) = path.metadata()
            && !means_absent(&error)
        {
            return self.add_unreadable(&path, &error);
        }

        let owner = Owner::Host { projects: project.map(str::to_owned).into_iter().collect() };
        self.add_data(Data::new(owner, path, Outcome::Saved));
    }

    pub(super) fn add_data(&mut self, mut data: Data) {
        let own = self.own_directories.iter().find(|own| own.starts_with(&data.path));
        if data.outcome == Outcome::Saved
            && let Some(own) = own
        {
            let reason = format!("it contains {}; save its other parts with --path", own.display());
            self.add_gap(&data.name(), reason);
            if matches!(data.owner, Owner::Host { .. }) {
                return;
            }
            data.outcome = Outcome::Failed;
        }

        // The directories above isopod's own volumes and claims are created with them.
        let needs_parents = matches!(data.owner, Owner::Host { .. })
            || !self.own_directories.iter().any(|own| data.path.starts_with(own));
        if needs_parents {
            self.add_parents(&data.path);
        }
        self.manifest.data.push(data);
    }

    fn add_parents(&mut self, path: &Path) {
        for parent in path.ancestors().skip(1) {
            // If a parent cannot be examined, neither can the path, which then becomes a gap.
            let Ok(metadata) = parent.metadata() else { continue };
            let ownership = Ownership {
                uid: metadata.uid(),
                gid: metadata.gid(),
                mode: metadata.mode() & 0o7777,
            };
            self.manifest.parents.insert(parent.to_owned(), ownership);
        }
    }

    /// Adds the proxy's keys, the audit log, the Git links, the swarm membership and the dashboard's applications.
    fn add_own_files(&mut self, data_root: &Path) {
        let data_root = resolved(data_root);
        if self.manifest.data_roots.contains(&data_root) {
            return;
        }
        self.manifest.data_roots.push(data_root.clone());

        // The engine's data root is added first. In any other, `proxy` and `swarm` are stale.
        let is_engines = self.manifest.data_roots.len() == 1;
        if is_engines {
            self.add_existing_path(&data_root.join("proxy"), None);
            self.add_existing_path(&data_root.join("swarm"), None);
            self.add_existing_path(&data_root.join(ACCOUNTS_FILE), None);
            self.add_existing_path(&data_root.join(GIT_LINKS_FILE), None);
            for month in self.entries_of(&data_root.join(AUDIT_DIRECTORY)) {
                self.add_existing_path(&month, None);
            }
        }
        for path in self.entries_of(&data_root.join("applications")) {
            self.add_existing_path(&path, None);
        }
    }

    /// Saves each of the host's paths once. A path inside another is only listed as nested.
    fn merge_nested_paths(&mut self) {
        let mut paths: BTreeMap<PathBuf, BTreeSet<String>> = BTreeMap::new();
        for data in std::mem::take(&mut self.manifest.data) {
            match data.owner {
                Owner::Host { projects } => paths.entry(data.path).or_default().extend(projects),
                _ => self.manifest.data.push(data),
            }
        }

        // A path that cannot be examined has no device, so it differs from its readable outer path
        // and becomes a gap.
        let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
        let mut outermost: Option<PathBuf> = None;
        for (path, projects) in paths {
            let owner = Owner::Host { projects: projects.into_iter().collect() };
            let data = Data::new(owner, path, Outcome::Saved);
            match outermost.as_ref().filter(|outer| data.path.starts_with(outer)) {
                None => {
                    outermost = Some(data.path.clone());
                    self.manifest.data.push(data);
                }
                Some(outer) if device(outer) != device(&data.path) => {
                    let outer = outer.display();
                    self.add_gap(
                        &data.name(),
                        format!("it is another file system inside {outer}; exclude one of the two"),
                    );
                }
                Some(_) => self.manifest.nested.push(data),
            }
        }
    }

    /// Makes each writable bind mount that is neither saved nor excluded a gap.
    fn account_for_binds(&mut self) {
        for (path, Bind { mut names, projects, writer }) in std::mem::take(&mut self.binds) {
            let mut saved =
                self.manifest.data.iter().filter(|data| data.outcome != Outcome::Failed);
            if let Some(outer) = saved.find(|data| path.starts_with(&data.path)) {
                // A restore of the project then includes what `--path` has saved for it.
                if matches!(outer.owner, Owner::Host { .. }) {
                    projects.iter().for_each(|project| self.add_path(path.clone(), Some(project)));
                }
                continue;
            }

            let name = path.display().to_string();
            names.insert(name.clone());
            let is_excluded = self.is_any_excluded(names.into_iter());
            let mut sockets = self.manifest.sockets.iter();
            let holds_socket = sockets.any(|it| resolved(&it.path).parent() == Some(&path));
            let outcome = if is_excluded {
                Outcome::Excluded
            } else if let Some(writer) = writer
                && !holds_socket
            {
                let reason = format!("{writer} can write to it, but it is not saved; pass --path");
                match path.metadata() {
                    Ok(_) => self.add_gap(&name, reason),
                    Err(error) => self.add_unreadable(&path, &error),
                }
                Outcome::Failed
            } else {
                // The mount is read-only, or is the directory of one of the engine's sockets.
                continue;
            };

            let is_empty = is_empty_directory(&path);
            let owner = Owner::Host { projects: projects.into_iter().collect() };
            let data = Data::new(owner, name.into(), outcome);
            self.manifest.unsaved.push(Data { size_bytes: is_empty.then_some(0), ..data });
        }
    }

    fn record_links(&mut self) {
        for link in std::mem::take(&mut self.links) {
            let mut known = self.manifest.data.iter().chain(&self.manifest.unsaved);
            if known.any(|data| link.leads_to(&data.path)) {
                self.add_parents(&link.path);
                self.manifest.links.push(link);
            }
        }
    }

    fn warn_of_unsaved_mounts(&self) {
        let manifest = &self.manifest;
        let needs = restorable::of_containers(manifest.containers.iter())
            .chain(restorable::of_pods(manifest.pod_binds.iter()));
        restorable::unsaved_mounts(manifest, needs).iter().for_each(warn);
    }

    fn warn_of_missing_files(&mut self) {
        for path in std::mem::take(&mut self.missing_files).into_keys() {
            if !self.is_excluded(&path.display().to_string()) {
                warn(format!("the project's file {} is not on this machine", path.display()));
            }
        }
    }

    fn warn_of_unused_patterns(&self) {
        let is_unused = |pattern: &&String| {
            let is_for_later =
                [KIND_PREFIX, layers::PREFIX].iter().any(|it| pattern.starts_with(it));
            !self.used_patterns.contains(*pattern) && !is_for_later
        };
        for pattern in self.patterns.iter().filter(is_unused) {
            warn(format!("--exclude {pattern} matches nothing on this machine"));
        }
    }
}

/// Returns whether a path is known to be an empty directory. An unreadable directory may hold data.
fn is_empty_directory(path: &Path) -> bool {
    path.read_dir().is_ok_and(|mut entries| entries.next().is_none())
}

/// Returns whether a path is a file or a directory that outlasts a reboot. One that cannot be examined
/// counts, so that the failure to save it makes the backup incomplete.
pub(super) fn may_hold_data(path: &Path) -> bool {
    if is_system_path(path) {
        return false;
    }
    match path.metadata() {
        Ok(metadata) => metadata.is_dir() || metadata.is_file(),
        Err(error) => !means_absent(&error),
    }
}

/// Returns whether an error proves that there is nothing at a path.
pub(super) fn means_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// Reads a label that is `true` unless it says `false`.
pub(super) fn switch(keys: &BTreeMap<String, String>, key: &str) -> Result<bool> {
    match keys.get(key).map(String::as_str) {
        None | Some("true") => Ok(true),
        Some("false") => Ok(false),
        Some(other) => bail!("{key} is {other:?}, not true or false"),
    }
}

/// Returns whether a name fits a pattern in which `*` stands for any text, and nothing else is special.
pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    let escaped = pattern.replace('\\', "\\\\").replace('?', "\\?").replace('[', "\\[");
    isopod_base::wildcard::fnmatch(escaped.as_bytes(), name.as_bytes(), Default::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns() {
        for (pattern, name, expected) in [
            ("volume/db", "volume/db", true),
            ("volume/db", "volume/db2", false),
            ("claim/*", "claim/shop/db", true),
            ("*/shop/*-cache", "claim/shop/web-cache", true),
            ("*a*b*", "xbxa", false),
            ("a*a", "a", false),
        ] {
            assert_eq!(matches(pattern, name), expected, "{pattern} {name}");
        }
    }

    #[test]
    fn the_modes_of_isopods_private_directories_are_saved() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let server = directory.path().join("server");
        std::os::unix::fs::DirBuilderExt::mode(&mut std::fs::DirBuilder::new(), 0o700)
            .create(&server)?;

        let own_directories = vec![directory.path().to_owned()];
        let mut inventory = Inventory { own_directories, ..Inventory::default() };
        inventory.add_path(server.join("manifests"), None);
        assert_eq!(inventory.manifest.parents[&server].mode & 0o777, 0o700);
        Ok(())
    }

    #[test]
    fn nested_paths_are_saved_once() {
        let mut inventory = Inventory::default();
        for (path, project) in [("/no/b/c", "x"), ("/no/b.c", "y"), ("/no/b", "z"), ("/no/b", "y")]
        {
            inventory.add_path(path.into(), Some(project));
        }
        inventory.merge_nested_paths();

        let describe = |all: &[Data]| {
            Vec::from_iter(all.iter().map(|it| format!("{} {:?}", it.name(), it.owner)))
        };
        assert_eq!(
            describe(&inventory.manifest.data),
            [r#"/no/b Host { projects: ["y", "z"] }"#, r#"/no/b.c Host { projects: ["y"] }"#]
        );
        assert_eq!(describe(&inventory.manifest.nested), [r#"/no/b/c Host { projects: ["x"] }"#]);
    }

    #[test]
    fn a_missing_path_can_be_excluded() {
        let mut inventory = Inventory { patterns: vec!["/no/a".into()], ..Inventory::default() };
        inventory.add_given_path("/no/a");
        assert!(inventory.manifest.gaps.is_empty());
        inventory.add_given_path("/no/b");
        assert_eq!(inventory.manifest.gaps.len(), 1);
    }

    #[test]
    fn applications_that_cannot_be_listed_are_a_gap() -> Result<()> {
        let data_root = tempfile::tempdir()?;
        let gaps = || {
            let mut inventory = Inventory::default();
            inventory.add_own_files(data_root.path());
            inventory.manifest.gaps
        };
        assert!(gaps().is_empty());

        std::os::unix::fs::symlink("applications", data_root.path().join("applications"))?;
        assert!(gaps().concat().contains("applications: cannot read it"));
        Ok(())
    }
}
