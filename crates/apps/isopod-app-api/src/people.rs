//! The documents about the people of a site.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Role;

const NAME_BYTES_MAX: usize = 64;
/// The rule of [`is_account_name`], for a message.
pub const ACCOUNT_NAME_RULE: &str =
    "begins with a letter or a digit, and has up to 64 of those and of -_.@+";

/// A person, without their credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Person {
    /// Their name.
    pub name: String,
    /// Their rights.
    pub role: Role,
    /// The time at which they were added, in RFC 3339.
    pub created: String,
    /// The number of their passkeys.
    pub passkeys: usize,
    /// Whether they can sign in through the site's provider.
    pub has_provider: bool,
    /// The time of their last sign-in.
    pub last_seen: Option<String>,
}

/// The request that adds a person, or replaces their role.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PersonRole {
    /// Their rights from now on.
    pub role: Role,
    /// The role that this one replaces, which must still be theirs. Without it, the person must be new.
    #[serde(default)]
    pub base: Option<Role>,
}

/// The request for an invitation. It ends the person's earlier one.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Invite {
    /// Whether all their passkeys, sessions, tokens and keys end, and their link to the provider.
    pub reset: bool,
}

/// A link with which a person adds a way to sign in.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Invitation {
    /// The link, which works once.
    pub url: String,
    /// The time from which it is refused, in RFC 3339.
    pub expires: String,
}

/// The secrets that a removed person or token could read, and that should be changed.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Removal {
    /// The role that has ended. An admin of the site could also read the machine's own secrets.
    pub role: Role,
    /// The names of the stored variables, by application.
    pub secrets: BTreeMap<String, Vec<String>>,
    /// The causes for which the list may be incomplete.
    pub problems: Vec<String>,
}

/// Reports whether a text can name a person or a token.
#[must_use]
pub fn is_account_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@+".contains(&byte);
    name.starts_with(char::is_alphanumeric)
        && name.bytes().all(is_allowed)
        && name.len() <= NAME_BYTES_MAX
}
