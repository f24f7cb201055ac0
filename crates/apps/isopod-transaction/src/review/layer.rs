//! Tells data from scratch files in a container's own layer.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// Files that only the data directory of PostgreSQL, MySQL or MongoDB has.
const DATABASE_MARKS: [&str; 3] = ["PG_VERSION", "ibdata1", "WiredTiger"];
const UPLOAD_DIRECTORIES: [&str; 5] = ["attachments", "media", "storage/app", "upload", "uploads"];
/// The least length of the random names that Rails and multer give to uploads.
const KEY_LENGTH_MIN: usize = 24;
/// Directories and files that a program or a package manager makes again.
const SCRATCH_NAMES: [&str; 14] = [
    "__pycache__",
    "cache",
    "celerybeat-schedule.db",
    "dist",
    "etc",
    "node_modules",
    "postfix",
    "run",
    "sessions",
    "site-packages",
    "static",
    "staticfiles",
    "tmp",
    "vendor",
];

/// Returns the data among the `added` paths of a container's own layer: databases, and directories
/// with uploads. Nearly every program writes caches and logs there, so only a known name counts.
#[must_use]
pub fn data_among(added: &[PathBuf]) -> BTreeSet<PathBuf> {
    let is_scratch = |path: &Path| {
        // Flask keeps uploads among its static files, and n8n its database in a hidden directory.
        let has_uploads = path.ancestors().any(|it| it.ends_with("static/uploads"));
        let is_main_database = path.ends_with("database.sqlite");
        path.iter().filter_map(OsStr::to_str).any(|name| match name.strip_prefix('.') {
            Some(hidden) => !is_main_database || SCRATCH_NAMES.contains(&hidden),
            None => SCRATCH_NAMES.contains(&name) && !(name == "static" && has_uploads),
        })
    };
    let has_name = |path: &Path, names: &[&str]| names.iter().any(|name| path.ends_with(name));
    let parents = BTreeSet::from_iter(added.iter().filter_map(|path| path.parent()));

    let mut data = BTreeSet::new();
    for path in added.iter().filter(|path| !is_scratch(path) && !parents.contains(path.as_path())) {
        let found = match path.extension().and_then(OsStr::to_str) {
            _ if has_name(path, &DATABASE_MARKS) => path.parent(),
            Some("db" | "sqlite" | "sqlite3") => Some(path.as_path()),
            // Bundlers write these into a directory `media`.
            Some("css" | "eot" | "js" | "ttf" | "woff" | "woff2") => None,
            Some(_) => path.ancestors().find(|it| has_name(it, &UPLOAD_DIRECTORIES)),
            None if path.file_name().is_some_and(|name| name.len() >= KEY_LENGTH_MIN) => path
                .ancestors()
                .find(|it| has_name(it, &UPLOAD_DIRECTORIES) || it.ends_with("storage")),
            // This may be one of the empty directories that programs make at their start.
            None => None,
        };
        data.extend(found.map(Path::to_owned));
    }
    // PostgreSQL has its mark in each database's directory too.
    let all = data.clone();
    data.retain(|path| !path.ancestors().skip(1).any(|above| all.contains(above)));
    data
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_databases_and_uploads_count_as_data_outside_a_volume() {
        for (added, expected) in [
            ("/app/db.sqlite3 /app/log.txt /app/a.pyc", "/app/db.sqlite3"),
            ("/www/uploads /www/uploads/2027 /www/uploads/2027/a.png", "/www/uploads"),
            ("/pg/PG_VERSION /pg/base/1/PG_VERSION", "/pg"),
            ("/www/uploads /www/uploads/2027 /www/uploads/.htaccess", ""),
            ("/tmp/a.db /var/cache/a.db /root/.pki/cert9.db /etc/aliases.db", ""),
            ("/app/static/uploads/a.jpg /app/static/media/a.svg", "/app/static/uploads"),
            ("/app/.data/contents.sqlite /root/.cache/database.sqlite", ""),
            ("/root/.n8n/database.sqlite", "/root/.n8n/database.sqlite"),
            ("/app/celerybeat-schedule.db", ""),
            ("/app/dist/media/a.png /app/build/media/a.woff2", ""),
            ("/app/media/a.jpg /app/storage/logs/a.log", "/app/media"),
            ("/app/storage/app/a.pdf /app/storage/framework/views/a.php", "/app/storage/app"),
            ("/rails/storage/ab/cd/abcd5efgh6ijkl7mnop8qrst9uvw", "/rails/storage"),
            ("/app/uploads/3f9a3f9a3f9a3f9a3f9a3f9a3f9a3f9a", "/app/uploads"),
            ("/app/storage/framework/sessions/3f9a3f9a3f9a3f9a3f9a3f9a3f9a3f9a", ""),
        ] {
            let data = data_among(&Vec::from_iter(added.split(' ').map(PathBuf::from)));
            let data = Vec::from_iter(data.iter().filter_map(|path| path.to_str()));
            assert_eq!(data.join(" "), expected, "{added}");
        }
    }
}
