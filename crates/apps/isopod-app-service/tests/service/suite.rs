//! The scenarios that all runtimes share, on the fake.

use isopod_app::Application;
use isopod_app_suite::{self as suite, Step};

use crate::fake::Fake;
use crate::shop::{Command, FIRST, Version, now};

fn run(steps: &[Step]) {
    let mut fake = Fake::default();
    fake.record = Application::new("shop");

    for (index, step) in steps.iter().enumerate() {
        let command = match step.command.clone() {
            suite::Command::Up(tag, _) => Command::Up(Version { web: (tag, "ok"), ..FIRST }),
            suite::Command::BrokenUp(tag, _) => {
                Command::Up(Version { web: (tag, "exit"), ..FIRST })
            }
            suite::Command::Set(name, value) => Command::Set(name, value),
            suite::Command::SetPassword(value) => Command::SetPassword("PASSWORD", value),
            suite::Command::Rollback => Command::Rollback,
        };
        let passes = now(fake.run(&command)).unwrap().is_some_and(|it| it.message().is_ok());

        let web = &fake.containers["web"].definition;
        let page = format!("{} {}", web.image.trim_start_matches("app:"), web.greeting);
        assert_eq!(
            (passes, page.trim(), fake.works("web")),
            (step.passes, step.page.trim(), true),
            "after {:?}",
            &steps[..=index]
        );
    }
}

#[test]
fn the_scenarios_pass() {
    suite::scenarios().iter().for_each(|steps| run(steps));
}

#[test]
fn histories_agree_with_the_model_of_the_record() {
    (0..100).for_each(|seed| run(&suite::generate(seed)));
}

mod long {
    #[test]
    fn ten_thousand_histories_agree_with_the_model_of_the_record() {
        (0..10_000).for_each(|seed| super::run(&super::suite::generate(seed)));
    }
}
