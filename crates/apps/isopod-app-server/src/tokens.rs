//! The tokens with which callers reach the API over HTTPS.
//!
//! A secret has 256 random bits, so a plain hash protects it, and guessing needs no rate limit.

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use isopod_app_api::{Caller, Code, NewToken, Problem, Role, Token};
use isopod_base::times::Timestamp;
use isopod_base::{Digest, lock, stored};
use serde::{Deserialize, Serialize};

use crate::changes::check_name;

const VERSION: u32 = 1;
const DIRECTORY: &str = "access";
/// Scanners for leaked secrets can look for it.
const PREFIX: &str = "isopod_";
const TOKENS_MAX: usize = 1000;
const DAYS_MAX: u32 = 3660;
const NAME_BYTES_MAX: usize = 64;
const DAY_NANOS: i128 = 86_400_000_000_000;
/// A use is stored only this long after the last one that was.
const USE_PRECISION: Duration = Duration::from_secs(60);

/// Held while the file is changed. Only one server has an engine's data root.
static WRITER: Mutex<()> = Mutex::new(());

/// The tokens of an engine. Each call reads their file, so a removed one is refused at once.
pub(crate) struct Tokens {
    directory: PathBuf,
}

#[derive(Default, Serialize, Deserialize)]
struct File {
    tokens: Vec<Entry>,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    /// The digest of its secret.
    digest: String,
    #[serde(flatten)]
    token: Token,
}

impl Tokens {
    pub(crate) fn of(data_root: &Path) -> Self {
        Self { directory: data_root.join(DIRECTORY) }
    }

    pub(crate) fn list(&self) -> Result<Vec<Token>> {
        Ok(self.read()?.tokens.into_iter().map(|entry| entry.token).collect())
    }

    /// Stores a token, and returns its secret.
    pub(crate) fn add(&self, request: NewToken, now: Timestamp) -> Result<String> {
        check(&request)?;
        let NewToken { name, role, days } = request;
        let secret = format!("{PREFIX}{}", isopod_base::id::full());
        let expires = Timestamp::from_nanos(now.nanos() + i128::from(days) * DAY_NANOS).rfc3339();
        let token = Token { name, role, created: now.rfc3339(), expires, last_used: None };

        self.change(|all| {
            if all.iter().any(|it| it.token.name == token.name) {
                let message = format!("there is a token {} already: remove it first", token.name);
                bail!(Problem::new(Code::Conflict, message));
            }
            let message = format!("a server has at most {TOKENS_MAX} tokens: remove some");
            ensure!(all.len() < TOKENS_MAX, Problem::new(Code::TooLarge, message));
            all.push(Entry { digest: digest_of(&secret), token });
            Ok(())
        })?;
        Ok(secret)
    }

    pub(crate) fn remove(&self, name: &str) -> Result<()> {
        self.change(|all| {
            let index = all.iter().position(|it| it.token.name == name);
            let missing = || Problem::new(Code::NotFound, format!("there is no token {name:?}"));
            all.remove(index.ok_or_else(missing)?);
            Ok(())
        })
    }

    /// Returns the caller that a secret stands for.
    pub(crate) fn identify(&self, secret: &str, now: Timestamp) -> Result<Caller> {
        let refused = |cause: &str| {
            Problem::new(Code::Unauthorized, format!("{cause}: see `isopod site tokens --help`"))
        };
        let digest = digest_of(secret);
        let found = self.read()?.tokens.into_iter().find(|it| it.digest == digest);
        let token = found.ok_or_else(|| refused("the server does not know this token"))?.token;
        ensure!(now < Timestamp::parse(&token.expires)?, refused("this token has expired"));

        let last_used = token.last_used.and_then(|time| Timestamp::parse(&time).ok());
        if last_used.is_none_or(|time| time > now || time.elapsed_at(now) >= USE_PRECISION) {
            let noted = self.change(|all| {
                let own = all.iter_mut().filter(|it| it.digest == digest);
                own.for_each(|it| it.token.last_used = Some(now.rfc3339()));
                Ok(())
            });
            // A full disk must not lock out the caller who comes to free it.
            if let Err(error) = noted {
                tracing::warn!("cannot note the use of a token: {error:#}");
            }
        }
        Ok(Caller {
            role: token.role,
            is_confined: false,
            name: Some(format!("token {}", token.name)),
        })
    }

    fn path(&self) -> PathBuf {
        self.directory.join("tokens.json")
    }

    fn read(&self) -> Result<File> {
        Ok(stored::read(&self.path(), VERSION)?.unwrap_or_default())
    }

    fn change(&self, edit: impl FnOnce(&mut Vec<Entry>) -> Result<()>) -> Result<()> {
        let _turn = lock(&WRITER);
        let mut tokens = self.read()?.tokens;
        edit(&mut tokens)?;

        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        Ok(stored::write(&self.path(), &File { tokens }, VERSION)?)
    }
}

fn digest_of(secret: &str) -> String {
    Digest::sha256(secret.as_bytes()).to_string()
}

fn check(NewToken { name, role, days }: &NewToken) -> Result<(), Problem> {
    let invalid = |message: String| Err(Problem::new(Code::Invalid, message));
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte);
    let is_word = name.starts_with(char::is_alphanumeric) && name.bytes().all(is_allowed);
    if !is_word || name.len() > NAME_BYTES_MAX {
        return invalid(format!(
            "a token's name has up to {NAME_BYTES_MAX} letters, digits and -_.@"
        ));
    }
    if !(1..=DAYS_MAX).contains(days) {
        return invalid(format!("a token is valid for 1 to {DAYS_MAX} days"));
    }
    match role {
        Role::Admin => Ok(()),
        Role::Viewer(names) | Role::Deployer(names) if names.is_empty() => {
            invalid("this role needs the name of an application".to_owned())
        }
        Role::Viewer(names) | Role::Deployer(names) => {
            names.iter().try_for_each(|it| check_name(it))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_works_from_its_creation_to_its_expiry_or_removal() {
        let root = tempfile::tempdir().unwrap();
        let tokens = Tokens::of(root.path());
        let day = |number: i128| Timestamp::from_nanos(number * DAY_NANOS);
        let role = Role::Deployer(vec!["shop".to_owned()]);
        let new = |name: &str| NewToken { name: name.to_owned(), role: role.clone(), days: 2 };
        let code = |secret: &str, now| {
            tokens.identify(secret, now).err().map(|it| crate::problem_of(&it).code)
        };

        let [first, second] = ["ci", "other"].map(|name| tokens.add(new(name), day(10)).unwrap());
        assert!(tokens.add(new("ci"), day(10)).is_err());
        assert!(!std::fs::read_to_string(tokens.path()).unwrap().contains(&first[PREFIX.len()..]));

        assert_eq!(tokens.identify(&first, day(11)).unwrap().role, role);
        let uses = Vec::from_iter(tokens.list().unwrap().into_iter().map(|it| it.last_used));
        assert_eq!(uses, [Some(day(11).rfc3339()), None]);
        for wrong in ["", PREFIX, &digest_of(&first), &first[1..]] {
            assert_eq!(code(wrong, day(11)), Some(Code::Unauthorized), "{wrong}");
        }
        assert_eq!(code(&first, day(12)), Some(Code::Unauthorized));

        tokens.remove("ci").unwrap();
        assert_eq!(
            (code(&first, day(11)), code(&second, day(11))),
            (Some(Code::Unauthorized), None)
        );
        std::fs::write(tokens.path(), "{").unwrap();
        assert!(code(&second, day(11)).is_some());
    }
}
