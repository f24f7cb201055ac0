//! Seeded histories of good and bad releases, rollbacks, variables, outages and lost sites.

use std::collections::BTreeSet;

use isopod_app::Outcome;
use isopod_app_service::{Conclusion, Error};
use isopod_transaction::machine::Verdict;

use crate::fake::{Fake, Fault};
use crate::shop::{Command, Version, deployed, now};

const HISTORIES: u64 = 300;
const COMMANDS: u32 = 15;
const SERVERS: [&str; 2] = ["db", "web"];
/// A phase that is lost three times is given up, so two losses must do no harm.
pub(crate) const LOSSES_MAX: u64 = 2;

/// A linear congruential generator, so that a seed always gives the same history.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::try_from(self.below(choices.len() as u64)).unwrap()]
    }

    fn command(&mut self, index: u32, db: &mut (u32, &'static str)) -> Command {
        match self.below(10) {
            0 => Command::Rollback,
            1 => Command::Set("GREETING", format!("hello{index}")),
            2 => Command::Set("WEB_MODE", self.pick(&["crash", "mute"]).to_owned()),
            _ => {
                if self.below(3) == 0 {
                    *db = (index, self.pick(&["ok", "ok", "ok", "slow", "crash", "stuck"]));
                }
                Command::Up(Version {
                    migrate: self.pick(&["ok", "ok", "ok", "ok", "crash"]),
                    web: (index, self.pick(&["ok", "ok", "ok", "ok", "crash", "stuck", "mute"])),
                    db: *db,
                    db_keys: "",
                    has_worker: false,
                })
            }
        }
    }
}

/// Runs a command, and recovers from each loss of the site.
pub(crate) fn run_with_losses(
    fake: &mut Fake,
    command: &Command,
    random: &mut Random,
) -> Option<Conclusion> {
    let mut losses_left = random.below(LOSSES_MAX + 1);
    let mut plan_loss = |fake: &Fake| {
        let steps = u32::try_from(random.below(30)).unwrap();
        fake.steps_left.set((losses_left > 0).then_some(steps));
        losses_left = losses_left.saturating_sub(1);
    };

    plan_loss(fake);
    let mut result = now(fake.run(command));
    loop {
        match result {
            Ok(conclusion) => {
                fake.steps_left.set(None);
                return conclusion;
            }
            // A failed change of another variable was left running, and still does not work.
            Err(Fault::Refused(Error::StillPending(_)))
                if SERVERS.iter().any(|it| !fake.works(it)) =>
            {
                fake.steps_left.set(None);
                return None;
            }
            Err(Fault::Refused(error)) => panic!("{command:?} is refused: {error}"),
            Err(Fault::Lost) => plan_loss(fake),
        }
        result = now(fake.recover());
    }
}

/// Asserts that no release is open, and that the record describes the containers that run.
pub(crate) fn check_record(fake: &Fake, context: &str) {
    let record = &fake.record;
    assert_eq!(record.transaction, None, "{context}");
    assert!(record.releases.iter().all(|it| it.outcome != Outcome::Pending), "{context}");

    let current = record.current_release().unwrap();
    for name in SERVERS {
        let running = &fake.containers[name].definition;
        let summary = &current.services[name];
        assert_eq!(fake.models[&current.number][name], *running, "the model of {name}: {context}");
        assert_eq!(
            (&summary.image_id, &summary.config_hash),
            (&running.image, &running.hash()),
            "the record of {name}: {context}"
        );
    }
}

/// Reports whether a command brings no fault, so that its release must be committed.
fn is_sound(command: &Command, fake: &Fake) -> bool {
    match command {
        Command::Up(Version { migrate, web, db, .. }) => {
            *migrate == "ok" && web.1 == "ok" && ["ok", "slow"].contains(&db.1)
        }
        Command::Set(name, _) => *name == "GREETING" && SERVERS.iter().all(|it| fake.works(it)),
        Command::Rollback | Command::SetPassword(..) => false,
    }
}

#[test]
fn every_history_keeps_the_promises() {
    let mut endings = BTreeSet::new();
    for seed in 0..HISTORIES {
        let mut random = Random(seed);
        let mut fake = deployed();
        let mut db = (1, "ok");

        for index in 2..COMMANDS {
            if random.below(12) == 0 {
                fake.containers.get_mut("web").unwrap().is_sabotaged = true;
            }
            let command = random.command(index, &mut db);
            // If `web` already runs in this bad mode, setting it needs no release. The value is then
            // rightly stored, which the assertion on `WEB_MODE` below would take for a fault.
            let mode = &fake.containers["web"].definition.mode;
            if matches!(&command, Command::Set("WEB_MODE", value) if value == mode) {
                continue;
            }
            let context = format!("seed {seed}, command {index}: {command:?}");
            let is_sound = is_sound(&command, &fake);
            let (web_worked, job_runs) = (fake.works("web"), fake.job_runs);

            let conclusion = run_with_losses(&mut fake, &command, &mut random);

            check_record(&fake, &context);
            assert!(fake.works("web") || !web_worked, "a release has broken the site: {context}");
            assert_eq!(fake.interrupted_holders, [""; 0], "a migration was cut off: {context}");
            assert_eq!(fake.stored("WEB_MODE"), None, "a bad value is stored: {context}");
            let has_failed_job = matches!(command, Command::Up(Version { migrate: "crash", .. }));
            assert!(has_failed_job || fake.job_runs <= job_runs + 1, "a job ran twice: {context}");

            let Some(Conclusion { verdict, .. }) = conclusion else { continue };
            let is_committed = matches!(verdict, Verdict::Committed(_));
            assert!(is_committed || !is_sound, "a sound release has {verdict:?}: {context}");
            if let (Command::Set(name, value), true) = (&command, is_committed) {
                assert_eq!(fake.stored(name), Some(value.as_str()), "{context}");
            }
            endings.insert(match verdict {
                Verdict::Committed(_) => "committed",
                Verdict::Returned { spared, .. } if spared.is_empty() => "returned",
                Verdict::Returned { .. } => "returned in part",
                Verdict::Stayed => "stayed",
                Verdict::Failed => "failed",
            });
        }
    }
    assert_eq!(Vec::from_iter(endings), ["committed", "returned", "returned in part", "stayed"]);
}
