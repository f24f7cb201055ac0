//! The table of built-in resources, read once from `resources.txt`.

use std::sync::LazyLock;

use isopod_kube_schema::Message;

const ALL_VERBS: &str = "create,delete,deletecollection,get,list,patch,update,watch";

/// A built-in resource in one API version.
#[derive(Debug)]
pub struct Resource {
    /// The `apiVersion`: `v1`, `apps/v1`.
    pub api_version: &'static str,
    /// The API group; empty for the core group.
    pub group: &'static str,
    /// The version within the group.
    pub version: &'static str,
    /// The kind: `Deployment`.
    pub kind: &'static str,
    /// The name in URLs: `deployments`. The singular is the kind in lower case.
    pub plural: &'static str,
    /// Whether its objects live in namespaces.
    pub namespaced: bool,
    /// Discovery's short names.
    pub short_names: Vec<&'static str>,
    /// Discovery's categories.
    pub categories: Vec<&'static str>,
    /// The verbs that it serves. A resource without `watch` is not stored.
    pub verbs: Vec<&'static str>,
    /// Its subresources.
    pub subresources: Vec<Subresource>,
    /// Whether a PUT of a missing object creates it.
    pub create_on_update: bool,
    /// Whether a PUT may leave out the `resourceVersion`.
    pub unconditional_update: bool,
    /// Whether a DELETE answers with the object, and not with a Status.
    pub returns_deleted_object: bool,
}

/// A subresource, as discovery describes it.
#[derive(Debug, Clone, Copy)]
pub struct Subresource {
    /// The name in URLs: `status`.
    pub name: &'static str,
    /// The `apiVersion` of its bodies.
    pub api_version: &'static str,
    /// The kind of its bodies.
    pub kind: &'static str,
    /// The verbs that it serves.
    pub verbs: &'static [&'static str],
}

static RESOURCES: LazyLock<Vec<Resource>> = LazyLock::new(|| {
    let mut api_version = "";
    let mut resources = Vec::new();
    for line in include_str!("resources.txt").lines().filter(|line| !line.starts_with('#')) {
        match line.split(' ').collect::<Vec<_>>()[..] {
            [plural, kind, ref options @ ..] => {
                resources.push(Resource::new(api_version, plural, kind, options));
            }
            _ => api_version = line.trim_matches(['[', ']']),
        }
    }
    resources
});

impl Resource {
    fn new(
        api_version: &'static str,
        plural: &'static str,
        kind: &'static str,
        options: &[&'static str],
    ) -> Self {
        let values = |prefix| options.iter().filter_map(move |option| option.strip_prefix(prefix));
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        Self {
            api_version,
            group,
            version,
            kind,
            plural,
            namespaced: !options.contains(&"cluster"),
            short_names: values("short=").collect(),
            categories: values("category=").collect(),
            verbs: values("verbs=").next().unwrap_or(ALL_VERBS).split(',').collect(),
            subresources: values("+").map(|name| subresource(api_version, kind, name)).collect(),
            create_on_update: options.contains(&"create-on-update"),
            unconditional_update: !options.contains(&"conditional"),
            returns_deleted_object: options.contains(&"returns-object"),
        }
    }

    /// Returns every resource, in the order of discovery. A group's preferred version is first.
    pub fn all() -> &'static [Resource] {
        &RESOURCES
    }

    /// Returns the resource that a URL names.
    pub fn find(group: &str, version: &str, plural: &str) -> Option<&'static Resource> {
        RESOURCES.iter().find(|r| r.plural == plural && r.group == group && r.version == version)
    }

    /// Returns the resource of an object.
    pub fn of_kind(api_version: &str, kind: &str) -> Option<&'static Resource> {
        RESOURCES.iter().find(|r| r.kind == kind && r.api_version == api_version)
    }

    /// Returns the schema of its objects.
    pub fn message(&self) -> &'static Message {
        Message::of_kind(self.api_version, self.kind).expect("every resource's kind is built in")
    }

    /// Returns the resource in whose form the objects are stored. Events and autoscalers are
    /// served in two versions and stored in one.
    pub fn storage(&self) -> &'static Resource {
        let mut versions = RESOURCES.iter().filter(|other| other.kind == self.kind);
        versions.next().expect("a resource is in the table")
    }

    /// Returns a subresource by name.
    pub fn subresource(&self, name: &str) -> Option<&Subresource> {
        self.subresources.iter().find(|subresource| subresource.name == name)
    }
}

fn subresource(
    own_version: &'static str,
    own_kind: &'static str,
    name: &'static str,
) -> Subresource {
    const UPDATE: &[&str] = &["get", "patch", "update"];
    const CONNECT: &[&str] = &["create", "get"];
    const PROXY: &[&str] = &["create", "delete", "get", "patch", "update"];
    let (api_version, kind, verbs): (_, _, &[&str]) = match (name, own_kind) {
        ("scale", _) => ("autoscaling/v1", "Scale", UPDATE),
        ("eviction", _) => ("policy/v1", "Eviction", &["create"]),
        ("token", _) => ("authentication.k8s.io/v1", "TokenRequest", &["create"]),
        ("binding", _) => (own_version, "Binding", &["create"]),
        ("finalize", _) => (own_version, own_kind, &["update"]),
        ("log", _) => (own_version, own_kind, &["get"]),
        ("attach", _) => (own_version, "PodAttachOptions", CONNECT),
        ("exec", _) => (own_version, "PodExecOptions", CONNECT),
        ("portforward", _) => (own_version, "PodPortForwardOptions", CONNECT),
        ("proxy", "Node") => (own_version, "NodeProxyOptions", PROXY),
        ("proxy", "Pod") => (own_version, "PodProxyOptions", PROXY),
        ("proxy", _) => (own_version, "ServiceProxyOptions", PROXY),
        _ => (own_version, own_kind, UPDATE),
    };
    Subresource { name, api_version, kind, verbs }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_the_surface_of_the_release() {
        let subresources = Resource::all().iter().flat_map(|resource| &resource.subresources);
        assert_eq!((Resource::all().len(), subresources.clone().count()), (72, 49));
        assert!(subresources.clone().all(|s| Message::of_kind(s.api_version, s.kind).is_some()));
        assert!(Resource::all().iter().all(|resource| resource.message().name == resource.kind));
        let stored = |group, version, plural| {
            Resource::find(group, version, plural).map(|r| r.storage().api_version)
        };
        assert_eq!(stored("events.k8s.io", "v1", "events"), Some("v1"));
        assert_eq!(stored("autoscaling", "v1", "horizontalpodautoscalers"), Some("autoscaling/v2"));
    }
}
