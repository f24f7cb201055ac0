//! The sender of a request, and its rights.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Code, Problem, is_account_name};

/// The header in which a relay states a [`Caller`], as JSON.
///
/// Whoever reaches the engine's socket has root's rights, and is an admin. A relay that acts for
/// somebody else, as a limited key's forced command does, narrows those. The header can grant nothing.
pub const CALLER_HEADER: &str = "isopod-caller";

/// The sender of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Caller {
    /// Its rights.
    pub role: Role,
    /// Whether the relay has checked the project in the request against a deployer's limits.
    #[serde(default)]
    pub is_confined: bool,
    /// The name that the relay knows it by, which the history shows before the one that it claims.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The person to whom its session, token or key belongs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// The name of its session or token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Its SSH key. The server checks these terms, and narrows the role to what they allow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyTerms>,
}

/// The rights of a caller. An application's name covers its previews.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Role {
    /// Is a viewer of these applications.
    Viewer(Vec<String>),
    /// Is a deployer of these applications.
    Deployer(Vec<String>),
    /// Has a role of its own for each application.
    Member(BTreeMap<String, AppRole>),
    /// Does everything, with root's rights.
    #[default]
    Admin,
}

/// The rights over one application, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AppRole {
    /// Reads it, but nothing that may hold a secret.
    Viewer,
    /// Also releases it, but cannot remove it or touch its data.
    Deployer,
    /// Also reads, returns and deletes its data, but cannot reach the machine.
    Admin,
}

/// The owner and the lifetime of a limited SSH key.
///
/// As text it is `FINGERPRINT[,person=NAME][,issued=SECONDS][,expires=SECONDS]`, which a shell reads as one
/// plain word.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyTerms {
    /// The key's fingerprint, as `ssh-keygen -l` prints it.
    pub fingerprint: String,
    /// Its owner. A key without one belongs to CI.
    pub person: Option<String>,
    /// The time at which it was given to its owner. A later person of the same name does not get it.
    pub issued_s: Option<i64>,
    /// The time from which it is refused.
    pub expires_s: Option<i64>,
}

impl Role {
    /// Returns its role for each application, or `None` for an admin of the site, who has them all.
    #[must_use]
    pub fn applications(&self) -> Option<BTreeMap<&str, AppRole>> {
        let (names, role) = match self {
            Self::Viewer(names) => (names, AppRole::Viewer),
            Self::Deployer(names) => (names, AppRole::Deployer),
            Self::Member(roles) => {
                return Some(roles.iter().map(|(name, role)| (name.as_str(), *role)).collect());
            }
            Self::Admin => return None,
        };
        Some(names.iter().map(|name| (name.as_str(), role)).collect())
    }

    /// Returns its role for the application with exactly this name.
    #[must_use]
    pub fn over(&self, application: &str) -> Option<AppRole> {
        match self.applications() {
            Some(roles) => roles.get(application).copied(),
            None => Some(AppRole::Admin),
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(roles) = self.applications() else { return f.write_str("admin") };
        let words = Vec::from_iter(roles.iter().map(|(name, role)| format!("{name}={role}")));
        f.write_str(&if words.is_empty() { "none".to_owned() } else { words.join(",") })
    }
}

impl fmt::Display for AppRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Viewer => "viewer",
            Self::Deployer => "deployer",
            Self::Admin => "admin",
        })
    }
}

impl FromStr for AppRole {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        let all = [Self::Viewer, Self::Deployer, Self::Admin];
        all.into_iter().find(|role| role.to_string() == text).ok_or_else(|| {
            let message = format!("invalid role {text:?}: expected viewer, deployer or admin");
            Problem::new(Code::Invalid, message)
        })
    }
}

impl fmt::Display for KeyTerms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fingerprint, person, issued_s, expires_s } = self;
        f.write_str(fingerprint)?;
        person.iter().try_for_each(|name| write!(f, ",person={name}"))?;
        issued_s.iter().try_for_each(|time| write!(f, ",issued={time}"))?;
        expires_s.iter().try_for_each(|time| write!(f, ",expires={time}"))
    }
}

impl FromStr for KeyTerms {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        let invalid = || Problem::new(Code::Invalid, format!("invalid terms of a key: {text:?}"));
        let mut words = text.split(',');
        let fingerprint = words.next().unwrap_or_default().to_owned();
        if !fingerprint.bytes().all(|byte| byte.is_ascii_alphanumeric() || b":+/".contains(&byte)) {
            return Err(invalid());
        }

        let mut terms = Self { fingerprint, ..Self::default() };
        for word in words {
            match word.split_once('=').ok_or_else(invalid)? {
                ("person", name) if is_account_name(name) => terms.person = Some(name.to_owned()),
                ("issued", time) => terms.issued_s = Some(time.parse().map_err(|_| invalid())?),
                ("expires", time) => terms.expires_s = Some(time.parse().map_err(|_| invalid())?),
                _ => return Err(invalid()),
            }
        }
        Ok(terms)
    }
}
