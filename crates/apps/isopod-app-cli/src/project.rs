//! Finding and reading the project that a command is about.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use isopod_app_checkout::Upload;
use isopod_app_commands::flags::lookup;
use isopod_client::Endpoint;
use isopod_client::api::apps::{Application, Bind, DataPaths, Lookup, Source, StoredVariables};
use isopod_compose::{LoadOptions, Project, is_true};
use isopod_compose_executor::{
    Error, FoundProject, Labeled, LoadedProject, ProjectFiles, ProjectLookup, adopt, containers,
    data, exposure, find_project, mark_copies, read_recorded, stored_variables,
};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::session::Session;
use isopod_docker_types::ContainerSummary;

use super::console::warn;

/// Part of the loader's warning about a variable without a value.
const UNSET_VARIABLE: &str = "variable is not set";

/// Loads a project and prints its warnings. Returns it with the names of the selected services.
pub(super) fn find(lookup: &ProjectLookup) -> Result<(Project, Vec<String>), Error> {
    find_project(lookup).map(announce)
}

fn announce(found: FoundProject) -> (Project, Vec<String>) {
    found.warnings.iter().for_each(warn);
    (found.project, found.services)
}

/// A project as the command line selects it, ready for its engine.
pub(super) struct Loaded {
    pub(super) project: Project,
    /// The selected services.
    pub(super) services: Vec<String>,
    /// The files that were read.
    pub(super) files: Vec<PathBuf>,
    pub(super) source: Source,
}

/// The meaning of a relative path that a service writes to.
#[derive(Clone, Copy)]
pub(super) enum DataRule<'a> {
    /// It is in this checkout, as in Docker Compose. On a server it is the application's all the same.
    Checkout,
    /// It is wherever the application has its data.
    Application,
    /// The same, for files that a client on another machine has uploaded.
    Uploaded(&'a Upload),
}

/// Returns the project as its containers have it, if `error` says that it has a name and no file.
pub(super) async fn recorded(
    session: &Session,
    error: anyhow::Error,
    services: &[String],
) -> Result<(Project, Vec<String>)> {
    let Some(Error::NoComposeFile { name: Some(name), .. }) = error.downcast_ref() else {
        return Err(error);
    };
    let mut model = read_recorded(&session.client, name).await?.current;
    if model.services.is_empty() {
        return Err(error);
    }

    let stored = stored_variables(&session.client, name).await?;
    model.variables.extend(stored.into_iter().map(|(name, it)| (name, it.value)));
    let project = model.project(name, services);
    if let Some(unknown) = services.iter().find(|name| project.service(name).is_none()) {
        bail!("no such service: {unknown}");
    }
    Ok((project, services.to_vec()))
}

/// Loads a project for a command that creates containers.
pub(super) async fn load(
    session: &Session,
    flags: &Parsed,
    operands: &[String],
) -> Result<(Project, Vec<String>)> {
    let files = ProjectFiles::read(&lookup(flags, operands), None);
    match files.load_on(&session.client).await {
        Ok(loaded) => {
            let loaded = prepare(session, flags, loaded, None, DataRule::Checkout).await?;
            Ok((loaded.project, loaded.services))
        }
        Err(error) => recorded(session, error.into(), operands).await,
    }
}

/// Prints a project's warnings, and fits it to its engine.
///
/// An engine behind SSH gets copies of the project's files. So does any engine for a Git
/// `checkout`, whose files change with each commit.
pub(super) async fn prepare(
    session: &Session,
    flags: &Parsed,
    LoadedProject { found, files, mut source }: LoadedProject,
    checkout: Option<&Path>,
    rule: DataRule<'_>,
) -> Result<Loaded> {
    let (mut project, services) = announce(found);
    if flags.on("compatibility") {
        project.environment.insert("COMPOSE_COMPATIBILITY".to_owned(), "true".to_owned());
    }
    let endpoint = &session.client.endpoint;
    let (is_application, upload) = match rule {
        DataRule::Checkout => (false, None),
        DataRule::Application => (true, None),
        DataRule::Uploaded(upload) => (true, Some(upload)),
    };
    let is_remote = upload.is_some() || !matches!(endpoint, Endpoint::Unix(_));
    if is_remote {
        super::release::inline_seccomp_profiles(&mut project)?;
    }
    let is_off = project.environment.get("ISOPOD_REMOTE_FILES").is_some_and(|it| is_true(it));

    if upload.is_some() || ((endpoint.is_ssh() || checkout.is_some()) && !is_off) {
        let root = checkout.unwrap_or(&project.directory).to_owned();
        let warnings = mark_copies(&session.client, &mut project, &root).await?;
        if is_remote {
            warnings.iter().for_each(warn);
        }
    }
    if (is_remote || checkout.is_some()) && is_application {
        keep_ports_private(session, &mut project, &mut source).await?;
    }
    if (is_remote || is_application) && data::has_relative_data(&project) {
        source.data = place_data(session, &mut project, is_remote, upload).await?;
        // On a server, the paths of a laptop's checkout or of pushed files mean nothing to anybody.
        if !is_remote && checkout.is_none() {
            mention_distant_data(&project, &source.data);
        }
    }
    if let Some(upload) = upload {
        let devices =
            project.volumes.values().filter_map(|it| it.at("driver_opts.device")?.as_str());
        let is_enabled = |bind: &Bind| project.services.contains_key(&bind.service);
        let binds = data::binds(&project).into_iter().filter(is_enabled).map(|bind| bind.source);
        binds.chain(devices.map(PathBuf::from)).try_for_each(|path| upload.check_mount(&path))?;
    }
    Ok(Loaded { project, services, files, source })
}

