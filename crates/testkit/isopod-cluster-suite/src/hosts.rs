//! Cases on several simulated hosts.
//!
//! Each case of `hosts/TOPIC.txt` runs by itself under `scripts/hosts.sh isolate`, and creates the
//! hosts that it needs. It has that script's commands and those of `tools.sh`, in the Kubernetes
//! namespace `default`. `$CASES` and `$HOSTS` name the two folders of cases.
//!
//! A case that `needs` `long` or `peers` belongs to that tier of `scripts/test`.
//! `ISOPOD_CLUSTER_CASE=TEXT` selects cases of any tier by `TOPIC/NAME`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use isopod_testkit::suite::script::{self, Case};
use isopod_testkit::{Limited, isopod};

use crate::{CASES, LOG_LINES, install_tools, needs};

const HOSTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/hosts");
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../scripts/hosts.sh");
/// Set for the test's second run, inside the namespaces. It names the case.
const INNER_CASE: &str = "ISOPOD_HOSTS_CASE";
const TIERS: [&str; 2] = ["long", "peers"];

/// Runs the cases of a tier, or without one the default cases. It needs root.
///
/// `test` is the calling test's full name. It is run again for each case.
pub fn run(test: &str, tier: Option<&str>) -> Result<()> {
    let mut cases = read_cases()?;
    if let Ok(name) = std::env::var(INNER_CASE) {
        return run_inside(cases.iter().find(|case| case.name == name).context("no such case")?);
    }
    let filter = std::env::var("ISOPOD_CLUSTER_CASE").ok();
    cases.retain(|case| match &filter {
        Some(text) => tier.is_none() && case.name.contains(text),
        None => TIERS.into_iter().find(|tier| needs(case, tier)) == tier,
    });
    ensure!(!cases.is_empty() || tier.is_some(), "no case matches {filter:?}");
    let failures = cases.iter().filter_map(|case| {
        let error = enter(test, case).err()?;
        Some(format!("FAILED {}: {error:#}", case.name))
    });
    let failures = Vec::from_iter(failures);
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn read_cases() -> Result<Vec<Case>> {
    let mut cases = Vec::new();
    for entry in fs::read_dir(HOSTS)? {
        let entry = entry?;
        if let Some(topic) = entry.file_name().to_string_lossy().strip_suffix(".txt") {
            cases.extend(script::parse(topic, &fs::read_to_string(entry.path())?)?);
        }
    }
    cases.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(cases)
}

fn enter(test: &str, case: &Case) -> Result<()> {
    let mut command = Command::new("sh");
    command.args([SCRIPT, "isolate"]).arg(std::env::current_exe()?).args(["--exact", test]);
    command.env(INNER_CASE, &case.name).env("ISOPOD_BIN", isopod()).env("ISOPOD", isopod());
    command.envs([("CASES", CASES), ("HOSTS", HOSTS), ("HOSTS_TMPFS", "1")]);
    let output =
        Limited::seconds(if needs(case, "long") { 7200 } else { 900 }).output(&mut command)?;
    let printed = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
    Ok(())
}

fn run_inside(case: &Case) -> Result<()> {
    let root = PathBuf::from(std::env::var_os("HOSTS_DIR").context("HOSTS_DIR is not set")?);
    install_tools(&root.join("bin"), &root.join("rootfs"))?;
    let directory = root.join("case");
    fs::create_dir(&directory)?;
    case.carry_out(&directory, &[("NAMESPACE", "default".into())], |_| None)
        .map_err(|error| anyhow::anyhow!("{error:#}\n{}", logs(&root)))
}

/// Returns the end of each host's log.
fn logs(root: &Path) -> String {
    let read = |path: PathBuf| fs::read_to_string(path).unwrap_or_default();
    let tail = |name: &str| {
        let text = read(root.join(name).join("console"));
        let lines = Vec::from_iter(text.lines());
        format!("--- {name}\n{}\n", lines[lines.len().saturating_sub(LOG_LINES / 2)..].join("\n"))
    };
    read(root.join("names")).lines().map(tail).collect()
}
