//! A change of variables is a release of what runs, and is stored only if that succeeds.

use std::time::Duration;

use isopod_app::VariableUpdate;
use isopod_app_service::{Error, RollbackRequest, Store, assess, plan_rollback, plan_variables};
use isopod_transaction::machine::Verdict;

use crate::fake::{Fake, Fault, GLACIAL_START};
use crate::shop::{Command, FIRST, Version, deployed, now, proposal_of, update};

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

#[test]
fn generating_a_password_that_exists_only_marks_it() {
    let mut fake = deployed();
    fake.set("PASSWORD", "first");

    let generated = VariableUpdate { keeps_values: true, ..update("PASSWORD", "random", true) };
    let record = fake.record.clone();
    let plan =
        now(plan_variables(&mut fake, &record, &Default::default(), &generated, None)).unwrap();
    assert!(plan.is_none());
    assert_eq!(
        (fake.stored("PASSWORD"), fake.variables.own["PASSWORD"].is_password),
        (Some("first"), true)
    );
}

#[test]
fn no_password_is_generated_for_a_variable_that_the_files_may_define() {
    for (name, current, is_refused) in
        [("PASSWORD", Some(1), true), ("PASSWORD", None, true), ("WORD", Some(1), false)]
    {
        let mut fake = deployed();
        fake.record.current = current;
        let generated = VariableUpdate { keeps_values: true, ..update(name, "random", true) };
        let record = fake.record.clone();
        let plan = now(plan_variables(&mut fake, &record, &Default::default(), &generated, None));
        assert_eq!(matches!(plan, Err(Fault::Refused(Error::MayHaveValue(_)))), is_refused);
    }
}

#[test]
fn a_rollback_takes_no_privilege_from_a_password_and_deletes_none() {
    let mut fake = deployed();
    fake.up(Version { db_keys: "privileged: '${ROOT:-false}'", ..FIRST });
    fake.variables.change(update("ROOT", "true", true).changes);

    for restores_data in [false, true] {
        let request = RollbackRequest { to: Some(1), services: &[], restores_data };
        let mut proposal = proposal_of(FIRST.source(&fake));
        proposal.deployments.clear();
        now(plan_rollback(&fake, &fake.record, request)).unwrap().complete(&mut proposal);
        assert!(proposal.deployments.is_empty());
        assert!(proposal.variables.unwrap_or_default().values.is_empty());
    }
}

#[test]
fn the_next_driver_stores_the_value_of_a_release_that_has_just_ended() {
    let mut fake = deployed();
    let request_id = fake.record.releases[0].request_id.clone();
    let changes = update("GREETING", "hello", false).changes;
    fake.pending = Some(isopod_app::PendingVariables { request_id, changes });

    let mut record = fake.record.clone();
    now(isopod_app_service::finish(&mut fake, &mut record)).unwrap().unwrap();
    assert_eq!(fake.stored("GREETING"), Some("hello"));
}

#[test]
fn a_slow_release_stores_its_value_once_it_works_unless_a_later_command_has_set_another() {
    for later in [None, Some("later")] {
        let mut fake = deployed();
        fake.up(Version { db: (1, "'${DB_MODE:-ok}'"), ..FIRST });
        assert_eq!(fake.set("DB_MODE", "glacial").unwrap().verdict, Verdict::Stayed);
        assert_eq!(fake.stored("DB_MODE"), None);

        let mut record = fake.record.clone();
        if let Some(value) = later {
            let update = VariableUpdate { is_deferred: true, ..update("DB_MODE", value, false) };
            now(plan_variables(&mut fake, &record, &Default::default(), &update, None)).unwrap();
        }
        fake.clock.set(fake.clock.get() + GLACIAL_START);
        now(assess(&mut fake, &mut record)).unwrap();
        assert_eq!(fake.stored("DB_MODE"), later.or(Some("glacial")));
    }
}

#[test]
fn a_password_stays_one_and_costs_a_rollback_after_a_failure_no_second_step() {
    let mut fake = deployed();
    fake.up(Version { web: (2, "ok"), ..FIRST });
    now(fake.run(&Command::SetPassword("PASSWORD", "first".to_owned()))).unwrap();
    fake.set("PASSWORD", "second");
    assert!(fake.variables.own["PASSWORD"].is_password);

    fake.up(Version { web: (3, "crash"), ..FIRST });
    now(fake.run(&Command::Rollback)).unwrap();
    assert_eq!(fake.image("web"), "app:2");
}

#[test]
fn neither_a_limited_key_nor_a_preview_gains_a_privilege_through_a_variable() {
    let preview = format!("shop{}1", isopod_app::PREVIEW_INFIX);
    for (name, is_limited, is_refused) in
        [("shop", false, false), ("shop", true, true), (&preview, false, true)]
    {
        let mut fake = deployed();
        fake.up(Version { db_keys: "privileged: '${ROOT:-false}'", ..FIRST });
        let mut record = fake.record.clone();
        name.clone_into(&mut record.name);

        let update = VariableUpdate { is_limited, ..update("ROOT", "true", false) };
        let plan = now(plan_variables(&mut fake, &record, &Default::default(), &update, None));
        let needs_deployment = matches!(plan, Err(Fault::Refused(Error::NeedsDeployment(_))));
        assert_eq!(needs_deployment, is_refused, "{name}, limited: {is_limited}");
    }
}

