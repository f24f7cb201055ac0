//! Service account tokens: their claims, and the checks that end a token with its objects.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use isopod_kube_schema::parse_time;
use serde_json::{Value, json};

use crate::views::{Claims, Object, ObjectClaim, Secret, Strings, View};
use crate::{Cluster, KeySet, Stored, User};

/// The allowance for clock skew, and for a pod that is shutting down.
const LEEWAY_S: i64 = 60;
/// The issuer of the tokens that kube-controller-manager writes into Secrets.
const LEGACY_ISSUER: &str = "kubernetes/serviceaccount";

/// The least lifetime of a token that our controller requests for a Secret, to stand in for one
/// without expiry.
const SECRET_TOKEN_LIFETIME_MIN_S: i64 = 50 * 365 * 24 * 3600;

/// The reason for which a token is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The token is malformed, or was not issued by this cluster.
    #[error("invalid bearer token")]
    Invalid,
    /// The token has expired.
    #[error("[invalid bearer token, service account token has expired]")]
    Expired,
    /// The token's validity has not begun.
    #[error("[invalid bearer token, service account token is not valid yet]")]
    NotYetValid,
    /// The service account or the bound object was deleted or replaced.
    #[error("[invalid bearer token, service account token has been invalidated]")]
    Invalidated,
    /// The token is meant for somebody else. The fields are its audiences, and the accepted ones.
    #[error(
        "[invalid bearer token, token audiences {0:?} is invalid for the target audiences {1:?}]"
    )]
    Audience(Vec<String>, Vec<String>),
}

/// The content of a new token.
#[derive(Debug, Clone, Copy)]
pub struct Grant<'a> {
    /// The token's unique id.
    pub id: &'a str,
    /// The ServiceAccount.
    pub account: &'a Value,
    /// The Pod, Secret or Node that the token is bound to. A Pod is followed by its Node.
    pub bound: &'a [Value],
    /// The services that may accept the token.
    pub audiences: &'a [String],
    /// The time of issue, in seconds since the Unix epoch.
    pub issued_s: i64,
    /// The time of expiry.
    pub expires_s: i64,
}

/// The issuer and verifier of tokens.
pub struct Issuer {
    /// The `iss` claim, which is also the API server's own audience.
    pub name: String,
    /// The keys.
    pub keys: KeySet,
}

impl Issuer {
    /// Returns a signed token; `None` if signing failed.
    pub fn issue(&self, grant: &Grant<'_>) -> Option<String> {
        let namespace = Object(grant.account).metadata().namespace();
        let name = Object(grant.account).metadata().name();

        // Each object's claim is named after its kind.
        let mut private = json!({"namespace": namespace});
        for object in grant.bound.iter().chain([grant.account]).map(Object) {
            let metadata = object.metadata();
            private[object.kind().to_lowercase()] =
                json!({"name": metadata.name(), "uid": metadata.uid()});
        }

        self.keys.sign(&json!({"iss": self.name, "sub": User::service_account(namespace, name).name,
            "aud": grant.audiences, "iat": grant.issued_s, "nbf": grant.issued_s, "exp": grant.expires_s,
            "jti": grant.id, "kubernetes.io": private}))
    }

    /// Returns a token's user, and those of `audiences` that it is valid for. Without any, it must
    /// be valid for the API server.
    /// `own` has all the names that the API server goes by.
    pub fn authenticate(
        &self,
        own: &[String],
        cluster: &dyn Cluster,
        token: &str,
        audiences: &[String],
        now_s: i64,
    ) -> Result<(User, Vec<String>), TokenError> {
        let verified = self.keys.verify(token).ok_or(TokenError::Invalid)?;
        let claims = Claims(&verified);

        let (user, granted) = match claims.issuer().unwrap_or_default() {
            // Such a token names no audience, and is valid for the API server alone.
            LEGACY_ISSUER => {
                (legacy_user(cluster, claims, token).ok_or(TokenError::Invalidated)?, own.to_vec())
            }
            issuer if own.iter().any(|name| name == issuer) => (
                bound_user(cluster, claims, token, now_s)?,
                Strings::new(claims.audience()).iter().map(str::to_owned).collect(),
            ),
            _ => return Err(TokenError::Invalid),
        };

        let accepted = if audiences.is_empty() { own } else { audiences };
        let common: Vec<_> =
            granted.iter().filter(|audience| accepted.contains(audience)).cloned().collect();
        if common.is_empty() {
            return Err(TokenError::Audience(granted, accepted.to_vec()));
        }
        Ok((user, common))
    }
}

