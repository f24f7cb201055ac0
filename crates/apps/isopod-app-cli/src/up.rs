//! `up` and `compose create`.

mod defaults;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::Change;
use isopod_app_checkout::{Lineage, Provenance, Unfetched, Upload};
use isopod_app_cluster::{Address, UpRequest};
use isopod_app_commands::flags::{
    ACCEPT, BACKUP, CLUSTER, CLUSTER_UP, CLUSTER_WITH_SHORT_FORMS, CREATE_FLAGS, DRY_RUN,
    IMAGE_FLAGS, NO_DEPS, ORPHANS, PROJECT, PROJECT_WITH_SHORT_FORMS, REHEARSE, TIMEOUT, WAITING,
    is_cluster_requested, lookup, parse_scale,
};
use isopod_app_commands::{first_up, lifecycle};
use isopod_app_server::Releaser;
use isopod_app_service::{ensure_same_variables, logins};
use isopod_client::Endpoint;
use isopod_client::api::apps::{self, Application, Commit, Place, StoredVariables};
use isopod_compose::{Plan, Project, Service, UpOptions, ordered};
use isopod_compose_executor::{
    Error, Executor, ImageAction, ProjectFiles, ProjectLookup, Watcher, create_early,
    ensure_images, plan_images, plan_up, routes, stop_dependents_first,
};
use isopod_docker_cli::args::{Flag, Parsed, boolean, list, reparse, spell, text};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{stderr, stdout};
use isopod_docker_cli::session::Session;
use isopod_transaction::review;

use self::defaults::with_build;
pub(super) use self::defaults::{as_deployment, is_attached};
use super::build::{ClusterBuilder, Images, Purpose, image_options};
use super::console::{Console, warn};
use super::foreground::Foreground;
use super::git::{self, Checkout};
use super::project::{DataRule, Loaded, load, named, prepare, removes_orphans};
use super::release::Draft;
use super::{
    application, cluster, https, install, named_files, passwords, promote, ps, pushed, site,
};

static UP_FLAGS: &[Flag] = &[
    boolean("detach", 'd', "Run containers in the background"),
    boolean("existing", ' ', "Fail unless the application is deployed there already"),
    boolean("no-start", ' ', "Create containers without starting them"),
    boolean("watch", 'w', "Update services when their source files change"),
    boolean("abort-on-container-exit", ' ', "Stop all containers when one exits"),
    boolean("abort-on-container-failure", ' ', "Stop all containers when one fails"),
    list("attach", ' ', "Show the logs of this service only (repeatable)"),
    boolean("attach-dependencies", ' ', "Show the logs of dependencies too"),
    list("no-attach", ' ', "Hide the logs of this service (repeatable)"),
    boolean("timestamps", ' ', "Show timestamps"),
    boolean("no-color", ' ', "Ignored: the output has no color"),
    boolean("menu", ' ', "Ignored: there is no interactive menu"),
    text(
        "exit-code-from",
        ' ',
        "Return this service's exit code; implies --abort-on-container-exit",
    ),
    boolean("no-log-prefix", ' ', "Do not prefix log lines with the container's name"),
];

/// Pairs of flags that contradict each other.
const CONFLICTS: [(&str, &[&str]); 5] = [
    ("no-recreate", &["force-recreate", "always-recreate-deps", "renew-anon-volumes"]),
    ("no-build", &["build", "watch"]),
    (
        "detach",
        &["abort-on-container-exit", "abort-on-container-failure", "exit-code-from", "watch"],
    ),
    ("wait", &["abort-on-container-exit", "abort-on-container-failure", "exit-code-from", "watch"]),
    ("no-start", &["watch"]),
];

