//! Cluster DNS, asked with dig.

use std::net::UdpSocket;

use crate::fixture::{Host, eventually, on_node};

/// Returns the sorted data of the answers, or the status if there are none.
pub(crate) fn query(host: &Host, name: &str, options: &str) -> String {
    let output = host.shell(&format!(
        "dig @10.43.0.10 +tries=1 +time=1 +noall +comments +answer {name} {options} || :"
    ));
    let records = output.lines().filter(|line| !line.starts_with(';') && !line.is_empty());
    let mut data = Vec::from_iter(
        records.map(|line| Vec::from_iter(line.split_whitespace().skip(4)).join(" ")),
    );
    data.sort();
    let status = output.split("status: ").nth(1).and_then(|rest| rest.split(',').next());
    if data.is_empty() { status.unwrap_or("no reply").to_owned() } else { data.join(", ") }
}

/// Takes the node's port 53, and answers every query with the address 203.0.113.5.
fn start_upstream() {
    let socket = UdpSocket::bind("0.0.0.0:53").unwrap();
    std::thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((_, client)) = socket.recv_from(&mut buffer) {
            let end = 12 + buffer[12..].iter().position(|&byte| byte == 0).unwrap() + 5;
            let header = [0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0];
            let answer = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4, 203, 0, 113, 5];
            socket
                .send_to(&[&buffer[..2], &header, &buffer[12..end], &answer].concat(), client)
                .unwrap();
        }
    });
}

#[test]
fn the_specifications_records() {
    on_node(|node| {
        start_upstream();
        std::fs::write(
            node.directory.join("resolv.conf"),
            "nameserver 10.43.0.10\nnameserver 127.0.0.1\n",
        )
        .unwrap();
        node.restart();
        node.service("web", "clusterIPs: [10.43.0.80, 'fd43::80'], clusterIP: 10.43.0.80, ipFamilyPolicy: RequireDualStack");
        node.service("db", "clusterIP: None");
        node.set_endpoints("db", &["10.42.0.2 db-0", "10.42.0.3", "10.42.0.4 unready"]);
        node.service("empty", "clusterIP: None");
        node.service("near", "type: ExternalName, externalName: web.default.svc.cluster.local");
        node.service("far", "type: ExternalName, externalName: example.test.");
        node.service("loop", "type: ExternalName, externalName: loop.default.svc.cluster.local");
        node.service("many", "clusterIP: None");
        let many = Vec::from_iter((100..200).map(|number| format!("10.42.0.{number}")));
        node.set_endpoints("many", &Vec::from_iter(many.iter().map(String::as_str)));
        let pod = Host::bare_pod(9);
        for (name, options, expected) in [
            ("many.@", "A +noedns", &*many.join(", ")),
            ("web.@", "A", "10.43.0.80"),
            ("WeB.@", "AAAA +tcp", "fd43::80"),
            ("web.@", "MX", "NOERROR"),
            ("_tcp._tcp.web.@", "SRV", "0 100 80 web.@."),
            ("_tcp._udp.web.@", "SRV", "NXDOMAIN"),
            ("-x 10.43.0.80", "", "web.@."),
            ("-x fd43::80", "", "web.@."),
            ("db.@", "A", "10.42.0.2, 10.42.0.3"),
            ("db-0.db.@", "A", "10.42.0.2"),
            ("db-1.db.@", "A", "NXDOMAIN"),
            ("_udp._udp.db.@", "SRV", "0 100 8080 10-42-0-3.db.@., 0 100 8080 db-0.db.@."),
            ("-x 10.42.0.2", "", "db-0.db.@."),
            ("empty.@", "A", "NXDOMAIN"),
            ("missing.@", "A", "NXDOMAIN"),
            ("@", "A", "NOERROR"),
            ("near.@", "A", "10.43.0.80, web.@."),
            ("far.@", "A", "203.0.113.5, example.test."),
            ("far.@", "CNAME", "example.test."),
            ("loop.@", "A", "SERVFAIL"),
            ("10-42-0-7.default.pod.cluster.local", "A", "10.42.0.7"),
            ("dns-version.cluster.local", "TXT", "\"1.1.0\""),
            ("notcluster.local", "A", "203.0.113.5"),
        ] {
            let [name, expected] =
                [name, expected].map(|text| text.replace('@', "default.svc.cluster.local"));
            eventually(&name, expected, || query(&pod, &name, options));
        }
    });
}

#[test]
fn coredns_custom_adds_stub_domains_hosts_and_rewrites() {
    on_node(|node| {
        start_upstream();
        // Cluster DNS leaves its own address out. A file without servers would mean 127.0.0.1.
        std::fs::write(node.directory.join("resolv.conf"), "nameserver 10.43.0.10\n").unwrap();
        node.restart();
        node.service("web", "clusterIP: 10.43.0.80");
        node.service("far", "type: ExternalName, externalName: db.corp.test");
        let custom = |data: serde_json::Value| {
            node.apply(&format!(
                "{{kind: ConfigMap, metadata: {{name: coredns-custom, namespace: kube-system}}, data: {data}}}"
            ))
        };
        custom(serde_json::json!({
            "corp.server": "corp.test:53 {\n forward . 192.0.2.1\n}",
            "office.server": "office.test {\n hosts {\n 198.51.100.7 wiki.office.test\n }\n}",
            "private.server": "private.test {\n forward . tls://192.0.2.1\n}",
            "names.override": "rewrite name shop.test web.default.svc.cluster.local\n\
                rewrite name suffix .old.test .new.test\nforward new.test 192.0.2.1",
        }));

        // The node has no upstream servers, so only a stub domain's can answer.
        let pod = Host::bare_pod(9);
        for (name, options, expected) in [
            ("wiki.office.test", "A", "198.51.100.7"),
            ("wiki.office.test", "AAAA +tcp", "NOERROR"),
            ("a.corp.test", "A", "203.0.113.5"),
            ("far.default.svc.cluster.local", "A", "203.0.113.5, db.corp.test."),
            ("Shop.test", "A", "10.43.0.80"),
            ("a.old.test", "A", "203.0.113.5"),
            ("a.private.test", "A", "SERVFAIL"),
            ("other.test", "A", "NXDOMAIN"),
        ] {
            eventually(name, expected, || query(&pod, name, options));
        }
        let answer = pod.shell("dig @10.43.0.10 +time=60 +noall +answer shop.test");
        assert!(answer.starts_with("shop.test."), "{answer}");
        node.expect_event("private.server: `forward . tls://192.0.2.1` is not supported");

        custom(serde_json::json!({}));
        eventually("the removal", "NXDOMAIN", || query(&pod, "wiki.office.test", "A"));
    });
}
