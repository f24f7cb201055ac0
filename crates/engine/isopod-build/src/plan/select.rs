//! Which stages are needed, and what names after `FROM` and `--from` mean.

use super::PlanError;
use crate::request::Request;
use isopod_dockerfile::{Dockerfile, Kind, Lex, Stage};
use std::collections::BTreeSet;

/// A context given with `--build-context`.
pub(super) enum NamedContext<'a> {
    /// A directory, by its name in the request.
    Directory(&'a str),
    /// An image, by its reference.
    Image(&'a str),
}

/// Finds the context that replaces a stage or an image. `docker.io/library/x:latest` is `x`.
pub(super) fn named_context<'a>(request: &'a Request, name: &str) -> Option<NamedContext<'a>> {
    fn familiar(name: &str) -> &str {
        let name = name.strip_prefix("docker.io/").unwrap_or(name);
        let name = name.strip_prefix("library/").unwrap_or(name);
        name.strip_suffix(":latest").unwrap_or(name)
    }
    let matches = |other: &str| familiar(other) == familiar(name);
    let directory = request.contexts.iter().find(|other| matches(other));
    directory.map(|name| NamedContext::Directory(name)).or_else(|| {
        let (_, image) = request.replaced.iter().find(|(other, _)| matches(other))?;
        Some(NamedContext::Image(image))
    })
}

/// The number of the target stage.
pub(super) fn target(file: &Dockerfile, wanted: Option<&str>) -> Result<usize, PlanError> {
    let Some(name) = wanted.filter(|name| !name.is_empty()) else {
        return Ok(file.stages.len() - 1);
    };
    file.stage(name).ok_or_else(|| {
        let names: Vec<String> = file
            .stages
            .iter()
            .enumerate()
            .map(|(number, stage)| stage.name.clone().unwrap_or_else(|| number.to_string()))
            .collect();
        PlanError::NoTarget { name: name.to_owned(), stages: names.join(", ") }
    })
}

/// A stage before `limit` that a name means.
pub(super) fn earlier(file: &Dockerfile, name: &str, limit: usize, numbers: bool) -> Option<usize> {
    if !numbers && name.parse::<usize>().is_ok() {
        return None;
    }
    let named = file.stages[..limit]
        .iter()
        .rposition(|stage| stage.name.as_deref() == Some(&name.to_ascii_lowercase()));
    named.or_else(|| name.parse().ok().filter(|number| numbers && *number < limit))
}

/// The stages that `roots` name, these among them, in the file's order. `lookup` expands the
/// variables of `FROM`. Named contexts take precedence over stages.
pub(super) fn needed(
    file: &Dockerfile,
    roots: &BTreeSet<usize>,
    request: &Request,
    lookup: &dyn Fn(&str) -> Option<String>,
) -> BTreeSet<usize> {
    let mut needed = roots.clone();
    let mut pending: Vec<usize> = roots.iter().copied().collect();
    while let Some(number) = pending.pop() {
        let stage = &file.stages[number];
        for name in names(file, stage, lookup) {
            if named_context(request, &name).is_some() {
                continue;
            }
            let numbers = name != stage.from.image;
            if let Some(other) = earlier(file, &name, number, numbers)
                && needed.insert(other)
            {
                pending.push(other);
            }
        }
    }
    needed
}

/// Names in a stage that may be those of other stages.
fn names(file: &Dockerfile, stage: &Stage, lookup: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let lex = Lex::new(file.escape);
    let mut names = vec![lex.word(&stage.from.image, lookup).unwrap_or_default()];
    for instruction in &stage.instructions {
        match &instruction.kind {
            Kind::Copy(copy) => names.extend(copy.from.clone()),
            Kind::Run(run) => names.extend(
                run.mounts
                    .iter()
                    .filter_map(|text| isopod_dockerfile::parse_mount(text).ok()?.from),
            ),
            _ => {}
        }
    }
    names
}
