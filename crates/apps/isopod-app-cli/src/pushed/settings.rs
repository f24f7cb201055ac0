//! The settings of `deploy init`, which the bare repository keeps in its Git configuration.

use std::path::{Component, Path};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_app_source::git;
use isopod_docker_cli::args::{Flag, Parsed, boolean, list, text, typed};

/// Production's branches, unless one is chosen.
pub(super) const USUAL_BRANCHES: [&str; 2] = ["main", "master"];
const DEFAULT_PREVIEW_LIMIT: u16 = 20;
const DAY: Duration = Duration::from_secs(24 * 3600);

pub(super) static FLAGS: &[Flag] = &[
    text("branch", 'b', "Branch that production runs (default: main or master)"),
    boolean("cluster", ' ', "Deploy to this machine's cluster from the first push on"),
    text("domain", ' ', "Domain of a repository that has no compose file or Dockerfile"),
    list("file", 'f', "Compose file, relative to the repository's top (repeatable)"),
    text("object-format", ' ', "Hash function of your repository: sha1 or sha256"),
    typed(
        "preview-days",
        ' ',
        "uint16",
        "Days without a push after which a preview expires (default: 0, never)",
    ),
    typed("preview-limit", ' ', "uint16", "Largest number of previews (default: 20)"),
    list("profile", ' ', "Profile to enable (repeatable)"),
];

/// The way in which pushes to a repository are deployed.
pub(super) struct Settings {
    pub(super) branch: Option<String>,
    pub(super) is_on_cluster: bool,
    pub(super) domain: Option<String>,
    pub(super) files: Vec<String>,
    pub(super) profiles: Vec<String>,
    pub(super) preview_lifetime: Option<Duration>,
    pub(super) preview_limit: usize,
}

impl Settings {
    pub(super) fn read(repository: &Path) -> Result<Self> {
        let get = |name: &str| git(repository, &["config", "--default=", &key(name)]);
        let lines = |name: &str| get(name).map(|text| text.lines().map(str::to_owned).collect());
        let number = |name: &str, default: u16| match get(name)? {
            text if text.is_empty() => Ok(default),
            text => text
                .parse()
                .with_context(|| format!("invalid {} in the repository's config", key(name))),
        };

        let days = number("preview-days", 0)?;
        Ok(Self {
            branch: Some(get("branch")?).filter(|branch| !branch.is_empty()),
            is_on_cluster: get("cluster")? == "true",
            domain: Some(get("domain")?).filter(|domain| !domain.is_empty()),
            files: lines("file")?,
            profiles: lines("profile")?,
            preview_lifetime: (days > 0).then(|| DAY * days.into()),
            preview_limit: number("preview-limit", DEFAULT_PREVIEW_LIMIT)?.into(),
        })
    }

    pub(super) fn is_production(&self, branch: &str) -> bool {
        match &self.branch {
            Some(chosen) => chosen == branch,
            None => USUAL_BRANCHES.contains(&branch),
        }
    }
}

/// Stores the flags that are given. The other settings stay.
pub(super) fn store(repository: &Path, flags: &Parsed) -> Result<()> {
    if let Some(branch) = flags.get("branch") {
        git(repository, &["check-ref-format", "--branch", branch])?;
    }
    if let Some(domain) = flags.get("domain").filter(|domain| !domain.is_empty()) {
        isopod_app_init::check_domain(domain)?;
    }
    for file in flags.list("file") {
        let stays_inside =
            |part: Component<'_>| matches!(part, Component::Normal(_) | Component::CurDir);
        ensure!(
            Path::new(file).components().all(stays_inside) && !file.contains('\n'),
            "invalid --file {file:?}: expected a path below the top of the repository"
        );
    }

    for name in FLAGS.iter().map(|flag| flag.long).filter(|name| flags.given(name)) {
        let value = match name {
            "branch" | "domain" | "object-format" => flags.text(name),
            "cluster" => flags.on(name).to_string(),
            "file" | "profile" => flags.list(name).join("\n"),
            _ => flags.int(name).unwrap_or_default().to_string(),
        };
        git(repository, &["config", "--", &key(name), &value])?;
    }
    Ok(())
}

fn key(name: &str) -> String {
    format!("isopod.{name}")
}
