//! Bind mounts. The path is on the machine that deploys, and the pod may run on any node.
//!
//! So a bind becomes the path on this node, the same path on any node, a copy in a Secret, or a
//! claim. docs/reference/apps/on-a-cluster.md has the table.

use std::path::{Path, PathBuf};

use isopod_kube_workload::{MountSource, Store};
use serde::{Deserialize, Serialize};

use crate::files::Entry;
use crate::recording::PathKind;
use crate::spec::{BindOptions, Mount};
use crate::{Converter, Result};

/// Directories that every node has, so that a bind of one means the same on each.
const SYSTEM_DIRECTORIES: [&str; 10] =
    ["/dev", "/etc", "/lib", "/proc", "/run", "/sys", "/tmp", "/usr", "/var/log", "/var/run"];

/// Paths that describe a node, and never hold a project's files.
const NODE_PATHS: [&str; 7] =
    ["/dev", "/etc/localtime", "/etc/timezone", "/proc", "/run", "/sys", "/var/run"];

/// Files that only keep an empty directory in a repository.
pub(crate) const PLACEHOLDERS: [&str; 3] = [".gitignore", ".gitkeep", ".keep"];

/// A path of one node that holds data of the project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataLocation {
    /// The path.
    pub path: PathBuf,
    /// The node's `kubernetes.io/hostname`.
    pub node: String,
    /// Whether it is a directory that the node creates if it is missing.
    pub is_created: bool,
}

impl DataLocation {
    /// Describes a location.
    #[must_use]
    pub fn new(path: PathBuf, node: &str, is_created: bool) -> Self {
        Self { path, node: node.to_owned(), is_created }
    }
}

/// A bind mount under conversion.
#[derive(Clone, Copy)]
struct Bind<'b> {
    /// The field to name in warnings and errors.
    field: &'b str,
    source: &'b str,
    mount: &'b Mount,
    /// The type of the source on the machine that deploys.
    kind: PathKind,
}

