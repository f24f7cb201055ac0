//! The scenarios and fresh histories on `tofu`, which must be on `PATH`.
//!
//! Each run draws its own seeds and prints them. A history that differs prints its configuration
//! and the differing lines.
//!
//! | variable | meaning |
//! | --- | --- |
//! | `HISTORY_SEED` | the first seed, or several with commas |
//! | `HISTORIES` | the number of histories that start at each |
//! | `HISTORY_RECORDINGS` | a directory that keeps OpenTofu's answers, for replays |

use std::collections::HashMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use isopod_testkit::{Limited, is_root, peer, skip};

use crate::library::Library;
use crate::recording::Recording;
use crate::scenario::{self, Directory, Output};
use crate::side_by_side::{self, Tally};
use crate::step::{self, Engine, Order};
use crate::traced::{self, TracedTofu};
use crate::{RECORDED_HISTORIES, data, generator, read};

/// OpenTofu, working in the directory of a [`Library`].
struct Tofu<'a> {
    program: &'a Path,
    library: &'a Library,
}

fn program() -> Option<PathBuf> {
    let program = peer("tofu").filter(|_| is_root());
    if program.is_none() {
        skip("scenarios", "needs tofu, and root for its network namespace");
    }
    program
}

fn run_on_tofu(program: &Path, scenarios: &str) -> String {
    scenario::run_all(scenarios, &|text| {
        step::run(&Tofu { program, library: &Library::new() }, text)
    })
}

fn check_recording(scenarios: &str, golden: &str) {
    let Some(program) = program() else { return };
    let actual = run_on_tofu(&program, scenarios);
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        std::fs::write(data(golden), &actual).unwrap();
    }
    scenario::compare(&read(golden), &actual, "=== ");
}

#[test]
fn opentofu_gives_the_recorded_plans() {
    check_recording(&read("plans.txt"), "plans.golden");
}

#[test]
fn opentofu_gives_the_recorded_lifecycles() {
    check_recording(&read("lifecycle.txt"), "lifecycle.golden");
}

#[test]
fn opentofu_gives_the_recorded_histories() {
    check_recording(&generator::histories(0..RECORDED_HISTORIES), "histories.golden");
}

/// Shows that the single process of [`TracedTofu`] gives the answers of the five commands.
#[test]
fn the_trace_of_opentofu_gives_the_recorded_histories() {
    let Some(program) = program() else { return };
    let actual = scenario::run_all(&generator::histories(0..RECORDED_HISTORIES), &|text| {
        step::run(&TracedTofu::new(&program, Recording::default()), text)
    });
    scenario::compare(&read("histories.golden"), &actual, "=== ");
}

#[test]
fn fresh_histories_agree_on_each_engine_and_on_both_in_turn() {
    let Some(program) = program() else { return };
    let setting = |name| std::env::var(name).ok();
    let drawn = || {
        let seed = u64::from(u32::from_le_bytes(isopod_base::id::random_bytes()));
        let firsts = [0, generator::FIRST_UNEVEN_SEED, generator::FIRST_DEFERRING_SEED];
        firsts.map(|first| (first + seed).to_string()).join(",")
    };
    let firsts = setting("HISTORY_SEED").unwrap_or_else(drawn);
    let count: u64 = setting("HISTORIES").map_or(20, |count| count.parse().unwrap());
    let recordings = setting("HISTORY_RECORDINGS").map(PathBuf::from);
    // The test runner does not capture this, so the seeds of a run that passes are known too.
    writeln!(std::io::stderr(), "HISTORY_SEED={firsts} HISTORIES={count}").unwrap();

    let firsts = firsts.split(',').map(|seed| seed.parse::<u64>().unwrap());
    let mut tally = Tally::default();
    for seed in firsts.flat_map(|first| first..first + count) {
        let path = recordings.as_ref().map(|directory| directory.join(format!("{seed}.json")));
        side_by_side::run(&program, seed, Recording::open(path), &mut tally);
    }
    writeln!(std::io::stderr(), "{tally:?}").unwrap();
    assert!(tally.differing_seeds.is_empty(), "these seeds differ: {:?}", tally.differing_seeds);
}

impl Directory for Tofu<'_> {
    fn path(&self, name: &str) -> PathBuf {
        self.library.path(name)
    }

    fn run(&self, arguments: &str) -> Output {
        let mut command = Command::new("unshare");
        command.arg("--net").arg(self.program).args(arguments.split_whitespace());
        command.current_dir(self.path(".")).stdin(Stdio::null());
        command.env("HOME", self.path(".")).env_remove("TF_CLI_CONFIG_FILE");
        command.envs([
            ("CHECKPOINT_DISABLE", "1"),
            ("TF_INPUT", "0"),
            ("TF_CLI_ARGS", "-no-color"),
        ]);

        let output = Limited::seconds(300).output(&mut command).unwrap();
        Output {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

impl Engine for Tofu<'_> {
    /// Follows the edges of the graph that OpenTofu walks to apply the plan.
    fn order(&self, operations: &[String]) -> Order {
        let dot = self.run("graph -plan=plan").stdout.replace("\\\"", "\"");
        let mut edges = HashMap::<&str, Vec<&str>>::new();
        for line in dot.lines() {
            let edge =
                line.trim().strip_prefix("\"[root] ").and_then(|line| line.strip_suffix('"'));
            if let Some((later, earlier)) = edge.and_then(|edge| edge.split_once("\" -> \"[root] "))
            {
                edges.entry(later).or_default().push(earlier);
            }
        }
        assert!(dot.starts_with("digraph"), "{dot}");

        traced::order_in_graph(&edges, operations)
    }
}
