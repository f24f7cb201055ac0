//! An application's keys, settings and pushed files, on their way to another machine.

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use crate::{Access, Account, Snapshot, Sources};

/// An application's keys, settings and pushed files, as a move sends them.
#[derive(Default, Serialize, Deserialize)]
pub struct Bundle {
    snapshot: Snapshot,
    /// The files of the last deployment, in base64, unless they are too large.
    archive: Option<String>,
    /// Notes for the user about the things that stay behind.
    notes: Vec<String>,
}

impl Bundle {
    /// Collects an application's bundle from all accounts. The caller is root.
    pub fn export(application: &str) -> Result<Self> {
        let mut bundle = Self::default();
        let accounts = Account::all()?;
        for account in &accounts {
            let name = &account.name;
            match Access::applications(account).map(|all| all.contains(application)) {
                Ok(false) => {}
                Ok(true) if account.is_administrator() => {
                    bundle
                        .snapshot
                        .accounts
                        .insert(name.clone(), Access::read(account, application)?);
                }
                Ok(true) => bundle.notes.push(format!(
                    "the keys and the repository of {name} stay, since it may not use sudo"
                )),
                Err(error) => bundle.notes.push(format!("the keys of {name} stay: {error:#}")),
            }
        }

        let sources = Sources::of_root(&accounts)?;
        bundle.snapshot.pushes = sources.pushes(application)?;
        if let Some(last) = &bundle.snapshot.pushes.last {
            bundle.archive =
                sources.pack(application, &last.version)?.map(|it| STANDARD.encode(it));
            if bundle.archive.is_none() {
                bundle
                    .notes
                    .push("the pushed files stay, and the next push brings them".to_owned());
            }
        }
        Ok(bundle)
    }

    /// Installs the bundle, and returns notes for the user. `user` stands in for an account that
    /// this machine lacks. The caller is root.
    pub fn import(self, application: &str, user: &str) -> Result<Vec<String>> {
        let Self { snapshot, archive, mut notes } = self;
        let accounts = Account::all()?;
        let find = |name: &str| accounts.iter().find(|it| it.name == name && it.is_administrator());

        let mut wanted = Snapshot::default();
        for (name, access) in snapshot.accounts {
            let account = find(&name).or_else(|| find(user));
            let account =
                account.with_context(|| format!("no account here can take the keys of {name}"))?;
            if account.name != name {
                notes.push(format!("the keys and the repository of {name} now belong to {user}"));
            }
            // Several accounts may fall to `user`, so their access is merged and not overwritten.
            let accounts = [(account.name.clone(), access)].into();
            wanted.merge(&Snapshot::default(), &Snapshot { accounts, ..Snapshot::default() });
        }

        for account in &accounts {
            let access = wanted.accounts.remove(&account.name);
            notes.extend(install_access(account, application, access)?);
        }

        if snapshot.pushes.last.is_some() {
            let archive = archive.map(|text| STANDARD.decode(text)).transpose()?;
            Sources::of_root(&accounts)?
                .open(application)?
                .adopt(snapshot.pushes, archive.as_deref())?;
        }
        Ok(notes)
    }
}

/// Gives an account the `wanted` access to an application, and returns a note if that has failed.
///
/// If `wanted` is `None`, any keys from the application's last time on this machine are removed,
/// since they may have been revoked meanwhile.
fn install_access(
    account: &Account,
    application: &str,
    wanted: Option<Access>,
) -> Result<Option<String>> {
    let name = &account.name;
    if wanted.is_none() {
        match has_earlier_access(account, application) {
            Ok(true) => {}
            Ok(false) => return Ok(None),
            Err(error) => return Ok(Some(format!("{name} may still have old keys: {error:#}"))),
        }
    }

    let mut present = Access::read(account, application)?;
    let changed = present.change_to(&wanted.unwrap_or_default(), account, application);
    Ok(changed.err().map(|error| format!("{name} is not ready for pushes: {error:#}")))
}

/// Reports whether an administrator has keys or a repository for the application.
fn has_earlier_access(account: &Account, application: &str) -> Result<bool> {
    // `is_administrator` runs sudo, so it comes last.
    match Access::applications(account) {
        Ok(all) => Ok(all.contains(application) && account.is_administrator()),
        Err(error) if account.home.is_dir() && account.is_administrator() => Err(error),
        // A home that has gone holds no keys, and root never changes the files of an account that
        // is no administrator, so there is nothing to report.
        Err(_) => Ok(false),
    }
}
