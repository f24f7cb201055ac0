//! A node's reports on its proxy: Events while a route fails, and the answers to
//! `isopod cluster proxy`, which the agent relays from a unix socket.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use isopod_http::server::next_client;
use isopod_kube_ingress::gateway::{Plan, route_name};
use isopod_kube_types::{Kind, Meta};
use isopod_proxy::parent::{AccessLog, LogCursor, Overview, RouteOverview, sockets};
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
/// A maintenance page that has been on for this long was probably forgotten.
const MAINTENANCE_TIME_MAX: Duration = Duration::from_secs(3600);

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

/// The Ingresses and HTTPRoutes whose visitors get errors.
#[derive(Default)]
pub(super) struct Outages {
    /// Those that were last reported as failing, each with the time of that.
    reported: BTreeMap<String, Instant>,
    /// Those with a maintenance page, each with the time at which this node first showed it.
    in_maintenance: BTreeMap<String, Instant>,
}

impl Outages {
    /// Records an Event for each that begins to fail, goes on failing, or has recovered.
    pub(super) fn report(&mut self, context: &Context, gateways: &Plan, overview: &Overview) {
        let mut causes = self.causes(overview, Instant::now());
        // A limit concerns all Ingresses, and one Event is enough.
        if let Some((route, limit)) = overview.routes.first().zip(overview.limits.first()) {
            causes.entry(route.name.clone()).or_insert_with(|| limit.clone());
        }
        if causes.is_empty() && self.reported.is_empty() {
            return;
        }

        let node = context.node_name();
        let earlier = std::mem::take(&mut self.reported);
        let ingresses = super::served(context).into_iter();
        let ingresses = ingresses.map(|ingress| (ingress.key().to_string(), ingress.reference()));
        let routes = gateways.own_routes().map(|route| (route_name(route), route.reference()));
        for (name, object) in ingresses.chain(routes) {
            match (causes.get(&name), earlier.get(&name)) {
                (Some(_), Some(&time)) if time.elapsed() < REPEAT_INTERVAL => {
                    self.reported.insert(name, time);
                }
                (Some(cause), _) => {
                    let message = format!("On node {node}, {cause}");
                    context.events.warning(&object, "RequestsFailing", &message);
                    self.reported.insert(name, Instant::now());
                }
                (None, Some(_)) => {
                    let message = format!("On node {node}, requests succeed again");
                    context.events.normal(&object, "RequestsRecovered", &message);
                }
                (None, None) => {}
            }
        }
    }

    /// Returns one fault of each Ingress's routes, an outage if there is one.
    fn causes(&mut self, overview: &Overview, now: Instant) -> BTreeMap<String, String> {
        let earlier = std::mem::take(&mut self.in_maintenance);
        let mut causes = BTreeMap::new();
        for RouteOverview { name, place, own_answer, fault, failing_path, .. } in &overview.routes {
            let cause = if own_answer.as_deref() == Some("maintenance") {
                let since = earlier.get(name).copied().unwrap_or(now);
                self.in_maintenance.insert(name.clone(), since);
                (now - since >= MAINTENANCE_TIME_MAX)
                    .then(|| format!("{place} has shown its maintenance page for over an hour"))
            } else if let Some(fault) = fault {
                Some(format!("a quarter or more of the requests to {place} fail: {fault}"))
            } else {
                failing_path.as_ref().map(|path| format!("at {place}, {path}"))
            };
            if let Some(cause) = cause.filter(|_| fault.is_some() || !causes.contains_key(name)) {
                causes.insert(name.clone(), cause);
            }
        }
        causes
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_path_counts_at_once_and_maintenance_after_an_hour() {
        let start = Instant::now();
        let mut outages = Outages::default();
        for (minute, own_answer, failing_path, expected) in [
            (0, None, Some("GET /pay keeps failing"), "at a.test/, GET /pay keeps failing"),
            (1, Some("maintenance"), None, ""),
            (60, Some("maintenance"), None, ""),
            (
                61,
                Some("maintenance"),
                None,
                "a.test/ has shown its maintenance page for over an hour",
            ),
            (62, None, None, ""),
            (63, Some("maintenance"), None, ""),
        ] {
            let route = RouteOverview {
                place: "a.test/".into(),
                own_answer: own_answer.map(String::from),
                failing_path: failing_path.map(String::from),
                ..RouteOverview::default()
            };
            let overview = Overview { routes: vec![route], ..Overview::default() };

            let causes = outages.causes(&overview, start + Duration::from_secs(60 * minute));
            assert_eq!(String::from_iter(causes.into_values()), expected, "minute {minute}");
        }
    }
}
