//! Builds: `POST /build`, and what else there is about them.

mod events;
mod request;
mod text;
mod transfer;

pub(crate) use request::special_arguments;

use crate::body::{Gone, Output};
use crate::buildkit;
use crate::call::{Call, Reply};
use crate::error::{ApiError, ApiResult};
use crate::routes::images::failure;
use isopod_docker_types as wire;
use isopod_engine::{self as domain, BuildProgress, BuildStream};

/// The formatter of a build's progress.
trait Formatter: Send {
    /// Converts a progress event to the client's messages.
    fn format(&mut self, progress: BuildProgress) -> Vec<wire::JsonMessage>;

    /// Returns the messages that precede the build's error.
    fn failed(&mut self) -> Vec<wire::JsonMessage> {
        Vec::new()
    }
}

/// `POST /build`.
pub(crate) async fn build(mut call: Call) -> ApiResult<Reply> {
    let mut request = request::read(&call)?;
    let mut options = request::options(&call)?;
    call.concerns(&request.tags.join(","));
    let buildkit = match call.query.get("version") {
        None | Some("" | "1") => false,
        Some("2") => true,
        Some(other) => return Err(ApiError::bad_request(format!("invalid version {other:?}"))),
    };
    if let Some(scope) = call.scope()
        && let Err(refusal) = scope.confine_build(&call.api.engine, &mut request).await
    {
        call.discard_body().await;
        return Err(refusal.into());
    }
    options.is_limited = call.scope().is_some();
    if buildkit {
        return buildkit::build(call, request, options).await;
    }
    let query = &call.query;
    request.build.step_ids = !query.switch("q");
    options.is_classic = !query.switch("events");
    let formatter: Box<dyn Formatter> = if query.switch("events") {
        Box::new(events::Events)
    } else {
        let removes = query.switch_or("rm", true);
        Box::new(text::Text::new(query.switch("q"), removes))
    };
    let api = call.api.clone();
    let Some((contexts, transfers)) = request::client_contexts(&call)? else {
        let stream = api.engine.builds.build_image(request, options, call.stream_body()).await?;
        return Reply::stream("application/json", |output| async move {
            send_progress(stream, formatter, &output).await
        });
    };

    options.client_contexts = Some(contexts);
    let mut parts = transfer::Parts::new(call.stream_body());
    let (sender, bundle) = tokio::sync::mpsc::channel(1);
    let begun = api.engine.builds.build_image(request, options, bundle);
    let (stream, ()) = tokio::join!(begun, parts.relay(sender));
    let stream = stream?;
    Reply::stream("application/json", |output| async move {
        tokio::select! {
            ended = send_progress(stream, formatter, &output) => ended,
            Err(gone) = transfer::serve(transfers, parts, &output) => Err(gone),
        }
    })
}

async fn send_progress(
    mut stream: BuildStream,
    mut formatter: Box<dyn Formatter>,
    output: &Output,
) -> Result<(), Gone> {
    let mut code = 0;
    while let Some(progress) = stream.recv().await {
        match progress {
            Ok(BuildProgress::ExitCode(exit)) => code = exit,
            Ok(progress) => {
                for message in formatter.format(progress) {
                    output.send_line(&message).await?;
                }
            }
            Err(error) => {
                for message in formatter.failed() {
                    output.send_line(&message).await?;
                }
                let mut message = failure(error.full_message());
                if let Some(detail) = &mut message.error_detail {
                    detail.code = code.into();
                }
                return output.send_line(&message).await;
            }
        }
    }
    Ok(())
}

/// `POST /build/prune`.
pub(crate) async fn prune(call: Call) -> ApiResult<Reply> {
    let filters = call.query.filters(&[
        "until",
        "id",
        "type",
        "unused-for",
        "inuse",
        "shared",
        "private",
        "parent",
        "description",
    ])?;
    for key in ["inuse", "shared", "private", "parent", "description"] {
        if filters.contains_key(key) {
            return Err(ApiError::bad_request(format!(
                "the filter '{key}' is not supported for the build cache: use until, id or type"
            )));
        }
    }
    let one = |key: &str| filters.get(key).and_then(|values| values.first()).cloned();
    let bytes = |key: &str| -> ApiResult<Option<u64>> {
        Ok(call.query.number::<i64>(key)?.and_then(|bytes| u64::try_from(bytes).ok()))
    };
    let bounds = domain::CacheBounds {
        reserved_bytes: bytes("reserved-space")?.or(bytes("keep-storage")?).unwrap_or(0),
        max_used_bytes: bytes("max-used-space")?.filter(|bytes| *bytes != 0),
        min_free_bytes: bytes("min-free-space")?.filter(|bytes| *bytes != 0),
    };
    let what = isopod_build::PruneCache {
        keep_bytes: call.api.engine.builds.cache_to_keep(bounds).await?,
        unused_since: match one("until").or_else(|| one("unused-for")) {
            Some(text) => Some(domain::parse_time(&text)?),
            None => None,
        },
        ids: filters.get("id").cloned().unwrap_or_default(),
        kind: one("type"),
    };
    let pruned = call.api.engine.prune_build_cache(what).await?;
    Reply::ok(&wire::BuildPruneReport { caches_deleted: pruned.ids, space_reclaimed: pruned.bytes })
}

/// The build cache as `system df` shows it.
pub(crate) fn records(usage: Vec<isopod_build::CacheUsage>) -> Vec<wire::BuildCacheRecord> {
    usage
        .into_iter()
        .map(|one| wire::BuildCacheRecord {
            id: one.id,
            parents: Vec::new(),
            kind: one.kind.to_owned(),
            description: one.description,
            in_use: one.in_use,
            shared: false,
            size: crate::convert::signed(one.size),
            created_at: one.created.rfc3339_nanos(),
            last_used_at: Some(one.used.rfc3339_nanos()),
            usage_count: i64::try_from(one.uses).unwrap_or(i64::MAX),
        })
        .collect()
}
