//! The source's own login to the target, which lets a move end without its client.
//!
//! SSH's port is the one that is known to be open. The key is made for one move and stays on the
//! source. sshd runs [`super::target`] for it, and nothing else.

use std::io::{ErrorKind, Write};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown, fchown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_base::files::{self, sync_directory};
use serde::{Deserialize, Serialize};

use super::record::Files;

/// The name under which the target's keys are pinned, whatever its address.
const HOST_ALIAS: &str = "target";

/// One way to the target's sshd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Login {
    pub(super) user: String,
    pub(super) address: IpAddr,
    pub(super) port: u16,
}

/// The target's answer to a key.
#[derive(Serialize, Deserialize)]
pub(super) struct Admission {
    /// The way by which the client has come, as the target sees it.
    pub(super) login: Login,
    /// Lines of `TYPE KEY`.
    pub(super) host_keys: Vec<String>,
    /// The addresses of its network cards. Behind NAT, the source cannot reach that of `login`.
    #[serde(default)]
    pub(super) addresses: Vec<IpAddr>,
}

impl Login {
    /// Reads `$SSH_CONNECTION`: the client's address and port, and then the server's.
    fn of_connection(user: &str, connection: &str) -> Option<Self> {
        let [_, _, address, port] = Vec::from_iter(connection.split(' '))[..] else { return None };
        Some(Self {
            user: user.to_owned(),
            address: address.parse().ok()?,
            port: port.parse().ok()?,
        })
    }

    /// Returns `ssh` for this login. It reads no configuration, and uses only the move's key.
    pub(super) fn command(&self, files: &Files) -> Command {
        let mut command = Command::new("ssh");
        command.args(["-F", "/dev/null", "-T", "-l", &self.user, "-p", &self.port.to_string()]);
        command.arg("-i").arg(files.key());
        for option in [
            &format!("UserKnownHostsFile=\"{}\"", files.known_hosts().display()),
            &format!("HostKeyAlias={HOST_ALIAS}"),
            "GlobalKnownHostsFile=/dev/null",
            "StrictHostKeyChecking=yes",
            "BatchMode=yes",
            "IdentitiesOnly=yes",
            "LogLevel=ERROR",
            "ConnectTimeout=10",
            "ServerAliveInterval=5",
            "ServerAliveCountMax=4",
        ] {
            command.args(["-o", option]);
        }
        command.arg(self.address.to_string());
        command
    }
}

/// Makes the source's key, and returns its public part as `TYPE KEY`.
pub(super) fn create_key(files: &Files) -> Result<String> {
    files.create()?;
    files.remove_login()?;
    let mut command = Command::new("ssh-keygen");
    command.args(["-q", "-t", "ed25519", "-N", "", "-C", "", "-f"]).arg(files.key());
    output_of(command)?;

    std::fs::File::open(files.key())?.sync_all()?;
    Ok(std::fs::read_to_string(files.public_key())?.trim().to_owned())
}

/// Makes the source trust the target's keys, and no others.
pub(super) fn pin(files: &Files, host_keys: &[String]) -> Result<()> {
    let lines = String::from_iter(host_keys.iter().map(|key| format!("{HOST_ALIAS} {key}\n")));
    Ok(files::replace(&files.known_hosts(), lines.as_bytes(), 0o600)?)
}

/// The account by which the client has reached the target.
pub(super) struct Account {
    pub(super) user: String,
    pub(super) home: PathBuf,
    /// Its `$SSH_CONNECTION`.
    pub(super) connection: String,
}

impl Account {
    pub(super) fn authorized_keys(&self) -> PathBuf {
        self.home.join(".ssh/authorized_keys")
    }

    /// Lets a key run the target's side of a project's move.
    pub(super) fn admit(&self, project: &str, public_key: &str) -> Result<Admission> {
        let login = Login::of_connection(&self.user, &self.connection)
            .context("the target's sshd does not say its address in $SSH_CONNECTION")?;
        let host_keys = scan_host_keys(&login)?;

        let program = std::env::current_exe()?.display().to_string();
        let is_plain = |text: &str| {
            text.chars().all(|it| it.is_ascii_alphanumeric() || " +-./=_".contains(it))
        };
        ensure!(is_plain(&program) && is_plain(public_key), "unexpected key or path of isopod");
        let sudo = if std::env::var_os("SUDO_USER").is_some() { "sudo -n " } else { "" };
        let command = format!("{sudo}'{program}' kube-project move-target {project}");

        let line = format!("restrict,command=\"{command}\" {public_key} {}\n", comment(project));
        replace_line(&self.authorized_keys(), project, &line)?;
        Ok(Admission { login, host_keys, addresses: card_addresses() })
    }
}

