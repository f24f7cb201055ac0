//! The reasons for which the service refuses an operation. Nothing has changed then.

use isopod_app::Loss;

/// A refusal.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Error {
    #[error("the stored variables of {0} have changed since this command read them: run it again")]
    VariablesChanged(String),
    #[error(
        "release {number} of {author} has ended since this command began, so it would undo another \
         release than you have seen: look at `isopod releases`, and run it again if you still want to"
    )]
    Overtaken { number: u64, author: String },
    #[error(
        "the stored variables would take {0} KiB, and may take {1} KiB here: remove some with \
         `isopod env unset`, or mount large values as files"
    )]
    VariablesTooLarge(usize, usize),
    #[error(
        "the variable {name} of {service} is over 128 KiB, with which Linux starts no program: give \
         it to the service as a secret"
    )]
    VariableTooLong { service: String, name: String },
    #[error("{}", describe(.0))]
    Losses(Vec<Loss>),
    #[error(
        "{0} is a password, and the data has its present value: take it out of the file, or set it \
         alone to replace it"
    )]
    IsPassword(String),
    #[error("{0}")]
    NoEarlierData(String),
    #[error(transparent)]
    Rollback(#[from] isopod_transaction::history::RollbackError),
    #[error(
        "the output of release {0} is not kept: a server has that of the last ten which it has run"
    )]
    NoOutput(u64),
    #[error(
        "the release that runs may have a value for {0} already: pipe the one that it shall have \
         to `env set --password {0}`"
    )]
    MayHaveValue(String),
    #[error(
        "the release that changes {0} was left running, and does not work yet: wait for it, change \
         {0} in the same command, or add --no-release"
    )]
    StillPending(String),
    #[error("{0} is not deployed there, and --existing forbids a copy without its data")]
    NotDeployed(String),
    #[error("{application} has no stored variable {name:?}")]
    UnknownVariable { application: String, name: String },
    #[error(
        "the server lacks the files with which {service} was deployed: run this in the directory \
         of the last `up`, with its -f flags and unchanged files, or add --no-release and deploy as \
         usual"
    )]
    NoSource { service: String },
    #[error("the project does not load with this change")]
    Invalid(#[source] Box<isopod_compose_executor::Error>),
    #[error(
        "the change {0}, which takes a whole deployment: add --no-release, and deploy as usual"
    )]
    NeedsDeployment(String),
    #[error(
        "{service} has its data at {target} in {old}, and this release would give it {new}, which is \
         empty: mount the former, or copy the data over. To start without the data, run `isopod \
         down -p {application} {service}` first"
    )]
    DataLeftBehind {
        application: String,
        service: String,
        target: String,
        old: String,
        new: String,
    },
}

fn describe(losses: &[Loss]) -> String {
    let lines = String::from_iter(losses.iter().map(|loss| format!("- {}\n", loss.text)));
    let flags = shell_words::join(losses.iter().flat_map(|loss| ["--accept", &loss.id]));
    format!("nothing was changed, because:\n{lines}To go on all the same, add: {flags}")
}
