//! Brings the record up to date with containers that no transaction has made.
//!
//! `compose up` and earlier versions of isopod change containers themselves, and leave each one's
//! definition, and that of its predecessor, in its annotations. Those become releases here.

use std::collections::BTreeMap;

use isopod_app::verdict::healths;
use isopod_app::{Application, Author, Inventory, Origin, Outcome, Release};
use isopod_app_service::{self as service, Deployment, Runtime};
use isopod_compose_executor::{Model, read_recorded};
use isopod_transaction::baseline::Findings;
use isopod_transaction::history;

use super::Worker;
use crate::engine::{Survey, describes, summarize};
use crate::error::Result;
use crate::site::EngineSite;

impl Worker<'_> {
    /// Returns the record, brought up to date with the containers, and a survey of the containers.
    ///
    /// `hints` is the project as the client has it. The models of adopted releases are saved here,
    /// but the caller must save the record.
    pub(super) async fn adopt(
        &self,
        author: &Author,
        hints: &Model,
    ) -> Result<(Application, Survey)> {
        let mut application = self.store.load()?;
        let survey = self.engine.survey().await?;
        for (service, deployed) in &survey {
            tracing::debug!(service, deployed.replicas, "found a service's containers");
        }
        let current = application.current_release().filter(|release| release.is_kept).cloned();

        let is_known = current.as_ref().is_some_and(|release| {
            describes(release, &survey)
                && survey.keys().all(|name| release.services.contains_key(name))
        });
        if survey.is_empty() {
            application.current = None;
        } else if !is_known {
            self.adopt_containers(&mut application, current, &survey, author, hints).await?;
        }

        // A client can scale a service without a release, so take the counts from the containers.
        let current = application.current;
        for release in application.releases.iter_mut().filter(|it| Some(it.number) == current) {
            for (name, summary) in &mut release.services {
                summary.replicas = survey.get(name).map_or(summary.replicas, |it| it.replicas);
            }
        }
        Ok((application, survey))
    }

    /// Like [`Self::adopt`], but also judges the containers' health, as the baseline of a change.
    pub(super) async fn assess(
        &self,
        author: &Author,
        hints: &Model,
    ) -> Result<(Application, Survey, Findings)> {
        let (mut application, survey) = self.adopt(author, hints).await?;
        let findings = service::assess(&mut EngineSite::new(self), &mut application).await?;
        Ok((application, survey, findings))
    }

    /// Gives the services of the current release their policies and sources.
    pub(super) async fn describe_current(
        &self,
        application: &mut Application,
        deployments: Vec<Deployment>,
    ) -> Result<()> {
        let Some(current) = application.current_release() else { return Ok(()) };
        let number = current.number;
        let mut services = current.services.clone();
        // Without a deployment, unchanged services take their descriptions from the previous release.
        let before = application.releases.iter().rfind(|it| it.number < number && it.is_kept);
        let preferred = if deployments.is_empty() { before.map(|it| it.number) } else { None };

        let mut site = EngineSite::new(self);
        service::describe(&mut site, application, preferred, &mut services, deployments).await?;
        if let Some(current) = application.releases.iter_mut().find(|it| it.number == number) {
            current.services = services;
        }
        Ok(())
    }

    /// Judges a release that nobody has waited for, before a client replaces its containers.
    pub(super) async fn assess_for_client(&self) -> Result<()> {
        let Some(mut application) = self.store.find()? else { return Ok(()) };
        let unchecked = application.current_release().filter(|it| it.outcome == Outcome::Unchecked);
        let Some(release) = unchecked else { return Ok(()) };

        if describes(release, &self.engine.survey().await?) {
            let observation = EngineSite::new(self).observe().await?;
            history::judge_current(&mut application, &healths(&observation));
            self.store.save(&application)?;
        }
        Ok(())
    }

    /// Adds the containers' definitions to the history as a release, unless `current` has them.
    async fn adopt_containers(
        &self,
        application: &mut Application,
        current: Option<Release>,
        survey: &Survey,
        author: &Author,
        hints: &Model,
    ) -> Result<()> {
        let recorded = read_recorded(self.engine.client, &application.name).await?;
        let known = current.as_ref().map(|it| self.store.model(it.number)).transpose()?;
        let known = known.unwrap_or_default();

        let model = model_of_containers(survey, &known, hints, &recorded.current);

        // Containers that another tool has made, or that are gone, make no release.
        if model.services.is_empty() {
            application.current = None;
            return Ok(());
        }
        let is_recorded = current.is_some_and(|release| {
            describes(&release, survey)
                && model.services.keys().all(|name| release.services.contains_key(name))
        });
        if is_recorded {
            return Ok(());
        }

        // The containers' predecessors become a release only at the start of a history.
        let previous = if application.releases.is_empty() { recorded.previous } else { None };
        for mut model in previous.into_iter().chain([model]) {
            add_missing_variables(&mut model, hints);
            add_missing_variables(&mut model, &known);
            let replicas = survey.iter().map(|(name, it)| (name.clone(), it.replicas)).collect();
            let release = Release {
                author: author.clone(),
                origin: Origin::Adopted,
                outcome: Outcome::Unchecked,
                services: summarize(&application.name, &model, &replicas),
                copies: model.copies(),
                ..Release::default()
            };

            let number = history::push(application, release);
            self.store.save_model(number, &model)?;
            application.current = Some(number);
            tracing::debug!(release = number, "adopted the containers as a release");
        }
        self.describe_current(application, Vec::new()).await
    }
}

