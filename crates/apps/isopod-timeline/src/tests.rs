//! The store against a list of samples, also after crashes and jumps of the clock; and the comparisons.

use std::path::PathBuf;

use isopod_app::{Application, Author, Outcome, Release};
use isopod_app_api::timeline::{Timeline, TimelineEvent, TimelineEventKind};
use isopod_base::times::Timestamp;
use isopod_log_archive::{Archive, Block, Mask, Matches, Query, Source, frames};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::releases::{error_end, error_rise, is_judged};
use super::*;

struct Fixture {
    root: tempfile::TempDir,
    store: Store,
}

fn traffic(requests: u64, errors: u64, latency_ms: u64) -> Sample<'static> {
    Sample::Traffic { domain: "a.test", errors, latencies: vec![(latency_ms, requests)] }
}

fn batch(time_s: i64, requests: u64) -> Batch {
    let mut batch = Batch::default();
    batch.push("shop", time_s, &traffic(requests, 0, 10));
    batch
}

impl Fixture {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        Self { store: Store::of(root.path()), root }
    }

    fn day(&self, number: i64) -> PathBuf {
        self.root.path().join(format!("timeline-v1/{number}"))
    }

    fn days(&self) -> Vec<i64> {
        (0..10_000).filter(|day| self.day(*day).exists()).collect()
    }

    fn requests(&self) -> u64 {
        let timeline = self.store.timeline("shop", Range::by_minute(0, HOUR_S)).unwrap();
        timeline.domains.iter().flat_map(|domain| domain.requests.iter().flatten()).sum()
    }
}

/// Returns a timeline from runs of equal minutes: their number, requests, errors and latency.
fn minutes(runs: &[(usize, u64, u64, u64)], events: &[TimelineEvent]) -> Timeline {
    let fixture = Fixture::new();
    let mut batch = Batch::default();
    let mut time_s = 0;
    for &(count, requests, errors, latency_ms) in runs {
        for _ in 0..count {
            batch.push("shop", time_s, &traffic(requests, errors, latency_ms));
            time_s += MINUTE_S;
        }
    }
    events.iter().for_each(|event| batch.push_event("shop", event.clone()));
    fixture.store.append(&mut batch).unwrap();
    fixture.store.timeline("shop", Range::by_minute(0, time_s - 1)).unwrap()
}

/// Returns a shop whose releases began at these minutes.
fn shop(minutes: &[i128]) -> Application {
    let release = |(index, minute): (usize, &i128)| Release {
        number: index as u64 + 1,
        request_id: format!("request-{index}"),
        author: Author {
            time: Timestamp::from_nanos(minute * 60_000_000_000).rfc3339(),
            ..Author::default()
        },
        outcome: Outcome::Good,
        ..Release::default()
    };
    let releases = Vec::from_iter(minutes.iter().enumerate().map(release));
    Application { current: Some(releases.len() as u64), releases, ..Application::new("shop") }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// The clock jumps both ways between any two steps, and a power cut may tear any write.
    #[test]
    fn a_timeline_has_each_stored_sample_once(
        steps in prop::collection::vec((0..3 * DAY_S, prop::sample::select(&["shop", "blog"][..]), 1..999_u64, 0..5_u8), 1..30),
        (since_s, length_s, points) in (0..2 * DAY_S, 0..2 * DAY_S, 4..200_usize),
    ) {
        let fixture = Fixture::new();
        let range = Range::fitting(since_s, since_s + length_s, points).unwrap();
        let mut stored = Vec::new();
        for (time_s, name, number, fate) in steps {
            let path = fixture.day(time_s / DAY_S);
            let old_length = path.metadata().map_or(0, |file| file.len());
            let mut batch = Batch::default();
            batch.push(name, time_s, &traffic(number, number / 2, 10));
            batch.push(name, time_s, &Sample::Usage("web", Usage { memory_kib: number, restarts: 1, ..Usage::default() }));
            fixture.store.append(&mut batch).unwrap();

            if fate == 0 {
                let file = std::fs::File::options().write(true).open(path).unwrap();
                let added = file.metadata().unwrap().len() - old_length;
                file.set_len(old_length + number % added).unwrap();
            } else if name == "shop" {
                stored.push((time_s, number));
            }
            if fate == 1 {
                fixture.store.tidy_within(number as i64 % 3 * DAY_S, |_| Ok(u64::MAX)).unwrap();
            }
        }

        let timeline = fixture.store.timeline("shop", range).unwrap();
        prop_assert!(timeline.times_s.len() <= points && timeline.times_s[0] <= since_s);
        for (index, start_s) in timeline.times_s.iter().enumerate() {
            let step = stored.iter().filter(|(time_s, _)| (0..timeline.step_s).contains(&(time_s - start_s)));
            let numbers = Vec::from_iter(step.map(|(_, number)| *number));
            let (domain, service) = (timeline.domains.first(), timeline.services.first());
            prop_assert_eq!(domain.and_then(|it| it.requests[index]), numbers.iter().copied().reduce(|a, b| a + b));
            prop_assert_eq!(domain.and_then(|it| it.errors[index]), numbers.iter().map(|it| it / 2).reduce(|a, b| a + b));
            prop_assert_eq!(service.and_then(|it| it.memory_bytes[index]), numbers.iter().max().map(|it| it * 1024));
            prop_assert_eq!(service.and_then(|it| it.restarts[index]).unwrap_or(0), numbers.len() as u64);
        }
    }
}

