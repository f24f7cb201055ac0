//! `docker swarm init`, `join` and `leave`.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_kube_client::{Key, Object, Resource};
use isopod_netfilter::Subnet;
use isopod_swarm_model::labels::NAMESPACE;
use isopod_swarm_model::{Error, Kind, Record, Result, cluster, decode, own_labels};
use serde_json::{Value, json};

use crate::cleanup::SERVICE_RANGE;
use crate::daemon::{Daemon, Session, State};
use crate::http::{Call, Response, empty, ok};
use crate::member::{Invitation, Member, Paths};
use crate::process::{self, Process};
use crate::store::Store;
use crate::{addresses, autolock, cleanup, engine, new_id, reconciler, tokens};

const START_TIMEOUT: Duration = Duration::from_secs(120);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const DEFAULT_POD_RANGE: &str = "10.42.0.0/16";
const KUBELET_PORT: u16 = 10250;
const VXLAN_PORT: u16 = 8472;

/// `POST /swarm/init`
pub(crate) async fn init(call: &Call) -> Result<Response> {
    let daemon = &call.daemon;
    let mut request = call.decode("InitRequest")?;
    let _transition = daemon.transition.lock().await;
    if let (true, State::Active(session)) = (request["ForceNewCluster"] == true, daemon.state()) {
        return recover(daemon, &session.member).await;
    }
    let mut member = prepare(daemon, &request, None).await?;
    member.pod_range = pod_range(&request["DefaultAddrPool"])?;
    let mut spec = cluster::complete(request["Spec"].take(), None)?;
    if request["AutoLockManagers"] == true {
        spec["EncryptionConfig"]["AutoLockManagers"] = true.into();
    }
    let mut swarm = Record::new(Kind::Cluster, "default", &new_id(), spec, Timestamp::now());
    let document = &mut swarm.document;
    document["DefaultAddrPool"] = request["DefaultAddrPool"].take();
    if document["DefaultAddrPool"].is_null() {
        document["DefaultAddrPool"] = json!(["10.0.0.0/8"]);
    }
    document["SubnetSize"] = request["SubnetSize"].as_u64().unwrap_or(24).into();
    document["DataPathPort"] = request["DataPathPort"].as_u64().unwrap_or(VXLAN_PORT.into()).into();
    document["PodRange"] = member.pod_range.as_deref().unwrap_or(DEFAULT_POD_RANGE).into();
    autolock::update_key(&mut swarm, false);

    let id = member.node_id.clone();
    let populate = async |store: &Store| populate(store, swarm).await;
    enter(daemon, member, &request, populate).await?;
    ok(id)
}

/// Makes this manager the only one, with the swarm as it last saw it.
async fn recover(daemon: &Arc<Daemon>, member: &Member) -> Result<Response> {
    if !member.is_manager {
        return daemon.manager().await.and_then(|_| empty(503));
    }
    daemon.deactivate().await;
    process::stop_all(&daemon.paths, rustix::process::Signal::TERM).await;
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.arg0("isopod").args(["cluster", "recover", "--yes", "--data-dir"]);
    let output = command.arg(daemon.paths.cluster()).output().await;
    daemon.activate(member.clone());
    let output = output.map_err(|error| Error::internal("recover the swarm", &error))?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() && !complaint.contains("needs no recovery") {
        return Err(Error::new(
            500,
            format_args!("cannot recover the swarm: {}", complaint.trim()),
        ));
    }
    let store = daemon.manager().await?;
    for mut node in store.nodes().await? {
        if node.is_manager() && node.id() != member.node_id {
            let mut spec = node.record.spec().clone();
            spec["Role"] = "worker".into();
            node.record.revise(spec, Timestamp::now());
            store.put(&node.record).await?;
        }
    }
    ok(member.node_id.as_str())
}

/// `POST /swarm/join`
pub(crate) async fn join(call: &Call) -> Result<Response> {
    let daemon = &call.daemon;
    let request = call.decode("JoinRequest")?;
    let _transition = daemon.transition.lock().await;
    check_inactive(daemon)?;
    let token = request["JoinToken"].text().to_owned();
    let is_manager = tokens::is_for_manager(&token)?;
    let manager = reach(request["RemoteAddrs"].items()).await?;
    let mut member = prepare(daemon, &request, Some(manager)).await?;
    member.is_manager = is_manager;
    member.invitation = Some(Invitation { manager: manager.to_string(), token });
    // The cluster's own advice names commands that make no token for a swarm.
    let explain = |error: Error| match error.message.contains("isopod cluster token create") {
        true => Error::invalid("A valid join token is necessary to join this swarm"),
        false => error,
    };
    enter(daemon, member, &request, async |_| Ok(())).await.map_err(explain)?;
    empty(200)
}

