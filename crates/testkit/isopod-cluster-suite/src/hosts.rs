//! Cases on several simulated hosts.
//!
//! Each case of `hosts/TOPIC.txt` runs by itself under `scripts/hosts.sh isolate`, and creates the
//! hosts that it needs. It has that script's commands and those of `tools.sh`, in the Kubernetes
//! namespace `default`. `$CASES` and `$HOSTS` name the two folders of cases.
//!
//! Each case is the test `hosts::TOPIC::NAME`. One that `needs` `long` or `peers` belongs to that
//! tier of `scripts/test`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use isopod_testkit::suite::script::{self, Case};
use isopod_testkit::{Limited, isopod};

use crate::{CASES, LOG_LINES, install_tools};

const HOSTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/hosts");
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../scripts/hosts.sh");
/// The systems of emulated machines that a case can name among its needs.
const VM_SYSTEMS: [&str; 4] = ["bookworm", "trixie", "host-os", "shop-base"];
/// Set for the test's second run, inside the namespaces.
const INSIDE: &str = "ISOPOD_HOSTS_INSIDE";

/// Returns the cases for several hosts.
pub fn cases() -> Result<Vec<Case>> {
    script::read_directory(HOSTS)
}

/// Runs a case. It needs root.
///
/// `test` is the calling test's full name. It is run again inside the namespaces.
pub fn run(test: &str, case: &Case) -> Result<()> {
    if std::env::var_os(INSIDE).is_some() { run_inside(case) } else { enter(test, case) }
}

/// Runs the test again, inside new namespaces.
fn enter(test: &str, case: &Case) -> Result<()> {
    let mut command = Command::new("sh");
    command.args([SCRIPT, "isolate"]).arg(std::env::current_exe()?).args(["--exact", test]);
    command.env(INSIDE, "1").env("ISOPOD_BIN", isopod()).env("ISOPOD", isopod());
    command.envs([("CASES", CASES), ("HOSTS", HOSTS), ("HOSTS_TMPFS", "1")]);
    if case.has_need("drbd") {
        command.env("VM_SYSTEMS", vm_systems(case)?);
        // The machines' disks take gigabytes.
        command.env_remove("HOSTS_TMPFS");
    }
    let output =
        Limited::seconds(if case.has_need("long") { 7200 } else { 1800 }).output(&mut command)?;
    let printed = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
    Ok(())
}

/// Builds the systems that a case needs for `replicas-vm.sh`, and returns their cache directory.
/// Building needs the network, so it must happen before the case enters its namespaces.
fn vm_systems(case: &Case) -> Result<PathBuf> {
    let cache = std::env::home_dir().context("HOME is not set")?.join(".cache/isopod-testkit");
    fs::create_dir_all(&cache)?;
    let lock = fs::File::create(cache.join("drbd.lock"))?;
    lock.lock()?;

    let directory = cache.join("drbd-systems");
    for system in VM_SYSTEMS.into_iter().filter(|system| case.has_need(system)) {
        let mut command = Command::new("sh");
        command.args(["-ec", r#". "$HOSTS/replicas-vm.sh"; vm_system "$0""#, system]);
        command.env("HOSTS", HOSTS).env("VM_SYSTEMS", &directory).env("ISOPOD_BIN", isopod());
        let output = Limited::seconds(3600).output(&mut command)?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(directory)
}

fn run_inside(case: &Case) -> Result<()> {
    let root = PathBuf::from(std::env::var_os("HOSTS_DIR").context("HOSTS_DIR is not set")?);
    install_tools(&root.join("bin"), &root.join("rootfs"))?;
    let directory = root.join("case");
    fs::create_dir(&directory)?;
    case.carry_out(&directory, &[("NAMESPACE", "default".into())], |_| None)
        .map_err(|error| anyhow::anyhow!("{error:#}\n{}", logs(&root)))
}

/// Returns the end of each host's log. This only adds to the report of a failure, so a file that
/// cannot be read counts as empty.
fn logs(root: &Path) -> String {
    let read = |path: PathBuf| fs::read_to_string(path).unwrap_or_default();
    let tail = |name: &str| {
        let text = read(root.join(name).join("console"));
        let lines = Vec::from_iter(text.lines());
        format!("--- {name}\n{}\n", lines[lines.len().saturating_sub(LOG_LINES / 2)..].join("\n"))
    };
    read(root.join("names")).lines().map(tail).collect()
}
