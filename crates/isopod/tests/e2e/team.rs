//! The histories of `isopod-app-suite` on simulated machines: see `team/play.py`.

use std::path::Path;
use std::process::Command;

use isopod_app_suite::{History, generate, scenarios};
use isopod_testkit::{Limited, is_root, peer, skip, temp_dir};

use super::users::text;

const PROGRAMS: [&str; 9] =
    ["busybox", "curl", "docker-registry", "git", "nft", "openssl", "python3", "ssh", "sudo"];
const HISTORY_LIMIT_S: u64 = 600;

/// Plays histories on the `engine` or on a `cluster`.
fn play(runtime: &str, histories: impl Iterator<Item = History>) {
    if !is_root() || PROGRAMS.into_iter().any(|program| peer(program).is_none()) {
        return skip("team", &format!("needs root, {}", PROGRAMS.join(", ")));
    }
    let histories = Vec::from_iter(histories);
    let directory = temp_dir("team").expect("a directory");
    let file = directory.path().join("histories.json");
    std::fs::write(&file, serde_json::to_vec(&histories).expect("JSON")).expect("a file");

    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new(root.join("../../scripts/hosts.sh"));
    command.arg("isolate").arg(root.join("tests/e2e/team/play.py")).arg(runtime).arg(file);
    command.env("ISOPOD_BIN", super::isopod()).env("PYTHONDONTWRITEBYTECODE", "1");
    let limit = Limited::seconds(HISTORY_LIMIT_S * histories.len() as u64);
    let output = limit.output(&mut command).expect("the script ends");
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn the_engine_passes_the_application_suite() {
    play("engine", scenarios().into_iter().chain([generate(1)]));
}

#[test]
fn the_cluster_passes_the_application_suite() {
    play("cluster", scenarios().into_iter().chain([generate(1)]));
}

mod long {
    use super::{generate, play};

    #[test]
    fn the_engine_agrees_with_the_model_of_the_record() {
        play("engine", (0..30).map(generate));
    }

    #[test]
    fn the_cluster_agrees_with_the_model_of_the_record() {
        play("cluster", (0..30).map(generate));
    }
}
