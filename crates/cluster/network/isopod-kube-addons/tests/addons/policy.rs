//! NetworkPolicy.

use crate::dns::query;
use crate::fixture::{Host, NODE, Node, eventually, on_node};
use crate::ingress::{curl, ingress, rule, web_pod};

pub(crate) fn register(node: &Node, number: u8, app: &str, has_address: bool) {
    let addresses = format!(
        "podIP: 10.42.0.{number}, podIPs: [{{ip: 10.42.0.{number}}}, {{ip: 'fd42::{number}'}}]"
    );
    node.apply(&format!(
        "{{kind: Pod, metadata: {{name: pod{number}, labels: {{app: {app}}}}}, status: {{{}}},
        spec: {{nodeName: node, containers: [{{name: c, image: i, ports: [{{name: admin, containerPort: 8081}}]}}]}}}}",
        if has_address { &addresses } else { "" }
    ));
}

pub(crate) fn set_policy(node: &Node, app: &str, rules: &str) {
    node.apply(&format!(
        "{{kind: NetworkPolicy, metadata: {{name: {app}}}, spec: {{podSelector: {{matchLabels: {{app: {app}}}}}, {rules}}}}}"
    ));
}

fn three_pods(node: &Node) -> [Host; 3] {
    node.apply("{kind: ServiceAccount, metadata: {name: default}}");
    [(2, "db"), (3, "web"), (4, "other")].map(|(number, app)| {
        register(node, number, app, true);
        Host::pod(number)
    })
}

#[test]
fn ingress_rules() {
    on_node(|node| {
        let [_db, web, other] = three_pods(node);
        node.service("db", "clusterIP: 10.43.0.80");
        node.set_endpoints("db", &["10.42.0.2"]);
        set_policy(
            node,
            "db",
            "ingress: [{from: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: 8080}]}]",
        );
        for address in ["10.42.0.2:8080", "10.43.0.80:80", "[fd42::2]:8080"] {
            other.expect(address, &["dropped"]);
            eventually(address, true, || web.connect(address).starts_with("2 from"));
        }
        assert_eq!(web.connect("10.42.0.2:8081"), "dropped");
        assert_eq!(NODE.connect("10.42.0.2:8081"), "2 from 10.42.0.1", "probes come from the node");
        assert_eq!(other.connect("10.42.0.3:8080"), "3 from 10.42.0.4");
        register(node, 4, "web", true);
        other.expect("10.42.0.2:8080", &["2 from 10.42.0.4"]);

        set_policy(
            node,
            "db",
            "ingress: [{from: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.42.0.4/32]}}], ports: [{port: admin}]}]",
        );
        node.outside.expect("10.42.0.2:8081", &["2 from 192.0.2.9"]);
        assert_eq!(
            [other.connect("10.42.0.2:8081"), web.connect("10.42.0.2:8080")],
            ["dropped"; 2]
        );

        // A pod is isolated before its address is reported.
        let _new = Host::pod(5);
        register(node, 5, "db", false);
        other.expect("10.42.0.5:8080", &["dropped"]);
        NODE.shell("nft flush ruleset");
        other.expect("10.42.0.2:8080", &["dropped"]);
        node.delete("NetworkPolicy", "db");
        other.expect("10.42.0.2:8080", &["2 from 10.42.0.4"]);
    });
}

#[test]
fn egress_rules() {
    on_node(|node| {
        let [db, web, _other] = three_pods(node);
        let resolves = || query(&web, "kubernetes.default.svc.cluster.local", "A") == "10.43.0.1";
        eventually("DNS", true, resolves);
        let to_db =
            "{to: [{podSelector: {matchLabels: {app: db}}}], ports: [{port: 8000, endPort: 8080}]}";
        set_policy(node, "web", &format!("policyTypes: [Egress], egress: [{to_db}]"));
        web.expect("10.42.0.4:8080", &["dropped"]);
        assert_eq!(
            [web.connect("10.42.0.2:8080"), web.connect("10.42.0.2:8081")],
            ["2 from 10.42.0.3", "dropped"]
        );
        assert_eq!(db.connect("10.42.0.3:8080"), "3 from 10.42.0.2");
        assert!(!resolves());
        set_policy(
            node,
            "web",
            &format!("policyTypes: [Egress], egress: [{to_db}], ingress: [{{}}]"),
        );
        node.expect_event("spec.ingress has no effect, since spec.policyTypes lacks Ingress");
        let to_dns = "{ports: [{port: 53, protocol: UDP}], to: [{podSelector: {matchLabels: {k8s-app: kube-dns}},
            namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}}]}";
        set_policy(node, "web", &format!("policyTypes: [Egress], egress: [{to_db}, {to_dns}]"));
        eventually("DNS with a rule for CoreDNS", true, resolves);
    });
}

#[test]
fn the_ingress_controller_is_traefiks_pod() {
    on_node(|node| {
        node.apply("{kind: ServiceAccount, metadata: {name: default}}");
        let _web = web_pod(2);
        let client = Host::bare_pod(3);
        register(node, 2, "web", true);
        register(node, 3, "client", true);
        node.service("web", "type: ClusterIP");
        node.set_endpoints("web", &["10.42.0.2"]);
        ingress(
            node,
            "name: web",
            &format!("rules: [{}]", rule("app.test", &[("Prefix", "/", "web")])),
        );
        let traefik = "{podSelector: {matchLabels: {app.kubernetes.io/name: traefik}},
            namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}}";

        let is_served = || curl(node, "app.test").starts_with("pod 2");
        eventually("the backend", true, is_served);
        set_policy(node, "web", "ingress: [{from: [{podSelector: {}}]}]");
        eventually("an isolated backend", "no available server", || curl(node, "app.test"));
        node.expect_event("NetworkPolicy default/web keeps the controller from port 8080");
        set_policy(node, "web", &format!("ingress: [{{from: [{traefik}]}}]"));
        eventually("a backend that admits Traefik", true, is_served);

        set_policy(node, "client", "policyTypes: [Egress]");
        for address in ["192.0.2.1:80", "10.42.0.1:443", "[fd42::1]:80"] {
            eventually(address, false, || connects(&client, address));
        }
        set_policy(
            node,
            "client",
            &format!(
                "policyTypes: [Egress], egress: [{{to: [{traefik}], ports: [{{port: web}}]}}]"
            ),
        );
        eventually("a client with a rule for Traefik", true, || connects(&client, "192.0.2.1:80"));
        assert!(!connects(&client, "192.0.2.1:443"));

        node.apply(
            "{kind: NetworkPolicy, metadata: {name: edge, namespace: kube-system}, spec: {podSelector: {},
            ingress: [{from: [{ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: 8443}]}]}}",
        );
        eventually("a policy for the controller itself", false, || {
            connects(&node.outside, "192.0.2.1:80")
        });
        eventually("its rule", true, || connects(&node.outside, "192.0.2.1:443"));
        eventually("the node", true, || connects(&NODE, "127.0.0.1:80"));
    });
}

pub(crate) fn connects(host: &Host, address: &str) -> bool {
    let patience = std::time::Duration::from_millis(500);
    host.enter(|| std::net::TcpStream::connect_timeout(&address.parse().unwrap(), patience).is_ok())
}
