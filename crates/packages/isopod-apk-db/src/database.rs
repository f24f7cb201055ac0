//! Opening a root: its lock, configuration and installed packages.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use isopod_apk_format::installed::{self, Installed};
use isopod_apk_format::{Dependency, Keyring, PackageInfo, PublicKey, host_arch, name_order};
use isopod_apk_solver::{Change, PackageId, Request, Universe};
use rustix::fs::{FlockOperation, Mode, OFlags};

use crate::fetch::Fetcher;
use crate::{Directory, Error, Level, Options, Reporter, Repository};

/// The database of packages that live in OpenWrt's volumes.
pub(crate) const UVOL_DATABASE: &str = "lib/apk/db-uvol";
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
/// The inode of the initial PID namespace.
const HOST_PID_NAMESPACE: u64 = 0xefff_fffc;

/// An open root.
pub struct Database<'a> {
    /// The options that it was opened with.
    pub options: Options,
    /// The root directory.
    pub root: Directory,
    /// The trusted keys.
    pub keyring: Keyring,
    /// The constraints that the user has set.
    pub world: Vec<String>,
    /// The installed packages by name.
    pub installed: BTreeMap<String, Installed>,
    /// The installed and available packages.
    pub universe: Universe,
    /// The repositories, in the order of the universe's sources.
    pub repositories: Vec<Repository>,
    /// Whether installed packages are kept in the cache.
    pub cache_packages: bool,
    /// Whether the root is lost at a reboot.
    pub root_tmpfs: bool,
    pub(crate) reporter: &'a dyn Reporter,
    pub(crate) arches: Vec<String>,
    pub(crate) cache: Option<Directory>,
    pub(crate) fetcher: Fetcher,
    /// The paths of the packages that the user named by file.
    pub(crate) files: HashMap<PackageId, String>,
    lock: Option<File>,
}

impl<'a> Database<'a> {
    /// Opens a root and loads the indexes of its repositories.
    pub fn open(options: Options, reporter: &'a dyn Reporter) -> Result<Self, Error> {
        let creates = options.create && !options.simulate;
        if creates {
            std::fs::create_dir_all(&options.root).map_err(Error::io("Unable to create root"))?;
        }
        let root = Directory::open(&options.root).map_err(Error::io("Unable to open root"))?;
        let mut database = Self {
            keyring: read_keys(&root, &options, reporter),
            world: Vec::new(),
            installed: BTreeMap::new(),
            universe: Universe::default(),
            repositories: Vec::new(),
            cache_packages: false,
            root_tmpfs: options.root_tmpfs.unwrap_or_else(|| {
                rustix::fs::fstatfs(&root).is_ok_and(|stat| stat.f_type == TMPFS_MAGIC)
            }),
            reporter,
            arches: read_arches(&root, &options),
            cache: None,
            fetcher: Fetcher::new(&options),
            files: HashMap::new(),
            lock: None,
            root,
            options,
        };
        if creates {
            database.create().map_err(Error::io("Unable to create database"))?;
        }
        if database.options.write && !database.options.simulate {
            database.lock().map_err(Error::io("Unable to lock database"))?;
            database.recover()?;
        } else if database.options.installed
            && database
                .directory()
                .is_ok_and(|directory| directory.has(crate::transaction::JOURNAL))
        {
            reporter.report(
                Level::Warning,
                "A transaction is running or was interrupted; 'apk fix' completes it.",
            );
        }
        if database.options.installed {
            database.load_installed()?;
            database.index_installed();
        }
        database.open_cache();
        database.load_repositories()?;
        database.scan_cache()?;
        Ok(database)
    }

    /// Returns the primary architecture.
    #[must_use]
    pub fn arch(&self) -> &str {
        &self.arches[0]
    }

    /// Adds a package to the universe.
    pub fn add_package(&mut self, info: PackageInfo) -> PackageId {
        let foreign = !matches!(&*info.arch, "" | "noarch" | "all")
            && self.arches.iter().all(|arch| *arch != *info.arch);
        let id = self.universe.add(info);
        self.universe[id].foreign = foreign;
        id
    }

