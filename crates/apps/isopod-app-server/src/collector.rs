//! Samples the engine's applications every minute for their timelines, and has their logs stored.

mod backups;
mod exits;
mod machine;
mod networks;
mod usage;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use isopod_app::{Application, Place};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_client::Client;
use isopod_client::api::proxy::ProxyTraffic;
use isopod_release::Directories;
use isopod_timeline::{Batch, Excerpt, MaintenancePages, Meter, Sample, Store};

use self::exits::Exits;
use crate::checkpoints::repeat;

const MINUTE: Duration = Duration::from_secs(60);
/// A page that polls must not cause a sync for each request.
const FRESH: Duration = Duration::from_secs(3);
/// A hanging engine or proxy must not hold up an answer for long.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(20);
/// The containers' own files have the lines meanwhile, and a search stores them first.
const LOGS_INTERVAL: Duration = Duration::from_secs(5 * 60);
const TIDY_INTERVAL: Duration = Duration::from_secs(3600);
const RECONNECT_PAUSE: Duration = Duration::from_secs(5);

/// The state between two samples.
#[derive(Default)]
pub(crate) struct Collector {
    sampler: tokio::sync::Mutex<Sampler>,
    exits: Mutex<Exits>,
    /// The samples that are not stored yet, as while the disk is full.
    batch: Mutex<Batch>,
}

/// The things that a sample has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    All,
    /// The use of resources takes a call for each container, for which an answer should not wait.
    RequestsAndEvents,
}

#[derive(Default)]
struct Sampler {
    last: Option<Instant>,
    /// The time of the last sample that had the use of resources.
    measured_at: Option<Instant>,
    meter: Meter,
    backups: backups::Watch,
    pages: MaintenancePages,
    machine: machine::Watch,
    networks: networks::Watch,
}

impl Collector {
    /// Does the work in time, for as long as the server runs.
    pub(crate) async fn attend(&self, data_root: &Path) -> Infallible {
        let engine = &Directories::engine();
        let store = Store::of(data_root);
        let sample = async || {
            let result = self.sample(engine, data_root, Extent::All).await;
            isopod_sys::allocator::trim_heap();
            tokio::time::sleep(isopod_timeline::rest_of_minute(Timestamp::now())).await;
            result
        };
        let tidy = async || {
            let store = store.clone();
            tokio::task::spawn_blocking(move || store.tidy(Timestamp::now().seconds())).await??;
            Ok(())
        };
        let store_logs = async || Ok(engine.apps().store_logs("").await?);
        let mut sizes = volumes::Schedule::default();
        let measure = async || sizes.measure(engine, &self.batch).await;

        tokio::select! {
            never = repeat(Duration::ZERO, "keep the timeline", sample) => never,
            never = repeat(RECONNECT_PAUSE, "follow the containers", async || exits::follow(engine, &self.exits).await) => never,
            never = repeat(MINUTE, "measure the volumes", measure) => never,
            never = repeat(LOGS_INTERVAL, "store the logs", store_logs) => never,
            never = repeat(TIDY_INTERVAL, "tidy the timeline", tidy) => never,
        }
    }

    /// Brings the stored timelines up to the present.
    pub(crate) async fn refresh(&self, engine: &Client, data_root: &Path) -> Result<()> {
        self.sample(engine, data_root, Extent::RequestsAndEvents).await
    }

    /// Returns an application's samples that could not be stored yet.
    pub(crate) fn unstored(&self, name: &str) -> Excerpt {
        Excerpt::of_batch(&lock(&self.batch), name)
    }

    /// Takes and stores a sample. One for an answer is left out if the last is fresh.
    async fn sample(&self, engine: &Client, data_root: &Path, extent: Extent) -> Result<()> {
        let mut sampler = self.sampler.lock().await;
        let is_fresh = sampler.last.is_some_and(|last| last.elapsed() < FRESH);
        let taken = match is_fresh && extent != Extent::All {
            true => Ok(Ok(Vec::new())),
            false => {
                let work = sampler.take(engine, self, extent);
                tokio::time::timeout(SAMPLE_TIMEOUT, work).await
            }
        };
        let backups = sampler.backups.look(data_root, &mut lock(&self.batch));
        let machine = sampler.machine.look(data_root, &mut lock(&self.batch));

        // Whatever a failed sample has gathered is stored too.
        Store::of(data_root).append(&mut lock(&self.batch)).context("cannot store the samples")?;
        for application in taken.context("the engine does not answer")?? {
            judge_release(data_root, &application)?;
        }
        backups.and(machine)
    }
}

