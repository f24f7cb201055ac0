//! Why a store does not open, or refuses.

use std::path::PathBuf;

use crate::checkpoint::CheckpointError;
use crate::log::LogError;

/// A store could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A setting makes no sense.
    #[error("setting {name}: {reason}")]
    Setting {
        /// The setting's name.
        name: &'static str,
        /// The fault, and the expected input.
        reason: String,
    },
    /// Another process has it open.
    #[error("{} is in use by another process", dir.display())]
    InUse {
        /// The data folder.
        dir: PathBuf,
    },
    /// The folder is that of another program.
    #[error(
        "{0} is a data directory of etcd. Stop etcd and import it with: isopod kv-admin snapshot \
         restore {0}/member/snap/db --skip-hash-check --data-dir NEW_DIRECTORY",
        dir.display()
    )]
    Foreign {
        /// The data folder.
        dir: PathBuf,
    },
    /// A cluster cannot begin where something is.
    #[error("data-dir {:?} not empty or could not be read", dir.display().to_string())]
    NotEmpty {
        /// The data folder.
        dir: PathBuf,
    },
    /// The data folder cannot be used.
    #[error("data directory {}", dir.display())]
    Folder {
        /// The data folder.
        dir: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// There is a log and no checkpoint to begin with.
    #[error("{} holds a log but no checkpoint; restore this member from a snapshot", dir.display())]
    NoCheckpoint {
        /// The data folder.
        dir: PathBuf,
    },
    /// The checkpoint cannot be read or written.
    #[error("checkpoint")]
    Checkpoint(#[from] CheckpointError),
    /// The log cannot be read or written.
    #[error("write-ahead log")]
    Log(#[from] LogError),
    /// Log and checkpoint contradict each other.
    #[error("log and checkpoint of {} are inconsistent", dir.display())]
    Consensus {
        /// The data folder.
        dir: PathBuf,
        /// Raft's error.
        #[source]
        source: raft::Error,
    },
    /// An entry of the log was written by another version.
    #[error("entry {index} of the log in {} cannot be read", dir.display())]
    Entry {
        /// The data folder.
        dir: PathBuf,
        /// The entry's index.
        index: u64,
        /// The cause.
        #[source]
        source: isopod_mvcc::DecodeError,
    },
    /// The cluster that this member wants to join does not know it.
    #[error(
        "no member of the cluster has the peer URLs {}: add it with `member add` first",
        peer_urls.join(",")
    )]
    NotAdded {
        /// The addresses that this member says it has.
        peer_urls: Vec<String>,
    },
    /// The settings say that a member is a witness, and its data folder that it is not, or the
    /// other way round.
    #[error(
        "{} is the data directory of a {}: {}, or remove the member and add another one with an empty data directory",
        dir.display(),
        if *witness { "witness" } else { "data member" },
        if *witness { "start it with --witness" } else { "start it without --witness" }
    )]
    OtherRole {
        /// The data folder.
        dir: PathBuf,
        /// Whether it is that of a witness.
        witness: bool,
    },
    /// The machine has no thread left.
    #[error("thread {name}")]
    Thread {
        /// The thread's name.
        name: &'static str,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
}

/// The reason that the store refuses a request. What the state itself refuses is in
/// [`isopod_mvcc::Outcome`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The state would refuse it; it was not proposed.
    #[error(transparent)]
    State(#[from] isopod_mvcc::Error),
    /// No leader is known.
    #[error("no leader")]
    NoLeader,
    /// No answer in time. Whether a proposal takes effect is unknown.
    #[error("request timed out")]
    Timeout,
    /// No answer in time, and the leader was lost meanwhile. Whether a proposal takes effect is
    /// unknown.
    #[error("request timed out, possibly due to previous leader failure")]
    TimeoutLeaderFail,
    /// The store is stopping or has stopped.
    #[error("server stopped")]
    Stopped,
    /// This member does not lead.
    #[error("not leader")]
    NotLeader,
    /// More requests wait than the store keeps.
    #[error("too many requests")]
    TooManyRequests,
    /// The request is larger than `max_request_bytes`.
    #[error("request is too large")]
    RequestTooLarge,
    /// The disk is full: nothing is written until it has space again.
    #[error("no space left on the device of the data directory or the write-ahead log")]
    DiskFull,
    /// There is no such member.
    #[error("member not found")]
    MemberNotFound,
    /// The member is there already.
    #[error("member ID already exist")]
    MemberExists,
    /// Another member has the address.
    #[error("Peer URLs already exists")]
    PeerUrlExists,
    /// The learner has not caught up with the leader.
    #[error("can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    /// The member votes already.
    #[error("can only promote a learner member")]
    MemberNotLearner,
    /// A cluster has one learner at a time.
    #[error("too many learner members in cluster")]
    TooManyLearners,
    /// Too few members have started to add or remove one.
    #[error("re-configuration failed due to not enough started members")]
    NotEnoughStarted,
    /// This member was removed from the cluster, and never comes back.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// This member's log lacks entries that it has acknowledged, so it has forgotten votes too.
    #[error(
        "this member's data directory is older than what it has told the cluster, as after a \
         restore from a copy: remove the member, and add it again with an empty data directory"
    )]
    RolledBack,
    /// This member's data is not known to be that of the others, or known not to be.
    #[error("this member is running a corruption check, or restoring its data from the leader")]
    Untrusted,
    /// The members' data differs, and most of them do not agree: nobody knows who is right.
    #[error(
        "the members' data differs at revision {0}, and no quorum agrees: keep the member that \
         is correct, remove the others, and add them again with empty data directories"
    )]
    Divided(isopod_mvcc::Revision),
    /// This member holds no data.
    #[error("this member is a witness, which holds no data: ask another member")]
    Witness,
    /// A cluster has one witness at most.
    #[error("the cluster has a witness already: remove this member, and add one with data")]
    TooManyWitnesses,
    /// A member does not come to hold data, nor does it cease to.
    #[error(
        "a witness cannot become a data member, or the reverse: remove the member, and add a new \
         one with an empty data directory"
    )]
    RoleIsFixed,
    /// The change would leave nobody who has the data.
    #[error("only a witness would be left, which holds no data: add another member first")]
    OnlyWitness,
    /// The change would leave too few members that are up.
    #[error("unhealthy cluster")]
    Unhealthy,
    /// Leadership cannot go to that member.
    #[error("bad leader transferee")]
    BadLeaderTransferee,
    /// The log failed, and the member with it, until it is started again.
    #[error("this member's log failed: {0}")]
    LogFailed(String),
}
