//! A project with a home directory of its own.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use isopod_testkit::{Limited, NetworkSandbox, TempDir, is_root, isopod, temp_dir};

pub(crate) const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/devbox");

/// The command line with which QEMU was started.
pub(crate) struct Start {
    pub(crate) arguments: Vec<String>,
    pub(crate) disks: Vec<String>,
}

impl Start {
    pub(crate) fn value(&self, option: &str) -> &str {
        &self.arguments.windows(2).find(|pair| pair[0] == option).unwrap()[1]
    }
}

pub(crate) struct Project {
    directory: TempDir,
    /// Only for projects that start machines, which are destroyed on drop.
    pub(crate) network: Option<NetworkSandbox>,
    /// Whether commands run as the user `nobody`.
    is_unprivileged: bool,
    isopod: PathBuf,
}

impl Project {
    pub(crate) fn new(vagrantfile: &str) -> Self {
        let directory = temp_dir("devbox").unwrap();
        let project = Self { directory, network: None, is_unprivileged: false, isopod: isopod() };
        fs::create_dir(project.path("")).unwrap();
        project.write("Vagrantfile", vagrantfile);
        project
    }

    /// Returns `None`, after reporting a skip, if there can be no network namespace.
    pub(crate) fn isolated(mut self, test: &str) -> Option<Self> {
        if !is_root() {
            isopod_testkit::skip(test, "needs root");
            return None;
        }
        self.network = Some(NetworkSandbox::new().unwrap());
        Some(self)
    }

    /// Hands an isolated project to `nobody`, with a copy of isopod that this user can reach.
    pub(crate) fn unprivileged(mut self) -> Self {
        self.shell(r#"mkdir ../bin; cp "$ISOPOD" ../bin/isopod; chown -R nobody: "$HOME""#);
        self.isopod = self.directory.path().join("bin/isopod");
        self.is_unprivileged = true;
        self
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join("project").join(name)
    }

    pub(crate) fn write(&self, name: &str, content: &str) {
        fs::write(self.path(name), content).unwrap();
    }

    pub(crate) fn command(&self, program: impl AsRef<Path>) -> Command {
        let program = program.as_ref();
        let home = self.directory.path();
        let mut command = match &self.network {
            None => Command::new(program),
            Some(network) if self.is_unprivileged => {
                let mut command = network.command("setpriv");
                command.args(["--reuid=nobody", "--regid=nogroup", "--clear-groups"]).arg(program);
                command
            }
            Some(network) => network.command(program),
        };
        command
            .current_dir(self.path(""))
            .env("HOME", home)
            .env("VAGRANT_HOME", home)
            .env("XDG_RUNTIME_DIR", home);
        command
            .env("ISOPOD_ACCELERATOR", "tcg")
            .env("VAGRANT_CHECKPOINT_DISABLE", "1")
            .env("LC_ALL", "C.UTF-8");
        // No test may download from the default addresses.
        command.env("ISOPOD_DEVBOX_KEY_URL", "none").env("VAGRANT_SERVER_URL", "none");
        command.env("ISOPOD_HOST", format!("unix://{}/engine.sock", home.display()));
        command
            .env("ISOPOD_DATA_ROOT", home.join("data"))
            .env("ISOPOD_EXEC_ROOT", home.join("run"));
        command
    }

    pub(crate) fn devbox(&self, arguments: &[&str]) -> Output {
        Limited::seconds(900)
            .output(self.command(&self.isopod).arg("devbox").args(arguments))
            .unwrap()
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn ok(&self, arguments: &[&str]) -> String {
        succeeded(&self.devbox(arguments))
    }

    /// Runs a command that must fail, and returns its error output.
    pub(crate) fn error(&self, arguments: &[&str]) -> String {
        let output = self.devbox(arguments);
        assert_eq!(output.status.code(), Some(1), "{arguments:?}: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// Runs `up` with a QEMU that only records its arguments.
    pub(crate) fn start(&self) -> Start {
        let recorded = self.shell(
            r#"mkdir -p ../fake; rm -f ../arguments
               printf '#!/bin/sh\nprintf "%%s\\n" "$@" >"$HOME/arguments"; exit 1\n' >../fake/qemu-system-$(uname -m)
               echo 'Vagrant.configure(2) { |c| c.vm.synced_folder ".", "/vagrant", disabled: true
                     c.vm.network :forwarded_port, id: "ssh", guest: 22, host: 2222, disabled: true }' >../Vagrantfile
               chmod +x ../fake/*; PATH=$HOME/fake:$PATH $ISOPOD devbox up >&2 || cat ../arguments"#,
        );
        let arguments: Vec<_> = recorded.lines().map(str::to_owned).collect();
        let drives = arguments.iter().filter(|argument| argument.starts_with("if=none,"));
        let disks = drives.map(|drive| drive.split_once("file=").unwrap().1.to_owned()).collect();
        Start { arguments, disks }
    }

    pub(crate) fn sizes_mib(&self, disks: &[String]) -> Vec<u64> {
        let size = |disk: &String| {
            let report = self.shell(&format!("qemu-img info --output=json {disk}"));
            let report: serde_json::Value = serde_json::from_str(&report).unwrap();
            report["virtual-size"].as_u64().unwrap() >> 20
        };
        disks.iter().map(size).collect()
    }

    pub(crate) fn shell(&self, script: &str) -> String {
        succeeded(
            &Limited::seconds(900)
                .output(self.command("sh").args(["-ec", script]).env("ISOPOD", &self.isopod))
                .unwrap(),
        )
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        if self.network.is_some() {
            self.devbox(&["destroy", "--force"]);
        }
    }
}

fn succeeded(output: &Output) -> String {
    let [stdout, stderr] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success(), "{}\n{stdout}\n{stderr}", output.status);
    stdout.trim().to_owned()
}
