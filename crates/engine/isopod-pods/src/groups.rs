//! Pod groups: sandboxes that share one network namespace, as the task groups of a Mesos executor do.
//!
//! The first sandbox of a group creates the network. It lasts until the last one stops.

use std::sync::Arc;

use isopod_engine::{Error, ErrorKind, Result};

use crate::{Sandbox, SandboxConfig};

/// Pods of one Kubernetes namespace that have the same value here form a group.
const GROUP_ANNOTATION: &str = "isopod.io/pod-group";

/// Returns the Kubernetes namespace and the name of a sandbox's group.
pub(crate) fn group_of(config: &SandboxConfig) -> Option<(&str, &str)> {
    let name = config.annotations.get(GROUP_ANNOTATION).filter(|_| !config.host_network)?;
    Some((&config.namespace, name))
}

/// Makes a new sandbox use the network of its group, and returns the ID of a sandbox that has it.
pub(crate) fn join(sandbox: &mut Sandbox, all: &[Arc<Sandbox>]) -> Result<Option<String>> {
    let Some(group) = group_of(&sandbox.config) else { return Ok(None) };
    let is_member = |other: &&Arc<Sandbox>| other.ready && group_of(&other.config) == Some(group);
    let Some(member) = all.iter().find(is_member) else { return Ok(None) };
    if member.cni.is_some() && !sandbox.config.ports.is_empty() {
        let message = "CNI plugins cannot add host ports to the network of a running pod group; \
                       give the ports to its first pod";
        return Err(Error::new(ErrorKind::InvalidParameter, message));
    }

    sandbox.addresses.clone_from(&member.addresses);
    sandbox.cni.clone_from(&member.cni);
    sandbox.founder = Some(Box::new(member.network_owner().clone()));
    Ok(Some(member.id.clone()))
}

/// Returns whether another sandbox still uses this one's network.
pub(crate) fn is_network_shared(sandbox: &Sandbox, all: &[Arc<Sandbox>]) -> bool {
    let owner = &sandbox.network_owner().id;
    let mut others = all.iter().filter(|other| other.id != sandbox.id && !other.stopped);
    others.any(|other| other.network_owner().id == *owner)
}
