//! `port-forward`.

use std::io::Write;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use isopod_command::output::stdout;
use isopod_command::{Operands, text};
use isopod_kube_client::{Object, Resource};
use isopod_kube_inspect::Api;
use isopod_streams::Stream;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::inspect::find_pod;
use crate::session::{CONNECTION, Session};
use crate::{Action, say};

pub(crate) static PORT_FORWARD: Action = Action {
    names: &["port-forward"],
    usage: "POD|TYPE/NAME [LOCAL:]REMOTE...",
    summary: "Forward local ports to a pod",
    examples: &[("port-forward service/web 8080:80", "Reach a Service's pod at 127.0.0.1:8080")],
    flags: &[CONNECTION, &[text("address", ' ', "Address to listen on").default("127.0.0.1")]],
    operands: Operands::AtLeast(2),
    run: |(), flags| crate::run(flags, port_forward),
    ..Action::DEFAULT
};

pub(crate) const BUFFER_BYTES: usize = 32 << 10;

async fn port_forward(session: Session) -> Result<()> {
    let (named, pod) = find_pod(&session, &session.flags.operands[0]).await?;
    if pod["status"]["phase"] != "Running" {
        bail!(
            "unable to forward port because pod is not running. Current status={}",
            pod["status"]["phase"].text()
        );
    }
    let mut listeners = tokio::task::JoinSet::new();
    for operand in &session.flags.operands[1..] {
        let (local, remote) = operand.split_once(':').unwrap_or((operand, operand));
        let (shown, port) = resolve_port(&named, &pod, remote)
            .with_context(|| format!("{} has no port {remote:?}", session.flags.operands[0]))?;
        let local = if local == remote {
            shown
        } else if local.is_empty() {
            0
        } else {
            local.parse().context("invalid local port")?
        };
        let host = session.flags.get("address").unwrap_or("127.0.0.1");
        let bound = listen(host, local).await;
        for listener in bound.with_context(|| format!("unable to listen on port {local}"))? {
            say(format!("Forwarding from {} -> {port}", listener.local_addr()?))?;
            listeners.spawn(serve(
                listener,
                session.client.clone(),
                format!("{}/portforward?ports={port}", Resource::PODS.path(&pod.key())),
            ));
        }
        stdout().flush()?;
    }
    listeners.join_next().await.context("no port is forwarded")??
}

/// Listens at each address of a host that this machine has, all on one port.
async fn listen(host: &str, mut port: u16) -> Result<Vec<TcpListener>> {
    let mut listeners = Vec::new();
    let mut failure = None;
    for ip in isopod_http::lookup(host).await? {
        match TcpListener::bind((ip, port)).await {
            Ok(listener) => {
                port = listener.local_addr()?.port();
                listeners.push(listener);
            }
            // `localhost` may mean an address of a family that the machine does not have.
            Err(error) => failure = Some(error),
        }
    }
    match failure {
        Some(error) if listeners.is_empty() => Err(error.into()),
        _ => Ok(listeners),
    }
}

/// Returns the number of the named object's port, and of the pod's port behind it.
fn resolve_port(named: &Value, pod: &Value, port: &str) -> Option<(u16, u16)> {
    let number = |value: &Value| match value.as_str() {
        Some(name) => name.parse().ok().or_else(|| {
            let mut declared =
                pod["spec"]["containers"].items().iter().flat_map(|own| own["ports"].items());
            declared.find(|own| own["name"] == name)?["containerPort"].int().try_into().ok()
        }),
        None => u16::try_from(value.int()).ok(),
    };
    if named["kind"] != "Service" {
        return number(&port.into()).map(|port| (port, port));
    }
    let found = named["spec"]["ports"]
        .items()
        .iter()
        .find(|own| own["name"] == port || port.parse() == Ok(own["port"].int()))?;
    number(&found["port"]).zip(number(&found["targetPort"]))
}

async fn serve(listener: TcpListener, client: Api, path: String) -> Result<()> {
    loop {
        let (socket, _) = listener.accept().await?;
        let (client, path) = (client.clone(), path.clone());
        tokio::spawn(
            async move { forward(socket, &client, &path).await.inspect_err(crate::report) },
        );
    }
}

async fn forward(mut socket: TcpStream, client: &Api, path: &str) -> Result<()> {
    let [Stream { mut input, output }, mut errors] =
        client.channels(path, "v4.channel.k8s.io").await?;
    // Each channel's first message repeats the port.
    tokio::join!(input.recv(), errors.input.recv());
    let (mut reader, mut writer) = socket.split();
    let upload = async {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let length @ 1.. = reader.read(&mut buffer).await? {
            output.send(Bytes::copy_from_slice(&buffer[..length])).await?;
        }
        // This protocol cannot close one direction, so the answer gets a moment to arrive.
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        anyhow::Ok(())
    };
    let download = async {
        while let Some(chunk) = input.recv().await {
            writer.write_all(&chunk).await?;
        }
        errors.input.try_recv().map_or(Ok(()), |text| bail!("{}", String::from_utf8_lossy(&text)))
    };
    tokio::select! {
        result = upload => result,
        result = download => result,
    }
}
