//! Dynamic resource allocation. The planner allocates no device, and says so to a pod that needs one.

use isopod_kube_types::message;
use isopod_kube_types::meta::ObjectMeta;

use crate::Planner;
use crate::obstacle::Obstacle;
use crate::pod::Pod;

/// This prefix and the name of a DeviceClass form an extended resource that requests the class.
const IMPLICIT_PREFIX: &str = "deviceclass.resource.kubernetes.io/";

message! {
    pub(crate) struct DeviceClass is "resource.k8s.io/v1" "DeviceClass" {
        metadata: ObjectMeta = always("metadata"),
        spec: DeviceClassSpec = always("spec"),
    }
}

message! {
    pub(crate) struct DeviceClassSpec {
        extended_resource_name: Option<String> = omit_empty("extendedResourceName"),
    }
}

impl Planner {
    /// Refuses a pod that has a claim, or a request that only a DeviceClass could meet.
    pub(crate) fn check_devices(&self, pod: &Pod) -> Result<(), Obstacle> {
        if pod.has_device_claims {
            return Err(Obstacle::DeviceClaims);
        }

        for (resource, amount) in &self.cluster.class(pod.class).requests.extended {
            let Some(class) = self.device_class_of(resource) else { continue };
            // A device plugin may offer the same resource.
            let is_offered =
                self.cluster.nodes.iter().any(|node| node.allocatable.extended(resource) > 0);
            if *amount > 0 && !is_offered {
                return Err(Obstacle::DeviceClass {
                    resource: resource.clone(),
                    class: class.into(),
                });
            }
        }
        Ok(())
    }

    fn device_class_of<'a>(&'a self, resource: &'a str) -> Option<&'a str> {
        let named = self.device_classes.iter().find(|(_, own)| *own == resource);
        named.map(|(class, _)| class.as_str()).or(resource.strip_prefix(IMPLICIT_PREFIX))
    }
}
