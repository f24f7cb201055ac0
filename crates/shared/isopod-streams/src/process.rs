//! The server's streams of an exec or attach session.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use tokio::sync::mpsc::Receiver;

use crate::spdy::Acceptor;
use crate::{Connection, Output, Protocol, Role, Stream, channels};

/// The names of the streams in SPDY, in the order of their WebSocket channels.
const NAMES: [&str; 5] = ["stdin", "stdout", "stderr", "error", "resize"];
const CREATION_TIMEOUT: Duration = Duration::from_secs(30);

/// The streams that a client asked for.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessOptions {
    /// Standard input.
    pub stdin: bool,
    /// Standard output.
    pub stdout: bool,
    /// Standard error.
    pub stderr: bool,
    /// Whether the process has a terminal.
    pub tty: bool,
}

/// The streams of a session.
#[derive(Debug)]
pub struct Process {
    /// Standard input.
    pub stdin: Option<Receiver<Bytes>>,
    /// Standard output.
    pub stdout: Option<Output>,
    /// Standard error.
    pub stderr: Option<Output>,
    /// Terminal sizes: see [`parse_size`].
    pub resize: Option<Receiver<Bytes>>,
    /// The stream that [`Process::finish`] reports on.
    pub status: Output,
    protocol: Protocol,
}

/// Waits for the client's streams; `None` if it does not open them.
pub async fn accept_process(
    connection: Connection,
    protocol: Protocol,
    options: ProcessOptions,
) -> Option<Process> {
    let expected = [options.stdin, options.stdout, options.stderr, true, options.tty];
    let mut streams: [Option<Stream>; 5] = Default::default();
    if protocol == Protocol::Spdy {
        let mut acceptor = Acceptor::new(connection);
        while streams.iter().zip(expected).any(|(stream, expected)| expected && stream.is_none()) {
            let (headers, stream) =
                tokio::time::timeout(CREATION_TIMEOUT, acceptor.next()).await.ok()??;
            let name = headers.get("streamtype")?;
            streams[NAMES.iter().position(|known| known == name)?] = Some(stream);
        }
    } else {
        for (index, stream) in channels(connection, Role::Server, 5).await.into_iter().enumerate() {
            streams[index] = expected[index].then_some(stream);
        }
    }
    let [stdin, stdout, stderr, status, resize] = streams;
    Some(Process {
        stdin: stdin.map(|stream| stream.input),
        stdout: stdout.map(|stream| stream.output),
        stderr: stderr.map(|stream| stream.output),
        resize: resize.map(|stream| stream.input),
        status: status?.output,
        protocol,
    })
}

impl Process {
    /// Reports the exit code, or why the process did not run, and closes the connection.
    pub async fn finish(self, outcome: Result<i32, String>) {
        for output in self.stdout.iter().chain(&self.stderr) {
            output.end().await;
        }
        let status = match outcome {
            Ok(0) => json!({"metadata": {}, "status": "Success"}),
            Ok(code) => json!({"metadata": {}, "status": "Failure", "reason": "NonZeroExitCode",
                "message": format!("command terminated with non-zero exit code: {code}"),
                "details": {"causes": [{"reason": "ExitCode", "message": code.to_string()}]}}),
            Err(cause) => json!({"metadata": {}, "status": "Failure", "reason": "InternalError",
                "message": format!("Internal error occurred: {cause}"), "code": 500}),
        };
        let text = match self.protocol {
            Protocol::ChannelsV1 => status["message"].as_str().unwrap_or_default().to_owned(),
            _ => status.to_string(),
        };
        // The client may have left.
        let _ = self.status.send(text.into()).await;
        self.status.end().await;
    }
}

/// Returns the height and the width of the last size in a message of the resize stream.
#[must_use]
pub fn parse_size(message: &[u8]) -> Option<(u16, u16)> {
    let size = serde_json::Deserializer::from_slice(message)
        .into_iter::<Value>()
        .map_while(Result::ok)
        .last()?;
    let side = |name: &str| u16::try_from(size[name].as_u64()?).ok();
    side("Height").zip(side("Width"))
}
