//! The limited keys in an account's `authorized_keys`. Its other lines are never changed.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fs::File;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use isopod_app_api::KeyTerms;
use isopod_base::Digest;
use serde::{Deserialize, Serialize};

use crate::account::{Account, read_text};
use crate::check_name;

pub(crate) const FILE: &str = ".ssh/authorized_keys";
const OPTIONS_START: &str = "restrict,command=\"isopod deploy shell ";
const TERMS_FLAG: &str = "--terms=";
/// The last word of a comment may be this, followed by a key's terms without its fingerprint. They then go
/// wherever the key goes: to other servers, through a move, and into backups.
const TERMS_MARK: &str = "isopod";

/// One line of the form `TYPE KEY [COMMENT]`. Two with different comments are the same key.
#[derive(Clone, Debug, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct PublicKey(String);

/// A key whose forced command is `deploy shell`.
#[derive(Clone, Debug)]
pub struct LimitedKey {
    /// The key.
    pub key: PublicKey,
    /// The applications that it may deploy.
    pub applications: Vec<String>,
}

/// The lines of an account's file.
pub struct AuthorizedKeys(Vec<String>);

impl TryFrom<String> for PublicKey {
    type Error = anyhow::Error;

    fn try_from(text: String) -> Result<Self> {
        let key = Self(text.trim().to_owned());
        let kind = key.0.split_whitespace().next().unwrap_or_default();
        ensure!(
            !key.0.contains(['\n', '\r']) && has_type(key.blob(), kind),
            "it is not one public key"
        );
        Ok(key)
    }
}

impl Ord for PublicKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.blob().cmp(other.blob())
    }
}

impl PartialOrd for PublicKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for PublicKey {
    fn eq(&self, other: &Self) -> bool {
        self.blob() == other.blob()
    }
}

impl PublicKey {
    fn blob(&self) -> &str {
        self.0.split_whitespace().nth(1).unwrap_or_default()
    }

    /// Returns whether a line of `authorized_keys` has this key, with any options.
    #[must_use]
    pub fn is_in(&self, line: &str) -> bool {
        !line.starts_with('#') && line.split_whitespace().any(|word| word == self.blob())
    }

    /// Returns the text after the key, without its terms.
    #[must_use]
    pub fn comment(&self) -> &str {
        self.split_terms().0.split_once(self.blob()).map_or("", |(_, rest)| rest.trim())
    }

    /// Returns its fingerprint, its owner and its lifetime.
    #[must_use]
    pub fn terms(&self) -> KeyTerms {
        KeyTerms { fingerprint: self.fingerprint(), ..self.split_terms().1 }
    }

    /// Returns the same key with another owner and lifetime.
    #[must_use]
    pub fn with_terms(&self, terms: KeyTerms) -> Self {
        let mut key = self.clone();
        while key.split_terms().0 != key.0 {
            key = Self(key.split_terms().0.to_owned());
        }
        if terms == KeyTerms::default() {
            return key;
        }
        Self(format!("{} {}", key.0, KeyTerms { fingerprint: TERMS_MARK.to_owned(), ..terms }))
    }

    fn split_terms(&self) -> (&str, KeyTerms) {
        let (start, last) = self.0.rsplit_once(' ').unwrap_or_default();
        match last.parse::<KeyTerms>() {
            Ok(terms) if terms.fingerprint == TERMS_MARK && last != TERMS_MARK => (start, terms),
            _ => (&self.0, KeyTerms::default()),
        }
    }

    /// Returns its fingerprint as `ssh-keygen -l` prints it.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        let digest = Digest::sha256(&STANDARD.decode(self.blob()).expect("it was checked"));
        let bytes =
            isopod_base::hex::decode(digest.hex()).expect("a digest has hexadecimal digits");
        format!("SHA256:{}", STANDARD_NO_PAD.encode(bytes))
    }
}

impl LimitedKey {
    /// Reads a line of `authorized_keys`, if it is a limited key's.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        let (names, key) = line.strip_prefix(OPTIONS_START)?.split_once("\" ")?;
        let applications = names.split(' ').filter(|word| !word.starts_with(TERMS_FLAG));
        let applications = applications.map(str::to_owned).collect();
        Some(Self { key: key.to_owned().try_into().ok()?, applications })
    }
}

impl AuthorizedKeys {
    /// Reads an account's `authorized_keys`. A missing file counts as empty.
    pub fn read(account: &Account) -> Result<Self> {
        let text = read_text(&path(account))?.unwrap_or_default();
        Ok(Self(text.lines().map(String::from).collect()))
    }

    /// Reads the file, calls `change`, and writes the file if it differs. A lock keeps concurrent
    /// commands from overwriting each other's changes.
    pub fn edit<T>(account: &Account, change: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        // The file is replaced, so the lock is on the home directory. NFS cannot lock a directory,
        // and there the edit goes on without a lock.
        let home = File::open(&account.home).context("open the account's home directory")?;
        home.lock().ok();

        let mut keys = Self::read(account)?;
        let before = keys.0.clone();
        let result = change(&mut keys)?;
        if keys.0 != before {
            account.write(
                &path(account),
                &String::from_iter(keys.0.iter().map(|line| format!("{line}\n"))),
                0o600,
            )?;
        }
        Ok(result)
    }

    /// Returns the limited keys.
    #[must_use]
    pub fn limited(&self) -> Vec<LimitedKey> {
        self.0.iter().filter_map(|line| LimitedKey::parse(line)).collect()
    }

