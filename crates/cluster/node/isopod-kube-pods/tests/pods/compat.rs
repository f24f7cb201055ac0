//! The released functions, which take JSON.
#![allow(deprecated)]

use isopod_base::times::Timestamp;
use isopod_kube_pods::*;
use serde_json::{Value, json};

fn pod(memory: &str) -> Pod {
    let container = json!({"name": "a", "resources": {"requests": {"memory": memory}}});
    json!({"spec": {"restartPolicy": "Never", "containers": [container]}}).into()
}

#[test]
fn a_status_is_made_from_json_and_recalled_from_it() {
    let pod = pod("1");
    let run = Container { id: "1".into(), name: "a".into(), exit_code: 3, ..Container::default() };
    let status = pod_status(&StatusInput {
        pod: &pod,
        observed: &Observation { sandboxes: Vec::new(), containers: vec![run] },
        progress: &Progress::default(),
        previous: &Value::Null,
        runtime: "r",
        host_ips: &[],
        now: Timestamp::default(),
    });
    assert_eq!(status["containerStatuses"][0]["state"]["terminated"]["exitCode"], 3);

    let mut observed = Observation::default();
    assert_eq!(plan(&pod, &observed, Timestamp::default()), [Step::RunSandbox { attempt: 0 }]);
    observed.recall(&pod, &status);
    assert_eq!(plan(&pod, &observed, Timestamp::default()), [Step::Finish]);
}

#[test]
fn results_refer_to_the_json_that_was_given() {
    let usage = [(pod("9"), 5), (pod("1"), 5)];
    assert_eq!(eviction_victim(Signal::Memory, &usage), Some(&usage[1].0));

    let current =
        json!({"qosClass": "Burstable", "conditions": [{"type": "gate"}, {"type": "Ready"}]});
    let merged = json!({"qosClass": "Burstable", "conditions": [{"type": "gate"}]});
    assert_eq!(merge_status(&current, &json!({})), merged);
}
