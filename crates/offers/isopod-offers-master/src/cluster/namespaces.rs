//! The labels and annotations of namespaces.

use std::collections::BTreeMap;

use isopod_kube_planner::WEIGHT_ANNOTATION;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Key, Meta, PartialObject};

use super::annotation_patch;
use crate::Request;
use crate::context::Context;

const POD_SECURITY_LABEL: &str = "pod-security.kubernetes.io/enforce";

#[derive(Debug, Default)]
pub(crate) struct Namespaces(BTreeMap<String, ObjectMeta>);

impl Namespaces {
    pub(crate) fn keys(&self) -> impl Iterator<Item = Key> {
        self.0.keys().map(|name| Key::new("", name))
    }

    pub(crate) fn observe(&mut self, name: String, namespace: Option<PartialObject>) {
        match namespace {
            Some(namespace) => self.0.insert(name, namespace.metadata),
            None => self.0.remove(&name),
        };
    }

    /// Returns whether Pod Security lets a pod use the host's directories and namespaces.
    pub(crate) fn allows_host_access(&self, name: &str) -> bool {
        let level = self.0.get(name).and_then(|namespace| namespace.label(POD_SECURITY_LABEL));
        level.is_none_or(|level| level == "privileged")
    }

    /// Gives each role's weight to the namespace of the same name, for the pod scheduler.
    pub(crate) fn publish_weights(&self, weights: &BTreeMap<String, f64>, context: &mut Context) {
        for (role, weight) in weights {
            let weight = weight.to_string();
            if self.0.get(role).is_some_and(|it| it.annotation(WEIGHT_ANNOTATION) != Some(&weight))
            {
                let patch = annotation_patch(WEIGHT_ANNOTATION, &weight);
                context.request(Request::PatchNamespace(Key::new("", role), patch));
            }
        }
    }
}
