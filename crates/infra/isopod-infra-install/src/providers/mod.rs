//! Selects provider versions and installs them from directories, mirrors and registries.

mod origins;
mod platforms;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use isopod_infra_config::{Constraints, Version};
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::ProviderSource;

use crate::package::{directory_hash, file_names, sha256, unpack};
use crate::registry::Network;
use crate::settings::Origin;
use crate::{CliConfig, InstallError, Locked};

/// Returns this machine's platform as registries name it.
pub fn platform() -> String {
    format!(
        "{}_{}",
        std::env::consts::OS,
        std::env::consts::ARCH.replace("x86_64", "amd64").replace("aarch64", "arm64")
    )
}

/// Lists the hosts under which a provider may be found, the `locked` one first.
/// An address without a host is also looked for in mirrors that were made for Terraform.
fn hosts<'a>(source: &'a ProviderSource, locked: Option<&'a str>) -> Vec<&'a str> {
    let own = source.parts()[0];
    let alternate = (own == ProviderSource::DEFAULT_HOST).then_some(ProviderSource::ALTERNATE_HOST);
    let others = [own].into_iter().chain(alternate).filter(|host| Some(*host) != locked);
    locked.into_iter().chain(others).collect()
}

fn package_directory(
    root: &Path,
    host: &str,
    source: &ProviderSource,
    version: &Version,
) -> PathBuf {
    platform_directory(root, host, source, version, &platform())
}

fn platform_directory(
    root: &Path,
    host: &str,
    source: &ProviderSource,
    version: &Version,
    platform: &str,
) -> PathBuf {
    let [_, namespace, name] = source.parts();
    root.join(format!("{host}/{namespace}/{name}/{version}/{platform}"))
}

/// Returns the executable of an installed provider, after checking it against the lock file.
pub fn find_executable(
    data_directory: &Path,
    config: &CliConfig,
    source: &ProviderSource,
    locked: Option<&Locked>,
) -> Result<PathBuf> {
    let missing = |why: &str| {
        Diagnostic::error(
            "Required plugins are not installed",
            format!(
                "The provider {source} {why}. To install the providers of this configuration, \
                 run:\n  isopod infra init"
            ),
        )
    };
    let directory = match (config.dev_override(source), locked) {
        (Some(directory), _) => directory.clone(),
        (None, None) => {
            return Err(Diagnostic::error(
                "Inconsistent dependency lock file",
                format!(
                    "The provider {source} is required by this configuration but no version is \
                     selected. To select one, run:\n  isopod infra init"
                ),
            ));
        }
        (None, Some(locked)) => {
            let candidates = hosts(source, Some(&locked.host)).into_iter().map(|host| {
                package_directory(&data_directory.join("providers"), host, source, &locked.version)
            });
            let directory = candidates
                .into_iter()
                .find(|directory| directory.is_dir())
                .ok_or_else(|| missing(&format!("{} is not installed", locked.version)))?;
            if !locked.hashes.is_empty()
                && !directory_hash(&directory).is_ok_and(|hash| locked.hashes.contains(&hash))
            {
                return Err(missing(
                    "does not match any of the checksums recorded in the dependency lock file",
                ));
            }
            directory
        }
    };
    executable_in(&directory, source).ok_or_else(|| missing("has no executable"))
}

/// Copies an installed provider into the unpacked layout of a filesystem mirror.
pub fn copy_to_mirror(
    data_directory: &Path,
    source: &ProviderSource,
    locked: &Locked,
    mirror: &Path,
) -> Result<()> {
    let executable = find_executable(data_directory, &CliConfig::default(), source, Some(locked))?;
    let installed = executable.with_file_name("");
    let target = package_directory(mirror, &locked.host, source, &locked.version);
    // The installed package may be a link into this very mirror.
    if installed.canonicalize().ok() == target.canonicalize().ok() {
        return Ok(());
    }
    let copied = file_names(&installed).and_then(|names| {
        names.iter().try_for_each(|name| {
            fs::create_dir_all(target.join(name).with_file_name(""))?;
            fs::copy(installed.join(name), target.join(name)).map(drop)
        })
    });
    copied.map_err(|error| {
        Diagnostic::error("Failed to mirror provider", format!("{}: {error}.", target.display()))
    })
}

fn executable_in(directory: &Path, source: &ProviderSource) -> Option<PathBuf> {
    let prefix = format!("terraform-provider-{}", source.parts()[2]);
    let is_executable = |entry: &fs::DirEntry| {
        entry
            .file_name()
            .to_string_lossy()
            .strip_prefix(&prefix)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(['_', '.']))
            && entry.path().is_file()
    };
    fs::read_dir(directory).ok()?.flatten().filter(is_executable).map(|entry| entry.path()).min()
}

/// Installs providers into the data directory.
pub struct ProviderInstaller<'a> {
    config: &'a CliConfig,
    network: Network<'a>,
    target: PathBuf,
    say: &'a dyn Fn(&str),
}

/// A version that one installation method offers.
struct Offer<'a> {
    version: Version,
    origin: &'a Origin,
    host: &'a str,
}

/// An archive, with the checksums that its origin vouches for.
struct Download {
    archive: tempfile::NamedTempFile,
    hashes: BTreeSet<String>,
    trust: String,
}

impl Download {
    /// Unpacks the archive and checks it. Returns the checksums of its contents and of itself.
    fn unpack(&self, directory: &Path) -> Result<[String; 2], InstallError> {
        unpack(self.archive.path(), directory)?;
        let own = [directory_hash(directory)?, format!("zh:{}", sha256(self.archive.path())?)];
        if !self.hashes.is_empty() && !own.iter().any(|hash| self.hashes.contains(hash)) {
            return Err(InstallError::Verification(
                "the package does not match the checksum that its origin gave",
            ));
        }
        Ok(own)
    }
}

