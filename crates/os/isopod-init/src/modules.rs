//! Loads kernel modules by name, by alias and for the devices that are present.

use std::collections::HashSet;
use std::fs::{self, File};
use std::path::PathBuf;

use anyhow::{Context, Result};
use isopod_kmod::Index;
use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
use rustix::io::Errno;

use crate::console::report;

/// A link to this program, which the kernel runs in place of modprobe.
pub(crate) const HELPER: &str = "/run/isopod/modprobe";
const MODULE_INIT_COMPRESSED_FILE: i32 = 4;

/// The running kernel's modules.
pub(crate) struct Loader {
    directory: PathBuf,
    index: Index,
    attempted: HashSet<String>,
    seen_devices: HashSet<PathBuf>,
}

impl Loader {
    pub(crate) fn new() -> Self {
        let directory =
            format!("/lib/modules/{}", rustix::system::uname().release().to_string_lossy());
        let index = Index { symbols: String::new(), ..Index::read(directory.as_ref()) };
        Self {
            directory: directory.into(),
            index,
            attempted: HashSet::new(),
            seen_devices: HashSet::new(),
        }
    }

    /// Loads the modules for a name or alias. Returns whether any was new.
    pub(crate) fn load(&mut self, request: &str) -> Result<bool> {
        let mut any = false;
        for path in self.index.load_order(request) {
            if !self.attempted.insert(path.to_owned()) {
                continue;
            }
            let file = File::open(self.directory.join(path))
                .with_context(|| format!("cannot open {path}"))?;
            let flags = if path.ends_with(".ko") { 0 } else { MODULE_INIT_COMPRESSED_FILE };
            match rustix::system::finit_module(&file, c"", flags) {
                // ENODEV: a driver for hardware or CPU features that this machine lacks.
                Ok(()) | Err(Errno::EXIST | Errno::NODEV) => any = true,
                Err(errno) => return Err(errno).with_context(|| format!("cannot load {path}")),
            }
        }
        Ok(any)
    }

    /// Tests whether a module exists, as a file or built into the kernel.
    pub(crate) fn has(&self, name: &str) -> bool {
        let normal = |name: &str| name.replace('-', "_");
        let built_in = fs::read_to_string(self.directory.join("modules.builtin"));
        !self.index.load_order(name).is_empty()
            || fs::exists(format!("/sys/module/{}", normal(name))).unwrap_or(false)
            || normal(&built_in.unwrap_or_default()).contains(&format!("/{}.ko", normal(name)))
    }

    /// Loads drivers for all devices, including those that a loaded bus driver reveals.
    pub(crate) fn coldplug(&mut self) {
        let entries = |path: PathBuf| {
            fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path())
        };
        let mut progress = !self.index.aliases.is_empty();
        while std::mem::take(&mut progress) {
            for bus in entries("/sys/bus".into()) {
                if ["memory", "workqueue", "event_source"].iter().any(|name| bus.ends_with(name)) {
                    continue;
                }
                for device in entries(bus.join("devices")) {
                    if self.seen_devices.insert(device.clone())
                        && let Ok(alias) = fs::read_to_string(device.join("modalias"))
                    {
                        report(self.load(alias.trim()).map(|loaded| progress |= loaded));
                    }
                }
            }
        }
    }

    /// Creates the nodes, such as `/dev/net/tun`, whose first use loads their module.
    pub(crate) fn create_static_nodes(&self) {
        for line in self.index.device_names.lines() {
            create_node(line);
        }
    }
}

/// Creates the node for a line like `tun net/tun c10:200`.
fn create_node(line: &str) -> Option<()> {
    let mut words = line.split(' ').skip(1);
    let path = PathBuf::from("/dev").join(words.next()?);
    let (major, minor) = words.next()?.strip_prefix('c')?.split_once(':')?;
    fs::create_dir_all(path.parent()?).ok()?;
    let number = makedev(major.parse().ok()?, minor.parse().ok()?);
    mknodat(CWD, &path, FileType::CharacterDevice, Mode::from(0o600), number).ok()
}
