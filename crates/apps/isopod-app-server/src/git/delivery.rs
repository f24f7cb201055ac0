//! A webhook's delivery: its signature, and the branch or pull request that it concerns.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use isopod_app::PullRequest;
use isopod_app_api::{GitHost, GitLink};
use isopod_base::hex;
use ring::hmac;
use serde::Deserialize;

use super::host::{GitHubPull, GitLabPull};
use super::{Linked, SECRET_PREFIX};

/// The actions after which a pull request may have another state or commit, in all hosts' words.
const ACTIONS: [&str; 10] = [
    "opened",
    "reopened",
    "synchronize",
    "synchronized",
    "closed",
    "open",
    "reopen",
    "update",
    "close",
    "merge",
];

/// A delivery that asks for a look at the repository.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Notice {
    /// The pull request, or `None` for production's branch.
    pub(crate) pull: Option<PullRequest>,
    /// The account that has caused it.
    pub(crate) sender: String,
}

/// The fields of all hosts' events. Gitea has GitHub's.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Payload {
    #[serde(rename = "ref")]
    reference: String,
    action: String,
    pull_request: Option<GitHubPull>,
    sender: Account,
    object_attributes: Option<serde_json::Value>,
    user: Account,
    user_username: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Account {
    login: String,
    username: String,
}

/// Reports whether the holder of a link's secret has sent a body.
pub(crate) fn is_signed(
    Linked { link, secret, .. }: &Linked,
    headers: &HeaderMap,
    body: &[u8],
) -> bool {
    let header = |name: &str| header(headers, name);
    let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
    let own = key(secret.as_bytes());

    if link.host != GitHost::GitLab {
        let tag = header("x-hub-signature-256").strip_prefix("sha256=").and_then(hex::decode);
        return tag.is_some_and(|tag| hmac::verify(&own, body, &tag).is_ok());
    }
    // GitLab sends a "secret token" as it is. Comparing tags takes the same time for any guess.
    let sent = hmac::sign(&own, header("x-gitlab-token").as_bytes());
    if hmac::verify(&own, secret.as_bytes(), sent.as_ref()).is_ok() {
        return true;
    }
    // Its "signing token" follows Standard Webhooks. A replay only causes a look, so the time may be any.
    let Ok(bytes) = STANDARD.decode(secret.trim_start_matches(SECRET_PREFIX)) else { return false };
    let head = format!("{}.{}.", header("webhook-id"), header("webhook-timestamp"));
    let signed = [head.as_bytes(), body].concat();
    let tags = header("webhook-signature").split(' ').filter_map(|it| it.strip_prefix("v1,"));
    // Each tag costs a pass over the body. GitLab sends two while a token is replaced.
    let mut tags = tags.take(2).filter_map(|tag| STANDARD.decode(tag).ok());
    tags.any(|tag| hmac::verify(&key(&bytes), &signed, &tag).is_ok())
}

