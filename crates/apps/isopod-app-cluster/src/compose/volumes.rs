//! The volumes that a project already has on the cluster, which its next deployment must find.

use anyhow::{Context, Result, bail};
use isopod_kube_client::{Client, Object, Patch, Query, Resource};
use isopod_kube_compose::{
    ANONYMOUS_VOLUME, Application, IMAGE_VOLUMES, REPLACED_PATH, Target, VOLUME_NAME,
};
use isopod_kube_types::core::{PodSpec, Volume};
use isopod_kube_workload::object_name;
use serde_json::{Value, json};

use crate::lifecycle::{Controller, claim_name, host_path, view};

/// A project's claims and controllers.
pub(crate) struct Deployed {
    pub(crate) claims: Vec<Value>,
    pub(crate) controllers: Vec<Value>,
}

impl Deployed {
    pub(crate) async fn read(client: &Client, query: &Query) -> Result<Self> {
        // A release needs no right to kinds that it lacks, or to claims that an administrator has made.
        // A claim that cannot be listed counts as empty, so `data::check` refuses to switch to it.
        let list = async |resource: Resource| match client.list(&resource, query).await {
            Err(error) if error.code() == 403 => Ok(Vec::new()),
            listed => {
                listed.with_context(|| format!("cannot list the project's {}s", resource.kind))
            }
        };

        let mut controllers = Vec::new();
        for resource in super::removal::CONTROLLERS {
            controllers.extend(list(resource).await?);
        }
        Ok(Self { claims: list(Resource::PERSISTENT_VOLUME_CLAIMS).await?, controllers })
    }

    pub(crate) fn typed_controllers(&self) -> Vec<Controller> {
        self.controllers.iter().map(view).collect()
    }

    /// Adds what the conversion needs to know.
    pub(crate) fn describe(&self, target: &mut Target) -> Result<()> {
        for claim in &self.claims {
            let volume = claim.annotation(VOLUME_NAME).map(str::to_owned);
            target.claims.insert(claim.name().to_owned(), volume);
            let path = claim.annotation(REPLACED_PATH);
            target.replaced_paths.extend(path.map(|path| (path.into(), claim.name().to_owned())));
        }

        // A service whose paths were taken for unknown would start without their claims.
        for controller in self.typed_controllers() {
            let Some(text) = controller.metadata.annotations.get(IMAGE_VOLUMES) else { continue };
            let paths = serde_json::from_str(text).with_context(|| {
                format!("the annotation {IMAGE_VOLUMES} of {} is damaged", controller.metadata.name)
            })?;
            target.image_volumes.insert(controller.workload().to_owned(), paths);
        }
        Ok(())
    }

    /// Refuses to put a new, empty claim where a running service has kept data in its pod.
    ///
    /// That is so if the first release deployed it, or if its image was not known.
    pub(crate) fn check_no_data_is_left_behind(&self, application: &Application) -> Result<()> {
        let is_new = |claim: &&Value| self.claims.iter().all(|old| old.name() != claim.name());
        let new_claims = application.claims.values().filter(is_new);
        let controllers = self.typed_controllers();
        for (service, path) in
            new_claims.filter_map(|claim| claim.annotation(ANONYMOUS_VOLUME)?.split_once(':'))
        {
            let has_data_in_pod = |controller: &&Controller| {
                controller.workload() == object_name(service)
                    && controller.replicas() > 0
                    && !controller.metadata.annotations.contains_key(IMAGE_VOLUMES)
            };
            if let Some(Controller { metadata: old, .. }) = controllers.iter().find(has_data_in_pod)
            {
                bail!(
                    "{service} keeps {path} in its pod, and would start again with an empty volume there\n\
                     Save the data, for example with `isopod kubectl exec -n {} deploy/{} -- tar -c {path} >data.tar`. \
                     Then run `isopod down --cluster {service}`, and this command again.",
                    old.namespace,
                    old.name
                );
            }
        }
        Ok(())
    }

    /// Records their volumes' names on claims that lack them.
    pub(crate) async fn record_names(
        &self,
        client: &Client,
        application: &Application,
    ) -> Result<()> {
        for old in self.claims.iter().filter(|old| old.annotation(VOLUME_NAME).is_none()) {
            let new = application.claims.get(old.name());
            let Some(name) = new.and_then(|new| new.annotation(VOLUME_NAME)) else { continue };

            let path = Resource::PERSISTENT_VOLUME_CLAIMS.path(&old.key());
            let patch = json!({"metadata": {"annotations": {VOLUME_NAME: name}}});
            let patched = client.patch(&path, Patch::Merge, &patch).await;
            patched.with_context(|| format!("cannot annotate the claim {}", old.name()))?;
        }
        Ok(())
    }
}

/// Returns the names of the claims that a pod's spec mounts.
pub(super) fn claims_of(pod: &Value) -> impl Iterator<Item = String> {
    let volumes = view::<PodSpec>(pod).volumes.into_iter();
    volumes.filter_map(|volume| Some(volume.persistent_volume_claim?.claim_name))
}

/// Returns a claim or a host's path to which the pods of two controllers can both write.
pub(super) fn shared_storage(one: &Value, other: &Value) -> Option<String> {
    fn source(volume: &Volume) -> Option<&str> {
        claim_name(volume).or(host_path(volume))
    }

    let [one, other] = [one, other].map(view::<Controller>);
    let others = Vec::from_iter(other.written_volumes().filter_map(source));
    one.written_volumes().filter_map(source).find(|own| others.contains(own)).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use isopod_kube_workload::WORKLOAD_LABEL;

    use super::*;

    #[test]
    fn a_damaged_list_of_an_images_volumes_is_an_error() {
        let describe = |paths: &str| {
            let labels = json!({WORKLOAD_LABEL: "db"});
            let old =
                json!({"metadata": {"labels": labels, "annotations": {IMAGE_VOLUMES: paths}}});
            let mut target = Target::default();
            let deployed = Deployed { claims: Vec::new(), controllers: vec![old] };
            deployed.describe(&mut target).map(|()| target.image_volumes)
        };
        assert_eq!(describe(r#"["/d"]"#).unwrap()["db"], ["/d"]);
        assert!(describe("/d").is_err());
    }

    #[test]
    fn data_in_a_pod_is_not_replaced_by_an_empty_claim() {
        let claim = json!({"metadata": {"name": "c", "annotations": {ANONYMOUS_VOLUME: "db:/d"}}});
        let application =
            Application { claims: [("c".into(), claim.clone())].into(), ..Application::default() };

        for (service, replicas, annotations, claims, is_refused) in [
            ("db", 1, json!({}), vec![], true),
            ("db", 0, json!({}), vec![], false),
            ("web", 1, json!({}), vec![], false),
            ("db", 1, json!({IMAGE_VOLUMES: "[]"}), vec![], false),
            ("db", 1, json!({}), vec![claim], false),
        ] {
            let metadata = json!({"labels": {WORKLOAD_LABEL: service}, "annotations": annotations});
            let old = json!({"metadata": metadata, "spec": {"replicas": replicas}});
            let deployed = Deployed { claims, controllers: vec![old.clone()] };
            let verdict = deployed.check_no_data_is_left_behind(&application);
            assert_eq!(verdict.is_err(), is_refused, "{old}");
        }
    }
}
