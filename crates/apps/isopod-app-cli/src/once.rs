//! `compose run`: one more container of a service, with another command, for one use.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::rc::Rc;

use anyhow::{Context, Result, anyhow, ensure};
use isopod_app_cluster::{Exec, Overrides, run_one_off};
use isopod_app_commands::flags::{CLUSTER, IMAGE_FLAGS, NO_DEPS, ORPHANS, PROJECT};
use isopod_base::id;
use isopod_client::api::apps::{Lookup, Place};
use isopod_compose::{Project, Service, UpOptions, labels, ordered, split_command};
use isopod_compose_executor::{
    ContainerSpec, container_spec, create_container, ensure_images, plan_up, read_env_files,
    remove_copies, start_container,
};
use isopod_docker_cli::args::{Flag, Parsed, boolean, list, switch_on, text};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::container::{bind_specs, published};
use isopod_docker_cli::output::stdout;
use isopod_docker_cli::session::Session;
use isopod_docker_cli::terminal::stdin_is_terminal;
use isopod_docker_types::{ContainerConfig, HostConfig, Mount, RestartPolicy};

use super::application;
use super::build::{Images, image_options};
use super::cluster::{self, ClusterProject};
use super::console::{Console, warn};
use super::each;
use super::project::{load, removes_orphans};

static FLAGS: &[Flag] = &[
    list("cap-add", ' ', "Add a Linux capability"),
    list("cap-drop", ' ', "Drop a Linux capability"),
    boolean("detach", 'd', "Run in the background and print the container's name"),
    text("entrypoint", ' ', "Override the entrypoint"),
    list("env", 'e', "Environment variable: NAME=VALUE, or NAME to pass it through"),
    list("env-from-file", ' ', "Read the container's environment variables from a file"),
    switch_on("interactive", 'i', "Keep standard input open"),
    list("label", 'l', "Label: NAME=VALUE"),
    list("labels", ' ', "Same as --label"),
    text("name", ' ', "Name of the container"),
    boolean("no-tty", 'T', "Do not allocate a TTY"),
    list("publish", 'p', "Publish a port: [[IP:]PORT:]PORT[/PROTOCOL]"),
    boolean("quiet", 'q', "Hide the progress"),
    boolean("rm", ' ', "Remove the container when it exits"),
    boolean("service-ports", 'P', "Publish the service's ports"),
    boolean("tty", 't', "Allocate a TTY (default: only when run from a terminal)"),
    boolean("use-aliases", ' ', "Use the service's network aliases"),
    text("user", 'u', "User: NAME|UID[:GROUP|GID]"),
    list("volume", 'v', "Mount: SOURCE:PATH[:OPTIONS]"),
    list("volumes", ' ', "Same as --volume"),
    text("workdir", 'w', "Working directory"),
];

