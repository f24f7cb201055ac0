//! The plugins, in process.
//!
//! The scripts have the format that `isopod-kube-cli/tests/server/access.rs` describes.

mod cluster;

use isopod_kube_admission::{Operation, Refusal};
use serde_json::Value;

use crate::cluster::{Address, Cluster};

#[test]
fn the_default_plugins_answer_as_upstream() {
    // The server's own tests send the same requests over HTTP.
    run(include_str!("../../../../frontends/isopod-kube-cli/tests/server/admission.txt"));
}

#[test]
fn a_node_and_its_addons_write_only_for_that_node() {
    run(include_str!("nodes.txt"));
}

fn run(script: &str) {
    let mut cluster = Cluster::new();
    let mut variables: Vec<(String, String)> = Vec::new();
    let mut failures = Vec::new();
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let expand = |line: String, (name, text): &(String, String)| line.replace(name, text);
        let line = variables.iter().fold(line.to_owned(), expand);
        match line.split_once(' ').expect("an argument") {
            ("let", rest) => {
                let (name, text) = rest.split_once(' ').expect("a text");
                variables.push((format!("${name}"), text.into()));
            }
            ("as", user) => cluster.user = user.into(),
            (method, rest) => {
                let (request, expected) = rest.split_once(" => ").expect("an expectation");
                let answer = send(&mut cluster, method, request);
                if !meets(&answer, expected) {
                    failures.push(format!("{line}\n    got {answer}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Returns the status code, the warnings, and the object or the cause of the refusal.
fn send(cluster: &mut Cluster, method: &str, request: &str) -> String {
    let (url, body) = request.split_once(' ').unwrap_or((request, "null"));
    let body: Value = isopod_yaml::from_str(body).expect("valid YAML");
    let (operation, success) = match method {
        "POST" => (Operation::Create, 201),
        "PATCH" => (Operation::Update, 200),
        _ => (Operation::Delete, 200),
    };

    let answer = match cluster.write(operation, &Address::parse(url), &body) {
        Ok(object) => format!("{success} {object}"),
        Err(Refusal::Invalid(errors)) => {
            format!("422 {}", Vec::from_iter(errors.iter().map(ToString::to_string)).join(", "))
        }
        Err(refusal @ Refusal::NotFound(..)) => format!("404 {refusal}"),
        Err(refusal) => format!("403 {refusal}"),
    };
    answer + &cluster.warnings.take().concat()
}

fn meets(answer: &str, expected: &str) -> bool {
    let (code, parts) = expected.split_once(' ').unwrap_or((expected, ""));
    // The server puts the object's name before a plugin's cause.
    let cause = parts.split_once(" is forbidden: ").map_or(parts, |(_, cause)| cause);
    let holds = |part: &str| match part.strip_prefix('!') {
        Some(absent) => !answer.contains(absent),
        None => answer.contains(part),
    };
    answer.starts_with(code) && cause.split(" && ").all(holds)
}
