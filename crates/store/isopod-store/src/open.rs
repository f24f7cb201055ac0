//! Opening a store: what is on the disk is read back, or a cluster begins, and the threads start.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use isopod_mvcc::State;
use raft::eraftpb::ConfState;

use crate::applier::{Applier, Task};
use crate::checkpoint::{self, Metadata};
use crate::config::StoreConfig;
use crate::disk_worker::{DiskWorker, Job};
use crate::driver::{Driver, DriverOptions, Recovery};
use crate::error::OpenError;
use crate::log::{Log, Recovered};
use crate::member::{Input, MemberLoop, QUEUE};
use crate::membership::{Member, Membership, cluster_id, member_id};
use crate::replica::Replica;
use crate::shared::Shared;
use crate::stepped::Stepped;
use crate::store::{Inner, Store};
use crate::trust::Trust;
use crate::watches::{News, Watches};
use crate::{log_dir, recovery};

/// Committed entries that wait for the state.
const TASKS: usize = 1024;
/// Changes that wait for the watches.
const NEWS: usize = 1024;
/// Work that waits for the disk: a segment, a checkpoint, and hashes for other members.
const JOBS: usize = 8;
/// Index and term of what a cluster begins with: an entry that every founder has.
const BEGINNING: (u64, u64) = (1, 1);

/// The parts of a recovered member, for threads or for a simulation to drive.
pub(crate) struct Parts {
    pub(crate) shared: Arc<Shared>,
    pub(crate) member: MemberLoop,
    pub(crate) applier: Applier,
    pub(crate) disk_worker: DiskWorker,
    pub(crate) inputs: Receiver<Input>,
    pub(crate) tasks: Receiver<Task>,
    pub(crate) jobs: Receiver<Job>,
    pub(crate) news: Receiver<News>,
}

/// Opens a member whose threads work until its last handle is dropped.
pub(crate) fn open(config: StoreConfig, log_dir: Option<&Path>) -> Result<Store, OpenError> {
    // A random number that tells this run's proposals from those of earlier runs.
    let run = RandomState::new().hash_one(0);
    let (inner, parts) = read_back(config, log_dir, run)?;
    let Parts { shared, member, applier, disk_worker, inputs, tasks, jobs, news } = parts;

    let threads = vec![
        spawn("store-disk", move || disk_worker.run(&jobs))?,
        spawn("store-watch", move || Watches::run(&shared, &news))?,
        spawn("store-apply", move || applier.run(&tasks))?,
        spawn("store-raft", move || member.run(&inputs))?,
    ];
    *isopod_base::lock(&inner.threads) = threads;
    Ok(Store::new(inner))
}

/// Opens a member that does nothing by itself.
pub(crate) fn open_stepped(config: StoreConfig, run: u64) -> Result<(Store, Stepped), OpenError> {
    let (inner, parts) = read_back(config, None, run)?;
    Ok((Store::new(inner), Stepped::new(parts)))
}

