//! All packages that are installed or available, indexed by the names that they provide.

use std::ops::{Index, IndexMut};
use std::sync::OnceLock;

use isopod_apk_format::{Checksum, Dependency, PackageInfo, Text};

use crate::hash::Map;

/// The most repositories that a universe can have.
pub const REPOSITORY_LIMIT: usize = 63;

/// A package's position in its [`Universe`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PackageId(u32);

/// A package and the places where it can be found.
#[derive(Debug, Clone, Default)]
pub struct Package {
    /// The metadata.
    pub info: PackageInfo,
    /// One bit for each repository that has it.
    pub repositories: u64,
    /// If it is installed: the tag of the repository that it came from, or the empty string.
    pub installed: Option<String>,
    /// Whether it can be installed without a repository: it is cached, locked or virtual.
    pub cached: bool,
    /// Whether the user named its file.
    pub from_file: bool,
    /// Whether its metadata is broken.
    pub broken: bool,
    /// Whether it is for another architecture.
    pub foreign: bool,
}

/// The solver's view of a repository.
#[derive(Debug, Clone)]
pub struct Source {
    /// The tag without `@`, or empty.
    pub tag: String,
    /// Whether packages can be fetched from it now.
    pub reachable: bool,
}

/// A package that provides a name.
#[derive(Debug, Clone)]
pub struct Provider {
    /// The package.
    pub package: PackageId,
    /// The provided version, or empty.
    pub version: Text,
}

/// A set of packages. A package that several repositories have is in it once.
#[derive(Debug, Default)]
pub struct Universe {
    /// The repositories, at most [`REPOSITORY_LIMIT`], in order of preference.
    pub sources: Vec<Source>,
    packages: Vec<Package>,
    by_checksum: Map<Checksum, PackageId>,
    providers: Map<Text, Vec<Provider>>,
    install_if_users: Map<Text, Vec<PackageId>>,
    dependents: OnceLock<Map<Text, Vec<PackageId>>>,
}

impl Universe {
    /// Makes room for `count` more packages.
    pub fn reserve(&mut self, count: usize) {
        self.packages.reserve(count);
        self.by_checksum.reserve(count);
        self.providers.reserve(count * 3);
    }

    /// Adds a package, unless one with its checksum is known. The caller sets where it is found.
    pub fn add(&mut self, info: PackageInfo) -> PackageId {
        let next = PackageId(self.packages.len() as u32);
        let id = *self.by_checksum.entry(info.id.short()).or_insert(next);
        if id != next {
            // The database has only the first 160 bits of a v3 checksum.
            if info.id.bytes().len() > self[id].info.id.bytes().len() {
                self[id].info.id = info.id;
            }
            return id;
        }
        let own = Provider { package: id, version: info.version.clone() };
        self.providers.entry(info.name.clone()).or_default().push(own);
        for provided in Dependency::list(&info.provides) {
            let provider = Provider { package: id, version: info.provides.slice(provided.version) };
            self.providers.entry(info.provides.slice(provided.name)).or_default().push(provider);
        }
        index_by_names(&mut self.install_if_users, &info.install_if, id);
        self.dependents.take();
        self.packages.push(Package {
            broken: info.has_broken_dependencies(),
            info,
            ..Package::default()
        });
        id
    }

    /// Returns all packages in the order in which they were added.
    pub fn packages(&self) -> impl ExactSizeIterator<Item = (PackageId, &Package)> {
        self.packages.iter().enumerate().map(|(index, package)| (PackageId(index as u32), package))
    }

    /// Returns the installed packages.
    pub fn installed(&self) -> impl Iterator<Item = (PackageId, &Package)> {
        self.packages().filter(|(_, package)| package.installed.is_some())
    }

    /// Returns the package with a checksum.
    #[must_use]
    pub fn find(&self, checksum: &Checksum) -> Option<PackageId> {
        self.by_checksum.get(&checksum.short()).copied()
    }

    /// Returns every provided name, in no particular order.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.providers.keys().map(|name| &**name)
    }

    /// Returns the packages that have or provide a name.
    #[must_use]
    pub fn providers(&self, name: &str) -> &[Provider] {
        self.providers.get(name).map_or(&[], Vec::as_slice)
    }

    /// Returns the packages that have a name.
    pub fn named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = PackageId> + 'a {
        let packages = self.providers(name).iter().map(|provider| provider.package);
        packages.filter(move |&id| *self[id].info.name == *name)
    }

    /// Returns the installed package of a name.
    #[must_use]
    pub fn installed_named(&self, name: &str) -> Option<PackageId> {
        self.named(name).find(|&id| self[id].installed.is_some())
    }

    /// Returns the packages whose `install_if` mentions a name.
    #[must_use]
    pub fn install_if_users(&self, name: &str) -> &[PackageId] {
        self.install_if_users.get(name).map_or(&[], Vec::as_slice)
    }

    /// Returns the packages whose dependencies mention a name.
    #[must_use]
    pub fn dependents(&self, name: &str) -> &[PackageId] {
        let all = self.dependents.get_or_init(|| {
            let mut all = Map::default();
            self.packages()
                .for_each(|(id, package)| index_by_names(&mut all, &package.info.depends, id));
            all
        });
        all.get(name).map_or(&[], Vec::as_slice)
    }

    /// Returns the bits of the repositories with a tag.
    #[must_use]
    pub fn repositories_tagged(&self, tag: &str) -> u64 {
        self.repositories_where(|source| source.tag == tag)
    }

    /// Returns whether a package can be fetched now.
    #[must_use]
    pub fn is_obtainable(&self, id: PackageId) -> bool {
        let package = &self[id];
        package.from_file
            || package.cached
            || package.repositories & self.repositories_where(|source| source.reachable) != 0
            || (package.repositories != 0 && package.info.installed_size == 0)
    }

    fn repositories_where(&self, test: impl Fn(&Source) -> bool) -> u64 {
        self.sources.iter().rev().fold(0, |bits, source| bits << 1 | u64::from(test(source)))
    }
}

fn index_by_names(index: &mut Map<Text, Vec<PackageId>>, list: &Text, id: PackageId) {
    for dependency in Dependency::list(list) {
        index.entry(list.slice(dependency.name)).or_default().push(id);
    }
}

impl Index<PackageId> for Universe {
    type Output = Package;

    fn index(&self, id: PackageId) -> &Package {
        &self.packages[id.0 as usize]
    }
}

impl IndexMut<PackageId> for Universe {
    fn index_mut(&mut self, id: PackageId) -> &mut Package {
        &mut self.packages[id.0 as usize]
    }
}
