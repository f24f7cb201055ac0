//! The entry point for fuzzers: all that reads a request, without an engine behind it.
//!
//! It may not panic or hang, whatever the bytes are.

use crate::call::document;
use crate::convert::{create, host, network, registry};
use crate::error::ApiResult;
use crate::query::{Query, decode};
use crate::version::{ApiVersion, split_path};
use crate::{detach, router};
use isopod_docker_types as wire;

/// Reads the first line of `bytes` as the target of a request, and the rest as every kind of body.
pub fn request(bytes: &[u8]) {
    let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
    let line = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let body = parts.next().unwrap_or_default();
    let version = target(&line).unwrap_or_else(|_| ApiVersion::newest());
    if let Ok((made, _)) =
        document(body).and_then(|read| create::request(read, None, None, version))
    {
        // Clients recreate containers from what inspect shows.
        let shown = serde_json::to_vec(&host::to_wire(&made.host)).expect("plain data");
        document::<wire::HostConfig>(&shown).expect("what we write we read");
    }
    // Errors are expected, here and below: a fuzzer looks for panics.
    let _ = document(body).and_then(|read| host::update(read, version));
    let _ = document(body).and_then(network::create);
    let _ = document(body).and_then(network::settings);
    let _ = document(body).and_then(registry::auth);
    let _ = document::<wire::VolumeCreateRequest>(body);
    let _ = document::<wire::ExecCreateRequest>(body);
}

fn target(line: &str) -> ApiResult<ApiVersion> {
    let (path, query) = line.split_once('?').unwrap_or((line, ""));
    let query = Query::parse(query)?;
    let _ = query.filters(&["label"]);
    let _ = query.time("since").map(crate::convert::time);
    let _ = query.get("detachKeys").map(detach::DetachKeys::parse);
    let path = decode(path, false)?;
    let (version, path) = split_path(&path)?;
    router::find(&http::Method::POST, path);
    Ok(version)
}
