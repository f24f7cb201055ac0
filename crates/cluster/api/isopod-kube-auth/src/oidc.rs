//! OpenID Connect ID tokens: their signatures, and the user that their claims describe.

use isopod_jwt::Key;
use isopod_yaml::lenient::{items, text};
use serde_json::Value;

use crate::User;
use crate::views::Claims;

/// The signature algorithms that can be accepted.
pub const OIDC_ALGORITHMS: [&str; 8] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384"];
/// The allowance for clock skew at the start of a token's validity.
const LEEWAY_S: f64 = 300.0;
const EMAIL_VERIFIED: &str = "email_verified";

/// The reason for which an ID token is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OidcError {
    /// None of the provider's keys made the signature. It may have rotated them.
    #[error("oidc: failed to verify the signature")]
    Signature,
    /// The named claim is missing or unacceptable.
    #[error("oidc: the claim {0:?} is missing or invalid")]
    Claim(String),
}

/// An identity provider, and the mapping from its claims to users.
#[derive(Debug, Clone)]
pub struct OidcProvider {
    /// The `iss` claim.
    pub issuer: String,
    /// The audience that tokens must have.
    pub client_id: String,
    /// The accepted ones of [`OIDC_ALGORITHMS`].
    pub algorithms: Vec<String>,
    /// The claim with the user's name.
    pub username_claim: String,
    /// The text put before that name.
    pub username_prefix: String,
    /// The claim with the user's groups, or empty.
    pub groups_claim: String,
    /// The text put before each group.
    pub groups_prefix: String,
    /// Claims that must have these values.
    pub required_claims: Vec<(String, String)>,
}

impl OidcProvider {
    /// Returns whether a token claims to be from this provider. Nothing is verified.
    pub fn is_issuer_of(&self, token: &str) -> bool {
        let claims = isopod_jwt::unverified_claims(token);
        claims.is_some_and(|claims| Claims(&claims).issuer() == Some(&self.issuer))
    }

    /// Returns a token's user. `keys` is the provider's JSON Web Key Set.
    pub fn authenticate(&self, token: &str, keys: &Value, now_s: i64) -> Result<User, OidcError> {
        let keys = keys.get("keys").map_or(&[][..], items);
        // Only a configured algorithm counts, so a token cannot choose `none`.
        let verify = |algorithm: &String| {
            keys.iter().find_map(|jwk| Key::from_jwk(algorithm, jwk)?.claims(token))
        };
        let claims = self.algorithms.iter().find_map(verify).ok_or(OidcError::Signature)?;

        self.check_validity(Claims(&claims), now_s as f64)?;
        self.user(&claims)
    }

    /// Checks the registered claims, as in OpenID Connect Core, section 3.1.3.7.
    fn check_validity(&self, claims: Claims<'_>, now_s: f64) -> Result<(), OidcError> {
        require("iss", claims.issuer() == Some(&self.issuer))?;

        let audiences = one_or_many(claims.audience());
        require("aud", audiences.iter().any(|audience| *audience == self.client_id))?;

        require("exp", claims.expires_s().as_f64().is_some_and(|end_s| now_s <= end_s))?;
        let start_s = claims.not_before_s().as_f64();
        require("nbf", start_s.is_none_or(|start_s| start_s <= now_s + LEEWAY_S))
    }

    /// Reads the claims whose names are configured.
    fn user(&self, claims: &Value) -> Result<User, OidcError> {
        for (claim, value) in &self.required_claims {
            require(claim, claims[claim] == *value)?;
        }

        let name = text(&claims[&self.username_claim]);
        require(&self.username_claim, !name.is_empty())?;
        // As in Kubernetes, an address counts as verified unless the provider has the claim.
        let is_verified = claims.get(EMAIL_VERIFIED).is_none_or(|verified| verified == true);
        require(EMAIL_VERIFIED, self.username_claim != "email" || is_verified)?;

        let groups = match self.groups_claim.as_str() {
            "" => &[],
            claim => one_or_many(&claims[claim]),
        };
        require(&self.groups_claim, groups.iter().all(Value::is_string))?;

        let groups = groups.iter().map(|group| format!("{}{}", self.groups_prefix, text(group)));
        Ok(User::authenticated(&format!("{}{name}", self.username_prefix), groups))
    }
}

fn require(claim: &str, is_acceptable: bool) -> Result<(), OidcError> {
    if is_acceptable { Ok(()) } else { Err(OidcError::Claim(claim.into())) }
}

fn one_or_many(claim: &Value) -> &[Value] {
    match claim {
        Value::Null | Value::Array(_) => items(claim),
        _ => std::slice::from_ref(claim),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::KeySet;

    #[test]
    fn only_a_signed_token_with_the_right_claims_names_a_user() {
        let provider = OidcProvider {
            issuer: "https://id".into(),
            client_id: "kube".into(),
            algorithms: vec!["ES256".into()],
            username_claim: "email".into(),
            username_prefix: "id:".into(),
            groups_claim: "teams".into(),
            groups_prefix: "team:".into(),
            required_claims: vec![("tenant".into(), "a".into())],
        };

        let keys = KeySet::generate().unwrap();
        let other = KeySet::generate().unwrap();
        let claims = json!({"iss": "https://id", "aud": ["x", "kube"], "exp": 2000, "email": "a@b", "teams": "ops", "tenant": "a"});
        let check =
            |claims: &Value| provider.authenticate(&keys.sign(claims).unwrap(), &keys.jwks(), 1000);
        assert_eq!(check(&claims), Ok(User::authenticated("id:a@b", ["team:ops".into()])));
        let wrong = json!({"iss": "https://other", "aud": "x", "exp": 999, "nbf": 1400, "tenant": "b", "email": "", "email_verified": false, "teams": [1]});

        for (claim, value) in wrong.as_object().unwrap() {
            let mut changed = claims.clone();
            changed[claim] = value.clone();
            assert_eq!(check(&changed), Err(OidcError::Claim(claim.clone())));
        }

        let token = keys.sign(&claims).unwrap();
        assert_eq!(provider.authenticate(&token, &other.jwks(), 1000), Err(OidcError::Signature));
        let strict = OidcProvider { algorithms: vec!["RS256".into()], ..provider.clone() };
        assert_eq!(strict.authenticate(&token, &keys.jwks(), 1000), Err(OidcError::Signature));
    }
}
