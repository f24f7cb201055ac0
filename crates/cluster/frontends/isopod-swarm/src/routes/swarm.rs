//! The swarm itself, and its part of `/_ping` and `/info`.

use std::time::Duration;

use http::HeaderValue;
use isopod_base::times::Timestamp;
use isopod_docker_types::SwarmPeer;
use isopod_swarm_model::document::{
    CREATED_AT, DATA_PATH_PORT, DEFAULT_ADDR_POOL, ID, JOIN_TOKENS, SPEC, SUBNET_SIZE, UPDATED_AT,
    VERSION,
};
use isopod_swarm_model::json::{edit, view};
use isopod_swarm_model::spec::Role;
use isopod_swarm_model::{Error, Node, Record, Result, cluster};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::daemon::{Daemon, State};
use crate::http::{Call, Response, empty, ok};
use crate::{autolock, engine, tokens};

/// `docker info` must answer even without a quorum.
const INFO_TIMEOUT: Duration = Duration::from_secs(5);

/// The parts of the engine's answer to `GET /info` that a member completes.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Info {
    plugins: Plugins,
    swarm: SwarmInfo,
    warnings: Option<Vec<String>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Plugins {
    network: Option<Vec<String>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct SwarmInfo {
    #[serde(rename = "NodeID")]
    node_id: String,
    node_addr: String,
    local_node_state: String,
    control_available: bool,
    error: String,
    remote_managers: Option<Vec<SwarmPeer>>,
    /// Only a manager knows these three.
    nodes: Option<usize>,
    managers: Option<usize>,
    cluster: Option<Value>,
}

/// `GET /_ping`
pub(super) async fn ping(call: &Call) -> Result<Response> {
    let status = match call.daemon.state() {
        State::Inactive => "inactive",
        State::Locked(_) => "locked",
        State::Failed(_) => "error",
        State::Active(session) if session.member.is_manager => "active/manager",
        State::Active(_) => "active/worker",
    };
    let mut response = engine::forward(call).await?;
    response.headers_mut().insert("swarm", HeaderValue::from_static(status));
    Ok(response)
}

/// `GET /info`
pub(super) async fn info(call: &Call) -> Result<Response> {
    let mut info = engine::json(engine::forward(call).await?).await?;
    let mut swarm = view::<Info>(&info).swarm;
    let mut warnings = Vec::new();
    add_membership(&call.daemon, &mut swarm, &mut warnings).await;

    edit(&mut info, |info: &mut Info| {
        info.plugins.network.iter_mut().for_each(|drivers| drivers.push("overlay".to_owned()));
        info.swarm = swarm;
        // The answers to `init` and `update` have no place for a warning.
        for warning in warnings {
            info.warnings.get_or_insert_default().push(format!("WARNING: {warning}"));
        }
    });
    ok(info)
}

async fn add_membership(daemon: &Daemon, swarm: &mut SwarmInfo, warnings: &mut Vec<String>) {
    let session = match daemon.state() {
        State::Inactive => return,
        State::Locked(_) => return "locked".clone_into(&mut swarm.local_node_state),
        State::Failed(error) => {
            swarm.error = error.message;
            return "error".clone_into(&mut swarm.local_node_state);
        }
        State::Active(session) => session,
    };

    let member = &session.member;
    "active".clone_into(&mut swarm.local_node_state);
    swarm.node_id.clone_from(&member.node_id);
    swarm.node_addr = member.advertise.to_string();
    swarm.control_available = member.is_manager;
    let addresses = member.invitation.iter().map(|invitation| invitation.manager.clone());
    swarm.remote_managers =
        Some(addresses.map(|addr| SwarmPeer { node_id: String::new(), addr }).collect());

    if member.is_manager {
        let outcome =
            tokio::time::timeout(INFO_TIMEOUT, add_cluster(daemon, swarm, warnings)).await;
        let late = |_| Err(Error::new(503, "The swarm does not have a leader."));
        if let Err(error) = outcome.unwrap_or_else(late) {
            swarm.error = error.message;
        }
    }
}

async fn add_cluster(
    daemon: &Daemon,
    swarm: &mut SwarmInfo,
    warnings: &mut Vec<String>,
) -> Result<()> {
    let store = daemon.manager().await?;
    let nodes = store.nodes().await?;
    let peer =
        |node: &Node| SwarmPeer { node_id: node.id().to_owned(), addr: node.manager_address() };
    let managers = Vec::from_iter(nodes.iter().filter(|node| node.is_manager()).map(peer));

    swarm.nodes = Some(nodes.len());
    swarm.managers = Some(managers.len());
    swarm.remote_managers = Some(managers);

    let record = store.cluster().await?;
    swarm.cluster = Some(describe(daemon, &record));
    warnings.extend(cluster::warnings(&record));
    Ok(())
}

/// Returns the public fields of the swarm's record. The others are secrets.
fn describe(daemon: &Daemon, swarm: &Record) -> Value {
    let stored = &swarm.document;
    let authority = std::fs::read_to_string(daemon.paths.cluster().join("server/pki/ca.crt"));
    json!({
        "ID": ID.json(stored),
        "Version": VERSION.json(stored),
        "CreatedAt": CREATED_AT.json(stored),
        "UpdatedAt": UPDATED_AT.json(stored),
        "Spec": SPEC.json(stored),
        "DefaultAddrPool": DEFAULT_ADDR_POOL.json(stored),
        "SubnetSize": SUBNET_SIZE.json(stored),
        "DataPathPort": DATA_PATH_PORT.json(stored),
        "TLSInfo": {"TrustRoot": authority.unwrap_or_default()},
        "RootRotationInProgress": false,
    })
}

/// `GET /swarm`
pub(super) async fn inspect(call: &Call) -> Result<Response> {
    let swarm = call.daemon.manager().await?.cluster().await?;
    let mut document = describe(&call.daemon, &swarm);
    JOIN_TOKENS.set(&mut document, JOIN_TOKENS.get(&swarm.document).unwrap_or_default());
    ok(document)
}

/// `GET /swarm/unlockkey`
pub(super) async fn unlock_key(call: &Call) -> Result<Response> {
    let swarm = call.daemon.manager().await?.cluster().await?;
    ok(json!({"UnlockKey": autolock::stored_key(&swarm)}))
}

/// `POST /swarm/update`
pub(super) async fn update(call: &Call) -> Result<Response> {
    let _transition = call.daemon.transition.lock().await;
    let store = call.daemon.manager().await?;
    let mut swarm = store.cluster().await?;
    call.check_version("swarm", swarm.version())?;
    // A request without a spec only rotates keys.
    let spec = match call.body.trim_ascii() {
        b"" | b"null" => swarm.spec().clone(),
        _ => cluster::complete(call.decode("SwarmSpec")?, Some(swarm.spec()))?,
    };
    swarm.revise(spec, Timestamp::now());
    autolock::update_key(&mut swarm, call.flag("rotateManagerUnlockKey"))?;

    for (role, flag) in [(Role::Worker, "rotateWorkerToken"), (Role::Manager, "rotateManagerToken")]
    {
        if call.flag(flag) {
            tokens::rotate(&store, &mut swarm, role).await?;
        }
    }

    autolock::settle(&call.daemon.paths, &store.put(&swarm).await?)?;
    empty(200)
}
