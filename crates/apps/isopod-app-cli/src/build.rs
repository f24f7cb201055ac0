//! Images of services, built by `isopod build`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use isopod_app_cluster::{Builder, Built};
use isopod_app_commands::flags::PROJECT;
use isopod_app_service::{can_keep_image, logins};
use isopod_client::api::optional;
use isopod_client::{Client, Endpoint};
use isopod_compose::{
    Node, Project, Service, build_order, check_build_platform, is_remote_context, is_true, labels,
    ordered,
};
use isopod_compose_executor::{
    BoxError, Event, ImageOptions, ImageSource, Labeled, Object, Reporter, Status, containers,
};
use isopod_docker_cli::args::{Flag, Parsed, boolean, list, text, typed};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::image::pull_image;
use isopod_docker_cli::reference::with_tag;
use isopod_docker_cli::session::Session;
use isopod_docker_types::{ImageInspect, Info};
use tempfile::NamedTempFile;

use super::console::{self, Console, warn};
use super::project::load_without_env;
use super::ship::ship;
use super::{application, each};

static BUILD_FLAGS: &[Flag] = &[
    list("build-arg", ' ', "Build argument: NAME=VALUE (repeatable)"),
    text("builder", ' ', "Ignored: the engine has one builder"),
    boolean("force-rm", ' ', "Ignored: intermediate containers are always removed"),
    text("image-ids", ' ', "Write the IDs of the images, by name, to a JSON file"),
    boolean("no-cache", ' ', "Do not use the build cache"),
    boolean("parallel", ' ', "Ignored: images are built one after another"),
    boolean("print", ' ', "Print the builds as a bake file, and build nothing"),
    text("provenance", ' ', "Attach a provenance attestation (true, or mode=max)"),
    boolean("pull", ' ', "Always pull newer base images"),
    boolean("quiet", 'q', "Hide the build output"),
    boolean("push", ' ', "Push the images of services that name one"),
    text("sbom", ' ', "Attach an SBOM attestation (true, or generator=IMAGE)"),
    list("ssh", ' ', "SSH agent for RUN --mount=type=ssh: default, ID=SOCKET or ID=KEY"),
    typed("memory", 'm', "bytes", "Memory limit of RUN"),
    boolean("with-dependencies", ' ', "Build dependencies too"),
];

pub(super) static BUILD: Command = Command {
    names: &["compose build"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Build the images of services",
    examples: &[("compose build web", "Build the image of a service")],
    flags: &[BUILD_FLAGS, PROJECT],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(run(session, flags)),
    ..Command::DEFAULT
};

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (project, services) = load_without_env(&session, &flags, &flags.operands).await?;
    let mut images = Images::new(&session, &project, &flags);
    images.options.extend(
        ["no-cache", "pull"].iter().filter(|flag| flags.on(flag)).map(|flag| format!("--{flag}")),
    );
    for flag in ["memory", "provenance", "sbom"] {
        images.options.extend(flags.get(flag).map(|value| format!("--{flag}={value}")));
    }
    images.options.extend(flags.list("ssh").iter().map(|agent| format!("--ssh={agent}")));
    for argument in flags.list("build-arg") {
        let inherited =
            project.environment.get(argument).map(|value| format!("{argument}={value}"));
        images.options.push(format!("--build-arg={}", inherited.as_ref().unwrap_or(argument)));
    }
    let order =
        build_order(&project, &ordered(&project, &services, !flags.on("with-dependencies")))?;
    for service in &order {
        check_build_platform(&project, service)?;
    }
    if flags.on("print") {
        let file = super::bake::file(&project, &order, &flags)?;
        writeln!(isopod_docker_cli::output::stdout(), "{file:#}")
            .context("write to standard output")?;
        return Ok(0);
    }

    images.build_all(&order, flags.on("push")).await?;

    if let Some(path) = flags.get("image-ids") {
        // dockerd need not keep an image that it has pushed, or one for other platforms.
        let names = order.iter().map(|service| project.image_of(service));
        for name in names.filter(|name| images.built_id(name).is_none()) {
            warn(format!("--image-ids leaves out {name}: the engine does not have what was built"));
        }
        let ids = serde_json::to_vec(&*images.built.borrow())?;
        std::fs::write(path, ids).with_context(|| format!("write {path}"))?;
    }
    Ok(0)
}

