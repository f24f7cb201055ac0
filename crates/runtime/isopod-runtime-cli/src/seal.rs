//! Sealing the runtime's executable, which a container could otherwise overwrite through
//! `/proc/PID/exe` (CVE-2019-5736).

use std::ffi::CString;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::ffi::OsStringExt;

use isopod_sys::{execute, sealed_exe, sealed_image};

use crate::error::Error;

/// Makes this process run from a file that nobody can write to.
///
/// Nothing is done if it already does, or if this user cannot write to the executable anyway. If
/// the process cannot switch files in place, it executes itself again with the same descriptors,
/// environment and PID. Returns the sealed file's descriptor, which the caller may close.
pub(crate) fn ensure() -> Result<Option<OwnedFd>, Error> {
    let writable = rustix::process::geteuid().is_root()
        || rustix::fs::access("/proc/self/exe", rustix::fs::Access::WRITE_OK).is_ok();
    if !writable || sealed_exe::is_sealed() {
        return Ok(None);
    }

    let sealed = sealed_exe::open().map_err(Error::system("seal the runtime's own file"))?;
    // Check `/proc/self/exe` itself, because that is the link that a container would follow.
    if sealed_image::adopt(sealed.as_fd()).is_ok() && sealed_exe::is_sealed() {
        return Ok(Some(sealed));
    }

    let arguments = c_strings(std::env::args_os().map(OsStringExt::into_vec));
    let environment = c_strings(std::env::vars_os().map(|(name, value)| {
        let mut entry = name.into_vec();
        entry.push(b'=');
        entry.extend(value.into_vec());
        entry
    }));
    let error = execute::execve_file(sealed.as_fd(), &arguments, &environment);
    Err(Error::System { what: "execute the runtime's sealed file", source: error })
}

fn c_strings(strings: impl Iterator<Item = Vec<u8>>) -> Vec<CString> {
    strings
        .map(|bytes| CString::new(bytes).expect("the kernel hands out no NUL inside strings"))
        .collect()
}
