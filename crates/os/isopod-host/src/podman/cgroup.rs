//! `update --cgroup-conf`: writes to the cgroup v2 files of a running container.

use std::fs::OpenOptions;
use std::io::Write;

use anyhow::{Context, Result, ensure};

use super::{await_start, docker};
use crate::host::Host;

pub(super) const FLAG: &str = "--cgroup-conf=";

/// Applies flags of the form `--cgroup-conf=FILE=VALUE`, once the container runs.
pub(super) fn configure(host: &Host, name: &str, flags: &[&str]) -> Result<()> {
    await_start(host, name)?;
    let directory = directory(host, name)?;

    for flag in flags {
        let setting = flag.strip_prefix(FLAG).and_then(|setting| setting.split_once('='));
        let (file, value) = setting.with_context(|| format!("{flag} is not {FLAG}FILE=VALUE"))?;
        ensure!(!file.contains('/'), "{file} is not a file of a cgroup");

        let opened =
            OpenOptions::new().write(true).open(host.path(&format!("{directory}/{file}"))?);
        let written = opened.and_then(|mut opened| opened.write_all(value.as_bytes()));
        written.with_context(|| format!("cannot set {file} of {name} to {value}"))?;
    }
    Ok(())
}

/// Returns the directory of a container's cgroup.
fn directory(host: &Host, name: &str) -> Result<String> {
    let mut inspect = docker(host)?;
    inspect.args(["container", "inspect", "--format", "{{.Id}} {{.State.Pid}}", "--", name]);
    let output = String::from_utf8(inspect.output()?.stdout)?;
    let (id, pid) = output.trim().split_once(' ').with_context(|| format!("{name} is gone"))?;

    // The first process may have moved into a cgroup below the container's, which has its ID.
    let cgroups = host.root.read(&format!("/proc/{pid}/cgroup"))?;
    let path = cgroups.lines().find_map(|line| line.strip_prefix("0::"));
    let parts = path.and_then(|path| path.split_once(id));
    let (parent, rest) = parts.with_context(|| format!("{name} has no cgroup of version 2"))?;
    Ok(format!("/sys/fs/cgroup{parent}{id}{}", rest.split('/').next().unwrap_or_default()))
}
