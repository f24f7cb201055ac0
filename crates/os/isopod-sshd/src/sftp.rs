//! An SFTP server of version 3 (draft-ietf-secsh-filexfer-02), with OpenSSH's common extensions.
//!
//! It runs in the session's process as the user, so the kernel decides what is allowed.

mod wire;

use std::collections::HashMap;
use std::fs::{self, File, ReadDir};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, OFlags, RenameFlags, Timespec, Timestamps};

use wire::{Attributes, Packet, Reply, kind};

const MAX_PACKET_BYTES: usize = 256 << 10;
const MAX_READ_BYTES: u32 = 128 << 10;
const MAX_HANDLES: usize = 512;
const NAMES_PER_REPLY: usize = 100;
const EXTENSIONS: [&str; 3] =
    ["posix-rename@openssh.com", "hardlink@openssh.com", "fsync@openssh.com"];

const SSH_FXF_READ: u32 = 1;
const SSH_FXF_WRITE: u32 = 2;
/// The other bits of `pflags`.
const OPEN_FLAGS: [(u32, OFlags); 4] =
    [(4, OFlags::APPEND), (8, OFlags::CREATE), (16, OFlags::TRUNC), (32, OFlags::EXCL)];

enum Handle {
    File(File),
    Directory(ReadDir),
}

#[derive(Default)]
struct Handles {
    open: HashMap<Vec<u8>, Handle>,
    count: u64,
}

/// Answers requests until the input ends.
pub(crate) fn serve(input: &mut dyn Read, output: &mut dyn Write) -> io::Result<()> {
    let mut handles = Handles::default();
    loop {
        let mut length = [0; 4];
        match input.read_exact(&mut length) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(()),
            outcome => outcome?,
        }
        let length = u32::from_be_bytes(length) as usize;
        if !(5..=MAX_PACKET_BYTES).contains(&length) {
            return Err(io::Error::other(format!("an SFTP packet has {length} bytes")));
        }
        let mut bytes = vec![0; length];
        input.read_exact(&mut bytes)?;

        let mut packet = Packet(&bytes[1..]);
        let id = packet.u32()?;
        let reply = handles.answer(bytes[0], &mut packet).unwrap_or_else(Reply::Failed);
        output.write_all(&reply.encode(id))?;
        output.flush()?;
    }
}

impl Handles {
    fn answer(&mut self, request: u8, packet: &mut Packet<'_>) -> io::Result<Reply> {
        Ok(match request {
            kind::INIT => Reply::Version(&EXTENSIONS),
            kind::OPEN => self.add(Handle::File(open(packet)?))?,
            kind::OPENDIR => self.add(Handle::Directory(fs::read_dir(packet.path()?)?))?,
            kind::READ => {
                let file = self.file(packet)?;
                let offset = packet.u64()?;
                let mut data = vec![0; packet.u32()?.min(MAX_READ_BYTES) as usize];
                let count = file.read_at(&mut data, offset)?;
                data.truncate(count);
                if count == 0 { Reply::End } else { Reply::Data(data) }
            }
            kind::READDIR => self.list(packet)?,
            kind::STAT => Reply::Attributes(fs::metadata(packet.path()?)?),
            kind::LSTAT => Reply::Attributes(fs::symlink_metadata(packet.path()?)?),
            kind::FSTAT => Reply::Attributes(self.file(packet)?.metadata()?),
            kind::READLINK => Reply::Names(vec![(fs::read_link(packet.path()?)?.into(), None)]),
            kind::REALPATH => Reply::Names(vec![(real_path(packet.path()?)?.into(), None)]),
            _ => self.change(request, packet).map(|()| Reply::Done)?,
        })
    }

    /// Carries out a request whose answer is only a status.
    fn change(&mut self, request: u8, packet: &mut Packet<'_>) -> io::Result<()> {
        match request {
            kind::CLOSE => self.open.remove(packet.bytes()?).map(drop).ok_or_else(no_handle),
            kind::WRITE => {
                let file = self.file(packet)?;
                let offset = packet.u64()?;
                file.write_all_at(packet.bytes()?, offset)
            }
            kind::SETSTAT => set_path_attributes(packet.path()?, &packet.attributes()?),
            kind::FSETSTAT => set_file_attributes(self.file(packet)?, &packet.attributes()?),
            kind::REMOVE => fs::remove_file(packet.path()?),
            kind::RMDIR => fs::remove_dir(packet.path()?),
            kind::MKDIR => {
                let path = packet.path()?;
                fs::DirBuilder::new().mode(packet.attributes()?.mode.unwrap_or(0o777)).create(path)
            }
            kind::RENAME => {
                let old = packet.path()?;
                Ok(rustix::fs::renameat_with(
                    CWD,
                    old,
                    CWD,
                    packet.path()?,
                    RenameFlags::NOREPLACE,
                )?)
            }
            // OpenSSH sends the target first, against the draft, and other clients follow it.
            kind::SYMLINK => std::os::unix::fs::symlink(packet.path()?, packet.path()?),
            kind::EXTENDED => match packet.bytes()? {
                b"posix-rename@openssh.com" => fs::rename(packet.path()?, packet.path()?),
                b"hardlink@openssh.com" => fs::hard_link(packet.path()?, packet.path()?),
                b"fsync@openssh.com" => self.file(packet)?.sync_all(),
                _ => Err(ErrorKind::Unsupported.into()),
            },
            _ => Err(ErrorKind::Unsupported.into()),
        }
    }

