//! Which releases succeed, which return, and which are left running.

use isopod_app::Outcome;
use isopod_app_service::assess;
use isopod_transaction::machine::{Return, Verdict};

use crate::fake::{Fake, GLACIAL_START};
use crate::shop::{Command, FIRST, Version, deployed, now, proposal_of};

pub(crate) fn returned(result: Return, spared: &[&str]) -> Verdict {
    Verdict::Returned { to: 1, result, spared: spared.iter().map(|it| (*it).to_owned()).collect() }
}

#[test]
fn a_broken_release_returns() {
    for mode in ["crash", "stuck", "mute"] {
        let mut fake = deployed();
        let conclusion = fake.up(Version { web: (2, mode), ..FIRST });

        assert_eq!(conclusion.verdict, returned(Return::Works, &[]), "{mode}");
        assert_eq!((fake.image("web"), fake.record.current), ("app:1", Some(1)));
        assert!(conclusion.message().unwrap_err().contains("hunter2"));
        assert!(!fake.record.releases[1].cause.contains("hunter2"));
    }
}

#[test]
fn a_failed_job_changes_no_service() {
    let mut fake = deployed();
    let web = fake.containers["web"].id;
    let conclusion = fake.up(Version { migrate: "crash", web: (2, "ok"), ..FIRST });

    assert_eq!(conclusion.verdict, returned(Return::Works, &[]));
    assert_eq!(fake.containers["web"].id, web);
}

#[test]
fn a_service_that_was_broken_does_not_undo_a_fix_to_another() {
    let mut fake = deployed();
    fake.containers.get_mut("db").unwrap().is_sabotaged = true;

    assert_eq!(fake.up(Version { web: (2, "ok"), ..FIRST }).verdict, Verdict::Committed(2));
    // An `up` that changes nothing is only a question, and the answer is no.
    assert!(fake.up(Version { web: (2, "ok"), ..FIRST }).message().is_err());
}

#[test]
fn a_fix_that_does_not_help_is_not_replaced_by_the_broken_release() {
    let mut fake = deployed();
    fake.containers.get_mut("web").unwrap().is_sabotaged = true;

    assert_eq!(fake.up(Version { web: (2, "stuck"), ..FIRST }).verdict, Verdict::Stayed);
    assert_eq!(fake.image("web"), "app:2");
}

#[test]
fn a_fix_may_start_slowly() {
    let mut fake = deployed();
    fake.containers.get_mut("web").unwrap().is_sabotaged = true;
    assert_eq!(fake.up(Version { web: (2, "slow"), ..FIRST }).verdict, Verdict::Committed(2));
}

#[test]
fn a_return_does_not_answer_for_a_service_that_had_ended() {
    let mut fake = deployed();
    fake.containers.get_mut("web").unwrap().definition.is_job = true;
    fake.models.get_mut(&1).unwrap().get_mut("web").unwrap().is_job = true;
    let conclusion = fake.up(Version { web: (2, "exit"), ..FIRST });
    assert_eq!(conclusion.verdict, returned(Return::Works, &[]));
}

#[test]
fn a_database_gets_time_to_migrate() {
    let mut fake = deployed();
    assert_eq!(fake.up(Version { db: (2, "slow"), ..FIRST }).verdict, Verdict::Committed(2));

    let db_keys = "deploy: {update_config: {monitor: 6m}}";
    let conclusion = fake.up(Version { db: (3, "glacial"), db_keys, ..FIRST });
    assert_eq!(conclusion.verdict, Verdict::Committed(3));
}

#[test]
fn a_database_that_takes_longer_is_left_running_and_counts_once_it_works() {
    let mut fake = deployed();
    let version = Version { db: (2, "glacial"), ..FIRST };
    assert_eq!(fake.up(version.clone()).verdict, Verdict::Stayed);
    let db = fake.containers["db"].id;

    fake.clock.set(fake.clock.get() + GLACIAL_START);
    assert_eq!(fake.up(version).verdict, Verdict::Committed(2));
    assert_eq!((fake.containers["db"].id, fake.record.releases[1].outcome), (db, Outcome::Good));
}

