//! Changing a file's permissions without following a symbolic link.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use rustix::fs::Mode;
use rustix::io::Errno;
use rustix::path::Arg;

/// Its number on all architectures that isopod runs on. The libc crate has it only for some.
const SYS_FCHMODAT2: libc::c_long = 452;

/// `fchmodat2(2)` with `AT_SYMLINK_NOFOLLOW`. It fails with `EOPNOTSUPP` for a symbolic link, with
/// `ENOSYS` before Linux 6.6, and with `EPERM` under a seccomp filter that is older than that.
pub fn set_no_follow(directory: BorrowedFd<'_>, name: &OsStr, mode: Mode) -> Result<(), Errno> {
    name.into_with_c_str(|name| {
        let (directory, flags) = (directory.as_raw_fd(), libc::AT_SYMLINK_NOFOLLOW);
        // SAFETY: the name ends with a NUL, and it and the descriptor live as long as the call.
        match unsafe { libc::syscall(SYS_FCHMODAT2, directory, name.as_ptr(), mode.bits(), flags) }
        {
            0 => Ok(()),
            _ => Err(Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO)),
        }
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn a_links_target_keeps_its_mode() -> io::Result<()> {
        let directory = std::env::temp_dir().join(format!("isopod-mode-{}", std::process::id()));
        std::fs::create_dir(&directory)?;
        let (file, link) = (directory.join("file"), directory.join("link"));
        std::fs::write(&file, "")?;
        symlink(&file, &link)?;

        let set =
            |path: &OsStr, mode| set_no_follow(rustix::fs::CWD, path, Mode::from_raw_mode(mode));
        let outcomes = [set(file.as_ref(), 0o604), set(link.as_ref(), 0o777)];
        let mode = std::fs::metadata(&file)?.permissions().mode() & 0o777;
        std::fs::remove_dir_all(directory)?;

        if outcomes != [Err(Errno::NOSYS); 2] {
            assert_eq!((outcomes, mode), ([Ok(()), Err(Errno::OPNOTSUPP)], 0o604));
        }
        Ok(())
    }
}
