//! Lays out the root file system as LinuxKit does.

use std::collections::BTreeMap;
use std::path::PathBuf;

use isopod_boot_image::{Architecture, Node, Tree};
use isopod_linuxkit::{Bundle, CONFIG_LABEL, Config, ImageDefaults, Item, service_unit};
use serde_json::Value;

use crate::builtin::{INIT_PATH, TOOLBOX_PATH, require_loader};
use crate::error::read;
use crate::kernel::COMPRESSION_LABEL;
use crate::{Cache, Error, Image, sbom};

/// LinuxKit's getty and sshd bind these for debugging. With our init they do not exist.
const CONTAINERD_PATHS: [&str; 3] = ["/usr/bin/ctr", "/usr/bin/runc", "/var/lib/containerd"];
const HOSTS: &str = "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n";

/// An assembled system, not yet in any format.
#[derive(Debug, Clone, Default)]
pub struct System {
    /// The root file system, without the kernel.
    pub root: Tree,
    /// The kernel; empty if the configuration has none.
    pub kernel: Vec<u8>,
    /// The kernel command line.
    pub cmdline: String,
    /// CPU microcode, which precedes the initramfs.
    pub microcode: Vec<u8>,
    /// The software bill of materials, in SPDX JSON.
    pub sbom: String,
    /// The architecture, if it has EFI formats.
    pub architecture: Option<Architecture>,
    pub(crate) reads_zstd: bool,
}

struct Builder<'a> {
    config: &'a Config,
    cache: &'a Cache,
    system: System,
    images: BTreeMap<String, Image>,
    /// The directory and files of each container image, which its containers share.
    unpacked: BTreeMap<String, (String, Tree)>,
}

impl System {
    /// Validates the configuration, obtains its images and lays them out.
    pub fn assemble(config: &Config, cache: &Cache) -> Result<Self, Error> {
        config.validate()?;
        let mut builder = Builder {
            config,
            cache,
            system: Self::default(),
            images: BTreeMap::new(),
            unpacked: BTreeMap::new(),
        };
        if !config.kernel.image().is_empty() {
            at(&config.kernel, builder.add_kernel())?;
        }
        config.init.iter().try_for_each(|item| at(item, builder.add_init(item)))?;
        config.volumes.iter().try_for_each(|item| at(item, builder.add_volume(item)))?;
        for (section, steps) in [("onboot", &config.onboot), ("onshutdown", &config.onshutdown)] {
            for (index, item) in steps.iter().enumerate() {
                at(
                    item,
                    builder.add_container(
                        item,
                        &format!("containers/{section}/{index:03}-{}", item.name()),
                    ),
                )?;
            }
        }
        config.services.iter().try_for_each(|item| at(item, builder.add_service(item)))?;
        for (directory, tree) in builder.unpacked.values() {
            require_loader(tree, TOOLBOX_PATH)?;
            builder.system.root.merge(directory, tree)?;
        }
        builder.add_base_files()?;
        config.files.iter().try_for_each(|item| at(item, builder.add_file(item)))?;
        require_loader(&builder.system.root, INIT_PATH)?;
        require_loader(&builder.system.root, TOOLBOX_PATH)?;

        let architecture = match cache.platform.architecture.as_str() {
            "amd64" => Some(Architecture::Amd64),
            "arm64" => Some(Architecture::Arm64),
            _ => None,
        };
        let sbom = sbom::document(builder.images.values());
        let cmdline = config.kernel.text("cmdline").into();
        Ok(Self { sbom, cmdline, architecture, ..builder.system })
    }

    /// Tests whether `/init` is isopod-init.
    #[must_use]
    pub fn has_own_init(&self) -> bool {
        self.root.follow(INIT_PATH).is_some_and(|init| Some(init) == self.root.follow("init"))
    }
}

/// Attributes an error to an entry of the configuration.
fn at(item: &Item, outcome: Result<(), Error>) -> Result<(), Error> {
    outcome.map_err(|error| match error {
        Error::Config(_) => error,
        _ if item.image().is_empty() => item.error(isopod_base::chain(&error)).into(),
        _ => item.error(format!("{}: {}", item.image(), isopod_base::chain(&error))).into(),
    })
}

