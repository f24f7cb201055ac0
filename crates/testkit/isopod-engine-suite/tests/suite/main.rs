//! The suite against isopod, each topic as a test with an engine of its own, and against Debian's
//! dockerd, to know that the suite is right.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use isopod_engine_suite::{Kind, Options, cases, run};
use isopod_testkit::harness::{self, Test};
use isopod_testkit::suite::{Exceptions, Selection};
use isopod_testkit::{is_root, isopod, peer, peer_version, skip};

fn main() -> Result<ExitCode> {
    let topics = BTreeSet::from_iter(cases::all()?.iter().map(|case| case.topic().to_owned()));
    let mut tests = Vec::new();
    for topic in topics {
        tests.push(Test::new(format!("isopod::{topic}"), move |_| on_isopod(&topic)));
    }
    tests.push(Test::new("dockerd_passes_but_for_the_exceptions", |_| on_dockerd()));
    harness::run(tests)
}

fn on_isopod(topic: &str) -> Result<()> {
    let selection = Selection { filters: vec![format!("{topic}/")], ..Selection::default() };
    judge("engine suite on isopod", &Kind::Isopod(isopod()), selection)
}

fn on_dockerd() -> Result<()> {
    let name = "engine suite on dockerd";
    let besides = match peer_version("dockerd") {
        Some([20, _]) => include_str!("../../exceptions-dockerd-20.txt"),
        Some([26, _]) => include_str!("../../exceptions-dockerd-26.txt"),
        Some([28, _]) => include_str!("../../exceptions-dockerd-28.txt"),
        Some(_) => return skipped(name, "there is no list of exceptions for this version"),
        None => return skipped(name, "dockerd is not installed"),
    };
    let exceptions =
        Exceptions::parse(&[include_str!("../../exceptions-dockerd.txt"), besides].concat())?;
    judge(name, &Kind::Dockerd, Selection { exceptions, ..Selection::default() })
}

fn judge(name: &str, kind: &Kind, selection: Selection) -> Result<()> {
    if !is_root() {
        return skipped(name, "needs root");
    }
    let programs = ["docker", "busybox", "unshare", "jq"];
    if let Some(missing) = programs.into_iter().find(|program| peer(program).is_none()) {
        return skipped(name, &format!("{missing} is not installed"));
    }

    let program = PathBuf::from(env!("CARGO_BIN_EXE_isopod-engine-suite"));
    run(kind, &Options { selection, program, ..Options::default() })?.verdict(name)
}

fn skipped(name: &str, reason: &str) -> Result<()> {
    skip(name, reason);
    Ok(())
}
