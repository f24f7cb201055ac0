//! Bootstrap tokens: `ID.SECRET`, described by a Secret in `kube-system`.

use std::collections::BTreeSet;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use isopod_kube_schema::parse_time;
use ring::digest::{SHA256, digest};

use crate::views::Secret;
use crate::{Cluster, User};

const GROUP: &str = "system:bootstrappers";

/// Returns the user of a valid bootstrap token.
pub fn bootstrap_user(cluster: &dyn Cluster, token: &str, now_s: i64) -> Option<User> {
    let (id, password) =
        token.split_once('.').filter(|(id, rest)| (id.len(), rest.len()) == (6, 16))?;
    let stored = cluster.get("Secret", "kube-system", &format!("bootstrap-token-{id}"))?;
    let secret = Secret(&stored);
    let field = |name: &str| {
        let encoded = secret.data().get(name).unwrap_or_default();
        String::from_utf8_lossy(&BASE64_STANDARD.decode(encoded).unwrap_or_default()).into_owned()
    };

    // Comparing digests reveals nothing about the password through timing.
    let [given, expected] =
        [password, &field("token-secret")].map(|text| digest(&SHA256, text.as_bytes()));
    let is_genuine = given.as_ref() == expected.as_ref()
        && secret.secret_type() == "bootstrap.kubernetes.io/token"
        && field("token-id") == id;

    // A token without an expiration lasts. One with a malformed expiration has expired.
    let expiration = field("expiration");
    let is_usable = secret.metadata().deletion_timestamp().is_none()
        && field("usage-bootstrap-authentication") == "true"
        && (expiration.is_empty()
            || parse_time(&expiration).is_some_and(|(end_s, _)| now_s < end_s));

    // Whoever may write these Secrets must not gain just any group.
    let extra_groups = field("auth-extra-groups");
    let mut groups =
        BTreeSet::from_iter(extra_groups.split(',').filter(|_| !extra_groups.is_empty()));
    let is_confined = groups.iter().all(|group| is_extra_group(group));
    groups.insert(GROUP);

    (is_genuine && is_usable && is_confined).then(|| {
        User::authenticated(&format!("system:bootstrap:{id}"), groups.into_iter().map(String::from))
    })
}

/// Returns whether a group fits Kubernetes' `BootstrapGroupPattern`.
fn is_extra_group(group: &str) -> bool {
    let Some(name) = group.strip_prefix("system:bootstrappers:") else { return false };
    let is_plain = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
    name.len() <= 256
        && name.ends_with(is_plain)
        && name.chars().all(|character| is_plain(character) || matches!(character, ':' | '-'))
}
