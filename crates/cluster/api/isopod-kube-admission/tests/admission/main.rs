//! The plugins, in process.
//!
//! The scripts have the format that `isopod-kube-cli/tests/server/access.rs` describes. They
//! have these commands besides:
//!
//! ```text
//! enable PLUGIN...            runs these optional plugins
//! grant VERB RESOURCE NAME    lets every user take this action
//! configure YAML              sets the configuration of PodSecurity
//! webhook YAML                applies this merge patch between the two phases
//! ```

mod cluster;
mod quota;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use isopod_kube_admission::{Chain, Operation, Refusal};
use serde_json::Value;

use crate::cluster::{Address, Cluster};

#[test]
fn the_default_plugins_answer_as_upstream() {
    // The server's own tests send the same requests over HTTP.
    run(include_str!("../../../../../commands/isopod-kube-cli/tests/server/admission.txt"));
}

#[test]
fn a_node_and_its_addons_write_only_for_that_node() {
    run(include_str!("nodes.txt"));
    run(include_str!("node_restriction.txt"));
    run(include_str!("addons.txt"));
}

#[test]
fn a_servers_addons_write_only_the_built_in_objects() {
    run(include_str!("../../../../../commands/isopod-kube-cli/tests/server/server_addons.txt"));
}

#[test]
fn each_plugin_refuses_and_admits_by_its_rules() {
    run(include_str!("defaults.txt"));
}

#[test]
fn pod_security_follows_levels_versions_and_exemptions() {
    run(include_str!("pod_security.txt"));
}

#[test]
fn a_write_pays_for_what_it_adds_to_a_quota() {
    run(include_str!("quota.txt"));
}

#[test]
fn a_pod_gets_the_topology_of_its_node_and_resizes_within_it() {
    run(include_str!("bound_pods.txt"));
}

#[test]
fn pod_certificates_and_trust_bundles_need_their_signers_permission() {
    run(include_str!("signers.txt"));
}

#[test]
fn pod_security_relaxes_only_from_the_version_that_says_so() {
    run(include_str!("pod_security_versions.txt"));
}

fn run(script: &str) {
    let mut cluster = Cluster::new();
    let mut variables = vec![
        ("$FOR_NODE".to_owned(), certificate_request("system:node:own", "system:nodes")),
        ("$FOR_MASTER".to_owned(), certificate_request("admin", "system:masters")),
    ];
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
            ("enable", plugins) => {
                let plugins = Vec::from_iter(plugins.split(' ').map(String::from));
                cluster.chain = Chain::new(&plugins, &[]).expect("known plugins");
            }
            ("grant", action) => cluster.grants.push(action.into()),
            ("configure", text) => {
                cluster.pod_security = isopod_yaml::from_str(text).expect("a configuration");
            }
            ("webhook", text) => cluster.webhook = Some(isopod_yaml::from_str(text).expect("YAML")),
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
    let body: Value = isopod_yaml::from_str(body).expect(request);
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

/// Returns a certificate request as the API holds it, in quotes.
fn certificate_request(user: &str, group: &str) -> String {
    let mut parameters = rcgen::CertificateParams::default();
    parameters.distinguished_name.push(rcgen::DnType::CommonName, user);
    parameters.distinguished_name.push(rcgen::DnType::OrganizationName, group);

    let key = rcgen::KeyPair::generate().expect("randomness");
    let pem = parameters.serialize_request(&key).and_then(|request| request.pem());
    format!("{:?}", BASE64_STANDARD.encode(pem.expect("valid names")))
}
