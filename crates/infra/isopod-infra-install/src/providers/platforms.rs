//! `providers lock` and `providers mirror`: packages for any platform, which are never installed.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use isopod_infra_config::Constraints;
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::ProviderSource;
use serde_json::{Value as Json, json};

use super::{Download, Offer, ProviderInstaller, platform_directory};
use crate::package::directory_hash;
use crate::settings::Origin;
use crate::{InstallError, Locked};

fn failed(source: &ProviderSource, platform: &str, why: &InstallError) -> Diagnostic {
    let detail =
        format!("Cannot fetch {} for {platform}: {}.", source.short(), isopod_base::chain(why));
    Diagnostic::error("Could not retrieve provider package", detail)
}

impl ProviderInstaller<'_> {
    /// Returns a provider's lock entry with the checksums of its packages for these platforms.
    pub fn lock(
        &self,
        source: &ProviderSource,
        constraints: &Constraints,
        locked: Option<&Locked>,
        platforms: &[String],
    ) -> Result<Locked> {
        let mut entry = locked.cloned();
        for platform in platforms {
            (self.say)(&format!("- Fetching {} for {platform}...", source.short()));
            let offer = self.select(source, constraints, entry.as_ref(), true, platform)?;
            let hashes = self
                .checksums(source, &offer, platform)
                .map_err(|why| failed(source, platform, &why))?;
            let entry = entry.get_or_insert_with(|| Locked::new(source, &offer.version));
            entry.hashes.extend(hashes);
            entry.constraints = constraints.to_string();
        }
        entry.ok_or_else(|| Diagnostic::error("No platform", "At least one platform is required."))
    }

    fn checksums(
        &self,
        source: &ProviderSource,
        offer: &Offer<'_>,
        platform: &str,
    ) -> Result<BTreeSet<String>, InstallError> {
        if let Origin::Directory(root) = offer.origin
            && let unpacked = platform_directory(root, offer.host, source, &offer.version, platform)
            && unpacked.is_dir()
        {
            return Ok([directory_hash(&unpacked)?].into());
        }
        let mut download = self.download(source, offer, platform)?;
        let [contents_hash, _] = download.unpack(tempfile::tempdir()?.path())?;
        download.hashes.insert(contents_hash);
        Ok(download.hashes)
    }

    /// Downloads a package into a directory that serves as a filesystem mirror and as a network mirror.
    pub fn mirror(
        &self,
        source: &ProviderSource,
        constraints: &Constraints,
        locked: Option<&Locked>,
        platform: &str,
        mirror: &Path,
    ) -> Result<()> {
        let offer = self.select(source, constraints, locked, true, platform)?;
        (self.say)(&format!("- Mirroring {} v{} for {platform}", source.short(), offer.version));
        self.download(source, &offer, platform)
            .and_then(|download| add_to_mirror(source, &offer, platform, &download, locked, mirror))
            .map_err(|why| failed(source, platform, &why))
    }
}

fn add_to_mirror(
    source: &ProviderSource,
    Offer { version, .. }: &Offer<'_>,
    platform: &str,
    download: &Download,
    locked: Option<&Locked>,
    mirror: &Path,
) -> Result<(), InstallError> {
    let own = download.unpack(tempfile::tempdir()?.path())?;
    // Checksums of archives are recorded for all platforms at once, those of contents one by one.
    let known = locked
        .map(|locked| &locked.hashes)
        .filter(|hashes| hashes.iter().any(|hash| hash.starts_with("zh:")));
    if known.is_some_and(|known| !own.iter().any(|hash| known.contains(hash))) {
        return Err(InstallError::NotInLockFile);
    }

    let directory = mirror.join(source.to_string());
    let file_name = format!("terraform-provider-{}_{version}_{platform}.zip", source.parts()[2]);
    fs::create_dir_all(&directory)?;
    isopod_base::files::replace(
        &directory.join(&file_name),
        &fs::read(download.archive.path())?,
        0o644,
    )?;

    let archive = json!({"url": file_name, "hashes": [own[0]]});
    add_to_index(&directory.join(format!("{version}.json")), "archives", platform, archive)?;
    add_to_index(&directory.join("index.json"), "versions", &version.to_string(), json!({}))
}

fn add_to_index(path: &Path, section: &str, key: &str, entry: Json) -> Result<(), InstallError> {
    let old: Json = fs::read(path)
        .ok()
        .and_then(|bytes| serde_json::from_slice(&bytes).ok())
        .unwrap_or_default();
    let mut entries = old[section].as_object().cloned().unwrap_or_default();
    entries.insert(key.into(), entry);
    Ok(isopod_base::files::replace(
        path,
        format!("{:#}\n", json!({section: entries})).as_bytes(),
        0o644,
    )?)
}
