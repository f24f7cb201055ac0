//! A release: a root image, its hash tree, a unified kernel image, and their description.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use isopod_base::files::{self, FileError};
use isopod_base::version::Version;
use isopod_base::{Digest, Hasher};
use isopod_block::uuid;
use isopod_boot_image::Verity;
use serde::{Deserialize, Serialize};

use crate::{Result, refuse};

const FORMAT: u64 = 1;
const DESCRIPTION: &str = "release.json";
const ROOT: &str = "root.img";
const VERITY: &str = "verity.img";
const KERNEL: &str = "kernel.efi";
const BOOT_LOADER: &str = "loader.efi";
const BIOS_LOADER: &str = "loader.bios";

/// The description of a release. Its bytes are what is signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Release {
    format: u64,
    /// Numbers separated by dots.
    pub version: String,
    /// The processor architecture, as `uname -m` names it.
    pub architecture: String,
    /// The dm-verity root hash, in hexadecimal.
    pub root_hash: String,
    /// The kernel command line, without `roothash=`.
    pub cmdline: String,
    /// The root file system.
    pub root: Blob,
    /// The dm-verity hash tree.
    pub verity: Blob,
    /// The unified kernel image.
    pub kernel: Blob,
    /// Whether the release keeps GRUB's files on the ESP in step with the boot entries.
    #[serde(default)]
    pub(crate) supports_bios: bool,
    /// The version of the isopod in the root. Releases that 0.2.0 or earlier has built lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    isopod_version: Option<String>,
}

/// One file of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// The digest of the file.
    pub digest: Digest,
    /// The size in bytes.
    pub size: u64,
}

/// A release and a way to read its files.
pub trait Source {
    /// Returns the description.
    fn release(&self) -> &Release;

    /// Passes a file's bytes to `sink`, piece by piece and unchecked.
    fn read(&self, blob: &Blob, sink: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()>;

    /// Copies a file and checks its digest. Never writes more than the file's stated size.
    fn copy(&self, blob: &Blob, output: &mut dyn Write) -> Result<()> {
        let damaged = || refuse(format!("the release is damaged: {} does not match", blob.digest));
        let mut hasher = Hasher::new(blob.digest.algorithm());
        let mut left = blob.size;
        self.read(blob, &mut |bytes| {
            left = left.checked_sub(bytes.len() as u64).ok_or_else(damaged)?;
            hasher.update(bytes);
            output
                .write_all(bytes)
                .map_err(|error| refuse(format!("cannot write the release: {error}")))
        })?;
        if hasher.finish() == blob.digest { Ok(()) } else { Err(damaged()) }
    }
}

impl Release {
    /// Reads and checks a description.
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let invalid = |error| refuse(format!("invalid release description: {error}"));
        let json: serde_json::Value = serde_json::from_slice(bytes).map_err(invalid)?;
        if json["format"].as_u64() > Some(FORMAT) {
            return Err(refuse("the release has a newer format than this isopod reads"));
        }
        let release = Self::deserialize(json).map_err(invalid)?;
        numbers(&release.version)
            .ok_or_else(|| refuse("a version is numbers separated by dots"))?;
        release
            .partition_ids()
            .ok_or_else(|| refuse("the root hash is not 64 hexadecimal digits"))?;
        if release.cmdline.contains(char::is_control) {
            return Err(refuse("the kernel command line has a control character"));
        }
        Ok(release)
    }

    /// Tells whether this release's version is higher than `version`.
    pub fn is_newer_than(&self, version: &str) -> bool {
        numbers(&self.version) > numbers(version)
    }

    /// Refuses this release if the `running` isopod might not open the data after a fallback.
    ///
    /// Both slots share `/var`. An isopod leaves the data that it finds readable for the minor
    /// release before it, and promises nothing to older ones.
    pub fn check_fallback_to(&self, running: &str) -> Result<()> {
        let Some(next) = &self.isopod_version else { return Ok(()) };
        let parse = |text: &str| {
            Version::parse(text).ok_or_else(|| refuse(format!("{text:?} is no version of isopod")))
        };
        let [major, minor, _] = parse(running)?.release;
        let [next_major, next_minor, _] = parse(next)?.release;

        let following_minor = minor.saturating_add(1);
        if (next_major, next_minor) <= (major, following_minor) {
            return Ok(());
        }
        Err(refuse(format!(
            "version {} has isopod {next}, whose data isopod {running} may not open after a fallback: \
             update to a release with isopod {major}.{following_minor} first, or back up and run \
             `isopod host update --force`",
            self.version
        )))
    }

    /// Returns the size in bytes of the files that an update downloads.
    pub fn files_size(&self) -> u64 {
        self.files().iter().fold(0, |sum, (_, blob)| sum.saturating_add(blob.size))
    }

