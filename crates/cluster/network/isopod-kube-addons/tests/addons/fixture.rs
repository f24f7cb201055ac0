//! A node for one test: an API server, the add-ons, a bridge of pods, and a client outside.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use isopod_kube_addons::{EdgeOptions, Options, ServerOptions};
use isopod_kube_client::{Client, Config, Key, Object, Patch, Query, Resource};
use isopod_testkit::{NetworkSandbox, ProcessGuard, TempDir, is_root, isopod, skip, temp_dir};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

pub(crate) const NODE_IP: &str = "192.0.2.1";
pub(crate) const GATEWAY_API: &str = "gateway.networking.k8s.io/v1";
const INSIDE: &str = "ISOPOD_TEST_NODE";
const DEADLINE: Duration = isopod_testkit::HANG;
/// How long a connection may take before it counts as dropped.
const PATIENCE: Duration = Duration::from_millis(700);

pub(crate) struct Node {
    pub(crate) options: Options,
    pub(crate) edge: EdgeOptions,
    pub(crate) outside: Host,
    pub(crate) directory: PathBuf,
    addons: Option<Runtime>,
    client: Client,
    runtime: Runtime,
}

/// A network namespace: a pod, a client outside, or the node itself.
pub(crate) struct Host(Option<NetworkSandbox>);

pub(crate) const NODE: Host = Host(None);

/// Runs the calling test again in namespaces of its own, and there calls `test`.
pub(crate) fn on_node(test: fn(&mut Node)) {
    let name = std::thread::current().name().expect("a test's thread").to_owned();
    if let Some(directory) = std::env::var_os(INSIDE) {
        let (_server, mut node) = Node::start(directory.into());
        return test(&mut node);
    }
    if !is_root() {
        return skip(&name, "needs root");
    }
    let directory: TempDir = temp_dir("addons").unwrap();
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "--pid", "--kill-child", "--mount-proc"]);
    command.arg(std::env::current_exe().unwrap()).args(["--exact", &name, "--nocapture"]);
    let output =
        command.env(INSIDE, directory.path()).env("ISOPOD_BIN", isopod()).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
}

impl Node {
    fn start(directory: PathBuf) -> (ProcessGuard, Self) {
        tracing_subscriber::fmt().with_ansi(false).init();
        NODE.shell(
            "ip link set lo up; ip link add cni0 address 02:00:00:00:00:01 type bridge; ip link set cni0 up
            ip address add 10.42.0.1/24 dev cni0; ip address add fd42::1/64 dev cni0 nodad; cd /proc/sys/net
            for name in ipv4/ip_forward ipv6/conf/all/forwarding ipv4/conf/cni0/route_localnet; do echo 1 >$name; done
            echo 0 >ipv6/conf/default/accept_dad",
        );
        let outside = Host::attach("eth0", "192.0.2.9/24", NODE_IP);
        NODE.shell(&format!("ip address add {NODE_IP}/24 dev eth0"));
        let kubeconfig = directory.join("kubeconfig");
        let mut server = Command::new(isopod());
        server.args([
            "server",
            "--disable-agent",
            "--node-ip",
            NODE_IP,
            "--service-cidr",
            "10.43.0.0/16,fd43::/112",
        ]);
        server.args(["--disable-scheduler", "--disable-controller-manager"]);
        server.args(["--cluster-cidr", "10.42.0.0/16,fd42::/56"]);
        server.arg("-d").arg(directory.join("data")).arg("-o").arg(&kubeconfig);
        let server = ProcessGuard::spawn(server.stderr(Stdio::null())).unwrap();
        eventually("the kubeconfig", true, || kubeconfig.exists());
        let config = Config::load(Some(&kubeconfig), None).unwrap();
        let options = Options {
            node_name: Some("node".into()),
            node_ips: vec![NODE_IP.parse().unwrap()],
            disabled: vec!["metrics-server".into()],
            service_cidrs: vec!["10.43.0.0/16".into(), "fd43::/112".into()],
            cluster_cidrs: Vec::new(),
            backend: Default::default(),
            cluster_dns: vec!["10.43.0.10".parse().unwrap()],
            cluster_domain: "cluster.local".into(),
            resolv_conf: Some(directory.join("resolv.conf")),
            storage_directory: directory.join("storage"),
            server: None,
        };
        let (client, runtime) = (Client::new(&config, "test").unwrap(), Runtime::new().unwrap());
        let edge = EdgeOptions::default();
        let mut node = Self { options, edge, outside, directory, addons: None, client, runtime };
        let exists = |resource, key| node.runtime.block_on(node.client.get(resource, key)).is_ok();
        let (services, kubernetes) = (Resource::SERVICES, Key::new("default", "kubernetes"));
        eventually("the API server", true, || exists(&services, &kubernetes));
        node.apply(
            "{kind: Node, metadata: {name: node}, spec: {podCIDRs: [10.42.0.0/24, 'fd42::/64']}}",
        );
        node.restart();
        (server, node)
    }

