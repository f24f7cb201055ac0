//! The state that every command receives, and the translation of options for the database.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_apk_db::{CommitOptions, Database, Directory, Error, Options};
use isopod_apk_format::adb::Compression;
use isopod_apk_format::{Keyring, SigningKey};
use rustix::fs::{Mode, OFlags};

use crate::arguments::{Arguments, invalid};
use crate::commands::Command;
use crate::console::Console;
use crate::document::Format;

/// The reason for which a command ends early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("command line: {0}")]
    Usage(String),
    /// A request that is understood but wrong.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Database(#[from] Error),
    /// The database could not be opened.
    #[error("{0}\nERROR: Failed to open apk database{cause}", cause = cause_of(.0))]
    Open(Error),
}

fn cause_of(error: &Error) -> String {
    match error {
        Error::Io { cause, .. } => format!(": {}", isopod_apk_format::io_text(cause)),
        _ => String::new(),
    }
}

/// The exit status of a command that ran, or its failure.
pub(crate) type Status = Result<i32, Failure>;

impl Failure {
    pub(crate) fn fatal(text: impl Into<String>) -> Self {
        Self::Database(Error::Refused(text.into()))
    }

    pub(crate) fn status(&self) -> i32 {
        match self {
            Self::Usage(_) | Self::Refused(_) => 1,
            Self::Database(Error::Unsatisfiable(problem)) => problem.count.clamp(1, 98) as i32,
            Self::Database(_) | Self::Open(_) => crate::FATAL,
        }
    }
}

pub(crate) struct Context<'a> {
    pub(crate) arguments: Arguments,
    pub(crate) console: &'a Console,
    pub(crate) command: &'static Command,
    /// The command line as it was given.
    pub(crate) words: Vec<String>,
    pub(crate) tls: isopod_apk_db::TlsSupport,
}

impl<'a> Context<'a> {
    pub(crate) fn on(&self, option: &str) -> bool {
        self.arguments.on(option)
    }

    pub(crate) fn operands(&self) -> &[String] {
        &self.arguments.operands
    }

    pub(crate) fn verbosity(&self) -> i32 {
        self.console.verbosity()
    }

    /// Returns the options for reading the root.
    pub(crate) fn options(&self) -> Result<Options, Failure> {
        let arguments = &self.arguments;
        let defaults = Options::with_tls(self.tls);
        let path = |name| arguments.value(name).map(PathBuf::from);
        let seconds =
            |name| arguments.parsed(name, |text| text.parse().ok().map(Duration::from_secs));
        let (installed, system_repositories) = match arguments.value("from").unwrap_or("system") {
            "system" => (true, true),
            "repositories" => (false, true),
            "installed" => (true, false),
            "none" => (false, false),
            other => return Err(invalid("from", other)),
        };
        let repositories =
            arguments.all().filter(|(name, _)| matches!(*name, "repository" | "repository-config"));
        Ok(Options {
            root: path("root").unwrap_or(defaults.root),
            simulate: self.on("simulate"),
            lock_wait: seconds("wait")?.unwrap_or_default(),
            installed,
            system_repositories,
            repositories_file: path("repositories-file"),
            repositories: repositories
                .map(|(name, line)| (line.to_owned(), name != "repository"))
                .collect(),
            arches: arguments.values("arch").map(String::from).collect(),
            keys_dir: path("keys-dir"),
            allow_untrusted: self.on("allow-untrusted"),
            cache: !arguments.off("cache"),
            cache_dir: path("cache-dir"),
            cache_packages: arguments
                .state("cache-packages")
                .or(self.on("cache-predownload").then_some(true)),
            cache_max_age: match self.on("update-cache") || self.on("force-refresh") {
                true => Duration::ZERO,
                false => seconds("cache-max-age")?
                    .map_or(defaults.cache_max_age, |minutes| minutes.saturating_mul(60)),
            },
            network: !arguments.off("network"),
            check_certificate: !arguments.off("check-certificate"),
            timeout: seconds("timeout")?
                .filter(|timeout| !timeout.is_zero())
                .unwrap_or(defaults.timeout),
            root_tmpfs: arguments.state("root-tmpfs"),
            sync: arguments.state("sync"),
            ..defaults
        })
    }

    /// Returns the options for reading the installed packages alone.
    pub(crate) fn installed_only(&self) -> Result<Options, Failure> {
        Ok(Options {
            system_repositories: false,
            repositories: Vec::new(),
            repositories_file: None,
            ..self.options()?
        })
    }

