//! The proxy of a real engine, with pebble as the CA and curl as the client.

use std::process::Command;

use anyhow::{Result, ensure};
use isopod_testkit::suite::script::install_await;
use isopod_testkit::{
    Limited, busybox_rootfs, is_root, isopod, peer, remove_cgroups, skip, temp_dir,
};

#[test]
fn a_compose_project_is_served_with_https() -> Result<()> {
    let boots = [include_str!("first-boot.sh"), include_str!("second-boot.sh")];
    run("a_compose_project_is_served_with_https", &boots)
}

#[test]
fn a_site_survives_mistakes_rivals_and_upgrades() -> Result<()> {
    run("a_site_survives_mistakes_rivals_and_upgrades", &[include_str!("operation.sh")])
}

/// Runs each script as one boot of a machine.
fn run(name: &str, boots: &[&str]) -> Result<()> {
    let scratch = temp_dir("proxy")?;
    let top = scratch.path();
    if !is_root() || peer("pebble").is_none() || busybox_rootfs(&top.join("rootfs"))?.is_err() {
        skip(name, "needs root, pebble and busybox-static");
        return Ok(());
    }
    install_await(top)?;
    let cgroup = format!("isopod-proxy-{}", &isopod_base::id::full()[..12]);

    for &boot in boots {
        // Everything ends with the shell's namespaces, as at a power cut.
        let mut command = Command::new("unshare");
        command.args(["--net", "--mount", "--pid", "--kill-child", "--mount-proc", "bash", "-c"]);
        command.arg([include_str!("prelude.sh"), boot].concat()).current_dir(top);
        command.env("ISOPOD", isopod()).env("CGROUP", &cgroup);
        let output = Limited::seconds(900).output(&mut command);
        Limited::HANG.until("the cgroups' removal", || remove_cgroups(&cgroup))?;

        let output = output?;
        let read = |name| std::fs::read_to_string(top.join(name)).unwrap_or_default();
        let trace = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{trace}\n{}\n{}", read("said"), read("engine.log"));
    }
    Ok(())
}
