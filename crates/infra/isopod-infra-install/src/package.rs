//! Unpacks archives and computes the checksums of packages.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_archive::{Entry, Extractor, FromReader, Kind, Policy, Resolve, Root};
use ring::digest::{Context, SHA256, digest};

use crate::InstallError;

const MAX_DIRECTORY_DEPTH: usize = 32;
/// Four times what `xz -9` needs to decompress.
const XZ_MEMORY_KIB: u32 = 256 << 10;

pub(crate) fn sha256(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let mut context = Context::new(&SHA256);
    let mut buffer = vec![0; 1 << 16];
    while let length @ 1.. = file.read(&mut buffer)? {
        context.update(&buffer[..length]);
    }
    Ok(isopod_base::hex::encode(context.finish()))
}

/// Lists the relative paths of all files below a directory, sorted.
pub(crate) fn file_names(directory: &Path) -> io::Result<Vec<String>> {
    let mut files = Vec::new();
    let mut pending = vec![String::new()];
    while let Some(prefix) = pending.pop() {
        for entry in fs::read_dir(directory.join(&prefix))? {
            let name = format!("{prefix}{}", entry?.file_name().to_string_lossy());
            if directory.join(&name).is_dir() && name.matches('/').count() < MAX_DIRECTORY_DEPTH {
                pending.push(name + "/");
            } else {
                files.push(name);
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the `h1:` checksum of a directory: the SHA-256 of a sorted list of its files' SHA-256.
pub(crate) fn directory_hash(directory: &Path) -> io::Result<String> {
    let list = file_names(directory)?
        .iter()
        .map(|name| Ok(format!("{}  {name}\n", sha256(&directory.join(name))?)))
        .collect::<io::Result<String>>()?;
    Ok(format!("h1:{}", BASE64_STANDARD.encode(digest(&SHA256, list.as_bytes()))))
}

/// Unpacks a zip archive or a compressed tar archive, told apart by their first bytes. No entry can leave `target`.
pub(crate) fn unpack(archive: &Path, target: &Path) -> Result<(), InstallError> {
    fs::create_dir_all(target)?;
    let mut extractor =
        Extractor::new(Root::new(File::open(target)?.into(), Resolve::InRoot), Policy::default());
    let clean = |name: &[u8]| {
        isopod_archive::path::clean(name)
            .ok_or_else(|| InstallError::EntryEscapes(String::from_utf8_lossy(name).into_owned()))
    };
    let mut magic = [0; 2];
    File::open(archive)?.read_exact(&mut magic)?;
    match &magic {
        b"PK" => {
            let mut zip = zip::ZipArchive::new(File::open(archive)?)?;
            for index in 0..zip.len() {
                let mut file = zip.by_index(index)?;
                let mode = if file.unix_mode().is_none_or(|mode| mode & 0o111 != 0) {
                    0o755
                } else {
                    0o644
                };
                let entry = Entry {
                    size: file.size(),
                    ..Entry::plain(&clean(file.name().as_bytes())?, Kind::File, mode)
                };
                if !file.is_dir() {
                    extractor.entry(&entry, &mut FromReader::new(&mut file))?;
                }
            }
        }
        _ => {
            let mut tar = isopod_tar::Reader::new(
                io::BufReader::new(decompress(magic, File::open(archive)?)?),
                &isopod_tar::Limits::default(),
            );
            while let Some(mut entry) = tar.next_entry()? {
                (entry.path, entry.mode) = (clean(&entry.path)?, entry.mode & 0o755);
                if matches!(entry.kind, Kind::File | Kind::Symlink) {
                    extractor.entry(&entry, &mut tar)?;
                }
            }
        }
    }
    extractor.finish().pop().map_or(Ok(()), |error| Err(error.into()))
}

fn decompress(magic: [u8; 2], file: File) -> Result<Box<dyn Read>, InstallError> {
    let file = io::BufReader::new(file);
    Ok(match magic {
        [0x1f, 0x8b] => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
        [0xfd, b'7'] => Box::new(lzma_rust2::XzReader::new_mem_limit(file, true, XZ_MEMORY_KIB)),
        [b'B', b'Z'] => Box::new(bzip2::bufread::MultiBzDecoder::new(file)),
        _ => {
            return Err(InstallError::Package(
                "only zip, tar.gz, tar.xz and tar.bz2 archives are supported",
            ));
        }
    })
}