    /// Limits a key to these applications. With none, it is removed.
    pub fn set(&mut self, key: &PublicKey, applications: &[String]) -> Result<()> {
        applications.iter().try_for_each(|name| check_name(name))?;
        // sshd uses the first line that has a key, and changing that one could lock the owner out.
        ensure!(
            applications.is_empty() || !self.has_full_access(key),
            "that key has full access to this account already: make another for deployments"
        );

        self.0.retain(|line| LimitedKey::parse(line).is_none_or(|it| it.key != *key));
        if !applications.is_empty() {
            let (terms, names) = (key.terms(), applications.join(" "));
            self.0.push(format!("{OPTIONS_START}{TERMS_FLAG}{terms} {names}\" {}", key.0));
        }
        Ok(())
    }

    fn has_full_access(&self, key: &PublicKey) -> bool {
        self.0.iter().any(|line| key.is_in(line) && LimitedKey::parse(line).is_none())
    }

    /// Returns the keys that may deploy an application.
    pub(crate) fn of(&self, application: &str) -> BTreeSet<PublicKey> {
        let own = self
            .limited()
            .into_iter()
            .filter(|it| it.applications.iter().any(|name| name == application));
        own.map(|it| it.key).collect()
    }

    /// Takes one application from a key, which keeps its others.
    pub(crate) fn withdraw(&mut self, key: &PublicKey, application: &str) -> Result<()> {
        self.set(key, &self.other_applications(key, application))
    }

    /// Adds one application to those of a key, unless the key has full access to the account.
    pub(crate) fn grant(&mut self, key: &PublicKey, application: &str) -> Result<()> {
        if self.has_full_access(key) {
            return Ok(());
        }
        let mut applications = self.other_applications(key, application);
        applications.push(application.to_owned());
        self.set(key, &applications)
    }

    fn other_applications(&self, key: &PublicKey, application: &str) -> Vec<String> {
        let own = self.limited().into_iter().filter(|it| it.key == *key);
        own.flat_map(|it| it.applications).filter(|name| name != application).collect()
    }
}

fn path(account: &Account) -> PathBuf {
    let path = account.home.join(FILE);
    // The file may be a symbolic link to a shared file, and a write must not replace the link.
    // If the path cannot be resolved, the file is missing, or reading it reports the same error.
    path.canonicalize().unwrap_or(path)
}

/// Returns whether a key in base64 starts with the name of its type (RFC 4253, section 6.6).
fn has_type(blob: &str, kind: &str) -> bool {
    let bytes = STANDARD.decode(blob).unwrap_or_default();
    let length = u32::try_from(kind.len()).unwrap_or(0).to_be_bytes();
    bytes.strip_prefix(&length).is_some_and(|rest| rest.starts_with(kind.as_bytes()))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn key(last: char) -> PublicKey {
        format!("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIFy1iNFNEMFHvi0TcjR04HW4IX7SM6D66LtuU+cJEdl{last} ci@example.com").try_into().unwrap()
    }

    #[test]
    fn a_key_has_the_fingerprint_of_ssh_keygen() {
        assert_eq!(key('z').fingerprint(), "SHA256:J/wXSU6cpmhxo3LDmFRi2VX/R+heCBdNivqBWaYbQ4g");
        assert_eq!(key('z').comment(), "ci@example.com");
        assert_eq!(key('z'), PublicKey(key('z').0 + " again"));
        for text in [String::new(), "ssh-rsa AAAA".to_owned(), format!("{0}\n{0}", key('z').0)] {
            assert!(serde_json::from_value::<PublicKey>(text.into()).is_err());
        }
    }

    #[test]
    fn terms_travel_in_the_comment_and_no_comment_reaches_the_shell() {
        let terms = ",person=anna,issued=1,expires=2".parse().unwrap();
        let owned = key('a').with_terms(terms);
        let mut keys = AuthorizedKeys(Vec::new());
        keys.grant(&owned, "shop").unwrap();
        let LimitedKey { key: read, applications } = keys.limited().remove(0);
        assert_eq!(
            read.terms().to_string(),
            owned.fingerprint() + ",person=anna,issued=1,expires=2"
        );
        assert_eq!(
            (read.comment(), &applications[..]),
            ("ci@example.com", &["shop".to_owned()][..])
        );

        for comment in ["isopod", "isopod,person=$(id)", "isopod,person=a\"b", "isopod,x=1"] {
            let odd = PublicKey(format!("{} {comment}", key('b').0));
            assert_eq!(odd.terms().to_string(), odd.fingerprint(), "{comment}");
        }
        let forged = PublicKey(format!("{} isopod,person=a isopod,person=b", key('b').0));
        assert_eq!(forged.with_terms(KeyTerms::default()).0, key('b').0);
    }

    #[test]
    fn a_change_leaves_other_applications_and_people_alone() {
        let (person, ci) = (key('a'), key('b'));
        let mut keys = AuthorizedKeys(vec![person.0.clone()]);
        for (key, application) in [(&ci, "shop"), (&ci, "blog"), (&person, "shop")] {
            keys.grant(key, application).unwrap();
        }
        keys.withdraw(&ci, "shop").unwrap();
        keys.withdraw(&person, "shop").unwrap();

        let line = format!("{OPTIONS_START}--terms={} blog\" {}", ci.fingerprint(), ci.0);
        assert_eq!(keys.0, [person.0.clone(), line]);
        assert!(keys.set(&person, &["shop".to_owned()]).is_err());
        assert!(keys.grant(&ci, "a;b").is_err());
    }
}
