//! The default and the long cases again, inside a stock Debian in a virtual machine: systemd, shared
//! mounts, cgroup v2, AppArmor, ufw, and a distribution's kernel, which has WireGuard.
//!
//! The machine runs a copy of this test program. `ISOPOD_TEST_ONLY` selects cases by a part of
//! their names, or several parts with spaces between them.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use isopod_cluster_suite::hosts;
use isopod_testkit::harness::Test;
use isopod_testkit::suite::script::Case;
use isopod_testkit::vm::Debian;
use isopod_testkit::{Limited, isopod, peer, skip, temp_dir};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");
const NAT_SCRIPT: &str = "crates/isopod/tests/e2e/wireguard.sh";
/// What the cases read from the repository.
const SOURCES: [&str; 6] = [
    "crates/testkit/isopod-cluster-suite",
    "crates/operations/isopod-backup/testdata",
    "crates/shared/isopod-proxy/tests/load.py",
    "examples",
    "scripts",
    NAT_SCRIPT,
];
/// The variables that name the folders with earlier releases, for the cases in `upgrade.txt`.
const RELEASES: [&str; 3] = ["ISOPOD_RELEASED", "ISOPOD_RELEASED_APPS", "ISOPOD_RELEASED_SITE"];
const PACKAGES: [&str; 18] = [
    "bind9-dnsutils",
    "curl",
    "docker-registry",
    "e2fsprogs",
    "git",
    "jq",
    "nftables",
    "openssh-client",
    "openssl",
    "pebble",
    "postgresql",
    "skopeo",
    "socat",
    "strace",
    "tcpdump",
    "ufw",
    "wget",
    "wireguard-tools",
];
/// The machine has neither the originals nor QEMU, and its kernel is Linux 6.1.
const UNMET_NEEDS: [&str; 4] = ["peers", "standalone", "drbd", "linux-6.3"];
/// Where the cases in the machine note their skips.
const SKIPS: &str = "/tmp/skips";
/// More than a case gives itself, so that it can say where it hangs.
const CASE_SECONDS: u64 = 2000;
const LONG_CASE_SECONDS: u64 = 7400;
const NAT_SECONDS: u64 = 5400;

pub(crate) fn tests() -> Result<Vec<Test>> {
    let on_one_node = runnable(isopod_cluster_suite::cases()?);
    let (long_on_hosts, default_on_hosts): (Vec<Case>, Vec<Case>) =
        runnable(hosts::cases()?).into_iter().partition(|case| case.has_need("long"));

    let mut tests = vec![
        Test::new("long::debian::hosts", move |test| run_cases(test, "hosts::", &default_on_hosts)),
        Test::new("long::debian::agents_behind_nat", run_behind_nat),
    ];
    tests.extend(test_each_file("one_node", "", &on_one_node));
    tests.extend(test_each_file("hosts_long", "hosts::", &long_on_hosts));
    Ok(tests)
}

fn runnable(mut cases: Vec<Case>) -> Vec<Case> {
    cases.retain(|case| !UNMET_NEEDS.iter().any(|need| case.has_need(need)));
    cases
}

/// Returns a test for each file of cases. A single one would take longer than the runner allows, and
/// one failure would cost a rerun of all cases.
fn test_each_file(group: &str, prefix: &'static str, cases: &[Case]) -> Vec<Test> {
    let files = BTreeSet::from_iter(cases.iter().map(file_of));
    let test_of = |file: &str| {
        let cases = Vec::from_iter(cases.iter().filter(|case| file_of(case) == file).cloned());
        Test::new(format!("long::debian::{group}::{file}"), move |test| {
            run_cases(test, prefix, &cases)
        })
    };
    files.into_iter().map(test_of).collect()
}

fn file_of(case: &Case) -> &str {
    case.name.split_once('/').map_or(&case.name, |(file, _)| file)
}

