//! Services and the load balancer.

use std::io::Read;
use std::net::{TcpListener, TcpStream};

use crate::fixture::{Host, NODE, NODE_IP, eventually, exchange, on_node, reply};

#[test]
fn cluster_ips_follow_their_endpoints() {
    on_node(|node| {
        let ([a, _b, _c], client) = ([2, 3, 4].map(Host::pod), Host::pod(9));
        node.service("web", "clusterIPs: [10.43.0.80, 'fd43::80'], clusterIP: 10.43.0.80, ipFamilyPolicy: RequireDualStack");
        client.expect("10.43.0.80:80", &["refused"]);
        let udp = client.udp("10.43.0.80:80");
        assert_eq!(reply(&udp), "refused");

        node.set_endpoints("web", &["10.42.0.2", "10.42.0.3 terminating", "10.42.0.4 unready"]);
        client.expect("10.43.0.80:80", &["2 from 10.42.0.9"]);
        client.expect("10.43.0.80:81", &["refused"]);
        a.expect("10.43.0.80:80", &["2 from 10.42.0.1"]);
        assert!(
            NODE.connect("10.43.0.80:80").starts_with("2 from"),
            "the node has no default route"
        );
        assert_eq!(reply(&udp), "2 from 10.42.0.9");

        node.set_endpoints("web", &["10.42.0.3 terminating", "10.42.0.4 unready"]);
        client.expect("10.43.0.80:80", &["3 from 10.42.0.9"]);
        eventually("a UDP client that keeps its port", "3 from 10.42.0.9", || exchange(&udp));

        node.set_endpoints("web", &["fd42::2", "fd42::3"]);
        client.expect("[fd43::80]:80", &["2 from fd42::9", "3 from fd42::9"]);

        // A larger Service adds draws that must not favour any of the three.
        node.service("large", "clusterIP: 10.43.0.81");
        node.set_endpoints("large", &["10.42.1.1", "10.42.1.2", "10.42.1.3", "10.42.1.4"]);
        node.set_endpoints("web", &["10.42.0.2", "10.42.0.3", "10.42.0.4"]);
        let all = ["2 from 10.42.0.9", "3 from 10.42.0.9", "4 from 10.42.0.9"];
        client.expect("10.43.0.80:80", &all);
        let answers = Vec::from_iter((0..1500).map(|_| client.connect("10.43.0.80:80")));
        let counts = all.map(|one| answers.iter().filter(|answer| *answer == one).count());
        assert!(counts.iter().all(|count| (400..600).contains(count)), "{counts:?}");

        node.delete("Service", "web");
        client.expect("10.43.0.80:80", &["refused"]);
        eventually("a UDP client of a deleted Service", true, || !exchange(&udp).contains("from"));
    });
}

#[test]
fn a_connection_that_a_lost_endpoint_has_not_answered_goes_to_the_next() {
    on_node(|node| {
        let ([lost, _next], client) = ([2, 3].map(Host::pod), Host::pod(9));
        node.service("web", "clusterIP: 10.43.0.80");
        node.set_endpoints("web", &["10.42.0.2"]);
        client.expect("10.43.0.80:80", &["2 from 10.42.0.9"]);
        lost.shell("nft 'table ip t { chain c { type filter hook input priority 0; tcp dport 8080 drop; }; }'");

        std::thread::scope(|scope| {
            let connecting = scope.spawn(|| client.enter(|| TcpStream::connect("10.43.0.80:80")));
            eventually("the first SYN", true, || {
                !client.shell("ss -Htn state syn-sent").is_empty()
            });
            node.set_endpoints("web", &["10.42.0.3"]);

            let mut answer = String::new();
            connecting.join().unwrap().unwrap().read_to_string(&mut answer).unwrap();
            assert_eq!(answer, "3 from 10.42.0.9");
        });
    });
}

