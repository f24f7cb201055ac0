//! The Ingress controller, asked with curl.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use isopod_http::listener::ServerTls;

use crate::fixture::{Host, NODE_IP, Node, eventually, on_node};

/// Starts a pod that answers with its number and the request's head, and echoes after an upgrade.
pub(crate) fn web_pod(number: u8) -> Host {
    let pod = Host::bare_pod(number);
    let listener = pod.enter(|| TcpListener::bind("0.0.0.0:8080").unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
            if head.contains("Upgrade: websocket") {
                stream
                    .write_all(
                        b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
                    )
                    .ok();
                std::io::copy(&mut &stream, &mut &stream).ok();
            } else {
                let body = format!("pod {number}\n{head}");
                write!(
                    stream,
                    "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
                    body.len()
                )
                .ok();
            }
        }
    });
    pod
}

pub(crate) fn curl(node: &Node, arguments: &str) -> String {
    node.outside.shell(&format!(
        "curl -sS -m 60 --noproxy '*' --connect-to ::{NODE_IP}: {arguments} 2>&1 || :"
    ))
}

pub(crate) fn rule(host: &str, paths: &[(&str, &str, &str)]) -> String {
    let paths = paths.iter().map(|(kind, path, service)| {
        format!("{{pathType: {kind}, path: {path}, backend: {{service: {{name: {service}, port: {{number: 80}}}}}}}}")
    });
    format!("{{host: '{host}', http: {{paths: [{}]}}}}", Vec::from_iter(paths).join(", "))
}

pub(crate) fn ingress(node: &Node, metadata: &str, spec: &str) {
    node.apply(&format!("{{kind: Ingress, metadata: {{{metadata}}}, spec: {{{spec}}}}}"));
}

#[test]
fn requests_are_routed() {
    on_node(|node| {
        let _pods = [2, 3].map(web_pod);
        for (service, endpoints) in
            [("a", &["10.42.0.2"][..]), ("b", &["10.42.0.3"]), ("none", &[])]
        {
            node.service(service, "type: ClusterIP");
            node.set_endpoints(service, endpoints);
        }
        let paths = [
            ("Prefix", "/", "a"),
            ("Prefix", "/b/", "b"),
            ("Exact", "/b/x", "a"),
            ("Prefix", "/none", "none"),
        ];
        let rules =
            [rule("app.test", &paths), rule("*.wild.test", &[("Prefix", "/", "b")])].join(", ");
        ingress(node, "name: app", &format!("rules: [{rules}]"));
        let other = |host| format!("rules: [{}]", rule(host, &[("Prefix", "/", "a")]));
        ingress(
            node,
            "name: foreign",
            &format!("ingressClassName: nginx, {}", other("foreign.test")),
        );
        let guarded =
            "name: guarded, annotations: {traefik.ingress.kubernetes.io/router.middlewares: auth}";
        ingress(node, guarded, &other("guarded.test"));
        node.expect_event("The Ingress is not served");
        for (url, expected) in [
            ("app.test/", "pod 2"),
            ("APP.test/b", "pod 3"),
            ("app.test/b/y?q", "pod 3"),
            ("app.test/bb", "pod 2"),
            ("app.test/b/x", "pod 2"),
            ("app.test/b/x/", "pod 3"),
            ("--http2-prior-knowledge app.test/b", "pod 3"),
            ("--path-as-is app.test/b/%2E./secret", "Bad Request"),
            ("app.test/none", "no available server"),
            ("one.wild.test", "pod 3"),
            ("two.one.wild.test", "404 page not found"),
            ("foreign.test", "404 page not found"),
            ("guarded.test", "404 page not found"),
        ] {
            eventually(url, expected, || {
                curl(node, url).lines().next().unwrap_or_default().to_owned()
            });
        }
        let head = curl(node, "-H 'X-Forwarded-For: 1.2.3.4' app.test");
        assert!(head.contains("X-Forwarded-For: 192.0.2.9") && !head.contains("1.2.3.4"), "{head}");
        eventually("the status", NODE_IP, || {
            node.get("Ingress", "app")["status"]["loadBalancer"]["ingress"][0]["ip"].clone()
        });

        let mut stream = TcpStream::connect("127.0.0.1:80").unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\nHost: app.test\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n").unwrap();
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        assert!(
            Vec::from_iter(lines.take_while(|line| !line.is_empty()))[0]
                .starts_with("HTTP/1.1 101")
        );
        let mut echo = [0; 4];
        stream.write_all(b"ping").and_then(|()| stream.read_exact(&mut echo)).unwrap();
        assert_eq!(&echo, b"ping");
        // The pod serves one connection at a time, and gets requests until the routes change.
        drop(stream);

        // During a rollout, a pod stops listening before its endpoint is removed.
        let _stopped = Host::bare_pod(4);
        node.set_endpoints("a", &["10.42.0.4", "10.42.0.3"]);
        eventually("the new endpoints", true, || curl(node, "app.test").starts_with("pod 3"));
        for _ in 0..6 {
            assert!(curl(node, "-X POST app.test").starts_with("pod 3"));
        }
    });
}

