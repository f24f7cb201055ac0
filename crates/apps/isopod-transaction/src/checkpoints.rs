//! The rules of checkpoints: when one is taken, which ones are kept, and which gives way first.
//!
//! Every list of checkpoints here has the oldest first, and may mix applications.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use isopod_app::{Application, Baseline, Checkpoint, CheckpointReason, Place, Release};
use isopod_base::times::Timestamp;

/// The end of the `application` of a copy that is of no one instant, and only spares the next checkpoint
/// its reading. No application's name has it, so nobody lists it or returns to it.
pub const BASE_SUFFIX: &str = ".base";

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);
const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);
/// A log that keeps breaking pauses its application no more often than this.
const BASE_RETRY: Duration = Duration::from_secs(300);
/// The number of an application's newest checkpoints that are not thinned, among those before
/// releases, and again among those on request.
const UNTHINNED: usize = 10;

/// The value of a checkpoint when the disk cannot hold all, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Worth {
    /// The clock has asked for it.
    Routine,
    /// A release or a person has.
    Wanted,
    /// It is an application's newest, or undoes its last release. It gives way to production, and
    /// never to another checkpoint.
    Vital,
    /// It has the only copy of some writes, and lasts as long as the trash would.
    Unique,
}

/// Reports whether an application gets checkpoints. As with the review, a developer's own project
/// and a preview do not.
#[must_use]
pub fn is_covered(application: &Application) -> bool {
    application.is_guarded() && !application.releases.is_empty()
}

/// Reports whether a release that starts the `applied` services may change the data for good.
///
/// It may if it runs a job, or replaces a service that has data. A service that depends on one counts
/// too, since many programs migrate their database when they start.
#[must_use]
pub fn is_needed(release: &Release, baseline: &Baseline, applied: &BTreeSet<String>) -> bool {
    let has_data = |name: &String| {
        baseline.services.get(name).is_some_and(|it| it.writes_data)
            || release.services.get(name).is_some_and(|it| !it.policy.storage.is_empty())
    };
    let may_migrate = |name: &String| {
        let (Some(service), Some(before)) =
            (release.services.get(name), baseline.services.get(name))
        else {
            return false;
        };
        let reaches_data = has_data(name) || service.policy.dependencies.iter().any(has_data);
        service.is_job || before.has_completed || (before.is_changed && reaches_data)
    };
    release.services.keys().any(has_data) && applied.iter().any(may_migrate)
}

/// Reports whether an hour has passed without a checkpoint, a release or an `attempt`.
#[must_use]
pub fn is_due(
    application: &Application,
    all: &[Checkpoint],
    attempt: Option<Timestamp>,
    now: Timestamp,
) -> bool {
    let Some(current) = application.current_release() else { return false };
    let times = taken_of(application, all)
        .map(time_of)
        .chain(Timestamp::parse(&current.author.time))
        .chain(attempt);

    // A time in the future comes from a wrong clock, and must not end the checkpoints until then.
    let is_recent = |time: Timestamp| time <= now && time.elapsed_at(now) < HOUR;
    is_settled(application) && !times.into_iter().any(is_recent)
}

/// Reports whether a write-ahead log, whose last run `began` then, lacks a checkpoint to start from.
/// After a release it needs another, or a replay would give the earlier code the later rows.
#[must_use]
pub fn is_base_due(
    application: &Application,
    all: &[Checkpoint],
    began: Timestamp,
    attempt: Option<Timestamp>,
    now: Timestamp,
) -> bool {
    let Some(current) = application.current_release() else { return false };
    let is_base = |it: &Checkpoint| time_of(it) >= began && it.release == application.current;
    let since = began.max(Timestamp::parse(&current.author.time).unwrap_or_default());
    let may_try = attempt.is_none_or(|it| it < since && it.elapsed_at(now) >= BASE_RETRY);
    is_settled(application) && may_try && !taken_of(application, all).any(is_base)
}

/// Reports whether an application gets checkpoints here, and no release of it is under way.
fn is_settled(application: &Application) -> bool {
    let is_here = application.place == Place::Engine && application.transaction.is_none();
    is_covered(application) && is_here
}

/// Returns the checkpoints that were taken of an application's live data.
fn taken_of<'a>(
    application: &Application,
    all: &'a [Checkpoint],
) -> impl Iterator<Item = &'a Checkpoint> {
    all.iter()
        .filter(|it| it.application == application.name && it.reason != CheckpointReason::Replayed)
}

/// Reports whether a checkpoint can stand for data that has not changed since. An older one would
/// expire too soon after an accident.
#[must_use]
pub fn is_fresh(checkpoint: &Checkpoint, now: Timestamp) -> bool {
    time_of(checkpoint).elapsed_at(now) < DAY
}

/// Reports whether a checkpoint is too old to be kept for any reason.
#[must_use]
pub fn is_expired(checkpoint: &Checkpoint, now: Timestamp) -> bool {
    time_of(checkpoint).elapsed_at(now) >= WEEK
}

