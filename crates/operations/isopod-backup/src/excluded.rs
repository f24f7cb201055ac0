//! Decides which files `--exclude-files` leaves out of a backup, and which ones a restore therefore keeps.
//!
//! No pattern splits a database. Without its write-ahead log it loses commits, and with the log of
//! another time it is corrupt. `*.log` is enough for that, since LevelDB and RocksDB name theirs so.

use std::path::{Path, PathBuf};

use crate::save::inventory::matches;

/// The endings of the journals of SQLite and DuckDB, which follow the database's own name.
const JOURNAL_SUFFIXES: [&str; 4] = ["-wal", "-shm", "-journal", ".wal"];
/// Files at the top of the data directories of PostgreSQL, MySQL and MongoDB.
const DIRECTORY_MARKS: [&str; 3] = ["PG_VERSION", "ibdata1", "WiredTiger"];
/// Starts of names, each with the file beside it that marks its database: LevelDB's and RocksDB's
/// numbered logs and tables, their manifests, and Redis' append-only files.
const SIBLING_MARKS: [(&str, &str); 4] = [
    ("0", "CURRENT"),
    ("MANIFEST-", "CURRENT"),
    ("appendonly", "dump.rdb"),
    ("appendonly", "appendonly.aof.manifest"),
];

/// The patterns, for the data of one name.
pub(crate) struct Exclusion {
    pub(crate) patterns: Vec<String>,
    /// The data's name, with which the paths in the patterns begin.
    pub(crate) name: String,
    /// The trees in which databases are looked for. A restore has the present one and the saved one.
    pub(crate) trees: Vec<PathBuf>,
}

impl Exclusion {
    /// Reports whether a path within the data is left out. A file of a database shares the fate of that
    /// database's main file.
    pub(crate) fn has(&self, relative: &Path) -> bool {
        if let Some(database) = self.database_of_journal(relative) {
            return self.fits(&database);
        }
        self.fits(relative) && self.mark_of(relative).is_none_or(|mark| self.fits(&mark))
    }

    fn fits(&self, relative: &Path) -> bool {
        let path = format!("{}/{}", self.name, relative.display());
        self.patterns.iter().any(|pattern| matches(pattern, &path))
    }

    fn database_of_journal(&self, relative: &Path) -> Option<PathBuf> {
        let name = relative.file_name()?.to_str()?;
        let stem = JOURNAL_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix))?;
        Some(relative.with_file_name(stem)).filter(|database| self.is_file(database))
    }

    /// Returns the file that marks the database with several files to which a path belongs.
    fn mark_of(&self, relative: &Path) -> Option<PathBuf> {
        let name = relative.file_name()?.to_string_lossy();
        let beside = SIBLING_MARKS.iter().filter(|(start, _)| name.starts_with(start));
        let beside = beside.map(|(_, mark)| relative.with_file_name(mark));
        let above = relative.ancestors().skip(1);
        let above = above.flat_map(|directory| DIRECTORY_MARKS.map(|mark| directory.join(mark)));
        beside.chain(above).find(|mark| self.is_file(mark))
    }

    fn is_file(&self, relative: &Path) -> bool {
        self.trees.iter().any(|tree| tree.join(relative).is_file())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_pattern_splits_a_database() -> std::io::Result<()> {
        let files = "a.db a.db-wal my-journal x.log 01.log pg/PG_VERSION pg/pg_wal/01 pg/log/x.log \
                     kv/CURRENT kv/01.log kv/x.log redis/dump.rdb redis/appendonly.aof \
                     redis/7/appendonly.aof.manifest redis/7/appendonly.aof.1.incr.aof";
        let tree = tempfile::tempdir()?;
        for path in files.split(' ').map(|file| tree.path().join(file)) {
            std::fs::create_dir_all(path.parent().expect("it is below the tree"))?;
            std::fs::write(path, "")?;
        }

        for (patterns, expected) in [
            ("*.log", "x.log 01.log kv/x.log"),
            ("*wal* *-journal *.aof", "my-journal"),
            ("*.db", "a.db a.db-wal"),
            ("data/pg/*", "pg/PG_VERSION pg/pg_wal/01 pg/log/x.log"),
        ] {
            let exclusion = Exclusion {
                patterns: patterns.split(' ').map(str::to_owned).collect(),
                name: "data".to_owned(),
                trees: vec![tree.path().to_owned()],
            };
            let left_out = files.split(' ').filter(|file| exclusion.has(file.as_ref()));
            assert_eq!(Vec::from_iter(left_out).join(" "), expected, "{patterns}");
        }
        Ok(())
    }
}