impl Converter<'_> {
    /// Returns the source of a bind. A claim or a node that already holds its data has precedence.
    pub(crate) fn bind(&mut self, field: &str, source: &str, mount: &Mount) -> Result<MountSource> {
        self.report_bind_options(field, &mount.bind);

        let target = self.target;
        let path = Path::new(source);
        let kind = target.files.kind(path);
        let kind = kind.map_err(|error| self.refusal(field, &format!("{source}: {error}")))?;
        let bind = Bind { field, source, mount, kind };

        if let Some(claim) = self.replaced_bind(path)? {
            return Ok(claim);
        }
        if self.holds_data(source) && self.project.is_replicated()? {
            return self.replicated_bind(field, path);
        }

        let location = target.data_locations.iter().find(|it| path.starts_with(&it.path));
        let host_path = self.host_path(bind, location);
        if let Some(location) = location {
            self.node_of_data = Some(&location.node);
            return Ok(host_path);
        }
        self.place_bind(bind, host_path)
    }

    /// Chooses between a claim, a copy and `host_path` for a bind without a recorded location.
    fn place_bind(&mut self, bind: Bind<'_>, host_path: MountSource) -> Result<MountSource> {
        let Bind { field, source, mount, kind } = bind;
        let target = self.target;
        let path = Path::new(source);

        // Only a path within the project can become a claim.
        let claim = path.strip_prefix(&self.project.directory).ok().map(crate::claim_of_path);
        let is_writable = !mount.read_only || self.is_written(path);
        // The claim exists if the project was first deployed from a machine outside the cluster.
        // It has the data, so it stays in use.
        if let Some(name) = &claim
            && target.claims.contains_key(name)
            && target.data_node.is_none()
            && is_writable
        {
            return self.whole_claim(name);
        }
        if target.data_node.is_some() && self.is_on_data_node(path, kind, mount) {
            self.needs_data_node = true;
            return Ok(host_path);
        }

        let is_local = target.local_node.is_some();
        match claim {
            Some(_) if is_local && is_writable => Ok(self.on_local_node(field, host_path)),
            Some(name) => self.copy_or_claim(bind, &name, host_path),
            None if is_local && !is_system_path(source) && !self.is_global() => {
                Ok(self.on_local_node(field, host_path))
            }
            None => {
                self.warn(field, &format!("mounts {source} of the node that runs the pod"));
                Ok(host_path)
            }
        }
    }

    fn report_bind_options(&mut self, field: &str, options: &BindOptions) {
        let BindOptions {
            propagation,
            create_host_path: _, // See `host_path`.
            recursive,
            selinux: _, // The loader warns of it.
        } = options;
        if !matches!(recursive.as_str(), "" | "enabled" | "writable") {
            let reason = "a pod gets the mounts below the path too, and they stay writable";
            self.omit(&format!("{field}.bind.recursive"), reason);
        }
        if propagation.ends_with("shared") && !self.spec.privileges.privileged {
            let reason = "only a privileged pod passes its own mounts on to the node";
            self.omit(&format!("{field}.bind.propagation"), reason);
        }
    }

    /// Returns whether a service writes to a path, and its content must outlive a node.
    fn holds_data(&self, source: &str) -> bool {
        let path = Path::new(source);
        let mut disposable = NODE_PATHS.iter().chain(&crate::copies::SCRATCH_PATHS);
        let is_disposable = source == "/" || disposable.any(|it| path.starts_with(it));
        let is_in_project = path.starts_with(&self.project.directory);
        (is_in_project || !is_disposable) && self.is_written(path)
    }

    /// Returns a bind as a path of the pod's node. `location` is the data location that contains
    /// the path, if any.
    fn host_path(&self, bind: Bind<'_>, location: Option<&DataLocation>) -> MountSource {
        let Bind { source, mount, kind, .. } = bind;
        let path = Path::new(source);
        let is_in_project = path.starts_with(&self.project.directory);
        let may_be_directory = kind.is_directory()
            || kind == PathKind::Missing && (is_in_project || !is_system_path(source));

        let create = match location {
            Some(location) if location.path == path => location.is_created,
            _ => mount.bind.create_host_path && may_be_directory,
        };
        let propagation = mount.bind.propagation.clone();
        MountSource::Bind { path: source.to_owned(), create, propagation }
    }

    /// Copies a path of the project into a Secret.
    ///
    /// If the path is empty or cannot be copied, it is mounted from the local node. Without a local
    /// node, an empty path becomes the `claim`, and a path that cannot be copied is refused.
    fn copy_or_claim(
        &mut self,
        bind: Bind<'_>,
        claim: &str,
        host_path: MountSource,
    ) -> Result<MountSource> {
        let Bind { field, source, mount, kind } = bind;
        let path = Path::new(source);
        let entries = match kind {
            PathKind::Missing => self.target.files.confirm_missing(path).map(|()| Vec::new()),
            _ => self.target.files.read_tree(path),
        };

        // A writable directory with only placeholders counts as empty.
        let mut all = self.all.services.values().flat_map(|service| &service.storage.volumes);
        let is_read_only = mount.read_only && all.all(|it| it.read_only || it.source != source);
        let is_content = |it: &Entry| is_read_only || !PLACEHOLDERS.contains(&it.path.as_str());
        match entries {
            Ok(entries) if entries.iter().any(is_content) => {
                if !mount.read_only {
                    self.warn(
                        field,
                        "becomes a read-only copy, because the nodes lack these files",
                    );
                } else if !self.target.has_sent_files {
                    self.warn(field, "becomes a copy, which only the next `up` updates");
                }
                Ok(self.copy(&entries))
            }
            // An error does not matter here, since the pod mounts the path itself.
            _ if self.target.local_node.is_some() => Ok(self.on_local_node(field, host_path)),
            Ok(_) => {
                let volume = self.whole_claim(claim)?;
                self.warn(field, &format!("has no files, and becomes the volume {claim}"));
                let outer = self.outermost_bind(path);
                if outer != path && self.is_written(path) {
                    let outer = outer.display();
                    self.warn(
                        field,
                        &format!("shares nothing with {outer}; use a volume's subpath"),
                    );
                }
                Ok(volume)
            }
            Err(error) => {
                let advice = "put the files into the image, or use a named volume";
                Err(self.refusal(field, &format!("{source} cannot be copied: {error}; {advice}")))
            }
        }
    }

    fn whole_claim(&mut self, name: &str) -> Result<MountSource> {
        self.add_claim(name)?;
        Ok(MountSource::Claim { name: name.to_owned(), subpath: String::new(), populate: false })
    }

    /// Returns whether a moved project must keep mounting a path from the node whose engine ran it.
    fn is_on_data_node(&self, path: &Path, kind: PathKind, mount: &Mount) -> bool {
        if !path.starts_with(&self.project.directory) {
            return !self.is_global() && !NODE_PATHS.iter().any(|it| path.starts_with(it));
        }
        let has_no_files = matches!(kind, PathKind::Missing | PathKind::EmptyDirectory);
        !mount.read_only || self.is_written(path) || has_no_files
    }

    /// Returns whether a service of the project can write to a path, or to a part of it.
    fn is_written(&self, path: &Path) -> bool {
        let writes = |mount: &Mount| {
            let source = match (mount.kind.as_str(), self.all.volumes.get(&mount.source)) {
                ("bind", _) => &mount.source,
                ("volume", Some(volume)) => volume.driver_opts.get("device").unwrap_or_default(),
                _ => "",
            };
            let overlaps = path.starts_with(source) || Path::new(source).starts_with(path);
            !source.is_empty() && overlaps && !mount.read_only
        };
        self.all.services.values().flat_map(|service| &service.storage.volumes).any(writes)
    }

    /// Pins the service to the local node with a warning, and returns `source` unchanged.
    fn on_local_node(&mut self, field: &str, source: MountSource) -> MountSource {
        self.needs_local_node = true;
        self.warn(field, "is a path of this machine, so the service runs only on this node");
        source
    }

    /// Stores files in a Secret, since a project's configuration often holds passwords.
    fn copy(&mut self, entries: &[Entry]) -> MountSource {
        let data = Vec::from_iter(entries.iter().map(|it| (it.file.key.as_str(), &it.bytes[..])));
        let store = self.store(Store::Secret, &data);
        match entries {
            [single] if single.path.is_empty() => MountSource::File(store, single.file.clone()),
            _ => MountSource::Directory(
                store,
                entries.iter().map(|it| (it.path.clone(), it.file.clone())).collect(),
            ),
        }
    }
}

fn is_system_path(source: &str) -> bool {
    source == "/" || SYSTEM_DIRECTORIES.iter().any(|it| Path::new(source).starts_with(it))
}
