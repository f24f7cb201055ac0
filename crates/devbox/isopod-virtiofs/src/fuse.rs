//! FUSE requests (`linux/fuse.h`, version 7.31), answered from a host directory.
//!
//! The guest cannot leave the directory: each node is an `O_PATH` descriptor, a name is a single
//! component, symbolic links are never followed, and only files and directories are opened.

use std::collections::HashMap;
use std::ffi::CStr;
use std::fs::File;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use rustix::fs::{self, AtFlags, CWD, Mode, OFlags, RenameFlags, Timespec, Timestamps};
use rustix::io::{Errno, Result};

use crate::wire::{encode, field};

const LOOKUP: u64 = 1;
const FORGET: u64 = 2;
const GETATTR: u64 = 3;
const SETATTR: u64 = 4;
const READLINK: u64 = 5;
const SYMLINK: u64 = 6;
const MKDIR: u64 = 9;
const UNLINK: u64 = 10;
const RMDIR: u64 = 11;
const RENAME: u64 = 12;
const LINK: u64 = 13;
const OPEN: u64 = 14;
const READ: u64 = 15;
const WRITE: u64 = 16;
const STATFS: u64 = 17;
const RELEASE: u64 = 18;
const FSYNC: u64 = 20;
const INIT: u64 = 26;
const OPENDIR: u64 = 27;
const READDIR: u64 = 28;
const RELEASEDIR: u64 = 29;
const FSYNCDIR: u64 = 30;
const CREATE: u64 = 35;
const DESTROY: u64 = 38;
const RENAME2: u64 = 45;
const ROOT: u64 = 1;
const HEADER_BYTES: usize = 40;
const MAX_TRANSFER_BYTES: u32 = 128 << 10;
/// `FUSE_BIG_WRITES` and `FUSE_AUTO_INVAL_DATA`.
const CAPABILITIES: u32 = 1 << 5 | 1 << 12;

/// The user and group that the guest sees. `None` stands for the process that asks.
#[derive(Debug, Clone, Copy, Default)]
pub struct Owner {
    /// The user.
    pub uid: Option<u32>,
    /// The group.
    pub gid: Option<u32>,
}

/// The owner and the permissions that the guest sees.
#[derive(Debug, Clone, Copy, Default)]
pub struct MountOptions {
    /// The owner of all files.
    pub owner: Owner,
    /// The permissions of all regular files, instead of the host's.
    pub file_mode: Option<u32>,
    /// The permissions of all directories, instead of the host's.
    pub directory_mode: Option<u32>,
}

struct Node {
    file: File,
    inode: (u64, u64),
    lookups: u64,
}

pub(crate) struct FileSystem<'a> {
    read_options: &'a dyn Fn() -> MountOptions,
    options: MountOptions,
    caller: [u32; 2],
    nodes: HashMap<u64, Node>,
    by_inode: HashMap<(u64, u64), u64>,
    handles: HashMap<u64, File>,
    last_id: u64,
}

impl<'a> FileSystem<'a> {
    pub(crate) fn open(
        directory: &Path,
        read_options: &'a dyn Fn() -> MountOptions,
    ) -> std::io::Result<Self> {
        let root = Node { file: File::open(directory)?, inode: (0, 0), lookups: u64::MAX };
        let nodes = HashMap::from([(ROOT, root)]);
        Ok(Self {
            read_options,
            options: read_options(),
            caller: [0; 2],
            nodes,
            by_inode: HashMap::new(),
            handles: HashMap::new(),
            last_id: ROOT,
        })
    }

    pub(crate) fn answer(&mut self, request: &[u8]) -> Vec<u8> {
        self.caller = [24, 28].map(|at| field(request, at, 4) as u32);
        let body = request.get(HEADER_BYTES..).unwrap_or_default();
        let (error, reply) = match self.handle(field(request, 4, 4), field(request, 16, 8), body) {
            Ok(reply) => (0, reply),
            Err(error) => (-error.raw_os_error(), Vec::new()),
        };
        [
            encode(&[], &[16 + reply.len() as u32, error as u32]),
            encode(&[field(request, 8, 8)], &[]),
            reply,
        ]
        .concat()
    }

