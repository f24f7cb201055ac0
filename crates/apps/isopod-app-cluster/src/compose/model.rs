//! The model of a release on a cluster: the objects of each service.
//!
//! It only names the Secrets and ConfigMaps of the mounts and of secret variables, its stores. Those
//! never change, and stay as long as a release names them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use isopod_base::Digest;
use isopod_client::api::apps::ServiceSummary;
use isopod_compose::Condition;
use isopod_kube_client::{Client, Key, Object, Resource};
use isopod_kube_compose::Component;
use isopod_kube_types::core::{RestartPolicy, Volume, VolumeMount};
use isopod_kube_workload::object_name;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{removal, resource_of};
use crate::lifecycle::{Controller, view};
use crate::manifests::label;

const REPLICAS: &str = "/spec/replicas";

/// Services by the names of their objects.
pub(crate) type Services = BTreeMap<String, ServiceRelease>;

/// One service of a release.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ServiceRelease {
    pub(crate) service: String,
    /// The objects in the order of applying, without the stores.
    pub(crate) objects: Vec<Value>,
    /// The kinds and names of its stores.
    pub(super) stores: BTreeSet<(String, String)>,
    /// The names of the objects of the services that it waits for.
    #[serde(default)]
    pub(crate) dependencies: BTreeSet<String>,
    /// Whether its container, which is not restarted, was seen to end with success.
    #[serde(default)]
    pub(crate) has_completed: bool,
    /// Whether it is a Job only for its `restart: on-failure`, and may run for good.
    #[serde(default)]
    pub(super) is_worker: bool,
}

impl ServiceRelease {
    pub(crate) fn of(component: &Component) -> Self {
        let (stores, objects): (Vec<_>, Vec<_>) =
            component.objects.iter().cloned().partition(is_store);
        let dependencies = component.dependencies.iter().map(|it| object_name(&it.service));
        Self {
            service: component.name.clone(),
            objects,
            stores: stores.iter().map(identity).collect(),
            dependencies: dependencies.collect(),
            has_completed: false,
            is_worker: false,
        }
    }

    /// Like [`Self::of`], for one of an application's services, whose others may wait for it.
    pub(super) fn among(component: &Component, all: &[Component]) -> Self {
        let mut dependencies = all.iter().flat_map(|other| &other.dependencies);
        let is_awaited = dependencies
            .any(|it| it.service == component.name && it.condition == Condition::Completed);

        let mut release = Self::of(component);
        let restarts = view::<Controller>(release.controller()).pod().restart_policy.clone();
        release.is_worker = is_of(release.controller(), &Resource::JOBS)
            && restarts == Some(RestartPolicy::OnFailure)
            && !is_awaited;
        release
    }

    pub(crate) fn completed(self, has_completed: bool) -> Self {
        Self { has_completed, ..self }
    }

    /// Reports whether an object is a store.
    pub(crate) fn is_store(object: &Value) -> bool {
        is_store(object)
    }

    pub(crate) fn controller(&self) -> &Value {
        self.objects.last().unwrap_or(&Value::Null)
    }

    /// Reports whether applying it would run a one-off task, such as a migration.
    pub(crate) fn is_job(&self) -> bool {
        self.has_completed || is_of(self.controller(), &Resource::JOBS) && !self.is_worker
    }

    /// Reports whether a secret that both have differs. A store's name changes with its content.
    pub(super) fn has_other_secrets(&self, other: &Self) -> bool {
        let others = other.secret_volumes();
        let differs =
            |(path, volume): (&String, &Volume)| others.get(path).is_some_and(|it| it != volume);
        self.secret_volumes().iter().any(differs)
    }

    /// Returns its stores without that of its secret variables.
    pub(super) fn mounted_stores(&self) -> BTreeSet<&(String, String)> {
        let controller: Controller = view(self.controller());
        let pod = controller.pod();
        let variables = pod.init_containers.iter().chain(&pod.containers).flat_map(|it| &it.env);
        let sources = variables.filter_map(|it| it.value_from.as_ref()?.secret_key_ref.as_ref());
        let unmounted = BTreeSet::from_iter(sources.map(|it| &it.name));
        self.stores.iter().filter(|(_, name)| !unmounted.contains(name)).collect()
    }

    /// Returns the volumes of the service's `secrets`, without their names, by their paths.
    fn secret_volumes(&self) -> BTreeMap<String, Volume> {
        let controller: Controller = view(self.controller());
        let pod = controller.pod();
        let mounts = pod.containers.iter().flat_map(|container| &container.volume_mounts);
        let with_volume = |mount: &VolumeMount| {
            let mut volume = pod.volumes.iter().find(|volume| volume.name == mount.name)?.clone();
            volume.name.clear();
            Some((mount.mount_path.clone(), volume))
        };
        mounts
            .filter(|mount| mount.mount_path.starts_with("/run/secrets/"))
            .filter_map(with_volume)
            .collect()
    }

    /// Returns it with another number of replicas, if it has such a number.
    pub(crate) fn scaled(&self, replicas: Option<u32>) -> Self {
        let mut scaled = self.clone();
        let field = scaled.objects.last_mut().and_then(|it| it.pointer_mut(REPLICAS));
        if let (Some(field), Some(replicas)) = (field, replicas) {
            *field = replicas.into();
        }
        scaled
    }

