//! ClusterTrustBundles and PodCertificateRequests, which an older server lacks.

use isopod_kube_reconcile::{Failure, Manager, Observed, Settings, Verb, Work};
use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::by_hand::{ago, manager_with, named, writes};
use crate::object;

const GROUP: &str = "certificates.k8s.io/v1";
const BUNDLE: &str = "ClusterTrustBundle";

#[test]
fn the_ca_is_published_once_the_server_has_bundles_and_replaces_the_previous_one() {
    let mut manager = Manager::new(Settings { root_ca: "abc".into(), ..Settings::default() });
    let namespace = named("kube-system", json!({"apiVersion": "v1", "kind": "Namespace"}));
    manager.apply(Observed::decode(&namespace), false);
    assert!(writes(&mut manager, |_| Value::Null).iter().all(|own| own.key.kind != BUNDLE));

    let name = |suffix: &str| format!("kubernetes.io:kube-apiserver-serving:{suffix}");
    let spec = json!({"signerName": "kubernetes.io/kube-apiserver-serving"});
    let old = named(&name("old"), json!({"apiVersion": GROUP, "kind": BUNDLE, "spec": spec}));
    manager.replace(BUNDLE, vec![Observed::decode(&old)], 1);

    let writes = writes(&mut manager, |_| Value::Null);
    assert_eq!(
        Vec::from_iter(writes.into_iter().map(|own| (own.verb, own.key.name))),
        [(Verb::Create, name("ba7816bf8f01cfea414140de")), (Verb::Delete, name("old"))]
    );
}

#[test]
fn a_server_that_lacks_a_kind_does_not_prove_an_owner_gone() {
    let owner = named("owner", json!({"apiVersion": GROUP, "kind": BUNDLE}));
    let mut dependent = object("v1", "ConfigMap", Value::Null);
    dependent["metadata"]["ownerReferences"] = json!([owner.as_controller()]);

    for is_served in [false, true] {
        let mut manager = manager_with([dependent.clone()]);
        if is_served {
            manager.replace(BUNDLE, Vec::new(), 1);
        }
        let Some((task, Work::Queries(queries))) = manager.poll(0) else { panic!("no read") };
        let missing = Failure { code: 404, message: String::new() };
        manager.answer(task, vec![(queries[0].clone(), Err(missing))]);
        assert_eq!(manager.poll(0).is_some(), is_served);
    }
}

#[test]
fn a_pods_request_is_removed_after_15_minutes() {
    for (age_s, deletions) in [(899, 0), (900, 1)] {
        let mut request = object(GROUP, "PodCertificateRequest", json!({}));
        request["metadata"]["creationTimestamp"] = ago(age_s);
        assert_eq!(writes(&mut manager_with([request]), |_| Value::Null).len(), deletions);
    }
}

#[test]
fn an_expired_request_with_a_finalizer_is_deleted_once() {
    let mut request = named("x", json!({"apiVersion": GROUP, "kind": "CertificateSigningRequest"}));
    request["metadata"]["creationTimestamp"] = ago(25 * 3600);
    request["metadata"]["finalizers"] = json!(["example.org/hold"]);
    assert_eq!(writes(&mut manager_with([request.clone()]), |_| Value::Null).len(), 1);

    request["metadata"]["deletionTimestamp"] = ago(0);
    assert!(writes(&mut manager_with([request]), |_| Value::Null).is_empty());
}
