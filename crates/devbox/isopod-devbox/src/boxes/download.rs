//! Adding a box from a file, a URL or a catalog.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_http::{Request, blocking::Client};
use serde_json::Value;
use sha2::digest::DynDigest;

use super::{InstalledBox, satisfies, version_key};
use crate::{host, ui};

const DEFAULT_SERVER: &str = "https://vagrantcloud.com";
/// The file in a box's directory that holds its catalog's address.
pub(super) const CATALOG_FILE: &str = "metadata_url";
const CATALOG_BYTES_MAX: u64 = 16 << 20;

#[derive(Default)]
pub(crate) struct BoxSource {
    pub(crate) address: String,
    pub(crate) name: Option<String>,
    pub(crate) constraints: String,
    /// The algorithm and the hexadecimal digest.
    pub(crate) checksum: Option<(String, String)>,
    pub(crate) replaces: bool,
}

pub(crate) fn add(source: BoxSource) -> Result<InstalledBox> {
    let mut address = source.address;
    if !address.contains("://") && !Path::new(&address).exists() {
        let is_name = address.split('/').count() == 2
            && !address.starts_with(['/', '.'])
            && !address.ends_with(".box");
        ensure!(
            is_name,
            "{address} is no installed box, file, URL or catalog name (USER/BOX): see `box add` and `box build`"
        );
        address = format!(
            "{}/{address}",
            std::env::var("VAGRANT_SERVER_URL").unwrap_or_else(|_| DEFAULT_SERVER.to_owned())
        );
    }
    let (mut name, mut version, mut checksum) = (source.name, "0".to_owned(), source.checksum);
    let (mut file, mut is_download) = fetch(&address)?;
    let catalog = read_catalog(&file, is_download)?;
    if let Some(catalog) = &catalog {
        let chosen = choose(catalog, &source.constraints);
        let (number, entry) = chosen.with_context(|| {
            format!("{address} lists no matching version for libvirt or VirtualBox")
        })?;
        let field = |name: &str| {
            entry[name].as_str().filter(|it| !it.is_empty() && *it != "none").map(str::to_owned)
        };
        (name, version) = (name.or(catalog["name"].as_str().map(str::to_owned)), number.to_owned());
        checksum = checksum.or(field("checksum_type").zip(field("checksum")));
        (file, is_download) = fetch(&field("url").context("the catalog's entry has no URL")?)?;
    }
    let name = name.context("a box file has no name: give it one with --name")?;
    let staged = checksum
        .map_or(Ok(()), |(algorithm, digest)| verify(&file, &algorithm, &digest))
        .and_then(|()| super::unpack(&file));
    if is_download {
        fs::remove_file(&file)?;
    }
    let staged = staged?;
    if catalog.is_some() {
        let address = fs::canonicalize(&address).map_or(address, |path| path.display().to_string());
        host::write(&staged.path().join(CATALOG_FILE), &address)?;
    }
    super::install(staged, &name, &version, source.replaces)
}

/// Returns the catalog's newest matching version, if that is newer than the installed box.
pub(crate) fn newer_version(installed: &InstalledBox, constraints: &str) -> Result<Option<String>> {
    let address = installed.catalog().context("it was not added from a catalog")?;
    let (file, is_download) = fetch(&address)?;
    let catalog =
        read_catalog(&file, is_download)?.with_context(|| format!("{address} is no catalog"))?;
    let newest = choose(&catalog, constraints).map(|(version, _)| version.to_owned());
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

/// Returns the newest matching version, and its entry for libvirt or else VirtualBox.
fn choose<'a>(catalog: &'a Value, constraints: &str) -> Option<(&'a str, &'a Value)> {
    let runs_here = |entry: &Value| {
        entry["architecture"]
            .as_str()
            .is_none_or(|it| it == "unknown" || it == isopod_vm::Architecture::HOST.oci_name())
    };
    let usable = catalog["versions"].as_array()?.iter().filter_map(|release| {
        let (version, entries) = (release["version"].as_str()?, release["providers"].as_array()?);
        let find = |name| entries.iter().find(|entry| entry["name"] == name && runs_here(entry));
        Some((version, ["libvirt", "virtualbox"].into_iter().find_map(find)?))
    });
    usable
        .filter(|(version, _)| satisfies(version, constraints))
        .max_by_key(|(version, _)| version_key(version))
}

/// Returns a local file, and whether it was downloaded. An interrupted download is resumed.
fn fetch(address: &str) -> Result<(PathBuf, bool)> {
    if !address.starts_with("http://") && !address.starts_with("https://") {
        return Ok((address.trim_start_matches("file://").into(), false));
    }
    let directory = host::home()?.join("tmp");
    fs::create_dir_all(&directory)?;
    let path = directory.join(host::short_hash(address));
    let mut file = File::options().create(true).append(true).open(&path)?;
    file.lock()?;
    let mut done = file.metadata()?.len();
    let mut request = Request::get(address)?.header("accept", "application/json, */*")?;
    if done > 0 {
        request = request.header("range", &format!("bytes={done}-"))?;
    }
    ui::say("box", &format!("Downloading {address}"));
    let response = Client::from_environment()?.send(request)?;
    if response.status() != 206 {
        done = file.set_len(0).map(|()| 0)?;
    }
    let mut response = response.error_for_status()?;
    let total = response.content_length().map(|rest| rest + done);
    while let count @ 1.. = io::copy(&mut response.by_ref().take(4 << 20), &mut file)
        .context("the download stopped: repeat the command to resume it")?
    {
        done += count;
        if let Some(total) = total.filter(|_| io::stderr().is_terminal()) {
            let bar = "=".repeat((done * 40 / total.max(done)) as usize);
            write!(
                io::stderr(),
                "\r[{bar:40}] {} of {} MiB{}",
                done >> 20,
                total >> 20,
                if done == total { "\n" } else { "" }
            )?;
        }
    }
    Ok((path, true))
}

fn verify(path: &Path, algorithm: &str, expected: &str) -> Result<()> {
    let mut hasher: Box<dyn DynDigest> = match algorithm.to_lowercase().as_str() {
        "md5" => Box::new(md5::Md5::default()),
        "sha1" => Box::new(sha1::Sha1::default()),
        "sha256" => Box::new(sha2::Sha256::default()),
        "sha384" => Box::new(sha2::Sha384::default()),
        "sha512" => Box::new(sha2::Sha512::default()),
        _ => bail!("unknown checksum type `{algorithm}`: use md5, sha1, sha256, sha384 or sha512"),
    };
    let (mut file, mut buffer) = (File::open(path)?, vec![0; 1 << 20]);
    while let length @ 1.. = file.read(&mut buffer)? {
        hasher.update(&buffer[..length]);
    }
    let actual: String = hasher.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
    ensure!(
        actual.eq_ignore_ascii_case(expected),
        "the box's checksum is {actual}, not {expected}"
    );
    Ok(())
}
