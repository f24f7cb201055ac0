//! Fetches the logs, sockets, disk usage and variables that a diagnosis has asked for.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::StreamExt;
use http::Method;
use isopod_diagnosis::{LOG_LINES, Listeners, Observation, Processes, Report, last_lines};
use isopod_http::encode;
use isopod_kube_client::{Key, Resource};
use isopod_kube_diagnosis::{Cluster, ContainerKey, Inspection, VariableSource};
use isopod_streams::CHANNELS_V5;

use crate::Api;

const CONTAINERS_MAX: usize = 200;
const CONCURRENCY: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(10);
const LOG_BYTES_MAX: usize = 1 << 20;
const TABLE_BYTES_MAX: usize = 16 << 20;

/// Whether `cat` may be run in a pod of another machine, to read its socket table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Exec {
    Allowed,
    Never,
}

/// Gives a cluster the evidence that it has missed, and returns what could not be read.
pub(super) async fn gather(api: &Api, cluster: &mut Cluster, exec: Exec) -> Report {
    let mut gaps = Report::default();
    let mut inspections = cluster.take_inspections();
    if inspections.len() > CONTAINERS_MAX {
        let rest = inspections.len() - CONTAINERS_MAX;
        gaps.skip(format!("the logs and sockets of {rest} more containers"));
        inspections.truncate(CONTAINERS_MAX);
    }

    let processes = Processes::scan(inspections.iter().filter_map(|it| it.running_id.as_deref()));
    let observe = |inspection: &Inspection| match &inspection.running_id {
        Some(id) => processes.observe(id, inspection.mounts.iter().map(String::as_str)),
        None => Observation::default(),
    };
    // A mount may block for a while, so this comes before any request's timeout begins.
    let local = Vec::from_iter(inspections.iter().map(observe));

    let work = inspections.into_iter().zip(local).map(async |(inspection, mut seen)| {
        if seen.listeners.is_none() && inspection.running_id.is_some() && exec == Exec::Allowed {
            let table = tokio::time::timeout(TIMEOUT, remote_listeners(api, &inspection.key));
            seen.listeners = table.await.ok().flatten();
        }
        for source in &inspection.sources {
            let data = tokio::time::timeout(TIMEOUT, data(api, &inspection.key, source)).await;
            match data {
                Ok(Ok(data)) => seen.variables.extend(source.variables(&data)),
                _ => seen.lacks_variables = true,
            }
        }
        let log = tokio::time::timeout(TIMEOUT, log(api, &inspection)).await;
        (inspection.key, seen, log.unwrap_or_else(|elapsed| Err(elapsed.into())))
    });

    let mut results = futures_util::stream::iter(work).buffered(CONCURRENCY);
    let mut first_error = None;
    while let Some((key, mut seen, log)) = results.next().await {
        match log {
            Ok(lines) => seen.log = lines,
            Err(error) => _ = first_error.get_or_insert(error),
        }
        if seen.lacks_variables {
            gaps.skip("the variables from ConfigMaps and Secrets that cannot be read");
        }
        cluster.observations.insert(key, seen);
    }
    if let Some(error) = first_error {
        gaps.skip(format!("some logs: {error}"));
    }
    gaps
}

fn path(key: &ContainerKey, subresource: &str) -> String {
    let pod = Resource::PODS.path(&Key::new(&key.namespace, &key.pod));
    format!("{pod}/{subresource}?container={}", encode(&key.container))
}

async fn log(api: &Api, inspection: &Inspection) -> Result<Vec<String>> {
    let path = format!(
        "{}&previous={}&tailLines={LOG_LINES}&limitBytes={LOG_BYTES_MAX}",
        path(&inspection.key, "log"),
        inspection.is_previous
    );
    let body = api.open(Method::GET, &path, Bytes::new()).await?;
    Ok(last_lines(&body.bytes().await?))
}

/// Returns the text values of a ConfigMap or a Secret. An optional one may be missing.
async fn data(
    api: &Api,
    container: &ContainerKey,
    source: &VariableSource,
) -> Result<BTreeMap<String, String>> {
    let resource = if source.is_secret { Resource::SECRETS } else { Resource::CONFIG_MAPS };
    let key = Key::new(&container.namespace, &source.name);
    let mut object = api.find(&resource, &key).await?.unwrap_or_default();
    let data: Option<BTreeMap<String, String>> = serde_json::from_value(object["data"].take())?;
    let data = data.unwrap_or_default();
    if !source.is_secret {
        return Ok(data);
    }
    let decode = |(key, value)| Some((key, String::from_utf8(STANDARD.decode(value).ok()?).ok()?));
    Ok(data.into_iter().filter_map(decode).collect())
}

/// Returns `None` if the user may not exec, or the image has no `cat`.
async fn remote_listeners(api: &Api, key: &ContainerKey) -> Option<Listeners> {
    let command =
        ["cat", "/proc/net/tcp", "/proc/net/tcp6"].map(|it| format!("&command={}", encode(it)));
    let path = format!("{}&stdout=true{}", path(key, "exec"), command.concat());
    let [_input, mut output, _errors, _status] = api.channels(&path, CHANNELS_V5).await.ok()?;

    let mut table = Vec::new();
    while let Some(chunk) = output.input.recv().await {
        table.extend_from_slice(&chunk);
        if table.len() > TABLE_BYTES_MAX {
            return None;
        }
    }
    let table = String::from_utf8_lossy(&table);
    table.contains("local_address").then(|| Listeners::parse(&table))
}
