//! The rights of a limited SSH key. sshd has checked the key itself, and its forced command states its terms.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use isopod_app_api::{AppRole, Caller, KeyTerms, Role};
use isopod_base::times::Timestamp;

use crate::accounts::Accounts;
use crate::tokens::Tokens;
use crate::{People, unauthorized};

const KEY_USES_MAX: usize = 1000;

impl People {
    /// Narrows a caller to what its key allows now, and notes the key's use.
    pub fn admit_key(&self, mut caller: Caller, now: Timestamp) -> Result<Caller> {
        let Some(terms) = caller.key.take() else { return Ok(caller) };
        let Role::Deployer(applications) = caller.role else {
            bail!(unauthorized("a limited key is a deployer"))
        };
        caller.role = Role::Deployer(self.key_applications(&terms, applications, now)?);

        self.note_use(&terms.fingerprint, now, |all| {
            all.key_uses.insert(terms.fingerprint.clone(), now.rfc3339());
            if all.key_uses.len() > KEY_USES_MAX {
                let oldest = all.key_uses.values().min().cloned();
                all.key_uses.retain(|_, time| Some(&*time) != oldest.as_ref());
            }
        });
        if let Some(person) = &terms.person {
            let key = caller.name.as_deref().unwrap_or("an SSH key");
            caller.name = Some(format!("{person} ({key})"));
        }
        Ok(Caller { person: terms.person, ..caller })
    }

    /// Returns those of a key's applications that it may deploy now.
    pub fn key_applications(
        &self,
        terms: &KeyTerms,
        mut applications: Vec<String>,
        now: Timestamp,
    ) -> Result<Vec<String>> {
        let has_expired = terms.expires_s.is_some_and(|end_s| now.seconds() >= end_s);
        ensure!(
            !has_expired,
            unauthorized("this key has expired: see `isopod deploy allow --help`")
        );
        let Some(person) = &terms.person else { return Ok(applications) };

        let accounts: Accounts = self.read()?;
        let mut owners = accounts.people.iter();
        let owner = owners.find(|it| it.name == *person && terms.issued_s >= Some(it.since_s));
        let gone = || unauthorized(format!("this key has ended with the account of {person}"));
        let role = &owner.ok_or_else(gone)?.role;

        applications.retain(|name| role.over(name) >= Some(AppRole::Deployer));
        Ok(applications)
    }

    /// Returns the time of each key's last use, by its fingerprint.
    pub fn key_uses(&self) -> Result<BTreeMap<String, String>> {
        Ok(self.read::<Tokens>()?.key_uses)
    }
}
