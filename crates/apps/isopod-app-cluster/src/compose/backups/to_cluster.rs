//! Deploys the release of an engine's backup on the cluster. The caller has the application's lock,
//! and puts the data in place between [`ClusterDraft::prepare`] and the first start.

use anyhow::{Context, Result};
use isopod_app_service::Guidance;
use isopod_command::output::short_id;
use isopod_compose::Project;
use isopod_kube_client::{Client, Key, Query};
use isopod_kube_compose::{Application, Component, Files, Target, convert};
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::core::Node;
use serde_json::Value;

use super::super::history::ServiceRelease;
use super::super::images::{config_of, split_tag};
use super::super::inputs::{Inputs, narrow};
use super::super::placement::{self, SELECTED_NODE};
use super::super::release::{self, Change};
use super::super::rollout::{self, Options};
use super::super::volumes::Deployed;
use super::super::{certificates, data, data_node, namespace_object, new_target};
use super::{Crossing, record};

/// A saved release whose claims exist, and of which nothing runs yet.
pub struct ClusterDraft<'a> {
    client: &'a Client,
    query: Query,
    change: Change,
    application_id: String,
    /// The controllers of all its services.
    pub controllers: Vec<Value>,
}

impl<'a> ClusterDraft<'a> {
    /// Converts the release, and creates the claims that it lacks on `node`, whose engine is `engine`.
    pub async fn prepare(
        client: &'a Client,
        engine: &isopod_client::Client,
        node: &str,
        namespace: &str,
        crossing: Crossing<'_>,
    ) -> Result<Self> {
        let (saved, source) = crossing.record.release()?;
        let mut source = source.clone();
        let query = super::query(&source.name, namespace);

        // The data goes where the cluster has it now.
        let locations = data::read(client, &query, &source.name).await?;
        source.data.extend(locations.into_iter().map(|(relative, it)| (relative, it.path)));
        let mut project = record::load(&source)?;
        let scale = scale_entries(crossing, &project);
        narrow(&mut project, &[], &scale)?;

        let mut target = describe_cluster(client, &query, node, &project).await?;
        target.files = Files::staged_in(crossing.files);
        pin_images(engine, &project, crossing, &mut target).await?;
        let mut application = convert(&project, &target)?;
        release::check_domains(client, &project.name, &application).await?;

        placement::keep_together(client, &mut application, &query, target.local_node.as_deref())
            .await?;
        select_node(&mut application, node);
        rollout::prepare(client, &namespace_object(namespace, &project.name), &application, &query)
            .await?;
        data::record(client, &query, &project, &source.data, &application).await?;
        let objects = application.services.iter().flat_map(|component| &component.objects);
        for store in objects.filter(|object| ServiceRelease::is_store(object)) {
            rollout::apply_object(client, store).await?;
        }
        Inputs::record(&mut source, &target, &scale)?;

        let controllers = application.services.iter().map(rollout::controller).cloned().collect();
        let mut change = starting_only(application, crossing, saved);
        change.built_images = target.images.into_values().collect();
        change.image_node = target.local_node;
        change.commit.clone_from(&saved.commit);
        change.origin = Some((project, source));
        let application_id = crossing.record.application.id.clone();
        Ok(Self { client, query, change, application_id, controllers })
    }

    /// Starts one service ahead of the others, by the name of its objects, so that it can load a dump.
    pub async fn start(&self, name: &str) -> Result<()> {
        let mut services = self.change.application.services.iter();
        let own = services.find(|it| it.object_name == name).context("it was not running")?;
        let component = Component {
            name: own.name.clone(),
            object_name: name.to_owned(),
            objects: own.objects.clone(),
            dependencies: Vec::new(),
        };

        let alone = Application { services: vec![component], ..Application::default() };
        rollout::deploy(self.client, &alone, &self.query, &Options::default(), &Guidance::default())
            .await
    }

    /// Starts the services as a new release, and waits for its verdict.
    pub async fn release(&self) -> Result<()> {
        release::data::adopt(
            self.client,
            &self.query,
            &self.application_id,
            &self.change,
            &Options::default(),
        )
        .await
    }
}

/// Returns an entry of `--scale` for each service that had several replicas, or whose file asks for
/// several.
fn scale_entries(crossing: Crossing<'_>, project: &Project) -> Vec<String> {
    let asks_for_several = |name: &str| project.services.get(name).is_some_and(|it| it.scale() > 1);
    let scaled = crossing.running.iter().filter(|(name, count)| match **count {
        0 => false,
        1 => asks_for_several(name),
        _ => true,
    });
    scaled.map(|(name, count)| format!("{name}={count}")).collect()
}

/// Assigns the claims without a node to `node`. The scheduler would do that for their first pod, but
/// the data must be in the volumes before any pod starts.
fn select_node(application: &mut Application, node: &str) {
    for claim in application.claims.values_mut() {
        let selected = &mut claim["metadata"]["annotations"][SELECTED_NODE];
        if selected.is_null() {
            *selected = node.into();
        }
    }
}

async fn describe_cluster(
    client: &Client,
    query: &Query,
    node: &str,
    project: &Project,
) -> Result<Target> {
    let node: Node = objects::get(client, &Key::new("", node)).await?;
    let deployed = Deployed::read(client, query).await?;

    let mut target = new_target(query);
    target.local_node = node.label("kubernetes.io/hostname").map(str::to_owned);
    target.data_node = data_node(client, &project.name, query).await?;
    deployed.describe(&mut target)?;
    data::pin(client, query, &deployed, project, &mut target).await?;
    certificates::read_stored(client, project, query, &mut target).await?;
    Ok(target)
}

/// Names each image after its ID. Its own name may mean a later one, which could upgrade the data.
async fn pin_images(
    engine: &isopod_client::Client,
    project: &Project,
    crossing: Crossing<'_>,
    target: &mut Target,
) -> Result<()> {
    for (name, service) in &project.services {
        let Some(id) = crossing.image_ids.get(name) else { continue };
        let image = project.image_of(service);
        let repository = split_tag(image.split('@').next().unwrap_or_default()).0;
        let pinned = format!("{repository}:id-{}", short_id(id));
        engine.images().tag(id, &pinned).await?;

        let config = config_of(&engine.images().inspect(id).await?)?;
        target.image_configs.insert(name.clone(), config);
        target.images.insert(name.clone(), pinned);
    }
    Ok(())
}

/// Returns the change that starts the services that were running, and the schedules. Jobs do not run
/// again, since the restored data has their results.
fn starting_only(
    mut application: Application,
    crossing: Crossing<'_>,
    saved: &isopod_client::api::apps::Release,
) -> Change {
    let all = std::mem::take(&mut application.services);
    let mut change = Change::new(application);
    change.removes_orphans = true;

    for mut component in all {
        if crossing.running.contains_key(&component.name) || rollout::is_scheduled(&component) {
            component.dependencies.retain(|it| crossing.running.contains_key(&it.service));
            change.application.services.push(component);
        } else {
            let is_job = saved.services.get(&component.name).is_some_and(|it| it.is_job);
            change.idle.insert(
                component.object_name.clone(),
                ServiceRelease::of(&component).completed(is_job),
            );
        }
    }
    change
}
