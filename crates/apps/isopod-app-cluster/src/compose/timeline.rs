//! The timeline of an application on a cluster, which its nodes keep: its reading, the servers' additions,
//! and its copy to an engine.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_app::{Application, Place};
use isopod_app_api::timeline::{Timeline, TimelineEvent, TimelineEventKind};
use isopod_base::times::Timestamp;
use isopod_client::query;
use isopod_kube_client::{Client, Object, Query, Resource};
use isopod_kube_workload::{label_value, object_name};
use isopod_log_archive::{Archive, Mask};
use isopod_timeline::transfer::{Shares, name_of_notes, read_noted};
use isopod_timeline::{Batch, Excerpt, Range, SITE, Store, name_on_cluster};
use serde_json::Value;

use super::history::{History, all_records};
use super::lock;
use crate::logs::{ask_node, ask_nodes};
use crate::{Address, Deployed, PastValues};

/// The nodes have stored their samples this long after the end of a minute.
const SAMPLE_DELAY: Duration = Duration::from_secs(5);

/// Returns an application's timeline from all nodes. Its gaps name those that did not answer. `data_root`
/// has what the asking server has noted itself, since it may have no node.
pub async fn read(
    deployed: &Deployed,
    record: &Application,
    range: Range,
    data_root: Option<&Path>,
) -> Result<Timeline> {
    let namespace = &deployed.query.namespace;
    let local = match data_root {
        Some(data_root) => read_noted(data_root, namespace, &label_value(&record.name), range)
            .context("cannot read this server's part of the timeline")?,
        None => Excerpt::default(),
    };
    let values = deployed.past_values().await;
    let client = &deployed.connection.client;
    let mut timeline =
        timeline(client, namespace, record, range, &local, values.as_ref().ok()).await?;
    timeline
        .gaps
        .extend(values.err().map(|it| format!("the failed requests are withheld: {it:#}")));
    Ok(timeline)
}

/// Stores a command or an alert in this machine's timeline of an application. `namespace` is that of one on
/// the cluster.
pub fn note(
    data_root: &Path,
    name: &str,
    namespace: Option<&str>,
    event: TimelineEvent,
) -> std::io::Result<()> {
    let on_cluster = namespace.map(|namespace| name_of_notes(namespace, &label_value(name)));
    Store::of(data_root).note(on_cluster.as_deref().unwrap_or(name), event)
}

/// Returns the namespace of an application for which none is named.
#[must_use]
pub fn default_namespace(name: &str) -> String {
    Address::default().query(name).namespace
}

/// Notes failovers, and judges the errors of releases. Every server does, and a reader drops the repetitions.
pub async fn attend(client: &Client, data_root: PathBuf) -> Infallible {
    let mut noted = BTreeSet::new();
    loop {
        tokio::time::sleep(isopod_timeline::rest_of_minute(Timestamp::now()) + SAMPLE_DELAY).await;
        // The server reports an outage of its own API, and `status` a record that cannot be read.
        let Ok(records) = all_records(client).await else { continue };
        let records = Vec::from_iter(records.into_iter().flatten());
        if records.is_empty() {
            continue;
        }

        if let Err(error) = note_failovers(client, &data_root, &records, &mut noted).await {
            tracing::warn!("cannot add failovers to the timelines: {error:#}");
        }
        for record in &records {
            if let Err(error) = Box::pin(judge(client, record)).await {
                tracing::warn!(application = record.name, "cannot judge a release: {error:#}");
            }
        }
    }
}

/// Copies an application's timeline and logs from all nodes to the engine to which it has moved. Returns a
/// line for the user about each part that stays behind.
pub(crate) async fn copy_to_engine(
    client: &Client,
    engine: &isopod_client::Client,
    namespace: &str,
    name: &str,
    values: Result<PastValues>,
) -> Vec<String> {
    let copy = async {
        let values = Arc::new(values?);
        anyhow::ensure!(
            values.has_record,
            "the move was interrupted, and its logs can no longer be masked"
        );
        let data_root = PathBuf::from(engine.info().await?.docker_root_dir);
        let isopod_client::api::apps::Lookup::Known(record) = engine.apps().find(name).await?
        else {
            anyhow::bail!("the engine has no record of it");
        };
        let (mut excerpt, mut gaps) = gather(client, namespace, &record, "", Some(&values)).await?;
        excerpt.drop_before(&record, values.earlier_s());
        let (store, application) = (Store::of(&data_root), name.to_owned());
        tokio::task::spawn_blocking(move || store.import(&application, &excerpt)).await??;

        // An engine's archive has no stored value, since a search forgets one that was replaced.
        for node in client.list(&Resource::NODES, &Query::default()).await? {
            let copied =
                copy_logs(client, node.name(), &data_root, namespace, &record, &values).await;
            gaps.extend(
                copied.err().map(|it| format!("the logs on {} are missing: {it:#}", node.name())),
            );
        }
        Ok(gaps)
    };
    let gaps = Box::pin(copy).await.unwrap_or_else(|error| vec![format!("{error:#}")]);
    gaps.iter().map(|gap| format!("A part of its past stays on the cluster: {gap}.")).collect()
}

