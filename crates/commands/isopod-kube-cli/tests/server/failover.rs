//! A client whose kubeconfig lists several servers, and a Lease that changes hands early.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use isopod_kube_client::{
    Client, Config, Key, Leadership, LeaseTerm, Query, Resource, SERVERS_EXTENSION,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::fixture::Cluster;

/// Writes a kubeconfig that lists the server under two names, which to a client are two servers.
fn write_kubeconfig(cluster: &Cluster, hosts: [&str; 2], modified_s: u64) -> Result<PathBuf> {
    let mut kubeconfig: Value =
        isopod_yaml::from_str(&fs::read_to_string(cluster.path("kubeconfig"))?)?;
    let urls = hosts.map(|host| cluster.url.replace("127.0.0.1", host));
    kubeconfig["clusters"][0]["cluster"]["extensions"] =
        json!([{"name": SERVERS_EXTENSION, "extension": {"urls": urls}}]);

    let file = cluster.path("two.kubeconfig");
    fs::write(&file, kubeconfig.to_string())?;
    File::open(&file)?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(modified_s))?;
    Ok(file)
}

/// Fails unless a watch that began before `disturbance` gets an event after it.
fn check_watch_outlasts(disturbance: impl AsyncFnOnce(&Cluster) -> Result<()>) -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let file = write_kubeconfig(&cluster, ["127.0.0.1", "localhost"], 1)?;
    let client = Client::new(&Config::load(Some(&file), None)?, "test")?;
    Runtime::new()?.block_on(async {
        let namespaces = &Resource::NAMESPACES;
        let (_, version) = client.list_with_version(namespaces, &Query::default()).await?;
        let mut watch = client.watch(namespaces, &Query::default(), &version).await?;

        disturbance(&cluster).await?;
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}});
        client.create(namespaces, &namespace).await?;

        assert!(watch.next().await?.is_some());
        Ok(())
    })
}

#[test]
fn a_renewed_kubeconfig_cuts_no_open_request_off() -> Result<()> {
    check_watch_outlasts(async |cluster| {
        write_kubeconfig(cluster, ["localhost", "127.0.0.1"], 2).map(drop)
    })
}

#[test]
fn a_leader_cannot_write_once_its_lease_is_passed_on() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let client = Client::new(&Config::load(Some(&cluster.path("kubeconfig")), None)?, "test")?;
    let key = Key::new("default", "leader");
    let acquire =
        |identity| Leadership::acquire_watching(&client, &key, identity, LeaseTerm::default());
    let write = async |client: &Client| {
        let metadata = json!({"namespace": "default", "generateName": "work-"});
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata});
        client.create(&Resource::CONFIG_MAPS, &object).await.map(drop).map_err(|it| it.code())
    };

    Runtime::new()?.block_on(async {
        let first = acquire("a_1").await;
        let old = first.fence(&client);
        assert!(!Leadership::pass_on(&client, &key, "c", "b_1").await?);
        assert_eq!(write(&old).await, Ok(()));

        assert!(Leadership::pass_on(&client, &key, "a", "b_1").await?);
        assert_eq!(write(&old).await, Err(409));
        assert_eq!(write(&acquire("b_1").await.fence(&client)).await, Ok(()));
        old.get(&Resource::LEASES, &key).await?;

        // The Lease returns before its first holder has noticed. That term must end all the same.
        assert!(Leadership::pass_on(&client, &key, "b", "a_1").await?);
        tokio::time::timeout(Duration::from_secs(120), first.hold()).await?;
        assert_eq!(write(&old).await, Err(409));
        assert_eq!(write(&acquire("a_1").await.fence(&client)).await, Ok(()));
        Ok(())
    })
}

mod long {
    use super::*;

    #[test]
    fn a_server_that_answers_late_keeps_its_watches() -> Result<()> {
        check_watch_outlasts(async |cluster| {
            // The client's check begins within two seconds, and times out after three.
            cluster.signal(Signal::STOP)?;
            sleep(Duration::from_millis(5500)).await;
            cluster.signal(Signal::CONT)?;
            sleep(Duration::from_secs(1)).await;
            Ok(())
        })
    }
}
