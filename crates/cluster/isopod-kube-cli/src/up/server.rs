//! Finds the cluster for `up` and `down`, and starts the local one.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_command::Parsed;
use isopod_kube_client::{Client, Config, default_data_directory};
use serde_json::Value;

use crate::{kubeconfig, pki};

pub(super) const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns whether the command is for this machine's own server.
pub(super) fn is_local(flags: &Parsed) -> bool {
    let named = flags.get("kubeconfig").map(Into::into).or_else(|| std::env::var_os("KUBECONFIG"));
    let local = default_data_directory().join(kubeconfig::FILE_NAME);
    named.is_none_or(|path| path.is_empty() || path == local.as_os_str())
}

/// Returns a client and the default namespace. `~/.kube/config` is not read unless it is named: its
/// current context may be a production cluster.
pub(super) async fn connect(flags: &Parsed, may_start: bool) -> Result<(Client, String)> {
    let local = default_data_directory().join(kubeconfig::FILE_NAME);
    let path = flags.get("kubeconfig").map(PathBuf::from).or(is_local(flags).then_some(local));
    let attempt = async || -> Result<(Client, String)> {
        let config = Config::load(path.as_deref(), flags.get("context"))?;
        let client = Client::new(&config, super::MANAGER)?;
        client.send(Method::GET, "/version", &Value::Null).await?;
        Ok((client, flags.get("namespace").unwrap_or(&config.namespace).to_owned()))
    };
    let first = attempt().await;
    if first.is_ok() || !may_start || !is_local(flags) || flags.given("context") {
        return first;
    }
    let log = log_path();
    let (mut server, began) = (start(&log)?, Instant::now());
    while server.try_wait()?.is_none() && began.elapsed() < START_TIMEOUT {
        if let Ok(connected) = attempt().await {
            return Ok(connected);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    bail!("the local cluster did not start; see {}", log.display())
}

/// Returns the log of a server that `up` has started.
pub(super) fn log_path() -> PathBuf {
    default_data_directory().join("server.log")
}

fn start(log: &Path) -> Result<std::process::Child> {
    anyhow::ensure!(
        rustix::process::geteuid().is_root(),
        "no cluster runs here, and a node needs root: use sudo, or set KUBECONFIG"
    );
    let data = default_data_directory();
    anyhow::ensure!(
        !data.join("agent/cred").exists() || data.join(kubeconfig::FILE_NAME).exists(),
        "this machine has joined a cluster as an agent: pass a server's kubeconfig with --kubeconfig"
    );
    pki::create_private_directory(&data)?;
    let file = std::fs::File::options().create(true).append(true).open(log);
    let file = file.with_context(|| format!("cannot open {}", log.display()))?;
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("server").current_dir("/").stdin(Stdio::null()).stdout(Stdio::null()).stderr(file);
    let server = command.process_group(0).spawn()?;
    writeln!(
        std::io::stderr(),
        "Started isopod server as process {}; its log is {}",
        server.id(),
        log.display()
    )?;
    Ok(server)
}