static UP_TABLES: &[&[Flag]] = &[
    UP_FLAGS,
    isopod_docker_cli::proxy::ACME_FLAGS,
    NO_DEPS,
    WAITING,
    CREATE_FLAGS,
    IMAGE_FLAGS,
    ORPHANS,
    TIMEOUT,
    PROJECT_WITH_SHORT_FORMS,
    DRY_RUN,
    git::FLAGS,
    install::FLAGS,
    BACKUP,
    REHEARSE,
    ACCEPT,
    CLUSTER_WITH_SHORT_FORMS,
    CLUSTER_UP,
];

pub(super) static UP: Command = Command {
    names: &["up"],
    usage: "[OPTIONS] [DIR|GIT-URL|-] [SERVICE...]",
    summary: "Create and start the services of a compose file",
    details: "Reads compose.yaml (or docker-compose.yml, or a lone Dockerfile) in DIR or here, builds \
              and pulls what is missing, and starts services in the order of their dependencies. \
              Unchanged containers are left alone. With -d or --wait, the engine runs the release: \
              it goes on if this command is interrupted, and returns to the last good release if \
              it fails. With --host ssh://USER@HOST, --cluster or a Git URL, --build and --wait are \
              implied. A folder of Kubernetes manifests runs on the cluster, and an image is built if a \
              folder with its name holds a Dockerfile. The local cluster is started if needed.",
    examples: &[
        ("up -d", "Start the project in the current directory in the background"),
        ("up -d --wait shop", "Start the project in shop/ and wait until it is healthy"),
        ("up --host ssh://me@server", "Build here, and deploy to a server"),
        ("up --watch-git https://example.com/shop.git#main", "Deploy each commit of a branch"),
        ("up -p shop - <shop.tar", "Deploy a project from a tar archive, as over ssh"),
        ("up --wait --backup", "Save the data first, for `rollback --data`"),
        ("up --cluster", "Run the project on the cluster"),
        ("up --dry-run", "Print the plan, or with --cluster the manifests"),
        ("up -d --scale web=3", "Run three replicas of a service"),
    ],
    flags: UP_TABLES,
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(up(session, flags, Mode::Release)),
    ..Command::DEFAULT
};

pub(super) static COMPOSE_UP: Command = Command {
    names: &["compose up"],
    usage: "[OPTIONS] [DIR|GIT-URL] [SERVICE...]",
    summary: "Create and start the services of a compose file, as docker compose does",
    details: "Takes the flags of `up`, but changes the containers from here, and leaves them as \
              they are after a failure. With --host ssh://USER@HOST, a Git URL or a server's application, it is `up`.",
    examples: &[("compose up -d", "Start the project in the current directory in the background")],
    flags: UP_TABLES,
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(up(session, flags, Mode::Compose)),
    ..Command::DEFAULT
};

/// The command, which decides who changes the containers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// `compose create`
    Create,
    /// `compose up`: this client.
    Compose,
    /// `up`: the engine, if it can and the command does not stay attached.
    Release,
}

