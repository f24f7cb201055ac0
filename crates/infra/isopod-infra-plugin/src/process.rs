//! A plugin's process, and unary gRPC calls to it.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use bytes::Bytes;
use h2::client::SendRequest;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

use crate::error::PluginError;
use crate::log::Log;

const MAGIC_COOKIE: &str = "d602bf8f470bc67ca7faa0386276bbdd4330efaf76d1a219cb4d6991ca9872b2";
const START_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_MESSAGE_BYTES: usize = 256 << 20;
const WINDOW_BYTES: u32 = 16 << 20;
const KEPT_LINES: usize = 40;

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

pub(crate) struct Process {
    pub protocol: u8,
    sender: SendRequest<Bytes>,
    runtime: tokio::runtime::Runtime,
    /// `None` for a plugin that somebody else has started, and that outlives this value.
    child: Option<Running>,
    /// Only this user can reach the socket in it, which is why the connection needs no TLS.
    _directory: Option<tempfile::TempDir>,
}

/// The child, which ends with this value, and the last lines that it wrote outside its log.
struct Running {
    process: Child,
    output: Arc<Mutex<VecDeque<String>>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        // These fail only if the plugin has already exited or been reaped.
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

impl Running {
    fn explain(&self, cause: PluginError) -> PluginError {
        // The last words of a crash arrive just after the connection breaks.
        std::thread::sleep(Duration::from_millis(100));
        let lines = isopod_base::lock(&self.output);
        let output = lines.iter().flat_map(|line| ["\n  ", line]).collect();
        PluginError::WithOutput { cause: cause.into(), output }
    }
}

impl Process {
    pub(crate) fn start(executable: &Path) -> Result<Self, PluginError> {
        let directory = tempfile::Builder::new()
            .prefix("isopod-plugin-")
            .permissions(PermissionsExt::from_mode(0o700))
            .tempdir()?;
        let mut command = Command::new(executable);
        command
            .env("TF_PLUGIN_MAGIC_COOKIE", MAGIC_COOKIE)
            .env("PLUGIN_PROTOCOL_VERSIONS", "5,6")
            .env("PLUGIN_UNIX_SOCKET_DIR", directory.path())
            .env_remove("PLUGIN_CLIENT_CERT");
        let log = Log::from_environment().map_err(PluginError::LogPath)?;
        if log.is_none() {
            // Without these, the SDKs format a trace of every call, which nobody reads.
            let names = [
                "TF_LOG_SDK",
                "TF_LOG_SDK_PROTO",
                "TF_LOG_SDK_FRAMEWORK",
                "TF_LOG_SDK_HELPER_SCHEMA",
            ];
            command.envs(names.map(|name| (name, "off")));
        }
        // In a group of its own the plugin misses Ctrl-C, and finishes what it has begun.
        let mut process = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()?;
        let (stdout, stderr) =
            process.stdout.take().zip(process.stderr.take()).ok_or(PluginError::NoOutput)?;
        let (child, (send, first_line)) =
            (Running { process, output: Arc::default() }, mpsc::channel());
        let output = child.output.clone();
        std::thread::spawn(move || keep_last_lines(stderr, &output, log));
        std::thread::spawn(move || {
            let mut stdout = BufReader::new(stdout);
            let mut line = String::new();
            // A failed read gives an invalid handshake, which the receiver reports unless it has
            // timed out. Later output is discarded, so that the plugin never blocks.
            stdout.by_ref().take(1 << 16).read_line(&mut line).ok();
            send.send(line).ok();
            std::io::copy(&mut stdout, &mut std::io::sink()).ok();
        });
        let line = first_line.recv_timeout(START_TIMEOUT).map_err(|_| PluginError::Silent)?;
        let mut process = Self::attach(line.trim()).map_err(|failure| child.explain(failure))?;
        process.child = Some(child);
        process._directory = Some(directory);
        Ok(process)
    }

    /// Connects to a running plugin, given the line that it prints when it starts.
    pub(crate) fn attach(handshake: &str) -> Result<Self, PluginError> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let (protocol, sender) = runtime.block_on(connect(handshake))?;
        Ok(Self { protocol, sender, runtime, child: None, _directory: None })
    }

