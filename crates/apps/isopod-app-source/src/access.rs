//! An account's ways to deploy one application: its limited keys and its repository.

use std::collections::BTreeSet;
use std::time::SystemTime;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::account::Account;
use crate::check_name;
use crate::keys::{self, AuthorizedKeys, PublicKey};
use crate::repository::{Repository, Settings};

/// An account's limited keys for one application, and the settings of its repository. The
/// commits are left out, since the next push brings them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Access {
    pub(crate) keys: BTreeSet<PublicKey>,
    /// `None` if there is no repository.
    pub(crate) settings: Option<Settings>,
}

impl Access {
    /// Returns the applications for which an account may have keys or a repository.
    pub fn applications(account: &Account) -> Result<BTreeSet<String>> {
        let keys = AuthorizedKeys::read(account)?.limited();
        let mut names = BTreeSet::from_iter(keys.into_iter().flat_map(|key| key.applications));
        for entry in
            account.home.read_dir().with_context(|| format!("list {}", account.home.display()))?
        {
            let file = entry?.file_name();
            names.extend(file.to_string_lossy().strip_suffix(".git").map(str::to_owned));
        }
        names.retain(|name| check_name(name).is_ok());
        Ok(names)
    }

    /// Returns the modification times of the files that [`Self::read`] reads, where they are known.
    #[must_use]
    pub fn times(account: &Account, application: &str) -> [Option<SystemTime>; 2] {
        let files = [keys::FILE.to_owned(), format!("{application}.git/config")];
        files.map(|file| account.home.join(file).metadata().and_then(|it| it.modified()).ok())
    }

    /// Reads an account's access to an application.
    pub fn read(account: &Account, application: &str) -> Result<Self> {
        let repository = Repository::find(account, application)?;
        Ok(Self {
            keys: AuthorizedKeys::read(account)?.of(application),
            settings: repository.map(|it| it.settings()).transpose()?,
        })
    }

    /// Changes an account's files from `self` to `wanted`, and deletes no repository. Afterwards
    /// `self` describes the files, also after a failure.
    pub fn change_to(&mut self, wanted: &Self, account: &Account, application: &str) -> Result<()> {
        let mut refused = BTreeSet::new();
        AuthorizedKeys::edit(account, |file| {
            self.keys
                .difference(&wanted.keys)
                .try_for_each(|key| file.withdraw(key, application))?;
            for key in wanted.keys.difference(&self.keys) {
                file.grant(key, application)?;
                // A key that has full access to the account is not turned into a limited one.
                if !file.of(application).contains(key) {
                    refused.insert(key.clone());
                }
            }
            Ok(())
        })?;
        self.keys = &wanted.keys - &refused;

        if self.settings != wanted.settings
            && let Some(settings) = &wanted.settings
        {
            let repository = Repository::create(account, application)?;
            let present = self.settings.get_or_insert_default();
            repository.change_settings(present, settings)?;
            present.clone_from(settings);
        }
        Ok(())
    }
}