#[test]
fn another_variable_leaves_a_migration_alone() {
    let mut fake = deployed();
    fake.up(Version { db: (1, "'${DB_MODE:-ok}'"), ..FIRST });
    assert_eq!(fake.set("DB_MODE", "glacial").unwrap().verdict, Verdict::Stayed);
    let db = fake.containers["db"].id;

    assert_eq!(fake.set("UNUSED", "1"), None);
    let result = now(fake.run(&Command::Set("GREETING", "hello".to_owned())));
    assert!(matches!(result, Err(Fault::Refused(Error::StillPending(_)))));
    assert_eq!(fake.containers["db"].id, db);
}

#[test]
fn a_rolled_back_value_returns_only_when_it_is_set_again() {
    let mut fake = deployed();
    fake.set("GREETING", "hello");
    now(fake.run(&Command::Rollback)).unwrap();

    fake.set("UNUSED", "1");
    assert_ne!(fake.containers["web"].definition.greeting, "hello");
    fake.set("GREETING", "hello");
    assert_eq!(fake.containers["web"].definition.greeting, "hello");
}

/// Returns the `WEB_MODE` that a site had stored when it made the release of `web` that runs.
fn running_mode(fake: &Fake) -> Option<String> {
    let id = &fake.record.current_release().unwrap().services["web"].source_id;
    let source = now(fake.source(id)).unwrap().unwrap();
    source.stored.get("WEB_MODE").map(|variable| variable.value.clone())
}

/// Changes another variable until every earlier release has expired, and checks `WEB_MODE` each time.
fn greet_many_times(fake: &mut Fake, expected_mode: Option<&str>) {
    for count in 0..8 {
        fake.set("GREETING", &format!("hello-{count}")).unwrap();
        assert_eq!(running_mode(fake).as_deref(), expected_mode, "after {count} changes");
    }
}

fn unset_mode(fake: &mut Fake) {
    let mut update = VariableUpdate::default();
    update.changes.values.insert("WEB_MODE".to_owned(), None);

    let mut application = fake.record.clone();
    let findings = now(assess(fake, &mut application)).unwrap();
    let proposal = now(plan_variables(fake, &application, &findings, &update, None)).unwrap();
    now(fake.transact(application, &findings, proposal.unwrap())).unwrap();
}

#[test]
fn a_rolled_back_value_stays_away_after_its_release_has_expired() {
    let mut fake = deployed();
    fake.set("WEB_MODE", "new");
    now(fake.run(&Command::Rollback)).unwrap();
    greet_many_times(&mut fake, None);

    // A second rollback no longer finds that release.
    now(fake.run(&Command::Rollback)).unwrap();
    greet_many_times(&mut fake, None);

    fake.up(FIRST);
    assert_eq!(running_mode(&fake).as_deref(), Some("new"));
}

#[test]
fn a_rolled_back_removal_waits_until_it_is_made_again() {
    let mut fake = deployed();
    fake.set("WEB_MODE", "new");
    unset_mode(&mut fake);
    now(fake.run(&Command::Rollback)).unwrap();
    greet_many_times(&mut fake, Some("new"));

    now(fake.run(&Command::Rollback)).unwrap();
    greet_many_times(&mut fake, Some("new"));

    unset_mode(&mut fake);
    greet_many_times(&mut fake, None);
}

#[test]
fn only_changes_that_were_stored_after_a_rollback_go_out_with_the_next() {
    // As `--no-release` does, or a change that reaches no service of the running release.
    let store = |fake: &mut Fake, value| {
        fake.variables.change(update("WEB_MODE", value, false).changes);
    };
    let mut fake = deployed();
    fake.set("GREETING", "hi");
    store(&mut fake, "before");
    now(fake.run(&Command::Rollback)).unwrap();
    greet_many_times(&mut fake, None);

    store(&mut fake, "after");
    greet_many_times(&mut fake, Some("after"));
    fake.variables.own.remove("WEB_MODE");
    greet_many_times(&mut fake, None);
}

#[test]
fn a_replaced_secret_returns_only_if_that_is_the_whole_rollback() {
    let roll_back_to = |fake: &Fake, number| {
        let request = RollbackRequest { to: Some(number), ..RollbackRequest::default() };
        let plan = now(plan_rollback(fake, &fake.record, request)).unwrap();
        let mut revised = plan.revisions.iter().filter_map(|it| it.after.services.get("web"));
        revised.next().map(|web| web.labels("environment")["GREETING"].trim().to_owned())
    };
    let url = "postgres://shop:new@db/shop";
    for (name, value, kept) in
        [("PASSWORD", "new", true), ("GREETING", url, true), ("GREETING", "new", false)]
    {
        let mut fake = deployed();
        fake.set(name, "old");
        fake.up(Version { web: (2, "ok"), ..FIRST });
        fake.set(name, value);

        assert_eq!(roll_back_to(&fake, 2).as_deref(), kept.then_some(value), "{name}={value}");
        assert_eq!(roll_back_to(&fake, 3), None, "{name}={value}");
    }
}
