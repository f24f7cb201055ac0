//! The containers of swarm tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use isopod_engine::{
    CreateOptions, Error, ErrorKind, Filters, OverlayDriver, OverlayLink, PodMember, Status,
};
use isopod_network::Namespace;

use crate::bench::{Bench, request, skip_unless_possible};

#[derive(Default)]
struct Sandboxes {
    are_stopped: AtomicBool,
}

impl OverlayDriver for Sandboxes {
    fn endpoint_id(&self, _: &str) -> Option<String> {
        None
    }

    fn attach(&self, _: &str, _: &Namespace, _: &str) -> Result<OverlayLink, Error> {
        Err(Error::new(ErrorKind::Conflict, "no pod lends its address"))
    }

    fn is_stopped(&self, _: &str) -> bool {
        self.are_stopped.load(Ordering::SeqCst)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prune_keeps_a_task_until_its_sandbox_is_stopped() {
    skip_unless_possible!("a_prune_keeps_a_task_until_its_sandbox_is_stopped");
    let bench = Bench::new().await;
    let engine = &bench.engine;
    let sandboxes = Arc::new(Sandboxes::default());
    engine.networks.set_overlay_driver(Arc::<Sandboxes>::downgrade(&sandboxes));

    let member = PodMember { is_task: true, ..PodMember::default() };
    let id = engine
        .creator
        .create(request(&["true"]), CreateOptions { pod: Some(member), ..CreateOptions::default() })
        .await
        .unwrap()
        .id;
    engine.tasks.start_container(&id).await.unwrap();
    let has_exited = || engine.inspector.pod_container(&id).unwrap().state.status == Status::Exited;
    isopod_testkit::Limited::seconds(120).until("the exit", has_exited).unwrap();

    let all = Filters::default();
    assert!(engine.containers.prune_containers(&all, &[]).await.unwrap().removed.is_empty());
    sandboxes.are_stopped.store(true, Ordering::SeqCst);
    assert_eq!(engine.containers.prune_containers(&all, &[]).await.unwrap().removed, [id]);
}