    /// Returns the options for changing the root.
    pub(crate) fn write_options(&self) -> Result<Options, Failure> {
        // The modes of what packages and their scripts create must not depend on the caller.
        rustix::process::umask(Mode::from_raw_mode(0o022));
        let diskless = self.on("initramfs-diskless-boot");
        let overlay = match self.on("overlay-from-stdin") {
            true => io::read_to_string(io::stdin()).map_err(Error::io("standard input"))?,
            false => String::new(),
        };
        let commit = CommitOptions {
            no_scripts: self.arguments.off("scripts"),
            no_hooks: self.arguments.off("commit-hooks") || diskless,
            no_chroot: self.on("force-no-chroot"),
            preserve_env: self.on("preserve-env"),
            force_overwrite: self.on("force-overwrite") || self.on("force") || diskless,
            purge: self.on("purge"),
            clean_protected: self.on("clean-protected"),
            overlay: overlay
                .lines()
                .filter_map(|line| isopod_archive::path::clean(line.as_bytes()))
                .collect(),
            uvol_manager: self.arguments.value("uvol-manager").map(PathBuf::from),
            command: [&[self.command.name.to_owned()], self.operands()].concat().join(" "),
        };
        Ok(Options {
            write: true,
            create: self.on("initdb") || diskless,
            commit,
            ..self.options()?
        })
    }

    pub(crate) fn open(&self, options: Options) -> Result<Database<'a>, Failure> {
        if self.command.options.iter().any(|group| std::ptr::eq(*group, crate::options::COMMIT))
            && self.format()? != Format::Default
        {
            self.console.reserve_stdout();
        }
        let logs = options.write && !options.simulate && !self.arguments.off("logfile");
        // An interrupted transaction is completed while the database is opened, and is logged too.
        let has_log = logs && self.open_log(&options.root).is_ok();
        let database = Database::open(options, self.console).map_err(Failure::Open)?;
        if logs && !has_log {
            // The transaction goes ahead without a log.
            let _ = self.open_log(&database.options.root);
        }
        Ok(database)
    }

    fn open_log(&self, root: &Path) -> io::Result<()> {
        let flags =
            OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let directory = Directory::open(root)?.child("var/log")?;
        let mut log = std::fs::File::from(rustix::fs::openat(
            directory,
            "apk.log",
            flags,
            Mode::from_raw_mode(0o644),
        )?);
        let words: Vec<_> = self.words.iter().map(|word| isopod_apk_db::printable(word)).collect();
        let time = date_text(isopod_apk_db::now());
        writeln!(log, "\nRunning `apk {}` at {time}\n{}", words.join(" "), crate::help::version())?;
        self.console.set_log(log);
        Ok(())
    }

    pub(crate) fn keyring(&self) -> Result<Keyring, Failure> {
        let options = self.options()?;
        let root = Directory::open(&options.root).map_err(Error::io("Unable to open root"))?;
        Ok(isopod_apk_db::read_keys(&root, &options, self.console))
    }

    /// Returns the format of `--format`, or of `--output` where that names one.
    pub(crate) fn format(&self) -> Result<Format, Failure> {
        let output = self.arguments.parsed("output", Format::parse)?;
        Ok(self.arguments.parsed("format", Format::parse)?.or(output).unwrap_or(Format::Default))
    }

    pub(crate) fn compression(&self) -> Result<Option<Compression>, Failure> {
        self.arguments.parsed("compression", Compression::parse)
    }

    pub(crate) fn signing_keys(&self) -> Result<Vec<SigningKey>, Failure> {
        let read = |path: &str| {
            let pem = std::fs::read(path).map_err(Error::io(path))?;
            Ok(SigningKey::from_pem(path.rsplit('/').next().unwrap_or(path), &pem)
                .map_err(Error::format(path))?)
        };
        self.arguments.values("sign-key").map(read).collect()
    }

    /// Keeps standard output for binary data, which a terminal must not receive.
    pub(crate) fn claim_binary_stdout(&self) -> Result<(), Failure> {
        self.console.reserve_stdout();
        match io::stdout().is_terminal() && !self.on("force-binary-stdout") && !self.on("force") {
            true => Err(Failure::fatal(
                "Will not write binary data to a terminal. Use --force-binary-stdout to override.",
            )),
            false => Ok(()),
        }
    }
}

/// Returns a time as `YYYY-MM-DD HH:MM:SS` in UTC.
pub(crate) fn date_text(seconds: u64) -> String {
    let text =
        isopod_base::times::Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000).rfc3339();
    text.replace('T', " ").replace('Z', "")
}

/// Writes a file under a temporary name and renames it, so that a failure leaves no partial file.
pub(crate) fn write_file(
    path: &str,
    write: &mut dyn FnMut(&mut dyn Write) -> Result<(), isopod_apk_format::Error>,
) -> Result<(), Error> {
    let is_special = std::fs::symlink_metadata(path).is_ok_and(|metadata| !metadata.is_file());
    let temporary =
        if is_special { path.to_owned() } else { format!("{path}.{}.tmp", std::process::id()) };
    let mut attempt = || {
        let mut file = io::BufWriter::new(std::fs::File::create(&temporary)?);
        write(&mut file)?;
        file.flush()?;
        if !is_special {
            std::fs::rename(&temporary, path)?;
        }
        Ok(())
    };
    attempt()
        .inspect_err(|_| drop((!is_special).then(|| std::fs::remove_file(&temporary))))
        .map_err(Error::format(path))
}
