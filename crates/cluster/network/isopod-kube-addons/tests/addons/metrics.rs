//! The metrics API through aggregation, with a stand-in for the kubelet.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

use isopod_base::times::Timestamp;
use isopod_certificates::{Authority, Purpose, Request};
use isopod_kube_client::Object;
use serde_json::json;

use crate::fixture::{NODE, NODE_IP, eventually, on_node};

const API: &str = "/apis/metrics.k8s.io/v1beta1";

fn start_kubelet(pki: &Path) {
    let authority = Authority::load(&pki.join("ca.crt"), &pki.join("ca.key")).unwrap();
    let request = Request {
        purpose: Purpose::Server,
        name: "node".into(),
        names: vec![NODE_IP.into(), "metrics-server.kube-system.svc".into()],
        days: 1,
    };
    let (issued, file) =
        (authority.issue(&request, Timestamp::now()).unwrap(), pki.join("stand-in.pem"));
    std::fs::write(&file, issued.certificate + &issued.key).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    isopod_tls::add_authorities(&mut roots, &pki.join("ca.crt")).unwrap();
    let identity = isopod_tls::read_identity(&file, &file).unwrap();
    let config = Arc::new(isopod_tls::server(identity, Some(roots.into())).unwrap());
    let stats = json!({"name": "app", "memory": {"workingSetBytes": 5 << 20},
        "cpu": {"time": "2026-01-01T00:00:00Z", "usageCoreNanoSeconds": 1, "usageNanoCores": 250_000_000}});
    let pod = json!({"podRef": {"namespace": "default", "name": "web"}, "containers": [stats]});
    let body = json!({"node": stats, "pods": [pod]}).to_string();
    let listener = TcpListener::bind((NODE_IP, 10_250)).unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let connection = rustls::ServerConnection::new(Arc::clone(&config)).unwrap();
            let mut stream = rustls::StreamOwned::new(connection, stream);
            if stream.read(&mut [0; 4096]).is_ok() {
                write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())
                    .ok();
            }
        }
    });
}

#[test]
fn usage_is_served_to_the_api_server_only() {
    on_node(|node| {
        let pki = node.directory.join("data/server/pki");
        start_kubelet(&pki);
        std::fs::copy(pki.join("stand-in.pem"), node.directory.join("metrics.pem")).unwrap();
        node.options.disabled.clear();
        node.restart();
        let address = format!("addresses: [{{type: InternalIP, address: {NODE_IP}}}]");
        let spec = "podCIDRs: [10.42.0.0/24, 'fd42::/64']";
        node.apply(&format!(
            "{{kind: Node, metadata: {{name: node}}, spec: {{{spec}}}, status: {{{address}}}}}"
        ));
        node.apply("{kind: ServiceAccount, metadata: {name: default}}");
        node.apply("{kind: Pod, metadata: {name: web, labels: {a: b}}, spec: {nodeName: node, containers: [{name: app, image: i}]}}");

        let usage = json!({"cpu": "250m", "memory": "5Mi"});
        eventually("the node's usage", usage.clone(), || {
            node.read(&format!("{API}/nodes/node"))["usage"].clone()
        });
        let pods = |rest: &str| node.read(&format!("{API}/namespaces/default/pods{rest}"));
        assert_eq!(pods("?labelSelector=a%3Db")["items"][0]["containers"][0]["usage"], usage);
        assert_eq!(pods("?labelSelector=a%3Dc")["items"], json!([]));
        assert_eq!(pods("/gone"), "podmetrics.metrics.k8s.io \"default/gone\" not found");

        let slices = node.read(
            "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices/metrics-server-node",
        );
        let url = format!("https://{NODE_IP}:{}{API}/nodes", slices["ports"][0]["port"].int());
        let direct = NODE.shell(&format!("curl -sk --noproxy '*' -w '%{{http_code}}' {url} || :"));
        assert_eq!(direct, "000", "a client without the front proxy's certificate");
    });
}