fn read_back(
    config: StoreConfig,
    log_dir: Option<&Path>,
    run: u64,
) -> Result<(Inner, Parts), OpenError> {
    check(&config)?;
    let dir = config.data_dir.clone();
    let folder = |source| OpenError::Folder { dir: dir.clone(), source };
    config.disk.create_dir(&dir).map_err(folder)?;

    // etcd's default for its own log, member/wal, may have been given as this member's.
    let member = dir.join("member");
    if member.is_dir() && (member.join("snap").exists() || !log_dir::is_separate(&config)) {
        return Err(OpenError::Foreign { dir });
    }

    let lock = lock(&config, &dir)?;
    let log_dir = log_dir::resolve(&config, log_dir)?;
    let log_lock = (log_dir != dir).then(|| self::lock(&config, &log_dir)).transpose()?;
    let lock = Box::new((lock, log_lock));

    let begun = config.has_begun();
    let (mut metadata, mut state) = recover_state(&config)?;
    if metadata.witness != config.witness {
        return Err(OpenError::OtherRole { dir, witness: metadata.witness });
    }
    if config.force_new_cluster && begun {
        (metadata, state) = recovery::force_new_cluster(&config, &log_dir, metadata, state)?;
    }

    let recovered = Log::open(Arc::clone(&config.disk), &log_dir, config.log, metadata.applied)?;
    let Recovered { mut log, hard_state, mut entries, lacks_end, .. } = recovered;
    let has_leapt = lacks_end
        && recovery::skip_lost_revisions(&config, &mut metadata, &mut state, &mut entries)?;
    log.settle()?;
    tracing::debug!(
    member = %format_args!("{:x}", metadata.member_id),
    cluster = %format_args!("{:x}", metadata.membership.cluster_id),
    members = metadata.membership.members.len(),
    term = hard_state.term,
    checkpoint = metadata.applied.0,
    entries = entries.len(),
    data_dir = %dir.display(),
    "recovered the store"
    );

    let options = DriverOptions {
        id: metadata.member_id,
        election_ticks: election_ticks(&config),
        pre_vote: config.pre_vote,
        seed: metadata.member_id ^ hard_state.term,
        last_resort: config.witness,
    };
    let recovery = Recovery {
        hard_state,
        conf_state: metadata.conf_state.clone(),
        checkpoint: metadata.applied,
        entries,
    };
    let driver = Driver::new(&options, recovery)
        .map_err(|source| OpenError::Consensus { dir: dir.clone(), source })?;
    let membership = Arc::new(metadata.membership);
    let replica = Replica::new(driver, log, Arc::clone(&membership));

    let (input_sender, inputs) = sync_channel(QUEUE);
    let (task_sender, tasks) = sync_channel(TASKS);
    let (job_sender, jobs) = sync_channel(JOBS);
    let (news_sender, news) = sync_channel(NEWS);

    let network = Arc::clone(&config.network);
    let clock = Arc::clone(&config.clock);
    let id = metadata.member_id;
    let shared = Arc::new(Shared::new(id, state, membership, news_sender, network, clock));
    // The status is right even before the threads have run.
    shared.committed.store(replica.driver.indexes().1, Ordering::Relaxed);
    shared.log_bytes.store(replica.log.used_bytes(), Ordering::Relaxed);
    if config.witness {
        shared.trust.set(Trust::Witness { lacks_entries: false });
    } else if config.compare_first && shared.membership().members.len() > 1 {
        shared.trust.set(Trust::Unproven);
    }

    let timings = replica.log.timings();
    let segments = replica.log.segments();
    let member = SyncSender::clone(&input_sender);
    let disk_worker =
        DiskWorker::new(Arc::clone(&shared), Arc::clone(&config.disk), dir, segments, member);
    let applier = Applier::new(
        Arc::clone(&shared),
        SyncSender::clone(&job_sender),
        SyncSender::clone(&input_sender),
        config.election,
        config.history_bytes,
        metadata.conf_state,
        config.witness,
    );
    let member =
        MemberLoop::new(config.clone(), Arc::clone(&shared), replica, task_sender, job_sender, run);
    let parts = Parts {
        shared: Arc::clone(&shared),
        member,
        applier,
        disk_worker,
        inputs,
        tasks,
        jobs,
        news,
    };

    let threads = Mutex::default();
    let inputs = input_sender;
    Ok((Inner { config, shared, inputs, threads, timings, has_leapt, _lock: lock }, parts))
}

fn check(config: &StoreConfig) -> Result<(), OpenError> {
    let setting = |name, reason| Err(OpenError::Setting { name, reason });
    if config.heartbeat.is_zero() || config.election < 5 * config.heartbeat {
        let reason = format!(
            "{:?} is too short: an election takes at least five heartbeats of {:?}",
            config.election, config.heartbeat
        );
        return setting("election", reason);
    }
    if !config.has_begun() {
        check_founders(config)?;
    }
    if config.witness && config.force_new_cluster {
        let reason =
            "a witness holds no data: use the flag on a data member, then add a new witness";
        return setting("force-new-cluster", reason.to_owned());
    }
    if config.max_request_bytes as u64 * 4 > config.log.segment_bytes {
        let most = config.log.segment_bytes / 4;
        let reason = format!("{} bytes are over the limit of {most}", config.max_request_bytes);
        return setting("max-request-bytes", reason);
    }
    Ok(())
}

/// Checks the settings that count only for a member without data.
fn check_founders(config: &StoreConfig) -> Result<(), OpenError> {
    let setting = |name, reason| Err(OpenError::Setting { name, reason });
    let founders = config.founders();
    if config.joins.is_none() && !founders.iter().any(|(name, _)| *name == config.name) {
        let names: Vec<&str> = founders.iter().map(|(name, _)| name.as_str()).collect();
        let reason = format!("couldn't find local name {:?} among {names:?}", config.name);
        return setting("initial-cluster", reason);
    }

    let urls: BTreeSet<&String> = founders.iter().flat_map(|(_, urls)| urls).collect();
    if urls.len() != founders.iter().map(|(_, urls)| urls.len()).sum::<usize>() {
        return setting("initial-cluster", "two members have the same peer URL".to_owned());
    }
    if config.witness && config.joins.is_none() && founders.len() == 1 {
        let reason = "a witness holds no data: list the data members too".to_owned();
        return setting("initial-cluster", reason);
    }
    Ok(())
}

