//! The settings: flags first, then `backup.yaml`, then restic's environment variables.

use std::num::{NonZeroU16, NonZeroU64};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_base::units::{go_duration, parse_duration};
use isopod_base::{Backoff, user_places};
use isopod_command::{Flag, Parsed, boolean, list, text, typed};
use isopod_restic::{Access, Error, Location, Lock, Repository, Retention, Variables};
use serde::Deserialize;

use crate::output::{note, warn};
use crate::remote::Starter;
use crate::service::{Operation, Progress};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

pub(crate) const REPOSITORY_FLAGS: &[Flag] = &[
    text("config", ' ', "File with these settings (default: /etc/isopod/backup.yaml for root)"),
    text("limit-download", ' ', "Greatest average rate of downloads, in KiB/s"),
    text("limit-upload", ' ', "Greatest average rate of uploads, in KiB/s"),
    text("password-file", 'p', "File with the repository's password"),
    text(
        "repo",
        'r',
        "Repository: a folder, sftp:[USER@]HOST:PATH, s3:HOST/BUCKET[/PREFIX] or rest:URL",
    ),
    typed("retry-lock", ' ', "duration", "Time to wait for a locked repository (default 30m)"),
];

pub(crate) const MACHINE_FLAGS: &[Flag] = &[
    text("data-dir", 'd', "The cluster's data directory (default: that of this machine's node)"),
    text("host", 'H', "The engine's socket"),
];

pub(crate) const SAVE_FLAGS: &[Flag] = &[
    list(
        "exclude",
        ' ',
        "Leave out volume/NAME, claim/NAMESPACE/NAME, image/NAME, dump/NAME, kind/NAME, layer/PROJECT, /PATH or cluster; * matches any text",
    ),
    list(
        "exclude-files",
        ' ',
        "Leave out files inside saved data, such as 'volume/web/cache' or '*.log'",
    ),
    typed(
        "max-age",
        ' ',
        "duration",
        "Age at which `isopod status` calls the last backup late; 0 for never (default 48h)",
    ),
    typed(
        "max-node-age",
        ' ',
        "duration",
        "Greatest age of the backup that covers another node's claims (default 26h)",
    ),
    typed("max-pause", ' ', "duration", "Longest time that a container stays paused (default 5m)"),
    list("path", ' ', "Also save this file or directory"),
    boolean("pin", ' ', "Keep this backup until it is pruned by its ID, and delete no other now"),
    list("remote", ' ', "Also back up this SSH destination, to the same repository"),
    list("verify", ' ', "Afterwards verify this compose project; '*' is all that run"),
    VERIFY_TIMEOUT,
];

pub(crate) const VERIFY_TIMEOUT: Flag = typed(
    "verify-timeout",
    ' ',
    "duration",
    "Time for a trial's health checks to pass (default 5m)",
);

pub(crate) const RETENTION_FLAGS: &[Flag] = &[
    typed("keep-last", ' ', "uint16", "Keep this many of the newest backups"),
    typed("keep-hourly", ' ', "uint16", "Keep the newest backup of this many hours"),
    typed("keep-daily", ' ', "uint16", "Keep the newest backup of this many days"),
    typed("keep-weekly", ' ', "uint16", "Keep the newest backup of this many weeks"),
    typed("keep-monthly", ' ', "uint16", "Keep the newest backup of this many months"),
    typed("keep-yearly", ' ', "uint16", "Keep the newest backup of this many years"),
];

/// `backup.yaml`, whose keys are the flags' names.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    repo: Option<String>,
    password_file: Option<String>,
    retry_lock: Option<String>,
    limit_download: Option<u64>,
    limit_upload: Option<u64>,
    data_dir: Option<String>,
    host: Option<String>,
    exclude: Vec<String>,
    exclude_files: Vec<String>,
    max_age: Option<String>,
    max_node_age: Option<String>,
    max_pause: Option<String>,
    path: Vec<String>,
    remote: Vec<String>,
    verify: Vec<String>,
    verify_timeout: Option<String>,
    keep_last: Option<u16>,
    keep_hourly: Option<u16>,
    keep_daily: Option<u16>,
    keep_weekly: Option<u16>,
    keep_monthly: Option<u16>,
    keep_yearly: Option<u16>,
}

