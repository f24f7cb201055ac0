//! OpenID Connect ID tokens: their signatures, and the user that their claims describe.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use isopod_yaml::lenient::{items, text};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

use crate::User;
use crate::views::{Claims, Header, Jwk, JwkSet};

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
        Claims(&part(token, 1)).issuer() == Some(&self.issuer)
    }

    /// Returns a token's user. `keys` is the provider's JSON Web Key Set.
    pub fn authenticate(&self, token: &str, keys: &Value, now_s: i64) -> Result<User, OidcError> {
        // Only a configured algorithm counts, so a token cannot choose `none`.
        let header = part(token, 0);
        let algorithm = Header(&header).algorithm();
        let is_signed = self.algorithms.iter().any(|accepted| accepted == algorithm)
            && JwkSet(keys).keys().iter().any(|key| verify(key, algorithm, token).is_some());
        if !is_signed {
            return Err(OidcError::Signature);
        }

        let claims = part(token, 1);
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

/// Returns a token's header or claims; null if they are malformed.
fn part(token: &str, index: usize) -> Value {
    let json = token.split('.').nth(index).and_then(|part| BASE64.decode(part).ok());
    json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
}

fn one_or_many(claim: &Value) -> &[Value] {
    match claim {
        Value::Null | Value::Array(_) => items(claim),
        _ => std::slice::from_ref(claim),
    }
}

fn verify(key: Jwk<'_>, algorithm: &str, token: &str) -> Option<()> {
    let (message, signed) = token.rsplit_once('.')?;
    let message = message.as_bytes();
    let signed = BASE64.decode(signed).ok()?;

    let number = |encoded: Option<&str>| BASE64.decode(encoded?.trim_end_matches('=')).ok();
    let rsa = |parameters| {
        let mut modulus = number(key.modulus())?;
        modulus.drain(..modulus.iter().take_while(|byte| **byte == 0).count());
        RsaPublicKeyComponents { n: modulus, e: number(key.exponent())? }
            .verify(parameters, message, &signed)
            .ok()
    };

    let ecdsa = |curve: &'static signature::EcdsaVerificationAlgorithm| {
        let point = [vec![4], number(key.x())?, number(key.y())?].concat();
        UnparsedPublicKey::new(curve, point).verify(message, &signed).ok()
    };

    match algorithm {
        "RS256" => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        "RS384" => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        "RS512" => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        "PS256" => rsa(&signature::RSA_PSS_2048_8192_SHA256),
        "PS384" => rsa(&signature::RSA_PSS_2048_8192_SHA384),
        "PS512" => rsa(&signature::RSA_PSS_2048_8192_SHA512),
        "ES256" => ecdsa(&signature::ECDSA_P256_SHA256_FIXED),
        "ES384" => ecdsa(&signature::ECDSA_P384_SHA384_FIXED),
        _ => None,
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
