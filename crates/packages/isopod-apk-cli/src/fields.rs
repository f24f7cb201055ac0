//! The fields of a package that queries can match and print.

use isopod_apk_db::Database;
use isopod_apk_format::{Dependency, PackageInfo, name_order};
use isopod_apk_solver::PackageId;

use crate::console::wrap;
use crate::context::Context;
use crate::document::{Format, Node};

/// All printable fields, in the order of the output.
#[rustfmt::skip]
pub(crate) const ALL: &[&str] = &[
    "package", "name", "version", "description", "arch", "license", "origin", "maintainer", "url",
    "commit", "build-time", "installed-size", "file-size", "provider-priority", "depends",
    "provides", "recommends", "install-if", "layer", "tags", "repositories", "download-url",
    "reverse-depends", "reverse-install-if", "contents", "triggers", "scripts",
    "replaces-priority", "replaces", "status",
];
pub(crate) const DEFAULT: &str = "name,version,description,arch,license,origin,url,file-size,tags";

/// The width at which the default format wraps lists.
const WIDTH: usize = 80;

/// A choice of fields.
#[derive(Debug, Clone)]
pub(crate) struct Fields {
    pub(crate) names: Vec<&'static str>,
    /// The field that stands for a package in the lists of reverse dependencies.
    reverse: &'static str,
}

impl Fields {
    /// Parses `FIELD,...[:REVERSE_FIELD]`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (list, reverse) = text.split_once(':').unwrap_or((text, "name"));
        let list = list.replace('_', "-");
        let requested: Vec<_> = list.split(',').collect();
        let known = ALL.iter().copied().chain(["owner"]);
        let names = known
            .clone()
            .filter(|name| {
                requested.contains(name) || (requested.contains(&"all") && *name != "owner")
            })
            .collect();
        let reverse = ["name", "package", "origin"].into_iter().find(|name| *name == reverse)?;
        requested
            .iter()
            .all(|name| *name == "all" || known.clone().any(|known| known == *name))
            .then_some(Self { names, reverse })
    }

    /// Returns a field of a package, or `None` if it is empty.
    pub(crate) fn value(
        &self,
        database: &Database<'_>,
        id: PackageId,
        field: &str,
    ) -> Option<Node> {
        let package = &database.universe[id];
        let info = &package.info;
        let record = database.record(id);
        let text = |text: &str| (!text.is_empty()).then(|| Node::text(text));
        let number = |number: u64| (number > 0).then_some(Node::Number(number));
        let counted = |list: &str| {
            (!list.is_empty()).then(|| Node::Counted(Node::texts(list.split_whitespace())))
        };
        let list = |items: Vec<Node>| (!items.is_empty()).then_some(Node::List(items));
        let reverse = |ids: Vec<PackageId>| {
            let mut names: Vec<_> = ids
                .iter()
                .flat_map(|&id| self.value(database, id, self.reverse))
                .flat_map(|node| node.strings())
                .collect();
            isopod_sort::sort_by(&mut names, |a, b| name_order(a, b));
            names.dedup();
            Some(Node::List(Node::texts(names)))
        };
        match field {
            "package" => Some(Node::text(info)),
            "name" => text(&info.name),
            "version" => text(&info.version),
            "description" => text(&info.description),
            "arch" => text(&info.arch),
            "license" => text(&info.license),
            "origin" => text(&info.origin),
            "maintainer" => text(&info.maintainer),
            "url" => text(&info.url),
            "commit" => text(&info.commit),
            "build-time" => number(info.build_time),
            "installed-size" => number(info.installed_size),
            "file-size" => number(info.file_size),
            "provider-priority" => number(info.provider_priority),
            "depends" => counted(&info.depends),
            "provides" => counted(&info.provides),
            "recommends" => counted(&info.recommends),
            "install-if" => counted(&info.install_if),
            "layer" => number(info.layer),
            "tags" => counted(&info.tags),
            "repositories" => list(Node::texts(locations(database, id, false))),
            "download-url" => database
                .urls(id)
                .first()
                .filter(|_| package.repositories != 0)
                .map(|url| Node::text(isopod_apk_db::printable(url))),
            "reverse-depends" => reverse(dependents(database, id, false)),
            "reverse-install-if" => reverse(dependents(database, id, true)),
            "contents" => list(
                record?
                    .files()
                    .map(|(path, _)| Node::text(String::from_utf8_lossy(&path)))
                    .collect(),
            ),
            "triggers" => list(Node::texts(&record?.control.triggers)),
            "scripts" => {
                list(Node::texts(record?.control.scripts.keys().map(|script| script.name())))
            }
            "replaces-priority" => number(record?.control.replaces_priority),
            "replaces" => counted(&info.replaces),
            "status" => {
                let broken = record?.broken;
                let states = [
                    (true, "installed"),
                    (broken.files, "broken-files"),
                    (broken.scripts, "broken-scripts"),
                    (broken.xattrs, "broken-xattr"),
                ];
                list(Node::texts(states.iter().filter(|(holds, _)| *holds).map(|(_, name)| name)))
            }
            _ => None,
        }
    }

    /// Prints the fields of packages.
    pub(crate) fn print(
        &self,
        context: &Context<'_>,
        database: &Database<'_>,
        ids: &[PackageId],
        format: Format,
    ) {
        let fields = |&id: &PackageId| {
            self.names
                .iter()
                .filter_map(|&name| Some((name, self.value(database, id, name)?)))
                .collect()
        };
        let records = ids.iter().map(fields);
        let text = match format {
            Format::Default => records
                .map(|record: Vec<_>| record.iter().map(readable).collect::<String>())
                .collect::<Vec<_>>()
                .join("\n"),
            _ => Node::Counted(records.map(Node::Map).collect()).render(format),
        };
        context.console.write(text.as_bytes());
    }
}

