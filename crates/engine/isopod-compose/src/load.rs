//! From files to a project: reading, interpolation, merging, includes, extends, environment files.
//!
//! The file system and the environment are the caller's: nothing here opens anything.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::context::Context;
use crate::env_file::{self, Environment};
use crate::error::{ComposeError, Result, Warning};
use crate::merge::{merge, plain, restore_tags};
use crate::node::{Kind, Node};
use crate::paths::{self, join_path};
use crate::project::Project;
use crate::resolve::{SECTIONS, finish, inherit};
use crate::schema::{PROJECT, SERVICE};
use crate::shape::{canonical, scalar};
use crate::{interpolate, yaml};

/// Maximum depth of `include` and of `extends`.
const NESTING_MAX: usize = 16;
/// The least that reading a file counts against the expansion limit, which bounds their number.
const FILE_COST_BYTES: usize = 32 << 10;

/// The source of a project's files.
pub trait Source {
    /// The text of a file, without a byte order mark.
    fn read(&self, path: &Path) -> io::Result<String>;
    /// Whether a file is there.
    fn exists(&self, path: &Path) -> bool;
    /// A variable of the caller's environment.
    fn variable(&self, name: &str) -> Option<String>;
    /// All of them.
    fn variables(&self) -> BTreeMap<String, String>;
}

/// A project's options from the command line.
#[derive(Debug, Clone, Default)]
pub struct LoadOptions {
    /// The project's directory: relative paths are below it.
    pub directory: PathBuf,
    /// The files, in their order.
    pub files: Vec<PathBuf>,
    /// The project's name, before any other.
    pub name: Option<String>,
    /// The active profiles.
    pub profiles: Vec<String>,
    /// Environment files, instead of `.env`.
    pub env_files: Vec<PathBuf>,
    /// Services that are named, which switches their profiles on.
    pub services: Vec<String>,
    /// Leave variables as they are.
    pub no_interpolate: bool,
}

/// The files that are looked for in a directory, the preferred first.
pub const FILE_NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

/// Stages of loading that a caller can leave out. The result can be shown, but not run.
#[derive(Debug, Clone, Copy, Default)]
pub struct Skip {
    /// Leaves the `env_file` of services unread.
    pub env_files: bool,
    /// Leaves references between services and resources unchecked.
    pub consistency: bool,
    /// Leaves relative paths as they are.
    pub path_resolution: bool,
    /// Leaves the networks, volumes, secrets and configs that no service uses in the project.
    pub pruning: bool,
}

/// Reads a project.
pub fn load(source: &dyn Source, options: &LoadOptions) -> Result<(Project, Vec<Warning>)> {
    load_partly(source, options, Skip::default())
}

/// Reads a project without some stages.
pub fn load_partly(
    source: &dyn Source,
    options: &LoadOptions,
    mut skip: Skip,
) -> Result<(Project, Vec<Warning>)> {
    skip.consistency |= options.no_interpolate;
    skip.env_files |= options.no_interpolate || skip.path_resolution;
    let mut loader = Loader::new(source, options, skip);
    loader.context.keep_variables = options.no_interpolate;
    let mut environment =
        loader.environment(&options.directory, &options.env_files, source.variables())?;
    let name = loader.name(&environment)?;
    environment.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());
    let whole = loader.files(&options.files, &options.directory, &environment, 0)?;
    let Loader { mut context, mut included_variables, .. } = loader;
    let mut project = Project { name, environment, ..Project::empty(options) };
    finish(&mut project, &whole, options, skip, source, &mut context)?;
    included_variables.append(&mut project.environment);
    project.environment = included_variables;
    Ok((project, context.warnings))
}

/// Returns the caller's variables with those of the environment files, as [`load`] sees them.
pub fn load_environment(
    source: &dyn Source,
    options: &LoadOptions,
) -> Result<(BTreeMap<String, String>, Vec<Warning>)> {
    let mut loader = Loader::new(source, options, Skip::default());
    let environment =
        loader.environment(&options.directory, &options.env_files, source.variables())?;
    Ok((environment, loader.context.warnings))
}

/// Turns a directory's name or the top-level `name` into a project name.
#[must_use]
pub fn normalize_name(text: &str) -> String {
    let allowed = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    let name: String = text.to_lowercase().chars().filter(allowed).collect();
    name.trim_start_matches(['-', '_']).to_owned()
}