    fn handle(&mut self, opcode: u64, id: u64, body: &[u8]) -> Result<Vec<u8>> {
        let first = field(body, 0, 8);
        let empty = |()| Vec::new();
        match opcode {
            INIT => {
                // A guest that has rebooted mounts again without having released anything.
                self.nodes.retain(|id, _| *id == ROOT);
                self.by_inode.clear();
                self.handles.clear();
                self.options = (self.read_options)();

                let limits = [7, 31, MAX_TRANSFER_BYTES, CAPABILITIES, 0, MAX_TRANSFER_BYTES, 1];
                Ok([encode(&[], &limits), vec![0; 36]].concat())
            }
            DESTROY => Ok(Vec::new()),
            LOOKUP => self.lookup(id, name(body, 0)?),
            FORGET => self.forget(id, first).map(empty),
            GETATTR | SETATTR => {
                if opcode == SETATTR {
                    self.set_attributes(id, body)?;
                }
                Ok([vec![0; 16], self.attributes(self.node(id)?)?].concat())
            }
            READLINK => Ok(fs::readlinkat(self.node(id)?, c"", Vec::new())?.into_bytes()),
            SYMLINK => {
                let link = name(body, 0)?;
                fs::symlinkat(string(body, link.count_bytes() + 1)?, self.node(id)?, link)?;
                self.lookup(id, link)
            }
            MKDIR => fs::mkdirat(self.node(id)?, name(body, 8)?, mode(first))
                .and_then(|()| self.lookup(id, name(body, 8)?)),
            UNLINK => fs::unlinkat(self.node(id)?, name(body, 0)?, AtFlags::empty()).map(empty),
            RMDIR => fs::unlinkat(self.node(id)?, name(body, 0)?, AtFlags::REMOVEDIR).map(empty),
            RENAME | RENAME2 => {
                let (at, flags) =
                    if opcode == RENAME { (8, 0) } else { (16, field(body, 8, 4) as u32) };
                let old = name(body, at)?;
                let flags = RenameFlags::from_bits_truncate(flags);
                fs::renameat_with(
                    self.node(id)?,
                    old,
                    self.node(first)?,
                    name(body, at + old.count_bytes() + 1)?,
                    flags,
                )
                .map(empty)
            }
            LINK => {
                fs::linkat(
                    CWD,
                    self.path(first)?,
                    self.node(id)?,
                    name(body, 8)?,
                    AtFlags::SYMLINK_FOLLOW,
                )?;
                self.lookup(id, name(body, 8)?)
            }
            OPEN | OPENDIR => {
                Ok(self.register(fs::open(self.path(id)?, open_flags(first), Mode::empty())?))
            }
            CREATE => {
                let flags = open_flags(first) | OFlags::CREATE | OFlags::EXCL;
                let file = fs::openat(self.node(id)?, name(body, 16)?, flags, mode(first >> 32))?;
                Ok([self.lookup(id, name(body, 16)?)?, self.register(file)].concat())
            }
            RELEASE | RELEASEDIR => {
                self.handles.remove(&first).map(|_| Vec::new()).ok_or(Errno::BADF)
            }
            READ | WRITE | READDIR | FSYNC | FSYNCDIR => {
                transfer(opcode, self.handles.get(&first).ok_or(Errno::BADF)?, body)
            }
            STATFS => {
                let statistics = fs::fstatvfs(self.node(ROOT)?)?;
                let counts = [
                    statistics.f_blocks,
                    statistics.f_bfree,
                    statistics.f_bavail,
                    statistics.f_files,
                    statistics.f_ffree,
                ];
                Ok([
                    encode(&counts, &[statistics.f_bsize as u32, 255, statistics.f_frsize as u32]),
                    vec![0; 28],
                ]
                .concat())
            }
            _ => Err(Errno::NOSYS),
        }
    }

    fn node(&self, id: u64) -> Result<&File> {
        self.nodes.get(&id).map(|node| &node.file).ok_or(Errno::STALE)
    }

    /// Returns a path that reopens a file or directory.
    fn path(&self, id: u64) -> Result<String> {
        let file = self.node(id)?;
        let status = file.metadata().map_err(errno)?;
        if status.is_file() || status.is_dir() {
            Ok(format!("/proc/self/fd/{}", file.as_raw_fd()))
        } else {
            Err(Errno::PERM)
        }
    }

    fn register(&mut self, file: OwnedFd) -> Vec<u8> {
        self.last_id += 1;
        self.handles.insert(self.last_id, file.into());
        encode(&[self.last_id, 0], &[])
    }

