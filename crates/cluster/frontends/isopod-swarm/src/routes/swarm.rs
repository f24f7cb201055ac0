//! The swarm itself, and its part of `/_ping` and `/info`.

use std::time::Duration;

use http::HeaderValue;
use isopod_base::times::Timestamp;
use isopod_kube_client::Object;
use isopod_swarm_model::{Error, Record, Result, cluster};
use serde_json::{Value, json};

use crate::daemon::{Daemon, State};
use crate::http::{Call, Response, empty, ok};
use crate::{autolock, engine, tokens};

/// `docker info` must answer even without a quorum.
const INFO_TIMEOUT: Duration = Duration::from_secs(5);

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
    if let Some(drivers) = info["Plugins"]["Network"].as_array_mut() {
        drivers.push("overlay".into());
    }
    let swarm = &mut info["Swarm"];
    match call.daemon.state() {
        State::Inactive => {}
        State::Locked(_) => swarm["LocalNodeState"] = "locked".into(),
        State::Failed(error) => {
            swarm["LocalNodeState"] = "error".into();
            swarm["Error"] = error.message.into();
        }
        State::Active(session) => {
            let member = &session.member;
            swarm["LocalNodeState"] = "active".into();
            swarm["NodeID"] = member.node_id.as_str().into();
            swarm["NodeAddr"] = member.advertise.to_string().into();
            swarm["ControlAvailable"] = member.is_manager.into();
            let managers =
                member.invitation.iter().map(|it| json!({"NodeID": "", "Addr": it.manager}));
            swarm["RemoteManagers"] = managers.collect();
            if member.is_manager {
                let outcome =
                    tokio::time::timeout(INFO_TIMEOUT, add_cluster(&call.daemon, swarm)).await;
                let late = |_| Err(Error::new(503, "The swarm does not have a leader."));
                if let Err(error) = outcome.unwrap_or_else(late) {
                    swarm["Error"] = error.message.into();
                }
            }
        }
    }
    ok(info)
}

async fn add_cluster(daemon: &Daemon, swarm: &mut Value) -> Result<()> {
    let store = daemon.manager().await?;
    let nodes = store.nodes().await?;
    let managers = nodes.iter().filter(|node| node.is_manager());
    swarm["RemoteManagers"] =
        managers.map(|node| json!({"NodeID": node.id(), "Addr": node.manager_address()})).collect();
    swarm["Nodes"] = nodes.len().into();
    swarm["Managers"] = swarm["RemoteManagers"].items().len().into();
    swarm["Cluster"] = describe(daemon, &store.cluster().await?);
    Ok(())
}

/// Returns the public fields of the swarm's record.
fn describe(daemon: &Daemon, swarm: &Record) -> Value {
    let fields = [
        "ID",
        "Version",
        "CreatedAt",
        "UpdatedAt",
        "Spec",
        "DefaultAddrPool",
        "SubnetSize",
        "DataPathPort",
    ];
    let mut document = Value::from_iter(fields.map(|name| (name, swarm.document[name].clone())));
    let authority = std::fs::read_to_string(daemon.paths.cluster().join("server/pki/ca.crt"));
    document["TLSInfo"] = json!({"TrustRoot": authority.unwrap_or_default()});
    document["RootRotationInProgress"] = false.into();
    document
}

/// `GET /swarm`
pub(super) async fn inspect(call: &Call) -> Result<Response> {
    let swarm = call.daemon.manager().await?.cluster().await?;
    let mut document = describe(&call.daemon, &swarm);
    document["JoinTokens"] = swarm.document["JoinTokens"].clone();
    ok(document)
}

/// `GET /swarm/unlockkey`
pub(super) async fn unlock_key(call: &Call) -> Result<Response> {
    let swarm = call.daemon.manager().await?.cluster().await?;
    ok(json!({"UnlockKey": swarm.document[autolock::KEY_FIELD]}))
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
    for role in ["Worker", "Manager"] {
        if call.flag(&format!("rotate{role}Token")) {
            tokens::rotate(&store, &mut swarm, role).await?;
        }
    }
    autolock::update_key(&mut swarm, call.flag("rotateManagerUnlockKey"));
    autolock::settle(&call.daemon.paths, &store.put(&swarm).await?)?;
    empty(200)
}
