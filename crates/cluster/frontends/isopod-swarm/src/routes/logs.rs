//! The logs of services and tasks, read from their nodes through the Kubernetes API.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method};
use isopod_base::times::Timestamp;
use isopod_kube_client::{Key, Resource};
use isopod_swarm_model::json::view;
use isopod_swarm_model::labels::NAMESPACE;
use isopod_swarm_model::{Error, Kind, Record, Result, Service, Task};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::{log_details, tasks};
use crate::http::{Call, Response, stream};
use crate::store::Store;

/// The interval at which a follower looks for new tasks.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);
/// A longer line is passed on in pieces.
const LINE_LIMIT_BYTES: usize = 1 << 20;

/// One client's request.
struct Reader {
    store: Store,
    service: Record,
    /// Whether its tasks have a terminal, whose output has no frames.
    has_tty: bool,
    output: mpsc::Sender<Bytes>,
    options: Options,
}

#[allow(clippy::struct_excessive_bools, reason = "they are the request's independent switches")]
struct Options {
    stdout: bool,
    stderr: bool,
    follow: bool,
    timestamps: bool,
    details: bool,
    since: Option<Timestamp>,
    tail: Option<usize>,
}

/// `GET /services/{name}/logs`
pub(super) async fn of_service(call: &Call, name: &str) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let service = store.find(Kind::Service, name).await?;
    respond(call, store, service, None)
}

/// `GET /tasks/{name}/logs`
pub(super) async fn of_task(call: &Call, name: &str) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let (service, task) = tasks::find(&store, name).await?;
    respond(call, store, service, Some(task.id))
}

fn respond(call: &Call, store: Store, service: Record, only: Option<String>) -> Result<Response> {
    let options = Options {
        stdout: call.flag("stdout"),
        stderr: call.flag("stderr"),
        follow: call.flag("follow"),
        timestamps: call.flag("timestamps"),
        details: call.flag("details"),
        since: call.time("since")?,
        tail: call.parameter("tail").parse().ok(),
    };
    if !options.stdout && !options.stderr {
        return Err(Error::new(400, "Bad parameters: you must choose at least one stream"));
    }

    let has_tty = Service(&service).spec().task_template.container_spec.is_some_and(|it| it.tty);
    let content_type = match has_tty {
        true => "application/vnd.docker.raw-stream",
        false => "application/vnd.docker.multiplexed-stream",
    };
    stream(content_type, |output| {
        Arc::new(Reader { store, service, has_tty, output, options }).run(only)
    })
}

impl Reader {
    async fn run(self: Arc<Self>, only: Option<String>) {
        let mut seen = HashSet::new();
        let mut followers = JoinSet::new();
        let mut tail = self.options.tail;
        loop {
            let tasks = tasks::of(&self.store, std::slice::from_ref(&self.service)).await;
            let mut tasks = Vec::from_iter(tasks.into_iter().flatten().map(|(_, task)| task));
            tasks.retain(|task| only.as_ref().is_none_or(|id| *id == task.id));
            tasks.retain(|task| task.container_id().is_some() && seen.insert(task.id.clone()));
            tasks.sort_by_key(|task| task.created);
            for task in tasks {
                if self.options.follow && task.ended.is_none() {
                    followers.spawn(Arc::clone(&self).copy(task, tail));
                } else {
                    Arc::clone(&self).copy(task, tail).await;
                }
            }
            if !self.options.follow {
                return;
            }
            tail = None;
            while followers.try_join_next().is_some() {}
            tokio::time::sleep(FOLLOW_INTERVAL).await;
        }
    }

    /// Sends a task's log or, if its pod is gone, the last output that the history has.
    async fn copy(self: Arc<Self>, task: Task, tail: Option<usize>) {
        let details = self.details(&task);
        let pod = Resource::PODS.path(&Key::new(NAMESPACE, &task.pod));
        let tail_lines = tail.map(|lines| format!("&tailLines={lines}")).unwrap_or_default();
        let path = format!(
            "{pod}/log?timestamps=true&stream=Labeled&follow={}{tail_lines}",
            self.options.follow
        );
        let request = self.store.client.request(Method::GET, &path, HeaderMap::new(), Bytes::new());
        // A lost node would keep the request waiting.
        let response = if task.ended.is_some() && task.state() == "running" {
            None
        } else {
            request.await.ok()
        };
        let Some(mut body) = response.map(http::Response::into_body) else {
            let lines = Vec::from_iter(task.output.split_inclusive('\n'));
            let time = task.ended.unwrap_or(task.created);
            for line in &lines[lines.len().saturating_sub(tail.unwrap_or(usize::MAX))..] {
                self.send(&details, (time, self.options.stderr), line.as_bytes()).await;
            }
            return;
        };
        let mut pending = Vec::new();
        let mut origin = None;
        loop {
            let chunk = body.chunk().await.ok().flatten();
            pending.extend_from_slice(chunk.as_deref().unwrap_or_default());
            let whole = pending.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            let is_due = chunk.is_none() || pending.len() - whole > LINE_LIMIT_BYTES;
            let ready = Vec::from_iter(pending.drain(..if is_due { pending.len() } else { whole }));
            for line in ready.split_inclusive(|byte| *byte == b'\n') {
                let Some((own, content)) = origin.map(|it| (it, line)).or_else(|| parse(line))
                else {
                    continue;
                };
                origin = Some(own).filter(|_| !line.ends_with(b"\n"));
                self.send(&details, own, content).await;
            }
            if chunk.is_none() {
                return;
            }
        }
    }

    /// Returns the text between a line's time and its content.
    fn details(&self, task: &Task) -> String {
        if !self.options.details {
            return String::new();
        }
        let service = Service(&self.service);
        let node = task.node_id(service);
        let ids = [("node", &*node), ("service", service.0.id()), ("task", &task.id)];
        log_details::attributes(&view(&task.spec), ids) + " "
    }

    async fn send(&self, details: &str, (time, is_stderr): (Timestamp, bool), content: &[u8]) {
        let options = &self.options;
        let is_wanted = if is_stderr { options.stderr } else { options.stdout };
        if !is_wanted || options.since.is_some_and(|since| time < since) {
            return;
        }
        let mut prefix =
            if options.timestamps { format!("{} ", time.rfc3339_nanos()) } else { String::new() };
        prefix += details;

        let length = u32::try_from(prefix.len() + content.len()).unwrap_or(u32::MAX);
        let header = [[1 + u8::from(is_stderr), 0, 0, 0], length.to_be_bytes()].concat();
        let header = if self.has_tty { &[][..] } else { &header };
        // This fails once the client has gone, and its response then ends the reader.
        self.output.send([header, prefix.as_bytes(), content].concat().into()).await.ok();
    }
}

/// Parses `TIME STREAM CONTENT` into the time, whether the stream is `stderr`, and the content.
fn parse(line: &[u8]) -> Option<((Timestamp, bool), &[u8])> {
    let mut fields = line.splitn(3, |byte| *byte == b' ');
    let time = Timestamp::parse(std::str::from_utf8(fields.next()?).ok()?).ok()?;
    Some(((time, fields.next()? == b"stderr"), fields.next()?))
}
