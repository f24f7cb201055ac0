//! `apk query`, `apk list`, `apk search` and `apk policy`.

use isopod_apk_db::Database;
use isopod_apk_format::{Dependency, PackageInfo, glob, name_order};
use isopod_apk_solver::PackageId;

use super::Command;
use crate::context::{Context, Failure, Status};
use crate::document::{Format, Node};
use crate::fields::{self, Fields, dependents, locations};
use crate::options::{self, OUTPUT, flag};
use crate::selection::{Query, upgraded_from};

pub(super) const QUERY: Command = Command {
    name: "query",
    operands: "TERM...",
    summary: "Print chosen fields of matching packages",
    example: "apk query --match owner --fields name,version -o json /bin/sh",
    options: &[options::QUERY, OUTPUT],
    run: query,
};

pub(super) const LIST: Command = Command {
    name: "list",
    operands: "[PATTERN]...",
    summary: "List packages, one on each line",
    example: "apk list --installed 'lib*'",
    options: &[
        &[
            flag("available", "a", "List only packages that a repository has"),
            flag("depends", "d", "Match the packages' dependencies"),
            flag("installed", "I", "List only installed packages"),
            flag("manifest", "", "List installed packages as 'NAME VERSION'"),
            flag("origin", "o", "Match the name of the source package"),
            flag("orphaned", "O", "List only installed packages that no repository has"),
            flag("providers", "P", "Match provided names too"),
            flag("upgradable", "u", "List only upgrades of installed packages"),
            flag("upgradeable", "", ""),
        ],
        options::QUERY,
    ],
    run: list,
};

pub(super) const SEARCH: Command = Command {
    name: "search",
    operands: "[PATTERN]...",
    summary: "Search for packages by name or description",
    example: "apk search -v --description 'web server'",
    options: &[
        &[
            flag("all", "a", "Print every version"),
            flag("description", "d", "Search descriptions too"),
            flag("exact", "ex", "Match whole names"),
            flag("has-origin", "", "Match the name of the source package"),
            flag("origin", "o", "Print the name of the source package"),
            flag("rdepends", "r", "Print the packages that depend on each match"),
        ],
        options::QUERY,
    ],
    run: search,
};

pub(super) const POLICY: Command = Command {
    name: "policy",
    operands: "NAME...",
    summary: "Show the versions of packages and the repositories that have them",
    example: "apk policy openssl",
    options: &[options::QUERY, OUTPUT],
    run: policy,
};

/// Prints packages as a document if a format was asked for; returns whether one was.
pub(super) fn print_structured(
    context: &Context<'_>,
    database: &Database<'_>,
    ids: &[PackageId],
    default_fields: &str,
) -> Result<bool, Failure> {
    let format = context.format()?;
    if format != Format::Default {
        chosen_fields(context, default_fields)?.print(context, database, ids, format);
    }
    Ok(format != Format::Default)
}

pub(super) fn chosen_fields(context: &Context<'_>, default: &str) -> Result<Fields, Failure> {
    let text = context.arguments.value("fields").unwrap_or(default);
    Fields::parse(text).ok_or_else(|| crate::arguments::invalid("fields", text))
}

fn query(context: &Context<'_>) -> Status {
    let query = Query::new(context, "name")?;
    let format = context.format()?;
    let summary = context
        .arguments
        .parsed("summarize", |text| Fields::parse(text).filter(|fields| fields.names.len() == 1))?;
    let fields = chosen_fields(context, fields::DEFAULT)?;
    let database = context.open(context.options()?)?;
    let ids = query.select(context, &database, false)?;
    let Some(summary) = summary else {
        fields.print(context, &database, &ids, format);
        return Ok(0);
    };
    let values = ids
        .iter()
        .filter_map(|&id| summary.value(&database, id, summary.names[0]))
        .flat_map(|node| node.strings());
    let mut names: Vec<_> = values.map(|value| Dependency::parse(&value).name.to_owned()).collect();
    isopod_sort::sort_by(&mut names, |a, b| name_order(a, b));
    names.dedup();
    match format {
        Format::Default => names.iter().for_each(|name| context.console.line(name)),
        _ => context.console.write(Node::Counted(Node::texts(names)).render(format).as_bytes()),
    }
    Ok(0)
}

