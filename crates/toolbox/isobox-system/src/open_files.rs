//! `lsof`, `fuser`: who uses which file.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};
use isopod_sys::caught::kill;

use crate::process::{self, Process};
use crate::signals;

/// The `lsof` applet, which lists open files.
pub(crate) const LSOF: Applet =
    Applet::new("lsof", lsof, "[-p PID,...] [FILE]...\n\nList open files");

const LSOF_SPEC: Spec = Spec::new("p:nPw", "");

/// Open files of a process: the link in `/proc` and where it leads.
fn open_files(pid: i32) -> Vec<(PathBuf, OsString)> {
    let directory = format!("/proc/{pid}/fd");
    let Ok(entries) = std::fs::read_dir(directory) else { return Vec::new() };
    let mut links: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
    isobox_applet::order::sort_by_key(&mut links, |link| {
        link.file_name().and_then(|name| name.to_str()?.parse::<u32>().ok()).unwrap_or(0)
    });
    let target = |link: PathBuf| std::fs::read_link(&link).ok().map(|target| (link, target.into()));
    links.into_iter().filter_map(target).collect()
}

fn lsof(cx: &mut Context<'_>) -> Result<Status> {
    let mut pids: Vec<i32> = Vec::new();
    let mut arguments = cx.parse(&LSOF_SPEC);
    while let Some(option) = arguments.next()? {
        if option == 'p' {
            let text = arguments.text()?;
            for word in text.split(',') {
                pids.push(word.parse().map_err(|_| isobox_applet::number::invalid(word.as_ref()))?);
            }
        }
    }
    let wanted: Vec<Target> =
        arguments.operands().iter().map(|path| Target::file(path, false)).collect::<Result<_>>()?;
    let mut found = false;
    for process in process::all() {
        if !pids.is_empty() && !pids.contains(&process.pid) {
            continue;
        }
        // Programs without a file are the kernel's own threads.
        let program = std::fs::read_link(format!("/proc/{}/exe", process.pid)).unwrap_or_default();
        for (link, target) in open_files(process.pid) {
            if !wanted.is_empty() && !wanted.iter().any(|wanted| wanted.is_at(&link)) {
                continue;
            }
            found = true;
            write!(cx.stdout, "{}\t", process.pid)?;
            cx.stdout
                .put(&[program.as_os_str().as_bytes(), b"\t", target.as_bytes(), b"\n"].concat())?;
        }
    }
    Ok(Status::failed_if(!found && !wanted.is_empty()))
}

/// The `fuser` applet, which finds the processes that use a file or port.
pub(crate) const FUSER: Applet = Applet::new(
    "fuser",
    fuser,
    "[-mks46] [-SIGNAL] {FILE | PORT/PROTOCOL}...\n\n\
     Find processes that use files or ports\n\n\
     \t-m\tMatch any file on the file system that contains FILE\n\
     \t-k\tKill the processes found\n\
     \t-s\tSilent\n\
     \t-4, -6\tSearch only IPv4, IPv6 sockets\n\
     \t-SIGNAL\tWith -k, send SIGNAL instead of KILL",
);

const FUSER_SPEC: Spec = Spec::new("mks46vcn:", "mount:m kill:k silent:s namespace=:n");

/// A resource that a process may have open.
enum Target {
    /// A file by device and inode.
    File(u64, u64),
    /// Any file of a device.
    Device(u64),
    /// Sockets by inode, as `/proc/net` lists those of a port.
    Sockets(Vec<u64>),
}

impl Target {
    fn file(path: &OsStr, whole_device: bool) -> Result<Self> {
        let status = std::fs::metadata(path).map_err(|error| Error::path(path, error))?;
        if !whole_device {
            return Ok(Self::File(status.dev(), status.ino()));
        }
        use std::os::unix::fs::FileTypeExt;
        let is_disk = status.file_type().is_block_device();
        Ok(Self::Device(if is_disk { status.rdev() } else { status.dev() }))
    }

    /// Whether a link of `/proc` leads there.
    fn is_at(&self, link: &Path) -> bool {
        if let Self::Sockets(inodes) = self {
            let target = std::fs::read_link(link).unwrap_or_default();
            let inode = target.to_str().and_then(|text| {
                text.strip_prefix("socket:[")?.strip_suffix(']')?.parse::<u64>().ok()
            });
            return inode.is_some_and(|inode| inodes.contains(&inode));
        }
        std::fs::metadata(link).is_ok_and(|status| match self {
            Self::File(device, inode) => (*device, *inode) == (status.dev(), status.ino()),
            Self::Device(device) => *device == status.dev(),
            Self::Sockets(_) => false,
        })
    }

