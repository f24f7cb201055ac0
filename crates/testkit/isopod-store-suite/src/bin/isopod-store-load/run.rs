//! A run: clients on a thread for each processor, and the clock beside them.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::connection::{Connection, Method};
use crate::figures::{Latencies, Measured, Report, cpu_time};
use crate::load::{Kind, Load, Requests};
use crate::settings::Settings;
use crate::watchers::Watcher;

/// The unmeasured start, while connections are new and caches cold.
const WARM_UP: Duration = Duration::from_secs(1);
/// The interval between checks for the named file.
const LOOK: Duration = Duration::from_millis(2);
/// The timeout for events to arrive once the last call was answered.
const EVENTS: Duration = Duration::from_secs(30);
/// The timeout for a store to start serving, and the polling interval.
const START: Duration = Duration::from_secs(60);
const ASK: Duration = Duration::from_millis(1);

/// The state that the threads share.
struct Run {
    settings: Settings,
    requests: Requests,
    next: AtomicU64,
    /// Whether calls count now, and whether there are to be no more.
    counts: AtomicBool,
    over: AtomicBool,
    /// Whether the named file is there.
    beside: AtomicBool,
    /// Calls that were answered, and events that arrived.
    answered: AtomicU64,
    events: Arc<AtomicU64>,
}

/// The phase that all threads are in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Connect,
    Call,
    Leave,
}

/// Between a thread and the clock: that it has connected, what its clients measured, and when it
/// may go on.
struct Signals {
    ready: Sender<()>,
    done: Sender<Latencies>,
    phase: watch::Receiver<Phase>,
}

/// Runs a load and measures it. A call that fails and an event that does not arrive are errors.
pub fn run(settings: Settings) -> Result<Report> {
    let threads = std::thread::available_parallelism()?.get().min(settings.connections);
    let run = Arc::new(Run {
        requests: settings.load.requests(),
        next: AtomicU64::new(0),
        counts: AtomicBool::new(settings.load.calls().is_some()),
        over: AtomicBool::new(false),
        beside: AtomicBool::new(false),
        answered: AtomicU64::new(0),
        events: Arc::default(),
        settings,
    });
    let ((ready, readies), (done, latencies)) = (channel(), channel());
    let phase = watch::Sender::new(Phase::Connect);
    let workers: Vec<_> = (0..threads)
        .map(|index| {
            let run = Arc::clone(&run);
            let (ready, done, phase) = (ready.clone(), done.clone(), phase.subscribe());
            std::thread::spawn(move || run.work(index, threads, Signals { ready, done, phase }))
        })
        .collect();
    drop((ready, done));
    readies.iter().for_each(drop);
    phase.send_replace(Phase::Call);
    let report = run.measure(threads, &latencies);
    run.over.store(true, Ordering::Relaxed);
    let arrived = if report.is_ok() { run.await_events() } else { Ok(()) };
    phase.send_replace(Phase::Leave);
    for worker in workers {
        worker.join().map_err(|_| anyhow!("a thread of clients panicked"))??;
    }
    arrived?;
    report
}

