//! The bare repository `~/NAME.git`, whose hook deploys each push.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::account::{Account, read_text};
use crate::check_name;

const HOOK: &str = "hooks/pre-receive";
const HOOK_MARK: &str = "isopod deploy receive";
const SECTION: &str = "isopod.";

/// The settings of `deploy init`, by their names in the section `isopod` of Git's configuration.
pub(crate) type Settings = BTreeMap<String, String>;

/// An application's repository in an account.
pub struct Repository {
    /// Its directory.
    pub path: PathBuf,
    account: Account,
}

impl Repository {
    /// Returns an application's repository, if that exists and has isopod's hook.
    pub(crate) fn find(account: &Account, name: &str) -> Result<Option<Self>> {
        let repository = Self::at(account, name);
        let hook = read_text(&repository.path.join(HOOK))?;
        Ok(hook.is_some_and(|text| text.contains(HOOK_MARK)).then_some(repository))
    }

    fn at(account: &Account, name: &str) -> Self {
        Self { path: account.home.join(format!("{name}.git")), account: account.clone() }
    }

    /// Creates an application's repository with its hook, or returns the existing one.
    pub fn create(account: &Account, name: &str) -> Result<Self> {
        check_name(name)?;
        // Git resolves a push to `NAME` before it tries `NAME.git`. A path that cannot be examined
        // is no rival, since Git could not open it either.
        let rival = account.home.join(name);
        ensure!(
            !rival.join(".git").exists() && !rival.join("HEAD").exists(),
            "a push would go to the repository {}: rename that",
            rival.display()
        );

        let repository = Self::at(account, name);
        if Self::find(account, name)?.is_none() {
            repository.initialize(name)?;
        }
        // Existing repositories get this setting too, since an earlier isopod did not write it.
        repository.git(&["config", "receive.advertisePushOptions", "true"])?;
        Ok(repository)
    }

    fn initialize(&self, name: &str) -> Result<()> {
        let hook = self.path.join(HOOK);
        ensure!(!hook.try_exists()?, "{} is somebody else's hook", hook.display());

        self.git(&["init", "--quiet", "--bare", "--shared=0600"])?;
        // A hook that is missing or elsewhere would accept pushes and deploy none.
        self.git(&["config", "core.hooksPath", "hooks"])?;
        // Git checks these settings after the hook has run, and would refuse a push that has been
        // released already. `--shared` turns `denyNonFastForwards` on.
        self.git(&["config", "receive.denyNonFastForwards", "false"])?;
        self.git(&["config", "receive.denyDeletes", "false"])?;
        self.git(&["config", "receive.denyDeleteCurrent", "ignore"])?;
        // `git archive` must give the files of a checkout. This file wins over `.gitattributes`.
        self.account.write(
            &self.path.join("info/attributes"),
            "* -export-ignore -export-subst\n",
            0o600,
        )?;
        self.account.write(&hook, &format!("#!/bin/sh\nexec {HOOK_MARK} {name}\n"), 0o700)
    }

    /// Chooses the hash function, `sha1` or `sha256`. Git takes no push from a repository with the
    /// other, and a server announces its own before it learns the client's.
    pub fn set_object_format(&self, format: &str) -> Result<()> {
        ensure!(
            matches!(format, "sha1" | "sha256"),
            "invalid object format {format:?}: expected sha1 or sha256"
        );
        let present = self.git(&["rev-parse", "--show-object-format"])?;
        if present == format {
            return Ok(());
        }

        let objects = self.git(&["cat-file", "--batch-all-objects", "--batch-check=."])?;
        ensure!(
            objects.is_empty(),
            "{} has commits in {present}: move it away first",
            self.path.display()
        );
        self.git(&["config", "core.repositoryFormatVersion", "1"])?;
        self.git(&["config", "extensions.objectFormat", format]).map(drop)
    }

    pub(crate) fn settings(&self) -> Result<Settings> {
        let listing = self.git(&["config", "--local", "--list", "--null"])?;
        let own =
            listing.split('\0').filter_map(|entry| entry.strip_prefix(SECTION)?.split_once('\n'));
        Ok(own.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    pub(crate) fn change_settings(&self, old: &Settings, new: &Settings) -> Result<()> {
        if let Some(format) = new.get("object-format") {
            self.set_object_format(format)?;
        }
        for name in old.keys().filter(|name| !new.contains_key(*name)) {
            self.git(&["config", "--unset-all", &format!("{SECTION}{name}")])?;
        }
        for (name, value) in new.iter().filter(|(name, value)| old.get(*name) != Some(value)) {
            self.git(&["config", "--", &format!("{SECTION}{name}"), value])?;
        }
        Ok(())
    }

    fn git(&self, words: &[&str]) -> Result<String> {
        run(self.account.command("git"), &self.path, words)
    }
}

/// Runs Git on a repository, and returns its output. In a hook, it sees the objects of the push.
pub fn git(repository: &Path, words: &[&str]) -> Result<String> {
    run(Command::new("git"), repository, words)
}

fn run(mut git: Command, repository: &Path, words: &[&str]) -> Result<String> {
    let output = git.arg("--git-dir").arg(repository).args(words).output();
    let output = output.context("cannot run git: install it on this machine")?;
    ensure!(output.status.success(), "git: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
