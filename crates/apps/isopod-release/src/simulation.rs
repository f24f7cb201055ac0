//! Seeded histories of good and bad releases, rollbacks and kills, against the promises of DESIGN.md.
//!
//! The application has three services, which a phase changes one at a time. A kill loses
//! everything but the saved record and the services.

use isopod_app::{Application, Origin, Outcome, Phase, Release};

use crate::history::{self, Survey, tests::release};
use crate::transaction::{self, Next, Verdict};

const HISTORIES: u64 = 1000;
const OPERATIONS: u32 = 20;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Defect {
    None,
    /// The migration fails, before any service changes.
    Job,
    /// The service with this index crashes.
    Crash(usize),
    /// Every service starts, and the domain does not answer.
    Unreachable,
}

struct World {
    random: u64,
    /// The record on disk.
    saved: Application,
    /// The version that each service runs.
    services: [Option<usize>; 3],
    /// The defect of each version.
    versions: Vec<Defect>,
    has_given_up: bool,
}

struct Killed;

impl World {
    fn below(&mut self, bound: u64) -> u64 {
        // Knuth's MMIX generator, whose high bits are the good ones.
        self.random =
            self.random.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (self.random >> 33) % bound
    }

    fn maybe_kill(&mut self) -> Result<(), Killed> {
        if self.below(15) == 0 { Err(Killed) } else { Ok(()) }
    }

    fn save(&mut self, application: &Application) -> Result<(), Killed> {
        self.maybe_kill()?;
        self.saved.clone_from(application);
        Ok(())
    }

    fn perform(&mut self, application: &Application, phase: Phase) -> Result<bool, Killed> {
        let fallback = application.transaction.as_ref().and_then(|it| it.fallback);
        let goal = match phase {
            Phase::Revert => application.release(fallback.expect("a fallback")),
            _ => application.releases.last(),
        };
        let goal = goal.expect("the release is in the history");
        assert!(goal.is_kept, "release {} was given up while it is needed", goal.number);

        let defect = self.versions[version_of(goal)];
        match phase {
            Phase::Verify => return Ok(defect != Defect::Unreachable),
            Phase::Apply if defect == Defect::Job => return Ok(false),
            Phase::Apply | Phase::Revert => {}
        }
        for index in 0..self.services.len() {
            self.services[index] = None;
            self.maybe_kill()?;
            if defect == Defect::Crash(index) {
                return Ok(false);
            }
            self.services[index] = Some(version_of(goal));
        }
        Ok(true)
    }

    /// One worker's life, from the saved record on.
    fn drive(&mut self) -> Result<Verdict, Killed> {
        let mut application = self.saved.clone();
        loop {
            let next = transaction::start(&mut application).expect("an open transaction");
            self.save(&application)?;
            let has_succeeded = match next {
                Next::Perform(phase) => self.perform(&application, phase)?,
                Next::GiveUp(_) => {
                    self.has_given_up = true;
                    false
                }
            };

            let result = if has_succeeded { Ok(()) } else { Err("broken\nsecret") };
            let verdict = transaction::finish(&mut application, result, true);
            if let Some(verdict) = verdict {
                history::expire(&mut application);
                self.save(&application)?;
                return Ok(verdict);
            }
        }
    }

    /// Returns a new version, or the target of a rollback.
    fn choose(&mut self) -> Option<Release> {
        let defect = match self.below(8) {
            0 | 1 => {
                let to = Some(self.below(OPERATIONS.into())).filter(|number| number % 2 == 0);
                let target = history::rollback_target(&self.saved, to, &[]).ok()?;
                assert_eq!(self.versions[version_of(target)], Defect::None);
                return Some(Release { origin: Origin::Rollback(target.number), ..target.clone() });
            }
            2 => Defect::Job,
            3 => Defect::Crash(self.below(3) as usize),
            4 => Defect::Unreachable,
            _ => Defect::None,
        };
        self.versions.push(defect);
        Some(release(&(self.versions.len() - 1).to_string(), Outcome::Pending))
    }
}

fn version_of(release: &Release) -> usize {
    release.services["web"].config_hash.parse().expect("a version")
}

#[test]
fn every_history_ends_on_the_new_release_or_the_last_good_one() {
    let mut verdicts = [0; 2];
    for seed in 0..HISTORIES {
        let mut world = World {
            random: seed,
            saved: Application::new("shop"),
            services: [None; 3],
            versions: Vec::new(),
            has_given_up: false,
        };
        let mut last_good = None;

        for _ in 0..OPERATIONS {
            let Some(release) = world.choose() else { continue };
            let version = version_of(&release);
            let fallback = history::fallback(&world.saved, &Survey::new());
            transaction::begin(&mut world.saved, release, fallback);
            world.has_given_up = false;
            let verdict = (0..100).find_map(|_| world.drive().ok()).expect("it ends");

            let is_sound = world.versions[version] == Defect::None;
            match verdict {
                Verdict::Committed(_) => {
                    assert!(is_sound, "seed {seed}: a broken release was committed");
                    last_good = Some(version);
                    verdicts[0] += 1;
                }
                Verdict::Reverted(_) => {
                    assert!(!is_sound || world.has_given_up, "seed {seed}");
                    verdicts[1] += 1;
                }
                Verdict::RevertFailed(_) => assert!(world.has_given_up, "seed {seed}"),
                Verdict::Failed => assert_eq!(last_good, None, "seed {seed}"),
            }
            if matches!(verdict, Verdict::Committed(_) | Verdict::Reverted(_)) {
                assert_eq!(world.services, [last_good; 3], "seed {seed}");
                assert_eq!(world.saved.current_release().map(version_of), last_good, "seed {seed}");
            }
            assert!(world.saved.releases.iter().all(|it| !it.cause.contains("secret")));
            assert!(world.saved.releases.iter().filter(|it| it.is_kept).count() <= 6);
        }
    }
    assert!(verdicts.iter().all(|count| *count > HISTORIES), "{verdicts:?}");
}