async fn copy_logs(
    client: &Client,
    node: &str,
    data_root: &Path,
    namespace: &str,
    record: &Application,
    values: &Arc<PastValues>,
) -> Result<()> {
    let route = format!("logArchive/{namespace}/{}", label_value(&record.name));
    let archive = Archive::on_engine(data_root, &record.name);
    let mut import = tokio::task::spawn_blocking(move || archive.import()).await??;
    for index in 0_usize.. {
        let part = ask_node(client, node, &format!("{route}?part={index}")).await?;
        if part.is_empty() {
            break;
        }

        let (record, values) = (record.clone(), Arc::clone(values));
        let add = tokio::task::spawn_blocking(move || {
            let names = service_names(&record);
            let can_mask = |span_s| values.covers(span_s);
            let added = import.add(&part, Some(&values.mask()), can_mask, |source, time| {
                rename(&names, &mut source.service);
                source.release = isopod_timeline::release_at(&record, time.seconds());
            });
            added.map(|()| import)
        });
        import = add.await??;
    }
    Ok(import.finish()?)
}

async fn timeline(
    client: &Client,
    namespace: &str,
    record: &Application,
    range: Range,
    local: &Excerpt,
    values: Option<&PastValues>,
) -> Result<Timeline> {
    let text = |seconds: i64| Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000).rfc3339();
    let (since_s, until_s) = range.bounds_s();
    let period = query(&[("sinceTime", &text(since_s)), ("untilTime", &text(until_s))]);
    let (mut excerpt, gaps) = gather(client, namespace, record, &period, values).await?;
    excerpt.unite(local);
    excerpt.drop_before(record, values.and_then(PastValues::earlier_s));
    // The entries from an application's time on an engine may have a value that was stored later.
    match values {
        Some(values) => excerpt.conceal(&values.path_mask(), |_| true),
        None => excerpt.conceal(&Mask::default(), |_| false),
    }

    let mut timeline = excerpt.timeline(range);
    timeline.gaps.extend(gaps);
    Ok(timeline)
}

/// Returns the entries of all nodes, and a sentence for each that did not answer. Without `values`, their
/// failed requests are left out.
async fn gather(
    client: &Client,
    namespace: &str,
    record: &Application,
    period: &str,
    values: Option<&PastValues>,
) -> Result<(Excerpt, Vec<String>)> {
    let route = format!("timeline/{namespace}/{}{period}", label_value(&record.name));
    let (mut shares, mut gaps) = (Shares::default(), Vec::new());
    for (node, answer) in ask_nodes(client, &route).await? {
        if let Err(error) = answer.and_then(|bytes| Ok(shares.add(&bytes)?)) {
            gaps.push(format!(
                "the node {node} did not answer, so its share is missing: {error:#}"
            ));
        }
    }
    match values {
        Some(values) => shares.conceal(&values.path_mask(), |time_s| values.covers([time_s; 2])),
        None => shares.conceal(&Mask::default(), |_| false),
    }
    Ok((shares.finish(&service_names(record)), gaps))
}

/// Returns the names of an application's services, by the names of their objects where those differ.
fn service_names(record: &Application) -> BTreeMap<String, String> {
    let names = record.releases.iter().flat_map(|release| release.services.keys());
    names
        .map(|name| (object_name(name), name.clone()))
        .filter(|(object, name)| object != name)
        .collect()
}

fn rename(names: &BTreeMap<String, String>, service: &mut String) {
    if let Some(name) = names.get(service) {
        service.clone_from(name);
    }
}

