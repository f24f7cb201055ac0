//! The histories that all runtimes share, on the fake.
//!
//! The fake has no accounts, files or replicas. It plays what the service decides: the outcome, the
//! version and the variables, which services are replaced, and which stay stopped.

use isopod_app::Application;
use isopod_app_suite::{self as suite, Command::*, History};
use isopod_transaction::history;

use crate::fake::Fake;
use crate::shop::{Command, FIRST, Version, now, proposal_of};

/// Returns whether the command succeeds.
fn act(fake: &mut Fake, backup: &mut Fake, command: suite::Command) -> bool {
    let version = |tag, mode| Version { web: (tag, mode), has_worker: true, ..FIRST };
    let run = |fake: &mut Fake, command| {
        now(fake.run(&command)).unwrap().is_some_and(|it| it.message().is_ok())
    };
    match command {
        Up(tag, _) => return run(fake, Command::Up(version(tag, "ok"))),
        BrokenUp(tag, _) => return run(fake, Command::Up(version(tag, "exit"))),
        CutOffUp(tag, _) => {
            fake.steps_left.set(Some(0));
            return now(fake.run(&Command::Up(version(tag, "ok")))).is_ok();
        }
        UpAndGreet(tag, greeting) => {
            let stale = proposal_of(version(tag, "ok").source(fake));
            assert!(run(fake, Command::Set("GREETING", greeting)));
            let mut record = fake.record.clone();
            let findings = now(isopod_app_service::assess(fake, &mut record)).unwrap();
            assert!(now(fake.transact(record, &findings, stale)).is_err());
            return run(fake, Command::Up(version(tag, "ok")));
        }
        Set(name, value) => return run(fake, Command::Set(name, value)),
        SetPassword(value) => return run(fake, Command::SetPassword("PASSWORD", value)),
        Rollback => return run(fake, Command::Rollback),
        Stop | Start => fake.containers.get_mut("worker").unwrap().is_stopped = command == Stop,
        BackUp => backup.clone_from(fake),
        Restore => fake.clone_from(backup),
        Down => {
            fake.containers.clear();
            history::expire_all(&mut fake.record);
        }
        Scale(_) | Move => {}
    }
    true
}

fn play(History { name, steps, .. }: &History) {
    let (mut fake, mut backup) = (Fake::default(), Fake::default());
    fake.record = Application::new("shop");

    for (index, step) in steps.iter().enumerate() {
        let database = fake.containers.get("db").map(|it| it.id);
        let passes = act(&mut fake, &mut backup, step.command.clone());

        let context = format!("{name}, step {index}: {:?}", step.command);
        let expected = &step.expected;
        assert_eq!(passes, expected.passes, "{context}");
        let Some(page) = &expected.page else { continue };
        let web = &fake.containers["web"].definition;
        let shown = format!("{} {}", web.image.trim_start_matches("app:"), web.greeting);
        assert_eq!(
            (shown.trim(), fake.works("web")),
            (page.replace(',', " ").trim(), true),
            "{context}"
        );
        assert!(expected.has_worker.is_none_or(|runs| runs == fake.works("worker")), "{context}");
        assert!(expected.may_restart || database == Some(fake.containers["db"].id), "{context}");
    }
}

#[test]
fn the_scenarios_pass() {
    suite::scenarios().iter().for_each(play);
}

#[test]
fn histories_agree_with_the_model_of_the_record() {
    (0..100).for_each(|seed| play(&suite::generate(seed)));
}

mod long {
    #[test]
    fn ten_thousand_histories_agree_with_the_model_of_the_record() {
        (0..10_000).for_each(|seed| super::play(&super::suite::generate(seed)));
    }
}
