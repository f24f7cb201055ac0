//! The early health checks of containers that visitors or a release wait for.

use std::time::Duration;

use isopod_engine::{CreateContainer, Health, HealthStatus, Healthcheck};

use crate::bench::{Bench, skip_unless_possible};

/// Fails its first three runs, and every run after two have overlapped.
const SLOW_START: &str = "busybox mkdir /tmp/busy || touch /tmp/overlapped
    sleep 0.2; echo >>/tmp/runs; busybox rmdir /tmp/busy
    test ! -e /tmp/overlapped && test $(busybox wc -l </tmp/runs) -gt 3";
const HOUR: Duration = Duration::from_secs(3600);

fn route(request: &mut CreateContainer) {
    request.config.labels.insert("isopod.proxy.domain".into(), "app.test".into());
}

fn release(request: &mut CreateContainer) {
    request.host.annotations.insert("io.isopod.compose.release".into(), "{}".into());
}

/// Starts a container that one counted failure makes unhealthy.
async fn start(
    bench: &Bench,
    script: &str,
    interval: Duration,
    change: fn(&mut CreateContainer),
) -> String {
    let check = Healthcheck {
        test: vec!["CMD-SHELL".into(), script.into()],
        interval_ns: interval.as_nanos().try_into().unwrap(),
        retries: 1,
        ..Healthcheck::default()
    };
    let configure = |request: &mut CreateContainer| {
        request.config.healthcheck = Some(check);
        change(request);
    };

    let id = bench.create(&["sleep", "1000"], configure).await;
    bench.engine.tasks.start_container(&id).await.unwrap();
    id
}

async fn first_verdict(bench: &Bench, id: &str) -> Health {
    for pause in isopod_testkit::pauses() {
        let health = bench.details(id).await.state.health.unwrap();
        if health.status != HealthStatus::Starting {
            return health;
        }
        tokio::time::sleep(pause).await;
    }
    panic!("container {id} is still starting");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn early_checks_count_only_when_they_pass() {
    skip_unless_possible!("early_checks_count_only_when_they_pass");
    let bench = Bench::new().await;
    let plain = start(&bench, "true", HOUR, |_| {}).await;
    let routed = start(&bench, SLOW_START, HOUR, route).await;
    let released = start(&bench, SLOW_START, HOUR, release).await;
    let broken = start(&bench, "false", Duration::from_secs(1), route).await;

    for id in [routed, released] {
        let health = first_verdict(&bench, &id).await;
        assert_eq!((health.status, health.log.len()), (HealthStatus::Healthy, 1), "{health:?}");
    }
    assert_eq!(first_verdict(&bench, &broken).await.status, HealthStatus::Unhealthy);

    let health = bench.details(&plain).await.state.health.unwrap();
    assert_eq!((health.status, health.log.len()), (HealthStatus::Starting, 0));
}
