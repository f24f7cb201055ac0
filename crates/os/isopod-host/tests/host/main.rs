//! `isopod host` and `isopod ignition`, run on roots, image files and servers of the tests' own.

mod build;
mod commands;
mod data;
mod fleet;
mod long;
mod metadata;
mod mirror;
mod nmcli;
mod package;
mod provisioning;
mod quadlet;
mod rebuild;
mod running;
mod ssh;
mod timesync;
mod units;
mod updates;
mod validation;

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_testkit::{Limited, ProcessGuard, TempDir};

/// A scratch directory in which commands run. The host's root is its `root`.
struct Scratch(TempDir);

impl Scratch {
    fn new() -> Result<Self> {
        let scratch = Self(isopod_testkit::temp_dir("host")?);
        scratch.write("root/etc/passwd", "root:x:0:0::/root:/bin/sh\n")?;
        scratch.write("root/etc/group", "root:x:0:\ndocker:x:900:\n")?;
        Ok(scratch)
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn write(&self, path: &str, contents: impl AsRef<[u8]>) -> Result<()> {
        std::fs::create_dir_all(self.path(path).parent().unwrap_or(Path::new("/")))?;
        Ok(std::fs::write(self.path(path), contents)?)
    }

    fn read(&self, path: &str) -> Result<String> {
        std::fs::read_to_string(self.path(path)).context(path.to_owned())
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(isopod_testkit::isopod());
        command.args(line.split_whitespace()).current_dir(self.0.path());
        // A test puts its stand-ins into `bin`, and its logins into `docker`.
        let search_path = std::env::var("PATH").unwrap_or_default();
        command.env("PATH", format!("{}:{search_path}", self.path("bin").display()));
        command.env("DOCKER_CONFIG", self.path("docker"));
        command
    }

    fn output(&self, line: &str) -> Result<Output> {
        Limited::seconds(120).output(&mut self.command(line))
    }

    /// Runs a command that must succeed, and returns its standard output.
    fn run(&self, line: &str) -> Result<String> {
        let output = self.output(line)?;
        ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a command that must fail with this text in its message.
    fn refuses(&self, line: &str, expected: &str) -> Result<()> {
        let output = self.output(line)?;
        let message = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(1) && message.contains(expected), "{line}: {message}");
        Ok(())
    }

    /// Runs a script in which `isopod` is the product, in mount and process namespaces of its own
    /// if the test runs as root. Returns all its output.
    fn script(&self, script: &str) -> Result<String> {
        let mut shell = Command::new("unshare");
        if isopod_testkit::is_root() {
            shell.args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        }
        shell.args([
            "sh",
            "-c",
            &format!("exec 2>&1; isopod() {{ \"$ISOPOD\" \"$@\"; }}\n{script}"),
        ]);
        shell.env("ISOPOD", isopod_testkit::isopod()).env("ISOBOX_BIN", isopod_testkit::isobox());
        shell.env("ISOPOD_INIT_BIN", isopod_testkit::init()).current_dir(self.0.path());
        Ok(String::from_utf8(Limited::seconds(600).output(&mut shell)?.stdout)?)
    }

    /// Starts a registry on a loopback port, and returns it with its address.
    fn registry(&self) -> Result<(ProcessGuard, String)> {
        self.registry_with("")
    }

    /// Like [`Self::registry`], with more lines in its configuration.
    fn registry_with(&self, settings: &str) -> Result<(ProcessGuard, String)> {
        let storage = self.path("registry");
        let config = format!(
            "version: 0.1\n\
             storage: {{filesystem: {{rootdirectory: {}}}}}\n\
             http: {{addr: '127.0.0.1:0'}}\n\
             {settings}",
            storage.display()
        );
        self.write("registry.yml", config)?;

        let mut registry = Command::new("docker-registry");
        let registry = ProcessGuard::spawn(
            registry
                .arg("serve")
                .arg(self.path("registry.yml"))
                .stdout(Stdio::null())
                .stderr(std::fs::File::create(self.path("registry.log"))?),
        )?;

        // The registry picks the port itself, so that no other test can take it first.
        let logged_address = || {
            let log = self.read("registry.log").ok()?;
            Some(log.split_once("listening on ")?.1.split_once('"')?.0.to_owned())
        };
        Limited::HANG.until("the registry's address", || logged_address().is_some())?;
        let address = logged_address().context("no address")?;
        Ok((registry, address))
    }

    /// Starts a server on a loopback port, and returns it with its address.
    fn serve(&self, line: &str) -> Result<(ProcessGuard, String)> {
        let mut command = self.command(&format!("{line} --listen 127.0.0.1:0"));
        let mut server = ProcessGuard::spawn(command.stdout(Stdio::piped()))?;
        let mut line = String::new();
        BufReader::new(server.child().stdout.take().context("piped")?).read_line(&mut line)?;
        Ok((server, line.trim().strip_prefix("Listening on ").context("no address")?.into()))
    }
}

fn free_address() -> Result<String> {
    Ok(std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}

fn await_port(address: &str) -> Result<()> {
    Limited::HANG.until(address, || std::net::TcpStream::connect(address).is_ok())
}