    /// Returns the database's record of a package, if it is installed.
    #[must_use]
    pub fn record(&self, id: PackageId) -> Option<&Installed> {
        let package = &self.universe[id];
        package.installed.as_ref().and_then(|_| self.installed.get(&*package.info.name))
    }

    /// Solves a request, unless it names a tag that no repository has.
    pub fn solve(&self, request: &Request) -> Result<Vec<Change>, Error> {
        let mut has_missing_tag = false;
        for text in request.world.iter().filter(|_| !request.drop_broken) {
            let tag = Dependency::parse(text).tag;
            if !tag.is_empty() && self.universe.repositories_tagged(tag) == 0 {
                let warning =
                    format!("The repository tag for world dependency '{text}' does not exist");
                self.reporter.report(Level::Warning, &warning);
                has_missing_tag = true;
            }
        }
        if has_missing_tag {
            return Err(Error::Refused(
                "Not committing changes due to missing repository tags.".to_owned(),
            ));
        }
        Ok(isopod_apk_solver::solve(&self.universe, request)?)
    }

    /// Opens the directory of the database.
    pub(crate) fn directory(&self) -> io::Result<Directory> {
        self.root.child("lib/apk/db").or_else(|_| self.root.child("usr/lib/apk/db"))
    }

    pub(crate) fn is_host_root(&self) -> bool {
        let inode = |stat: rustix::fs::Stat| (stat.st_dev, stat.st_ino);
        rustix::fs::fstat(&self.root).map(inode) == rustix::fs::stat("/").map(inode)
    }

    pub(crate) fn syncs(&self) -> bool {
        self.options.sync.unwrap_or_else(|| {
            self.is_host_root()
                && rustix::fs::stat("/proc/self/ns/pid")
                    .is_ok_and(|stat| stat.st_ino == HOST_PID_NAMESPACE)
        })
    }

    fn create(&self) -> io::Result<()> {
        let configuration = self.root.create_child("etc/apk", 0o755)?;
        let database = self.directory().or_else(|_| self.root.create_child("lib/apk/db", 0o755))?;
        self.root.create_child("var/cache/apk", 0o755)?;
        self.root.create_child("var/log", 0o755)?;
        if !configuration.has("arch") || !self.options.arches.is_empty() {
            configuration.replace("arch", (self.arches.join("\n") + "\n").as_bytes(), false)?;
        }
        let scripts = installed::scripts_archive(&[], true)?;
        let mut files = vec![
            (&configuration, "world", &[][..]),
            (&database, "installed", &[]),
            (&database, "triggers", &[]),
        ];
        files.extend((!database.has("scripts.tar")).then_some((
            &database,
            "scripts.tar.gz",
            &scripts[..],
        )));
        files.retain(|(directory, name, _)| !directory.has(name));
        files.iter().try_for_each(|(directory, name, bytes)| directory.replace(name, bytes, false))
    }

