//! A release that fails soon after its commit is marked, and nothing else is.

use std::time::Duration;

use isopod_app_service::{faults, review};

use crate::shop::{FIRST, Version, deployed, now};

/// Releases a second `web`, breaks services, and returns the mark that a release then gets.
fn mark(broken: &[&str], number: u64) -> String {
    let mut fake = deployed();
    fake.up(Version { web: (2, "ok"), ..FIRST });
    for service in broken {
        fake.containers.get_mut(*service).unwrap().is_sabotaged = true;
    }

    let mut record = fake.record.clone();
    let request_id = &fake.record.release(number).unwrap().request_id;
    let is_marked = now(review(&fake, &mut record, request_id, Duration::from_secs(60))).unwrap();
    assert_eq!(is_marked, record != fake.record);
    String::from_iter(record.releases.into_iter().map(|release| release.late_failure))
}

#[test]
fn a_changed_service_that_crashes_marks_its_release() {
    assert_eq!(mark(&["web"], 2), "within 60 s, web keeps restarting (last exit code 1)");
}

#[test]
fn a_release_answers_neither_for_other_services_nor_for_its_successor() {
    assert_eq!(mark(&[], 2), "");
    assert_eq!(mark(&["db"], 2), "");
    assert_eq!(mark(&["web"], 1), "");
}

#[test]
fn status_finds_the_faults_that_would_fail_a_release() {
    let mut fake = deployed();
    fake.up(Version { web: (2, "retrying"), ..FIRST });
    for (mode, expected) in [
        ("retrying", None),
        ("crash", Some("keeps restarting (last exit code 1)")),
        ("stuck", Some("is unhealthy")),
        ("mute", Some("answers 502")),
    ] {
        fake.containers.get_mut("web").unwrap().definition.mode = mode.to_owned();
        let found = now(faults(&fake, &fake.record)).unwrap();
        assert_eq!((found["web"].as_deref(), &found["db"]), (expected, &None), "{mode}");
    }
}