pub(super) static CREATE: Command = Command {
    names: &["compose create"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Create the containers of services without starting them",
    examples: &[("compose create", "Create all containers of a project")],
    flags: &[CREATE_FLAGS, IMAGE_FLAGS, ORPHANS, TIMEOUT, PROJECT, DRY_RUN, ACCEPT, CLUSTER],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(run(session, flags, Mode::Create, Origin::Checkout)),
    ..Command::DEFAULT
};

pub(super) static SCALE: Command =
    lifecycle::SCALE.with_action(|session, flags| Box::pin(rescale(session, flags)));

async fn rescale(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let terms = lifecycle::scale_terms(&flags)?;
    let loaded = load(&session, &flags, &Vec::from_iter(terms.replicas.keys().cloned())).await;
    // A project on the cluster needs no file.
    let name = match loaded.as_ref().map_err(anyhow::Error::downcast_ref) {
        Ok((project, _)) => &project.name,
        Err(Some(Error::NoComposeFile { name: Some(name), .. })) => name,
        Err(_) => return loaded.map(|_| 0),
    };

    let site = site::open(&session, &flags, name)?;
    let record = site.app().await?.map(Application::from).unwrap_or_default();
    let change = Change::Scale(terms);
    if matches!(record.place, Place::Cluster { .. }) {
        return site.change(site.request(change)).await.map(|_| 0);
    }

    let (project, services) = loaded?;
    let options = UpOptions {
        services,
        scale: scale(&project, &flags.operands)?,
        no_recreate: true,
        no_deps: flags.on("no-deps"),
        ..UpOptions::default()
    };
    // The files and the images' names may be those of a release that was given up. What only
    // `compose up` has made keeps Compose's behaviour.
    let is_scaled_by_server = record.current_release().is_some_and(|release| {
        (release.origin != apps::Origin::Adopted || application::has_returned(&record))
            && options.scale.keys().all(|name| release.services.contains_key(name))
    });
    if is_scaled_by_server {
        return site.change(site.request(change)).await.map(|_| 0);
    }
    if application::is_guarded(&session, &project.name).await? {
        let services = to_run(&project, &options);
        application::check_startable(&session, &project.name, &services, "use `up --scale`")
            .await?;
    }

    let console = Console::new(&flags);
    let executor = console.executor(&session, &project, &flags)?;
    let images = Images::new(&session, &project, &flags);
    let place = application::place(&session, &project.name).await?;
    ensure_images(&executor, &to_run(&project, &options), &image_options(&flags)?, &images).await?;

    let _lock = application::lock(&session, &project.name, "compose scale").await?;
    application::check_not_moved(&session, &project.name, &place).await?;
    executor.execute(&plan_up(&executor, &options, false).await?).await?;
    Ok(0)
}

async fn up(session: Rc<Session>, flags: Parsed, mode: Mode) -> Result<i32> {
    let checkout = Checkout::of(&session, &flags)?;
    let flags = match mode {
        Mode::Release => cluster::follow_manifests(&session, flags, UP.flags)?,
        Mode::Compose | Mode::Create => flags,
    };
    let session = if flags.on("cluster") { cluster::node_session(session)? } else { session };

    // A cluster's user need have no right to the engine.
    if !flags.on("cluster") || flags.on("install") {
        install::ensure_engine(&session, &flags).await?;
    }
    let mut words = spell(&flags, UP.flags);
    words.retain(|word| word.split('=').next() != Some("--install"));
    let flags = reparse(UP.flags, &words, flags.operands.clone())?;

    if let Some(checkout) = checkout {
        return checkout.up(&session, &flags).await;
    }
    if let Some(code) = pushed::up(&session, &flags).await? {
        return Ok(code);
    }
    // Docker has no --host after the command, so no script expects that form to stay attached.
    if flags.given("host") && session.client.endpoint.is_ssh() {
        return deploy(session, as_deployment(&flags)?, Mode::Release, Origin::Checkout).await;
    }
    // The server's image is that of the last release, and so has the old code.
    let is_remote = !matches!(session.client.endpoint, Endpoint::Unix(_));
    let flags = if is_remote && mode == Mode::Release { with_build(&flags)? } else { flags };
    deploy(session, flags, mode, Origin::Checkout).await
}

/// A project that was pushed or fetched, and is in no checkout of the user's.
#[derive(Clone, Copy)]
pub(super) struct Sent<'a> {
    /// The top of its files.
    pub(super) tree: &'a Path,
    pub(super) commit: Option<&'a Commit>,
    /// As in [`Lineage`]. Only a Git push has them.
    pub(super) ancestors: &'a [String],
    pub(super) unfetched: &'a Unfetched,
    /// The variables with which a limited key's project was checked. With others it might do what
    /// the key may not.
    pub(super) checked_variables: Option<&'a StoredVariables>,
}

