//! The rotation of the cluster's CA.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use isopod_certificates::SigningRequest;
use isopod_kube_client::{Client, Config, Query, Resource};
use isopod_kube_join::{Joiner, NodeCertificates, NodeRequest};
use isopod_testkit::{Limited, isopod};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::fixture::{Api, CONFIG_MAPS, Cluster};
use crate::machines::Machine;

const BEGIN: &str = "cluster certificate rotate-ca";
const FINISH: &str = "cluster certificate rotate-ca --finish";
const STEP: &str = "POST /v1-isopod/certificate-authority/step";
const CA: &str = "server/pki/ca.crt";

/// Returns the flags of a server that keeps its quorum on a slow machine.
fn flags<'a>(name: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    [&["--node-name", name, "--peer-port=0", "--etcd-arg=election-timeout=3000"], more].concat()
}

fn refusal(server: &Cluster, command: &str) -> String {
    server.run(isopod(), command).map_or_else(|error| error.to_string(), |_| "success".into())
}

/// Returns a client that keeps the administrator's present certificate.
fn frozen_admin(server: &Cluster) -> Result<Api> {
    let (certificate, key) = server.admin_identity();
    let copies = (server.path("frozen.crt"), server.path("frozen.key"));
    fs::copy(certificate, &copies.0)?;
    fs::copy(key, &copies.1)?;
    server.client(Some(copies))
}

fn following_admin(server: &Cluster) -> Result<Client> {
    Ok(Client::new(&Config::load(Some(&server.path("kubeconfig")), None)?, "test")?)
}

/// Runs a command on one server, while a client writes to another. No write may fail.
fn under_writes(server: &Cluster, command: &str, other: &Cluster) -> Result<String> {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let runtime = Runtime::new()?;
            while !is_done.load(Ordering::Relaxed) {
                // Each write has a handshake of its own.
                let client = following_admin(other)?;
                let object = json!({"metadata": {"generateName": "a", "namespace": "default"}});
                runtime.block_on(client.create(&Resource::CONFIG_MAPS, &object))?;
                std::thread::sleep(std::time::Duration::from_millis(20));
            }
            anyhow::Ok(())
        });
        let output = server.run(isopod(), command);
        is_done.store(true, Ordering::Relaxed);
        writer.join().expect("no panic").and(output)
    })
}

#[test]
fn servers_and_an_agent_change_their_ca_under_writes() -> Result<()> {
    let runtime = Runtime::new()?;
    let a = Cluster::start(&flags("a", &[]))?;
    let (token, agent_token) = (a.token("token")?, a.token("agent-token")?);
    let b_flags = flags("b", &["--server", &a.url, "--token", &token]);
    let mut b = Cluster::start(&b_flags)?;
    let mut agent = Machine::agent("n")?;
    agent.join(&a.url, &agent_token)?;
    let idle_node = agent.node_client()?;
    let old_ca = fs::read(a.path(CA))?;
    let old_admin = frozen_admin(&a)?;
    let old_watch = old_admin.watch("/api/v1/secrets?timeoutSeconds=600")?;
    fs::copy(a.path("kubeconfig"), a.path("old.kubeconfig"))?;
    a.run(isopod(), "cluster token create")?;

    Limited::HANG.until("the agent's report", || {
        a.run(isopod(), "cluster certificate status").is_ok_and(|it| !it.contains("Pending"))
    })?;
    assert!(refusal(&a, FINISH).contains("without --finish"));
    under_writes(&a, BEGIN, &b)?;
    a.run(isopod(), "kubectl --kubeconfig old.kubeconfig get services")?;
    let stale = refusal(&a, &format!("{FINISH} --kubeconfig old.kubeconfig"));
    assert!(stale.contains("depends on the old CA"), "{stale}");
    let mut late = Machine::agent("late")?;
    late.join(&b.url, &agent_token)?;

    let output = under_writes(&b, FINISH, &a)?;
    assert!(output.contains("Not rotated: the peer CA"), "{output}");
    assert_ne!(fs::read(a.path(CA))?, old_ca);
    for name in [CA, "server/pki/ca.key", "server/token", "server/agent-token"] {
        assert_eq!(fs::read(a.path(name))?, fs::read(b.path(name))?, "{name}");
    }
    assert_eq!(fs::read(agent.path("agent/pki/ca-bundle.crt"))?, fs::read(a.path(CA))?);
    assert!(!a.path("server/pki/next-ca.key").exists());

    // The old certificate is refused, also on the connection that it had opened.
    assert_eq!(old_watch.count(), 0);
    let old_identity = (a.path("frozen.crt"), a.path("frozen.key"));
    for server in [&a, &b] {
        assert_eq!(server.client(Some(old_identity.clone()))?.code("GET /api")?, 401);
    }
    runtime.block_on(idle_node.list(&Resource::SERVICES, &Query::default()))?;
    assert_eq!(a.admin()?.get("/v1-isopod/tokens")?["items"].as_array().map(Vec::len), Some(2));

    // Machines start with their earlier flags, but a new one needs the new hash.
    agent.start(agent.command(&["--server", &a.url, "--token", &agent_token]), "renewed")?;
    let mut new = Machine::agent("new")?;
    new.is_refused(&["--server", &a.url, "--token", &agent_token], "before a rotation")?;
    new.join(&a.url, &a.token("agent-token")?)?;
    let c = Cluster::start(&flags("c", &["--server", &a.url, "--token", &a.token("token")?]))?;
    c.admin()?.get(CONFIG_MAPS)?;
    // It comes back on another peer port, which takes a quorum of the other two.
    b.restart(&b_flags)
}