/// Removes the key of a project's move from an `authorized_keys` file.
pub(super) fn revoke(path: &Path, project: &str) -> Result<()> {
    replace_line(path, project, "")
}

pub(super) fn comment(project: &str) -> String {
    format!("isopod-move-{project}")
}

/// Returns the IPv4 addresses of this machine's network cards. They are only further ways to try,
/// so a machine without the program `ip` has none.
fn card_addresses() -> Vec<IpAddr> {
    addresses_of(|interface| interface.join("device").exists())
}

/// Returns the IPv4 addresses from which this machine may reach another.
pub(super) fn outer_addresses() -> Vec<IpAddr> {
    addresses_of(|interface| !interface.ends_with("lo") && !interface.join("bridge").exists())
}

/// `is_chosen` gets an interface's directory in sysfs.
fn addresses_of(is_chosen: fn(&Path) -> bool) -> Vec<IpAddr> {
    let mut command = Command::new("ip");
    command.args(["-o", "address", "show"]);
    let listing = output_of(command).unwrap_or_default();

    let parse = |line: &str| -> Option<IpAddr> {
        let words = Vec::from_iter(line.split_whitespace());
        let [_, interface, "inet", network, ..] = words[..] else { return None };
        let address = network.split('/').next()?.parse().ok()?;
        is_chosen(&Path::new("/sys/class/net").join(interface)).then_some(address)
    };
    listing.lines().filter_map(parse).collect()
}

/// Asks this machine's sshd for its keys, which may be in any file.
fn scan_host_keys(login: &Login) -> Result<Vec<String>> {
    let mut command = Command::new("ssh-keyscan");
    command.args(["-T", "30", "-p", &login.port.to_string(), &login.address.to_string()]);
    let output = output_of(command)?;

    let lines = output.lines().filter(|line| !line.starts_with('#'));
    let keys = Vec::from_iter(lines.filter_map(|line| Some(line.split_once(' ')?.1.to_owned())));
    ensure!(!keys.is_empty(), "the target's sshd shows no host key on {}", login.address);
    Ok(keys)
}

/// Replaces a project's line. A crash must not lock the account out, so the file is replaced whole.
fn replace_line(path: &Path, project: &str, line: &str) -> Result<()> {
    let work = || -> Result<()> {
        // The file may be a link, which must stay one.
        let path = &match path.canonicalize() {
            Err(error) if error.kind() == ErrorKind::NotFound => path.to_owned(),
            resolved => resolved?,
        };
        let directory = path.parent().context("it has no directory")?;
        if !directory.exists() {
            let home = directory.parent().context("it has no home")?.metadata()?;
            std::fs::DirBuilder::new().mode(0o700).create(directory)?;
            chown(directory, Some(home.uid()), Some(home.gid()))?;
        }
        let (old, model) = match std::fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => (Vec::new(), None),
            read => (read?, Some(path.metadata()?)),
        };

        let mut file = tempfile::NamedTempFile::new_in(directory)?;
        file.write_all(&with_line(&old, project, line))?;
        if let Some(model) = &model {
            file.as_file().set_permissions(model.permissions())?;
        }
        let owner = model.map_or_else(|| directory.metadata(), Ok)?;
        fchown(file.as_file(), Some(owner.uid()), Some(owner.gid()))?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        Ok(sync_directory(directory)?)
    };
    work().with_context(|| format!("cannot change {}", path.display()))
}

fn with_line(text: &[u8], project: &str, line: &str) -> Vec<u8> {
    let end = format!(" {}\n", comment(project));
    let lines = text.split_inclusive(|byte| *byte == b'\n');
    let mut kept = Vec::from_iter(lines.filter(|it| !it.ends_with(end.as_bytes()))).concat();
    if !line.is_empty() && kept.last().is_some_and(|byte| *byte != b'\n') {
        kept.push(b'\n');
    }
    kept.extend(line.bytes());
    kept
}

fn output_of(mut command: Command) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).output();
    let output =
        output.with_context(|| format!("cannot run {program}: install OpenSSH's client"))?;
    ensure!(
        output.status.success(),
        "{program} has failed: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn only_the_projects_own_line_changes() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join(".ssh/authorized_keys");
        replace_line(&path, "shop", "k1 isopod-move-shop\n").unwrap();
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);

        let own = b"k0 \xff\r\nk1 isopod-move-shop\nk2 isopod-move-shop2\nk3 me";
        std::fs::write(&path, own).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o640)).unwrap();
        replace_line(&path, "shop", "k4 isopod-move-shop\n").unwrap();
        let others = b"k0 \xff\r\nk2 isopod-move-shop2\nk3 me\n";
        assert_eq!(std::fs::read(&path).unwrap(), [&others[..], b"k4 isopod-move-shop\n"].concat());

        revoke(&path, "shop").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), others);
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o640);
    }
}
