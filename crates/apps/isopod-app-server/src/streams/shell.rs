//! A shell in an instance, joined to a WebSocket. The first byte of each message is its channel.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use isopod_app_cluster::Deployed;
use isopod_client::{Client, Hijacked, Payload};
use isopod_docker_types::{ExecCreateRequest, ExecStartRequest};
use isopod_http::websocket;
use isopod_streams::Output;
use serde::Deserialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::mpsc;

use super::Instance;

/// Kubernetes' protocol for remote commands, for which clients exist.
pub(crate) const TERMINAL_PROTOCOL: &str = "v4.channel.k8s.io";
const INPUT: u8 = 0;
const OUTPUT: u8 = 1;
const STATUS: u8 = 3;
const SIZE: u8 = 4;

const COMMAND: [&str; 3] =
    ["sh", "-c", "export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh"];
/// Ctrl-C and Ctrl-D. A shell outlives its connection, so it is told to end.
const HANG_UP: &[u8] = b"\x03\x04";
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const BUFFER_BYTES: usize = 16 << 10;

/// A shell that has started.
pub(crate) struct Shell {
    keyboard: Keyboard,
    screen: Screen,
}

enum Keyboard {
    Container { engine: Box<Client>, exec: String, input: WriteHalf<Hijacked> },
    Pod { input: Output, size: Output, _deployed: Box<Deployed> },
}

enum Screen {
    Container(ReadHalf<Hijacked>),
    Pod { output: mpsc::Receiver<Bytes>, status: mpsc::Receiver<Bytes> },
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Size {
    width: u16,
    height: u16,
}

impl Shell {
    pub(crate) async fn open(engine: &Client, instance: Instance) -> Result<Self> {
        let Instance { container, on_cluster, .. } = instance;
        if let Some(deployed) = on_cluster {
            let [input, output, _, status, size] =
                deployed.open_terminal(&container.id, &COMMAND).await?;
            return Ok(Self {
                keyboard: Keyboard::Pod {
                    input: input.output,
                    size: size.output,
                    _deployed: deployed,
                },
                screen: Screen::Pod { output: output.input, status: status.input },
            });
        }

        let request = ExecCreateRequest {
            cmd: COMMAND.map(String::from).into(),
            tty: true,
            attach_stdin: true,
            attach_stdout: true,
            attach_stderr: true,
            ..ExecCreateRequest::default()
        };
        let exec = engine.execs().create(&container.id, &request).await?;
        let start = Payload::json(&ExecStartRequest { tty: true, ..ExecStartRequest::default() })?;
        let (output, input) =
            tokio::io::split(engine.hijack(&format!("/exec/{exec}/start"), start).await?);
        let keyboard = Keyboard::Container { engine: engine.duplicate().into(), exec, input };
        Ok(Self { keyboard, screen: Screen::Container(output) })
    }

    /// Relays until the shell ends, the client leaves, or `revoked` returns.
    pub(crate) async fn relay(mut self, upgrade: OnUpgrade, revoked: impl Future) {
        if let Ok(connection) = upgrade.await {
            let (mut receiver, mut sender) = websocket::split(TokioIo::new(connection), &[]).await;
            let typing = async {
                while let Some(message) = receiver.next().await {
                    self.keyboard.receive(&message).await?;
                }
                anyhow::Ok(())
            };
            let printing = async {
                while let Some((channel, bytes)) = self.screen.next().await {
                    sender.send([&[channel][..], &bytes].concat().into()).await?;
                }
                anyhow::Ok(())
            };
            let ended = tokio::select! {
                ended = typing => ended,
                ended = printing => ended,
                _ = revoked => Ok(()),
            };
            if let Err(error) = ended {
                tracing::debug!("a terminal has broken off: {error:#}");
            }
            // A client that does not read must not keep the shell.
            tokio::time::timeout(CLOSE_TIMEOUT, sender.close()).await.ok();
        }

        let hang_up = async {
            if self.keyboard.write(HANG_UP).await.is_ok() {
                while self.screen.next().await.is_some() {}
            }
        };
        tokio::time::timeout(CLOSE_TIMEOUT, hang_up).await.ok();
    }
}

impl Keyboard {
    async fn receive(&mut self, message: &[u8]) -> Result<()> {
        match message {
            [INPUT, keys @ ..] => self.write(keys).await,
            [SIZE, size @ ..] => self.resize(size).await,
            _ => anyhow::bail!("a message is for neither the input nor the size"),
        }
    }

    async fn write(&mut self, keys: &[u8]) -> Result<()> {
        match self {
            Self::Container { input, .. } => input.write_all(keys).await?,
            Self::Pod { input, .. } => input.send(Bytes::copy_from_slice(keys)).await?,
        }
        Ok(())
    }

    async fn resize(&mut self, json: &[u8]) -> Result<()> {
        let Size { width, height } = serde_json::from_slice(json)?;
        match self {
            Self::Container { engine, exec, .. } => {
                let path = format!("/exec/{exec}/resize?w={width}&h={height}");
                // It fails only when the shell has ended, whose last output is still to be sent.
                engine.call(http::Method::POST, &path, Payload::Empty).await.ok();
            }
            Self::Pod { size, .. } => size.send(Bytes::copy_from_slice(json)).await?,
        }
        Ok(())
    }
}

impl Screen {
    /// Returns the next bytes with their channel. A broken connection ends like the shell.
    async fn next(&mut self) -> Option<(u8, Bytes)> {
        match self {
            Self::Container(output) => {
                let mut buffer = Vec::with_capacity(BUFFER_BYTES);
                (output.read_buf(&mut buffer).await.ok()? > 0).then(|| (OUTPUT, buffer.into()))
            }
            Self::Pod { output, status } => match output.recv().await {
                Some(bytes) => Some((OUTPUT, bytes)),
                None => Some((STATUS, status.recv().await?)),
            },
        }
    }
}
