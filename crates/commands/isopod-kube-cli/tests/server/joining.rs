//! Tokens, and the reasons for which a machine is refused.

use std::fs;
use std::sync::{Arc, OnceLock};

use anyhow::Result;
use http::Method;
use isopod_base::Digest;
use isopod_base::times::Timestamp;
use isopod_kube_client::{Client, Config, Query, Resource};
use isopod_testkit::{Limited, isopod};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::fixture::{Cluster, MERGE, NAMESPACE};
use crate::machines::Machine;
use crate::mock::Mock;

#[test]
fn a_token_joins_only_its_role_and_only_until_it_ends() -> Result<()> {
    let cluster = Cluster::start(&["--token", "shared"])?;
    let (url, tokens) =
        (&cluster.url, |line: &str| cluster.run(isopod(), &format!("cluster token {line}")));
    let hash = Digest::sha256(&fs::read(cluster.path("server/pki/ca.crt"))?);
    assert_eq!(cluster.token("token")?, format!("K10{}::server:shared", hash.hex()));

    let (brief, revoked) = (tokens("create --ttl 1s")?, tokens("create --description gone")?);
    let valid = tokens("create --description kept")?;
    Machine::agent("early")?.join(url, &revoked)?;
    tokens(&format!("delete {}", revoked.trim()))?;
    Limited::HANG
        .until("the expiry", || tokens("list").is_ok_and(|list| list.lines().count() == 4))?;
    assert!(tokens("list")?.contains("kept") && !tokens("list -o json")?.contains("gone"));
    assert!(
        tokens("delete abcdef")
            .is_err_and(|error| error.to_string().contains("no token has the ID"))
    );

    let (mut agent, server) = (Machine::agent("a")?, Machine::server("b")?);
    let (foreign, for_agents) =
        (format!("K10{}::shared", "0".repeat(64)), cluster.token("agent-token")?);
    for (machine, token, expected) in [
        (&agent, "wrong", "the token is wrong"),
        (&agent, "K10abc", "was it cut off?"),
        (&agent, &foreign, "the token is for another cluster"),
        (&agent, &brief, "expired at"),
        (&agent, &revoked, "was revoked"),
        (&server, "wrong", "isopod cluster token create --role server"),
        (&server, &valid, "joins only agents"),
        (&server, &for_agents, "joins only agents"),
    ] {
        machine.is_refused(&["--server", url, "--token", token], expected)?;
    }
    assert!(!server.path("server/pki/ca.key").exists());
    agent.is_refused(&["--server", url], "--server needs --token")?;
    agent.is_refused(&["--token", "shared"], "--token needs --server")?;
    agent.is_refused(&["--server", "127.0.0.1:1", "--token", "shared"], "is not a URL such as")?;
    let different = ["--server", url, "--token", "shared", "--service-cidr", "10.9.0.0/16"];
    server.is_refused(&different, r#"--service-cidr is "10.9.0.0/16" here, but "10.43.0.0/16""#)?;
    agent.join(url, &valid)
}

#[test]
fn a_server_that_forgets_its_url_begins_no_cluster_and_can_still_join() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let token = cluster.token("token")?;
    let mut server = Machine::server("b")?;
    server.is_refused(&["--token", &token], "to join that one, add --server")?;

    // As `isopod restore --rejoin` leaves it.
    std::fs::write(server.path("server/must-join"), "")?;
    server.is_refused(&[], "restored with --rejoin")?;

    server.join(&cluster.url, &token)?;
    assert!(!server.path("server/must-join").exists());
    Ok(())
}

#[test]
fn a_new_token_on_the_first_server_revokes_the_old_one() -> Result<()> {
    let mut cluster = Cluster::start(&["--token", "old"])?;
    cluster.restart(&["--token", "new"])?;
    cluster.restart(&[])?;
    let mut agent = Machine::agent("a")?;
    agent.is_refused(&["--server", &cluster.url, "--token", "old"], "was revoked")?;
    agent.join(&cluster.url, "new")
}

