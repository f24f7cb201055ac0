//! Locates the directories of the installation that is to be removed.

use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_base::user_places;
use isopod_engine::Config;
use isopod_journal::Journal;
use isopod_pods::{NetworkConfig, Sandbox};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::cluster::{self, Cluster};
use crate::files::resolve;
use crate::processes::Process;

pub(crate) const ENGINE_LOCK: &str = "engine.lock";
/// The file in an exec root that names its data root.
pub(crate) const EXEC_ROOT_OWNER: &str = "data-root";

/// The directories that the command line names.
pub(crate) struct Selection {
    pub(crate) data_root: Option<PathBuf>,
    pub(crate) exec_root: Option<PathBuf>,
    pub(crate) clusters: Vec<PathBuf>,
}

/// One engine, with the clusters whose node runs on it.
pub(crate) struct Installation {
    /// The data root as the engine was given it, which decides the name of its nftables table.
    pub(crate) given_data_root: PathBuf,
    /// The data root without symbolic links, like all other paths here.
    pub(crate) data_root: PathBuf,
    /// Whether the data root is isopod's by its name or by its files.
    pub(crate) owns_data_root: bool,
    /// The exec root that names this data root, if there is one.
    pub(crate) exec_root: Option<PathBuf>,
    pub(crate) socket: Option<PathBuf>,
    /// The directory of `daemon.json`, for the default installation.
    pub(crate) settings_directory: Option<PathBuf>,
    pub(crate) default_stop_timeout_s: Option<i64>,
    /// Whether no flag or variable moves the directories, so that the units run this installation.
    pub(crate) is_default: bool,
    pub(crate) is_rootless: bool,
    pub(crate) clusters: Vec<Cluster>,
    pub(crate) pods: PodRecords,
}

/// The engine's records of pods.
#[derive(Default)]
pub(crate) struct PodRecords {
    pub(crate) sandboxes: Vec<Sandbox>,
    /// Present if a node has ever used the engine.
    pub(crate) network: Option<NetworkConfig>,
}

/// The keys of `daemon.json` that matter here.
#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Settings {
    data_root: Option<PathBuf>,
    exec_root: Option<PathBuf>,
    default_stop_timeout: Option<i64>,
}

impl Installation {
    pub(crate) fn locate(selection: &Selection) -> Result<Self> {
        let usual = Config::for_host()?;
        let processes = Process::all();
        let moved_data = selection.data_root.clone().or_else(|| variable("ISOPOD_DATA_ROOT"));
        let moved_exec = selection.exec_root.clone().or_else(|| variable("ISOPOD_EXEC_ROOT"));
        let is_default = moved_data.is_none() && moved_exec.is_none();
        let socket = socket(usual.rootless, is_default, moved_data.is_some())?;

        let base =
            if usual.rootless { user_places::config_directory() } else { Some("/etc".into()) };
        let settings_directory = base.map(|base| base.join("isopod"));
        let settings = settings_directory.as_deref().map(read_settings).transpose()?;
        let settings = settings.unwrap_or_default();

        let configured_data = settings.data_root.unwrap_or_else(|| usual.data_root.clone());
        let moved_by_service = if is_default {
            data_root_moved_by_service(&configured_data, &processes)
        } else {
            None
        };
        let given_data_root =
            std::path::absolute(moved_data.or(moved_by_service).unwrap_or(configured_data))?;
        let data_root = resolve(&given_data_root);

        let configured_exec = moved_exec.or(settings.exec_root).unwrap_or(usual.exec_root);
        let exec_root = find_exec_root(&data_root, configured_exec, &processes);
        let is_usual = data_root == resolve(&usual.data_root);

        // A damaged journal must not prevent the removal.
        let pods = read_pod_records(&data_root).unwrap_or_else(|error| {
            crate::warn(format_args!("cannot read the engine's records of pods: {error:#}"));
            PodRecords::default()
        });

        let mut installation = Self {
            pods,
            owns_data_root: has_engine_files(&data_root) || is_usual || exec_root.is_some(),
            given_data_root,
            data_root,
            exec_root,
            socket,
            settings_directory: if is_default { settings_directory } else { None },
            default_stop_timeout_s: settings.default_stop_timeout,
            is_default,
            is_rootless: usual.rootless,
            clusters: Vec::new(),
        };
        let default_cluster = resolve(&usual.data_root.join("cluster"));
        installation.clusters =
            cluster::find(&installation, &default_cluster, &selection.clusters, &processes)?;
        installation.check_namespace(&processes)?;
        Ok(installation)
    }

    /// Returns whether this is root's default installation, which the package's units run.
    pub(crate) fn is_system(&self) -> bool {
        self.is_default && !self.is_rootless
    }

    /// Returns whether the process is this installation's engine.
    pub(crate) fn is_engine(&self, process: &Process) -> bool {
        process.part == "engine" && process.has_open(&self.data_root)
    }

