//! `checkpoints`: the earlier states of an application's data that its server keeps.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::{Change, CheckpointId, CheckpointList, TakeCheckpoint};
use isopod_base::times::Timestamp;
use isopod_base::units::human_size;
use isopod_client::api::apps::{Checkpoint, CheckpointReason};
use isopod_command::output::print_json;
use isopod_docker_cli::args::{Flag, Parsed, boolean, text};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{ago, align, sanitize, stdout};
use isopod_docker_cli::session::Session;

use super::cluster::{self, CLUSTER_WITH_SHORT_FORMS};
use super::console::warn;
use super::project::PROJECT_WITH_SHORT_FORMS;
use super::site::Site;

static FLAGS: &[Flag] = &[
    text("erase", ' ', "Delete the checkpoint with this ID for good"),
    text("output", 'o', "Output format: table or json"),
    boolean("take", ' ', "Take a checkpoint now"),
];

pub(super) static CHECKPOINTS: Command = Command {
    names: &["checkpoints"],
    usage: "[OPTIONS]",
    summary: "List the checkpoints of an application's data, or take one",
    details: "A server takes one before each release that may change the data, and every hour. The \
              newest comes first. `rollback --data --checkpoint ID` returns to one.",
    examples: &[
        ("checkpoints --host ssh://me@server -p shop", "See how far the data can go back"),
        ("checkpoints --take", "Keep the data as it is, before a change by hand"),
    ],
    flags: &[FLAGS, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::None,
    run: |session, flags| Box::pin(run(session, flags)),
    ..Command::DEFAULT
};

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let is_json = match flags.get("output") {
        None | Some("table") => false,
        Some("json") => true,
        Some(other) => bail!("invalid format {other:?}: expected table or json"),
    };
    let change = match (flags.on("take"), flags.get("erase")) {
        (true, Some(_)) => bail!("--take and --erase are incompatible"),
        (true, None) => Some(Change::TakeCheckpoint(TakeCheckpoint::default())),
        (false, id) => id.map(|id| Change::EraseCheckpoint(CheckpointId { id: id.to_owned() })),
    };
    let name = cluster::read_project(&session, &flags, &[]).await?.project.name;
    let site = Site::new(&session, &flags, &name)?;

    if let Some(change) = change {
        ensure!(!flags.given("output"), "--output is for the list");
        return site.change(site.request(change)).await.map(|_| 0);
    }

    let CheckpointList { mut checkpoints, problems } = site.checkpoints().await?;
    ensure!(
        !checkpoints.is_empty() || site.app().await?.is_some(),
        super::releases::no_release(&name)
    );
    problems.iter().for_each(|problem| warn(sanitize(problem)));
    checkpoints.reverse();
    if is_json {
        print_json(&checkpoints)?;
    } else {
        let lines = String::from_iter(checkpoints.iter().map(line));
        let table = align(&format!("ID\tCREATED\tRELEASE\tREASON\tBY\tSIZE\tDATA\n{lines}"));
        write!(stdout(), "{table}").context("write to standard output")?;
    }
    Ok(i32::from(!problems.is_empty()))
}

fn line(checkpoint: &Checkpoint) -> String {
    let Checkpoint { id, application: _, reason, author, release, data, gaps, size_bytes } =
        checkpoint;
    let reason = match reason {
        CheckpointReason::Release | CheckpointReason::SetAside => {
            format!("before {}", author.command)
        }
        CheckpointReason::Hourly => "hourly".to_owned(),
        CheckpointReason::Manual => "on request".to_owned(),
    };
    let gaps = String::from_iter(gaps.iter().map(|gap| format!(". {gap}")));

    let cells = [
        id.clone(),
        Timestamp::parse(&author.time).map(ago).unwrap_or_default(),
        release.map_or("down".to_owned(), |number| number.to_string()),
        reason,
        author.name.clone(),
        human_size(*size_bytes),
        data.join(", ") + &gaps,
    ];
    cells.map(|cell| sanitize(&cell.replace(['\t', '\n'], " "))).join("\t") + "\n"
}
