//! The configured repositories, and loading their indexes through the cache.

use std::convert::Infallible;

use isopod_apk_format::repositories::{Declaration, Parser};
use isopod_apk_format::{Hasher, Index, METADATA_LIMIT_BYTES, PackageInfo, read_index};
use isopod_apk_solver::{REPOSITORY_LIMIT, Source};
use isopod_base::hex;

use crate::fetch::{in_parallel, is_remote, local_path, printable, read_limited};
use crate::{Database, Error, Level};

/// Indexes that are loaded at once.
const PARALLEL_INDEXES: usize = 4;

/// A repository.
#[derive(Debug, Clone, Default)]
pub struct Repository {
    /// The URL as it was configured.
    pub url: String,
    /// The tag without `@`, or empty.
    pub tag: String,
    /// The description in its index.
    pub description: String,
    /// Whether its index could be loaded.
    pub loaded: bool,
    /// Whether its index could not be refreshed, so that an older one is used.
    pub stale: bool,
    index_url: String,
    /// The template of a package's URL below `base`, or empty for the default.
    name_template: String,
    base: String,
    has_arch_directories: bool,
}

impl Repository {
    fn new(declaration: Declaration, arch: &str) -> Self {
        let Declaration { url, index_file, tag } = declaration;
        let (index_url, base) = match index_file {
            Some(file) => (format!("{url}/{arch}/{file}"), url.clone()),
            None => (url.clone(), url.rsplit_once('/').map_or(".", |(base, _)| base).to_owned()),
        };
        Self {
            url,
            tag,
            index_url,
            base,
            has_arch_directories: index_file.is_some(),
            ..Self::default()
        }
    }

    /// Returns whether it needs the network.
    #[must_use]
    pub fn is_remote(&self) -> bool {
        is_remote(&self.url)
    }

    /// Returns the URL of one of its packages. `arch` is the root's.
    #[must_use]
    pub fn package_url(&self, info: &PackageInfo, arch: &str) -> String {
        let name = match info.expand(&self.name_template) {
            Ok(name) if name.contains("://") => return name,
            Ok(name) if !name.is_empty() => name,
            // Alpine keeps `noarch` packages in the directory of each architecture.
            _ if self.has_arch_directories => format!("{arch}/{info}.apk"),
            _ => format!("{info}.apk"),
        };
        format!("{}/{name}", self.base)
    }

    pub(crate) fn cache_name(&self) -> String {
        format!(
            "APKINDEX.{}.tar.gz",
            hex::encode(&Hasher::of(true, self.index_url.as_bytes()).bytes()[..4])
        )
    }
}

/// The outcome of loading one index.
struct Loaded {
    index: Option<Index>,
    warning: Option<String>,
}

