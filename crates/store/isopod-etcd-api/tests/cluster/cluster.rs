//! Members as processes, and the JSON gateway as their client.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_testkit::http::{Address, request};
use isopod_testkit::{Limited, NetworkSandbox, ProcessGuard, TempDir, temp_dir};
use serde_json::{Value, json};
use tokio::net::TcpSocket;

/// Flags of `etcdctl` and `isopod kv`, whose default timeouts are too short for a busy machine.
pub(crate) const CLIENT_TIMEOUTS: [&str; 2] = ["--dial-timeout=120s", "--command-timeout=120s"];

struct Member {
    /// The addresses for clients and for the other members.
    client: String,
    peer: String,
    network: Option<NetworkSandbox>,
    process: Option<ProcessGuard>,
}

pub(crate) struct Cluster {
    directory: TempDir,
    /// The namespace that links the members' own networks, if they have any.
    middle: Option<NetworkSandbox>,
    members: Vec<Member>,
    reserved_ports: Vec<TcpSocket>,
}

/// Returns a socket that keeps the kernel from giving its port to another test. It does not listen,
/// so a member can bind the same port with `SO_REUSEADDR`.
fn reserve_port() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    socket
}

/// `isopod store` or `isopod kv`, as cargo builds them for the tests.
pub(crate) fn example(name: &str) -> PathBuf {
    let tests = std::env::current_exe().unwrap();
    tests.parent().unwrap().with_file_name("examples").join(name)
}

impl Cluster {
    pub(crate) fn new(members: usize) -> Self {
        let directory = temp_dir("cluster").unwrap();
        let mut cluster =
            Self { directory, middle: None, members: Vec::new(), reserved_ports: Vec::new() };
        for _ in 0..members {
            cluster.add();
        }
        cluster
    }

    /// Members on machines of their own, as it were: each has a network, and clients come in by the
    /// file system, so that [`Cluster::cut_off`] keeps members apart and nobody else. Needs root.
    pub(crate) fn apart(members: usize) -> Result<Self> {
        let middle = NetworkSandbox::new()?;
        run(&middle, "ip link add members type bridge && ip link set members up")?;
        let directory = temp_dir("cluster")?;
        let mut cluster =
            Self { directory, middle: None, members: Vec::new(), reserved_ports: Vec::new() };
        for number in 0..members {
            let network = NetworkSandbox::new()?;
            let join = format!(
                "ip link add m{number} type veth peer name eth0 netns {} && \
                 ip link set m{number} master members up",
                network.path()
            );
            run(&middle, &join)?;
            run(
                &network,
                &format!("ip link set eth0 up && ip addr add 10.9.0.1{number}/24 dev eth0"),
            )?;
            let socket = cluster.directory.path().join(format!("m{number}.sock"));
            cluster.members.push(Member {
                client: format!("unix://{}", socket.display()),
                peer: format!("http://10.9.0.1{number}:2380"),
                network: Some(network),
                process: None,
            });
        }
        cluster.middle = Some(middle);
        Ok(cluster)
    }

    /// From now on nothing gets from this member to the others, nor back.
    pub(crate) fn cut_off(&self, number: usize) {
        run(self.middle.as_ref().unwrap(), &format!("ip link set m{number} down")).unwrap();
    }

    /// The end of [`Cluster::cut_off`].
    pub(crate) fn join_again(&self, number: usize) {
        run(self.middle.as_ref().unwrap(), &format!("ip link set m{number} up")).unwrap();
    }