#[test]
fn tls_works_while_port_80_is_busy() {
    on_node(|node| {
        let (_pod, _taken) = (web_pod(2), TcpListener::bind("0.0.0.0:80").unwrap());
        node.service("a", "type: ClusterIP");
        node.set_endpoints("a", &["10.42.0.2"]);
        let rule = rule("app.test", &[("Prefix", "/", "a")]);
        ingress(
            node,
            "name: app",
            &format!("rules: [{rule}], tls: [{{hosts: [app.test], secretName: tls}}]"),
        );
        node.expect_event("Port 80 is not available");
        node.expect_event("Cannot use Secret tls: it does not exist");
        eventually("the self-signed certificate", true, || {
            curl(node, "-k https://app.test").starts_with("pod 2")
        });
        for _renewal in 0..2 {
            let made = rcgen::generate_simple_self_signed(["app.test".to_owned()]).unwrap();
            let (certificate, key, file) =
                (made.cert.pem(), made.signing_key.serialize_pem(), node.directory.join("ca.crt"));
            std::fs::write(&file, &certificate).unwrap();
            node.apply(&format!("{{kind: Secret, metadata: {{name: tls}}, stringData: {{tls.crt: {certificate:?}, tls.key: {key:?}}}}}"));
            let request = format!(
                "--cacert {} -H 'Cookie: a=1' -H 'Cookie: b=2' -w '|%{{http_version}}' https://app.test",
                file.display()
            );
            eventually("HTTP/2 with the Secret's certificate", true, || {
                curl(node, &request).ends_with("|2")
            });
            let head = curl(node, &request);
            assert!(
                ["X-Forwarded-Proto: https", "Cookie: a=1; b=2", "Host: app.test"]
                    .iter()
                    .all(|line| head.contains(line)),
                "{head}"
            );
        }
    });
}

/// Starts a server that answers with the request's body and HTTP version.
fn start_echo(pod: &Host, tls: Option<ServerTls>) {
    let listener = pod.enter(|| TcpListener::bind("0.0.0.0:8080").unwrap());
    listener.set_nonblocking(true).unwrap();
    let serve = async move {
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        while let Ok((stream, peer)) = listener.accept().await {
            let echo = service_fn(move |request: Request<Incoming>| {
                let seen = format!("{:?} {}", request.version(), peer.port());
                std::future::ready(
                    Response::builder().header("seen", seen).body(request.into_body()),
                )
            });
            let tls = tls.clone();
            tokio::spawn(async move {
                let server = auto::Builder::new(TokioExecutor::new());
                match tls {
                    Some(tls) => {
                        server.serve_connection(TokioIo::new(tls.accept(stream).await?), echo).await
                    }
                    None => server.serve_connection(TokioIo::new(stream), echo).await,
                }
            });
        }
    };
    std::thread::spawn(|| tokio::runtime::Runtime::new().unwrap().block_on(serve));
}

#[test]
fn bodies_reach_backends_of_each_protocol() {
    on_node(|node| {
        let pods = [2, 3].map(Host::bare_pod);
        start_echo(&pods[0], None);
        start_echo(&pods[1], Some(isopod_proxy::Proxy::new().tls()));
        let (sent, received) = (node.directory.join("sent"), node.directory.join("received"));
        let body = Vec::from_iter((0..3_000_000_u32).map(|index| (index % 251) as u8));
        std::fs::write(&sent, &body).unwrap();
        ingress(
            node,
            "name: app",
            &format!("rules: [{}]", rule("app.test", &[("Prefix", "/", "echo")])),
        );
        for (protocol, endpoint, version) in [
            ("http", "10.42.0.2", "HTTP/1.1"),
            ("kubernetes.io/h2c", "10.42.0.2", "HTTP/2.0"),
            ("https", "10.42.0.3", "HTTP/1.1"),
        ] {
            node.service(
                "echo",
                &format!("ports: [{{name: tcp, port: 80, appProtocol: {protocol}}}]"),
            );
            node.set_endpoints("echo", &[endpoint]);
            let seen = || curl(node, "-w '%header{seen}' app.test");
            eventually(protocol, true, || seen().starts_with(version));
            eventually("a connection that is used twice", true, || seen() == seen());
            for client in ["http://app.test", "-k https://app.test"] {
                curl(
                    node,
                    &format!(
                        "--data-binary @{} -o {} {client}",
                        sent.display(),
                        received.display()
                    ),
                );
                assert!(std::fs::read(&received).unwrap() == body, "{protocol} from {client}");
                std::fs::remove_file(&received).unwrap();
            }
        }
    });
}

