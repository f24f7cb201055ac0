//! The kernel's WireGuard, in a virtual machine: the kernels that run the tests may lack it.
//!
//! Three network namespaces on a bridge stand for the nodes. The first is the server.

use std::fs::File;
use std::io::ErrorKind;
use std::net::{IpAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use isopod_kube_network::overlay::{Member, TABLE};
use isopod_kube_network::wireguard::{KEY_ANNOTATION, Mesh, PublicKey};
use isopod_kube_network::{NodeView, transaction};
use isopod_kube_overlay::wireguard::{Tunnel, ensure_key, forbid_plaintext};
use isopod_netfilter::Subnet;
use isopod_testkit::vm::{Job, Vm};
use isopod_testkit::{pauses, peer, program, skip};
use rustix::thread::move_into_link_name_space;
use serde_json::json;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const MARKER: &str = "a secret of two pods";
const MODULES: &str = "wireguard veth bridge nf_tables nft_chain_nat nft_nat nft_masq";

mod long {
    use super::*;

    #[test]
    fn the_kernel_encrypts_and_relays() -> Result {
        if std::fs::exists("/guest")? {
            return in_guest();
        }
        let own = std::env::current_exe()?;
        let init = program("VM_INIT_BIN", &own.with_file_name("../vm-init").to_string_lossy());
        let tools = ["ip", "wg", "tcpdump", "qemu-system-x86_64"].map(peer);
        let ([Some(ip), Some(wg), Some(tcpdump), Some(_)], true) = (tools, init.exists()) else {
            skip("the kernel's WireGuard", "needs vm-init, ip, wg, tcpdump and QEMU");
            return Ok(());
        };

        let mut job = Job::new(init)
            .program(&own, "/guest")?
            .program(&ip, "/bin/ip")?
            .program(&wg, "/bin/wg")?
            .program(&tcpdump, "/bin/tcpdump")?
            .file("/etc/passwd", "/etc/passwd")
            .command(["/guest", "--nocapture"])
            .limit(Duration::from_secs(900));
        for name in MODULES.split(' ') {
            job = job.module(name);
        }
        let report = Vm::prepare()?.run(&job)?;
        let result = report.results.first().filter(|result| result.status == 0);
        assert!(result.is_some_and(|it| it.output.contains("1 passed")), "{report:#?}");
        Ok(())
    }
}

fn in_guest() -> Result {
    std::fs::create_dir_all("/run")?;
    run("ip link add switch up type bridge")?;
    for n in 1..=3 {
        run(&format!("ip netns add n{n}"))?;
        run(&format!("ip link add port{n} up master switch type veth peer name eth0 netns n{n}"))?;
        run(&format!("ip -n n{n} address add 192.0.2.{n}/24 dev eth0"))?;
        run(&format!("ip -n n{n} link set eth0 up"))?;
        run(&format!("ip -n n{n} route add default via 192.0.2.1"))?;
    }
    isolate_agents("on")?;
    let mut capture = Command::new("/bin/tcpdump")
        .args(["-Z", "root", "--immediate-mode", "-Uni", "any", "-w", "/link.pcap"])
        .spawn()?;
    let outcome = wait(|| Ok(std::fs::exists("/link.pcap")?)).and_then(|()| exchange_packets());
    capture.kill()?;
    capture.wait()?;
    outcome?;

    let captured = std::fs::read("/link.pcap")?;
    assert!(!String::from_utf8_lossy(&captured).contains(MARKER));
    assert!(run("tcpdump -Z root -nr /link.pcap udp port 51820")?.lines().count() > 10);
    Ok(())
}

fn exchange_packets() -> Result {
    let mut nodes = Vec::new();
    for number in 1..=3 {
        enter(number)?;
        forbid_plaintext(&cluster_cidrs()?)?;
        let key = ensure_key()?;
        assert_eq!(ensure_key()?, key);
        nodes.push(node(number, key));
    }
    let refused = UdpSocket::bind("0.0.0.0:0")?.send_to(MARKER.as_bytes(), "10.42.2.0:9");
    assert_eq!(refused.map_err(|error| error.kind()), Err(ErrorKind::HostUnreachable));

    // The agents reach each other and each other's kubelets only through the server.
    let mut tunnels: [Tunnel; 3] = Default::default();
    connect(&mut tunnels, &nodes)?;
    forward("1")?;
    wait(|| passes("10.42.2.0", "10.42.3.0"))?;
    wait(|| passes("fd42:0:0:2::", "fd42:0:0:3::"))?;
    enter(3)?;
    let kubelet = TcpListener::bind("0.0.0.0:10250")?;
    enter(2)?;
    let _client = TcpStream::connect("192.0.2.3:10250")?;
    assert_eq!(kubelet.accept()?.1.ip().to_string(), "10.42.2.0");
    forward("0")?;
    assert!(!passes("10.42.2.0", "10.42.3.0")?);

    // Once they have a session, they do without it.
    connect(&mut tunnels, &nodes)?;
    isolate_agents("off")?;
    for number in [2, 3] {
        enter(number)?;
        wait(|| Ok(tunnels[usize::from(number) - 1].have_sessions_changed()?))?;
    }
    wait(|| connect(&mut tunnels, &nodes).and_then(|()| passes("10.42.2.0", "10.42.3.0")))?;

    // The kernel lists this many peers in several messages.
    let crowd = nodes.iter().cloned().chain((4..=250).map(|number| node(number, [number; 32])));
    connect(&mut tunnels[..1], &Vec::from_iter(crowd))?;
    assert_eq!(run("wg show isopod-wg peers")?.lines().count(), 249);
    connect(&mut tunnels[..1], &nodes[..2])?;
    assert_eq!(run("wg show isopod-wg peers")?.lines().count(), 1);
    wait(|| passes("10.42.2.0", "10.42.1.0"))?;
    assert!(!passes("10.42.3.0", "10.42.1.0")?, "a deleted node is still heard");
    Ok(())
}

fn node(number: u8, key: PublicKey) -> Arc<NodeView> {
    let role = if number == 1 { "control-plane" } else { "agent" };
    Arc::new(NodeView::decode(&json!({
        "metadata": {"name": format!("n{number}"),
            "labels": {format!("node-role.kubernetes.io/{role}"): "true"},
            "annotations": {KEY_ANNOTATION: isopod_base::hex::encode(key)}},
        "spec": {"podCIDRs": [format!("10.42.{number}.0/24"), format!("fd42:0:0:{number:x}::/64")]},
        "status": {"addresses": [{"type": "InternalIP", "address": format!("192.0.2.{number}")}]},
    })))
}

fn cluster_cidrs() -> Result<[Subnet; 2]> {
    Ok(["10.42.0.0/16".parse()?, "fd42::/56".parse()?])
}

/// Does a pass of the add-on on the nodes of `tunnels`.
fn connect(tunnels: &mut [Tunnel], nodes: &[Arc<NodeView>]) -> Result {
    for (number, (tunnel, node)) in (1..).zip(tunnels.iter_mut().zip(nodes)) {
        enter(number)?;
        let own = Member::of(node).ok_or("no member")?;
        let mesh = Mesh::new(&own, nodes, &cluster_cidrs()?, true);
        let batch = transaction(TABLE, (None, &mesh.plan(&own).layout), &[], &[]);
        batch.commit_on(&isopod_netfilter::open()?, "replace the table")?;
        tunnel.connect(&own, &mesh)?;
    }
    Ok(())
}

/// Returns whether a datagram passes between two ends of the tunnel, and keeps its source.
fn passes(source: &str, target: &str) -> Result<bool> {
    let bind = |text: &str| -> Result<UdpSocket> {
        let address: IpAddr = text.parse()?;
        enter(match address {
            IpAddr::V4(address) => address.octets()[2],
            IpAddr::V6(address) => address.octets()[7],
        })?;
        Ok(UdpSocket::bind((address, 0))?)
    };
    let sender = bind(source)?;
    let receiver = bind(target)?;
    receiver.set_read_timeout(Some(Duration::from_secs(2)))?;
    sender.send_to(MARKER.as_bytes(), receiver.local_addr()?)?;

    let Ok((_, from)) = receiver.recv_from(&mut [0; 64]) else { return Ok(false) };
    assert_eq!(from, sender.local_addr()?);
    Ok(true)
}

fn isolate_agents(switch: &str) -> Result {
    // The bridge is in the namespace of the guest's init.
    move_into_link_name_space(File::open("/proc/1/ns/net")?.as_fd(), None)?;
    run(&format!("ip link set port2 type bridge_slave isolated {switch}"))?;
    run(&format!("ip link set port3 type bridge_slave isolated {switch}")).map(drop)
}

/// Turns the server's forwarding on or off.
fn forward(switch: &str) -> Result {
    enter(1)?;
    std::fs::write("/proc/sys/net/ipv4/conf/isopod-wg/forwarding", switch)?;
    Ok(std::fs::write("/proc/sys/net/ipv6/conf/all/forwarding", switch)?)
}

/// Moves this thread to a node.
fn enter(number: u8) -> Result {
    Ok(move_into_link_name_space(File::open(format!("/run/netns/n{number}"))?.as_fd(), None)?)
}

fn run(line: &str) -> Result<String> {
    let words = Vec::from_iter(line.split(' '));
    let output = Command::new(format!("/bin/{}", words[0])).args(&words[1..]).output()?;
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[track_caller]
fn wait(mut is_done: impl FnMut() -> Result<bool>) -> Result {
    for pause in pauses() {
        if is_done()? {
            return Ok(());
        }
        std::thread::sleep(pause);
    }
    Err(format!("not in time: {}", std::panic::Location::caller()).into())
}
