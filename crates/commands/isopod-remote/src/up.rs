//! `up` and `promote`: they send the files that the server lacks, and follow its release.

use anyhow::{Result, ensure};
use isopod_app_api::Change;
use isopod_app_commands::flags::{
    ACCEPT, BACKUP, CLUSTER_UP, CLUSTER_WITH_SHORT_FORMS, CREATE_FLAGS, DRY_RUN, IMAGE_FLAGS,
    NO_DEPS, ORPHANS, PROJECT_WITH_SHORT_FORMS, REHEARSE, TIMEOUT, WAITING,
};
use isopod_app_commands::upload::{self, Shipment};
use isopod_app_commands::{Site, first_up, promote};
use isopod_command::{Flag, Operands, Parsed, boolean};

use crate::commands::{Command, Host};
use crate::project::select;
use crate::server::Api;

static DETACH: &[Flag] =
    &[boolean("detach", 'd', "Do not check the services, unless --wait is given too")];

pub(crate) static UP: Command = Command {
    names: &["up", "compose up"],
    usage: "[OPTIONS] [DIR] [SERVICE...]",
    summary: "Deploy a project; a release that fails is undone",
    details: "Sends the compose files, the build contexts and the read-only mounts, without what the \
              server has already. The server builds, releases and checks, and goes on if this command \
              is interrupted.",
    examples: &[
        ("up --host ssh://me@server", "Deploy the project in this directory"),
        ("up --dry-run", "Print the plan, and what it would lose"),
    ],
    flags: &[
        upload::FLAGS,
        DETACH,
        NO_DEPS,
        WAITING,
        CREATE_FLAGS,
        IMAGE_FLAGS,
        ORPHANS,
        TIMEOUT,
        PROJECT_WITH_SHORT_FORMS,
        DRY_RUN,
        BACKUP,
        REHEARSE,
        ACCEPT,
        CLUSTER_WITH_SHORT_FORMS,
        CLUSTER_UP,
    ],
    operands: Operands::AtLeast(0),
    run: |host, flags| Box::pin(run(host, flags)),
    ..Command::DEFAULT
};

pub(crate) static PROMOTE: Command =
    promote::PROMOTE.with_action(|host, flags| Box::pin(run_promotion(host, flags)));

async fn run(host: Host, flags: Parsed) -> Result<i32> {
    ensure!(
        !flags.list("file").contains(&"-".to_owned()),
        "standard input cannot be sent: name a file"
    );
    let selection = select(&flags, &flags.operands)?;
    let site = Site::new(Api::new(host, &flags)?, &flags, &selection.name);
    let shipment = Shipment::read(&site, selection).await?;
    let is_first = shipment.is_first;
    let terms = shipment.send(&site, &site.backend.client).await?;

    site.change(site.request(Change::Up(terms.into()))).await?;
    if is_first {
        first_up::conclude(&site, &site.backend.server.0).await;
    }
    Ok(0)
}

async fn run_promotion(host: Host, flags: Parsed) -> Result<i32> {
    let selection = select(&flags, &[])?;
    let site = Site::new(Api::new(host, &flags)?, &flags, &selection.name);
    let connect = |server: &str| Ok(Api::new(Some(server.to_owned()), &Parsed::default())?.client);
    promote::run(&site, &site.backend.client, selection, connect).await
}
