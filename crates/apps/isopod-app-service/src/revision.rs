//! The difference that other variables make to a released project. It does no IO.

use std::collections::{BTreeMap, BTreeSet};

use isopod_app::{Source, StoredVariables};
use isopod_compose::{Kind, Node, Project, Service};
use isopod_compose_executor::load_source;

use crate::begin::Deployment;
use crate::error::Error;

/// The field by which a mount, secret or config names the copy of its file.
const COPY_FIELD: &str = "x-isopod-copy";
/// The fields that a variable may change for a limited key or a preview. Any other might give the
/// service privileges or other people's data, which only a deployment checks.
const HARMLESS_FIELDS: [&str; 15] = [
    "build",
    "command",
    "cpus",
    "deploy.replicas",
    "entrypoint",
    "environment",
    "healthcheck",
    "image",
    "mem_limit",
    "ports",
    "scale",
    "user",
    "x-isopod.allow",
    "x-isopod.basic_auth",
    "x-isopod.domain",
];
/// The fields of a secret or a config that such a variable may change.
const HARMLESS_SECRET_FIELDS: [&str; 2] = ["content", "x-isopod-revision"];

/// One source of the current release, loaded with its own variables and with the new ones.
pub struct Revision {
    /// The source, with the new variables.
    pub source: Source,
    /// The project as it was released.
    pub before: Project,
    /// The project with the new variables.
    pub after: Project,
    /// The services of the release that this source defines.
    pub services: BTreeSet<String>,
    /// The subset of `services` whose containers differ between `before` and `after`.
    pub changed: BTreeSet<String>,
}

impl Revision {
    /// Loads `source` with its stored variables and with `variables`, and compares the `services`.
    /// If `is_confined`, a change outside the harmless fields is refused.
    pub(crate) fn new(
        mut source: Source,
        services: BTreeSet<String>,
        variables: &StoredVariables,
        is_confined: bool,
    ) -> Result<Self, Error> {
        let load = |source: &Source| load_source(source).map_err(|it| Error::Invalid(it.into()));
        let before = load(&source)?;
        source.stored.clone_from(variables);
        let after = load(&source)?;
        if !before.services.keys().eq(after.services.keys()) {
            return Err(Error::NeedsDeployment("enables other services".to_owned()));
        }

        let mut changed = BTreeSet::new();
        for name in &services {
            let (Some(old), Some(new)) = (before.service(name), after.service(name)) else {
                return Err(Error::NoSource { service: name.clone() });
            };
            let differs = |ignored: &[&str], ignored_in_secrets: &[&str]| {
                let old = Definition::of(&before, old, ignored, ignored_in_secrets);
                old != Definition::of(&after, new, ignored, ignored_in_secrets)
            };

            if is_confined && differs(&HARMLESS_FIELDS, &HARMLESS_SECRET_FIELDS) {
                let what = format!("alters more of {name} than a limited key or a preview may");
                return Err(Error::NeedsDeployment(what));
            }
            if differs(&["build", "develop"], &[]) {
                changed.insert(name.clone());
            }
        }
        Ok(Self { source, before, after, services, changed })
    }

    /// Returns the revised project as the origin of its services in a new release.
    pub(crate) fn into_deployment(self) -> Deployment {
        Deployment { project: self.after, source: Some(self.source), services: self.services }
    }

    /// Returns the services whose builds use a changed variable.
    pub(crate) fn with_other_builds(&self) -> impl Iterator<Item = &String> {
        self.services.iter().filter(|name| {
            let [old, new] = [&self.before, &self.after].map(|it| it.service(name)?.at("build"));
            old != new
        })
    }

    /// Returns a service's new image, if the change names another.
    #[must_use]
    pub fn new_image(&self, service: &str) -> Option<String> {
        let image = |project: &Project| Some(project.image_of(project.service(service)?));
        image(&self.after).filter(|new| Some(new) != image(&self.before).as_ref())
    }

    /// Returns each changed service with its new number of replicas, if that differs, as entries of
    /// [`Changes`](isopod_transaction::plan::Changes).
    pub(crate) fn changes(&self) -> impl Iterator<Item = (String, Option<u32>)> {
        self.changed.iter().map(|name| (name.clone(), self.new_scale(name)))
    }

