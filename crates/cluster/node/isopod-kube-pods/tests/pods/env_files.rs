//! Variables from files.

use isopod_kube_pods::*;
use serde_json::json;

use super::{pod, typed};

/// Returns the value of `K` as a later variable sees it, or the error.
fn value(text: Option<&str>, optional: bool) -> String {
    let pod = pod(json!({}));
    let downward = Downward { pod: &pod, pod_ips: &[], host_ips: &[], allocatable: &[].into() };
    let selector = json!({"volumeName": "v", "path": "f", "key": "K", "optional": optional});
    let spec = typed(json!({"env": [{"name": "A", "valueFrom": {"fileKeyRef": selector}}]}));
    let files = EnvFiles::from_iter(text.map(|text| ("v/f".into(), text.into())));

    match downward.environment(&spec, &SourceData::new(), &files, Environment::default()) {
        Ok(environment) => environment.expand("$(A)"),
        Err(error) => isopod_base::chain(&error).to_string(),
    }
}

#[test]
fn values_are_read_as_by_a_shell() {
    for (text, expected) in [
        ("# K='no'\n\n  K='a=$(B)\\n' # why", "a=$(B)\\n"),
        ("J='one\nK='\nK='two\r\n# lines'", "two\n# lines"),
        ("K='first'\nK='second'\nnonsense", "first"),
    ] {
        assert_eq!(value(Some(text), false), expected);
    }
}

#[test]
fn a_fault_is_reported_without_the_files_content() {
    for (text, expected) in [
        ("\nsecret", "line 2: missing '='"),
        ("='secret'", "empty variable name"),
        ("K ='secret'", "whitespace before '='"),
        ("K=secret", "must be enclosed in single quotes"),
        ("K='a'secret", "unexpected content"),
        ("K='secret\n", "unclosed single quote"),
    ] {
        let message = value(Some(text), true);
        assert!(message.contains(expected) && !message.contains("secret"), "{message}");
    }
}

#[test]
fn only_an_optional_variable_may_be_missing() {
    for text in [None, Some("J='a'"), Some("K=''"), Some("K= 'a'")] {
        assert_eq!(value(text, true), "$(A)");
        assert!(value(text, false).contains("\"v/f\""));
    }
}
