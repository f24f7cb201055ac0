//! `apk upgrade` and `apk fix`.

use isopod_apk_db::{Database, set_constraint};
use isopod_apk_format::{Dependency, Operator, name_order};
use isopod_apk_solver::{Change, Flags, NameFlags, Request};

use super::{Command, commit};
use crate::console::{columns, wrap};
use crate::context::{Context, Failure, Status};
use crate::options::{COMMIT, flag, switch};
use crate::selection::{expand_name, upgraded_from};

pub(super) const UPGRADE: Command = Command {
    name: "upgrade",
    operands: "[NAME]...",
    summary: "Upgrade all packages, or the named ones",
    example: "apk upgrade --available",
    options: &[
        &[
            flag("available", "a", "Move to the repositories' versions, even older ones"),
            flag("ignore", "", "Upgrade everything but the named packages"),
            flag("latest", "l", "Require the newest versions"),
            switch("preupgrade", "", "Upgrade the package manager first"),
            flag("preupgrade-only", "", "Upgrade only the package manager"),
            flag("prune", "", "Remove constraints on names that no repository has"),
            switch("self-upgrade", "", ""),
            flag("self-upgrade-only", "", ""),
        ],
        COMMIT,
    ],
    run: upgrade,
};

pub(super) const FIX: Command = Command {
    name: "fix",
    operands: "[NAME]...",
    summary: "Complete an interrupted transaction and reinstall broken or named packages",
    example: "apk fix --depends nginx",
    options: &[
        &[
            flag("depends", "d", "Also fix the dependencies"),
            flag("directory-permissions", "", "Reset the owners and modes of all directories"),
            flag("reinstall", "r", "Reinstall the packages (the default)"),
            flag("upgrade", "u", "Upgrade the packages instead"),
            flag("xattr", "x", "Also reinstall packages whose extended attributes failed"),
        ],
        COMMIT,
    ],
    run: fix,
};

fn upgrade(context: &Context<'_>) -> Status {
    let mut database = context.open(context.write_options()?)?;
    if database.unavailable_and_stale() != (0, 0) && !context.on("force-missing-repositories") {
        return Err(Failure::fatal(
            "Not continuing due to stale/unavailable repositories. Use --force-missing-repositories to continue.",
        ));
    }

    let mut request = commit::request(context, &mut database)?;
    if context.on("preupgrade-only") || context.on("self-upgrade-only") {
        return Ok(preupgrade(context, &mut database, &request)?.unwrap_or(0));
    }

    // The package manager goes first, in a transaction of its own.
    let is_skipped = context.arguments.off("preupgrade")
        || context.arguments.off("self-upgrade")
        || database.options.simulate;
    if !is_skipped
        && context.operands().is_empty()
        && context.format()? == crate::document::Format::Default
    {
        match preupgrade(context, &mut database, &request)? {
            Some(0) => context.console.info("Continuing with the main upgrade transaction:"),
            Some(status) => return Ok(status),
            None => {}
        }
    }

    // The named packages are upgraded or, with `--ignore`, held while all others are.
    request.flags =
        Flags::AVAILABLE.when(context.on("available")) | Flags::LATEST.when(context.on("latest"));
    let own = if context.on("ignore") { Flags::KEEP } else { Flags::UPGRADE };
    request.names = named(context, &database)?
        .into_iter()
        .map(|name| NameFlags { name, own, inherited: Flags::NONE })
        .collect();
    request.flags |= Flags::UPGRADE.when(context.operands().is_empty() || context.on("ignore"));

    if context.on("available") {
        // A constraint on a checksum would hold on to a package that was added as a file.
        for text in &mut request.world {
            let dependency = Dependency::parse(text);
            if dependency.operator == Operator::CHECKSUM {
                *text =
                    Dependency { operator: Operator::ANY, version: "", ..dependency }.to_string();
            }
        }
    }

    if context.on("prune") {
        let universe = &database.universe;
        let is_available = |name: &str| {
            universe
                .providers(name)
                .iter()
                .any(|provider| universe[provider.package].repositories != 0)
        };
        request
            .world
            .retain(|text| text.starts_with('!') || is_available(Dependency::parse(text).name));
    }

    let changes = database.solve(&request)?;
    if context.verbosity() > 1 || commit::is_interactive(context) {
        note_orphans(context, &database, &changes);
    }
    commit::commit(context, &mut database, &request.world, &changes)
}

