//! Options for opening a root, and the receiver of its messages.

use std::path::PathBuf;
use std::time::Duration;

use isopod_apk_format::PublicKey;
use isopod_http::TlsSupport;

/// Options for [`Database::open`](crate::Database::open). Most are apk's global options.
#[derive(Debug, Clone)]
pub struct Options {
    /// The root directory.
    pub root: PathBuf,
    /// Lock the database for writing, and complete an interrupted transaction.
    pub write: bool,
    /// Create the database if there is none.
    pub create: bool,
    /// Change nothing.
    pub simulate: bool,
    /// The longest wait for the lock.
    pub lock_wait: Duration,
    /// Load the installed packages and the world.
    pub installed: bool,
    /// Load the repositories that the root configures.
    pub system_repositories: bool,
    /// A file that replaces the root's list of repositories.
    pub repositories_file: Option<PathBuf>,
    /// Further repositories: a line, and whether it may have keywords.
    pub repositories: Vec<(String, bool)>,
    /// Architectures, the primary one first. Empty for those of the root.
    pub arches: Vec<String>,
    /// A directory that replaces the root's directories of keys.
    pub keys_dir: Option<PathBuf>,
    /// Keys that replace the root's.
    pub keys: Option<Vec<(String, PublicKey)>>,
    /// Accept packages and indexes without a valid signature.
    pub allow_untrusted: bool,
    /// Use a cache for indexes and packages.
    pub cache: bool,
    /// A directory that replaces the root's cache.
    pub cache_dir: Option<PathBuf>,
    /// Keep installed packages in the cache. By default they are if `etc/apk/cache` exists.
    pub cache_packages: Option<bool>,
    /// The age at which a cached index is fetched again.
    pub cache_max_age: Duration,
    /// Fetch an index that the cache lacks or that is too old. If not, only the cache is read.
    pub refresh: bool,
    /// Use the network.
    pub network: bool,
    /// Verify the certificates of HTTPS servers.
    pub check_certificate: bool,
    /// The TLS code for HTTPS servers.
    pub tls: TlsSupport,
    /// The longest wait for a server.
    pub timeout: Duration,
    /// Whether the root is lost at a reboot. By default the file system's type decides.
    pub root_tmpfs: Option<bool>,
    /// Flush changes to disk. By default only `/` outside a container is flushed.
    pub sync: Option<bool>,
    /// Options of transactions.
    pub commit: CommitOptions,
}

/// Options that change what a transaction does.
#[derive(Debug, Clone, Default)]
pub struct CommitOptions {
    /// Run no scripts, triggers or hooks.
    pub no_scripts: bool,
    /// Run no commit hooks.
    pub no_hooks: bool,
    /// Run scripts outside the root.
    pub no_chroot: bool,
    /// Pass the environment to scripts.
    pub preserve_env: bool,
    /// Overwrite the files of other packages.
    pub force_overwrite: bool,
    /// Remove modified configuration files with their package.
    pub purge: bool,
    /// Create no `.apk-new` files.
    pub clean_protected: bool,
    /// Files that exist and must be left alone.
    pub overlay: Vec<Vec<u8>>,
    /// OpenWrt's volume manager.
    pub uvol_manager: Option<PathBuf>,
    /// The command, for the history.
    pub command: String,
}

impl Default for Options {
    fn default() -> Self {
        Self::with_tls(TlsSupport::FULL)
    }
}

impl Options {
    /// Returns the defaults, without linking other TLS code than `tls`.
    #[must_use]
    pub fn with_tls(tls: TlsSupport) -> Self {
        Self {
            root: "/".into(),
            write: false,
            create: false,
            simulate: false,
            lock_wait: Duration::ZERO,
            installed: true,
            system_repositories: true,
            repositories_file: None,
            repositories: Vec::new(),
            arches: Vec::new(),
            keys_dir: None,
            keys: None,
            allow_untrusted: false,
            cache: true,
            cache_dir: None,
            cache_packages: None,
            cache_max_age: Duration::from_secs(4 * 3600),
            refresh: true,
            network: true,
            check_certificate: true,
            tls,
            timeout: Duration::from_secs(60),
            root_tmpfs: None,
            sync: None,
            commit: CommitOptions::default(),
        }
    }
}

/// The kind of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    /// Something failed.
    Error,
    /// Something may need attention.
    Warning,
    /// A step of the work.
    Info,
    /// A detail for `--verbose`.
    Debug,
    /// A line of a script's standard output.
    Stdout,
    /// A line of a script's standard error.
    Stderr,
}

/// Receives messages and progress, from several threads.
pub trait Reporter: Sync {
    /// Receives one line.
    fn report(&self, level: Level, text: &str);

    /// Receives the progress of the current phase.
    fn progress(&self, _done: u64, _total: u64) {}

    /// Is called between any two changes of a transaction. An error stops it there, as a crash
    /// would; the crash tests rely on that.
    fn checkpoint(&self) -> std::io::Result<()> {
        Ok(())
    }
}
