//! The loop that carries out one group's steps on this node.
//!
//! Only this loop can end a freeze, so it never does IO on the device. That is left to a
//! background job, of which one runs at a time.

use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use isopod_base::chain;
use isopod_kube_client::{Key, Resource};
use isopod_replication::{Disk, Observation, Refusal, Role, Roles, State, Step, decide};
use serde_json::Value;

use super::disk::{BoundedCalls, HANG_PROBLEM, HangDetector};
use super::drbd::{self, Drbd, Link};
use super::failures::{Failures, Faults};
use super::filesystem::Filesystem;
use super::image::Image;
use super::maintenance::{Maintenance, Outcome};
use super::{Host, users};
use crate::group::{self, COUNTER_BITS, RUN_DIRECTORY, Record, Report};
use crate::{Error, Group, Result, at};

/// The pause between two passes.
const TICK: Duration = Duration::from_millis(250);
/// The same while a current copy has lost its peer, and so the application waits.
const QUICK_TICK: Duration = Duration::from_millis(50);
/// The time for which that lasts at most. Two copies that have rebooted may wait much longer.
const QUICK_TIME: Duration = Duration::from_secs(10);
/// The longest wait for a file on the copy's disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const JOB_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// The pause before a failed disk is tried again. The standby takes over meanwhile.
const FAILED_DISK_PAUSE: Duration = Duration::from_secs(20);
/// The time after which a rebooted copy says that it waits for the other.
const PEER_WAIT_MAX: Duration = Duration::from_secs(30);
const PROMOTE_ADVICE: &str = "see `isopod cluster volumes promote --help`";

pub(super) struct Worker {
    host: Arc<Host>,
    key: Key,
    span: tracing::Span,
    drbd: Drbd,
    image: Image,
    filesystem: Filesystem,
    /// The last observation.
    seen: Option<Observation>,
    /// The last time at which the device was replicating, or not configured.
    replicating_at: Instant,
    /// The time since which the store has answered, if that is after `replicating_at`.
    answered_since: Option<Instant>,
    files: BoundedCalls,
    hang_detector: HangDetector,
    is_disk_hanging: bool,
    failures: Failures,
    disk_failed_at: Option<Instant>,
    /// Whether the device may lack its disk because of an unfinished start or stop.
    may_be_detached: bool,
    job: Option<JoinHandle<Outcome>>,
    job_due: Instant,
    /// The outcome of the last job.
    outcome: Outcome,
    /// The last failure that was logged.
    logged: Option<String>,
}

impl Worker {
    pub(super) fn new(host: Arc<Host>, group: &Group) -> Self {
        let drbd = Drbd::of(group);
        let directory = host.options.directory.join(group.id());
        let filesystem = Filesystem {
            drbd: drbd.clone(),
            mount_point: directory.join("mount"),
            link: Path::new(RUN_DIRECTORY).join(group.id()),
        };
        Self {
            host,
            key: group::key(group.id()),
            span: tracing::info_span!("replica", group = group.title()),
            drbd,
            image: Image { directory },
            filesystem,
            seen: None,
            replicating_at: Instant::now(),
            answered_since: None,
            files: BoundedCalls::new(DISK_TIMEOUT),
            hang_detector: HangDetector::default(),
            is_disk_hanging: false,
            failures: Failures::default(),
            disk_failed_at: None,
            may_be_detached: false,
            job: None,
            job_due: Instant::now(),
            outcome: Outcome::default(),
            logged: None,
        }
    }

    /// Runs until this node has nothing to do with the group any more.
    pub(super) fn run(mut self) {
        let _entered = self.span.clone().entered();
        while let Some(group) = self.cached().filter(|group| self.host.is_involved_in(group)) {
            let result = self.pass(&group);
            let failure = result.as_ref().err().map(|error| chain(error).to_string());
            if failure != self.logged
                && let Some(failure) = &failure
            {
                tracing::warn!("{failure}");
            }
            self.logged.clone_from(&failure);

            match result {
                // The next step follows at once, since writes may be waiting.
                Ok(Step::Disconnect | Step::Claim(_)) => {}
                Err(Error::Api(_) | Error::Timeout) => thread::sleep(TICK),
                Ok(_) | Err(_) => {
                    let is_urgent = self.awaits_claim(&group.record)
                        && self.replicating_at.elapsed() < QUICK_TIME;
                    let pause = match failure {
                        Some(_) => RETRY_PAUSE,
                        None if is_urgent => QUICK_TICK,
                        None => TICK,
                    };
                    if let Err(error) = self.report(failure) {
                        tracing::debug!("cannot report: {}", chain(&error));
                    }
                    thread::sleep(pause);
                }
            }
        }
    }

