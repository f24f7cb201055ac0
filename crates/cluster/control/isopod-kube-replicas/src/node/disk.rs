//! Notices a disk that hangs, and keeps it from holding up the worker.

use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::drbd::Activity;
use crate::{Error, Result};

/// The time without progress after which a disk hangs. It is longer than DRBD waits for a peer's
/// disk, behind which local requests can queue.
const HANG_TIME: Duration = Duration::from_secs(8);
pub(super) const HANG_PROBLEM: &str = "the disk does not answer; see `dmesg` there";

/// Follows the requests that DRBD has sent to the local disk.
#[derive(Default)]
pub(super) struct HangDetector {
    /// The activity that has not changed since this time, and has requests open.
    stalled: Option<(Activity, Instant)>,
}

impl HangDetector {
    /// Takes a sample, and returns whether the disk hangs. `None` says that nothing can be expected
    /// of the disk, as while the device is frozen.
    pub(super) fn sample(&mut self, activity: Option<Activity>, now: Instant) -> bool {
        let Some(activity) = activity.filter(|it| it.has_open_requests) else {
            self.stalled = None;
            return false;
        };
        self.stalled.take_if(|(last, _)| *last != activity);
        let (_, since) = self.stalled.get_or_insert((activity, now));
        now - *since >= HANG_TIME
    }
}

/// Makes calls on the disk's files with a time limit. Each runs on a thread, since a system call
/// that hangs cannot be interrupted, and none begins before the last has ended.
pub(super) struct BoundedCalls {
    limit: Duration,
    overdue: Option<JoinHandle<()>>,
}

impl BoundedCalls {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, overdue: None }
    }

    pub(super) fn run<T: Send + 'static>(
        &mut self,
        call: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.overdue.take_if(|thread| thread.is_finished());
        if self.overdue.is_some() {
            return Err(Error::Refused(HANG_PROBLEM.into()));
        }

        let (sender, receiver) = mpsc::channel();
        // Sending fails if the caller has given up.
        let thread = thread::Builder::new().spawn(move || drop(sender.send(call())));
        let thread =
            thread.map_err(|error| Error::Refused(format!("cannot start a thread: {error}")))?;
        receiver.recv_timeout(self.limit).unwrap_or_else(|_| {
            self.overdue = Some(thread);
            Err(Error::Refused(HANG_PROBLEM.into()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_hangs_only_with_open_requests_and_no_progress() {
        let start = Instant::now();
        let mut detector = HangDetector::default();
        let activity =
            |has_open_requests, count| Some(Activity { has_open_requests, completed: [count; 4] });
        for (time_s, sample, expected) in [
            (0, activity(false, 1), false),
            (60, activity(false, 1), false),
            (61, activity(true, 1), false),
            (68, activity(true, 2), false),
            (75, activity(true, 2), false),
            (76, activity(true, 2), true),
            (77, None, false),
            (90, activity(true, 2), false),
            (99, activity(true, 2), true),
            (100, activity(true, 3), false),
        ] {
            let now = start + Duration::from_secs(time_s);
            assert_eq!(detector.sample(sample, now), expected, "at {time_s} s");
        }
    }

    #[test]
    fn a_call_that_hangs_fails_and_keeps_the_next_from_overtaking_it() {
        let mut calls = BoundedCalls::new(Duration::ZERO);
        let (release, released) = mpsc::channel::<()>();
        assert!(calls.run(move || Ok(released.recv())).is_err());

        calls.limit = Duration::from_secs(600);
        assert!(calls.run(|| Ok(())).is_err());

        drop(release);
        while calls.run(|| Ok(())).is_err() {
            thread::yield_now();
        }
        assert_eq!(calls.run(|| Ok(7)).unwrap(), 7);
    }
}
