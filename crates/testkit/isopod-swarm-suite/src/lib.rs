//! Scenarios for swarm mode, by the docker CLI and docker-py, that also run on dockerd.
//!
//! Each `cases/TOPIC.txt` holds cases in the format of `isopod_testkit::suite::script`. They share a
//! swarm of one simulated host, and use the commands of `tools.sh`. `$N` is a name of the case's own,
//! and `$IMG` a BusyBox image. A case that `needs` `alone` runs after the others, by itself.
//!
//! `not-on-dockerd.txt` lists the cases that dockerd does not run, with the reasons.
//! `ISOPOD_SWARM_CASE=TEXT,TEXT` selects the cases whose `TOPIC/NAME` contains one of the texts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use anyhow::{Context, Result, ensure};
use isopod_testkit::suite::script::{self, Case};
use isopod_testkit::{Limited, busybox_rootfs, isopod};

const SUITE: &str = env!("CARGO_MANIFEST_DIR");
/// Set for the test's second run, on the simulated host.
const INSIDE: &str = "ISOPOD_SWARM_ENGINE";
const PARALLEL_CASES: usize = 6;

/// Runs the cases whose names contain one of the texts, on `isopod` or `dockerd`. It needs root.
///
/// `test` is the calling test's full name. It is run again on the simulated host.
pub fn run(test: &str, engine: &str, texts: &[&str]) -> Result<()> {
    if std::env::var_os(INSIDE).is_some() {
        return run_inside(engine, texts);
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

fn run_inside(engine: &str, texts: &[&str]) -> Result<()> {
    let root = PathBuf::from(std::env::var_os("HOSTS_DIR").context("HOSTS_DIR is not set")?);
    busybox_rootfs(&root.join("rootfs"))?.ok().context("needs busybox-static")?;
    let output =
        Limited::seconds(300).output(Command::new("sh").arg(format!("{SUITE}/start.sh")))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let is_alone = |case: &Case| case.needs.iter().any(|need| need == "alone");
    let (alone, shared): (Vec<_>, Vec<_>) = cases(engine, texts)?.into_iter().partition(is_alone);
    let (count, queue, failures) =
        (alone.len() + shared.len(), Mutex::new(shared), Mutex::new(Vec::new()));
    let run = |case: Case| {
        if let Err(error) = run_case(&case, &root) {
            let failure = format!("FAILED {}: {error:#}", case.name);
            failures.lock().expect("no thread panics").push(failure);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..PARALLEL_CASES {
            scope.spawn(|| std::iter::from_fn(|| queue.lock().ok()?.pop()).for_each(run));
        }
    });
    alone.into_iter().for_each(run);
    let failures = failures.into_inner()?;
    let log = fs::read_to_string("/run/engine.log")?;
    let log = Vec::from_iter(log.lines().rev().take(20)).join("\n");
    ensure!(
        failures.is_empty(),
        "{}\n{} of {count} failed\n{log}",
        failures.join("\n"),
        failures.len()
    );
    Ok(())
}

fn cases(engine: &str, texts: &[&str]) -> Result<Vec<Case>> {
    let mut cases = Vec::new();
    for entry in fs::read_dir(format!("{SUITE}/cases"))? {
        let path = entry?.path();
        let topic = path.file_stem().unwrap_or_default().to_string_lossy();
        cases.extend(script::parse(&topic, &fs::read_to_string(&path)?)?);
    }
    cases.sort_by(|a, b| a.name.cmp(&b.name));
    let exceptions = fs::read_to_string(format!("{SUITE}/not-on-dockerd.txt"))?;
    for name in exceptions.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let index = cases.iter().position(|case| case.name == name);
        let index =
            index.with_context(|| format!("not-on-dockerd.txt: no case is named {name}"))?;
        if engine == "dockerd" {
            cases.remove(index);
        }
    }
    let filter = std::env::var("ISOPOD_SWARM_CASE").unwrap_or_else(|_| texts.join(","));
    cases.retain(|case| filter.split(',').any(|text| case.name.contains(text)));
    ensure!(!cases.is_empty(), "no case matches {filter:?}");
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
