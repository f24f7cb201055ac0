//! A client whose kubeconfig lists several servers.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use isopod_kube_client::{Client, Config, Query, Resource, SERVERS_EXTENSION};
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