pub(crate) struct Settings {
    repo: Option<String>,
    password_file: Option<String>,
    variables: Variables,
    /// The stored operation that this process carries out, if it is the site's worker.
    pub(crate) operation: Option<Arc<dyn Operation>>,
    pub(crate) retry_lock: Duration,
    /// In bytes a second.
    limit_download: Option<NonZeroU64>,
    limit_upload: Option<NonZeroU64>,
    /// The machine that has started this command. Its repository replaces `repo`.
    pub(crate) starter: Option<Starter>,
    /// The flags that apply to the machines of `--remote` too.
    pub(crate) remote_flags: Vec<String>,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) host: Option<String>,
    pub(crate) exclude: Vec<String>,
    pub(crate) exclude_files: Vec<String>,
    pub(crate) max_age: Duration,
    pub(crate) max_node_age: Duration,
    pub(crate) max_pause: Duration,
    pub(crate) paths: Vec<String>,
    /// Whether the new backup is exempt from retention. The file cannot ask for that.
    pub(crate) pins: bool,
    pub(crate) remotes: Vec<String>,
    pub(crate) retention: Retention,
    /// The projects to verify after a backup.
    pub(crate) verify: Vec<String>,
    /// Whether this machine's share of the site's projects is verified in their place.
    pub(crate) verifies_own: bool,
    pub(crate) verify_timeout: Duration,
}

pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the directory of isopod's configuration files.
pub(crate) fn config_directory() -> PathBuf {
    let is_root = rustix::process::geteuid().is_root();
    let own = if is_root { None } else { user_places::config_directory() };
    own.unwrap_or_else(|| "/etc".into()).join("isopod")
}

impl Settings {
    pub(crate) fn load(flags: &Parsed) -> Result<Self> {
        Self::load_with(flags, Variables::default())
    }

    /// Loads the settings of the machine's scheduled backups, which have these variables.
    pub(crate) fn of_server(variables: Variables) -> Result<Self> {
        let settings = Self::load_with(&Parsed::default(), variables)?;
        let file = config_directory().join("backup.yaml");
        ensure!(
            settings.repo.is_some(),
            "the server has no repository for backups: run `isopod site backups set`, or set `repo` \
             and `password-file` in {} and run `isopod backup init` there",
            file.display()
        );
        Ok(settings)
    }

    fn load_with(flags: &Parsed, variables: Variables) -> Result<Self> {
        let default = config_directory().join("backup.yaml");
        let path = flags.get("config").map_or(default.as_path(), Path::new);
        let file = if flags.given("config") || exists_or_warn(path) {
            read_file(path).with_context(|| format!("cannot read {}", path.display()))?
        } else {
            File::default()
        };
        Self::merge(flags, file, variables)
    }