/// Returns the definitions of the services that have containers.
///
/// They come from the `known` release or the client's `hints` if the hash matches, and otherwise from
/// the containers' annotations. Annotations come last, since they lack the order of the fields, on
/// which the hash depends.
fn model_of_containers(survey: &Survey, known: &Model, hints: &Model, annotated: &Model) -> Model {
    let base = if hints.services.is_empty() { annotated } else { hints };
    let mut model = Model { services: BTreeMap::new(), ..base.clone() };
    for (name, observed) in survey {
        let mut definitions = [known, hints].into_iter().filter_map(|it| it.services.get(name));
        let exact = definitions.find(|it| it.config_hash == observed.config_hash);
        let Some(definition) = exact.or(annotated.services.get(name)) else { continue };

        let mut definition = definition.clone();
        definition.config_hash.clone_from(&observed.config_hash);
        definition.image_id.clone_from(&observed.image_id);
        definition.is_enabled = true;
        model.services.insert(name.clone(), definition);
    }
    model
}

/// Gives a model the values of secrets that it needs and lacks, as far as `source` has them.
pub(crate) fn add_missing_variables(model: &mut Model, source: &Model) {
    for name in model.needed_variables() {
        if let Some(value) = source.variables.get(&name) {
            model.variables.entry(name).or_insert_with(|| value.clone());
        }
    }
}

/// Adds the files, data and domains of a `new` release to an inventory, and removes nothing, since
/// the release may still fail.
pub(super) fn widen(inventory: &mut Inventory, new: &Inventory) {
    let Inventory { directory, is_remote, files, volumes, binds, domains, data: _, named_files: _ } =
        new.clone();
    // A path that has a location already keeps it.
    let mut data = new.data_paths();
    data.extend(inventory.data_paths());
    inventory.data = data;

    // The running release's directory stays, since the data is still there if the new release fails.
    if inventory.directory.as_os_str().is_empty() {
        inventory.directory = directory;
        inventory.is_remote = is_remote;
    }
    // Paths of two machines do not mix.
    if inventory.is_remote == is_remote {
        inventory.files.extend(files);
    }
    inventory.volumes.extend(volumes);
    inventory.binds.extend(binds);
    inventory.domains.extend(domains);
}