/// Runs `cases`, whose tests' names begin with `prefix`.
fn run_cases(test: &str, prefix: &str, cases: &[Case]) -> Result<()> {
    let Some(machine) = boot(test)? else { return Ok(()) };
    // An empty part selects every case.
    let only = std::env::var("ISOPOD_TEST_ONLY").unwrap_or_default();

    let releases = RELEASES.map(|variable| format!("{variable}=/srv/{variable}")).join(" ");
    // Shifting a program's clock needs its symbols, which the release build lacks.
    let variables = format!("{releases} ISOPOD_BIN=/srv/isopod ISOPOD_TEST_CLOCKS=0");
    machine.run("root", &format!("touch {SKIPS}"))?;
    let mut failed = Vec::new();
    for case in cases {
        let name = format!("{prefix}{}", case.test_name());
        if !only.split(' ').any(|part| name.contains(part)) {
            continue;
        }

        let seconds = if case.has_need("long") { LONG_CASE_SECONDS } else { CASE_SECONDS };
        let script = format!("{variables} ISOPOD_TEST_SKIPS={SKIPS} /srv/suite --exact {name}");
        match machine.run_within(seconds, "root", &script) {
            Ok(output) if output.ends_with("1 passed, 0 failed") => continue,
            Ok(output) => writeln!(std::io::stderr(), "{output}")?,
            Err(error) => writeln!(std::io::stderr(), "{error:#}")?,
        }
        failed.push(name);
    }
    ensure!(failed.is_empty(), "failed on Debian: {}", failed.join(" "));

    // The harness counts a case that skips as passed.
    let skips = machine.run("root", &format!("cat {SKIPS}"))?;
    ensure!(skips.is_empty(), "skipped on Debian:\n{skips}");
    Ok(())
}

/// The machine has no wireguard-go, so the cluster uses the kernel's WireGuard.
fn run_behind_nat(test: &str) -> Result<()> {
    let Some(machine) = boot(test)? else { return Ok(()) };
    let script = format!(
        "export ISOPOD_BIN=/srv/isopod HOSTS_TMPFS=1
         sh /srv/repository/scripts/hosts.sh isolate sh /srv/repository/{NAT_SCRIPT}"
    );
    let steps = machine.run_within(NAT_SECONDS, "root", &script)?;
    Ok(writeln!(std::io::stderr(), "{steps}")?)
}

/// Boots a machine that has isopod, this program and the sources that it reads.
fn boot(test: &str) -> Result<Option<Debian>> {
    if let Some(reason) = Debian::missing_prerequisite() {
        skip(test, &reason);
        return Ok(None);
    }

    let files = temp_dir("files")?;
    std::fs::copy(isopod(), files.path().join("isopod"))?;
    std::fs::copy(std::env::current_exe()?, files.path().join("suite"))?;
    // Debian's package would also start dockerd. The swarm's cases need only the client.
    let docker = peer("docker").context("needs the docker command")?;
    std::fs::copy(docker, files.path().join("docker"))?;
    for variable in RELEASES {
        copy_release(variable, files.path())?;
    }
    copy_sources(&files.path().join("repository"))?;
    let machine = Debian::boot_large("bookworm", &PACKAGES, files.path())?;

    // This program knows the sources by the path at which it was built.
    let repository = Path::new(REPOSITORY).canonicalize()?;
    let prepare = format!(
        "mkdir -p '{0}'
         mount --bind /srv/repository '{0}'
         ln -s /srv/docker /usr/local/bin/
         systemctl disable --now docker-registry postgresql
         ufw allow 22/tcp
         ufw --force enable
         aa-enabled
         test -f /sys/fs/cgroup/cgroup.controllers",
        repository.display()
    );
    machine.run("root", &prepare)?;
    Ok(Some(machine))
}

fn copy_sources(target: &Path) -> Result<()> {
    std::fs::create_dir(target)?;
    let mut copy = Command::new("cp");
    copy.current_dir(REPOSITORY).args(["-a", "--parents"]).args(SOURCES).arg(target);
    let output = Limited::HANG.output(&mut copy)?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Copies an earlier release, if it has been built. Without it, only the cases that need it fail.
fn copy_release(variable: &str, files: &Path) -> Result<()> {
    let Some(folder) = std::env::var_os(variable).filter(|it| Path::new(it).is_dir()) else {
        return Ok(());
    };
    let mut copy = Command::new("cp");
    let output = Limited::HANG.output(copy.arg("-a").arg(folder).arg(files.join(variable)))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