    pub(crate) fn stop(&mut self) {
        self.addons = None;
    }

    pub(crate) fn restart(&mut self) {
        self.stop();
        let config = Config::load(Some(&self.directory.join("kubeconfig")), None).unwrap();
        let admin = Client::new(&config, "addons").unwrap();
        let identity = self.directory.join("metrics.pem");
        let server = Some(ServerOptions {
            client: admin.clone(),
            kubeconfig: self.directory.join("kubeconfig"),
            metrics_identity: (identity.clone(), identity),
            manifests: self.directory.join("manifests"),
            manifests_client: admin.clone(),
        });
        let addons = self.addons.insert(Runtime::new().unwrap());
        let options = Options { server, ..self.options.clone() };
        addons.spawn(isopod_kube_addons::run(admin, options, self.edge.clone()));
    }

    /// Applies an object in `default`, and its status if it has one.
    pub(crate) fn apply(&self, yaml: &str) -> Value {
        let mut object = isopod_yaml::parse(yaml).unwrap()[0].to_json().unwrap();
        let resource = resource(object["kind"].text());
        object["apiVersion"] = resource.api_version.as_ref().into();
        if resource.namespaced && object.namespace().is_empty() {
            object["metadata"]["namespace"] = "default".into();
        }
        let status = object.as_object_mut().unwrap().remove("status");
        let mut applied =
            self.runtime.block_on(self.client.apply(&resource, &object, "test")).unwrap();
        if let Some(status) = status {
            let (path, patch) =
                (resource.path(&object.key()) + "/status", json!({"status": status}));
            applied =
                self.runtime.block_on(self.client.patch(&path, Patch::Merge, &patch)).unwrap();
        }
        applied
    }

