//! The cluster of a machine behind `ssh://`, reached without a port open to the network.
//!
//! The user's `ssh` runs `isopod kube-project dial` there, once for each connection. The client
//! writes one [`Request`] and reads one [`Reply`], each a line of JSON. After [`Purpose::Relay`] the
//! streams carry TLS to the API server. The credentials stay in memory.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_client::{Endpoint, Transport};
use isopod_command::{Dialect, Syntax};
use isopod_http::Url;
use isopod_kube_client::{Client, Config};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, copy,
    copy_bidirectional,
};
use tokio::net::{TcpListener, TcpStream};

use super::server::{self, Connection, Policy};
use crate::Address;

const VERSION: u32 = 1;
const LINE_MAX_BYTES: u64 = 1 << 20;
/// A server with Docker, or with an isopod that lacks the cluster, says so. Only a failure ends without a reply.
const SCRIPT: &str = r#"isopod server --help >/dev/null 2>&1 || exec echo '"Absent"'; exec isopod kube-project dial 2>/dev/null"#;

type Stream = BufReader<Box<dyn Transport>>;

#[derive(Clone, Serialize, Deserialize)]
struct Request {
    version: u32,
    /// `--kubeconfig` and `--context`, which name a file on the server.
    flags: Vec<String>,
    purpose: Purpose,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Purpose {
    Describe(Policy),
    Relay,
    Warn,
}

#[derive(Serialize, Deserialize)]
enum Reply {
    Described(Box<Access>),
    /// The machine is no node, which [`Policy::OwnOnly`] requires.
    Absent,
    Relaying,
    Warnings(Vec<String>),
    Failed(String),
}

/// A kubeconfig's settings, with its files read. Certificates and keys are in PEM.
#[derive(Serialize, Deserialize)]
struct Access {
    server_name: String,
    namespace: String,
    ca: Option<String>,
    identity: Option<(String, String)>,
    token: Option<String>,
    node: Option<String>,
}

impl Request {
    fn new(address: &Address, purpose: Purpose) -> Self {
        let flags = address.kubeconfig_flags().map(|(name, value)| format!("--{name}={value}"));
        Self { version: VERSION, flags: flags.collect(), purpose }
    }
}

/// Connects to a server's cluster. The tunnel lasts as long as the runtime.
pub(super) async fn open(
    host: &Endpoint,
    address: &Address,
    policy: Policy,
) -> Result<Option<Connection>> {
    let request = Request::new(address, Purpose::Describe(policy));

    let access = match dial(host, &request).await?.0 {
        Some(Reply::Described(access)) => access,
        Some(Reply::Failed(cause)) => bail!("on {host}: {cause}"),
        Some(Reply::Absent) if policy == Policy::OwnOnly => return Ok(None),
        _ => bail!("{host} did not answer: check that ssh logs in, and that its isopod is current"),
    };

    let listener = TcpListener::bind("127.0.0.1:0").await.context("cannot listen for a tunnel")?;
    let Access { server_name, namespace, ca, identity, token, node } = *access;
    let config = Config {
        server: format!("https://{}", listener.local_addr()?),
        namespace,
        ca: ca.map(String::into_bytes),
        tls_server_name: Some(server_name),
        identity: identity.map(|(chain, key)| (chain.into_bytes(), key.into_bytes())),
        token,
        ..Config::default()
    };

    // A login may take longer than the client waits for a connection, so the first is made before.
    let request = Request { purpose: Purpose::Relay, ..request };
    let first = relay(host, &request).await;
    tokio::spawn(forward(listener, host.clone(), request, first));

    let client = Client::new(&config, super::MANAGER)?;
    Ok(Some(Connection { client, config, node, host: Some(host.clone()) }))
}

/// Returns a server's warnings about its firewall and its backups.
pub(super) async fn warnings(host: &Endpoint, address: &Address) -> Vec<String> {
    match dial(host, &Request::new(address, Purpose::Warn)).await {
        Ok((Some(Reply::Warnings(lines)), _)) => lines,
        // An older isopod refuses the request, and ssh reports a failed login itself.
        Ok(_) => Vec::new(),
        Err(error) => vec![format!("{error:#}")],
    }
}

async fn dial(host: &Endpoint, request: &Request) -> Result<(Option<Reply>, Stream)> {
    let mut stream = BufReader::new(host.run_over_ssh(SCRIPT).context("cannot run ssh")?);
    // A server without the command may have ended already.
    write_line(&mut stream, request).await.ok();
    let reply = read_line(&mut stream).await;
    Ok((reply.with_context(|| format!("invalid answer from {host}"))?, stream))
}

/// Returns a stream to the API server. The client reports a connection that ends without one.
async fn relay(host: &Endpoint, request: &Request) -> Option<Stream> {
    let cause = match dial(host, request).await {
        Ok((Some(Reply::Relaying), stream)) => return Some(stream),
        Ok((Some(Reply::Failed(cause)), _)) => cause,
        Ok(_) => "it did not answer".to_owned(),
        Err(error) => format!("{error:#}"),
    };
    tracing::debug!(%host, "cannot reach the API server: {cause}");
    None
}

/// Gives each connection its own `ssh`. As with `ssh -L`, other users can connect too, and get
/// no further than anyone who reaches the API server.
async fn forward(
    listener: TcpListener,
    host: Endpoint,
    request: Request,
    mut first: Option<Stream>,
) {
    while let Ok((mut local, _)) = listener.accept().await {
        let host = host.clone();
        let request = request.clone();
        let ready = first.take();
        tokio::spawn(async move {
            local.set_nodelay(true).ok();
            let remote = match ready {
                Some(stream) => Some(stream),
                None => relay(&host, &request).await,
            };
            if let Some(mut remote) = remote {
                copy_bidirectional(&mut local, &mut remote).await.ok();
            }
        });
    }
}

/// Answers one request on the standard streams.
pub(super) async fn serve() -> Result<()> {
    let mut input = BufReader::new(tokio::io::stdin());
    let mut output = tokio::io::stdout();

    let (reply, relayed) = match answer(&mut input).await {
        Ok(answer) => answer,
        Err(error) => (Reply::Failed(isopod_base::chain(error.as_ref()).to_string()), None),
    };
    write_line(&mut output, &reply).await?;

    if let Some(stream) = relayed {
        let (mut from_server, mut to_server) = stream.into_split();
        tokio::select! {
            sent = copy(&mut input, &mut to_server) => sent?,
            received = copy(&mut from_server, &mut output) => received?,
        };
    }
    Ok(())
}

async fn answer(input: &mut (impl AsyncBufRead + Unpin)) -> Result<(Reply, Option<TcpStream>)> {
    let different = "this isopod and the client's differ too much: upgrade the older one";
    let request: Option<Request> = read_line(input).await.context(different)?;
    let request = request.filter(|request| request.version == VERSION).context(different)?;
    let syntax = Syntax::new(Dialect::Pflag);
    let flags = isopod_command::parse(syntax, &[super::FLAGS], &request.flags, false);
    let address = Address::from_flags(&flags.map_err(|_| anyhow!(different))?)?;

    match request.purpose {
        Purpose::Describe(policy) => match server::connect_here(&address, policy).await? {
            Some(connection) => Ok((Reply::Described(describe(connection)?.into()), None)),
            None => Ok((Reply::Absent, None)),
        },
        Purpose::Warn => {
            let mut lines = Vec::from_iter(crate::firewall::warning(&address).await);
            let cluster = isopod_kube_client::default_data_directory();
            lines.extend(cluster.parent().and_then(isopod_release::backup_warning));
            Ok((Reply::Warnings(lines), None))
        }
        Purpose::Relay => {
            let url = Url::parse(&address.load_config()?.server)?;
            let addresses =
                isopod_dns::lookup_with_port(&format!("{}:{}", url.host(), url.port()))?;
            let stream = TcpStream::connect(&addresses[..]).await?;
            stream.set_nodelay(true)?;
            Ok((Reply::Relaying, Some(stream)))
        }
    }
}

fn describe(Connection { config, node, .. }: Connection) -> Result<Access> {
    let url = Url::parse(&config.server)?;
    ensure!(
        config.server.starts_with("https://") && url.target() == "/" && !config.is_insecure,
        "only a verified https://HOST:PORT is reached through SSH, and the kubeconfig has {url}"
    );

    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let read = |path: PathBuf| std::fs::read_to_string(path).map(|it| it.trim().to_owned());
    Ok(Access {
        server_name: config.tls_server_name.unwrap_or_else(|| bare_host(&url).to_owned()),
        namespace: config.namespace,
        ca: config.ca.map(text),
        identity: config.identity.map(|(chain, key)| (text(chain), text(key))),
        token: config.token_file.map(read).transpose()?.or(config.token),
        node,
    })
}

fn bare_host(url: &Url) -> &str {
    url.host().trim_matches(['[', ']'])
}

async fn write_line(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &impl Serialize,
) -> Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    stream.write_all(&line).await?;
    Ok(stream.flush().await?)
}

/// Returns `None` if the stream ends without a byte.
async fn read_line<T: DeserializeOwned>(
    stream: &mut (impl AsyncBufRead + Unpin),
) -> Result<Option<T>> {
    let mut line = Vec::new();
    // A peer that ends without reading resets the stream.
    stream.take(LINE_MAX_BYTES).read_until(b'\n', &mut line).await.ok();
    Ok((!line.is_empty()).then(|| serde_json::from_slice(&line)).transpose()?)
}