    fn name(&self) -> &str {
        &self.host.options.name
    }

    /// Returns the group, unless its record is gone or unreadable. The cache logs the latter.
    fn cached(&self) -> Option<Group> {
        self.host.groups.get(&self.key)?.as_ref().as_ref().ok().cloned()
    }

    /// Takes one step, and returns it.
    fn pass(&mut self, cached: &Group) -> Result<Step> {
        if self.job.as_ref().is_some_and(JoinHandle::is_finished) {
            self.join_job();
        }

        // The cached record only says whether there is work, and each step needs a fresh record.
        // So without the API the link is left alone, and DRBD resumes by itself if the link returns.
        let mut group = cached.clone();
        let (mut seen, mut step) = self.plan(&group.record)?;
        // The head start begins with the store's first answer, which shows that an election is over.
        let needs_answer = self.awaits_claim(&group.record) && self.answered_since.is_none();
        if step != Step::Wait || needs_answer {
            group = self.read(needs_answer)?;
            (seen, step) = self.plan(&group.record)?;
        }

        // A failure to save the epoch is returned only after the step: a full or broken disk must
        // not keep a frozen primary from going on or stopping.
        let epoch = group.record.roles.epoch;
        let is_new = seen.seat.is_some() && epoch > seen.highest_epoch;
        let saved = if is_new { self.save_epoch(epoch) } else { Ok(()) };

        if matches!(step, Step::Wait | Step::Connect { .. } | Step::Reconnect(_)) {
            self.maintain(&group.record, &seen)?;
        }
        self.carry_out(&group, &seen, &step)?;
        saved.map(|()| step)
    }

    /// Returns whether the record counts on two copies, and this one has lost the other.
    fn awaits_claim(&self, record: &Record) -> bool {
        let device = self.seen.and_then(|seen| seen.device);
        record.roles.state == State::Current && device.is_some_and(|it| !it.is_replicating())
    }

    /// Reads the record from the store. If the peer is lost, the server in use may be lost too.
    fn read(&mut self, has_lost_peer: bool) -> Result<Group> {
        let client = &self.host.client;
        let read = self.request(async {
            if has_lost_peer {
                client.suspect_server().await;
            }
            Ok(client.get(&Resource::SECRETS, &self.key).await?)
        });
        self.answered_since =
            read.is_ok().then(|| self.answered_since.unwrap_or_else(Instant::now));
        read
    }

    fn save_epoch(&mut self, epoch: u64) -> Result<()> {
        let image = self.image.clone();
        self.files.run(move || image.save_epoch(epoch))
    }

    /// Observes this node's copy, and chooses the next step.
    fn plan(&mut self, record: &Record) -> Result<(Observation, Step)> {
        let seen = self.observe(&record.roles)?;
        let step = match (record.is_deleted, seen.device) {
            (true, Some(_)) => Step::Stop,
            (true, None) => Step::Delete,
            (false, _) => match decide(self.name(), &record.roles, &seen) {
                // The attempt would fail, and a primary that reports a failure gets no new standby.
                Step::Connect { .. } | Step::Reconnect(_)
                    if self.is_removed(&record.roles.standby.node) =>
                {
                    Step::Wait
                }
                step => step,
            },
        };
        Ok((seen, step))
    }

