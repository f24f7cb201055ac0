//! The part that all changing commands share: solve, show, confirm, commit, summarize.

use std::collections::HashSet;
use std::io::IsTerminal;

use isopod_apk_db::{Database, Error, Lock, Verb};
use isopod_apk_format::PackageInfo;
use isopod_apk_solver::{Change, Request};

use crate::console::{columns, size_text, wrap};
use crate::context::{Context, Failure, Status};
use crate::document::{Format, Node};

/// The default lock file, below the root.
pub(super) const LOCK_FILE: &str = "etc/apk/world.lock";

/// Returns a request for the root's world, or with `--locked` for the lock file's.
pub(super) fn request(
    context: &Context<'_>,
    database: &mut Database<'_>,
) -> Result<Request, Failure> {
    let drop_broken = context.on("force-broken-world") || context.on("initramfs-diskless-boot");
    let mut request = Request { world: database.world.clone(), drop_broken, ..Request::default() };
    let path = context.arguments.value("lock-file");
    if context.on("locked") || path.is_some() {
        let text = match path {
            Some(path) => std::fs::read_to_string(path),
            None => database.root.open_file(LOCK_FILE).and_then(std::io::read_to_string),
        };
        let path = path.unwrap_or(LOCK_FILE);
        let lock = Lock::parse(&text.map_err(Error::io(path))?).map_err(Error::format(path))?;
        database.confine(&mut request, &lock);
        if context.operands().is_empty() {
            request.world = lock.world;
        }
    }
    Ok(request)
}

pub(super) fn solve_and_commit(
    context: &Context<'_>,
    database: &mut Database<'_>,
    request: &Request,
) -> Status {
    let changes = database.solve(request)?;
    commit(context, database, &request.world, &changes)
}

pub(super) fn commit(
    context: &Context<'_>,
    database: &mut Database<'_>,
    world: &[String],
    changes: &[Change],
) -> Status {
    let active: Vec<_> =
        changes.iter().filter_map(|change| Some((change, database.verb(change)?))).collect();
    let interactive = is_interactive(context);
    if interactive || context.verbosity() > 1 {
        preview(context, database, &active, interactive);
    }
    if interactive
        && !active.is_empty()
        && !database.options.simulate
        && !context.console.confirm("Do you want to continue")
    {
        return Err(Failure::fatal("Cancelled; nothing was changed."));
    }
    let outcome =
        database.commit(world, changes).map_err(|error| Failure::Refused(error.to_string()))?;
    let state = match outcome.errors {
        0 => "OK:".to_owned(),
        1 => "1 error;".to_owned(),
        count => format!("{count} errors;"),
    };
    let size = size_text(outcome.bytes, true);
    let packages = outcome.packages;
    context.console.info(match context.verbosity() {
        2.. => {
            let (directories, files) = count_files(database);
            format!("{state} {packages} packages, {directories} dirs, {files} files, {size}")
        }
        _ => format!("{state} {size} in {packages} packages"),
    });
    let format = context.format()?;
    if format != Format::Default {
        let changes =
            active.iter().map(|&(change, verb)| describe(database, change, verb)).collect();
        context.console.write(Node::Counted(changes).render(format).as_bytes());
    }
    Ok(outcome.errors.min(98) as i32)
}

pub(super) fn is_interactive(context: &Context<'_>) -> bool {
    let is_auto = context.arguments.value("interactive").is_some()
        || std::path::Path::new("/etc/apk/interactive").exists();
    context
        .arguments
        .state("interactive")
        .unwrap_or(is_auto && std::io::stdin().is_terminal() && std::io::stdout().is_terminal())
}

/// Returns the numbers of directories and of files in the database.
pub(super) fn count_files(database: &Database<'_>) -> (usize, usize) {
    let directories = || database.installed.values().flat_map(|package| &package.directories);
    let mut paths: HashSet<&[u8]> = directories().map(|directory| &directory.path[..]).collect();
    if !paths.is_empty() {
        paths.insert(b"");
    }
    (paths.len(), directories().map(|directory| directory.files.len()).sum())
}

fn describe(database: &Database<'_>, change: &Change, verb: Verb) -> Node {
    let action = match verb {
        Verb::Installing => "install",
        Verb::Purging => "remove",
        Verb::Upgrading => "upgrade",
        Verb::Downgrading => "downgrade",
        Verb::Replacing => "replace",
        Verb::Reinstalling => "reinstall",
        Verb::Skipping => "skip",
        Verb::Repinning => "pin",
    };
    let mut fields = vec![("action", Node::text(action))];
    fields.extend(
        change.new.or(change.old).map(|id| ("name", Node::text(&database.universe[id].info.name))),
    );
    for (key, id) in [("old-version", change.old), ("new-version", change.new)] {
        fields.extend(id.map(|id| (key, Node::text(&database.universe[id].info.version))));
    }
    Node::Map(fields)
}

/// Lists the changes by kind. `--verbose` alone shows them only if something is removed or downgraded.
fn preview(
    context: &Context<'_>,
    database: &Database<'_>,
    active: &[(&Change, Verb)],
    interactive: bool,
) {
    let console = context.console;
    let is_drastic =
        active.iter().any(|(_, verb)| matches!(verb, Verb::Purging | Verb::Downgrading));
    if active.is_empty() || !(is_drastic || interactive || context.verbosity() > 2) {
        return;
    }
    let info = |id| &database.universe[id].info;
    for (verbs, heading) in [
        (&[Verb::Purging][..], "The following packages will be REMOVED:"),
        (&[Verb::Downgrading], "The following packages will be DOWNGRADED:"),
        (&[Verb::Installing], "The following NEW packages will be installed:"),
        (&[Verb::Upgrading, Verb::Replacing], "The following packages will be upgraded:"),
        (&[Verb::Reinstalling], "The following packages will be reinstalled:"),
    ] {
        let changes = active.iter().filter(|(_, verb)| verbs.contains(verb));
        let mut group: Vec<(&PackageInfo, _)> = changes
            .filter_map(|(change, _)| {
                Some((info(change.new.or(change.old)?), change.new.and(change.old)))
            })
            .collect();
        isopod_sort::sort_by(&mut group, |a, b| a.0.display_order(b.0));
        if group.is_empty() {
            continue;
        }
        console.info(heading);
        if context.verbosity() <= 1 {
            console.info(wrap(" ", 2, columns(), group.iter().map(|(info, _)| &*info.name)));
            continue;
        }
        for (new, old) in group {
            let from = old.map(|old| format!("{} -> ", info(old).version)).unwrap_or_default();
            console.info(format!("  {} ({from}{})", new.name, new.version));
        }
    }
    let total = |side: fn(&Change) -> _, size: &dyn Fn(_) -> u64| {
        active.iter().filter_map(|(change, _)| side(change)).map(size).fold(0, u64::saturating_add)
    };
    let download = total(|change| change.new, &|id| {
        let package = &database.universe[id];
        if package.cached || package.from_file || !database.needs_caching(id) {
            0
        } else {
            package.info.file_size
        }
    });
    if download > 0 {
        console.info(format!("Need to download {} of packages.", size_text(download, true)));
    }
    let added = total(|change| change.new, &|id| info(id).installed_size);
    let removed = total(|change| change.old, &|id| info(id).installed_size);
    let effect = if added < removed {
        "disk space will be freed"
    } else {
        "additional disk space will be used"
    };
    console.info(format!(
        "After this operation, {} of {effect}.",
        size_text(added.abs_diff(removed), true)
    ));
}
