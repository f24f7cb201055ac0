//! Obtaining package files: from the cache, from a repository or its mirrors, or from a path.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use isopod_apk_format::{
    ControlOnly, Discard, Error as FormatError, Manifest, PackageInfo, Sink, Text, Trust,
    read_package, records,
};
use isopod_apk_solver::PackageId;
use isopod_base::hex;

use crate::fetch::{in_parallel, is_remote};
use crate::{Database, Error, Level, Reporter};

/// Packages that are downloaded at once.
const PARALLEL_DOWNLOADS: usize = 6;
/// The list of installed packages that no repository has, for roots that are rebuilt at each boot.
const LOOSE_PACKAGES: &str = "installed";

/// The shared progress of several downloads.
pub struct Meter<'a> {
    reporter: &'a dyn Reporter,
    done: AtomicU64,
    total: u64,
}

/// Counts, bounds and copies the bytes of a package as they are read.
struct Tap<'a> {
    input: &'a mut dyn Read,
    copy: Option<&'a mut File>,
    remaining: u64,
    meter: &'a Meter<'a>,
}

impl Read for Tap<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        self.remaining = self
            .remaining
            .checked_sub(count as u64)
            .ok_or_else(|| io::Error::other("the file is much larger than the index states"))?;
        if let Some(copy) = &mut self.copy {
            copy.write_all(&buffer[..count])?;
        }
        let done = self.meter.done.fetch_add(count as u64, Relaxed) + count as u64;
        self.meter.reporter.progress(done.min(self.meter.total), self.meter.total);
        Ok(count)
    }
}

fn cache_name(info: &PackageInfo) -> String {
    format!("{info}.{}.apk", hex::encode(info.id.bytes().get(..4).unwrap_or_default()))
}

impl<'a> Database<'a> {
    /// Adds a package file to the universe, if a trusted key signed it.
    pub fn add_file(&mut self, path: &Path) -> Result<PackageId, Error> {
        let read = || {
            let mut file = File::open(path)?;
            let info =
                read_package(&mut file, Trust::Keys(&self.keyring), &mut ControlOnly)?.control.info;
            Ok(PackageInfo { file_size: file.metadata()?.len(), ..info })
        };
        let info = read().map_err(Error::format(path.display()))?;
        let id = self.add_package(info);
        self.universe[id].from_file = true;
        self.files.insert(id, path.display().to_string());
        Ok(id)
    }

    /// Returns the URLs at which a package can be fetched now, local ones first. A package that
    /// only a lock file or the history knows is looked for in every repository.
    #[must_use]
    pub fn urls(&self, id: PackageId) -> Vec<String> {
        let package = &self.universe[id];
        let repositories = self.repositories.iter().enumerate().filter(|(bit, repository)| {
            (package.repositories == 0 || package.repositories & 1 << bit != 0)
                && (self.options.network || !repository.is_remote())
        });
        let mut urls: Vec<_> = self.files.get(&id).cloned().into_iter().collect();
        urls.extend(
            repositories.map(|(_, repository)| repository.package_url(&package.info, self.arch())),
        );
        isopod_sort::sort_by_key(&mut urls, |url| is_remote(url));
        urls
    }