pub(super) static RUN: Command = Command {
    names: &["compose run"],
    usage: "[OPTIONS] SERVICE [COMMAND] [ARG...]",
    summary: "Run a one-off command in a new container of a service",
    details: "Dependencies are started first. The service's ports are not published, \
              so that this\ncontainer and the service's own can run side by side.",
    examples: &[
        ("compose run --rm web sh", "Open a shell in the service's environment"),
        ("compose run --rm -e DEBUG=1 web make test", "Run tests with an extra variable"),
    ],
    flags: &[FLAGS, NO_DEPS, IMAGE_FLAGS, ORPHANS, PROJECT, CLUSTER],
    operands: Operands::AtLeast(1),
    operand_ends_flags: true,
    run: |session, flags| Box::pin(run(session, flags)),
    ..Command::DEFAULT
};

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (name, command) = flags.operands.split_first().expect("one operand or more");
    let attaches_input = !flags.off("interactive") && !flags.on("detach");
    ensure!(
        !(has_tty(&flags) && attaches_input) || stdin_is_terminal(),
        "cannot attach stdin to a TTY-enabled container because stdin is not a terminal"
    );

    let (project, services) = match load(&session, &flags, std::slice::from_ref(name)).await {
        Ok(loaded) => loaded,
        Err(error) => {
            let found = cluster::find_without_file(&session, &flags, error).await?;
            return run_on_cluster(&session, &flags, &found).await;
        }
    };
    let service = project.services.get(name).with_context(|| format!("no such service: {name}"))?;
    if let Some(found) = cluster::find_loaded(&session, &flags, &project).await? {
        return run_on_cluster(&session, &flags, &found).await;
    }

    let mut console = Console::new(&flags);
    console.quiet |= flags.on("quiet");
    let mut executor = console.executor(&session, &project, &flags)?;
    // Here `--volumes` mounts them, and is not the switch of `down`.
    executor.remove_volumes = false;
    let released = released_images(&session, &flags, &project, service).await?;
    let is_released = !released.ids.is_empty();
    let is_guarded = application::is_guarded(&session, &project.name).await?;
    executor.supervision.image_ids = released.ids;
    let options = UpOptions {
        services,
        no_deps: flags.on("no-deps") || released.skips_dependencies,
        no_recreate: is_released || is_guarded,
        remove_orphans: removes_orphans(&project, &flags),
        prepare: true,
        ..UpOptions::default()
    };
    if is_guarded {
        check_on_server(&session, &project, name, &options).await?;
    }
    let images = Images::new(&session, &project, &flags);
    ensure_images(
        &executor,
        &ordered(&project, &options.services, options.no_deps),
        &image_options(&flags)?,
        &images,
    )
    .await?;
    executor.execute(&plan_up(&executor, &options, false).await?).await?;

    let mut spec = container_spec(&executor, service, 1, &[]).await?;
    override_config(&mut spec.request.config, &project, &flags, command)?;
    override_host(spec.request.host_config.get_or_insert_default(), &project, &flags)?;
    if !flags.on("use-aliases") {
        remove_aliases(&mut spec);
    }
    let generated = || format!("{}-{name}-run-{}", project.name, &id::full()[..12]);
    let container = flags.get("name").map_or_else(generated, str::to_owned);
    let interactive = spec.request.config.attach_stdin;
    let own_volumes = spec.own_volumes();
    create_container(&executor, service, &container, spec).await?;
    crate::site::note_action(&session, &flags, "run", &project.name, Place::Engine).await;
    if flags.on("detach") {
        start_container(&executor, &container).await?;
        writeln!(stdout(), "{container}").context("write to standard output")?;
        return Ok(0);
    }

    let words =
        vec!["--attach".to_owned(), format!("--interactive={interactive}"), container.clone()];
    let mut attached = std::pin::pin!(each::run(&session, "start", words));
    let has_hooks = service.at("post_start").is_some();

    // As in Compose, a failed hook is reported once the command has ended.
    let (code, hooks) = tokio::select! {
        code = &mut attached => (code, Ok(())),
        hooks = executor.post_start_when_started(&container), if has_hooks => (attached.await, hooks),
    };

    // This leaves the volumes of a container that still exists.
    if let Err(error) = remove_copies(&session.client, own_volumes).await {
        warn(format!("cannot remove the container's secrets: {}", isopod_base::chain(&error)));
    }
    let code = code?;
    hooks?;
    Ok(code)
}

/// Fails if `run` would use half-replaced data of a server's application, or change its services.
async fn check_on_server(
    session: &Session,
    project: &Project,
    name: &str,
    options: &UpOptions,
) -> Result<()> {
    // Beside a release, a tool may use the data. Without one, nothing shows that these files fit that.
    let record = application::current_record(session, &project.name).await?;
    let is_down = record.is_none_or(|it| it.current.is_none());
    let mut started = ordered(project, &options.services, options.no_deps);
    started.retain(|service| match service.name == name {
        true => is_down && application::has_mounts(service),
        false => service.scale() > 0,
    });
    let advice = "deploy it first, or add --no-deps";
    let record = application::check_startable(session, &project.name, &started, advice).await?;

    let Some(current) = record.current_release() else { return Ok(()) };
    for service in current.services.keys() {
        ensure!(
            !options.remove_orphans || project.service(service).is_some(),
            "--remove-orphans would remove {service} outside a release: use `up` for that"
        );
    }
    Ok(())
}

