//! Crashes, restarts, kills for memory, failing health checks, stops, signals and the ends of jobs, from the engine's events.

use std::collections::{BTreeMap, HashMap};
use std::sync::Mutex;

use anyhow::Result;
use isopod_app_api::timeline::{TimelineEvent, TimelineEventKind as Kind};
use isopod_base::times::Timestamp;
use isopod_base::{lock, signals};
use isopod_client::Client;
use isopod_compose::jobs::SCHEDULE_LABEL;
use isopod_compose::labels;
use isopod_docker_types::{EventMessage, Filters};

use super::usage::ServiceKey;

/// The engine replays this much, which covers the time that it takes to replace a killed server.
const REPLAY_S: i64 = 5 * 60;
/// The events that one service may add to a sample. A crash loop's others are only counted.
const EVENTS_PER_SERVICE_MAX: usize = 6;
/// A program may outlast its stop signal, or take it for a reload. An exit after this long is its own.
const STOP_S_MAX: i64 = 15 * 60;
/// Releases stop containers, and checkpoints pause them, for less than this.
const HALT_S_MIN: i64 = 20;
const SIGKILL: &str = "9";
const ACTIONS: &str =
    "create start kill die oom health_status destroy pause unpause update extract-to-dir";

/// What has happened since the last sample.
#[derive(Default)]
pub(super) struct Exits {
    events: BTreeMap<ServiceKey, Vec<TimelineEvent>>,
    restarts: BTreeMap<ServiceKey, u64>,
    containers: HashMap<String, State>,
}

#[derive(Default)]
struct State {
    /// The time of the last signal by which someone may have stopped it.
    signaled_s: Option<i64>,
    has_exited_unasked: bool,
    is_unhealthy: bool,
    /// Whether it has yet to start, and may be getting its configs and secrets.
    is_new: bool,
    halt: Option<Halt>,
    /// The signals that may still turn out to have begun a stop.
    signals: Vec<(ServiceKey, TimelineEvent)>,
}

/// A stop or a pause that someone has asked for.
struct Halt {
    service: ServiceKey,
    /// Its beginning.
    event: TimelineEvent,
    is_noted: bool,
}

/// Notes the engine's events until their stream ends.
pub(super) async fn follow(engine: &Client, exits: &Mutex<Exits>) -> Result<()> {
    let mut filters = Filters::default();
    filters.add("type", "container");
    // A container that is run by hand from a project's image has the first label alone.
    filters.add("label", labels::PROJECT);
    filters.add("label", labels::NUMBER);
    for action in ACTIONS.split(' ') {
        filters.add("event", action);
    }

    let now = Timestamp::now();
    let mut events = engine.events(&filters, &(now.seconds() - REPLAY_S).to_string(), "").await?;
    let mut is_replayed = true;
    while let Some(event) = events.next().await? {
        is_replayed &= i128::from(event.time_nano) < now.nanos();
        lock(exits).note(&event, is_replayed);
    }
    Ok(())
}

impl Exits {
    /// Returns the numbers of restarts.
    pub(super) fn take_restarts(&mut self) -> BTreeMap<ServiceKey, u64> {
        std::mem::take(&mut self.restarts)
    }

    /// Returns the events with their applications' names.
    pub(super) fn take(&mut self, now_s: i64) -> Vec<(String, TimelineEvent)> {
        for halt in self.containers.values_mut().filter_map(|state| state.halt.as_mut()) {
            if now_s - halt.event.time_s >= HALT_S_MIN
                && !std::mem::replace(&mut halt.is_noted, true)
            {
                self.events.entry(halt.service.clone()).or_default().push(halt.event.clone());
            }
        }
        for state in self.containers.values_mut() {
            for (key, event) in
                state.signals.extract_if(.., |(_, it)| now_s - it.time_s >= HALT_S_MIN)
            {
                self.events.entry(key).or_default().push(event);
            }
        }

        let events =
            std::mem::take(&mut self.events).into_iter().flat_map(|((name, _), events)| {
                events.into_iter().map(move |event| (name.clone(), event))
            });
        events.collect()
    }