/// Returns the user of a token that ends with its expiry, its account and its bound object.
fn bound_user(
    cluster: &dyn Cluster,
    claims: Claims<'_>,
    token: &str,
    now_s: i64,
) -> Result<User, TokenError> {
    if claims.expires_s().as_i64().ok_or(TokenError::Invalid)? < now_s - LEEWAY_S {
        return Err(TokenError::Expired);
    }
    if claims.not_before_s().as_i64() > Some(now_s + LEEWAY_S) {
        return Err(TokenError::NotYetValid);
    }

    // The UID tells an object from a later one of the same name.
    let exists = |kind: &str, namespace: &str, claim: ObjectClaim<'_>| {
        cluster.get(kind, namespace, claim.name()).is_some_and(|object| {
            let metadata = Object(&object).metadata();
            let deleted = metadata.deletion_timestamp().and_then(parse_time);
            metadata.uid() == claim.uid()
                && deleted.is_none_or(|(deleted_s, _)| deleted_s >= now_s - LEEWAY_S)
        })
    };
    let private = claims.kubernetes();
    let namespace = private.namespace();
    let account = private.account();
    let is_bound = if let Some(secret) = token_secret(cluster, claims) {
        holds(Secret(&secret), token)
    } else if let Some(pod) = private.pod() {
        // A pod's token names its node only for information.
        exists("Pod", namespace, pod)
    } else if let Some(secret) = private.secret() {
        exists("Secret", namespace, secret)
    } else {
        private.node().is_none_or(|node| exists("Node", "", node))
    };
    if !is_bound || !exists("ServiceAccount", namespace, account) {
        return Err(TokenError::Invalidated);
    }

    let mut user =
        User { uid: account.uid().into(), ..User::service_account(namespace, account.name()) };
    let credential = format!("JTI={}", claims.id());
    for (key, value) in [
        ("credential-id", Some(credential.as_str())),
        ("pod-name", private.pod().map(ObjectClaim::name)),
        ("pod-uid", private.pod().map(ObjectClaim::uid)),
        ("node-name", private.node().map(ObjectClaim::name)),
        ("node-uid", private.node().map(ObjectClaim::uid)),
    ] {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            user.extra.insert(format!("authentication.kubernetes.io/{key}"), vec![value.into()]);
        }
    }
    Ok(user)
}

/// Returns the Secret for which the controller requested a token. Such a token behaves as one
/// without expiry does: it survives a restore of its Secret, and ends when it is replaced there.
fn token_secret<'a>(cluster: &'a dyn Cluster, claims: Claims<'_>) -> Option<Stored<'a>> {
    let lifetime_s = claims.expires_s().as_i64()?.saturating_sub(claims.issued_s().as_i64()?);
    if lifetime_s < SECRET_TOKEN_LIFETIME_MIN_S {
        return None;
    }

    let private = claims.kubernetes();
    let secret = cluster.get("Secret", private.namespace(), private.secret()?.name())?;
    (Secret(&secret).secret_type() == "kubernetes.io/service-account-token").then_some(secret)
}

/// Returns whether a Secret holds a token, and is neither invalidated nor being deleted.
fn holds(secret: Secret<'_>, token: &str) -> bool {
    let metadata = secret.metadata();
    secret.data().get("token") == Some(&BASE64_STANDARD.encode(token))
        && metadata.labels().get("kubernetes.io/legacy-token-invalid-since").is_none()
        && metadata.deletion_timestamp().is_none()
}

/// Returns the user of a token without expiry, which lasts as long as its Secret holds it.
fn legacy_user(cluster: &dyn Cluster, claims: Claims<'_>, token: &str) -> Option<User> {
    let namespace = claims.legacy_namespace();
    let name = claims.legacy_account();
    let uid = claims.legacy_account_uid();
    let secret = cluster.get("Secret", namespace, claims.legacy_secret())?;
    let account = cluster.get("ServiceAccount", namespace, name)?;

    let metadata = Object(&account).metadata();
    let is_valid = holds(Secret(&secret), token)
        && metadata.uid() == uid
        && metadata.deletion_timestamp().is_none();
    is_valid.then(|| User { uid: uid.into(), ..User::service_account(namespace, name) })
}

#[cfg(test)]
mod tests {
    use std::slice::from_ref;

    use super::*;

