//! Fetches modules from git, archives and registries, and finds the ones that were fetched.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use isopod_infra_config::{Loader, ModuleRequest, Version, join_path};
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::ProviderSource;
use serde::{Deserialize, Serialize};
use url::Url;

use crate::package::{sha256, unpack};
use crate::providers::remove;
use crate::registry::Network;
use crate::{CliConfig, Failure};

const MAX_REDIRECTIONS: usize = 10;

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

/// Finds the modules that `init` has installed. Those at relative paths need no installation.
pub struct InstalledModules(BTreeMap<String, Record>);

impl InstalledModules {
    /// Reads the manifest. Without one, no module is installed.
    pub fn read(data_directory: &Path) -> Self {
        let manifest: Manifest = fs::read(data_directory.join("modules/modules.json"))
            .ok()
            .and_then(|bytes| serde_json::from_slice(&bytes).ok())
            .unwrap_or_default();
        Self(manifest.modules.into_iter().map(|record| (record.key.clone(), record)).collect())
    }

    fn find(&self, request: &ModuleRequest<'_>) -> Option<&Record> {
        let allowed = |record: &Record| {
            request.version.as_ref().is_none_or(|wanted| {
                Version::parse(&record.version).is_some_and(|version| wanted.allow(&version))
            })
        };
        self.0.get(&request.key).filter(|record| {
            normalized(&record.source) == normalized(request.source)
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

/// Expands shorthands as OpenTofu does in its manifest.
fn normalized(source: &str) -> String {
    let (address, query) = source
        .split_once('?')
        .map_or((source, String::new()), |(address, query)| (address, format!("?{query}")));
    let plain = address.strip_prefix("git::").unwrap_or(address);
    if let Some((host, path)) = plain.strip_prefix("git@").and_then(|rest| rest.split_once(':')) {
        return format!("git::ssh://git@{host}/{path}{query}");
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
        _ => source.replacen(ProviderSource::ALTERNATE_HOST, ProviderSource::DEFAULT_HOST, 1),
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
        let record = match (&request.local, self.reusable.find(request)) {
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
                        isopod_base::chain(&*why)
                    ),
                )
            })?,
        };
        (self.say)(&format!("- {} in {}", record.key, record.dir));
        self.records.borrow_mut().push(record.clone());
        Ok(record.dir)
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
        let written = fs::create_dir_all(&self.directory).and_then(|()| {
            fs::write(self.directory.join("modules.json"), serde_json::json!(manifest).to_string())
        });
        written.map_err(|error| {
            Diagnostic::error("Failed to write the module manifest", error.to_string())
        })
    }

    fn install(&self, request: &ModuleRequest<'_>) -> Result<Record, Failure> {
        let source = normalized(request.source);
        let ((mut package, directory), mut version) = (split_directory(&source), String::new());
        if let Some((host, path)) = registry_address(&package) {
            let listing = self.network.json(&self.network.service(
                &host,
                "modules.v1",
                &format!("{path}/versions"),
            )?)?;
            let versions = listing["modules"][0]["versions"]
                .as_array()
                .ok_or("the registry does not have this module")?
                .iter()
                .filter_map(|entry| Version::parse(entry["version"].as_str()?));
            version = versions
                .filter(|version| request.version.clone().unwrap_or_default().allow(version))
                .max()
                .ok_or("no version matches the constraint")?
                .to_string();
            package = self.redirection(
                &self.network.service(
                    &host,
                    "modules.v1",
                    &format!("{path}/{version}/download"),
                )?,
                true,
            )?;
        } else if request.version.is_some() {
            return Err("a version applies only to modules from a registry".into());
        }
        (self.say)(
            &format!("Downloading {} {version} for {}...", redacted(&source), request.key)
                .replace("  ", " "),
        );
        let target = self.directory.join(&request.key);
        let inner = join_path(&self.fetch(&package, &target, 0)?, &directory);
        if inner.starts_with("..") {
            return Err("the subdirectory leads out of the package".into());
        }
        let dir = join_path(&target.to_string_lossy(), &expand_star(&target, &inner));
        if Path::new(&dir).is_dir() {
            Ok(Record { key: request.key.clone(), source, version, dir })
        } else {
            Err(format!("the package has no directory {inner}").into())
        }
    }

