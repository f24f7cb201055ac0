//! A build whose context has arrived: it is planned, checked, and carried out.

use super::context::Prepared;
use super::{
    BuildImage, BuildOptions, BuildProgress, BuildPurpose, BuildService, emulation, failed, limits,
    refused, remote, sandbox, warn,
};
use crate::background::blocking;
use crate::error::{Error, Result};
use isopod_build::{
    BuildError, Builder, Cancel, Contexts, LintInput, LintReport, Plan, PlatformBuild, Rule,
    Teller, Wanted, lint,
};
use isopod_dockerfile::IgnoreList;
use isopod_images::{Image, Images, platform};
use isopod_oci::image::Platform;
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc;

pub(super) struct Job {
    pub(super) service: Arc<BuildService>,
    pub(super) request: BuildImage,
    pub(super) options: BuildOptions,
    pub(super) prepared: Arc<Prepared>,
    pub(super) sender: mpsc::Sender<Result<BuildProgress>>,
    pub(super) cancel: Cancel,
    pub(super) report: Arc<OnceLock<LintReport>>,
}

impl Job {
    /// Builds the image and announces it under `names`, or only checks the Dockerfile.
    pub(super) async fn run(mut self, names: Vec<String>) -> Result<()> {
        for warning in &self.options.warnings {
            warn(&self.sender, format!("[Warning] {warning}")).await;
        }
        if self.options.is_check {
            return self.check().await;
        }

        if self.request.purpose == BuildPurpose::Confined {
            let project = self.request.project();
            let tenant = isopod_app::inherits_from(project).unwrap_or(project);
            self.request.build.tenant = Some(tenant.to_owned());
        }
        let caches = self.service.import_caches(&self.request, &self.sender).await;
        // The classic builder's `--cache-from` replaces the local cache.
        if self.options.is_classic && !self.request.cache_from.is_empty() && caches.is_empty() {
            self.request.build.no_cache = true;
        }
        let built = self.build_within_disk().await;
        self.service.release_caches(caches).await;
        let image = built?;

        let id = image.id.to_string();
        self.service.images.emit_created(&image);
        for name in &names {
            if !self.options.is_limited {
                self.service.images.trust_image_name(name, &id).await?;
            }
            self.service.images.emit_tagged(&id, name, &image);
        }
        self.service.settings.request_budget_check();
        // The ID names one platform's configuration, which other images may have too.
        let is_packaged = self.options.platforms.len() > 1 || self.options.export.changes_image();
        let id = if is_packaged { image.target.digest.to_string() } else { id };
        tracing::debug!(%id, "built the image");
        // The image is complete even if the client has left.
        let _ = self.sender.send(Ok(BuildProgress::Built(id, names))).await;
        Ok(())
    }

    /// Checks the target's stages, or all stages if there is no target.
    async fn check(&mut self) -> Result<()> {
        let targets: Vec<String> = match self.request.build.target.take() {
            Some(target) if !target.is_empty() => vec![target],
            _ => (0..self.prepared.file.stages.len()).map(|number| number.to_string()).collect(),
        };
        let mut builds = Vec::new();
        for target in targets {
            self.request.build.target = Some(target);
            builds.extend(self.plan().await?);
        }
        self.lint(&builds).await
    }

    /// Builds, and gives up before the disk of the machine's services is full.
    async fn build_within_disk(&mut self) -> Result<Image> {
        let (service, cancel) = (Arc::clone(&self.service), self.cancel.clone());
        let is_watched = service.specs.host_of_services().is_some();
        let mut build = std::pin::pin!(self.build());
        let cause = tokio::select! {
            built = &mut build => return built,
            cause = limits::watch_disk(&service.config.data_root), if is_watched => cause,
        };

        cancel.cancel();
        // The step's files are gone when this returns. A build that was about to end has its image.
        let built = build.await;
        tracing::warn!("a build has left too little of the disk");
        // Its earlier steps and its cache mounts are still in the cache.
        service.settings.request_budget_check();
        built.map_err(|_| cause)
    }

    async fn build(&mut self) -> Result<Image> {
        let mut builds = self.plan().await?;
        if !self.options.is_classic {
            self.lint(&builds).await?;
        }
        self.add_scanner(&mut builds).await?;
        let mut contexts = self.fetch_contexts(&builds).await?;
        let mirrors = match self.options.client_contexts.take() {
            Some(client) => client.receive(&self.service, &builds, &mut contexts).await?,
            None => Vec::new(),
        };

        let builder = self.builder();
        let sender = self.sender.clone();
        let on_event: Teller = Arc::new(move |event| {
            // This fails only when nobody listens, and then the build is being cancelled.
            let _ = sender.blocking_send(Ok(BuildProgress::Event(event)));
        });
        let sender = self.sender.clone();
        let cancel = self.cancel.clone();
        blocking(move || {
            let outcome = match builds.as_slice() {
                [one] => builder.build(
                    &one.plan,
                    &one.request,
                    &one.images,
                    &contexts,
                    &on_event,
                    &cancel,
                ),
                several => builder.build_index(several, &contexts, &on_event, &cancel),
            };
            drop(mirrors);
            if let Err(BuildError::Command { code, .. }) = &outcome {
                // As above, the client may have left.
                let _ = sender.blocking_send(Ok(BuildProgress::ExitCode(*code)));
            }
            Ok(outcome.map_err(failed)?.image)
        })
        .await
    }

