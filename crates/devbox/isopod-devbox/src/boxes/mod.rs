//! The store of boxes: `boxes/NAME/VERSION/` holds `metadata.json` and `box.img` in qcow2.

pub(crate) mod archive;
pub(crate) mod build;
mod catalog;
mod cloud_images;
pub(crate) mod download;
mod ovf;
mod tarball;
pub(crate) mod transfer;
mod vagrant_store;

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use tempfile::TempDir;

pub(crate) use self::tarball::pack;
use crate::host;

const SLASH: &str = "-VAGRANTSLASH-";
/// The version of the store's layout, in its file `format`.
const FORMAT: &str = "1";

#[derive(Clone)]
pub(crate) struct InstalledBox {
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) directory: PathBuf,
}

impl InstalledBox {
    /// Returns the address of the catalog that the box came from.
    pub(crate) fn catalog(&self) -> Option<String> {
        fs::read_to_string(self.directory.join(download::CATALOG_FILE)).ok()
    }
}

/// Returns the store's directory, unless a newer isopod has changed its layout.
fn store() -> Result<PathBuf> {
    let home = host::home()?;
    let format = fs::read_to_string(home.join("format")).unwrap_or_else(|_| FORMAT.to_owned());
    ensure!(format.trim() == FORMAT, "{} was written by a newer isopod", home.display());
    Ok(home.join("boxes"))
}

/// Returns all boxes, each name's versions in ascending order.
pub(crate) fn list() -> Result<Vec<InstalledBox>> {
    let last =
        |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().replace(SLASH, "/");
    let mut boxes = Vec::new();
    for named in host::children(&store()?) {
        let versions = host::children(&named).into_iter();
        boxes.extend(versions.map(|directory| InstalledBox {
            name: last(&named),
            version: last(&directory),
            directory,
        }));
    }
    boxes.sort_by_key(|installed| (installed.name.clone(), version_key(&installed.version)));
    Ok(boxes)
}

pub(crate) fn find(name: &str, constraints: &str) -> Result<Option<InstalledBox>> {
    Ok(list()?
        .into_iter()
        .rfind(|installed| installed.name == name && satisfies(&installed.version, constraints)))
}

/// Refuses a `box_architecture` or `--architecture` that this machine cannot boot.
pub(crate) fn check_architecture(wanted: Option<&str>) -> Result<()> {
    let own = host_architecture();
    match wanted {
        Some(other) if !["auto", "unknown", own].contains(&other) => {
            bail!("a box for {other} cannot run here: this machine's architecture is {own}")
        }
        _ => Ok(()),
    }
}

/// Returns the name of this machine's architecture in catalogs.
fn host_architecture() -> &'static str {
    isopod_vm::Architecture::HOST.oci_name()
}

/// Lists the providers whose boxes can boot here, the preferred one first.
fn formats(provider: Option<&str>) -> [&'static str; 3] {
    match provider {
        Some("virtualbox") => ["virtualbox", "libvirt", "qemu"],
        Some("qemu") => ["qemu", "libvirt", "virtualbox"],
        _ => ["libvirt", "qemu", "virtualbox"],
    }
}

fn version_key(version: &str) -> [u64; 6] {
    let mut parts = version.split(['.', '-']).map(|part| part.parse().unwrap_or(0));
    std::array::from_fn(|_| parts.next().unwrap_or(0))
}

/// Checks constraints such as `>= 1.2, ~> 1.4`.
pub(crate) fn satisfies(version: &str, constraints: &str) -> bool {
    constraints.split(',').map(str::trim).filter(|text| !text.is_empty()).all(|constraint| {
        let bound = constraint.trim_start_matches(['<', '>', '=', '!', '~', ' ']);
        let own = version_key(version);
        let other = version_key(bound);
        let fixed = bound.matches('.').count().clamp(1, 6);
        match constraint[..constraint.len() - bound.len()].trim() {
            "" | "=" => own == other,
            "!=" => own != other,
            "<" => own < other,
            "<=" => own <= other,
            ">" => own > other,
            ">=" => own >= other,
            "~>" => own >= other && own[..fixed] == other[..fixed],
            _ => false,
        }
    })
}

/// Returns a directory from which a box can be renamed into the store.
pub(crate) fn staging() -> Result<TempDir> {
    let parent = host::home()?.join("tmp");
    fs::create_dir_all(&parent)?;
    Ok(tempfile::tempdir_in(parent)?)
}

/// Moves a staged box into the store. Existing machines keep the files that they were cloned from.
pub(crate) fn install(
    staged: TempDir,
    name: &str,
    version: &str,
    replaces: bool,
) -> Result<InstalledBox> {
    let is_valid = |part: &str| !part.trim_matches('.').is_empty();
    ensure!(
        is_valid(name) && is_valid(version) && !version.contains('/'),
        "invalid box name or version: {name} {version}"
    );
    let named = store()?.join(name.replace('/', SLASH));
    let directory = named.join(version);
    ensure!(
        replaces || !directory.exists(),
        "the box {name} ({version}) exists: use --force to replace it"
    );
    host::children(staged.path()).iter().try_for_each(|file| File::open(file)?.sync_all())?;
    // There is usually no old version. If one stays, the rename below fails.
    fs::remove_dir_all(&directory).ok();
    fs::create_dir_all(&named)?;
    host::write(&host::home()?.join("format"), FORMAT)?;
    fs::rename(staged.keep(), &directory)?;
    Ok(InstalledBox { name: name.to_owned(), version: version.to_owned(), directory })
}

#[cfg(test)]
mod tests {
    #[test]
    fn version_constraints() {
        let cases = [
            ("", true),
            ("1.10", true),
            ("> 1.9", true),
            ("~> 1.2", true),
            ("~> 1.2.0", false),
            (">= 1, < 1.10", false),
        ];
        for (constraints, expected) in cases {
            assert_eq!(super::satisfies("1.10.0", constraints), expected, "{constraints}");
        }
    }
}
