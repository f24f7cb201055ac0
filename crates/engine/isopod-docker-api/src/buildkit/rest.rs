//! Builds that clients ask for by `POST /build?version=2`: docker 18.09 to 22 have no other way to
//! BuildKit, and many programs use it still. The client's files, secrets and passwords come by a
//! session, and what happens is reported in BuildKit's messages, one in each line of the answer.

use super::builds::Running;
use super::exporters::Outputs;
use super::options::Options;
use super::solve::{IMAGE, Response, Solve};
use crate::api::Api;
use crate::body::{Gone, Output};
use crate::call::{Call, Reply};
use crate::error::{ApiError, ApiResult};
use crate::routes::images::failure;
use crate::withheld::Withheld;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use isopod_buildkit::proto::control::{Exporter, StatusResponse};
use isopod_docker_types::JsonMessage;
use isopod_engine::{BuildImage, BuildOptions};
use prost::Message;
use serde::Deserialize;
use serde_json::json;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::mpsc;
use tonic::Status;

/// The prefix of a build's name in a request that only uploads its context.
const UPLOAD: &str = "upload-request:";

/// An output, as the command line writes it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BuildOutput {
    #[serde(rename = "Type")]
    kind: String,
    #[serde(default)]
    attrs: Option<HashMap<String, String>>,
}

/// `POST /build?version=2`
pub(crate) async fn build(
    call: Call,
    mut request: BuildImage,
    extra: BuildOptions,
) -> ApiResult<Reply> {
    if call.scope().is_some() {
        return Err(ApiError::forbidden("BuildKit is not permitted on a limited socket"));
    }
    let name = call.query.text("buildid").unwrap_or_else(isopod_base::id::full);
    if let Some(name) = name.strip_prefix(UPLOAD) {
        return upload(call, name).await;
    }
    let outputs = outputs(&call, &request)?;
    let api = call.api.clone();
    let quiet = call.query.switch("q");
    let session = call.query.text("session").unwrap_or_default();
    let build = api.buildkit.builds.begin(&name, &session).map_err(refused)?;
    let source = std::mem::take(&mut request.remote);
    let dockerfile = std::mem::take(&mut request.dockerfile);
    let mut options = Options::of(request);
    options.extra = extra;
    if !matches!(dockerfile.as_str(), "" | ".") {
        options.filename = dockerfile;
    }
    match source.as_str() {
        "client-session" => {}
        "upload-request" => options.archive = Some(build.archive().await.map_err(refused)?),
        "" => options.archive = Some(call.stream_body()),
        _ => options.request.remote = source,
    }
    let updates = build.follow().map_err(refused)?;
    Reply::stream("application/json", move |output| async move {
        let solved = solve(&api, build, &session, options, &outputs);
        let mut reporter = Reporter { output, withheld: quiet.then(Withheld::default) };
        let (solved, reported) = tokio::join!(solved, reporter.report(updates));
        reported?;
        reporter.end(solved).await
    })
}

/// `POST /build/cancel`
pub(crate) async fn cancel(call: Call) -> ApiResult<Reply> {
    let id = call.query.text("id");
    let id = id.ok_or_else(|| ApiError::bad_request("build ID not provided"))?;
    call.api.buildkit.builds.cancel(&id);
    Reply::empty(StatusCode::OK)
}

/// Brings a build its context. The answer comes when the build has it.
async fn upload(call: Call, name: &str) -> ApiResult<Reply> {
    let build = call.api.buildkit.builds.find(name).await.map_err(refused)?;
    let sender = build.upload();
    drop(build);
    let sender = sender.ok_or_else(|| ApiError::conflict("the build has its context already"))?;
    let mut body = call.stream_body();
    while let Some(piece) = body.recv().await {
        if sender.send(piece).await.is_err() {
            break;
        }
    }
    Reply::empty(StatusCode::OK)
}

/// Returns the destinations of the result.
fn outputs(call: &Call, request: &BuildImage) -> ApiResult<Outputs> {
    let invalid = |why: String| ApiError::bad_request(format!("invalid outputs specified: {why}"));
    let text = call.query.text("outputs").unwrap_or_default();
    let asked: Vec<BuildOutput> = match text.as_str() {
        "" | "null" => Vec::new(),
        text => serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?,
    };
    let mut exporters: Vec<Exporter> = asked
        .into_iter()
        .filter(|output| output.kind != "cacheonly")
        .map(|output| Exporter { kind: output.kind, attributes: output.attrs.unwrap_or_default() })
        .collect();
    if exporters.is_empty() && matches!(text.as_str(), "" | "null" | "[]") {
        exporters.push(Exporter { kind: "moby".to_owned(), ..Exporter::default() });
    }
    let mut outputs = Outputs::read(&exporters).map_err(refused)?;
    if outputs.stored {
        outputs.names.extend(request.tags.iter().cloned());
    }
    Ok(outputs)
}

async fn solve(
    api: &Arc<Api>,
    build: Running,
    session: &str,
    options: Options,
    outputs: &Outputs,
) -> Result<Response, Status> {
    let solve = Solve { api, build: &build, session, is_linked: false };
    tokio::select! {
        solved = solve.carry_out(options, outputs) => solved,
        () = build.cancelled() => Err(Status::cancelled("the build was cancelled")),
    }
}

fn refused(status: Status) -> ApiError {
    let code = match status.code() {
        tonic::Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        tonic::Code::AlreadyExists => StatusCode::CONFLICT,
        tonic::Code::NotFound => StatusCode::NOT_FOUND,
        _ => StatusCode::BAD_REQUEST,
    };
    ApiError::new(code, status.message())
}

/// Tells the client of a build.
struct Reporter {
    output: Output,
    /// For a client that only wants to know the image, or what went wrong.
    withheld: Option<Withheld>,
}

impl Reporter {
    async fn report(&mut self, mut updates: mpsc::Receiver<StatusResponse>) -> Result<(), Gone> {
        while let Some(update) = updates.recv().await {
            let update = STANDARD.encode(update.encode_to_vec());
            let bytes = update.len();
            let line = aux("moby.buildkit.trace", update.into());
            match &mut self.withheld {
                Some(withheld) => withheld.keep(line, bytes),
                None => self.output.send_line(&line).await?,
            }
        }
        Ok(())
    }

    async fn end(&mut self, solved: Result<Response, Status>) -> Result<(), Gone> {
        match solved {
            Ok(response) => {
                let Some(image) = response.get(IMAGE) else { return Ok(()) };
                if self.withheld.is_some() {
                    let stream = format!("{image}\n");
                    return self
                        .output
                        .send_line(&JsonMessage { stream, ..JsonMessage::default() })
                        .await;
                }
                self.output.send_line(&aux("moby.image.id", json!({ "ID": image }))).await
            }
            Err(status) => {
                for line in self.withheld.iter_mut().flat_map(Withheld::take) {
                    self.output.send_line(&line).await?;
                }
                self.output.send_line(&failure(status.message().to_owned())).await
            }
        }
    }
}

fn aux(id: &str, value: serde_json::Value) -> JsonMessage {
    JsonMessage { id: id.to_owned(), aux: Some(value), ..JsonMessage::default() }
}
