//! Several servers on the embedded store: growth, failover, a witness, and renewal.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_certificates::Description;
use isopod_kube_client::{Informer, Key, Query, Resource};
use isopod_kube_storage::Embedded;
use isopod_store_peers::{Address, PeerTls, TlsFiles, find_cluster};
use isopod_testkit::Limited;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::fixture::{Api, CONFIG_MAPS, Cluster, NAMESPACE};
use crate::machines::Machine;

const SERVICES: &str = "/api/v1/namespaces/default/services";

fn first_server(flags: &[&str]) -> Result<Cluster> {
    Cluster::start(&[&["--node-name=a", "--peer-port=0", "--token=t"], flags].concat())
}

fn join(name: &str, url: &str) -> Result<Cluster> {
    Cluster::start(&["--node-name", name, "--peer-port=0", "--token=t", "--server", url])
}

/// Writes an object, as soon as the server has a quorum.
fn write(api: &Api, path: &str, object: &Value) -> Result<()> {
    Limited::seconds(120).until("a write", || {
        let answer = api.send(&format!("POST {path}"), "application/json", object);
        answer.is_ok_and(|(code, status)| code == 201 || status["reason"] == "AlreadyExists")
    })
}

/// Reads from a server that has caught up. Only a request that an election may have failed is repeated.
fn read(server: &Cluster, path: &str) -> Result<Value> {
    let api = server.admin()?;
    let mut answer = None;
    Limited::HANG.until("a read", || {
        answer = api.send(&format!("GET {path}"), "application/json", "").ok();
        answer.as_ref().is_some_and(|(code, _)| *code < 500)
    })?;
    let (code, object) = answer.context("no answer")?;
    ensure!(code == 200, "{path}: {code} {}", object["message"]);
    Ok(object)
}

fn service(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"type": "NodePort", "ports": [{"port": 80}]}})
}

#[test]
fn a_single_server_grows_into_three_that_survive_the_loss_of_any() -> Result<()> {
    let runtime = Runtime::new()?;
    // A store that was created with no name, no peers and no tokens.
    let mut a = Cluster::start(&[])?;
    a.kill()?;
    fs::remove_dir_all(a.path("server/store"))?;
    runtime.block_on(Embedded::open(&a.path("server/store")))?;
    let flags =
        ["--node-name=a", "--peer-port=0", "--token=t", "--service-node-port-range=30000-30030"];
    a.restart(&flags)?;
    a.admin()?.ok(
        &format!("POST {NAMESPACE}/secrets"),
        json!({"metadata": {"name": "s"}, "data": {"k": "eA=="}}),
    )?;
    let mut agent = Machine::agent("n")?;
    agent.join(&a.url, "t")?;
    let node = agent.node_client()?;
    let services =
        runtime.block_on(async { Informer::start(&node, &Resource::SERVICES, Query::default()) });

    let b = join("b", &a.url)?;
    let mut servers = [join("c", &b.url)?, b, a];
    assert_eq!(read(&servers[0], &format!("{NAMESPACE}/secrets/s"))?["data"]["k"], "eA==");
    assert_eq!(servers[0].token("token")?, servers[2].token("token")?);
    Machine::server("b")?
        .is_refused(&["--server", &servers[0].url, "--token=t"], "has this name")?;

    // The range is inherited, and is barely large enough.
    std::thread::scope(|scope| {
        let fill = |(index, server): (usize, &Cluster)| {
            let api = server.admin();
            scope.spawn(move || {
                let api = api?;
                (0..8).try_for_each(|number| {
                    write(&api, SERVICES, &service(&format!("s{index}-{number}")))
                })
            })
        };
        let threads = Vec::from_iter(servers.iter().enumerate().map(fill));
        threads.into_iter().try_for_each(|thread| thread.join().expect("no panic"))
    })?;
    let list = read(&servers[1], SERVICES)?;
    let items = list["items"].as_array().context("no items")?;
    let ports = BTreeSet::from_iter(
        items.iter().filter_map(|it| it["spec"]["ports"][0]["nodePort"].as_u64()),
    );
    assert!(ports.len() == 24 && ports.last() <= Some(&30030), "{ports:?}");

    // Each comes back on other ports, so in the end the agent knows none that it was given.
    for (index, name) in ["c", "b", "a"].into_iter().enumerate() {
        let kubeconfig =
            || fs::read_to_string(agent.path("agent/cred/node.kubeconfig")).unwrap_or_default();
        Limited::seconds(120).until("the agent's list", || {
            servers.iter().all(|it| kubeconfig().contains(&it.url))
        })?;
        servers[index].kill()?;
        write(&servers[(index + 1) % 3].admin()?, SERVICES, &service(name))?;
        Limited::seconds(120)
            .until("the node's watch", || services.get(&Key::new("default", name)).is_some())?;
        servers[index].restart(&["--node-name", name, "--peer-port=0"])?;
        // Both others must know its new address before one of them is lost.
        for server in &servers {
            read(server, &format!("{SERVICES}/{name}"))?;
        }
    }
    Ok(())
}

#[test]
fn two_servers_and_a_witness_survive_the_loss_of_one() -> Result<()> {
    let mut a = first_server(&[])?;
    let (b, mut witness) = (join("b", &a.url)?, Machine::server("w")?);
    let flags = ["--witness", "--token=t", "--server", &a.url];
    witness.is_refused(&["--witness"], "give --server and --token")?;
    witness.start(witness.command(&flags), "voting as a witness")?;
    assert!(!witness.path("server/pki/ca.key").exists() && !witness.path("server/cred").exists());
    Machine::server("v")?.is_refused(&flags, "the one witness")?;
    // The survivor must know that the witness votes.
    read(&b, CONFIG_MAPS)?;
    write(&a.admin()?, CONFIG_MAPS, &json!({"metadata": {"name": "before"}}))?;
    a.kill()?;
    write(&b.admin()?, CONFIG_MAPS, &json!({"metadata": {"name": "after"}}))?;
    read(&b, &format!("{CONFIG_MAPS}/before")).map(drop)
}