/// Marks an application's release if its errors have risen, and again once they have stopped.
async fn judge(client: &Client, record: &Application) -> Result<()> {
    let now_s = Timestamp::now().seconds();
    let Place::Cluster { namespace } = &record.place else { return Ok(()) };
    if !isopod_timeline::needs_judgement(record, now_s) {
        return Ok(());
    }
    let range = isopod_timeline::lookback(now_s, now_s);
    let timeline = timeline(client, namespace, record, range, &Excerpt::default(), None).await?;
    let Some(mark) = isopod_timeline::judge(record, &timeline, now_s) else { return Ok(()) };
    if crate::moving::nodes::is_under_way(client).await? {
        return Ok(());
    }

    let query =
        Address { namespace: Some(namespace.clone()), ..Address::default() }.query(&record.name);
    let save = async {
        let mut history = History::read(client, &query).await?;
        let Application { releases, current, transaction, .. } = &mut history.application;
        if *current != record.current || transaction.is_some() {
            return Ok(());
        }
        let release = releases.iter_mut().find(|release| Some(release.number) == *current);
        tracing::warn!(application = record.name, release = *current, "{mark}");
        release.context("its record lacks the release")?.late_failure = mark;
        history.save(client).await
    };
    // A lock that is taken leaves the mark to the next minute.
    lock::hold_if_free(client, &record.name, &query, "a look at the last release", save)
        .await
        .map(drop)
}

/// Stores the controllers' Events about lost nodes, which the API keeps only for an hour. `noted` has the
/// names and times of those that are stored.
async fn note_failovers(
    client: &Client,
    data_root: &Path,
    records: &[Application],
    noted: &mut BTreeSet<(String, i64)>,
) -> Result<()> {
    let mut batch = Batch::default();
    let mut present = BTreeSet::new();
    for reason in ["Failover", "NodeNotReady"] {
        for event in
            client.list(&Resource::EVENTS, &Query::with_fields(format!("reason={reason}"))).await?
        {
            let Some((name, failover)) = describe(&event, records) else { continue };
            let key = (event.name().to_owned(), failover.time_s);
            if !noted.contains(&key) {
                batch.push_event(&name, failover);
            }
            present.insert(key);
        }
    }

    let store = Store::of(data_root);
    tokio::task::spawn_blocking(move || store.append(&mut batch)).await??;
    *noted = present;
    Ok(())
}

/// Returns an Event as one of a timeline, with the stored name of its application.
fn describe(event: &Value, records: &[Application]) -> Option<(String, TimelineEvent)> {
    let failover = TimelineEvent {
        time_s: event["lastTimestamp"].seconds()?,
        kind: TimelineEventKind::Failover,
        is_problem: true,
        ..TimelineEvent::default()
    };
    if event["reason"] == "NodeNotReady" {
        let node = Some(&event["involvedObject"]).filter(|it| it["kind"] == "Node")?;
        let text = format!("the node {} was lost", node["name"].text());
        return Some((SITE.to_owned(), TimelineEvent { text, is_site_wide: true, ..failover }));
    }

    // The Event may be the node's, and the pod is gone.
    let message = event["message"].text();
    let (namespace, pod) = message.split_once(" Pod ")?.1.split(' ').next()?.split_once('/')?;
    let place = Place::Cluster { namespace: namespace.to_owned() };
    let services = records.iter().filter(|it| it.place == place).flat_map(|record| {
        let names = record.releases.iter().flat_map(|release| release.services.keys());
        names.map(move |name| (record, name))
    });
    let owners = services.filter(|(_, name)| pod.starts_with(&format!("{}-", object_name(name))));
    let (record, service) = owners.max_by_key(|(_, name)| name.len())?;

    let text = format!("{service} failed over: {message}");
    let name = name_on_cluster(namespace, &label_value(&record.name));
    Some((name, TimelineEvent { text, service: Some(service.clone()), ..failover }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_failover_belongs_to_the_service_of_its_pod() {
        let record =
            json!({"name": "shop", "releases": [{"services": {"web": {}, "web-admin": {}}}]});
        let mut record: Application = serde_json::from_value(record).unwrap();
        record.place = Place::Cluster { namespace: "prod".into() };
        for (pod, expected) in [
            ("prod/web-5f7c9-x2x8k", Some("web")),
            ("prod/web-admin-5f7c9-x2x8k", Some("web-admin")),
            ("other/web-5f7c9-x2x8k", None),
        ] {
            let event = json!({"reason": "Failover", "lastTimestamp": "1970-01-01T00:01:00Z",
                "message": format!("Moving Pod {pod} off the silent node b")});
            let found = describe(&event, std::slice::from_ref(&record));
            let found = found.map(|(name, event)| (name, event.service.unwrap()));
            assert_eq!(found, expected.map(|it| ("prod/shop".to_owned(), it.to_owned())));
        }
    }
}
