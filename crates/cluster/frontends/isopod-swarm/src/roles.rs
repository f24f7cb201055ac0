//! Promotion and demotion: a member replaces its agent with a server, or the reverse.
//!
//! A manager promotes a worker by a Secret with a token, which only that node may read. A manager
//! whose own spec says `worker` leaves the Raft group by itself.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use isopod_kube_client::{Key, Resource};
use isopod_kube_types::core::Secret;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Map};
use isopod_swarm_model::document::JOIN_TOKENS;
use isopod_swarm_model::json::view;
use isopod_swarm_model::labels::NAMESPACE;
use isopod_swarm_model::spec::{NodeSpec, Role};
use isopod_swarm_model::{Error, Kind, Node, Result};
use serde_json::Value;

use crate::daemon::{Daemon, Session};
use crate::grants::{Readers, allow_reading};
use crate::member::{Invitation, Member};
use crate::store::{Store, adopt, failure};
use crate::{autolock, cleanup, membership, process, tokens};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const INVITATION_TTL_S: u32 = 24 * 3600;
// The keys of an invitation's Secret.
const MANAGER_KEY: &str = "manager";
const TOKEN_KEY: &str = "token";
const TOKEN_ID_KEY: &str = "id";

/// Gives a worker the token with which it joins as a manager. `node` must have a stored record.
pub(crate) async fn invite(store: &Store, node: &Node, manager: String) -> Result<()> {
    withdraw(store, node).await?;
    let (token, id) =
        tokens::create(store, store.cluster().await?.id(), Role::Manager, INVITATION_TTL_S).await?;

    let name = invitation_name(node.id());
    let secret = Secret {
        metadata: ObjectMeta::named(NAMESPACE, &name),
        string_data: Map::from([(MANAGER_KEY, manager), (TOKEN_KEY, token), (TOKEN_ID_KEY, id)]),
        ..Default::default()
    };
    let grant = allow_reading(&Resource::SECRETS, &name, Readers::Node(node.name()));
    for mut object in [secret.to_json()].into_iter().chain(grant) {
        adopt(&node.record, &mut object);
        store.apply(&object).await?;
    }
    Ok(())
}

/// Revokes a node's invitation, if it has one.
pub(crate) async fn withdraw(store: &Store, node: &Node) -> Result<()> {
    let key = Key::new(NAMESPACE, &invitation_name(node.id()));
    if let Some(secret) = store.get_optional(&Resource::SECRETS, &key).await? {
        tokens::revoke(store, &entry(&secret, TOKEN_ID_KEY)).await?;
        store.delete(&Resource::SECRETS, &key.name).await?;
    }
    Ok(())
}

/// Removes a node's server from the Raft group, if it is a member.
pub(crate) async fn remove_server(store: &Store, name: &str) -> Result<()> {
    let path = format!("/v1-isopod/members/{name}");
    match store.client.send(Method::DELETE, &path, &Value::Null).await {
        Err(error) if !error.is_not_found() => Err(failure(error)),
        _ => Ok(()),
    }
}

/// Waits until this node's role changes, and then switches to it.
pub(crate) async fn follow(daemon: Arc<Daemon>, session: Arc<Session>) {
    let store = session.store().await;
    let member = &session.member;
    let invitation = loop {
        let found = match member.is_manager {
            true => demotion(&daemon, &store, member).await,
            false => promotion(&store, member).await,
        };
        match found {
            Ok(Some(invitation)) => break invitation,
            Ok(None) => {}
            Err(error) => tracing::debug!("cannot read this node's role: {error}"),
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    };
    let member = Member {
        is_manager: !member.is_manager,
        invitation: Some(invitation),
        pod_range: None,
        ..member.clone()
    };
    // The switch ends this task, so it runs in another.
    tokio::spawn(switch(daemon, session, store, member));
}

async fn promotion(store: &Store, member: &Member) -> Result<Option<Invitation>> {
    let node = store.client.get(&Resource::NODES, &Key::new("", &member.node_name)).await;
    if !Node::is_labelled_manager(&node.map_err(failure)?) {
        return Ok(None);
    }
    let key = Key::new(NAMESPACE, &invitation_name(&member.node_id));
    let secret = store.get(&Resource::SECRETS, &key).await?;
    Ok(Some(Invitation { manager: entry(&secret, MANAGER_KEY), token: entry(&secret, TOKEN_KEY) }))
}

async fn demotion(daemon: &Daemon, store: &Store, member: &Member) -> Result<Option<Invitation>> {
    let own = store.find(Kind::Node, &member.node_id).await?;
    let role = view::<NodeSpec>(own.spec()).role;
    if member.invitation.is_some() && role == Some(Role::Manager) {
        // It has joined, so the token must not outlive its purpose.
        let _transition = daemon.transition.lock().await;
        if Member::load(&daemon.paths)?.is_some_and(|stored| stored.invitation.is_some()) {
            Member { invitation: None, ..member.clone() }.save(&daemon.paths)?;
        }
    }
    if role != Some(Role::Worker) {
        return Ok(None);
    }

    let nodes = store.nodes().await?;
    let other = nodes.iter().find(|node| node.is_manager() && !node.is_down());
    let manager = other.ok_or_else(|| Error::new(503, "no other manager is up"))?.manager_address();
    let token = JOIN_TOKENS.get(&store.cluster().await?.document).unwrap_or_default().worker;
    Ok(Some(Invitation { manager, token }))
}

async fn switch(daemon: Arc<Daemon>, session: Arc<Session>, store: Store, member: Member) {
    let paths = &daemon.paths;
    let _transition = daemon.transition.lock().await;
    if !matches!(daemon.state(), crate::daemon::State::Active(now) if Arc::ptr_eq(&now, &session)) {
        return;
    }
    daemon.deactivate().await;
    if let Err(error) = member.save(paths) {
        tracing::error!("{error}");
        return daemon.activate(session.member.clone());
    }
    tracing::info!(is_manager = member.is_manager, "changing this node's role");
    // Its server may end before it answers. The leader repeats a removal that did fail.
    if !member.is_manager
        && let Err(error) = remove_server(&store, &member.node_name).await
    {
        tracing::debug!("the server did not confirm its removal: {error}");
    }
    process::stop_all(paths, rustix::process::Signal::TERM).await;
    if member.is_manager {
        membership::publish_kubeconfig(paths);
    } else {
        autolock::forget_keys(paths);
        let cluster = paths.cluster();
        for path in
            [cluster.join("server"), cluster.join("kubeconfig"), paths.state().join("sealed-keys")]
        {
            if let Err(error) = cleanup::remove_tree(&path) {
                tracing::error!(%error, "cannot remove {}", path.display());
            }
        }
    }
    daemon.activate(member);
}

fn invitation_name(node_id: &str) -> String {
    format!("promotion-{node_id}")
}

fn entry(secret: &Secret, key: &str) -> String {
    let bytes = secret.data.get(key).map_or(&[][..], |bytes| &bytes.0);
    String::from_utf8_lossy(bytes).into_owned()
}