#[test]
fn a_power_cut_at_any_byte_costs_only_the_last_minute() {
    let fixture = Fixture::new();
    fixture.store.append(&mut batch(0, 1)).unwrap();
    let synced = std::fs::read(fixture.day(0)).unwrap().len();
    fixture.store.append(&mut batch(60, 10)).unwrap();
    let whole = std::fs::read(fixture.day(0)).unwrap();

    for length in synced..whole.len() {
        // The file is short, or it has its size and lacks the data.
        for size in [length, whole.len()] {
            let mut torn = whole[..length].to_vec();
            torn.resize(size, 0);
            std::fs::write(fixture.day(0), torn).unwrap();
            fixture.store.note("blog", TimelineEvent::default()).unwrap();
            assert_eq!(fixture.requests(), 1, "{length}");
        }
    }
    fixture.store.append(&mut batch(120, 100)).unwrap();
    fixture.store.tidy(DAY_S).unwrap();
    assert_eq!(fixture.requests(), 101);
}

#[test]
fn a_batch_waits_out_a_full_disk() {
    let fixture = Fixture::new();
    std::fs::create_dir(fixture.root.path().join("timeline-v1")).unwrap();
    std::os::unix::fs::symlink("/dev/full", fixture.day(0)).unwrap();
    let mut waiting = batch(0, 1);
    let error = fixture.store.append(&mut waiting).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);

    std::fs::remove_file(fixture.day(0)).unwrap();
    waiting.push("shop", 60, &traffic(10, 0, 10));
    fixture.store.append(&mut waiting).unwrap();
    fixture.store.append(&mut waiting).unwrap();
    assert_eq!((fixture.requests(), waiting.bytes), (11, 0));
}

#[test]
fn the_oldest_days_go_at_the_limits_and_a_jump_costs_one() {
    let fixture = Fixture::new();
    let live = |day: i64, budget_bytes: u64| {
        fixture.store.append(&mut batch(day * DAY_S, 1)).unwrap();
        fixture.store.tidy_within(day * DAY_S, |_| Ok(budget_bytes)).unwrap();
    };
    (100..135).for_each(|day| live(day, u64::MAX));
    assert_eq!(fixture.days(), Vec::from_iter(104..135));

    live(9999, u64::MAX);
    live(0, u64::MAX);
    live(135, u64::MAX);
    assert_eq!(fixture.days(), Vec::from_iter((106..136).chain([9999])));

    live(135, 0);
    assert_eq!(fixture.days(), [135]);
}

#[test]
fn percentiles_and_cores_come_from_all_samples_of_a_step() {
    let fixture = Fixture::new();
    let mut batch = Batch::default();
    let usage =
        |span_ms, cpu_ms| Sample::Usage("web", Usage { span_ms, cpu_ms, ..Usage::default() });
    for sample in
        [traffic(2, 0, 1000), traffic(98, 0, 10), usage(10_000, 10_000), usage(50_000, 5000)]
    {
        batch.push("shop", 0, &sample);
    }
    batch.push("shop", 60, &Sample::Counted);
    fixture.store.append(&mut batch).unwrap();

    let Timeline { domains, services, .. } =
        fixture.store.timeline("shop", Range::by_minute(0, 120)).unwrap();
    assert_eq!(domains[0].requests, [Some(100), Some(0), None]);
    assert_eq!([domains[0].p50_ms[0], domains[0].p99_ms[0]], [Some(8.0), Some(800.0)]);
    assert_eq!(services[0].cpu_cores, [Some(0.25), None, None]);
}

