//! Tar archives of local files, both ways, for `cp`.
//!
//! Unpacking trusts nothing: no entry leaves the directory, and no symbolic link in it is
//! followed, whether the archive brought it or not.

use std::ffi::CString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use hyper::body::Incoming;
use isopod_archive::{
    Action, Entry, Extractor, Kind, PackOptions, PackXattrs, Packer, Policy, Resolve, Root,
    TypeConflict, path, tar_visitor,
};
use isopod_tar::{Limits, Reader, Writer};
use tokio::sync::mpsc;

use isopod_client::{Payload, next_piece};

/// Size of the pieces that an archive is sent in.
const PIECE: usize = 256 * 1024;

/// Packs a file or directory under a name, on a thread; also gives the count of bytes packed.
pub(crate) fn pack(source: PathBuf, name: String) -> Result<(Payload, Arc<AtomicU64>)> {
    let (sender, receiver) = mpsc::channel(4);
    let size = Arc::new(AtomicU64::new(0));
    let counted = size.clone();
    std::thread::spawn(move || {
        if let Err(error) = write_archive(&source, &name, Pieces::new(sender.clone()), &counted) {
            // The receiver is gone if the engine already refused.
            let _ = sender.blocking_send(Err(error));
        }
    });
    Ok((Payload::Stream(receiver), size))
}

fn write_archive(source: &Path, name: &str, out: Pieces, size: &AtomicU64) -> io::Result<()> {
    let mut writer = Writer::new(out);
    let mut append = tar_visitor(&mut writer);
    let mut visit = move |entry: Entry, file| {
        size.fetch_add(entry.size, Ordering::Relaxed);
        append(entry, file)
    };
    let options = PackOptions { xattrs: PackXattrs::None, ..PackOptions::default() };
    let source_name = CString::new(source.as_os_str().as_bytes())?;
    Packer::new(options, &mut visit)
        .tree(rustix::fs::CWD.as_fd(), &source_name, name.as_bytes())
        .map_err(|error| {
        let below = String::from_utf8_lossy(error.path.get(name.len()..).unwrap_or_default());
        let message = format!("{}{below}: {}", source.display(), error.source);
        io::Error::new(error.source.kind(), message)
    })?;
    drop(visit);
    writer.finish()?.flush()
}

/// Sends what is written in pieces.
pub(crate) struct Pieces {
    sender: mpsc::Sender<io::Result<Bytes>>,
    buffer: Vec<u8>,
}

impl Pieces {
    /// Sends to `sender`; what is left goes with a flush.
    pub(crate) fn new(sender: mpsc::Sender<io::Result<Bytes>>) -> Self {
        Self { sender, buffer: Vec::with_capacity(PIECE) }
    }
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= PIECE {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let piece = std::mem::replace(&mut self.buffer, Vec::with_capacity(PIECE));
        self.sender
            .blocking_send(Ok(piece.into()))
            .map_err(|_| io::Error::new(io::ErrorKind::BrokenPipe, "the engine hung up"))
    }
}

/// Options for unpacking an archive of one file or directory.
pub(crate) struct Unpack {
    /// Directory to unpack in.
    pub(crate) directory: PathBuf,
    /// The name that its entries begin with.
    pub(crate) packed_as: String,
    /// The name that they get instead.
    pub(crate) name: String,
}

/// Unpacks the body of a response; returns the bytes of its files.
pub(crate) async fn receive(mut body: Incoming, unpack: Unpack) -> Result<u64> {
    let (sender, receiver) = mpsc::channel::<Bytes>(4);
    let work = tokio::task::spawn_blocking(move || {
        unpack.run(Received { receiver, current: Bytes::new() })
    });
    loop {
        match next_piece(&mut body).await? {
            None => break,
            Some(piece) => {
                if sender.send(piece).await.is_err() {
                    break;
                }
            }
        }
    }
    drop(sender);
    work.await.context("unpacking broke off")?
}

struct Received {
    receiver: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl Read for Received {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.receiver.blocking_recv() {
                Some(piece) => self.current = piece,
                None => return Ok(0),
            }
        }
        let count = buffer.len().min(self.current.len());
        buffer[..count].copy_from_slice(&self.current.split_to(count));
        Ok(count)
    }
}

impl Unpack {
    /// Unpacks an archive, and returns the bytes of its files.
    pub(crate) fn run(&self, archive: impl Read) -> Result<u64> {
        let root = File::open(&self.directory)
            .with_context(|| format!("open {}", self.directory.display()))?;
        let policy = Policy {
            type_conflict: TypeConflict::Refuse,
            permissions: true,
            umask: 0o022,
            times: true,
            ..Policy::default()
        };
        let mut extractor = Extractor::new(Root::new(root.into(), Resolve::NoSymlinks), policy);
        let mut reader = Reader::new(archive, &Limits::default());
        let mut size = 0;
        while let Some(mut entry) = reader.next_entry().context("read the archive")? {
            entry.path = self.renamed(&entry.path)?;
            if entry.kind == Kind::HardLink {
                entry.link = self.renamed(&entry.link)?;
            }
            if !entry.path.is_empty() {
                extractor.entry(&entry, &mut reader).map_err(|error| self.failure(error))?;
                size += entry.size;
            }
        }
        extractor.finish().pop().map_or(Ok(size), |error| Err(self.failure(error)))
    }