fn election_ticks(config: &StoreConfig) -> usize {
    let ticks = config.election.as_nanos() / config.heartbeat.as_nanos().max(1);
    usize::try_from(ticks).unwrap_or(usize::MAX / 4)
}

/// Locks a directory for as long as the result lives.
fn lock(config: &StoreConfig, dir: &Path) -> Result<Box<dyn Send + Sync>, OpenError> {
    config.disk.lock(dir).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => OpenError::InUse { dir: dir.to_owned() },
        _ => OpenError::Folder { dir: dir.to_owned(), source },
    })
}

/// Returns the newest checkpoint, or writes the first one of a new member.
fn recover_state(config: &StoreConfig) -> Result<(Metadata, State), OpenError> {
    let dir = &config.data_dir;
    let disk = config.disk.as_ref();
    if let Some(found) = checkpoint::read_newest(disk, dir)? {
        return Ok(found);
    }

    // A log without a checkpoint is damaged data, which a new cluster must not replace.
    let names = disk.list(dir);
    let names = names.map_err(|source| OpenError::Folder { dir: dir.clone(), source })?;
    if names.iter().any(|name| name.starts_with("log-")) || log_dir::has_log(config) {
        return Err(OpenError::NoCheckpoint { dir: dir.clone() });
    }

    let metadata = match &config.joins {
        Some(membership) => join(config, membership)?,
        None => found(config),
    };
    begin_with(config, metadata, State::new())
}

/// Writes the first checkpoint of a member that begins with this state.
fn begin_with(
    config: &StoreConfig,
    metadata: Metadata,
    mut state: State,
) -> Result<(Metadata, State), OpenError> {
    state.skip(metadata.applied.0, metadata.applied.1);
    checkpoint::write(config.disk.as_ref(), &config.data_dir, &metadata, &state.snapshot())?;
    Ok((metadata, state))
}

/// Begins a cluster with a state that comes from elsewhere, such as a backup: the data folder of
/// one of its members, to be opened later. Every founder is given the same state.
///
/// # Errors
/// The folder is not empty, or cannot be written.
pub fn begin(config: &StoreConfig, state: State) -> Result<(), OpenError> {
    check(config)?;
    let dir = &config.data_dir;
    let folder = |source| OpenError::Folder { dir: dir.clone(), source };
    config.disk.create_dir(dir).map_err(folder)?;
    if !config.disk.list(dir).map_err(folder)?.is_empty() {
        return Err(OpenError::NotEmpty { dir: dir.clone() });
    }

    let _lock = lock(config, dir)?;
    begin_with(config, found(config), state).map(drop)
}

/// Returns the first metadata of a member that joins a cluster. It knows only its id, and the
/// leader sends it the rest.
fn join(config: &StoreConfig, membership: &Membership) -> Result<Metadata, OpenError> {
    let own = membership.at(&config.peer_urls);
    let own = own.ok_or_else(|| OpenError::NotAdded { peer_urls: config.peer_urls.clone() })?;
    // What the cluster would refuse later is said now.
    membership
        .check(&config.introduction(own.id))
        .map_err(|error| OpenError::Setting { name: "witness", reason: error.to_string() })?;
    Ok(Metadata {
        member_id: own.id,
        applied: (0, 0),
        conf_state: ConfState::default(),
        membership: membership.clone(),
        witness: config.witness,
    })
}

/// Returns the first metadata of a new cluster. Every founder computes the same membership.
fn found(config: &StoreConfig) -> Metadata {
    let mut members = BTreeMap::new();
    let mut own_id = 0;
    let founders = config.founders();
    let alone = founders.len() == 1;
    for (name, peer_urls) in founders {
        let id = member_id(&peer_urls, &config.cluster_token, None);
        let mut member = Member { id, peer_urls, ..Member::default() };
        if name == config.name {
            own_id = id;
            // Founders do not know each other's: each says its own once there is a leader.
            member.client_urls = if alone { config.client_urls.clone() } else { Vec::new() };
        }
        member.name = name;
        members.insert(id, member);
    }

    let conf_state =
        ConfState { voters: members.keys().copied().collect(), ..ConfState::default() };
    Metadata {
        member_id: own_id,
        applied: BEGINNING,
        conf_state,
        membership: Membership {
            cluster_id: cluster_id(members.keys()),
            members,
            removed: BTreeSet::new(),
        },
        witness: config.witness,
    }
}

fn spawn(
    name: &'static str,
    work: impl FnOnce() + Send + 'static,
) -> Result<JoinHandle<()>, OpenError> {
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(work)
        .map_err(|source| OpenError::Thread { name, source })
}