impl<'a> ProviderInstaller<'a> {
    /// Returns an installer that reports its progress to `say`.
    pub fn new(config: &'a CliConfig, data_directory: &Path, say: &'a dyn Fn(&str)) -> Self {
        Self {
            config,
            network: Network::new(config),
            target: data_directory.join("providers"),
            say,
        }
    }

    /// Installs the locked version, or with `upgrade` or without a lock the newest allowed one.
    pub fn install(
        &self,
        source: &ProviderSource,
        constraints: &Constraints,
        locked: Option<&Locked>,
        upgrade: bool,
    ) -> Result<Locked> {
        let name = source.short();
        let wanted = constraints.to_string();
        let pinned = locked.filter(|_| !upgrade);
        (self.say)(&match pinned {
            Some(_) => {
                format!("- Reusing previous version of {name} from the dependency lock file")
            }
            None if wanted.is_empty() => format!("- Finding latest version of {name}..."),
            None => format!("- Finding {name} versions matching \"{wanted}\"..."),
        });
        if let Some(pinned) = pinned.filter(|pinned| constraints.allow(&pinned.version))
            && directory_hash(&package_directory(
                &self.target,
                &pinned.host,
                source,
                &pinned.version,
            ))
            .is_ok_and(|hash| pinned.hashes.contains(&hash))
        {
            (self.say)(&format!("- Using previously-installed {name} v{}", pinned.version));
            return Ok(Locked { constraints: wanted, ..pinned.clone() });
        }
        let offer = &self.select(source, constraints, locked, !upgrade, &platform())?;
        (self.say)(&format!("- Installing {name} v{}...", offer.version));
        let known = locked.filter(|locked| locked.version == offer.version);
        let mut entry = known.cloned().unwrap_or_else(|| Locked::new(source, &offer.version));
        let trust = self.place(source, offer, &mut entry).map_err(|why| {
            Diagnostic::error(
                "Failed to install provider",
                format!(
                    "Error while installing {name} v{}: {}",
                    offer.version,
                    isopod_base::chain(&why)
                ),
            )
        })?;
        (self.say)(&format!("- Installed {name} v{} ({trust})", offer.version));
        Ok(Locked { constraints: wanted, ..entry })
    }

    /// Puts a package in its place, adds its checksums to `entry`, and says how far it is trusted.
    fn place(
        &self,
        source: &ProviderSource,
        offer: &Offer<'_>,
        entry: &mut Locked,
    ) -> Result<String, InstallError> {
        let target = package_directory(&self.target, &entry.host, source, &offer.version);
        let cached = self
            .config
            .plugin_cache
            .as_ref()
            .map(|cache| package_directory(cache, &entry.host, source, &offer.version));
        if let Some(cached) = &cached
            && let Ok(hash) = directory_hash(cached)
            && (entry.hashes.contains(&hash)
                || (self.config.cache_may_break_lock_file && entry.hashes.is_empty()))
        {
            entry.hashes.insert(hash);
            return link(cached, &target).map(|()| "from the shared cache directory".into());
        }
        if let Origin::Directory(root) = offer.origin
            && let unpacked = package_directory(root, offer.host, source, &offer.version)
            && unpacked.is_dir()
        {
            let hash = directory_hash(&unpacked)?;
            if !entry.hashes.is_empty() && !entry.hashes.contains(&hash) {
                return Err(InstallError::NotInLockFile);
            }
            entry.hashes.insert(hash);
            return link(&unpacked, &target).map(|()| "unauthenticated".into());
        }
        let download = self.download(source, offer, &platform())?;
        let home = cached.as_ref().unwrap_or(&target);
        let parent = home.parent().ok_or(InstallError::Package("the directory has no parent"))?;
        fs::create_dir_all(parent)?;
        let staged = tempfile::Builder::new().prefix(".new-").tempdir_in(parent)?;
        let own = download.unpack(staged.path())?;
        if !entry.hashes.is_empty() && !own.iter().any(|hash| entry.hashes.contains(hash)) {
            return Err(InstallError::NotInLockFile);
        }
        fs::set_permissions(
            executable_in(staged.path(), source)
                .ok_or(InstallError::Package("the package has no executable"))?,
            std::os::unix::fs::PermissionsExt::from_mode(0o755),
        )?;
        publish(staged.path(), home, &own[0])?;
        entry.hashes.extend(download.hashes.into_iter().chain([own[0].clone()]));
        cached.iter().try_for_each(|cached| link(cached, &target)).map(|()| download.trust)
    }
}

/// Moves an unpacked package with the checksum `hash` to its place.
///
/// Other runs may share that place as their plugin cache, and be running or checking the package
/// that is there. So an equal one stays, and only one run at a time decides.
fn publish(staged: &Path, home: &Path, hash: &str) -> Result<(), InstallError> {
    let versions = fs::File::open(home.with_file_name(""))?;
    // Some network file systems cannot lock. An equal package is still left alone.
    versions.lock().ok();

    let is_present = || !home.is_symlink() && directory_hash(home).is_ok_and(|found| found == hash);
    if is_present() {
        return Ok(());
    }
    remove(home);
    fs::rename(staged, home).or_else(|error| if is_present() { Ok(()) } else { Err(error.into()) })
}

pub(crate) fn remove(path: &Path) {
    // The path may be a link, a directory or absent.
    fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)).ok();
}

fn link(original: &Path, target: &Path) -> Result<(), InstallError> {
    let original = original.canonicalize()?;
    if target.canonicalize().is_ok_and(|target| target == original) {
        return Ok(());
    }
    remove(target);
    target.parent().map_or(Ok(()), fs::create_dir_all)?;
    Ok(std::os::unix::fs::symlink(original, target)?)
}