    fn observe(&mut self, roles: &Roles) -> Result<Observation> {
        let device = self.drbd.observe()?;
        if device.is_none_or(|device| device.is_replicating()) {
            self.replicating_at = Instant::now();
            self.answered_since = None;
        }
        let activity = self.drbd.activity()?.filter(|_| device.is_some_and(|it| !it.is_frozen));
        self.is_disk_hanging = self.hang_detector.sample(activity, Instant::now());

        let mounts = match roles.handover {
            Some(_) => users::mounts(&self.drbd.number())?,
            None => Vec::new(),
        };
        // A link counts only while it is the one that the roles call for. A deleted Node has no
        // address, so the link to it is dropped, and its copy can be replaced.
        let link =
            self.drbd.link()?.filter(|link| self.desired_link(roles).is_ok_and(|it| it == *link));

        // A device whose disk fails or hangs must still be stopped, so the last values stand in for
        // files that cannot be read.
        let last = if device.is_some() { self.seen } else { None };
        let image = self.image.clone();
        let read = self.files.run(move || Ok((image.seat()?, image.highest_epoch()?)));
        let (seat, highest_epoch) =
            read.or_else(|error| last.map(|it| (it.seat, it.highest_epoch)).ok_or(error))?;
        let seen = Observation {
            device,
            seat,
            link_epoch: link.map(|link| link.epoch),
            highest_epoch,
            degraded_for: self.answered_since.map_or(Duration::ZERO, |since| since.elapsed()),
            is_in_use: mounts.iter().any(|mount| mount.is_volume),
        };
        self.seen = Some(seen);
        Ok(seen)
    }

    fn carry_out(&mut self, group: &Group, seen: &Observation, step: &Step) -> Result<()> {
        let record = &group.record;
        if *step != Step::Wait {
            tracing::debug!(?seen, ?step);
        }
        let is_diskless = seen.device.is_some_and(|device| device.disk == Disk::Diskless);
        if !is_diskless {
            self.may_be_detached = false;
        }

        match step {
            Step::Wait => check_peer_wait(&record.roles, seen),
            Step::Start(roles) => self.start(group, roles),
            Step::Claim(roles) => self.claim(group, roles, seen),
            Step::Record(roles) => {
                self.swap(group, Record { roles: roles.clone(), ..record.clone() })?;
                tracing::info!("the copy on {} is now {:?}", roles.standby.node, roles.state);
                Ok(())
            }
            Step::Connect { discards } => {
                self.drbd.connect(self.desired_link(&record.roles)?, &record.secret, *discards)
            }
            Step::Reconnect(roles) => {
                let link = self.desired_link(roles)?;
                self.swap(group, Record { roles: roles.clone(), ..record.clone() })?;
                self.drbd.connect(link, &record.secret, false)
            }
            Step::Disconnect => self.drbd.disconnect(),
            Step::SkipInitialSync => self.drbd.setup("new-current-uuid", &["--clear-bitmap"]),
            Step::Demote => self.demote(),
            Step::Stop => {
                if is_diskless && !self.may_be_detached {
                    self.disk_failed_at = Some(Instant::now());
                }
                // A retry finds the disk that this attempt has detached, which has not failed.
                self.may_be_detached = true;
                self.stop(seen)
            }
            Step::Delete => {
                tracing::info!("deleting this node's copy");
                self.image.delete()
            }
            Step::Refuse(Refusal::RecordRolledBack) => {
                // The other node's steps raise the record's epoch. Setting all counter bits keeps
                // them from reaching this node's epoch, which would end the refusal.
                let last = seen.highest_epoch | ((1 << COUNTER_BITS) - 1);
                if last != seen.highest_epoch {
                    self.save_epoch(last)?;
                }
                Err(Error::Refused(format!(
                    "the record is older than the copy, as after a restore; {PROMOTE_ADVICE}"
                )))
            }
            Step::Refuse(Refusal::Unconfirmed) => Err(Error::Refused(format!(
                "the record was restored, and waits for the copy on {}; if that is lost, {PROMOTE_ADVICE}",
                record.roles.unconfirmed.join(" and ")
            ))),
            Step::Refuse(Refusal::NoData) => Err(Error::Refused(format!(
                "the copy in {} is missing or incomplete; mount its disk, or {PROMOTE_ADVICE}",
                self.image.directory.display()
            ))),
        }
    }

