//! Policies that are put straight into the store, so that they can be ones that validation refuses.

use isopod_kube_storage::{Embedded, Storage, Write as StoreWrite};
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::admission::{Admission, Operation};
use crate::wiring::Wiring;
use crate::{Config, Hardening};

const ALLOWED: &str = "allowed";

struct Fixture {
    admission: Arc<Admission>,
    _directory: TempDir,
}

impl Fixture {
    async fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let backend = Embedded::open(&directory.path().join("db")).await.unwrap();
        let storage = Storage::open(Box::new(backend), Vec::new()).await.unwrap();
        let wiring = Wiring::new(Config::default(), Hardening::default(), storage).unwrap();
        Self { admission: Arc::clone(&wiring.writer().unwrap().admission), _directory: directory }
    }

    async fn put(&self, kind: &str, name: &str, mut object: Value) {
        let objects = &self.admission.objects;
        let key = objects.registry.builtin(kind).key("", name);
        let revision = objects.storage.get(&key).map_or(0, |stored| stored.revision);
        object["kind"] = kind.into();
        object["metadata"] = json!({"name": name});
        objects.storage.put(StoreWrite::new(&key, revision, "test"), &object).await.unwrap();
    }

    /// Stores a sound policy for new ConfigMaps and its binding, with these members replaced.
    async fn bind(&self, kind: &str, policy: &str, binding: &str) {
        let sound = format!("matchConstraints: {{resourceRules: [{}]}}", rule(""));
        self.put(kind, "p", json!({"spec": overlay(&sound, policy)})).await;
        let spec = overlay("policyName: p, validationActions: [Deny]", binding);
        self.put(&format!("{kind}Binding"), "b", json!({"spec": spec})).await;
    }

    fn call(&self, kind: &str) -> Call {
        let served = self.admission.objects.registry.builtin(kind);
        let user = User { name: "user".into(), ..User::default() };
        Call { user, ..Call::internal(served, "default", "a") }
    }

    /// Returns the answer of both kinds of policy and of the validating webhooks to a creation.
    async fn create(&self, call: &Call) -> String {
        let Admission { policies, webhooks, .. } = &*self.admission;
        let write = Write { call, operation: Operation::Create, old: None };
        let mut object = json!({"metadata": {"name": "a"}});

        let verdict = policies.mutate(write, &mut object, None).await.map(drop);
        let verdict = verdict.and(policies.enforce(write, &object).await);
        match verdict.and(webhooks.validate(write, &object).await) {
            Ok(()) => ALLOWED.into(),
            Err(error) => format!("{} {error}", error.code),
        }
    }

    async fn check(&self, kind: &str, expected: &str, case: &str) {
        let answer = self.create(&self.call(kind)).await;
        assert!(answer.contains(expected), "{kind} with {case}: {answer}");
    }
}

/// Returns the members of one YAML mapping with those of another. Both lack their braces.
fn overlay(base: &str, changes: &str) -> Value {
    let read = |members: &str| -> serde_json::Map<String, Value> {
        isopod_yaml::from_str(&format!("{{{members}}}")).unwrap()
    };
    read(base).into_iter().chain(read(changes)).collect()
}

fn rule(changes: &str) -> Value {
    let sound = "operations: [CREATE], apiGroups: [''], apiVersions: [v1], resources: [configmaps]";
    overlay(sound, changes)
}

fn constraints(changes: &str, others: &str) -> String {
    format!("matchConstraints: {{resourceRules: [{}], {others}}}", rule(changes))
}

#[tokio::test]
async fn a_malformed_policy_denies_the_writes_that_it_could_mean() {
    let with_kind = "paramKind: {apiVersion: v1, kind: ConfigMap}";
    let selector = "objectSelector: {matchExpressions: [{key: a, operator: Near}]}";
    let cases: &[(&str, &str, &str)] = &[
        ("", "", ALLOWED),
        ("failurePolicy: ''", "", ALLOWED),
        (&constraints("", "matchPolicy: ''"), "", ALLOWED),
        ("addedLater: 1", "addedLater: 1", ALLOWED),
        ("failurePolicy: ignore", "", "configure policy: failurePolicy: unknown variant `ignore`"),
        ("reinvocationPolicy: Always", "", "configure policy: reinvocationPolicy: unknown"),
        ("validations: 'false'", "", "configure policy: spec: invalid type"),
        ("validations: 'false', failurePolicy: Ignore", "", ALLOWED),
        (&constraints("operations: [create]", ""), "", "a rule has an unknown operation"),
        (&constraints("scope: namespaced", ""), "", "a rule has an unknown scope"),
        (&constraints("", "matchPolicy: Loose"), "", "matchConstraints: unknown matchPolicy"),
        (&constraints("", selector), "", "is not a valid label selector requirement"),
        ("", "validationActions: [deny]", "configure binding: validationActions: unknown variant"),
        ("failurePolicy: Ignore", "validationActions: [deny]", ALLOWED),
        ("", "matchResources: {resourceRules: 1}", "configure binding: matchResources: invalid"),
        (with_kind, "paramRef: {name: a, parameterNotFoundAction: deny}", "binding: paramRef: "),
        (with_kind, "paramRef: {name: a, selector: {}}", "are mutually exclusive"),
        (with_kind, "paramRef: {}", "one of name or selector must be provided"),
    ];

    for kind in [validating::KIND, mutating::KIND] {
        let fixture = Fixture::new().await;
        for (policy, binding, expected) in cases {
            let case = format!("{kind} {{{policy}}} {{{binding}}}");
            fixture.bind(kind, policy, binding).await;
            fixture.check("ConfigMap", expected, &case).await;
            fixture.check("Secret", ALLOWED, &case).await;
        }
    }
}

