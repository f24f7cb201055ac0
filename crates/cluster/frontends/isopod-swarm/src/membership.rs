//! `docker swarm init`, `join` and `leave`.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_docker_types::Info;
use isopod_kube_client::{Key, Resource};
use isopod_kube_types::coordination::Lease;
use isopod_kube_types::core::Namespace;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Condition, Json};
use isopod_netfilter::Subnet;
use isopod_swarm_model::document::{DATA_PATH_PORT, DEFAULT_ADDR_POOL, POD_RANGE, SUBNET_SIZE};
use isopod_swarm_model::json::edit;
use isopod_swarm_model::labels::NAMESPACE;
use isopod_swarm_model::spec::{Availability, InitRequest, JoinRequest, NodeSpec, Role, SwarmSpec};
use isopod_swarm_model::{
    Error, Kind, NodeView, Record, Result, cluster, decode, registration_labels,
};

use crate::cleanup::SERVICE_RANGE;
use crate::daemon::{Daemon, Session, State};
use crate::http::{Call, Response, empty, ok};
use crate::member::{Invitation, Member, Paths};
use crate::process::{self, Process};
use crate::store::Store;
use crate::{addresses, attachments, autolock, cleanup, engine, new_id, reconciler, tokens};

const START_TIMEOUT: Duration = Duration::from_secs(120);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const DEFAULT_POD_RANGE: &str = "10.42.0.0/16";
const KUBELET_PORT: u16 = 10250;

/// The settings for this node in a request to create or join a swarm.
struct NodeSettings {
    listen_addr: String,
    advertise_addr: String,
    data_path_addr: String,
    availability: Availability,
}

/// `POST /swarm/init`
pub(crate) async fn init(call: &Call) -> Result<Response> {
    let daemon = &call.daemon;
    let InitRequest {
        listen_addr,
        advertise_addr,
        data_path_addr,
        data_path_port,
        force_new_cluster,
        spec,
        auto_lock_managers,
        availability,
        default_addr_pool: mut pools,
        subnet_size,
    } = call.read("InitRequest")?;

    let _transition = daemon.transition.lock().await;
    if let (true, State::Active(session)) = (force_new_cluster, daemon.state()) {
        return recover(daemon, &session.member).await;
    }
    let settings = NodeSettings { listen_addr, advertise_addr, data_path_addr, availability };
    let mut member = prepare(daemon, settings, None).await?;
    member.pod_range = pod_range(&pools)?;
    check_listen_address(member.listen)?;

    let mut spec = cluster::complete(spec, None)?;
    edit(&mut spec, |it: &mut SwarmSpec| {
        it.encryption_config.auto_lock_managers |= auto_lock_managers
    });
    let mut swarm = Record::new(Kind::Cluster, "default", &new_id(), spec, Timestamp::now());
    autolock::update_key(&mut swarm, false)?;

    // Only the pod range has an effect. Clients read the others back, with Docker's defaults.
    let document = &mut swarm.document;
    POD_RANGE.set(document, member.pod_range.as_deref().unwrap_or(DEFAULT_POD_RANGE));
    if pools.is_empty() {
        pools.push("10.0.0.0/8".to_owned());
    }
    DEFAULT_ADDR_POOL.set(document, pools);
    SUBNET_SIZE.set(document, subnet_size.unwrap_or(cluster::NODE_PREFIX));
    DATA_PATH_PORT.set(document, data_path_port.unwrap_or(cluster::VXLAN_PORT));

    let id = member.node_id.clone();
    let populate = async |store: &Store| populate(store, swarm).await;
    enter(daemon, member, availability, populate).await?;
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
            edit(&mut spec, |spec: &mut NodeSpec| spec.role = Some(Role::Worker));
            node.record.revise(spec, Timestamp::now());
            store.put(&node.record).await?;
        }
    }
    ok(member.node_id.as_str())
}

/// `POST /swarm/join`
pub(crate) async fn join(call: &Call) -> Result<Response> {
    let daemon = &call.daemon;
    let JoinRequest {
        listen_addr,
        advertise_addr,
        data_path_addr,
        remote_addrs,
        join_token: token,
        availability,
    } = call.read("JoinRequest")?;

    let _transition = daemon.transition.lock().await;
    check_inactive(daemon)?;
    let is_manager = tokens::is_for_manager(&token)?;
    let manager = reach(&remote_addrs).await?;

    let settings = NodeSettings { listen_addr, advertise_addr, data_path_addr, availability };
    let mut member = prepare(daemon, settings, Some(manager)).await?;
    member.is_manager = is_manager;
    member.invitation = Some(Invitation { manager: manager.to_string(), token });
    // The cluster's own advice names commands that make no token for a swarm.
    let explain = |error: Error| match error.message.contains("isopod cluster token create") {
        true => Error::invalid(tokens::TOKEN_NEEDED),
        false => error,
    };
    enter(daemon, member, availability, async |_| Ok(())).await.map_err(explain)?;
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
    attachments::disconnect_all(&daemon.paths).await;
    cleanup::erase(&daemon.paths).await?;
    daemon.set_inactive();
    empty(200)
}

