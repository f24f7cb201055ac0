//! Samples the engine's applications every minute for their timelines, and has their logs stored.

mod backups;
mod exits;
mod usage;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use isopod_app::{Application, Place};
use isopod_app_api::timeline::{TimelineEvent, TimelineEventKind};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_client::Client;
use isopod_client::api::proxy::ProxyTraffic;
use isopod_release::Directories;
use isopod_timeline::{Batch, Sample, Store};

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

#[derive(Default)]
struct Sampler {
    last: Option<Instant>,
    meter: usage::Meter,
    backups: backups::Watch,
    /// The applications that show the maintenance page. `None` until the proxy has answered.
    in_maintenance: Option<BTreeSet<String>>,
}

impl Collector {
    /// Does the work in time, for as long as the server runs.
    pub(crate) async fn attend(&self, data_root: &Path) -> Infallible {
        let engine = &Directories::engine();
        let store = Store::of(data_root);
        let sample = async || {
            let result = self.sample(engine, data_root, Duration::ZERO).await;
            tokio::time::sleep(rest_of_minute()).await;
            result
        };
        let tidy = async || {
            let store = store.clone();
            tokio::task::spawn_blocking(move || store.tidy(Timestamp::now().seconds())).await??;
            isopod_sys::allocator::trim_heap();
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
        self.sample(engine, data_root, FRESH).await
    }

    /// Takes and stores a sample, unless the last one is younger than `age_min`.
    async fn sample(&self, engine: &Client, data_root: &Path, age_min: Duration) -> Result<()> {
        let mut sampler = self.sampler.lock().await;
        let taken = match sampler.last.is_some_and(|last| last.elapsed() < age_min) {
            true => Ok(Ok(Vec::new())),
            false => {
                let work = sampler.take(engine, self);
                tokio::time::timeout(SAMPLE_TIMEOUT, work).await
            }
        };
        let backups = sampler.backups.look(data_root, &mut lock(&self.batch));

        // Whatever a failed sample has gathered is stored too.
        Store::of(data_root).append(&mut lock(&self.batch)).context("cannot store the samples")?;
        for application in taken.context("the engine does not answer")?? {
            judge_release(data_root, &application)?;
        }
        backups
    }
}

impl Sampler {
    /// Adds a sample to the batch. Returns the applications that had failed requests, or are marked for them.
    async fn take(&mut self, engine: &Client, collector: &Collector) -> Result<Vec<Application>> {
        let span = self.last.replace(Instant::now()).map(|last| last.elapsed()).unwrap_or_default();
        // The middle of the span lies in the minute that it describes, even if this runs late.
        let half = span.min(MINUTE).as_nanos().cast_signed() / 2;
        let time_s = Timestamp::from_nanos(Timestamp::now().nanos() - half).seconds();

        let applications = own_applications(engine).await?;
        let (events, restarts) = lock(&collector.exits).take();
        if applications.is_empty() {
            return Ok(Vec::new());
        }
        for (name, event) in events.into_iter().filter(|(name, _)| applications.contains_key(name))
        {
            lock(&collector.batch).push_event(&name, event);
        }

        let containers = usage::containers(engine, &applications).await?;
        let usage = self.meter.read(engine, &containers, span, restarts).await;
        for ((name, service), usage) in &usage {
            lock(&collector.batch).push(name, time_s, &Sample::Usage(service, *usage));
        }

        let mut traffic = engine.proxy().take_traffic().await.context("cannot ask the proxy")?;
        let batch = &mut *lock(&collector.batch);
        // An application that is down causes no writes.
        for name in BTreeSet::from_iter(usage.keys().map(|(name, _)| name)) {
            batch.push(name, time_s, &Sample::Counted);
        }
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
            let sample = Sample::Traffic {
                domain: if route.host.is_empty() { "*" } else { &route.host },
                errors: route.errors,
                latencies: route.latencies.clone(),
            };
            batch.push(owner_of(&route.service), time_s, &sample);
        }

        let present =
            BTreeSet::from_iter(traffic.in_maintenance.iter().map(|it| owner_of(it).into()));
        let Some(earlier) = self.in_maintenance.replace(present.clone()) else { return };
        for name in earlier.symmetric_difference(&present) {
            let state = if present.contains(name) { "on" } else { "off" };
            let event = TimelineEvent {
                time_s,
                kind: TimelineEventKind::Maintenance,
                text: format!("the maintenance page is {state}"),
                ..TimelineEvent::default()
            };
            batch.push_event(name, event);
        }
    }
}

/// Marks an application's release if its errors have risen, and again once they have stopped.
fn judge_release(data_root: &Path, application: &Application) -> Result<()> {
    let now_s = Timestamp::now().seconds();
    let is_marked = isopod_timeline::lasting_error_rise(application, now_s).is_some();
    if !is_marked && !isopod_timeline::is_judged(application, now_s) {
        return Ok(());
    }
    let range = isopod_timeline::lookback(now_s, now_s);
    let timeline = Store::of(data_root).timeline(&application.name, range)?;

    let mark = if is_marked {
        isopod_timeline::error_end(application, &timeline)
    } else {
        isopod_timeline::error_rise(application, &timeline)
    };
    if let Some(mark) = mark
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

fn rest_of_minute() -> Duration {
    let elapsed_ns = Timestamp::now().nanos().rem_euclid(MINUTE.as_nanos().cast_signed());
    MINUTE - Duration::from_nanos(elapsed_ns as u64)
}
