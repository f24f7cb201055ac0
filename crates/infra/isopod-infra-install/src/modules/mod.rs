//! Fetches modules from git, archives and registries, and finds the ones that were fetched.

mod fetch;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use isopod_infra_config::{Constraints, Loader, ModuleRequest, Version, join_path};
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::ProviderSource;
use serde::{Deserialize, Serialize};

use crate::providers::remove;
use crate::registry::{Auth, Network};
use crate::{CliConfig, InstallError};

const MANIFEST: &str = "modules.json";

/// `modules/modules.json` in the data directory, in OpenTofu's format.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Manifest {
    modules: Vec<Record>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Record {
    key: String,
    source: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    version: String,
    dir: String,
}

impl Manifest {
    fn read(directory: &Path) -> Self {
        let bytes = fs::read(directory.join(MANIFEST)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    fn write(&self, directory: &Path) -> Result<(), InstallError> {
        fs::create_dir_all(directory)?;
        Ok(isopod_base::files::replace(
            &directory.join(MANIFEST),
            &serde_json::to_vec(self)?,
            0o644,
        )?)
    }
}

/// Finds the modules that `init` has installed. Those at relative paths need no installation.
pub struct InstalledModules(BTreeMap<String, Record>);

impl InstalledModules {
    /// Reads the manifest. Without one, no module is installed.
    pub fn read(data_directory: &Path) -> Self {
        let manifest = Manifest::read(&data_directory.join("modules"));
        Self(manifest.modules.into_iter().map(|record| (record.key.clone(), record)).collect())
    }

    fn find(&self, request: &ModuleRequest<'_>) -> Option<&Record> {
        let allowed = |record: &Record| {
            request.version.as_ref().is_none_or(|wanted| {
                Version::parse(&record.version).is_some_and(|version| wanted.allow(&version))
            })
        };
        self.0.get(&request.key).filter(|record| {
            on_default_host(&record.source) == on_default_host(request.source)
                && allowed(record)
                && Path::new(&record.dir).is_dir()
        })
    }
}

impl Loader for InstalledModules {
    fn locate(&self, request: &ModuleRequest<'_>) -> Result<String> {
        let found =
            request.local.clone().or_else(|| self.find(request).map(|record| record.dir.clone()));
        found.ok_or_else(|| {
            Diagnostic::error(
                "Module not installed",
                "This module is not yet installed, or its source or version has changed. Run \
                 \"isopod infra init\" to install all modules required by this configuration.",
            )
        })
    }
}

/// Terraform's manifests, and those of earlier releases, may name the other public registry.
fn on_default_host(source: &str) -> String {
    normalized(source).replacen(ProviderSource::ALTERNATE_HOST, ProviderSource::DEFAULT_HOST, 1)
}

/// Expands shorthands as OpenTofu does in its manifest.
fn normalized(source: &str) -> String {
    let (address, query) = source
        .split_once('?')
        .map_or((source, String::new()), |(address, query)| (address, format!("?{query}")));
    let plain = address.strip_prefix("git::").unwrap_or(address);
    if let Some((host, path)) = plain.strip_prefix("git@").and_then(|rest| rest.split_once(':')) {
        // As in go-getter, `HOST:/PATH` and `HOST:PATH` name the same repository.
        let path = path.strip_prefix('/').unwrap_or(path);
        return format!("git::ssh://git@{host}/{path}{query}");
    }
    if let Some(path) = source.strip_prefix("git::/") {
        return format!("git::file:///{path}");
    }
    if let [host @ ("github.com" | "bitbucket.org"), owner, repository, rest @ ..] =
        &address.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>()[..]
    {
        let directory =
            if rest.is_empty() { String::new() } else { format!("//{}", rest.join("/")) };
        return format!(
            "git::https://{host}/{owner}/{}.git{directory}{query}",
            repository.trim_end_matches(".git")
        );
    }
    if source.starts_with('/') {
        return format!("file://{source}");
    }
    match registry_address(&split_directory(source).0) {
        Some((_, path)) if source.starts_with(&path) => {
            format!("{}/{source}", ProviderSource::DEFAULT_HOST)
        }
        _ => source.into(),
    }
}

/// Splits `PACKAGE//DIRECTORY?QUERY` into the package with its query, and the directory.
fn split_directory(source: &str) -> (String, String) {
    let (address, query) = source.split_at(source.find('?').unwrap_or(source.len()));
    let start = address.find("://").map_or(0, |at| at + 3);
    match address[start..].split_once("//") {
        Some((package, directory)) => {
            (format!("{}{package}{query}", &address[..start]), directory.into())
        }
        None => (source.into(), String::new()),
    }
}

/// Splits `[HOST/]NAMESPACE/NAME/SYSTEM` into the host and the rest.
fn registry_address(package: &str) -> Option<(String, String)> {
    let parts: Vec<&str> = package.split('/').collect();
    let (host, path) = match &parts[..] {
        [_, _, _] => (ProviderSource::DEFAULT_HOST, &parts[..]),
        [host, path @ ..] if path.len() == 3 && !host.contains("::") => (*host, path),
        _ => return None,
    };
    path.iter()
        .all(|part| {
            !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        })
        .then(|| (host.into(), path.join("/")))
}

/// A loader that fetches each module which is not installed yet.
pub struct ModuleInstaller<'a> {
    network: Network<'a>,
    directory: PathBuf,
    reusable: InstalledModules,
    records: RefCell<Vec<Record>>,
    say: &'a dyn Fn(&str),
}

impl Loader for ModuleInstaller<'_> {
    fn locate(&self, request: &ModuleRequest<'_>) -> Result<String> {
        let reusable = self.reusable.find(request);
        let reusable =
            reusable.filter(|record| normalized(&record.source) == normalized(request.source));
        let record = match (&request.local, reusable) {
            (Some(dir), _) => Record {
                key: request.key.clone(),
                source: request.source.into(),
                version: String::new(),
                dir: dir.clone(),
            },
            (None, Some(record)) => record.clone(),
            (None, None) => self.install(request).map_err(|why| {
                Diagnostic::error(
                    "Failed to download module",
                    format!(
                        "Could not download module \"{}\": {}.",
                        request.key,
                        isopod_base::chain(&why)
                    ),
                )
            })?,
        };
        (self.say)(&format!("- {} in {}", record.key, record.dir));
        self.records.borrow_mut().push(record.clone());
        Ok(record.dir)
    }

