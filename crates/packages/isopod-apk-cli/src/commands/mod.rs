//! The table of commands.

mod adb;
mod add;
mod audit;
mod cache;
mod commit;
mod del;
mod dot;
mod fetch;
mod files;
mod history;
mod index;
mod info;
mod mkpkg;
mod query;
mod upgrade;
mod version;

use crate::context::{Context, Status};
use crate::options::Opt;

pub(crate) struct Command {
    pub(crate) name: &'static str,
    pub(crate) operands: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) example: &'static str,
    /// Groups of options. An earlier one wins where names or letters collide.
    pub(crate) options: &'static [&'static [Opt]],
    pub(crate) run: fn(&Context<'_>) -> Status,
}

/// The commands that manage a root, in the order of the help.
pub(crate) const MANAGING: &[&Command] = &[
    &add::ADD,
    &del::DEL,
    &upgrade::FIX,
    &cache::UPDATE,
    &upgrade::UPGRADE,
    &cache::CACHE,
    &history::LOCK,
    &history::HISTORY,
    &history::ROLLBACK,
    &query::QUERY,
    &query::LIST,
    &query::SEARCH,
    &info::INFO,
    &query::POLICY,
    &dot::DOT,
    &version::VERSION,
    &audit::AUDIT,
    &audit::STATS,
    &audit::SBOM,
    &fetch::FETCH,
    &files::MANIFEST,
    &files::EXTRACT,
    &files::VERIFY,
];

/// The commands that make packages and indexes.
pub(crate) const BUILDING: &[&Command] =
    &[&mkpkg::MKPKG, &index::MKNDX, &index::INDEX, &index::CONVNDX, &adb::ADBDUMP, &adb::ADBSIGN];
