//! Scenarios with OpenTofu's recorded answers, run in process with the built-in provider.
//!
//! `peers` runs them on `tofu`, and records the answers again with `UPDATE_EXPECT=1`.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod deferral;
mod generator;
mod library;
mod overlooked;
mod peers;
mod provider;
mod recording;
mod scenario;
mod side_by_side;
mod snapshot;
mod step;
mod traced;

use std::path::PathBuf;

use library::Library;

/// The number of generated histories whose answers are recorded.
const RECORDED_HISTORIES: u64 = 20;

fn data(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(name)
}

fn read(name: &str) -> String {
    std::fs::read_to_string(data(name)).unwrap()
}

fn check(scenarios: &str, golden: &str) {
    let actual = scenario::run_all(scenarios, &|text| step::run(&Library::new(), text));
    step::compare(&read(golden), &actual);
}

#[test]
fn plans_are_those_of_opentofu() {
    check(&read("plans.txt"), "plans.golden");
}

#[test]
fn objects_keep_their_identity_and_order_as_in_opentofu() {
    check(&read("lifecycle.txt"), "lifecycle.golden");
}

#[test]
fn generated_histories_end_as_in_opentofu() {
    check(&generator::histories(0..RECORDED_HISTORIES), "histories.golden");
}

/// OpenTofu has no answer to these, or loses a dependency, so `deviations.golden` holds the intended ones.
#[test]
fn deliberate_deviations_hold() {
    let actual =
        scenario::run_all(&read("deviations.txt"), &|text| step::run(&Library::new(), text));
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        std::fs::write(data("deviations.golden"), &actual).unwrap();
    }
    scenario::compare(&read("deviations.golden"), &actual, "=== ");
}
