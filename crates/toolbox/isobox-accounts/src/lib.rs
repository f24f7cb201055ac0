//! The toolbox's applets about accounts: logging in, passwords, users and groups.

use std::ffi::OsString;

use isobox_applet::{Applet, Error, Result};

mod addgroup;
mod adduser;
mod crypt;
mod cryptpw;
mod database;
mod deluser;
mod getty;
mod issue;
mod login;
mod numbers;
mod passwd;
mod prompt;
mod session;
mod shells;
mod su;
mod sulogin;
mod vlock;

/// The applets of this group.
pub static APPLETS: &[Applet] = &[
    addgroup::ADDGROUP,
    adduser::ADDUSER,
    cryptpw::CRYPTPW,
    cryptpw::MKPASSWD,
    deluser::DELGROUP,
    deluser::DELUSER,
    getty::GETTY,
    login::LOGIN,
    passwd::CHPASSWD,
    passwd::PASSWD,
    shells::ADD_SHELL,
    shells::REMOVE_SHELL,
    su::SU,
    sulogin::SULOGIN,
    vlock::NOLOGIN,
    vlock::VLOCK,
];

/// Tests a password against a hash from `/etc/shadow`. A hash that cannot be checked matches none.
#[must_use]
pub fn password_matches(password: &[u8], hash: &str) -> bool {
    crypt::verify(password, hash).unwrap_or(false)
}

/// Refuses everybody but root, before anything is touched.
fn need_root() -> Result<()> {
    match rustix::process::geteuid().is_root() {
        true => Ok(()),
        false => Err(Error::message("permission denied (are you root?)")),
    }
}

/// `--root DIR`: the files of another system.
fn enter_root(root: Option<OsString>) -> Result<()> {
    let Some(root) = root else { return Ok(()) };
    let fail = |errno| Error::doing("can't change root directory to", &root, errno);
    rustix::process::chroot(&root).map_err(fail)?;
    rustix::process::chdir("/").map_err(fail)
}
