//! Join tokens, in k3s's format: `K10<SHA-256 of the CA>::[USER:]SECRET`, or the secret alone.
//!
//! The secret never leaves the machine. Each side sends an HMAC of the CA that it sees, so even a
//! token without the hash authenticates the cluster, and an impostor gets nothing it could replay.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::hmac;

use crate::{JoinError, sha256_hex};

const PREFIX: &str = "K10";
const HASH_LENGTH: usize = 64;
const LENGTH_MAX: usize = 1024;
pub(crate) const ID_LENGTH: usize = 6;

/// The sender of a proof.
#[derive(Clone, Copy)]
pub(crate) enum Side {
    Joiner,
    Cluster,
}

/// A token. It has no `Debug`, so that it stays out of logs.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    ca_hash: Option<String>,
    user: String,
    secret: String,
}

impl Token {
    /// Returns a token of 128 random bits after an ID.
    pub fn generate() -> Self {
        let random = isopod_base::id::full();
        let secret = format!("{}.{}", &random[..ID_LENGTH], &random[32..]);
        Self { ca_hash: None, user: String::new(), secret }
    }

    /// Returns the same secret with the hash of a CA in PEM. `user` is only a hint for people.
    #[must_use]
    pub fn pinned_to(&self, ca: &str, user: &str) -> Self {
        Self { ca_hash: Some(sha256_hex(ca)), user: user.into(), secret: self.secret.clone() }
    }

    /// Returns whether the token pins this CA, or none.
    pub fn accepts(&self, ca: &str) -> bool {
        self.ca_hash.as_ref().is_none_or(|hash| *hash == sha256_hex(ca))
    }

    /// Returns whether the token pins a CA with one of these hashes, or none.
    pub fn accepts_any(&self, hashes: &[String]) -> bool {
        self.ca_hash.as_ref().is_none_or(|hash| hashes.contains(hash))
    }

    /// Returns the public part of a secret of the form `ID.REST`, as generated ones have it.
    pub fn id(&self) -> Option<&str> {
        let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let (id, rest) = self.secret.split_once('.')?;
        (id.len() == ID_LENGTH && is_plain(id) && rest.len() >= 16).then_some(id)
    }

    pub(crate) fn proof(&self, side: Side, ca: &str) -> String {
        proof(self.secret.as_bytes(), side, ca)
    }
}

/// Returns the proof that one side holds a secret and sees a CA.
pub(crate) fn proof(secret: &[u8], side: Side, ca: &str) -> String {
    let side = match side {
        Side::Joiner => "joiner",
        Side::Cluster => "cluster",
    };
    let message = format!("isopod join 1 {side} {}", sha256_hex(ca));
    BASE64_STANDARD
        .encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), message.as_bytes()))
}

impl FromStr for Token {
    type Err = JoinError;

    fn from_str(text: &str) -> Result<Self, JoinError> {
        let text = text.trim();
        if text.len() > LENGTH_MAX || text.chars().any(char::is_control) {
            return Err(JoinError::Token("expected one line of at most 1024 bytes"));
        }
        let is_hash = |hash: &str| {
            hash.len() == HASH_LENGTH && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
        };
        let (ca_hash, (user, secret)) =
            match text.strip_prefix(PREFIX).map(|it| it.split_once("::")) {
                None => (None, ("", text)),
                Some(Some((hash, login))) if is_hash(hash) => {
                    (Some(hash.to_ascii_lowercase()), login.split_once(':').unwrap_or(("", login)))
                }
                Some(_) => {
                    let cause = "after K10 come 64 hexadecimal digits and \"::\"; was it cut off?";
                    return Err(JoinError::Token(cause));
                }
            };
        if secret.is_empty() {
            return Err(JoinError::Token("its secret is empty"));
        }
        Ok(Self { ca_hash, user: user.into(), secret: secret.into() })
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { ca_hash, user, secret } = self;
        match ca_hash {
            None => f.write_str(secret),
            Some(hash) if user.is_empty() && !secret.contains(':') => {
                write!(f, "{PREFIX}{hash}::{secret}")
            }
            Some(hash) => write!(f, "{PREFIX}{hash}::{user}:{secret}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_secret_proves_the_same() -> Result<(), JoinError> {
        for secret in ["plain", "a:b::c", "abc123.0123456789abcdef", "gr\u{fc}n & blau"] {
            let bare: Token = format!(" {secret}\r\n").parse()?;
            for user in ["", "server"] {
                let full: Token = bare.pinned_to("CA", user).to_string().parse()?;
                assert_eq!(full.proof(Side::Joiner, "CA"), bare.proof(Side::Joiner, "CA"));
                assert!(full.accepts("CA") && !full.accepts("other") && bare.accepts("other"));
            }
            assert_ne!(bare.proof(Side::Joiner, "CA"), bare.proof(Side::Joiner, "other"));
            assert_ne!(bare.proof(Side::Joiner, "CA"), bare.proof(Side::Cluster, "CA"));
            assert_eq!(bare.id(), secret.starts_with("abc").then_some("abc123"));
        }
        Ok(())
    }

    #[test]
    fn damaged_tokens_are_refused() {
        let hash = "0".repeat(HASH_LENGTH);
        let texts =
            ["", " ", "a\nb", "K10abc::x", &format!("K10{hash}"), &format!("K10{hash}::node:")];
        for text in texts {
            assert!(text.parse::<Token>().is_err(), "{text:?}");
        }
    }
}