    fn start(&mut self, group: &Group, roles: &Roles) -> Result<()> {
        if self.disk_failed_at.is_some_and(|time| time.elapsed() < FAILED_DISK_PAUSE) {
            return Err(Error::Refused("the disk has failed; see `dmesg` there".into()));
        }
        let seat = roles.member(self.name()).expect("only members start").seat;
        drbd::prepare_kernel()?;
        self.image.create(&self.drbd, seat, group.record.size_bytes)?;
        // Each swap makes the peer reconnect, so a broken disk must fail before it.
        self.image.make_synchronous(seat)?;
        let backing = self.image.attach(seat)?;

        let mut record = Record { roles: roles.clone(), ..group.record.clone() };
        record.reports.entry(self.name().to_owned()).or_default();
        self.swap(group, record)?;

        // A failed attach leaves the device without a disk, and has reported its own cause.
        self.may_be_detached = true;
        self.drbd.up(backing.data.path(), backing.metadata.path())?;
        self.may_be_detached = false;

        if !self.image.is_synchronous(seat)? {
            tracing::warn!(
                "a broken link can hang these volumes until a reboot; use Linux 6 with ext4, XFS or Btrfs"
            );
        }
        Ok(())
    }

    fn claim(&mut self, group: &Group, roles: &Roles, seen: &Observation) -> Result<()> {
        self.swap(group, Record { roles: roles.clone(), ..group.record.clone() })?;
        tracing::info!(epoch = roles.epoch, "this node has the only current copy");

        self.job_due = Instant::now();
        match seen.device.map(|device| device.role) {
            Some(Role::Primary) => self.drbd.setup("resume-io", &[]),
            // The swap has fenced the peer, which DRBD cannot know.
            _ => self.drbd.setup("primary", &["--force"]),
        }
    }

    /// Unmounts in a background job. A later pass then makes the device secondary.
    fn demote(&mut self) -> Result<()> {
        if self.job.is_some() {
            return Ok(());
        }
        if !self.filesystem.is_mounted()? {
            return self.drbd.setup("secondary", &[]);
        }

        let filesystem = self.filesystem.clone();
        let report = self.outcome.report.clone();
        self.start_job(move || {
            let problem = filesystem.unmount().err().map(|error| chain(&error).to_string());
            Outcome { report: Report { problem, ..report }, served: None }
        })
    }

    /// Unmounts and removes the device, after killing its users if it is primary.
    fn stop(&mut self, seen: &Observation) -> Result<()> {
        let Some(device) = seen.device else { return Ok(()) };
        if device.role == Role::Primary {
            self.kill_writers(device.disk)?;
        }

        self.drbd.disconnect()?;
        self.join_job();
        self.outcome = Outcome::default();
        let unmounted = self.filesystem.unmount();
        // On a failed disk the mount point cannot be deleted, but the device must still be removed
        // so that the disk can be replaced. So a failure to unmount counts only if `down` fails
        // too, which it does while the device is mounted.
        self.drbd.down().or_else(|error| unmounted.and(Err(error)))
    }

    /// Kills the pods of a primary that may not write any more, and releases their frozen IO.
    fn kill_writers(&self, disk: Disk) -> Result<()> {
        tracing::info!("this node may not write any more; killing the volumes' pods");
        self.filesystem.withdraw()?;

        // A diskless device does not freeze, so the disconnect would complete the pods' writes.
        users::kill_pods(&self.drbd.number())?;
        self.drbd.disconnect()?;
        if disk != Disk::Diskless {
            self.drbd.setup("detach", &["--force"])?;
        }

        // New writes now fail. The frozen ones will be reported as successful, so no process may be
        // left to receive that result.
        users::kill_pods(&self.drbd.number())?;
        // On a device that is not frozen, `resume-io` waits for all IO and blocks every other drbdsetup.
        if self.drbd.observe()?.is_some_and(|device| device.is_frozen) {
            self.drbd.setup("resume-io", &[])?;
        }
        Ok(())
    }

    /// Starts the periodic job, if it is due.
    fn maintain(&mut self, record: &Record, seen: &Observation) -> Result<()> {
        let (Some(device), Some(seat)) = (seen.device, seen.seat) else { return Ok(()) };
        if self.job.is_some() || Instant::now() < self.job_due {
            return Ok(());
        }

        let maintenance = Maintenance {
            record: record.clone(),
            image: self.image.clone(),
            filesystem: self.filesystem.clone(),
            seat,
            role: device.role,
            reserved_bytes: self.outcome.report.reserved_bytes,
        };
        self.start_job(move || maintenance.run())
    }

