//! Commands in a project's pods. `isopod kubectl` carries their streams and their terminal.

use std::io::Write;
use std::os::fd::AsRawFd;

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_compose_executor::Labeled;
use isopod_kube_client::Config;
use rustix::fs::{MemfdFlags, memfd_create};
use serde_json::json;

use crate::Deployed;

/// A command for a pod of a service.
#[derive(Clone, Copy)]
pub struct Exec<'a> {
    /// The service.
    pub service: &'a str,
    /// The program and its arguments.
    pub command: &'a [String],
    /// Whether it gets standard input.
    pub has_input: bool,
    /// Whether it gets a terminal.
    pub has_terminal: bool,
}

impl Deployed {
    /// Runs a command in the replica with this number, or in any that runs.
    pub async fn exec(&self, exec: Exec<'_>, index: Option<i64>) -> Result<()> {
        let service = exec.service;
        let mut running = self.containers().await?;
        running.retain(|pod| pod.service() == service && pod.state == "running");
        running.retain(|pod| index.is_none_or(|index| i64::from(pod.number()) == index));

        let pod = running.first().with_context(|| match index {
            Some(index) => format!("service {service:?} is not running container #{index}"),
            None => format!("service {service:?} is not running"),
        })?;
        self.exec_in(pod.name(), exec).await
    }

    pub(crate) async fn exec_in(&self, pod: &str, exec: Exec<'_>) -> Result<()> {
        let mut words = vec!["exec".to_owned(), format!("--namespace={}", self.query.namespace)];
        words.extend(exec.has_input.then(|| "--stdin".to_owned()));
        words.extend(exec.has_terminal.then(|| "--tty".to_owned()));
        words.extend(["--quiet", pod, "--"].map(str::to_owned));
        words.extend_from_slice(exec.command);
        run_kubectl(&self.connection.config, &words).await
    }
}

/// Runs `isopod kubectl` while this process keeps the tunnel open. Its failure is a [`crate::Exit`].
pub(super) async fn run_kubectl(config: &Config, words: &[String]) -> Result<()> {
    // The key never reaches the disk.
    let mut file = std::fs::File::from(memfd_create("kubeconfig", MemfdFlags::CLOEXEC)?);
    file.write_all(kubeconfig(config).as_bytes())?;
    let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());

    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.arg0("isopod").arg("kubectl").args(words).env("KUBECONFIG", path);
    match command.status().await.context("cannot run kubectl")?.code() {
        Some(0) => Ok(()),
        code => Err(crate::Exit(code.unwrap_or(1)).into()),
    }
}

fn kubeconfig(config: &Config) -> String {
    let (chain, key) = config.identity.clone().unwrap_or_default();
    let cluster = json!({
        "server": config.server,
        "certificate-authority-data": STANDARD.encode(config.ca.as_deref().unwrap_or_default()),
        "insecure-skip-tls-verify": config.is_insecure,
        "tls-server-name": config.tls_server_name,
    });
    let user = json!({
        "client-certificate-data": STANDARD.encode(chain),
        "client-key-data": STANDARD.encode(key),
        "token": config.token,
        "tokenFile": config.token_file,
    });
    let context = json!({"cluster": "default", "user": "default", "namespace": config.namespace});

    json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "default",
        "clusters": [{"name": "default", "cluster": cluster}],
        "contexts": [{"name": "default", "context": context}],
        "users": [{"name": "default", "user": user}],
    })
    .to_string()
}
