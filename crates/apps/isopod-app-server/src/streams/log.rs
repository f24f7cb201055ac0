//! An instance's log as it is written, without the application's stored values.

use std::io;
use std::path::Path;

use anyhow::{Result, bail};
use bytes::Bytes;
use isopod_app_api::{Code, Problem};
use isopod_app_cluster::Deployed;
use isopod_client::Client;
use isopod_client::api::{LogOptions, Output, OutputStream};
use isopod_log_archive::Mask;
use tokio::sync::mpsc;

use super::Instance;
use crate::past::stored_values;

const TAIL_LINES: usize = 1000;
/// A longer line is left out. If it were cut, the mask could miss a value at the cut.
const LINE_BYTES_MAX: usize = 64 << 10;
const LEFT_OUT: &[u8] = b"<a line of more than 64 KiB is left out>\n";

/// An open log.
pub(crate) struct Log {
    source: Source,
    mask: Mask,
}

enum Source {
    Container(Output),
    /// The body needs the application's connection.
    Pod {
        body: isopod_kube_client::Body,
        _deployed: Box<Deployed>,
    },
}

/// The start of a line whose end has not come yet.
#[derive(Default)]
struct Pending {
    bytes: Vec<u8>,
    is_too_long: bool,
}

impl Log {
    /// Fails if the values to mask cannot be read.
    pub(crate) async fn open(
        engine: &Client,
        data_root: &Path,
        instance: Instance,
    ) -> Result<Self> {
        let Instance { application, container, on_cluster } = instance;
        let Some(deployed) = on_cluster else {
            let mask =
                Mask::new(stored_values(engine, data_root, &application).await?.iter().flatten());
            let options =
                LogOptions { follow: true, tail: TAIL_LINES.to_string(), ..LogOptions::default() };
            let output = engine.containers().logs(&container.id, &options).await?;
            return Ok(Self { source: Source::Container(output), mask });
        };

        if container.state == "pending" {
            bail!(Problem::new(Code::Conflict, format!("{} has not started", container.id)));
        }
        let mask = deployed.past_values().await?.mask();
        let body = deployed.follow_log(&container.id, TAIL_LINES).await?;
        Ok(Self { source: Source::Pod { body, _deployed: deployed }, mask })
    }

    /// Sends whole lines until the log ends or the receiver leaves.
    pub(crate) async fn relay(mut self, sender: mpsc::Sender<io::Result<Bytes>>) {
        let send_all = async {
            // The two streams of a container interleave within their lines.
            let mut pending = <[Pending; 2]>::default();
            while let Some((index, piece)) = self.source.next().await? {
                let lines = pending[index].push(&piece);
                if !lines.is_empty() {
                    sender.send(Ok(self.mask.apply(&lines).into_owned().into())).await?;
                }
            }
            for rest in pending.iter_mut().filter(|it| it.is_too_long || !it.bytes.is_empty()) {
                sender.send(Ok(self.mask.apply(&rest.push(b"\n")).into_owned().into())).await?;
            }
            anyhow::Ok(())
        };
        tokio::select! {
            () = sender.closed() => {}
            // An error keeps the client from taking what it has for the whole.
            result = send_all => if let Err(error) = result {
                sender.send(Err(io::Error::other(error))).await.ok();
            }
        }
    }
}

impl Source {
    /// Returns the next bytes, with 1 if they are a container's standard error, or else with 0.
    async fn next(&mut self) -> Result<Option<(usize, Bytes)>> {
        Ok(match self {
            Self::Container(output) => {
                let piece = output.next().await?;
                piece.map(|(stream, bytes)| (usize::from(stream == OutputStream::Stderr), bytes))
            }
            Self::Pod { body, .. } => body.chunk().await?.map(|bytes| (0, bytes)),
        })
    }
}

impl Pending {
    /// Adds bytes, and returns the lines that are now whole.
    fn push(&mut self, piece: &[u8]) -> Vec<u8> {
        let mut lines = Vec::new();
        for part in piece.split_inclusive(|byte| *byte == b'\n') {
            self.is_too_long |= self.bytes.len() + part.len() > LINE_BYTES_MAX;
            if !self.is_too_long {
                self.bytes.extend_from_slice(part);
            }
            if part.ends_with(b"\n") {
                let Self { bytes, is_too_long } = std::mem::take(self);
                lines.extend_from_slice(if is_too_long { LEFT_OUT } else { &bytes });
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_of_a_line_leaves_before_its_end() {
        let mut pending = Pending::default();
        assert_eq!(pending.push(b"one\nkey=hun"), b"one\n");
        assert_eq!(pending.push(b"ter2\n"), b"key=hunter2\n");

        assert_eq!(pending.push(&[b'x'; LINE_BYTES_MAX]), b"");
        assert_eq!(pending.push(b"hunter2\ntwo\n"), [LEFT_OUT, b"two\n"].concat());
    }
}
