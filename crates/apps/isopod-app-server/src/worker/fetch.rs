//! The change `fetch`: brings an application, or a pull request's preview, to its state on the Git host.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use isopod_app::{Outcome, PullRequest, parent_of};
use isopod_app_api::upload::{Origin, ProjectChoice, Up};
use isopod_app_api::{App, Change, Down, EventKind, Fetch, GitLink, Occasion, Request, Verdict};
use isopod_app_service::Requester;
use isopod_base::files;
use isopod_compose::FILE_NAMES;
use isopod_compose_executor::git::Repository;
use isopod_docker_types::Filters;
use rustix::fs::Mode;

use super::Worker;
use crate::git::Links;
use crate::git::host::{Head, Host, State};
use crate::place::{Effect, Search};
use crate::uploads::Layout;
use crate::{problem_of, reads};

/// The file in the repository that names the last commit whose release has begun.
const TRIED_FILE: &str = "isopod-tried";

/// The operation, with the repository that it follows.
struct Fetcher<'a> {
    worker: &'a Arc<Worker>,
    search: &'a Search<'a>,
    /// The name of the application, also for one of its previews.
    application: &'a str,
    link: GitLink,
    host: Host,
}

impl Worker {
    pub(super) async fn fetch(
        self: &Arc<Self>,
        terms: &Fetch,
        search: &Search<'_>,
        requester: Requester,
    ) -> Result<Verdict> {
        let name = &self.request.application;
        let application = parent_of(name).unwrap_or(name);
        let linked = Links::of(&self.header.machine.data_root).get(application)?;
        let host = Host::of(&linked)?;
        let fetcher = Fetcher { worker: self, search, application, link: linked.link, host };

        match PullRequest::of(name) {
            Some(request) => fetcher.follow_pull(request, terms, requester).await,
            None => {
                let branch = fetcher.link.branch.as_deref().context("the link has no branch")?;
                fetcher.deploy(branch, terms, requester).await
            }
        }
    }
}

