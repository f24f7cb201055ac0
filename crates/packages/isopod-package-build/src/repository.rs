//! Local repositories: keys, indexes and snapshots.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use isopod_apk_db::Error;
use isopod_apk_format::{
    ControlOnly, Index, Keyring, PackageInfo, SigningKey, Trust, read_package, v2,
};
use rsa::pkcs8::{EncodePrivateKey, EncodePublicKey, LineEnding};
use rsa::rand_core::{TryCryptoRng, TryRng, utils};

const INDEX: &str = "APKINDEX.tar.gz";
const SNAPSHOTS: &str = "snapshots";

/// The kernel's random numbers, in the form that the RSA library takes.
struct SystemRandom(File);

impl TryRng for SystemRandom {
    type Error = std::io::Error;

    fn try_next_u32(&mut self) -> Result<u32, Self::Error> {
        utils::next_word_via_fill(self)
    }

    fn try_next_u64(&mut self) -> Result<u64, Self::Error> {
        utils::next_word_via_fill(self)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Self::Error> {
        self.0.read_exact(bytes)
    }
}

impl TryCryptoRng for SystemRandom {}

/// Writes a new RSA key to `path`, which must not exist, and its public key to `path.pub`.
pub(crate) fn generate_key(path: &Path, bits: usize) -> Result<(), Error> {
    let failed = |error: &dyn std::fmt::Display| Error::Refused(format!("generate a key: {error}"));
    let mut random = SystemRandom(File::open("/dev/urandom").map_err(Error::io("/dev/urandom"))?);
    let key = rsa::PrivateKey::new(&mut random, bits).map_err(|error| failed(&error))?;
    let private = key.to_pkcs8_pem(LineEnding::LF).map_err(|error| failed(&error))?;
    let public =
        key.to_public_key().to_public_key_pem(LineEnding::LF).map_err(|error| failed(&error))?;
    let file = File::options().write(true).create_new(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(private.as_bytes()).and_then(|()| file.sync_all()))
        .map_err(Error::io(path.display()))?;
    crate::write_file(&path.with_added_extension("pub"), public.as_bytes())
}

pub(crate) fn read_key(path: &Path) -> Result<SigningKey, Error> {
    let pem = std::fs::read(path).map_err(Error::io(path.display()))?;
    SigningKey::from_pem(&path.file_name().unwrap_or_default().to_string_lossy(), &pem)
        .map_err(Error::format(path.display()))
}

/// Returns the metadata of all packages in the directory of one architecture.
pub(crate) fn packages(directory: &Path) -> Result<Vec<PackageInfo>, Error> {
    let read = |path: &PathBuf| {
        let mut file = File::open(path)?;
        let info = read_package(&mut file, Trust::Keys(&Keyring::untrusted()), &mut ControlOnly)?
            .control
            .info;
        Ok(PackageInfo { file_size: file.metadata()?.len(), ..info })
    };
    let files = children(directory)?
        .into_iter()
        .filter(|path| path.extension().is_some_and(|extension| extension == "apk"));
    files.map(|path| read(&path).map_err(Error::format(path.display()))).collect()
}

/// Indexes every version of every package in the directory of one architecture; returns how many.
pub(crate) fn write_index(directory: &Path, keys: &[SigningKey]) -> Result<usize, Error> {
    let mut packages = packages(directory)?;
    packages.sort_by(PackageInfo::display_order);
    let time = packages.iter().map(|info| info.build_time).max().unwrap_or(0);
    let index = Index { packages, ..Index::default() };
    crate::write_file(
        &directory.join(INDEX),
        &v2::write_index(&index, time, keys).map_err(Error::format(INDEX))?,
    )?;
    Ok(index.packages.len())
}

/// Returns the directories of a repository's architectures.
pub(crate) fn arch_directories(repository: &Path) -> Result<Vec<PathBuf>, Error> {
    Ok(children(repository)?
        .into_iter()
        .filter(|path| path.is_dir() && !path.ends_with(SNAPSHOTS))
        .collect())
}

/// Freezes a repository as `snapshots/NAME` in it. Files are hard links, which stay as they are
/// because packages and indexes are replaced by renaming.
pub(crate) fn snapshot(repository: &Path, name: &str) -> Result<PathBuf, Error> {
    let snapshots = repository.join(SNAPSHOTS);
    let target = snapshots.join(name);
    if name.is_empty() || name.starts_with('.') || name.contains('/') || target.exists() {
        return Err(Error::Refused(format!("{name:?} is not a valid name for a new snapshot")));
    }
    let directories = arch_directories(repository)?;
    std::fs::create_dir_all(&snapshots).map_err(Error::io(snapshots.display()))?;
    let work = tempfile::Builder::new()
        .prefix(".")
        .tempdir_in(&snapshots)
        .map_err(Error::io(snapshots.display()))?;
    let new = work.path().join(name);
    for directory in directories {
        let copy = new.join(directory.file_name().unwrap_or_default());
        std::fs::create_dir_all(&copy).map_err(Error::io(copy.display()))?;
        for file in children(&directory)?.into_iter().filter(|path| path.is_file()) {
            std::fs::hard_link(&file, copy.join(file.file_name().unwrap_or_default()))
                .map_err(Error::io(file.display()))?;
        }
    }
    std::fs::rename(&new, &target).map_err(Error::io(target.display()))?;
    Ok(target)
}

fn children(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let paths = std::fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<_> = paths.map_err(Error::io(directory.display()))?;
    paths.sort();
    Ok(paths)
}
