//! A local file or directory as a container would see it through a bind mount.

use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use isopod_base::{Algorithm, Hasher};
use isopod_compose_files::is_private;
use isopod_tar::Writer;

use super::CONTENT;

/// The limits of one copy. Each `up` reads all of it, and each change sends all of it.
const LIMIT_BYTES: u64 = 1 << 30;
const ENTRIES_MAX: usize = 100_000;
/// The hexadecimal digits of the digest in a copy's name.
const DIGEST_LENGTH: usize = 32;

/// The entries of a tree, each directory before what it holds.
pub(super) struct Tree(Vec<Entry>);

struct Entry {
    path: PathBuf,
    /// The path in the archive.
    name: PathBuf,
    metadata: Metadata,
}

impl Tree {
    /// Lists a tree. A symbolic link is followed only if it is the root itself.
    pub(super) fn read(root: &Path) -> io::Result<Self> {
        let top = Entry { path: root.to_owned(), name: CONTENT.into(), metadata: root.metadata()? };
        let mut pending = vec![top];
        let mut entries = Vec::new();
        let mut size_bytes = 0;

        while let Some(entry) = pending.pop() {
            if entry.metadata.is_dir() {
                pending.extend(entry.children()?);
            } else if entry.metadata.is_file() {
                size_bytes += entry.metadata.len();
            } else if !entry.metadata.is_symlink() {
                let path = entry.path.display();
                return Err(io::Error::other(format!("{path} is a socket, a pipe or a device")));
            }

            entries.push(entry);
            if size_bytes > LIMIT_BYTES || entries.len() > ENTRIES_MAX {
                return Err(io::Error::other(format!(
                    "it has more than 1 GiB or {ENTRIES_MAX} files; put them into the image or a \
                     volume, or set ISOPOD_REMOTE_FILES=1 to use the paths on the server"
                )));
            }
        }
        Ok(Self(entries))
    }

    /// Returns the digest of the names, owners, modes and contents. Times do not count, since each
    /// checkout has its own.
    pub(super) fn digest(&self) -> io::Result<String> {
        let mut hasher = Hasher::new(Algorithm::Sha256);
        for entry in &self.0 {
            let metadata = &entry.metadata;
            hasher.update(entry.name.as_os_str().as_bytes());
            let owner = format!("\0{:o} {} {} ", metadata.mode(), metadata.uid(), metadata.gid());
            hasher.update(owner.as_bytes());

            if metadata.is_symlink() {
                hasher.update(entry.path.read_link()?.as_os_str().as_bytes());
            } else if metadata.is_file() {
                hasher.update(entry.content_digest()?.as_bytes());
            }
            hasher.update(b"\0");
        }
        Ok(hasher.finish().hex()[..DIGEST_LENGTH].to_owned())
    }

    /// Appends the entries to an archive.
    pub(super) fn pack(&self, archive: &mut Writer<File>) -> io::Result<()> {
        self.0.iter().try_for_each(|entry| {
            crate::archive::append(archive, &entry.name, &entry.path, &entry.metadata)
                .map_err(|error| entry.named(&error))
        })
    }
}

impl Entry {
    /// Returns the entries of a directory, the last name first.
    fn children(&self) -> io::Result<Vec<Self>> {
        let mut children = Vec::new();
        for child in fs::read_dir(&self.path).map_err(|error| self.named(&error))? {
            let child = child?;
            if is_private(&child.path()) {
                continue;
            }
            let name = self.name.join(child.file_name());
            children.push(Self { path: child.path(), name, metadata: child.metadata()? });
        }
        children.sort_by(|a, b| b.name.cmp(&a.name));
        Ok(children)
    }

    fn open(&self) -> io::Result<File> {
        File::open(&self.path).map_err(|error| self.named(&error))
    }

    fn content_digest(&self) -> io::Result<String> {
        let mut file = self.open()?;
        let mut hasher = Hasher::new(Algorithm::Sha256);
        let mut buffer = [0; 16 << 10];
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(hasher.finish().hex().to_owned()),
                count => hasher.update(&buffer[..count]),
            }
        }
    }

    fn named(&self, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("{}: {error}", self.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Seek;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn links_stay_links_and_modes_count() -> io::Result<()> {
        let root = tempfile::tempdir()?;
        let site = root.path().join("site");
        fs::create_dir_all(site.join("empty"))?;
        fs::write(site.join("run"), "true")?;
        fs::write(root.path().join("private"), "secret")?;
        symlink("../private", site.join("link"))?;

        let tree = Tree::read(&site)?;
        let mut archive = Writer::new(tempfile::tempfile()?);
        tree.pack(&mut archive)?;
        let mut file = archive.finish()?;
        file.rewind()?;
        let mut listed = Vec::new();
        let mut reader = isopod_tar::Reader::new(file, &isopod_tar::Limits::default());
        while let Some(entry) = reader.next_entry().map_err(io::Error::other)? {
            listed.push(format!("{} {}", entry.path.escape_ascii(), entry.size));
        }
        assert_eq!(listed, ["content 0", "content/empty 0", "content/link 0", "content/run 4"]);

        let before = tree.digest()?;
        fs::set_permissions(site.join("run"), fs::Permissions::from_mode(0o711))?;
        assert_ne!(Tree::read(&site)?.digest()?, before);

        let _socket = std::os::unix::net::UnixListener::bind(site.join("s"))?;
        assert!(Tree::read(&site).is_err_and(|error| error.to_string().contains("socket")));
        Ok(())
    }
}