    fn package_of(&self, directory: &str) -> Option<PathBuf> {
        let current = std::env::current_dir().unwrap_or_default();
        let absolute = |path: &Path| isopod_base::path::clean_path(&current.join(path));
        let directory = absolute(Path::new(directory));
        let key = directory.strip_prefix(absolute(&self.directory)).ok()?.iter().next()?;
        Some(self.directory.join(key))
    }
}

impl<'a> ModuleInstaller<'a> {
    /// Returns an installer. With `upgrade` it fetches every module again.
    pub fn new(
        config: &'a CliConfig,
        data_directory: &Path,
        upgrade: bool,
        say: &'a dyn Fn(&str),
    ) -> Self {
        let reusable = if upgrade {
            InstalledModules(BTreeMap::new())
        } else {
            InstalledModules::read(data_directory)
        };
        Self {
            network: Network::new(config),
            directory: data_directory.join("modules"),
            reusable,
            records: vec![Record { dir: ".".into(), ..Record::default() }].into(),
            say,
        }
    }

    /// Writes the manifest.
    pub fn finish(self) -> Result<()> {
        let manifest = Manifest { modules: self.records.into_inner() };
        if manifest.modules.len() == 1 {
            return Ok(());
        }
        manifest.write(&self.directory).map_err(|why| {
            Diagnostic::error(
                "Failed to write the module manifest",
                isopod_base::chain(&why).to_string(),
            )
        })
    }