struct Loader<'a> {
    source: &'a dyn Source,
    options: &'a LoadOptions,
    skip: Skip,
    context: Context,
    /// Variables that secrets and configs of included files take from their own `.env`.
    included_variables: Environment,
}

/// A file whose services are being extended.
#[derive(Clone, Copy)]
struct Origin<'a> {
    services: &'a Node,
    path: &'a Path,
    directory: &'a Path,
}

/// State of resolving `extends` in one document.
struct Extends<'a> {
    environment: &'a Environment,
    /// The services being resolved, to detect cycles.
    chain: Vec<(PathBuf, String)>,
    /// The services of the other files that were read.
    files: BTreeMap<PathBuf, Rc<Node>>,
}

impl<'a> Loader<'a> {
    fn new(source: &'a dyn Source, options: &'a LoadOptions, skip: Skip) -> Self {
        Self {
            source,
            options,
            skip,
            context: Context::default(),
            included_variables: Environment::new(),
        }
    }

    /// Adds the variables of environment files to `outer`, which has precedence.
    fn environment(
        &mut self,
        directory: &Path,
        files: &[PathBuf],
        mut outer: Environment,
    ) -> Result<Environment> {
        let default = [directory.join(".env")];
        let disabled = outer.get("COMPOSE_DISABLE_ENV_FILE").is_some_and(|value| is_true(value));
        let files = match files {
            [] if !disabled && self.source.exists(&default[0]) => &default,
            files => files,
        };
        let mut values = Environment::new();
        for path in files {
            let text = self.read(path, Some("an environment file"))?;
            env_file::parse(
                &text,
                path,
                &|name| outer.get(name).cloned(),
                &mut values,
                &mut self.context,
            )?;
        }
        values.append(&mut outer);
        Ok(values)
    }

    fn read(&mut self, path: &Path, needed_by: Option<&str>) -> Result<String> {
        let text = self.source.read(path).map_err(|source| ComposeError::Read {
            path: path.to_owned(),
            wanted: needed_by.map(str::to_owned),
            source,
        })?;
        self.context.spend(text.len().max(FILE_COST_BYTES)).map_err(ComposeError::Project)?;
        Ok(text)
    }

    /// Resolves a path against a directory, or `~` against the caller's home.
    fn path(&self, directory: &Path, text: &str) -> PathBuf {
        let below_home =
            text.strip_prefix('~').filter(|rest| rest.is_empty() || rest.starts_with('/'));
        match (below_home, self.source.variable("HOME")) {
            (Some(rest), Some(home)) => join_path(Path::new(&home), rest.trim_start_matches('/')),
            // The engine reports that the path is not absolute.
            (Some(_), None) => PathBuf::from(text),
            (None, _) => join_path(directory, text),
        }
    }

    fn resolve_paths(&self, document: &mut Node, directory: &Path) {
        paths::resolve(document, &|text| {
            let unknown = self.context.keep_variables && text.starts_with('$');
            let is_project = directory == self.options.directory;
            if unknown || (self.skip.path_resolution && is_project) {
                text.into()
            } else {
                self.path(directory, text)
            }
        });
    }

    /// Merges files in order, with the files that they include.
    fn files(
        &mut self,
        files: &[PathBuf],
        directory: &Path,
        environment: &Environment,
        depth: usize,
    ) -> Result<Node> {
        let mut whole: Option<Node> = None;
        for path in files {
            for mut document in self.documents(path, directory, environment)? {
                // Of two included files the earlier one wins, and the including file wins over both.
                let mut included = Node::new(Kind::Map(Vec::new()), &document.place);
                for include in
                    document.remove("include").as_ref().map(Node::items).unwrap_or_default()
                {
                    included = merge(
                        self.include(include, directory, environment, depth)?,
                        included,
                        PROJECT,
                    );
                }
                self.extend(&mut document, &included, (path, directory), environment)?;
                whole = [included, document].into_iter().fold(whole, |whole, over| match whole {
                    None => Some(over),
                    Some(base) => Some(merge(base, over, PROJECT)),
                });
            }
        }
        let mut whole = whole.ok_or_else(|| {
            ComposeError::Project(match files.first() {
                Some(path) => {
                    format!("{}: empty compose file", display_name(path, &self.options.directory))
                }
                None => "no configuration file provided".to_owned(),
            })
        })?;
        // Only now is it known that no file sets a context.
        let context =
            if self.skip.path_resolution && depth == 0 { Path::new(".") } else { directory };
        whole.visit("services.*.build", &mut |build| {
            build.set_default("context", Kind::Text(context.display().to_string()));
        });
        Ok(whole)
    }

