//! `exec` and `port-forward`, over WebSocket channels.

use std::io::{Read, Write};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, header};
use isopod_command::output::{Out, stderr, stdout};
use isopod_command::{Operands, boolean, text};
use isopod_kube_client::{Client, Object, Resource};
use isopod_streams::{CHANNELS_V5, Output, Role, Stream, channels};
use rustix::termios::{self, OptionalActions, Termios};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};

use crate::inspect::{default_container, find_pod};
use crate::session::{CONNECTION, Session};
use crate::{Action, Exit, notice, say};

pub(crate) static EXEC: Action = Action {
    names: &["exec"],
    usage: "POD|TYPE/NAME -- COMMAND [ARGUMENT...]",
    summary: "Run a command in a container",
    examples: &[("exec -it deployment/web -- sh", "Open a shell")],
    flags: &[
        CONNECTION,
        &[
            text("container", 'c', "Container (default: the pod's default one)"),
            boolean("stdin", 'i', "Pass standard input on"),
            boolean("tty", 't', "Give the command a terminal"),
        ],
    ],
    operands: Operands::AtLeast(2),
    run: |(), flags| crate::run(flags, exec),
    ..Action::DEFAULT
};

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

const BUFFER_BYTES: usize = 32 << 10;

/// Keeps the terminal raw, and holds its earlier settings.
struct RawMode(Termios);

impl RawMode {
    fn enter() -> Option<Self> {
        let before = termios::tcgetattr(std::io::stdin()).ok()?;
        let mut raw = before.clone();
        raw.make_raw();
        termios::tcsetattr(std::io::stdin(), OptionalActions::Now, &raw).ok().map(|()| Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        termios::tcsetattr(std::io::stdin(), OptionalActions::Now, &self.0).ok();
    }
}

async fn connect<const COUNT: usize>(
    client: &Client,
    path: &str,
    protocol: &'static str,
) -> Result<[Stream; COUNT]> {
    let fixed = [
        (header::CONNECTION, "Upgrade"),
        (header::UPGRADE, "websocket"),
        (header::SEC_WEBSOCKET_VERSION, "13"),
        (header::SEC_WEBSOCKET_PROTOCOL, protocol),
    ];
    let mut headers: HeaderMap =
        fixed.map(|(name, value)| (name, HeaderValue::from_static(value))).into_iter().collect();
    // Hexadecimal digits are base64 too, and with this ending they decode to 16 bytes.
    headers.insert(
        header::SEC_WEBSOCKET_KEY,
        format!("{}A==", &isopod_base::id::full()[..21]).parse()?,
    );
    let (_, connection) = client.upgrade(Method::GET, path, headers).await?;
    Ok(channels(Box::new(connection), Role::Client, COUNT as u8)
        .await
        .try_into()
        .expect("as many as were asked for"))
}

async fn exec(session: Session) -> Result<()> {
    let (flags, pod) = (&session.flags, find_pod(&session, &session.flags.operands[0]).await?.1);
    let has_input = flags.on("stdin");
    let has_terminal = flags.on("tty") && has_input && termios::isatty(std::io::stdin());
    if flags.on("tty") && has_input && !has_terminal {
        notice("Unable to use a TTY - input is not a terminal or the right kind of file");
    }
    let container = isopod_http::encode(flags.get("container").unwrap_or(default_container(&pod)));
    let command: String = flags.operands[1..]
        .iter()
        .map(|word| format!("&command={}", isopod_http::encode(word)))
        .collect();
    let query = format!(
        "container={container}&stdin={has_input}&stdout=true&stderr={}&tty={has_terminal}{command}",
        !has_terminal
    );
    let path = format!("{}/exec?{query}", Resource::PODS.path(&pod.key()));
    let [input, output, errors, mut status, sizes] =
        connect(&session.client, &path, CHANNELS_V5).await?;
    let _raw = has_terminal.then(RawMode::enter);
    if has_terminal {
        tokio::spawn(send_sizes(sizes.output.clone()));
    }
    if has_input {
        let (runtime, input) = (tokio::runtime::Handle::current(), input.output.clone());
        std::thread::spawn(move || runtime.block_on(send_input(input)));
    }
    tokio::try_join!(copy(output, stdout()), copy(errors, stderr()))?;
    let mut text = Vec::new();
    while let Some(chunk) = status.input.recv().await {
        text.extend(chunk);
    }
    let status: Value = serde_json::from_slice(&text)
        .ok()
        .context("the connection ended before the command did")?;
    let mut causes = status["details"]["causes"].items().iter();
    match causes
        .find(|own| own["reason"] == "ExitCode")
        .and_then(|own| own["message"].text().parse().ok())
    {
        Some(code) => Err(Exit(code).into()),
        None if status["status"] == "Success" => Ok(()),
        None => bail!("{}", status["message"].text()),
    }
}

async fn copy(mut stream: Stream, mut out: Out) -> std::io::Result<()> {
    while let Some(chunk) = stream.input.recv().await {
        out.write_all(&chunk)?;
        out.flush()?;
    }
    Ok(())
}

/// Reads block, so this needs a thread of its own.
async fn send_input(input: Output) -> std::io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Ok(length @ 1..) = std::io::stdin().read(&mut buffer) {
        input.send(Bytes::copy_from_slice(&buffer[..length])).await?;
    }
    input.end().await;
    Ok(())
}

async fn send_sizes(sizes: Output) -> std::io::Result<()> {
    let mut changes = signal(SignalKind::window_change())?;
    while let Some((height, width)) = stdout().size() {
        sizes.send(json!({"Width": width, "Height": height}).to_string().into()).await?;
        changes.recv().await;
    }
    Ok(())
}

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
        let address = session.flags.get("address").unwrap_or("127.0.0.1");
        let listener = TcpListener::bind((address, local))
            .await
            .with_context(|| format!("unable to listen on port {local}"))?;
        say(format!("Forwarding from {} -> {port}", listener.local_addr()?))?;
        stdout().flush()?;
        listeners.spawn(serve(
            listener,
            session.client.clone(),
            format!("{}/portforward?ports={port}", Resource::PODS.path(&pod.key())),
        ));
    }
    listeners.join_next().await.context("no port is forwarded")??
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

async fn serve(listener: TcpListener, client: Client, path: String) -> Result<()> {
    loop {
        let (socket, _) = listener.accept().await?;
        let (client, path) = (client.clone(), path.clone());
        tokio::spawn(
            async move { forward(socket, &client, &path).await.inspect_err(crate::report) },
        );
    }
}

async fn forward(mut socket: TcpStream, client: &Client, path: &str) -> Result<()> {
    let [Stream { mut input, output }, mut errors] =
        connect(client, path, "v4.channel.k8s.io").await?;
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
