//! Hands `up` to the engine: sends what the server lacks, and follows its release transaction.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_app_api::{Change, Deploy, Request};
use isopod_app_checkout::{Lineage, has_files, has_tracked_files};
use isopod_app_commands::flags::{lookup, wait_timeout_s};
use isopod_app_commands::named_files;
use isopod_client::Endpoint;
use isopod_client::api::apps::{Commit, NamedFiles, Operation, Options, Rehearsal, Submission};
use isopod_compose::{Kind, Project, Service, UpOptions};
use isopod_compose_executor::{Executor, Model, Reporter, changed_volumes, data};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::session::Session;

use super::application;
use super::build::Images;
use super::console::Console;
use super::project::Loaded;
use super::site::{Router, Site};
use super::up::{Origin, Uploaded};

/// An `up` as the engine is to see it.
pub(super) struct Draft<'a> {
    session: &'a Session,
    site: Site<'a>,
    project: &'a Project,
    loaded: &'a Loaded,
    /// `None` for `compose up`, which makes no release.
    origin: Option<Origin<'a>>,
    commit: Option<Commit>,
    lineage: Lineage,
    is_sent: bool,
    unsent: BTreeSet<PathBuf>,
    named_files: NamedFiles,
    model: Model,
    options: Options,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        session: &'a Session,
        loaded: &'a Loaded,
        origin: Option<Origin<'a>>,
        executor: &Executor<'_>,
        options: &UpOptions,
        flags: &'a Parsed,
    ) -> Result<Self> {
        let project = &loaded.project;
        let mut model = Model::of(project);
        let upload = origin.and_then(Origin::upload);
        let is_remote = upload.is_some() || !matches!(session.client.endpoint, Endpoint::Unix(_));
        // The proxies of a laptop's network, and their passwords, are not for a server's release.
        if !is_remote || origin.is_none() {
            model.default_environment.clone_from(&executor.default_environment);
        }

        let is_sent = origin.is_some_and(|it| is_remote || matches!(it, Origin::Sent(_)));
        let traced = origin.map(|it| it.provenance().trace(&project.directory, &loaded.files));
        let (commit, lineage) = traced.transpose()?.unwrap_or_default();
        let directory = &project.directory;
        let unsent = match origin {
            Some(Origin::Uploaded(Uploaded { upload, .. })) => {
                writable_mounts(loaded, |relative| {
                    Ok(upload.tracked_mounts.contains(&directory.join(relative)))
                })?
            }
            Some(Origin::Checkout) if is_remote && commit.is_some() => {
                writable_mounts(loaded, |relative| has_tracked_files(directory, relative))?
            }
            Some(Origin::Checkout) if is_remote => {
                writable_mounts(loaded, |relative| Ok(has_files(&directory.join(relative))))?
            }
            Some(Origin::Checkout | Origin::Sent(_)) | None => BTreeSet::new(),
        };
        let named_files = named_files::of(&lookup(flags, &[]), &loaded.source);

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
            rehearsal: match flags.given("rehearse") {
                true if flags.on("rehearse") => Some(Rehearsal::ByFlag),
                true => Some(Rehearsal::Declined),
                false => project.is_rehearsed()?.then_some(Rehearsal::ByFile),
            },
            wait_timeout_s: wait_timeout_s(flags),
            stop_timeout_s: flags.int("timeout"),
            ..Options::default()
        };
        let site = Site::new(Router::to_engine(session, flags)?, flags, &project.name);
        Ok(Self {
            session,
            site,
            project,
            loaded,
            origin,
            commit,
            lineage,
            is_sent,
            unsent,
            named_files,
            model,
            options,
        })
    }

    /// Lets the server look for conflicts, before anything is built.
    pub(super) async fn check(&mut self, planned_builds: Vec<String>) -> Result<()> {
        self.model.planned_builds = planned_builds;
        let checked = self.submit(true).await;
        self.model.planned_builds.clear();
        checked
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
            let mounted_images = executor.mounted_images(service).await?;
            if let Some(model) = self.model.services.get_mut(&service.name) {
                model.image_id = id;
                model.mounted_images = mounted_images;
            }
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
        let request = Request { is_dry_run, ..site.request(change) };
        match self.origin {
            Some(Origin::Uploaded(Uploaded { releaser, .. })) => releaser.release(request).await,
            _ => site.change(request).await.map(drop),
        }
    }

    fn submission(&self) -> Result<Submission> {
        let Self { session, loaded, commit, model, options, .. } = self;
        let mut submission =
            application::submission(session, loaded, model, commit.as_ref(), options.clone())?;
        submission.is_sent = self.is_sent;
        submission.unsent.clone_from(&self.unsent);
        submission.inventory.named_files.clone_from(&self.named_files);
        submission.ancestors.clone_from(&self.lineage.ancestors);

        let upload = self.origin.and_then(Origin::upload);
        if let Some(source) = &mut submission.source {
            source.untracked.clone_from(&self.lineage.untracked);
            source.checkout = upload.map(|upload| upload.checkout.clone());
        }
        if let Some(upload) = upload {
            let is_file = |relative: &Path| {
                Ok(upload.file_mounts.contains(&loaded.project.directory.join(relative)))
            };
            submission.bound_files.extend(writable_mounts(loaded, is_file)?);
            submission.inventory.is_remote = true;
        }
        Ok(submission)
    }
}

/// Returns the server's paths for the writable bind mounts whose path in the project `is_chosen`.
fn writable_mounts(
    Loaded { project, source, .. }: &Loaded,
    is_chosen: impl Fn(&Path) -> Result<bool>,
) -> Result<BTreeSet<PathBuf>> {
    let data = source.data.iter().map(|(relative, location)| (relative.as_path(), location));
    let locations = Vec::from_iter(data.chain([(Path::new("."), &project.directory)]));

    let binds = data::binds(project).into_iter().filter(|bind| bind.is_writable);
    let written = BTreeSet::from_iter(binds.map(|bind| bind.source));
    let mut paths = BTreeSet::new();
    for (relative, location) in locations {
        if written.contains(location) && is_chosen(relative)? {
            paths.insert(location.clone());
        }
    }
    Ok(paths)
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
