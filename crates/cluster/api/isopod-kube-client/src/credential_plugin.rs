//! A kubeconfig's `exec`: a program that prints an ExecCredential.

use std::io;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};

use serde::Deserialize;
use serde_json::json;

use crate::kubeconfig::Text;

/// A plugin that gave no credential.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PluginError {
    #[error("cannot run the credential plugin {name}")]
    Spawn { name: String, source: io::Error },
    #[error("the credential plugin {name} gave no credential ({status})")]
    NoCredential { name: String, status: ExitStatus },
}

/// The command line and the environment of a plugin.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Exec {
    api_version: Option<String>,
    command: String,
    args: Option<Vec<String>>,
    env: Option<Vec<Variable>>,
}

#[derive(Deserialize)]
struct Variable {
    name: String,
    value: Option<String>,
}

#[derive(Deserialize)]
struct ExecCredential {
    status: Credential,
}

/// A token, or a certificate and its key in PEM.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Credential {
    pub(crate) token: Text,
    pub(crate) client_certificate_data: Text,
    pub(crate) client_key_data: Text,
}

impl Exec {
    /// Runs the plugin once. A command with a slash is relative to `directory`.
    pub(crate) fn run(&self, directory: &Path) -> Result<Credential, PluginError> {
        let name = self.command.clone();
        let program = if name.contains('/') { directory.join(&name) } else { name.clone().into() };
        let request = json!({
            "apiVersion": self.api_version,
            "kind": "ExecCredential",
            "spec": {"interactive": false},
        });
        let variables = self.env.iter().flatten();

        let output = Command::new(program)
            .args(self.args.iter().flatten())
            .envs(variables.map(|entry| (&entry.name, entry.value.as_deref().unwrap_or_default())))
            .env("KUBERNETES_EXEC_INFO", request.to_string())
            .stderr(Stdio::inherit())
            .output()
            .map_err(|source| PluginError::Spawn { name: name.clone(), source })?;

        match serde_json::from_slice::<ExecCredential>(&output.stdout) {
            Ok(credential) if output.status.success() => Ok(credential.status),
            _ => Err(PluginError::NoCredential { name, status: output.status }),
        }
    }
}
