//! The commands of `isopod cluster` that operate a whole cluster.

mod simulate;

use std::path::Path;

use anyhow::Result;
use isopod_command::{Flag, Parsed, text};
use isopod_kube_client::{Client, Config};

use crate::Action;

pub(crate) static COMMANDS: &[&Action] = &[&simulate::COMMAND];

const CONNECTION_FLAGS: &[Flag] = &[
    text("context", ' ', "Context of the kubeconfig to use"),
    text(
        "kubeconfig",
        ' ',
        "Path of the kubeconfig (default: $KUBECONFIG, ~/.kube/config, or the local server's)",
    ),
];

fn connect(flags: &Parsed) -> Result<Client> {
    let config = Config::load(flags.get("kubeconfig").map(Path::new), flags.get("context"))?;
    Ok(Client::new(&config, "isopod-cluster")?)
}

fn block_on(command: impl Future<Output = Result<()>>) -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(command)
}