    fn start_job(&mut self, job: impl FnOnce() -> Outcome + Send + 'static) -> Result<()> {
        let thread = thread::Builder::new().spawn(job);
        self.job = Some(thread.map_err(at("start a thread for", &self.image.directory))?);
        self.job_due = Instant::now() + JOB_INTERVAL;
        Ok(())
    }

    fn join_job(&mut self) {
        let Some(job) = self.job.take() else { return };
        let outcome = job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let is_new = outcome.report.problem != self.outcome.report.problem;
        if is_new && let Some(problem) = &outcome.report.problem {
            tracing::warn!("{problem}");
        }
        self.outcome = outcome;
    }

    /// Enters the last job's outcome and this pass's failure into the record.
    fn report(&mut self, failure: Option<String>) -> Result<()> {
        let served = self.outcome.served.take();
        let Some(group) = self.cached() else { return Ok(()) };
        let mut record = group.record.clone();
        if record.roles.member(self.name()).is_none() {
            return Ok(());
        }

        if group.primary() == self.name()
            && let Some(served) = served
        {
            served.apply_to(&mut record);
        }
        let mut report = self.outcome.report.clone();
        let hang = self.is_disk_hanging.then(|| HANG_PROBLEM.to_owned());
        report.problem = hang.or(failure).or(report.problem);
        let is_primary = group.primary() == self.name();
        let faults = Faults {
            has_file_system_failed: report.is_failing,
            is_disk_hanging: self.is_disk_hanging,
        };
        report.is_failing = self.failures.observe(is_primary, faults);
        report.is_complete = self.is_complete(&record);
        if record.is_deleted && !super::may_exist(&self.image.directory) {
            record.reports.remove(self.name());
        } else {
            record.reports.insert(self.name().to_owned(), report);
        }
        if record == group.record { Ok(()) } else { self.swap(&group, record) }
    }

    /// Returns whether this node's copy is consistent. Without a device, the last report stands.
    fn is_complete(&self, record: &Record) -> bool {
        let seat = record.roles.member(self.name()).map(|member| member.seat);
        let Some(seen) = self.seen.filter(|seen| seen.seat == seat) else { return false };
        match seen.device {
            Some(device) => device.disk > Disk::Inconsistent,
            None => record.reports.get(self.name()).is_some_and(|report| report.is_complete),
        }
    }

    fn is_removed(&self, node: &str) -> bool {
        self.host.nodes.get(&Key::new("", node)).is_none()
    }

    fn desired_link(&self, roles: &Roles) -> Result<Link> {
        let peer = if roles.primary.node == self.name() { &roles.standby } else { &roles.primary };
        let own = self.host.address_of(self.name())?;
        Ok(Link { epoch: roles.epoch, own, peer: self.host.address_of(&peer.node)? })
    }

    fn swap(&self, group: &Group, record: Record) -> Result<()> {
        self.request(group.swap(&self.host.client, record)).map(drop)
    }

    /// Waits for a request that returns the record, and puts the answer into the cache.
    fn request(&self, request: impl Future<Output = Result<Value>>) -> Result<Group> {
        let limited = async { tokio::time::timeout(REQUEST_TIMEOUT, request).await };
        let secret = self.host.runtime.block_on(limited).map_err(|_| Error::Timeout)??;
        self.host.groups.observe(secret.clone());
        Group::decode(secret)
    }
}

/// Fails if a copy counts as current, but cannot serve without the other.
fn check_peer_wait(roles: &Roles, seen: &Observation) -> Result<()> {
    let is_unproven = seen.device.is_some_and(|device| device.disk < Disk::UpToDate);
    if roles.state == State::Current && is_unproven && seen.degraded_for > PEER_WAIT_MAX {
        return Err(Error::Refused(format!(
            "this copy has restarted, and waits for the other; if that is lost, {PROMOTE_ADVICE}"
        )));
    }
    Ok(())
}