    fn lookup(&mut self, parent: u64, name: &CStr) -> Result<Vec<u8>> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = File::from(fs::openat(self.node(parent)?, name, flags, Mode::empty())?);
        let attributes = self.attributes(&file)?;
        let status = file.metadata().map_err(errno)?;
        let inode = (status.dev(), status.ino());
        self.last_id += 1;
        let id = *self.by_inode.entry(inode).or_insert(self.last_id);
        self.nodes.entry(id).or_insert(Node { file, inode, lookups: 0 }).lookups += 1;
        Ok([encode(&[id, 0, 0, 0, 0], &[]), attributes].concat())
    }

    fn forget(&mut self, id: u64, count: u64) -> Result<()> {
        let node = self.nodes.get_mut(&id).ok_or(Errno::STALE)?;
        node.lookups = node.lookups.saturating_sub(count);
        if node.lookups == 0 {
            self.by_inode.remove(&node.inode);
            self.nodes.remove(&id);
        }
        Ok(())
    }

    fn attributes(&self, file: &File) -> Result<Vec<u8>> {
        let stat = file.metadata().map_err(errno)?;
        let uid = self.options.owner.uid.unwrap_or(self.caller[0]);
        let gid = self.options.owner.gid.unwrap_or(self.caller[1]);
        let mode = self
            .fixed_mode(&stat)
            .map_or(stat.mode(), |fixed| stat.mode() & !0o7777 | fixed & 0o7777);
        let long = [
            stat.ino(),
            stat.size(),
            stat.blocks(),
            stat.atime() as u64,
            stat.mtime() as u64,
            stat.ctime() as u64,
        ];
        let nanoseconds =
            [stat.atime_nsec(), stat.mtime_nsec(), stat.ctime_nsec()].map(|count| count as u32);
        Ok([
            encode(&long, &nanoseconds),
            encode(&[], &[mode, stat.nlink() as u32, uid, gid, 0, 4096, 0]),
        ]
        .concat())
    }

    fn fixed_mode(&self, status: &std::fs::Metadata) -> Option<u32> {
        if status.is_dir() {
            self.options.directory_mode
        } else {
            self.options.file_mode.filter(|_| status.is_file())
        }
    }

    /// Applies the mode, size and times. A change of owner succeeds and has no effect.
    fn set_attributes(&self, id: u64, body: &[u8]) -> Result<()> {
        let (valid, Ok(path)) = (field(body, 0, 4), self.path(id)) else { return Ok(()) };
        let has = |bit: u32| valid & 1 << bit != 0;
        // Editors copy the mode that they see, which must not replace the host's.
        if has(0) && self.fixed_mode(&self.node(id)?.metadata().map_err(errno)?).is_none() {
            fs::chmod(&path, mode(field(body, 68, 4)))?;
        }
        match self.handles.get(&field(body, 8, 8)) {
            Some(file) if has(3) => fs::ftruncate(file, field(body, 16, 8))?,
            None if has(3) => {
                fs::ftruncate(fs::open(&path, open_flags(1), Mode::empty())?, field(body, 16, 8))?
            }
            _ => {}
        }
        let time = |bit, seconds, nanoseconds| Timespec {
            tv_sec: field(body, seconds, 8) as i64,
            tv_nsec: if !has(bit) {
                fs::UTIME_OMIT
            } else if has(bit + 3) {
                fs::UTIME_NOW
            } else {
                field(body, nanoseconds, 4) as _
            },
        };
        fs::utimensat(
            CWD,
            path,
            &Timestamps { last_access: time(4, 32, 56), last_modification: time(5, 40, 60) },
            AtFlags::empty(),
        )
    }
}

fn transfer(opcode: u64, file: &File, body: &[u8]) -> Result<Vec<u8>> {
    let offset = field(body, 8, 8);
    let size = (field(body, 16, 4) as usize).min(4 << 20);
    match opcode {
        READ => {
            let mut bytes = vec![0; size];
            let length = file.read_at(&mut bytes, offset).map_err(errno)?;
            bytes.truncate(length);
            Ok(bytes)
        }
        WRITE => {
            file.write_all_at(body.get(40..40 + size).ok_or(Errno::INVAL)?, offset)
                .map_err(errno)?;
            Ok(encode(&[size as u64], &[]))
        }
        READDIR => {
            fs::seek(file, fs::SeekFrom::Start(offset))?;
            let mut reply = Vec::new();
            let mut buffer = [std::mem::MaybeUninit::uninit(); 4096];
            let mut entries = fs::RawDir::new(file, &mut buffer);
            while let Some(entry) = entries.next().transpose()? {
                let name = entry.file_name().to_bytes();
                let end = (reply.len() + 24 + name.len()).next_multiple_of(8);
                if end > size {
                    break;
                }
                reply.extend(encode(
                    &[entry.ino(), entry.next_entry_cookie()],
                    &[name.len() as u32, entry.file_type().as_raw_mode() >> 12],
                ));
                reply.extend(name);
                reply.resize(end, 0);
            }
            Ok(reply)
        }
        _ => fs::fsync(file).map(|()| Vec::new()),
    }
}

fn string(body: &[u8], offset: usize) -> Result<&CStr> {
    body.get(offset..).and_then(|rest| CStr::from_bytes_until_nul(rest).ok()).ok_or(Errno::INVAL)
}

fn name(body: &[u8], offset: usize) -> Result<&CStr> {
    let name = string(body, offset)?;
    if name.to_bytes().contains(&b'/') || name == c".." { Err(Errno::INVAL) } else { Ok(name) }
}

/// Keeps the permissions, without setuid and setgid.
fn mode(bits: u64) -> Mode {
    Mode::from_raw_mode(bits as u32 & 0o1777)
}

/// Keeps the access mode. The guest's kernel truncates and positions appends itself.
fn open_flags(bits: u64) -> OFlags {
    OFlags::from_bits_truncate(bits as u32 & 3) | OFlags::CLOEXEC
}

fn errno(error: std::io::Error) -> Errno {
    Errno::from_io_error(&error).unwrap_or(Errno::IO)
}

#[cfg(test)]
mod tests;