    /// Returns a service's new number of replicas, if the change gives it another.
    fn new_scale(&self, service: &str) -> Option<u32> {
        let scale = |project: &Project| project.service(service).map(Service::scale);
        scale(&self.after).filter(|new| Some(*new) != scale(&self.before))
    }

    /// Makes the change to a service of `running`, which is the project as a runtime has stored it.
    ///
    /// Only what the variables alter is touched. The rest keeps what the client has added to it
    /// from files that the server lacks, such as copies and seccomp profiles.
    ///
    /// # Errors
    /// The change names another file than the one that was copied.
    pub fn carry_over(&self, name: &str, running: &mut Project) -> Result<(), Error> {
        let (Some(old), Some(new)) = (self.before.service(name), self.after.service(name)) else {
            return Err(Error::NoSource { service: name.to_owned() });
        };
        let needs_file = || Error::NeedsDeployment(format!("gives {name} another file"));
        if old.at("security_opt") != new.at("security_opt") {
            return Err(needs_file());
        }

        let own = running.services.get_mut(name).or(running.disabled.get_mut(name));
        let own = own.ok_or_else(|| Error::NoSource { service: name.to_owned() })?;
        own.node = merge(&old.node, &new.node, &own.node).ok_or_else(needs_file)?;

        let Self { before, after, .. } = self;
        for (section, old_resources, new_resources, own_resources) in [
            ("networks", &before.networks, &after.networks, &mut running.networks),
            ("volumes", &before.volumes, &after.volumes, &mut running.volumes),
            ("secrets", &before.secrets, &after.secrets, &mut running.secrets),
            ("configs", &before.configs, &after.configs, &mut running.configs),
        ] {
            for (key, resource) in new_resources.iter().filter(|(key, _)| new.uses(section, key)) {
                let merged = match (old_resources.get(key), own_resources.get(key)) {
                    (Some(old), Some(own)) => merge(old, resource, own).ok_or_else(needs_file)?,
                    _ if resource.get("file").is_some() => return Err(needs_file()),
                    _ => resource.clone(),
                };
                own_resources.insert(key.clone(), merged);
            }
        }
        Ok(())
    }
}

/// A service with the networks, volumes, secrets and configs that it uses. Equal definitions give
/// equal containers.
#[derive(PartialEq)]
struct Definition {
    service: Node,
    resources: BTreeMap<(&'static str, String), Node>,
}

impl Definition {
    /// Leaves out the fields `ignored` of the service, and `in_secrets` of its secrets and configs.
    fn of(project: &Project, service: &Service, ignored: &[&str], in_secrets: &[&str]) -> Self {
        let mut resources = BTreeMap::new();
        for (section, all, ignored) in [
            ("networks", &project.networks, &[][..]),
            ("volumes", &project.volumes, &[]),
            ("secrets", &project.secrets, in_secrets),
            ("configs", &project.configs, in_secrets),
        ] {
            for (key, node) in all.iter().filter(|(key, _)| service.uses(section, key)) {
                resources.insert((section, key.clone()), without(node, ignored));
            }
        }
        Self { service: without(&service.node, ignored), resources }
    }
}

/// Returns a node without the fields at some dotted paths.
fn without(node: &Node, paths: &[&str]) -> Node {
    let mut node = node.clone();
    for path in paths {
        let (parent, field) = path.rsplit_once('.').unwrap_or(("", path));
        node.visit(parent, &mut |parent| drop(parent.remove(field)));
    }
    node
}

/// A three-way merge: applies the difference between `old` and `new` to `own`.
///
/// `old` and `new` are one node loaded with the old and the new variables. `own` is that node as
/// the runtime has stored it, with the fields that the client has added, which are kept.
///
/// Returns `None` if the change would point a copied file at another path or lose its copy. The
/// server lacks the client's files, so it cannot make another copy.
fn merge(old: &Node, new: &Node, own: &Node) -> Option<Node> {
    if old == new {
        return Some(own.clone());
    }
    let has_other_path = ["source", "file"].iter().any(|field| old.get(field) != new.get(field));
    if own.get(COPY_FIELD).is_some() && has_other_path {
        return None;
    }

    let kind = match (&old.kind, &new.kind, &own.kind) {
        (Kind::Map(_), Kind::Map(fields), Kind::Map(own_fields)) => {
            let mut merged = Vec::new();
            for (key, value) in fields {
                let value = match (old.get(key), own.get(key)) {
                    (Some(old), Some(own)) => merge(old, value, own)?,
                    _ => value.clone(),
                };
                merged.push((key.clone(), value));
            }
            let is_added = |key: &str| old.get(key).is_none() && new.get(key).is_none();
            merged.extend(own_fields.iter().filter(|(key, _)| is_added(key)).cloned());
            Kind::Map(merged)
        }
        // Items have no keys, so they can be matched only by position.
        (Kind::List(olds), Kind::List(news), Kind::List(owns))
            if olds.len() == news.len() && olds.len() == owns.len() =>
        {
            let triples = olds.iter().zip(news).zip(owns);
            Kind::List(
                triples.map(|((old, new), own)| merge(old, new, own)).collect::<Option<_>>()?,
            )
        }
        // Anything else is replaced as a whole, which would drop the copies that its items name.
        _ if own.items().iter().any(|item| item.get(COPY_FIELD).is_some()) => return None,
        _ => new.kind.clone(),
    };
    Some(Node { kind, ..new.clone() })
}

#[cfg(test)]
mod tests {
    use isopod_app::Variable;

