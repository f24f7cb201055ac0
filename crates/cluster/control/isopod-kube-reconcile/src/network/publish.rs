//! Distributes endpoints over an owner's EndpointSlices.
//!
//! Every node watches the slices, so the aim is to rewrite few: an endpoint stays in its slice, and
//! a new one takes the first free place. Slices are deleted last, so that no endpoint is missing
//! meanwhile.

use std::collections::BTreeMap;

use isopod_kube_types::core::{self, IpFamily};
use isopod_kube_types::discovery::{AddressType, Endpoint, EndpointPort, EndpointSlice};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Kind, Map, Meta};

use super::ports_key;
use crate::plan::Plan;

const SERVICE_LABEL: &str = "kubernetes.io/service-name";
const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
const ENDPOINTS_MAX: usize = 100;

/// Everything that an owner's slices should hold.
pub(super) struct Publication {
    manager: &'static str,
    labels: Map,
    /// `None` leaves the slices' annotations alone.
    pub(super) annotations: Option<Map>,
    groups: BTreeMap<(IpFamily, String), Group>,
}

/// The endpoints that can share slices, since they have one address family and the same ports.
pub(super) struct Group {
    address_type: AddressType,
    ports: Vec<EndpointPort>,
    endpoints: BTreeMap<Identity, Endpoint>,
}

/// An endpoint's address and the UID of its pod. Pods in the host's network share an address.
type Identity = (String, String);

/// The endpoints of one slice.
struct Draft<'a> {
    existing: Option<&'a EndpointSlice>,
    endpoints: Vec<Endpoint>,
}

impl Publication {
    pub(super) fn new(manager: &'static str, labels: Map) -> Self {
        Self { manager, labels, annotations: None, groups: BTreeMap::new() }
    }

    /// Returns a group, which gets a slice even if it stays empty.
    pub(super) fn group(&mut self, family: &IpFamily, ports: &[core::EndpointPort]) -> &mut Group {
        self.groups.entry((family.clone(), ports_key(ports))).or_insert_with(|| Group {
            address_type: AddressType::from(family.as_str()),
            ports: ports.iter().map(slice_port).collect(),
            endpoints: BTreeMap::new(),
        })
    }

    pub(super) fn publish(self, plan: &mut Plan<'_>, owner: &impl Kind) {
        let Self { manager, mut labels, annotations, groups } = self;
        if owner.is_terminating() {
            return;
        }
        labels.insert(SERVICE_LABEL, owner.name());
        labels.insert(MANAGED_BY, manager);

        let mut unused = plan.cache.controlled::<EndpointSlice>(owner);
        unused.retain(|slice| slice.label(MANAGED_BY) == Some(manager) && !slice.is_terminating());
        let distribute = |mut group: Group| (group.distribute(&mut unused), group);
        let distributed: Vec<_> = groups.into_values().map(distribute).collect();

        let failed = format!("Error updating Endpoint Slices for Service {}: {{}}", owner.key());
        for (drafts, group) in distributed {
            for Draft { existing, endpoints } in drafts {
                let fill = |slice: &mut EndpointSlice| {
                    slice.metadata.labels = labels.clone();
                    if let Some(annotations) = &annotations {
                        slice.metadata.annotations = annotations.clone();
                    }
                    slice.ports = group.ports.clone();
                    slice.endpoints = endpoints;
                };

                let write = if let Some(slice) = existing.or_else(|| group.reuse(&mut unused)) {
                    plan.update(slice, fill)
                } else {
                    let mut slice = group.new_slice(owner);
                    fill(&mut slice);
                    plan.create(&slice)
                };
                write.or_warn("FailedToUpdateEndpointSlices", &failed);
            }
        }

        for slice in unused {
            plan.delete(slice);
        }
    }
}

impl Group {
    pub(super) fn add(&mut self, endpoint: Endpoint) {
        self.endpoints.insert(identity(&endpoint), endpoint);
    }

    /// Moves the endpoints into drafts, and takes the slices that keep any out of `unused`.
    fn distribute<'a>(&mut self, unused: &mut Vec<&'a EndpointSlice>) -> Vec<Draft<'a>> {
        let mut drafts = Vec::new();
        unused.retain(|&slice| {
            if !self.has_family_of(slice) || slice.ports != self.ports {
                return true;
            }
            let kept =
                slice.endpoints.iter().filter_map(|own| self.endpoints.remove(&identity(own)));
            let endpoints: Vec<Endpoint> = kept.collect();
            let is_unused = endpoints.is_empty();
            drafts.extend((!is_unused).then_some(Draft { existing: Some(slice), endpoints }));
            is_unused
        });

        for endpoint in std::mem::take(&mut self.endpoints).into_values() {
            match drafts.iter_mut().find(|draft| draft.endpoints.len() < ENDPOINTS_MAX) {
                Some(draft) => draft.endpoints.push(endpoint),
                None => drafts.push(Draft { existing: None, endpoints: vec![endpoint] }),
            }
        }
        if drafts.is_empty() {
            drafts.push(Draft { existing: None, endpoints: Vec::new() });
        }
        drafts
    }

    fn has_family_of(&self, slice: &EndpointSlice) -> bool {
        slice.address_type.as_ref() == Some(&self.address_type)
    }

    /// One update replaces a creation and a deletion. A slice's address type cannot change, though.
    fn reuse<'a>(&self, unused: &mut Vec<&'a EndpointSlice>) -> Option<&'a EndpointSlice> {
        let index = unused.iter().position(|slice| self.has_family_of(slice))?;
        Some(unused.remove(index))
    }

    fn new_slice(&self, owner: &impl Kind) -> EndpointSlice {
        let metadata = ObjectMeta {
            generate_name: format!("{}-", owner.name()),
            owner_references: vec![owner.as_controller()],
            ..ObjectMeta::named(owner.namespace(), "")
        };
        let address_type = Some(self.address_type.clone());
        EndpointSlice { metadata, address_type, ..EndpointSlice::default() }
    }
}

fn slice_port(port: &core::EndpointPort) -> EndpointPort {
    let core::EndpointPort { name, port, protocol, app_protocol, other } = port.clone();
    EndpointPort { name: Some(name), port: Some(port), protocol, app_protocol, other }
}

fn identity(endpoint: &Endpoint) -> Identity {
    let uid = endpoint.target_ref.as_ref().map(|target| target.uid.clone());
    (endpoint.addresses.first().cloned().unwrap_or_default(), uid.unwrap_or_default())
}
