//! The files of the days, which all applications share: one write and one sync a minute serve them all.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use isopod_app_api::timeline::{Timeline, TimelineEvent};
use isopod_base::files;
use isopod_log_archive::frames;

use crate::sample::{DAY_BYTES_MAX, Section};
use crate::{Batch, DAY_S, Excerpt, Range, SITE};

const DIRECTORY: &str = "timeline-v1";
/// The file with a line `NAME SECONDS` for each application that was deleted.
const DELETED_FILE: &str = "deleted";
/// Today, and the 30 days before it.
const DAYS_MAX: usize = 31;
const BYTES_MAX: u64 = 256 << 20;

/// The timelines of an engine's applications. Any number of processes may use them at once.
#[derive(Clone, Debug)]
pub struct Store {
    directory: PathBuf,
}

impl Store {
    /// Names the store of an engine, which need not exist.
    #[must_use]
    pub fn of(data_root: &Path) -> Self {
        Self { directory: data_root.join(DIRECTORY) }
    }

    /// Stores a batch durably, and empties it.
    ///
    /// # Errors
    /// Fails if the disk is full. The batch then still has what was not written.
    pub fn append(&self, batch: &mut Batch) -> io::Result<()> {
        for file in self.write(batch)? {
            file.sync_data()?;
        }
        Ok(())
    }

    /// Stores an event without waiting for the disk. The next batch of that day syncs it too.
    ///
    /// # Errors
    /// Fails if the disk is full.
    pub fn note(&self, application: &str, event: TimelineEvent) -> io::Result<()> {
        let mut batch = Batch::default();
        batch.push_event(application, event);
        self.write(&mut batch).map(drop)
    }

