//! Events: sent to subscribers as they happen. The latest are retained for those who ask for the
//! past.

use crate::error::Result;
use crate::{Event, EventType, PodEvent, PodEventKind, PodMember, SubscribeEvents};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use tokio::sync::{broadcast, mpsc};

/// The number of events retained of each [`Class`], which is also a listener's maximum lag.
const REMEMBERED: usize = 1024;

/// Events that wait for a slow subscriber before it misses some.
const POD_EVENT_BACKLOG: usize = 256;

/// Publishes Docker's events, and those of pods' containers.
#[derive(Debug)]
pub struct EventService {
    inner: Mutex<Inner>,
    pod_events: broadcast::Sender<PodEvent>,
}

#[derive(Debug)]
struct Inner {
    /// The retained events, each with its serial number.
    past: BTreeMap<Class, VecDeque<(u64, Arc<Event>)>>,
    next_serial: u64,
    sender: Option<broadcast::Sender<Arc<Event>>>,
}

/// Events that displace only each other, so that routine does not erase the record of a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    /// Every health check adds three of these.
    Exec,
    /// A container has failed, run out of memory, or become unhealthy.
    Failure,
    Other,
}

impl Class {
    fn of(event: &Event) -> Self {
        let has_failed = event.attributes.get("exitCode").is_some_and(|code| code != "0");
        match event.action.as_str() {
            action if action.starts_with("exec_") => Self::Exec,
            "die" if has_failed => Self::Failure,
            "oom" | "health_status: unhealthy" => Self::Failure,
            _ => Self::Other,
        }
    }
}

impl Default for EventService {
    fn default() -> Self {
        Self {
            inner: Mutex::new(Inner {
                past: BTreeMap::new(),
                next_serial: 0,
                sender: Some(broadcast::channel(REMEMBERED).0),
            }),
            pod_events: broadcast::Sender::new(POD_EVENT_BACKLOG),
        }
    }
}

impl EventService {
    pub(crate) fn emit(
        &self,
        kind: EventType,
        action: impl Into<String>,
        actor_id: &str,
        attributes: BTreeMap<String, String>,
    ) {
        let action = action.into();
        let actor_id = actor_id.to_owned();

        // The store logs containers' events, without the commands that their actions may hold.
        if kind != EventType::Container {
            tracing::debug!(kind = kind.as_str(), id = %actor_id, %action, "event");
        }

        let mut inner = lock(&self.inner);
        let event = Arc::new(Event {
            kind,
            action,
            actor_id,
            attributes,
            // Taken under the lock, so that the order is that of the times.
            time: Timestamp::now(),
        });

        let serial = inner.next_serial;
        inner.next_serial += 1;
        let past = inner.past.entry(Class::of(&event)).or_default();
        if past.len() == REMEMBERED {
            past.pop_front();
        }
        past.push_back((serial, Arc::clone(&event)));

        if let Some(sender) = &inner.sender {
            // Nobody listening is no error.
            let _ = sender.send(event);
        }
    }

    pub(crate) fn listeners(&self) -> usize {
        let inner = lock(&self.inner);
        inner.sender.as_ref().map_or(0, broadcast::Sender::receiver_count)
    }

    /// Ends all listening.
    pub(crate) fn close(&self) {
        lock(&self.inner).sender = None;
    }

    /// Returns the recorded events from `since` on, and a receiver of later ones, with no gap
    /// between them.
    fn listen(
        &self,
        since: Option<Timestamp>,
    ) -> (Vec<Arc<Event>>, Option<broadcast::Receiver<Arc<Event>>>) {
        let inner = lock(&self.inner);
        let is_wanted = |event: &Event| since.is_some_and(|since| event.time >= since);
        let mut past = Vec::from_iter(inner.past.values().flatten().filter(|it| is_wanted(&it.1)));
        past.sort_by_key(|(serial, _)| *serial);

        let past = past.into_iter().map(|(_, event)| Arc::clone(event)).collect();
        (past, inner.sender.as_ref().map(broadcast::Sender::subscribe))
    }

    /// Returns the retained events that the request selects, then new ones. A subscriber that lags
    /// by more than 1024 events is disconnected.
    pub async fn subscribe(&self, request: SubscribeEvents) -> Result<mpsc::Receiver<Event>> {
        let since = match (request.since, request.until) {
            // Docker tells the past when only its end is given.
            (None, Some(until)) if until <= Timestamp::now() => Some(Timestamp::default()),
            (since, _) => since,
        };

        let (past, live) = self.listen(since);
        let (sender, receiver) = mpsc::channel(64);
        tokio::spawn(forward(request, past, live, sender));
        Ok(receiver)
    }

    /// Subscribes to the changes of pods' containers.
    pub fn pod_events(&self) -> broadcast::Receiver<PodEvent> {
        self.pod_events.subscribe()
    }

    /// Reports a container event, named as Docker names it, to the subscribers of pods.
    pub(crate) fn emit_pod_event(&self, container_id: &str, member: &PodMember, action: &str) {
        let kind = match action {
            "create" => PodEventKind::Created,
            "start" => PodEventKind::Started,
            "die" => PodEventKind::Stopped,
            "destroy" => PodEventKind::Deleted,
            _ => return,
        };
        let container_id = container_id.to_owned();
        let sandbox_id = member.sandbox_id.clone();
        // Without a subscriber there is nobody to tell.
        let _ = self.pod_events.send(PodEvent { container_id, sandbox_id, kind });
    }
}

