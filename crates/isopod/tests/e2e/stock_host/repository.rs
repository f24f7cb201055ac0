//! The signed apt repository of `scripts/release`, served on a stock Debian's loopback address.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use isopod_testkit::vm::Debian;
use isopod_testkit::{Limited, skip, temp_dir};

use super::{copy_project, package, succeed};

const PACKAGES: [&str; 2] = ["curl", "e2fsprogs"];
/// Under emulation, a step with the shop takes minutes.
const STEP_SECONDS: u64 = 3600;
/// The variables that name the folder with the package of each release.
const RELEASE_1B831ED8: &str = "ISOPOD_LAST_RELEASE";
const RELEASE_C87BAABA: &str = "ISOPOD_RELEASED_APPS";
pub(super) const RELEASE_622EE6E9: &str = "ISOPOD_RELEASED_SITE";

#[test]
fn debian_12_installs_only_a_genuine_package() -> Result<()> {
    install("bookworm")
}

#[test]
fn debian_13_installs_only_a_genuine_package() -> Result<()> {
    install("trixie")
}

#[test]
fn an_engine_of_1b831ed8_upgrades_under_the_shops_load() -> Result<()> {
    upgrade("bookworm", RELEASE_1B831ED8, "engine")
}

#[test]
fn a_cluster_of_1b831ed8_upgrades_under_the_shops_load() -> Result<()> {
    upgrade("bookworm", RELEASE_1B831ED8, "cluster")
}

#[test]
fn an_engine_of_c87baaba_upgrades_on_debian_12() -> Result<()> {
    upgrade("bookworm", RELEASE_C87BAABA, "engine")
}

#[test]
fn a_cluster_of_c87baaba_upgrades_on_debian_12() -> Result<()> {
    upgrade("bookworm", RELEASE_C87BAABA, "cluster")
}

#[test]
fn an_engine_of_c87baaba_upgrades_on_debian_13() -> Result<()> {
    upgrade("trixie", RELEASE_C87BAABA, "engine")
}

#[test]
fn a_cluster_of_c87baaba_upgrades_on_debian_13() -> Result<()> {
    upgrade("trixie", RELEASE_C87BAABA, "cluster")
}

fn install(suite: &str) -> Result<()> {
    let Some(machine) = boot(suite, |_| Ok(()))? else { return Ok(()) };
    machine.run("root", "bash /srv/shop/repository.sh refuse_changed_package install_and_run")?;
    Ok(())
}

/// Upgrades from an earlier release under the shop's load. `release_variable` names the folder with
/// that release's package, and `target` is `engine` or `cluster`.
fn upgrade(suite: &str, release_variable: &str, target: &str) -> Result<()> {
    let add = |files: &Path| add_shop_and_release(files, release_variable);
    let Some(machine) = boot(suite, add)? else { return Ok(()) };
    let steps = |names: &str| {
        let script = format!("TARGET={target} bash /srv/shop/repository.sh {names}");
        machine.run_within(STEP_SECONDS, "root", &script)
    };
    steps("deploy_with_last_release")?;

    // The client trusts only the old release's CA.
    let work = temp_dir("client")?;
    std::fs::write(work.path().join("ca.pem"), machine.run("root", "cat /srv/ca.pem")?)?;
    std::fs::write(work.path().join("orders"), "")?;
    let client = |script: &str| {
        let mut shell = machine.network().command("sh");
        shell.args(["-ec", script]).arg(checkout().join("examples/shop/load.py"));
        succeed_in(work.path(), &mut shell)
    };
    // If the file cannot be read, the count does not grow, and `await_orders` fails the test.
    let order_count = || {
        let orders = std::fs::read_to_string(work.path().join("orders"));
        orders.map_or(0, |orders| orders.lines().count())
    };
    let await_orders = || {
        let wanted = order_count() + 5;
        machine.wait_for("five more orders", || order_count() >= wanted)
    };

    // The client places orders throughout the upgrade, until the file `done` appears.
    let flags = "https://shop.localhost orders --address 127.0.0.1 --ca ca.pem";
    let write = format!(
        r#""$0" write {flags} --rate 2 & until [ -e done ]; do sleep 1; done; kill $!; wait $!"#
    );
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| client(&write));
        let upgraded = await_orders().and_then(|()| {
            steps("upgrade")?;
            await_orders()?;
            steps("check_certificate check_releases")?;
            await_orders()
        });
        std::fs::write(work.path().join("done"), "")?;
        let written = writer.join().expect("no panic");
        upgraded.and(written)
    })?;

    // No order that the shop has accepted may be lost.
    client(&format!(r#""$0" check {flags}"#))?;
    steps("check_backups").map(drop)
}

fn succeed_in(directory: &Path, command: &mut Command) -> Result<()> {
    let output = Limited::seconds(STEP_SECONDS).output(command.current_dir(directory))?;
    let text = super::super::users::text(&output);
    anyhow::ensure!(output.status.success(), "{text}");
    // The counts of orders belong in the test's log.
    writeln!(std::io::stderr(), "{text}")?;
    Ok(())
}

/// Boots a machine that serves the repository, or returns `None` if the test is skipped.
/// `add` puts further files into the directory that becomes the machine's `/srv`.
fn boot(suite: &str, add: impl Fn(&Path) -> Result<()>) -> Result<Option<Debian>> {
    if let Some(reason) = Debian::missing_prerequisite() {
        skip("the apt repository", &reason);
        return Ok(None);
    }
    let files = temp_dir("files")?;
    let repository = files.path().join("dist");
    package(&repository)?;
    sign(&repository)?;
    copy_project(files.path())?;
    add(files.path())?;

    let machine = Debian::boot(suite, &PACKAGES, &[443], files.path())?;
    machine.run("root", "bash /srv/shop/repository.sh serve")?;
    Ok(Some(machine))
}

/// Makes a folder of packages a repository, with a key that is then thrown away.
fn sign(repository: &Path) -> Result<()> {
    let keys = temp_dir("keys")?;
    let script = r#"trap 'gpgconf --kill all' EXIT
        gpg --batch --passphrase '' --quick-generate-key test@example.org ed25519 sign never
        "$0" --sign-only --key test@example.org --url http://127.0.0.1:8000 "$1""#;
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).arg(checkout().join("scripts/release")).arg(repository);
    succeed(shell.env("GNUPGHOME", keys.path()))
}

fn add_shop_and_release(files: &Path, variable: &str) -> Result<()> {
    copy_package(variable, &files.join("last.deb"))?;
    // The upgrade notes send 0.1 through 0.3.0, the last release that takes over its ports.
    if variable == RELEASE_1B831ED8 {
        copy_package(RELEASE_622EE6E9, &files.join("between.deb"))?;
    }

    let example = checkout().join("examples/shop");
    std::fs::copy(crate::shop::long::base_image(&example), files.join("shop-base.tar"))?;
    succeed(Command::new("cp").arg("-r").arg(example).arg(files.join("app")))
}

/// Copies the package of the release whose folder a variable names.
pub(super) fn copy_package(variable: &str, target: &Path) -> Result<()> {
    let released = std::env::var_os(variable).with_context(|| {
        format!("{variable} is not set: scripts/test --long builds that release")
    })?;
    let mut copy = Command::new("sh");
    copy.args(["-c", r#"cp "$0"/isopod_*_amd64.deb "$1""#]);
    succeed(copy.arg(released).arg(target))
}

fn checkout() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}
