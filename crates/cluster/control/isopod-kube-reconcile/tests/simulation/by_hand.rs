//! Fixtures for the tests that drive a manager by hand, without a simulated server.

use isopod_kube_reconcile::{Manager, Observed, Query, Settings, Work, Write};
use isopod_kube_schema::format_time;
use serde_json::Value;

/// The time of the tests that drive a manager by hand.
pub(crate) const NOW_S: i64 = 1_800_000_000;

pub(crate) fn manager_with(objects: impl IntoIterator<Item = Value>) -> Manager {
    let mut manager = Manager::new(Settings::default());
    for object in objects {
        manager.apply(Observed::decode(&object), false);
    }
    manager
}

/// Runs every controller once, and returns the writes.
pub(crate) fn writes(manager: &mut Manager, answer: impl Fn(&str) -> Value) -> Vec<Write> {
    let mut all = Vec::new();
    while let Some((task, work)) = manager.poll(NOW_S * 1000) {
        match work {
            Work::Writes(writes, _) => all.extend(writes),
            Work::Queries(queries) => {
                let answered = |query: Query| match &query {
                    Query::Get(path) => (query.clone(), Ok(answer(path))),
                    _ => panic!("unexpected {query:?}"),
                };
                manager.answer(task, queries.into_iter().map(answered).collect());
            }
        }
    }
    all
}

pub(crate) fn named(name: &str, mut object: Value) -> Value {
    object["metadata"]["name"] = name.into();
    object["metadata"]["uid"] = name.into();
    object
}

pub(crate) fn ago(seconds: i64) -> Value {
    format_time(NOW_S - seconds).into()
}