/// `POST /swarm/leave`
pub(crate) async fn leave(call: &Call) -> Result<Response> {
    let daemon = &call.daemon;
    let _transition = daemon.transition.lock().await;
    let refusal = match daemon.state() {
        State::Inactive if !daemon.paths.state().exists() => "This node is not part of a swarm",
        _ if call.flag("force") => "",
        State::Locked(_) => {
            "Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message."
        }
        State::Failed(error) => return Err(error),
        State::Active(session) if session.member.is_manager => {
            let nodes = daemon.manager().await?.nodes().await?;
            let effect = match nodes.iter().filter(|node| node.is_manager()).count() {
                0 | 1 => "Removing the last manager erases all current state of the swarm.",
                _ => "It would still count towards the quorum; demote it first.",
            };
            return Err(Error::new(
                503,
                format_args!(
                    "You are attempting to leave the swarm on a node that is participating as a manager. {effect} Use `--force` to ignore this message."
                ),
            ));
        }
        _ => "",
    };
    if !refusal.is_empty() {
        return Err(Error::new(503, refusal));
    }
    daemon.deactivate().await;
    cleanup::erase(&daemon.paths).await?;
    daemon.set_inactive();
    empty(200)
}

fn check_inactive(daemon: &Daemon) -> Result<()> {
    let message = "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.";
    matches!(daemon.state(), State::Inactive).then_some(()).ok_or_else(|| Error::new(503, message))
}

/// Checks that this machine is free, and chooses its addresses.
async fn prepare(daemon: &Daemon, request: &Value, manager: Option<SocketAddr>) -> Result<Member> {
    check_inactive(daemon)?;
    check_free(&daemon.paths).await?;
    let given = |field: &str, role: &str| {
        let (host, port) = addresses::split(request[field].text())?;
        Ok::<_, Error>((
            (!host.is_empty()).then(|| addresses::resolve(role, host)).transpose()?,
            port,
        ))
    };
    let (listen, listen_port) = given("ListenAddr", "listen address")?;
    let (advertise, advertise_port) = given("AdvertiseAddr", "advertise address")?;
    let listen = listen.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
    let listen = SocketAddr::new(listen, listen_port.unwrap_or(addresses::DEFAULT_PORT));
    if advertise_port.is_some_and(|port| port != listen.port()) {
        return Err(Error::unsupported("AdvertiseAddr", "its port must be that of ListenAddr"));
    }
    if advertise.is_some_and(|address| address.is_unspecified()) {
        return Err(Error::new(
            400,
            "advertise address must be a non-zero IP address or network interface (with optional port number)",
        ));
    }
    let specific = Some(listen.ip()).filter(|address| !address.is_unspecified());
    let advertise = advertise.or(specific).unwrap_or_else(|| addresses::own(manager));
    let info = engine::get(&daemon.paths, "/info").await?;
    let hostname = info["Name"].text();
    let availability = request["Availability"].text();
    let mut member = Member::new(hostname, listen, advertise);
    member.data_path = given("DataPathAddr", "data path address")?.0.unwrap_or(advertise);
    member.labels = own_labels(hostname, availability, listen.port(), info["Labels"].items());
    Ok(member)
}

/// Refuses a machine that has another cluster: leaving the swarm would erase it, and two nodes on
/// one engine remove each other's pods.
async fn check_free(paths: &Paths) -> Result<()> {
    let directory = ["server", "agent"].map(|name| paths.cluster().join(name));
    let reason = if let Some(directory) = directory.iter().find(|directory| directory.exists()) {
        format!("{} holds one", directory.display())
    } else if !cleanup::sandboxes(paths).await?.is_empty() {
        "the engine has pods".to_owned()
    } else if TcpListener::bind((Ipv4Addr::LOCALHOST, KUBELET_PORT)).is_err() {
        format!("the node's port {KUBELET_PORT} is in use")
    } else {
        return Ok(());
    };
    Err(Error::new(
        503,
        format_args!(
            "This machine belongs to a Kubernetes cluster: {reason}. Stop and remove it before you use swarm mode."
        ),
    ))
}