/// Publishes a server's databases and guarded services on its loopback address.
async fn keep_ports_private(
    session: &Session,
    project: &mut Project,
    source: &mut Source,
) -> Result<()> {
    let mut running = Vec::new();
    if !exposure::exposed_ports(project).is_empty() {
        running = containers(&session.client, &project.name).await?;
    }
    let is_open = |name: &str| {
        let mut ports = running.iter().flat_map(|container| &container.ports);
        ports.any(|port| {
            matches!(&*port.ip, "0.0.0.0" | "::") && port.public_port.to_string() == name
        })
    };
    exposure::make_private(project, source, is_open).iter().for_each(warn);
    Ok(())
}

/// Leads a project's relative paths to its application's data.
async fn place_data(
    session: &Session,
    project: &mut Project,
    is_remote: bool,
    upload: Option<&Upload>,
) -> Result<DataPaths> {
    let record = match session.client.apps().find(&project.name).await? {
        Lookup::Known(record) => *record,
        Lookup::Unknown if is_remote => Application::default(),
        Lookup::Unknown | Lookup::Unsupported => return Ok(DataPaths::new()),
    };
    let mut recorded = record.inventory.data_paths();
    if let Some(upload) = upload {
        return Ok(data::place_data(
            project,
            &recorded,
            data::Checkout::Uploaded(&upload.data_home),
        )?);
    }
    if !is_remote {
        let checkout = data::Checkout::Local { is_running: record.current.is_some() };
        return Ok(data::place_data(project, &recorded, checkout)?);
    }

    let mut new = data::place_data(&mut project.clone(), &recorded, data::Checkout::Remote)?;
    new.retain(|relative, _| {
        !recorded.keys().any(|known| known.starts_with(relative) || relative.starts_with(known))
    });
    if !new.is_empty() {
        recorded.extend(avoid_others(session, project, new).await?);
    }
    Ok(data::place_data(project, &recorded, data::Checkout::Remote)?)
}

/// Returns other locations for the new paths at which another application has its data, as when one
/// checkout deploys production and staging. They are in `DIRECTORY--NAME`, beside the project's.
async fn avoid_others(
    session: &Session,
    project: &Project,
    mut new: DataPaths,
) -> Result<DataPaths> {
    if new.is_empty() {
        return Ok(new);
    }
    let mut others = session.client.apps().list_readable().await?.records;
    others.retain(|other| other.name != project.name);
    let taken =
        Vec::from_iter(others.iter().flat_map(|other| other.inventory.data_paths().into_values()));

    let mut own = project.directory.clone().into_os_string();
    own.push(format!("--{}", project.name));
    new.retain(|_, location| {
        taken.iter().any(|it| it.starts_with(&*location) || location.starts_with(it))
    });
    for (relative, location) in &mut new {
        *location = Path::new(&own).join(relative);
    }
    Ok(new)
}

/// Warns of each relative path that does not lead into this checkout.
fn mention_distant_data(project: &Project, locations: &DataPaths) {
    for (relative, location) in locations {
        if *location != project.directory.join(relative) {
            warn(format!(
                "./{} is {}, where the application has its data",
                relative.display(),
                location.display()
            ));
        }
    }
}

/// Loads a project for a command that does not need the environment files of its services.
pub(super) async fn load_without_env(
    session: &Session,
    flags: &Parsed,
    operands: &[String],
) -> Result<(Project, Vec<String>)> {
    let mut lookup = lookup(flags, operands);
    lookup.skip.env_files = true;
    if let Some(tree) = super::pushed::tree_without_file(&lookup)? {
        lookup.operands.insert(0, tree.display().to_string());
    }
    match ProjectFiles::read(&lookup, None).load_on(&session.client).await {
        Ok(loaded) => Ok(announce(loaded.found)),
        Err(error) => recorded(session, error.into(), operands).await,
    }
}