fn list(context: &Context<'_>) -> Status {
    let modes = [("origin", "origin"), ("depends", "depends"), ("providers", "name,provides")];
    let mut query = Query::new(
        context,
        modes.iter().find(|(option, _)| context.on(option)).map_or("name", |(_, fields)| fields),
    )?;
    query.all_matches = true;
    let database = context.open(context.options()?)?;
    let ids = query.select(context, &database, true)?;
    if print_structured(context, &database, &ids, "name,version,arch,license,origin,status")? {
        return Ok(0);
    }
    let mut rows: Vec<_> = ids.iter().map(|&id| ("", id)).collect();
    if context.on("providers") {
        let is_asked = |name: &str| {
            let patterns = context.operands();
            patterns.is_empty()
                || patterns.iter().any(|pattern| glob::matches(pattern.as_bytes(), name.as_bytes()))
        };
        rows = ids
            .iter()
            .flat_map(|&id| database.universe[id].info.provided().map(move |(name, _)| (name, id)))
            .collect();
        rows.retain(|(name, _)| is_asked(name));
        isopod_sort::sort_by(&mut rows, |a, b| name_order(a.0, b.0));
    }
    for (provided, id) in rows {
        let prefix = if provided.is_empty() { String::new() } else { format!("<{provided}> ") };
        context.console.line(prefix + &list_row(context, &database, id));
    }
    Ok(0)
}

fn list_row(context: &Context<'_>, database: &Database<'_>, id: PackageId) -> String {
    let package = &database.universe[id];
    let info = &package.info;
    if context.on("manifest") {
        return format!("{} {}", info.name, info.version);
    }
    if context.verbosity() <= 0 {
        return info.name.to_string();
    }
    let status = match upgraded_from(database, id) {
        _ if package.installed.is_some() => " [installed]".to_owned(),
        Some(old) => format!(" [upgradable from: {}]", database.universe[old].info),
        None => String::new(),
    };
    let description =
        if context.verbosity() > 1 { format!("\n  {}\n", info.description) } else { String::new() };
    format!("{info} {} {{{}}} ({}){status}{description}", info.arch, origin(info), info.license)
}

fn origin(info: &PackageInfo) -> &str {
    if info.origin.is_empty() { &info.name } else { &info.origin }
}

fn search(context: &Context<'_>) -> Status {
    let by_origin = context.on("has-origin");
    let mut query = Query::new(
        context,
        match () {
            () if by_origin => "origin",
            () if context.on("description") => "name,description,provides",
            () => "name,provides",
        },
    )?;
    query.all_matches |= by_origin || context.on("all") || context.on("description");
    query.substring = !by_origin && !context.on("exact") && !context.on("rdepends");
    let database = context.open(context.options()?)?;
    let ids = query.select(context, &database, true)?;
    if print_structured(context, &database, &ids, "name,version,description")? {
        return Ok(0);
    }
    let print = |id: PackageId| {
        let info = &database.universe[id].info;
        let name = if context.on("origin") { origin(info) } else { &info.name };
        context.console.line(match context.verbosity() {
            ..=0 => name.to_owned(),
            1 => format!("{name}-{}", info.version),
            2.. => format!("{name}-{} - {}", info.version, info.description),
        });
    };
    for id in ids {
        if context.on("rdepends") {
            context.console.info(format!("{} is required by:", database.universe[id].info));
            dependents(&database, id, false).into_iter().for_each(print);
        } else {
            print(id);
        }
    }
    Ok(0)
}

fn policy(context: &Context<'_>) -> Status {
    let mut query = Query::new(context, "name")?;
    query.all_matches = true;
    let database = context.open(context.options()?)?;
    let ids = query.select(context, &database, false)?;
    if print_structured(context, &database, &ids, "name,version,repositories")? {
        return Ok(0);
    }
    let info = |id: PackageId| &database.universe[id].info;
    for versions in ids.chunk_by(|&a, &b| info(a).name == info(b).name) {
        context.console.line(format!("{} policy:", info(versions[0]).name));
        for &id in versions {
            context.console.line(format!("  {}:", info(id).version));
            locations(&database, id, true)
                .iter()
                .for_each(|location| context.console.line(format!("    {location}")));
        }
    }
    Ok(0)
}
