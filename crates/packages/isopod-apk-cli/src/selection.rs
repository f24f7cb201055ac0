//! Selects packages by the options and operands that all querying commands share.

use std::collections::HashMap;

use isopod_apk_db::Database;
use isopod_apk_format::{Dependency, Operator, glob, version};
use isopod_apk_solver::{Flags, PackageId, Request};

use crate::context::{Context, Failure};
use crate::fields::Fields;

/// A way to match packages against terms.
#[derive(Debug, Clone)]
pub(crate) struct Query {
    pub(crate) fields: Fields,
    pub(crate) all_matches: bool,
    /// Match anywhere in a field, without regard to case.
    pub(crate) substring: bool,
    installed: bool,
    available: bool,
    upgradable: bool,
    orphaned: bool,
}

impl Query {
    /// Reads the options. `default_fields` are matched unless `--match` is given.
    pub(crate) fn new(context: &Context<'_>, default_fields: &str) -> Result<Self, Failure> {
        let fields = context.arguments.value("match").unwrap_or(default_fields);
        Ok(Self {
            fields: Fields::parse(fields)
                .ok_or_else(|| crate::arguments::invalid("match", fields))?,
            all_matches: context.on("all-matches"),
            substring: false,
            installed: context.on("installed") || context.on("manifest"),
            available: context.on("available"),
            upgradable: context.on("upgradable") || context.on("upgradeable"),
            orphaned: context.on("orphaned"),
        })
    }

    /// Returns the packages that the operands select, sorted. With `default_to_all`, no operand
    /// selects every package.
    pub(crate) fn select(
        &self,
        context: &Context<'_>,
        database: &Database<'_>,
        default_to_all: bool,
    ) -> Result<Vec<PackageId>, Failure> {
        let mut ids: Vec<_> = if context.on("recursive") || context.on("world") {
            let mut world = context.operands().to_vec();
            world.extend(database.world.iter().filter(|_| context.on("world")).cloned());
            let request = Request {
                world,
                flags: Flags::AVAILABLE,
                ignore_conflicts: context.command.name == "fetch",
                ..Request::default()
            };
            database.solve(&request)?.iter().filter_map(|change| change.new).collect()
        } else if context.operands().is_empty() && default_to_all {
            database
                .universe
                .packages()
                .map(|(id, _)| id)
                .filter(|&id| self.passes(database, id))
                .collect()
        } else {
            context.operands().iter().flat_map(|term| self.matching(database, term)).collect()
        };
        sort(database, &mut ids);
        Ok(ids)
    }

    /// Returns the packages that match one term.
    pub(crate) fn matching(&self, database: &Database<'_>, term: &str) -> Vec<PackageId> {
        let pattern =
            if self.substring { format!("*{}*", term.to_lowercase()) } else { term.to_owned() };
        let ids = database.universe.packages().map(|(id, _)| id);
        let ids = ids.filter(|&id| {
            self.fields.names.iter().any(|field| self.matches(database, id, field, &pattern))
                && self.passes(database, id)
        });
        if self.all_matches {
            return ids.collect();
        }
        let mut best: HashMap<&str, PackageId> = HashMap::new();
        for id in ids {
            let info = &database.universe[id].info;
            let known = best.entry(&info.name).or_insert(id);
            if version::compare(&info.version, &database.universe[*known].info.version).is_gt() {
                *known = id;
            }
        }
        best.into_values().collect()
    }

    fn matches(&self, database: &Database<'_>, id: PackageId, field: &str, pattern: &str) -> bool {
        let info = &database.universe[id].info;
        let fits = |pattern: &str, text: &str| match self.substring {
            true => glob::matches(pattern.as_bytes(), text.to_lowercase().as_bytes()),
            false => glob::matches(pattern.as_bytes(), text.as_bytes()),
        };
        let wanted = Dependency::parse(pattern);
        let provides = |(name, version): (&str, &str)| {
            fits(wanted.name, name) && wanted.matches(version, &info.id)
        };
        let lists = |list| {
            Dependency::list(list).any(|entry| {
                fits(wanted.name, entry.name)
                    && (wanted.operator == Operator::ANY
                        || (entry.operator, entry.version) == (wanted.operator, wanted.version))
            })
        };
        match field {
            "name" => provides((&info.name, &info.version)),
            "provides" => info.provided().skip(1).any(provides),
            "depends" => lists(&info.depends),
            "install-if" => lists(&info.install_if),
            "replaces" => lists(&info.replaces),
            "recommends" => lists(&info.recommends),
            "owner" => database.record(id).is_some_and(|record| {
                record.files().any(|(path, _)| path == pattern.trim_start_matches('/').as_bytes())
            }),
            _ => self
                .fields
                .value(database, id, field)
                .is_some_and(|node| node.strings().iter().any(|text| fits(pattern, text))),
        }
    }

    fn passes(&self, database: &Database<'_>, id: PackageId) -> bool {
        let universe = &database.universe;
        let package = &universe[id];
        let is_orphan = || {
            package.installed.is_some()
                && universe.named(&package.info.name).all(|other| universe[other].repositories == 0)
        };
        (!self.installed || package.installed.is_some())
            && (!self.available || package.repositories != 0)
            && (!self.upgradable || upgraded_from(database, id).is_some())
            && (!self.orphaned || is_orphan())
    }
}

/// Returns the installed package of which `id` is a newer version.
pub(crate) fn upgraded_from(database: &Database<'_>, id: PackageId) -> Option<PackageId> {
    let universe = &database.universe;
    let info = &universe[id].info;
    universe
        .installed_named(&info.name)
        .filter(|&old| version::compare(&info.version, &universe[old].info.version).is_gt())
}

/// Sorts packages for display and removes repetitions.
pub(crate) fn sort(database: &Database<'_>, ids: &mut Vec<PackageId>) {
    isopod_sort::sort_by(ids, |&a, &b| {
        database.universe[a].info.display_order(&database.universe[b].info).then(a.cmp(&b))
    });
    ids.dedup();
}

/// Returns the known names that a pattern matches; a plain name stands for itself if it is known.
pub(crate) fn expand_name(database: &Database<'_>, pattern: &str) -> Vec<String> {
    let in_world = database.world.iter().map(|text| Dependency::parse(text).name);
    let names = database.universe.names().chain(in_world);
    let mut names: Vec<_> = names
        .filter(|name| *name == pattern || glob::matches(pattern.as_bytes(), name.as_bytes()))
        .map(String::from)
        .collect();
    isopod_sort::sort(&mut names);
    names.dedup();
    names
}