    /// Keeps engines from starting until the result is dropped.
    pub(crate) fn lock_engine(&self) -> Result<Option<File>> {
        let path = self.data_root.join(ENGINE_LOCK);
        let file = match File::open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened.with_context(|| format!("cannot open {}", path.display()))?,
        };
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => bail!(
                "an engine or another uninstall holds {}: stop it, and run this again",
                path.display()
            ),
            locked => locked.with_context(|| format!("cannot lock {}", path.display()))?,
        }
        Ok(Some(file))
    }

    /// Refuses an engine whose interfaces cannot be seen from here.
    fn check_namespace(&self, processes: &[Process]) -> Result<()> {
        let is_elsewhere = |process: &&Process| self.is_engine(process) && !process.shares("net");
        match processes.iter().find(is_elsewhere) {
            Some(engine) => bail!(
                "{engine} runs in another network namespace: run this under nsenter --net --target {}",
                engine.pid
            ),
            None => Ok(()),
        }
    }
}

/// Returns whether an engine has left its lock files in a directory. One that cannot be examined
/// has none, which only keeps it from being deleted.
fn has_engine_files(data_root: &Path) -> bool {
    [ENGINE_LOCK, "journal/lock"].iter().any(|name| data_root.join(name).is_file())
}

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// Returns the engine's socket. Refuses a user whose commands go to another engine than the one
/// that would be removed.
fn socket(is_rootless: bool, is_default: bool, names_data_root: bool) -> Result<Option<PathBuf>> {
    let directory = if is_rootless { user_places::runtime_directory() } else { "/run".into() };
    let usual = directory.join("isopod.sock");
    let chosen = ["ISOPOD_HOST", "DOCKER_HOST"]
        .into_iter()
        .find_map(|name| Some((name, std::env::var(name).ok().filter(|value| !value.is_empty())?)));
    let Some((name, host)) = chosen else { return Ok(is_default.then_some(usual)) };

    let path = Path::new(host.strip_prefix("unix://").unwrap_or(&host));
    if resolve(path) == resolve(&usual) {
        return Ok(is_default.then_some(usual));
    }
    ensure!(
        names_data_root,
        "{name} is {host}, but uninstall works on this machine's directories: unset it to remove \
         the default installation, or name another with --data-root"
    );
    // The socket that DOCKER_HOST names may be Docker's, and must not be deleted.
    Ok((name == "ISOPOD_HOST" && path.is_absolute()).then(|| path.to_owned()))
}

fn read_settings(directory: &Path) -> Result<Settings> {
    let path = directory.join("daemon.json");
    let text = isopod_base::files::read_text(&path)?.unwrap_or_default();
    if text.trim().is_empty() {
        return Ok(Settings::default());
    }
    serde_json::from_str(&text)
        .with_context(|| format!("cannot read the data root from {}", path.display()))
}

/// Returns the data root that the running service uses, if that is not the configured one.
fn data_root_moved_by_service(configured: &Path, processes: &[Process]) -> Option<PathBuf> {
    processes.iter().find_map(service_data_root).filter(|path| *path != resolve(configured))
}

/// Returns the data root of the caller's `isopod.service`, which a drop-in may have moved.
fn service_data_root(process: &Process) -> Option<PathBuf> {
    let is_service = process.part == "engine" && process.is_own_service("isopod.service");
    if !is_service {
        return None;
    }
    let files = process.open_files();
    Some(files.iter().find(|file| file.ends_with(ENGINE_LOCK))?.parent()?.to_owned())
}

/// Returns the first directory that names the data root as its owner. Those in use come first.
fn find_exec_root(data_root: &Path, configured: PathBuf, processes: &[Process]) -> Option<PathBuf> {
    let in_use = processes.iter().filter_map(|process| {
        let path = match process.part.as_str() {
            "engine" => process.flag("exec-root").pop().or(process.variable("ISOPOD_EXEC_ROOT"))?,
            "supervisor" => process.exec_root()?.to_str()?.to_owned(),
            _ => return None,
        };
        Some(process.path(&path)).filter(|path| process.sees(path))
    });
    // A directory whose owner cannot be read is not known to be ours, and is left alone.
    let is_owned = |path: &PathBuf| {
        let owner = fs::read(path.join(EXEC_ROOT_OWNER));
        owner.is_ok_and(|owner| owner == data_root.as_os_str().as_encoded_bytes())
    };
    in_use.chain([configured]).find(is_owned).map(|path| resolve(&path))
}

/// Reads a copy of the journal, which a running engine has locked and a dry run must not repair.
fn read_pod_records(data_root: &Path) -> Result<PodRecords> {
    let files = isopod_base::files::list(&data_root.join("journal"))?;
    let has_journal = files.iter().any(|file| file.ends_with("lock"));
    if !has_journal {
        return Ok(PodRecords::default());
    }

    let scratch = tempfile::tempdir()?;
    // The records hold secrets.
    let copy = scratch.path().join("journal");
    fs::DirBuilder::new().mode(0o700).create(&copy)?;
    for file in files {
        fs::copy(&file, copy.join(file.file_name().unwrap_or_default()))?;
    }

    let journal = Journal::open(&copy)?;
    let sandboxes = journal.scan("sandbox/").into_iter();
    Ok(PodRecords {
        sandboxes: sandboxes.filter_map(|(_, bytes)| parse_record(&bytes)).collect(),
        network: journal.get("pod-network").and_then(|bytes| parse_record(&bytes)),
    })
}

/// Parses a record of the journal. A damaged one must not prevent the removal.
fn parse_record<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let record = serde_json::from_slice(bytes).ok();
    if record.is_none() {
        // The parser's message could quote a secret.
        crate::warn("one of the engine's records of pods is damaged, so parts of a pod may remain");
    }
    record
}