impl Run {
    /// Measures for the time that is set, or until all calls are made.
    fn measure(&self, threads: usize, done: &Receiver<Latencies>) -> Result<Report> {
        let has_end = self.settings.load.calls().is_some();
        if !has_end {
            std::thread::sleep(WARM_UP);
        }
        let mut measured = Measured::begin(self.now()?);
        self.counts.store(true, Ordering::Relaxed);
        let mut latencies = Vec::new();
        loop {
            let is_there = self.settings.beside.as_deref().is_some_and(Path::exists);
            self.beside.store(is_there, Ordering::Relaxed);
            match done.recv_timeout(LOOK) {
                Ok(found) => latencies.push(found),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
            if self.counts.load(Ordering::Relaxed) {
                measured.go_on(self.now()?, is_there);
                if !has_end && measured.time() >= self.settings.time {
                    self.counts.store(false, Ordering::Relaxed);
                    self.over.store(true, Ordering::Relaxed);
                }
            }
        }
        if latencies.len() < threads {
            bail!("clients failed");
        }
        let counts_events = self.settings.watchers > 0;
        Ok(measured.report(latencies, counts_events, self.settings.beside.is_some()))
    }

    /// The time, the servers' CPU time, and how many events have arrived.
    fn now(&self) -> Result<(Instant, Duration, u64)> {
        let cpu = cpu_time(&self.settings.pids)?;
        Ok((Instant::now(), cpu, self.events.load(Ordering::Relaxed)))
    }

    /// Waits until every watcher has heard of every call.
    fn await_events(&self) -> Result<()> {
        let expected = self.answered.load(Ordering::Relaxed) * self.settings.watchers as u64;
        let began = Instant::now();
        loop {
            let arrived = self.events.load(Ordering::Relaxed);
            if arrived >= expected {
                return Ok(());
            }
            ensure!(began.elapsed() < EVENTS, "only {arrived} of {expected} events arrived");
            std::thread::sleep(LOOK);
        }
    }

    /// One thread's share of connections, clients and watchers.
    fn work(self: Arc<Self>, index: usize, threads: usize, signals: Signals) -> Result<()> {
        let Signals { ready, done, mut phase } = signals;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let share = |count: usize| (index..count).step_by(threads);
        let endpoints = &self.settings.endpoints;
        let endpoint = |number: usize| endpoints[number % endpoints.len()].as_str();
        runtime.block_on(async {
            let mut watchers = JoinSet::new();
            for number in share(self.settings.watchers) {
                let watcher = Watcher::begin(endpoint(number)).await?;
                watchers.spawn(watcher.count(Arc::clone(&self.events)));
            }
            let mut methods = Vec::new();
            for number in share(self.settings.connections) {
                let connection = Connection::open(endpoint(number)).await?;
                methods.push(connection.method(self.settings.load.path())?);
            }
            let _ = ready.send(());
            drop(ready);
            phase.wait_for(|phase| *phase >= Phase::Call).await?;
            let mut clients = JoinSet::new();
            for (number, method) in share(self.settings.clients).zip(methods.iter().cycle()) {
                clients.spawn(Arc::clone(&self).client(number, method.clone()));
            }
            let mut latencies = Latencies::default();
            while let Some(client) = clients.join_next().await {
                latencies.merge(client??);
            }
            let _ = done.send(latencies);
            drop(done);
            tokio::select! {
                Some(watcher) = watchers.join_next() => watcher?,
                _ = phase.wait_for(|phase| *phase == Phase::Leave) => Ok(()),
            }
        })
    }

    /// One client: a call at a time.
    async fn client(self: Arc<Self>, index: usize, mut method: Method) -> Result<Latencies> {
        let mut latencies = Latencies::default();
        let mut pace = self.settings.interval.map(|interval| {
            // Not all at the same moment.
            let share = index as f64 / self.settings.clients as f64;
            Pace { due: Instant::now() + interval.mul_f64(share), interval }
        });
        while !self.over.load(Ordering::Relaxed) {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if self.settings.load.calls().is_some_and(|calls| number >= calls) {
                break;
            }
            let began = match &mut pace {
                Some(pace) => pace.next().await,
                None => Instant::now(),
            };
            let (counted, beside) = self.moment();
            let reply = method.call(self.requests.request(number)).await?;
            let latency = began.elapsed();
            self.requests.check(reply)?;
            self.answered.fetch_add(1, Ordering::Relaxed);
            let (counts, still_beside) = self.moment();
            if counted && counts {
                latencies.add(latency, beside || still_beside);
            }
        }
        Ok(latencies)
    }

    /// Whether calls count now, and whether the named file is there.
    fn moment(&self) -> (bool, bool) {
        (self.counts.load(Ordering::Relaxed), self.beside.load(Ordering::Relaxed))
    }
}

/// The schedule of a client's calls.
struct Pace {
    due: Instant,
    interval: Duration,
}

impl Pace {
    /// Waits for the next call's time; from when on its answer is waited for. A call that the one
    /// before held up is late since it was due, not since it can be made.
    async fn next(&mut self) -> Instant {
        let due = self.due;
        self.due += self.interval;
        if due <= Instant::now() {
            return due;
        }
        tokio::time::sleep_until(due.into()).await;
        Instant::now()
    }
}

/// Returns once a store answers a linearizable read.
pub fn await_ready(endpoint: &str) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let load = Load { kind: Kind::Range, keys: 1, value_bytes: 0 };
    let requests = load.requests();
    let began = Instant::now();
    runtime.block_on(async {
        loop {
            let asked = async {
                let mut method = Connection::open(endpoint).await?.method(load.path())?;
                method.call(requests.request(0)).await
            };
            match asked.await {
                Ok(_) => return Ok(()),
                Err(error) if began.elapsed() > START => {
                    return Err(error.context(format!("not ready within {START:?}")));
                }
                Err(_) => tokio::time::sleep(ASK).await,
            }
        }
    })
}