    /// The path of an entry below the directory, under its new name.
    fn renamed(&self, packed: &[u8]) -> Result<Vec<u8>> {
        let clean = path::clean(packed).with_context(|| {
            format!("the archive has an entry outside of it: {}", String::from_utf8_lossy(packed))
        })?;
        let below = match self.packed_as.as_str() {
            // Entries of "DIR/." have no common name to take off.
            "" | "." | "/" => &clean[..],
            _ => clean.splitn(2, |&byte| byte == b'/').nth(1).unwrap_or_default(),
        };
        Ok(path::join(if self.name == "." { b"" } else { self.name.as_bytes() }, below))
    }

    fn failure(&self, error: isopod_archive::Error) -> anyhow::Error {
        let path = self.directory.join(std::ffi::OsStr::from_bytes(&error.path));
        match error.type_conflict() {
            Some(reason) => anyhow!(reason),
            None if error.action == Action::OpenParent && error.is(rustix::io::Errno::LOOP) => {
                anyhow!("a symbolic link is not followed as a directory")
            }
            None => anyhow::Error::new(error.source).context(error.action),
        }
        .context(format!("unpack {}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{MetadataExt, symlink};
    use tar::EntryType;

    fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
        let mut builder = tar::Builder::new(vec![]);
        for (kind, name, content) in entries {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(*kind);
            header.set_mode(0o640);
            header.set_mtime(5);
            // By hand, as the crate refuses the names that matter here.
            header.as_gnu_mut().expect("gnu").name[..name.len()].copy_from_slice(name.as_bytes());
            let body = match kind {
                EntryType::Symlink | EntryType::Link => {
                    let link = &mut header.as_gnu_mut().expect("gnu").linkname;
                    link[..content.len()].copy_from_slice(content.as_bytes());
                    ""
                }
                _ => content,
            };
            header.set_size(body.len() as u64);
            header.set_cksum();
            builder.append(&header, body.as_bytes()).expect("packs");
        }
        builder.into_inner().expect("packs")
    }

    fn unpack(directory: &Path, entries: &[(EntryType, &str, &str)]) -> Result<u64> {
        let unpack = Unpack {
            directory: directory.to_owned(),
            packed_as: "a".to_owned(),
            name: "b".to_owned(),
        };
        unpack.run(archive(entries).as_slice())
    }

    #[test]
    fn a_tree_is_unpacked_under_its_new_name() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let size = unpack(
            dir.path(),
            &[
                (EntryType::Directory, "a/", ""),
                (EntryType::Regular, "a/x", "hello"),
                (EntryType::Link, "a/y", "a/x"),
                (EntryType::Symlink, "a/z", "/etc/passwd"),
            ],
        )
        .expect("unpacks");
        assert_eq!(size, 5);
        assert_eq!(std::fs::read(dir.path().join("b/y")).expect("reads"), b"hello");
        let data = dir.path().join("b/x").metadata().expect("is there");
        assert_eq!((data.mode() & 0o777, data.mtime(), data.nlink()), (0o640, 5, 2));
        assert!(dir.path().join("b/z").is_symlink());
    }

    #[test]
    fn nothing_leaves_the_directory() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let outside = tempfile::tempdir().expect("temporary directory");
        let target = outside.path().to_str().expect("utf-8");
        assert!(unpack(dir.path(), &[(EntryType::Regular, "a/../../x", "no")]).is_err());
        assert!(
            unpack(
                dir.path(),
                &[(EntryType::Symlink, "a/l", target), (EntryType::Regular, "a/l/x", "no")]
            )
            .is_err()
        );
        symlink(target, dir.path().join("b2")).expect("links");
        let through = Unpack {
            directory: dir.path().to_owned(),
            packed_as: "a".to_owned(),
            name: "b2".to_owned(),
        };
        assert!(through.run(archive(&[(EntryType::Regular, "a/x", "no")]).as_slice()).is_err());
        assert!(unpack(dir.path(), &[(EntryType::Link, "a/h", "../../etc/passwd")]).is_err());
        assert_eq!(std::fs::read_dir(outside.path()).expect("lists").count(), 0);
    }

    #[test]
    fn what_is_packed_can_be_unpacked() {
        let from = tempfile::tempdir().expect("temporary directory");
        std::fs::create_dir(from.path().join("d")).expect("makes");
        std::fs::write(from.path().join("d/f"), "text").expect("writes");
        std::fs::hard_link(from.path().join("d/f"), from.path().join("d/g")).expect("links");
        symlink("f", from.path().join("d/l")).expect("links");
        let (body, size) = pack(from.path().to_owned(), "a".to_owned()).expect("packs");
        let Payload::Stream(mut receiver) = body else { panic!("a stream") };
        let mut bytes = vec![];
        while let Some(piece) = receiver.blocking_recv() {
            bytes.extend_from_slice(&piece.expect("packs"));
        }
        assert_eq!(size.load(Ordering::Relaxed), 4);
        let to = tempfile::tempdir().expect("temporary directory");
        let unpack = Unpack {
            directory: to.path().to_owned(),
            packed_as: "a".to_owned(),
            name: "b".to_owned(),
        };
        unpack.run(bytes.as_slice()).expect("unpacks");
        assert_eq!(std::fs::read_to_string(to.path().join("b/d/l")).expect("reads"), "text");
        assert_eq!(to.path().join("b/d/g").metadata().expect("is there").nlink(), 2);
    }
}
