//! `checkpoints`: the earlier states of an application's data that its server keeps.

use std::io::Write;

use anyhow::{Result, bail, ensure};
use isopod_app::{Checkpoint, CheckpointReason, LogSpan};
use isopod_app_api::{Change, CheckpointId, CheckpointList, TakeCheckpoint};
use isopod_base::times::Timestamp;
use isopod_base::units::human_size;
use isopod_command::output::{ago, print_json, sanitize, stdout, wants_json};
use isopod_command::{Flag, Operands, boolean, text};

use crate::console::{print_table, warn};
use crate::flags::{CLUSTER_WITH_SHORT_FORMS, PROJECT_WITH_SHORT_FORMS};
use crate::releases::no_release;
use crate::{Backend, Description, Site};

static FLAGS: &[Flag] = &[
    text("at", ' ', "With --take: make it of a past time, from PostgreSQL's write-ahead log"),
    text("erase", ' ', "Delete the checkpoint with this ID for good"),
    text("output", 'o', "Output format: table or json"),
    boolean("take", ' ', "Take a checkpoint now"),
];

/// `checkpoints`
pub const CHECKPOINTS: Description = Description {
    names: &["checkpoints"],
    usage: "[OPTIONS]",
    summary: "List the checkpoints of an application's data, or take one",
    details: "A server takes one before each release that may change the data, and every hour. The \
              newest comes first. `rollback --data --checkpoint ID` returns to one.",
    examples: &[
        ("checkpoints --host ssh://me@server -p shop", "See how far the data can go back"),
        ("checkpoints --take", "Keep the data as it is, before a change by hand"),
        ("checkpoints --take --at 2027-01-05T09:12:40Z", "Make one of the second before a mistake"),
    ],
    flags: &[FLAGS, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::None,
    ..Description::DEFAULT
};

/// Runs `checkpoints`.
pub async fn run(site: &Site<'_, impl Backend>) -> Result<i32> {
    let flags = site.flags;
    let is_json = wants_json(flags)?;
    let at = flags.get("at").map(str::to_owned);
    ensure!(at.is_none() || flags.on("take"), "--at requires --take");
    let change = match (flags.on("take"), flags.get("erase")) {
        (true, Some(_)) => bail!("--take and --erase are incompatible"),
        (true, None) => Some(Change::TakeCheckpoint(TakeCheckpoint { hourly: false, at })),
        (false, id) => id.map(|id| Change::EraseCheckpoint(CheckpointId { id: id.to_owned() })),
    };

    if let Some(change) = change {
        ensure!(!flags.given("output"), "--output is for the list");
        return site.change(site.request(change)).await.map(|_| 0);
    }

    let CheckpointList { mut checkpoints, problems, spans } =
        site.backend.checkpoints(&site.name).await?;
    ensure!(!checkpoints.is_empty() || site.app().await?.is_some(), no_release(&site.name));
    problems.iter().for_each(|problem| warn(sanitize(problem)));
    checkpoints.reverse();
    if is_json {
        print_json(&checkpoints)?;
    } else {
        print_table("ID\tCREATED\tRELEASE\tREASON\tBY\tSIZE\tDATA", checkpoints.iter().map(row))?;
        if !spans.is_empty() {
            writeln!(stdout())?;
            print_table("WRITE-AHEAD LOG\tFROM\tLAST RECORD", spans.iter().map(span_row))?;
        }
    }
    Ok(i32::from(!problems.is_empty()))
}

fn span_row(LogSpan { service, from, to }: &LogSpan) -> [String; 3] {
    [service.clone(), from.clone(), to.clone()]
}

fn row(checkpoint: &Checkpoint) -> [String; 7] {
    let Checkpoint { id, application: _, reason, author, release, data, gaps, size_bytes } =
        checkpoint;
    let reason = match reason {
        CheckpointReason::Release | CheckpointReason::SetAside | CheckpointReason::Fork => {
            format!("before {}", author.command)
        }
        CheckpointReason::Hourly => "hourly".to_owned(),
        CheckpointReason::Replayed => "from the log".to_owned(),
        CheckpointReason::Manual => "on request".to_owned(),
    };
    let gaps = String::from_iter(gaps.iter().map(|gap| format!(". {gap}")));

    [
        id.clone(),
        Timestamp::parse(&author.time).map(ago).unwrap_or_default(),
        release.map_or("down".to_owned(), |number| number.to_string()),
        reason,
        author.name.clone(),
        human_size(*size_bytes),
        data.join(", ") + &gaps,
    ]
}