#[test]
fn flags_win_over_the_file_and_the_file_over_variables() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let file = cluster.path("server/node-token").display().to_string();
    let url = &cluster.url;
    for (index, (variables, config, flags)) in [
        (vec![("K3S_URL", url.as_str()), ("K3S_TOKEN_FILE", &file)], String::new(), vec![]),
        (
            vec![("ISOPOD_TOKEN", &cluster.token("token")?), ("K3S_TOKEN", "wrong")],
            format!("server: {url}"),
            vec![],
        ),
        (vec![("K3S_TOKEN", "wrong")], format!("server: {url}\r\ntoken-file: {file}"), vec![]),
        (vec![], "token: wrong".into(), vec!["--server", url, "--token-file", &file]),
    ]
    .into_iter()
    .enumerate()
    {
        let mut agent = Machine::agent(&format!("n{index}"))?;
        fs::write(agent.path("config.yaml"), config)?;
        let mut command = agent.command(&flags);
        command.envs(variables);
        agent.start(command, "joined the cluster")?;
    }
    Ok(())
}

#[test]
fn a_node_keeps_its_name_and_reads_only_its_own_secrets() -> Result<()> {
    let (cluster, runtime) = (Cluster::start(&["--token", "t"])?, Runtime::new()?);
    let (api, url, mut first) = (cluster.admin()?, &cluster.url, Machine::agent("a")?);
    first.join(url, "t")?;
    let node = first.node_client()?;
    runtime.block_on(node.create(&Resource::NODES, &json!({"metadata": {"name": "a"}})))?;
    api.ok("POST /api/v1/nodes", json!({"metadata": {"name": "kubelet"}}))?;
    for name in ["a", "kubelet"] {
        Machine::agent(name)?
            .is_refused(&["--server", url, "--token", "t"], "belongs to another machine")?;
    }

    api.ok(&format!("POST {NAMESPACE}/serviceaccounts"), json!({"metadata": {"name": "default"}}))?;
    for name in ["a", "kubelet"] {
        api.ok(&format!("POST {NAMESPACE}/secrets"), json!({"metadata": {"name": name}}))?;
        let spec = json!({"nodeName": name, "imagePullSecrets": [{"name": name}], "containers": [{"name": "c", "image": "i"}]});
        api.ok(
            &format!("POST {NAMESPACE}/pods"),
            json!({"metadata": {"name": name}, "spec": spec}),
        )?;
    }
    let code = |path: &str| {
        runtime
            .block_on(node.send(Method::GET, path, &Value::Null))
            .map_or_else(|error| error.code(), |_| 200)
    };
    let secrets = ["/a", "/kubelet", ""].map(|name| code(&format!("{NAMESPACE}/secrets{name}")));
    assert_eq!((secrets, code("/v1-isopod/tokens")), ([200, 403, 403], 403));
    for path in ["tokens", "join/servers"] {
        assert_eq!(cluster.client(None)?.code(&format!("GET /v1-isopod/{path}"))?, 401);
    }

    // Once it has joined, it needs neither flags nor the token, and belongs to this cluster alone.
    first.start(first.command(&[]), "renewed the node's certificates")?;
    let data = first.path("").display().to_string();
    let in_its_directory = |flags: &[&str], expected| {
        Machine::server("a")?.is_refused(&[flags, &["--data-dir", &data]].concat(), expected)
    };
    in_its_directory(&[], "is the data directory of an agent")?;
    in_its_directory(&["--server", url, "--token", "t"], "stop the agent first")?;
    first.stop();
    let other = Cluster::start(&["--token", "t"])?;
    first.is_refused(
        &["--server", &other.url, "--token", "t"],
        "not the cluster that this machine joined",
    )
}