#[test]
fn routine_events_give_way_to_actions_and_repetitions_are_dropped() {
    let event = |time_s, kind, text: &str| TimelineEvent {
        time_s,
        kind,
        text: text.into(),
        ..TimelineEvent::default()
    };
    let mut events = vec![event(0, TimelineEventKind::Action, "stop")];
    events.extend([1, 30].map(|time_s| event(time_s, TimelineEventKind::Alert, "down")));
    events.extend((100..1200).map(|time_s| event(time_s, TimelineEventKind::Job, "ran")));

    let timeline = minutes(&[(20, 1, 0, 10)], &events);
    let times = Vec::from_iter(timeline.events.iter().map(|event| event.time_s));
    assert_eq!((times.len(), &times[..3]), (1000, &[0, 1, 202][..]));
    assert_eq!(timeline.gaps, ["102 events are left out: choose a shorter period"]);
}

#[test]
fn the_successes_of_a_frequent_job_are_one_event() {
    let run = |(minute, text): (i64, &str)| TimelineEvent {
        time_s: minute * MINUTE_S,
        kind: TimelineEventKind::Job,
        text: text.into(),
        is_problem: text == "failed",
        service: Some("stock".into()),
        ..TimelineEvent::default()
    };
    let runs = [(0, "ran"), (1, "ran"), (2, "ran"), (3, "failed"), (4, "ran"), (64, "ran")];

    let events = minutes(&[(70, 1, 0, 10)], &runs.map(run)).events;
    let texts = Vec::from_iter(events.iter().map(|event| &event.text));
    assert_eq!(texts, ["ran; later runs that succeeded: 2", "failed", "ran", "ran"]);
}

#[test]
fn the_bad_period_near_a_time_is_found() {
    let (good, failing, slow) = (|n| (n, 100, 0, 10), |n| (n, 100, 30, 10), |n| (n, 100, 0, 2500));
    let (noisy, quiet) = (|n| (n, 100, 4, 10), |n| (n, 1, 0, 10));
    for (runs, at, period, symptom) in [
        (vec![good(100), failing(10), good(50)], 105, (100, 110), "300 of 1000 requests to a.test"),
        (vec![good(100), failing(10), good(50)], 120, (100, 110), "300 of 1000"),
        (vec![good(100), failing(10), good(50)], 140, (135, 146), ""),
        (
            vec![good(100), failing(1), quiet(5), failing(1), quiet(6), failing(1)],
            100,
            (100, 107),
            "60 of 205",
        ),
        (vec![good(100), failing(2), good(1), failing(2)], 104, (103, 105), "60 of 200"),
        (vec![good(100), noisy(1), good(1), slow(2)], 103, (102, 104), "a.test was slow"),
        (vec![noisy(100), failing(10), noisy(50)], 105, (100, 110), "300 of 1000"),
        (vec![good(100), slow(10)], 109, (100, 110), "a.test was slow"),
        (vec![failing(10)], 9, (0, 10), "300 of 1000"),
    ] {
        let found = compare(&minutes(&runs, &[]), at * MINUTE_S);
        assert_eq!((found.since_s / 60, found.until_s / 60), period, "{runs:?}");
        let said = found.symptoms.concat();
        assert!(said.starts_with(symptom) && said.is_empty() == symptom.is_empty(), "{said}");
    }
}

#[test]
fn a_comparison_has_the_release_that_ran_the_events_and_the_shifts() {
    let event = |minute: i64, text: &str| TimelineEvent {
        time_s: minute * 60,
        text: text.into(),
        ..TimelineEvent::default()
    };
    let crash =
        TimelineEvent { is_problem: true, service: Some("db".into()), ..event(200, "crash") };
    let up = TimelineEvent { operation: Some("request-2".into()), ..event(199, "up") };
    let events =
        [event(10, "long ago"), event(190, "restart"), up, crash, event(220, "afterwards")];
    let mut timeline = minutes(&[(200, 100, 0, 10), (30, 900, 0, 10)], &events);
    add_releases(&mut timeline, &shop(&[-9000, -8000, 225]));

    let found = compare(&timeline, 201 * MINUTE_S);
    assert_eq!(found.symptoms, ["db failed"]);
    assert_eq!(
        Vec::from_iter(found.events.iter().map(|it| &it.text)),
        ["release 2", "restart", "crash"]
    );
    assert_eq!(found.shifts, ["the requests to a.test went from 100 a minute to 900 a minute"]);
}

