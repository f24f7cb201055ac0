//! Bind mounts. The path is on the machine that deploys, and the pod may run on any node.
//!
//! So a bind becomes the path on this node, the same path on any node, a copy in a Secret, or a
//! claim. docs/reference/apps/on-a-cluster.md has the table.

use std::path::Path;

use isopod_kube_workload::{MountSource, Store, object_name};

use crate::files::{self, Entry};
use crate::spec::{BindOptions, Mount};
use crate::{Converter, Result};

/// Directories that every node has, so that a bind of one means the same on each.
const SYSTEM_DIRECTORIES: [&str; 10] =
    ["/dev", "/etc", "/lib", "/proc", "/run", "/sys", "/tmp", "/usr", "/var/log", "/var/run"];

/// Paths that describe a node, and never hold a project's files.
const NODE_PATHS: [&str; 7] =
    ["/dev", "/etc/localtime", "/etc/timezone", "/proc", "/run", "/sys", "/var/run"];

impl Converter<'_> {
    pub(crate) fn bind(&mut self, field: &str, source: &str, mount: &Mount) -> Result<MountSource> {
        let BindOptions {
            propagation,
            create_host_path,
            recursive,
            selinux: _, // The loader warns of it.
        } = &mount.bind;
        if !matches!(recursive.as_str(), "" | "enabled" | "writable") {
            let reason = "a pod gets the mounts below the path too, and they stay writable";
            self.omit(&format!("{field}.bind.recursive"), reason);
        }
        if propagation.ends_with("shared") && !self.spec.privileges.privileged {
            let reason = "only a privileged pod passes its own mounts on to the node";
            self.omit(&format!("{field}.bind.propagation"), reason);
        }

        let path = Path::new(source);
        let in_project = path.strip_prefix(&self.project.directory).ok();
        let is_system = source == "/" || SYSTEM_DIRECTORIES.iter().any(|it| path.starts_with(it));
        let of_node = MountSource::Bind {
            path: source.to_owned(),
            create: *create_host_path
                && (path.is_dir() || !path.exists() && (in_project.is_some() || !is_system)),
            propagation: propagation.clone(),
        };

        if self.target.data_node.is_some() && self.is_on_data_node(path, mount) {
            self.needs_data_node = true;
            return Ok(of_node);
        }

        let is_local = self.target.local_node.is_some();
        let Some(relative) = in_project else {
            if is_local && !is_system && !self.is_global() {
                return Ok(self.on_local_node(field, of_node));
            }
            self.warn(field, &format!("mounts {source} of the node that runs the pod"));
            return Ok(of_node);
        };
        if is_local && (!mount.read_only || self.is_written(path)) {
            return Ok(self.on_local_node(field, of_node));
        }

        let entries = if path.exists() { files::read_tree(path) } else { Ok(Vec::new()) };
        match entries {
            Ok(entries) if !entries.is_empty() => {
                let text = match mount.read_only {
                    true => "becomes a copy, which only the next `up` updates",
                    false => "becomes a read-only copy, because the nodes lack these files",
                };
                self.warn(field, text);
                Ok(self.copy(&entries))
            }
            _ if is_local => Ok(self.on_local_node(field, of_node)),
            Ok(_) => {
                let name = object_name(&format!("./{}", relative.display()));
                self.add_claim(&name)?;
                self.warn(field, &format!("has no files, and becomes the volume {name}"));
                Ok(MountSource::Claim { name, subpath: String::new(), populate: false })
            }
            Err(error) => {
                let advice = "put the files into the image, or use a named volume";
                Err(self.refusal(field, &format!("{source} cannot be copied: {error}; {advice}")))
            }
        }
    }

    /// Returns whether the engine mounted a path of its own machine, which other nodes lack.
    fn is_on_data_node(&self, path: &Path, mount: &Mount) -> bool {
        if !path.starts_with(&self.project.directory) {
            return !self.is_global() && !NODE_PATHS.iter().any(|it| path.starts_with(it));
        }
        let is_empty = path.read_dir().is_ok_and(|mut entries| entries.next().is_none());
        !mount.read_only || self.is_written(path) || !path.exists() || is_empty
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