/// The way by which a project's files have come.
#[derive(Clone, Copy)]
pub(super) enum Origin<'a> {
    /// They are the user's own.
    Checkout,
    Sent(Sent<'a>),
    /// A client has uploaded them, and this process is the worker of its operation.
    Uploaded(Uploaded<'a>),
}

/// The files of an operation, and the way to its release.
#[derive(Clone, Copy)]
pub(super) struct Uploaded<'a> {
    pub(super) upload: &'a Upload,
    pub(super) releaser: &'a dyn Releaser,
    /// As in [`Sent`].
    pub(super) checked_variables: Option<&'a StoredVariables>,
}

impl<'a> Origin<'a> {
    fn sent(self) -> Option<Sent<'a>> {
        match self {
            Self::Sent(sent) => Some(sent),
            Self::Checkout | Self::Uploaded(..) => None,
        }
    }

    pub(super) fn upload(self) -> Option<&'a Upload> {
        match self {
            Self::Uploaded(uploaded) => Some(uploaded.upload),
            Self::Checkout | Self::Sent(_) => None,
        }
    }

    pub(super) fn provenance(self) -> Provenance {
        match self {
            Self::Checkout => Provenance::Checkout,
            Self::Sent(sent) => {
                let lineage = Lineage { ancestors: sent.ancestors.to_vec(), ..Lineage::default() };
                Provenance::Sent(sent.commit.cloned(), lineage, sent.unfetched.clone().into())
            }
            Self::Uploaded(uploaded) => Provenance::Uploaded(uploaded.upload.clone().into()),
        }
    }

    fn releaser(self) -> Option<&'a dyn Releaser> {
        match self {
            Self::Uploaded(uploaded) => Some(uploaded.releaser),
            Self::Checkout | Self::Sent(_) => None,
        }
    }

    fn read_files(self, flags: &Parsed) -> ProjectFiles {
        let shell = self.upload().map(|upload| upload.shell.clone());
        ProjectFiles::read(&ProjectLookup { shell, ..lookup(flags, &flags.operands) }, None)
    }

    /// The checks of a limited key have made the passwords already.
    fn makes_passwords(self, mode: Mode) -> bool {
        mode == Mode::Release && self.checked_variables().is_none()
    }

    /// Returns the purpose of its builds, if they are for a server.
    fn purpose(self) -> Purpose {
        if self.checked_variables().is_some() { Purpose::Confined } else { Purpose::Server }
    }

    fn checked_variables(self) -> Option<&'a StoredVariables> {
        match self {
            Self::Checkout => None,
            Self::Sent(Sent { checked_variables, .. })
            | Self::Uploaded(Uploaded { checked_variables, .. }) => checked_variables,
        }
    }
}

/// Brings a project up on the engine or the cluster.
pub(super) async fn deploy(
    session: Rc<Session>,
    flags: Parsed,
    mode: Mode,
    origin: Origin<'_>,
) -> Result<i32> {
    if !is_cluster_requested(&flags)? {
        return run(session, flags, mode, origin).await;
    }

    let address = cluster::address(&session, &flags)?;
    // Only a user's own files and an administrator's push may be manifests.
    let may_be_manifests = origin.upload().is_none() && origin.checked_variables().is_none();
    if may_be_manifests && !isopod_app_cluster::names_project(&flags) {
        cluster::refuse_for_manifests(&flags, UP.flags)?;
        let provenance = origin.provenance();
        return cluster::run(isopod_app_cluster::apply_manifests(&address, &flags, &provenance))
            .await;
    }

    cluster::refuse_others(&flags, UP.flags)?;
    // The cluster's code reads the files again, which a pipe does not allow.
    let named = [flags.list("file"), flags.list("env-file")].concat();
    if origin.makes_passwords(mode) && named.iter().all(|path| Path::new(path).is_file()) {
        let files = origin.read_files(&flags);
        // The cluster stores the passwords, and a first deployment has yet to start it.
        if !files.passwords().is_empty() && !flags.on("dry-run") {
            Box::pin(isopod_app_cluster::start(&address)).await?;
        }
        passwords::generate(&session, &flags, &files, origin.releaser()).await?;
    }
    run_on_cluster(session, flags, address, origin).await
}