    /// Plans each platform, and pulls the images that it needs.
    async fn plan(&mut self) -> Result<Vec<PlatformBuild>> {
        let Self { service, request, options, prepared, sender, cancel, .. } = self;
        let mut builds = Vec::new();
        for platform in &options.platforms {
            request.build.platform = platform.clone();
            let (mut plan, images) =
                service.resolve_bases(request, prepared, sender, cancel).await?;
            plan.warnings.extend(emulation::warning(&plan));
            if options.platforms.len() > 1 {
                prefix_stages(&mut plan, platform);
            }
            let request = request.build.clone();
            builds.push(PlatformBuild { plan: Arc::new(plan), request, images });
        }
        Ok(builds)
    }

    /// Pulls the SBOM scanner, if an SBOM is wanted, and adds its stage to each platform's plan.
    async fn add_scanner(&self, builds: &mut [PlatformBuild]) -> Result<()> {
        let Some(sbom) = &self.options.export.sbom else { return Ok(()) };
        // The scanner only reads files, so the host's serves every platform.
        let platform = platform::format(&self.request.build.build_platform);
        let wanted = Wanted { name: sbom.generator.clone(), platform };
        let scanner =
            self.service.base(&self.request, &wanted, &self.sender).await.map_err(|error| {
                let message = format!(
                    "cannot get the SBOM scanner {}: {}",
                    wanted.name,
                    error.full_message()
                );
                Error::new(error.kind(), message)
            })?;
        for build in builds {
            sbom.add_stage(build, &self.prepared.file, &wanted, &scanner).map_err(refused)?;
        }
        Ok(())
    }

    /// Runs the build checks. Their findings are warnings, unless they are to fail the build.
    async fn lint(&self, builds: &[PlatformBuild]) -> Result<()> {
        let Prepared { file, text, ignore, .. } = &*self.prepared;
        let excluded = IgnoreList::new(&self.options.excluded).unwrap_or_default();
        let ignore = if self.request.filtered { &excluded } else { ignore };
        let plans: Vec<&Plan> = builds.iter().map(|build| &*build.plan).collect();
        let input = LintInput { file, text, request: &self.request.build, plans: &plans, ignore };
        let report = lint(input).map_err(|error| {
            Error::invalid(format_args!("{}: invalid check directive", file.name)).because(error)
        })?;

        let is_fatal = report.is_error || self.options.is_check;
        for finding in &report.findings {
            // The plan has warnings of its own for these.
            if is_fatal
                || !matches!(finding.rule, Rule::DuplicateStageName | Rule::NoEmptyContinuation)
            {
                warn(&self.sender, finding.to_string()).await;
            }
        }
        let violation = report.violation().filter(|_| is_fatal);
        // A job checks its Dockerfile only once.
        let _ = self.report.set(report);
        violation.map_or(Ok(()), |message| Err(Error::invalid(message)))
    }

    /// Fetches the remote contexts that steps use, and returns all contexts.
    async fn fetch_contexts(&mut self, builds: &[PlatformBuild]) -> Result<Contexts> {
        let Self { service, request, options, prepared, cancel, .. } = self;
        let mut contexts = prepared.contexts.clone();
        for (name, url) in &options.remote_contexts {
            if !builds.iter().any(|build| remote::is_used(&build.plan, name)) {
                continue;
            }
            let fetched = service.fetch_named_context(url, request, prepared, cancel).await;
            let failed =
                |error: Error| Error::invalid(format!("context {name}: {}", error.full_message()));
            contexts.named.insert(name.clone(), fetched.map_err(failed)?);
            if let Some(provenance) = &mut options.export.provenance {
                provenance.origin.urls.push(url.clone());
            }
        }
        Ok(contexts)
    }

    fn builder(&self) -> Builder {
        let mut export = self.options.export.clone();
        if let Some(provenance) = &mut export.provenance {
            let dockerfile = [&self.request.dockerfile, &self.prepared.file.name];
            provenance
                .origin
                .dockerfile
                .extend(dockerfile.into_iter().find(|name| !name.is_empty()).cloned());
            provenance.origin.context.clone_from(&self.request.remote);
        }
        let closes_metadata = crate::app_defaults::keeps_build_from_metadata(
            &self.service.config.data_root,
            &self.request.build.labels,
            self.request.purpose != BuildPurpose::Own || self.options.is_limited,
        );
        let runner = sandbox::StepRunner {
            closes_metadata,
            allows_host_network: match self.request.host_network {
                super::Entitlement::Unstated => !closes_metadata,
                super::Entitlement::Granted => true,
                super::Entitlement::Withheld => false,
            },
            service: Arc::clone(&self.service),
            host: self.request.host.clone(),
            // Fixed, as in BuildKit, so that programs that record it build reproducibly.
            hostname: self.request.build.sandbox_hostname().unwrap_or("buildkitsandbox").to_owned(),
            runtime: tokio::runtime::Handle::current(),
        };
        let images = Images::clone(self.service.images.store());
        Builder::new(images, Arc::clone(&self.service.storage.cache), Arc::new(runner))
            .classic(self.options.is_classic)
            .exporting(export)
    }
}

/// Puts the platform in front of the stage names that progress displays show.
fn prefix_stages(plan: &mut Plan, target: &Platform) {
    for stage in &mut plan.stages {
        let unnamed = if stage.name.parse::<usize>().is_ok() { "stage-" } else { "" };
        stage.name = format!("{} {unnamed}{}", platform::format(target), stage.name);
    }
}