#[test]
fn a_release_is_marked_only_for_errors_of_its_own() {
    let (good, failing) = (|n| (n, 100, 0, 10), |n| (n, 100, 30, 10));
    for (runs, is_marked) in [
        (vec![good(61), failing(3)], true),
        (vec![good(62), failing(2), good(1)], false),
        (vec![good(61), failing(3), good(11)], false),
        (vec![good(61), failing(1), good(5)], false),
        (vec![good(61), (9, 100, 1, 10)], false),
        (vec![good(61), (3, 3, 3, 10)], false),
        (vec![good(55), failing(15)], false),
        (vec![failing(61), good(5)], false),
        (vec![(61, 0, 0, 10), failing(5)], false),
    ] {
        let rise = error_rise(&shop(&[0, 60]), &minutes(&runs, &[]));
        assert_eq!(rise.is_some(), is_marked, "{runs:?}");
    }

    let mut application = shop(&[0, 60]);
    assert!(is_judged(&application, 70 * 60) && !is_judged(&application, 130 * 60));
    let rise = error_rise(&application, &minutes(&[good(61), failing(3)], &[])).unwrap();
    assert_eq!(rise, "its errors rose to 30.0 % of the requests, from 0.0 % in release 1");
    application.releases[1].late_failure = rise;
    assert!(lasting_error_rise(&application, DAY_S).is_some());
    assert!(lasting_error_rise(&application, 2 * DAY_S).is_none());

    let end_after = |last| error_end(&application, &minutes(&[good(61), failing(3), last], &[]));
    assert_eq!(end_after(good(5)), None);
    assert_eq!(end_after((11, 0, 0, 10)), None);
    let end = end_after(good(11)).unwrap();
    application.releases[1].late_failure = end;
    assert!(lasting_error_rise(&application, DAY_S).is_none());
    assert!(is_judged(&application, 80 * 60));
}

#[test]
fn a_new_application_inherits_nothing_from_a_deleted_namesake() {
    let fixture = Fixture::new();
    fixture.store.append(&mut batch(0, 1)).unwrap();
    fixture.store.note("shop", TimelineEvent::default()).unwrap();
    fixture.store.forget("shop", 30).unwrap();
    fixture.store.forget("blog", 90).unwrap();
    fixture.store.append(&mut batch(60, 10)).unwrap();

    assert_eq!(fixture.requests(), 10);
    assert!(fixture.store.timeline("shop", Range::by_minute(0, 60)).unwrap().events.is_empty());
}

#[test]
fn a_past_that_moves_there_and_back_counts_once() {
    let [old, new] = [Fixture::new(), Fixture::new()];
    let print = |fixture: &Fixture, id: &str| {
        let mut block =
            Block::new(Source { service: "web".into(), id: id.into(), ..Source::default() });
        block.push(Timestamp::default(), false, id.as_bytes());
        let archive = Archive::on_engine(fixture.root.path(), "shop");
        archive.append(&block, &Mask::default(), Timestamp::default()).unwrap();
    };
    let carry = |from: &Fixture, to: &Fixture| {
        let mut stream = Vec::new();
        transfer::send(from.root.path(), "shop", &mut stream).unwrap();
        assert!(
            transfer::receive(to.root.path(), "shop", &mut &stream[..stream.len() - 1]).is_err()
        );
        transfer::receive(to.root.path(), "shop", &mut &stream[..]).unwrap();
        let lines =
            Archive::on_engine(to.root.path(), "shop").search(&Query::default()).unwrap().lines;
        (to.requests(), lines.len())
    };

    // Two samples may be equal, and the target may have had a namesake.
    for _ in 0..2 {
        old.store.append(&mut batch(0, 1)).unwrap();
    }
    print(&old, "first");
    new.store.append(&mut batch(10, 1000)).unwrap();
    new.store.note("blog", TimelineEvent::default()).unwrap();
    new.store.forget("shop", 20).unwrap();
    assert_eq!(carry(&old, &new), (2, 1));
    assert_eq!(new.store.timeline("blog", Range::ALL).unwrap().events.len(), 1);

    new.store.append(&mut batch(60, 10)).unwrap();
    print(&new, "second");
    assert_eq!(carry(&new, &old), (12, 2));
}

