//! `timer`: the process of a `.timer` unit, which asks init to start the timer's service.

use std::io::ErrorKind;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_command::Operands;
use isopod_init_config::{Request, State};
use isopod_systemd::{Observed, Timer};
use rustix::time::{ClockId, clock_gettime};

use crate::Action;
use crate::host::{Host, ROOT_FLAGS};

/// Holds an empty file for each persistent timer, which was modified when the timer last elapsed.
const STAMPS: &str = "/var/lib/isopod-host/timers";
/// The clock can be set, and the unit can be started by others, so both are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) static TIMER: Action = Action {
    names: &["timer"],
    usage: "[OPTIONS] NAME KEY=VALUE...",
    summary: "Start a unit at the times of a timer (init runs this)",
    flags: &[ROOT_FLAGS],
    operands: Operands::Between(2, 1000),
    run: |(), flags| run(&Host::new(&flags), &flags.operands[0], &flags.operands[1..]),
    ..Action::DEFAULT
};

fn run(host: &Host, name: &str, assignments: &[String]) -> Result<()> {
    let timer = parse(assignments)?;
    let unit = timer.unit.clone().context("Unit= is missing")?;
    let zone = local_zone(host)?;
    let stamp = format!("{STAMPS}/{name}");

    let mut watch = Watch::default();
    watch.observed.timer_start_ms = uptime_ms();
    let mut since = Timestamp::now().seconds();
    if timer.persistent {
        match stamp_time(host, name)? {
            Some(time) => since = time,
            None => host.root.write(&stamp, b"", 0o644)?,
        }
    }

    loop {
        since = await_elapse(host, &timer, &unit, &zone, &mut watch, since)?;

        // A full disk must not stop the job that may clean it.
        if timer.persistent
            && let Err(error) = host.root.write(&stamp, b"", 0o644)
        {
            tracing::warn!("cannot write {stamp}: {}", isopod_base::chain(&error));
        }
        watch.observed.elapsed_ms = Some(uptime_ms());
        watch.observed.unit_start_ms = watch.observed.elapsed_ms;
        watch.was_running = true;
        // The answer comes when a oneshot has ended, so its runs never overlap.
        if let Err(error) = host.init()?.send(&Request::Start(unit.clone())) {
            tracing::warn!("{error}");
        }
    }
}

/// Waits for the first calendar event after `since`, or for the end of a monotonic delay, and then
/// for the random delay. Returns the Unix time at which the timer has elapsed.
fn await_elapse(
    host: &Host,
    timer: &Timer,
    unit: &str,
    zone: &str,
    watch: &mut Watch,
    mut since: i64,
) -> Result<i64> {
    let random = u64::from_le_bytes(isopod_base::id::random_bytes());
    let delay_ms = random % (timer.random_delay_ms + 1);
    let mut event = timer.next_event(since, zone);
    loop {
        let now = Timestamp::now().seconds();
        if now < since {
            // The clock was set back.
            since = now;
            event = timer.next_event(since, zone);
        }
        if timer.follows_unit() {
            watch.poll(host, unit)?;
        }

        let is_event_due =
            event.is_some_and(|event| event.saturating_add_unsigned(delay_ms / 1000) <= now);
        let end_ms = timer.next_delay_ms(&watch.observed);
        let is_delay_over = end_ms.is_some_and(|end_ms| end_ms + delay_ms <= uptime_ms());
        if is_event_due || is_delay_over {
            return Ok(now);
        }
        sleep(POLL_INTERVAL);
    }
}

/// Reads the `KEY=VALUE` operands.
pub(crate) fn parse<'a>(assignments: impl IntoIterator<Item = &'a String>) -> Result<Timer> {
    let mut timer = Timer::default();
    for assignment in assignments {
        let (key, value) = assignment.split_once('=').context("expected KEY=VALUE")?;
        ensure!(timer.assign(key, value)?, "{key}= is not supported");
    }
    Ok(timer)
}

/// Returns the Unix time at which a persistent timer last elapsed, or else first started.
pub(crate) fn stamp_time(host: &Host, name: &str) -> Result<Option<i64>> {
    let stamp = host.path(&format!("{STAMPS}/{name}"))?;
    let time = match stamp.metadata().and_then(|found| found.modified()) {
        Ok(time) => time,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => {
            // The stamp only serves to catch up on a missed run.
            tracing::warn!("cannot read {}: {error}", stamp.display());
            return Ok(None);
        }
    };
    Ok(Some(time.duration_since(SystemTime::UNIX_EPOCH)?.as_secs().try_into()?))
}

/// The starts and ends of a timer's unit, as polls of init show them.
#[derive(Default)]
struct Watch {
    observed: Observed,
    was_running: bool,
}

impl Watch {
    fn poll(&mut self, host: &Host, unit: &str) -> Result<()> {
        let units = host.init()?.status()?;
        let state = units.iter().find(|status| status.name == unit).map(|status| status.state);
        let is_running = matches!(state, Some(State::Starting | State::Active | State::Stopping));
        // A unit that is also started at boot may have run before the first poll.
        let was_missed = self.observed.unit_start_ms.is_none()
            && matches!(state, Some(State::Finished | State::Failed));

        if was_missed || (is_running && !self.was_running) {
            self.observed.unit_start_ms = Some(uptime_ms());
        }
        if was_missed || (!is_running && self.was_running) {
            self.observed.unit_end_ms = Some(uptime_ms());
        }
        self.was_running = is_running;
        Ok(())
    }
}

/// Returns the name of the zone that `/etc/localtime` links to. Only the link's target names a zone
/// (localtime(5)), so without a readable link the zone is UTC.
pub(crate) fn local_zone(host: &Host) -> Result<String> {
    let target = std::fs::read_link(host.root.join("/etc/localtime")?).unwrap_or_default();
    let target = target.display().to_string();
    Ok(target.split_once("zoneinfo/").map_or("UTC", |(_, zone)| zone).to_owned())
}

fn uptime_ms() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec.unsigned_abs() * 1000 + now.tv_nsec.unsigned_abs() / 1_000_000
}