/// The kind of application that a build is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A developer's own project, unless the engine has a server's record of it.
    Own,
    Server,
    /// A server's application, for a limited key, a deployer or a webhook.
    Confined,
}

/// Builds for a cluster, on the session's engine.
pub(super) struct ClusterBuilder {
    pub(super) session: Rc<Session>,
    pub(super) flags: Parsed,
    pub(super) purpose: Purpose,
}

impl Builder for ClusterBuilder {
    fn build<'a>(&'a self, project: &'a Project, services: &'a [&'a Service]) -> Built<'a> {
        Box::pin(async move {
            let order = build_order(project, services)?;
            order.iter().try_for_each(|service| check_build_platform(project, service))?;

            let images = Images {
                prints_on_stdout: false,
                purpose: self.purpose,
                ..Images::new(&self.session, project, &self.flags)
            };
            images.build_all(&order, false).await?;
            Ok(images.built.into_inner())
        })
    }
}

/// Returns the first service of those that build the same image in the same way.
fn distinct_builds<'a>(project: &Project, order: &[&'a Service]) -> Vec<&'a Service> {
    let mut distinct: Vec<&Service> = Vec::new();
    for service in order {
        // A different build of that name in between must not have the last word.
        let image = project.image_of(service);
        let latest = distinct.iter().rfind(|other| project.image_of(other) == image);
        if latest.is_none_or(|other| !builds_alike(project, other, service)) {
            distinct.push(service);
        }
    }
    distinct
}

fn builds_alike(project: &Project, first: &Service, second: &Service) -> bool {
    project.image_of(first) == project.image_of(second)
        && first.at("build") == second.at("build")
        && project.platform_of(first) == project.platform_of(second)
}

/// Reads [`IMAGE_FLAGS`].
pub(super) fn image_options(flags: &Parsed) -> Result<ImageOptions> {
    let pull_policy = match flags.get("pull") {
        None | Some("policy") => None,
        Some(policy @ ("always" | "missing" | "never" | "build")) => Some(policy.to_owned()),
        Some(other) => bail!("invalid --pull {other:?}: expected always, missing or never"),
    };
    Ok(ImageOptions {
        rebuild: flags.on("build") || flags.on("watch"),
        no_build: flags.on("no-build"),
        pull_policy,
    })
}

/// Pulls and builds images with the `pull` and `build` commands.
pub(super) struct Images<'a> {
    session: &'a Rc<Session>,
    project: &'a Project,
    quiet_build: bool,
    quiet_pull: bool,
    /// Further flags of `build`.
    options: Vec<String>,
    /// The IDs of the built images on the session's engine, by name.
    built: RefCell<BTreeMap<String, String>>,
    /// Whether an image stays on the server if a build has the same inputs.
    keeps_equivalents: bool,
    /// Whether builds print on standard output, as Compose's do.
    prints_on_stdout: bool,
    pub(super) purpose: Purpose,
}

impl<'a> Images<'a> {
    pub(super) fn new(session: &'a Rc<Session>, project: &'a Project, flags: &Parsed) -> Self {
        let quiet = flags.on("quiet") || console::progress(flags) == Some("quiet");
        let quiet_build = quiet || flags.on("quiet-build");
        let progress = if quiet_build {
            Some("quiet")
        } else {
            console::progress(flags).filter(|mode| *mode != "json")
        };
        let options = progress.map(|mode| format!("--progress={mode}")).into_iter().collect();
        let quiet_pull = quiet || flags.on("quiet-pull");
        Self {
            session,
            project,
            quiet_build,
            quiet_pull,
            options,
            built: RefCell::default(),
            keeps_equivalents: false,
            prints_on_stdout: true,
            purpose: if session.client.endpoint.is_ssh() { Purpose::Server } else { Purpose::Own },
        }
    }

