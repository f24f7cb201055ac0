//! Named contexts behind a URL: a Git repository, or one file.

use super::context::Prepared;
use super::{BuildImage, BuildService};
use crate::background::blocking;
use crate::directory::make_directory;
use crate::error::{Error, Result};
use isopod_build::{Cancel, Fetch, Input, Op, Plan, Repository};
use std::path::{Path, PathBuf};
use tokio::io::AsyncWriteExt;

/// Checks that a named context can be fetched from `url`.
pub(super) fn check_url(name: &str, url: &str) -> Result<()> {
    let is_web = url.starts_with("http://") || url.starts_with("https://");
    let reason = if url.contains(".git?") {
        "Git URLs with a query are not supported: use URL#REF:DIRECTORY"
    } else if is_web || Repository::parse(url).is_some() {
        return Ok(());
    } else {
        "expected a Git repository, or a file by http or https"
    };
    Err(Error::invalid(format_args!("context {name}: {reason}")))
}

/// Reports whether a step of the plan reads the named context.
pub(super) fn is_used(plan: &Plan, name: &str) -> bool {
    let context = Some(Input::Context(Some(name.to_owned())));
    plan.steps.iter().any(|step| match &step.op {
        Op::Copy(copy) => copy.from == context,
        Op::Run(run) => run.mounts.iter().any(|(_, input)| *input == context),
        _ => false,
    })
}

impl BuildService {
    /// Fetches a named context into a directory that lasts as long as `prepared`.
    pub(super) async fn fetch_named_context(
        &self,
        url: &str,
        request: &BuildImage,
        prepared: &Prepared,
        cancel: &Cancel,
    ) -> Result<PathBuf> {
        let directory = prepared.unused_path();
        let Some(repository) = Repository::parse(url) else {
            self.download_context(url, &directory).await?;
            return Ok(directory);
        };

        let agent = request.build.agents.get("default").cloned();
        let cancel = cancel.clone();
        blocking(move || {
            let options = Fetch { keep_git_dir: false, agent: agent.as_deref(), cancel: &cancel };
            let fetched = repository.fetch(&directory, options);
            fetched.map_err(|error| Error::invalid("fetch the repository").because(error))?;
            Ok(directory)
        })
        .await
    }

    /// Saves a file under the name `context`, as BuildKit does.
    async fn download_context(&self, url: &str, directory: &Path) -> Result<()> {
        make_directory(directory, 0o755)?;
        let failed = || Error::io("save the download");
        let mut file = tokio::fs::File::create(directory.join("context")).await.map_err(failed())?;
        let mut download = self.download(url, &[]).await?;
        while let Some(piece) = download.chunk().await? {
            file.write_all(&piece).await.map_err(failed())?;
        }
        file.flush().await.map_err(failed())
    }
}
