//! Prints the output of tasks, which it reads from their pods.

use std::io::Write;
use std::time::Duration;

use http::{HeaderMap, Method};
use isopod_kube_client::{Client, Error, Key, Object, Resource};
use serde_json::Value;

const ATTEMPTS: u32 = 60;
const LINE_BYTES_MAX: usize = 1 << 20;

/// Returns the pod and the container that a TaskStatus names.
pub(crate) fn container(status: &Value) -> Option<(Key, String)> {
    let mut parts = status["container_status"]["container_id"]["value"].text().split('.');
    Some((Key::new(parts.next()?, parts.next()?), parts.next()?.to_owned()))
}

/// The output of one container. Lines are written whole, so those of several tasks do not mix.
pub(crate) struct Output {
    prefix: String,
    line: Vec<u8>,
    /// The bytes that have been read, which a new connection skips.
    offset: usize,
}

impl Output {
    pub(crate) fn new(prefix: String) -> Self {
        Self { prefix, line: Vec::new(), offset: 0 }
    }

    /// Follows the container until it ends, across restarts of the API server.
    pub(crate) async fn follow(
        mut self,
        client: Client,
        pod: Key,
        container: String,
    ) -> Result<(), Error> {
        let path = format!("{}/log?follow=true&container={container}", Resource::PODS.path(&pod));
        let mut failures = 0;
        while let Err(error) = self.read(&client, &path).await {
            failures += 1;
            if (400..500).contains(&error.code()) || failures == ATTEMPTS {
                return Err(error);
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        if !self.line.is_empty() {
            self.write(b"\n");
        }
        Ok(())
    }

    async fn read(&mut self, client: &Client, path: &str) -> Result<(), Error> {
        let mut body = client
            .request(Method::GET, path, HeaderMap::new(), Default::default())
            .await?
            .into_body();
        let mut skipped = self.offset;
        while let Some(chunk) = body.chunk().await? {
            let new = &chunk[skipped.min(chunk.len())..];
            skipped -= chunk.len() - new.len();
            self.offset += new.len();
            self.write(new);
        }
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend(part);
            if part.ends_with(b"\n") || self.line.len() > LINE_BYTES_MAX {
                let line = [self.prefix.as_bytes(), &std::mem::take(&mut self.line)].concat();
                // A closed stdout must not end the tasks whose logs these are.
                isopod_command::output::stdout().write_all(&line).ok();
            }
        }
    }
}