    /// Applies `work` to several packages at once, with one progress bar for all.
    pub fn for_each_package<R: Send>(
        &self,
        ids: &[PackageId],
        work: impl Fn(usize, PackageId, &Meter<'_>) -> Result<R, FormatError> + Sync,
    ) -> Result<Vec<R>, Error> {
        let total = ids
            .iter()
            .fold(0u64, |total, &id| total.saturating_add(self.universe[id].info.file_size));
        let meter = Meter { reporter: self.reporter, done: AtomicU64::new(0), total };
        let threads = match self.repositories.iter().any(crate::Repository::is_remote) {
            true => PARALLEL_DOWNLOADS,
            false => {
                std::thread::available_parallelism().map_or(1, usize::from).min(PARALLEL_DOWNLOADS)
            }
        };
        in_parallel(ids, threads, |index, &id| {
            work(index, id, &meter).map_err(Error::format(&self.universe[id].info))
        })
    }

    /// Reads and verifies a package. `begin` is called for each attempt, and returns the sink and
    /// optionally a file that receives a copy.
    pub fn read_package<S: Sink>(
        &self,
        id: PackageId,
        meter: &Meter<'_>,
        begin: &mut dyn FnMut() -> io::Result<(S, Option<File>)>,
    ) -> Result<(Manifest, S), FormatError> {
        let info = &self.universe[id].info;
        let mut consume = |input: &mut dyn Read| {
            let (mut sink, mut copy) = begin()?;
            // Signing a package again changes its size a little, but not its identity.
            let remaining =
                if info.file_size == 0 { u64::MAX } else { info.file_size.saturating_add(1 << 20) };
            let mut tap = Tap { input, copy: copy.as_mut(), remaining, meter };
            let manifest = read_package(&mut tap, Trust::Identity(info.id), &mut sink)?;
            io::copy(&mut tap, &mut io::sink())?;
            Ok((manifest, sink))
        };
        let cached = self.cache.as_ref().and_then(|cache| cache.open_file(&cache_name(info)).ok());
        match cached.map(|mut file| consume(&mut file)) {
            Some(Ok(result)) => Ok(result),
            _ => self.fetcher.fetch(&self.urls(id), &mut consume),
        }
    }

    /// Like [`Database::read_package`], and keeps the package in the cache if `keep`.
    pub(crate) fn read_and_cache<S: Sink>(
        &self,
        id: PackageId,
        meter: &Meter<'_>,
        keep: bool,
        new_sink: &mut dyn FnMut() -> io::Result<S>,
    ) -> Result<Manifest, FormatError> {
        let name = cache_name(&self.universe[id].info);
        let temporary = format!(".{name}.new");
        let cache = self.cache.as_ref().filter(|cache| keep && !cache.has(&name));
        let result = self.read_package(id, meter, &mut || {
            Ok((new_sink()?, cache.map(|cache| cache.create(&temporary, 0o644)).transpose()?))
        });
        match cache {
            Some(cache) if result.is_ok() => cache.rename(&temporary, cache, &name)?,
            Some(cache) => cache.remove(&temporary)?,
            None => {}
        }
        result.map(|(manifest, _)| manifest)
    }

    /// Returns whether a package has to be cached to be installed again without the network.
    #[must_use]
    pub fn needs_caching(&self, id: PackageId) -> bool {
        self.universe[id].from_file || self.urls(id).iter().all(|url| is_remote(url))
    }

    /// Downloads the packages that the cache lacks.
    pub fn download_to_cache(&self, ids: &[PackageId]) -> Result<(), Error> {
        let is_missing = |&id: &PackageId| {
            let package = &self.universe[id];
            !package.cached
                && package.repositories != 0
                && package.info.installed_size > 0
                && self.needs_caching(id)
        };
        let missing: Vec<_> = ids.iter().copied().filter(is_missing).collect();
        for (&id, number) in missing.iter().zip(1..) {
            let text =
                format!("({number}/{}) Downloading {}", missing.len(), self.universe[id].info);
            self.reporter.report(Level::Info, &text);
        }
        let missing = if self.options.simulate { &[] } else { &missing[..] };
        self.for_each_package(missing, |_, id, meter| {
            self.read_and_cache(id, meter, true, &mut || Ok(Discard)).map(drop)
        })
        .map(drop)
    }

    /// Removes the cached files that nothing refers to; with `purge` also the packages, except for
    /// installed ones on a temporary root.
    pub fn clean_cache(&self, purge: bool) -> Result<(), Error> {
        let Some(cache) = &self.cache else {
            return Ok(());
        };
        for name in cache.names().map_err(Error::io("cache"))? {
            let is_needed = match self.cached_package(&name).map(|id| &self.universe[id]) {
                Some(package) if purge => self.root_tmpfs && package.installed.is_some(),
                Some(package) => package.installed.is_some() || package.repositories != 0,
                None => {
                    name == LOOSE_PACKAGES
                        || self
                            .repositories
                            .iter()
                            .any(|repository| repository.cache_name() == name)
                }
            };
            if !is_needed && cache.child(&name).is_err() {
                self.reporter.report(Level::Debug, &format!("deleting {name}"));
                if !self.options.simulate {
                    cache.remove(&name).map_err(Error::io(&name))?;
                }
            }
        }
        Ok(())
    }

    /// Marks the packages that the cache has.
    pub(crate) fn scan_cache(&mut self) -> Result<(), Error> {
        let Some(cache) = &self.cache else {
            return Ok(());
        };
        let names = cache.names().unwrap_or_default();
        if self.root_tmpfs {
            let text = cache.read_text(LOOSE_PACKAGES).map_err(Error::io("cache"))?;
            for info in records::parse(&Text::from(text)).map_err(Error::format("cache"))?.packages
            {
                let id = self.add_package(info);
                self.universe[id].cached = true;
            }
        }
        for name in names {
            if let Some(id) = self.cached_package(&name) {
                self.universe[id].cached = true;
            }
        }
        Ok(())
    }

    pub(crate) fn save_loose_packages(&self) -> io::Result<()> {
        let Some(cache) = self.cache.as_ref().filter(|_| self.root_tmpfs && self.cache_packages)
        else {
            return Ok(());
        };
        let loose = self.universe.installed().filter(|(_, package)| package.repositories == 0);
        cache.replace(
            LOOSE_PACKAGES,
            records::to_text(loose.map(|(_, package)| &package.info)).as_bytes(),
            false,
        )
    }

    /// Returns the package that a file in the cache holds, judging by its name and size.
    fn cached_package(&self, file: &str) -> Option<PackageId> {
        let mut names = file.match_indices('-').map(|(dash, _)| &file[..dash]);
        let id = names.find_map(|name| {
            self.universe.named(name).find(|&id| cache_name(&self.universe[id].info) == file)
        })?;
        let size =
            self.cache.as_ref()?.open_file(file).and_then(|file| file.metadata()).ok()?.len();
        (size == self.universe[id].info.file_size).then_some(id)
    }
}
