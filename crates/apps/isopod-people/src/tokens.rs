//! Tokens, sessions and invitations.
//!
//! A secret has 256 random bits, so a plain hash protects it, and guessing one needs no rate limit.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use isopod_app_api::{
    ACCOUNT_NAME_RULE, Caller, Code, NewToken, Problem, Role, Token, TokenKind, is_account_name,
};
use isopod_base::times::Timestamp;
use isopod_base::{Digest, lock};
use serde::{Deserialize, Serialize};
use webauthn_rs::prelude::Uuid;

use crate::accounts::{Account, Accounts};
use crate::{Content, Document, People, after, invalid, unauthorized};

/// Scanners for leaked secrets can look for it.
const PREFIX: &str = "isopod_";
const CI_TOKENS_MAX: usize = 1000;
const PERSONAL_TOKENS_MAX: usize = 10;
const SESSIONS_MAX: usize = 10;
const DAYS_MAX: u32 = 3660;
pub(crate) const DAY: Duration = Duration::from_secs(86_400);
const INVITATION_LIFETIME: Duration = DAY.saturating_mul(3);
/// A session that was not used for this long has ended. A page that is shown uses it all the time.
const SESSION_IDLE_MAX: Duration = Duration::from_secs(2 * 3600);
/// A use is stored only this long after the last one that was.
const USE_PRECISION: Duration = Duration::from_secs(60);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Tokens {
    tokens: Vec<Entry>,
    /// The last use of each SSH key, by its fingerprint.
    pub(crate) key_uses: BTreeMap<String, String>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Entry {
    /// The digest of its secret.
    digest: String,
    name: String,
    kind: TokenKind,
    owner: Owner,
    created: String,
    expires: String,
    last_used: Option<String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Owner {
    Person(Uuid),
    Ci(Role),
}

/// The terms of a new secret.
pub(crate) struct Grant {
    pub(crate) name: String,
    pub(crate) kind: TokenKind,
    pub(crate) owner: Owner,
    pub(crate) lifetime: Duration,
}

impl Content for Tokens {
    const DOCUMENT: Document = Document::Tokens;
}

impl Entry {
    /// A time that cannot be read has passed.
    fn has_expired(&self, now: Timestamp) -> bool {
        let last_use = Timestamp::parse(self.last_used.as_ref().unwrap_or(&self.created));
        let is_in_use = last_use.is_ok_and(|time| now < after(time, SESSION_IDLE_MAX));
        let is_abandoned = self.kind == TokenKind::Session && !is_in_use;
        is_abandoned || !Timestamp::parse(&self.expires).is_ok_and(|end| now < end)
    }

    /// CI's stays after its expiry, so that an admin sees why a pipeline fails.
    fn is_listed(&self, now: Timestamp) -> bool {
        matches!(self.owner, Owner::Ci(_)) || !self.has_expired(now)
    }

    /// Describes it, unless its owner is gone.
    fn describe(&self, accounts: &Accounts) -> Option<Token> {
        let (person, role) = match &self.owner {
            Owner::Ci(role) => (None, role.clone()),
            Owner::Person(id) => {
                let account = accounts.with_id(*id)?;
                (Some(account.name.clone()), account.role.clone())
            }
        };
        let Self { name, kind, created, expires, last_used, digest: _, owner: _ } = self.clone();
        Some(Token { name, kind, person, role, created, expires, last_used })
    }
}

impl Tokens {
    /// Keeps the entries like `new` within their limit. A session or an invitation replaces the oldest.
    fn make_room(&mut self, new: &Entry) -> Result<(), Problem> {
        let is_ci = |entry: &Entry| matches!(entry.owner, Owner::Ci(_));
        let is_alike =
            |it: &Entry| it.kind == new.kind && (it.owner == new.owner || is_ci(it) && is_ci(new));
        let limit = match new.kind {
            TokenKind::Token if is_ci(new) => CI_TOKENS_MAX,
            TokenKind::Token => PERSONAL_TOKENS_MAX,
            TokenKind::Session => SESSIONS_MAX,
            TokenKind::Invitation => 1,
        };
        if self.tokens.iter().filter(|it| is_alike(it)).count() < limit {
            return Ok(());
        }

        if new.kind == TokenKind::Token {
            let whose = if is_ci(new) { "CI" } else { "a person" };
            let message = format!("{whose} has at most {limit} tokens: remove some");
            return Err(Problem::new(Code::TooLarge, message));
        }
        if let Some(oldest) = self.tokens.iter().position(is_alike) {
            self.tokens.remove(oldest);
        }
        Ok(())
    }
}

impl People {
    /// Lists the tokens, sessions and invitations.
    pub fn tokens(&self, now: Timestamp) -> Result<Vec<Token>> {
        let accounts: Accounts = self.read()?;
        let all = self.read::<Tokens>()?.tokens;
        let shown = all.iter().filter(|it| it.is_listed(now));
        Ok(shown.filter_map(|it| it.describe(&accounts)).collect())
    }

    /// Stores a token, and returns its secret.
    pub fn add_token(&self, request: NewToken, now: Timestamp) -> Result<String> {
        let NewToken { name, role, person, days } = request;
        ensure!(is_account_name(&name), invalid(format!("a token's name {ACCOUNT_NAME_RULE}")));
        let span = format!("a token is valid for 1 to {DAYS_MAX} days");
        ensure!((1..=DAYS_MAX).contains(&days), invalid(span));

        let owner = match (role, person) {
            (Some(role), None) if role.applications().is_some_and(|it| it.is_empty()) => {
                bail!(invalid("this role needs the name of an application"))
            }
            (Some(role), None) => Owner::Ci(role),
            (None, Some(person)) => Owner::Person(self.read::<Accounts>()?.named(&person)?.id),
            _ => bail!(invalid("a token has either a role or a person")),
        };
        self.grant(Grant { name, kind: TokenKind::Token, owner, lifetime: DAY * days }, now)
    }

    /// Returns the secret and the expiry of a new invitation, which ends the person's earlier one.
    pub fn invite(&self, person: &str, now: Timestamp) -> Result<(String, Timestamp)> {
        let grant = Grant {
            name: unique_name("invitation"),
            kind: TokenKind::Invitation,
            owner: Owner::Person(self.read::<Accounts>()?.named(person)?.id),
            lifetime: INVITATION_LIFETIME,
        };
        Ok((self.grant(grant, now)?, after(now, INVITATION_LIFETIME)))
    }

    /// Removes a token, a session or an invitation. With `person`, it must be theirs.
    pub fn remove_token(&self, name: &str, person: Option<&str>) -> Result<Token> {
        let accounts: Accounts = self.read()?;
        self.change(|all: &mut Tokens| {
            let named = all.tokens.iter().find(|it| it.name == name);
            let token = named.and_then(|it| it.describe(&accounts));
            let token = token.filter(|it| person.is_none() || person == it.person.as_deref());
            let missing = || Problem::new(Code::NotFound, format!("there is no token {name:?}"));
            let token = token.ok_or_else(missing)?;

            all.tokens.retain(|it| it.name != name);
            Ok(token)
        })
    }

    /// Ends all people's sessions, tokens and invitations.
    pub fn sign_out_all(&self) -> Result<()> {
        self.change(|all: &mut Tokens| {
            all.tokens.retain(|it| matches!(it.owner, Owner::Ci(_)));
            Ok(())
        })
    }

    /// Returns the caller that the secret of a token or a session stands for.
    pub fn identify(&self, secret: &str, now: Timestamp) -> Result<Caller> {
        let refused = |cause: &str| {
            unauthorized(format!("{cause}: sign in again, or see `isopod site tokens --help`"))
        };
        let unknown = || refused("the server does not know this token");
        let digest = digest_of(secret);
        let all = self.read::<Tokens>()?.tokens;
        let entry = all.iter().find(|it| it.digest == digest && it.kind != TokenKind::Invitation);
        let entry = entry.ok_or_else(unknown)?;
        let Token { name, kind, person, role, .. } =
            entry.describe(&self.read()?).ok_or_else(unknown)?;
        ensure!(!entry.has_expired(now), refused("this token has expired"));

        self.note_use(&digest, now, |all| {
            let own = all.tokens.iter_mut().filter(|it| it.digest == digest);
            own.for_each(|it| it.last_used = Some(now.rfc3339()));
        });
        let shown = match &person {
            Some(person) if kind == TokenKind::Session => person.clone(),
            Some(person) => format!("{person} (token {name})"),
            None => format!("token {name}"),
        };
        Ok(Caller { role, name: Some(shown), person, token: Some(name), ..Caller::default() })
    }

    /// Returns the owner of the session with this name, if that is younger than `age_max`.
    pub(crate) fn owner_of_session(
        &self,
        name: &str,
        age_max: Duration,
        now: Timestamp,
    ) -> Result<Option<Account>> {
        let is_young = |it: &Entry| {
            Timestamp::parse(&it.created).is_ok_and(|created| now < after(created, age_max))
        };
        self.owner_of(now, |it| it.name == name && it.kind == TokenKind::Session && is_young(it))
    }

    /// Returns the person whom an invitation is for.
    pub(crate) fn invited(&self, secret: &str, now: Timestamp) -> Result<Account> {
        let digest = digest_of(secret);
        let owner =
            self.owner_of(now, |it| it.digest == digest && it.kind == TokenKind::Invitation);
        Ok(owner?.ok_or_else(no_invitation)?)
    }

    /// Uses an invitation up. Of two callers only one succeeds, also through different servers.
    pub(crate) fn redeem(&self, secret: &str, now: Timestamp) -> Result<Account> {
        let account = self.invited(secret, now)?;
        let digest = digest_of(secret);
        self.change(|all: &mut Tokens| {
            let index = all.tokens.iter().position(|it| it.digest == digest);
            all.tokens.remove(index.ok_or_else(no_invitation)?);
            Ok(())
        })?;
        Ok(account)
    }

    /// Stores a new secret's digest, and returns the secret.
    pub(crate) fn grant(&self, grant: Grant, now: Timestamp) -> Result<String> {
        let Grant { name, kind, owner, lifetime } = grant;
        let secret = format!("{PREFIX}{}", isopod_base::id::full());
        let entry = Entry {
            digest: digest_of(&secret),
            name,
            kind,
            owner,
            created: now.rfc3339(),
            expires: after(now, lifetime).rfc3339(),
            last_used: None,
        };

        self.change(|all: &mut Tokens| {
            all.tokens.retain(|it| it.is_listed(now));
            if all.tokens.iter().any(|it| it.name == entry.name) {
                let message = format!("there is a token {} already: remove it first", entry.name);
                bail!(Problem::new(Code::Conflict, message));
            }
            all.make_room(&entry)?;
            all.tokens.push(entry.clone());
            Ok(())
        })?;
        Ok(secret)
    }

    /// Deletes the entries of an ID that no person has any more. They are refused even if this fails.
    pub(crate) fn forget_tokens(&self, id: Uuid) {
        let deleted = self.change(|all: &mut Tokens| {
            all.tokens.retain(|it| it.owner != Owner::Person(id));
            Ok(())
        });
        if let Err(error) = deleted {
            tracing::warn!("cannot delete a former person's tokens: {error:#}");
        }
    }

    /// Stores the use of the token or key with this ID, at most once in [`USE_PRECISION`].
    pub(crate) fn note_use(&self, id: &str, now: Timestamp, note: impl Fn(&mut Tokens)) {
        {
            let mut noted = lock(&self.noted_uses);
            noted.retain(|_, time| *time <= now && time.elapsed_at(now) < USE_PRECISION);
            if noted.contains_key(id) {
                return;
            }
            noted.insert(id.to_owned(), now);
        }

        let stored = self.change(|all: &mut Tokens| {
            note(all);
            Ok(())
        });
        // A full disk must not lock out the caller who comes to free it.
        if let Err(error) = stored {
            tracing::warn!("cannot note the use of a token or key: {error:#}");
        }
    }

    fn owner_of(&self, now: Timestamp, is_it: impl Fn(&Entry) -> bool) -> Result<Option<Account>> {
        let all = self.read::<Tokens>()?.tokens;
        match all.iter().find(|it| is_it(it) && !it.has_expired(now)).map(|it| &it.owner) {
            Some(Owner::Person(id)) => Ok(self.read::<Accounts>()?.with_id(*id).cloned()),
            Some(Owner::Ci(_)) | None => Ok(None),
        }
    }
}

/// Returns a name for a secret that nobody has named.
pub(crate) fn unique_name(start: &str) -> String {
    format!("{start:.48}-{:.12}", isopod_base::id::full())
}

fn no_invitation() -> Problem {
    unauthorized("this invitation was used, has expired or was replaced: ask for a new one")
}

fn digest_of(secret: &str) -> String {
    Digest::sha256(secret.as_bytes()).to_string()
}
