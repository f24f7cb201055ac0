//! JSON Web Tokens (RFC 7519): valid on every member that has the key, and elsewhere.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use isopod_jwt::Key;
use isopod_mvcc::Auth;
use serde::Deserialize;
use serde_json::json;

use crate::grpc::{Code, Status};

const VERIFY_ONLY: Status =
    Status::fixed(Code::Unknown, "auth: token signing attempted with verify-only key");

/// Makes and checks tokens with a key.
pub(crate) struct JsonWebTokens {
    key: Key,
    life: Duration,
}

/// A token's claims.
#[derive(Debug, Deserialize)]
struct Claims {
    username: String,
    /// That of users and roles when the token was made.
    revision: u64,
    /// Seconds since 1970.
    exp: Option<f64>,
    nbf: Option<f64>,
}

impl JsonWebTokens {
    pub(crate) fn new(key: Key, life: Duration) -> Self {
        Self { key, life }
    }

    pub(crate) fn issue(&self, user: &str, auth: &Auth) -> Result<String, Status> {
        let expires = now().saturating_add(self.life).as_secs();
        let claims = json!({ "username": user, "revision": auth.revision(), "exp": expires });
        self.key.issue(json!({ "typ": "JWT" }), &claims).ok_or(VERIFY_ONLY)
    }

    /// Whose token it is, and as of which revision of users and roles.
    pub(crate) fn user(&self, token: &str) -> Option<(String, u64)> {
        let claims: Claims = serde_json::from_value(self.key.claims(token)?).ok()?;
        let now = now().as_secs_f64();
        let in_time =
            claims.exp.is_none_or(|end| now < end) && claims.nbf.is_none_or(|it| it <= now);
        in_time.then_some((claims.username, claims.revision))
    }
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(secret: &str, life: u64) -> JsonWebTokens {
        let key = Key::new("HS256", Some(secret.as_bytes()), None).unwrap();
        JsonWebTokens::new(key, Duration::from_secs(life))
    }

    #[test]
    fn a_token_counts_where_its_key_is_known_until_it_expires() {
        let token = tokens("a", 100).issue("u", &Auth::default()).unwrap();
        assert_eq!(tokens("a", 100).user(&token), Some(("u".to_owned(), 1)));
        assert_eq!(tokens("b", 100).user(&token), None);
        assert_eq!(tokens("a", 100).user(&token[1..]), None);
        let expired = tokens("a", 0).issue("u", &Auth::default()).unwrap();
        assert_eq!(tokens("a", 100).user(&expired), None);
    }

    #[test]
    fn a_token_cannot_choose_its_method() {
        let head = isopod_jwt::encode(r#"{"alg":"none"}"#);
        let claims = isopod_jwt::encode(r#"{"username":"root","revision":1}"#);
        assert_eq!(tokens("a", 100).user(&format!("{head}.{claims}.")), None);
    }
}
