//! Discovery: the legacy documents for each group and version, and the aggregated one.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use http::HeaderMap;
use http::header::{ETAG, HeaderValue, VARY};
use isopod_base::Digest;
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use crate::aggregation::{Extension, Extensions};
use crate::encode::{JSON, Response, header, respond, respond_json};
use crate::registry::{Registry, Served};
use crate::{ApiError, Result};

const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// A group's versions, the preferred one first.
struct Group<'a> {
    name: &'a str,
    versions: Vec<Version<'a>>,
}

enum Version<'a> {
    /// The resources that this server has in the version. The list is never empty.
    Local(Vec<&'a Served>),
    /// A version that an extension server provides.
    Remote(&'a Extension),
}

impl Version<'_> {
    fn name(&self) -> &str {
        match self {
            Self::Local(resources) => &resources[0].version,
            Self::Remote(extension) => &extension.version,
        }
    }

    fn resource_list(&self) -> Value {
        match self {
            Self::Local(resources) => resource_list(resources),
            Self::Remote(extension) => extension.resources.clone(),
        }
    }
}

/// Describes the served groups, versions and resources.
pub(crate) struct Discovery {
    pub(crate) registry: Arc<Registry>,
    pub(crate) extensions: Arc<Extensions>,
    pub(crate) address: SocketAddr,
}

impl Discovery {
    /// Serves `/api` and `/apis`, and the groups and versions below them.
    pub(crate) fn document(&self, path: &[&str], headers: &HeaderMap) -> Result<Response> {
        let all = self.registry.all();
        let is_core = path[0] == "api";
        let extensions = self.extensions.all();
        let mut groups = groups(
            all.iter().map(|served| &**served).filter(|served| served.group.is_empty() == is_core),
        );
        if !is_core {
            add_extensions(&mut groups, &extensions);
        }

        let group = |name: &str| {
            groups.iter().find(|group| group.name == name).ok_or_else(ApiError::no_route)
        };
        let resources = |name: &str, version: &str| {
            let found = group(name)?.versions.iter().find(|own| own.name() == version);
            found.map(Version::resource_list).ok_or_else(ApiError::no_route)
        };

        let document = match path {
            [_] if wants_aggregated(header(headers, "accept")) => {
                let list = json!({
                    "kind": "APIGroupDiscoveryList",
                    "apiVersion": "apidiscovery.k8s.io/v2",
                    "metadata": {},
                    "items": groups.iter().map(aggregated_group).collect::<Value>(),
                });
                return Ok(respond_cached(AGGREGATED, list.to_string(), headers));
            }
            ["api"] => json!({
                "kind": "APIVersions",
                "versions": ["v1"],
                "serverAddressByClientCIDRs": [
                    {"clientCIDR": "0.0.0.0/0", "serverAddress": self.address.to_string()},
                ],
            }),
            ["apis"] => json!({
                "kind": "APIGroupList",
                "apiVersion": "v1",
                "groups": groups.iter().map(api_group).collect::<Value>(),
            }),
            ["api", version] => resources("", version)?,
            ["apis", name] => {
                let mut document = api_group(group(name)?);
                document["kind"] = "APIGroup".into();
                document["apiVersion"] = "v1".into();
                document
            }
            ["apis", name, version] => resources(name, version)?,
            _ => return Err(ApiError::no_route()),
        };
        Ok(respond(200, JSON, format!("{document}\n")))
    }

    /// Serves `/`: the list of paths.
    pub(crate) fn index(&self) -> Response {
        let fixed = [
            "/.well-known/openid-configuration",
            "/openid/v1/jwks",
            "/api",
            "/apis",
            "/flagz",
            "/healthz",
            "/livez",
            "/metrics",
            "/openapi/v2",
            "/openapi/v3",
            "/readyz",
            "/statusz",
            "/version",
        ];
        let mut paths: BTreeSet<String> = fixed.map(String::from).into();
        paths
            .extend(self.registry.all().iter().map(|served| format!("/{}", served.version_path())));
        respond_json(200, &json!({"paths": paths}))
    }
}

/// Responds with an ETag, or with 304 if the client has the document.
pub(crate) fn respond_cached(
    content_type: &'static str,
    body: impl Into<bytes::Bytes>,
    headers: &HeaderMap,
) -> Response {
    let body = body.into();
    let tag = format!("\"{}\"", Digest::sha256(&body).hex());
    let mut response = match header(headers, "if-none-match") == tag {
        true => respond(304, content_type, ""),
        false => respond(200, content_type, body),
    };
    response.headers_mut().insert(ETAG, HeaderValue::from_str(&tag).expect("hexadecimal text"));
    response.headers_mut().insert(VARY, HeaderValue::from_static("Accept"));
    response
}

fn wants_aggregated(accept: &str) -> bool {
    accept.split(',').any(|offer| {
        AGGREGATED.split(';').all(|part| offer.split(';').any(|own| own.trim() == part))
    })
}

/// Sorts resources into groups and versions, in the order of their first appearance.
fn groups<'a>(resources: impl Iterator<Item = &'a Served>) -> Vec<Group<'a>> {
    let mut groups: Vec<Group<'a>> = Vec::new();
    for served in resources {
        let versions = versions_of(&mut groups, &served.group);
        match versions.iter_mut().find(|version| version.name() == served.version) {
            Some(Version::Local(others)) => others.push(served),
            _ => versions.push(Version::Local(vec![served])),
        }
    }
    groups
}

