//! The request and the journal of a move: a Secret in `kube-system`.
//!
//! The client creates it, and from then on only the server of its node writes it. It is in that
//! namespace because it makes a server's root process act on the machine's files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, Result};
use isopod_app_move::Kind;
use isopod_app_move::mover::Progress;
use isopod_app_move::pair::Pair;
use isopod_app_move::verdict::Verdict;
use isopod_base::stored;
use isopod_client::api::apps::Release;
use isopod_docker_types::RestartPolicy;
use isopod_kube_client::{Client, Key, Query, Resource};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_operations::objects;
use isopod_kube_types::core::Secret;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Bytes, Json, Meta};
use isopod_kube_workload::{label_value, object_name};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::super::compose::history::Services;
use super::maintenance::Pages;

pub(super) const VERSION: u32 = 2;
pub(super) const NAMESPACE: &str = "kube-system";
/// The label of the Secret, with the name of the node whose server does the work.
pub(super) const NODE_LABEL: &str = "isopod.io/move-node";
const KEY: &str = "move";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Direction {
    ToCluster,
    ToEngine,
}

/// A move, as the client has planned it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) project: String,
    pub(super) namespace: String,
    pub(super) direction: Direction,
    /// The node's name, its `kubernetes.io/hostname` and its address.
    pub(super) node: String,
    pub(super) hostname: String,
    pub(super) address: String,
    /// In seconds since 1970. It names the directories that are set aside.
    pub(super) requested_at_s: i64,
    /// The engine's side of each claim that has one, by the claim's name.
    pub(super) transfers: BTreeMap<String, EngineData>,
    /// The claims that the client has created for it.
    pub(super) new_claims: BTreeSet<String>,
    /// The services that run, each after those that it depends on.
    pub(super) running: Vec<RunningService>,
    /// The objects of all services, for a move to the cluster.
    pub(super) services: Services,
    /// The host and path of each domain.
    pub(super) domains: BTreeSet<(String, String)>,
    pub(super) wait_timeout_s: u64,
    /// The stored source of `services`, from which a change of variables makes the next release.
    #[serde(default)]
    pub(super) source_id: Option<String>,
    /// The engine's entry of the release that runs, if the cluster gets that same release.
    #[serde(default)]
    pub(super) release: Option<Release>,
    /// The engine's containers from which a move to the cluster was planned. Older clients record none.
    #[serde(default)]
    pub(super) container_ids: Option<BTreeSet<String>>,
}

/// The part of a plan that concerns one engine.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Workload {
    pub(super) project: String,
    /// The data that moves, by the name of its claim or transfer.
    pub(super) transfers: BTreeMap<String, EngineData>,
    /// The services that run, each after those that it depends on.
    pub(super) running: Vec<RunningService>,
    pub(super) wait_timeout_s: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum EngineData {
    Volume(String),
    Directory(PathBuf),
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct RunningService {
    pub(super) name: String,
    /// The running services that it depends on, each with whether it must be healthy.
    pub(super) awaits: BTreeMap<String, bool>,
    /// Whether it is its schedule that is active, and not its container.
    #[serde(default)]
    pub(super) is_scheduled: bool,
}

/// A container on the engine, as it was before the move.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Container {
    pub(super) id: String,
    pub(super) service: String,
    pub(super) was_running: bool,
    pub(super) restart_policy: RestartPolicy,
}

/// A move with its progress.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Move {
    version: u32,
    pub(super) plan: Plan,
    #[serde(flatten)]
    pub(super) progress: Progress,
    pub(super) containers: Vec<Container>,
    /// The directories of each claim, as the checks have found them.
    #[serde(default)]
    pub(super) pairs: BTreeMap<String, Pair>,
    /// The claims whose writers were all up when the start in the new place failed.
    #[serde(default)]
    pub(super) healthy_claims: BTreeSet<String>,
    /// The version of each claim's data with which the project returns.
    #[serde(default)]
    pub(super) verdicts: BTreeMap<String, Verdict>,
    /// The errors of containers that did not start again after a reboot, when it was too late to return.
    #[serde(default)]
    pub(super) start_failures: Vec<String>,
    /// The HTTP status of each domain and path that answered before the move.
    pub(super) answers: BTreeMap<String, u16>,
    #[serde(default)]
    pub(super) maintenance: Pages,
    /// The HTTP and HTTPS ports of the engine's proxy, which version 1 lent to the cluster.
    pub(super) proxy_ports: Option<(u16, u16)>,
    /// In milliseconds since 1970, by the server's clock.
    pub(super) stopped_at_ms: i64,
    pub(super) started_at_ms: i64,
    /// The Secret's `resourceVersion`.
    #[serde(skip)]
    revision: String,
}