    /// Copies the files of a module into `target`, for `init -from-module`.
    pub fn copy_module(&self, source: &str, target: &Path) -> Result<(), InstallError> {
        let staging = tempfile::tempdir()?;
        let package = staging.path().join("package");
        let directory = if source.starts_with("./") || source.starts_with("../") {
            PathBuf::from(source)
        } else {
            package.join(self.download(source, None, "the root module", &package)?.1)
        };

        for name in crate::package::file_names(&directory)? {
            if !name.starts_with(".git/") {
                fs::create_dir_all(target.join(&name).with_file_name(""))?;
                fs::copy(directory.join(&name), target.join(&name))?;
            }
        }
        Ok(())
    }

    /// Installs a module. At no moment does the manifest name a directory that holds anything else.
    fn install(&self, request: &ModuleRequest<'_>) -> Result<Record, InstallError> {
        fs::create_dir_all(&self.directory)?;
        let staging = tempfile::Builder::new().prefix(".new-").tempdir_in(&self.directory)?;
        let package = staging.path().join("package");
        let (version, inner) =
            self.download(request.source, request.version.as_ref(), &request.key, &package)?;

        let mut manifest = Manifest::read(&self.directory);
        manifest.modules.retain(|record| record.key != request.key);
        manifest.write(&self.directory)?;
        let target = self.directory.join(&request.key);
        remove(&target);
        fs::rename(package, &target)?;

        let dir = join_path(&target.to_string_lossy(), &inner);
        Ok(Record { key: request.key.clone(), source: normalized(request.source), version, dir })
    }

    /// Fetches a module's package into `target`. Returns its version and its directory within.
    fn download(
        &self,
        source: &str,
        constraints: Option<&Constraints>,
        name: &str,
        target: &Path,
    ) -> Result<(String, String), InstallError> {
        let source = normalized(source);
        let (package, directory) = split_directory(&source);
        let mut version = String::new();
        let mut from_registry = None;
        if let Some((host, path)) = registry_address(&package) {
            let listing = self.network.json(&self.network.service(
                &host,
                "modules.v1",
                &format!("{path}/versions"),
            )?)?;
            let versions = listing["modules"][0]["versions"]
                .as_array()
                .ok_or(InstallError::Source("the registry does not have this module"))?
                .iter()
                .filter_map(|entry| Version::parse(entry["version"].as_str()?));
            version = versions
                .filter(|version| constraints.cloned().unwrap_or_default().allow(version))
                .max()
                .ok_or(InstallError::Source("no version matches the constraint"))?
                .to_string();
            let url =
                self.network.service(&host, "modules.v1", &format!("{path}/{version}/download"))?;
            from_registry = Some((host, self.redirection(&url, Auth::Token)?));
        } else if constraints.is_some() {
            return Err(InstallError::Source("a version applies only to modules from a registry"));
        }
        (self.say)(
            &format!("Downloading {} {version} for {name}...", redacted(&source))
                .replace("  ", " "),
        );
        let named = match from_registry {
            Some((host, location)) => self.fetch_from_registry(&host, location, target)?,
            None => self.fetch(&package, target, 0)?,
        };
        let inner = join_path(&named, &directory);
        if inner.starts_with("..") {
            return Err(InstallError::Source("the subdirectory leads out of the package"));
        }
        let inner = expand_star(target, &inner);
        if target.join(&inner).is_dir() {
            Ok((version, inner))
        } else {
            Err(InstallError::NoDirectory(inner.to_string()))
        }
    }
}

/// Replaces a leading `*` by the only directory of the package.
fn expand_star(package: &Path, directory: &str) -> String {
    let only =
        fs::read_dir(package).into_iter().flatten().flatten().find(|entry| entry.path().is_dir());
    only.zip(directory.strip_prefix('*')).map_or_else(
        || directory.into(),
        |(entry, rest)| format!("{}{rest}", entry.file_name().to_string_lossy()),
    )
}

fn redacted(source: &str) -> String {
    match source.split_once("://").and_then(|(scheme, rest)| {
        Some((scheme, rest.split_once('@').filter(|(user, _)| user.contains(':'))?.1))
    }) {
        Some((scheme, rest)) => format!("{scheme}://{rest}"),
        None => source.into(),
    }
}
