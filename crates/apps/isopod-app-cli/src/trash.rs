//! `trash ls`, `trash restore` and `trash erase`: the data that a server keeps for a week.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use isopod_app_api::{Change, TrashEntry, TrashId, TrashList};
use isopod_base::times::Timestamp;
use isopod_base::units::human_duration;
use isopod_command::output::print_json;
use isopod_docker_cli::args::{Flag, Parsed, text};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{ago, align, sanitize, stdout};
use isopod_docker_cli::session::Session;

use crate::console::warn;
use crate::site::{ACCEPT, Site};

static HOST: &[Flag] = &[text("host", 'H', "Engine to connect to, such as ssh://USER@HOST")];
static OUTPUT: &[Flag] = &[text("output", 'o', "Output format: table or json")];

pub(super) static LIST: Command = Command {
    names: &["trash ls", "trash list"],
    usage: "[OPTIONS]",
    summary: "List the data that was deleted or replaced in the last week",
    examples: &[("trash ls --host ssh://me@server", "See what can be brought back")],
    flags: &[HOST, OUTPUT],
    operands: Operands::None,
    run: |session, flags| Box::pin(list(session, flags)),
    ..Command::DEFAULT
};

pub(super) static RESTORE: Command = Command {
    names: &["trash restore"],
    usage: "[OPTIONS] ID",
    summary: "Bring back deleted or replaced data, with its release and variables",
    details: "Whatever this replaces goes to the trash in turn.",
    examples: &[("trash restore --host ssh://me@server 1a2b3c4d", "Undo a `down --volumes`")],
    flags: &[HOST, ACCEPT],
    operands: Operands::Between(1, 1),
    run: |session, flags| Box::pin(change(session, flags, Change::Undelete)),
    ..Command::DEFAULT
};

pub(super) static ERASE: Command = Command {
    names: &["trash erase"],
    usage: "[OPTIONS] ID",
    summary: "Delete an entry of the trash for good",
    examples: &[("trash erase --host ssh://me@server 1a2b3c4d", "Free its space now")],
    flags: &[HOST],
    operands: Operands::Between(1, 1),
    run: |session, flags| Box::pin(change(session, flags, Change::Erase)),
    ..Command::DEFAULT
};

async fn list(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let is_json = match flags.get("output") {
        None | Some("table") => false,
        Some("json") => true,
        Some(other) => bail!("invalid format {other:?}: expected table or json"),
    };

    let TrashList { entries, problems } = Site::trash(&session, &flags).await?;
    problems.iter().for_each(warn);
    if is_json {
        print_json(&entries)?;
    } else {
        let lines = String::from_iter(entries.iter().map(line));
        let header = "ID\tAPPLICATION\tCOMMAND\tAUTHOR\tCREATED\tKEPT FOR\tDATA";
        write!(stdout(), "{}", align(&format!("{header}\n{lines}")))?;
    }
    Ok(i32::from(!problems.is_empty()))
}

async fn change(session: Rc<Session>, flags: Parsed, kind: fn(TrashId) -> Change) -> Result<i32> {
    let id = flags.operands[0].clone();
    let entries = Site::trash(&session, &flags).await?.entries;
    let entry = entries.iter().find(|entry| entry.id == id);
    let entry =
        entry.with_context(|| format!("the trash has no entry {id:?}: see `isopod trash ls`"))?;

    let site = Site::on_engine(&session, &flags, &entry.application)?;
    site.change(site.request(kind(TrashId { id }))).await.map(|_| 0)
}

fn line(TrashEntry { id, application, author, expires, data }: &TrashEntry) -> String {
    let remaining = |end: Timestamp| human_duration(Timestamp::now().elapsed_at(end));
    let cells = [
        id.clone(),
        application.clone(),
        author.command.clone(),
        author.name.clone(),
        Timestamp::parse(&author.time).map(ago).unwrap_or_default(),
        Timestamp::parse(expires).map(remaining).unwrap_or_default(),
        data.join(", "),
    ];
    cells.map(|cell| sanitize(&cell.replace(['\t', '\n'], " "))).join("\t") + "\n"
}