    fn parse(&mut self, path: &Path) -> Result<Vec<Node>> {
        let (name, mut warnings) = (display_name(path, &self.options.directory), Vec::new());
        let documents = yaml::parse_with_warnings(&self.read(path, None)?, &name, &mut warnings)?;
        for Warning { place, message } in warnings {
            place.inspect(|place| self.context.warn(place, message));
        }
        Ok(documents)
    }

    /// Returns a file's documents in long form, without empty ones.
    fn documents(
        &mut self,
        path: &Path,
        directory: &Path,
        environment: &Environment,
    ) -> Result<Vec<Node>> {
        let mut documents = Vec::new();
        for mut node in self.parse(path)?.into_iter().filter(|node| node.kind != Kind::Null) {
            if !matches!(node.kind, Kind::Map(_)) {
                let reason = format!("expected a mapping with services, found {}", node.describe());
                return Err(ComposeError::field(&node.place, "top level", reason));
            }
            self.context.charge(&node, "top level")?;
            if !self.options.no_interpolate {
                interpolate::node(
                    &mut node,
                    "",
                    &|name| environment.get(name).cloned(),
                    &mut self.context,
                )?;
            }
            let mut node = canonical(node, PROJECT, "", &mut self.context)?;
            self.resolve_paths(&mut node, directory);
            documents.push(node);
        }
        Ok(documents)
    }

    /// Resolves `extends` in all services of a document. Their bases may be included ones.
    fn extend(
        &mut self,
        document: &mut Node,
        included: &Node,
        (path, directory): (&Path, &Path),
        environment: &Environment,
    ) -> Result<()> {
        let own = document.get("services").map(Node::entries).unwrap_or_default();
        if own.iter().all(|(_, service)| service.get("extends").is_none()) {
            return Ok(());
        }
        let mut visible = document.clone();
        if !included.entries().is_empty() {
            visible = merge(included.clone(), visible, PROJECT);
        }
        let Some(services) = visible.get("services") else { return Ok(()) };
        let mut state = Extends { environment, chain: Vec::new(), files: BTreeMap::new() };
        let mut resolved = Vec::new();
        for (name, service) in own.iter().filter(|(_, service)| service.get("extends").is_some()) {
            let origin = Origin { services, path, directory };
            let mut node = self.extended(name, service, origin, &mut state)?;
            restore_tags(&mut node, service);
            resolved.push((name.clone(), node));
        }
        if let Some(services) = document.get_mut("services") {
            resolved.into_iter().for_each(|(name, node)| services.set(&name, node));
        }
        Ok(())
    }

    fn extended(
        &mut self,
        name: &str,
        service: &Node,
        origin: Origin<'_>,
        state: &mut Extends<'_>,
    ) -> Result<Node> {
        let field = format!("services.{name}.extends");
        self.context.charge(service, &field)?;
        let mut service = service.clone();
        let Some(extends) = service.remove("extends") else { return Ok(service) };
        let fail = |reason: String| ComposeError::field(&extends.place, &field, reason);
        let here = (origin.path.to_owned(), name.to_owned());
        if state.chain.contains(&here) {
            return Err(fail("circular reference".to_owned()));
        }
        if state.chain.len() > NESTING_MAX {
            return Err(fail(format!("nested more than {NESTING_MAX} levels deep")));
        }
        let text = |name| extends.get(name).and_then(Node::as_str);
        let target =
            text("service").ok_or_else(|| fail("expected the name of a service".to_owned()))?;
        let other = match text("file").map(|file| self.path(origin.directory, file)) {
            Some(path) => Some((self.services_of(&path, state)?, path)),
            None => None,
        };
        let origin = other.as_ref().map_or(origin, |(services, path)| Origin {
            services,
            path,
            directory: path.parent().unwrap_or(origin.directory),
        });
        let base = origin.services.get(target).ok_or_else(|| {
            fail(format!(
                "no service {target:?} in {}",
                display_name(origin.path, &self.options.directory)
            ))
        })?;
        state.chain.push(here);
        let base = self.extended(target, base, origin, state)?;
        state.chain.pop();
        Ok(merge(plain(base), service, SERVICE))
    }