    /// Returns an application's timeline, with the events of the whole server.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn timeline(&self, application: &str, range: Range) -> io::Result<Timeline> {
        Ok(self.excerpt(application, range)?.timeline(range))
    }

    /// Returns an application's entries on the days of a range, with those of the whole server.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn excerpt(&self, application: &str, range: Range) -> io::Result<Excerpt> {
        let (mut own, mut of_site) = (Excerpt::default(), Excerpt::default());
        let mut file = Vec::new();
        for (day, path) in self.days()?.into_iter().filter(|(day, _)| range.needs_day(*day)) {
            frames::read_into(&mut file, &path)?;
            for section in Section::all_in(&file) {
                match section.application {
                    SITE => of_site.add_section(day, &section),
                    name if name == application => own.add_section(day, &section),
                    _ => {}
                }
            }
        }

        if let Some(deleted_s) = self.deletions()?.get(application) {
            own.drop_until(*deleted_s);
        }
        own.add(of_site);
        Ok(own)
    }

    /// Stores the entries that an application had elsewhere, apart from those that are here already.
    ///
    /// # Errors
    /// Fails if the disk is full.
    pub fn import(&self, application: &str, imported: &Excerpt) -> io::Result<()> {
        let _lock = self.lock()?;
        let mut deletions = self.deletions()?;
        let deleted_s = deletions.remove(application);

        // The deletion of a namesake would hide the imported entries too, so its own are erased first.
        let mut days = BTreeSet::from_iter(imported.0.keys().copied());
        days.extend(self.days()?.into_keys().filter(|_| deleted_s.is_some()));
        for day in days {
            let mut file = Vec::new();
            let path = self.directory.join(day.to_string());
            frames::read_into(&mut file, &path)?;

            let mut own = Excerpt::default();
            own.add_day(application, day, &file);
            deleted_s.into_iter().for_each(|time_s| own.drop_until(time_s));
            own.unite(&Excerpt(
                imported.0.range(day..=day).map(|(_, it)| (day, it.clone())).collect(),
            ));
            let entries = own.0.remove(&day).unwrap_or_default();
            rewrite(&path, &file, Some((application, &entries)))?;
        }
        if deleted_s.is_some() { self.save_deletions(&deletions) } else { Ok(()) }
    }

    /// Hides all that a deleted application has stored, so that a new one of its name does not inherit it.
    ///
    /// # Errors
    /// Fails if the disk is full.
    pub fn forget(&self, application: &str, now_s: i64) -> io::Result<()> {
        let Some((first_day, _)) = self.days()?.pop_first() else { return Ok(()) };
        let _lock = self.lock()?;
        let mut deletions = self.deletions()?;
        deletions.retain(|_, time_s| *time_s >= first_day * DAY_S);
        deletions.insert(application.to_owned(), now_s);
        self.save_deletions(&deletions)
    }

    fn save_deletions(&self, deletions: &BTreeMap<String, i64>) -> io::Result<()> {
        let lines = deletions.iter().map(|(name, time_s)| format!("{name} {time_s}\n"));
        let bytes = String::from_iter(lines).into_bytes();
        let path = self.directory.join(DELETED_FILE);
        files::replace(&path, &bytes, 0o600).map_err(|error| error.source)
    }

    /// Compresses the past days, and deletes those beyond the limits.
    ///
    /// # Errors
    /// Fails if a file cannot be read, written or deleted.
    pub fn tidy(&self, now_s: i64) -> io::Result<()> {
        let budget = |used_bytes| isopod_log_archive::budget_bytes(&self.directory, used_bytes);
        self.tidy_within(now_s, |used_bytes| Ok(budget(used_bytes)?.min(BYTES_MAX)))
    }

    pub(crate) fn tidy_within(
        &self,
        now_s: i64,
        budget: impl FnOnce(u64) -> io::Result<u64>,
    ) -> io::Result<()> {
        let mut days = self.days()?;
        if days.is_empty() {
            return Ok(());
        }
        let _lock = self.lock()?;
        let today = days.remove(&now_s.div_euclid(DAY_S));

        // On a full disk this fails, and the deletions below matter all the more.
        let compressed = days.values().try_for_each(|path| compress(path));

        let size = |path: &PathBuf| Ok(path.metadata()?.len());
        let mut bytes = days.values().chain(&today).map(size).sum::<io::Result<u64>>()?;
        let budget_bytes = budget(bytes)?;
        // Days are counted and not measured, so a clock that jumps costs one of them, and not all.
        while (days.len() >= DAYS_MAX || bytes > budget_bytes)
            && let Some((_, oldest)) = days.pop_first()
        {
            bytes -= size(&oldest)?;
            std::fs::remove_file(oldest)?;
        }
        compressed
    }

    fn write(&self, batch: &mut Batch) -> io::Result<Vec<File>> {
        let mut written = Vec::new();
        if batch.days.is_empty() {
            return Ok(written);
        }
        let lock = self.lock()?;

        while let Some(day) = batch.days.first_entry() {
            let mut payload = Vec::new();
            for (application, bytes) in day.get() {
                Section { application, is_compressed: false, bytes }.encode(&mut payload);
            }
            let path = self.directory.join(day.key().to_string());
            let size = path.metadata().map_or(0, |file| file.len());

            // A full day drops its samples, since they would keep those of the next one waiting.
            let fits = size + payload.len() as u64 <= DAY_BYTES_MAX as u64;
            if fits {
                written.push(frames::append(&path, &payload)?);
            }
            batch.bytes -= day.remove().values().map(Vec::len).sum::<usize>();
            if !fits {
                return Err(io::Error::other(format!("{} is at its limit", path.display())));
            }
            if size == 0 {
                lock.sync_all()?;
            }
        }
        Ok(written)
    }

    /// Returns the directory, which keeps other writers out for as long as it is open.
    fn lock(&self) -> io::Result<File> {
        match DirBuilder::new().mode(0o700).create(&self.directory) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => {
                created?;
                File::open(self.directory.join(".."))?.sync_all()?;
            }
        }
        let directory = File::open(&self.directory)?;
        directory.lock()?;
        Ok(directory)
    }

    /// Returns the time at which each name's last application was deleted.
    fn deletions(&self) -> io::Result<BTreeMap<String, i64>> {
        let text = match std::fs::read_to_string(self.directory.join(DELETED_FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeMap::new()),
            text => text?,
        };
        let parse = |line: &str| {
            let (name, seconds) = line.split_once(' ')?;
            Some((name.to_owned(), seconds.parse::<i64>().ok()?))
        };
        Ok(text.lines().filter_map(parse).collect())
    }

    /// Returns the files by their names, which are days since 1970.
    fn days(&self) -> io::Result<BTreeMap<i64, PathBuf>> {
        let day =
            |name: String| Some((name.parse::<i32>().ok()?.into(), self.directory.join(name)));
        Ok(files::names(&self.directory)?.into_iter().filter_map(day).collect())
    }
}

/// Replaces a day's file by one with a compressed section for each application, unless it is that.
fn compress(path: &Path) -> io::Result<()> {
    let file = std::fs::read(path)?;
    if Section::all_in(&file).all(|section| section.is_compressed) {
        return Ok(());
    }
    rewrite(path, &file, None)
}

/// Writes a day's file compressed. `replaced` is an application, and all entries that it has from now on.
fn rewrite(path: &Path, file: &[u8], replaced: Option<(&str, &[u8])>) -> io::Result<()> {
    let mut applications = BTreeMap::<_, Vec<_>>::new();
    for section in Section::all_in(file) {
        applications.entry(section.application).or_default().push(section);
    }
    if let Some((application, bytes)) = replaced {
        applications
            .insert(application, vec![Section { application, is_compressed: false, bytes }]);
    }

    let mut compressed = Vec::new();
    for (application, sections) in applications {
        let bytes = &match &sections[..] {
            [only] if only.is_compressed => only.bytes.to_vec(),
            _ => frames::compress(&Vec::from_iter(sections.iter().map(Section::entries)).concat())?,
        };
        let mut payload = Vec::new();
        Section { application, is_compressed: true, bytes }.encode(&mut payload);
        compressed.extend(frames::encode(&payload));
    }
    files::replace(path, &compressed, 0o600).map_err(|error| error.source)
}
