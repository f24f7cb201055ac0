//! Unpacking a box: a directory, or a tar or zip archive, in libvirt or VirtualBox format, or a plain cloud image.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use isopod_base::files;
use isopod_tar::Kind;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{download, ovf, tarball};
use crate::host;

const QCOW2_MAGIC: &[u8] = b"QFI\xfb";
const ZIP_MAGIC: &[u8] = b"PK\x03\x04";
const XZ_MEMORY_KIB: u32 = 1 << 20;

/// Unpacks a box, with its disks in qcow2 as `box.img`, `box_1.img` and so on.
pub(crate) fn unpack(archive: &Path) -> Result<TempDir> {
    let staged = super::staging()?;
    let directory = staged.path();
    extract_box(archive, directory)?;

    let file = directory.join("metadata.json");
    let mut metadata =
        if file.exists() { host::read_json(&file)? } else { json!({ "provider": "virtualbox" }) };
    ensure!(metadata.is_object(), "the box's metadata.json is not an object");

    let descriptor = read_descriptor(directory)?;
    if descriptor.as_ref().is_some_and(|descriptor| descriptor.uses_uefi) {
        metadata["firmware"] = "uefi".into();
    }
    let disks = find_disks(directory, &metadata, descriptor);
    ensure!(
        !disks.is_empty(),
        "{} holds no disk image: only libvirt and VirtualBox boxes are supported",
        archive.display()
    );

    // The disks wait elsewhere, because one may have the name that another is to get.
    let converted = super::staging()?;
    let mut listed = Vec::new();
    for (index, disk) in disks.iter().enumerate() {
        let name = if index == 0 { "box.img".to_owned() } else { format!("box_{index}.img") };
        let source = directory.join(disk);
        ensure!(is_inside(disk) && source.is_file(), "the box lacks its disk {disk}");

        if disk.ends_with(".vmdk") {
            inspect(&source, "vmdk")?;
            let mut command = Command::new("qemu-img");
            command.args(["convert", "-f", "vmdk", "-O", "qcow2"]).arg(&source);
            host::output(command.arg(converted.path().join(&name)))?;
            fs::remove_file(source)?;
            metadata["provider"] = "virtualbox".into();
        } else {
            inspect(&source, "qcow2")?;
            fs::rename(source, converted.path().join(&name))?;
        }
        listed.push(name);
    }
    for name in &listed {
        fs::rename(converted.path().join(name), directory.join(name))?;
    }

    metadata["disks"] = listed.iter().map(|name| json!({ "path": name })).collect();
    host::write(&file, &metadata.to_string())?;
    Ok(staged)
}

/// Returns the names of an installed box's images, the boot disk first.
pub(crate) fn images(directory: &Path) -> Result<Vec<String>> {
    let boot_disk =
        read_descriptor(directory)?.and_then(|descriptor| descriptor.disks.into_iter().next());
    if let Some(disk) =
        boot_disk.filter(|disk| disk.ends_with(".vmdk") && directory.join(disk).exists())
    {
        bail!(
            "the box was added without its boot disk {disk}: add it again with `box add --force`"
        );
    }

    let metadata = host::read_json(&directory.join("metadata.json"))?;
    let mut images = vec!["box.img".to_owned()];
    // The first release stored further disks without checking them.
    for name in listed_disks(&metadata).into_iter().skip(1) {
        ensure!(is_inside(&name), "the box's disk {name} is outside the box");
        inspect(&directory.join(&name), "qcow2")?;
        images.push(name);
    }
    Ok(images)
}

fn listed_disks(metadata: &Value) -> Vec<String> {
    let disks = metadata["disks"].as_array().into_iter().flatten();
    disks.filter_map(|disk| disk["path"].as_str().map(str::to_owned)).collect()
}

fn files_ending(directory: &Path, suffixes: &[&str]) -> Vec<String> {
    let files = host::children(directory).into_iter();
    let names = files.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()));
    // macOS adds a hidden file with the same suffix for each file that it archives.
    names
        .filter(|name| {
            !name.starts_with('.') && suffixes.iter().any(|suffix| name.ends_with(suffix))
        })
        .collect()
}

fn read_descriptor(directory: &Path) -> Result<Option<ovf::Descriptor>> {
    let Some(name) = files_ending(directory, &[".ovf"]).into_iter().next() else { return Ok(None) };
    let xml = fs::read(directory.join(&name))?;
    let descriptor = ovf::parse(&String::from_utf8_lossy(&xml));
    descriptor.map(Some).with_context(|| format!("the box's {name} is not valid XML"))
}

fn find_disks(
    directory: &Path,
    metadata: &Value,
    descriptor: Option<ovf::Descriptor>,
) -> Vec<String> {
    let mut listed = listed_disks(metadata);
    if directory.join("box.img").exists()
        && listed.first().is_none_or(|first| !directory.join(first).exists())
    {
        // `package` writes `box.img`, beside the descriptions of the box that the machine came from.
        listed.splice(..listed.len().min(1), ["box.img".to_owned()]);
    }

    let described = descriptor.map(|descriptor| descriptor.disks).unwrap_or_default();
    let first_image = files_ending(directory, &[".img", ".qcow2"]).into_iter().take(1).collect();
    let mut vmdks = files_ending(directory, &[".vmdk"]);
    vmdks.sort_by_key(|name| name.contains("configdrive"));
    [listed, described, first_image, vmdks]
        .into_iter()
        .find(|disks| !disks.is_empty())
        .unwrap_or_default()
}