#[tokio::test]
async fn a_policy_of_unknown_reach_denies_all_but_its_repair() {
    for kind in [validating::KIND, mutating::KIND] {
        let fixture = Fixture::new().await;
        for (policy, binding, expected) in [
            ("matchConstraints: null", "", "policy contained no match constraints"),
            ("matchConstraints: {resourceRules: 1}", "", "matchConstraints: invalid type"),
            ("failurePolicy: Ignore", "policyName: [p]", "Binding 'b': policyName: invalid type"),
        ] {
            let case = format!("{kind} {{{policy}}} {{{binding}}}");
            fixture.bind(kind, policy, binding).await;
            fixture.check("Secret", expected, &case).await;
            fixture.check(kind, ALLOWED, &case).await;
            fixture.check(&format!("{kind}Binding"), ALLOWED, &case).await;
        }
    }
}

#[tokio::test]
async fn a_malformed_mutation_is_not_skipped() {
    let fixture = Fixture::new().await;
    for mutation in ["{patchType: Merge}", "{patchType: JSONPatch}"] {
        fixture.bind(mutating::KIND, &format!("mutations: [{mutation}]"), "").await;
        let expected = "403 policy 'p' with binding 'b' denied request: a mutation has an unknown";
        fixture.check("ConfigMap", expected, mutation).await;
    }
}

#[tokio::test]
async fn the_error_of_an_audit_annotation_follows_the_failure_policy() {
    let fixture = Fixture::new().await;
    let broken = "auditAnnotations: [{key: k, valueExpression: object.typo}]";
    let denied = "422 configmaps \"a\" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' \
        denied request: expression 'object.typo' resulted in error: no such key: typo";

    for (policy, binding, expected) in [
        (broken, "", denied),
        (broken, "validationActions: [Audit]", denied),
        (&format!("{broken}, failurePolicy: Ignore"), "", ALLOWED),
        ("auditAnnotations: [{key: k, valueExpression: 'null'}]", "", ALLOWED),
    ] {
        fixture.bind(validating::KIND, policy, binding).await;
        fixture.check("ConfigMap", expected, policy).await;
    }
}

#[tokio::test]
async fn an_audit_annotation_must_be_a_string_or_null() {
    let fixture = Fixture::new().await;
    let map = "auditAnnotations: [{key: k, valueExpression: object.metadata}]";
    let denied = "valueExpression 'object.metadata' resulted in unsupported return type: map.";

    fixture.bind(validating::KIND, map, "validationActions: [Audit]").await;
    fixture.check("ConfigMap", denied, map).await;

    fixture.bind(validating::KIND, &format!("{map}, failurePolicy: Ignore"), "").await;
    fixture.check("ConfigMap", ALLOWED, map).await;
}

#[tokio::test]
async fn an_audit_annotation_keeps_its_newlines_and_is_cut_to_10_kib() {
    let fixture = Fixture::new().await;
    let long = "x".repeat(11 << 10);
    let long_literal = format!("'{long}'");

    for (expression, expected) in [
        (r"' a\nb '", Some("a\nb")),
        ("' '", None),
        (long_literal.as_str(), Some(&long[..10 << 10])),
    ] {
        let annotation = json!({"key": "k", "valueExpression": expression});
        fixture.bind(validating::KIND, &format!("auditAnnotations: [{annotation}]"), "").await;

        let call = fixture.call("ConfigMap");
        assert_eq!(fixture.create(&call).await, ALLOWED);
        assert_eq!(call.warnings.annotations().get("p/k").map(String::as_str), expected);
    }
}

#[tokio::test]
async fn the_distinct_values_of_an_audit_annotation_are_joined() {
    let fixture = Fixture::new().await;
    for name in ["east", "west"] {
        fixture.put("Namespace", name, json!({})).await;
    }

    // The first binding selects both parameters, and the second repeats one.
    let policy = "paramKind: {apiVersion: v1, kind: Namespace}, \
        auditAnnotations: [{key: k, valueExpression: params.metadata.name}]";
    fixture.bind(validating::KIND, policy, "paramRef: {selector: {}}").await;
    let spec = overlay("policyName: p, validationActions: [Deny]", "paramRef: {name: east}");
    fixture.put("ValidatingAdmissionPolicyBinding", "c", json!({"spec": spec})).await;

    let call = fixture.call("ConfigMap");
    assert_eq!(fixture.create(&call).await, ALLOWED);
    assert_eq!(call.warnings.annotations()["p/k"], "east, west");
}