/// Returns the checkpoints that are no longer kept. An application keeps the first of each hour for a
/// day, and the first of each day for a week.
#[must_use]
pub fn thinned(all: &[Checkpoint], now: Timestamp) -> Vec<&Checkpoint> {
    let mut periods = BTreeSet::new();
    let mut thinned = Vec::new();
    for (checkpoint, later) in with_later_counts(all) {
        let time = time_of(checkpoint);
        let age = time.elapsed_at(now);
        let period_s = if age < DAY { HOUR } else { DAY }.as_secs().cast_signed();
        let period = (&checkpoint.application, period_s, time.seconds() / period_s);

        let is_kept = match later.worth(checkpoint) {
            _ if is_expired(checkpoint, now) => false,
            Worth::Vital | Worth::Unique => true,
            // Its time says nothing about when somebody asked for it.
            _ if checkpoint.reason == CheckpointReason::Replayed => true,
            Worth::Wanted if later.of_same_reason < UNTHINNED => true,
            Worth::Wanted | Worth::Routine => periods.insert(period),
        };
        if !is_kept {
            thinned.push(checkpoint);
        }
    }
    thinned
}

/// Returns the checkpoints in the order in which they give way.
#[must_use]
pub fn by_worth(all: &[Checkpoint]) -> Vec<(Worth, &Checkpoint)> {
    let ranked = with_later_counts(all).into_iter().map(|(it, later)| (later.worth(it), it));
    let mut ranked = Vec::from_iter(ranked);
    ranked.sort_by_key(|(worth, _)| *worth);
    ranked
}

/// The numbers of an application's checkpoints that are newer than a certain one.
#[derive(Clone, Copy)]
struct Later {
    in_all: usize,
    of_same_reason: usize,
}

impl Later {
    fn worth(self, checkpoint: &Checkpoint) -> Worth {
        match checkpoint.reason {
            CheckpointReason::SetAside => Worth::Unique,
            // It can be made again.
            CheckpointReason::Replayed => Worth::Routine,
            _ if checkpoint.application.ends_with(BASE_SUFFIX) => Worth::Routine,
            _ if self.in_all == 0 => Worth::Vital,
            CheckpointReason::Release if self.of_same_reason == 0 => Worth::Vital,
            CheckpointReason::Release | CheckpointReason::Manual => Worth::Wanted,
            CheckpointReason::Hourly | CheckpointReason::Fork => Worth::Routine,
        }
    }
}

fn with_later_counts(all: &[Checkpoint]) -> Vec<(&Checkpoint, Later)> {
    let mut seen = BTreeMap::<&str, Vec<CheckpointReason>>::new();
    let mut counted = Vec::new();
    for checkpoint in all.iter().rev() {
        let reasons = seen.entry(&checkpoint.application).or_default();
        let of_same_reason = reasons.iter().filter(|it| **it == checkpoint.reason).count();
        counted.push((checkpoint, Later { in_all: reasons.len(), of_same_reason }));
        if checkpoint.reason != CheckpointReason::Replayed {
            reasons.push(checkpoint.reason);
        }
    }
    counted.reverse();
    counted
}

