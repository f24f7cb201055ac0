//! Converts a template of Coolify or Dokploy into an ordinary compose project.
//!
//! Each format is read into a [`Template`]. All later steps are the same for both.

mod catalog;
mod coolify;
mod dokploy;
mod host;
mod known_secrets;
mod mounts;
mod secret;
mod tree;
mod variables;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use isopod_compose::{FILE_NAMES, LoadOptions, Project};
use isopod_yaml::{Node, Options, Style, Value};

use self::catalog::Source;
use self::tree::{children, entry};
use crate::disk::Overlay;
use crate::draft::Draft;
use crate::generate::{check_domain, pattern};
use crate::project::NewProject;
use crate::proposal::Proposal;

/// The file with a template's generated secrets, in the form that `isopod env set` reads.
pub const SECRETS_FILE: &str = "secrets.env";

/// A template as a project.
#[derive(Debug)]
pub struct Conversion {
    /// The files. They have [`SECRETS_FILE`] if the template needs secrets.
    pub project: NewProject,
    /// The ways in which the project reaches beyond its own containers and volumes.
    pub host_access: Vec<String>,
    /// The variables that only the user can supply.
    pub required: Vec<String>,
}

impl Conversion {
    /// Adds what `init` adds to every compose file, such as restart policies and a database's dump.
    ///
    /// # Errors
    /// The compose file is invalid.
    pub fn with_advice(mut self) -> Result<Self> {
        let mut proposal = Proposal::new(Draft { text: self.project.compose, ..Draft::default() });
        proposal.apply(proposal.parse()?.advise(None));
        self.project.compose = proposal.draft.text;
        self.project.notes.extend(proposal.notes);
        Ok(self)
    }
}

/// A template without the peculiarities of its format.
#[derive(Default)]
struct Template {
    compose: Node,
    domain: Option<String>,
    /// The values of variables, in the syntax of compose files.
    values: BTreeMap<String, String>,
    secrets: BTreeMap<String, String>,
    required: Vec<String>,
    routes: Vec<Route>,
    /// The contents of the files that services mount, in the syntax of compose files, by clean path.
    files: BTreeMap<String, String>,
    notes: Vec<String>,
}

struct Route {
    service: String,
    host: String,
    /// Empty for the whole host.
    path: String,
    /// Without one, the proxy takes the only port that the image exposes.
    port: Option<u16>,
}

/// Makes a project for `directory` from the template `name`, and writes nothing.
///
/// A catalogue is a directory, a Git URL, `coolify` or `dokploy`. Without any, those two are searched.
///
/// # Errors
/// No catalogue has the template, it needs a domain, or it gives no valid project.
pub fn convert(
    name: &str,
    catalogs: &[String],
    domain: Option<&str>,
    directory: &Path,
) -> Result<Conversion> {
    domain.map_or(Ok(()), check_domain)?;
    let origin = format!("the template {name}");
    let template = match catalog::find(name, catalogs)? {
        Source::Coolify { compose } => coolify::read(&compose, domain),
        Source::Dokploy { compose, settings } => dokploy::read(&compose, &settings, domain),
    };
    template.and_then(|it| it.into_project(&origin, directory)).context(origin)
}

impl Template {
    fn parse(text: &str, domain: Option<&str>) -> Result<Self> {
        let mut compose = isopod_yaml::parse_one(text, &Options::default())?;
        ensure!(compose.get("include").is_none(), "it includes other files");
        // The anchors are expanded already. Any other extension might mean something to isopod.
        let drop_extensions = |node: &mut Node| {
            if let Value::Mapping(entries) = &mut node.value {
                entries.retain(|(key, _)| !tree::text(key).starts_with("x-"));
            }
        };
        drop_extensions(&mut compose);
        for key in ["name", "version"] {
            tree::remove(&mut compose, key);
        }

        let services = children(&mut compose, "services");
        ensure!(!services.is_empty(), "it has no service");
        for (name, service) in services {
            let reads_file = service.get("label_file").is_some()
                || service.get("extends").is_some_and(|it| it.get("file").is_some());
            ensure!(!reads_file, "{name} reads another file");
            drop_extensions(service);
            tree::normalize_environment(service).context(name)?;
        }
        Ok(Self { compose, domain: domain.map(str::to_lowercase), ..Self::default() })
    }

    fn domain(&self) -> Result<String> {
        self.domain.clone().context("it serves a site: name its domain with --domain")
    }

    fn into_project(mut self, origin: &str, directory: &Path) -> Result<Conversion> {
        self.place_mounts();
        self.place_routes()?;
        self.use_https();
        self.replace_known_secrets();
        let settings = self.place_variables()?;
        for (name, service) in children(&mut self.compose, "services") {
            let own = self.routes.iter().filter(|route| route.service == name);
            close_ports(service, &Vec::from_iter(own.filter_map(|route| route.port)));
            tree::drop_empty(service);
        }

        let style = Style { indent_sequences: true, ..Style::default() };
        let compose = isopod_yaml::emit(&self.compose, style);
        let loaded = self.load(&compose, &settings, directory);
        let host_access = host::access(&loaded.context("its conversion is not a valid project")?);

        let mut others = BTreeMap::from([(".env".to_owned(), settings)]);
        if !self.secrets.is_empty() {
            let lines = self.secrets.iter().map(|(name, value)| format!("{name}={value}\n"));
            others.insert(SECRETS_FILE.to_owned(), lines.collect());
        }
        for name in self.variables().keys().filter(|name| std::env::var_os(name).is_some()) {
            self.notes.push(format!("it reads {name}, and gets the value of your shell"));
        }
        let project = NewProject { origin: origin.to_owned(), compose, others, notes: self.notes };
        Ok(Conversion { project, host_access, required: self.required })
    }

