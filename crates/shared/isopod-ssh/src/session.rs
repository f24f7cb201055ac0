//! Remote commands.

use std::io::{self, Read};
use std::time::{Duration, Instant};

use russh::client::Msg;
use russh::{ChannelMsg, ChannelReadHalf, ChannelWriteHalf, Pty};

use crate::agent::Forwarding;
use crate::connect::{self, Connection};
use crate::{ConnectOptions, Error, Target};

const CHUNK_BYTES: usize = 32 << 10;
/// OpenSSH's exit status for a command that a signal ended.
const SIGNALLED: u32 = 255;

/// The limits on the output that follows a script's exit status. A server may report the status
/// before it has sent all output, but a background job can hold the streams open for ever.
const LATE_OUTPUT_WAIT: Duration = Duration::from_secs(2);
const LATE_OUTPUT_BYTES: usize = 4 << 20;

/// The terminal of a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Terminal {
    /// The script's streams are pipes.
    None,
    /// The script gets an `xterm` without echo, if the server allows it. All output is `Stdout`.
    Pseudo {
        /// The width.
        columns: u32,
        /// The height.
        rows: u32,
    },
}

/// The event that ends the wait for a command.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Until {
    /// Every process has closed the output.
    Closed,
    /// The command itself has ended.
    Exited,
}

/// An output stream of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// The result of a command.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Output {
    /// Its exit status.
    pub status: u32,
    /// Its standard output.
    pub stdout: Vec<u8>,
    /// Its standard error.
    pub stderr: Vec<u8>,
}

/// An authenticated connection.
pub struct Session {
    pub(crate) connection: Connection,
    pub(crate) forwarding: Forwarding,
    _bastion: Option<Connection>,
    pub(crate) runtime: tokio::runtime::Runtime,
}

impl Session {
    /// Makes one attempt to connect. See [`Error::is_transient`] for when to try again.
    pub fn connect(target: &Target) -> Result<Self, Error> {
        Self::connect_with(target, &ConnectOptions::default())
    }

    /// Like [`Session::connect`], with further options.
    pub fn connect_with(target: &Target, options: &ConnectOptions) -> Result<Self, Error> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let open = |target, bastion, forwarding| {
            runtime.block_on(Box::pin(connect::open(target, options, bastion, forwarding)))
        };

        let bastion = target.bastion.as_deref();
        let bastion = bastion.map(|it| open(it, None, Forwarding::default())).transpose()?;
        let forwarding = Forwarding::default();
        let connection = open(target, bastion.as_ref(), forwarding.clone())?;
        Ok(Self { connection, forwarding, _bastion: bastion, runtime })
    }

    /// Runs a command without input, and collects its output.
    pub fn output(&self, command: &str) -> Result<Output, Error> {
        self.feed(command, &mut io::empty())
    }

    /// Runs a command with input, and collects its output.
    pub fn feed(&self, command: &str, input: &mut dyn Read) -> Result<Output, Error> {
        let mut stdout = Vec::new();
        let mut stderr = Vec::new();
        let status = self.run(command, input, &mut |stream, bytes| match stream {
            Stream::Stdout => stdout.extend_from_slice(bytes),
            Stream::Stderr => stderr.extend_from_slice(bytes),
        })?;
        Ok(Output { status, stdout, stderr })
    }

    /// Runs a command, passes on its output as it arrives, and returns its exit status. Reading
    /// `input` must not block for long.
    pub fn run(
        &self,
        command: &str,
        input: &mut dyn Read,
        output: &mut dyn FnMut(Stream, &[u8]),
    ) -> Result<u32, Error> {
        self.execute(command, Terminal::None, Until::Closed, input, output)
    }

    /// Like [`Session::run`], but does not wait for the background jobs that the command leaves.
    pub fn run_script(
        &self,
        command: &str,
        terminal: Terminal,
        input: &mut dyn Read,
        output: &mut dyn FnMut(Stream, &[u8]),
    ) -> Result<u32, Error> {
        self.execute(command, terminal, Until::Exited, input, output)
    }

    fn execute(
        &self,
        command: &str,
        terminal: Terminal,
        until: Until,
        input: &mut dyn Read,
        output: &mut dyn FnMut(Stream, &[u8]),
    ) -> Result<u32, Error> {
        self.runtime.block_on(async {
            let (mut reader, writer) = self.open_channel().await?.split();
            if let Terminal::Pseudo { columns, rows } = terminal {
                writer.request_pty(false, "xterm", columns, rows, 0, 0, &[(Pty::ECHO, 0)]).await?;
            }
            writer.exec(true, command).await?;

            let mut received = std::pin::pin!(receive(&mut reader, until, output));
            let status = tokio::select! {
                status = &mut received => status,
                sent = send(&writer, input) => {
                    sent?;
                    received.await
                }
            };
            if until == Until::Exited {
                // The server may have closed the channel first.
                writer.close().await.ok();
            }
            status
        })
    }
}

/// Sends all of `input`. A command may end without reading it, which is no error.
async fn send(writer: &ChannelWriteHalf<Msg>, input: &mut dyn Read) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let length = input.read(&mut chunk)?;
        if length == 0 || writer.data_bytes(chunk[..length].to_vec()).await.is_err() {
            // If the channel is closed, the command's status is what counts.
            writer.eof().await.ok();
            return Ok(());
        }
    }
}

/// Passes on a command's output, and returns its exit status.
pub(crate) async fn receive(
    reader: &mut ChannelReadHalf,
    until: Until,
    output: &mut dyn FnMut(Stream, &[u8]),
) -> Result<u32, Error> {
    let mut status = None;
    let mut wait_left = LATE_OUTPUT_WAIT;
    let mut late_bytes = 0;

    while late_bytes < LATE_OUTPUT_BYTES {
        let is_late = until == Until::Exited && status.is_some();
        let message = if is_late {
            // Only the time spent waiting counts, so a slow reader loses nothing.
            let started = Instant::now();
            let message = tokio::time::timeout(wait_left, reader.wait()).await;
            wait_left = wait_left.saturating_sub(started.elapsed());
            message.unwrap_or_default()
        } else {
            reader.wait().await
        };

        let (stream, data) = match message {
            Some(ChannelMsg::Data { data }) => (Stream::Stdout, data),
            Some(ChannelMsg::ExtendedData { data, .. }) => (Stream::Stderr, data),
            Some(ChannelMsg::ExitStatus { exit_status }) => {
                status = Some(exit_status);
                continue;
            }
            Some(ChannelMsg::ExitSignal { .. }) => {
                status = Some(SIGNALLED);
                continue;
            }
            Some(ChannelMsg::Failure) => return Err(russh::Error::RequestDenied.into()),
            Some(ChannelMsg::Close) | None => break,
            Some(_) => continue,
        };
        output(stream, &data);
        late_bytes += if is_late { data.len() } else { 0 };
    }
    status.ok_or(Error::Closed)
}