    /// Asks a server where a module really is.
    fn redirection(&self, url: &Url, from_registry: bool) -> Result<String, Failure> {
        let response = self.network.get(url, from_registry)?.error_for_status()?;
        let header = response.header("x-terraform-get").map(str::to_owned);
        let body: serde_json::Value =
            serde_json::from_slice(&response.bytes(1 << 20)?).unwrap_or_default();
        let location = body["location"].as_str().map(str::to_owned).or(header).ok_or(
            "the address is not a zip or tar.gz archive, and the server named no other in \
             X-Terraform-Get",
        )?;
        let location = if ["/", "./", "../"].iter().any(|prefix| location.starts_with(prefix)) {
            url.join(&location)?.into()
        } else {
            location
        };
        if location.starts_with("file:") {
            Err("a server cannot redirect to a local directory".into())
        } else {
            Ok(location)
        }
    }

    /// Fetches a package into `target` and returns the directory within it that the address names.
    fn fetch(&self, source: &str, target: &Path, depth: usize) -> Result<String, Failure> {
        let (package, directory) = split_directory(&normalized(source));
        let (method, address) = package
            .split_once("::")
            .filter(|(method, _)| !method.contains('/'))
            .unwrap_or(("", &package));
        let mut url = Url::parse(address).map_err(|_| {
            format!(
                "\"{source}\" is not a valid source address; a relative path must start with ./ \
                 or ../"
            )
        })?;
        let mut option = |name: &str| {
            let (taken, kept): (Vec<_>, Vec<_>) =
                url.query_pairs().into_owned().partition(|(key, _)| key == name);
            if !taken.is_empty() {
                url.set_query(None);
                if !kept.is_empty() {
                    url.query_pairs_mut().extend_pairs(kept);
                }
            }
            taken.into_iter().next().map(|(_, value)| value)
        };
        let (reference, shallow, format, checksum) =
            (option("ref"), option("depth"), option("archive"), option("checksum"));
        let is_archive = format.is_some()
            || [".zip", ".tar.gz", ".tgz"].iter().any(|suffix| url.path().ends_with(suffix));
        remove(target);
        fs::create_dir_all(&self.directory)?;
        match (method, url.scheme()) {
            ("git", _) => clone(&url, reference.as_deref(), shallow.as_deref(), target)?,
            ("" | "file", "file") if is_archive => unpack(Path::new(url.path()), target)?,
            ("" | "file", "file") => std::os::unix::fs::symlink(
                url.to_file_path().map_err(|()| "invalid path")?,
                target,
            )?,
            ("" | "http" | "https", "http" | "https") if is_archive => {
                let archive = self.network.download(&url)?;
                if checksum.is_some_and(|wanted| {
                    Some(wanted) != sha256(archive.path()).ok().map(|sum| format!("sha256:{sum}"))
                }) {
                    return Err(
                        "the archive does not match its checksum, which must be sha256".into()
                    );
                }
                unpack(archive.path(), target)?;
            }
            ("" | "http" | "https", "http" | "https") if depth < MAX_REDIRECTIONS => {
                url.query_pairs_mut().append_pair("terraform-get", "1");
                return Ok(join_path(
                    &self.fetch(&self.redirection(&url, false)?, target, depth + 1)?,
                    &directory,
                ));
            }
            (method, scheme) => {
                return Err(format!(
                    "isopod does not support module sources of the kind \"{}\"; it supports \
                     paths, git, HTTP archives and registries",
                    if method.is_empty() { scheme } else { method }
                )
                .into());
            }
        }
        Ok(directory)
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

fn clone(
    url: &Url,
    reference: Option<&str>,
    depth: Option<&str>,
    target: &Path,
) -> Result<(), Failure> {
    if reference.is_some_and(|reference| reference.starts_with('-')) || url.query().is_some() {
        return Err("a git source takes only the options ref and depth".into());
    }
    let git = |arguments: &[&str]| -> Result<(), Failure> {
        let output = Command::new("git")
            .args(["-c", "protocol.ext.allow=never"])
            .args(arguments)
            .output()
            .map_err(|error| format!("cannot run git: {error}"))?;
        if output.status.success() {
            Ok(())
        } else {
            Err(format!("git failed: {}", String::from_utf8_lossy(&output.stderr).trim()).into())
        }
    };
    let target = &*target.to_string_lossy();
    let shallow = depth
        .iter()
        .flat_map(|depth| {
            [["--depth", depth]]
                .into_iter()
                .chain(reference.map(|reference| ["--branch", reference]))
        })
        .flatten();
    git(&["clone", "--quiet"]
        .into_iter()
        .chain(shallow)
        .chain(["--", url.as_str(), target])
        .collect::<Vec<_>>())?;
    reference
        .iter()
        .try_for_each(|reference| git(&["-C", target, "checkout", "--quiet", reference]))?;
    git(&["-C", target, "submodule", "update", "--quiet", "--init", "--recursive"])
}
