//! `apk lock`, `apk history` and `apk rollback`, which apk-tools does not have.

use isopod_apk_db::{Error, HistoryEntry, Lock, set_constraint};
use isopod_apk_solver::{Flags, Request};

use super::{Command, commit};
use crate::context::{Context, Failure, Status, date_text, write_file};
use crate::document::{Format, Node};
use crate::options::{COMMIT, OUTPUT, flag, value};

pub(super) const LOCK: Command = Command {
    name: "lock",
    operands: "[CONSTRAINT]...",
    summary: "Record the exact packages of the world, or of the constraints, for 'apk add --locked'",
    example: "apk lock -o app.lock curl jq && apk add --lock-file app.lock",
    options: &[&[
        value(
            "output",
            "o",
            "FILE",
            "Write here instead of /etc/apk/world.lock; - is standard output",
        ),
        flag("upgrade", "u", "Record the newest versions instead of the installed ones"),
    ]],
    run: lock,
};

pub(super) const HISTORY: Command = Command {
    name: "history",
    operands: "",
    summary: "List the last 100 transactions",
    example: "apk history -v",
    options: &[OUTPUT],
    run: history,
};

pub(super) const ROLLBACK: Command = Command {
    name: "rollback",
    operands: "[NUMBER]",
    summary: "Return to the packages and world before the last transaction, or before NUMBER",
    example: "apk rollback --simulate 12",
    options: &[COMMIT],
    run: rollback,
};

fn lock(context: &Context<'_>) -> Status {
    let database = context.open(context.options()?)?;
    let mut world = database.world.clone();
    context.operands().iter().for_each(|constraint| set_constraint(&mut world, constraint));
    let request =
        Request { world, flags: Flags::UPGRADE.when(context.on("upgrade")), ..Request::default() };
    let changes = database.solve(&request)?;
    let packages = changes
        .iter()
        .filter_map(|change| Some(database.universe[change.new?].info.clone()))
        .collect();
    let lock = Lock { world: request.world, packages };
    let text = lock.to_text();
    match context.arguments.value("output") {
        Some("-") => {
            context.console.write(text.as_bytes());
            return Ok(0);
        }
        Some(path) => write_file(path, &mut |out| Ok(out.write_all(text.as_bytes())?))?,
        None => database
            .root
            .child("etc/apk")
            .and_then(|directory| directory.replace("world.lock", text.as_bytes(), true))
            .map_err(Error::io(commit::LOCK_FILE))?,
    }
    context.console.info(format!("OK: {} packages locked", lock.packages.len()));
    Ok(0)
}

fn history(context: &Context<'_>) -> Status {
    let entries = context.open(context.installed_only()?)?.history()?;
    let installed = |entry: &HistoryEntry| {
        entry
            .installed
            .iter()
            .map(|(name, version)| format!("{name}-{version}"))
            .collect::<Vec<_>>()
    };
    let format = context.format()?;
    if format != Format::Default {
        let node = |entry: &HistoryEntry| {
            Node::Map(vec![
                ("number", Node::Number(entry.number)),
                ("time", Node::Number(entry.time)),
                ("command", Node::text(&entry.command)),
                ("installed", Node::List(Node::texts(installed(entry)))),
                ("removed", Node::List(Node::texts(&entry.removed))),
            ])
        };
        context
            .console
            .write(Node::Counted(entries.iter().map(node).collect()).render(format).as_bytes());
        return Ok(0);
    }
    for entry in &entries {
        let counts = format!("+{} -{}", entry.installed.len(), entry.removed.len());
        context.console.line(format!(
            "{:4}  {}  {counts:10} {}",
            entry.number,
            date_text(entry.time),
            entry.command
        ));
        if context.verbosity() > 1 {
            entry.removed.iter().for_each(|info| context.console.line(format!("      - {info}")));
            installed(entry)
                .iter()
                .for_each(|package| context.console.line(format!("      + {package}")));
        }
    }
    Ok(0)
}

fn rollback(context: &Context<'_>) -> Status {
    let number = match context.operands() {
        [] => None,
        [number] => Some(number.parse().map_err(|_| {
            Failure::Usage(format!("'{number}' is not the number of a transaction"))
        })?),
        _ => return Err(Failure::Usage("expected at most one number".to_owned())),
    };
    let mut database = context.open(context.write_options()?)?;
    let lock = database.state_before(number)?;
    let mut request = Request { world: lock.world.clone(), ..Request::default() };
    database.confine(&mut request, &lock);
    commit::solve_and_commit(context, &mut database, &request)
}