/// Leaves a stage as soon as it is complete.
fn leave(server: &Cluster, stage: &str) -> Result<()> {
    let status = server.admin()?.ok(STEP, json!({"from": stage}))?;
    ensure!(status["stage"] != stage, "{status}");
    Ok(())
}

#[test]
fn a_kill_in_any_stage_resumes_and_every_snapshot_restores() -> Result<()> {
    let mut server = Cluster::start(&flags("a", &[]))?;
    let (token, revoked) = (server.token("token")?, server.token("agent-token")?);
    let flags = flags("a", &["--token", &token]);
    server.run(isopod(), &format!("cluster token delete {revoked}"))?;
    let old_ca = fs::read(server.path(CA))?;

    let mut snapshots = Vec::new();
    for stage in ["finished", "trust", "clients", "servers", "retire"] {
        if matches!(stage, "finished" | "clients") {
            let saved = server.admin()?.ok("POST /v1-isopod/snapshots/test", Value::Null)?;
            snapshots.push(saved["name"].as_str().context("no name")?.to_owned());
        }
        let read =
            |name: &str| Ok::<_, std::io::Error>((name.to_owned(), fs::read(server.path(name))?));
        let names = [
            CA,
            "server/pki/next-ca.crt",
            "server/pki/next-ca.key",
            "server/token",
            "server/agent-token",
        ];
        let before = Vec::from_iter(names.into_iter().flat_map(read));

        leave(&server, stage)?;
        server.kill()?;
        if stage == "clients" {
            // A power cut after the new `ca.key`, and before the new `ca.crt`.
            before.iter().try_for_each(|(name, bytes)| fs::write(server.path(name), bytes))?;
        }
        server.restart(&flags)?;
        server.admin()?.get(CONFIG_MAPS)?;
    }
    assert_ne!(fs::read(server.path(CA))?, old_ca);
    let join = ["--server", &server.url, "--token", &server.token("agent-token")?];
    Machine::agent("n")?.is_refused(&join, "was revoked")?;

    for name in snapshots {
        server.kill()?;
        server.run(isopod(), &format!("cluster restore --yes --data-dir . {name}"))?;
        server.restart(&flags)?;
        assert_eq!(fs::read(server.path(CA))?, old_ca);
        server.run(isopod(), BEGIN)?;
        server.run(isopod(), FINISH)?;
        assert_ne!(fs::read(server.path(CA))?, old_ca);
    }
    Ok(())
}

/// Joins as a machine that never reports its CAs.
fn join_silently(server: &Cluster, name: &str) -> Result<()> {
    let request = || SigningRequest::generate().map(|generated| generated.request);
    let requests = NodeCertificates { node: request()?, network: request()?, kubelet: request()? };
    let request =
        NodeRequest { name: name.into(), password: "p".into(), addresses: Vec::new(), requests };
    let joiner = Joiner { token: Some("t".parse()?), ..Joiner::default() };
    let urls = [server.url.clone()];
    Runtime::new()?.block_on(joiner.join_node(&urls, &request))?;
    Ok(())
}

#[test]
fn old_machines_and_old_pods_hold_a_rotation_up() -> Result<()> {
    let server = Cluster::start(&flags("a", &["--token=t"]))?;
    let api = server.admin()?;
    join_silently(&server, "old")?;
    let message = refusal(&server, BEGIN);
    assert!(message.contains("node old runs an isopod that is too old"), "{message}");
    assert!(!server.path("server/pki/next-ca.key").exists());

    let pods = "/api/v1/namespaces/default/pods";
    api.ok(
        "POST /api/v1/namespaces/default/serviceaccounts",
        json!({"metadata": {"name": "default"}}),
    )?;
    for (name, mounts, start) in
        [("stale", true, 2020), ("offline", false, 2020), ("fresh", true, 2200)]
    {
        let spec = json!({"automountServiceAccountToken": mounts, "containers": [{"name": "a", "image": "a"}]});
        api.ok(&format!("POST {pods}"), json!({"metadata": {"name": name}, "spec": spec}))?;
        let state = json!({"running": {"startedAt": format!("{start}-01-01T00:00:00Z")}});
        let status = json!({"containerStatuses": [{"name": "a", "state": state}]});
        api.ok(&format!("PATCH {pods}/{name}/status"), json!({"status": status}))?;
    }

    server.run(isopod(), &format!("{BEGIN} --skip old"))?;
    let message = refusal(&server, &format!("{FINISH} --skip old"));
    assert!(
        message.contains("default/stale") && message.matches("default/").count() == 1,
        "{message}"
    );
    let message = refusal(&server, &format!("{FINISH} --force --timeout 1s"));
    assert!(message.contains("has paused") && message.contains("node old"), "{message}");
    server.run(isopod(), &format!("{FINISH} --force --skip old")).map(drop)
}