async fn run_on_cluster(
    session: Rc<Session>,
    flags: Parsed,
    address: Address,
    origin: Origin<'_>,
) -> Result<i32> {
    let own_flags = Parsed::with_operands(&flags, Vec::new());
    let builder = Box::new(ClusterBuilder { session, flags: own_flags, purpose: origin.purpose() });
    let request = UpRequest::new(address, &flags, origin.provenance(), builder);
    cluster::run(isopod_app_cluster::deploy(&request.checked_with(origin.checked_variables())))
        .await
}

/// Loads the project, and brings it up where it belongs.
async fn run(
    session: Rc<Session>,
    mut flags: Parsed,
    mut mode: Mode,
    origin: Origin<'_>,
) -> Result<i32> {
    let checkout = origin.sent().map(|it| it.tree);
    let provenance = origin.provenance();

    let mut files = origin.read_files(&flags);
    // Only a release is reviewed. An engine that does not answer is reported once the files have loaded.
    let is_guarded = match files.name() {
        Some(name) => application::is_guarded(&session, name).await,
        None => Ok(false),
    };
    if mode == Mode::Compose && matches!(is_guarded, Ok(true)) {
        mode = Mode::Release;
    }

    let is_from_laptop = mode == Mode::Release
        && matches!(origin, Origin::Checkout)
        && session.client.endpoint.is_ssh();
    // Standard input cannot be read twice.
    let reads_input = flags.list("file").iter().any(|file| file == "-");
    if is_from_laptop
        && !reads_input
        && let Some(recalled) = named_files::recall(&session, &flags, &files).await?
    {
        flags = recalled;
        files = origin.read_files(&flags);
    }
    if origin.makes_passwords(mode) {
        passwords::generate(&session, &flags, &files, origin.releaser()).await?;
    }
    let name = files.name().map(str::to_owned);
    let read = files.load_on(&session.client).await;
    if let Ok(read) = &read {
        check_flags(&read.found.project, &flags)?;
    }

    // The files may fail to load only because their variables are stored on the cluster.
    let may_be_on_cluster = !flags.off("cluster");
    let is_create = mode == Mode::Create;
    if let Some(name) = name
        && (read.is_ok() || may_be_on_cluster)
    {
        let followed = cluster::follow_up(&session, &flags, &named(name), is_create).await;
        match followed {
            Ok(Some(address)) => return run_on_cluster(session, flags, address, origin).await,
            // A fault of the files is the better message.
            Err(error) if read.is_ok() => return Err(error),
            Ok(None) | Err(_) => {}
        }
    }

    let read = read?;
    let is_guarded = is_guarded?;
    // A generator that has failed leaves such a file, and `--remove-orphans` would remove everything.
    ensure!(!read.found.project.services.is_empty(), "no service selected");
    if is_from_laptop || is_guarded || !matches!(origin, Origin::Checkout) {
        provenance.check_fetched(&read.found.project, !flags.on("no-build"))?;
    }
    if is_from_laptop || !matches!(origin, Origin::Checkout) {
        provenance.check_copies(&read.found.project)?;
    }
    if let Some(checked) = origin.checked_variables() {
        ensure_same_variables(&read.found.project.name, checked, &read.source.stored)?;
    }
    if flags.on("existing") {
        application::check_deployed(&session, &read.found.project.name).await?;
    }

    let rule = match origin.upload() {
        Some(upload) => DataRule::Uploaded(upload),
        None if mode == Mode::Release || is_guarded => DataRule::Application,
        None => DataRule::Checkout,
    };
    let loaded = prepare(&session, &flags, read, checkout, rule).await?;
    let name = &loaded.project.name;
    let is_first = is_from_laptop
        && application::current_record(&session, name)
            .await?
            .is_none_or(|it| first_up::is_first(&it.releases));

    let own_flags = Parsed::with_operands(&flags, Vec::new());
    let code = run_on_engine(Rc::clone(&session), flags, mode, &loaded, origin, is_guarded).await?;
    if is_first && code == 0 {
        let site =
            site::Site::new(site::Router::to_engine(&session, &own_flags)?, &own_flags, name);
        Box::pin(first_up::conclude(&site, &session.client.endpoint.to_string())).await;
    }
    Ok(code)
}

