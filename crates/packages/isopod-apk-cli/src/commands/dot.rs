//! `apk dot`.

use std::collections::HashMap;

use isopod_apk_db::Database;
use isopod_apk_format::Dependency;
use isopod_apk_solver::PackageId;

use super::Command;
use crate::context::{Context, Status};
use crate::options::{QUERY, flag};
use crate::selection::Query;

pub(super) const DOT: Command = Command {
    name: "dot",
    operands: "[PATTERN]...",
    summary: "Print dependencies as a Graphviz graph",
    example: "apk dot --installed | dot -Tsvg >packages.svg",
    options: &[&[flag("errors", "", "Print only cycles and missing packages")], QUERY],
    run,
};

/// An arrow from a package: the dependency, and its provider if there is one.
type Arrow<'a> = (Dependency<'a>, Option<PackageId>);

fn run(context: &Context<'_>) -> Status {
    let mut query = Query::new(context, "name,provides")?;
    query.all_matches = true;
    let database = context.open(context.options()?)?;
    let only_errors = context.on("errors");
    let info = |id: PackageId| &database.universe[id].info;
    let mut lines = Vec::new();
    // For each visited package, whether it is on the current path.
    let mut on_path: HashMap<PackageId, bool> = HashMap::new();
    for start in query.select(context, &database, true)? {
        let mut stack = Vec::new();
        if *on_path.entry(start).or_insert(true) {
            stack.push((start, arrows(context, &database, start)));
        }
        while let Some((id, pending)) = stack.last_mut() {
            let id = *id;
            let Some(&(dependency, provider)) = pending.last() else {
                on_path.insert(id, false);
                stack.pop();
                continue;
            };
            if let Some(next) = provider.filter(|next| !on_path.contains_key(next)) {
                on_path.insert(next, true);
                stack.push((next, arrows(context, &database, next)));
                continue;
            }
            pending.pop();
            let Some(provider) = provider else {
                lines.push(format!("  \"{}\" -> \"{}\" [color=red];", info(id), dependency.name));
                lines.push(format!(
                    "  \"{}\" [style=dashed, color=red, fontcolor=red, shape=octagon];",
                    dependency.name
                ));
                continue;
            };
            let color = if on_path[&provider] { "color=red," } else { "" };
            let label = match *info(provider).name == *dependency.name {
                true => String::new(),
                false => format!("arrowhead=inv,label=\"{}\",", dependency.name),
            };
            if !only_errors || on_path[&provider] {
                lines.push(format!(
                    "  \"{}\" -> \"{}\"[{color}{label}];",
                    info(id),
                    info(provider)
                ));
            }
        }
    }
    if lines.is_empty() {
        return Ok(1);
    }
    context.console.line(format!(
        "digraph \"apkindex\" {{\n  rankdir=LR;\n  node [shape=box];\n{}\n}}",
        lines.join("\n")
    ));
    Ok(0)
}

/// Returns a package's arrows, the first one last.
fn arrows<'a>(context: &Context<'_>, database: &'a Database<'_>, id: PackageId) -> Vec<Arrow<'a>> {
    let universe = &database.universe;
    let mut arrows = Vec::new();
    for dependency in
        Dependency::list(&universe[id].info.depends).filter(|dependency| !dependency.conflict)
    {
        let providers = universe.providers(dependency.name);
        arrows.extend(providers.is_empty().then_some((dependency, None)));
        let suitable = providers.iter().filter(|provider| {
            let package = &universe[provider.package];
            dependency.matches(&provider.version, &package.info.id)
                && (package.installed.is_some() || !context.on("installed"))
        });
        arrows.extend(suitable.map(|provider| (dependency, Some(provider.package))));
    }
    arrows.reverse();
    arrows
}