#[test]
fn middlewares_and_the_nodes_label_take_effect() {
    on_node(|node| {
        let _pod = web_pod(2);
        node.service("a", "type: ClusterIP");
        node.set_endpoints("a", &["10.42.0.2"]);
        node.apply(
            "{kind: CustomResourceDefinition, metadata: {name: middlewares.traefik.io}, spec: {group: traefik.io,
            scope: Namespaced, names: {kind: Middleware, plural: middlewares}, versions: [{name: v1alpha1, served: true,
            storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}",
        );
        eventually("the new kind", true, || {
            node.read("/apis/traefik.io/v1alpha1/middlewares").is_object()
        });

        let annotation =
            "traefik.ingress.kubernetes.io/router.middlewares: default-login@kubernetescrd";
        let rules = format!("rules: [{}]", rule("app.test", &[("Prefix", "/", "a")]));
        ingress(node, &format!("name: app, annotations: {{{annotation}}}"), &rules);
        eventually("a missing Middleware", "404 page not found", || curl(node, "app.test"));
        node.apply(
            "{kind: Middleware, metadata: {name: login}, spec: {basicAuth: {secret: staff}}}",
        );
        node.expect_event("Secret staff must exist");
        node.apply("{kind: Secret, metadata: {name: staff}, stringData: {users: 'me:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ='}}");
        eventually("the login", "Unauthorized", || curl(node, "app.test"));
        eventually("the backend", true, || {
            curl(node, "-u me:secret app.test").starts_with("pod 2")
        });

        let status =
            || node.get("Ingress", "app")["status"]["loadBalancer"]["ingress"][0]["ip"].clone();
        eventually("the status", NODE_IP, status);
        let app = node.get("Ingress", "app");
        let (metadata, spec) = (&app["metadata"], &app["spec"]);
        let annotations = &metadata["annotations"];
        node.apply(&format!(
            "{{kind: Ingress, metadata: {{name: app, annotations: {annotations}}}, spec: {spec},
            status: {{loadBalancer: null}}}}"
        ));
        eventually("the status that another client removed", NODE_IP, status);

        node.apply("{kind: Node, metadata: {name: edge, labels: {node-restriction.kubernetes.io/ingress: 'true'}}}");
        eventually("a closed port", true, || TcpStream::connect("127.0.0.1:80").is_err());
        eventually("an empty status", true, || status().is_null());
    });
}

#[test]
fn a_guard_in_ingress_nginxs_config_map_closes_only_its_ingresses() {
    on_node(|node| {
        let _pod = web_pod(2);
        node.service("a", "type: ClusterIP");
        node.set_endpoints("a", &["10.42.0.2"]);
        let rules = |host| format!("rules: [{}]", rule(host, &[("Prefix", "/", "a")]));
        ingress(node, "name: own", &rules("own.test"));
        let class = "annotations: {kubernetes.io/ingress.class: nginx}";
        ingress(node, &format!("name: old, {class}"), &rules("old.test"));
        let configure = |data: &str| {
            let metadata = "name: controller, labels: {app.kubernetes.io/name: ingress-nginx}";
            node.apply(&format!("{{kind: ConfigMap, metadata: {{{metadata}}}, data: {{{data}}}}}"));
        };
        let is_served = |host| curl(node, host).contains("pod 2");

        configure("whitelist-source-range: 10.0.0.0/8");
        node.apply(
            "{kind: CustomResourceDefinition, metadata: {name: helmchartconfigs.helm.cattle.io},
            spec: {group: helm.cattle.io, scope: Namespaced, names: {kind: HelmChartConfig, plural: helmchartconfigs},
            versions: [{name: v1, served: true, storage: true,
            schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}",
        );
        let configs = "/apis/helm.cattle.io/v1/helmchartconfigs";
        eventually("the definition", true, || node.read(configs).is_object());
        node.apply(
            "{kind: HelmChartConfig, metadata: {name: traefik, namespace: kube-system},
            spec: {values: {providers: {kubernetesIngressNGINX: {enabled: true}}}}}",
        );
        node.expect_event("whitelist-source-range in ingress-nginx's ConfigMap default/controller");
        eventually("the other Ingress", true, || is_served("own.test"));
        assert!(!is_served("old.test"));

        configure("use-gzip: 'true'");
        eventually("the Ingress without the guard", true, || is_served("old.test"));
    });
}
