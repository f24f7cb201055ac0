//! The actions of probes and lifecycle hooks: exec, HTTP, TCP, gRPC and sleep.

mod network;

use std::time::Duration;

use isopod_cri::{Code, v1};
use isopod_kube_pods::{ContainerSpec, Environment};
use isopod_kube_types::IntOrString;
use isopod_kube_types::core::{
    ExecAction, GRPCAction, LifecycleHandler, Probe, SleepAction, TCPSocketAction,
};

use crate::describe;
use crate::runtime::{CALL_TIMEOUT, call_within};
use crate::worker::Worker;

/// Hooks have no time limit of their own.
const HOOK_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);

/// The result of one probe.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Success,
    /// A success with a remark.
    Warning(String),
    Failure(String),
    /// The probe could not be made, which says nothing about the container.
    Error(String),
}

/// An action that could not be made, or a hook that failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the pod has no IP address")]
    NoAddress,
    #[error("port {0:?} not found")]
    UnknownPort(String),
    #[error("the probe has no handler")]
    NoProbeHandler,
    #[error("invalid handler")]
    NoHookHandler,
    /// The output of a hook's command, or the reason for which it did not run.
    #[error("{0}")]
    Command(String),
    #[error(transparent)]
    Network(#[from] network::Error),
}

impl Error {
    /// Returns the cause without a command's output, which may hold secrets.
    pub(crate) fn for_log(&self) -> String {
        match self {
            Self::Command(_) => "its command has failed".to_owned(),
            error => describe(error),
        }
    }
}

pub(crate) async fn run_probe(
    worker: &Worker,
    id: &str,
    spec: &ContainerSpec,
    probe: &Probe,
) -> Outcome {
    match try_probe(worker, id, spec, probe).await {
        Ok(outcome) => outcome,
        // The container did not answer, which is its own fault.
        Err(Error::Network(error)) => Outcome::Failure(describe(&error)),
        Err(error) => Outcome::Error(describe(&error)),
    }
}

async fn try_probe(
    worker: &Worker,
    id: &str,
    spec: &ContainerSpec,
    probe: &Probe,
) -> Result<Outcome, Error> {
    let limit = Duration::from_secs(probe.timeout_seconds.max(1).unsigned_abs());

    if let Some(ExecAction { command, other: _ }) = probe.exec.as_deref() {
        // As upstream, only variables with a literal value are expanded.
        let literal = spec.env.iter().filter(|variable| variable.value_from.is_none());
        let variables = Environment(
            literal.map(|variable| (variable.name.clone(), variable.value.clone())).collect(),
        );
        let command = command.iter().map(|word| variables.expand(word)).collect();
        Ok(exec(worker, id, command, Some(limit)).await)
    } else if let Some(action) = &probe.http_get {
        let address = address(worker, spec, &action.host, &action.port)?;
        Ok(network::http_get(&worker.agent.http, &address, action, limit).await?)
    } else if let Some(TCPSocketAction { host, port, other: _ }) = probe.tcp_socket.as_deref() {
        let address = address(worker, spec, host, port)?;
        Ok(network::tcp_connect(&address, limit).await?)
    } else if let Some(GRPCAction { port, service, other: _ }) = probe.grpc.as_deref() {
        let address = address(worker, spec, "", &IntOrString::Int(*port))?;
        Ok(network::grpc_check(&address, service.as_deref().unwrap_or_default(), limit).await?)
    } else {
        Err(Error::NoProbeHandler)
    }
}

pub(crate) async fn run_hook(
    worker: &Worker,
    id: &str,
    spec: &ContainerSpec,
    hook: &LifecycleHandler,
) -> Result<(), Error> {
    // The API has `tcpSocket` only for compatibility, and the kubelet fails such a hook too.
    let LifecycleHandler { exec: command, http_get, sleep, tcp_socket: _, other: _ } = hook;

    if let Some(ExecAction { command, other: _ }) = command.as_deref() {
        match exec(worker, id, command.clone(), None).await {
            Outcome::Failure(text) | Outcome::Error(text) => Err(Error::Command(text)),
            Outcome::Success | Outcome::Warning(_) => Ok(()),
        }
    } else if let Some(action) = http_get {
        let address = address(worker, spec, &action.host, &action.port)?;
        // Any response will do.
        network::http_get(&worker.agent.http, &address, action, HOOK_TIMEOUT).await?;
        Ok(())
    } else if let Some(SleepAction { seconds, other: _ }) = sleep.as_deref() {
        tokio::time::sleep(Duration::from_secs(seconds.unsigned_abs())).await;
        Ok(())
    } else {
        Err(Error::NoHookHandler)
    }
}

/// Returns the preStop hook, in which an HTTP request has its host and its port's number.
pub(crate) fn resolved_pre_stop(
    spec: &ContainerSpec,
    pod_ips: &[String],
) -> Option<LifecycleHandler> {
    let mut hook = spec.lifecycle.as_ref()?.pre_stop.as_deref()?.clone();
    if let Some(action) = &mut hook.http_get {
        action.host = host_or_pod(&action.host, pod_ips).ok()?;
        action.port = IntOrString::Int(port_number(spec, &action.port).ok()?);
    }
    Some(hook)
}

async fn exec(worker: &Worker, id: &str, cmd: Vec<String>, limit: Option<Duration>) -> Outcome {
    let seconds = limit.map_or(0, |limit| limit.as_secs().cast_signed());
    let expired = format!("command timed out: {:?} timed out after {seconds}s", cmd.join(" "));
    let request = v1::ExecSyncRequest { container_id: id.to_owned(), cmd, timeout: seconds };
    let limit = limit.map_or(HOOK_TIMEOUT, |limit| limit + CALL_TIMEOUT);

    match call_within(limit, worker.agent.runtime.pods().exec_sync(request)).await {
        Ok(result) if result.exit_code == 0 => Outcome::Success,
        Ok(result) => Outcome::Failure(
            String::from_utf8_lossy(&[result.stdout, result.stderr].concat()).into_owned(),
        ),
        Err(error) if error.code() == Code::DeadlineExceeded => Outcome::Failure(expired),
        Err(error) => Outcome::Error(error.to_string()),
    }
}

/// Returns the `HOST:PORT` of a network action.
fn address(
    worker: &Worker,
    spec: &ContainerSpec,
    host: &str,
    port: &IntOrString,
) -> Result<String, Error> {
    let host = host_or_pod(host, &worker.pod_ips())?;
    let port = port_number(spec, port)?;
    Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

fn host_or_pod(host: &str, pod_ips: &[String]) -> Result<String, Error> {
    if host.is_empty() { pod_ips.first().cloned().ok_or(Error::NoAddress) } else { Ok(host.into()) }
}

fn port_number(spec: &ContainerSpec, port: &IntOrString) -> Result<i64, Error> {
    match port {
        IntOrString::Int(number) => Ok(*number),
        IntOrString::String(name) => {
            let named = spec.ports.iter().find(|it| it.name == *name).map(|it| it.container_port);
            named.or(name.parse().ok()).ok_or_else(|| Error::UnknownPort(name.clone()))
        }
    }
}
