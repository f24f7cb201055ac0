//! Builds that the client drives: it asks for results, and then says which one is the build's.
//! Nothing is built before it has said so, unless another target needs it ([`super::linked`]).

use super::builds::{Build, Recipe};
use super::check::LINT_REQUEST;
use super::control::worker;
use super::linked::{self, Target};
use super::solve::Solve;
use crate::api::Api;
use isopod_buildkit::build_of;
use isopod_buildkit::proto::gateway::llb_bridge_server::LlbBridge;
use isopod_buildkit::proto::gateway::{
    Capability, EvaluateRequest, EvaluateResponse, PingRequest, PongResponse, Ref, Result as Asked,
    ReturnRequest, ReturnResponse, SolveRequest, SolveResponse,
};
use std::sync::Arc;
use tonic::{Code, Request, Response, Status};

/// The capabilities that clients may rely on. LLB graphs are not among them.
const CAPABILITIES: &[&str] = &[
    "solve.base",
    "return",
    "returnmap",
    "proto.refarray",
    "reference.output",
    "gateway.evaluate",
];

/// Further capabilities: bounds of `docker buildx prune`, several outputs and attestations. The two
/// caches are listed so that we can warn: buildx would drop them in silence.
const OTHERS: &[&str] = &[
    "source.image",
    "gc.freespacefilter",
    "exporter.multiple",
    "exporter.image.attestations",
    "cache.gha",
    "cache.s3",
];

/// What buildx requires before it looks for a policy in a context that is a URL.
const REMOTE_CONTEXTS: &[&str] = &[
    "source.git",
    "source.git.fullurl",
    "source.git.keepgitdir",
    "source.git.httpauth",
    "source.git.knownsshhosts",
    "source.git.mountsshsock",
    "source.git.subdir",
    "source.http",
    "file.base",
    "constraints",
    "platform",
    "meta.description",
];

/// Answers the calls of one connection.
#[derive(Clone)]
pub(super) struct Server(pub(super) Arc<Api>);

impl Server {
    async fn build<T>(&self, request: &Request<T>) -> Result<Arc<Build>, Status> {
        self.0.buildkit.builds.find(build_of(request)?).await
    }
}

#[tonic::async_trait]
impl LlbBridge for Server {
    async fn ping(&self, request: Request<PingRequest>) -> Result<Response<PongResponse>, Status> {
        self.build(&request).await?;
        let capability = |id: &&str| Capability { id: (*id).to_owned(), enabled: true };
        Ok(Response::new(PongResponse {
            frontend: CAPABILITIES.iter().map(capability).collect(),
            definitions: OTHERS.iter().chain(REMOTE_CONTEXTS).map(capability).collect(),
            workers: vec![worker(&self.0.engine)],
        }))
    }

    async fn solve(
        &self,
        request: Request<SolveRequest>,
    ) -> Result<Response<SolveResponse>, Status> {
        let build = self.build(&request).await?;
        let name = build_of(&request)?.to_owned();
        let SolveRequest { frontend, attributes, inputs, source_policies } = request.into_inner();
        if !source_policies.is_empty() {
            return Err(Status::unimplemented("source policies are not supported"));
        }
        if frontend.is_empty() {
            // buildx looks for a source policy in a remote context this way, and takes "not found"
            // for its absence. The build then fails if the context does have one.
            return Err(Status::unimplemented(
                "LLB definitions are not supported: expected a Dockerfile (frontend not found)",
            ));
        }
        let request_id = attributes.get("requestid").cloned();
        if let Some(wanted) = request_id.as_ref().filter(|wanted| *wanted != LINT_REQUEST) {
            return Err(Status::unimplemented(format!(
                "the request {wanted} is not supported: expected --call=build or --call=check"
            )));
        }

        let target = Target::new(&self.0, Recipe { frontend, attributes }, &inputs).await?;
        if request_id.is_some() {
            let solve =
                Solve { api: &self.0, build: &build, session: &build.session, is_linked: false };
            let result = Asked { r#ref: None, metadata: solve.check(&target.recipe).await? };
            return Ok(Response::new(SolveResponse { result: Some(result) }));
        }

        let id = build.ask(target)?;
        let definition = Some(linked::definition(&name, &id));
        let result = Asked { r#ref: Some(Ref { id, definition }), ..Asked::default() };
        Ok(Response::new(SolveResponse { result: Some(result) }))
    }

    /// Only checks the reference: a failure to build it is reported when the result is returned.
    async fn evaluate(
        &self,
        request: Request<EvaluateRequest>,
    ) -> Result<Response<EvaluateResponse>, Status> {
        self.build(&request).await?.result(&request.get_ref().r#ref)?;
        Ok(Response::new(EvaluateResponse {}))
    }

    async fn r#return(
        &self,
        request: Request<ReturnRequest>,
    ) -> Result<Response<ReturnResponse>, Status> {
        let build = self.build(&request).await?;
        let ReturnRequest { result, error } = request.into_inner();
        let result = result.and_then(|result| result.r#ref).unwrap_or_default();
        build.finish(match error {
            Some(error) => Err(Status::new(Code::from_i32(error.code), error.message)),
            None => Ok(&result.id),
        })?;
        Ok(Response::new(ReturnResponse {}))
    }
}
