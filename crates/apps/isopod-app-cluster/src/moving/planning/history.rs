//! Takes a project's earlier releases along to the cluster, so that `rollback` still reaches them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use isopod_client::api::apps::{Application as Record, Release, Source};
use isopod_command::output::short_id;
use isopod_compose_executor::{ServiceModel, load_source};
use isopod_kube_compose::{Files, Target, convert};
use isopod_transaction::history::is_usable;
use serde_json::Value;

use super::{Planner, Proposal};
use crate::compose::history::{History, ServiceRelease, Services, summarize};
use crate::compose::images::{config_of, split_tag};
use crate::compose::inputs::Inputs;
use crate::compose::rollout;
use crate::moving::record::Plan;
use crate::moving::translation::Translation;

/// A release of the engine, as the cluster is to record it.
pub(super) struct EarlierRelease {
    entry: Release,
    /// Its definitions, unless it cannot be brought along.
    converted: Option<Converted>,
}

#[derive(Default)]
struct Converted {
    services: Services,
    /// The Secrets and ConfigMaps of its mounts.
    stores: Vec<Value>,
    sources: BTreeMap<String, Source>,
    /// The names that its images get, each with the image.
    tags: BTreeMap<String, String>,
}

impl Planner<'_> {
    /// Converts the releases before the one that runs, and adds a row for each that stays behind.
    pub(super) async fn plan_history(
        &self,
        target: &Target,
        proposal: &mut Proposal,
    ) -> Result<()> {
        let Some(record) = &self.record else { return Ok(()) };
        let apps = self.engine.client.apps();
        let sources = apps.sources(&record.name).await?;

        let is_earlier = |release: &&Release| record.current.is_none_or(|now| release.number < now);
        for release in record.releases.iter().filter(is_earlier) {
            let mut converted = None;
            if is_usable(release) {
                match self.convert_release(record, release, &sources, target).await {
                    Ok(whole) => converted = Some(whole),
                    Err(error) => {
                        proposal.left_releases.0.insert(release.number, error.to_string());
                    }
                }
            }
            proposal.tags.extend(converted.iter().flat_map(|it| it.tags.clone()));
            proposal.earlier.push(EarlierRelease { entry: release.clone(), converted });
        }
        Ok(())
    }

    async fn convert_release(
        &self,
        record: &Record,
        release: &Release,
        sources: &BTreeMap<String, Source>,
        present: &Target,
    ) -> Result<Converted> {
        // The files come from this checkout, which has those of the release that runs.
        let has_same_files =
            record.current_release().is_some_and(|it| release.copies.is_subset(&it.copies));
        ensure!(has_same_files, "it has other files, which only the engine keeps");

        let mut converted = Converted::default();
        for id in BTreeSet::from_iter(release.services.values().map(|it| &it.source_id)) {
            let mut source = sources.get(id).context("an earlier isopod has made it")?.clone();
            ensure!(
                release.copies.is_empty() || source.directory == self.project.directory,
                "it was deployed from another checkout"
            );
            let project = load_source(&source)?;
            let own = || release.services.iter().filter(|(_, it)| it.source_id == *id);

            let mut target = present.clone();
            target.files = Files::default();
            let tags = self.pin_earlier_images(record, release, id, &mut target).await?;
            converted.tags.extend(tags);

            for component in convert(&project, &target)?.services {
                let Some((_, summary)) = own().find(|(name, _)| **name == component.name) else {
                    continue;
                };
                let service = ServiceRelease::of(&component);
                let has_completed = summary.is_job && !rollout::is_scheduled(&component);
                converted
                    .stores
                    .extend(component.objects.into_iter().filter(ServiceRelease::is_store));
                converted.services.insert(component.object_name, service.completed(has_completed));
            }
            Inputs::record(&mut source, &target, &[])?;
            converted.sources.insert(id.clone(), source);
        }
        Ok(converted)
    }

    /// Gives the target the images of a release's services that come from one source. Returns the
    /// names that those images get, each with the image's ID.
    async fn pin_earlier_images(
        &self,
        record: &Record,
        release: &Release,
        source_id: &str,
        target: &mut Target,
    ) -> Result<BTreeMap<String, String>> {
        let mut tags = BTreeMap::new();
        for (name, summary) in &release.services {
            if summary.source_id != source_id {
                continue;
            }
            let config = config_of(&self.engine.client.images().inspect(&summary.image_id).await?)?;
            target.image_configs.insert(name.clone(), config);
            let without_digest = summary.image.split('@').next().unwrap_or_default();
            let (repository, _tag) = split_tag(without_digest);
            let pinned = format!("{repository}:id-{}", short_id(&summary.image_id));

            // A service that has not changed since must not restart at a rollback.
            let now = record.current_release().and_then(|it| it.services.get(name));
            let is_unchanged = now
                .is_some_and(|now| now.image_id == summary.image_id && now.image == summary.image);
            if !is_unchanged {
                tags.insert(pinned.clone(), summary.image_id.clone());
                target.images.insert(name.clone(), pinned);
            }
        }
        Ok(tags)
    }

    /// Adds a row for each service that the checkout defines otherwise than the release that runs, as
    /// after a rollback. The move deploys the checkout's definition.
    pub(super) fn plan_changes(&self, rows: &mut BTreeSet<String>) {
        let Some(current) = self.record.as_ref().and_then(Record::current_release) else { return };
        for name in current.services.keys() {
            if self.project.service(name).is_some() && !self.defines_as_in(current, name) {
                rows.insert(format!(
                    "change\tservice {name}\tit gets this checkout's settings, not those of release {}",
                    current.number
                ));
            }
        }
    }

    /// Reports whether the checkout gives a service the definition that it has in a release.
    fn defines_as_in(&self, release: &Release, service: &str) -> bool {
        let Some(released) = release.services.get(service) else { return false };
        // One release may have services from SSH and services from a checkout on the server.
        std::iter::once(self.project).chain(&self.sent_project).any(|project| {
            let model = project.service(service).map(|it| ServiceModel::of(project, it));
            model.is_some_and(|it| it.config_hash == released.config_hash)
        })
    }

    /// Stores the earlier releases on the cluster. The move's own release follows them, in place of
    /// the one that runs.
    pub(super) async fn store_history(
        &self,
        earlier: Vec<EarlierRelease>,
        plan: &mut Plan,
    ) -> Result<()> {
        let client = &self.connection.client;
        let mut history = History::read(client, &self.query).await?;
        let Some(record) = &self.record else { return Ok(()) };
        // A history that the cluster has already is kept, since the release numbers could clash.
        if !history.application.releases.is_empty() {
            return Ok(());
        }
        history.application.id.clone_from(&record.id);

        let mut translation = Translation::default();
        for EarlierRelease { entry, converted } in &earlier {
            if let Some(converted) = converted {
                translation.learn(entry, &summarize(&converted.services));
            }
        }
        // The move deploys the checkout, which may be ahead of the release that runs.
        if let Some(current) = record.current_release() {
            let mut unchanged = summarize(&plan.services);
            let count = unchanged.len().max(current.services.len());
            unchanged.retain(|name, _| self.defines_as_in(current, name));
            translation.learn(current, &unchanged);
            plan.release = (unchanged.len() == count).then(|| current.clone());
        }

        for EarlierRelease { mut entry, converted } in earlier {
            let Some(Converted { services, stores, sources, .. }) = converted else {
                translation.apply(&mut entry);
                history.import(entry, None);
                continue;
            };
            for store in &stores {
                rollout::apply_object(client, store).await?;
            }
            for (id, source) in &sources {
                history.add_source(client, id, source).await?;
            }
            history.import(entry, Some(services));
        }
        history.save(client).await
    }
}