    fn merge(flags: &Parsed, file: File, variables: Variables) -> Result<Self> {
        let text =
            |name, configured: Option<String>| flags.get(name).map(Into::into).or(configured);
        let list = |name, configured: Vec<String>| [&configured[..], flags.list(name)].concat();
        let duration = |name, configured, default: &str| {
            let text = text(name, configured).unwrap_or_else(|| default.to_owned());
            parse_duration(&text).with_context(|| format!("invalid {name}"))
        };
        // As for restic, 0 is no limit.
        let rate = |name, configured: Option<u64>| {
            let given = flags.get(name).map(str::parse::<u64>).transpose();
            let kibibytes =
                given.with_context(|| format!("invalid {name}: expected KiB/s"))?.or(configured);
            anyhow::Ok(kibibytes.and_then(|it| NonZeroU64::new(it.saturating_mul(1024))))
        };

        let retention = merge_retention(flags, &file);

        // One missed run is not late yet.
        let interval = flags.get("every").and_then(|text| parse_duration(text).ok());
        let default_max_age = interval.unwrap_or_default().max(DAY).saturating_mul(2);

        let given = |name| flags.get(name).map(|value| format!("--{name}={value}"));
        let mut remote_flags =
            Vec::from_iter(["max-age", "max-pause", "retry-lock"].into_iter().filter_map(given));
        let pins = flags.on("pin");
        if pins {
            remote_flags.push("--pin".to_owned());
        }

        Ok(Self {
            repo: text("repo", file.repo).or_else(|| variables.get("RESTIC_REPOSITORY")),
            password_file: text("password-file", file.password_file)
                .or_else(|| variables.get("RESTIC_PASSWORD_FILE")),
            variables,
            operation: None,
            retry_lock: duration("retry-lock", file.retry_lock, "30m")?,
            limit_download: rate("limit-download", file.limit_download)?,
            limit_upload: rate("limit-upload", file.limit_upload)?,
            starter: None,
            remote_flags,
            data_dir: text("data-dir", file.data_dir).map(std::path::absolute).transpose()?,
            host: text("host", file.host),
            exclude: list("exclude", file.exclude),
            exclude_files: list("exclude-files", file.exclude_files),
            max_age: duration("max-age", file.max_age, &go_duration(default_max_age))?,
            max_node_age: duration("max-node-age", file.max_node_age, "26h")?,
            max_pause: duration("max-pause", file.max_pause, "5m")?,
            paths: list("path", file.path),
            pins,
            remotes: list("remote", file.remote),
            retention,
            verify: list("verify", file.verify),
            verifies_own: flags.on("verify-own"),
            verify_timeout: duration("verify-timeout", file.verify_timeout, "5m")?,
        })
    }

    /// A starter chooses the machines and applies retention.
    pub(crate) fn with_starter(self, starter: Option<Starter>) -> Self {
        let Some(Starter { verifies_own, .. }) = starter else { return self };
        Self { starter, verifies_own, remotes: Vec::new(), retention: Retention::default(), ..self }
    }

    /// Returns the recorded progress of the operation's restore.
    pub(crate) fn progress(&self) -> Progress {
        self.operation.as_ref().and_then(|it| it.progress()).unwrap_or_default()
    }

    /// Records a step of the operation's restore, if there is one.
    pub(crate) fn record(&self, step: impl FnOnce(&mut Progress)) -> Result<()> {
        let Some(operation) = &self.operation else { return Ok(()) };
        let mut progress = self.progress();
        step(&mut progress);
        operation.record(progress).context("cannot write the restore's journal")
    }

    pub(crate) fn is_relayed(&self) -> bool {
        self.starter.is_some()
    }

    /// Returns the repository's directory, if it has one on this machine.
    pub(crate) fn repository_folder(&self) -> Option<PathBuf> {
        self.location().ok()?.folder().map(crate::engine::resolved)
    }

    pub(crate) fn repository_name(&self) -> Result<String> {
        match &self.starter {
            Some(Starter { relay, .. }) => Ok(format!("{} by --remote", relay.name())),
            None => Ok(self.location()?.to_string()),
        }
    }

    pub(crate) fn location(&self) -> Result<Location> {
        let Some(repo) = &self.repo else {
            let file = config_directory().join("backup.yaml");
            bail!("no repository is set; pass --repo, or set `repo` in {}", file.display());
        };
        Ok(repo.parse::<Location>()?.with_variables(self.variables.clone()))
    }

    pub(crate) fn password(&self) -> Result<String> {
        let Some(path) = &self.password_file else {
            return self
                .variables
                .get("RESTIC_PASSWORD")
                .context("no password is set; pass --password-file, or set RESTIC_PASSWORD");
        };
        let text = isopod_base::text::read(path).with_context(|| format!("cannot read {path}"))?;

        // restic reads the file in the same way.
        let password = text.trim();
        ensure!(!password.is_empty(), "the password file {path} is empty");
        Ok(password.to_owned())
    }

    pub(crate) fn open(&self) -> Result<Repository> {
        let mut repository = self.connect()?;
        repository.limit_bandwidth(self.limit_upload, self.limit_download);
        if let Some(directory) = crate::state::lock_notes() {
            repository.note_locks_in(&directory);
        }
        Ok(repository)
    }

    fn connect(&self) -> Result<Repository> {
        if let Some(Starter { relay, .. }) = &self.starter {
            return Ok(relay.open()?);
        }
        match Repository::open(&self.location()?, &self.password()?) {
            Err(error @ Error::Missing(_)) => {
                bail!(
                    "{error}; check the address, or mount its disk. `isopod backup init` creates a new one"
                )
            }
            opened => Ok(opened?),
        }
    }

