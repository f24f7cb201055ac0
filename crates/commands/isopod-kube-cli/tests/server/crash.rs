//! `kill -9` under write load.

use std::collections::BTreeSet;
use std::sync::Mutex;

use anyhow::Result;
use isopod_testkit::Limited;
use serde_json::{Value, json};

use crate::fixture::{CONFIG_MAPS, Cluster, metadata, names};

#[test]
fn no_acknowledged_write_is_lost_and_a_watch_resumes_without_a_gap() -> Result<()> {
    let mut cluster = Cluster::start(&[])?;
    let mut version = metadata(&cluster.admin()?.get(CONFIG_MAPS)?, "resourceVersion").to_owned();
    let (acknowledged, mut watched) = (Mutex::new(BTreeSet::new()), Vec::new());
    let mut record = |event: Value, version: &mut String| {
        assert_eq!(event["type"], "ADDED", "{event}");
        *version = metadata(&event["object"], "resourceVersion").into();
        watched.push(metadata(&event["object"], "name").to_owned());
        watched.len()
    };
    let mut count = 0;
    for round in 1..=3 {
        // The watcher stops early, so that it has to resume from well before the crash.
        let watch = cluster
            .admin()?
            .watch(&format!("{CONFIG_MAPS}?resourceVersion={version}&timeoutSeconds=120"))?;
        let writers = (0..4).map(|_| cluster.admin()).collect::<Result<Vec<_>>>()?;
        std::thread::scope(|scope| {
            for (writer, api) in writers.into_iter().enumerate() {
                let acknowledged = &acknowledged;
                scope.spawn(move || {
                    let created = (0..5000).map_while(|number| {
                        api.create_config_map(&format!("c{round}-{writer}-{number}"), json!({}))
                            .ok()
                    });
                    for object in created {
                        acknowledged.lock().unwrap().insert(metadata(&object, "name").to_owned());
                    }
                });
            }
            watch.take(30).for_each(|event| count = record(event, &mut version));
            let target = acknowledged.lock().unwrap().len() + 50;
            let loaded = Limited::seconds(120)
                .until("writes", || acknowledged.lock().unwrap().len() >= target);
            cluster.kill().and(loaded)
        })?;
        cluster.restart(&[])?;
    }
    let api = cluster.admin()?;
    let list = api.get(CONFIG_MAPS)?;
    let stored = names(&list);
    assert!(acknowledged.into_inner()?.iter().all(|name| stored.contains(&name.as_str())));
    for event in api
        .watch(&format!("{CONFIG_MAPS}?resourceVersion={version}&timeoutSeconds=60"))?
        .take(stored.len() - count)
    {
        record(event, &mut version);
    }
    watched.sort();
    assert_eq!(watched, stored);
    Ok(())
}
