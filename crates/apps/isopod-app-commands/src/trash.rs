//! `trash ls`, `trash restore` and `trash erase`: the data that a server keeps for a week.

use anyhow::{Context, Result, ensure};
use isopod_app_api::{Change, TrashEntry, TrashId, TrashList};
use isopod_base::times::Timestamp;
use isopod_base::units::human_duration;
use isopod_command::output::{ago, print_json, wants_json};
use isopod_command::{Operands, Parsed};

use crate::console::{print_table, warn};
use crate::flags::{ACCEPT, CLUSTER_WITH_SHORT_FORMS, HOST, OUTPUT};
use crate::{Backend, Description, Site};

/// `trash ls`
pub const LIST: Description = Description {
    names: &["trash ls", "trash list"],
    usage: "[OPTIONS]",
    summary: "List the data that was deleted or replaced in the last week",
    examples: &[("trash ls --host ssh://me@server", "See what can be brought back")],
    flags: &[HOST, OUTPUT],
    operands: Operands::None,
    ..Description::DEFAULT
};

/// `trash restore`
pub const RESTORE: Description = Description {
    names: &["trash restore"],
    usage: "[OPTIONS] ID",
    summary: "Bring back deleted or replaced data, with its release and variables",
    details: "Whatever this replaces goes to the trash in turn.",
    examples: &[("trash restore --host ssh://me@server 1a2b3c4d", "Undo a `down --volumes`")],
    flags: &[HOST, ACCEPT, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::Between(1, 1),
    ..Description::DEFAULT
};

/// `trash erase`
pub const ERASE: Description = Description {
    names: &["trash erase"],
    usage: "[OPTIONS] ID",
    summary: "Delete an entry of the trash for good",
    examples: &[("trash erase --host ssh://me@server 1a2b3c4d", "Free its space now")],
    flags: &[HOST, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::Between(1, 1),
    ..Description::DEFAULT
};

/// Runs `trash ls`.
pub async fn list(backend: &impl Backend, flags: &Parsed) -> Result<i32> {
    let is_json = wants_json(flags)?;
    let TrashList { entries, problems } = backend.trash().await?;
    problems.iter().for_each(warn);

    if is_json {
        print_json(&entries)?;
    } else {
        print_table(
            "ID\tAPPLICATION\tNAMESPACE\tCOMMAND\tAUTHOR\tCREATED\tKEPT FOR\tDATA",
            entries.iter().map(row),
        )?;
    }
    Ok(i32::from(!problems.is_empty()))
}

/// Runs `trash restore` or `trash erase`.
pub async fn change(
    backend: impl Backend,
    flags: &Parsed,
    kind: fn(TrashId) -> Change,
) -> Result<i32> {
    let id = flags.operands[0].clone();
    let named = flags.get("namespace");
    let mut entries = backend.trash().await?.entries;
    entries.retain(|it| it.id == id && (named.is_none() || it.namespace.as_deref() == named));
    let entry = entries.pop();
    let entry =
        entry.with_context(|| format!("the trash has no entry {id:?}: see `isopod trash ls`"))?;
    ensure!(
        entries.is_empty(),
        "the trash has several entries {id:?}: choose one with --cluster --namespace"
    );

    let site = Site::new(backend, flags, &entry.application);
    site.change(site.request(kind(TrashId { id }))).await.map(|_| 0)
}

fn row(
    TrashEntry { id, application, namespace, author, expires, data }: &TrashEntry,
) -> [String; 8] {
    let remaining = |end: Timestamp| human_duration(Timestamp::now().elapsed_at(end));
    [
        id.clone(),
        application.clone(),
        namespace.clone().unwrap_or_default(),
        author.command.clone(),
        author.name.clone(),
        Timestamp::parse(&author.time).map(ago).unwrap_or_default(),
        Timestamp::parse(expires).map(remaining).unwrap_or_default(),
        data.join(", "),
    ]
}