    /// An earlier server may have seen a replayed event. A reader drops its second copy, but a second
    /// count would stay.
    fn note(&mut self, event: &EventMessage, is_replayed: bool) {
        let attribute = |name: &str| event.actor.attributes.get(name).map_or("", String::as_str);
        if event.action == "destroy" || attribute(labels::ONE_OFF) == "True" {
            self.containers.remove(&event.actor.id);
            return;
        }
        let service = attribute(labels::SERVICE);
        let key = (attribute(labels::PROJECT).to_owned(), service.to_owned());
        let is_scheduled = !attribute(SCHEDULE_LABEL).is_empty();
        let state = self.containers.entry(event.actor.id.clone()).or_default();

        let describe = |kind, is_problem, predicate: &str| TimelineEvent {
            time_s: event.time,
            kind,
            text: format!("{service}-{} {predicate}", attribute(labels::NUMBER)),
            is_problem,
            service: Some(service.to_owned()),
            ..TimelineEvent::default()
        };
        let halt = |predicate| {
            let event = describe(Kind::Action, false, predicate);
            (!is_scheduled).then(|| Halt { service: key.clone(), event, is_noted: false })
        };

        let (kind, is_problem, predicate) = match event.action.as_str() {
            "create" => return state.is_new = true,
            "start" | "unpause" => {
                state.is_new = false;
                if std::mem::take(&mut state.has_exited_unasked) && !is_scheduled && !is_replayed {
                    *self.restarts.entry(key.clone()).or_default() += 1;
                }
                let halt =
                    state.halt.take().filter(|it| event.time - it.event.time_s >= HALT_S_MIN);
                let Some(Halt { event: beginning, is_noted, .. }) = halt else { return };
                self.events
                    .entry(key.clone())
                    .or_default()
                    .extend((!is_noted).then_some(beginning));
                (Kind::Action, false, "runs again".to_owned())
            }
            "pause" => return state.halt = halt("was paused"),
            "update" => {
                (Kind::Action, false, "got other limits or another restart policy".to_owned())
            }
            "extract-to-dir" if !state.is_new => {
                (Kind::Action, false, "had files copied into it".to_owned())
            }
            // A stop begins with another signal, so SIGKILL alone is as sudden as a crash.
            "kill" if attribute("signal") != SIGKILL => {
                let number = attribute("signal");
                let known = signals::all().find(|(known, _)| known.to_string() == number);
                let predicate =
                    format!("got the signal {}", known.map_or(number, |(_, name)| name));
                if state.signals.len() < EVENTS_PER_SERVICE_MAX {
                    state.signals.push((key, describe(Kind::Action, false, &predicate)));
                }
                return state.signaled_s = Some(event.time);
            }
            "die" => {
                state.signals.retain(|(_, it)| event.time - it.time_s >= HALT_S_MIN);
                let signaled_s = state.signaled_s.take();
                state.has_exited_unasked = signaled_s.is_none_or(|it| event.time - it > STOP_S_MAX);
                match (attribute("exitCode"), is_scheduled) {
                    _ if !state.has_exited_unasked => return state.halt = halt("was stopped"),
                    ("0", false) => return,
                    ("0", true) => {
                        (Kind::Job, false, format!("ran for {} s", attribute("execDuration")))
                    }
                    (code, true) => (Kind::Job, true, format!("failed with code {code}")),
                    (code, false) => (Kind::Crash, true, format!("exited with code {code}")),
                }
            }
            "oom" => (Kind::OutOfMemory, true, "ran out of memory".to_owned()),
            "health_status: unhealthy" => {
                state.is_unhealthy = true;
                (Kind::Health, true, "became unhealthy".to_owned())
            }
            "health_status: healthy" if std::mem::take(&mut state.is_unhealthy) => {
                (Kind::Health, false, "is healthy again".to_owned())
            }
            _ => return,
        };

        let events = self.events.entry(key).or_default();
        if events.len() < EVENTS_PER_SERVICE_MAX {
            events.push(describe(kind, is_problem, &predicate));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_exit_that_nobody_asked_for_is_a_crash() {
        for (actions, is_scheduled, expected, expected_restarts) in [
            ("start,die=1,start", false, "web-1 exited with code 1", 1),
            ("kill=15,die=143,start", false, "", 0),
            ("kill=15,kill=9,die=137,destroy", false, "", 0),
            ("kill=15,die=0", false, "web-1 was stopped", 0),
            ("kill=19,kill=18", false, "web-1 got the signal STOP; web-1 got the signal CONT", 0),
            ("create,extract-to-dir,start", false, "", 0),
            ("create,start,extract-to-dir", false, "web-1 had files copied into it", 0),
            ("pause,unpause", false, "", 0),
            ("pause,wait,unpause", false, "web-1 was paused; web-1 runs again", 0),
            ("kill=15,die=0,start,kill=9,die=137", false, "web-1 exited with code 137", 0),
            ("oom,die=137,start", false, "web-1 ran out of memory; web-1 exited with code 137", 1),
            ("die=0,start", false, "", 1),
            ("die=0,start,die=3,start", true, "web-1 ran for 2 s; web-1 failed with code 3", 0),
            (
                "health_status: healthy,health_status: unhealthy,health_status: healthy",
                false,
                "web-1 became unhealthy; web-1 is healthy again",
                0,
            ),
        ] {
            let mut exits = Exits::default();
            let mut time = 0;
            for action in actions.split(',') {
                time += if action == "wait" { HALT_S_MIN } else { 0 };
                let (action, number) = action.split_once('=').unwrap_or((action, ""));
                let mut event =
                    EventMessage { action: action.into(), time, ..EventMessage::default() };
                let attributes = [
                    (labels::SERVICE, "web"),
                    (labels::NUMBER, "1"),
                    (SCHEDULE_LABEL, if is_scheduled { "@daily" } else { "" }),
                    ("signal", number),
                    ("exitCode", number),
                    ("execDuration", "2"),
                ];
                event.actor.attributes =
                    attributes.map(|(name, value)| (name.into(), value.into())).into();
                exits.note(&event, false);
            }

            let (events, restarts) = (exits.take(HALT_S_MIN), exits.take_restarts());
            let texts = Vec::from_iter(events.into_iter().map(|(_, event)| event.text));
            assert_eq!(texts.join("; "), expected, "{actions}");
            assert_eq!(restarts.values().sum::<u64>(), expected_restarts, "{actions}");
        }
    }
}