#[tokio::test]
async fn a_failed_validation_has_its_reason_and_message() {
    let fixture = Fixture::new().await;
    for (validation, code, message) in [
        ("", 422, "failed expression: false"),
        ("reason: Forbidden, message: ' text '", 403, "text"),
        ("reason: Unauthorized, message: text, messageExpression: request.name", 401, "a"),
        ("reason: RequestEntityTooLarge, message: text, messageExpression: object.x", 413, "text"),
        ("reason: Unheard", 422, "failed expression: false"),
    ] {
        let policy = format!("validations: [{}]", overlay("expression: 'false'", validation));
        fixture.bind(validating::KIND, &policy, "").await;
        let expected = format!(
            "{code} configmaps \"a\" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' \
             denied request: {message}"
        );
        assert_eq!(fixture.create(&fixture.call("ConfigMap")).await, expected);
    }
}

#[tokio::test]
async fn an_audited_failure_is_recorded_beside_the_annotations() {
    let fixture = Fixture::new().await;
    let policy = "validations: [{expression: 'true'}, {expression: 'false', message: text}], \
        auditAnnotations: [{key: k, valueExpression: request.name}]";
    fixture.bind(validating::KIND, policy, "validationActions: [Warn, Audit]").await;

    let call = fixture.call("ConfigMap");
    assert_eq!(fixture.create(&call).await, ALLOWED);
    let annotations = call.warnings.annotations();
    let failures = json!([{"binding": "b", "expressionIndex": 1, "message": "text", "policy": "p",
        "validationActions": ["Warn", "Audit"]}]);
    let recorded = &annotations["validation.policy.admission.k8s.io/validation_failure"];
    assert_eq!(serde_json::from_str::<Value>(recorded).unwrap(), failures);
    assert_eq!(annotations["p/k"], "a");
}

#[tokio::test]
async fn every_field_of_match_resources_counts() {
    const DENIED: &str = "failed expression";
    let fixture = Fixture::new().await;
    fixture.put("Namespace", "default", json!({})).await;

    for (changes, others, expected) in [
        ("", "", DENIED),
        ("operations: ['*'], scope: '*', resourceNames: [a]", "", DENIED),
        ("scope: Namespaced", "", DENIED),
        ("scope: Cluster", "", ALLOWED),
        ("operations: [UPDATE, DELETE, CONNECT]", "", ALLOWED),
        ("apiGroups: [apps]", "", ALLOWED),
        ("apiVersions: [v2]", "", ALLOWED),
        ("resources: [configmaps/status]", "", ALLOWED),
        ("resourceNames: [b]", "", ALLOWED),
        ("", &format!("excludeResourceRules: [{}]", rule("")), ALLOWED),
        ("", "objectSelector: {matchLabels: {a: b}}", ALLOWED),
        ("", "namespaceSelector: {matchLabels: {a: b}}", ALLOWED),
    ] {
        let policy =
            format!("validations: [{{expression: 'false'}}], {}", constraints(changes, others));
        fixture.bind(validating::KIND, &policy, "").await;
        fixture.check("ConfigMap", expected, &policy).await;
    }
}

#[tokio::test]
async fn a_webhook_of_unknown_reach_follows_its_failure_policy() {
    let fixture = Fixture::new().await;
    for (hook, expected) in [
        ("", ALLOWED),
        (format!("rules: [{}]", rule("operations: [create]")).as_str(), ALLOWED),
        ("rules: 1", "500 Internal error occurred: webhook \"w\": invalid type"),
        ("rules: 1, failurePolicy: Ignore", ALLOWED),
    ] {
        let configuration = json!({"webhooks": [overlay("name: w", hook)]});
        fixture.put("ValidatingWebhookConfiguration", "w", configuration).await;
        fixture.check("ConfigMap", expected, hook).await;
    }
}

#[tokio::test]
async fn a_webhook_that_its_conditions_skipped_is_not_reinvoked() {
    let fixture = Fixture::new().await;
    // The URL does not parse, so any call of the webhook fails.
    let hook = json!({
        "name": "w",
        "rules": [rule("")],
        "clientConfig": {"url": "invalid"},
        "reinvocationPolicy": "IfNeeded",
        "matchConditions": [{"name": "c", "expression": "has(object.data)"}],
    });
    fixture.put("MutatingWebhookConfiguration", "w", json!({"webhooks": [hook]})).await;

    let webhooks = &fixture.admission.webhooks;
    let call = fixture.call("ConfigMap");
    let write = Write { call: &call, operation: Operation::Create, old: None };
    let mut object = json!({"metadata": {"name": "a"}});
    let first = webhooks.mutate(write, &mut object).await.unwrap();

    object["data"] = json!({"added": "later"});
    assert!(webhooks.reinvoke(write, &mut object, first).await.is_ok());
    assert!(webhooks.mutate(write, &mut object).await.is_err(), "the condition now holds");
}