async fn forward(
    request: SubscribeEvents,
    past: Vec<Arc<Event>>,
    live: Option<broadcast::Receiver<Arc<Event>>>,
    sender: mpsc::Sender<Event>,
) {
    let is_selected = |event: &Event| {
        request.until.is_none_or(|until| event.time <= until) && matches(event, &request.filters)
    };
    for event in past {
        if is_selected(&event) && sender.send((*event).clone()).await.is_err() {
            return;
        }
    }

    let Some(mut live) = live else {
        return;
    };
    let left = request.until.map(|until| Timestamp::now().nanos() - until.nanos());
    let deadline = left.map(|nanos| {
        let wait = u64::try_from(-nanos).unwrap_or(0);
        tokio::time::Instant::now() + std::time::Duration::from_nanos(wait)
    });

    loop {
        let end = async {
            match deadline {
                Some(deadline) => tokio::time::sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            event = live.recv() => match event {
                Ok(event) => {
                    if is_selected(&event) && sender.send((*event).clone()).await.is_err() {
                        return;
                    }
                }
                Err(error) => {
                    tracing::debug!(%error, "ending an event stream");
                    return;
                }
            },
            () = end => return,
            () = sender.closed() => return,
        }
    }
}

/// Whether an event passes Docker's filters.
fn matches(event: &Event, filters: &crate::Filters) -> bool {
    filters.iter().all(|(key, values)| {
        let mut values = values.iter();
        // An event has several labels, but one type, action and actor.
        match key.as_str() {
            "label" => values.all(|value| matches_one(event, key, value)),
            _ => values.len() == 0 || values.any(|value| matches_one(event, key, value)),
        }
    })
}

fn matches_one(event: &Event, key: &str, value: &str) -> bool {
    let attribute = |name: &str| event.attributes.get(name).map(String::as_str);
    // As in Docker, a prefix of the ID or of the name will do.
    let named = |kind: EventType| {
        event.kind == kind
            && (event.actor_id.starts_with(value)
                || attribute("name").is_some_and(|name| name.starts_with(value)))
    };
    match key {
        "type" => event.kind.as_str() == value,
        "event" => {
            // `exec_create: ls -l` is found by `exec_create`.
            event.action == value || event.action.split(':').next() == Some(value)
        }
        "container" => named(EventType::Container),
        "volume" => named(EventType::Volume),
        "network" => named(EventType::Network),
        "plugin" => named(EventType::Plugin),
        "daemon" => named(EventType::Daemon),
        "image" => {
            let is_it = event.actor_id == value
                || (value.len() >= 12 && event.actor_id.starts_with(value))
                || attribute("name") == Some(value);
            (event.kind == EventType::Image && is_it)
                || attribute("image").is_some_and(|image| {
                    image == value || image.rsplit_once(':').is_some_and(|(name, _)| name == value)
                })
        }
        "label" => match value.split_once('=') {
            Some((label, is_selected)) => attribute(label) == Some(is_selected),
            None => event.attributes.contains_key(value),
        },
        "scope" => value == "local",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(action: &str) -> Event {
        Event {
            kind: EventType::Container,
            action: action.into(),
            actor_id: "0123456789abcdef".into(),
            attributes: BTreeMap::from([
                ("name".into(), "web".into()),
                ("image".into(), "nginx:1".into()),
                ("tier".into(), "front".into()),
            ]),
            time: Timestamp::now(),
        }
    }

    #[test]
    fn routine_does_not_displace_a_crash() {
        let service = EventService::default();
        let emit = |action: &str, code: &str| {
            let attributes = BTreeMap::from([("exitCode".to_owned(), code.to_owned())]);
            service.emit(EventType::Container, action, "id", attributes);
        };
        let past = || service.listen(Some(Timestamp::default())).0;

        emit("start", "0");
        emit("die", "137");
        (0..2 * REMEMBERED).for_each(|_| emit("exec_die", "1"));
        assert_eq!([&past()[0].action, &past()[1].action], ["start", "die"]);

        (0..2 * REMEMBERED).for_each(|_| emit("die", "0"));
        assert_eq!(past()[0].attributes["exitCode"], "137");
        assert_eq!(past().len(), 1 + 2 * REMEMBERED);
    }

    #[test]
    fn filters_are_docker_s() {
        let event = event("exec_create: ls");
        for (key, value, expected) in [
            ("type", "container", true),
            ("type", "image", false),
            ("event", "exec_create", true),
            ("event", "exec", false),
            ("container", "web", true),
            ("container", "0123456789ab", true),
            ("container", "0123", true),
            ("container", "we", true),
            ("container", "other", false),
            ("image", "nginx:1", true),
            ("image", "nginx", true),
            ("label", "tier", true),
            ("label", "tier=front", true),
            ("label", "tier=back", false),
            ("bogus", "x", false),
        ] {
            let filters = crate::Filters::from([(key.to_owned(), vec![value.to_owned()])]);
            assert_eq!(matches(&event, &filters), expected, "{key}={value}");
        }
    }
}