/// Returns the first pool as the range of pod addresses, unless the default range lies in it.
fn pod_range(pools: &Value) -> Result<Option<String>> {
    let parse = |text: &str| {
        text.parse::<Subnet>()
            .map_err(|_| Error::new(400, format_args!("invalid base pool {text}")))
    };
    let pools = pools.items().iter().map(|pool| parse(pool.text())).collect::<Result<Vec<_>>>()?;
    let default = parse(DEFAULT_POD_RANGE)?;
    let Some(pool) = pools.first().filter(|pool| !pool.covers(&default)) else { return Ok(None) };
    if pool.is_v6() || pool.prefix() > 24 || pool.overlaps(&parse(SERVICE_RANGE)?) {
        let reason = format!("it must be an IPv4 range of /24 or larger outside {SERVICE_RANGE}");
        return Err(Error::unsupported("DefaultAddrPool", reason));
    }
    // Each node takes a /24, and the cluster has at most 65,536 of those.
    Ok(Some(format!("{}/{}", pool.network().address(), pool.prefix().max(8))))
}

/// Returns the first of the managers that accepts a connection.
async fn reach(managers: &[Value]) -> Result<SocketAddr> {
    let mut failure = Error::new(400, "at least 1 RemoteAddr is required to join");
    for manager in managers {
        let (host, port) = addresses::split(manager.text())?;
        let connecting =
            tokio::net::TcpStream::connect((host, port.unwrap_or(addresses::DEFAULT_PORT)));
        let outcome = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        match outcome.unwrap_or_else(|late| Err(late.into())).and_then(|it| it.peer_addr()) {
            Ok(address) => return Ok(address),
            Err(error) => {
                failure = Error::new(
                    503,
                    format_args!("cannot reach the manager {}: {error}", manager.text()),
                )
            }
        }
    }
    Err(failure)
}

/// Starts a new member and waits until its node is ready. A failure leaves nothing behind.
async fn enter(
    daemon: &Arc<Daemon>,
    mut member: Member,
    request: &Value,
    populate: impl AsyncFnOnce(&Store) -> Result<()>,
) -> Result<()> {
    let paths = &daemon.paths;
    let attempt = async {
        member.save(paths)?;
        let process = Process::start(paths, &member);
        let process = process.map_err(|error| Error::internal("start the cluster", &error))?;
        let store = unless_ended(paths, &process, async {
            let store = Session::new(paths, member.clone()).store().await;
            if member.is_manager {
                store.list(Kind::Node).await?;
                populate(&store).await?;
                let spec = json!({"Labels": {}, "Role": "manager", "Availability": request["Availability"]});
                let id = &member.node_id;
                store.put(&Record::new(Kind::Node, id, id, spec, Timestamp::now())).await?;
            }
            Ok(store)
        });
        let store = store.await?;
        if member.is_manager {
            member.invitation = None;
            member.save(paths)?;
            publish_kubeconfig(paths);
            autolock::settle(paths, &store.cluster().await?)?;
        }
        daemon.activate(member.clone());
        unless_ended(paths, &process, wait_until_ready(&store, &member)).await
    };
    let outcome = attempt.await;
    if outcome.is_err() {
        daemon.deactivate().await;
        cleanup::erase(paths).await?;
        daemon.set_inactive();
    }
    outcome
}

/// Links a manager's kubeconfig to the place where `isopod kubectl` looks for it.
pub(crate) fn publish_kubeconfig(paths: &Paths) {
    std::os::unix::fs::symlink(paths.kubeconfig(true), paths.cluster().join("kubeconfig")).ok();
}

async fn unless_ended<T>(
    paths: &Paths,
    process: &Process,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let problem = tokio::select! {
        outcome = work => return outcome,
        () = process.ended() => "did not start",
        () = tokio::time::sleep(START_TIMEOUT) => "was not ready in time",
    };
    Err(Error::new(503, format_args!("the node {problem}: {}", process::last_words(paths))))
}

async fn populate(store: &Store, mut swarm: Record) -> Result<()> {
    store
        .apply(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}))
        .await?;
    tokens::rotate(store, &mut swarm, "Worker").await?;
    tokens::rotate(store, &mut swarm, "Manager").await?;
    let ingress = br#"{"Name": "ingress", "Driver": "overlay", "Ingress": true}"#;
    let ingress = decode(ingress, "NetworkSpec")?;
    store.put(&Record::new(Kind::Network, "ingress", &new_id(), ingress, Timestamp::now())).await?;
    store.put(&swarm).await.map(drop)
}

async fn wait_until_ready(store: &Store, member: &Member) -> Result<()> {
    let node = Key::new("", &member.node_name);
    let lease = reconciler::lease();
    loop {
        let node = store.client.find(&Resource::NODES, &node).await.ok().flatten();
        let has_leader =
            async || matches!(store.client.find(&Resource::LEASES, &lease).await, Ok(Some(_)));
        if node.is_some_and(|it| it.is_condition_true("Ready"))
            && (!member.is_manager || has_leader().await)
        {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
