//! Finds the versions of a provider in directories, mirrors and registries, and downloads one.

use std::collections::BTreeSet;
use std::fs;

use isopod_infra_config::{Constraints, Version};
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::ProviderSource;
use serde_json::Value as Json;
use url::Url;

use super::{Download, Offer, ProviderInstaller, hosts};
use crate::package::sha256;
use crate::registry::Auth;
use crate::settings::Origin;
use crate::{InstallError, Locked, check_signature};

impl ProviderInstaller<'_> {
    /// Selects the newest allowed version, or with `keep_locked` the locked one.
    pub(super) fn select<'s>(
        &'s self,
        source: &'s ProviderSource,
        constraints: &Constraints,
        locked: Option<&Locked>,
        keep_locked: bool,
        platform: &str,
    ) -> Result<Offer<'s>> {
        let unavailable = |why: String| {
            Diagnostic::error(
                "Failed to query available provider packages",
                format!(
                    "Could not retrieve the list of available versions for provider {}: {why}",
                    source.short()
                ),
            )
        };
        let pinned = locked.filter(|_| keep_locked).map(|locked| &locked.version);
        if let Some(version) = pinned.filter(|version| !constraints.allow(version)) {
            return Err(unavailable(format!(
                "locked provider {source} {version} does not match configured version constraint \
                 {constraints}; must use init -upgrade to allow selection of new versions"
            )));
        }

        let preferred = hosts(source, None)
            .into_iter()
            .find(|host| locked.is_some_and(|locked| locked.host == *host));
        // Earlier releases locked both public registries under the default host. The entry's
        // checksums make it safe to look there again.
        let is_vouched_for = locked.is_some_and(|locked| {
            keep_locked && !locked.hashes.is_empty() && locked.host == ProviderSource::DEFAULT_HOST
        });
        let preferred = preferred.or(is_vouched_for.then_some(ProviderSource::DEFAULT_HOST));
        let offers = self
            .offers(source, preferred, platform)
            .map_err(|why| unavailable(isopod_base::chain(&why).to_string()))?;
        if offers.is_empty() {
            return Err(unavailable("it was not found in any of the search locations".into()));
        }

        // Of equal versions the last is the maximum, and the first method should win.
        let allowed = offers.into_iter().rev().filter(|offer| match pinned {
            Some(version) => *version == offer.version,
            None => constraints.allow(&offer.version),
        });
        allowed.max_by(|a, b| a.version.cmp(&b.version)).ok_or_else(|| {
            let wanted = pinned.map_or_else(|| constraints.to_string(), ToString::to_string);
            unavailable(format!("no available releases match {wanted}"))
        })
    }

    fn offers<'s>(
        &'s self,
        source: &'s ProviderSource,
        preferred: Option<&'s str>,
        platform: &str,
    ) -> Result<Vec<Offer<'s>>, InstallError> {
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
                                        rest.strip_suffix(&format!("_{platform}.zip"))
                                    });
                                packed.map(str::to_owned).or_else(|| {
                                    entry.path().join(platform).is_dir().then_some(file)
                                })
                            })
                            .collect()
                    }
                    Origin::NetworkMirror { url: base, .. } => self.network.json(&Url::parse(
                        &format!("{base}/{host}/{namespace}/{name}/index.json"),
                    )?)?["versions"]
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

    pub(super) fn download(
        &self,
        source: &ProviderSource,
        Offer { version, origin, host }: &Offer<'_>,
        platform: &str,
    ) -> Result<Download, InstallError> {
        let [_, namespace, name] = source.parts();
        let unavailable = || InstallError::NoPackage(platform.to_string());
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
            Origin::NetworkMirror { url: base, trusts_all_hashes } => {
                let url = Url::parse(&format!("{base}/{host}/{namespace}/{name}/{version}.json"))?;
                let archives = &self.network.json(&url)?["archives"];
                let package = &archives[platform];
                let mut hashes = BTreeSet::from_iter(listed_hashes(package));
                if *trusts_all_hashes && !hashes.is_empty() {
                    let packages = archives.as_object().into_iter().flat_map(|all| all.values());
                    hashes.extend(packages.flat_map(listed_hashes));
                }
                let trust =
                    if hashes.is_empty() { "unauthenticated" } else { "verified checksum" }.into();
                Ok(Download {
                    archive: self.network.download(
                        &url.join(package["url"].as_str().ok_or_else(unavailable)?)?,
                        Auth::None,
                    )?,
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
                    Ok::<_, InstallError>(
                        url.join(package[name].as_str().ok_or_else(unavailable)?)?,
                    )
                };
                let sums = self.network.bytes(&field("shasums_url")?)?;
                let trust = self.check_signature(host, &package, &sums, &|| {
                    self.network.bytes(&field("shasums_signature_url")?)
                })?;
                let archive = self.network.download(&field("download_url")?, Auth::None)?;
                let sums = String::from_utf8(sums)?;
                let listed: Vec<(&str, &str)> = sums
                    .lines()
                    .filter_map(|line| line.split_once(' '))
                    .map(|(sum, file)| (sum, file.trim_start_matches([' ', '*'])))
                    .collect();
                if !listed.contains(&(
                    &sha256(archive.path())?,
                    package["filename"].as_str().unwrap_or_default(),
                )) {
                    return Err(InstallError::Verification(
                        "the package does not match its signed checksum",
                    ));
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
        fetch: &dyn Fn() -> Result<Vec<u8>, InstallError>,
    ) -> Result<String, InstallError> {
        let keys =
            package["signing_keys"]["gpg_public_keys"].as_array().map_or(&[][..], Vec::as_slice);
        // OpenTofu's registry lists providers whose authors have not sent it a key.
        if keys.is_empty()
            && host == ProviderSource::DEFAULT_HOST
            && std::env::var("OPENTOFU_ENFORCE_GPG_VALIDATION").as_deref() != Ok("true")
        {
            return Ok("unsigned: the registry has no key for this provider".into());
        }
        let signature = fetch()?;
        let mut failure = InstallError::Verification("the registry gave no signing key");
        for key in keys {
            match check_signature(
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

/// Returns the checksums that a network mirror lists for one platform's package.
fn listed_hashes(package: &Json) -> impl Iterator<Item = String> {
    let hashes = package["hashes"].as_array().into_iter().flatten();
    hashes.filter_map(|hash| hash.as_str().map(Into::into))
}
