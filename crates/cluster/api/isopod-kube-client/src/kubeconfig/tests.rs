//! Merging, overrides, credentials and refusals.

use tempfile::TempDir;

use super::*;

const TWO_OF_EACH: &str = "
contexts: [{name: x, context: {cluster: a, user: u, namespace: shop}}]
clusters:
- name: a
  cluster:
    server: https://a
    extensions: [{name: isopod.io/servers, extension: {urls: ['https://c', 'https://a']}}]
- {name: b, cluster: {server: 'https://b'}}
- {name: broken, cluster: {server: [1]}}
users: [{name: u, user: {token: one}}, {name: v, user: {tokenFile: secret, token: ''}}]
";

fn write(directory: &TempDir, name: &str, text: &str) -> PathBuf {
    let path = directory.path().join(name);
    std::fs::write(&path, text).expect("a file");
    path
}

fn directory() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

fn context(name: &str) -> Overrides<'_> {
    Overrides { context: Some(name), ..Overrides::default() }
}

fn refusal(paths: &[PathBuf], overrides: &Overrides<'_>) -> String {
    let problem = read(paths, overrides).err().expect("a refusal");
    isopod_base::chain(&problem).to_string()
}

#[test]
fn the_first_file_wins_and_paths_are_relative_to_their_file() {
    let directory = directory();
    write(&directory, "ca.crt", "PEM");
    let first = "contexts: [{name: x, context: {cluster: c, user: u}}]\n\
        users: [{name: u, user: {token: one}}]";
    let second = "current-context: x\nusers: [{name: u, user: {token: two}}]\n\
        clusters: [{name: c, cluster: {server: 'https://h/', certificate-authority: ca.crt}}]";
    let paths = [write(&directory, "a", first), write(&directory, "b", second)];

    let config = read(&paths, &Overrides::default()).expect("a config");
    assert_eq!((&*config.server, config.token.as_deref()), ("https://h", Some("one")));
    assert_eq!(config.ca.as_deref(), Some(&b"PEM"[..]));
    assert_eq!(refusal(&paths, &context("y")), "it has no context named \"y\"");
}

#[test]
fn flags_replace_the_cluster_and_the_user() {
    let directory = directory();
    let paths = [write(&directory, "config", TWO_OF_EACH)];
    let own = read(&paths, &context("x")).expect("a config");
    assert_eq!(own.source.expect("listed servers").urls, ["https://c"]);

    let other = read(&paths, &Overrides { user: Some("v"), ..context("x") }).expect("a config");
    assert_eq!((&*other.server, &*other.namespace), ("https://a", "shop"));
    assert_eq!((other.token, other.token_file), (None, Some(directory.path().join("secret"))));
    assert!(other.source.is_none());

    let cluster = |name| Overrides { cluster: Some(name), ..Overrides::default() };
    assert_eq!(read(&paths, &cluster("b")).expect("needs no context").server, "https://b");
    assert_eq!(refusal(&paths, &cluster("z")), "cluster \"z\" does not exist");
    assert!(refusal(&paths, &cluster("broken")).starts_with("the cluster \"broken\" is malformed"));
    assert_eq!(refusal(&paths, &Overrides::default()), "it has no current-context");
}

#[test]
fn users_are_honoured_or_refused() {
    let directory = directory();
    let with_user = |user: &str| {
        let text = format!("users: [{{name: u, user: {user}}}]");
        [write(&directory, "user", &text), write(&directory, "config", TWO_OF_EACH)]
    };

    let plugin = r#"{exec: {command: sh, env: [{name: T, value: t}],
        args: [-c, 'echo "{\"status\": {\"token\": \"$T\"}}"']}}"#;
    let config = read(&with_user(plugin), &context("x")).expect("a config");
    assert_eq!(config.token.as_deref(), Some("t"));
    assert!(read(&with_user("null"), &context("x")).expect("a config").token.is_none());

    for (user, expected) in [
        ("{as: admin}", "as is not supported"),
        ("{client-key-data: '!'}", "client-key-data: Invalid"),
        ("{client-key: gone}", "gone: No such file"),
        ("{exec: {command: 'false', env: null}}", "the credential plugin false gave no credential"),
    ] {
        let refusal = refusal(&with_user(user), &context("x"));
        assert!(refusal.starts_with(expected), "{refusal}");
    }
}

#[test]
fn a_document_may_be_missing_but_not_misshapen() {
    let directory = directory();
    assert!(read_document(&directory.path().join("missing")).expect("null").is_null());
    assert!(read_document(&write(&directory, "empty", "")).expect("null").is_null());
    for text in ["[]", "users: {}", "users: [{name: u, user: 1}]"] {
        assert!(read_document(&write(&directory, "config", text)).is_err(), "{text}");
    }
}
