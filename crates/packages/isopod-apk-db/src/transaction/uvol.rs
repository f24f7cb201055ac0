//! OpenWrt's volumes: the files below `uvol/` in a package of layer 1 go to a volume manager.

use std::fs::File;
use std::io;
use std::process::{Command, Stdio};

use isopod_apk_format::Control;

use crate::{CommitOptions, Database};

/// Returns the name of the volume that a package's file stands for, if it does.
pub(super) fn volume(control: &Control, path: &[u8]) -> Option<String> {
    let name = path.strip_prefix(b"uvol/").filter(|_| control.info.layer == 1)?;
    Some(String::from_utf8_lossy(name).into_owned())
}

impl Database<'_> {
    pub(super) fn create_volume(
        &self,
        options: &CommitOptions,
        name: &str,
        image: File,
    ) -> io::Result<()> {
        let size = image.metadata()?.len().to_string();
        self.manage(options, &["create", name, &size, "ro"], Stdio::null())?;
        self.manage(options, &["write", name, &size], image.into())
            .inspect_err(|_| drop(self.manage(options, &["remove", name], Stdio::null())))?;
        self.manage(options, &["up", name], Stdio::null())
    }

    pub(super) fn remove_volume(&self, options: &CommitOptions, name: &str) -> io::Result<()> {
        ["down", "remove"]
            .iter()
            .try_for_each(|action| self.manage(options, &[action, name], Stdio::null()))
    }

    fn manage(&self, options: &CommitOptions, arguments: &[&str], input: Stdio) -> io::Result<()> {
        let mut command =
            Command::new(options.uvol_manager.as_deref().unwrap_or("/usr/sbin/uvol".as_ref()));
        let name = format!("uvol({})", arguments[0]);
        match self.run(command.args(arguments).stdin(input), &name, &format!("{name}: ")) {
            true => Ok(()),
            false => Err(io::Error::other("uvol error")),
        }
    }
}