/// A project that may run already, as far as the flags and the files describe it.
#[derive(Clone)]
pub(super) struct Existing {
    pub(super) project: Project,
    /// The selected services.
    pub(super) services: Vec<String>,
    /// Whether everything with the project's label belongs to it: it has a name and no `--file`.
    pub(super) is_by_name: bool,
}

impl Existing {
    /// Reads only the files. Their warnings are not printed, since stored variables may settle them.
    pub(super) fn find(flags: &Parsed, operands: &[String]) -> Result<Self> {
        let lookup = Self::lookup(flags, operands);
        Self::new(&lookup, find_project(&lookup).map(|found| (found.project, found.services)))
    }

    /// Like [`Self::find`], with the stored variables if the project uses any that it lacks.
    pub(super) async fn find_on(
        session: &Session,
        flags: &Parsed,
        operands: &[String],
    ) -> Result<Self> {
        let lookup = Self::lookup(flags, operands);
        let files = ProjectFiles::read(&lookup, None);
        let is_complete = files.without_variables().is_ok_and(|found| {
            !found.warnings.iter().any(|it| it.message.contains(UNSET_VARIABLE))
        });

        // A stored variable may replace a default in a volume's name, and the default be another's volume.
        let deletes_volumes = flags.on("volumes") && !flags.on("cluster");
        let stored = match files.name().filter(|_| deletes_volumes || !is_complete) {
            Some(name) if deletes_volumes => stored_variables(&session.client, name).await?,
            // `ps` and `down` must work with damaged variables, and report a lost engine themselves.
            Some(name) => stored_variables(&session.client, name).await.unwrap_or_default(),
            None => StoredVariables::new(),
        };
        let found = files.load(stored).map(|mut loaded| {
            // Without the services' environment files, a variable only seems to be unused.
            loaded.found.warnings.retain(|it| !it.message.starts_with("the stored variable"));
            // The containers have their values already, and a cluster's variables are not read here.
            if !deletes_volumes && !has_hooks(&loaded.found.project) {
                loaded.found.warnings.retain(|it| !it.message.contains(UNSET_VARIABLE));
            }
            announce(loaded.found)
        });
        Self::new(&lookup, found)
    }

    fn lookup(flags: &Parsed, operands: &[String]) -> ProjectLookup {
        let mut lookup = lookup(flags, operands);
        lookup.skip.env_files = true;
        lookup.allow_unknown_services = lookup.name.is_some() && lookup.files.is_empty();
        lookup
    }

    fn new(lookup: &ProjectLookup, found: Result<(Project, Vec<String>), Error>) -> Result<Self> {
        let by_name = lookup.name.clone().filter(|_| lookup.files.is_empty());
        let without_files = |name| Self {
            project: named(name),
            services: lookup.operands.clone(),
            is_by_name: true,
        };
        match (found, by_name) {
            (Ok((project, services)), name) => {
                Ok(Self { project, services, is_by_name: name.is_some() })
            }
            (Err(Error::NoComposeFile { name: Some(name), .. }), _) => Ok(without_files(name)),
            (Err(error), Some(name)) => {
                warn(format!("ignoring the compose file: {}", isopod_base::chain(&error)));
                Ok(without_files(name))
            }
            (Err(error), None) => Err(error.into()),
        }
    }

    /// Adds what the engine has of the project. Returns it with the selected services.
    pub(super) async fn adopt(&self, session: &Session) -> Result<(Project, Vec<String>)> {
        let mut project = self.project.clone();
        if self.is_by_name {
            adopt(&session.client, &mut project).await?;
            if let Some(name) = self.services.iter().find(|name| project.service(name).is_none()) {
                bail!("no such service: {name}");
            }
        }
        Ok((project, self.services.clone()))
    }
}

/// Reports whether starting or stopping a service runs a command from the files.
fn has_hooks(project: &Project) -> bool {
    project.services.values().any(|it| it.at("post_start").is_some() || it.at("pre_stop").is_some())
}

/// Returns a project of which only the name is known.
pub(super) fn named(name: String) -> Project {
    Project::empty(&LoadOptions { name: Some(name), ..LoadOptions::default() })
}

/// Reports whether a container belongs to a named service, or to an enabled one if none is named.
pub(super) fn is_selected(
    project: &Project,
    named: &[String],
    container: &ContainerSummary,
) -> bool {
    match named {
        [] => project.services.contains_key(container.service()),
        named => named.iter().any(|name| name == container.service()),
    }
}

/// Returns `--remove-orphans`, or else `COMPOSE_REMOVE_ORPHANS`.
pub(super) fn removes_orphans(project: &Project, flags: &Parsed) -> bool {
    let variable =
        project.environment.get("COMPOSE_REMOVE_ORPHANS").is_some_and(|value| is_true(value));
    flags.on("remove-orphans") || (variable && !flags.off("remove-orphans"))
}