#[test]
fn session_affinity_lasts_while_the_endpoint_does() {
    on_node(|node| {
        let (_pods, client) = ([2, 3].map(Host::pod), Host::pod(9));
        let spec = "type: NodePort, clusterIP: 10.43.0.80, ports: [{name: tcp, port: 80, nodePort: 30080}]";
        node.set_endpoints("web", &["10.42.0.2", "10.42.0.3"]);
        node.service("web", &format!("{spec}, sessionAffinity: ClientIP"));
        for address in ["10.43.0.80:80", "192.0.2.1:30080"] {
            eventually(address, true, || client.connect(address).contains("from"));
            let first = client.connect(address);
            assert!((0..40).all(|_| client.connect(address) == first), "{address}");
        }
        let other = if client.connect("10.43.0.80:80").starts_with('2') { 3 } else { 2 };
        node.set_endpoints("web", &[&format!("10.42.0.{other}")]);
        client.expect("10.43.0.80:80", &[&format!("{other} from 10.42.0.9")]);

        node.set_endpoints("web", &["10.42.0.2", "10.42.0.3"]);
        node.service("web", &format!("{spec}, sessionAffinity: ClientIP, sessionAffinityConfig: {{clientIP: {{timeoutSeconds: 1}}}}"));
        let first = client.connect("192.0.2.1:30080");
        eventually("the affinity's timeout", true, || {
            std::thread::sleep(std::time::Duration::from_millis(1100));
            client.connect("192.0.2.1:30080") != first
        });
        assert!(NODE.shell("nft list ruleset").contains("map affinity4"));
        node.service("web", &format!("{spec}, sessionAffinity: None"));
        client.expect("10.43.0.80:80", &["2 from 10.42.0.9", "3 from 10.42.0.9"]);
    });
}

#[test]
fn outside_clients_keep_their_address() {
    on_node(|node| {
        let (_pod, client) = (Host::pod(2), Host::pod(9));
        // The client outside doubles as a pod of another node.
        node.outside.answer(8080, "remote");
        let spec = "type: LoadBalancer, clusterIP: 10.43.0.80, externalIPs: [198.51.100.7], \
            ports: [{name: tcp, port: 8000, nodePort: 30080}]";
        let address =
            || node.get("Service", "web")["status"]["loadBalancer"]["ingress"][0]["ip"].clone();
        let taken = TcpListener::bind("192.0.2.1:8000").unwrap();
        node.set_endpoints("web", &["10.42.0.2"]);
        node.service("web", spec);
        node.expect_event("Port 8000/TCP is not available on node node");
        assert!(address().is_null());
        drop(taken);
        eventually("the load balancer's address", NODE_IP, address);
        for frontend in ["192.0.2.1:8000", "192.0.2.1:30080", "198.51.100.7:8000"] {
            node.outside.expect(frontend, &["2 from 192.0.2.9"]);
        }
        NODE.expect("127.0.0.1:8000", &["2 from 10.42.0.1"]);
        NODE.expect("127.0.0.1:30080", &["2 from 10.42.0.1"]);

        node.set_endpoints("web", &["192.0.2.9 remote"]);
        node.outside.expect("192.0.2.1:30080", &["remote from 192.0.2.1"]);
        let local = "externalTrafficPolicy: Local, internalTrafficPolicy: Local, healthCheckNodePort: 30999";
        node.service("web", &format!("{spec}, {local}"));
        node.outside.expect("192.0.2.1:30080", &["dropped"]);
        client.expect("10.43.0.80:8000", &["dropped"]);
        client.expect("192.0.2.1:30080", &["remote from 10.42.0.9"]);
        let health = || {
            NODE.shell(
                "curl -s --noproxy '*' -o /dev/null -w '%{http_code}' 192.0.2.1:30999/healthz || :",
            )
        };
        eventually("the health check", "503", health);
        node.set_endpoints("web", &["192.0.2.9 remote", "10.42.0.2"]);
        node.outside.expect("192.0.2.1:30080", &["2 from 192.0.2.9"]);
        assert_eq!(health(), "200");

        node.service(
            "web",
            &format!("{spec}, {local}, loadBalancerSourceRanges: [203.0.113.0/24]"),
        );
        node.outside.expect("192.0.2.1:8000", &["dropped"]);
        node.outside.expect("10.42.0.1:8000", &["dropped"]);
        node.outside.expect("192.0.2.1:30080", &["dropped"]);
        let health_from_outside = "curl -sf -m 60 --noproxy '*' 192.0.2.1:30999/healthz";
        node.outside.shell(health_from_outside);
        node.set_endpoints("web", &["10.42.0.2"]);
        client.expect("192.0.2.1:30080", &["2 from 10.42.0.9"]);
        NODE.expect("127.0.0.1:30080", &["2 from 10.42.0.1"]);
        NODE.expect("192.0.2.1:30080", &["2 from 192.0.2.1"]);
        node.apply(
            "{kind: Node, metadata: {name: other},
            status: {addresses: [{type: InternalIP, address: 192.0.2.9}]}}",
        );
        node.outside.expect("192.0.2.1:30080", &["2 from 192.0.2.9"]);
        node.delete("Node", "other");
        node.outside.expect("192.0.2.1:30080", &["dropped"]);
        node.service(
            "web",
            &format!("{spec}, {local}, loadBalancerSourceRanges: [203.0.113.0/24, 192.0.2.8/30]"),
        );
        node.outside.expect("192.0.2.1:8000", &["2 from 192.0.2.9"]);
        node.set_endpoints("web", &[]);
        node.outside.expect("192.0.2.1:30080", &["refused"]);
    });
}

