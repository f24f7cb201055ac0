//! The guards of an application's data: `rollback --data`, passwords, and mounts that change.

use std::cell::Cell;

use isopod_app::{Application, Outcome, PendingVariables};
use isopod_app_service::data::{Failure, UNCHANGED_CODE, restore};
use isopod_app_service::{
    Requester, RollbackRequest, assess, begin, check_mounts, finish, is_data_path, plan_rollback,
};
use isopod_transaction::review::Mount;

use crate::fake::{Fake, Fault};
use crate::shop::{Command, FIRST, Version, deployed, now, proposal_of, update};

/// The exit code of a restore that the site does not outlive.
const LOST: i32 = -1;

/// Opens the transaction of a third release, whose data has the password `earlier`.
fn begun() -> (Fake, Application) {
    let mut fake = deployed();
    fake.up(Version { web: (2, "ok"), ..FIRST });

    let mut proposal = proposal_of(FIRST.source(&fake));
    proposal.variables = Some(update("PASSWORD", "earlier", true).changes);
    let mut application = fake.record.clone();
    let findings = now(assess(&mut fake, &mut application)).unwrap();
    let requester = Requester { id: "rollback".to_owned(), ..Requester::default() };
    now(begin(&mut fake, &mut application, &findings, proposal, requester)).unwrap();
    (fake, application)
}

/// Restores through processes that exit with these codes in turn, all of which must be used.
fn restore_with(
    fake: &mut Fake,
    application: &mut Application,
    codes: &[i32],
) -> Result<(), String> {
    let count = Cell::new(0);
    let attempt = async || match codes[count.replace(count.get() + 1)] {
        0 => Ok(Ok(())),
        LOST => Err(Fault::Lost),
        code => Ok(Err(Failure::default().with_code(Some(code)))),
    };
    loop {
        if let Ok(result) = now(restore(fake, application, "backup", &attempt)) {
            assert_eq!(count.get(), codes.len(), "{codes:?}");
            return result;
        }
        application.clone_from(&fake.record);
    }
}

#[test]
fn restored_data_gets_its_password_and_never_the_later_release() {
    for codes in [&[0][..], &[1, 0], &[LOST, UNCHANGED_CODE, 0]] {
        let (mut fake, mut application) = begun();
        assert_eq!(application.transaction.as_ref().unwrap().fallback, Some(2));

        restore_with(&mut fake, &mut application, codes).unwrap();
        assert_eq!(fake.record.transaction.as_ref().unwrap().fallback, None, "{codes:?}");
        assert_eq!(application.transaction.unwrap().attempts, 0, "{codes:?}");
        assert_eq!(fake.stored("PASSWORD"), Some("earlier"), "{codes:?}");
    }
}

#[test]
fn a_restore_stores_no_variable_of_another_request() {
    let (mut fake, mut application) = begun();
    let changes = update("PASSWORD", "other", true).changes;
    fake.pending = Some(PendingVariables { request_id: "other".to_owned(), changes });

    restore_with(&mut fake, &mut application, &[0]).unwrap();
    assert_eq!(fake.stored("PASSWORD"), None);
}

#[test]
fn only_a_restore_that_has_touched_nothing_leaves_no_trace() {
    for (codes, ending, last) in [
        (&[UNCHANGED_CODE][..], "Nothing was rolled back", (2, Outcome::Good)),
        (&[1, 1, 1], "half restored", (3, Outcome::Failed)),
        (&[1, UNCHANGED_CODE, UNCHANGED_CODE], "half restored", (3, Outcome::Failed)),
        (&[LOST, LOST, LOST], "half restored", (3, Outcome::Failed)),
    ] {
        let (mut fake, mut application) = begun();
        let message = restore_with(&mut fake, &mut application, codes).unwrap_err();
        assert!(message.contains(ending), "{codes:?}: {message}");

        let record = &fake.record;
        let release = record.releases.last().unwrap();
        assert_eq!((release.number, release.outcome), last, "{codes:?}");
        assert_eq!((record.current, &record.transaction), (Some(last.0), &None), "{codes:?}");
        assert_eq!(fake.stored("PASSWORD"), None, "{codes:?}");
    }
    assert!(Failure::default().with_code(None).may_have_changed, "it was killed");
}

#[test]
fn no_service_starts_after_a_failed_restore() {
    let (mut fake, mut application) = begun();
    fake.fails_to_restore = true;

    assert!(now(finish(&mut fake, &mut application)).unwrap().is_err());
    assert_eq!(fake.image("web"), "app:2");
}

#[test]
fn a_password_waits_for_the_end_of_its_transaction() {
    let (mut fake, mut application) = begun();
    now(assess(&mut fake, &mut application)).unwrap();
    assert_eq!(fake.stored("PASSWORD"), None);

    now(finish(&mut fake, &mut application)).unwrap().unwrap();
    assert_eq!(fake.stored("PASSWORD"), Some("earlier"));
}

#[test]
fn a_password_returns_only_with_its_data() {
    let mut fake = deployed();
    for value in ["earlier", "present"] {
        now(fake.run(&Command::SetPassword("PASSWORD", value.to_owned()))).unwrap();
    }

    for (restores_data, revision_count, stored) in [(false, 1, None), (true, 0, Some("earlier"))] {
        let request = RollbackRequest { to: Some(2), services: &[], restores_data };
        let plan = now(plan_rollback(&fake, &fake.record, request)).unwrap();
        assert_eq!(plan.revisions.len(), revision_count);

        let mut proposal = proposal_of(FIRST.source(&fake));
        plan.complete(&mut proposal);
        let password = proposal.variables.and_then(|mut it| it.values.remove("PASSWORD")?);
        assert_eq!(password.map(|it| it.value).as_deref(), stored);
    }
}

#[test]
fn only_the_exchange_of_data_for_an_empty_directory_is_refused() {
    let mount = |service: &str, target: &str, source: &str, has_data| Mount {
        service: service.to_owned(),
        target: target.into(),
        source: source.to_owned(),
        has_data,
    };
    for (had_data, planned, is_refused) in [
        (true, mount("db", "/data", "new", false), true),
        (false, mount("db", "/data", "new", false), false),
        (true, mount("db", "/data", "new", true), false),
        (true, mount("db", "/data", "old", false), false),
        (true, mount("db", "/logs", "new", false), false),
        (true, mount("web", "/data", "new", false), false),
    ] {
        let running = [mount("db", "/data", "old", had_data)];
        let result = check_mounts("shop", &running, std::slice::from_ref(&planned));
        assert_eq!(result.is_err(), is_refused, "{had_data}, {planned:?}");
    }

    let paths = ["/srv/db", "/running", "/", "/run/docker.sock"];
    assert_eq!(paths.map(|path| is_data_path(path.as_ref())), [true, true, false, false]);
}