    /// Sets a Service's endpoints, with the ports `tcp` and `udp` on 8080. An endpoint is an address,
    /// then optionally `unready`, `terminating` or `remote`, or else a host name.
    pub(crate) fn set_endpoints(&self, service: &str, endpoints: &[&str]) {
        let family =
            if endpoints.iter().any(|endpoint| endpoint.contains(':')) { "6" } else { "4" };
        let endpoints = Value::from_iter(endpoints.iter().map(|text| {
            let (address, state) = text.split_once(' ').unwrap_or((text, ""));
            let is_ready = !["unready", "terminating"].contains(&state);
            json!({"addresses": [address], "nodeName": if state == "remote" { "other" } else { "node" },
                "hostname": Some(state).filter(|state| !state.is_empty()),
                "conditions": {"ready": is_ready, "serving": state != "unready", "terminating": state == "terminating"}})
        }));
        self.apply(&format!(
            "{{kind: EndpointSlice, metadata: {{name: {service}-{family}, labels: {{kubernetes.io/service-name: {service}}}}},
            addressType: IPv{family}, endpoints: {endpoints},
            ports: [{{name: tcp, port: 8080}}, {{name: udp, port: 8080, protocol: UDP}}]}}"
        ));
    }

    /// Applies a Service with the ports `tcp` and `udp` on 80, and more fields of its spec.
    pub(crate) fn service(&self, name: &str, spec: &str) -> Value {
        let ports = "ports: [{name: tcp, port: 80}, {name: udp, port: 80, protocol: UDP}]";
        let ports = if spec.contains("ports:") { "" } else { ports };
        self.apply(&format!(
            "{{kind: Service, metadata: {{name: {name}}}, spec: {{{spec}, {ports}}}}}"
        ))
    }

    /// Reads any path. A failure is its message.
    pub(crate) fn read(&self, path: &str) -> Value {
        let response = self.runtime.block_on(self.client.get_as(path, "application/json"));
        response.unwrap_or_else(|error| error.to_string().into())
    }

    /// Returns an object, or null.
    pub(crate) fn get(&self, kind: &str, name: &str) -> Value {
        let found =
            self.runtime.block_on(self.client.find(&resource(kind), &Key::new("default", name)));
        found.unwrap().unwrap_or_default()
    }

    pub(crate) fn delete(&self, kind: &str, name: &str) {
        let (resource, key) = (resource(kind), Key::new("default", name));
        self.runtime.block_on(self.client.delete(&resource, &key, &Value::Null)).unwrap();
    }

    /// Writes an object's status with the rights of this node's add-ons. A failure is its message.
    pub(crate) fn update_status_as_node(&self, object: &Value) -> Result<(), String> {
        let path = resource(object["kind"].text()).path(&object.key()) + "/status";
        let headers = [
            ("content-type", "application/json"),
            ("impersonate-user", "system:isopod-network:node"),
            ("impersonate-group", "system:isopod-network"),
        ];
        let headers = headers.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        let headers = http::HeaderMap::from_iter(headers);
        let request =
            self.client.request(http::Method::PUT, &path, headers, object.to_string().into());
        self.runtime.block_on(request).map(drop).map_err(|error| error.to_string())
    }

    /// Waits for an Event whose message contains `text`.
    #[track_caller]
    pub(crate) fn expect_event(&self, text: &str) {
        eventually(text, true, || {
            let events =
                self.runtime.block_on(self.client.list(&Resource::EVENTS, &Query::default()));
            events.unwrap().iter().any(|event| event["message"].text().contains(text))
        });
    }
}

fn resource(kind: &str) -> Resource {
    match kind {
        "CustomResourceDefinition" => return Resource::CUSTOM_RESOURCE_DEFINITIONS,
        "Middleware" => {
            return Resource::fixed("traefik.io/v1alpha1", "Middleware", "middlewares", true);
        }
        "HelmChartConfig" => {
            return Resource::fixed(
                "helm.cattle.io/v1",
                "HelmChartConfig",
                "helmchartconfigs",
                true,
            );
        }
        "Gateway" => return Resource::fixed(GATEWAY_API, "Gateway", "gateways", true),
        "HTTPRoute" => return Resource::fixed(GATEWAY_API, "HTTPRoute", "httproutes", true),
        _ => {}
    }
    let versions = ["v1", "discovery.k8s.io/v1", "networking.k8s.io/v1", "storage.k8s.io/v1"];
    versions.iter().find_map(|version| Resource::of_kind(version, kind)).expect("a known kind")
}

impl Host {
    fn attach(interface: &str, address: &str, gateway: &str) -> Self {
        let sandbox = NetworkSandbox::new().unwrap();
        NODE.shell(&format!(
            "ip link add {interface} up type veth peer name eth0 netns {}",
            sandbox.path()
        ));
        let host = Self(Some(sandbox));
        host.shell(&format!(
            "ip link set lo up; ip link set eth0 up; ip address add {address} dev eth0; ip route add default via {gateway}"
        ));
        host
    }

    /// Creates the pod 10.42.0.N, which is also fd42::N.
    pub(crate) fn bare_pod(number: u8) -> Self {
        let pod =
            Self::attach(&format!("veth{number}"), &format!("10.42.0.{number}/24"), "10.42.0.1");
        NODE.shell(&format!(
            "ip link set veth{number} master cni0; bridge link set dev veth{number} hairpin on"
        ));
        pod.shell(&format!(
            "ip address add fd42::{number}/64 dev eth0 nodad; ip -6 route add default via fd42::1"
        ));
        pod
    }

    /// Creates a pod that answers on the ports 8080 and 8081.
    pub(crate) fn pod(number: u8) -> Self {
        let pod = Self::bare_pod(number);
        [8080, 8081].into_iter().for_each(|port| pod.answer(port, &number.to_string()));
        pod
    }

