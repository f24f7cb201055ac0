//! `apk version`.

use std::cmp::Ordering;

use isopod_apk_format::{glob, version};

use super::Command;
use crate::context::{Context, Failure, Status};
use crate::options::{flag, value};
use crate::selection::sort;

pub(super) const VERSION: Command = Command {
    name: "version",
    operands: "[NAME]... | -c VERSION... | -t VERSION VERSION",
    summary: "Compare installed packages with the repositories, or check and compare versions",
    example: "apk version -t 1.2_rc1 1.2",
    options: &[&[
        flag("all", "a", "Consider repositories with any tag"),
        flag("check", "c", "Print the invalid versions; the status counts them"),
        flag("indexes", "I", "Print the description of each index"),
        value(
            "limit",
            "l",
            "SIGNS",
            "Print only packages with this comparison result: any of <, = and >",
        ),
        flag("test", "t", "Print how two versions compare"),
    ]],
    run,
};

fn run(context: &Context<'_>) -> Status {
    if context.on("check") {
        let invalid: Vec<_> =
            context.operands().iter().filter(|text| !version::is_valid(text)).collect();
        invalid.iter().for_each(|text| context.console.info(text));
        return Ok(invalid.len().min(99) as i32);
    }
    if context.on("test") {
        return match context.operands() {
            [a, b] if version::is_valid(a) && version::is_valid(b) => {
                context.console.line(sign(version::compare(a, b)));
                Ok(0)
            }
            [_, _] => Ok(1),
            _ => Err(Failure::Usage("--test expects two versions".to_owned())),
        };
    }
    let database = context.open(context.options()?)?;
    if context.on("indexes") {
        for repository in database.repositories.iter().filter(|repository| repository.loaded) {
            context.console.line(format!(
                "{} [{}]",
                repository.description.trim_end(),
                isopod_apk_db::printable(&repository.url)
            ));
        }
        return Ok(0);
    }
    let universe = &database.universe;
    let patterns = context.operands();
    let is_asked = |name: &str| {
        patterns.is_empty()
            || patterns.iter().any(|pattern| glob::matches(pattern.as_bytes(), name.as_bytes()))
    };
    let mut ids = universe
        .installed()
        .filter(|(_, package)| is_asked(&package.info.name))
        .map(|(id, _)| id)
        .collect();
    sort(&database, &mut ids);
    let limit = context
        .arguments
        .value("limit")
        .unwrap_or(if patterns.is_empty() && context.verbosity() == 1 { "<" } else { "<=>?" });
    context.console.info(format!("{:42}Available:", "Installed:"));
    for package in ids.into_iter().map(|id| &universe[id]) {
        let own_tag = package.installed.as_deref().unwrap_or_default();
        let allowed = if context.on("all") {
            u64::MAX
        } else {
            universe.repositories_tagged("") | universe.repositories_tagged(own_tag)
        };
        let others = universe
            .named(&package.info.name)
            .map(|id| &universe[id])
            .filter(|other| other.repositories & allowed != 0);
        let newest = others.max_by(|a, b| version::compare(&a.info.version, &b.info.version));
        let sign = newest.map_or('?', |newest| {
            sign(version::compare(&package.info.version, &newest.info.version))
        });
        if !limit.contains(sign) {
            continue;
        }
        let source = newest
            .and_then(|newest| universe.sources.get(newest.repositories.trailing_zeros() as usize));
        let tag = source
            .filter(|source| !source.tag.is_empty())
            .map(|source| format!("@{}", source.tag))
            .unwrap_or_default();
        context.console.line(match context.verbosity() {
            ..=0 => package.info.name.to_string(),
            _ => format!(
                "{:40}{sign} {} {tag}",
                package.info.to_string(),
                newest.map_or("", |newest| &newest.info.version)
            ),
        });
    }
    Ok(0)
}

fn sign(order: Ordering) -> char {
    match order {
        Ordering::Less => '<',
        Ordering::Equal => '=',
        Ordering::Greater => '>',
    }
}
