//! A working directory in which isopod or OpenTofu runs, and a small HTTP server.

use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

pub(crate) use isopod_testkit::mock::{Request, answer_one, serve_requests};
use isopod_testkit::{Limited, NetworkSandbox, TempDir, is_root, skip};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

const MACHINE_PREFIXES: &str = "ACTIONS_ ARM_ AWS_ AZURE_ BAO_ CONSUL_ GOOGLE_ IDENTITY_ MSI_ NETRC PG \
    STORAGE_EMULATOR VAULT_ XDG_";

#[derive(Clone)]
pub(crate) enum Tool {
    Isopod,
    /// OpenTofu without any network.
    Tofu(PathBuf),
    /// OpenTofu for a test that has entered a private network.
    TofuInThisNetwork(PathBuf),
}

pub(crate) struct Project {
    directory: TempDir,
    pub tool: Tool,
}

pub(crate) struct Output {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Project {
    pub(crate) fn new(tool: &Tool) -> Self {
        let project =
            Self { directory: isopod_testkit::temp_dir("infra").unwrap(), tool: tool.clone() };
        project.write(
            "cli.tfrc",
            "provider_installation {\n  filesystem_mirror { path = \"mirror\" }\n}\n",
        );
        project
    }

    pub(crate) fn with(configuration: &str) -> Self {
        let project = Self::new(&Tool::Isopod);
        project.write("main.tf", configuration);
        project
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        std::fs::write(self.path(name), contents).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = match &self.tool {
            Tool::Isopod => {
                let mut command = Command::new(isopod_testkit::isopod());
                command.arg("infra");
                command
            }
            Tool::Tofu(path) => {
                let mut command = Command::new("unshare");
                command.args([Path::new("--net"), path]);
                command
            }
            Tool::TofuInThisNetwork(path) => Command::new(path),
        };
        self.prepare(&mut command, arguments);
        command
    }

    /// Makes a command run in this directory, apart from the settings of the machine.
    pub(crate) fn prepare(&self, command: &mut Command, arguments: &str) {
        command
            .args(arguments.split_whitespace())
            .current_dir(self.directory.path())
            .stdin(Stdio::null());
        // No test may reach the credentials or the metadata service of the machine that it runs on.
        for (name, _) in std::env::vars_os() {
            let name = name.to_string_lossy().into_owned();
            if MACHINE_PREFIXES.split(' ').any(|prefix| name.starts_with(prefix))
                || name.to_uppercase().ends_with("_PROXY")
            {
                command.env_remove(name);
            }
        }
        command
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("TF_CLI_CONFIG_FILE", self.path("cli.tfrc"))
            .env("HOME", self.directory.path())
            .envs([("CHECKPOINT_DISABLE", "1"), ("TF_INPUT", "0"), ("NO_PROXY", "127.0.0.1")]);
    }

    pub(crate) fn output(mut command: Command) -> Output {
        let output = Limited::seconds(300).output(&mut command).unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Output {
            code: output.status.code().unwrap_or(-1),
            stdout: text(&output.stdout),
            stderr: text(&output.stderr),
        }
    }

    pub(crate) fn run(&self, arguments: &str) -> Output {
        let mut command = self.command(arguments);
        command.env("TF_CLI_ARGS", "-no-color");
        Self::output(command)
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub(crate) fn ok(&self, arguments: &str) -> String {
        let output = self.run(arguments);
        assert_eq!(output.code, 0, "{arguments}:\n{}{}", output.stdout, output.stderr);
        output.stdout
    }

    /// Runs a command that must fail with a message that contains `expected`, however it is wrapped.
    #[track_caller]
    pub(crate) fn fails(&self, arguments: &str, expected: &str) {
        let output = self.run(arguments);
        assert!(
            output.code == 1 && output.stderr.replace('\n', " ").contains(expected),
            "{arguments}:\n{}{}",
            output.stdout,
            output.stderr
        );
    }
}

/// Moves the calling thread, and so all that it starts, into a network namespace with only loopback.
pub(crate) fn enter_private_network(test: &str) -> Option<NetworkSandbox> {
    if !is_root() {
        skip(test, "needs root for its network namespace");
        return None;
    }
    let network = NetworkSandbox::new().unwrap();
    let namespace = std::fs::File::open(network.path()).unwrap();
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
    Some(network)
}

/// Serves HTTP on loopback until the tests end. `answer` gets the method, the target and the body.
pub(crate) fn serve(
    mut answer: impl FnMut(&str, &str, Vec<u8>) -> (u16, Vec<u8>) + Send + 'static,
) -> String {
    serve_requests(move |request| answer(&request.method, &request.target, request.body))
}
