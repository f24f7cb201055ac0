//! Adding a box from a file, a directory, a URL, a catalog or Vagrant's own store.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::catalog::choose;
use super::transfer::{DEFAULT_SERVER, Transfer};
use super::{InstalledBox, archive, cloud_images, host_architecture, vagrant_store, version_key};
use crate::{checksum, host, ui};

/// The file in a box's directory that holds its catalog's address.
pub(crate) const CATALOG_FILE: &str = "metadata_url";
const CATALOG_BYTES_MAX: u64 = 16 << 20;

#[derive(Default)]
pub(crate) struct BoxSource {
    pub(crate) address: String,
    pub(crate) name: Option<String>,
    pub(crate) constraints: String,
    /// The format to prefer in a catalog that has several.
    pub(crate) provider: Option<String>,
    /// The algorithm and the hexadecimal digest.
    pub(crate) checksum: Option<(String, String)>,
    pub(crate) replaces: bool,
}

pub(crate) fn add(source: BoxSource, transfer: &Transfer) -> Result<InstalledBox> {
    let (address, (mut file, mut is_download)) = match resolve(source.address.clone(), transfer) {
        Ok(resolved) => resolved,
        Err(error) => return add_without_catalog(source, transfer, error),
    };
    let BoxSource { mut name, constraints, provider, mut checksum, replaces, .. } = source;
    let mut version = "0".to_owned();

    let catalog = read_catalog(&file, is_download)?;
    if let Some(catalog) = &catalog {
        let chosen = choose(catalog, &constraints, provider.as_deref());
        let (number, entry) = chosen.with_context(|| {
            format!(
                "{address} lists no matching version for libvirt, QEMU or VirtualBox on {}",
                host_architecture()
            )
        })?;
        let field = |name: &str| {
            entry[name]
                .as_str()
                .filter(|text| !text.is_empty() && *text != "none")
                .map(str::to_owned)
        };
        name = name.or(catalog["name"].as_str().map(str::to_owned));
        version = number.to_owned();
        checksum = checksum.or(field("checksum_type").zip(field("checksum")));
        (file, is_download) =
            transfer.fetch(&field("url").context("the catalog's entry has no URL")?)?;
    }

    let name = name.context("a box file has no name: give it one with --name")?;
    let verified = checksum.map_or(Ok(()), |(algorithm, digest)| {
        checksum::verify("the box", &mut File::open(&file)?, &algorithm, &digest)
    });
    let staged = verified.and_then(|()| archive::unpack(&file));
    if is_download {
        fs::remove_file(&file)?;
    }

    let staged = staged?;
    if catalog.is_some() {
        let address = fs::canonicalize(&address).map_or(address, |path| path.display().to_string());
        host::write(&staged.path().join(CATALOG_FILE), &address)?;
    }
    super::install(staged, &name, &version, replaces)
}

/// Adds the copy that Vagrant has of the box named `source.address`, if it has one.
pub(crate) fn adopt(source: &BoxSource) -> Result<Option<InstalledBox>> {
    let BoxSource {
        address,
        name,
        constraints,
        provider,
        replaces,
        checksum: _, /* of the archive */
    } = source;
    let Some(found) = vagrant_store::find(address, constraints, provider.as_deref()) else {
        return Ok(None);
    };
    ui::say("box", &format!("Copying Vagrant's box from {}", found.directory.display()));

    let staged = archive::unpack(&found.directory)?;
    if let Some(catalog) = &found.catalog {
        host::write(&staged.path().join(CATALOG_FILE), catalog)?;
    }
    super::install(staged, name.as_ref().unwrap_or(address), &found.version, *replaces).map(Some)
}

/// Adds a box for which no catalog has answered, from Vagrant's store or as a cloud image.
/// Returns `error` if there is neither.
fn add_without_catalog(
    source: BoxSource,
    transfer: &Transfer,
    error: anyhow::Error,
) -> Result<InstalledBox> {
    // A checksum asks for one particular file, which neither of the two is.
    if source.checksum.is_some() {
        return Err(error);
    }
    if let Some(adopted) = adopt(&source)? {
        return Ok(adopted);
    }

    // A cloud image has no version, and the same name on another server may mean another box.
    let may_stand_in = source.constraints.is_empty() && transfer.server == DEFAULT_SERVER;
    let url = cloud_images::url(&source.address, host_architecture()).filter(|_| may_stand_in);
    let Some(url) = url else { return Err(error) };

    ui::warn(&format!("==> box: {error:#}"));
    ui::say("box", &format!("Using the distribution's cloud image for {}: {url}", source.address));
    let name = source.name.or(Some(source.address));
    add(BoxSource { address: url, name, ..source }, transfer)
}

/// Fetches a file, a URL or `USER/BOX`. Returns the address that answered, and what `fetch` does.
fn resolve(address: String, transfer: &Transfer) -> Result<(String, (PathBuf, bool))> {
    if address.contains("://") || Path::new(&address).exists() {
        return transfer.fetch(&address).map(|fetched| (address, fetched));
    }
    let is_name = address.split('/').count() == 2
        && !address.starts_with(['/', '.'])
        && !address.ends_with(".box");
    ensure!(
        is_name,
        "{address} is no installed box, file, URL or catalog name (USER/BOX): see `box add` and `box build`"
    );

    // Vagrant 2.4 asks the first address. Servers written for earlier versions know only the second.
    let server = transfer.server.trim_end_matches('/');
    let current = format!("{server}/api/v2/vagrant/{address}");
    if let Ok(fetched) = transfer.fetch(&current) {
        if read_catalog(&fetched.0, false)
            .is_ok_and(|answer| answer.is_some_and(|catalog| catalog["versions"].is_array()))
        {
            return Ok((current, fetched));
        }
        if fetched.1 {
            fs::remove_file(fetched.0)?;
        }
    }
    let earlier = format!("{server}/{address}");
    let fetched = transfer.fetch(&earlier);
    let advice =
        || format!("cannot find the box {address} (a private one needs VAGRANT_CLOUD_TOKEN)");
    Ok((earlier, fetched.with_context(advice)?))
}

/// Returns the catalog's newest matching version, if that is newer than the installed box.
pub(crate) fn newer_version(
    installed: &InstalledBox,
    constraints: &str,
    transfer: &Transfer,
) -> Result<Option<String>> {
    let address = installed.catalog().context("it was not added from a catalog")?;
    let (file, is_download) = transfer.fetch(&address)?;
    let catalog =
        read_catalog(&file, is_download)?.with_context(|| format!("{address} is no catalog"))?;
    let newest = choose(&catalog, constraints, None).map(|(version, _)| version.to_owned());
    Ok(newest.filter(|version| version_key(version) > version_key(&installed.version)))
}

/// Returns the file's content if it is a catalog. A downloaded catalog is then removed.
fn read_catalog(file: &Path, is_download: bool) -> Result<Option<Value>> {
    let size = file.metadata().with_context(|| format!("cannot read {}", file.display()))?.len();
    let catalog = (size < CATALOG_BYTES_MAX).then(|| host::read_json(file).ok()).flatten();
    if catalog.is_some() && is_download {
        fs::remove_file(file)?;
    }
    Ok(catalog)
}
