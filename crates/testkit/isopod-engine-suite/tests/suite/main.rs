//! The suite against Debian's dockerd, to know that the suite is right, and against isopod.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use isopod_engine_suite::{Kind, Options, run};
use isopod_testkit::suite::{Exceptions, Selection};
use isopod_testkit::{is_root, isopod, peer, peer_version, skip};

/// One engine at a time: both use the machine as if it were theirs.
static ALONE: Mutex<()> = Mutex::new(());

fn judge(name: &str, kind: &Kind, exceptions: &str) {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let exceptions = Exceptions::parse(exceptions).expect("a list of exceptions");
    let options = Options {
        selection: Selection { exceptions, ..Selection::default() },
        program: PathBuf::from(env!("CARGO_BIN_EXE_isopod-engine-suite")),
        ..Options::default()
    };
    let report = run(kind, &options).expect("the suite runs");
    report.verdict(name).expect("no case fails");
}

/// What a run needs of the machine, or why it cannot be.
fn missing() -> Option<String> {
    if !is_root() {
        return Some("needs root".into());
    }
    ["docker", "busybox", "unshare", "jq"]
        .into_iter()
        .find(|program| peer(program).is_none())
        .map(|program| format!("{program} is not installed"))
}

#[test]
fn isopod_passes() {
    let name = "engine suite on isopod";
    match missing() {
        Some(reason) => skip(name, &reason),
        None => judge(name, &Kind::Isopod(isopod()), ""),
    }
}

#[test]
fn dockerd_passes_but_for_the_exceptions() {
    let name = "engine suite on dockerd";
    if let Some(reason) = missing() {
        return skip(name, &reason);
    }
    let besides = match peer_version("dockerd") {
        Some([20, _]) => include_str!("../../exceptions-dockerd-20.txt"),
        Some([26, _]) => include_str!("../../exceptions-dockerd-26.txt"),
        Some(_) => return skip(name, "there is no list of exceptions for this version"),
        None => return skip(name, "dockerd is not installed"),
    };
    judge(name, &Kind::Dockerd, &[include_str!("../../exceptions-dockerd.txt"), besides].concat());
}