    /// Takes a lock, and waits for those who hold a conflicting one.
    pub(crate) fn lock(&self, repository: &Repository, access: Access) -> Result<Lock, Error> {
        let seed = u64::from_le_bytes(isopod_base::id::random_bytes());
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30), seed);
        let began = Instant::now();
        let mut is_announced = false;

        loop {
            match repository.lock(access) {
                Err(error @ Error::Locked(_)) if began.elapsed() < self.retry_lock => {
                    if !is_announced {
                        note(format!("Waiting: {error}"));
                        is_announced = true;
                    }
                    std::thread::sleep(backoff.next_wait());
                }
                result => return result,
            }
        }
    }

    /// Takes a shared lock if the repository can be written. A read-only disk must still restore.
    pub(crate) fn lock_to_read(&self, repository: &Repository) -> Result<Option<Lock>> {
        match self.lock(repository, Access::Shared) {
            Err(error @ Error::Storage { action: "write", .. }) => {
                warn(format!("reading without a lock: {}", isopod_base::chain(&error)));
                Ok(None)
            }
            lock => Ok(Some(lock?)),
        }
    }
}

fn merge_retention(flags: &Parsed, file: &File) -> Retention {
    let count = |name, configured: Option<u16>| {
        let given = flags.int(name).and_then(|count| u16::try_from(count).ok());
        given.or(configured).and_then(NonZeroU16::new)
    };

    Retention {
        last: count("keep-last", file.keep_last),
        hourly: count("keep-hourly", file.keep_hourly),
        daily: count("keep-daily", file.keep_daily),
        weekly: count("keep-weekly", file.keep_weekly),
        monthly: count("keep-monthly", file.keep_monthly),
        yearly: count("keep-yearly", file.keep_yearly),
    }
}

/// Returns whether the default file exists. An inaccessible directory gives only a warning, because
/// the flags alone may be enough.
fn exists_or_warn(path: &Path) -> bool {
    path.try_exists().unwrap_or_else(|error| {
        warn(format!("ignoring {}: {error}", path.display()));
        false
    })
}

fn read_file(path: &Path) -> Result<File> {
    let text = isopod_base::text::read(path)?;
    Ok(isopod_yaml::from_str::<Option<File>>(&text)?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use isopod_command::{Dialect, Syntax, parse};

    use super::*;

    fn load(yaml: &str, line: &str) -> Result<Settings> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, yaml)?;
        let line = format!("--config {} {line}", file.path().display());
        let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        let all = [REPOSITORY_FLAGS, MACHINE_FLAGS, SAVE_FLAGS, RETENTION_FLAGS];
        let flags = parse(Syntax::new(Dialect::Pflag), &all, &words, true).expect("valid flags");
        Settings::load(&flags)
    }

    #[test]
    fn flags_override_the_file_and_extend_its_lists() -> Result<()> {
        let yaml = "repo: /a\nkeep-daily: 7\nkeep-last: 2\nexclude: [volume/x]\nmax-pause: 10s";
        let settings = load(yaml, "-r /b --keep-last 3 --exclude cluster")?;

        assert_eq!(settings.location()?.to_string(), "/b");
        assert_eq!(settings.retention.daily, NonZeroU16::new(7));
        assert_eq!(settings.retention.last, NonZeroU16::new(3));
        assert_eq!(settings.exclude, ["volume/x", "cluster"]);
        assert_eq!(settings.max_pause, Duration::from_secs(10));
        assert_eq!(load("max-age: 0", "")?.max_age, Duration::ZERO);
        assert_eq!(load("", "")?.max_age, 2 * DAY);
        assert_eq!(load("# nothing\n", "")?.retention, Retention::default());
        Ok(())
    }

    #[test]
    fn mistakes_in_the_file_are_refused() {
        for yaml in ["keep-dayly: 7", "pin: true", "keep-last: -1", "max-pause: soon", "[]x"] {
            assert!(load(yaml, "").is_err(), "{yaml}");
        }
    }
}