    /// Like [`Self::new`], for a release: who builds an image then decides no restart.
    pub(super) fn for_release(
        session: &'a Rc<Session>,
        project: &'a Project,
        flags: &Parsed,
    ) -> Self {
        Self {
            keeps_equivalents: true,
            prints_on_stdout: false,
            ..Self::new(session, project, flags)
        }
    }

    /// Builds the images of services in their order, and pushes those with a name of their own.
    async fn build_all(&self, order: &[&Service], may_push: bool) -> Result<()> {
        let project = self.project;
        let console = Console { quiet: self.quiet_build, ..Console::default() };
        for service in distinct_builds(project, order) {
            console.report(Event::Status(
                Object::Image,
                &project.image_of(service),
                Status::Building,
            ));
            let mut platforms = service.words("build.platforms");
            if platforms.is_empty() {
                platforms.extend(project.platform_of(service).map(str::to_owned));
            }
            let push = may_push && service.text("image").is_some();
            let built = if push || platforms.len() > 1 {
                self.build_on_engine(service, &platforms, push).await
            } else {
                self.provide(service, &platforms).await
            };
            built.with_context(|| format!("service {}: build", service.name))?;
            console.report(Event::Status(Object::Image, &project.image_of(service), Status::Built));
        }
        Ok(())
    }

    /// Returns the ID of the image that was built under a name, which another client may have
    /// given to its own build since.
    pub(super) fn built_id(&self, image: &str) -> Option<String> {
        self.built.borrow().get(image).cloned()
    }

    /// Records the ID of a service's image. Returns false if the session's engine has no such
    /// image: dockerd may give it another ID than its builder did.
    async fn record(&self, service: &Service, id: &str) -> bool {
        let Ok(image) = self.session.client.images().inspect(id).await else { return false };
        self.built.borrow_mut().insert(self.project.image_of(service), image.id);
        true
    }

    /// Builds an image on the session's engine itself, and records its ID.
    async fn build_on_engine(
        &self,
        service: &Service,
        platforms: &[String],
        push: bool,
    ) -> Result<()> {
        let id = self.build_on(self.session, service, platforms, push).await?;
        self.record(service, &id).await;
        Ok(())
    }

    /// Builds an image for the session's engine: on this machine, if that engine is behind SSH.
    async fn provide(&self, service: &Service, platforms: &[String]) -> Result<()> {
        let service = self.last_builder(service).await.unwrap_or(service);
        if let Some(local) = self.local_builder(service).await {
            if self.is_built_on_server(&local, service).await {
                match self.provide_on_server(service, platforms).await {
                    Ok(()) => return Ok(()),
                    Err(error) => warn(format!(
                        "service {} is built here: the build failed on the server: {error:#}",
                        service.name
                    )),
                }
            }

            match self.build_on(&local, service, platforms, false).await {
                Ok(id) => {
                    let present = self.present_images(service).await?;
                    if !self.keep_equivalent(service, &present, &local, &id).await? {
                        self.ship_from(&local, service, &id).await?;
                    }
                    return Ok(());
                }
                // The build may need an image or a network that only the server has.
                Err(error) => warn(format!(
                    "service {} is built on the server: the build failed here: {error:#}",
                    service.name
                )),
            }
        }
        self.provide_on_server(service, platforms).await
    }