/// Checks a project, provides its images, and changes its containers or lets the engine do that.
async fn run_on_engine(
    session: Rc<Session>,
    flags: Parsed,
    mode: Mode,
    loaded: &Loaded,
    origin: Origin<'_>,
    is_guarded: bool,
) -> Result<i32> {
    let checkout = origin.sent().map(|it| it.tree);
    let project = &loaded.project;
    let options = up_options(loaded, &flags, mode)?;
    let (sender, started) = tokio::sync::mpsc::unbounded_channel();
    let console = Console { started: Some(sender), ..Console::new(&flags) };
    let mut executor = console.executor(&session, project, &flags)?;

    let is_attached = !options.no_start && !flags.on("detach") && !options.wait;
    let place = application::place(&session, &project.name).await?;
    let is_owned = place.is_some();
    let release_origin = (mode == Mode::Release || is_guarded).then_some(origin);
    let mut draft = is_owned
        .then(|| Draft::new(&session, loaded, release_origin, &executor, &options, &flags))
        .transpose()?;
    let is_release = mode == Mode::Release && !options.no_start;

    // Everything that can be checked is, before the first build.
    check_safeguards(&flags, is_owned, is_release && !is_attached)?;
    routes::check(project)?;
    let promoted = match origin.upload().and_then(|upload| upload.promotion.as_ref()) {
        Some(promotion) => {
            let accepted = flags.list("accept").iter().cloned().collect();
            isopod_app_service::consent(
                isopod_app_checkout::other_builds(promotion, project),
                &accepted,
            )?;
            promote::pin(&session, promotion, &to_run(project, &options), project).await?
        }
        None => BTreeMap::new(),
    };
    executor.supervision.image_ids.extend(promoted.clone());
    match draft.as_mut().filter(|_| is_release || is_guarded) {
        Some(draft) => {
            let services = to_run(project, &options);
            let mut builds = planned_builds(&executor, &services, &flags).await?;
            // A promoted image gets its name too.
            for (name, id) in &promoted {
                let image = project.image_of(&project.services[name]);
                if !session.client.images().inspect(&image).await.is_ok_and(|it| it.id == *id) {
                    builds.push(name.clone());
                }
            }
            draft.check(builds).await?;
        }
        None => routes::check_domains(&session.client, project).await?,
    }
    if flags.on("dry-run") {
        return dry_run(&executor, project, &options, &flags, mode).await;
    }
    if is_attached || (options.no_start && is_guarded) {
        application::review(&session, &flags, &project.name, review::attachment).await?;
    }
    if let Some(checkout) = checkout {
        git::check_no_data_is_left_behind(&session, project, checkout).await?;
    }
    let watcher =
        flags.on("watch").then(|| Watcher::new(project, &options.services)).transpose()?;

    let mut services = to_run(project, &options);
    if mode != Mode::Create {
        https::prepare_project(&session, project, &services, &flags).await?;
    }
    let mut images = if is_release && is_owned {
        remember_logins(&session, project, &flags).await?;
        Images::for_release(&session, project, &flags)
    } else {
        Images::new(&session, project, &flags)
    };
    if is_guarded || !matches!(origin, Origin::Checkout) {
        images.purpose = origin.purpose();
    }
    ensure_images(&executor, &services, &image_options(&flags)?, &images).await?;
    if origin.checked_variables().is_some() {
        let promotion = origin.upload().and_then(|upload| upload.promotion.as_ref());
        pushed::check_images(&session, project, promotion).await?;
    }
    application::check_not_moved(&session, &project.name, &place).await?;

    let make_plan =
        async |executor: &Executor<'_>| plan(executor, project, &options, &flags, mode).await;
    match draft {
        // This one may run for days, so it cannot hold the lock. It only waits its turn.
        draft if is_attached => {
            if let Some(draft) = &draft {
                draft.record().await?;
                application::check_not_moved(&session, &project.name, &place).await?;
            }
            let plan = make_plan(&executor).await?;
            let foreground = Foreground::new(&session, project, &options.services, &flags);
            let watcher = watcher.map(|watcher| (watcher, &images));
            return foreground.run(&executor, &plan, started, watcher).await;
        }
        Some(draft) if is_release => {
            if flags.on("all-resources") {
                warn("--all-resources has no effect on a release: use `compose up`");
            }
            services.retain(|it| it.scale() > 0 || options.scale.contains_key(&it.name));
            draft.release(&mut executor, &console, &images, &services).await?;

            let is_limited = origin.checked_variables().is_some();
            let tagged = promote::tag(&session, project, &promoted, is_limited).await;
            tagged.context("the release runs, but its images have not got their names")?;
        }
        Some(draft) => {
            let lock = application::lock(&session, &project.name, "compose up").await?;
            application::check_not_moved(&session, &project.name, &place).await?;
            let plan = make_plan(&executor).await?;
            let executed = executor.execute(&plan).await;
            drop(lock);
            // A plan that has failed halfway has changed containers too.
            let recorded = draft.record().await;
            executed?;
            recorded?;
        }
        None => executor.execute(&make_plan(&executor).await?).await?,
    }

    if options.no_start {
        return Ok(0);
    }
    match report(&session, project, &options.services, &console).await {
        // A failure would take back the files of a push whose connection has broken.
        Err(error) if checkout.is_some() => warn(format!("{error:#}")),
        reported => reported?,
    }
    Ok(0)
}