impl Plan {
    pub(super) fn workload(&self) -> Workload {
        Workload {
            project: self.project.clone(),
            transfers: self.transfers.clone(),
            running: self.running.clone(),
            wait_timeout_s: self.wait_timeout_s,
        }
    }

    /// Returns the query for the project's objects.
    pub(super) fn query(&self) -> Query {
        let labels = format!("{PROJECT_LABEL}={}", label_value(&self.project));
        Query { labels, ..Query::in_namespace(&self.namespace) }
    }
}

impl std::fmt::Display for EngineData {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Volume(name) => write!(formatter, "volume {name}"),
            Self::Directory(path) => write!(formatter, "directory {}", path.display()),
        }
    }
}

impl Move {
    pub(super) fn new(plan: Plan) -> Self {
        Self {
            version: VERSION,
            plan,
            progress: Progress::new(Kind::Move),
            containers: Vec::new(),
            pairs: BTreeMap::new(),
            healthy_claims: BTreeSet::new(),
            verdicts: BTreeMap::new(),
            start_failures: Vec::new(),
            answers: BTreeMap::new(),
            maintenance: Pages::default(),
            proxy_ports: None,
            stopped_at_ms: 0,
            started_at_ms: 0,
            revision: String::new(),
        }
    }

    /// Returns a project's last move.
    pub(super) async fn read(client: &Client, project: &str) -> Result<Option<Self>> {
        let secret = objects::find(client, &key(project)).await?;
        secret.as_ref().map(Self::decode).transpose()
    }

    /// Returns the last move of each project. An unreadable one is an error: it may be under way.
    pub(super) async fn list(client: &Client) -> Result<Vec<Self>> {
        let query = Query { labels: NODE_LABEL.into(), ..Query::in_namespace(NAMESPACE) };
        let secrets: Vec<Secret> = objects::list(client, &query).await?;
        secrets.iter().map(Self::decode).collect()
    }

    pub(super) fn decode(secret: &Secret) -> Result<Self> {
        let name = format!("secret/{} in {NAMESPACE}", secret.name());
        let text = secret.data.get(KEY).map_or(&[][..], |bytes| &bytes.0);
        let record =
            stored::decode(text, VERSION).with_context(|| format!("cannot read {name}"))?;
        Ok(Self { version: VERSION, revision: secret.metadata.resource_version.clone(), ..record })
    }

    /// Writes it, unless somebody else has done so since it was read.
    pub(super) async fn save(&mut self, client: &Client) -> Result<()> {
        let key = key(&self.plan.project);
        let secret = Secret {
            metadata: ObjectMeta {
                labels: [(NODE_LABEL, label_value(&self.plan.node))].into(),
                resource_version: self.revision.clone(),
                ..ObjectMeta::named(&key.namespace, &key.name)
            },
            r#type: "isopod.io/move".into(),
            data: [(KEY, Bytes(serde_json::to_vec(self)?))].into(),
            ..Secret::default()
        };

        let saved = if self.revision.is_empty() {
            client.create(&Resource::SECRETS, &secret.to_json()).await
        } else {
            client.update(&Resource::SECRETS, &secret.to_json()).await
        };
        let saved: Secret = objects::decode(&saved.context("cannot record the move")?)?;
        self.revision = saved.metadata.resource_version;
        Ok(())
    }

    /// Deletes it, unless somebody has written it since it was read.
    pub(super) async fn delete(&self, client: &Client) -> Result<()> {
        let unchanged = json!({"preconditions": {"resourceVersion": self.revision}});
        client.delete(&Resource::SECRETS, &key(&self.plan.project), &unchanged).await?;
        Ok(())
    }
}

fn key(project: &str) -> Key {
    Key::new(NAMESPACE, &format!("isopod-move-{}", object_name(project)))
}

#[cfg(test)]
mod tests {
    use isopod_testkit::assert_keeps;

    use super::*;

    /// `released.jsonl` has a record as 0.2.0 wrote it, and one as 0.3.0 did.
    #[test]
    fn released_records_are_read_whole() {
        for line in include_str!("released.jsonl").lines() {
            let secret = Secret { data: [(KEY, Bytes(line.into()))].into(), ..Secret::default() };
            assert_keeps(line, &serde_json::to_value(Move::decode(&secret).unwrap()).unwrap());
        }
    }
}
