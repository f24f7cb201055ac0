//! The containers, files and records that the end of a release removes, and those that it must keep.

use isopod_app::{Origin, Release, ReleaseBackup};
use isopod_app_service::{Conclusion, Proposal, Store, assess};
use isopod_transaction::history::added_since;
use isopod_transaction::machine::{Return, Verdict};

use crate::fake::{Fake, Fault, Model};
use crate::shop::{FIRST, Version, deployed, now, proposal_of};
use crate::verdicts::{returned, up_with};

/// The last line of `web` that a test's own keys can follow.
const WEB: &str = r#"ports: ["80:80"]"#;

fn up_changed(
    fake: &mut Fake,
    version: &Version,
    change: impl FnOnce(&mut Proposal<Model, <Fake as Store>::Work>),
) -> Result<Conclusion, Fault> {
    let mut proposal = proposal_of(version.source(fake));
    change(&mut proposal);
    let mut application = fake.record.clone();
    let findings = now(assess(fake, &mut application))?;
    now(fake.transact(application, &findings, proposal)).map(Option::unwrap)
}

/// Returns a site on which the first release's `web` no longer starts.
fn with_broken_fallback() -> Fake {
    let mut fake = deployed();
    fake.models.get_mut(&1).unwrap().get_mut("web").unwrap().mode = "crash".to_owned();
    fake
}

#[test]
fn a_return_removes_the_added_services_that_it_does_not_spare() {
    let mut fake = deployed();
    let version = Version { web: (2, "crash"), db: (2, "ok"), ..FIRST };
    let added = "\n  cache: {image: cache}\n  front: {image: front, ports: ['81:80']}";

    up_with(&mut fake, &version, "services:", added);
    assert_eq!(Vec::from_iter(fake.containers.keys()), ["cache", "db", "migrate", "web"]);
    assert_eq!(fake.completions, 1, "only the first release has succeeded");
}

#[test]
fn a_former_name_does_not_start_on_the_data_of_a_service_that_cannot_be_removed() {
    let mut fake = deployed();
    up_with(&mut fake, &FIRST, "services:", "\n  old: {image: store, volumes: ['/srv/a:/a']}");
    fake.fails_to_remove = true;
    // With this difference, a return would create its container again.
    fake.models.get_mut(&2).unwrap().get_mut("old").unwrap().greeting = "again".to_owned();
    let old = fake.containers["old"].id;

    let renamed = "\n  new: {image: store, volumes: ['/srv/a:/a'], environment: {MODE: crash}}";
    let verdict = up_with(&mut fake, &FIRST, "services:", renamed);
    assert_eq!(verdict, Verdict::Returned { to: 2, result: Return::Incomplete, spared: [].into() });
    assert_eq!((fake.containers["old"].id, fake.record.current), (old, Some(3)));
}

#[test]
fn nothing_returns_after_all_containers_were_removed() {
    let mut fake = deployed();
    fake.containers.clear();
    assert_eq!(fake.up(Version { web: (2, "crash"), ..FIRST }).verdict, Verdict::Failed);
}

#[test]
fn no_return_goes_behind_a_release_that_was_left_running_on_its_data() {
    let mut fake = deployed();
    assert_eq!(fake.up(Version { db: (2, "stuck"), ..FIRST }).verdict, Verdict::Stayed);

    fake.up(Version { migrate: "crash", db: (3, "ok"), ..FIRST });
    assert_eq!(fake.image("db"), "db:2");
}

#[test]
fn a_return_that_the_user_has_asked_for_is_not_taken_back() {
    let policy = "\n    deploy: {update_config: {failure_action: rollback}}";
    for (keys, is_canceled) in [(policy, false), ("", true)] {
        let mut fake = with_broken_fallback();
        fake.is_canceled_in_return = is_canceled;

        up_with(&mut fake, &Version { web: (2, "ok"), db: (2, "crash"), ..FIRST }, WEB, keys);
        assert_eq!(fake.image("web"), "app:1", "canceled: {is_canceled}");
    }
}

#[test]
fn a_service_that_got_its_new_release_again_is_not_stopped_on_its_data() {
    let version = Version { web: (2, "mute"), ..FIRST };
    let verdict =
        up_with(&mut with_broken_fallback(), &version, WEB, "\n    volumes: ['/srv/a:/a']");
    assert_eq!(verdict, returned(Return::Works, &["web"]));
}

#[test]
fn a_phase_that_keeps_losing_the_site_is_given_up() {
    let mut fake = deployed();
    let version = Version { web: (2, "ok"), ..FIRST };
    for steps in 0.. {
        fake.steps_left.set(Some(steps));
        up_changed(&mut fake, &version, |_| {}).unwrap_err();
        if let Some(open) = &mut fake.record.transaction {
            open.attempts = 3;
            break;
        }
    }

    let conclusion = now(fake.recover()).unwrap().unwrap();
    assert!(conclusion.message().unwrap_err().contains("interrupted three times"));
    assert_eq!(fake.image("web"), "app:1");
}

#[test]
fn a_copy_of_files_goes_only_if_no_kept_release_has_it() {
    let mut fake = deployed();
    let mut up = |version: Version, copies: [&str; 2]| {
        let copies = copies.map(str::to_owned).into();
        let conclusion = up_changed(&mut fake, &version, |it| it.release.copies = copies).unwrap();
        Vec::from_iter(conclusion.unused_copies)
    };

    assert_eq!(up(Version { web: (2, "ok"), ..FIRST }, ["shared", "good"]), [""; 0]);
    assert_eq!(up(Version { web: (3, "crash"), ..FIRST }, ["shared", "failed"]), ["failed"]);
    up(Version { web: (4, "crash"), db: (2, "ok"), ..FIRST }, ["shared", "spared"]);
    let copies = &fake.record.current_release().unwrap().copies;
    assert_eq!(Vec::from_iter(copies), ["good", "shared", "spared"]);
}

#[test]
fn an_unchanged_release_keeps_its_model_and_its_backup() {
    let mut fake = deployed();
    // The fake's hash does not cover this field, as a real one does not cover the values of secrets.
    let conclusion = up_changed(&mut fake, &FIRST, |it| {
        it.model.get_mut("web").unwrap().storage = Some("files".into())
    });
    assert_eq!(conclusion.unwrap().verdict, Verdict::Committed(1));
    assert!(fake.models[&1]["web"].storage.is_some());

    let backup = Some(ReleaseBackup { id: "backup".to_owned(), release: Some(1) });
    up_changed(&mut fake, &FIRST, |it| it.release.backup.clone_from(&backup)).unwrap();
    assert_eq!(fake.record.current_release().unwrap().backup, backup);
}

#[test]
fn a_return_to_an_adopted_release_removes_no_service() {
    let from = &deployed().record.releases[0];
    for (origin, count) in [(Origin::Up, 3), (Origin::Adopted, 0)] {
        assert_eq!(added_since(from, &Release { origin, ..Release::default() }).len(), count);
    }
}
