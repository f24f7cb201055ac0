//! Captures one applet's output for another that builds on it.

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, BorrowedFd};

use rustix::fs::{MemfdFlags, SeekFrom, memfd_create, seek};

use crate::{Context, Error, Input, Output, Result};

/// Runs an applet within this process in the directory `dir`; returns its standard output and its
/// status.
pub fn output_of(
    cx: &Context<'_>,
    name: &str,
    args: Vec<OsString>,
    dir: BorrowedFd<'_>,
) -> Result<(Vec<u8>, u8)> {
    let missing = || Error::message(format!("{name} is not in this build"));
    let applet = cx.registry.find(OsStr::new(name)).ok_or_else(missing)?;

    // A file in memory, unlike a pipe, cannot fill up while nobody reads it.
    let failed = |error: std::io::Error| Error::doing("can't capture the output of", name, error);
    let memory = memfd_create(name, MemfdFlags::CLOEXEC).map_err(|errno| failed(errno.into()))?;

    let mut inner = Context {
        applet,
        args,
        stdin: cx.stdin,
        stdout: Output::new(memory.as_fd()),
        stderr: cx.stderr,
        variables: cx.variables,
        dir,
        registry: cx.registry,
        failed: false,
    };
    let status = applet.run(&mut inner);

    seek(&memory, SeekFrom::Start(0)).map_err(|errno| failed(errno.into()))?;
    let mut output = Vec::new();
    Input::from(memory).read_to_end(&mut output).map_err(failed)?;
    Ok((output, status))
}