/// Returns what a delivery asks for. It is `None` for other events, branches and actions.
pub(crate) fn parse(
    link: &GitLink,
    headers: &HeaderMap,
    body: &[u8],
) -> serde_json::Result<Option<Notice>> {
    let event = match link.host {
        GitHost::GitLab => header(headers, "x-gitlab-event"),
        GitHost::GitHub | GitHost::Gitea => header(headers, "x-github-event"),
    };
    let is_push = matches!(event, "push" | "Push Hook");
    if !is_push && !matches!(event, "pull_request" | "Merge Request Hook") {
        return Ok(None);
    }

    // GitHub's default is a form with one field.
    let form = body.starts_with(b"payload=").then(|| url::form_urlencoded::parse(body).next());
    let json = form.as_ref().and_then(Option::as_ref).map_or(body, |(_, value)| value.as_bytes());
    let payload: Payload = serde_json::from_slice(json)?;
    let senders = [payload.sender.login, payload.user.username, payload.user_username];
    let sender = senders.into_iter().find(|name| !name.is_empty()).unwrap_or_default();
    if is_push {
        let is_production = payload.reference.strip_prefix("refs/heads/") == link.branch.as_deref();
        return Ok(is_production.then_some(Notice { pull: None, sender }));
    }

    let (action, pull) = match payload.object_attributes.map(GitLabPull::deserialize).transpose()? {
        Some(request) => (request.action.clone(), Some(request.into_pull())),
        None => (payload.action, payload.pull_request.map(GitHubPull::into_pull)),
    };
    let pull = pull.filter(|_| ACTIONS.contains(&action.as_str()));
    Ok(pull.map(|pull| Notice { pull: Some(pull.request), sender }))
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn linked(host: GitHost, secret: &str) -> Linked {
        let branch = Some("main".to_owned());
        let link =
            GitLink { host, url: String::new(), branch, files: Vec::new(), preview_limit: 1 };
        Linked { link, token: String::new(), secret: secret.to_owned() }
    }

    fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    /// The signatures are the examples of GitHub's manual and of Standard Webhooks.
    #[test]
    fn only_the_hosts_own_signature_over_the_whole_body_counts() {
        let github = linked(GitHost::GitHub, "It's a Secret to Everybody");
        let tag = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        let signed = headers(&[("x-hub-signature-256", tag)]);
        assert!(is_signed(&github, &signed, b"Hello, World!"));
        assert!(!is_signed(&github, &signed, b"Hello, World?"));
        for pair in [("x-hub-signature-256", "sha256="), ("x-gitlab-token", &github.secret)] {
            assert!(!is_signed(&github, &headers(&[pair]), b"Hello, World!"), "{pair:?}");
        }

        let gitlab = linked(GitHost::GitLab, "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
        let signed = headers(&[
            ("webhook-id", "msg_p5jXN8AQM9LWM0D4loKWxJek"),
            ("webhook-timestamp", "1614265330"),
            ("webhook-signature", "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="),
        ]);
        assert!(is_signed(&gitlab, &signed, br#"{"test": 2432232314}"#));
        assert!(!is_signed(&gitlab, &signed, b"{}"));
        assert!(is_signed(&gitlab, &headers(&[("x-gitlab-token", &gitlab.secret)]), b"{}"));
        assert!(!is_signed(&gitlab, &headers(&[("x-gitlab-token", "whsec_")]), b"{}"));
        assert!(!is_signed(&gitlab, &HeaderMap::new(), b""));
    }

    #[test]
    fn a_delivery_names_productions_branch_or_a_pull_request() {
        let side = |repo| json!({"ref": "fix", "sha": "0", "repo": repo});
        let pull = |action, head| {
            let sides = (side(head), side(json!({"id": 1})));
            let pull = json!({"number": 7, "state": "open", "head": sides.0, "base": sides.1});
            json!({"action": action, "pull_request": pull}).to_string()
        };
        let merge = |source: Option<u8>| {
            let request = json!({"iid": 7, "action": "update", "state": "opened", "source_branch": "fix",
                "source_project_id": source, "target_project_id": 1});
            json!({"object_attributes": request}).to_string()
        };
        for (event, body, expected) in [
            ("push", r#"{"ref": "refs/heads/main"}"#.to_owned(), "shop"),
            ("push", "payload=%7B%22ref%22%3A+%22refs%2Fheads%2Fmain%22%7D".to_owned(), "shop"),
            ("push", r#"{"ref": "refs/tags/main"}"#.to_owned(), ""),
            ("push", r#"{"ref": "refs/heads/maintenance"}"#.to_owned(), ""),
            ("create", r#"{"ref": "refs/heads/main"}"#.to_owned(), ""),
            ("pull_request", pull("opened", json!({"id": 1})), "shop--pr--7"),
            ("pull_request", pull("synchronize", json!({"id": 2})), "shop--guest--7"),
            ("pull_request", pull("closed", json!(null)), "shop--guest--7"),
            ("pull_request", pull("labeled", json!({"id": 1})), ""),
            ("Push Hook", r#"{"ref": "refs/heads/main"}"#.to_owned(), "shop"),
            ("Merge Request Hook", merge(Some(1)), "shop--pr--7"),
            ("Merge Request Hook", merge(None), "shop--guest--7"),
        ] {
            let (host, name) = match event.ends_with("Hook") {
                true => (GitHost::GitLab, "x-gitlab-event"),
                false => (GitHost::GitHub, "x-github-event"),
            };
            let notice = parse(&linked(host, "").link, &headers(&[(name, event)]), body.as_bytes());
            let name = |it: Notice| it.pull.map_or("shop".to_owned(), |it| it.preview_name("shop"));
            assert_eq!(notice.unwrap().map(name).unwrap_or_default(), expected, "{event} {body}");
        }
    }
}
