//! Long series of releases with small stand-in programs: see the scripts in `histories/`.

use std::path::Path;
use std::process::Command;

use isopod_testkit::{Limited, is_root, peer, skip};

use super::users::text;

/// Runs a script on simulated hosts, if the `programs` that it needs are installed.
fn run(script: &str, programs: &[&str], arguments: impl IntoIterator<Item = u32>) {
    if !is_root() || programs.iter().any(|program| peer(program).is_none()) {
        return skip(script, &format!("needs root, {}", programs.join(", ")));
    }

    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new(root.join("../../scripts/hosts.sh"));
    command.arg("isolate").arg(root.join("tests/e2e/histories").join(script));
    command.args(arguments.into_iter().map(|number| number.to_string()));
    command.env("ISOPOD_BIN", super::isopod());

    let output = Limited::seconds(7200).output(&mut command).expect("the script ends");
    assert!(output.status.success(), "{}", text(&output));
}

mod peers {
    /// `HISTORIES_SEED` is the first seed. `HISTORIES_VERBOSE` also prints the histories that pass.
    #[test]
    fn the_site_is_never_down_where_compose_serves() {
        let first = std::env::var("HISTORIES_SEED").map_or(1, |it| it.parse().expect("a number"));
        let programs = ["busybox", "docker", "docker-compose", "dockerd", "nft", "python3"];
        super::run("compare.py", &programs, (first..).take(100));
    }
}

mod long {
    #[test]
    fn five_hundred_releases_do_not_fill_the_disk() {
        super::run("growth.sh", &["bash", "busybox", "curl", "nft"], [500]);
    }
}