    /// Returns the service that has built the present image, if it builds the same as `service`.
    ///
    /// A service's name is a label of the image. So a build for another one would give the image
    /// another ID, and the next release would restart an unchanged database.
    async fn last_builder(&self, service: &Service) -> Option<&'a Service> {
        let name = self.project.image_of(service);
        let image = self.session.client.images().inspect(&name).await.ok()?;
        let builder = self.project.service(image.config.as_ref()?.labels.get(labels::SERVICE)?)?;
        builds_alike(self.project, builder, service).then_some(builder)
    }

    async fn provide_on_server(&self, service: &Service, platforms: &[String]) -> Result<()> {
        let present = self.present_images(service).await?;
        let id = self.build_on(self.session, service, platforms, false).await?;
        if !self.keep_equivalent(service, &present, self.session, &id).await? {
            self.record(service, &id).await;
        }
        Ok(())
    }

    /// Returns the images that a service may keep: the one with its name, and the one that it runs.
    async fn present_images(&self, service: &Service) -> Result<Vec<ImageInspect>> {
        if !self.keeps_equivalents {
            return Ok(Vec::new());
        }
        let client = &self.session.client;
        let all = containers(client, &self.project.name).await?;
        let running = all.into_iter().find(|it| it.service() == service.name).map(|it| it.image_id);

        let mut present = Vec::new();
        for name in [self.project.image_of(service)].into_iter().chain(running) {
            present.extend(optional(client.images().inspect(&name).await)?);
        }
        Ok(present)
    }

    /// Gives a service one of the `present` images, if that has the inputs of the one that was just built.
    async fn keep_equivalent(
        &self,
        service: &Service,
        present: &[ImageInspect],
        builder: &Session,
        id: &str,
    ) -> Result<bool> {
        let Some(built) = optional(builder.client.images().inspect(id).await)? else {
            return Ok(false);
        };
        let equivalent = present.iter().find(|it| can_keep_image(it, &built));
        let Some(kept) = equivalent.filter(|it| it.id != built.id) else { return Ok(false) };

        let image = self.project.image_of(service);
        for name in [&image].into_iter().chain(&service.words("build.tags")) {
            self.session.client.images().tag(&kept.id, &with_tag(name)).await?;
        }
        let note = format!("Image {image}  Kept: the server's has the same inputs");
        Console { quiet: self.quiet_build, ..Console::default() }.report(Event::Watch(&note));
        Ok(self.record(service, &kept.id).await)
    }

    /// Reports whether the server has built a service's present image itself, as it does for a push.
    ///
    /// This machine may have an older base image, or other modes of its files. A build here would then
    /// replace an unchanged service, a database too, at each change between a CI job and a laptop.
    async fn is_built_on_server(&self, local: &Session, service: &Service) -> bool {
        let server = &self.session.client;
        let Ok(image) = server.images().inspect(&self.project.image_of(service)).await else {
            return false;
        };
        if local.client.images().inspect(&image.id).await.is_ok() {
            return false;
        }

        // Otherwise another client may have sent it. A server that does not tell is left alone.
        let record = application::find_record(self.session, &self.project.name).await;
        let (Ok(Some(record)), Ok(info)) = (record, server.get::<Info>("/info").await) else {
            return false;
        };
        let on_server = format!("@{}", info.name);
        record.releases.iter().any(|release| release.author.name.ends_with(&on_server))
    }

    /// Returns this machine's engine, if it should build for the session's, which is behind SSH.
    async fn local_builder(&self, service: &Service) -> Option<Rc<Session>> {
        let must_build_on_server =
            self.project.environment.get("ISOPOD_REMOTE_BUILD").is_some_and(|it| is_true(it));
        if !self.session.client.endpoint.is_ssh() || must_build_on_server {
            return None;
        }

        let client = Client::new(Endpoint::default_socket(), true, None);
        let architecture =
            async |client: &Client| client.get::<Version>("/version").await.map(|it| it.arch);
        let remote = architecture(&self.session.client).await.ok()?;
        let reason = match architecture(&client).await {
            Ok(local) if local == remote => {
                let directory = self.session.config_directory().to_owned();
                return Some(Rc::new(Session::new(
                    self.session.program.clone(),
                    client,
                    directory,
                )));
            }
            Ok(local) => format!("it is {remote}, and this machine is {local}"),
            Err(error) => format!("no engine runs here: {}", isopod_base::chain(&error)),
        };
        warn(format!("service {} is built on the server: {reason}", service.name));
        None
    }

    /// Sends the server the layers of a service's image that it lacks.
    async fn ship_from(&self, local: &Session, service: &Service, id: &str) -> Result<()> {
        let image = self.project.image_of(service);
        let tags = service.words("build.tags");
        let names = Vec::from_iter([&image].into_iter().chain(&tags).map(|name| with_tag(name)));
        let server = &self.session.client;
        let built = local.client.images().inspect(id).await?;
        let send = async |names: &[String]| {
            let sent = ship(&local.client, server, &built, names).await;
            sent.with_context(|| format!("send {image} to {}", server.endpoint))
        };

        let mut sent = send(&names).await?;
        if !self.record(service, &built.id).await
            && local.client.images().inspect(&image).await?.id != built.id
        {
            // Another build on this machine has taken the name, so its image was sent.
            sent += send(std::slice::from_ref(&built.id)).await?;
            self.record(service, &built.id).await;
        }

        let note = format!("Image {image}  Sent {}", isopod_base::units::human_size(sent));
        Console { quiet: self.quiet_build, ..Console::default() }.report(Event::Watch(&note));
        Ok(())
    }

    /// Builds a service's image, and returns its ID.
    async fn build_on(
        &self,
        session: &Rc<Session>,
        service: &Service,
        platforms: &[String],
        push: bool,
    ) -> Result<String> {
        let mut line = BuildLine::default();
        line.add_sources(self.project, service)?;
        line.add_settings(self.project, service);
        line.add("platform", (!platforms.is_empty()).then(|| platforms.join(",")));
        let id_file = line.temporary("")?;
        line.add("iidfile", [&id_file]);
        line.add("no-image-id", [true]);
        line.add("progress-on-stdout", [self.prints_on_stdout]);
        let purpose = match self.purpose {
            Purpose::Own => None,
            Purpose::Server => Some("server"),
            Purpose::Confined => Some("confined"),
        };
        line.add("purpose", purpose);
        line.add("push", push.then_some(true));
        line.words.extend(self.options.iter().cloned());
        line.words.push(service.text("build.context").unwrap_or(".").to_owned());
        match each::run(session, "build", line.words).await? {
            0 => std::fs::read_to_string(&id_file).context("read the ID of the image"),
            code => bail!("exit status {code}"),
        }
    }
}