impl Database<'_> {
    /// Reads the configuration and adds the packages of all repositories to the universe.
    pub(crate) fn load_repositories(&mut self) -> Result<(), Error> {
        self.repositories = self.configured_repositories()?;
        let Ok(outcomes) = in_parallel(&self.repositories, PARALLEL_INDEXES, |_, repository| {
            Ok::<_, Infallible>(self.load_index(repository))
        });
        let mut has_broken = false;
        let mut has_invalid_versions = false;
        let mut has_unknown_fields = false;
        self.universe.reserve(
            outcomes
                .iter()
                .flat_map(|loaded| &loaded.index)
                .map(|index| index.packages.len())
                .sum(),
        );
        for (bit, Loaded { index, warning }) in outcomes.into_iter().enumerate() {
            let repository = &mut self.repositories[bit];
            let reachable = self.options.network || !repository.is_remote();
            self.universe.sources.push(Source { tag: repository.tag.clone(), reachable });
            (repository.loaded, repository.stale) =
                (index.is_some(), index.is_some() && warning.is_some());
            warning.inspect(|text| self.reporter.report(Level::Warning, text));
            let index = index.unwrap_or_default();
            (repository.description, repository.name_template) =
                (index.description, index.name_template);
            has_unknown_fields |= index.has_unknown_fields;
            for info in index.packages {
                has_invalid_versions = has_invalid_versions || info.has_invalid_versions();
                let id = self.add_package(info);
                self.universe[id].repositories |= 1 << bit;
                has_broken |= self.universe[id].broken;
            }
        }
        if has_unknown_fields {
            self.reporter
                .report(Level::Warning, "This apk is OLD! Some packages might not function.");
        }
        if has_broken {
            self.reporter.report(
                Level::Warning,
                "The indexes contain broken packages which are not installable.",
            );
        } else if has_invalid_versions {
            self.reporter.report(
                Level::Warning,
                "The indexes contain broken packages which might not function properly.",
            );
        }
        Ok(())
    }

    /// Returns the number of remote repositories without an index, and with an outdated one.
    #[must_use]
    pub fn unavailable_and_stale(&self) -> (usize, usize) {
        let remote = || self.repositories.iter().filter(|repository| repository.is_remote());
        (
            remote().filter(|repository| !repository.loaded).count(),
            remote().filter(|repository| repository.stale).count(),
        )
    }

    fn configured_repositories(&self) -> Result<Vec<Repository>, Error> {
        let mut lists: Vec<_> = self
            .options
            .repositories
            .iter()
            .map(|(line, keywords)| ("<command line>".to_owned(), line.clone(), *keywords))
            .collect();
        if let Some(path) = &self.options.repositories_file {
            let text = std::fs::read_to_string(path).map_err(Error::io(path.display()))?;
            lists.push((path.display().to_string(), text, true));
        } else if self.options.system_repositories {
            let more = self.root.merged(&["etc/apk/repositories.d", "lib/apk/repositories.d"]);
            let more =
                more.into_iter().map(|(_, path)| path).filter(|path| path.ends_with(".list"));
            for path in std::iter::once("etc/apk/repositories".to_owned()).chain(more) {
                let text = self.root.read_text(&path).map_err(Error::io(&path))?;
                lists.push((path, text, true));
            }
        }
        let mut parser = Parser::new(self.arch());
        let mut repositories: Vec<Repository> = Vec::new();
        for (file, text, keywords) in lists {
            for (line, number) in text.lines().zip(1..) {
                let declarations = parser.line(line, keywords).unwrap_or_else(|reason| {
                    self.reporter.report(Level::Warning, &format!("{file}:{number}: {reason}"));
                    Vec::new()
                });
                for new in declarations
                    .into_iter()
                    .map(|declaration| Repository::new(declaration, self.arch()))
                {
                    if repositories
                        .iter()
                        .all(|known| (&known.index_url, &known.tag) != (&new.index_url, &new.tag))
                    {
                        repositories.push(new);
                    }
                }
            }
        }
        if repositories.len() > REPOSITORY_LIMIT {
            return Err(Error::Refused(format!(
                "more than {REPOSITORY_LIMIT} repositories are configured"
            )));
        }
        Ok(repositories)
    }

    fn load_index(&self, repository: &Repository) -> Loaded {
        let url = &repository.index_url;
        let outcome = |action: &str, result: Result<Index, isopod_apk_format::Error>| match result {
            Ok(index) => Loaded { index: Some(index), warning: None },
            Err(error) => Loaded {
                index: None,
                warning: Some(format!("{action} {}: {error}", printable(url))),
            },
        };
        if !repository.is_remote() {
            return outcome("opening", self.download_index(url).map(|(index, _)| index));
        }
        let name = repository.cache_name();
        let cached = |max_age| {
            let missing = || std::io::Error::from(rustix::io::Errno::NOENT);
            let mut file = self.cache.as_ref().ok_or_else(missing)?.open_file(&name)?;
            if file.metadata()?.modified()?.elapsed().unwrap_or_default() >= max_age {
                return Err(missing().into());
            }
            read_index(&read_limited(&mut file, METADATA_LIMIT_BYTES)?, &self.keyring)
        };
        let any_age = std::time::Duration::MAX;
        let is_cache_only = match self.cache {
            Some(_) => !self.options.network || !self.options.refresh,
            None => !self.options.network && local_path(url).is_none(),
        };
        if is_cache_only {
            return outcome("opening from cache", cached(any_age));
        }
        if let Ok(index) =
            cached(if self.options.simulate { any_age } else { self.options.cache_max_age })
        {
            return Loaded { index: Some(index), warning: None };
        }
        match (self.download_index(url), &self.cache) {
            (Ok((index, bytes)), cache) => {
                // A user who may not write to the cache still gets the index.
                let _ = cache
                    .as_ref()
                    .filter(|_| !self.options.simulate)
                    .map(|cache| cache.replace(&name, &bytes, false));
                Loaded { index: Some(index), warning: None }
            }
            (Err(error), None) => outcome("fetching", Err(error)),
            (Err(error), Some(_)) => match cached(any_age) {
                Ok(index) => Loaded { index: Some(index), ..outcome("updating", Err(error)) },
                Err(_) => outcome("updating and opening", Err(error)),
            },
        }
    }

    fn download_index(&self, url: &str) -> Result<(Index, Vec<u8>), isopod_apk_format::Error> {
        self.fetcher.fetch(&[url.to_owned()], &mut |input| {
            let bytes = read_limited(input, METADATA_LIMIT_BYTES)?;
            Ok((read_index(&bytes, &self.keyring)?, bytes))
        })
    }
}
