//! Runs `drain` or `replace` on a server behind SSH, and asks its question here.

use std::io::Write;

use anyhow::{Result, ensure};
use isopod_app_cluster::ask;
use isopod_command::Parsed;
use isopod_command::output::{sanitize, stdout};
use isopod_diagnosis::quote;

use crate::operations::add::configuration::Configuration;
use crate::operations::add::remote;

/// `forwarded` names the command's own flags.
pub(super) async fn run(
    host: &str,
    verb: &str,
    flags: &Parsed,
    forwarded: &[&str],
    question: &str,
) -> Result<()> {
    ensure!(
        !flags.given("kubeconfig") && !flags.given("context"),
        "--host uses the server's own kubeconfig"
    );
    let shell = remote(host)?;

    let mut command = Configuration::read(&shell).await?.cluster_command(verb);
    for name in forwarded.iter().chain(&["wait-timeout"]).filter(|name| flags.given(name)) {
        let value = flags.get(name).unwrap_or("true");
        command += &format!(" {}", quote(&format!("--{name}={value}")));
    }
    let node = quote(&flags.operands[0]);

    if flags.on("dry-run") || !flags.on("yes") {
        let plan = shell.run(&format!("{command} --dry-run -- {node}")).await?;
        plan.lines().try_for_each(|line| writeln!(stdout(), "{}", sanitize(line)))?;
    }
    if flags.on("dry-run") {
        return Ok(());
    }
    ask(question, flags.on("yes"))?;

    // Only standard error arrives as it is written.
    shell.run(&format!("{command} --yes -- {node} >&2")).await.map(drop)
}
