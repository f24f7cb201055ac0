//! Registry logins from a pod's `imagePullSecrets`.

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_cri::v1;
use isopod_kube_client::Object;
use isopod_kube_pods::{Pod, SourceKind};
use serde_json::Value;

use crate::sources;
use crate::worker::Worker;

/// Returns the logins that apply to a repository, the most specific first.
pub(super) async fn for_image(worker: &Worker, pod: &Pod, repository: &str) -> Vec<v1::AuthConfig> {
    let (mut logins, mut missing) = (Vec::new(), Vec::new());
    for name in
        pod.spec()["imagePullSecrets"].items().iter().filter_map(|secret| secret["name"].as_str())
    {
        let Ok(Some(data)) = sources::read(worker, SourceKind::Secret, name).await else {
            missing.push(name);
            continue;
        };
        let parse = |key| serde_json::from_slice::<Value>(data.get(key)?).ok();
        let entries = parse(".dockerconfigjson")
            .map(|config| config["auths"].clone())
            .or_else(|| parse(".dockercfg"));
        for (pattern, entry) in entries.iter().filter_map(Value::as_object).flatten() {
            logins.extend(matches(pattern, repository).then(|| (pattern.len(), login(entry))));
        }
    }
    if !missing.is_empty() {
        let message = format!(
            "Unable to retrieve some image pull secrets ({}); attempting to pull the image may not succeed.",
            missing.join(", ")
        );
        worker.event("", "Warning", "FailedToRetrieveImagePullSecret", &message);
    }
    logins.sort_by_key(|(length, _)| std::cmp::Reverse(*length));
    logins.into_iter().map(|(_, login)| login).collect()
}

fn login(entry: &Value) -> v1::AuthConfig {
    let pair = String::from_utf8(BASE64_STANDARD.decode(entry["auth"].text()).unwrap_or_default())
        .unwrap_or_default();
    let (username, password) =
        pair.split_once(':').unwrap_or((entry["username"].text(), entry["password"].text()));
    v1::AuthConfig {
        username: username.to_owned(),
        password: password.to_owned(),
        ..Default::default()
    }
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
    let (wanted, labels): (Vec<_>, Vec<_>) = (
        host.split(['.', ':']).collect(),
        actual.next().unwrap_or_default().split(['.', ':']).collect(),
    );
    let label_matches = |(wanted, label): (&&str, &&str)| match wanted.split_once('*') {
        Some((prefix, suffix)) => {
            label.strip_prefix(prefix).is_some_and(|rest| rest.ends_with(suffix))
        }
        None => wanted == label,
    };
    wanted.len() == labels.len()
        && wanted.iter().zip(&labels).all(label_matches)
        && segments.all(|segment| actual.next() == Some(segment))
}

#[cfg(test)]
mod tests {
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
            assert_eq!(super::matches(pattern, repository), expected, "{pattern} {repository}");
        }
    }
}
