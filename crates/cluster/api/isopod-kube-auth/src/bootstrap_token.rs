//! Bootstrap tokens: `ID.SECRET`, described by a Secret in `kube-system`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use isopod_kube_schema::parse_time;
use ring::digest::{SHA256, digest};

use crate::{Cluster, User, text};

const GROUP: &str = "system:bootstrappers";

/// Returns the user of a valid bootstrap token.
pub fn bootstrap_user(cluster: &dyn Cluster, token: &str, now_s: i64) -> Option<User> {
    let (id, password) =
        token.split_once('.').filter(|(id, rest)| (id.len(), rest.len()) == (6, 16))?;
    let secret = cluster.get("Secret", "kube-system", &format!("bootstrap-token-{id}"))?;
    let field = |name: &str| {
        let bytes = BASE64_STANDARD.decode(text(&secret["data"][name])).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    };

    // Comparing digests reveals nothing about the password through timing.
    let [given, expected] =
        [password, &field("token-secret")].map(|text| digest(&SHA256, text.as_bytes()));
    let expiration = field("expiration");
    let extra_groups = field("auth-extra-groups");
    let extra_groups: Vec<_> = extra_groups.split(',').filter(|group| !group.is_empty()).collect();
    let is_valid = given.as_ref() == expected.as_ref()
        && secret["type"] == "bootstrap.kubernetes.io/token"
        && secret["metadata"]["deletionTimestamp"].is_null()
        && field("token-id") == id
        && field("usage-bootstrap-authentication") == "true"
        && (expiration.is_empty()
            || parse_time(&expiration).is_some_and(|(end_s, _)| now_s < end_s))
        && extra_groups.iter().all(|group| group.starts_with("system:bootstrappers:"));
    let groups = std::collections::BTreeSet::from_iter(extra_groups.into_iter().chain([GROUP]));
    is_valid.then(|| {
        User::authenticated(&format!("system:bootstrap:{id}"), groups.into_iter().map(String::from))
    })
}
