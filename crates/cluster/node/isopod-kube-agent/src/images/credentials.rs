//! Registry logins from a pod's `imagePullSecrets`.

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_cri::v1;
use isopod_kube_pods::Pod;
use isopod_kube_types::{Map, Meta, decode_lossy, message};

use crate::sources::{self, Data};
use crate::worker::Worker;

message! {
    /// Docker's `config.json`.
    struct DockerConfig {
        auths: Map<Entry> = always("auths"),
    }
}

message! {
    /// The login for one registry.
    struct Entry {
        auth: String = omit_empty("auth"),
        username: String = omit_empty("username"),
        password: String = omit_empty("password"),
        identity_token: String = omit_empty("identitytoken"),
        registry_token: String = omit_empty("registrytoken"),
    }
}

/// A login, and the Secret that holds it.
#[derive(Clone, Default)]
pub(super) struct Login {
    pub(super) auth: v1::AuthConfig,
    /// `NAMESPACE/NAME/UID`, which stays the same when the Secret gets a new token.
    pub(super) secret: String,
}

/// Returns the logins that apply to a repository, the most specific first.
pub(super) async fn for_image(worker: &Worker, pod: &Pod, repository: &str) -> Vec<Login> {
    let mut logins = Vec::new();
    let mut missing = Vec::new();
    let names = pod.spec().image_pull_secrets.iter().map(|secret| secret.name.as_str());
    for name in Vec::from_iter(names.filter(|name| !name.is_empty())) {
        let found = sources::read_secret(worker, name).await.unwrap_or_else(|error| {
            tracing::warn!(secret = name, "cannot read a pull secret: {}", crate::describe(&error));
            None
        });
        let Some((uid, entries)) = found.and_then(|(uid, data)| Some((uid, entries(&data)?)))
        else {
            missing.push(name);
            continue;
        };

        let secret = format!("{}/{name}/{uid}", pod.meta().namespace);
        for (pattern, entry) in entries.into_iter().filter(|(it, _)| matches(it, repository)) {
            for auth in logins_of(entry) {
                logins.push((pattern.len(), Login { auth, secret: secret.clone() }));
            }
        }
    }

    if !missing.is_empty() {
        let message = format!(
            "Unable to retrieve some image pull secrets ({}); attempting to pull the image may not succeed.",
            missing.join(", ")
        );
        worker.warning("", "FailedToRetrieveImagePullSecret", &message);
    }

    logins.sort_by_key(|(length, _)| std::cmp::Reverse(*length));
    logins.into_iter().map(|(_, login)| login).collect()
}

/// Returns a Secret's logins by registry, or `None` if it holds no Docker configuration.
fn entries(data: &Data) -> Option<Map<Entry>> {
    let parse = |key| serde_json::from_slice(data.get(key)?).ok();
    match parse(".dockerconfigjson") {
        Some(json) => Some(decode_lossy::<DockerConfig>(&json).0.auths),
        None => Some(decode_lossy(&parse(".dockercfg")?).0),
    }
}

/// Returns the logins to try for an entry, in order.
fn logins_of(entry: Entry) -> Vec<v1::AuthConfig> {
    let Entry { auth, username, password, identity_token, registry_token } = entry;
    let pair =
        String::from_utf8(BASE64_STANDARD.decode(auth).unwrap_or_default()).unwrap_or_default();
    let (username, password) = pair.split_once(':').unwrap_or((&username, &password));

    let plain = v1::AuthConfig {
        username: username.to_owned(),
        password: password.to_owned(),
        ..Default::default()
    };
    // The kubelet knows no tokens, so a stale one must not spoil a pull that works there. An image
    // that an earlier release pulled is also recorded under the login without them.
    if !password.is_empty() || (identity_token.is_empty() && registry_token.is_empty()) {
        return vec![plain];
    }
    vec![v1::AuthConfig { identity_token, registry_token, ..plain.clone() }, plain]
}

/// Returns whether a key of a Docker configuration covers a repository. A `*` matches within one
/// label of the host name.
fn matches(pattern: &str, repository: &str) -> bool {
    let pattern = pattern.split_once("://").map_or(pattern, |(_, rest)| rest);
    let (host, path) = pattern.split_once('/').unwrap_or((pattern, ""));
    let host =
        if matches!(host, "index.docker.io" | "registry-1.docker.io") { "docker.io" } else { host };
    let mut segments = path.split('/').filter(|segment| !segment.is_empty()).peekable();
    segments.next_if(|segment| matches!(*segment, "v1" | "v2"));

    let mut actual = repository.split('/');
    let wanted = Vec::from_iter(host.split(['.', ':']));
    let labels = Vec::from_iter(actual.next().unwrap_or_default().split(['.', ':']));
    let label_matches =
        |(wanted, label): (&&str, &&str)| isopod_base::wildcard::simple(wanted, label);
    wanted.len() == labels.len()
        && wanted.iter().zip(&labels).all(label_matches)
        && segments.all(|segment| actual.next() == Some(segment))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_read_from_both_formats() {
        for (key, text, expected) in [
            (".dockerconfigjson", r#"{"auths": {"r": {"auth": "dTpw"}}}"#, Some("u:p::")),
            (".dockercfg", r#"{"odd": 7, "r": {"username": "u", "password": "p"}}"#, Some("u:p::")),
            (".dockercfg", r#"{"r": {"auth": "dTo=", "identitytoken": "i"}}"#, Some("u::i: u:::")),
            (".dockercfg", r#"{"r": {"auth": "dTpw", "identitytoken": "i"}}"#, Some("u:p::")),
            (".dockercfg", r#"{"r": {"registrytoken": "t"}}"#, Some(":::t :::")),
            (".dockerconfigjson", "{", None),
            ("password", "p", None),
        ] {
            let entries = entries(&[(key.to_owned(), text.into())].into());
            let show = |it: v1::AuthConfig| {
                [it.username, it.password, it.identity_token, it.registry_token].join(":")
            };
            let found = entries.map(|mut it| logins_of(it.remove("r").unwrap()));
            let found = found.map(|it| Vec::from_iter(it.into_iter().map(show)).join(" "));
            assert_eq!(found.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn a_login_goes_only_to_the_registry_that_it_names() {
        for (pattern, repository, expected) in [
            ("https://index.docker.io/v1/", "docker.io/library/redis", true),
            ("r.test:5000", "r.test:5000/a", true),
            ("r.test", "r.test:5000/a", false),
            ("*.r.test", "eu.r.test/a", true),
            ("*.r.test", "r.test/a", false),
            ("r.test", "r.test.other.test/a", false),
            ("r.test/team", "r.test/team/a", true),
            ("r.test/team", "r.test/other/a", false),
        ] {
            assert_eq!(matches(pattern, repository), expected, "{pattern} {repository}");
        }
    }
}