/// Returns a checkpoint's instant. A store lists only those with a valid one.
#[must_use]
pub fn time_of(checkpoint: &Checkpoint) -> Timestamp {
    Timestamp::parse(&checkpoint.author.time).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use isopod_app::CheckpointReason::{Hourly, Manual, SetAside};
    use isopod_app::{Author, ServiceBaseline, ServiceSummary};

    use super::*;

    const BEFORE_RELEASE: CheckpointReason = CheckpointReason::Release;

    fn at(minutes: i128) -> Timestamp {
        Timestamp::from_nanos(minutes * 60_000_000_000)
    }

    fn checkpoint(application: &str, reason: CheckpointReason, minutes: i128) -> Checkpoint {
        let author = Author { time: at(minutes).rfc3339(), ..Author::default() };
        let (id, application) = (minutes.to_string(), application.to_owned());
        Checkpoint { id, application, reason, author, ..Checkpoint::default() }
    }

    #[test]
    fn a_release_needs_one_if_it_can_migrate_data() {
        let mut release = Release::default();
        for name in ["db", "migrate", "static", "web"] {
            let mut service = ServiceSummary { is_job: name == "migrate", ..Default::default() };
            service.policy.storage.extend((name == "db").then(|| "data".to_owned()));
            service.policy.dependencies.extend((name == "web").then(|| "db".to_owned()));
            release.services.insert(name.to_owned(), service);
        }
        let is_needed = |release: &Release, applied: &str, changed: &str| {
            let before = |name: &String| ServiceBaseline {
                is_changed: name == changed,
                ..Default::default()
            };
            let services =
                release.services.keys().map(|name| (name.clone(), before(name))).collect();
            let applied = applied.split(' ').map(str::to_owned).collect();
            is_needed(release, &Baseline { services, timeout_s: None }, &applied)
        };

        for (applied, changed, expected) in [
            ("migrate", "", true),
            ("db web", "db", true),
            ("db web", "web", true),
            ("db static web", "static", false),
            ("db static web", "", false),
        ] {
            assert_eq!(is_needed(&release, applied, changed), expected, "{applied}: {changed}");
        }
        release.services.remove("db");
        assert!(!is_needed(&release, "migrate", ""), "nothing has data");
    }

    #[test]
    fn one_is_due_an_hour_after_the_last_of_its_own() {
        let author = Author { time: at(0).rfc3339(), ..Author::default() };
        let releases = vec![Release { number: 1, author, ..Release::default() }];
        let shop =
            Application { releases, current: Some(1), was_sent: true, ..Application::new("shop") };
        let all = [checkpoint("shop", Hourly, 100), checkpoint("blog", Hourly, 150)];

        for (now, attempt, expected) in [
            (59, None, false),
            (60, None, true),
            (159, None, false),
            (160, None, true),
            (160, Some(101), false),
        ] {
            assert_eq!(is_due(&shop, &all, attempt.map(at), at(now)), expected, "{now}");
        }
        let place = Place::Elsewhere { host: "ssh://b".to_owned() };
        for other in [
            Application { was_sent: false, ..shop.clone() },
            Application { current: None, ..shop.clone() },
            Application { place, ..shop },
        ] {
            assert!(!is_due(&other, &all, None, at(999)));
        }
    }

    #[test]
    fn a_log_needs_a_checkpoint_of_its_run_and_of_the_release() {
        let author = Author { time: at(0).rfc3339(), ..Author::default() };
        let releases = vec![Release { number: 2, author, ..Release::default() }];
        let shop =
            Application { releases, current: Some(2), was_sent: true, ..Application::new("shop") };
        let base = Checkpoint { release: Some(2), ..checkpoint("shop", Hourly, 11) };

        for (only, attempt, expected) in [
            (base.clone(), None, false),
            (Checkpoint { release: Some(1), ..base.clone() }, None, true),
            (Checkpoint { reason: CheckpointReason::Replayed, ..base.clone() }, None, true),
            (Checkpoint { release: Some(2), ..checkpoint("shop", Hourly, 9) }, Some(1), true),
            (checkpoint("blog", Hourly, 11), Some(9), false),
            (checkpoint("blog", Hourly, 11), Some(11), false),
        ] {
            let is_due =
                is_base_due(&shop, std::slice::from_ref(&only), at(10), attempt.map(at), at(12));
            assert_eq!(is_due, expected, "{only:?}, {attempt:?}");
        }
    }

    #[test]
    fn a_replayed_checkpoint_is_not_thinned_and_does_not_outrank_its_base() {
        let all =
            [checkpoint("shop", Hourly, 1), checkpoint("shop", CheckpointReason::Replayed, 2)];
        assert_eq!(by_worth(&all), [(Worth::Routine, &all[1]), (Worth::Vital, &all[0])]);

        let all = [all[0].clone(), all[1].clone(), checkpoint("shop", Hourly, 3)];
        assert!(thinned(&all, at(4)).is_empty());
    }

    #[test]
    fn a_month_of_thinning_leaves_every_hour_of_a_day_and_every_day_of_a_week() {
        let mut all = Vec::new();
        for now in (0..30 * 24 * 60).step_by(30) {
            all.push(checkpoint("shop", if now % 60 == 0 { Hourly } else { BEFORE_RELEASE }, now));
            let gone = Vec::from_iter(thinned(&all, at(now)).into_iter().cloned());
            all.retain(|it| !gone.contains(it));

            let ages = Vec::from_iter(all.iter().map(|it| time_of(it).elapsed_at(at(now))));
            assert!(all.len() <= 25 + 7 + UNTHINNED && ages[0] < WEEK, "{now}");
            assert!(ages[0] >= at(0).elapsed_at(at(now)).min(WEEK - DAY), "{now}");
            for pair in ages.windows(2) {
                let limit = if pair[0] < DAY { HOUR } else { DAY + HOUR };
                assert!(pair[0] - pair[1] <= limit, "{now}: {pair:?}");
            }
        }
    }

    #[test]
    fn the_only_copy_of_some_writes_is_not_thinned_and_gives_way_last() {
        let reasons = [Hourly, SetAside, BEFORE_RELEASE, Manual, BEFORE_RELEASE, Hourly, Hourly];
        let mut all = Vec::from_iter((1..).zip(reasons).map(|(at, it)| checkpoint("shop", it, at)));
        all.insert(0, checkpoint("blog", Hourly, 0));
        let ids = |all: Vec<&Checkpoint>| String::from_iter(all.into_iter().map(|it| &*it.id));

        assert_eq!(ids(by_worth(&all).into_iter().map(|(_, it)| it).collect()), "16340572");
        assert_eq!(ids(thinned(&all, at(6 * 24 * 60))), "6");
        assert_eq!(ids(thinned(&all, at(8 * 24 * 60))), "01234567");
    }
}