impl ImageSource for Images<'_> {
    async fn pull(&self, image: &str, platform: &str) -> Result<(), BoxError> {
        let image = with_tag(image);
        let Err(error) = pull_image(self.session, &image, platform, !self.quiet_pull).await else {
            return Ok(());
        };
        match logins::pull(&self.session.client, &self.project.name, &image, platform).await? {
            logins::Pull::Done => Ok(()),
            logins::Pull::NoLogin => Err(error.into()),
        }
    }

    async fn build(&self, service: &Service) -> Result<(), BoxError> {
        // Of several platforms, a container needs only the engine's.
        let mut platforms = service.words("build.platforms");
        if platforms.len() > 1 || self.project.platform_of(service).is_some() {
            platforms = self.project.platform_of(service).map(str::to_owned).into_iter().collect();
        }

        Ok(self.provide(service, &platforms).await?)
    }
}

/// The part of an engine's version that matters for builds.
#[derive(serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Version {
    arch: String,
}

/// The arguments of `build`, and the temporary files that they name.
#[derive(Default)]
struct BuildLine {
    words: Vec<String>,
    files: Vec<NamedTempFile>,
}

impl BuildLine {
    fn add(&mut self, flag: &str, values: impl IntoIterator<Item = impl std::fmt::Display>) {
        self.words.extend(values.into_iter().map(|value| format!("--{flag}={value}")));
    }

