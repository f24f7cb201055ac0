//! A node's reports on its proxy: Events while a route fails, and the answers to
//! `isopod cluster proxy`, which the agent relays from a unix socket.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use isopod_http::server::next_client;
use isopod_kube_ingress::gateway::{Plan, route_name};
use isopod_kube_types::{Kind, Meta};
use isopod_proxy::parent::{AccessLog, LogCursor, Overview, sockets};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::watch;

use crate::context::{Context, Task};

pub(super) const ACCESS_LOG: &str = "access.log";
/// The socket in [`crate::EdgeOptions::directory`] that answers an [`IngressQuestion`].
pub const INGRESS_SOCKET: &str = "api.sock";
const QUESTION_BYTES_MAX: u64 = 4096;
/// `isopod status` believes an Event for three times as long.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// A question to a node's proxy. A connection carries one, as JSON, and then its answer.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum IngressQuestion {
    /// The answer is an `Overview`.
    Routes,
    /// The answer is a `LogPage`.
    Logs {
        /// The end of the last page. Without it, the page has the last `tail` lines.
        after: Option<LogCursor>,
        /// The number of lines of a first page.
        tail: usize,
    },
}

/// The Ingresses and HTTPRoutes that were last reported as failing, each with the time of that.
#[derive(Default)]
pub(super) struct Outages(BTreeMap<String, Instant>);

impl Outages {
    /// Records an Event for each that begins to fail, goes on failing, or has recovered.
    pub(super) fn report(&mut self, context: &Context, gateways: &Plan, overview: &Overview) {
        let mut causes = BTreeMap::new();
        for route in &overview.routes {
            if let Some(fault) = &route.fault {
                let cause = || {
                    format!("a quarter or more of the requests to {} fail: {fault}", route.place)
                };
                causes.entry(route.name.clone()).or_insert_with(cause);
            }
        }
        // A limit concerns all Ingresses, and one Event is enough.
        if let Some((route, limit)) = overview.routes.first().zip(overview.limits.first()) {
            causes.entry(route.name.clone()).or_insert_with(|| limit.clone());
        }
        if causes.is_empty() && self.0.is_empty() {
            return;
        }

        let node = context.node_name();
        let earlier = std::mem::take(&mut self.0);
        let ingresses = super::served(context).into_iter();
        let ingresses = ingresses.map(|ingress| (ingress.key().to_string(), ingress.reference()));
        let routes = gateways.own_routes().map(|route| (route_name(route), route.reference()));
        for (name, object) in ingresses.chain(routes) {
            match (causes.get(&name), earlier.get(&name)) {
                (Some(_), Some(&time)) if time.elapsed() < REPEAT_INTERVAL => {
                    self.0.insert(name, time);
                }
                (Some(cause), _) => {
                    let message = format!("On node {node}, {cause}");
                    context.events.warning(&object, "RequestsFailing", &message);
                    self.0.insert(name, Instant::now());
                }
                (None, Some(_)) => {
                    let message = format!("On node {node}, requests succeed again");
                    context.events.normal(&object, "RequestsRecovered", &message);
                }
                (None, None) => {}
            }
        }
    }
}

/// Answers questions on [`INGRESS_SOCKET`].
pub(super) fn serve(directory: &Path, overview: watch::Receiver<Overview>) -> io::Result<Task> {
    let listener = sockets::listen(directory, INGRESS_SOCKET)?;
    let own_log = directory.join(ACCESS_LOG);
    Ok(Task::spawn(async move {
        loop {
            let stream = next_client(&listener).await;
            let answered = answer(stream, overview.borrow().clone(), own_log.clone());
            tokio::spawn(async {
                if let Err(error) = answered.await {
                    tracing::warn!("cannot answer a question about the Ingress proxy: {error}");
                }
            });
        }
    }))
}

async fn answer(mut stream: UnixStream, overview: Overview, own_log: PathBuf) -> io::Result<()> {
    let mut question = Vec::new();
    (&mut stream).take(QUESTION_BYTES_MAX).read_to_end(&mut question).await?;

    let answer = match serde_json::from_slice(&question)? {
        IngressQuestion::Routes => serde_json::to_vec(&overview)?,
        IngressQuestion::Logs { after, tail } => {
            let log = AccessLog::new(overview.access_log.unwrap_or(own_log));
            serde_json::to_vec(&tokio::task::spawn_blocking(move || log.read(after, tail)).await??)?
        }
    };
    stream.write_all(&answer).await
}
