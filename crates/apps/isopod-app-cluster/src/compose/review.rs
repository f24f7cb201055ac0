//! Gathers the facts for the review of a change on a cluster, and gets the consent to its losses.

use std::collections::BTreeSet;
use std::io::{IsTerminal, stderr, stdin};
use std::path::PathBuf;

use anyhow::{Result, ensure};
use isopod_app::{Application, Commit, Loss};
use isopod_app_checkout::Provenance;
use isopod_app_service::{
    Error as Refusal, claimed_images, compare_inputs, consent, is_named_by_folder,
    prevailing_source_id, pulled_images,
};
use isopod_client::api::apps::Source;
use isopod_compose_executor::{exposure, load_source, routes};
use isopod_kube_client::{Client, Object, Query};
use isopod_kube_workload::object_name;
use isopod_transaction::review::{self, Mount, Present, Proposal};

use super::data::{self, Mounts};
use super::release::domains_by_project;
use super::remains::Remains;
use super::volumes::Deployed;
use super::{History, Loaded, UpRequest, history, warn};
use crate::confirm;
use crate::engine::Engine;
use crate::server::Connection;

/// The review of an `up`. It is made before the build, again once the mounts are known, and a last
/// time under the lock, since a colleague may have deployed meanwhile.
pub(crate) struct Review {
    application: Application,
    /// The data of the application while it is down.
    idle_sources: BTreeSet<String>,
    /// The open installers, which are judged once the mounts are known.
    installers: BTreeSet<String>,
    present: Present,
    proposal: Proposal,
    accepted: BTreeSet<String>,
}

impl Review {
    /// Compares a project with the record, and publishes its private ports on the loopback address.
    pub(super) async fn begin(
        connection: &Connection,
        request: &UpRequest,
        Loaded { project, source, .. }: &mut Loaded,
    ) -> Result<Self> {
        let client = &connection.client;
        request.provenance.check_fetched(project, request.builds)?;
        request.provenance.check_copies(project)?;
        let query = request.address.query(&project.name);
        let history = History::read(client, &query).await?;
        let (application, idle_sources) = with_remains(client, &project.name, &history).await?;
        let files = Vec::from_iter(source.texts.keys().cloned());
        let (commit, lineage) = request.provenance.trace(&project.directory, &files)?;
        source.untracked = lineage.untracked;
        source.checkout = request.provenance.upload().map(|upload| upload.checkout.clone());

        let mut present = Present::default();
        let mut proposal = Proposal {
            // A cluster is nobody's laptop.
            is_sent: true,
            services: project.services.keys().chain(project.disabled.keys()).cloned().collect(),
            commit,
            ancestors: lineage.ancestors,
            pulled_images: pulled_images(project),
            // The conversion reports a mistake in them. Without domains, the review only asks more.
            domains: routes::domains(project).unwrap_or_default(),
            // A push names its application, and the folder is named after that.
            is_named_by_folder: !matches!(request.provenance, Provenance::Sent(..))
                && is_named_by_folder(source),
            ..Proposal::default()
        };
        let engine = Engine::of(&request.address)?;
        let is_promoted = request.provenance.upload().is_some_and(|it| it.promotion.is_some());
        if request.builds && !is_promoted && connection.node.is_some() && engine.is_there() {
            let services = Vec::from_iter(project.services.keys().cloned());
            proposal.claimed_images = claimed_images(&engine.client, project, &services).await?;
        }
        if proposal.concerns_neighbours(&application) {
            present.neighbours = neighbours(connection, &engine).await?;
        }
        let old = running_source(client, &history).await?;
        let is_open = open_ports(&history.application, old.as_ref());
        exposure::make_private(project, source, is_open).iter().for_each(warn);
        proposal.exposed_ports = exposure::exposed_ports(project);
        (present.inputs, proposal.inputs) = compare_inputs(old.as_ref(), source)?;

        // A release has its services under the names of their objects.
        let mut installers = exposure::open_installers(project)?;
        let current = application.current_release();
        installers
            .retain(|name| current.is_none_or(|it| !it.services.contains_key(&object_name(name))));

        let accepted = request.accepted.clone();
        let mut review =
            Self { application, idle_sources, installers, present, proposal, accepted };
        review.settle()?;
        Ok(review)
    }

    /// Gets the consent to losses that the record does not show.
    pub(super) fn add_losses(&mut self, losses: BTreeSet<Loss>) -> Result<()> {
        settle(&self.application.name, losses, &mut self.accepted)
    }

    pub(super) fn accepted(&self) -> &BTreeSet<String> {
        &self.accepted
    }

    pub(super) fn commit(&self) -> Option<Commit> {
        self.proposal.commit.clone()
    }

