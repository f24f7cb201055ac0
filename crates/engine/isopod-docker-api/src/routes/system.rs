//! The engine itself.

use crate::body::Body;
use crate::call::{Call, Reply};
use crate::convert::system::{self, Counted};
use crate::convert::{event, registry, signed, v1_52};
use crate::error::{ApiError, ApiResult};
use crate::version::ApiVersion;
use http::{HeaderMap, HeaderValue, Response, header};
use isopod_docker_types as wire;
use isopod_engine as domain;
use serde::Serialize;

const JSON_LINES: &str = "application/jsonl";
/// RFC 7464: each document follows [`RECORD_SEPARATOR`].
const JSON_SEQUENCE: &str = "application/json-seq";
const RECORD_SEPARATOR: &[u8] = b"\x1e";

/// `GET` and `HEAD /_ping`. The common headers tell the versions.
pub(crate) async fn ping(call: Call) -> ApiResult<Reply> {
    let mut response = Response::new(Body::Full("OK".into()));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(
        header::CACHE_CONTROL,
        HeaderValue::from_static("no-cache, no-store, must-revalidate"),
    );
    headers.insert(header::PRAGMA, HeaderValue::from_static("no-cache"));
    let builder = if call.api.prefers_classic_builds { "1" } else { "2" };
    headers.insert("builder-version", HeaderValue::from_static(builder));
    let (transfer, version) = isopod_dockerfile::transfer::HEADER;
    headers.insert(transfer, HeaderValue::from_static(version));
    headers.insert("swarm", HeaderValue::from_static("inactive"));
    Ok(Reply::Http(response))
}

/// `GET /version`.
pub(crate) async fn version(call: Call) -> ApiResult<Reply> {
    Reply::ok(&system::version(call.api.engine.system.version()))
}

/// `GET /info`.
pub(crate) async fn info(call: Call) -> ApiResult<Reply> {
    let engine = &call.api.engine;
    let mut info = system::info(engine.system.info().await?, engine.system.version(), call.version);
    info.cdi_spec_dirs =
        engine.specs.cdi_directories().iter().map(|it| it.display().to_string()).collect();
    // Tasks are to this engine what goroutines are to dockerd.
    info.n_goroutines = signed(tokio::runtime::Handle::current().metrics().num_alive_tasks());

    let mut discovered_devices = Vec::new();
    if call.version >= ApiVersion::new(1, 50) {
        let names = engine.specs.cdi_devices().await?.into_iter();
        discovered_devices.extend(names.map(|id| DiscoveredDevice { source: "cdi", id }));
    }

    let info = InfoWithDevices { info, discovered_devices };
    if call.version >= ApiVersion::new(1, 49) {
        return Reply::ok(&info);
    }

    // Older clients flag a commit that differs from the expected one.
    let mut document = serde_json::to_value(info).expect("plain data");
    for program in ["ContainerdCommit", "RuncCommit", "InitCommit"] {
        document[program]["Expected"] = document[program]["ID"].clone();
    }
    Reply::ok(&document)
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct InfoWithDevices {
    #[serde(flatten)]
    info: wire::Info,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    discovered_devices: Vec<DiscoveredDevice>,
}

#[derive(Serialize)]
struct DiscoveredDevice {
    #[serde(rename = "Source")]
    source: &'static str,
    #[serde(rename = "ID")]
    id: String,
}

/// `GET /events`.
pub(crate) async fn events(call: Call) -> ApiResult<Reply> {
    let known = [
        "config",
        "container",
        "daemon",
        "event",
        "image",
        "label",
        "network",
        "node",
        "plugin",
        "scope",
        "secret",
        "service",
        "type",
        "volume",
    ];
    let request = domain::SubscribeEvents {
        since: call.query.time("since")?,
        until: call.query.time("until")?,
        filters: call.query.filters(&known)?,
    };
    if let (Some(since), Some(until)) = (request.since, request.until)
        && since > until
    {
        return Err(ApiError::bad_request(format!(
            "`since` time ({}) cannot be after `until` time ({})",
            since.seconds(),
            until.seconds()
        )));
    }
    let mut events = call.api.engine.events.subscribe(request).await?;
    let knows_image_create = call.version >= ApiVersion::new(1, 46);
    let media_type = event_media_type(&call.headers, call.version);
    Reply::stream(media_type, |output| async move {
        while let Some(happened) = events.recv().await {
            let is_image = matches!(happened.kind, domain::EventType::Image);
            if is_image && happened.action == "create" && !knows_image_create {
                continue;
            }
            if media_type == JSON_SEQUENCE {
                output.send(RECORD_SEPARATOR).await?;
            }
            output.send_line(&event::message(happened)).await?;
        }
        Ok(())
    })
}

/// Returns the form of a stream that the client prefers. A wildcard leaves the version's default.
fn event_media_type(headers: &HeaderMap, version: ApiVersion) -> &'static str {
    let lines = headers.get_all(header::ACCEPT).iter().filter_map(|line| line.to_str().ok());
    let mut chosen =
        if version >= ApiVersion::new(1, 52) { JSON_LINES } else { "application/json" };
    let mut best = 0.0;
    for item in lines.flat_map(|line| line.split(',')) {
        let mut parts = item.split(';').map(str::trim);
        let name = parts.next().unwrap_or_default();
        let quality =
            parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0_f32);

        let mut offered = [JSON_LINES, "application/x-ndjson", JSON_SEQUENCE].into_iter();
        if let Some(known) = offered.find(|known| *known == name).filter(|_| quality > best) {
            (chosen, best) = (known, quality);
        }
    }
    chosen
}