    use super::*;

    fn revise(fields: &str, value: &str, is_confined: bool) -> Result<Revision, Error> {
        let compose = format!("services: {{db: {{image: db}}, web: {{image: web, {fields}}}}}");
        let source = Source {
            name: "shop".to_owned(),
            directory: "/shop".into(),
            start_directory: "/shop".into(),
            compose_files: vec!["/shop/compose.yaml".into()],
            texts: [("/shop/compose.yaml".into(), compose)].into(),
            absent: ["/shop/.env".into()].into(),
            ..Source::default()
        };
        let variable =
            Variable { value: value.into(), revision: "1".into(), ..Variable::default() };
        let services = ["db", "web"].map(String::from).into();
        Revision::new(source, services, &[("V".to_owned(), variable)].into(), is_confined)
    }

    #[test]
    fn a_limited_key_gains_nothing_through_a_variable() {
        for (fields, value, is_allowed) in [
            ("environment: [V], command: 'run ${V:-a}'", "b", true),
            ("privileged: '${V:-false}'", "true", false),
            ("volumes: ['${V:-./site}:/site:ro']", "/etc", false),
            ("network_mode: '${V:-none}'", "host", false),
            ("labels: ['${V:-a}=b']", "isopod.proxy.domain", false),
            ("x-isopod: {domain: '${V:-a.test}'}", "b.test", true),
            ("x-isopod: {domain: a.test, certificate: '${V:-}'}", "/key", false),
        ] {
            assert_eq!(revise(fields, value, true).is_ok(), is_allowed, "{fields}");
            let changed = revise(fields, value, false).unwrap().changed;
            assert_eq!(Vec::from_iter(changed), ["web"], "{fields}");
        }
    }

    #[test]
    fn a_change_keeps_the_copies_of_files_or_is_refused() {
        let carried = |fields: &str| {
            let revision = revise(fields, "new", false).unwrap();
            let mut running = revision.before.clone();
            running.services.get_mut("web").unwrap().node.visit("volumes.*", &mut |mount| {
                mount.set(COPY_FIELD, Node { kind: Kind::Text("copy".into()), ..mount.clone() });
            });
            revision
                .carry_over("web", &mut running)
                .map(|()| running.services["web"].node.to_json())
        };

        let web = carried("environment: [V], volumes: ['./a:/${V:-a}:ro']").unwrap();
        assert_eq!(web["environment"]["V"], "new");
        assert_eq!(web["volumes"][0]["target"], "/new");
        assert_eq!(web["volumes"][0][COPY_FIELD], "copy");
        assert!(carried("volumes: ['./${V:-a}:/a:ro']").is_err());
    }
}
