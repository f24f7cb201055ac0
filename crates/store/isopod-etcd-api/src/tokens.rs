//! Tokens, which replace a user's password once it has been checked.

mod jwt;
mod simple;

use std::sync::Arc;
use std::time::Duration;

use isopod_mvcc::Auth;
use isopod_store::Store;

use crate::grpc::Status;
use isopod_jwt::Key;
use jwt::JsonWebTokens;
use simple::SimpleTokens;

/// The default lifetime of a JSON Web Token.
const JWT_LIFE: Duration = Duration::from_secs(300);

/// The scheme for issuing and verifying tokens.
pub(crate) enum Tokens {
    /// Random words that the members remember.
    Simple(Arc<SimpleTokens>),
    /// Signed statements that every member understands.
    Jwt(Box<JsonWebTokens>),
}

/// A token that is not yet handed out.
pub(crate) enum Issued {
    Simple { word: String, announcement: Vec<u8> },
    Signed(String),
}

impl Issued {
    /// Makes the token known to the other members, and returns its text.
    pub(crate) async fn publish(self, store: &Store) -> String {
        let (word, announcement) = match self {
            Self::Signed(token) => return token,
            Self::Simple { word, announcement } => (word, announcement),
        };
        if store.membership().members.len() > 1 {
            match store.announce(announcement.into()).await {
                Ok(index) => return format!("{word}.{index}"),
                // An operator must be able to log in to a member whose disk is full.
                Err(error) => tracing::warn!(%error, "a token is valid only on this member"),
            }
        }
        format!("{word}.{}", store.status().applied)
    }
}

impl Tokens {
    /// Reads `simple`, or `jwt,pub-key=FILE,priv-key=FILE,sign-method=METHOD,ttl=DURATION`.
    ///
    /// # Errors
    /// Describes the invalid option, and the expected form.
    pub(crate) fn new(options: &str, simple_life: Duration) -> Result<Self, String> {
        let (kind, options) = options.split_once(',').unwrap_or((options, ""));
        match kind {
            "" | "simple" => return Ok(Self::Simple(Arc::new(SimpleTokens::new(simple_life)))),
            "jwt" => {}
            other => return Err(format!("{other:?} is not supported: expected simple or jwt")),
        }

        let mut private = None;
        let mut public = None;
        let mut method = "";
        let mut life = JWT_LIFE;
        for option in options.split(',').filter(|option| !option.is_empty()) {
            let (name, value) =
                option.split_once('=').ok_or_else(|| format!("{option:?}: expected NAME=VALUE"))?;
            let read = || std::fs::read(value).map_err(|error| format!("{name} {value}: {error}"));
            match name {
                "priv-key" => private = Some(read()?),
                "pub-key" => public = Some(read()?),
                "sign-method" => method = value,
                "ttl" => {
                    let parsed = isopod_base::units::parse_duration(value);
                    life = parsed.map_err(|error| error.to_string())?;
                }
                _ => tracing::warn!(option = name, "ignoring an unknown option of --auth-token"),
            }
        }

        let key = Key::new(method, private.as_deref(), public.as_deref())?;
        Ok(Self::Jwt(Box::new(JsonWebTokens::new(key, life))))
    }

    /// Learns the tokens that other members issue.
    pub(crate) fn follow(&self, store: &Store) {
        if let Self::Simple(tokens) = self {
            let tokens = Arc::clone(tokens);
            store.on_announcement(move |announcement| _ = tokens.learn(announcement));
        }
    }

    /// A new token for a user whose password is known to be right.
    pub(crate) fn issue(&self, user: &str, auth: &Auth) -> Result<Issued, Status> {
        Ok(match self {
            Self::Simple(tokens) => {
                let (word, announcement) = tokens.issue(user, auth);
                Issued::Simple { word, announcement }
            }
            Self::Jwt(tokens) => Issued::Signed(tokens.issue(user, auth)?),
        })
    }

    /// Invalidates every simple token, on every member.
    pub(crate) async fn revoke_all(&self, store: &Store) {
        let Self::Simple(tokens) = self else { return };
        tokens.learn(simple::REVOKE_ALL);
        if store.membership().members.len() > 1
            && let Err(error) = store.announce(simple::REVOKE_ALL.into()).await
        {
            tracing::warn!(%error, "other members keep their tokens until those expire");
        }
    }

    /// Returns the log index that a member must have applied to know a token.
    pub(crate) fn index_of(&self, token: &str) -> Option<u64> {
        simple::split(token).filter(|_| matches!(self, Self::Simple(_))).map(|(_, index)| index)
    }

    /// Returns a valid token's user, and the auth revision that it stands for.
    pub(crate) fn user(&self, token: &str, auth: &Auth) -> Option<(String, u64)> {
        match self {
            Self::Simple(tokens) => Some((tokens.user(token, auth)?, auth.revision())),
            Self::Jwt(tokens) => tokens.user(token),
        }
    }
}