/// Returns a group's versions, after adding the group if it is new.
fn versions_of<'a, 'b>(groups: &'b mut Vec<Group<'a>>, name: &'a str) -> &'b mut Vec<Version<'a>> {
    let index = groups.iter().position(|group| group.name == name).unwrap_or_else(|| {
        groups.push(Group { name, versions: Vec::new() });
        groups.len() - 1
    });
    &mut groups[index].versions
}

/// Adds the versions of extension servers after the local ones, by their priorities.
fn add_extensions<'a>(groups: &mut Vec<Group<'a>>, extensions: &'a [Extension]) {
    let mut extensions: Vec<_> = extensions.iter().collect();
    extensions.sort_by_key(|own| {
        (std::cmp::Reverse(own.priority), isopod_kube_crd::version_priority(&own.version))
    });
    for extension in extensions {
        let versions = versions_of(groups, &extension.group);
        versions.retain(|version| version.name() != extension.version);
        versions.push(Version::Remote(extension));
    }
}

/// Returns a group's APIGroup, for legacy discovery.
fn api_group(group: &Group<'_>) -> Value {
    let version = |own: &Version<'_>| {
        let group_version = format!("{}/{}", group.name, own.name());
        json!({"groupVersion": group_version, "version": own.name()})
    };
    let versions: Value = group.versions.iter().map(version).collect();
    json!({"name": group.name, "preferredVersion": versions[0], "versions": versions})
}

/// Returns the APIResourceList of one version's resources, for legacy discovery.
fn resource_list(resources: &[&Served]) -> Value {
    let mut entries = Vec::new();
    for served in resources {
        let entry = json!({
            "name": served.plural,
            "singularName": served.singular,
            "namespaced": served.namespaced,
            "kind": served.kind,
            "verbs": served.verbs,
        });
        entries.push(with_aliases(entry, served));

        for subresource in &served.subresources {
            let (api_version, kind) = served.body_kind(subresource.name);
            let mut entry = json!({
                "name": format!("{}/{}", served.plural, subresource.name),
                "singularName": "",
                "namespaced": served.namespaced,
                "kind": kind,
                "verbs": subresource.verbs,
            });
            // A body of another group, such as autoscaling's Scale, names that group.
            if api_version != served.api_version
                && let Some((group, version)) = api_version.split_once('/')
            {
                entry["group"] = group.into();
                entry["version"] = version.into();
            }
            entries.push(entry);
        }
    }

    json!({
        "kind": "APIResourceList",
        "apiVersion": "v1",
        "groupVersion": resources[0].api_version,
        "resources": entries,
    })
}

/// Returns a group's APIGroupDiscovery.
fn aggregated_group(group: &Group<'_>) -> Value {
    let versions = group.versions.iter().map(|version| {
        let (is_current, resources): (bool, Value) = match version {
            Version::Local(all) => (true, all.iter().copied().map(aggregated_resource).collect()),
            Version::Remote(extension) => (extension.is_available, extension_resources(extension)),
        };
        let freshness = if is_current { "Current" } else { "Stale" };
        json!({"version": version.name(), "freshness": freshness, "resources": resources})
    });
    let metadata = if group.name.is_empty() { json!({}) } else { json!({"name": group.name}) };
    json!({"metadata": metadata, "versions": versions.collect::<Value>()})
}

/// Returns a local resource's APIResourceDiscovery.
fn aggregated_resource(served: &Served) -> Value {
    let mut entry = json!({
        "resource": served.plural,
        "responseKind": group_version_kind(served, ""),
        "scope": if served.namespaced { "Namespaced" } else { "Cluster" },
        "singularResource": served.singular,
        "verbs": served.verbs,
    });
    if !served.subresources.is_empty() {
        let subresources = served.subresources.iter().map(|subresource| {
            json!({
                "subresource": subresource.name,
                "responseKind": group_version_kind(served, subresource.name),
                "verbs": subresource.verbs,
            })
        });
        entry["subresources"] = subresources.collect();
    }
    with_aliases(entry, served)
}

/// Converts an extension server's APIResourceList to the aggregated form.
fn extension_resources(extension: &Extension) -> Value {
    let entries = items(&extension.resources["resources"]);
    let kind = |entry: &Value| {
        json!({"group": entry["group"].as_str().unwrap_or(&extension.group),
            "version": entry["version"].as_str().unwrap_or(&extension.version), "kind": entry["kind"]})
    };
    let resource = |entry: &Value| {
        let prefix = format!("{}/", text(&entry["name"]));
        let subresources = entries.iter().filter_map(|other| {
            let name = text(&other["name"]).strip_prefix(&prefix)?;
            Some(json!({"subresource": name, "responseKind": kind(other), "verbs": other["verbs"]}))
        });
        json!({
            "resource": entry["name"],
            "responseKind": kind(entry),
            "singularResource": entry["singularName"],
            "scope": if entry["namespaced"] == true { "Namespaced" } else { "Cluster" },
            "verbs": entry["verbs"],
            "shortNames": entry["shortNames"],
            "categories": entry["categories"],
            "subresources": subresources.collect::<Value>(),
        })
    };
    entries.iter().filter(|entry| !text(&entry["name"]).contains('/')).map(resource).collect()
}

/// Returns the group, version and kind of a subresource's bodies, or of the object itself.
pub(crate) fn group_version_kind(served: &Served, subresource: &str) -> Value {
    let (api_version, kind) = served.body_kind(subresource);
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    json!({"group": group, "version": version, "kind": kind})
}

fn with_aliases(mut entry: Value, served: &Served) -> Value {
    for (name, list) in [("shortNames", &served.short_names), ("categories", &served.categories)] {
        if !list.is_empty() {
            entry[name] = list.clone().into();
        }
    }
    entry
}
