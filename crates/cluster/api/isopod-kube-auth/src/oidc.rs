//! OpenID Connect ID tokens: their signatures, and the user that their claims describe.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

use crate::{User, items, text};

/// The signature algorithms that can be accepted.
pub const OIDC_ALGORITHMS: [&str; 8] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384"];
/// The allowance for clock skew at the start of a token's validity.
const LEEWAY_S: f64 = 300.0;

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
    /// Whether a token claims to be from this provider. Nothing is verified.
    pub fn is_issuer_of(&self, token: &str) -> bool {
        part(token, 1)["iss"] == self.issuer
    }

    /// Returns a token's user. `keys` is the provider's JSON Web Key Set.
    pub fn authenticate(&self, token: &str, keys: &Value, now_s: i64) -> Result<User, OidcError> {
        let header = part(token, 0);
        let claims = part(token, 1);
        let algorithm = text(&header["alg"]);
        let is_signed = self.algorithms.iter().any(|accepted| accepted == algorithm)
            && items(&keys["keys"]).iter().any(|key| verify(key, algorithm, token).is_some());
        if !is_signed {
            return Err(OidcError::Signature);
        }

        let check = |claim: &str, holds: bool| {
            if holds { Ok(()) } else { Err(OidcError::Claim(claim.into())) }
        };
        check("iss", claims["iss"] == self.issuer)?;
        check(
            "aud",
            one_or_many(&claims["aud"]).iter().any(|audience| *audience == self.client_id),
        )?;
        check("exp", claims["exp"].as_f64().is_some_and(|end_s| now_s as f64 <= end_s))?;
        check(
            "nbf",
            claims["nbf"].as_f64().is_none_or(|start_s| start_s <= now_s as f64 + LEEWAY_S),
        )?;

        for (claim, value) in &self.required_claims {
            check(claim, claims[claim] == *value)?;
        }
        let name = text(&claims[&self.username_claim]);
        check(&self.username_claim, !name.is_empty())?;
        let is_verified = claims.get("email_verified").is_none_or(|verified| verified == true);
        check("email_verified", self.username_claim != "email" || is_verified)?;
        let groups = if self.groups_claim.is_empty() {
            &[]
        } else {
            one_or_many(&claims[&self.groups_claim])
        };

        check(&self.groups_claim, groups.iter().all(Value::is_string))?;
        let groups = groups.iter().map(|group| format!("{}{}", self.groups_prefix, text(group)));
        Ok(User::authenticated(&format!("{}{name}", self.username_prefix), groups))
    }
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

fn verify(key: &Value, algorithm: &str, token: &str) -> Option<()> {
    let (message, signed) = token.rsplit_once('.')?;
    let message = message.as_bytes();
    let signed = BASE64.decode(signed).ok()?;
    let number = |name: &str| BASE64.decode(key[name].as_str()?.trim_end_matches('=')).ok();
    let rsa = |parameters| {
        let mut modulus = number("n")?;
        modulus.drain(..modulus.iter().take_while(|byte| **byte == 0).count());
        RsaPublicKeyComponents { n: modulus, e: number("e")? }
            .verify(parameters, message, &signed)
            .ok()
    };

    let ecdsa = |curve: &'static signature::EcdsaVerificationAlgorithm| {
        let point = [vec![4], number("x")?, number("y")?].concat();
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
