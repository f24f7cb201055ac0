//! `isopod kube-project`: the entry points that other processes and machines start.
//!
//! Earlier versions of isopod run `dial` and the `move-` commands over SSH, so their names must stay.

use anyhow::{Context, Result};
use isopod_command::{Flag, Operands, Parsed, text};
use isopod_kube_client::Client;

use crate::compose::release;
use crate::moving::machines;
use crate::server::{self, Policy};
use crate::{Action, Address, FLAGS, MANAGER, block_on, exec, tunnel};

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
    command!("kubectl", kubectl),
    command!("move-agent", machines::serve_client),
    command!("move-target", machines::serve_source),
    command!("move-worker", machines::run_worker),
    command!("resume", resume),
];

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
