//! From a Dockerfile to what is to be done, as data.

mod config;
mod copy;
mod display;
mod error;
mod history;
mod planner;
mod run;
mod scan;
mod scope;
mod select;
mod stage;

pub use error::PlanError;
pub use planner::{is_dockerfile_frontend, plan};
pub(crate) use scope::PREDEFINED;

use crate::git::Repository;
use isopod_base::Digest;
use isopod_dockerfile::{Mount, Network, Place, Security};
use isopod_oci::image::{ExecutionConfig, ImageConfig, Platform};
use std::collections::BTreeMap;

/// An image that the plan stands on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Wanted {
    /// Its name, as the Dockerfile has it with variables expanded.
    pub name: String,
    /// `os/arch[/variant]`.
    pub platform: String,
}

/// The resolved details of such an image.
#[derive(Debug, Clone)]
pub struct BaseImage {
    /// Digest of its configuration.
    pub id: Digest,
    /// Its configuration.
    pub config: ImageConfig,
}

/// The images that are known.
pub type Bases = BTreeMap<Wanted, BaseImage>;

/// The result of planning.
#[derive(Debug, Clone)]
pub enum Planned {
    /// These images must be known first.
    Needs(Vec<Wanted>),
    /// The plan.
    Ready(Box<Plan>),
}

/// The stages and steps to execute.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The stages that are needed, each after those that it uses.
    pub stages: Vec<PlanStage>,
    /// All steps, in the order of the file.
    pub steps: Vec<Step>,
    /// The stage that is the result: an index of `stages`.
    pub target: usize,
    /// Warnings for the user.
    pub warnings: Vec<String>,
}

/// One stage.
#[derive(Debug, Clone)]
pub struct PlanStage {
    /// Its name, or its number in the file.
    pub name: String,
    /// The stage's base.
    pub base: Input,
    /// The target platform.
    pub platform: Platform,
    /// Configuration that it begins with.
    pub base_config: ImageConfig,
    /// Its steps: indexes of [`Plan::steps`]. The first is its `FROM`.
    pub steps: Vec<usize>,
    /// Stages that it uses.
    pub needs: Vec<usize>,
}

/// A source of files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// Nothing.
    Scratch,
    /// The build's context, or the named one.
    Context(Option<String>),
    /// A stage of the plan.
    Stage(usize),
    /// An image.
    Image(Wanted),
}

/// One step.
#[derive(Debug, Clone)]
pub struct Step {
    /// Its stage.
    pub stage: usize,
    /// The instruction's text.
    pub text: String,
    /// The position in the file.
    pub place: Place,
    /// First and last line.
    pub lines: (usize, usize),
    /// The operation on files.
    pub op: Op,
    /// The step's entry in the image's history.
    pub created_by: String,
    /// The configuration after it.
    pub config: ExecutionConfig,
    /// The author after it.
    pub author: Option<String>,
    /// Whether a copy of what it did before must not be used.
    pub no_cache: bool,
}

/// A step's operation on files.
#[derive(Debug, Clone)]
pub enum Op {
    /// It is a `FROM`.
    From,
    /// Nothing: it changes the configuration.
    Config,
    /// Makes a directory.
    Workdir {
        /// Its absolute path.
        path: String,
        /// The owner, if it must be created.
        user: String,
    },
    /// Runs a command.
    Run(Box<RunStep>),
    /// Copies files.
    Copy(Box<CopyStep>),
}

/// A `RUN`.
#[derive(Debug, Clone)]
pub struct RunStep {
    /// The command.
    pub args: Vec<String>,
    /// A here-document that is a program of its own: name, content.
    pub script: Option<(String, String)>,
    /// The whole environment.
    pub env: Vec<String>,
    /// Variables that do not count for the cache (proxies).
    pub hidden_env: Vec<String>,
    /// The user that runs it.
    pub user: String,
    /// The working directory.
    pub cwd: String,
    /// Network.
    pub network: Network,
    /// Confinement.
    pub security: Security,
    /// Mounts, with where their files come from.
    pub mounts: Vec<(Mount, Option<Input>)>,
}

/// A `COPY` or `ADD`.
#[derive(Debug, Clone, Default)]
pub struct CopyStep {
    /// `COPY` or `ADD`.
    pub keyword: &'static str,
    /// The source of the files.
    pub from: Option<Input>,
    /// Patterns of what to copy.
    pub sources: Vec<String>,
    /// Files whose content is in the Dockerfile: name, content.
    pub inline: Vec<(String, String)>,
    /// URLs to fetch.
    pub urls: Vec<String>,
    /// Git repositories to fetch.
    pub repositories: Vec<Repository>,
    /// Whether their history comes along, in `.git`.
    pub keep_git_dir: bool,
    /// Digest that the one URL's content must have.
    pub checksum: Option<Digest>,
    /// The absolute destination path.
    pub destination: String,
    /// Whether the destination must be a directory.
    pub into_directory: bool,
    /// Owner, `user[:group]`.
    pub chown: Option<String>,
    /// Mode, octal or symbolic.
    pub chmod: Option<String>,
    /// Whether links in the destination's path are replaced.
    pub link: bool,
    /// Whether the directories above a source are made, too.
    pub parents: bool,
    /// Patterns of what not to copy.
    pub exclude: Vec<String>,
    /// Whether archives are unpacked.
    pub unpack: bool,
}
