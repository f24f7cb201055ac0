//! Removes what a Job leaves behind: its pods' finalizers, and itself after its time to live.

use isopod_kube_types::batch::Job;
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::DeletionPropagation;
use isopod_kube_types::{Kind, Meta};

use super::{FINALIZER, NAME, finished_at, is_foreign};
use crate::change::{Change, keys};
use crate::controller::Controller;
use crate::object::Typed;
use crate::plan::{Live, Plan};
use crate::{Cache, Key, Millis, SECOND};

/// The time that the cache gets to show a Job which the API server already has.
const CACHE_DELAY: Millis = 10 * SECOND;

/// Releases the pods that no Job will count any more.
pub(crate) const RELEASE: Controller<Pod> =
    Controller::new(NAME, release).only(is_abandoned).triggered_by(pods_of_job);

pub(crate) const TTL: Controller<Job> = Controller::new("ttl-after-finished-controller", expire)
    .only(|_, job| job.spec.ttl_seconds_after_finished.is_some() && !job.is_terminating());

fn is_abandoned(cache: &Cache, pod: &Pod) -> bool {
    let is_over =
        |job: &Job| !is_foreign(job) && (job.is_terminating() || finished_at(job).is_some());
    pod.has_finalizer(FINALIZER) && cache.controller_of(pod).is_none_or(is_over)
}

fn pods_of_job(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    let pods = change.versions_of::<Job>().flat_map(|job| cache.controlled::<Pod>(job));
    keys(pods.filter(|pod| is_abandoned(cache, pod)))
}

fn release<'a>(plan: &mut Plan<'a>, pod: &'a Pod) {
    // The cache of Jobs may be behind that of pods.
    let owner = pod.controller().filter(|owner| owner.kind == Job::KIND);
    if let Some(owner) = owner
        && plan.cache.controller_of::<Job>(pod).is_none()
    {
        match plan.read_metadata(&Job::key_of(pod.namespace(), &owner.name)) {
            Live::Found(live) if live.uid() == owner.uid => {
                return plan.wake(plan.now + CACHE_DELAY);
            }
            Live::Found(_) | Live::Missing => {}
            Live::Unknown => return,
        }
    }
    plan.remove_finalizer(pod, FINALIZER);
}

fn expire<'a>(plan: &mut Plan<'a>, job: &'a Job) {
    let ttl_s = job.spec.ttl_seconds_after_finished.unwrap_or_default();
    if finished_at(job).is_some_and(|time| plan.has_date_passed(time + ttl_s * SECOND)) {
        // The precondition protects a Job whose time to live was extended meanwhile.
        plan.delete_unchanged(job, DeletionPropagation::Foreground);
    }
}