    fn object(kind: &str, uid: &str) -> Value {
        json!({"kind": kind, "metadata": {"namespace": "n", "name": "a", "uid": uid}})
    }

    fn issuer() -> Issuer {
        Issuer { name: "api".into(), keys: KeySet::generate().unwrap() }
    }

    #[test]
    fn a_token_ends_with_its_time_and_its_objects() {
        let issuer = issuer();
        let account = object("ServiceAccount", "1");
        let pod = object("Pod", "2");
        let bound = std::slice::from_ref(&pod);
        let audiences = &["api".into()];
        let grant = Grant {
            id: "id",
            account: &account,
            bound,
            audiences,
            issued_s: 1000,
            expires_s: 2000,
        };

        let token = issuer.issue(&grant).unwrap();
        let mut deleted = pod.clone();
        deleted["metadata"]["deletionTimestamp"] = "1970-01-01T00:20:00Z".into();
        for (objects, now_s, expected) in [
            (vec![&account, &pod], 1000, None),
            (vec![&account, &pod], 2060, None),
            (vec![&account, &pod], 2061, Some(TokenError::Expired)),
            (vec![&account, &pod], 939, Some(TokenError::NotYetValid)),
            (vec![&account, &deleted], 1260, None),
            (vec![&account, &deleted], 1261, Some(TokenError::Invalidated)),
            (vec![&account], 1000, Some(TokenError::Invalidated)),
            (vec![&account, &object("Pod", "3")], 1000, Some(TokenError::Invalidated)),
            (vec![&object("ServiceAccount", "3"), &pod], 1000, Some(TokenError::Invalidated)),
        ] {
            let cluster: Vec<_> = objects.into_iter().cloned().collect();
            assert_eq!(
                issuer.authenticate(from_ref(&issuer.name), &cluster, &token, &[], now_s).err(),
                expected,
                "{cluster:?} at {now_s}"
            );
        }

        let renamed = Issuer { name: "other".into(), ..issuer };
        assert_eq!(
            renamed.authenticate(
                from_ref(&renamed.name),
                &vec![account, pod],
                &token,
                audiences,
                1000
            ),
            Err(TokenError::Invalid)
        );
    }

    #[test]
    fn the_token_of_a_token_secret_lasts_while_a_secret_of_that_name_holds_it() {
        let issuer = issuer();
        let account = object("ServiceAccount", "1");
        let issue = |expires_s| {
            let bound = &[object("Secret", "2")];
            let audiences = &["api".into()];
            let grant =
                Grant { id: "id", account: &account, bound, audiences, issued_s: 0, expires_s };
            issuer.issue(&grant).unwrap()
        };

        let is_valid = |token: &str, uid: &str, held: &str| {
            let mut secret = object("Secret", uid);
            secret["type"] = "kubernetes.io/service-account-token".into();
            secret["data"]["token"] = BASE64_STANDARD.encode(held).into();
            issuer
                .authenticate(from_ref(&issuer.name), &vec![account.clone(), secret], token, &[], 0)
                .is_ok()
        };

        let lasting = issue(60 * 365 * 24 * 3600);
        assert!(is_valid(&lasting, "2", &lasting));
        assert!(is_valid(&lasting, "restored", &lasting));
        assert!(!is_valid(&lasting, "2", "rotated"));

        let brief = issue(3600);
        assert!(is_valid(&brief, "2", "another"));
        assert!(!is_valid(&brief, "restored", &brief));
    }

    #[test]
    fn a_legacy_token_needs_its_secret() {
        let issuer = issuer();
        let mut claims = json!({"iss": LEGACY_ISSUER});
        for (name, value) in [
            ("namespace", "n"),
            ("secret.name", "a"),
            ("service-account.name", "a"),
            ("service-account.uid", "1"),
        ] {
            claims[format!("kubernetes.io/serviceaccount/{name}")] = value.into();
        }

        let token = issuer.keys.sign(&claims).unwrap();
        let mut cluster = vec![object("ServiceAccount", "1"), object("Secret", "2")];
        assert_eq!(
            issuer.authenticate(from_ref(&issuer.name), &cluster, &token, &[], 0),
            Err(TokenError::Invalidated)
        );
        cluster[1]["data"]["token"] = BASE64_STANDARD.encode(&token).into();
        assert_eq!(
            issuer.authenticate(from_ref(&issuer.name), &cluster, &token, &[], 0).unwrap().0.name,
            "system:serviceaccount:n:a"
        );
    }
}