#[test]
fn the_shares_of_nodes_add_up_and_a_copy_of_them_does_not() {
    let nodes = [Fixture::new(), Fixture::new()];
    let gather = || {
        let mut shares = transfer::Shares::default();
        for node in &nodes {
            shares
                .add(&transfer::share(node.root.path(), "a", "shop", Range::ALL).unwrap())
                .unwrap();
        }
        shares.finish(&[("my-web-1a2b3c".to_owned(), "my_web".to_owned())].into())
    };
    for node in &nodes {
        let mut batch = Batch::default();
        batch.push("a/shop", 0, &traffic(1, 0, 10));
        batch.push(
            "a/shop",
            0,
            &Sample::Usage(
                "my-web-1a2b3c",
                Usage { span_ms: 60_000, cpu_ms: 6000, memory_kib: 1, restarts: 1 },
            ),
        );
        batch.push("other/shop", 0, &traffic(100, 0, 10));
        node.store.append(&mut batch).unwrap();
    }
    nodes[0].store.import("shop", &gather()).unwrap();
    assert!(transfer::Shares::default().add(&[2, 0, 0]).is_err(), "a later version is refused");

    let Timeline { domains, services, .. } = gather().timeline(Range::by_minute(0, 0));
    assert_eq!(domains[0].requests, [Some(2)]);
    let [service] = &services[..] else { panic!("{services:?}") };
    assert_eq!((&*service.name, service.restarts[0]), ("my_web", Some(2)));
    assert_eq!((service.cpu_cores[0], service.memory_bytes[0]), (Some(0.2), Some(2048)));
}

#[test]
fn a_clusters_application_gets_nothing_from_the_engines_namesake() {
    let fixture = Fixture::new();
    fixture.store.append(&mut batch(0, 1)).unwrap();
    let has_requests = |namespace| {
        let noted = transfer::read_noted(fixture.root.path(), namespace, "shop", Range::ALL);
        !noted.unwrap().timeline(Range::by_minute(0, 0)).domains.is_empty()
    };
    assert!(has_requests("shop") && !has_requests("staging"));

    let directory = fixture.root.path().join(isopod_app::DIRECTORY).join("shop");
    std::fs::create_dir_all(&directory).unwrap();
    let record = serde_json::to_vec(&Application::new("shop")).unwrap();
    std::fs::write(directory.join(isopod_app::RECORD_FILE), record).unwrap();
    assert!(!has_requests("shop"));
}

#[test]
fn each_namespace_has_its_own_commands() {
    let fixture = Fixture::new();
    for namespace in ["shop", "staging"] {
        let event = TimelineEvent { text: namespace.into(), ..TimelineEvent::default() };
        fixture.store.note(&transfer::name_of_notes(namespace, "shop"), event).unwrap();
    }
    for namespace in ["shop", "staging"] {
        let noted = transfer::read_noted(fixture.root.path(), namespace, "shop", Range::ALL);
        let events = noted.unwrap().timeline(Range::by_minute(0, 0)).events;
        assert_eq!(Vec::from_iter(events.iter().map(|it| &it.text)), [namespace]);
    }
}

#[test]
fn a_failed_request_is_masked_or_else_dropped() {
    let mut batch = batch(0, 7);
    batch.push_failures([("shop", 10, "500 GET /forgotten"), ("shop", 70, "500 GET /open-sesame")]);
    let variable = isopod_app::Variable { value: "open-sesame".into(), ..Default::default() };
    let mut excerpt = Excerpt::of_batch(&batch, "shop");
    excerpt.conceal(&Mask::for_paths([(&"KEY".to_owned(), &variable)]), |time_s| time_s >= 60);

    let Timeline { domains, failed_requests, .. } = excerpt.timeline(Range::by_minute(0, 70));
    assert_eq!(domains[0].requests[0], Some(7));
    assert_eq!(
        Vec::from_iter(failed_requests.iter().map(|it| &it.text)),
        ["500 GET /<stored KEY>"]
    );
}

#[test]
fn a_commit_that_changed_nothing_appears_at_its_own_time() {
    let commit = |id: &str| {
        Some(isopod_app::Commit { id: id.into(), subject: "fix".into(), ..Default::default() })
    };
    let up = |time_s, id: &str| TimelineEvent {
        time_s,
        text: "ann ran up".into(),
        operation: Some(id.into()),
        ..TimelineEvent::default()
    };
    let mut application = shop(&[0]);
    let release = &mut application.releases[0];
    release.first = Some(isopod_app::FirstRequest { id: "first".into(), commit: commit("aaa") });
    release.request_id = "second".into();
    release.commit = commit("bbb");

    let mut timeline = minutes(&[(9, 1, 0, 10)], &[up(0, "first"), up(300, "second")]);
    add_releases(&mut timeline, &application);
    assert_eq!(
        Vec::from_iter(timeline.events.iter().map(|it| (it.time_s, &*it.text))),
        [(0, "release 1: aaa fix"), (300, "ann ran up: bbb fix, still release 1")]
    );
}

