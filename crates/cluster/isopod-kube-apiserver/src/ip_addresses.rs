//! Keeps an IPAddress object for each cluster IP. The Services remain the record of allocation.

use std::collections::HashMap;
use std::sync::Arc;

use serde_json::json;

use crate::access::{items, string};
use crate::call::Call;
use crate::verbs::DeleteOptions;
use crate::{Result, Server};

const MANAGER_LABEL: &str = "ipaddress.kubernetes.io/managed-by";
const MANAGER: &str = "ipallocator.k8s.io";

impl Server {
    /// Follows the Services until the server stops.
    pub(crate) async fn follow_services(self: Arc<Self>) {
        let services = self.registry.builtin("Service");
        loop {
            let mut changes = self.storage.watch(&services.collection, self.storage.revision());
            if let Err(error) = self.mirror_cluster_ips().await {
                tracing::warn!(%error, "cannot update the IPAddress objects");
            }
            tokio::select! {
                () = self.stopped() => return,
                _ = changes.next() => {}
            }
        }
    }

    async fn mirror_cluster_ips(&self) -> Result<()> {
        let services = self.storage.all(&self.registry.builtin("Service").collection, "");
        let mut owners = HashMap::new();
        for service in &services {
            let ips = items(&service.value()["spec"]["clusterIPs"]).iter().map(string);
            owners.extend(
                ips.filter(|ip| *ip != "None")
                    .map(|ip| (ip, (service.namespace(), service.name()))),
            );
        }
        let served = self.registry.builtin("IPAddress");
        for address in self.storage.all(&served.collection, "") {
            let parent = &address.value()["spec"]["parentRef"];
            if owners.get(address.name())
                == Some(&(string(&parent["namespace"]), string(&parent["name"])))
            {
                owners.remove(address.name());
            } else if address.label(MANAGER_LABEL) == Some(MANAGER) {
                let call = Call::internal(Arc::clone(&served), "", address.name());
                match self.delete(&call, &DeleteOptions::default()).await {
                    // Another server may have been faster.
                    Err(error) if error.code != 404 => return Err(error),
                    _ => {}
                }
            }
        }
        for (ip, (namespace, name)) in owners {
            let labels = json!({MANAGER_LABEL: MANAGER, "ipaddress.kubernetes.io/ip-family": if ip.contains(':') { "IPv6" } else { "IPv4" }});
            self.ensure(json!({"apiVersion": "networking.k8s.io/v1", "kind": "IPAddress", "metadata": {"name": ip, "labels": labels},
                "spec": {"parentRef": {"group": "", "resource": "services", "namespace": namespace, "name": name}}}))
                .await?;
        }
        Ok(())
    }
}