#[test]
fn a_return_spares_the_holder_of_data() {
    let mut fake = deployed();
    let conclusion = fake.up(Version { web: (2, "crash"), db: (2, "ok"), ..FIRST });

    assert_eq!(conclusion.verdict, returned(Return::Works, &["db"]));
    assert_eq!([fake.image("web"), fake.image("db")], ["app:1", "db:2"]);
    assert_eq!([&fake.models[&2]["web"].image, &fake.models[&2]["db"].image], ["app:1", "db:2"]);

    now(fake.run(&Command::Rollback)).unwrap();
    assert_eq!(fake.image("db"), "db:1");
}

#[test]
fn the_holder_of_data_returns_if_it_crashes_or_the_user_has_asked() {
    let db_keys = "deploy: {update_config: {failure_action: rollback}}";
    for (version, is_canceling) in [
        (Version { db: (2, "crash"), ..FIRST }, false),
        (Version { db: (2, "stuck"), db_keys, ..FIRST }, false),
        (Version { db: (2, "stuck"), ..FIRST }, true),
    ] {
        let mut fake = deployed();
        fake.is_canceling = is_canceling;
        assert_eq!(fake.up(version).verdict, returned(Return::Works, &[]));
        assert_eq!(fake.image("db"), "db:1");
    }
}

#[test]
fn a_return_that_does_not_work_is_not_called_a_success() {
    let mut fake = deployed();
    // The first release no longer starts, as after a migration that it does not understand.
    fake.models.get_mut(&1).unwrap().get_mut("web").unwrap().mode = "crash".to_owned();
    let conclusion = fake.up(Version { web: (2, "crash"), ..FIRST });

    assert_eq!(conclusion.verdict, returned(Return::Broken, &[]));
    assert!(conclusion.message().unwrap_err().contains("so has the return to release 1"));
}

#[test]
fn a_fix_stays_although_another_service_fails() {
    let mut fake = deployed();
    fake.containers.get_mut("web").unwrap().is_sabotaged = true;
    let conclusion = fake.up(Version { web: (2, "ok"), db: (2, "crash"), ..FIRST });

    assert_eq!(conclusion.verdict, returned(Return::Works, &["web"]));
    assert_eq!([fake.image("web"), fake.image("db")], ["app:2", "db:1"]);
    assert!(conclusion.message().unwrap_err().contains("web may work only on the new release"));
}

#[test]
fn a_service_that_its_return_breaks_gets_the_new_release_again() {
    for mode in ["crash", "mute"] {
        let mut fake = deployed();
        fake.models.get_mut(&1).unwrap().get_mut("web").unwrap().mode = mode.to_owned();
        let conclusion = fake.up(Version { web: (2, "ok"), db: (2, "crash"), ..FIRST });

        assert_eq!(conclusion.verdict, returned(Return::Works, &["web"]), "{mode}");
        assert!(fake.works("web") && fake.works("db"));
        assert_eq!(
            [&fake.models[&2]["web"].image, &fake.models[&2]["db"].image],
            ["app:2", "db:1"]
        );
        assert_eq!(fake.job_runs, 2);
    }
}

#[test]
fn a_holder_of_data_that_has_just_restarted_is_spared() {
    let conclusion = deployed().up(Version { web: (2, "exit"), db: (2, "retrying"), ..FIRST });
    assert_eq!(conclusion.verdict, returned(Return::Works, &["db"]));
}

#[test]
fn a_job_that_has_ended_is_no_reason_to_wait_for_a_crashing_service() {
    let mut fake = deployed();
    let began = fake.clock.get();
    fake.up(Version { web: (2, "crash"), ..FIRST });
    assert!((fake.clock.get() - began).as_secs() < 10, "on the virtual clock");
}

