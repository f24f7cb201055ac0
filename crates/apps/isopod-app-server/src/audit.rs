//! The audit log: a file of JSON lines for each month.
//!
//! A file is named after its first entry's time. A restore thus adds the files of a lost machine to
//! those of its successor.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Result, ensure};
use isopod_app::{AUDIT_DIRECTORY, parent_of};
use isopod_app_api::{AuditEntry, AuditLog, AuditQuery, Code, Problem};
use isopod_base::times::Timestamp;
use isopod_base::{files, lock, stored};

const VERSION: u32 = 1;
/// They are counted, since a wrong clock must not erase them.
const FILES_MAX: usize = 24;
const DEFAULT_LIMIT: usize = 100;
const LIMIT_MAX: usize = 10_000;
const TEXT_CHARACTERS_MAX: usize = 200;
/// Anybody can cause a refusal, so the number of each caller's in an hour is bounded.
const REFUSALS_MAX: u32 = 200;
/// Strangers count as one caller. So that one cannot hide the others, the first few refusals of each address
/// are kept anyway, for this many addresses in an hour.
const ADDRESSES_MAX: usize = 50;
const ADDRESS_REFUSALS_MAX: u32 = 5;
/// An accepted change keeps all its consents.
const ACTION_CHARACTERS_MAX: usize = 20_000;
const HOUR_S: i64 = 3600;

/// The audit log of an engine.
pub(crate) struct Audit {
    directory: PathBuf,
    /// Its lock also keeps two entries apart.
    refusals: Mutex<Refusals>,
}

/// The refusals of one hour.
#[derive(Default)]
struct Refusals {
    hour: i64,
    by_caller: BTreeMap<String, u32>,
    /// Those beyond their caller's limit.
    by_address: BTreeMap<String, u32>,
}

impl Refusals {
    /// Counts a refusal beyond its caller's limit, and reports whether it is among its address's first.
    fn is_among_first(&mut self, address: Option<&String>) -> bool {
        let has_room = self.by_address.len() < ADDRESSES_MAX;
        let Some(address) = address.filter(|it| has_room || self.by_address.contains_key(*it))
        else {
            return false;
        };
        let count = self.by_address.entry(address.clone()).or_default();
        *count = count.saturating_add(1);
        *count <= ADDRESS_REFUSALS_MAX
    }
}

impl Audit {
    pub(crate) fn of(data_root: &Path) -> Self {
        Self { directory: data_root.join(AUDIT_DIRECTORY), refusals: Mutex::default() }
    }

    /// Adds an entry. If that fails, the engine's log gets it: a full disk must not block a rollback.
    /// `caller` is the name that the server knows, without any that the request claims.
    pub(crate) fn record(&self, caller: &str, mut entry: AuditEntry, now: Timestamp) {
        let mut refusals = lock(&self.refusals);
        if entry.status >= 400 {
            let hour = now.seconds() / HOUR_S;
            if refusals.hour != hour {
                *refusals = Refusals { hour, ..Refusals::default() };
            }
            let counted = refusals.by_caller.entry(caller.to_owned()).or_default();
            *counted = counted.saturating_add(1);
            let count = *counted;

            if count >= REFUSALS_MAX && !refusals.is_among_first(entry.address.as_ref()) {
                // The log thus shows the size of a flood, in a few lines.
                if count > REFUSALS_MAX && !count.is_power_of_two() {
                    return;
                }
                entry.action = format!("refusal {count} of this hour, of which most are left out");
            }
        }

        entry.time = now.rfc3339();
        let limit = if entry.status < 400 { ACTION_CHARACTERS_MAX } else { TEXT_CHARACTERS_MAX };
        entry.action = entry.action.chars().take(limit).collect();
        let texts = [&mut entry.who].into_iter();
        for text in texts.chain(&mut entry.application).chain(&mut entry.address) {
            *text = text.chars().take(TEXT_CHARACTERS_MAX).collect();
        }
        if let Err(error) = self.append(&entry) {
            tracing::error!(?entry, "cannot write the audit log: {error:#}");
        }
    }

    /// Returns the last entries that a query chooses.
    pub(crate) fn read(&self, query: &AuditQuery) -> Result<AuditLog> {
        let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
        let too_many = format!("the limit is at most {LIMIT_MAX}: go further back with until");
        ensure!(limit <= LIMIT_MAX, Problem::new(Code::Invalid, too_many));
        let until = query.until.as_deref().map(Timestamp::parse).transpose();
        let until = until.map_err(|error| Problem::new(Code::Invalid, error.to_string()))?;
        let is_chosen = |entry: &AuditEntry| {
            let name = entry.application.as_deref();
            let wanted = query.application.as_deref();
            let is_own = wanted.is_none() || wanted == name || wanted == name.and_then(parent_of);
            is_own && until.is_none_or(|end| Timestamp::parse(&entry.time).is_ok_and(|it| it < end))
        };

        let mut log = AuditLog::default();
        for path in self.files()?.iter().rev() {
            let bytes = files::read(path)?.unwrap_or_default();
            let lines = bytes.split(|byte| *byte == b'\n').rev().filter(|line| !line.is_empty());
            for line in lines {
                match stored::decode(line, VERSION) {
                    Ok(entry) if is_chosen(&entry) => log.entries.push(entry),
                    Ok(_) => {}
                    Err(error) => {
                        log.problems.push(format!("a line of {}: {error}", path.display()))
                    }
                }
            }
            if log.entries.len() >= limit {
                break;
            }
        }
        log.entries.truncate(limit);
        log.entries.reverse();
        Ok(log)
    }