impl Builder<'_> {
    fn image(&mut self, item: &Item) -> Result<Image, Error> {
        if !self.images.contains_key(item.image()) {
            (self.cache.progress)(&format!("Adding {}", item.image()));
            self.images.insert(item.image().into(), self.cache.image(item.image())?);
        }
        Ok(self.images[item.image()].clone())
    }

    fn add_kernel(&mut self) -> Result<(), Error> {
        let item = &self.config.kernel;
        let image = self.image(item)?;
        let file = |name: &str| {
            image
                .tree
                .read(name)
                .ok_or_else(|| Error::Input(format!("the image has no file {name}")))
        };
        self.system.kernel =
            file(if item.text("binary").is_empty() { "kernel" } else { item.text("binary") })?
                .into();
        match item.fields["tar"].as_str().unwrap_or("kernel.tar") {
            "" | "none" => {}
            name => self.system.root.apply_tar(&mut file(name)?)?,
        }
        if !item.text("ucode").is_empty() {
            self.system.microcode = file(item.text("ucode"))?.into();
        }
        self.system.reads_zstd = image
            .config
            .labels
            .get(COMPRESSION_LABEL)
            .is_some_and(|compression| compression == "zstd");
        Ok(())
    }

    fn add_init(&mut self, item: &Item) -> Result<(), Error> {
        let tree = runnable(self.image(item)?.tree)?;
        self.system.root.merge("", &tree)?;
        Ok(self
            .system
            .root
            .insert("etc/resolv.conf", Node::symlink("/run/resolvconf/resolv.conf"))?)
    }

    /// Adds the mount points that init needs in a read-only root.
    fn add_base_files(&mut self) -> Result<(), Error> {
        if self.system.has_own_init() {
            for path in ["containers", "mnt", "run", "var"] {
                add_if_missing(&mut self.system.root, path, Node::directory(0o755))?;
            }
        }
        Ok(())
    }

    fn add_volume(&mut self, item: &Item) -> Result<(), Error> {
        if item.text("format") == "oci" {
            return Err(Error::Input(
                "volumes with format: oci are not supported; use filesystem".into(),
            ));
        }
        let directory = format!("containers/volumes/{}", item.name());
        for name in ["lower", "tmp", "merged"] {
            self.system.root.insert(format!("{directory}/{name}"), Node::directory(0o755))?;
        }
        if !item.image().is_empty() {
            let tree = self.image(item)?.tree;
            self.system.root.merge(&format!("{directory}/lower"), &tree)?;
        }
        Ok(())
    }

    fn add_service(&mut self, item: &Item) -> Result<(), Error> {
        self.add_container(item, &format!("containers/services/{}", item.name()))?;
        if let Some(unit) = service_unit(item)? {
            if !self.system.has_own_init() {
                return Err(item.error("after, requires, restart, healthcheck and stopTimeout need isopod/init in \"init\"").into());
            }
            self.system.root.insert(
                format!("etc/isopod/units/{}.json", unit.name),
                Node::file(unit.to_json(), 0o644),
            )?;
        }
        Ok(())
    }

    fn add_container(&mut self, item: &Item, directory: &str) -> Result<(), Error> {
        let Image { config, tree, .. } = self.image(item)?;
        let defaults = ImageDefaults {
            command: config.entrypoint.into_iter().chain(config.cmd).flatten().collect(),
            env: config.env,
            cwd: config.working_dir,
            label: config.labels.get(CONFIG_LABEL).cloned().unwrap_or_default(),
        };
        let mut bundle = Bundle::new(self.config, item, &defaults)?;
        if let Some(mounts) =
            bundle.spec["mounts"].as_array_mut().filter(|_| self.system.has_own_init())
        {
            let is_absent = |path: &&str| self.system.root.get(path).is_none();
            let absent: Vec<_> = CONTAINERD_PATHS.into_iter().filter(is_absent).collect();
            mounts.retain(|mount| !absent.iter().any(|path| mount["source"] == *path));
        }
        if bundle.spec["process"]["args"][0].is_null() {
            return Err(Error::Input("the image has no command; set \"command\"".into()));
        }
        let own = format!("{directory}/{}", if bundle.is_read_only() { "rootfs" } else { "lower" });
        let (lower, mut tree) = match self.unpacked.remove(item.image()) {
            Some(shared) => shared,
            None => (own, runnable(tree)?),
        };
        if bundle.is_read_only() {
            self.add_mount_points(&bundle, &mut tree)?;
        }
        self.unpacked.insert(item.image().into(), (lower.clone(), tree));
        let root = &mut self.system.root;
        root.insert(format!("{directory}/rootfs"), Node::directory(0o755))?;
        if !bundle.is_read_only() {
            root.insert(format!("{directory}/tmp"), Node::directory(0o755))?;
        }
        root.insert(format!("{directory}/config.json"), json_file(&bundle.spec))?;
        Ok(root.insert(
            format!("{directory}/runtime.json"),
            json_file(&bundle.runtime_at(directory, &lower)),
        )?)
    }

    /// Creates missing mount points, which the runtime cannot do in a read-only root.
    fn add_mount_points(&self, bundle: &Bundle, tree: &mut Tree) -> Result<(), Error> {
        for mount in bundle.spec["mounts"].as_array().into_iter().flatten() {
            let [source, destination] =
                ["source", "destination"].map(|key| mount[key].as_str().unwrap_or_default());
            let is_source = |file: &Item| {
                source.strip_prefix('/') == Some(file.text("path").trim_start_matches('/'))
            };
            let is_file = mount["type"] == "bind"
                && (self.system.root.read(source).is_some()
                    || self
                        .config
                        .files
                        .iter()
                        .any(|file| is_source(file) && !file.flag("directory")));
            add_if_missing(
                tree,
                destination,
                if is_file { Node::file([], 0o644) } else { Node::directory(0o755) },
            )?;
        }
        Ok(())
    }

    fn add_file(&mut self, item: &Item) -> Result<(), Error> {
        let mode = item.mode();
        let node = if item.flag("directory") {
            Node::directory(mode)
        } else if !item.text("symlink").is_empty() {
            Node::symlink(item.text("symlink"))
        } else if !item.text("source").is_empty() {
            match read(&source_path(item.text("source"))) {
                Err(_) if item.flag("optional") => return Ok(()),
                bytes => Node::file(bytes?, mode),
            }
        } else if !item.text("metadata").is_empty() {
            // JSON is valid YAML, so one text serves both kinds.
            Node { mode, ..json_file(&self.config.to_json()) }
        } else {
            Node::file(item.text("contents"), mode)
        };
        let id = |key| {
            self.config.resolve_id(&item.fields[key]).map_err(|why| Error::Input(why.to_string()))
        };
        let uid = id("uid")?;
        let gid = id("gid")?;
        // New parents get the file's owner, and are searchable by whoever has access to the file.
        let search: u32 = [0o100, 0o10, 0o1].into_iter().filter(|bit| mode & (bit * 7) != 0).sum();
        let path = item.text("path").trim_matches('/');
        for (end, _) in path.match_indices('/') {
            add_if_missing(
                &mut self.system.root,
                &path[..end],
                Node { uid, gid, ..Node::directory(mode & 0o777 | search) },
            )?;
        }
        Ok(self.system.root.insert(path, Node { uid, gid, ..node })?)
    }
}

fn source_path(source: &str) -> PathBuf {
    source
        .strip_prefix("~/")
        .zip(std::env::var_os("HOME").map(PathBuf::from))
        .map_or(source.into(), |(rest, home)| home.join(rest))
}

fn json_file(value: &Value) -> Node {
    Node::file(format!("{value:#}\n"), 0o644)
}

/// Adds the files that an engine would supply, and drops those of the image's build.
fn runnable(mut tree: Tree) -> Result<Tree, Error> {
    for path in [".dockerenv", "Dockerfile", "dev/console", "etc/hostname"] {
        tree.remove(path);
    }
    for path in ["dev/pts", "dev/shm", "proc", "sys"] {
        add_if_missing(&mut tree, path, Node::directory(0o755))?;
    }
    add_if_missing(&mut tree, "etc/mtab", Node::symlink("/proc/mounts"))?;
    tree.insert("etc/hosts", Node::file(HOSTS, 0o644))?;
    tree.insert("etc/resolv.conf", Node::file([], 0o644))?;
    Ok(tree)
}

fn add_if_missing(tree: &mut Tree, path: &str, node: Node) -> Result<(), Error> {
    if tree.get(path).is_none() {
        tree.insert(path, node)?;
    }
    Ok(())
}