#[test]
fn a_wait_timeout_extends_the_time_for_every_kind_of_trouble() {
    for mode in ["crash", "stuck", "mute"] {
        let mut fake = deployed();
        let mut proposal = proposal_of(Version { web: (2, mode), ..FIRST }.source(&fake));
        proposal.timeout_s = Some(200);

        let mut application = fake.record.clone();
        let findings = now(assess(&mut fake, &mut application)).unwrap();
        now(fake.transact(application, &findings, proposal)).unwrap();
        assert!(fake.clock.get().as_secs() >= 200, "{mode}, on the virtual clock");
    }
}

/// Deploys a version whose compose file has `addition` after the text `anchor`.
pub(crate) fn up_with(fake: &mut Fake, version: &Version, anchor: &str, addition: &str) -> Verdict {
    let mut source = version.source(fake);
    for text in source.texts.values_mut() {
        *text = text.replace(anchor, &format!("{anchor}{addition}"));
    }

    let mut application = fake.record.clone();
    let findings = now(assess(fake, &mut application)).unwrap();
    now(fake.transact(application, &findings, proposal_of(source))).unwrap().unwrap().verdict
}

#[test]
fn a_service_gets_time_to_migrate_the_database_that_it_depends_on() {
    let version = Version { web: (2, "slow"), ..FIRST };
    let dependency = "db: {condition: service_started}, ";
    assert_eq!(
        up_with(&mut deployed(), &version, "depends_on: {", dependency),
        Verdict::Committed(2)
    );
}

#[test]
fn a_spared_service_keeps_the_new_services_that_it_may_need() {
    let db_keys = "depends_on: [cache]";
    let version = Version { web: (2, "crash"), db: (2, "ok"), db_keys, ..FIRST };
    let added = "\n  cache: {image: cache}\n  undeclared: {image: cache}\
        \n  front: {image: front, ports: ['80:80']}\
        \n  exporter: {image: cache, depends_on: [front], network_mode: host}\
        \n  broken: {image: cache, environment: {MODE: crash}}";
    let verdict = up_with(&mut deployed(), &version, "services:", added);
    assert_eq!(verdict, returned(Return::Works, &["cache", "db", "undeclared"]));
}

#[test]
fn a_renamed_dependency_does_not_stay_beside_its_former_self() {
    let mut fake = deployed();
    let version = Version { db_keys: "depends_on: [old]", ..FIRST };
    up_with(&mut fake, &version, "services:", "\n  old: {image: store}");

    let version =
        Version { web: (2, "crash"), db: (2, "ok"), db_keys: "depends_on: [new]", ..FIRST };
    let verdict = up_with(&mut fake, &version, "services:", "\n  new: {image: store}");
    assert_eq!(
        verdict,
        Verdict::Returned { to: 2, result: Return::Works, spared: ["db".to_owned()].into() }
    );
}

#[test]
fn a_service_that_works_on_neither_release_ends_on_the_earlier_one() {
    let mut fake = deployed();
    fake.models.get_mut(&1).unwrap().get_mut("web").unwrap().mode = "crash".to_owned();

    assert_eq!(
        fake.up(Version { web: (2, "mute"), ..FIRST }).verdict,
        returned(Return::Broken, &[])
    );
    assert_eq!(fake.image("web"), "app:1");
}

#[test]
fn a_renamed_service_is_not_stopped_on_its_former_data() {
    let mut fake = deployed();
    up_with(&mut fake, &FIRST, "services:", "\n  old: {image: store, volumes: ['/srv/a:/a']}");

    let version = Version { web: (2, "crash"), ..FIRST };
    let renamed = "\n  new: {image: store, volumes: ['/srv/a:/a']}";
    assert_eq!(up_with(&mut fake, &version, "services:", renamed), Verdict::Stayed);
}
