//! BuildKit's Control service: builds, their progress and the cache.

use super::builds::Recipe;
use super::exporters::Outputs;
use super::linked::Target;
use super::report::time;
use super::solve::Solve;
use crate::api::Api;
use isopod_build::{CacheUsage, PruneCache};
use isopod_buildkit::proto::common::{Piece, Platform, Version, Worker};
use isopod_buildkit::proto::control::control_server::Control;
use isopod_buildkit::proto::control::{
    DiskUsageRequest, DiskUsageResponse, Exporter, InfoRequest, InfoResponse, ListWorkersRequest,
    ListWorkersResponse, PruneRequest, SolveRequest, SolveResponse, StatusRequest, StatusResponse,
    UsageRecord,
};
use isopod_engine::{CacheBounds, Engine};
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

/// Answers the calls of one connection.
#[derive(Clone)]
pub(super) struct Server(pub(super) Arc<Api>);

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl Control for Server {
    type PruneStream = Answers<UsageRecord>;
    type SessionStream = Answers<Piece>;
    type StatusStream = Answers<StatusResponse>;

    async fn solve(
        &self,
        request: Request<SolveRequest>,
    ) -> Result<Response<SolveResponse>, Status> {
        let mut request = request.into_inner();
        let build = self.0.buildkit.builds.begin(&request.r#ref, &request.session)?;
        if request.source_policy.as_ref().is_some_and(|rules| !rules.is_empty()) {
            return Err(Status::unimplemented(
                "source policies are not supported: unset EXPERIMENTAL_BUILDKIT_SOURCE_POLICY to go without",
            ));
        }
        let target = if request.frontend.is_empty() {
            build.returned().await?
        } else {
            let attributes = std::mem::take(&mut request.attributes);
            let recipe = Recipe { frontend: request.frontend, attributes };
            Some(Arc::new(Target::new(&self.0, recipe, &HashMap::new()).await?))
        };
        // A client that only wants to know what there is has nothing built.
        let Some(target) = target else { return Ok(Response::new(SolveResponse::default())) };
        let mut exporters = request.exporters;
        if exporters.is_empty() && !request.exporter.is_empty() {
            let attributes = request.exporter_attributes;
            exporters.push(Exporter { kind: request.exporter, attributes });
        }
        let mut outputs = Outputs::read(&exporters)?;
        outputs.add_caches(&request.cache.unwrap_or_default().exports)?;
        let solve =
            Solve { api: &self.0, build: &build, session: &request.session, is_linked: false };
        let exporter_response = target.export(solve, &outputs).await?;
        Ok(Response::new(SolveResponse { exporter_response }))
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<Self::StatusStream>, Status> {
        let build = self.0.buildkit.builds.find(&request.into_inner().r#ref).await?;
        let updates = ReceiverStream::new(build.follow()?);
        let updates: Self::StatusStream = Box::pin(updates.map(Ok));
        Ok(Response::new(updates))
    }

    async fn session(
        &self,
        request: Request<Streaming<Piece>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let headers = request.metadata().clone().into_headers();
        let offer =
            super::offer(&headers).map_err(|error| Status::invalid_argument(error.message))?;
        let place = self.0.buildkit.sessions.reserve(offer);
        let place = place.map_err(|error| Status::already_exists(error.to_string()))?;
        let (stream, answers) = isopod_buildkit::tunnel(request.into_inner());
        tokio::spawn(place.with_shared_key(super::shared_key(&headers)).hold(stream));
        let answers: Self::SessionStream = Box::pin(answers);
        Ok(Response::new(answers))
    }

    async fn disk_usage(
        &self,
        request: Request<DiskUsageRequest>,
    ) -> Result<Response<DiskUsageResponse>, Status> {
        let what = filters(&request.into_inner().filter)?;
        let usage = self.0.engine.builds.build_cache().await.map_err(|error| failed(&error))?;
        let wanted = |one: &CacheUsage| {
            (what.ids.is_empty() || what.ids.contains(&one.id))
                && what.kind.as_ref().is_none_or(|kind| kind == one.kind)
        };
        let records = usage.into_iter().filter(wanted).map(record).collect();
        Ok(Response::new(DiskUsageResponse { records }))
    }

    async fn prune(
        &self,
        request: Request<PruneRequest>,
    ) -> Result<Response<Self::PruneStream>, Status> {
        let request = request.into_inner();
        let engine = &self.0.engine;
        let bytes = |limit: i64| u64::try_from(limit).ok().filter(|limit| *limit > 0);
        let bounds = CacheBounds {
            reserved_bytes: bytes(request.reserved_bytes).unwrap_or(0),
            max_used_bytes: bytes(request.max_used_bytes),
            min_free_bytes: bytes(request.min_free_bytes),
        };
        let mut what = filters(&request.filter)?;
        what.keep_bytes =
            engine.builds.cache_to_keep(bounds).await.map_err(|error| failed(&error))?;
        what.unused_since = bytes(request.keep_duration).map(|nanos| {
            let now = isopod_base::times::Timestamp::now().nanos();
            let kept = Duration::from_nanos(nanos).as_nanos();
            isopod_base::times::Timestamp::from_nanos(now - i128::try_from(kept).unwrap_or(0))
        });
        let before = engine.builds.build_cache().await.map_err(|error| failed(&error))?;
        let pruned = engine.prune_build_cache(what).await.map_err(|error| failed(&error))?;
        let gone = before.into_iter().filter(move |one| pruned.ids.contains(&one.id));
        let gone: Self::PruneStream = Box::pin(tokio_stream::iter(gone.map(record).map(Ok)));
        Ok(Response::new(gone))
    }

    async fn list_workers(
        &self,
        _request: Request<ListWorkersRequest>,
    ) -> Result<Response<ListWorkersResponse>, Status> {
        Ok(Response::new(ListWorkersResponse { workers: vec![worker(&self.0.engine)] }))
    }

    async fn info(&self, _request: Request<InfoRequest>) -> Result<Response<InfoResponse>, Status> {
        Ok(Response::new(InfoResponse { version: Some(version(&self.0.engine)) }))
    }
}

/// The engine as a builder.
pub(super) fn worker(engine: &Engine) -> Worker {
    let host = isopod_images::platform::host();
    // By this label buildx knows that the store holds indexes, and allows several platforms. It then
    // also leaves pushing to the engine.
    let snapshotter = "org.mobyproject.buildkit.worker.snapshotter";
    let mut labels = HashMap::from([(snapshotter.to_owned(), "overlayfs".to_owned())]);
    // What `--add-host NAME:host-gateway` stands for, which the client looks up itself.
    if let Some(gateway) = engine.networks.host_gateways().first() {
        let label = "org.mobyproject.buildkit.worker.moby.host-gateway-ip";
        labels.insert(label.to_owned(), gateway.to_string());
    }
    Worker {
        id: "isopod".to_owned(),
        labels,
        platforms: vec![Platform {
            architecture: host.architecture,
            os: host.os,
            variant: host.variant.unwrap_or_default(),
        }],
        version: Some(version(engine)),
    }
}

fn version(engine: &Engine) -> Version {
    let version = engine.system.version();
    Version {
        package: "isopod".to_owned(),
        version: format!("isopod {}", version.version),
        revision: version.commit,
    }
}

/// `id==…` and `type==…`, as the command line writes them.
fn filters(filters: &[String]) -> Result<PruneCache, Status> {
    let mut what = PruneCache::default();
    let filters = filters.iter().flat_map(|list| list.split(','));
    for filter in filters.filter(|filter| !filter.is_empty()) {
        match filter.split_once("==") {
            Some(("id", id)) => what.ids.push(id.to_owned()),
            Some(("type", kind)) => what.kind = Some(kind.to_owned()),
            _ => {
                return Err(Status::invalid_argument(format!(
                    "the filter {filter:?} is not supported for the build cache: use until, id or type"
                )));
            }
        }
    }
    Ok(what)
}

fn record(usage: CacheUsage) -> UsageRecord {
    UsageRecord {
        id: usage.id,
        in_use: usage.in_use,
        size: crate::convert::signed(usage.size),
        created: time(usage.created),
        used: time(usage.used),
        uses: crate::convert::signed(usage.uses),
        description: usage.description,
        kind: usage.kind.to_owned(),
        ..UsageRecord::default()
    }
}

fn failed(error: &isopod_engine::Error) -> Status {
    Status::unknown(error.full_message())
}