#[test]
fn a_period_has_its_failed_requests_by_kind() {
    let mut batch = Batch::default();
    let failures =
        [(10, "500 GET /old"), (4000, "502 GET /"), (4001, "500 PUT /pay"), (4090, "500 PUT /pay")];
    batch.push_failures(failures.map(|(time_s, text)| ("shop", time_s, text)));
    for time_s in [4000, 4090] {
        batch.push("shop", time_s, &traffic(10, 2, 10));
        batch.push("shop", time_s, &Sample::ClientErrors("a.test", 0));
    }

    let found =
        compare(&Excerpt::of_batch(&batch, "shop").timeline(Range::by_minute(0, 5000)), 4000);
    let kinds =
        Vec::from_iter(found.failed_requests.iter().map(|it| (it.time_s, &*it.text, it.count)));
    assert_eq!(kinds, [(4001, "500 PUT /pay", 2), (4000, "502 GET /", 1)]);
}

#[test]
fn lines_that_differ_in_numbers_are_of_one_kind_and_errors_come_first() {
    let lines = |texts: &[&str]| {
        let stamp = |(index, text)| format!("2030-01-01T00:00:{index:02}Z stdout {text}\n");
        let text = String::from_iter(texts.iter().enumerate().map(stamp));
        let mut matches = Matches::default();
        let stored = isopod_log_archive::header("web", "web-1") + &text;
        matches.add_text(stored.as_bytes(), |_| None, &Query::default()).unwrap();
        matches.finish(&Query::default()).lines
    };
    let before = lines(&["GET /orders/17 200 3ms", "FATAL: role \"root\" does not exist"]);
    let period = lines(&[
        "GET /orders/18 200 4ms",
        "worker 2 booted",
        "FATAL: role \"root\" does not exist",
        "[a1b2] ERROR no column total",
        "[c3d4] ERROR no column total",
        "  raise error",
    ]);

    // The lines of an earlier outage are shown again, after those that are new altogether.
    let after_outage = new_lines(&before, &period, &[before[0].time.seconds()].into());
    assert_eq!(
        Vec::from_iter(after_outage.iter().map(|(line, _)| *line)),
        [3, 2, 1, 0, 5].map(|it| &period[it])
    );

    let new = new_lines(&before, &period, &[].into());
    let found = Vec::from_iter(
        new.iter().map(|(line, count)| (str::from_utf8(&line.text).unwrap(), *count)),
    );
    assert_eq!(
        found,
        [("[a1b2] ERROR no column total", 2), ("worker 2 booted", 1), ("  raise error", 1)]
    );

    let accesses = lines(
        &[200, 200, 404]
            .map(|it| format!("\"GET /a HTTP/1.1\" {it} 12"))
            .each_ref()
            .map(String::as_str),
    );
    assert_eq!(new_lines(&accesses[..1], &accesses[1..], &[].into()), [(&accesses[2], 1)]);
}

#[test]
fn a_changed_byte_behind_a_right_checksum_crashes_no_reader() {
    let fixture = Fixture::new();
    let mut samples = batch(0, 1);
    samples.push("shop", 0, &Sample::Usage("web", Usage::default()));
    samples.push("shop", 0, &Sample::Size { volume: "db", bytes: u64::MAX });
    fixture.store.append(&mut samples).unwrap();
    let file = std::fs::read(fixture.day(0)).unwrap();
    let payload = frames::decode(&file).next().unwrap();

    for (index, byte) in
        (0..payload.len()).flat_map(|index| [0, 1, 0x7f, 0xff].map(|it| (index, it)))
    {
        let mut changed = payload.to_vec();
        changed[index] = byte;
        let mut excerpt = Excerpt::default();
        excerpt.add_day("shop", 0, &frames::encode(&changed));
        let timeline = excerpt.timeline(Range::by_minute(0, 599));
        assert!(timeline.domains.iter().all(|domain| domain.requests.len() == 10));
    }
}
