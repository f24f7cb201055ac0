//! Executable files: their identity, and their way through the cluster.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use bytes::Bytes;
use isopod_base::files::FileError;
use isopod_base::{Digest, hex};
use ring::digest::{Context, SHA256};

use super::api::{Api, patiently};
use super::records::CHUNK_BYTES;
use super::{Binary, Error};

const ELF_MACHINE_OFFSET: u64 = 18;
/// The largest binary that is uploaded or unpacked.
const BINARY_BYTES_MAX: u64 = 1 << 30;

/// Describes an isopod binary. It runs the file for its version, if this machine can.
pub fn describe_binary(path: &Path) -> Result<Binary, Error> {
    let own = identify(Path::new("/proc/self/exe"), "")?;
    let mut binary = identify(path, "")?;
    if ![0, own.architecture].contains(&binary.architecture) {
        return Ok(binary);
    }
    let program = std::path::absolute(path).map_err(FileError::at("find", path))?;
    let mut command = Command::new(program);
    let output = command
        .arg("--version")
        .stdin(Stdio::null())
        .output()
        .map_err(FileError::at("run", path))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let version = printed
        .strip_prefix("isopod version ")
        .and_then(|rest| rest.split([' ', ',', '\n']).next());
    version.ok_or_else(|| Error::NotIsopod(path.to_owned()))?.clone_into(&mut binary.version);
    Ok(binary)
}

/// Hashes a file and reads its architecture.
pub(super) fn identify(path: &Path, version: &str) -> Result<Binary, FileError> {
    let read = || {
        let mut file = File::open(path)?.take(BINARY_BYTES_MAX);
        // Every start of a server hashes its binary. On a processor without SHA instructions,
        // ring's assembly is several times faster than `isopod_base::Hasher`.
        let mut hasher = Context::new(&SHA256);
        let mut buffer = vec![0; 1 << 16];
        while let length @ 1.. = file.read(&mut buffer)? {
            hasher.update(&buffer[..length]);
        }
        if file.limit() == 0 {
            return Err(io::Error::other("a binary must be smaller than 1 GiB"));
        }
        format!("sha256:{}", hex::encode(hasher.finish())).parse().map_err(io::Error::other)
    };
    with_digest(path, version, read().map_err(FileError::at("read", path))?)
}

/// Reads the architecture of a file whose digest is known. It is 0 unless the file is ELF.
pub(super) fn with_digest(path: &Path, version: &str, digest: Digest) -> Result<Binary, FileError> {
    let mut header = Vec::new();
    File::open(path)
        .and_then(|file| file.take(ELF_MACHINE_OFFSET + 2).read_to_end(&mut header))
        .map_err(FileError::at("read", path))?;
    let machine = header.last_chunk().filter(|_| header.starts_with(b"\x7fELF"));
    let architecture = machine.map_or(0, |bytes| u16::from_le_bytes(*bytes));
    Ok(Binary { digest, version: version.into(), architecture })
}

/// Stores a file in the cluster, compressed.
pub(super) async fn upload(api: Api<'_>, path: &Path, digest: &Digest) -> Result<(), Error> {
    let compressed = File::open(path).and_then(|file| zstd::encode_all(file, 3));
    let compressed = Bytes::from(compressed.map_err(FileError::at("read", path))?);
    for (index, chunk) in compressed.chunks(CHUNK_BYTES).enumerate() {
        patiently(|| api.set_chunk(digest, index, compressed.slice_ref(chunk))).await?;
    }
    Ok(())
}

/// Returns the compressed file from the cluster; empty if it has none.
pub(super) async fn download(
    api: Api<'_>,
    digest: &Digest,
) -> Result<Vec<u8>, isopod_kube_client::Error> {
    let mut compressed = Vec::new();
    for index in 0.. {
        let Some(chunk) = patiently(|| api.chunk(digest, index)).await? else { break };
        compressed.extend(chunk);
    }
    Ok(compressed)
}

/// Writes a new file durably, and removes it unless it has the digest.
pub(super) fn write_verified(
    content: &mut dyn Read,
    path: &Path,
    digest: &Digest,
) -> Result<(), FileError> {
    use std::os::unix::fs::OpenOptionsExt;

    let mut write = || {
        // A file of that name may be running, and then cannot be opened for writing.
        std::fs::remove_file(path).ok();
        let mut file = File::options().write(true).create_new(true).mode(0o700).open(path)?;
        io::copy(&mut content.take(BINARY_BYTES_MAX), &mut file)?;
        file.flush()?;
        file.sync_all()?;
        match identify(path, "").map_err(|error| error.source)?.digest {
            found if found == *digest => Ok(()),
            found => Err(io::Error::other(format!("its digest is {found}, not {digest}"))),
        }
    };
    write().inspect_err(|_| drop(std::fs::remove_file(path))).map_err(FileError::at("write", path))
}
