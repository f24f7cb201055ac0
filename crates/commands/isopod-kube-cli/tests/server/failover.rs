//! A client whose kubeconfig lists several servers, and a Lease that changes hands early.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use isopod_kube_client::{
    Client, Config, Key, Leadership, LeaseTerm, Query, Resource, SERVERS_EXTENSION,
};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::fixture::Cluster;

#[test]
fn a_renewed_kubeconfig_cuts_no_open_request_off() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let mut kubeconfig: Value =
        isopod_yaml::from_str(&fs::read_to_string(cluster.path("kubeconfig"))?)?;
    let file = cluster.path("two.kubeconfig");
    let mut write = |urls: [&str; 2], modified_s| {
        kubeconfig["clusters"][0]["cluster"]["extensions"] =
            json!([{"name": SERVERS_EXTENSION, "extension": {"urls": urls}}]);
        fs::write(&file, kubeconfig.to_string())?;
        File::open(&file)?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(modified_s))
    };
    // To the client, another name is another server.
    let other = cluster.url.replace("127.0.0.1", "localhost");
    write([&cluster.url, &other], 1)?;

    let client = Client::new(&Config::load(Some(&file), None)?, "test")?;
    Runtime::new()?.block_on(async {
        let namespaces = &Resource::NAMESPACES;
        let (_, version) = client.list_with_version(namespaces, &Query::default()).await?;
        let mut watch = client.watch(namespaces, &Query::default(), &version).await?;

        write([&other, &cluster.url], 2)?;
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}});
        client.create(namespaces, &namespace).await?;

        assert!(watch.next().await?.is_some());
        Ok(())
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