fn readable((name, value): &(&str, Node)) -> String {
    let capitalize = |word: &str| {
        if word == "url" { word.to_uppercase() } else { word[..1].to_uppercase() + &word[1..] }
    };
    let label = name.split('-').map(capitalize).collect::<Vec<_>>().join("-") + ":";
    match *name {
        "repositories" | "contents" => {
            value.strings().iter().fold(label, |text, item| format!("{text}\n  {item}")) + "\n"
        }
        _ => wrap(&label, 2, WIDTH, value.strings()) + "\n",
    }
}

/// Returns the database and the repositories that have a package.
pub(crate) fn locations(database: &Database<'_>, id: PackageId, with_tags: bool) -> Vec<String> {
    let package = &database.universe[id];
    let mut locations =
        Vec::from_iter(package.installed.as_ref().map(|_| "lib/apk/db/installed".to_owned()));
    for (_, repository) in database
        .repositories
        .iter()
        .enumerate()
        .filter(|(bit, _)| package.repositories & 1 << bit != 0)
    {
        let tag = if with_tags && !repository.tag.is_empty() {
            format!("@{} ", repository.tag)
        } else {
            String::new()
        };
        locations.push(tag + &isopod_apk_db::printable(&repository.url));
    }
    locations
}

/// Returns the packages whose dependencies, or whose `install_if` rules, a package satisfies.
pub(crate) fn dependents(
    database: &Database<'_>,
    id: PackageId,
    by_install_if: bool,
) -> Vec<PackageId> {
    let universe = &database.universe;
    let info = &universe[id].info;
    let needs_it = |other: &PackageInfo| {
        let list = if by_install_if { &other.install_if } else { &other.depends };
        Dependency::list(list).any(|dependency| !dependency.conflict && info.satisfies(&dependency))
    };
    let users = info.provided().flat_map(|(name, _)| {
        if by_install_if { universe.install_if_users(name) } else { universe.dependents(name) }
    });
    let mut ids: Vec<_> = users.copied().filter(|&other| needs_it(&universe[other].info)).collect();
    crate::selection::sort(database, &mut ids);
    ids
}