    /// Returns its entry in the record. The hash leaves the replicas out: scaling is no release.
    pub(super) fn summary(&self) -> ServiceSummary {
        let controller: Controller = view(self.controller());
        let replicas = controller.spec.replicas.and_then(|count| u32::try_from(count).ok());
        let definition = Value::from(self.scaled(Some(0)).objects).to_string();
        ServiceSummary {
            image: controller.image().to_owned(),
            image_id: String::new(),
            config_hash: Digest::sha256(definition.as_bytes()).hex().to_owned(),
            replicas: replicas.unwrap_or(1),
            is_job: self.is_job(),
            ..ServiceSummary::default()
        }
    }

    /// Fails if it has an object that no conversion makes. A server applies it with all rights.
    pub(super) fn check_confined_to(&self, namespace: &str) -> Result<()> {
        for object in &self.objects {
            let is_known = removal::RESOURCES.iter().any(|resource| is_of(object, resource));
            ensure!(
                is_known && object.namespace() == namespace,
                "the stored release of {} has {}, which is none of a service's objects",
                self.service,
                label(object)
            );
        }
        Ok(())
    }

    /// Returns it ready to be applied, with its stores.
    pub(crate) async fn to_component(&self, client: &Client) -> Result<Component> {
        let mut objects = Vec::new();
        for (kind, name) in &self.stores {
            let resource = resource_of(&json!({"apiVersion": "v1", "kind": kind}))?;
            let key = Key::new(self.controller().namespace(), name);
            let Some(mut store) = client.find(&resource, &key).await?.filter(is_store) else {
                bail!("{}: its previous {kind} {name} was deleted", self.service);
            };

            let labels = store["metadata"]["labels"].take();
            store["metadata"] = json!({"name": name, "namespace": key.namespace, "labels": labels});
            objects.push(store);
        }
        objects.extend(self.objects.iter().cloned());

        let name = self.service.clone();
        Ok(Component { object_name: object_name(&name), name, objects, dependencies: Vec::new() })
    }
}

/// Returns the entries of a release's record, by the names of the services.
pub(crate) fn summarize(services: &Services) -> BTreeMap<String, ServiceSummary> {
    services.values().map(|it| (it.service.clone(), it.summary())).collect()
}

pub(super) fn is_of(object: &Value, resource: &Resource) -> bool {
    resource_of(object).is_ok_and(|own| own == *resource)
}

pub(super) fn is_store(object: &Value) -> bool {
    is_of(object, &Resource::SECRETS) || is_of(object, &Resource::CONFIG_MAPS)
}

/// Returns an object's kind and name.
pub(super) fn identity(object: &Value) -> (String, String) {
    (object["kind"].text().to_owned(), object.name().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(kind: &str, namespace: &str, replicas: u32, image: &str) -> ServiceRelease {
        let template = json!({"spec": {"containers": [{"image": image}]}});
        let object = json!({"apiVersion": if kind == "Pod" { "v1" } else { "apps/v1" },
            "kind": kind, "metadata": {"name": "web", "namespace": namespace},
            "spec": {"replicas": replicas, "template": template}});
        serde_json::from_value(json!({"service": "web", "objects": [object], "stores": []}))
            .unwrap()
    }

    #[test]
    fn the_hash_follows_the_definition_and_not_the_replicas() {
        let [one, scaled, rebuilt] = [(1, "a"), (3, "a"), (1, "b")]
            .map(|(replicas, image)| service("Deployment", "shop", replicas, image).summary());
        assert_eq!((scaled.replicas, scaled.image.as_str()), (3, "a"));
        assert_eq!(one.config_hash, scaled.config_hash);
        assert_ne!(one.config_hash, rebuilt.config_hash);
    }

    #[test]
    fn a_stored_release_cannot_reach_beyond_its_namespace_and_kinds() {
        assert!(service("Deployment", "shop", 1, "a").check_confined_to("shop").is_ok());
        assert!(service("Deployment", "kube-system", 1, "a").check_confined_to("shop").is_err());
        assert!(service("Pod", "shop", 1, "a").check_confined_to("shop").is_err());
    }

    #[test]
    fn only_a_changed_secret_counts_as_one() {
        let mounting = |path: &str, store: &str| {
            let mut release = service("Deployment", "shop", 1, "web");
            let pod = &mut release.objects[0]["spec"]["template"]["spec"];
            pod["containers"][0]["volumeMounts"] = json!([{"name": store, "mountPath": path}]);
            pod["volumes"] = json!([{"name": store, "secret": {"secretName": store}}]);
            release
        };
        let password = mounting("/run/secrets/password", "a");
        assert!(password.has_other_secrets(&mounting("/run/secrets/password", "b")));
        assert!(!password.has_other_secrets(&password));
        assert!(!password.has_other_secrets(&mounting("/run/secrets/token", "b")));
        assert!(
            !mounting("/etc/nginx.conf", "a").has_other_secrets(&mounting("/etc/nginx.conf", "b"))
        );
    }
}