#[test]
fn deleting_a_node_revokes_its_certificates_until_it_joins_with_a_token() -> Result<()> {
    let cluster = Cluster::start(&["--token", "t"])?;
    let api = cluster.admin()?;
    let runtime = Runtime::new()?;
    let mut agent = Machine::agent("a")?;

    // The clients keep the certificates that the agent has at this moment.
    let clients = |agent: &Machine| -> Result<[Client; 2]> {
        let client = |name: &str| -> Result<Client> {
            let loaded =
                Config::load(Some(&agent.path(&format!("agent/cred/{name}.kubeconfig"))), None)?;
            let config = Config {
                server: loaded.server,
                ca: loaded.ca,
                identity: loaded.identity,
                ..Config::default()
            };
            Ok(Client::new(&config, "test")?)
        };
        Ok([client("node")?, client("addons")?])
    };
    let codes = |clients: &[Client; 2]| {
        clients.each_ref().map(|client| {
            let answer =
                runtime.block_on(client.send(Method::GET, "/api/v1/services", &Value::Null));
            answer.map_or_else(|error| error.code(), |_| 200)
        })
    };

    // The second time, the Node goes with its last finalizer.
    let mut revoked = Vec::new();
    for finalizers in [json!([]), json!(["example.org/hold"])] {
        let with_token = agent.command(&["--server", &cluster.url, "--token", "t"]);
        let awaited = if revoked.is_empty() { "joined the cluster" } else { "renewed the node's" };
        let before = fs::read(agent.path("agent/pki/kubelet.crt")).ok();
        agent.start(with_token, awaited)?;
        Limited::HANG
            .until("new files", || fs::read(agent.path("agent/pki/kubelet.crt")).ok() != before)?;
        agent.stop();

        let current = clients(&agent)?;
        assert_eq!(codes(&current), [200; 2]);
        assert!(revoked.iter().all(|old| codes(old) == [401; 2]));

        let services = Query::default();
        let mut watch = runtime.block_on(current[0].watch(&Resource::SERVICES, &services, "0"))?;

        api.ok("POST /api/v1/nodes", json!({"metadata": {"name": "a", "finalizers": finalizers}}))?;
        api.ok("DELETE /api/v1/nodes/a", Value::Null)?;
        api.send("PATCH /api/v1/nodes/a", MERGE, json!({"metadata": {"finalizers": null}}))?;
        assert_eq!(codes(&current), [401; 2]);

        // A watch from before the deletion ends without a later event.
        let name = format!("later-{}", revoked.len());
        let service = json!({"metadata": {"name": name}, "spec": {"ports": [{"port": 80}]}});
        api.ok(&format!("POST {NAMESPACE}/services"), service)?;
        while let Ok(Some(event)) = runtime.block_on(watch.next()) {
            assert!(!format!("{event:?}").contains(&name));
        }
        revoked.push(current);
    }

    agent.start(agent.command(&[]), "Node was deleted; start it with --token")?;
    let review = json!({"spec": {"user": "system:isopod-network:a", "groups": ["system:isopod-network"],
        "resourceAttributes": {"verb": "get", "resource": "nodes", "subresource": "images"}}});
    let answer = api.ok("POST /apis/authorization.k8s.io/v1/subjectaccessreviews", review)?;
    assert_eq!(answer["status"]["allowed"], false);
    Ok(())
}

#[test]
fn a_skewed_clock_another_version_and_an_impostor_are_named() -> Result<()> {
    for (version, skew_s, expected) in [
        ("99.0.0", 0, "incompatible versions"),
        (env!("CARGO_PKG_VERSION"), 7200, "seconds behind the server's"),
        (env!("CARGO_PKG_VERSION"), 0, "does not know the token"),
    ] {
        let ca = Arc::new(OnceLock::<String>::new());
        let own = Arc::clone(&ca);
        let server = Mock::start(move |request| {
            assert!(!request.body.to_string().contains("hunter2"));
            let certificates = json!({"node": "", "network": "", "kubelet": ""});
            let trust = json!({"id": "", "ca": "", "bundle": "", "hashes": []});
            json!({"version": version, "time_s": Timestamp::now().seconds() + skew_s, "ca": own.get(),
                "proof": request.body["proof"],
                "content": {"certificates": certificates, "lifetime_s": 60, "settings": {}, "servers": [],
                    "trust": trust}})
        })?;
        ca.get_or_init(|| server.certificate.clone());
        Machine::agent("a")?
            .is_refused(&["--server", &server.url, "--token", "hunter2"], expected)?;
    }
    Ok(())
}

#[test]
fn only_a_new_node_with_a_public_address_needs_a_chosen_backend() -> Result<()> {
    // The address is only announced. Nothing connects to it.
    const PUBLIC: [&str; 2] = ["--node-ip", "2a00::1"];

    let cluster = Cluster::start(&["--token", "shared"])?;
    let flags = [&["--server", &cluster.url, "--token", "shared"][..], &PUBLIC].concat();
    let mut agent = Machine::agent("a")?;
    agent.is_refused(&flags, "would use the public address 2a00::1 without encryption")?;
    agent.join(&cluster.url, "shared")?;
    agent.stop();
    fs::remove_file(agent.path("agent/credentials.json"))?;
    agent.start(agent.command(&flags), "joined the cluster")?;

    let cluster = Cluster::start(&["--token", "shared", "--flannel-backend", "vxlan"])?;
    let flags = [&["--server", &cluster.url, "--token", "shared"][..], &PUBLIC].concat();
    let mut agent = Machine::agent("a")?;
    agent.start(agent.command(&flags), "joined the cluster")
}
