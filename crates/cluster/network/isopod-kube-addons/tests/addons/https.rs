//! Automatic certificates for Ingresses, with pebble as the CA.

use std::process::{Command, Stdio};

use isopod_proxy::issuer::AcmeOptions;
use isopod_testkit::{ProcessGuard, peer, skip};

use crate::fixture::{NODE, NODE_IP, Node, eventually, on_node};
use crate::ingress::{curl, ingress, rule, web_pod};

/// Starts pebble and its DNS server on the node's loopback, and saves its root as `public.crt`.
fn start_pebble(node: &Node) -> [ProcessGuard; 2] {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let settings = r#"{"pebble": {"listenAddress": "127.0.0.1:14000", "httpPort": 80, "tlsPort": 443,
        "managementListenAddress": "127.0.0.1:15000", "certificate": "pebble.crt", "privateKey": "pebble.key"}}"#;
    let files = [
        ("crt", made.cert.pem()),
        ("key", made.signing_key.serialize_pem()),
        ("json", settings.into()),
    ];
    for (extension, text) in files {
        std::fs::write(node.directory.join("pebble").with_extension(extension), text).unwrap();
    }

    let processes = [
        (
            "pebble-challtestsrv",
            "-http01= -https01= -tlsalpn01= -defaultIPv6= -dns01=127.0.0.1:8053",
        ),
        ("pebble", "-config pebble.json -dnsserver 127.0.0.1:8053"),
    ];
    let processes = processes.map(|(program, arguments)| {
        let mut command = Command::new(program);
        command.args(arguments.split(' ')).current_dir(&node.directory).stdout(Stdio::null());
        command.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0")]);
        ProcessGuard::spawn(&mut command).unwrap()
    });
    for port in [8053, 14000, 15000] {
        eventually("pebble", true, || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok());
    }
    let directory = node.directory.display();
    NODE.shell(&format!("cd {directory}; curl -fsS --noproxy '*' --cacert pebble.crt -o public.crt https://127.0.0.1:15000/roots/0"));
    processes
}

#[test]
fn ingresses_get_certificates_that_outlast_the_ca() {
    if peer("pebble").is_none() {
        return skip("ingresses_get_certificates_that_outlast_the_ca", "needs pebble");
    }
    on_node(|node| {
        let _pod = web_pod(2);
        node.service("a", "type: ClusterIP");
        node.set_endpoints("a", &["10.42.0.2"]);
        node.apply(&format!(
            "{{kind: Node, metadata: {{name: node}}, spec: {{podCIDRs: [10.42.0.0/24, 'fd42::/64']}},
            status: {{addresses: [{{type: InternalIP, address: {NODE_IP}}}]}}}}"
        ));
        let rules =
            ["app.test", "shop.example.com"].map(|host| rule(host, &[("Prefix", "/", "a")]));
        ingress(
            node,
            "name: app, annotations: {proxy.isopod.io/tls: auto}",
            &format!("rules: [{}]", rules.join(", ")),
        );
        node.expect_event("No new certificate for shop.example.com: no CA is set");

        // Each name has its own turn, so one's failure says nothing of the other.
        let authority = || {
            let map = node.read("/api/v1/namespaces/isopod-certificates/configmaps/local-ca");
            map["data"]["ca.crt"].as_str().map(str::to_owned)
        };
        eventually("the private CA", true, || authority().is_some());
        std::fs::write(node.directory.join("local.crt"), authority().unwrap()).unwrap();
        let verifies = |node: &Node, authority: &str, host: &str| {
            let file = node.directory.join(authority);
            curl(node, &format!("-L --cacert {} {host}", file.display()))
                .contains("X-Forwarded-Proto: https")
        };
        eventually("the private certificate", true, || verifies(node, "local.crt", "app.test"));

        let pebble = start_pebble(node);
        let mut acme = AcmeOptions::new("https://127.0.0.1:14000/dir");
        acme.ca_file = Some(node.directory.join("pebble.crt"));
        node.edge.acme = Some(acme);
        node.restart();
        node.expect_event("Issued a certificate for shop.example.com");

        drop(pebble);
        node.restart();
        eventually("the public certificate", true, || {
            verifies(node, "public.crt", "shop.example.com")
        });
    });
}