/// Upgrades the package that owns this program, and those of `--preupgrade-depends`, before the
/// rest. Returns `None` if none of them has an upgrade.
fn preupgrade(
    context: &Context<'_>,
    database: &mut Database<'_>,
    request: &Request,
) -> Result<Option<i32>, Failure> {
    let own_path = std::env::current_exe().unwrap_or_default();
    let is_own = |path: &[u8]| {
        path == b"proc/self/exe" || own_path.as_os_str().as_encoded_bytes().get(1..) == Some(path)
    };
    let owner = database
        .installed
        .iter()
        .find(|(_, package)| package.files().any(|(path, _)| is_own(&path)));
    let mut conditions = Vec::from_iter(owner.map(|(name, _)| name.clone()));
    for condition in context.arguments.values("preupgrade-depends").flat_map(str::split_whitespace)
    {
        set_constraint(&mut conditions, condition);
    }

    let mut request = Request { keep_installed: true, ..request.clone() };
    for condition in conditions
        .iter()
        .map(|text| Dependency::parse(text))
        .filter(|condition| !condition.conflict)
    {
        let universe = &database.universe;
        let mut old = universe.named(condition.name).filter_map(|id| upgraded_from(database, id));
        if old.any(|id| universe[id].info.satisfies(&condition)) {
            request.names.push(NameFlags {
                name: condition.name.to_owned(),
                own: Flags::UPGRADE,
                inherited: Flags::NONE,
            });
        }
    }

    // If the solver fails here, the main upgrade reports why.
    let changes = if request.names.is_empty() {
        Vec::new()
    } else {
        database.solve(&request).unwrap_or_default()
    };

    if changes.iter().all(|change| change.old == change.new) {
        return Ok(None);
    }
    context.console.info("Preupgrading:");
    commit::commit(context, database, &request.world, &changes).map(Some)
}

/// Lists the packages that stay installed although no repository has them any more.
fn note_orphans(context: &Context<'_>, database: &Database<'_>, changes: &[Change]) {
    let packages = changes.iter().filter_map(|change| Some(&database.universe[change.new?]));
    let orphans =
        packages.filter(|package| package.repositories == 0 && package.info.installed_size > 0);
    let mut names: Vec<&str> = orphans.map(|package| &*package.info.name).collect();
    isopod_sort::sort_by(&mut names, |a, b| name_order(a, b));
    if !names.is_empty() {
        context.console.info("NOTE: Consider running apk upgrade with --prune and/or --available.");
        context.console.info("The following packages are no longer available from a repository:");
        context.console.info(wrap(" ", 2, columns(), names));
    }
}

fn fix(context: &Context<'_>) -> Status {
    let mut database = context.open(context.write_options()?)?;
    let mut request = commit::request(context, &mut database)?;
    if context.on("directory-permissions") {
        database.reset_directory_permissions()?;
    }

    let mut names = named(context, &database)?;
    if context.operands().is_empty() {
        let broken = database.installed.iter().filter(|(_, package)| {
            package.broken.files
                || package.broken.scripts
                || (package.broken.xattrs && context.on("xattr"))
        });
        names.extend(broken.map(|(name, _)| name.clone()));
    }

    let own = Flags::UPGRADE.when(context.on("upgrade"))
        | Flags::REINSTALL.when(context.on("reinstall") || !context.on("upgrade"));
    request.names = names
        .into_iter()
        .map(|name| NameFlags { name, own, inherited: own.when(context.on("depends")) })
        .collect();
    commit::solve_and_commit(context, &mut database, &request)
}

/// Expands the operands to package names. Each must match at least one.
fn named(context: &Context<'_>, database: &Database<'_>) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    for operand in context.operands() {
        match expand_name(database, operand) {
            matching if matching.is_empty() => {
                return Err(Failure::Refused(format!("Package '{operand}' not found")));
            }
            matching => names.extend(matching),
        }
    }
    Ok(names)
}
