//! The resources that a server has, from aggregated discovery.

use serde_json::Value;

use crate::{Client, Error, Object, Resource};

const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// A resource as discovery describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Discovered {
    /// The resource.
    pub resource: Resource,
    /// Whether no better version of its group has it.
    pub is_preferred: bool,
    /// Its singular name.
    pub singular: String,
    /// Its short names.
    pub short_names: Vec<String>,
    /// Its categories, such as `all`.
    pub categories: Vec<String>,
    /// Its verbs.
    pub verbs: Vec<String>,
    /// The names of its subresources.
    pub subresources: Vec<String>,
}

/// Every resource in every version, in the server's order of preference.
#[derive(Debug, Clone, Default)]
pub struct Discovery {
    /// The resources.
    pub resources: Vec<Discovered>,
    /// The `apiVersion`s of aggregated APIs that do not respond.
    pub stale: Vec<String>,
}

impl Discovery {
    /// Asks the server, which must be Kubernetes 1.30 or newer.
    pub async fn fetch(client: &Client) -> Result<Self, Error> {
        let mut discovery = Self::default();
        for root in ["/api", "/apis"] {
            for group in client.get_as(root, AGGREGATED).await?["items"].items() {
                group["versions"]
                    .items()
                    .iter()
                    .for_each(|version| discovery.add(group.name(), version));
            }
        }
        Ok(discovery)
    }

    fn add(&mut self, group: &str, version: &Value) {
        let api_version =
            format!("{group}/{}", version["version"].text()).trim_start_matches('/').to_owned();
        if version["freshness"] == "Stale" {
            self.stale.push(api_version.clone());
        }
        let texts = |list: &Value| list.items().iter().map(|item| item.text().to_owned()).collect();
        for entry in version["resources"].items() {
            let (plural, kind) = (entry["resource"].text(), entry["responseKind"]["kind"].text());
            let is_same = |other: &Discovered| {
                other.resource.plural == plural && other.resource.group() == group
            };
            let subresources = entry["subresources"].items().iter();
            self.resources.push(Discovered {
                resource: Resource {
                    api_version: api_version.clone().into(),
                    kind: kind.to_owned().into(),
                    plural: plural.to_owned().into(),
                    namespaced: entry["scope"] == "Namespaced",
                },
                is_preferred: !self.resources.iter().any(is_same),
                singular: entry["singularResource"].text().to_owned(),
                short_names: texts(&entry["shortNames"]),
                categories: texts(&entry["categories"]),
                verbs: texts(&entry["verbs"]),
                subresources: subresources
                    .map(|entry| entry["subresource"].text().to_owned())
                    .collect(),
            });
        }
    }

    /// Returns the resource of an object.
    pub fn of_kind(&self, api_version: &str, kind: &str) -> Option<&Discovered> {
        self.resources
            .iter()
            .find(|found| found.resource.api_version == api_version && found.resource.kind == kind)
    }

    /// Resolves a name as kubectl does: a plural, singular, kind or short name, optionally
    /// followed by `.GROUP` or `.VERSION.GROUP`.
    pub fn resolve(&self, name: &str) -> Option<&Discovered> {
        let name = name.to_lowercase();
        let (name, suffix) =
            name.split_once('.').map_or((&*name, None), |(name, suffix)| (name, Some(suffix)));
        let candidates = || {
            self.resources.iter().filter(move |Discovered { resource, .. }| {
                let version = resource.api_version.rsplit('/').next().unwrap_or_default();
                suffix.is_none_or(|suffix| {
                    suffix == resource.group()
                        || suffix == format!("{version}.{}", resource.group())
                })
            })
        };
        let is_named = |found: &&Discovered| {
            found.resource.plural == name
                || found.singular == name
                || found.resource.kind.eq_ignore_ascii_case(name)
        };
        candidates().find(is_named).or_else(|| {
            candidates().find(|found| found.short_names.iter().any(|short| short == name))
        })
    }
}
