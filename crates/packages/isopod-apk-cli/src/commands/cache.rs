//! `apk update` and `apk cache`.

use isopod_apk_db::{Options, printable, set_constraint};
use isopod_apk_solver::{Flags, Request};

use super::Command;
use crate::context::{Context, Failure, Status};
use crate::options::{flag, switch};

pub(super) const UPDATE: Command = Command {
    name: "update",
    operands: "",
    summary: "Refresh the indexes of all repositories",
    example: "apk update",
    options: &[],
    run: update,
};

pub(super) const CACHE: Command = Command {
    name: "cache",
    operands: "clean | purge | download [CONSTRAINT]... | sync [CONSTRAINT]...",
    summary: "Remove obsolete packages from the cache, or download missing ones",
    example: "apk cache sync",
    options: &[&[
        flag("add-dependencies", "", "Download the world as well as the constraints"),
        flag("available", "a", "Download the repositories' versions, even older ones"),
        flag("ignore-conflict", "", "Download packages that conflict"),
        flag("latest", "l", "Require the newest versions"),
        switch("simulate", "s", "Show the changes without making them"),
        flag("upgrade", "u", "Download upgrades of installed packages"),
    ]],
    run: cache,
};

fn update(context: &Context<'_>) -> Status {
    let mut options = Options { write: true, ..context.options()? };
    if context.arguments.value("cache-max-age").is_none() {
        options.cache_max_age = std::time::Duration::ZERO;
    }
    let database = context.open(options)?;
    for repository in database.repositories.iter().filter(|repository| repository.loaded) {
        context.console.info(format!(
            "{} [{}]",
            repository.description.trim_end(),
            printable(&repository.url)
        ));
    }
    let (unavailable, stale) = database.unavailable_and_stale();
    let state = if unavailable + stale == 0 {
        "OK:".to_owned()
    } else {
        format!("{unavailable} unavailable, {stale} stale;")
    };
    context.console.info(format!(
        "{state} {} distinct packages available",
        database.universe.packages().len()
    ));
    Ok((unavailable + stale) as i32)
}

fn cache(context: &Context<'_>) -> Status {
    let (action, constraints) = context
        .operands()
        .split_first()
        .map_or(("", &[][..]), |(action, rest)| (action.as_str(), rest));
    if !matches!(action, "clean" | "purge" | "download" | "sync") {
        return Err(Failure::fatal(
            "Expected clean, purge, download or sync. See 'apk cache --help'.",
        ));
    }
    let refresh = matches!(action, "download" | "sync");
    let options = Options { write: true, refresh, ..context.options()? };
    let database = context.open(options)?;
    if action != "download" {
        database.clean_cache(action == "purge" || context.on("purge"))?;
    }
    if refresh {
        let mut world = if constraints.is_empty() || context.on("add-dependencies") {
            database.world.clone()
        } else {
            Vec::new()
        };
        constraints.iter().for_each(|constraint| set_constraint(&mut world, constraint));
        let flags = Flags::UPGRADE.when(context.on("upgrade"))
            | Flags::AVAILABLE.when(context.on("available"))
            | Flags::LATEST.when(context.on("latest"));
        let changes = database.solve(&Request {
            world,
            flags,
            ignore_conflicts: context.on("ignore-conflict"),
            ..Request::default()
        })?;
        database.download_to_cache(
            &changes.iter().filter_map(|change| change.new).collect::<Vec<_>>(),
        )?;
    }
    Ok(0)
}