    fn append(&self, entry: &AuditEntry) -> Result<()> {
        let earlier = self.files()?;
        let month = format!("{:.7}", entry.time);
        let is_of_month = |path: &&PathBuf| {
            path.file_name().unwrap_or_default().to_string_lossy().starts_with(&month)
        };
        let path = match earlier.iter().rfind(is_of_month) {
            Some(path) => path.clone(),
            None => {
                DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
                earlier.iter().rev().skip(FILES_MAX - 1).try_for_each(|old| files::remove(old))?;
                let path = self.directory.join(format!("{:.19}.jsonl", entry.time));
                files::replace(&path, b"", 0o600)?;
                path
            }
        };

        // The line break comes first, so that a torn entry does not take the next one with it.
        let line = [&b"\n"[..], &stored::encode(entry, VERSION)?].concat();
        let mut file = File::options().append(true).open(path)?;
        file.write_all(&line)?;
        // A stranger must not make the server wait for its disk.
        if entry.status < 400 {
            file.sync_data()?;
        }
        Ok(())
    }

    /// Lists the files, the oldest first.
    fn files(&self) -> Result<Vec<PathBuf>> {
        let mut paths = files::list(&self.directory)?;
        paths.retain(|path| path.extension().is_some_and(|it| it == "jsonl"));
        Ok(paths)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: i128) -> Timestamp {
        Timestamp::from_nanos(number * 86_400_000_000_000)
    }

    fn entry(application: &str, status: u16) -> AuditEntry {
        AuditEntry { application: Some(application.to_owned()), status, ..AuditEntry::default() }
    }

    fn names(audit: &Audit, query: &AuditQuery) -> String {
        let entries = audit.read(query).unwrap().entries.into_iter();
        Vec::from_iter(entries.filter_map(|it| it.application)).join(" ")
    }

    #[test]
    fn the_last_entries_are_read_across_months_and_torn_lines() {
        let root = tempfile::tempdir().unwrap();
        let audit = Audit::of(root.path());
        audit.record("", entry("shop", 202), day(1));
        audit.record("", entry("blog", 202), day(40));
        let last = audit.files().unwrap().pop().unwrap();
        File::options().append(true).open(last).unwrap().write_all(b"\n{\"vers").unwrap();
        audit.record("", entry("shop--fix", 403), day(41));

        let all = AuditQuery::default();
        assert_eq!(names(&audit, &all), "shop blog shop--fix");
        assert_eq!(audit.read(&all).unwrap().problems.len(), 1);
        assert_eq!(names(&audit, &AuditQuery { limit: Some(2), ..all.clone() }), "blog shop--fix");
        let until = Some(day(41).rfc3339());
        assert_eq!(names(&audit, &AuditQuery { until, ..all.clone() }), "shop blog");
        let application = Some("shop".to_owned());
        assert_eq!(names(&audit, &AuditQuery { application, ..all }), "shop shop--fix");
    }

    #[test]
    fn one_strangers_flood_hides_neither_another_nor_a_consent() {
        let root = tempfile::tempdir().unwrap();
        let audit = Audit::of(root.path());
        let from = |address: &str| AuditEntry { address: Some(address.into()), ..entry("a", 401) };
        (0..300).for_each(|_| audit.record("", from("192.0.2.1"), day(0)));
        audit.record("", from("192.0.2.2"), day(0));
        let action = format!("down --accept {} --accept delete", "x".repeat(1000));
        audit.record("", AuditEntry { action: action.clone(), ..entry("a", 202) }, day(0));

        let last = audit.read(&AuditQuery { limit: Some(2), ..AuditQuery::default() }).unwrap();
        assert_eq!(last.entries[0].address.as_deref(), Some("192.0.2.2"));
        assert_eq!(last.entries[1].action, action);
    }

    #[test]
    fn neither_a_flood_nor_the_years_fill_the_disk() {
        let root = tempfile::tempdir().unwrap();
        let audit = Audit::of(root.path());
        (0..5000).for_each(|_| audit.record("", entry(&"x".repeat(1000), 401), day(0)));
        audit.record("", entry("shop", 202), day(0));
        audit.record("token ci", entry("shop", 403), day(0));
        audit.record("", entry("shop", 401), day(1));

        let all = audit.read(&AuditQuery { limit: Some(LIMIT_MAX), ..AuditQuery::default() });
        let entries = all.unwrap().entries;
        assert_eq!(entries.len(), 200 + 5 + 3);
        assert!(entries[204].action.starts_with("refusal 4096 "), "{:?}", entries[204]);
        assert_eq!(entries[0].application.as_ref().unwrap().len(), TEXT_CHARACTERS_MAX);

        (1..40).for_each(|month| audit.record("", entry("shop", 401), day(month * 31)));
        assert_eq!(audit.files().unwrap().len(), FILES_MAX);
    }
}