/// Reports whether the container gets a TTY: as a flag says, or else if a user is at a terminal.
fn has_tty(flags: &Parsed) -> bool {
    if flags.on("no-tty") || flags.off("tty") {
        return false;
    }
    flags.on("tty") || flags.off("no-tty") || stdin_is_terminal() && stdout().is_terminal()
}

/// The images of the running release, which take the place of builds and pulls.
#[derive(Default)]
struct ReleasedImages {
    /// Their IDs, by service.
    ids: BTreeMap<String, String>,
    skips_dependencies: bool,
}

/// Returns the images of the running release, unless the files are what the user means.
///
/// On a server, the files may be a laptop's unreleased ones, and an image's name another environment's. After a
/// failure or a rollback, both are those of a release that the user has given up, and starting the
/// dependencies from them would deploy it again.
async fn released_images(
    session: &Session,
    flags: &Parsed,
    project: &Project,
    service: &Service,
) -> Result<ReleasedImages> {
    let Lookup::Known(application) = session.client.apps().find(&project.name).await? else {
        return Ok(ReleasedImages::default());
    };
    let has_returned = application::has_returned(&application);
    let is_wanted =
        !flags.on("build") && (has_returned || application.was_sent || application.is_guarded());
    let Some(current) = application.current_release().filter(|_| is_wanted) else {
        return Ok(ReleasedImages::default());
    };

    let mut ids = BTreeMap::new();
    for other in project.services.values() {
        // A tool of an inactive profile is in no release, and often shares the image of a service that is.
        let name = project.image_of(other);
        let by_name = || current.services.values().find(|it| it.image == name);
        let found = current.services.get(&other.name).or_else(by_name);
        let id = found.map(|it| it.image_id.clone()).filter(|id| !id.is_empty());
        ids.extend(id.map(|id| (other.name.clone(), id)));
    }

    let (name, number) = (&service.name, current.number);
    let is_pinned = ids.contains_key(name);
    ensure!(
        is_pinned || service.at("build").is_none() || !session.client.endpoint.is_ssh(),
        "release {number} has no image for {name}: add --build to build one from the files here"
    );
    if is_pinned && has_returned {
        warn(format!(
            "using the image of release {number}, which runs, and starting no dependency; --build uses the files"
        ));
    } else if let Some(released) = current.services.get(name)
        && service.text("image").is_some_and(|image| image != released.image)
        && service.at("build").is_none()
    {
        warn(format!(
            "using {}, the image of release {number}; --build uses the file's",
            released.image
        ));
    } else if is_pinned && flags.given("pull") {
        warn(format!("using the image of release {number}; --pull needs --build"));
    }
    Ok(ReleasedImages { ids, skips_dependencies: is_pinned && has_returned })
}

/// Runs the command in a new pod of the service's deployed release.
async fn run_on_cluster(session: &Session, flags: &Parsed, found: &ClusterProject) -> Result<i32> {
    const UNSUPPORTED: [&str; 14] = [
        "build",
        "cap-add",
        "cap-drop",
        "detach",
        "label",
        "labels",
        "name",
        "publish",
        "pull",
        "remove-orphans",
        "service-ports",
        "use-aliases",
        "volume",
        "volumes",
    ];
    cluster::refuse(flags, &UNSUPPORTED)?;

    let (service, command) = flags.operands.split_first().context("expected a service")?;
    let has_input = !flags.off("interactive");
    let exec = Exec { service, command, has_input, has_terminal: has_tty(flags) };
    let overrides = Overrides {
        entrypoint: flags.get("entrypoint"),
        user: flags.get("user"),
        working_directory: flags.get("workdir"),
        environment: variables(&found.project, flags)?.into_iter().collect(),
    };
    crate::site::note_action(session, flags, "run", &found.project.name, found.deployed.place())
        .await;
    cluster::run(run_one_off(&found.deployed, exec, &overrides)).await
}