    /// Returns the PARTUUIDs of the root and the verity partition: the halves of the root hash.
    pub(crate) fn partition_ids(&self) -> Option<[[u8; 16]; 2]> {
        let (data, hashes) = self.root_hash.split_at_checked(32)?;
        Some([uuid::parse(data)?, uuid::parse(hashes)?])
    }

    pub(crate) fn files(&self) -> [(&'static str, &Blob); 3] {
        [(ROOT, &self.root), (VERITY, &self.verity), (KERNEL, &self.kernel)]
    }
}

fn numbers(version: &str) -> Option<Vec<u64>> {
    version.split('.').map(|number| number.parse().ok()).collect()
}

/// A release in a directory, with the boot loader that an installation needs.
#[derive(Debug)]
pub struct Directory {
    pub(crate) path: PathBuf,
    pub(crate) description: Vec<u8>,
    release: Release,
}

impl Directory {
    /// Tests whether a file of this name is part of a release.
    pub fn is_release_file(name: &str) -> bool {
        [DESCRIPTION, ROOT, VERITY, KERNEL, BOOT_LOADER, BIOS_LOADER].contains(&name)
    }

    /// Writes a release for this machine's architecture.
    pub fn create(
        path: &Path,
        version: &str,
        cmdline: &str,
        [root, kernel, loader]: [&[u8]; 3],
    ) -> Result<Self> {
        let verity = Verity::new(root)?;
        let blob = |bytes: &[u8]| Blob { digest: Digest::sha256(bytes), size: bytes.len() as u64 };
        let release = Release {
            format: FORMAT,
            version: version.into(),
            architecture: std::env::consts::ARCH.into(),
            root_hash: verity.root_hash_hex(),
            cmdline: cmdline.into(),
            root: blob(root),
            verity: blob(&verity.hash_image),
            kernel: blob(kernel),
            supports_bios: true,
            isopod_version: None,
        };
        let description = serde_json::to_vec_pretty(&release).map_err(refuse)?;
        Release::parse(&description)?;

        // The description comes last, so that a new directory opens only once it is complete.
        fs::create_dir_all(path).map_err(FileError::at("create", path))?;
        let files = release.files().map(|(name, _)| name).into_iter().zip([
            root,
            &verity.hash_image,
            kernel,
        ]);
        for (name, bytes) in files.chain([(BOOT_LOADER, loader), (DESCRIPTION, &description)]) {
            isopod_base::files::replace(&path.join(name), bytes, 0o644)?;
        }
        Ok(Self { path: path.into(), description, release })
    }

    /// Opens a release.
    pub fn open(path: &Path) -> Result<Self> {
        let file = path.join(DESCRIPTION);
        let description = fs::read(&file).map_err(FileError::at("read", &file))?;
        Ok(Self { path: path.into(), release: Release::parse(&description)?, description })
    }

    /// Records the version of the isopod in the root, for [`Release::check_fallback_to`].
    pub fn set_isopod_version(&mut self, version: &str) -> Result<()> {
        self.release.isopod_version = Some(version.to_owned());
        self.description = serde_json::to_vec_pretty(&self.release).map_err(refuse)?;
        Ok(isopod_base::files::replace(&self.path.join(DESCRIPTION), &self.description, 0o644)?)
    }

    /// Adds the loader with which installations also boot without UEFI, or removes an earlier one.
    /// It is GRUB's boot sector, followed by its core image.
    pub fn set_bios_loader(&self, loader: Option<&[u8]>) -> Result<()> {
        let file = self.path.join(BIOS_LOADER);
        match loader {
            Some(loader) => files::replace(&file, loader, 0o644)?,
            None => files::remove(&file)?,
        }
        Ok(())
    }

    /// Returns the loader for a BIOS, if the release has one.
    pub fn bios_loader(&self) -> Result<Option<Vec<u8>>> {
        Ok(files::read(&self.path.join(BIOS_LOADER))?)
    }

    pub(crate) fn boot_loader(&self) -> Result<Vec<u8>> {
        let file = self.path.join(BOOT_LOADER);
        Ok(fs::read(&file).map_err(FileError::at("read", &file))?)
    }
}

impl Source for Directory {
    fn release(&self) -> &Release {
        &self.release
    }

    fn read(&self, blob: &Blob, sink: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let file = self.release.files().into_iter().find(|(_, other)| *other == blob);
        let path = self.path.join(file.ok_or_else(|| refuse("the release has no such file"))?.0);
        let mut file = File::open(&path).map_err(FileError::at("open", &path))?;
        let mut buffer = vec![0; 1 << 20];
        while let count @ 1.. = file.read(&mut buffer).map_err(FileError::at("read", &path))? {
            sink(&buffer[..count])?;
        }
        Ok(())
    }
}