    fn lock(&mut self) -> io::Result<()> {
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        let file = rustix::fs::openat(self.directory()?, "lock", flags, Mode::RUSR | Mode::WUSR)?;
        let start = Instant::now();
        while let Err(errno) = rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
            if start.elapsed() >= self.options.lock_wait {
                return Err(errno.into());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        self.lock = Some(file.into());
        Ok(())
    }

    /// Reads the world and the records of all layers.
    pub(crate) fn load_installed(&mut self) -> Result<(), Error> {
        (self.world, self.installed) = Default::default();
        let unreadable = || Error::io::<io::Error>("Unable to read database");
        let directory = match self.directory() {
            Err(_) if self.options.create => return Ok(()),
            directory => directory.map_err(unreadable())?,
        };
        let mut world = self.root.read_text("etc/apk/world").map_err(unreadable())?;
        let mut packages = read_layer(&directory)?;
        if let Ok(volumes) = self.root.child(UVOL_DATABASE) {
            world = world + "\n" + &volumes.read_text("world").map_err(unreadable())?;
            for mut package in read_layer(&volumes)? {
                package.control.info.layer = 1;
                packages.push(package);
            }
        }
        for text in isopod_base::text::without_bom(&world).split_whitespace() {
            if !Dependency::parse(text).is_valid() {
                return Err(Error::Refused(format!(
                    "etc/apk/world: '{text}' is not a valid world dependency, format is name(@tag)([<>~=]version)"
                )));
            }
            set_constraint(&mut self.world, text);
        }
        self.installed = packages
            .into_iter()
            .map(|package| (package.control.info.name.to_string(), package))
            .collect();
        Ok(())
    }

    /// Makes the universe agree with the records about what is installed.
    pub(crate) fn index_installed(&mut self) {
        for id in self.universe.installed().map(|(id, _)| id).collect::<Vec<_>>() {
            self.universe[id].installed = None;
        }
        for record in self.installed.values() {
            let id = self.universe.add(record.control.info.clone());
            self.universe[id].installed = Some(record.tag.clone());
        }
    }

    fn open_cache(&mut self) {
        if !self.options.cache {
            return;
        }
        let configured = match &self.options.cache_dir {
            Some(path) => open_configured(&self.root, path),
            None => self.root.child("etc/apk/cache"),
        };
        self.cache_packages = self.options.cache_packages.unwrap_or(configured.is_ok());
        self.cache = configured
            .or_else(|_| match self.options.write && !self.options.simulate {
                true => self.root.create_child("var/cache/apk", 0o755),
                false => self.root.child("var/cache/apk"),
            })
            .ok();
    }
}

/// Adds a constraint to a world, in place of any on the same name. The world stays sorted.
pub fn set_constraint(world: &mut Vec<String>, text: &str) {
    let name = Dependency::parse(text).name;
    match world.binary_search_by(|known| name_order(Dependency::parse(known).name, name)) {
        Ok(position) => text.clone_into(&mut world[position]),
        Err(position) => world.insert(position, text.to_owned()),
    }
}

fn read_layer(directory: &Directory) -> Result<Vec<Installed>, Error> {
    let read = |name| directory.read(name).map_err(Error::io("Unable to read database"));
    let mut packages = installed::parse(&read("installed")?.unwrap_or_default())
        .map_err(Error::format("lib/apk/db/installed"))?;
    installed::read_triggers(
        &String::from_utf8_lossy(&read("triggers")?.unwrap_or_default()),
        &mut packages,
    );
    if let Some(archive) = read("scripts.tar")?.or(read("scripts.tar.gz")?) {
        installed::read_scripts(&archive, &mut packages)
            .map_err(Error::format("lib/apk/db/scripts.tar"))?;
    }
    Ok(packages)
}

fn read_arches(root: &Directory, options: &Options) -> Vec<String> {
    let stored = root
        .read_text("etc/apk/arch")
        .unwrap_or_default()
        .split_whitespace()
        .map(String::from)
        .collect();
    [options.arches.clone(), stored]
        .into_iter()
        .find(|arches| !arches.is_empty())
        .unwrap_or_else(|| vec![host_arch().to_owned()])
}

/// Opens a directory that an option names: an absolute path on the host, another below the root.
fn open_configured(root: &Directory, path: &Path) -> io::Result<Directory> {
    if path.is_absolute() {
        Directory::open(path).or_else(|_| root.child(path))
    } else {
        root.child(path)
    }
}

/// Reads the keys that a root trusts.
pub fn read_keys(root: &Directory, options: &Options, reporter: &dyn Reporter) -> Keyring {
    let read = |directory: &Directory, subdirectories| {
        let key = |(name, path): (String, String)| match PublicKey::from_pem(
            &directory.read(&path).ok()??,
        ) {
            Ok(key) => Some((name, key)),
            Err(error) => {
                reporter.report(Level::Debug, &format!("{path}: {error}"));
                None
            }
        };
        directory.merged(subdirectories).into_iter().filter_map(key).collect()
    };
    let keys = options.keys.clone().unwrap_or_else(|| match &options.keys_dir {
        Some(path) => open_configured(root, path)
            .map(|directory| read(&directory, &["."]))
            .unwrap_or_default(),
        None => read(root, &["etc/apk/keys", "lib/apk/keys"]),
    });
    Keyring { keys, allow_untrusted: options.allow_untrusted }
}
