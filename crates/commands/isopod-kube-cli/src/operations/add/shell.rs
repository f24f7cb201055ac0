//! Runs shell scripts as root, on this machine or behind SSH.
//!
//! A script travels on standard input, so no token shows in a list of processes.

use std::fmt::{self, Display, Formatter};
use std::process::Stdio;

use anyhow::{Context, Result};
use isopod_client::Endpoint;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const AS_ROOT: &str =
    r#"[ "$(id -u)" = 0 ] && exec sh -s; exec sudo -n env "SSH_CONNECTION=$SSH_CONNECTION" sh -s"#;
/// The lines around a script's output. A login script may print anything before it.
const BEGIN: &str = "isopod-begin\n";
const END: &str = "isopod-end\n";
const OUTPUT_MAX_BYTES: u64 = 4 << 20;

/// A machine.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::operations) enum Shell {
    Local,
    Remote(Endpoint),
}

impl Shell {
    /// Returns a script's standard output. Its standard error is ours.
    pub(in crate::operations) async fn run(&self, script: &str) -> Result<String> {
        // The shell reads the whole group first, so no command can swallow the rest of the script.
        let input =
            format!("set -e; umask 077\n{{ echo {BEGIN}{script}\necho {END}}} </dev/null; exit\n");
        let mut output = Vec::new();
        match self {
            Self::Remote(endpoint) => {
                let mut stream = endpoint.run_over_ssh(AS_ROOT).context("cannot run ssh")?;
                // A failed login shows as missing output, and `ssh` has said why.
                stream.write_all(input.as_bytes()).await.ok();
                stream.take(OUTPUT_MAX_BYTES).read_to_end(&mut output).await.ok();
            }
            Self::Local => {
                let mut command = tokio::process::Command::new("sh");
                command.args(["-c", AS_ROOT]).stdin(Stdio::piped()).stdout(Stdio::piped());
                let mut child = command.spawn().context("cannot run sh")?;
                if let Some(mut stdin) = child.stdin.take() {
                    // A shell that exits early closes the pipe, and its exit status says why.
                    stdin.write_all(input.as_bytes()).await.ok();
                }
                output = child.wait_with_output().await?.stdout;
            }
        }

        let output = String::from_utf8_lossy(&output);
        let inner = output.split_once(BEGIN).and_then(|(_, rest)| rest.strip_suffix(END));
        inner.map(str::to_owned).with_context(|| format!("a command on {self} has failed"))
    }
}

impl Display for Shell {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local => formatter.write_str("this machine"),
            Self::Remote(endpoint) => endpoint.fmt(formatter),
        }
    }
}

/// Returns the commands that replace a file. The text is passed as it is.
pub(super) fn write_file(path: &str, text: &str) -> String {
    let text = shell_words::quote(text);
    format!("mkdir -p \"$(dirname {path})\"\nprintf %s {text} >{path}.new\nmv {path}.new {path}\n")
}
