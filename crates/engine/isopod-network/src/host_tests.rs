//! Tests against hosts with particular firewalls and routes, each in a namespace of its own.

use std::net::{TcpListener, TcpStream};
use std::process::Command;

use crate::teardown::Owner;
use crate::{Bridge, GatewayMode, HostNetwork, Namespace, Zone, closed_ports};

const UPLINK: &str =
    "ip link add wan type veth peer name far; ip link set wan up; ip link set far up
    ip address add 192.0.2.1/24 dev wan; ip route add default via 192.0.2.254";

/// Runs a test on a new host with an IPv4 uplink named `wan`.
fn on_host(test: impl FnOnce() + Send) {
    let has = |program| Command::new(program).arg("-V").output().is_ok();
    let host = Namespace::new().ok().filter(|_| ["ip", "nft", "iptables-nft"].into_iter().all(has));
    let Some(host) = host else {
        return isopod_testkit::skip("host_tests", "needs root, iproute2, nftables and iptables");
    };
    let outcome = host.run(|| {
        shell(UPLINK);
        test();
        Ok(())
    });
    outcome.expect("the namespace can be entered");
}

fn shell(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().expect("a shell");
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// An engine's network with one bridge for both families.
struct Fixture {
    network: HostNetwork,
    state: tempfile::TempDir,
}

impl Fixture {
    fn start() -> Self {
        let state = tempfile::tempdir().expect("a directory");
        let network = HostNetwork::new("test", "test", state.path().to_owned());
        let parse = |texts: [&str; 2]| texts.map(|text| text.parse().expect("a subnet")).to_vec();
        let zone = Zone {
            bridge: "br0".into(),
            subnets: parse(["172.18.0.0/16", "fd00::/64"]),
            internal: false,
            egress: None,
            masquerade: true,
            source_v4: None,
            source_v6: None,
            gateway_v4: GatewayMode::Nat,
            gateway_v6: GatewayMode::Nat,
        };
        let addresses = parse(["172.18.0.1/16", "fd00::1/64"]);
        let bridge = Bridge { network_id: "n".into(), addresses, mtu: None, icc: true, zone };
        network.ensure(&bridge).expect("the bridge");
        Self { network, state }
    }

    fn uninstall(&self) {
        let owner = Owner {
            engine: Some(("test".into(), "test".into())),
            node: None,
            state_directories: vec![self.state.path().to_owned()],
        };
        for leftover in owner.survey().expect("a survey").leftovers {
            leftover.remove().expect("the removal");
        }
    }
}

#[test]
fn an_uplink_keeps_accepting_router_advertisements() {
    on_host(|| {
        let switches =
            "cd /proc/sys/net/ipv6/conf; echo $(cat all/forwarding wan/accept_ra far/accept_ra)";
        shell("cd /proc/sys/net/ipv6/conf; echo 1 >wan/accept_ra; echo 0 >far/accept_ra");

        let fixture = Fixture::start();
        assert_eq!(shell(switches), "1 2 0");
        assert_eq!(shell("cat /proc/sys/net/ipv6/conf/br0/accept_ra"), "0");

        fixture.uninstall();
        assert_eq!(shell(switches), "0 1 0");
        assert_eq!(shell("nft list ruleset"), "");
    });
}

#[test]
fn ipv6_forwarding_makes_the_host_no_router() {
    let is_guarded = || shell("nft list ruleset").contains("meta nfproto ipv6 iifgroup != ");
    on_host(|| {
        let fixture = Fixture::start();
        assert!(is_guarded());

        // The switch outlasts the engine and its last network.
        let next = HostNetwork::new("test", "test", fixture.state.path().to_owned());
        next.reconcile(&[], &[], &Default::default(), &[]).expect("a start");
        assert!(is_guarded());
    });
    on_host(|| {
        shell("echo 1 >/proc/sys/net/ipv6/conf/all/forwarding");
        let _fixture = Fixture::start();
        assert!(!is_guarded(), "the administrator has made it one");
    });
}

#[test]
fn a_closed_namespace_reaches_only_the_dns_of_the_metadata_address() {
    on_host(|| {
        // This namespace has only its loopback interface, on which the mocks listen.
        let container = Namespace::new().expect("a namespace");
        let outcome = container.run(|| {
            // The replies must go to another address, or the rules would refuse them too.
            shell("ip route add local 169.254.169.254 dev lo src 127.0.0.1");
            shell("ip route add local fd00:ec2::254 dev lo src ::1");
            let addresses =
                ["169.254.169.254:80", "[fd00:ec2::254]:80", "169.254.169.254:53", "127.0.0.1:80"];
            let _mocks = ["[::]:80", "[::]:53"].map(|it| TcpListener::bind(it).expect("a mock"));
            let reached = || addresses.map(|it| TcpStream::connect(it).is_ok());

            assert_eq!(reached(), [true; 4]);
            container.close_metadata()?;
            assert_eq!(reached(), [false, false, true, true]);
            Ok(())
        });
        outcome.expect("the rules");
    });
}

#[test]
fn docker_user_comes_first_in_every_backend_and_family() {
    for program in ["iptables-nft", "ip6tables-nft", "iptables-legacy", "ip6tables-legacy"] {
        on_host(|| {
            let forward = || shell(&format!("{program} -S FORWARD | grep -o -e '-j .*' || true"));
            let run = |arguments: &str| shell(&format!("{program} {arguments}"));
            run("-N DOCKER-USER");
            run("-A DOCKER-USER -i wan -j DROP");
            run("-A FORWARD -j ACCEPT");

            let fixture = Fixture::start();
            fixture.network.repair().expect("a repair");
            assert_eq!(forward(), "-j DOCKER-USER\n-j ACCEPT", "{program}");

            // A script that starts from scratch can delete the chain, and gets it back.
            run("-F");
            fixture.network.repair().expect("a repair");
            run("-X");
            fixture.network.repair().expect("a repair");
            assert_eq!(forward(), "-j DOCKER-USER", "{program}");

            run("-A DOCKER-USER -i wan -j DROP");
            fixture.uninstall();
            assert_eq!(forward(), "", "{program}");
            assert!(run("-S DOCKER-USER").ends_with("-j DROP"), "{program}");
        });
    }
}

#[test]
fn forwarded_handshakes_are_clamped_to_the_route() {
    on_host(|| {
        let _fixture = Fixture::start();
        let rules = shell("nft list chain inet test forward | grep maxseg");
        assert_eq!(rules.matches("tcp option maxseg size set rt mtu").count(), 2, "{rules}");
    });
}

#[test]
fn a_host_without_a_way_out_by_ipv4_has_only_ipv6() {
    on_host(|| {
        let network = HostNetwork::new("test", "test", "/nonexistent".into());
        let has_only_ipv6 = || network.has_only_ipv6().expect("the routes");
        shell("ip -6 route add default dev wan");
        assert!(!has_only_ipv6());
        shell("ip route delete default");
        assert!(has_only_ipv6());
        shell("ip -6 route delete default");
        assert!(!has_only_ipv6());
    });
}

fn closed() -> Vec<u16> {
    closed_ports(&[80, 443]).expect("the rules").map(|closed| closed.ports).unwrap_or_default()
}

#[test]
fn input_rules_of_nftables_are_judged() {
    let cases: [(&str, &str, &[u16]); 18] = [
        ("accept", "", &[]),
        (
            "drop",
            "ct state established,related accept; iif lo accept; tcp dport 22 accept",
            &[80, 443],
        ),
        ("drop", "tcp dport { 22, 443 } ct state new accept", &[80]),
        ("drop", "tcp dport { 22, 70-90 } accept", &[443]),
        ("drop", "tcp dport 400-500 counter accept; udp dport 80 accept", &[80]),
        ("drop", "tcp dport != 443 accept", &[443]),
        ("drop", "meta l4proto . th dport { tcp . 80, udp . 443 } accept", &[443]),
        ("drop", "tcp dport vmap { 80 : drop, 443 : accept }", &[80]),
        ("drop", "ip saddr 10.0.0.0/8 accept; iifname wg0 accept", &[80, 443]),
        ("drop", "ip saddr { 198.51.100.0/24, 203.0.113.7 } tcp dport 443 accept", &[80]),
        ("drop", "iifname wan accept", &[]),
        ("drop", "ct state vmap { established : accept, invalid : drop }; jump web", &[80]),
        ("accept", "iifname wg0 goto trusted; iifname wan goto web; accept", &[]),
        ("accept", "iifname wg0 jump trusted; jump web; reject", &[80]),
        ("accept", "ip saddr 198.51.100.1 drop; limit rate over 10/second drop", &[]),
        ("accept", "tcp flags & (syn | ack) == syn tcp dport 80 drop", &[80]),
        ("accept", "meta nfproto ipv6 drop", &[]),
        ("drop", "meta hour 0-86399 tcp dport 80 accept", &[443]),
    ];
    on_host(|| {
        for (policy, rules, expected) in cases {
            let rules = rules.replace("; ", "\n");
            shell(&format!(
                "nft -f - <<END
                flush ruleset
                table inet host {{
                    chain web {{ tcp dport 443 accept; }}
                    chain trusted {{ accept; }}
                    chain input {{ type filter hook input priority 0; policy {policy};
                        {rules}
                    }}
                }}\nEND"
            ));
            assert_eq!(closed(), expected, "policy {policy}: {rules}");
        }
    });
}

#[test]
fn input_rules_of_iptables_are_judged() {
    let cases: [(&str, &[u16]); 8] = [
        ("-m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT", &[80, 443]),
        ("-m state --state RELATED,ESTABLISHED -j ACCEPT", &[80, 443]),
        ("-p tcp -m conntrack --ctstate NEW --dport 443 -j ACCEPT", &[80]),
        ("-p tcp --syn --dport 80 -m comment --comment web -j ACCEPT", &[443]),
        ("-p tcp -m multiport --dports 22,400:500 -j ACCEPT", &[80]),
        ("-p tcp -m multiport ! --dports 22,443 -j ACCEPT", &[443]),
        ("-m addrtype --dst-type BROADCAST -j ACCEPT", &[80, 443]),
        ("-m addrtype --dst-type LOCAL -j ACCEPT", &[]),
    ];
    on_host(|| {
        for (rule, expected) in cases {
            shell(&format!(
                "iptables-nft -F; iptables-nft -A INPUT {rule}; iptables-nft -A INPUT -j REJECT"
            ));
            assert_eq!(closed(), expected, "{rule}");
        }
    });
}
