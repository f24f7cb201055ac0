//! Kills of the engine or a supervisor: everything that ran remains, and nothing else.

use crate::bench::{Bench, skip_unless_possible};
use isopod_engine::failpoint;
use isopod_supervisor::{compressed, numbered};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

/// After that something hangs, however busy the machine is.
const PATIENCE: Duration = isopod_testkit::HANG;

/// An engine in a process of its own.
pub(crate) struct Process {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    directory: PathBuf,
}

/// The group above those of the containers of an engine: each directory's own, so that what is
/// left in it can be told from what other tests are using.
fn cgroup_parent(directory: &Path) -> String {
    let name = directory.file_name().expect("a temporary directory").to_string_lossy();
    format!("/isopod-engine-test-{}-{}", std::process::id(), name.trim_start_matches('.'))
}

impl Process {
    pub(crate) fn start(directory: &Path, fail_point: Option<&str>) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_isopod-parts"));
        command.arg("engine").arg(directory).arg(cgroup_parent(directory));
        if let Some(point) = fail_point {
            command.env("ISOPOD_FAIL_POINT", point);
        }
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .expect("spawns");
        let mut process = Self {
            input: child.stdin.take().expect("piped"),
            output: BufReader::new(child.stdout.take().expect("piped")),
            child,
            directory: directory.to_path_buf(),
        };
        if fail_point.is_none() {
            assert_eq!(process.answer().as_deref(), Some("ready"));
        } else {
            process.answer();
        }
        process
    }

    fn answer(&mut self) -> Option<String> {
        let mut line = String::new();
        match self.output.read_line(&mut line) {
            Ok(1..) => Some(line.trim().to_owned()),
            _ => None,
        }
    }

    /// The answer; `None` when the engine died over it.
    pub(crate) fn try_ask(&mut self, line: &str) -> Option<String> {
        writeln!(self.input, "{line}").ok()?;
        self.answer()
    }

    pub(crate) fn ask(&mut self, line: &str) -> String {
        self.try_ask(line).unwrap_or_else(|| panic!("the engine died over {line:?}"))
    }

    pub(crate) fn kill(mut self) -> PathBuf {
        self.child.kill().expect("kills");
        self.child.wait().expect("waits");
        std::mem::take(&mut self.directory)
    }

    /// Waits for a state that begins like this.
    fn expect_state(&mut self, name: &str, expected: &str) -> String {
        let limit = Instant::now() + PATIENCE;
        loop {
            let state = self.ask(&format!("state {name}"));
            if state.starts_with(expected) {
                return state;
            }
            assert!(Instant::now() < limit, "{name} is {state:?}, not {expected:?}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Directories of an engine. A test that fails leaves no container running.
struct Directories(tempfile::TempDir);

impl Directories {
    fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Directories {
    fn drop(&mut self) {
        crate::bench::remove_containers(&self.path().join("exec/runtime"));
        crate::bench::remove_cgroup_parent(&cgroup_parent(self.path()));
    }
}

/// Directories with the image in them, and no engine.
async fn directories() -> Directories {
    let bench = Bench::new().await;
    let target = tempfile::tempdir().expect("directory");
    let copied = Command::new("cp")
        .arg("-a")
        .arg(bench.dir.path().join("data"))
        .arg(target.path())
        .status()
        .expect("cp");
    assert!(copied.success());
    Directories(target)
}

/// Process id of a container's supervisor, while one holds its lock.
fn supervisor_of(directory: &Path, id: &str) -> i32 {
    let path = directory.join("exec/containers").join(id).join("supervisor.pid");
    loop {
        // It is empty for a moment while a new one writes its number.
        if let Ok(pid) =
            std::fs::read_to_string(&path).expect("there is a supervisor").trim().parse()
        {
            return pid;
        }
    }
}

fn kill_process(pid: i32) {
    let pid = rustix::process::Pid::from_raw(pid).expect("not zero");
    let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
}

/// All files of a log, the oldest first.
fn whole_log(log: &Path) -> String {
    let mut files = vec![log.to_owned()];
    for number in 1.. {
        let plain = numbered(log, number);
        let packed = compressed(log, number);
        // Both are there for a moment, and the plain one goes last.
        match (plain.exists(), packed.exists()) {
            (true, _) => files.push(plain),
            (_, true) => files.push(packed),
            _ => break,
        }
    }
    let mut text = String::new();
    for path in files.iter().rev() {
        let file = std::fs::File::open(path).expect("opens");
        let read = match path.extension().is_some_and(|extension| extension == "gz") {
            true => flate2::read::GzDecoder::new(file).read_to_string(&mut text),
            false => { &file }.read_to_string(&mut text),
        };
        read.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }
    text
}

/// The numbers that a container which counts has logged.
fn counted(log: &Path) -> Vec<u64> {
    whole_log(log)
        .lines()
        .map(|line| {
            let record: serde_json::Value = serde_json::from_str(line).expect("a whole record");
            record["log"].as_str().expect("text").trim().parse().expect("a number")
        })
        .collect()
}

const COUNT: &str = "n=0; while test ! -e /tmp/stop; do echo $n; n=$((n+1)); done; exit 9";
const AWAIT_STOP: &str = "while test ! -e /tmp/stop; do sleep 0.05; done";

/// Creates `/tmp/stop` in a container, given the answer to `state` while it runs.
fn request_stop(state: &str) {
    let pid = state.rsplit(' ').next().expect("a process id");
    std::fs::write(format!("/proc/{pid}/root/tmp/stop"), "").expect("writes into the container");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_supervisors_and_engines_lose_no_line_and_no_exit_code() {
    skip_unless_possible!("killed_supervisors_and_engines_lose_no_line_and_no_exit_code");
    let directory = directories().await;
    let mut engine = Process::start(directory.path(), None);
    let id = engine.ask(&format!("create counter {COUNT}"));
    assert_eq!(engine.ask("start counter"), "started");
    let log = PathBuf::from(engine.ask("log counter"));
    let pid = engine.expect_state("counter", "running");
    // A seeded order of kills: the supervisor, the engine, both.
    let seed = number_from("ISOPOD_TEST_SEED", 42);
    let mut random = seed;
    for round in 0..number_from("ISOPOD_TEST_KILLS", 30) {
        random =
            random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let what = (random >> 33) % 3;
        let pause_us = (random >> 40) % 20_000;
        std::thread::sleep(Duration::from_micros(pause_us));
        if what != 1 {
            kill_process(supervisor_of(directory.path(), &id));
        }
        if what != 0 {
            let directory = engine.kill();
            engine = Process::start(&directory, None);
        }
        assert_eq!(engine.expect_state("counter", "running"), pid, "seed {seed}, round {round}");
        // Until the new supervisor holds the lock, its number is the old one's.
        let limit = Instant::now() + PATIENCE;
        while !Path::new(&format!("/proc/{}", supervisor_of(directory.path(), &id))).exists() {
            assert!(Instant::now() < limit, "no new supervisor: seed {seed}, round {round}");
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    let before = last_written(&log);
    let limit = Instant::now() + PATIENCE;
    while last_written(&log) <= before {
        let notes = std::fs::read_to_string(log_notes(directory.path(), &id)).unwrap_or_default();
        assert!(Instant::now() < limit, "the log does not go on: {notes}, seed {seed}");
        std::thread::sleep(Duration::from_millis(1));
    }
    request_stop(&pid);
    let state = engine.expect_state("counter", "exited");
    assert!(state.starts_with("exited 9"), "{state}, seed {seed}");
    let numbers = counted(&log);
    // A line that is missing, or there twice: its place, and what is there instead.
    let wrong = (0..).zip(&numbers).find(|(place, number)| place != *number);
    assert_eq!(wrong, None, "of {} lines, seed {seed}", numbers.len());
    assert_eq!(engine.ask("remove counter"), "removed");
    assert_nothing_left(directory.path());
    engine.kill();
}

/// A number from the environment, or what it is by default.
fn number_from(variable: &str, default: u64) -> u64 {
    std::env::var(variable).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

/// The path of the supervisors' error log.
fn log_notes(directory: &Path, id: &str) -> PathBuf {
    directory.join("exec/containers").join(id).join("supervisor.log")
}

/// The time of the log's last write. Its length would not do: a full file makes room for an empty
/// one.
fn last_written(log: &Path) -> Option<std::time::SystemTime> {
    std::fs::metadata(log).and_then(|metadata| metadata.modified()).ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exit_while_the_engine_is_dead_is_found() {
    skip_unless_possible!("an_exit_while_the_engine_is_dead_is_found");
    let directory = directories().await;
    let mut engine = Process::start(directory.path(), None);
    let id = engine.ask(&format!("create short {AWAIT_STOP}; exit 5"));
    assert_eq!(engine.ask("start short"), "started");
    let running = engine.expect_state("short", "running");
    engine.kill();
    request_stop(&running);
    let ended = directory.path().join("exec/containers").join(&id).join("exited.json");
    let limit = Instant::now() + PATIENCE;
    while !ended.exists() {
        assert!(Instant::now() < limit, "the supervisor records the end without an engine");
        std::thread::sleep(Duration::from_millis(10));
    }
    let mut engine = Process::start(directory.path(), None);
    let state = engine.ask("state short");
    assert!(state.starts_with("exited 5"), "{state}");
    engine.ask("remove short");
    assert_nothing_left(directory.path());
    engine.kill();
}

/// Whichever step of recovery fails, the container is watched, or it is reported as exited and can be
/// started again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_ends_in_a_settled_state() {
    skip_unless_possible!("recovery_ends_in_a_settled_state");
    let directory = directories().await;
    // Release builds have no fail points.
    let points = failpoint::ERROR_POINTS.iter().copied().filter(|_| cfg!(debug_assertions));
    for point in points.map(Some).chain([None]) {
        for is_dead in [true, false] {
            let mut engine = Process::start(directory.path(), None);
            let id = engine.ask("create one sleep 1000");
            assert_eq!(engine.ask("start one"), "started");
            let running = engine.expect_state("one", "running");
            let pid: i32 = running.rsplit(' ').next().unwrap().parse().unwrap();
            engine.kill();

            kill_process(supervisor_of(directory.path(), &id));
            if is_dead {
                kill_process(pid);
            }
            let mut engine = Process::start(directory.path(), point);
            if !is_dead && matches!(point, None | Some("recover.record")) {
                assert_eq!(engine.ask("state one"), running);
                assert_eq!(engine.ask("kill one"), "killed");
            }

            engine.expect_state("one", "exited");
            assert_eq!(engine.ask("start one"), "started", "{point:?}, dead: {is_dead}");
            assert_eq!(engine.ask("remove one"), "removed");
            assert_nothing_left(directory.path());
            engine.kill();
        }
    }
}

/// Its end does not wait for the disk: here nothing of it arrived there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_removed_itself_is_removed_again_after_a_power_cut() {
    skip_unless_possible!("what_removed_itself_is_removed_again_after_a_power_cut");
    let directory = directories().await;
    let mut engine = Process::start(directory.path(), None);
    engine.ask(&format!("temporary short {AWAIT_STOP}"));
    assert_eq!(engine.ask("start short"), "started");
    let running = engine.expect_state("short", "running");
    let journals = ["data/journal", "data/images/journal"].map(|name| directory.path().join(name));
    let on_disk = journals.each_ref().map(|journal| journal.with_extension("on-disk"));
    for (journal, copy) in journals.iter().zip(&on_disk) {
        let copied = Command::new("cp").arg("-a").args([journal, copy]).status().expect("cp");
        assert!(copied.success());
    }
    request_stop(&running);
    engine.expect_state("short", "error: No such container");
    assert_nothing_left(directory.path());
    engine.kill();
    for (journal, copy) in journals.iter().zip(&on_disk) {
        std::fs::remove_dir_all(journal).expect("removes");
        std::fs::rename(copy, journal).expect("renames");
    }
    let mut engine = Process::start(directory.path(), None);
    let state = engine.ask("state short");
    assert!(state.starts_with("error: No such container"), "{state}");
    assert_nothing_left(directory.path());
    engine.kill();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_at_any_step_leaves_nothing_half_done() {
    skip_unless_possible!("a_crash_at_any_step_leaves_nothing_half_done");
    if !cfg!(debug_assertions) {
        return isopod_testkit::skip(
            "a_crash_at_any_step_leaves_nothing_half_done",
            "fail points are in debug builds only",
        );
    }
    let directory = directories().await;
    for &point in failpoint::POINTS {
        let mut engine = Process::start(directory.path(), Some(point));
        let steps = ["create one echo hello; exit 3", "start one", "wait one", "remove one"];
        let died = steps.iter().any(|step| engine.try_ask(step).is_none());
        let _ = engine.child.kill();
        let _ = engine.child.wait();
        assert!(died, "{point} was not reached");
        let mut engine = Process::start(directory.path(), None);
        let state = engine.ask("state one");
        if !state.starts_with("error: No such container") {
            // Whatever it was in the middle of: the container is whole, and can be used.
            let known =
                ["created", "running", "exited 3"].iter().any(|known| state.starts_with(known));
            assert!(known, "after {point}: {state}");
            if !state.starts_with("running") {
                let started = engine.ask("start one");
                assert_eq!(started, "started", "after {point}, from {state}");
            }
            engine.expect_state("one", "exited 3");
            assert_eq!(engine.ask("remove one"), "removed", "after {point}");
        }
        assert_nothing_left(directory.path());
        engine.kill();
    }
}

fn assert_nothing_left(directory: &Path) {
    let limit = Instant::now() + PATIENCE;
    loop {
        let left = leftovers(directory);
        if left.is_empty() {
            crate::bench::remove_cgroup_parent(&cgroup_parent(directory));
            return;
        }
        assert!(Instant::now() < limit, "left: {left:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn leftovers(directory: &Path) -> Vec<String> {
    let mut left = Vec::new();
    for place in [
        "data/containers",
        "exec/containers",
        "exec/runtime",
        "data/volumes",
        "data/volumes/.removed",
    ] {
        for entry in std::fs::read_dir(directory.join(place)).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.len() == 64 {
                left.push(format!("{place}/{name}"));
            }
        }
    }
    for parent in crate::bench::cgroup_directories(&cgroup_parent(directory)) {
        for group in std::fs::read_dir(parent).into_iter().flatten().flatten() {
            if group.file_type().is_ok_and(|kind| kind.is_dir()) {
                left.push(group.path().display().to_string());
            }
        }
    }
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").expect("reads");
    let shown = directory.display().to_string();
    left.extend(mounts.lines().filter(|line| line.contains(&shown)).map(str::to_owned));
    left
}
