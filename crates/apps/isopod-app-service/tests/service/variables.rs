//! A change of variables is a release of what runs, and is stored only if that succeeds.

use std::time::Duration;

use isopod_app_service::{Error, assess};
use isopod_transaction::machine::Verdict;

use crate::fake::Fault;
use crate::shop::{Command, FIRST, Version, deployed, now, proposal_of};

#[test]
fn a_change_reaches_only_the_services_that_use_it() {
    let mut fake = deployed();
    let (db, job_runs) = (fake.containers["db"].id, fake.job_runs);

    assert_eq!(fake.set("GREETING", "hello").unwrap().verdict, Verdict::Committed(2));
    assert_eq!(fake.containers["web"].definition.greeting, "hello");
    assert_eq!((fake.containers["db"].id, fake.job_runs), (db, job_runs));
    assert_eq!(fake.stored("GREETING"), Some("hello"));

    assert_eq!(fake.set("UNUSED", "1"), None);
    assert_eq!(fake.stored("UNUSED"), Some("1"));
}

#[test]
fn a_change_after_a_rollback_keeps_the_code_that_runs() {
    let mut fake = deployed();
    fake.up(Version { web: (2, "ok"), ..FIRST });
    now(fake.run(&Command::Rollback)).unwrap();

    fake.set("GREETING", "hello");
    assert_eq!(fake.image("web"), "app:1");
    assert_eq!(fake.containers["web"].definition.greeting, "hello");
}

#[test]
fn a_value_that_breaks_the_application_is_not_stored_wherever_the_site_is_lost() {
    for steps in 0.. {
        let mut fake = deployed();
        fake.steps_left.set(Some(steps));
        let result = now(fake.run(&Command::Set("WEB_MODE", "crash".to_owned())));
        fake.steps_left.set(None);
        now(fake.recover()).unwrap();

        assert_eq!((fake.stored("WEB_MODE"), &fake.pending), (None, &None), "after {steps} steps");
        assert!(fake.works("web"), "after {steps} steps");
        if result.is_ok() {
            break;
        }
    }
}

#[test]
fn a_value_is_not_stored_after_a_partial_return() {
    let mut fake = deployed();
    fake.up(Version { db: (1, "'${WEB_MODE:+slow}'"), ..FIRST });

    let verdict = fake.set("WEB_MODE", "crash").unwrap().verdict;
    assert!(matches!(verdict, Verdict::Returned { spared, .. } if spared.contains("db")));

    fake.clock.set(fake.clock.get() + Duration::from_secs(60));
    let mut application = fake.record.clone();
    now(assess(&mut fake, &mut application)).unwrap();
    assert_eq!(fake.stored("WEB_MODE"), None);
}

#[test]
fn a_deployment_that_was_loaded_before_a_change_does_not_undo_it() {
    let mut fake = deployed();
    let stale = proposal_of(Version { web: (2, "ok"), ..FIRST }.source(&fake));
    fake.set("GREETING", "hello");

    let mut application = fake.record.clone();
    let findings = now(assess(&mut fake, &mut application)).unwrap();
    let result = now(fake.transact(application, &findings, stale));
    assert!(matches!(result, Err(Fault::Refused(Error::VariablesChanged(_)))));
    assert_eq!(fake.containers["web"].definition.greeting, "hello");
}