#[test]
fn rules_outlive_the_process_and_the_hosts_firewall() {
    on_node(|node| {
        let (_pods, client) = ([2, 3].map(Host::pod), Host::pod(9));
        node.service("web", "clusterIP: 10.43.0.80");
        node.set_endpoints("web", &["10.42.0.2"]);
        client.expect("10.43.0.80:80", &["2 from 10.42.0.9"]);
        let udp = client.udp("10.43.0.80:80");
        assert_eq!(reply(&udp), "2 from 10.42.0.9");
        node.stop();
        node.set_endpoints("web", &["10.42.0.3"]);
        assert_eq!(client.connect("10.43.0.80:80"), "2 from 10.42.0.9");
        node.restart();
        eventually("the new endpoint", true, || {
            let answer = client.connect("10.43.0.80:80");
            assert!(answer.contains("from"), "{answer} during the restart");
            answer.starts_with('3')
        });
        eventually("a flow from before the restart", "3 from 10.42.0.9", || exchange(&udp));

        // As ufw sets it up. Services that end on the node pass, and its other ports stay closed.
        NODE.answer(8080, "node");
        node.set_endpoints("web", &[NODE_IP]);
        NODE.shell(
            "nft flush ruleset; iptables-nft -A INPUT -i lo -j ACCEPT
            iptables-nft -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT; iptables-nft -P INPUT DROP",
        );
        client.expect("10.43.0.80:80", &["node from 10.42.0.9"]);
        assert_eq!(client.connect("192.0.2.1:8080"), "dropped");
        assert!(
            NODE.shell("iptables-nft -S INPUT").ends_with("-j ACCEPT"),
            "iptables can read our rule"
        );

        node.options.disabled.push("kube-proxy".into());
        node.restart();
        eventually("the table of a disabled proxy", false, || {
            NODE.shell("nft list ruleset").contains("isopod-kube")
        });
    });
}

#[test]
fn a_load_balancer_shares_a_port_with_a_program_on_another_address() {
    on_node(|node| {
        let _pod = Host::pod(2);
        let stub = TcpListener::bind("127.0.0.53:53").unwrap();
        let _udp_stub = std::net::UdpSocket::bind("127.0.0.53:53").unwrap();
        std::thread::spawn(move || {
            for mut stream in stub.incoming().flatten() {
                std::io::Write::write_all(&mut stream, b"stub").ok();
            }
        });

        node.set_endpoints("filter", &["10.42.0.2"]);
        node.service("filter", "type: LoadBalancer, ports: [{name: tcp, port: 53}, {name: udp, port: 53, protocol: UDP}]");
        node.expect_event("Port 53/UDP is open only on 192.0.2.1");
        for _ in 0..2 {
            node.outside.expect("192.0.2.1:53", &["2 from 192.0.2.9"]);
            eventually("UDP", "2 from 192.0.2.9", || exchange(&node.outside.udp("192.0.2.1:53")));
            assert_eq!(NODE.connect("127.0.0.53:53"), "stub");
            node.restart();
        }
    });
}

#[test]
fn hints_follow_the_nodes_zone_and_ignored_fields_are_reported() {
    on_node(|node| {
        let _backends = [2, 3].map(Host::pod);
        let client = Host::bare_pod(9);
        node.service(
            "web",
            "type: LoadBalancer, clusterIP: 10.43.0.80, loadBalancerIP: 192.0.2.77",
        );
        node.apply(
            "{kind: EndpointSlice, metadata: {name: web, labels: {kubernetes.io/service-name: web}},
            addressType: IPv4, ports: [{name: tcp, port: 8080}], endpoints: [
            {addresses: [10.42.0.2], hints: {forZones: [{name: east}]}},
            {addresses: [10.42.0.3], hints: {forZones: [{name: west}]}}]}",
        );
        client.expect("10.43.0.80:80", &["2 from 10.42.0.9", "3 from 10.42.0.9"]);
        node.expect_event("These fields have no effect: spec.loadBalancerIP");

        node.apply(
            "{kind: Node, metadata: {name: node, labels: {topology.kubernetes.io/zone: west}},
            spec: {podCIDRs: [10.42.0.0/24, 'fd42::/64']}}",
        );
        client.expect("10.43.0.80:80", &["3 from 10.42.0.9"]);

        node.apply(
            "{kind: IngressClass, metadata: {name: own}, spec: {controller: traefik.io/ingress-controller,
            parameters: {kind: ConfigMap, name: settings}}}",
        );
        node.expect_event("These fields have no effect: spec.parameters");
    });
}
