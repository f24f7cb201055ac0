//! `isopod kube-project`: the entry points that other processes and machines start.
//!
//! Earlier versions of isopod run `dial` and the `move-` commands over SSH, so their names must stay.

use anyhow::{Context, Result};
use isopod_command::output::print_json;
use isopod_command::{Flag, Operands, Parsed, text};
use isopod_kube_client::Client;

use crate::compose::{history, release};
use crate::moving::machines;
use crate::server::{self, Policy};
use crate::{Action, Address, FLAGS, MANAGER, block_on, exec, jobs, tunnel};

const PROJECT: &[Flag] = &[text("project-name", ' ', "Name of the project")];

macro_rules! command {
    ($name:literal, $run:expr) => {
        &Action {
            names: &[$name],
            flags: &[FLAGS, PROJECT],
            operands: Operands::AtLeast(0),
            run: |(), flags| block_on($run(&flags)),
            ..Action::DEFAULT
        }
    };
}

/// The commands of `isopod kube-project`.
pub static COMMANDS: &[&Action] = &[
    command!("dial", async |_| tunnel::serve().await),
    command!("jobs", print_jobs),
    command!("kubectl", kubectl),
    command!("move-agent", machines::serve_client),
    command!("move-target", machines::serve_source),
    command!("move-worker", machines::run_worker),
    command!("records", print_records),
    command!("resume", resume),
];

/// Prints the scheduled services of all applications, for `isopod status`.
async fn print_jobs(flags: &Parsed) -> Result<()> {
    let connection = server::connect(&Address::from_flags(flags)?, Policy::Running).await?;
    Ok(print_json(&jobs::of_all_projects(&connection.client).await?)?)
}

/// Prints the records of all applications, for `isopod status`.
async fn print_records(flags: &Parsed) -> Result<()> {
    let client = Client::new(&Address::from_flags(flags)?.load_config()?, MANAGER)?;
    Ok(print_json(&history::all_records(&client).await?)?)
}

/// Drives the release whose request the operand names. Only a server runs it.
async fn resume(flags: &Parsed) -> Result<()> {
    let request_id = flags.operands.first().context("expected the ID of a request")?;
    let address = Address::from_flags(flags)?;
    let name = flags.text("project-name");

    let client = Client::new(&address.load_config()?, MANAGER)?;
    release::resume(&client, &name, &address.query(&name), request_id).await
}

/// `isopod --host ssh://HOST kubectl ...`
async fn kubectl(flags: &Parsed) -> Result<()> {
    let connection = server::connect(&Address::from_flags(flags)?, Policy::Running).await?;
    exec::run_kubectl(&connection.config, &flags.operands).await
}
