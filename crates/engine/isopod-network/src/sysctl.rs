//! The kernel's settings of networks, in the namespace of the calling thread.

use crate::error::{Error, Result};
use std::path::{Path, PathBuf};

/// The file in a state directory that lists the host's switches which we have raised,
/// one path below `/proc/sys/net` a line. Like the switches, it does not outlive a reboot.
const RECORD: &str = "sysctls";

fn path(name: &[&str]) -> PathBuf {
    let mut path = PathBuf::from("/proc/sys/net");
    path.extend(name);
    path
}

/// Reads a setting; `None` if the kernel does not have it.
pub(crate) fn read(name: &[&str]) -> Option<String> {
    std::fs::read_to_string(path(name)).ok().map(|text| text.trim().to_owned())
}

/// Changes a setting unless it has the value already.
pub(crate) fn set(name: &[&str], value: &str) -> Result<()> {
    if read(name).as_deref() == Some(value) {
        return Ok(());
    }
    std::fs::write(path(name), value)
        .map_err(Error::system(format!("set net.{} to {value}", name.join("."))))
}

/// The values of one of the host's switches before and after we raise it.
pub(crate) struct Values {
    pub(crate) original: &'static str,
    pub(crate) raised: &'static str,
}

pub(crate) fn values(name: &[&str]) -> Values {
    match name.last() {
        Some(&"accept_ra") => Values { original: "1", raised: "2" },
        _ => Values { original: "0", raised: "1" },
    }
}

/// Raises one of the host's switches if it has its original value, and notes that.
pub(crate) fn raise(directory: &Path, name: &[&str]) -> Result<()> {
    let Values { original, raised } = values(name);
    if read(name).as_deref() != Some(original) {
        return Ok(());
    }
    record_if_off(directory, name)?;
    set(name, raised)
}

/// Notes a switch of the whole host that is about to be raised, unless it is already.
pub(crate) fn record_if_off(directory: &Path, name: &[&str]) -> Result<()> {
    if read(name).as_deref() != Some(values(name).original) {
        return Ok(());
    }

    let file = directory.join(RECORD);
    let mut text = std::fs::read_to_string(&file).unwrap_or_default();
    let line = name.join("/");
    if text.lines().any(|recorded| recorded == line) {
        return Ok(());
    }

    text += &format!("{line}\n");
    std::fs::create_dir_all(directory)
        .and_then(|()| std::fs::write(&file, text))
        .map_err(Error::system(format!("write {}", file.display())))
}

/// Returns the switches that [`record_if_off`] has noted, and that are on.
pub(crate) fn turned_on(directory: &Path) -> Vec<Vec<String>> {
    let text = std::fs::read_to_string(directory.join(RECORD)).unwrap_or_default();
    let names = text.lines().map(|line| Vec::from_iter(line.split('/')));
    let raised = names.filter(|name| read(name).as_deref() == Some(values(name).raised));
    raised.map(|name| name.into_iter().map(str::to_owned).collect()).collect()
}