    fn temporary(&mut self, content: &str) -> Result<String> {
        let mut file = NamedTempFile::new().context("create a temporary file")?;
        file.write_all(content.as_bytes()).context("write a temporary file")?;
        let path = file.path().display().to_string();
        self.files.push(file);
        Ok(path)
    }

    /// Adds the Dockerfile, secrets and additional contexts.
    fn add_sources(&mut self, project: &Project, service: &Service) -> Result<()> {
        let context = service.text("build.context").unwrap_or(".");
        let file = match (service.text("build.dockerfile_inline"), service.text("build.dockerfile"))
        {
            (Some(inline), _) => Some(self.temporary(inline)?),
            (None, Some(file)) if is_remote_context(context) => Some(file.to_owned()),
            (None, file) => {
                file.map(|file| std::path::Path::new(context).join(file).display().to_string())
            }
        };
        self.add("file", file);
        for grant in service.items("build.secrets") {
            let source = grant.get("source").and_then(Node::as_str).unwrap_or_default();
            let id = grant.get("target").and_then(Node::as_str).unwrap_or(source);
            let secret = project
                .secrets
                .get(source)
                .with_context(|| format!("undefined secret {source:?}"))?;
            let field = |name: &str| secret.get(name).and_then(Node::as_str);
            let path = match (field("file"), field("environment")) {
                (Some(file), _) => project.directory.join(file).display().to_string(),
                (_, Some(variable)) => {
                    let value = project.environment.get(variable);
                    self.temporary(value.with_context(|| {
                        format!("{}: the variable {variable:?} is not set", secret.place)
                    })?)?
                }
                _ => bail!("{}: a build secret needs file or environment", secret.place),
            };
            self.add("secret", [format!("id={id},src={path}")]);
        }
        for (name, value) in service.labels("build.additional_contexts") {
            let other = value.strip_prefix("service:").and_then(|other| project.service(other));
            let value = other.map_or(value.clone(), |other| {
                format!("docker-image://{}", project.image_of(other))
            });
            self.add("build-context", [format!("{name}={value}")]);
        }
        Ok(())
    }

    fn add_settings(&mut self, project: &Project, service: &Service) {
        let pair = |(name, value): (String, String)| format!("{name}={value}");
        let on = |path: &str| service.at(path).and_then(Node::as_bool).filter(|on| *on);
        self.add("tag", [project.image_of(service)]);
        for (flag, field) in [
            ("tag", "build.tags"),
            ("cache-from", "build.cache_from"),
            ("cache-to", "build.cache_to"),
            ("allow", "build.entitlements"),
            ("no-cache-filter", "build.no_cache_filter"),
        ] {
            self.add(flag, service.words(field));
        }
        self.add("build-arg", service.pairs("build.args").into_iter().map(pair));
        self.add("label", service.labels("build.labels").into_iter().map(pair));
        self.add(
            "label",
            [
                format!("{}={}", labels::PROJECT, project.name),
                format!("{}={}", labels::SERVICE, service.name),
            ],
        );
        self.add("provenance", service.text("build.provenance"));
        self.add("sbom", service.text("build.sbom"));
        self.add("target", service.text("build.target"));
        self.add("network", service.text("build.network"));
        self.add("shm-size", service.at("build.shm_size").and_then(Node::as_int));
        self.add("no-cache", on("build.no_cache"));
        self.add("pull", on("build.pull"));
        self.add("allow", on("build.privileged").map(|_| "security.insecure"));
        self.add(
            "add-host",
            service.words("build.extra_hosts").iter().map(|host| host.replacen('=', ":", 1)),
        );
        let agents = service.labels("build.ssh").into_iter();
        self.add(
            "ssh",
            agents.map(|(id, socket)| if socket.is_empty() { id } else { pair((id, socket)) }),
        );
        for (name, limit) in service.at("build.ulimits").map(Node::entries).unwrap_or_default() {
            let number = |field| limit.get(field).and_then(Node::as_int).unwrap_or_default();
            self.add("ulimit", [format!("{name}={}:{}", number("soft"), number("hard"))]);
        }
    }
}