    /// Repeats the review with the mounts of the converted project. `unsent` are the empty paths whose
    /// files are in its commit.
    pub(super) async fn add_mounts(
        &mut self,
        client: &Client,
        query: &Query,
        deployed: &Deployed,
        mounts: Mounts,
        unsent: BTreeSet<String>,
    ) -> Result<()> {
        for (source, name) in data::foreign_writers(client, query, &mounts).await? {
            self.present.foreign.insert(source, Application::new(&name));
        }
        let Mounts { mut running, mut planned, sources, contested } = mounts;
        for mount in planned.iter_mut().filter(|mount| unsent.contains(&mount.source)) {
            mount.has_data = false;
        }

        let exists = |source: &&String| {
            source.starts_with('/')
                || deployed.claims.iter().any(|it| data::claim_source(it.name()) == **source)
        };
        running.extend(self.idle_sources.iter().filter(exists).map(|source| Mount {
            service: self.application.name.clone(),
            target: PathBuf::new(),
            source: source.clone(),
            has_data: true,
        }));

        self.present.mounts = running;
        self.proposal.mounts = planned;
        self.proposal.private_sources.clone_from(&sources);
        self.proposal.sources = sources;
        self.proposal.contested = contested;
        self.proposal.unsent = unsent;
        self.proposal.installers = std::mem::take(&mut self.installers);
        self.settle()
    }

    /// Fails if the record has changed so that the release has a loss to which nobody has consented.
    pub(super) fn confirm(&self, application: &Application) -> Result<()> {
        Ok(consent(review::release(application, &self.present, &self.proposal), &self.accepted)?)
    }

    fn settle(&mut self) -> Result<()> {
        self.add_losses(review::release(&self.application, &self.present, &self.proposal))
    }
}

/// Returns the records of the cluster's applications, and those on a node's engine. A user of one
/// namespace sees none.
async fn neighbours(connection: &Connection, engine: &Engine) -> Result<Vec<Application>> {
    let is_forbidden = |error: &anyhow::Error| {
        error.downcast_ref::<isopod_kube_client::Error>().is_some_and(|it| it.code() == 403)
    };
    let mut records = match history::all_records(&connection.client).await {
        Err(error) if is_forbidden(&error) => return Ok(Vec::new()),
        all => Vec::from_iter(all?.into_iter().flatten()),
    };

    // A cluster's record lacks the domains, by which two sites from one template differ.
    let mut domains = domains_by_project(&connection.client).await?;
    for record in &mut records {
        record.inventory.domains = domains.remove(&record.name).unwrap_or_default();
    }

    if connection.node.is_some() && engine.is_there() {
        records.extend(engine.client.apps().list_readable().await?.records);
    }
    Ok(records)
}

/// Returns the record by which a change is reviewed, and the data of an application that is down.
pub(super) async fn with_remains(
    client: &Client,
    project: &str,
    history: &History,
) -> Result<(Application, BTreeSet<String>)> {
    let remains = match history.application.releases.is_empty() {
        true => Remains::read(client, project, &history.query).await?,
        false => None,
    };
    Ok(remains.map_or_else(
        || (history.application.clone(), BTreeSet::new()),
        |it| (it.application, it.sources),
    ))
}

/// Fails unless `accepted` covers the losses, or the person at the terminal adds them to it.
pub(super) fn settle(
    name: &str,
    losses: BTreeSet<Loss>,
    accepted: &mut BTreeSet<String>,
) -> Result<()> {
    let open = match consent(losses, accepted) {
        Err(Refusal::Losses(open)) if stdin().is_terminal() && stderr().is_terminal() => open,
        outcome => return Ok(outcome?),
    };
    open.iter().for_each(|loss| warn(format!("{} ({})", loss.text, loss.id)));
    ensure!(confirm(&format!("Change {name} all the same?"))?, "nothing was changed");
    accepted.extend(open.into_iter().map(|loss| loss.id));
    Ok(())
}

pub(super) async fn running_source(client: &Client, history: &History) -> Result<Option<Source>> {
    match prevailing_source_id(&history.application) {
        Some(id) => history.source(client, id).await,
        None => Ok(None),
    }
}

/// Returns a function that reports whether a port may be open to the network now. Any may, if the
/// release that runs cannot be loaded.
fn open_ports(
    application: &Application,
    running: Option<&Source>,
) -> impl Fn(&str) -> bool + use<> {
    let is_down = application.current.is_none();
    let project = running.and_then(|source| load_source(source).ok());
    let exposed = project.as_ref().map(exposure::exposed_ports);
    move |port| !is_down && exposed.as_ref().is_none_or(|ports| ports.contains_key(port))
}
