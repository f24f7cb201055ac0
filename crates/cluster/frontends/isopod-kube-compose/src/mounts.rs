//! A service's volumes, binds, tmpfs mounts, secrets and configs.

use std::path::Path;

use isopod_compose::{Node, Service};
use isopod_kube_workload::{
    DATA_KEY, File, Mount, MountSource, STORE_LIMIT_BYTES, Store, digest, object_name,
};

use crate::files::{self, Entry};
use crate::{Converter, Result, is_on, text};

/// Directories that every node has, so that a bind of one means the same on each.
const SYSTEM_DIRECTORIES: [&str; 10] =
    ["/dev", "/etc", "/lib", "/proc", "/run", "/sys", "/tmp", "/usr", "/var/log", "/var/run"];

impl Converter<'_> {
    pub(crate) fn mounts(&mut self) -> Result<Vec<Mount>> {
        let service = self.service;
        let mut mounts = self.inherited_mounts(service)?;
        for (index, node) in service.items("volumes").iter().enumerate() {
            mounts.push(self.mount(&format!("volumes[{index}]"), node)?);
        }
        for entry in service.words("tmpfs") {
            mounts.push(self.short_tmpfs(&entry));
        }
        if let Some(size) = self.number("shm_size").filter(|_| self.text("ipc") != "host") {
            mounts.insert(0, tmpfs("/dev/shm", size));
        }
        for section in ["secrets", "configs"] {
            for (index, grant) in service.items(section).iter().enumerate() {
                mounts.extend(self.grant(section, &format!("{section}[{index}]"), grant)?);
            }
        }
        let mut distinct: Vec<Mount> = Vec::new();
        for mount in mounts {
            distinct.retain(|earlier| Path::new(&earlier.target) != Path::new(&mount.target));
            distinct.push(mount);
        }
        Ok(distinct)
    }

    /// Converts an entry of `tmpfs`, which is `TARGET[:OPTIONS]`.
    fn short_tmpfs(&mut self, entry: &str) -> Mount {
        let (target, options) = entry.split_once(':').unwrap_or((entry, ""));
        let (mut size_bytes, mut read_only, mut lost) = (0, false, Vec::new());
        for option in options.split(',') {
            let size = option.strip_prefix("size=").map(isopod_base::units::parse_bytes);
            match (option, size) {
                (_, Some(Ok(size))) => size_bytes = size,
                ("ro" | "rw", _) => read_only = option == "ro",
                // A pod's tmpfs is mounted this way.
                ("" | "exec" | "suid" | "dev" | "mode=1777" | "uid=0" | "gid=0", _) => {}
                _ => lost.push(option),
            }
        }
        if !lost.is_empty() {
            self.omit("tmpfs", &format!("a pod mounts {target} without {}", lost.join(",")));
        }
        Mount { read_only, ..tmpfs(target, size_bytes) }
    }

    fn inherited_mounts(&mut self, service: &Service) -> Result<Vec<Mount>> {
        const FIELD: &str = "volumes_from";
        let mut mounts = Vec::new();
        for entry in service.words(FIELD) {
            let (name, mode) = entry.split_once(':').unwrap_or((&entry, ""));
            let other = self.project.service(name).filter(|_| name != "container");
            let other = other.ok_or_else(|| self.refusal(FIELD, "it names no service"))?;
            let is_mounted = |path: &String| {
                let mut own = other.items("volumes").iter();
                own.any(|node| Path::new(text(node, "target")) == Path::new(path))
            };
            if let Some(path) = self.image_volumes(name).iter().flatten().find(|it| !is_mounted(it))
            {
                self.omit(
                    FIELD,
                    &format!("pods cannot share the anonymous volume {path}; name it"),
                );
            }

            for node in other.items("volumes") {
                if text(node, "type") == "volume" && text(node, "source").is_empty() {
                    return Err(
                        self.refusal(FIELD, "pods cannot share an anonymous volume; name it")
                    );
                }
                let mut mount = self.mount(FIELD, node)?;
                mount.read_only |= mode == "ro";
                mounts.push(mount);
            }
        }
        Ok(mounts)
    }

    fn mount(&mut self, field: &str, node: &Node) -> Result<Mount> {
        let (source, read_only) = (text(node, "source"), is_on(node, "read_only"));
        let populate = !is_on(node, "volume.nocopy");
        let source = match text(node, "type") {
            "volume" if source.is_empty() => self.anonymous(field, text(node, "target"), populate),
            "volume" => self.volume(field, node, populate)?,
            "bind" => self.bind(field, source, node)?,
            "tmpfs" => {
                if node.at("tmpfs.mode").and_then(Node::as_int).is_some_and(|mode| mode != 0o1777) {
                    self.omit(&format!("{field}.tmpfs.mode"), "a pod's tmpfs has the mode 1777");
                }
                let size = node.at("tmpfs.size").and_then(Node::as_int).unwrap_or(0);
                MountSource::Tmpfs { size_bytes: size.unsigned_abs() }
            }
            other => return Err(self.refusal(field, &format!("pods have no {other} mounts"))),
        };
        Ok(Mount { source, target: text(node, "target").to_owned(), read_only })
    }

    fn volume(&mut self, field: &str, node: &Node, populate: bool) -> Result<MountSource> {
        let key = text(node, "source");
        let definition = self.project.volumes.get(key).unwrap_or(node);
        let option = |name| definition.get("driver_opts").map_or("", |options| text(options, name));
        let name = match (text(definition, "driver"), option("type")) {
            _ if is_on(definition, "external") => {
                self.external("PersistentVolumeClaim", text(definition, "name"))
            }
            ("" | "local", _) if option("o").contains("bind") => {
                return self.bind(field, option("device"), node);
            }
            ("" | "local", "") => self.named_claim(key, definition),
            (driver, kind) => {
                let kind = if kind.is_empty() { driver } else { kind };
                let reason =
                    format!("create a claim for the {kind} volume {key}, and mark it external");
                return Err(self.refusal(field, &reason));
            }
        };
        Ok(MountSource::Claim { name, subpath: text(node, "volume.subpath").to_owned(), populate })
    }

    fn external(&mut self, kind: &'static str, name: &str) -> String {
        self.application.external.push((kind, object_name(name)));
        object_name(name)
    }

    fn bind(&mut self, field: &str, source: &str, node: &Node) -> Result<MountSource> {
        let (path, read_only) = (Path::new(source), is_on(node, "read_only"));
        if !matches!(text(node, "bind.recursive"), "" | "enabled" | "writable") {
            let reason = "a pod gets the mounts below the path too, and they stay writable";
            self.omit(&format!("{field}.bind.recursive"), reason);
        }
        let in_project = path.strip_prefix(&self.project.directory).ok();
        let is_system = source == "/" || SYSTEM_DIRECTORIES.iter().any(|it| path.starts_with(it));
        let of_node = MountSource::Bind {
            path: source.to_owned(),
            create: is_on(node, "bind.create_host_path")
                && (path.is_dir() || !path.exists() && (in_project.is_some() || !is_system)),
            propagation: text(node, "bind.propagation").to_owned(),
        };
        let is_local = self.target.local_node.is_some();
        let Some(relative) = in_project else {
            if is_local && !is_system && self.text("deploy.mode") != "global" {
                return Ok(self.on_local_node(field, of_node));
            }
            self.warn(field, &format!("mounts {source} of the node that runs the pod"));
            return Ok(of_node);
        };
        if is_local && (!read_only || self.is_written(path)) {
            return Ok(self.on_local_node(field, of_node));
        }
        let entries = if path.exists() { files::read_tree(path) } else { Ok(Vec::new()) };
        match entries {
            Ok(entries) if !entries.is_empty() => {
                let text = match read_only {
                    true => "becomes a copy, which only the next `up` updates",
                    false => "becomes a read-only copy, because the nodes lack these files",
                };
                self.warn(field, text);
                Ok(self.copy(&entries))
            }
            _ if is_local => Ok(self.on_local_node(field, of_node)),
            Ok(_) => {
                let name = object_name(&format!("./{}", relative.display()));
                self.add_claim(&name);
                self.warn(field, &format!("has no files, and becomes the volume {name}"));
                Ok(MountSource::Claim { name, subpath: String::new(), populate: false })
            }
            Err(error) => {
                let advice = "put the files into the image, or use a named volume";
                Err(self.refusal(field, &format!("{source} cannot be copied: {error}; {advice}")))
            }
        }
    }

    /// Returns whether a service of the project can write to a path, or to a part of it.
    fn is_written(&self, path: &Path) -> bool {
        let writes = |node: &Node| {
            let volume = self.project.volumes.get(text(node, "source"));
            let source = match (text(node, "type"), volume) {
                ("bind", _) => text(node, "source"),
                ("volume", Some(volume)) => text(volume, "driver_opts.device"),
                _ => "",
            };
            let overlaps = path.starts_with(source) || Path::new(source).starts_with(path);
            !source.is_empty() && overlaps && !is_on(node, "read_only")
        };
        let services = self.project.services.values().chain(self.project.disabled.values());
        services.flat_map(|service| service.items("volumes")).any(writes)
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

    /// Adds a Secret or ConfigMap. Its name has the content's digest, so a change replaces the pods.
    fn store(&mut self, kind: fn(String) -> Store, data: &[(&str, &[u8])]) -> Store {
        let content = kind(String::new()).object(&self.target.namespace, data).to_string();
        let name =
            format!("{}-{}", object_name(&self.service.name), digest(content.as_bytes(), 10));
        let store = kind(name);
        let object = store.object(&self.target.namespace, data);
        if !self.stores.contains(&object) {
            self.stores.push(object);
        }
        store
    }

    fn grant(&mut self, section: &str, field: &str, grant: &Node) -> Result<Option<Mount>> {
        let (all, base, kind, kind_name): (_, _, fn(String) -> Store, _) = match section {
            "secrets" => (&self.project.secrets, "/run/secrets", Store::Secret, "Secret"),
            _ => (&self.project.configs, "/", Store::ConfigMap, "ConfigMap"),
        };
        let Some(definition) = all.get(text(grant, "source")) else { return Ok(None) };
        let number = |name: &str, radix, default| match text(grant, name) {
            "" => Ok(default),
            digits => u32::from_str_radix(digits.trim_start_matches("0o"), radix).map_err(|_| {
                self.refusal(field, &format!("its {name} {digits:?} is not a number"))
            }),
        };
        let (mode, uid, gid) =
            (number("mode", 8, 0o444)?, number("uid", 10, 0)?, number("gid", 10, 0)?);
        let store = if is_on(definition, "external") {
            kind(self.external(kind_name, text(definition, "name")))
        } else {
            let content = self.content(definition).map_err(|why| self.refusal(field, &why))?;
            self.store(kind, &[(DATA_KEY, &content)])
        };
        let name = grant.get("target").and_then(Node::as_str).unwrap_or(text(grant, "source"));
        Ok(Some(Mount {
            source: MountSource::File(store, File { mode, uid, gid, ..File::default() }),
            target: Path::new(base).join(name).display().to_string(),
            read_only: true,
        }))
    }

    /// Returns the content of a secret or config.
    fn content(&self, definition: &Node) -> std::result::Result<Vec<u8>, String> {
        let content = match (text(definition, "file"), text(definition, "environment")) {
            ("", "") => text(definition, "content").into(),
            ("", name) => (self.project.environment.get(name).cloned().map(String::into_bytes))
                .ok_or(format!("the variable {name:?} is not set"))?,
            (path, _) => files::read_file(Path::new(path))
                .map_err(|error| format!("{path} cannot be copied: {error}"))?,
        };
        Some(content)
            .filter(|it| it.len() <= STORE_LIMIT_BYTES)
            .ok_or("it has more than 1 MiB".into())
    }
}

fn tmpfs(target: &str, size_bytes: u64) -> Mount {
    Mount { source: MountSource::Tmpfs { size_bytes }, target: target.to_owned(), read_only: false }
}