#[test]
fn a_server_that_fails_to_start_costs_no_quorum_and_blocks_no_other() -> Result<()> {
    let a = first_server(&[])?;
    let mistaken = ["--token=t", "--server", &a.url, "--kube-apiserver-arg=oidc-client-id=x"];
    Machine::server("b")?.is_refused(&mistaken, "must be given together")?;
    write(&a.admin()?, CONFIG_MAPS, &json!({"metadata": {"name": "after"}}))?;
    read(&join("b", &a.url)?, &format!("{CONFIG_MAPS}/after")).map(drop)
}

#[test]
fn a_server_with_a_cluster_of_its_own_does_not_pretend_to_join() -> Result<()> {
    let (a, mut b) = (first_server(&[])?, first_server(&[])?);
    let refused = b.restart(&["--token=t", "--server", &a.url]);
    assert!(refused.is_err_and(|error| error.to_string().contains("holds another cluster")));
    Ok(())
}

#[test]
fn certificates_renew_while_everything_runs_and_only_peers_reach_the_store() -> Result<()> {
    // A server renews nothing until it has started, so the lifetime must outlast a slow start.
    let (runtime, a) = (Runtime::new()?, first_server(&["--certificate-lifetime=20s"])?);
    let (b, mut agent) = (join("b", &a.url)?, Machine::agent("n")?);
    agent.join(&a.url, "t")?;
    let node = agent.node_client()?;
    let files = [
        b.path("server/pki/apiserver.crt"),
        b.path("server/pki/kubelet-client.crt"),
        b.path("server/pki/front-proxy/client.crt"),
        b.path("server/pki/peer/member.crt"),
        agent.path("agent/pki/kubelet.crt"),
    ];
    let ends = || files.iter().filter_map(|file| Some(Description::of_file(file).ok()?.not_after));
    let first_end = ends().max().context("no certificate")?;
    assert!(first_end.seconds() <= Timestamp::now().seconds() + 20);
    Limited::seconds(120).until("the renewal", || {
        Timestamp::now().seconds() > first_end.seconds() + 1
            && ends().all(|end| end > Timestamp::now())
    })?;

    // The client was made with a certificate that has expired since.
    let list = || runtime.block_on(node.list(&Resource::SERVICES, &Query::default()));
    Limited::seconds(120).until("the node's client", || list().is_ok())?;
    let log = fs::read_to_string(b.path("log"))?;
    let peer = log.lines().find_map(|line| line.split_once("listening for other servers address="));
    let peer = [Address::parse(&format!("https://{}", peer.context("no peer port")?.1))?];
    let members_seen_with = |name: &str| {
        let file = |extension| a.path(&format!("server/pki/{name}.{extension}"));
        let authorities = Some(a.path("server/pki/peer/ca.crt"));
        let files = TlsFiles {
            certificate: file("crt"),
            key: file("key"),
            authorities,
            ..TlsFiles::default()
        };
        let tls = PeerTls::by_files(files, Default::default()).ok()?;
        Some(runtime.block_on(find_cluster(&peer, &tls)).ok()?.members.len())
    };
    Limited::seconds(120)
        .until("a peer's connection", || members_seen_with("peer/member") == Some(2))?;
    // Nodes have the same CA as the administrator.
    assert_eq!(members_seen_with("admin"), None);
    Ok(())
}

#[test]
fn a_first_server_without_its_store_does_not_begin_an_empty_cluster() -> Result<()> {
    let mut a = first_server(&[])?;
    a.kill()?;
    fs::remove_dir_all(a.path("server/store"))?;

    // The first refusal must not leave a store that the second start would accept.
    for _ in 0..2 {
        let refusal = a.restart(&["--node-name=a"]).err().context("it started")?.to_string();
        assert!(refusal.contains("its store is missing or empty"), "{refusal}");
    }

    fs::rename(a.path("server"), a.path("earlier"))?;
    a.restart(&["--node-name=a"])
}

#[test]
fn a_server_with_an_old_store_says_how_to_rejoin() -> Result<()> {
    // With this timer the leader outlasts the other's restart, and remembers what it had.
    let timing = "--etcd-arg=election-timeout=50000";
    let a = first_server(&[timing])?;
    let flags = ["--node-name=b", "--peer-port=0", "--token=t", "--server", &a.url];
    let mut b = Cluster::start(&flags)?;
    let _c = Cluster::start(&[&["--node-name=c", timing], &flags[1..]].concat())?;
    let (store, copy) = (b.path("server/store"), b.path("copy"));

    b.kill()?;
    Limited::seconds(60).output(Command::new("cp").arg("-a").arg(&store).arg(&copy))?;
    b.restart(&flags)?;
    write(&b.admin()?, CONFIG_MAPS, &json!({"metadata": {"name": "later"}}))?;
    b.kill()?;
    fs::remove_dir_all(&store)?;
    fs::rename(&copy, &store)?;

    let refusal = b.restart(&flags).err().context("it started")?.to_string();
    assert!(refusal.contains("`isopod cluster remove b`"), "{refusal}");
    Ok(())
}