    /// A member to be.
    pub(crate) fn add(&mut self) -> usize {
        let sockets = [reserve_port(), reserve_port()];
        let [client, peer] =
            sockets.each_ref().map(|socket| format!("http://{}", socket.local_addr().unwrap()));
        self.reserved_ports.extend(sockets);
        self.members.push(Member { client, peer, network: None, process: None });
        self.members.len() - 1
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client.clone()).collect()
    }

    pub(crate) fn peer_url(&self, number: usize) -> String {
        self.members[number].peer.clone()
    }

    pub(crate) fn start(&mut self, number: usize, flags: &[&str]) {
        self.start_program(&example("store"), number, flags);
    }

    pub(crate) fn start_program(&mut self, program: &Path, number: usize, flags: &[&str]) {
        let urls = (0..self.members.len()).map(|it| format!("m{it}={}", self.peer_url(it)));
        let members: Vec<String> = urls.collect();
        let peer = self.peer_url(number);
        let client = self.addresses()[number].clone();
        let name = format!("m{number}");
        let log = self.directory.path().join(format!("{name}.log"));
        let log = File::options().create(true).append(true).open(log).unwrap();
        let mut command = match &self.members[number].network {
            Some(network) => network.command(program),
            None => Command::new(program),
        };
        command.args(["--name", &name, "--data-dir"]).arg(self.directory.path().join(&name));
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--initial-cluster", &members.join(","), "--initial-cluster-token", "t"]);
        // A starved leader must stay in office: a change of leader loses proposals.
        if !flags.iter().any(|flag| flag.starts_with("--election-timeout")) {
            command.arg("--election-timeout=6000");
        }
        command.args(flags).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.members[number].process = Some(ProcessGuard::spawn(&mut command).unwrap());
    }

    /// Ends the member without a warning.
    pub(crate) fn kill(&mut self, number: usize) {
        self.members[number].process = None;
    }

    /// Waits until the member ends by itself; its exit status.
    pub(crate) fn await_end(&mut self, number: usize) -> Option<i32> {
        let process = self.members[number].process.as_mut().unwrap();
        Limited::HANG.wait(process).unwrap().code()
    }

    pub(crate) fn await_health(&mut self) {
        for number in 0..self.members.len() {
            let address = address(&self.members[number].client).unwrap();
            let healthy = || {
                let health = request(&address, "GET", "/health", &[], None);
                health.is_ok_and(|answer| answer.status == 200)
            };
            while !healthy() {
                let process = self.members[number].process.as_mut().unwrap();
                if let Some(status) = process.child().try_wait().unwrap() {
                    let log = self.directory.path().join(format!("m{number}.log"));
                    panic!("m{number} ended, {status}: {}", std::fs::read_to_string(log).unwrap());
                }
                std::thread::sleep(Duration::from_millis(50));
            }
        }
    }
}

/// Runs shell commands in a network.
fn run(network: &NetworkSandbox, commands: &str) -> Result<()> {
    let output = Limited::HANG.output(network.command("sh").args(["-c", commands]))?;
    let told = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{commands}: {told}");
    Ok(())
}

pub(crate) fn address(url: &str) -> Result<Address> {
    Ok(match url.strip_prefix("unix://") {
        Some(path) => Address::Unix(path.into()),
        None => Address::Tcp(url.trim_start_matches("http://").parse()?),
    })
}

/// Calls a method of the gateway.
pub(crate) fn call(url: &str, path: &str, body: &Value) -> Result<Value> {
    let body = body.to_string();
    let answer = request(&address(url)?, "POST", path, &[], Some(body.as_bytes()))?;
    let text = String::from_utf8_lossy(&answer.body);
    ensure!(answer.status == 200, "{}: {text}", answer.status);
    serde_json::from_str(&text).with_context(|| text.into_owned())
}

pub(crate) fn put(address: &str, key: &str, value: &str) -> Result<()> {
    let body = json!({"key": STANDARD.encode(key), "value": STANDARD.encode(value)});
    call(address, "/v3/kv/put", &body).map(drop)
}

fn text(value: &Value) -> String {
    String::from_utf8(STANDARD.decode(value.as_str().unwrap()).unwrap()).unwrap()
}

pub(crate) fn get(address: &str, key: &str) -> Result<Option<String>> {
    let found = call(address, "/v3/kv/range", &json!({"key": STANDARD.encode(key)}))?;
    Ok(found["kvs"].as_array().map(|kvs| text(&kvs[0]["value"])))
}

/// All keys that begin so.
pub(crate) fn keys(address: &str, prefix: &str) -> BTreeSet<String> {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().unwrap() += 1;
    let asked = json!({
        "key": STANDARD.encode(prefix), "range_end": STANDARD.encode(end), "keys_only": true,
    });
    let found = call(address, "/v3/kv/range", &asked).unwrap();
    found["kvs"].as_array().into_iter().flatten().map(|kv| text(&kv["key"])).collect()
}
