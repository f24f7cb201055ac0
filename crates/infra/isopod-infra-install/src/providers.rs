//! Selects provider versions and installs them from directories, mirrors and registries.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use isopod_infra_config::{Constraints, Version};
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::ProviderSource;
use serde_json::Value as Json;
use url::Url;

use crate::package::{directory_hash, file_names, sha256, unpack};
use crate::registry::Network;
use crate::settings::Origin;
use crate::{CliConfig, Failure, Locked, verify_signature};

/// Returns this machine's platform as registries name it.
pub fn platform() -> String {
    format!(
        "{}_{}",
        std::env::consts::OS,
        std::env::consts::ARCH.replace("x86_64", "amd64").replace("aarch64", "arm64")
    )
}

/// Lists the hosts under which a provider may be found, `preferred` first.
fn hosts<'a>(source: &'a ProviderSource, preferred: Option<&'a str>) -> Vec<&'a str> {
    let mut hosts = vec![source.parts()[0]];
    if hosts[0] == ProviderSource::DEFAULT_HOST {
        hosts.push(ProviderSource::ALTERNATE_HOST);
    }
    hosts.sort_by_key(|host| Some(*host) != preferred);
    hosts
}

fn package_directory(
    root: &Path,
    host: &str,
    source: &ProviderSource,
    version: &Version,
) -> PathBuf {
    let [_, namespace, name] = source.parts();
    root.join(format!("{host}/{namespace}/{name}/{version}/{}", platform()))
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
    let directory = match (config.dev_overrides.get(source), locked) {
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
    let (installed, target) = (
        executable.with_file_name(""),
        package_directory(mirror, &locked.host, source, &locked.version),
    );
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
        let (name, wanted, pinned) =
            (source.short(), constraints.to_string(), locked.filter(|_| !upgrade));
        let unavailable = |why: String| {
            Diagnostic::error(
                "Failed to query available provider packages",
                format!(
                    "Could not retrieve the list of available versions for provider {name}: {why}"
                ),
            )
        };
        (self.say)(&match pinned {
            Some(_) => {
                format!("- Reusing previous version of {name} from the dependency lock file")
            }
            None if wanted.is_empty() => format!("- Finding latest version of {name}..."),
            None => format!("- Finding {name} versions matching \"{wanted}\"..."),
        });
        if let Some(pinned) = pinned {
            if !constraints.allow(&pinned.version) {
                return Err(unavailable(format!(
                    "locked provider {source} {} does not match configured version constraint \
                     {wanted}; must use init -upgrade to allow selection of new versions",
                    pinned.version
                )));
            }
            if directory_hash(&package_directory(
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
        }
        let offers = self
            .offers(source, locked.map(|locked| locked.host.as_str()))
            .map_err(|why| unavailable(isopod_base::chain(&*why).to_string()))?;
        let allowed = offers.iter().rev().filter(|offer| {
            pinned.map_or_else(
                || constraints.allow(&offer.version),
                |pinned| pinned.version == offer.version,
            )
        });
        let offer = allowed.max_by_key(|offer| &offer.version).ok_or_else(|| {
            unavailable(if offers.is_empty() {
                "it was not found in any of the search locations".into()
            } else {
                format!(
                    "no available releases match {}",
                    pinned.map_or(wanted.clone(), |pinned| pinned.version.to_string())
                )
            })
        })?;
        (self.say)(&format!("- Installing {name} v{}...", offer.version));
        let known = locked.filter(|locked| locked.version == offer.version);
        let mut entry = known.cloned().unwrap_or_else(|| Locked {
            host: source.parts()[0].into(),
            version: offer.version.clone(),
            constraints: String::new(),
            hashes: BTreeSet::new(),
        });
        let trust = self.place(source, offer, &mut entry).map_err(|why| {
            Diagnostic::error(
                "Failed to install provider",
                format!(
                    "Error while installing {name} v{}: {}",
                    offer.version,
                    isopod_base::chain(&*why)
                ),
            )
        })?;
        (self.say)(&format!("- Installed {name} v{} ({trust})", offer.version));
        Ok(Locked { constraints: wanted, ..entry })
    }

    fn offers<'s>(
        &'s self,
        source: &'s ProviderSource,
        preferred: Option<&'s str>,
    ) -> Result<Vec<Offer<'s>>, Failure> {
        let ([_, namespace, name], mut offers) = (source.parts(), Vec::new());
        for method in self.config.methods.iter().filter(|method| method.serves(source)) {
            // A provider that is on this machine or in a mirror is not looked up in its registry.
            if matches!(method.origin, Origin::Registry) && !offers.is_empty() {
                continue;
            }
            for host in hosts(source, preferred) {
                let versions: Vec<String> = match &method.origin {
                    Origin::Directory(root) => {
                        fs::read_dir(root.join(format!("{host}/{namespace}/{name}")))
                            .into_iter()
                            .flatten()
                            .flatten()
                            .filter_map(|entry| {
                                let file = entry.file_name().to_string_lossy().into_owned();
                                let packed = file
                                    .strip_prefix(&format!("terraform-provider-{name}_"))
                                    .and_then(|rest| {
                                        rest.strip_suffix(&format!("_{}.zip", platform()))
                                    });
                                packed.map(str::to_owned).or_else(|| {
                                    entry.path().join(platform()).is_dir().then_some(file)
                                })
                            })
                            .collect()
                    }
                    Origin::NetworkMirror(base) => self.network.json(&Url::parse(&format!(
                        "{base}/{host}/{namespace}/{name}/index.json"
                    ))?)?["versions"]
                        .as_object()
                        .into_iter()
                        .flatten()
                        .map(|(version, _)| version.clone())
                        .collect(),
                    Origin::Registry => {
                        let listing = self.network.json(&self.network.service(
                            host,
                            "providers.v1",
                            &format!("{namespace}/{name}/versions"),
                        )?)?;
                        listing["versions"]
                            .as_array()
                            .into_iter()
                            .flatten()
                            .filter_map(|entry| entry["version"].as_str().map(Into::into))
                            .collect()
                    }
                };
                offers.extend(
                    versions
                        .iter()
                        .filter_map(|version| Version::parse(version))
                        .map(|version| Offer { version, origin: &method.origin, host }),
                );
                if matches!(method.origin, Origin::Registry) {
                    break;
                }
            }
        }
        Ok(offers)
    }

    /// Puts a package in its place, adds its checksums to `entry`, and says how far it is trusted.
    fn place(
        &self,
        source: &ProviderSource,
        offer: &Offer<'_>,
        entry: &mut Locked,
    ) -> Result<String, Failure> {
        const MISMATCH: &str = "the package does not match any of the checksums previously \
                                recorded in the dependency lock file";
        let target = package_directory(&self.target, &entry.host, source, &offer.version);
        let cached = self
            .config
            .plugin_cache
            .as_ref()
            .map(|cache| package_directory(cache, &entry.host, source, &offer.version));
        if let Some(cached) = cached
            .as_ref()
            .filter(|cached| directory_hash(cached).is_ok_and(|hash| entry.hashes.contains(&hash)))
        {
            return link(cached, &target).map(|()| "from the shared cache directory".into());
        }
        if let Origin::Directory(root) = offer.origin
            && let unpacked = package_directory(root, offer.host, source, &offer.version)
            && unpacked.is_dir()
        {
            let hash = directory_hash(&unpacked)?;
            if !entry.hashes.is_empty() && !entry.hashes.contains(&hash) {
                return Err(MISMATCH.into());
            }
            entry.hashes.insert(hash);
            return link(&unpacked, &target).map(|()| "unauthenticated".into());
        }
        let Download { archive, hashes, trust } = self.download(source, offer)?;
        let home = cached.as_ref().unwrap_or(&target);
        let parent = home.parent().ok_or("the directory has no parent")?;
        fs::create_dir_all(parent)?;
        let staged = tempfile::Builder::new().prefix(".new-").tempdir_in(parent)?;
        unpack(archive.path(), staged.path())?;
        let own = [directory_hash(staged.path())?, format!("zh:{}", sha256(archive.path())?)];
        let matches = |known: &BTreeSet<String>| {
            known.is_empty() || own.iter().any(|hash| known.contains(hash))
        };
        if !matches(&hashes) {
            return Err("the package does not match the checksum that its origin gave".into());
        }
        if !matches(&entry.hashes) {
            return Err(MISMATCH.into());
        }
        fs::set_permissions(
            executable_in(staged.path(), source).ok_or("the package has no executable")?,
            std::os::unix::fs::PermissionsExt::from_mode(0o755),
        )?;
        remove(home);
        fs::rename(staged.path(), home)?;
        entry.hashes.extend(hashes.into_iter().chain([own[0].clone()]));
        cached.iter().try_for_each(|cached| link(cached, &target)).map(|()| trust)
    }

    fn download(
        &self,
        source: &ProviderSource,
        Offer { version, origin, host }: &Offer<'_>,
    ) -> Result<Download, Failure> {
        let ([_, namespace, name], platform) = (source.parts(), platform());
        let unavailable = || format!("there is no package for {platform}");
        match origin {
            Origin::Directory(root) => {
                let archive = tempfile::NamedTempFile::new()?;
                fs::copy(
                    root.join(format!(
                        "{host}/{namespace}/{name}/terraform-provider-{name}_{version}_{platform}.\
                         zip"
                    )),
                    archive.path(),
                )?;
                Ok(Download { archive, hashes: BTreeSet::new(), trust: "unauthenticated".into() })
            }
            Origin::NetworkMirror(base) => {
                let url = Url::parse(&format!("{base}/{host}/{namespace}/{name}/{version}.json"))?;
                let package = self.network.json(&url)?["archives"][&platform].clone();
                let hashes: BTreeSet<String> = package["hashes"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(|hash| hash.as_str().map(Into::into))
                    .collect();
                let trust =
                    if hashes.is_empty() { "unauthenticated" } else { "verified checksum" }.into();
                Ok(Download {
                    archive: self
                        .network
                        .download(&url.join(package["url"].as_str().ok_or_else(unavailable)?)?)?,
                    hashes,
                    trust,
                })
            }
            Origin::Registry => {
                let url = self.network.service(
                    host,
                    "providers.v1",
                    &format!(
                        "{namespace}/{name}/{version}/download/{}",
                        platform.replace('_', "/")
                    ),
                )?;
                let package = self.network.json(&url)?;
                let field = |name: &str| {
                    Ok::<_, Failure>(url.join(package[name].as_str().ok_or_else(unavailable)?)?)
                };
                let sums = self.network.bytes(&field("shasums_url")?)?;
                let trust = self.check_signature(host, &package, &sums, &|| {
                    self.network.bytes(&field("shasums_signature_url")?)
                })?;
                let (archive, sums) =
                    (self.network.download(&field("download_url")?)?, String::from_utf8(sums)?);
                let listed: Vec<(&str, &str)> = sums
                    .lines()
                    .filter_map(|line| line.split_once(' '))
                    .map(|(sum, file)| (sum, file.trim_start_matches([' ', '*'])))
                    .collect();
                if !listed.contains(&(
                    &sha256(archive.path())?,
                    package["filename"].as_str().unwrap_or_default(),
                )) {
                    return Err("the package does not match its signed checksum".into());
                }
                Ok(Download {
                    archive,
                    hashes: listed.iter().map(|(sum, _)| format!("zh:{sum}")).collect(),
                    trust,
                })
            }
        }
    }

    fn check_signature(
        &self,
        host: &str,
        package: &Json,
        sums: &[u8],
        fetch: &dyn Fn() -> Result<Vec<u8>, Failure>,
    ) -> Result<String, Failure> {
        let keys =
            package["signing_keys"]["gpg_public_keys"].as_array().map_or(&[][..], Vec::as_slice);
        // OpenTofu's registry lists providers whose authors have not sent it a key.
        if keys.is_empty()
            && host == ProviderSource::DEFAULT_HOST
            && std::env::var("OPENTOFU_ENFORCE_GPG_VALIDATION").as_deref() != Ok("true")
        {
            return Ok("unsigned: the registry has no key for this provider".into());
        }
        let (signature, mut failure) =
            (fetch()?, Failure::from("the registry gave no signing key"));
        for key in keys {
            match verify_signature(
                sums,
                &signature,
                key["ascii_armor"].as_str().unwrap_or_default().as_bytes(),
            ) {
                Ok(()) => {
                    return Ok(format!(
                        "signed, key ID {}",
                        key["key_id"].as_str().unwrap_or_default()
                    ));
                }
                Err(why) => failure = why,
            }
        }
        Err(failure)
    }
}

pub(crate) fn remove(path: &Path) {
    fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)).ok();
}

fn link(original: &Path, target: &Path) -> Result<(), Failure> {
    let original = original.canonicalize()?;
    if target.canonicalize().is_ok_and(|target| target == original) {
        return Ok(());
    }
    remove(target);
    target.parent().map_or(Ok(()), fs::create_dir_all)?;
    Ok(std::os::unix::fs::symlink(original, target)?)
}
