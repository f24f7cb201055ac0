//! The errors, by family: content, layers, snapshots and images.

use std::io;
use std::path::{Path, PathBuf};

use isopod_base::Digest;
use isopod_base::files::FileError;

/// A record in the store's journal does not read back.
#[derive(Debug, thiserror::Error)]
#[error("record {key:?} of the image store is damaged")]
pub struct RecordError {
    /// Its key.
    pub key: String,
    /// JSON error, with its position.
    #[source]
    pub source: serde_json::Error,
}

/// The content store could not do what was asked.
#[derive(Debug, thiserror::Error)]
pub enum ContentError {
    /// The content is not in the store.
    #[error("content {digest} is not in the store")]
    NotFound {
        /// The digest that was looked up.
        digest: Digest,
    },
    /// The received bytes do not have the announced digest.
    #[error("content {expected} arrived as {actual}: it was damaged or forged on the way")]
    WrongDigest {
        /// The announced digest.
        expected: Digest,
        /// The digest of the bytes.
        actual: Digest,
    },
    /// More or fewer bytes arrived than were announced.
    #[error("content {digest} has {actual} bytes, expected {expected}")]
    WrongSize {
        /// The announced digest.
        digest: Digest,
        /// Bytes announced.
        expected: u64,
        /// Bytes that came (at least, when there were too many).
        actual: u64,
    },
    /// A manifest, index or configuration exceeds the size limit.
    #[error("content {digest} of {size} bytes is over the limit of {limit} for a document")]
    TooLarge {
        /// The document's digest.
        digest: Digest,
        /// Its size.
        size: u64,
        /// The most that is read.
        limit: u64,
    },
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The store's records could not be read or written.
    #[error("records of the image store")]
    Journal(#[from] isopod_journal::Error),
    /// A record does not read back.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// A layer could not be read or unpacked.
#[derive(Debug, thiserror::Error)]
pub enum LayerError {
    /// The archive does not follow the tar format.
    #[error("bad tar archive at byte {offset}: {reason}")]
    Tar {
        /// Offset in the decompressed layer.
        offset: u64,
        /// The fault, and the expected input.
        reason: String,
    },
    /// The archive ends in the middle of something.
    #[error("the archive ends early, in {place}")]
    Truncated {
        /// The part that is cut short.
        place: String,
    },
    /// One entry cannot be unpacked.
    #[error("entry {entry:?}: {reason}")]
    Entry {
        /// The entry's name as the archive has it.
        entry: String,
        /// The fault.
        reason: String,
    },
    /// The file system refused an entry.
    #[error("entry {entry:?}: {action}")]
    EntryIo {
        /// The entry's name as the archive has it.
        entry: String,
        /// The operation that failed.
        action: &'static str,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A limit was exceeded.
    #[error("{what} is over the limit of {limit}")]
    Limit {
        /// The quantity that exceeded its limit.
        what: String,
        /// The bound.
        limit: u64,
    },
    /// The decompressed layer is not the one that the configuration lists.
    #[error("the layer unpacks to {actual}, but the image's configuration lists {expected}")]
    WrongDiffId {
        /// The diff ID in the configuration.
        expected: Digest,
        /// The digest of the decompressed layer.
        actual: Digest,
    },
    /// The layer's compression is broken.
    #[error("the layer does not decompress ({compression})")]
    Compression {
        /// `gzip` or `zstd`.
        compression: &'static str,
        /// The decoder's error.
        #[source]
        source: io::Error,
    },
    /// The layer's source stopped before its end.
    #[error("the layer's content did not arrive whole")]
    Abandoned,
    /// Reading or writing failed.
    #[error("{action}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
}

impl From<isopod_tar::Error> for LayerError {
    fn from(error: isopod_tar::Error) -> Self {
        match error {
            isopod_tar::Error::Format { offset, reason } => Self::Tar { offset, reason },
            isopod_tar::Error::Truncated { place } => Self::Truncated { place },
            isopod_tar::Error::Limit { what, limit } => Self::Limit { what, limit },
            // Errors of our own that travelled through `io::Error` come out as themselves.
            isopod_tar::Error::Io(source) => match source.downcast::<Self>() {
                Ok(own) => own,
                Err(source) => Self::Io { action: "read the archive", source },
            },
        }
    }
}

impl From<isopod_archive::Error> for LayerError {
    fn from(error: isopod_archive::Error) -> Self {
        use isopod_archive::Action;
        use rustix::io::Errno;

        let entry = crate::layer::entry_name(&error.path);
        if let Some(reason) = error.type_conflict() {
            return Self::Entry { entry, reason: reason.to_owned() };
        }
        let action = match &error.action {
            Action::Read => {
                return error.source.downcast().unwrap_or_else(isopod_tar::Error::Io).into();
            }
            Action::OpenParent if error.is(Errno::EXIST) => {
                let reason = "a symbolic link that leads nowhere is used as a directory".to_owned();
                return Self::Entry { entry, reason };
            }
            // A rootless engine has only the subordinate ids that root gave it.
            Action::SetOwner if error.is(Errno::INVAL) => {
                "change owner to an id beyond those of /etc/subuid and /etc/subgid"
            }
            action => action.verb(),
        };
        Self::EntryIo { entry, action, source: error.source }
    }
}

impl LayerError {
    pub(crate) fn io(action: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, source }
    }
}

/// A snapshot could not be made, mounted or removed.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// No snapshot has that name.
    #[error("snapshot {key} does not exist")]
    NotFound {
        /// The name.
        key: String,
    },
    /// The name is taken.
    #[error("snapshot {key} already exists")]
    Exists {
        /// The name.
        key: String,
    },
    /// The snapshot is of the wrong kind.
    #[error("snapshot {key} is {actual}, expected {expected}")]
    Kind {
        /// The name.
        key: String,
        /// The snapshot's kind.
        actual: &'static str,
        /// The required kind.
        expected: &'static str,
    },
    /// The snapshot is the parent of others.
    #[error("snapshot {key} is the parent of {child}")]
    HasChildren {
        /// The name.
        key: String,
        /// One of its children.
        child: String,
    },
    /// A mount could not be made.
    #[error("mount {what} of snapshot {key}")]
    Mount {
        /// The name.
        key: String,
        /// The step that failed.
        what: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// This kind of snapshot does not support the operation.
    #[error("snapshot {key}: {reason}")]
    Unsupported {
        /// The name.
        key: String,
        /// The operation, and the reason.
        reason: String,
    },
    /// A tree could not be walked or copied.
    #[error("{action} {}", path.display())]
    Tree {
        /// The operation that failed.
        action: &'static str,
        /// The path concerned.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The store's records could not be written.
    #[error("records of the image store")]
    Journal(#[from] isopod_journal::Error),
    /// A record does not read back.
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl SnapshotError {
    pub(crate) fn tree(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Tree { action, path: path.to_path_buf(), source }
    }
}

/// An operation on images failed.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// There is no such image; the words are docker's.
    #[error("No such image: {name}")]
    NotFound {
        /// The name that was looked up.
        name: String,
    },
    /// Several image IDs have this prefix.
    #[error("image id prefix {prefix:?} is ambiguous: more than one image begins with it")]
    Ambiguous {
        /// The prefix.
        prefix: String,
    },
    /// The name is the last one of an image that a container uses.
    #[error(
        "conflict: unable to remove repository reference {name:?} (must force) - container {container} is using its referenced image {image}"
    )]
    NameInUse {
        /// The name, as it was given.
        name: String,
        /// Short id of a container.
        container: String,
        /// Short id of the image.
        image: String,
    },
    /// Removal is held up by names or containers; the words are docker's.
    #[error("conflict: {reason}")]
    Conflict {
        /// The reason and the remedy.
        reason: String,
    },
    /// The index has nothing for the platform.
    #[error("image {image}: no manifest for platform {platform}; it has {available}")]
    NoPlatform {
        /// Name or digest.
        image: String,
        /// The platform asked for.
        platform: String,
        /// The platforms that the index has.
        available: String,
    },
    /// A document of the image is invalid.
    #[error("image {image}: {what} {digest}: {reason}")]
    Document {
        /// Name or digest of the image.
        image: String,
        /// `manifest`, `index`, `configuration` or `layer`.
        what: &'static str,
        /// The document's digest.
        digest: Digest,
        /// The fault, and the expected input.
        reason: String,
    },
    /// A layer of the image could not be imported.
    #[error("image {image}: layer {layer}")]
    Layer {
        /// Name or digest of the image, or the file in the archive.
        image: String,
        /// The layer's digest, or its file in the archive.
        layer: String,
        /// The cause.
        #[source]
        source: LayerError,
    },
    /// The input is not a valid image archive.
    #[error("image archive: {reason}")]
    Archive {
        /// The fault, and the expected input.
        reason: String,
    },
    /// The archive's own tar stream is broken.
    #[error("image archive")]
    ArchiveTar(#[source] LayerError),
    /// Reading the input or writing the output failed.
    #[error("{action}")]
    Stream {
        /// The operation that failed.
        action: &'static str,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A file of a layout is missing or unreadable.
    #[error(transparent)]
    File(#[from] FileError),
    /// A `--change` instruction cannot be applied.
    #[error("change {instruction:?}: {reason}")]
    Change {
        /// As given.
        instruction: String,
        /// The fault, and the expected input.
        reason: String,
    },
    /// A name was refused.
    #[error("invalid image name {name:?}: {reason}")]
    Name {
        /// As given.
        name: String,
        /// The reason, as shown to the user.
        reason: String,
    },
    /// The content store failed.
    #[error(transparent)]
    Content(#[from] ContentError),
    /// A snapshot failed.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The store's records could not be written.
    #[error("records of the image store")]
    Journal(#[from] isopod_journal::Error),
    /// A record does not read back.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The store was written by a newer isopod.
    #[error("image store {} has format {found}; this isopod reads up to {known}", root.display())]
    Format {
        /// The store.
        root: PathBuf,
        /// The stored version.
        found: u32,
        /// The newest supported version.
        known: u32,
    },
}

impl ImageError {
    pub(crate) fn stream(action: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Stream { action, source }
    }
}

/// Returns whether an error or one of its causes says that a disk, or a quota on it, is full.
#[must_use]
pub fn is_disk_full(error: &(dyn std::error::Error + 'static)) -> bool {
    use std::io::ErrorKind::{QuotaExceeded, StorageFull};

    if let Some(error) = error.downcast_ref::<std::io::Error>() {
        // An `io::Error` leaves the error that it wraps out of its chain of sources.
        return matches!(error.kind(), StorageFull | QuotaExceeded)
            || error.get_ref().is_some_and(|inner| is_disk_full(inner));
    }
    // The journal shares one error among all callers of a commit.
    if let Some(shared) = error.downcast_ref::<std::sync::Arc<std::io::Error>>() {
        return is_disk_full(&**shared);
    }
    error.source().is_some_and(is_disk_full)
}