/// `GET /system/df`.
pub(crate) async fn disk_usage(call: Call) -> ApiResult<Reply> {
    let types = call.query.all("type");
    let known = ["container", "image", "volume", "build-cache"];
    if let Some(unknown) = types.iter().find(|kind| !known.contains(&kind.as_str())) {
        return Err(ApiError::bad_request(format!("unknown object type: {unknown}")));
    }
    let asked = |kind: &str| types.is_empty() || types.iter().any(|asked| asked == kind);
    let counted = Counted {
        containers: asked("container"),
        images: asked("image"),
        volumes: asked("volume"),
        build_cache: asked("build-cache"),
    };
    let usage = call.api.engine.system.disk_usage().await?;
    let cached = counted.build_cache;
    let budgets =
        if types.is_empty() { call.api.engine.budgets.budget_usage().await? } else { Vec::new() };
    let mut document = system::disk_usage(usage, budgets, counted, call.version);
    if cached {
        document.build_cache =
            Some(super::build::records(call.api.engine.builds.build_cache().await?));
    }
    if call.version >= ApiVersion::new(1, 52) {
        return Reply::ok(&v1_52::DiskUsage::new(document, call.query.switch("verbose")));
    }
    Reply::ok(&document)
}

/// `POST /auth`.
pub(crate) async fn auth(mut call: Call) -> ApiResult<Reply> {
    let config: wire::AuthConfig = call.json().await?;
    let auth =
        registry::auth(config)?.ok_or_else(|| ApiError::bad_request("the user name is missing"))?;
    let identity_token = call.api.engine.images.check_login(auth).await?;
    Reply::ok(&wire::AuthResponse { identity_token, status: "Login Succeeded".into() })
}

/// `GET /distribution/{name}/json`.
pub(crate) async fn distribution(call: Call) -> ApiResult<Reply> {
    let auth = call.registry_auth()?;
    let ((media_type, digest, size), platforms) =
        call.api.engine.images.inspect_distribution(&call.name, auth).await?;
    Reply::ok(&wire::DistributionInspect {
        descriptor: wire::Descriptor {
            media_type,
            digest,
            size: signed(size),
            ..wire::Descriptor::default()
        },
        platforms: platforms.iter().map(|text| platform(text)).collect(),
    })
}

/// `os/architecture[/variant]`.
fn platform(text: &str) -> wire::Platform {
    let mut parts = text.splitn(3, '/').map(str::to_owned);
    let mut part = || parts.next().unwrap_or_default();
    wire::Platform {
        os: part(),
        architecture: part(),
        variant: part(),
        ..wire::Platform::default()
    }
}