/// Returns the services whose images will be built.
async fn planned_builds<'a>(
    executor: &Executor<'a>,
    services: &[&'a Service],
    flags: &Parsed,
) -> Result<Vec<String>> {
    // A plan that fails does so again after the review, whose message is the better one.
    let Ok(actions) = plan_images(executor, services, &image_options(flags)?).await else {
        return Ok(services.iter().map(|it| it.name.clone()).collect());
    };
    let built = actions.into_iter().filter_map(|action| match action {
        ImageAction::Build(service) | ImageAction::PullOrBuild(service) => Some(service),
        ImageAction::Pull(..) => None,
    });
    Ok(built.map(|service| service.name.clone()).collect())
}

/// Stores the registry logins that `--accept` names. This release pulls with the user's own anyway.
async fn remember_logins(session: &Session, project: &Project, flags: &Parsed) -> Result<()> {
    let accepted = flags.list("accept").iter().cloned().collect();
    let outcome = logins::remember(&session.client, project, &accepted).await?;
    for repository in outcome.stored {
        writeln!(stderr(), "The application keeps your login for {repository}")?;
    }
    for loss in outcome.withheld.iter().filter(|_| session.client.endpoint.is_ssh()) {
        writeln!(stderr(), "For pushes and colleagues, --accept {} stores your login", loss.id)?;
    }
    Ok(())
}

/// Fails if `--backup` or `--rehearse` is given to an `up` that the engine does not run.
fn check_safeguards(flags: &Parsed, is_owned: bool, is_transaction: bool) -> Result<()> {
    for flag in ["backup", "rehearse"].into_iter().filter(|flag| flags.on(flag)) {
        ensure!(
            is_owned,
            "--{flag} needs an engine that keeps releases, and this one or its socket does not"
        );
        ensure!(
            is_transaction,
            "--{flag} needs `isopod up` with -d or --wait, which the engine runs"
        );
    }
    Ok(())
}

