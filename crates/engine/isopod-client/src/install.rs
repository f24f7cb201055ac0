//! Installs the running isopod, with its systemd units, on a machine behind `ssh://`.
//!
//! The files go where the Debian package puts them, so a later package replaces them.

mod program;

use std::io;
use std::sync::LazyLock;

use isopod_tar::{Entry, Format, Kind, Writer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

use self::program::{COMPANIONS, Program};
use crate::{Endpoint, ServiceManager, Transport};

const ANSWER_MAX_BYTES: u64 = 64 << 10;
const BLOCK_BYTES: u64 = 512;

/// The script that examines a machine. A login script may print anything, so its lines have a prefix.
static PROBE: LazyLock<String> = LazyLock::new(|| {
    let has_service_manager = ServiceManager::shell_test();
    format!(
        r#"echo "isopod-probe machine $(uname -m)"
for program in isopod docker; do command -v $program >/dev/null && echo "isopod-probe $program"; done
command -v isopod >/dev/null && echo "isopod-probe $(isopod --version 2>/dev/null)"
[ "$(id -u)" = 0 ] || sudo -n true 2>/dev/null && echo "isopod-probe root"
{has_service_manager} && echo "isopod-probe service-manager"; exit 0"#
    )
});

/// The script that unpacks the whole archive from standard input, and then runs its `install` as root.
const UNPACK: &str = r#"set -e; work=$(mktemp -d); trap "rm -rf \"$work\"" EXIT
tar -C "$work" -xf -; as_root=; [ "$(id -u)" = 0 ] || as_root="sudo -n"
$as_root sh "$work/install" "$work" >&2; echo isopod-installed"#;

const INSTALL: &str = r#"set -eu
cd "$1"
for program in bin/*; do
    install -m 755 "$program" "/usr/$program.new"
    mv "/usr/$program.new" "/usr/$program"
done
mkdir -p /usr/lib/systemd/system
install -m 644 units/* /usr/lib/systemd/system/
sh postinst configure
# Without systemd, this starts the engine.
/usr/bin/isopod version >/dev/null
"#;

/// The path prefix of the directories in which [`stage`] leaves `bin/`, `units/` and `postinst`.
pub const STAGE_PREFIX: &str = "/var/lib/isopod/site/next-";

macro_rules! packaged {
    ($path:literal) => {
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../packaging/", $path))
    };
}

const TEXTS: [(&str, &str); 7] = [
    ("units/isopod.service", packaged!("systemd/system/isopod.service")),
    ("units/isopod.socket", packaged!("systemd/system/isopod.socket")),
    ("units/isopod-server.service", packaged!("systemd/system/isopod-server.service")),
    ("units/isopod-agent.service", packaged!("systemd/system/isopod-agent.service")),
    ("units/isopod-backup.service", packaged!("systemd/system/isopod-backup.service")),
    ("units/isopod-backup.timer", packaged!("systemd/system/isopod-backup.timer")),
    ("postinst", packaged!("deb/postinst")),
];

/// The facts about a machine that decide about an installation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    /// Its processor, as `uname -m` names it.
    pub architecture: String,
    /// Whether `isopod` is on its `PATH`.
    pub has_isopod: bool,
    /// The version of that program, if it runs.
    pub version: Option<String>,
    /// Whether `docker` is on its `PATH`.
    pub has_docker: bool,
    /// Whether a service manager runs it: systemd, or the init of the container host OS.
    pub has_systemd: bool,
    /// Whether the account is root, or may use `sudo` without a password.
    pub can_be_root: bool,
}

/// A failure to examine a machine, or to install on it.
#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    /// The transfer failed.
    #[error("cannot reach {endpoint}")]
    Io {
        /// The machine.
        endpoint: Endpoint,
        /// The cause.
        source: io::Error,
    },
    /// `ssh` or the script failed, and has printed why.
    #[error("the command on {0} has failed")]
    Script(Endpoint),
    /// This binary does not run there.
    #[error("the server is {0}, and this isopod is for {own}: install its package there", own = std::env::consts::ARCH)]
    Architecture(String),
    /// The account lacks the rights.
    #[error("installing isopod needs root: log in as root, or as a user who may run `sudo -n`")]
    NotRoot,
}

/// Examines the machine of an `ssh://` endpoint.
pub async fn probe(endpoint: &Endpoint) -> Result<Machine, InstallError> {
    let failed = |source| InstallError::Io { endpoint: endpoint.clone(), source };
    let stream = endpoint.run_over_ssh(&PROBE).map_err(failed)?;
    let answer = read_answer(stream).await.map_err(failed)?;
    parse(&answer).ok_or_else(|| InstallError::Script(endpoint.clone()))
}

/// Installs this isopod on a machine that [`probe`] has examined, and starts its engine.
pub async fn install(endpoint: &Endpoint, machine: &Machine) -> Result<(), InstallError> {
    unpack(endpoint, machine, INSTALL).await
}

/// Like [`install`], but with the programs of the machine `source`, which must have the same
/// architecture. They pass through this process, since the two may have no login for each other.
pub async fn install_copy(source: &Endpoint, endpoint: &Endpoint) -> Result<(), InstallError> {
    let failed = |error| InstallError::Io { endpoint: source.clone(), source: error };
    let mut programs = Vec::new();
    for name in COMPANIONS {
        programs.extend(Program::download(source, name).await.map_err(failed)?);
    }
    let main = Program::download(source, "isopod").await.map_err(failed)?;
    programs.push(main.ok_or_else(|| InstallError::Script(source.clone()))?);
    send_and_run(endpoint, programs, INSTALL).await
}

/// Copies this isopod to a new directory of a machine, for an upgrade, and returns the program's
/// path there. Staging directories older than a day, left by interrupted upgrades, are removed.
pub async fn stage(endpoint: &Endpoint, machine: &Machine) -> Result<String, InstallError> {
    let stage = format!("{STAGE_PREFIX}{}", &isopod_base::id::full()[..12]);
    let script = format!(
        r#"set -eu; cd "$1"; umask 077; mkdir -p {stage}
find {STAGE_PREFIX}* -prune -mtime +0 -exec rm -r {{}} +
cp -r bin units postinst {stage}; chmod 755 {stage}/bin/*"#
    );
    unpack(endpoint, machine, &script).await?;
    Ok(format!("{stage}/bin/isopod"))
}

/// Sends the files, and runs a script as root with their directory as its argument.
async fn unpack(endpoint: &Endpoint, machine: &Machine, script: &str) -> Result<(), InstallError> {
    if machine.architecture != std::env::consts::ARCH {
        return Err(InstallError::Architecture(machine.architecture.clone()));
    }
    if !machine.can_be_root {
        return Err(InstallError::NotRoot);
    }

    let programs = Program::own().await;
    let failed = |source| InstallError::Io { endpoint: endpoint.clone(), source };
    send_and_run(endpoint, programs.map_err(failed)?, script).await
}

async fn send_and_run(
    endpoint: &Endpoint,
    programs: Vec<Program>,
    script: &str,
) -> Result<(), InstallError> {
    let failed = |source| InstallError::Io { endpoint: endpoint.clone(), source };
    let mut stream = endpoint.run_over_ssh(UNPACK).map_err(failed)?;
    send_archive(&mut stream, programs, script).await.map_err(failed)?;
    let answer = read_answer(stream).await.map_err(failed)?;
    if !answer.lines().any(|line| line == "isopod-installed") {
        return Err(InstallError::Script(endpoint.clone()));
    }
    Ok(())
}

fn parse(answer: &str) -> Option<Machine> {
    let facts = Vec::from_iter(answer.lines().filter_map(|it| it.strip_prefix("isopod-probe ")));
    let version = facts.iter().find_map(|fact| fact.strip_prefix("isopod version "));
    Some(Machine {
        version: version.and_then(|rest| rest.split(',').next()).map(str::to_owned),
        architecture: facts.iter().find_map(|fact| fact.strip_prefix("machine "))?.to_owned(),
        has_isopod: facts.contains(&"isopod"),
        has_docker: facts.contains(&"docker"),
        has_systemd: facts.contains(&"service-manager"),
        can_be_root: facts.contains(&"root"),
    })
}

async fn read_answer(stream: Box<dyn Transport>) -> io::Result<String> {
    let mut bytes = Vec::new();
    stream.take(ANSWER_MAX_BYTES).read_to_end(&mut bytes).await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

async fn send_archive(
    stream: &mut Box<dyn Transport>,
    mut programs: Vec<Program>,
    script: &str,
) -> io::Result<()> {
    // All stay open to the end: with OpenSSH's ControlMaster, later downloads use the first one's connection.
    for Program { name, size, content } in &mut programs {
        send_entry(stream, &format!("bin/{name}"), *size, content).await?;
    }
    // The script comes last, so an archive that is cut short installs nothing.
    for (name, text) in TEXTS.into_iter().chain([("install", script)]) {
        send_entry(stream, name, text.len() as u64, text.as_bytes()).await?;
    }

    // Two empty blocks end an archive.
    stream.write_all(&[0; 2 * BLOCK_BYTES as usize]).await?;
    stream.shutdown().await
}

async fn send_entry(
    stream: &mut Box<dyn Transport>,
    name: &str,
    size: u64,
    content: impl AsyncRead + Unpin,
) -> io::Result<()> {
    let mut entry = Entry { size, ..Entry::plain(name.as_bytes(), Kind::File, 0o644) };
    // GNU tar warns about the year 1970, and about a time ahead of its own clock.
    entry.mtime = (1_000_000_000, 0);
    let mut header = Writer::with_format(Vec::new(), Format::Ustar);
    header.header(&entry)?;
    stream.write_all(&header.into_inner()).await?;

    let padding = tokio::io::repeat(0).take(size.next_multiple_of(BLOCK_BYTES) - size);
    let sent = tokio::io::copy(&mut content.take(size).chain(padding), stream).await?;
    // The next entry would fill the gap, and a damaged program be installed.
    if sent < size.next_multiple_of(BLOCK_BYTES) {
        return Err(io::Error::new(
            io::ErrorKind::UnexpectedEof,
            format!("the source of {name} has ended early"),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_probe_finds_this_machine_behind_a_login_message() {
        let output =
            std::process::Command::new("sh").args(["-c", &PROBE]).output().expect("sh runs");
        let answer = format!("Welcome\nisopod\n{}", String::from_utf8_lossy(&output.stdout));
        let machine = parse(&answer).expect("a machine");
        assert_eq!(machine.architecture, std::env::consts::ARCH);
        assert_eq!(machine.has_systemd, ServiceManager::detect().is_some());
        assert_eq!(parse("Permission denied"), None);

        let answer = "isopod-probe machine x\nisopod-probe isopod version 0.3.0+1, commit abc\n";
        assert_eq!(parse(answer).and_then(|it| it.version).as_deref(), Some("0.3.0+1"));
    }

    #[test]
    fn every_system_unit_of_the_package_is_installed() -> io::Result<()> {
        let units = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../packaging/systemd/system");
        for file in std::fs::read_dir(units)? {
            let name = format!("units/{}", file?.file_name().display());
            assert!(TEXTS.iter().any(|(installed, _)| *installed == name), "{name}");
        }
        Ok(())
    }

    #[tokio::test]
    async fn a_program_that_ends_early_fails_the_archive() {
        let (near, _far) = tokio::io::duplex(4096);
        let mut stream: Box<dyn Transport> = Box::new(near);
        assert!(send_entry(&mut stream, "whole", 3, &b"abc"[..]).await.is_ok());
        assert!(send_entry(&mut stream, "short", 4, &b"abc"[..]).await.is_err());
    }

    #[test]
    fn the_scripts_fit_into_single_quotes() {
        assert!(!PROBE.contains('\'') && !UNPACK.contains('\''));
    }
}