    fn is_used_by(&self, process: &Process) -> bool {
        let pid = process.pid;
        if matches!(self, Self::Sockets(_)) {
            return open_files(pid).iter().any(|(link, _)| self.is_at(link));
        }
        ["exe", "cwd", "root"]
            .iter()
            .any(|name| self.is_at(&PathBuf::from(format!("/proc/{pid}/{name}"))))
            || open_files(pid).iter().any(|(link, _)| self.is_at(link))
            || self.is_mapped(pid)
    }

    /// Libraries and the like are open only as memory.
    fn is_mapped(&self, pid: i32) -> bool {
        let text = std::fs::read_to_string(format!("/proc/{pid}/maps")).unwrap_or_default();
        text.lines().any(|line| {
            let mut words = line.split_ascii_whitespace().skip(3);
            let (Some(device), Some(inode)) = (words.next(), words.next()) else { return false };
            let Some((major, minor)) = device.split_once(':') else { return false };
            let number = |text| u32::from_str_radix(text, 16).unwrap_or(0);
            let device = rustix::fs::makedev(number(major), number(minor));
            match self {
                Self::File(wanted, file) => *wanted == device && inode.parse() == Ok(*file),
                Self::Device(wanted) => *wanted == device && inode != "0",
                Self::Sockets(_) => false,
            }
        })
    }
}

/// `PORT/tcp` or `PORT/udp`, if there is no such file.
fn sockets(text: &str, families: &[&str]) -> Option<Result<Target>> {
    let (port, protocol) = text.split_once('/')?;
    let port: u16 = port.parse().ok()?;
    if !["tcp", "udp"].contains(&protocol) {
        return None;
    }
    let mut inodes = Vec::new();
    for family in families {
        let text =
            std::fs::read_to_string(format!("/proc/net/{protocol}{family}")).unwrap_or_default();
        for line in text.lines().skip(1) {
            let words: Vec<&str> = line.split_ascii_whitespace().collect();
            let own = words.get(1).and_then(|address| address.rsplit(':').next());
            if own.and_then(|own| u16::from_str_radix(own, 16).ok()) == Some(port) {
                inodes.extend(words.get(9).and_then(|inode| inode.parse::<u64>().ok()));
            }
        }
    }
    Some(Ok(Target::Sockets(inodes)))
}

fn fuser(cx: &mut Context<'_>) -> Result<Status> {
    let mut device = false;
    let mut kills = false;
    let mut silent = false;
    let mut families = Vec::new();
    let mut protocol = None;
    let signal = signals::take_option(&mut cx.args).ok().flatten();
    let mut arguments = cx.parse(&FUSER_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'm' => device = true,
            'k' => kills = true,
            's' => silent = true,
            '4' => families.push(""),
            '6' => families.push("6"),
            'n' => protocol = Some(arguments.text()?),
            // Accepted for compatibility; no effect.
            'v' | 'c' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    if families.is_empty() {
        families = vec!["", "6"];
    }
    let operands = arguments.operands_between(1, usize::MAX)?;
    let targets: Vec<Target> = operands
        .iter()
        .map(|operand| {
            let text = operand.to_string_lossy();
            let port = match &protocol {
                Some(protocol) if protocol != "file" => format!("{text}/{protocol}"),
                _ => text.into_owned(),
            };
            let as_port = sockets(&port, &families).filter(|_| !Path::new(operand).exists());
            as_port.unwrap_or_else(|| Target::file(operand, device))
        })
        .collect::<Result<_>>()?;
    let own = std::process::id().cast_signed();
    let mut found = 0;
    for process in process::all() {
        if process.pid == own || !targets.iter().any(|target| target.is_used_by(&process)) {
            continue;
        }
        found += 1;
        if kills && let Err(error) = kill(process.pid, signal.unwrap_or(9)) {
            cx.report(&Error::doing("can't kill", process.pid.to_string(), error));
        }
        if !silent && !kills {
            let blank = if found > 1 { " " } else { "" };
            write!(cx.stdout, "{blank}{}", process.pid)?;
        }
    }
    if found > 0 && !silent && !kills {
        cx.stdout.put(b"\n")?;
    }
    Ok(Status::failed_if(found == 0 || cx.failed))
}