/// Returns the variables of `--env-from-file` and `--env`.
fn variables(project: &Project, flags: &Parsed) -> Result<BTreeMap<String, String>> {
    let mut variables =
        read_env_files(flags.list("env-from-file").iter().map(Into::into).collect())?;
    variables.extend(flags.list("env").iter().filter_map(
        |variable| match variable.split_once('=') {
            Some((name, value)) => Some((name.to_owned(), value.to_owned())),
            None => Some((variable.clone(), project.environment.get(variable)?.clone())),
        },
    ));
    Ok(variables)
}

fn override_config(
    config: &mut ContainerConfig,
    project: &Project,
    flags: &Parsed,
    command: &[String],
) -> Result<()> {
    if let Some(entrypoint) = flags.get("entrypoint") {
        let words = split_command(entrypoint)
            .map_err(|reason| anyhow!("invalid --entrypoint: {reason}"))?
            .words;
        // One empty word resets the image's entrypoint.
        config.entrypoint = Some(if words.is_empty() { vec![String::new()] } else { words }.into());
        config.cmd = None;
    }
    if !command.is_empty() {
        config.cmd = Some(command.to_vec().into());
    }
    let variables = variables(project, flags)?;
    config.env.retain(|known| !variables.contains_key(known.split('=').next().unwrap_or_default()));
    config.env.extend(variables.iter().map(|(name, value)| format!("{name}={value}")));
    for label in flags.list("label").iter().chain(flags.list("labels")) {
        let (name, value) = label.split_once('=').unwrap_or((label, ""));
        config.labels.insert(name.to_owned(), value.to_owned());
    }
    config.labels.insert(labels::ONE_OFF.to_owned(), "True".to_owned());
    for (flag, field) in [("user", &mut config.user), ("workdir", &mut config.working_dir)] {
        if let Some(text) = flags.get(flag) {
            text.clone_into(field);
        }
    }
    // A detached shell must not find its input closed: it would exit at once.
    config.open_stdin = !flags.off("interactive");
    config.attach_stdin = config.open_stdin && !flags.on("detach");
    config.stdin_once = config.attach_stdin;
    config.tty = has_tty(flags);
    if !flags.on("service-ports") {
        config.exposed_ports.clear();
    }
    Ok(())
}

fn override_host(host: &mut HostConfig, project: &Project, flags: &Parsed) -> Result<()> {
    host.auto_remove = flags.on("rm");
    host.restart_policy = RestartPolicy::default();
    if !flags.on("service-ports") {
        host.port_bindings.clear();
        host.publish_all_ports = false;
    }
    for (port, bindings) in published(flags.list("publish"))? {
        host.port_bindings
            .entry(port)
            .or_default()
            .get_or_insert_default()
            .extend(bindings.unwrap_or_default());
    }
    for volume in flags.list("volume").iter().chain(flags.list("volumes")) {
        let Some((source, rest)) = volume.split_once(':') else {
            host.mounts.retain(|mount| mount.target != *volume);
            host.mounts.push(Mount {
                kind: "volume".to_owned(),
                target: volume.clone(),
                ..Mount::default()
            });
            continue;
        };
        let target = rest.split(':').next().map(Path::new);
        host.mounts.retain(|mount| Some(Path::new(&mount.target)) != target);
        let declared = project.volumes.get(source).and_then(|volume| volume.get("name")?.as_str());
        host.binds.extend(bind_specs(&[format!("{}:{rest}", declared.unwrap_or(source))])?);
    }
    host.cap_add.extend_from_slice(flags.list("cap-add"));
    host.cap_drop.extend_from_slice(flags.list("cap-drop"));
    Ok(())
}

/// Keeps lookups of the service from resolving to this container.
fn remove_aliases(spec: &mut ContainerSpec) {
    let first =
        spec.request.networking_config.iter_mut().flat_map(|all| all.endpoints_config.values_mut());
    let all = first.flatten().chain(spec.more_networks.iter_mut().map(|(_, endpoint)| endpoint));
    for endpoint in all {
        endpoint.aliases.clear();
        // A fixed address belongs to the service's own container.
        endpoint.ipam_config = None;
    }
}
