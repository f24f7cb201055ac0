//! `tar`: makes, lists, unpacks and extends archives of files.

mod create;
mod names;
mod options;
mod read;
mod sparse;
mod transform;

use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use isobox_applet::{Applet, Context, Error, Place, Result, Status, errno_text, write_all};
use rustix::fs::{Mode, OFlags};

pub(crate) use create::pack_into;
pub(crate) use options::Options;
pub(crate) use read::{Archive, read_stream};

use options::Action;

/// The `tar` applet, which creates, lists and extracts archives.
pub(crate) const TAR: Applet = Applet::new(
    "tar",
    tar,
    "c|x|t|r|u [-zjJaZvpPOkmhoSi] [-f FILE] [-C DIR] [-T FILE] [-X FILE] [LONGOPT]... \
     [FILE]...\n\n\
     Create, extract, list or append to tar archives\n\n\
     \tc\tCreate\n\
     \tx\tExtract\n\
     \tt\tList\n\
     \tr\tAppend\n\
     \tu\tAppend files that are newer than their archived copy\n\
     \t-f FILE\tArchive file (default '-': standard input or output)\n\
     \t-C DIR\tChange to DIR for the operands that follow\n\
     \t-z\tgzip\n\
     \t-j\tbzip2\n\
     \t-J\txz\n\
     \t--lzma\n\
     \t--zstd\n\
     \t-a\tChoose compression by file suffix (detected when reading)\n\
     \t-v\tVerbose; twice for a long listing\n\
     \t-O\tExtract to standard output\n\
     \t-k\tDo not overwrite files; see also --skip-old-files,\n\
     \t\t--keep-newer-files, --overwrite\n\
     \t-p\tPreserve permissions, ignoring the umask (default for root)\n\
     \t-o\tDo not restore ownership (default except for root)\n\
     \t-m\tDo not restore modification times\n\
     \t-P\tKeep leading '/' and '..' in names, and follow all symlinks\n\
     \t-h\tFollow symlinks\n\
     \t-S\tHandle sparse files efficiently\n\
     \t-i\tIgnore zero blocks, to read concatenated archives\n\
     \t-T FILE\tRead file names from FILE (--null: NUL-terminated)\n\
     \t-X FILE\tRead exclude patterns from FILE; see also --exclude PATTERN, --exclude-vcs\n\
     \t--strip-components N, --transform s/RE/NEW/[gi], --numeric-owner, --xattrs,\n\
     \t--no-recursion, --one-file-system, --hard-dereference,\n\
     \t--[no-]wildcards, --[no-]anchored\n\
     \t-H, --format gnu|pax|ustar|v7, -b N (record of N blocks, default 20)\n\
     \t--owner, --group, --mode, --mtime, --clamp-mtime, --sort name|none",
)
.at(Place::Bin);

fn tar(cx: &mut Context<'_>) -> Result<Status> {
    let options = options::parse(cx)?;
    match options.action {
        Action::Create => create::create(cx, &options)?,
        Action::Append | Action::Update => create::append(cx, &options)?,
        Action::List | Action::Extract => read::read(cx, &options)?,
    }
    Ok(cx.status())
}

/// Converts an error of the archive's reader, and adds the archive's name.
fn archive_error(options: &Options, error: isopod_tar::Error) -> Error {
    let text = match error {
        isopod_tar::Error::Io(source) if source.kind() == io::ErrorKind::UnexpectedEof => {
            "short read".to_owned()
        }
        isopod_tar::Error::Io(source) => errno_text(&source),
        other => other.to_string(),
    };
    match &options.archive {
        Some(name) => Error::bytes([name.as_encoded_bytes(), b": ", text.as_bytes()].concat()),
        None => Error::message(text),
    }
}

/// The directory after the first `count` options `-C`, each of which starts from the one before.
fn directory<'a>(cx: &Context<'a>, directories: &[std::ffi::OsString]) -> Result<Directory<'a>> {
    let mut directory = Directory::Borrowed(cx.dir);
    for name in directories {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let next = rustix::fs::openat(directory.as_fd(), name, flags, Mode::empty())
            .map_err(|errno| Error::doing("can't change directory to", name, errno))?;
        directory = Directory::Owned(next);
    }
    Ok(directory)
}

/// An open directory.
enum Directory<'a> {
    Borrowed(BorrowedFd<'a>),
    Owned(OwnedFd),
}

impl AsFd for Directory<'_> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Borrowed(fd) => *fd,
            Self::Owned(fd) => fd.as_fd(),
        }
    }
}

/// The file to which an archive is written.
struct ArchiveFile<'a>(BorrowedFd<'a>);

impl Write for ArchiveFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        write_all(self.0, bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
