//! JSON Web Tokens (RFC 7519) in the compact form of a JSON Web Signature (RFC 7515).
//!
//! This crate signs and verifies. The meaning of the claims, and so their times, is the caller's.
//!
//! ```
//! use serde_json::json;
//!
//! let key = isopod_jwt::Key::new("HS256", Some(b"secret"), None)?;
//! let token = key.issue(json!({"typ": "JWT"}), &json!({"sub": "a"})).unwrap();
//! assert_eq!(key.claims(&token), Some(json!({"sub": "a"})));
//! # Ok::<(), String>(())
//! ```

mod key;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::Value;

pub use crate::key::Key;

impl Key {
    /// Returns a signed token, or `None` if the key can only verify. The header gets its `alg`.
    pub fn issue(&self, mut header: Value, claims: &Value) -> Option<String> {
        header["alg"] = self.method_name().into();
        let message = [&header, claims].map(|part| encode(part.to_string())).join(".");
        let signature = self.sign(message.as_bytes())?;
        Some(format!("{message}.{}", encode(signature)))
    }

    /// Returns the claims of a token that this key has signed. The key decides the algorithm, and
    /// nothing is parsed before the signature is verified.
    pub fn claims(&self, token: &str) -> Option<Value> {
        let (message, signature) = token.rsplit_once('.')?;
        if !self.verify(message.as_bytes(), &decode(signature)?) {
            return None;
        }
        let (header, claims) = message.split_once('.')?;
        parse(claims)
            .filter(|_| parse(header).is_some_and(|header| header["alg"] == self.method_name()))
    }
}

/// Returns the claims that a token states, which anybody may have written.
pub fn unverified_claims(token: &str) -> Option<Value> {
    parse(token.split('.').nth(1)?)
}

/// Encodes bytes as tokens and JSON Web Keys hold them.
pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// Some issuers add padding, against RFC 7515.
fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

fn parse(part: &str) -> Option<Value> {
    serde_json::from_slice(&decode(part)?).ok()
}