    /// Answers TCP and UDP clients with `NAME from CLIENT`.
    pub(crate) fn answer(&self, port: u16, name: &str) {
        let (tcp, udp) = self.enter(|| {
            (TcpListener::bind(("::", port)).unwrap(), UdpSocket::bind(("::", port)).unwrap())
        });
        let name = name.to_owned();
        let reply = move |client: SocketAddr| format!("{name} from {}", client.ip().to_canonical());
        let reply_by_udp = reply.clone();
        std::thread::spawn(move || {
            while let Ok((mut stream, client)) = tcp.accept() {
                stream.write_all(reply(client).as_bytes()).ok();
            }
        });
        std::thread::spawn(move || {
            while let Ok((_, client)) = udp.recv_from(&mut [0; 8]) {
                udp.send_to(reply_by_udp(client).as_bytes(), client).ok();
            }
        });
    }

    pub(crate) fn enter<T: Send>(&self, action: impl FnOnce() -> T + Send) -> T {
        let path = self.0.as_ref().map(NetworkSandbox::path);
        let inside = || {
            if let Some(path) = path {
                rustix::thread::move_into_link_name_space(File::open(path).unwrap().as_fd(), None)
                    .unwrap();
            }
            action()
        };
        std::thread::scope(|scope| scope.spawn(inside).join().unwrap())
    }

    #[track_caller]
    pub(crate) fn shell(&self, script: &str) -> String {
        let output = self.enter(|| Command::new("sh").args(["-ec", script]).output().unwrap());
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Returns a server's answer, `refused` or `dropped`.
    pub(crate) fn connect(&self, address: &str) -> String {
        let read = || {
            let mut text = String::new();
            TcpStream::connect_timeout(&address.parse().unwrap(), PATIENCE)?
                .read_to_string(&mut text)?;
            Ok(text)
        };
        outcome(self.enter(read))
    }

    /// Waits until 40 connections in a row get exactly these answers.
    #[track_caller]
    pub(crate) fn expect(&self, address: &str, answers: &[&str]) {
        let count = if answers == ["dropped"] { 1 } else { 40 };
        let expected = BTreeSet::from_iter(answers.iter().map(ToString::to_string));
        eventually(address, expected.clone(), || {
            let mut seen = BTreeSet::new();
            for _ in 0..count {
                seen.insert(self.connect(address));
                if !seen.is_subset(&expected) {
                    break;
                }
            }
            seen
        });
    }

    pub(crate) fn udp(&self, address: &str) -> UdpSocket {
        let socket = self.enter(|| UdpSocket::bind("0.0.0.0:0").unwrap());
        socket.connect(address).unwrap();
        socket
    }
}

/// Sends a datagram, and returns the answer, `refused` or `dropped`.
pub(crate) fn exchange(socket: &UdpSocket) -> String {
    exchange_within(socket, PATIENCE)
}

/// Sends a datagram that must not be dropped, and waits for the answer however late it comes.
pub(crate) fn reply(socket: &UdpSocket) -> String {
    exchange_within(socket, DEADLINE)
}

fn exchange_within(socket: &UdpSocket, limit: Duration) -> String {
    socket.set_read_timeout(Some(limit)).unwrap();
    let mut buffer = [0; 64];
    let length = socket.send(b"?").and_then(|_| socket.recv(&mut buffer));
    outcome(length.map(|length| String::from_utf8_lossy(&buffer[..length]).into_owned()))
}

fn outcome(result: std::io::Result<String>) -> String {
    result.unwrap_or_else(|error| match error.kind() {
        std::io::ErrorKind::ConnectionRefused => "refused".into(),
        std::io::ErrorKind::TimedOut | std::io::ErrorKind::WouldBlock => "dropped".into(),
        _ => error.to_string(),
    })
}

#[track_caller]
pub(crate) fn eventually<A: Debug + PartialEq<E>, E: Debug>(
    what: &str,
    expected: E,
    mut read: impl FnMut() -> A,
) {
    let began = Instant::now();
    loop {
        let actual = read();
        if actual == expected {
            return;
        }
        assert!(began.elapsed() < DEADLINE, "{what}: {actual:?}, expected {expected:?}");
        std::thread::sleep(Duration::from_millis(30));
    }
}
