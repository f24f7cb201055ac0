//! A small workspace in a temporary Git repository, for the tests of the runner.
//!
//! ```text
//! isopod ─┬─ engine ── base       engine's tests use kit, and run isopod
//!         └─ store                kit's tests use store
//! ```

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

use super::inputs::git;

pub(super) const PLAN: &str = "\
covers isopod/e2e/containers::* engine
covers isopod/e2e/keys::* store
covers engine/* engine store
reads isopod/e2e/manual::* docs/*
only store/store/%::* crates/store/store/tests/cases/%.txt
embeds store crates/store/web/*
inert */DESIGN.md
";

const MANIFEST: &str = r#"[workspace]
resolver = "3"
members = ["crates/isopod", "crates/*/base", "crates/*/engine", "crates/*/store", "crates/*/kit"]

[workspace.dependencies]
base = { path = "crates/foundation/base" }
engine = { path = "crates/engine/engine" }
store = { path = "crates/store/store" }
kit = { path = "crates/testkit/kit" }
"#;

/// The store needs `raft`, which needs `slog`.
const LOCK_FILE: &str = r#"version = 4

[[package]]
name = "base"
version = "0.0.0"

[[package]]
name = "raft"
version = "1.0.0"
source = "registry"
checksum = "11"
dependencies = [
 "slog 2.0.0",
]

[[package]]
name = "slog"
version = "1.0.0"
source = "registry"
checksum = "22"

[[package]]
name = "slog"
version = "2.0.0"
source = "registry"
checksum = "33"

[[package]]
name = "store"
version = "0.0.0"
dependencies = [
 "raft",
]
"#;

/// Each crate's folder, dependencies and dev-dependencies.
const CRATES: [(&str, &[&str], &[&str]); 5] = [
    ("crates/isopod", &["engine", "store"], &[]),
    ("crates/foundation/base", &[], &[]),
    ("crates/engine/engine", &["base"], &["kit"]),
    ("crates/store/store", &[], &[]),
    ("crates/testkit/kit", &[], &["store"]),
];

pub(super) struct Repository {
    pub(super) root: PathBuf,
    _directory: TempDir,
}

impl Repository {
    pub(super) fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let root = directory.path().canonicalize().expect("it exists");
        let repository = Self { root, _directory: directory };

        for (folder, needs, test_needs) in CRATES {
            let name = folder.rsplit('/').next().expect("a name");
            let list = |names: &[&str]| {
                String::from_iter(names.iter().map(|name| format!("{name}.workspace = true\n")))
            };
            let manifest = format!(
                "[package]\nname = \"{name}\"\nedition = \"2024\"\nmetadata.isopod.layer = 0\n\
                 [dependencies]\n{}[dev-dependencies]\n{}",
                list(needs),
                list(test_needs)
            );
            repository.write(&format!("{folder}/Cargo.toml"), &manifest);
            repository.write(&format!("{folder}/src/lib.rs"), "");
        }
        repository.write("Cargo.toml", MANIFEST);
        repository.write("Cargo.lock", LOCK_FILE);
        repository.write(".gitignore", "/target\n");
        repository.write("xtask/test-plan.txt", PLAN);
        repository.write("crates/engine/engine/tests/api.rs", "use isopod_testkit::isopod;\n");

        repository.git(&["init", "--quiet", "--initial-branch=main"]);
        repository.commit();
        repository
    }

    pub(super) fn write(&self, path: &str, text: &str) {
        let path = self.root.join(path);
        fs::create_dir_all(path.parent().expect("a folder")).expect("creates");
        fs::write(path, text).expect("writes");
    }

    pub(super) fn read(&self, path: &str) -> String {
        fs::read_to_string(self.root.join(path)).expect("reads")
    }

    pub(super) fn replace(&self, path: &str, old: &str, new: &str) {
        let text = self.read(path);
        assert!(text.contains(old), "{path} lacks {old}");
        self.write(path, &text.replace(old, new));
    }

    pub(super) fn git(&self, arguments: &[&str]) {
        let settings = ["user.name=test", "user.email=test@example.org", "commit.gpgsign=false"];
        let mut all = Vec::from_iter(settings.into_iter().flat_map(|setting| ["-c", setting]));
        all.extend(arguments);
        git::run(&self.root, &all).expect("git succeeds");
    }

    pub(super) fn commit(&self) {
        self.git(&["add", "--all"]);
        self.git(&["commit", "--quiet", "--no-verify", "--allow-empty", "--message=change"]);
    }
}
