//! Hands `up` to the engine: sends what the server lacks, and follows its release transaction.

use anyhow::{Context, Result};
use isopod_app_api::{Change, Deploy, Request};
use isopod_app_service::{Lineage, Provenance};
use isopod_client::Endpoint;
use isopod_client::api::apps::{Commit, Operation, Options, Submission};
use isopod_compose::{Kind, Project, Service, UpOptions};
use isopod_compose_executor::{Executor, Model, Reporter, changed_volumes};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::session::Session;

use super::application;
use super::build::Images;
use super::console::Console;
use super::project::Loaded;
use super::site::Site;

/// An `up` as the engine is to see it.
pub(super) struct Draft<'a> {
    session: &'a Session,
    site: Site<'a>,
    project: &'a Project,
    loaded: &'a Loaded,
    commit: Option<Commit>,
    lineage: Lineage,
    is_sent: bool,
    model: Model,
    options: Options,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        session: &'a Session,
        loaded: &'a Loaded,
        provenance: Option<&Provenance>,
        executor: &Executor<'_>,
        options: &UpOptions,
        flags: &'a Parsed,
    ) -> Result<Self> {
        let project = &loaded.project;
        let mut model = Model::of(project);
        let is_remote = !matches!(session.client.endpoint, Endpoint::Unix(_));
        // The proxies of a laptop's network, and their passwords, are not for a server's release.
        if !is_remote || provenance.is_none() {
            model.default_environment.clone_from(&executor.default_environment);
        }

        let is_sent = provenance.is_some_and(|it| is_remote || matches!(it, Provenance::Sent(_)));
        let mut commit = provenance.and_then(|it| it.commit(&project.directory));
        let mut lineage = Lineage::default();
        if let Some((provenance, commit)) = provenance.zip(commit.as_mut()) {
            lineage = provenance.lineage(&project.directory, &loaded.files);
            commit.root.clone_from(&lineage.root);
        }

        let UpOptions {
            services,
            scale,
            force_recreate,
            no_recreate,
            remove_orphans,
            no_deps,
            wait,
            // Such an `up` is not handed over.
            no_start: _,
            prepare: _,
        } = options.clone();
        let options = Options {
            services,
            scale,
            force_recreate,
            no_recreate,
            remove_orphans,
            no_deps,
            wait,
            recreate_dependencies: flags.on("always-recreate-deps"),
            renew_volumes: executor.renew_volumes,
            backup: flags.on("backup"),
            ..waiting_options(flags)
        };
        let site = Site::on_engine(session, flags, &project.name)?;
        Ok(Self { session, site, project, loaded, commit, lineage, is_sent, model, options })
    }

    /// Lets the server look for conflicts, before anything is built.
    pub(super) async fn check(&self) -> Result<()> {
        self.submit(true).await
    }

    /// Sends the files of `services`, whose images the engine has by now, and releases them.
    pub(super) async fn release(
        mut self,
        executor: &mut Executor<'_>,
        console: &Console,
        images: &Images<'_>,
        services: &[&Service],
    ) -> Result<()> {
        for service in services {
            let built = images.built_id(&self.project.image_of(service));
            executor.supervision.image_ids.extend(built.map(|id| (service.name.clone(), id)));
            let id = executor.provide(service).await?;
            self.model.services.entry(service.name.clone()).and_modify(|it| it.image_id = id);
        }

        let mut changed = changed_volumes(executor, services).await?;
        changed.retain(|volume| console.confirm_volume_recreation(volume));
        self.options.recreate_volumes.extend(changed);

        self.submit(false).await
    }

    /// Tells the engine of a project whose containers this client changes itself.
    pub(super) async fn record(&self) -> Result<()> {
        let operation = Operation::Record(Some(self.submission()?.into()));
        application::record(self.session, &self.project.name, "compose up", operation).await;
        Ok(())
    }

    async fn submit(&self, is_dry_run: bool) -> Result<()> {
        let site = &self.site;
        let change = Change::Deploy(Deploy { submission: self.submission()? }.into());
        site.change(Request { is_dry_run, ..site.request(change) }).await.map(drop)
    }

    fn submission(&self) -> Result<Submission> {
        let Self { session, loaded, commit, model, options, .. } = self;
        let mut submission =
            application::submission(session, loaded, model, commit.as_ref(), options.clone())?;
        submission.is_sent = self.is_sent;
        submission.ancestors.clone_from(&self.lineage.ancestors);
        if let Some(source) = &mut submission.source {
            source.untracked.clone_from(&self.lineage.untracked);
        }
        Ok(submission)
    }
}

/// Reads `--wait`, `--wait-timeout` and `--timeout`.
pub(super) fn waiting_options(flags: &Parsed) -> Options {
    let seconds = flags.int("wait-timeout").filter(|seconds| *seconds > 0);
    Options {
        wait: flags.on("wait"),
        wait_timeout_s: seconds.map(i64::unsigned_abs),
        stop_timeout_s: flags.int("timeout"),
        ..Options::default()
    }
}

/// Replaces the paths of seccomp profiles by their content, for a server that lacks the files.
pub(super) fn inline_seccomp_profiles(project: &mut Project) -> Result<()> {
    for service in project.services.values_mut() {
        let Kind::Map(fields) = &mut service.node.kind else { continue };
        let Some((_, list)) = fields.iter_mut().find(|(name, _)| name == "security_opt") else {
            continue;
        };
        let Kind::List(options) = &mut list.kind else { continue };

        for option in options {
            let Some(("seccomp", path)) = option.as_str().and_then(|it| it.split_once(['=', ':']))
            else {
                continue;
            };
            if matches!(path, "unconfined" | "builtin") || path.starts_with('{') {
                continue;
            }
            let path = project.directory.join(path);
            let profile = isopod_base::text::read(&path).with_context(|| {
                format!("{}: read the seccomp profile {}", option.place, path.display())
            })?;
            option.kind = Kind::Text(format!("seccomp={}", profile.trim_start()));
        }
    }
    Ok(())
}
