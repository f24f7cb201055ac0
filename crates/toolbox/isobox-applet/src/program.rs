//! Starting other programs: those on `PATH`, or applets of this binary.

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use crate::{Context, Error};

/// The kernel's link to the running binary.
const PROC_SELF_EXE: &str = "/proc/self/exe";

/// Returns a path that executes this binary, also where `/proc` is not mounted.
#[must_use]
pub fn own_executable() -> PathBuf {
    let link = PathBuf::from(PROC_SELF_EXE);
    if link.exists() {
        return link;
    }

    let installed = || {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let directories = std::env::split_paths(&path).chain([PathBuf::from("/bin")]);
        let mut files = directories.flat_map(|at| [at.join("isobox"), at.join("busybox")]);
        files.find(|file| file.is_absolute() && file.is_file())
    };
    invocation_path().map(Path::to_owned).or_else(installed).unwrap_or(link)
}

/// Returns `argv[0]` as an absolute path, unless it is a bare name. The first call must come
/// before the process changes its directory.
pub fn invocation_path() -> Option<&'static Path> {
    static PATH: OnceLock<Option<PathBuf>> = OnceLock::new();
    let resolve = || {
        let argv0 = std::env::args_os().next().filter(|name| name.as_bytes().contains(&b'/'))?;
        std::path::absolute(argv0).ok()
    };
    PATH.get_or_init(resolve).as_deref()
}

/// Builds a command with the context's streams, environment and directory. A name that is not on
/// `PATH` but is an applet is run by this binary.
pub fn command(
    cx: &mut Context<'_>,
    words: &[OsString],
    environment: Option<Vec<(OsString, OsString)>>,
) -> Command {
    cx.flush_before_handover();

    let variables = environment.unwrap_or_else(|| cx.variables.all());
    let name = words.first().cloned().unwrap_or_default();
    let path = variables.iter().find(|(key, _)| key == "PATH").map(|(_, value)| value.clone());
    let mut command = match find(&name, path.as_deref(), cx) {
        Some(file) => Command::new(file),
        None if cx.registry.find(&name).is_none() => Command::new(&name),
        // The caller chooses argv[0], so a set-user-ID applet must not execute what it names.
        None if cx.applet.privileged => Command::new(PROC_SELF_EXE),
        None => Command::new(own_executable()),
    };

    command.arg0(&name).args(words.iter().skip(1)).env_clear().envs(variables);
    command
        .stdin(stream(cx.stdin, 0))
        .stdout(stream(cx.stdout.fd(), 1))
        .stderr(stream(cx.stderr, 2));

    if cx.dir.as_raw_fd() != rustix::fs::CWD.as_raw_fd() {
        command.current_dir(format!("/proc/self/fd/{}", cx.dir.as_raw_fd()));
    }
    command
}

/// Returns the setting that makes `fd` a child's descriptor number `standard`.
fn stream(fd: BorrowedFd<'_>, standard: i32) -> Stdio {
    if fd.as_raw_fd() == standard {
        return Stdio::inherit();
    }
    fd.try_clone_to_owned().map_or_else(|_| Stdio::null(), Stdio::from)
}

/// Looks a command up on `path`. A name with a slash is returned as it is.
#[must_use]
pub fn find(name: &OsStr, path: Option<&OsStr>, cx: &Context<'_>) -> Option<OsString> {
    if name.as_encoded_bytes().contains(&b'/') {
        return Some(name.to_owned());
    }

    let default = OsStr::new("/sbin:/usr/sbin:/bin:/usr/bin");
    std::env::split_paths(path.unwrap_or(default))
        .map(|directory| directory.join(name).into_os_string())
        .find(|file| is_executable(file, cx))
}

/// Whether a file may be executed and is not a directory.
#[must_use]
pub fn is_executable(file: &OsStr, cx: &Context<'_>) -> bool {
    use rustix::fs::{Access, AtFlags, FileType, accessat, statat};
    accessat(cx.dir, file, Access::EXEC_OK, AtFlags::empty()).is_ok()
        && statat(cx.dir, file, AtFlags::empty())
            .is_ok_and(|status| FileType::from_raw_mode(status.st_mode).is_file())
}

/// Replaces this process by a program; returns only if that failed, with status 127 if there is
/// no such program and 126 otherwise.
pub fn execute(
    cx: &mut Context<'_>,
    words: &[OsString],
    environment: Option<Vec<(OsString, OsString)>>,
) -> Error {
    let failure = command(cx, words, environment).exec();
    failed(words.first().map_or(OsStr::new(""), OsString::as_os_str), &failure)
}

/// Returns the error for a program that did not start, with the exit status that POSIX prescribes.
#[must_use]
pub fn failed(name: &OsStr, failure: &std::io::Error) -> Error {
    let status = if failure.kind() == std::io::ErrorKind::NotFound { 127 } else { 126 };
    Error::status(
        format!("can't execute '{}': {}", name.display(), crate::errno_text(failure)),
        status,
    )
}