    fn place_routes(&mut self) -> Result<()> {
        let mut placed: Vec<&Route> = Vec::new();
        for route in &self.routes {
            let Route { service, host, path, port } = route;
            let path = if path.is_empty() { "/" } else { path };
            let is_same = |it: &&&Route| {
                it.host == *host && it.path.trim_matches('/') == path.trim_matches('/')
            };
            if let Some(other) = placed.iter().find(is_same) {
                if other.service != *service || port.is_some() && other.port != *port {
                    self.notes.push(format!(
                        "{service}: {host}{path} has a route already, so it gets none"
                    ));
                }
                continue;
            }
            check_domain(host)?;

            let services = entry(&mut self.compose, "services");
            if services.get(service).is_none() {
                bail!("its domain is for the service {service}, which it does not have");
            }
            let mut keys = entry(entry(services, service), "x-isopod");
            // A further route starts with the keys of the first.
            let earlier = placed.iter().filter(|it| it.service == *service).count();
            if earlier > 0 {
                keys = entry(entry(keys, "routes"), &format!("route{}", earlier + 1));
            }
            *entry(keys, "domain") = host.as_str().into();
            match port {
                Some(port) => *entry(keys, "port") = Value::Int((*port).into()).into(),
                None => self.notes.push(format!(
                    "{service}: give `x-isopod` a `port`, unless its image exposes only one"
                )),
            }
            if earlier > 0 || path != "/" {
                *entry(keys, "path") = path.into();
            }

            if self.domain.as_ref() != Some(host) && placed.iter().all(|it| it.host != *host) {
                self.notes.push(format!("{service}: point {host} to the server too"));
            }
            placed.push(route);
        }
        if self.routes.is_empty() && self.domain.is_some() {
            self.notes.push("it serves no site, so no service has the domain".to_owned());
        }
        Ok(())
    }

    /// Changes the project's own addresses to HTTPS. Dokploy's generated domains have no certificate.
    fn use_https(&mut self) {
        let mut hosts = Vec::from_iter(self.routes.iter().map(|route| route.host.clone()));
        let names = self.values.iter().filter(|(_, value)| hosts.contains(value));
        hosts.extend(Vec::from_iter(names.map(|(name, _)| format!("${{{name}}}"))));

        let mut upgrade = |text: &mut String| {
            for host in &hosts {
                // An address with a port does not pass the proxy.
                if !text.contains(&format!("http://{host}:")) {
                    *text = text.replace(&format!("http://{host}"), &format!("https://{host}"));
                }
            }
        };
        self.values.values_mut().for_each(&mut upgrade);
        tree::for_each_string(&mut self.compose, &mut upgrade);
    }

    /// Loads the result as `up` will. Placeholders stand for the secrets, so that no message has one.
    fn load(&self, compose: &str, settings: &str, directory: &Path) -> Result<Project> {
        let directory = isopod_base::path::clean_path(&std::path::absolute(directory.join("."))?);
        let file = directory.join(FILE_NAMES[0]);
        let unknown = self.secrets.keys().chain(&self.required);
        let source = Overlay {
            files: [
                (file.clone(), compose.to_owned()),
                (directory.join(".env"), settings.to_owned()),
            ]
            .into(),
            variables: unknown.map(|name| (name.clone(), "1".to_owned())).collect(),
        };
        let options = LoadOptions {
            directory,
            files: vec![file],
            name: Some("app".to_owned()),
            ..LoadOptions::default()
        };
        // The resources of services in other profiles count as access too.
        let skip = isopod_compose::Skip { pruning: true, ..isopod_compose::Skip::default() };
        Ok(isopod_compose::load_partly(&source, &options, skip)?.0)
    }
}

/// Closes the ports that pass by the proxy: those that it serves, and those that name no port of the
/// host. Templates use the latter to tell their proxy a port, and Compose would open a random one.
fn close_ports(service: &mut Node, served: &[u16]) {
    let bare = pattern(r"^(?:\d+|\$\{\w+(?::-\d+)?\})$");
    for port in tree::take_items(service, "ports") {
        let text = tree::text(&port);
        let text = text.trim_end_matches("/tcp");
        let is_bare = bare.is_match(text);
        let inner = if is_bare { text } else { text.rsplit(':').next().unwrap_or_default() };
        if !is_bare && !inner.parse().is_ok_and(|number| served.contains(&number)) {
            tree::push(service, "ports", port);
            continue;
        }

        let mut exposed = service.get("expose").into_iter().flat_map(Node::items);
        if exposed.all(|known| tree::text(known) != inner) {
            tree::push(service, "expose", inner.into());
        }
    }
}