fn up_options(loaded: &Loaded, flags: &Parsed, mode: Mode) -> Result<UpOptions> {
    Ok(UpOptions {
        services: loaded.services.clone(),
        scale: scale(&loaded.project, flags.list("scale"))?,
        force_recreate: flags.on("force-recreate") || flags.on("renew-anon-volumes"),
        no_recreate: flags.on("no-recreate"),
        remove_orphans: removes_orphans(&loaded.project, flags),
        no_deps: flags.on("no-deps"),
        no_start: mode == Mode::Create || flags.on("no-start"),
        wait: flags.on("wait") && !flags.on("no-start"),
        prepare: false,
    })
}

/// Prints the services that run, and the project's URLs.
async fn report(
    session: &Session,
    project: &Project,
    services: &[String],
    console: &Console,
) -> Result<()> {
    if !console.quiet {
        let table = ps::table(session, &project.name, services).await?;
        stdout().write_all(table.as_bytes()).context("write to standard output")?;
    }
    https::report(session, project, console.quiet).await
}

/// Plans the changes that this client makes.
async fn plan(
    executor: &Executor<'_>,
    project: &Project,
    options: &UpOptions,
    flags: &Parsed,
    mode: Mode,
) -> Result<Plan> {
    let mut plan = plan_up(executor, options, flags.on("always-recreate-deps")).await?;
    if mode == Mode::Compose {
        create_early(project, &mut plan);
        stop_dependents_first(project, &mut plan);
    }
    Ok(plan)
}

fn check_flags(project: &Project, flags: &Parsed) -> Result<()> {
    let is_set = |flag: &str| flags.given(flag) && !flags.off(flag);
    for (flag, others) in CONFLICTS {
        if let Some(other) = others.iter().find(|other| is_set(flag) && is_set(other)) {
            bail!("--{flag} and --{other} are incompatible");
        }
    }
    let mut named =
        flags.list("attach").iter().map(String::as_str).chain(flags.get("exit-code-from"));
    match named.find(|name| !project.services.contains_key(*name)) {
        Some(name) => bail!("no such service: {name}"),
        None => Ok(()),
    }
}

/// Returns the selected services, except those that `--scale` sets to zero.
fn to_run<'a>(project: &'a Project, options: &UpOptions) -> Vec<&'a Service> {
    let mut services = ordered(project, &options.services, options.no_deps);
    services.retain(|service| options.scale.get(&service.name) != Some(&0));
    services
}

async fn dry_run<'a>(
    executor: &Executor<'a>,
    project: &'a Project,
    options: &UpOptions,
    flags: &Parsed,
    mode: Mode,
) -> Result<i32> {
    let mut text = String::new();
    let services = to_run(project, options);
    for action in plan_images(executor, &services, &image_options(flags)?).await? {
        text += &match action {
            ImageAction::Pull(_, image) => format!("  -  pull image {image}\n"),
            ImageAction::PullOrBuild(service) => {
                format!("  -  pull or build image {}\n", project.image_of(service))
            }
            ImageAction::Build(service) => {
                format!("  -  build image {}\n", project.image_of(service))
            }
        };
    }
    if flags.on("backup") {
        text += "  -  back up the application\n";
    }
    let plan = plan(executor, project, options, flags, mode).await?;
    text += &plan.to_string();
    if plan.is_empty() {
        text += "nothing to change\n";
    }
    stdout().write_all(text.as_bytes()).context("write to standard output")?;
    Ok(0)
}

fn scale(project: &Project, given: &[String]) -> Result<BTreeMap<String, u32>> {
    let mut scale = BTreeMap::new();
    for text in given {
        let (name, count) = parse_scale(text)?;
        let Some(service) = project.services.get(&name) else {
            bail!("--scale {text}: no such service: {name}");
        };
        if count > 1 && service.at("container_name").is_some() {
            bail!("--scale {text}: the service has a container_name, which must be unique");
        }
        scale.insert(name, count);
    }
    Ok(scale)
}
