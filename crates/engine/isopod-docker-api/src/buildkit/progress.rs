//! The engine's events as BuildKit's vertexes, and its errors as BuildKit says them.

use super::dockerfile::Definition;
use super::report::{now, one, vertex, warnings};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use isopod_build::{Event, Op, Plan, Stream};
use isopod_buildkit::proto::common;
use isopod_buildkit::proto::control::{StatusResponse, Vertex, VertexLog, VertexStatus};
use isopod_engine::{BuildProgress, Error, Progress};
use prost::Message;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::{Code, Status};

/// The error detail from which the command line shows a part of the Dockerfile.
const SOURCE: &str = "github.com/moby/buildkit/errdefs.Source+json";

/// A build's progress.
#[derive(Debug, Default)]
pub(super) struct Steps {
    plan: Option<Arc<Plan>>,
    /// By the step's number. What only changes the configuration is none.
    vertexes: BTreeMap<usize, Vertex>,
    /// Images on their way.
    pulls: Option<Vertex>,
    /// The digest of the vertex that has the warnings.
    warned: Option<String>,
    failed: Option<usize>,
    /// Of the command that failed.
    exit_code: Option<i32>,
}

impl Steps {
    /// Converts a progress event to the client's message.
    pub(super) fn tell(&mut self, progress: BuildProgress) -> Option<StatusResponse> {
        match progress {
            BuildProgress::Pull(progress) => Some(self.pull(progress)),
            BuildProgress::ExitCode(code) => {
                self.exit_code = Some(code);
                None
            }
            BuildProgress::Built(id, names) => Some(exported(&id, &names)),
            BuildProgress::Event(event) => self.event(event),
        }
    }

    fn event(&mut self, event: Event) -> Option<StatusResponse> {
        match event {
            Event::Planned(plan) => Some(self.planned(plan)),
            Event::Started(step) => self.change(step, |vertex| vertex.started = now()),
            Event::Cached(step) => self.change(step, |vertex| vertex.cached = true),
            Event::Done(step, _) => self.change(step, |vertex| {
                vertex.started = vertex.started.or_else(now);
                vertex.completed = now();
            }),
            Event::Failed(step, _) => {
                // The exit code, which the message needs, is still to come.
                self.failed = Some(step);
                None
            }
            Event::Output(step, stream, bytes) => {
                let log = VertexLog {
                    vertex: self.vertexes.get(&step)?.digest.clone(),
                    timestamp: now(),
                    stream: if stream == Stream::Stdout { 1 } else { 2 },
                    message: bytes.into(),
                };
                Some(StatusResponse { logs: vec![log], ..StatusResponse::default() })
            }
            Event::Warning(text) => Some(self.warning(text)),
        }
    }

    fn warning(&mut self, text: String) -> StatusResponse {
        let mut update = warnings([text]);
        match &self.warned {
            Some(vertex) => {
                update.vertexes.clear();
                update.warnings[0].vertex.clone_from(vertex);
            }
            None => self.warned = Some(update.warnings[0].vertex.clone()),
        }
        update
    }

    fn change(&mut self, step: usize, change: impl FnOnce(&mut Vertex)) -> Option<StatusResponse> {
        let vertex = self.vertexes.get_mut(&step)?;
        change(vertex);
        Some(one(vertex.clone()))
    }

    /// Tells all steps, so that the client can count them.
    fn planned(&mut self, plan: Arc<Plan>) -> StatusResponse {
        self.vertexes.clear();
        let counts = |step: &usize| !matches!(plan.steps[*step].op, Op::Config);
        for stage in &plan.stages {
            let steps: Vec<usize> = stage.steps.iter().copied().filter(counts).collect();
            let name = match stage.name.parse::<usize>() {
                Ok(0) if plan.stages.len() == 1 => String::new(),
                Ok(number) => format!("stage-{number} "),
                Err(_) => format!("{} ", stage.name),
            };
            for (index, step) in steps.iter().enumerate() {
                let text = &plan.steps[*step].text;
                let name = format!("[{name}{}/{}] {text}", index + 1, steps.len());
                self.vertexes.insert(*step, vertex(&name));
            }
        }
        self.plan = Some(plan);
        let pulls = self.pulls.take().map(|pulls| Vertex { completed: now(), ..pulls });
        let vertexes = pulls.into_iter().chain(self.vertexes.values().cloned()).collect();
        StatusResponse { vertexes, ..StatusResponse::default() }
    }

    fn pull(&mut self, progress: Progress) -> StatusResponse {
        let mut update = StatusResponse::default();
        let pulls = self.pulls.get_or_insert_with(|| {
            let vertex = Vertex { started: now(), ..vertex("[internal] pull images") };
            update.vertexes.push(vertex.clone());
            vertex
        });
        let (current, total) = progress.bytes.unwrap_or_default();
        let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        let name = format!("{} {}", progress.id, progress.status).trim().to_owned();
        update.statuses.push(VertexStatus {
            id: name.clone(),
            vertex: pulls.digest.clone(),
            name,
            current: signed(current),
            total: signed(total),
            timestamp: now(),
            started: pulls.started,
            completed: if current == total { now() } else { None },
        });
        update
    }

    /// Reports the build's failure: returns the step's status update and the response.
    pub(super) fn fail(
        mut self,
        error: &Error,
        file: &Definition,
    ) -> (Option<StatusResponse>, Status) {
        let failed = self.failed.zip(self.plan.clone());
        let step = failed.as_ref().map(|(step, plan)| &plan.steps[*step]);
        let message = match (self.exit_code, step.map(|step| &step.op)) {
            (Some(code), Some(Op::Run(run))) => format!(
                "process {:?} did not complete successfully: exit code: {code}",
                run.args.join(" ")
            ),
            _ => error.full_message(),
        };
        let status = match step {
            Some(step) => at(file, step.lines, &message),
            None => Status::unknown(&message),
        };
        let update = self.failed.and_then(|step| {
            self.change(step, |vertex| {
                vertex.completed = now();
                vertex.error = message;
            })
        });
        (update, status)
    }
}

/// An error that shows lines of the Dockerfile.
fn at(file: &Definition, lines: (usize, usize), message: &str) -> Status {
    let source = json!({
        "info": { "filename": file.name, "data": STANDARD.encode(&file.text) },
        "ranges": [{ "start": { "line": lines.0 }, "end": { "line": lines.1 } }],
    });
    let detail = common::Detail {
        type_url: SOURCE.to_owned(),
        value: source.to_string().into_bytes().into(),
    };
    let code = Code::Unknown;
    let status =
        common::Status { code: code.into(), message: message.to_owned(), details: vec![detail] };
    Status::with_details(code, message, status.encode_to_vec().into())
}

/// The image in the store, as an exporter would tell it.
fn exported(id: &str, names: &[String]) -> StatusResponse {
    let time = now();
    let vertex = Vertex { started: time, completed: time, ..vertex("exporting to image") };
    let done = |name: String| VertexStatus {
        id: name.clone(),
        vertex: vertex.digest.clone(),
        name,
        timestamp: time,
        started: time,
        completed: time,
        ..VertexStatus::default()
    };
    let names = names.iter().map(|name| done(format!("naming to {name}")));
    let statuses = std::iter::once(done(format!("writing image {id}"))).chain(names).collect();
    StatusResponse { vertexes: vec![vertex.clone()], statuses, ..StatusResponse::default() }
}