impl Fetcher<'_> {
    async fn follow_pull(
        &self,
        request: PullRequest,
        terms: &Fetch,
        requester: Requester,
    ) -> Result<Verdict> {
        let number = request.number;
        let pull = self.host.pull(number).await?;
        // A guest's code must never run under a name that has the previews' variables.
        let advice = if pull.request.is_guest { "give" } else { "leave out" };
        ensure!(pull.request == request, "for pull request {number}, {advice} --approve COMMIT");
        if !pull.is_open {
            return self.remove(requester).await;
        }
        if self.link.preview_limit == 0 {
            return Ok(self.skip("Previews are turned off"));
        }
        if !request.is_guest {
            // Only a member can push a branch. On Gitea, anybody can push a pull request without one.
            return self.deploy(&pull.head.branch, terms, requester).await;
        }

        if let Some(approved) = &terms.approved {
            let now = &pull.head.commit;
            ensure!(
                approved == now,
                "pull request {number} is at {now} now: read that, and approve its full ID"
            );
            return self.deploy(&pull.head.branch, terms, requester).await;
        }
        if self.has_released(&pull.head.commit).await? {
            return Ok(self.skip("Its commit is not new"));
        }
        let text = format!(
            "Waits for a member: isopod site git deploy {} --pull {number} --approve COMMIT",
            self.application
        );
        if terms.occasion != Occasion::Poll {
            self.report(&pull.head, State::Waiting, &text, None).await;
        }
        Ok(self.skip(&text))
    }

    /// Releases the approved commit, or else the newest one of a branch.
    async fn deploy(&self, branch: &str, terms: &Fetch, requester: Requester) -> Result<Verdict> {
        let Worker { stored, request, .. } = &**self.worker;
        let uploads = self.worker.uploads()?;
        let layout = uploads.empty_layout()?;
        // Only production's review asks whether a commit has the one that runs.
        let mut repository = Repository::new(uploads.repository());
        if request.application == self.application {
            repository = repository.with_history();
        }

        // The record takes this operation's ID for the release of the commit that it began with.
        let earlier = stored.commit()?;
        let reference = terms.approved.clone().unwrap_or_else(|| format!("refs/heads/{branch}"));
        let commit = match &earlier {
            Some(commit) => commit.clone(),
            None => repository.fetch(&self.host.remote, &reference).await?,
        };
        let tried = uploads.repository().join(TRIED_FILE);
        let was_tried = files::read_text(&tried)?.as_ref() == Some(&commit);
        let is_known = match terms.occasion {
            _ if earlier.is_some() => false,
            Occasion::Command => false,
            Occasion::Poll if was_tried => true,
            Occasion::Poll | Occasion::Delivery => self.has_released(&commit).await?,
        };
        if is_known {
            return Ok(self.skip("Its commit is not new"));
        }
        stored.set_commit(&commit)?;
        files::replace(&tried, commit.as_bytes(), 0o600)?;

        let head = Head { branch: branch.to_owned(), commit };
        self.report(&head, State::Running, "Deploying", None).await;
        let release = async {
            self.check_limit().await?;
            let up = self.lay_out(&repository, &head.commit, &layout).await?;
            self.worker.up(&up, layout, self.search, requester).await
        };
        let result = release.await;
        self.conclude(&head, &result).await;
        result
    }

    /// Writes a commit's files, and returns the terms that deploy them.
    async fn lay_out(
        &self,
        repository: &Repository,
        commit: &str,
        Layout(top): &Layout,
    ) -> Result<Up> {
        // Modes are part of an image, so the server's umask must not decide them.
        let umask = rustix::process::umask(Mode::from_raw_mode(0o022));
        let exported = repository.export(commit, top).await;
        rustix::process::umask(umask);
        // The service of a lone Dockerfile is named after its directory.
        let (exported, directory) = (exported?, top.join("source").join(self.application));
        std::fs::create_dir(top.join("source"))?;
        std::fs::rename(exported, &directory)?;

        // Without this check, the search for a compose file would go on above the repository.
        let mut usual = FILE_NAMES.iter().chain(&["Dockerfile"]);
        ensure!(
            !self.link.files.is_empty() || usual.any(|name| directory.join(name).is_file()),
            "the repository has no compose file or Dockerfile at its top: commit those of `isopod init`, \
             or name one with `isopod site git link --file`"
        );

        let working_directory = format!("source/{}", self.application);
        let files =
            self.link.files.iter().map(|file| format!("{working_directory}/{file}")).collect();
        let (commit, lineage) =
            isopod_app_checkout::trace_fetched(&self.worker.uploads()?.repository(), commit)?;
        Ok(Up {
            project: ProjectChoice { files, working_directory, ..ProjectChoice::default() },
            origin: Origin {
                checkout: self.link.url.clone(),
                commit: Some(commit),
                ancestors: lineage.ancestors,
                ..Origin::default()
            },
            remove_orphans: Some(true),
            ..Up::default()
        })
    }

    /// Fails if this would be one preview too many.
    async fn check_limit(&self) -> Result<()> {
        let name = &self.worker.request.application;
        if name == self.application {
            return Ok(());
        }
        let mut others = reads::apps(self.search).await?.applications;
        others.retain(|it| it.preview_of.as_deref() == Some(self.application));
        others.retain(|it| it.name != *name && it.fork.is_none() && it.release.is_some());
        ensure!(
            others.len() < self.link.preview_limit.into(),
            "{} has {} previews already: close a pull request, or raise `isopod site git link --preview-limit`",
            self.application,
            others.len()
        );
        Ok(())
    }

    /// Deletes a preview with its data, its images and its commits.
    async fn remove(&self, requester: Requester) -> Result<Verdict> {
        let name = &self.worker.request.application;
        let down = Down { volumes: true, remove_orphans: true, now: true, ..Down::default() };
        let request = Request::new(name, Change::Down(down));
        let verdict = self.worker.apply(&request, self.search, requester).await?;

        let images = self.search.engine.images();
        let is_own =
            |tag: &String| tag.strip_prefix(name).is_some_and(|it| it.starts_with([':', '-']));
        let tags = images.list(&Filters::default()).await?.into_iter().flat_map(|it| it.repo_tags);
        for tag in tags.filter(is_own) {
            images.remove(&tag, false).await.with_context(|| format!("cannot remove {tag}"))?;
        }
        files::remove_tree(&self.worker.uploads()?.repository())?;
        Ok(verdict)
    }

    /// Gives a commit the result of its release. The cause of a failure may quote a secret, and the
    /// repository may be public.
    async fn conclude(&self, head: &Head, result: &Result<Verdict>) {
        let Err(error) = result else {
            // The link is a courtesy.
            let domain = self
                .app()
                .await
                .ok()
                .flatten()
                .and_then(|app| app.domains.into_iter().find(|it| !it.contains('*')));
            let link = domain.map(|domain| format!("https://{domain}"));
            return self.report(head, State::Success, "Deployed", link).await;
        };
        // The next worker goes on.
        if matches!(error.downcast_ref(), Some(isopod_release::Error::Interrupted)) {
            return;
        }
        let command = format!("isopod site git deploy {}", self.application);
        let text = match problem_of(error).losses.is_empty() {
            true => format!("Failed. `{command}` tries again, and prints the cause"),
            false => format!("Needs a consent, which `{command}` names"),
        };
        self.report(head, State::Failure, &text, None).await;
    }

    /// Sets a commit's status. The release matters more.
    async fn report(&self, head: &Head, state: State, text: &str, link: Option<String>) {
        let is_preview = self.worker.request.application != self.application;
        let context =
            format!("isopod/{}{}", self.application, if is_preview { "/preview" } else { "" });
        if let Err(error) = self.host.set_status(head, &context, state, text, link).await {
            tracing::warn!("cannot set a commit's status: {error:#}");
            self.worker.push(EventKind::Warning, &format!("the commit has no status: {error:#}"));
        }
    }

    /// Reports whether the application runs, and a commit has been one of its good releases.
    async fn has_released(&self, commit: &str) -> Result<bool> {
        let Some(app) = self.app().await?.filter(|app| app.current.is_some()) else {
            return Ok(false);
        };
        let good = app.releases.iter().filter(|release| release.outcome == Outcome::Good);
        Ok(good.filter_map(|it| it.commit.as_ref()).any(|it| it.id == commit))
    }

    async fn app(&self) -> Result<Option<App>> {
        let name = &self.worker.request.application;
        let found = self.search.find(name, &[], Effect::None).await?;
        reads::app(self.search.engine, found.as_ref(), name).await
    }

    fn skip(&self, reason: &str) -> Verdict {
        self.worker.push(EventKind::Output, &format!("{reason}\n"));
        Verdict::default()
    }
}