    /// Returns the services of a file that `extends` names.
    fn services_of(&mut self, path: &Path, state: &mut Extends<'_>) -> Result<Rc<Node>> {
        if let Some(services) = state.files.get(path) {
            return Ok(services.clone());
        }
        let documents = self.documents(path, path.parent().unwrap_or(path), state.environment)?;
        let whole = documents.into_iter().reduce(|base, over| merge(base, over, PROJECT));
        let services = whole.and_then(|mut whole| whole.remove("services"));
        let missing =
            || ComposeError::Project(format!("{}: no services to extend", path.display()));
        let services = Rc::new(services.ok_or_else(missing)?);
        state.files.insert(path.to_owned(), services.clone());
        Ok(services)
    }

    /// Loads one entry of `include`, and returns its services and resources.
    fn include(
        &mut self,
        include: &Node,
        directory: &Path,
        environment: &Environment,
        depth: usize,
    ) -> Result<Node> {
        let fail = |reason: String| Err(ComposeError::field(&include.place, "include", reason));
        if depth >= NESTING_MAX {
            return fail(format!("circular, or nested more than {NESTING_MAX} levels deep"));
        }
        let paths = |field| -> Vec<PathBuf> {
            let items = include.get(field).map(Node::items).unwrap_or_default();
            items.iter().filter_map(Node::as_str).map(|text| self.path(directory, text)).collect()
        };
        let (files, env_files) = (paths("path"), paths("env_file"));
        let Some(first) = files.first() else {
            return fail("expected the path of a file".to_owned());
        };
        let base = match include.get("project_directory").and_then(Node::as_str) {
            Some(text) => self.path(directory, text),
            None => first.parent().unwrap_or(directory).to_owned(),
        };
        let inner = self.environment(&base, &env_files, environment.clone())?;
        let mut included = self.files(&files, &base, &inner, depth + 1)?;
        if !self.options.no_interpolate {
            included.visit("services.*.environment", &mut |pairs| inherit(pairs, &inner));
            included.visit("services.*.build.args", &mut |pairs| inherit(pairs, &inner));
        }
        for field in ["secrets.*.environment", "configs.*.environment"] {
            included.visit(field, &mut |name| {
                let variable = name.as_str().and_then(|name| inner.get_key_value(name));
                self.included_variables
                    .extend(variable.map(|(name, value)| (name.clone(), value.clone())));
            });
        }
        included.retain(|name, _| name == "services" || SECTIONS.contains(&name));
        Ok(included)
    }

    /// Chooses the project name before the files are interpolated, since they may refer to it.
    fn name(&mut self, environment: &Environment) -> Result<String> {
        let variable = environment.get("COMPOSE_PROJECT_NAME").filter(|name| !name.is_empty());
        if let Some(name) = self.options.name.as_ref().filter(|name| !name.is_empty()).or(variable)
        {
            if normalize_name(name) != *name {
                return Err(ComposeError::Project(format!(
                    "invalid project name {name:?}: expected lowercase letters, digits, - and _, starting with a letter or digit"
                )));
            }
            return Ok(name.clone());
        }
        let mut declared = None;
        for path in &self.options.files {
            let names =
                self.parse(path)?.into_iter().filter_map(|mut document| document.remove("name"));
            declared = names.last().or(declared);
        }
        if let Some(node) = &mut declared {
            interpolate::node(
                node,
                "name",
                &|name| environment.get(name).cloned(),
                &mut self.context,
            )?;
        }
        let folder = self.options.directory.file_name().unwrap_or_default().to_string_lossy();
        let candidates =
            [declared.as_ref().and_then(scalar).unwrap_or_default(), folder.into_owned()];
        candidates.iter().map(|text| normalize_name(text)).find(|name| !name.is_empty()).ok_or_else(
            || {
                ComposeError::Project(
                    "cannot derive a project name from the directory: set one with -p".to_owned(),
                )
            },
        )
    }
}

/// Reports whether the value of a `COMPOSE_*` switch means yes.
#[must_use]
pub fn is_true(value: &str) -> bool {
    matches!(value.trim().to_ascii_lowercase().as_str(), "1" | "t" | "true" | "y" | "yes")
}

/// Returns a file's name for messages: relative, if it is inside the project's directory.
fn display_name(path: &Path, directory: &Path) -> String {
    path.strip_prefix(directory).unwrap_or(path).display().to_string()
}
