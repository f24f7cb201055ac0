//! Scenarios for swarm mode, by the docker CLI and docker-py, that also run on dockerd.
//!
//! Each `cases/TOPIC.txt` holds cases in the format of `isopod_testkit::suite::script`. They run on a
//! swarm of one simulated host, and use the commands of `tools.sh`. `$N` is a name of the case's own,
//! and `$IMG` a BusyBox image.
//!
//! On isopod, each case is the test `TOPIC::NAME`, with a swarm of its own. On dockerd they share one,
//! and a case that `needs` `alone` runs after the others, by itself. `not-on-dockerd.txt` lists the
//! cases that dockerd does not run, with the reasons.
//!
//! `histories.py` generates service histories, and compares their outcomes on both engines.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use isopod_testkit::suite::script::{self, Case};
use isopod_testkit::suite::{Exceptions, Record, run_all};
use isopod_testkit::{Limited, busybox_rootfs, isopod};

const SUITE: &str = env!("CARGO_MANIFEST_DIR");
/// Set for the test's second run, on the simulated host.
const INSIDE: &str = "ISOPOD_SWARM_ENGINE";
const PARALLEL_CASES: usize = 6;

/// Runs cases on one swarm of `isopod` or `dockerd`. It needs root.
///
/// `test` is the calling test's full name. It is run again on the simulated host.
pub fn run(test: &str, engine: &str, cases: &[Case]) -> Result<()> {
    if std::env::var_os(INSIDE).is_some() {
        return run_inside(cases);
    }
    let mut command = Command::new("sh");
    command.arg(format!("{SUITE}/../../../scripts/hosts.sh"));
    command.args(["isolate", "sh", "-c", "hosts create a && on a \"$@\"", "sh"]);
    command.arg(std::env::current_exe()?).args(["--exact", test, "--nocapture"]);
    command.envs([(INSIDE, engine), ("HOSTS_TMPFS", "1"), ("IMG", "bb:1"), ("SUITE", SUITE)]);
    let output = Limited::seconds(1800).output(command.env("ISOPOD_BIN", isopod()))?;
    let printed = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
    Ok(())
}

fn run_inside(cases: &[Case]) -> Result<()> {
    let root = PathBuf::from(std::env::var_os("HOSTS_DIR").context("HOSTS_DIR is not set")?);
    busybox_rootfs(&root.join("rootfs"))?.ok().context("needs busybox-static")?;
    let output =
        Limited::seconds(900).output(Command::new("sh").arg(format!("{SUITE}/start.sh")))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let record = |_, case: &&Case| {
        let began = Instant::now();
        let outcome = Exceptions::default().judge(&case.name, run_case(case, &root));
        Record { name: case.name.clone(), outcome, time: began.elapsed() }
    };
    let report =
        run_all(Vec::from_iter(cases), PARALLEL_CASES, |case| case.has_need("alone"), record);

    let log = fs::read_to_string("/run/engine.log")?;
    let log = Vec::from_iter(log.lines().rev().take(20)).join("\n");
    report.verdict("the swarm suite").map_err(|error| anyhow::anyhow!("{error}\n{log}"))
}

/// Runs `count` generated service histories on both engines, and compares them. It needs root.
pub fn compare_histories(first_seed: u64, count: u64) -> Result<()> {
    let scratch = isopod_testkit::temp_dir("histories")?;
    let rootfs = scratch.path().join("rootfs");
    busybox_rootfs(&rootfs)?.ok().context("needs busybox-static")?;

    let mut command = Command::new("sh");
    command.arg(format!("{SUITE}/../../../scripts/hosts.sh"));
    command.args(["isolate", "sh", &format!("{SUITE}/histories.sh")]);
    command.args([first_seed.to_string(), count.to_string()]).arg(rootfs);
    command.envs([("HOSTS_TMPFS", "1"), ("SUITE", SUITE)]).env("ISOPOD_BIN", isopod());
    let output = Limited::seconds(900 + 60 * count).output(&mut command)?;
    let printed = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
    Ok(())
}

/// Returns the cases that `isopod` or `dockerd` must pass.
pub fn cases(engine: &str) -> Result<Vec<Case>> {
    let mut cases = script::read_directory(format!("{SUITE}/cases"))?;
    let exceptions = fs::read_to_string(format!("{SUITE}/not-on-dockerd.txt"))?;
    for name in exceptions.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let index = cases.iter().position(|case| case.name == name);
        let index =
            index.with_context(|| format!("not-on-dockerd.txt: no case is named {name}"))?;
        if engine == "dockerd" {
            cases.remove(index);
        }
    }
    Ok(cases)
}

/// Runs a case in a directory of its own, and removes its services.
fn run_case(case: &Case, root: &Path) -> Result<()> {
    let name = case.name.replace('/', "-");
    let directory = root.join("cases").join(&name);
    fs::create_dir_all(&directory)?;
    let outcome = case.carry_out(&directory, &[("N", name.clone())], |_| None);
    let tasks = Command::new("clean_up").env("N", name).output()?.stdout;
    outcome.map_err(|error| anyhow::anyhow!("{error:#}\n{}", String::from_utf8_lossy(&tasks)))
}