fn is_inside(path: &str) -> bool {
    Path::new(path)
        .components()
        .all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
}

/// Extracts a box, without the files that only the store may write.
fn extract_box(archive: &Path, directory: &Path) -> Result<()> {
    ensure!(
        !archive.is_dir() || archive.join("metadata.json").is_file(),
        "{} is no box: name the directory that holds metadata.json",
        archive.display()
    );
    extract(archive, directory).with_context(|| {
        format!("cannot unpack {} as a tar or zip archive, or a qcow2 image", archive.display())
    })?;

    // A box must not choose the catalog from which `box update` fetches its next version.
    Ok(files::remove(&directory.join(download::CATALOG_FILE))?)
}

/// Writes the archive's regular files. Links could lead out of the box.
fn extract(archive: &Path, directory: &Path) -> Result<()> {
    if archive.is_dir() {
        return copy_files(archive, directory);
    }

    let mut content = decompress(archive)?;
    let mut magic = Vec::new();
    content.by_ref().take(4).read_to_end(&mut magic)?;
    let mut content = magic.as_slice().chain(content);

    if magic == QCOW2_MAGIC {
        io::copy(&mut content, &mut File::create(directory.join("box.img"))?)?;
        let metadata = json!({ "provider": "libvirt", "format": "qcow2", "cloud_init": true });
        return host::write(&directory.join("metadata.json"), &metadata.to_string());
    }
    if magic == ZIP_MAGIC {
        return extract_zip(archive, directory);
    }

    tarball::extract(content, directory, |entry| Ok(entry.kind == Kind::File))
}

/// Copies the regular files of an unpacked box. Hard links would let either program change the
/// other's disks.
fn copy_files(source: &Path, destination: &Path) -> Result<()> {
    fs::create_dir_all(destination)?;
    for entry in source.read_dir()? {
        let entry = entry?;
        let target = destination.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_files(&entry.path(), &target)?;
        } else if entry.file_type()?.is_file() {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

fn extract_zip(archive: &Path, directory: &Path) -> Result<()> {
    let mut zip = zip::ZipArchive::new(File::open(archive)?)?;
    for index in 0..zip.len() {
        let mut entry = zip.by_index(index)?;
        let Some(name) = entry.enclosed_name().filter(|_| entry.is_file()) else { continue };

        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap_or(directory))?;
        let mut file = File::create(path)?;
        // A box may bring a private key, and zip archives often have no modes.
        file.set_permissions(fs::Permissions::from_mode(0o600))?;
        io::copy(&mut entry, &mut file)?;
    }
    Ok(())
}

/// Opens a file that may be compressed with gzip, xz, bzip2 or zstd.
pub(super) fn decompress(path: &Path) -> Result<Box<dyn Read>> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let mut file = BufReader::new(file);
    Ok(match file.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
        [0xfd, b'7', b'z', b'X', b'Z', ..] => {
            Box::new(lzma_rust2::XzReader::new_mem_limit(file, true, XZ_MEMORY_KIB))
        }
        [b'B', b'Z', b'h', ..] => Box::new(bzip2::bufread::MultiBzDecoder::new(file)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Box::new(zstd::Decoder::with_buffer(file)?),
        _ => Box::new(file),
    })
}

/// Refuses an image that refers to other files, which would hand the host's files to the guest.
fn inspect(disk: &Path, format: &str) -> Result<()> {
    let report = host::output(
        Command::new("qemu-img").args(["info", "--output=json", "-f", format]).arg(disk),
    )?;
    let report: Value = serde_json::from_str(&report)?;
    let details = &report["format-specific"]["data"];
    let mut extents = details["extents"].as_array().into_iter().flatten();
    let is_whole = report["backing-filename"].is_null()
        && details["data-file"].is_null()
        && extents.all(|extent| extent["filename"] == report["filename"]);
    ensure!(is_whole, "the box's disk image refers to another file");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Extracts a box that has one file, and returns the names in its directory.
    fn extract_one(path: &str) -> Result<Vec<String>> {
        let mut writer = isopod_tar::Writer::new(Vec::new());
        writer.file(path, 0, b"https://example.com/catalog")?;
        let archive = tempfile::NamedTempFile::new()?;
        fs::write(&archive, writer.finish()?)?;

        let directory = tempfile::tempdir()?;
        extract_box(archive.path(), directory.path())?;
        Ok(files_ending(directory.path(), &[""]))
    }

    #[test]
    fn a_box_cannot_bring_its_own_catalog_file() {
        assert_eq!(extract_one("Vagrantfile").unwrap(), ["Vagrantfile"]);
        assert!(extract_one("metadata_url").unwrap().is_empty());

        let error = extract_one("metadata_url/file").unwrap_err().to_string();
        assert!(error.starts_with("cannot remove") && error.ends_with("metadata_url"), "{error}");
    }
}
