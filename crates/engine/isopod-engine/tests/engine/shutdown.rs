//! Pods' containers while the host shuts down.

use isopod_engine::{CreateOptions, PodMember};

use crate::bench::{Bench, request, skip_unless_possible};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_gets_its_hook_and_its_grace_period() {
    skip_unless_possible!("a_pod_gets_its_hook_and_its_grace_period");
    let bench = Bench::new().await;
    let shared = bench.dir.path().join("shared");
    let log = || std::fs::read_to_string(shared.join("log")).unwrap_or_default();

    let script =
        "trap 'sleep 1; echo clean >>/d/log; exit' TERM; echo start >>/d/log; sleep 999 & wait";
    let mut create = request(&["sh", "-c", script]);
    create.host.binds.push(format!("{}:/d", shared.display()));
    // Without the grace period, the container would be killed at once.
    create.config.stop_timeout = Some(0);
    let hook = r#"{"exec": {"command": ["sh", "-c", "echo hook >>/d/log"]}}"#;
    let annotations = [
        ("io.kubernetes.pod.terminationGracePeriod".to_owned(), "300".to_owned()),
        ("io.kubernetes.container.preStopHandler".to_owned(), hook.to_owned()),
    ];
    let member = PodMember { annotations: annotations.into(), ..PodMember::default() };
    let id = bench
        .engine
        .creator
        .create(create, CreateOptions { pod: Some(member), ..CreateOptions::default() })
        .await
        .unwrap()
        .id;
    bench.engine.tasks.start_container(&id).await.unwrap();
    isopod_testkit::Limited::seconds(120).until("the start", || !log().is_empty()).unwrap();

    bench.engine.tasks.stop_containers_for_shutdown().await;
    assert_eq!(log(), "start\nhook\nclean\n");
}
