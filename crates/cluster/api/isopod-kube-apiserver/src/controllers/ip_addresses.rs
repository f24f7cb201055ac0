//! Keeps an IPAddress object for each cluster IP. The Services remain the record of allocation.

use std::collections::HashMap;
use std::sync::Arc;

use isopod_kube_storage::Event;
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use crate::Result;
use crate::call::Call;
use crate::objects::Objects;
use crate::shutdown::Shutdown;
use crate::verbs::{DeleteOptions, Writer};

const MANAGER_LABEL: &str = "ipaddress.kubernetes.io/managed-by";
const MANAGER: &str = "ipallocator.k8s.io";

/// Mirrors cluster IPs as IPAddress objects.
pub(crate) struct IpAddressController {
    pub(crate) objects: Objects,
    pub(crate) writer: Arc<Writer>,
}

impl IpAddressController {
    /// Follows the Services until the server stops.
    pub(crate) async fn run(self, shutdown: Shutdown) {
        let services = self.objects.registry.builtin("Service");
        loop {
            let mut changes =
                self.objects.storage.watch(&services.collection, self.objects.storage.revision());
            if let Err(error) = self.mirror_cluster_ips().await {
                tracing::warn!(%error, "cannot update the IPAddress objects");
            }
            loop {
                let events = tokio::select! {
                    () = shutdown.wait() => return,
                    events = changes.next() => events.unwrap_or_default(),
                };
                if events.is_empty() || !self.mirror_additions(&events).await {
                    break;
                }
            }
        }
    }

    /// Handles the changes that free no address. Returns false if all Services must be compared.
    async fn mirror_additions(&self, events: &[Event]) -> bool {
        for Event { object, previous, deleted } in events {
            let ips = &object.value()["spec"]["clusterIPs"];
            match previous {
                _ if *deleted => return false,
                Some(old) if old.value()["spec"]["clusterIPs"] == *ips => continue,
                Some(_) => return false,
                None => {}
            }
            for ip in items(ips).iter().map(text).filter(|ip| *ip != "None") {
                if self
                    .writer
                    .ensure(ip_address(ip, object.namespace(), object.name()))
                    .await
                    .is_err()
                {
                    return false;
                }
            }
        }
        true
    }

    async fn mirror_cluster_ips(&self) -> Result<()> {
        let services = self.objects.all("Service", "");
        let mut owners = HashMap::new();
        for service in &services {
            let ips = items(&service.value()["spec"]["clusterIPs"]).iter().map(text);
            owners.extend(
                ips.filter(|ip| *ip != "None")
                    .map(|ip| (ip, (service.namespace(), service.name()))),
            );
        }

        let served = self.objects.registry.builtin("IPAddress");
        for address in self.objects.storage.all(&served.collection, "") {
            let parent = &address.value()["spec"]["parentRef"];
            if owners.get(address.name())
                == Some(&(text(&parent["namespace"]), text(&parent["name"])))
            {
                owners.remove(address.name());
            } else if address.label(MANAGER_LABEL) == Some(MANAGER) {
                let call = Call::internal(Arc::clone(&served), "", address.name());
                match self.writer.delete(&call, &DeleteOptions::default()).await {
                    // Another server may have been faster.
                    Err(error) if error.code != 404 => return Err(error),
                    _ => {}
                }
            }
        }

        for (ip, (namespace, name)) in owners {
            self.writer.ensure(ip_address(ip, namespace, name)).await?;
        }
        Ok(())
    }
}

fn ip_address(ip: &str, namespace: &str, service: &str) -> Value {
    let family = if ip.contains(':') { "IPv6" } else { "IPv4" };
    let labels = json!({MANAGER_LABEL: MANAGER, "ipaddress.kubernetes.io/ip-family": family});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "IPAddress", "metadata": {"name": ip, "labels": labels},
        "spec": {"parentRef": {"group": "", "resource": "services", "namespace": namespace, "name": service}}})
}
