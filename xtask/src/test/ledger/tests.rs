//! Runs of the ledger in a small workspace, with stand-ins for the steps.

use super::*;
use crate::test::fixture::{PLAN, Repository};
use crate::test::jobs::Job;

/// Each step notes its name, and then runs `target/NAME.sh` if there is one.
const LONG_SH: &str = r#"set -eu
if [ "$1" = list ]; then exec cat scripts/steps.txt; fi
name=${2#*/}
printf '%s ' "$name" >>target/ran
if [ -f "target/$name.sh" ]; then . "target/$name.sh"; fi
"#;

const STEPS: &str = "\
release 1 build/programs
demos 1 demo/engine
demos 1 demo/store
fuzz 1 fuzz/parser
soaks 600 soak/watch
";

const RULES: &str = "\
covers demo/engine engine
covers demo/store store
runs soak/watch store/store/watch::*
only fuzz/% fuzz/fuzz_targets/%.rs
inert scripts/* xtask/test-plan.txt
";

const BASE: &str = "crates/foundation/base/src/lib.rs";
const STORE: &str = "crates/store/store/src/lib.rs";

fn repository() -> Repository {
    let repository = Repository::new();
    repository.write("scripts/long.sh", LONG_SH);
    repository.write("scripts/steps.txt", STEPS);
    repository.write("xtask/test-plan.txt", &format!("{PLAN}{RULES}"));
    repository.write("fuzz/fuzz_targets/parser.rs", "base::parse(bytes);");
    repository.commit();
    repository
}

fn workspace(repository: &Repository) -> Workspace<'_> {
    let workspace = Workspace::load(&repository.root).expect("a workspace");
    // `CARGO_TARGET_DIR` would give all tests one lock.
    Workspace { target: repository.root.join("target"), ..workspace }
}

fn try_run(repository: &Repository, arguments: &str, variable: Option<&str>) -> Result<bool> {
    let options = Options::parse(&Vec::from_iter(arguments.split_whitespace()))?;
    repository.write("target/ran", "");
    run(&workspace(repository), &options, variable.map(Into::into))
}

/// Runs the parts that need no build. Returns the names of the steps that ran, in order.
fn run_steps(repository: &Repository, arguments: &str) -> String {
    let arguments = format!("--long=release --long=demos --long=fuzz --long=soaks {arguments}");
    try_run(repository, &arguments, None).expect("runs");
    repository.read("target/ran").trim_end().to_owned()
}

fn results(repository: &Repository) -> String {
    let ledger = Ledger::read(&repository.root).expect("a ledger");
    let result = |id: &String| ledger.last_run(id).map_or("never", |run| run.verdict.name());
    Vec::from_iter(ledger.entries.keys().filter(|id| *id != TEST_LIST).map(result)).join(" ")
}

fn check(repository: &Repository, waivers: &[&str]) -> Result<String> {
    let mut arguments = vec!["--check"];
    arguments.extend(waivers.iter().flat_map(|waiver| ["--waive", waiver]));

    let mut printed = String::new();
    status::report(&workspace(repository), &arguments, |text| printed.push_str(text))?;
    Ok(printed)
}

/// Records that a build has found these long tests.
fn list(repository: &Repository, ids: &[&str]) {
    list_crates(repository, &workspace(repository).crates(), ids);
}

/// The same for a build of these crates alone.
fn list_crates(repository: &Repository, crates: &[&str], ids: &[&str]) {
    let workspace = workspace(repository);
    let sources = Sources::read(&workspace).expect("sources");
    let recorder = Recorder {
        workspace: &workspace,
        sources: &sources,
        writes_results: true,
        deadline: None,
        estimates: [].into(),
        unavailable: [].into(),
    };
    let candidate = |id: &&str| {
        let check = Job::check("", std::process::Command::new("true"), &workspace.plan);
        Candidate {
            job: Job { id: (*id).into(), ..check },
            part: Part::Tests,
            estimate: TEST_ESTIMATE,
        }
    };
    relist_tests(&recorder, crates, &Vec::from_iter(ids.iter().map(candidate))).expect("writes");
}

#[test]
fn an_entry_runs_again_only_when_its_own_sources_change() {
    let repository = repository();
    assert_eq!(run_steps(&repository, ""), "programs engine store parser watch");
    assert_eq!(results(&repository), "passed passed passed passed passed");

    for (path, expected) in [
        ("docs/page.md", ""),
        (BASE, "engine parser programs"),
        (STORE, "programs store watch"),
        ("crates/store/store/tests/cases/lease.txt", ""),
        ("crates/store/store/tests/cases/watch.txt", "watch"),
        ("fuzz/fuzz_targets/parser.rs", "parser"),
        ("unknown", "engine parser programs store watch"),
    ] {
        repository.write(path, "//! Changed.");
        let ran = run_steps(&repository, "");
        let ran = BTreeSet::from_iter(ran.split_whitespace());
        assert_eq!(Vec::from_iter(ran).join(" "), expected, "{path}");

        repository.commit();
    }
    assert_eq!(run_steps(&repository, ""), "", "a commit outdated a result");
    assert_eq!(run_steps(&repository, "--filter demo/store"), "store");
    assert_eq!(run_steps(&repository, "--filter demo/store$ --filter demo/$"), "store");
}

#[test]
fn failures_run_first_then_new_entries_then_the_stalest_and_skips_last() {
    let repository = repository();
    repository.write("target/watch.sh", "exit 1");
    repository.write("target/engine.sh", "echo 'SKIP: engine: needs root' >$ISOPOD_TEST_SKIPS");
    assert!(!try_run(&repository, "--long=soaks", None).expect("runs"));
    run_steps(&repository, "");
    assert_eq!(results(&repository), "passed skipped passed passed failed");

    let ledger = Ledger::read(&repository.root).expect("a ledger");
    let run = ledger.last_run("demo/store").expect("a run");
    let line = format!("{} {}", run.sources, run.finished);
    repository.replace(file::PATH, &line, &format!("{} 2001-01-01T00:00:00Z", run.sources));
    repository.write(STORE, "//! Changed.");
    repository.write("scripts/steps.txt", &format!("{STEPS}demos 1 demo/new\n"));
    repository.write("target/engine.sh", "");

    assert_eq!(run_steps(&repository, ""), "watch new store programs engine");
    assert_eq!(results(&repository), "passed passed passed passed passed failed");
}

#[test]
fn only_entries_that_fit_the_budget_start() {
    let repository = repository();
    assert_eq!(run_steps(&repository, "--budget 0"), "");
    assert_eq!(results(&repository), "never never never never never");

    // The soak's estimate fits this budget, but no longer what is left of it.
    assert_eq!(run_steps(&repository, "--budget 10h"), "programs engine store parser");
    assert_eq!(results(&repository), "passed passed passed passed never");
}

#[test]
fn a_result_is_on_the_disk_before_the_next_entry_starts() {
    let repository = repository();
    repository.write("target/store.sh", "cp xtask/ledger.txt target/interrupted");
    run_steps(&repository, "");

    repository.write(file::PATH, &repository.read("target/interrupted"));
    assert_eq!(results(&repository), "passed passed never never never");
    assert_eq!(run_steps(&repository, ""), "store parser watch");
}

#[test]
fn a_prerequisite_runs_first_even_if_it_has_passed_and_its_failure_holds_back_the_entry() {
    let repository = repository();
    let plan = format!("{PLAN}{RULES}after build/programs demo/*\n");
    repository.write("xtask/test-plan.txt", &plan);
    repository.write("target/programs.sh", "exit 1");
    assert!(!try_run(&repository, "--long=demos", None).expect("runs"));
    assert_eq!(results(&repository), "failed never never never never");

    repository.write("target/programs.sh", "");
    run_steps(&repository, "");
    assert_eq!(run_steps(&repository, "--filter demo/"), "programs engine store");

    repository.replace("xtask/test-plan.txt", "after build/programs", "after build/program");
    let error = try_run(&repository, "--long=demos", None).unwrap_err().to_string();
    assert!(error.ends_with("has no such step"), "{error}");
}

#[test]
fn a_prerequisite_precedes_all_entries_unless_there_is_a_budget() {
    let repository = repository();
    let plan = format!("{PLAN}{RULES}after build/programs demo/store\n");
    repository.write("xtask/test-plan.txt", &plan);
    assert_eq!(run_steps(&repository, "--filter demo/ --budget 5h"), "engine programs store");
    assert_eq!(run_steps(&repository, "--filter demo/"), "programs engine store");
}

#[test]
fn an_entry_waits_for_a_prerequisite_that_does_not_fit_the_budget() {
    let repository = repository();
    repository.write("xtask/test-plan.txt", &format!("{PLAN}{RULES}after build/programs demo/*\n"));
    repository.replace("scripts/steps.txt", "release 1 ", "release 600 ");
    assert_eq!(run_steps(&repository, "--budget 5h"), "parser");
}

#[test]
fn a_result_that_is_not_about_the_sources_is_not_recorded() {
    let repository = repository();
    assert!(try_run(&repository, "--long=demos", Some("ISOPOD_BIN")).expect("runs"));
    assert_eq!(repository.read("target/ran"), "engine store ");
    assert_eq!(results(&repository), "never never never never never");

    repository.write("target/engine.sh", &format!("echo '//! Edited.' >{BASE}"));
    assert_eq!(run_steps(&repository, "--filter demo/"), "engine store");
    assert_eq!(results(&repository), "never never passed never never");
}

#[test]
fn a_second_runner_is_refused_only_for_the_same_part() {
    let repository = repository();
    let target = repository.root.join("target");
    let _tests = Lock::take_parts(&target, &[Part::Tests]).expect("locks");
    assert!(Lock::take_parts(&target, &[Part::Peers]).is_err());
    assert!(try_run(&repository, "--long=demos", None).expect("runs"));

    let _demos = Lock::take_parts(&target, &[Part::Demos]).expect("locks");
    let error = try_run(&repository, "--long=demos", None).unwrap_err().to_string();
    assert!(error.starts_with("another run holds"), "{error}");
}

#[test]
fn concurrent_changes_of_the_ledger_are_all_kept() {
    let repository = repository();
    let root = &repository.root;
    std::thread::scope(|scope| {
        for number in 0..16 {
            scope.spawn(move || {
                let id = format!("demo/added-{number}");
                let add = |ledger: &mut Ledger| ledger.relist(|_| false, &[(&id, Part::Demos)]);
                Ledger::update(root, add).expect("updates");
            });
        }
    });
    let text = fs::read_to_string(root.join(file::PATH)).expect("reads");
    assert_eq!(text.matches("demo/added-").count(), 16);
}

#[test]
fn a_release_needs_a_pass_or_a_reason_for_every_entry() {
    let repository = repository();
    let refusal = |waivers| check(&repository, waivers).unwrap_err().to_string();
    run_steps(&repository, "");
    assert!(refusal(&[]).contains("--waive 'list/tests=REASON'"));
    list(&repository, &[]);
    assert_eq!(check(&repository, &[]).unwrap(), "The ledger: 6 passed\n");

    // A new file may hold a new long test, which only a build shows.
    repository.write("crates/foundation/base/tests/long.rs", "");
    assert!(refusal(&[]).contains("--waive 'list/tests=REASON'"));
    list(&repository, &["base/long/long::a"]);
    assert!(refusal(&[]).contains("--waive 'base/long/long::a=REASON'"));

    assert!(refusal(&["base/*"]).contains("expected ID=REASON"));
    assert!(refusal(&["base/*= "]).contains("expected ID=REASON"));
    assert!(refusal(&["base/*=slow", "demo/*=slow"]).contains("no entry that is due"));
    let printed = check(&repository, &["base/*=needs a GPU"]).unwrap();
    assert!(printed.contains("base/long/long::a (waived: needs a GPU)\n"), "{printed}");

    // A step that is not in the file yet counts too.
    repository.write("scripts/steps.txt", &format!("{STEPS}demos 1 demo/new\n"));
    assert!(refusal(&["base/*=slow"]).contains("--waive 'demo/new=REASON'"));
}

#[test]
fn a_build_of_some_crates_keeps_the_other_tests_and_does_not_vouch_for_the_list() {
    let repository = repository();
    run_steps(&repository, "");
    list(&repository, &["base/long/long::old", "store/store/long::kept"]);

    repository.write("crates/foundation/base/tests/long.rs", "");
    list_crates(&repository, &["base"], &["base/long/long::new"]);

    let refusal = check(&repository, &["*long::*=slow"]).unwrap_err().to_string();
    assert!(refusal.contains("--waive 'list/tests=REASON'"), "{refusal}");
    let ledger = Ledger::read(&repository.root).expect("a ledger");
    let tests = Vec::from_iter(ledger.entries.keys().filter(|id| id.contains("long::")));
    assert_eq!(tests, ["base/long/long::new", "store/store/long::kept"]);
}