impl Sampler {
    /// Adds a sample to the batch. Returns the applications that had failed requests, or are marked for them.
    async fn take(
        &mut self,
        engine: &Client,
        collector: &Collector,
        extent: Extent,
    ) -> Result<Vec<Application>> {
        let span = self.last.replace(Instant::now()).map(|last| last.elapsed()).unwrap_or_default();
        let time_s = isopod_timeline::middle_of(span, Timestamp::now());

        let applications = own_applications(engine).await?;
        let events = lock(&collector.exits).take(Timestamp::now().seconds());
        if applications.is_empty() {
            return Ok(Vec::new());
        }
        for (name, event) in events.into_iter().filter(|(name, _)| applications.contains_key(name))
        {
            lock(&collector.batch).push_event(&name, event);
        }

        if extent == Extent::All {
            let containers = usage::containers(engine, &applications).await?;
            let readings = usage::readings(engine, &containers).await;
            let mut restarts = lock(&collector.exits).take_restarts();
            restarts.retain(|(name, _), _| applications.contains_key(name));
            let span =
                self.measured_at.replace(Instant::now()).map(|it| it.elapsed()).unwrap_or_default();
            let measured_s = isopod_timeline::middle_of(span, Timestamp::now());
            self.meter.push(&mut lock(&collector.batch), (measured_s, span), readings, restarts);
            self.networks.look(&containers, measured_s, &mut lock(&collector.batch));
        }

        let mut traffic = engine.proxy().take_traffic().await.context("cannot ask the proxy")?;
        let batch = &mut *lock(&collector.batch);
        traffic.failures.retain(|it| applications.contains_key(owner_of(&it.service)));
        traffic.routes.retain(|route| applications.contains_key(owner_of(&route.service)));
        self.add_traffic(&traffic, time_s, batch);

        let failing = traffic.routes.iter().filter(|route| route.errors > 0);
        let failing = BTreeSet::from_iter(failing.map(|route| owner_of(&route.service)));
        let needs_judgement = |application: &Application| {
            failing.contains(application.name.as_str())
                || isopod_timeline::lasting_error_rise(application, time_s).is_some()
        };
        Ok(applications.into_values().filter(needs_judgement).collect())
    }

    fn add_traffic(&mut self, traffic: &ProxyTraffic, time_s: i64, batch: &mut Batch) {
        for route in &traffic.routes {
            let (name, errors) = (owner_of(&route.service), route.errors);
            let domain = if route.host.is_empty() { "*" } else { &route.host };
            let latencies = route.latencies.clone();
            batch.push(name, time_s, &Sample::Traffic { domain, errors, latencies });
            batch.push(name, time_s, &Sample::ClientErrors(domain, route.client_errors));
        }
        let failures = traffic.failures.iter();
        batch
            .push_failures(failures.map(|it| (owner_of(&it.service), it.time_s, &*it.description)));

        let closed = traffic.in_maintenance.iter().map(|service| owner_of(service).to_owned());
        self.pages.push(batch, time_s, &closed.collect());
    }
}

/// Marks an application's release if its errors have risen, and again once they have stopped.
fn judge_release(data_root: &Path, application: &Application) -> Result<()> {
    let now_s = Timestamp::now().seconds();
    if !isopod_timeline::needs_judgement(application, now_s) {
        return Ok(());
    }
    let range = isopod_timeline::lookback(now_s, now_s);
    let timeline = Store::of(data_root).timeline(&application.name, range)?;

    if let Some(mark) = isopod_timeline::judge(application, &timeline, now_s)
        && let Some(number) = application.current
    {
        tracing::warn!(application = application.name, release = number, "{mark}");
        let directories = Directories { data_root, run_directory: ".".as_ref() };
        isopod_release::mark_release(directories, &application.name, number, mark)?;
    }
    Ok(())
}

/// Returns the readable records of the applications that run on the engine.
async fn own_applications(engine: &Client) -> Result<BTreeMap<String, Application>> {
    let records = engine.apps().list_readable().await?.records;
    let own = records.into_iter().filter(|record| record.place == Place::Engine);
    Ok(own.map(|record| (record.name.clone(), record)).collect())
}

/// Returns the project of a route's `PROJECT/SERVICE`. A container outside compose has none.
fn owner_of(service: &str) -> &str {
    service.split_once('/').map_or("-", |(project, _)| project)
}