    pub(crate) fn id(&self) -> Option<u32> {
        self.child.as_ref().map(|child| child.process.id())
    }

    pub(crate) fn call(&self, method: &str, request: &[u8]) -> Result<Bytes, PluginError> {
        self.runtime
            .block_on(self.unary(&format!("tfplugin{}.Provider/{method}", self.protocol), request))
            .map_err(|failure| match &self.child {
                Some(child) => child.explain(failure),
                None => failure,
            })
    }

    async fn unary(&self, path: &str, message: &[u8]) -> Result<Bytes, PluginError> {
        let request = http::Request::post(format!("http://localhost/{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let (response, mut stream) =
            self.sender.clone().ready().await?.send_request(request, false)?;
        stream.send_data(
            [&[0], &u32::try_from(message.len())?.to_be_bytes()[..], message].concat().into(),
            true,
        )?;
        let (head, mut body) = response.await?.into_parts();
        let mut received = Vec::new();
        while let Some(chunk) = body.data().await.transpose()? {
            body.flow_control().release_capacity(chunk.len())?;
            received.extend_from_slice(&chunk);
            if received.len() > MAX_MESSAGE_BYTES {
                return Err(PluginError::TooLarge);
            }
        }
        let trailers = body.trailers().await?.unwrap_or(head.headers);
        let field =
            |name| trailers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        if field("grpc-status") != "0" || received.len() < 5 {
            return Err(PluginError::Status {
                code: field("grpc-status").into(),
                message: field("grpc-message").into(),
            });
        }
        Ok(Bytes::from(received).slice(5..))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.child.is_none() {
            return;
        }
        self.runtime.block_on(async {
            tokio::time::timeout(STOP_TIMEOUT, self.unary("plugin.GRPCController/Shutdown", &[]))
                .await
                .ok()
        });
    }
}

/// Connects as the line `1|PROTOCOL|NETWORK|ADDRESS|grpc|CERTIFICATE` says.
async fn connect(line: &str) -> Result<(u8, SendRequest<Bytes>), PluginError> {
    let fields: Vec<&str> = line.split('|').collect();
    let ["1", protocol @ ("5" | "6"), network, address, "grpc", rest @ ..] = &fields[..] else {
        return Err(PluginError::Handshake(line.to_string()));
    };
    let mut stream: Box<dyn Stream> = match *network {
        "unix" => Box::new(UnixStream::connect(address).await?),
        _ => Box::new(TcpStream::connect(address.parse::<std::net::SocketAddr>()?).await?),
    };
    if let Some(certificate) = rest.first().filter(|certificate| !certificate.is_empty()) {
        let connector = crate::tls::connector(
            BASE64_STANDARD_NO_PAD.decode(certificate.trim_end_matches('='))?,
        )?;
        stream = Box::new(connector.connect("localhost".try_into()?, stream).await?);
    }
    let (sender, connection) = h2::client::Builder::new()
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .handshake(stream)
        .await?;
    tokio::spawn(connection);
    Ok((protocol.parse()?, sender))
}

/// Keeps what a crash prints. Log records, which may hold secrets, go only to `log`.
fn keep_last_lines(stream: impl Read, lines: &Mutex<VecDeque<String>>, mut log: Option<Log>) {
    let mut crashed = false;
    for line in BufReader::new(stream)
        .split(b'\n')
        .map_while(Result::ok)
        .inspect(|line| log.iter_mut().for_each(|log| log.write(line)))
        .filter(|line| !line.starts_with(b"{") && !line.starts_with(b"20"))
    {
        let mut lines = isopod_base::lock(lines);
        // Go prints the cause of a crash first, so the start of its report is what counts.
        if !crashed && (line.starts_with(b"panic: ") || line.starts_with(b"fatal error: ")) {
            crashed = true;
            lines.clear();
        }
        if lines.len() == KEPT_LINES && !crashed {
            lines.pop_front();
        }
        if lines.len() < KEPT_LINES {
            lines.push_back(String::from_utf8_lossy(&line).into_owned());
        }
    }
}