fn check_inactive(daemon: &Daemon) -> Result<()> {
    let message = "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.";
    matches!(daemon.state(), State::Inactive).then_some(()).ok_or_else(|| Error::new(503, message))
}

/// Checks that this machine is free, and chooses its addresses.
async fn prepare(
    daemon: &Daemon,
    settings: NodeSettings,
    manager: Option<SocketAddr>,
) -> Result<Member> {
    let NodeSettings { listen_addr, advertise_addr, data_path_addr, availability } = settings;
    if listen_addr.is_empty() {
        return Err(Error::new(400, r#"invalid ListenAddr "": invalid empty address"#));
    }
    check_inactive(daemon)?;
    check_free(&daemon.paths).await?;

    let given = |text: &str, role: &str| {
        let (host, port) = addresses::split(text)?;
        Ok::<_, Error>((
            (!host.is_empty()).then(|| addresses::resolve(role, host)).transpose()?,
            port,
        ))
    };
    let (listen, listen_port) = given(&listen_addr, "listen address")?;
    let (advertise, advertise_port) = given(&advertise_addr, "advertise address")?;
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

    let info: Info = engine::get_as(&daemon.paths, "/info").await?;
    let mut member = Member::new(&info.name, listen, advertise);
    member.data_path = given(&data_path_addr, "data path address")?.0.unwrap_or(advertise);
    if member.data_path.is_unspecified() {
        return Err(Error::new(
            400,
            "data path address must be a non-zero IP address or network interface",
        ));
    }
    member.labels =
        registration_labels(&info.name, availability.name(), listen.port(), &info.labels);
    Ok(member)
}

/// Refuses a port that is taken, without starting a server to find that out.
fn check_listen_address(address: SocketAddr) -> Result<()> {
    match TcpListener::bind(address) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            Err(Error::new(503, format_args!("cannot listen on {address}: address already in use")))
        }
        // The server reports any other failure.
        _ => Ok(()),
    }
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
fn pod_range(pools: &[String]) -> Result<Option<String>> {
    let parse = |text: &str| {
        text.parse::<Subnet>()
            .map_err(|_| Error::new(400, format_args!("invalid base pool {text}")))
    };
    let pools = pools.iter().map(|pool| parse(pool)).collect::<Result<Vec<_>>>()?;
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
async fn reach(managers: &[String]) -> Result<SocketAddr> {
    let mut failure = Error::new(400, "at least 1 RemoteAddr is required to join");
    for manager in managers {
        let (host, port) = addresses::split(manager)?;
        let connecting = async {
            let stream = isopod_http::connect(host, port.unwrap_or(addresses::DEFAULT_PORT)).await;
            stream.map_err(|error| std::io::Error::other(isopod_base::chain(&error).to_string()))
        };
        let outcome = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        match outcome.unwrap_or_else(|late| Err(late.into())).and_then(|it| it.peer_addr()) {
            Ok(address) => return Ok(address),
            Err(error) => {
                failure =
                    Error::new(503, format_args!("cannot reach the manager {manager}: {error}"))
            }
        }
    }
    Err(failure)
}

/// Starts a new member and waits until its node is ready. A failure leaves nothing behind.
async fn enter(
    daemon: &Arc<Daemon>,
    mut member: Member,
    availability: Availability,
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
                let spec = NodeSpec::initial(Role::Manager, availability);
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
    let link = paths.cluster().join("kubeconfig");
    if let Err(error) = std::os::unix::fs::symlink(paths.kubeconfig(true), &link)
        && error.kind() != ErrorKind::AlreadyExists
    {
        tracing::warn!(%error, "cannot create {}, which `isopod kubectl` needs", link.display());
    }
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
    let namespace = Namespace { metadata: ObjectMeta::named("", NAMESPACE), ..Default::default() };
    store.apply(&namespace.to_json()).await?;
    tokens::rotate(store, &mut swarm, Role::Worker).await?;
    tokens::rotate(store, &mut swarm, Role::Manager).await?;

    let ingress = br#"{"Name": "ingress", "Driver": "overlay", "Ingress": true}"#;
    let ingress = decode(ingress, "NetworkSpec")?;
    store.put(&Record::new(Kind::Network, "ingress", &new_id(), ingress, Timestamp::now())).await?;
    store.put(&swarm).await.map(drop)
}

async fn wait_until_ready(store: &Store, member: &Member) -> Result<()> {
    let node = Key::new("", &member.node_name);
    let lease = reconciler::lease();
    loop {
        let node = store.get::<NodeView>(&Resource::NODES, &node).await;
        let is_ready = node.is_ok_and(|node| node.ready().is_some_and(Condition::is_true));
        let has_leader = async || store.get::<Lease>(&Resource::LEASES, &lease).await.is_ok();
        if is_ready && (!member.is_manager || has_leader().await) {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