    fn add(&mut self, handle: Handle) -> io::Result<Reply> {
        if self.open.len() == MAX_HANDLES {
            return Err(io::Error::other("too many open files"));
        }
        self.count += 1;
        let name = self.count.to_be_bytes().to_vec();
        self.open.insert(name.clone(), handle);
        Ok(Reply::Handle(name))
    }

    fn file(&self, packet: &mut Packet<'_>) -> io::Result<&File> {
        match self.open.get(packet.bytes()?) {
            Some(Handle::File(file)) => Ok(file),
            _ => Err(no_handle()),
        }
    }

    fn list(&mut self, packet: &mut Packet<'_>) -> io::Result<Reply> {
        let Some(Handle::Directory(entries)) = self.open.get_mut(packet.bytes()?) else {
            return Err(no_handle());
        };
        let name = |entry: io::Result<fs::DirEntry>| {
            entry.map(|entry| (entry.file_name(), entry.metadata().ok()))
        };
        let names: Vec<_> = entries.take(NAMES_PER_REPLY).map(name).collect::<io::Result<_>>()?;
        Ok(if names.is_empty() { Reply::End } else { Reply::Names(names) })
    }
}

fn open(packet: &mut Packet<'_>) -> io::Result<File> {
    let path = packet.path()?;
    let bits = packet.u32()?;
    let flags = OPEN_FLAGS.iter().filter(|(bit, _)| bits & bit != 0).map(|(_, flag)| *flag);
    File::options()
        .read(bits & SSH_FXF_READ != 0)
        .write(bits & SSH_FXF_WRITE != 0)
        .custom_flags(flags.collect::<OFlags>().bits().cast_signed())
        .mode(packet.attributes()?.mode.unwrap_or(0o666))
        .open(path)
}

/// Resolves a path whose last component may be missing, as clients ask before they create it.
fn real_path(path: &Path) -> io::Result<std::path::PathBuf> {
    let path = if path.as_os_str().as_bytes().is_empty() { Path::new(".") } else { path };
    fs::canonicalize(path).or_else(|error| {
        let absolute = std::path::absolute(path)?;
        let (parent, name) = absolute.parent().zip(absolute.file_name()).ok_or(error)?;
        Ok(fs::canonicalize(parent)?.join(name))
    })
}

fn set_path_attributes(path: &Path, attributes: &Attributes) -> io::Result<()> {
    if let Some(size) = attributes.size {
        File::options().write(true).open(path)?.set_len(size)?;
    }
    // A change of owner clears the set-id bits, so it comes before the mode.
    if let Some((uid, gid)) = attributes.owner {
        std::os::unix::fs::chown(path, Some(uid), Some(gid))?;
    }
    if let Some(mode) = attributes.mode {
        fs::set_permissions(path, PermissionsExt::from_mode(mode))?;
    }
    if let Some(times) = attributes.times {
        rustix::fs::utimensat(CWD, path, &timestamps(times), AtFlags::empty())?;
    }
    Ok(())
}

fn set_file_attributes(file: &File, attributes: &Attributes) -> io::Result<()> {
    if let Some(size) = attributes.size {
        file.set_len(size)?;
    }
    if let Some((uid, gid)) = attributes.owner {
        std::os::unix::fs::fchown(file, Some(uid), Some(gid))?;
    }
    if let Some(mode) = attributes.mode {
        file.set_permissions(PermissionsExt::from_mode(mode))?;
    }
    if let Some(times) = attributes.times {
        rustix::fs::futimens(file, &timestamps(times))?;
    }
    Ok(())
}

fn timestamps((accessed, modified): (u32, u32)) -> Timestamps {
    let time = |seconds: u32| Timespec { tv_sec: seconds.into(), tv_nsec: 0 };
    Timestamps { last_access: time(accessed), last_modification: time(modified) }
}

fn no_handle() -> io::Error {
    io::Error::other("no such handle")
}

#[cfg(test)]
mod tests {
    /// Returns the status code in the answer to one request.
    fn status(request: &[u8]) -> u8 {
        let input = [&(request.len() as u32).to_be_bytes(), request].concat();
        let mut output = Vec::new();
        super::serve(&mut &input[..], &mut output).unwrap();
        output[12]
    }

    #[test]
    fn bad_requests_get_a_status() {
        assert_eq!(status(b"\x11\0\0\0\x01\0\0\0\x08/no/such"), 2);
        assert_eq!(status(b"\x04\0\0\0\x01\0\0\0\x01x"), 4);
        assert_eq!(status(b"\x11\0\0\0\x01\xff\xff\xff\xff"), 5);
        assert_eq!(status(b"\x63\0\0\0\x01"), 8);
        assert!(super::serve(&mut &[255; 8][..], &mut Vec::new()).is_err());
    }
}
