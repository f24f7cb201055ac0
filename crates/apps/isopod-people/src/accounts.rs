//! The people, with their roles and their ways to sign in.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use isopod_app_api::sign_in::Provider;
use isopod_app_api::{ACCOUNT_NAME_RULE, Code, Person, PersonRole, Problem, Role, is_account_name};
use isopod_base::times::Timestamp;
use serde::{Deserialize, Serialize};
use webauthn_rs::prelude::{Passkey, Uuid};

use crate::provider::Subject;
use crate::{Content, Document, People, invalid};

const PEOPLE_MAX: usize = 100;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Accounts {
    pub(crate) people: Vec<Account>,
    pub(crate) provider: Option<Provider>,
    /// The domains at which people sign in. A cluster's releases read them, and take none.
    #[serde(default)]
    domains: BTreeSet<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Account {
    /// Tokens and passkeys name their owner by it. So one write ends them all, and a later person of the
    /// same name gets none.
    pub(crate) id: Uuid,
    /// The time at which it got its ID. SSH keys name their owner by name, and must be younger than this.
    pub(crate) since_s: i64,
    pub(crate) name: String,
    pub(crate) role: Role,
    created: String,
    pub(crate) last_seen: Option<String>,
    pub(crate) passkeys: Vec<Passkey>,
    pub(crate) subject: Option<Subject>,
}

impl Content for Accounts {
    const DOCUMENT: Document = Document::Accounts;
}

impl Accounts {
    pub(crate) fn named(&mut self, name: &str) -> Result<&mut Account, Problem> {
        let missing = || Problem::new(Code::NotFound, format!("there is no person {name:?}"));
        self.people.iter_mut().find(|it| it.name == name).ok_or_else(missing)
    }

    pub(crate) fn with_id(&self, id: Uuid) -> Option<&Account> {
        self.people.iter().find(|it| it.id == id)
    }

    fn describe(&self, account: &Account) -> Person {
        let issuer = self.provider.as_ref().map(|it| &it.issuer);
        Person {
            name: account.name.clone(),
            role: account.role.clone(),
            created: account.created.clone(),
            passkeys: account.passkeys.len(),
            has_provider: account.subject.as_ref().is_some_and(|it| Some(&it.issuer) == issuer),
            last_seen: account.last_seen.clone(),
        }
    }
}

impl Account {
    fn new(name: &str, role: Role, now: Timestamp) -> Self {
        Self {
            id: Uuid::from_bytes(isopod_base::id::random_bytes()),
            since_s: now.seconds(),
            name: name.to_owned(),
            role,
            created: now.rfc3339(),
            last_seen: None,
            passkeys: Vec::new(),
            subject: None,
        }
    }
}

impl People {
    /// Lists the people, in the order of their names.
    pub fn list(&self) -> Result<Vec<Person>> {
        let accounts: Accounts = self.read()?;
        Ok(accounts.people.iter().map(|it| accounts.describe(it)).collect())
    }

    /// Adds a person, or replaces their role.
    pub fn set(&self, name: &str, terms: &PersonRole, now: Timestamp) -> Result<Person> {
        let PersonRole { role, base } = terms;
        ensure!(is_account_name(name), invalid(format!("a person's name {ACCOUNT_NAME_RULE}")));

        self.change(|accounts: &mut Accounts| {
            // The history would not tell the two apart.
            let mut names = accounts.people.iter().map(|it| &it.name);
            if let Some(twin) = names.find(|it| *it != name && it.eq_ignore_ascii_case(name)) {
                let message = format!("there is a person {twin} already");
                return Err(Problem::new(Code::Conflict, message).into());
            }

            // Otherwise one admin would give back a right that another has just taken.
            let present = accounts.people.iter().find(|it| it.name == name).map(|it| &it.role);
            if present != base.as_ref() {
                let message = match base {
                    None => format!("{name} exists already: use `site people set` or `invite`"),
                    Some(_) => format!("somebody has just changed or removed {name}: try again"),
                };
                return Err(Problem::new(Code::Conflict, message).into());
            }

            if base.is_none() {
                let message = format!("a site has at most {PEOPLE_MAX} people: remove some");
                ensure!(accounts.people.len() < PEOPLE_MAX, Problem::new(Code::TooLarge, message));
                accounts.people.push(Account::new(name, role.clone(), now));
                accounts.people.sort_by(|a, b| a.name.cmp(&b.name));
            }
            let account = accounts.named(name)?;
            account.role = role.clone();
            let account = account.clone();
            Ok(accounts.describe(&account))
        })
    }

    /// Notes that a server has left a domain, and serves another.
    pub fn replace_domain(&self, former: Option<&str>, present: Option<&str>) -> Result<()> {
        self.change(|accounts: &mut Accounts| {
            accounts.domains.retain(|it| Some(it.as_str()) != former);
            accounts.domains.extend(present.map(str::to_owned));
            Ok(())
        })
    }

    /// Ends all of a person's credentials, and keeps their role.
    pub fn reset(&self, name: &str, now: Timestamp) -> Result<()> {
        let former = self.change(|accounts: &mut Accounts| {
            let account = accounts.named(name)?;
            let fresh = Account::new(name, account.role.clone(), now);
            let fresh = Account { created: account.created.clone(), ..fresh };
            Ok(std::mem::replace(account, fresh))
        })?;
        self.forget_tokens(former.id);
        Ok(())
    }

    /// Removes a person, which ends all their credentials. Returns the role that they had.
    pub fn remove(&self, name: &str) -> Result<Role> {
        let former = self.change(|accounts: &mut Accounts| {
            let former = accounts.named(name)?.clone();
            accounts.people.retain(|it| it.name != name);
            Ok(former)
        })?;
        self.forget_tokens(former.id);
        Ok(former.role)
    }
}
