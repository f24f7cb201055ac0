//! The documents about the API's own domain, and about the tokens that it takes there.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Role;

/// The domain at which the engine's proxy serves the API over HTTPS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SiteDomain {
    /// The domain, or `null` if the API is served only on the engine's socket.
    pub domain: Option<String>,
}

/// The state of that domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Exposure {
    /// The address for clients, unless the API has no domain.
    pub url: Option<String>,
    /// The issuer of its certificate, once it has one.
    pub issuer: Option<String>,
}

/// The request for a token.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// Its name, which the history shows for its changes.
    pub name: String,
    /// Its rights, if it belongs to CI.
    pub role: Option<Role>,
    /// The person to whom it belongs, and whose present role it has.
    pub person: Option<String>,
    /// The days for which it is valid.
    pub days: u32,
}

/// A token, a session or an invitation, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Token {
    /// Its name.
    pub name: String,
    /// Its purpose.
    pub kind: TokenKind,
    /// Its owner, unless it belongs to CI.
    pub person: Option<String>,
    /// Its rights.
    pub role: Role,
    /// The time of its creation, in RFC 3339.
    pub created: String,
    /// The time from which it is refused.
    pub expires: String,
    /// The time of its last use, to within a minute.
    pub last_used: Option<String>,
}

/// The purpose of a [`Token`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TokenKind {
    /// It lets a program call the API.
    Token,
    /// It lets a browser call the API, and sign a client in.
    Session,
    /// It lets a person add a way to sign in, once.
    Invitation,
}

/// A limited SSH key in an account of the server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Key {
    /// Its fingerprint.
    pub fingerprint: String,
    /// Its comment.
    pub comment: String,
    /// The account that it logs in to.
    pub account: String,
    /// The applications that it may deploy now. An expired key has none.
    pub applications: Vec<String>,
    /// Its owner, unless it belongs to CI.
    pub person: Option<String>,
    /// The time from which it is refused, in RFC 3339.
    pub expires: Option<String>,
    /// The time of its last use, to within a minute.
    pub last_used: Option<String>,
}

/// A new token's secret. The server keeps only a hash of it.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct TokenSecret {
    /// The value for the header `Authorization: Bearer`.
    pub secret: String,
}
