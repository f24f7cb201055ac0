//! The store of uploads, with honest clients and with careless ones.

use isopod_base::Digest;
use serde_json::{Value, json};

use super::*;

struct Server {
    uploads: Uploads,
    data_root: tempfile::TempDir,
}

impl Server {
    fn new() -> Self {
        let data_root = tempfile::tempdir().unwrap();
        Self { uploads: Uploads::of(data_root.path(), "shop"), data_root }
    }

    fn send(&self, content: &str) -> String {
        let body = format!("{} {}\n{content}", digest(content), content.len());
        self.uploads.receive(body.as_bytes()).unwrap();
        digest(content)
    }

    fn terms(&self, manifest: Value) -> Up {
        Up { source: self.send(&manifest.to_string()), ..Up::default() }
    }

    fn missing(&self, source: &str) -> Vec<String> {
        Vec::from_iter(self.uploads.missing(source).unwrap().blobs)
    }

    fn age(&self, digest: &str, age: Duration) {
        self.uploads.open(digest).unwrap().set_modified(SystemTime::now() - age).unwrap();
    }
}

fn digest(content: &str) -> String {
    Digest::sha256(content.as_bytes()).hex().to_owned()
}

fn code<T>(result: Result<T>) -> Option<Code> {
    result.err().map(|error| crate::problem_of(&error).code)
}

#[test]
fn only_missing_blobs_are_asked_for_and_the_files_last_for_one_operation() {
    let server = Server::new();
    let manifest = json!({
        "a/page": {"file": digest("one")},
        "a/b/run": {"executable": digest("two")},
        "a/link": {"link": "page"},
        "empty": "directory",
    });
    assert_eq!(server.missing(&digest(&manifest.to_string())), [digest(&manifest.to_string())]);

    let terms = server.terms(manifest);
    server.send("one");
    assert_eq!(server.missing(&terms.source), [digest("two")]);
    assert_eq!(code(server.uploads.lay_out(&terms)), Some(Code::NotFound));

    server.send("two");
    let layout = server.uploads.lay_out(&terms).unwrap();
    let top = layout.0.clone();
    let mode = |name: &str| top.join(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(fs::read(top.join("a/link")).unwrap(), b"one");
    assert_eq!(["a/page", "a/b/run", "a/b", "empty"].map(mode), [0o644, 0o755, 0o755, 0o755]);

    drop(layout);
    assert!(!top.exists());
}

#[test]
fn nothing_is_written_outside_the_layout() {
    let server = Server::new();
    let file = json!({"file": server.send("")});
    for manifest in [
        json!({"../a": file}),
        json!({"/a": file}),
        json!({"a//b": file}),
        json!({"a": {"link": ".."}, "a/b": file}),
        json!({"a": {"file": "../../blobs"}}),
        json!({".isopod-ignored": {"link": "a"}}),
        json!(["a"]),
    ] {
        let terms = server.terms(manifest.clone());
        assert_eq!(code(server.uploads.lay_out(&terms)), Some(Code::Invalid), "{manifest}");
    }

    let mut terms = server.terms(json!({}));
    terms.project.env_files.push("../a".to_owned());
    assert_eq!(check_terms(&terms).unwrap_err().code, Code::Invalid);
}

#[test]
fn a_body_that_is_cut_or_wrong_stores_nothing() {
    let server = Server::new();
    let whole = format!("{} 3\none", digest("one"));
    for length in 1..whole.len() {
        assert_eq!(code(server.uploads.receive(&whole.as_bytes()[..length])), Some(Code::Invalid));
    }
    let huge = format!("{} {}\n", digest("one"), FILE_BYTES_MAX + 1);
    assert_eq!(code(server.uploads.receive(huge.as_bytes())), Some(Code::TooLarge));
    assert_eq!(server.uploads.home.join("blobs").read_dir().unwrap().count(), 0);
}

#[test]
fn a_blob_that_a_power_cut_has_emptied_is_asked_for_again() {
    let server = Server::new();
    let terms = server.terms(json!({"a": {"file": server.send("one")}}));
    fs::write(server.uploads.blob(&digest("one")).unwrap(), "").unwrap();

    assert_eq!(code(server.uploads.lay_out(&terms)), Some(Code::NotFound));
    assert_eq!(server.missing(&terms.source), [digest("one")]);
}

#[test]
fn blobs_go_once_they_are_superseded_or_unused() {
    let server = Server::new();
    let [needed, old, recent] = ["needed", "old", "recent"].map(|it| server.send(it));
    let terms = server.terms(json!({"a": {"file": needed}}));
    let has = |digest: &String| server.uploads.open(digest).is_ok();

    server.age(&needed, 2 * SUPERSEDED_AGE);
    server.age(&old, 2 * SUPERSEDED_AGE);
    server.uploads.lay_out(&terms).unwrap();
    assert_eq!([&needed, &old, &recent].map(has), [true, false, true]);

    server.age(&needed, 2 * UNUSED_AGE);
    expire(server.data_root.path()).unwrap();
    assert_eq!([&needed, &recent].map(has), [false, true]);
}
