//! A saved plan: a header line, then gzipped JSON with the plan and the configuration's files.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::sync::Arc;

use isopod_infra_backend::Encryption;
use isopod_infra_config::{Config, Loader, Module, ModuleRequest, Variable};
use isopod_infra_install::LockFile;
use isopod_infra_language::{Diagnostic, Result, Source};
use isopod_infra_model::{Plan, ProviderSource, State};
use isopod_infra_values::{Type, Value, convert};
use serde::{Deserialize, Serialize};

use crate::backend_record::Choice;
use crate::providers::Installed;
use crate::variables::Inputs;
use crate::{Outcome, Session, fail};

/// The start of the header, which the version and a newline follow.
const MAGIC: &[u8] = b"isopod infra plan ";
/// A plan of which every change is to be applied.
const VERSION_1: &[u8] = b"1\n";
/// The same fields, but the apply selects among the changes by `-target` and `-exclude`. A release
/// that knows only version 1 would apply them all, and so destroy objects that the options spare.
const VERSION_2: &[u8] = b"2\n";
/// The same fields, but some blocks are deferred. A release that knows only the earlier versions
/// would report success for half of the work.
const VERSION_3: &[u8] = b"3\n";
/// The most JSON that is decompressed.
const MAX_BYTES: u64 = 4 << 30;
/// The start of a zip archive, the format of OpenTofu's and Terraform's plan files.
const ZIP_MAGIC: &[u8] = b"PK";

#[derive(Serialize, Deserialize)]
pub(crate) struct PlanFile {
    pub plan: Plan,
    workspace: String,
    /// The fingerprint of the state's location. Plans of earlier releases have none.
    #[serde(default)]
    backend: Option<String>,
    /// The backend's arguments, for a directory that is not initialised. Earlier releases kept none.
    #[serde(default)]
    pub backend_choice: Option<Choice>,
    /// The variables that `-var` or `-var-file` has set. Earlier releases did not record them.
    #[serde(default)]
    pub explicit_variables: Option<BTreeSet<String>>,
    /// Whether the plan has deferred blocks but predates [`VERSION_3`]. Such a release did not check
    /// that the rest of the plan is safe without them.
    #[serde(skip)]
    has_unchecked_deferral: bool,
    /// The lineage and serial of the state that the plan was made from.
    base: (String, u64),
    providers: BTreeMap<String, String>,
    /// The directory of each module, by the names of the calls that lead to it.
    modules: BTreeMap<String, String>,
    /// The names and texts of the files in each directory.
    files: BTreeMap<String, Vec<(String, String)>>,
}

/// The fields that tell an encrypted plan from a state, which always shows its lineage.
#[derive(Deserialize)]
struct Envelope {
    encryption_version: Option<String>,
    lineage: Option<String>,
}

impl Envelope {
    fn is_plan(&self) -> bool {
        self.encryption_version.is_some() && self.lineage.is_none()
    }
}

fn versions(lock: &LockFile) -> BTreeMap<String, String> {
    lock.providers
        .iter()
        .map(|(source, locked)| (source.to_string(), locked.version.to_string()))
        .collect()
}

/// Returns provider versions with the two public registries treated as one host, for comparison.
/// Earlier releases recorded the same host for both.
fn on_default_host(versions: &BTreeMap<String, String>) -> BTreeSet<(String, String)> {
    let rehost = |source: &str| {
        source.replacen(ProviderSource::ALTERNATE_HOST, ProviderSource::DEFAULT_HOST, 1)
    };
    versions.iter().map(|(source, version)| (rehost(source), version.clone())).collect()
}

impl PlanFile {
    pub(crate) fn new(
        mut plan: Plan,
        config: &Config,
        state: &State,
        workspace: &str,
        backend: &str,
        lock: &LockFile,
    ) -> Self {
        plan.options.variables.retain(|name, _| {
            config.module.variables.get(name).is_some_and(|variable| !variable.ephemeral)
        });

        let mut modules = BTreeMap::new();
        let mut files = BTreeMap::new();
        for descendant in config.descendants() {
            let module = &descendant.module;
            let calls: Vec<&str> = descendant.path.0.iter().map(|(name, _)| &**name).collect();
            modules.insert(calls.join("."), module.directory.clone());

            let sources =
                module.sources.iter().map(|source| (source.name.clone(), source.text.clone()));
            files.insert(module.directory.clone(), sources.collect::<Vec<_>>());
        }

        Self {
            plan,
            workspace: workspace.into(),
            backend: Some(backend.into()),
            backend_choice: None,
            explicit_variables: None,
            has_unchecked_deferral: false,
            base: (state.lineage.clone(), state.serial),
            providers: versions(lock),
            modules,
            files,
        }
    }

    pub(crate) fn write(&self, path: &str, encryption: &Encryption) -> Result<()> {
        let failed = |error: std::io::Error| {
            Diagnostic::error("Failed to write plan file", format!("{path}: {error}."))
        };
        let options = &self.plan.options;
        let is_whole = options.targets.is_empty() && options.excludes.is_empty();
        let version = match (self.plan.deferred.is_empty(), is_whole) {
            (true, true) => VERSION_1,
            (true, false) => VERSION_2,
            (false, _) => VERSION_3,
        };
        let header = [MAGIC, version].concat();

        let mut encoder = flate2::write::GzEncoder::new(header, flate2::Compression::fast());
        let bytes = serde_json::to_vec(self)
            .map_err(Into::into)
            .and_then(|json| encoder.write_all(&json))
            .and_then(|()| encoder.finish())
            .map_err(failed)?;
        let bytes = encryption.seal(bytes, serde_json::Value::Null)?;

        let mut file = std::fs::File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(path)
            .map_err(failed)?;

        // A plan holds secrets, and `mode` applies only to a new file. A device such as /dev/null
        // must keep its mode.
        if file.metadata().map_err(failed)?.is_file() {
            // This fails for another user's file, and on a file system without modes. OpenTofu
            // writes a plan there too.
            file.set_permissions(std::fs::Permissions::from_mode(0o600)).ok();
        }
        file.write_all(&bytes).map_err(failed)
    }

    /// Reads a saved plan. Returns `None` for a file of another kind.
    pub(crate) fn read(path: &str, session: &mut Session) -> Outcome<Option<Self>> {
        let failed = |why: &dyn std::fmt::Display| {
            Diagnostic::error(
                format!("Failed to load \"{path}\" as a plan file"),
                format!("{why}."),
            )
        };
        let mut bytes = std::fs::read(path).map_err(|error| failed(&error))?;
        if bytes.starts_with(ZIP_MAGIC) {
            return Err(failed(
                &"It was saved by OpenTofu or Terraform, whose plan files are private to them. \
                  Plan again",
            )
            .into());
        }
        // The encryption settings come from the working directory, not from the configuration in
        // the plan: a plan must not vouch for its own encryption.
        let root = session.root()?;
        // A file that has no header and does not parse as an envelope is of another kind.
        let may_be_plan = bytes.starts_with(MAGIC)
            || serde_json::from_slice::<Envelope>(&bytes).is_ok_and(|envelope| envelope.is_plan());
        if !may_be_plan {
            return Ok(None);
        }
        bytes = session.encryption(&root, "plan")?.open(bytes)?.0;

        let Some(rest) = bytes.strip_prefix(MAGIC) else { return Ok(None) };
        let compressed = [VERSION_1, VERSION_2, VERSION_3]
            .iter()
            .find_map(|version| rest.strip_prefix(*version));
        let compressed = compressed.ok_or_else(|| {
            failed(&"It was saved by a newer release of isopod. Use that release, or plan again")
        })?;

        let mut json = Vec::new();
        flate2::read::GzDecoder::new(compressed)
            .take(MAX_BYTES)
            .read_to_end(&mut json)
            .map_err(|error| failed(&error))?;

        let mut file: Self = serde_json::from_slice(&json).map_err(|error| failed(&error))?;
        file.has_unchecked_deferral =
            !file.plan.deferred.is_empty() && !rest.starts_with(VERSION_3);
        Ok(Some(file))
    }

    /// Refuses an apply whose variables contradict the plan's.
    pub(crate) fn check_variables(&self, inputs: &Inputs) -> Outcome<()> {
        let root = Module::parse(".", &Loader::read(self, ".")?)?;
        for (variable, planned) in self.planned_variables(&root) {
            // A flag of `plan` may have overruled an automatically loaded variable file. The flag
            // need not be repeated for `apply`, so the file's value is no contradiction.
            let name = &*variable.name;
            let was_explicit = self.explicit_variables.as_ref().is_none_or(|it| it.contains(name));
            if was_explicit && inputs.is_from_automatic_file(name) {
                continue;
            }

            // A given value that does not convert becomes `None`, and so counts as a mismatch.
            let typed = |value| convert(value, variable.ty.as_ref().unwrap_or(&Type::Dynamic)).ok();
            let given = inputs.value(variable)?;
            if given.as_ref().is_some_and(|given| typed(given) != typed(planned)) {
                return fail(
                    "Mismatch between input and plan variable value",
                    format!(
                        "The saved plan has another value for the variable \"{name}\" than a flag, \
                         a variable file or TF_VAR_{name} gives now. Only ephemeral variables can \
                         be set when it is applied."
                    ),
                );
            }
        }
        Ok(())
    }

    /// Loads the configuration as it was, and makes the plan's variables those of the session.
    pub(crate) fn config(&self, session: &mut Session) -> Outcome<Config> {
        let root = Module::parse(".", &Loader::read(self, ".")?)?;
        for (variable, planned) in self.planned_variables(&root) {
            session.inputs.set(variable.name.clone(), planned.clone());
        }
        session.load(root, self)
    }

    /// Returns the root module's variables that are not ephemeral, with their values in the plan.
    fn planned_variables<'a>(
        &'a self,
        root: &'a Module,
    ) -> impl Iterator<Item = (&'a Variable, &'a Value)> {
        root.variables.values().filter(|variable| !variable.ephemeral).filter_map(|variable| {
            let planned = self.plan.options.variables.get(&variable.name);
            Some((variable, planned.or(variable.default.as_ref())?))
        })
    }

    /// Gives the plan's objects the providers that its configuration names.
    pub(crate) fn adopt(&mut self, providers: &Installed) {
        providers.adopt(&mut self.plan.prior_state);
        for change in self.plan.changes.iter_mut().chain(&mut self.plan.drift) {
            change.provider.source = providers.current_source(&change.provider.source);
        }
    }

    /// Refuses a plan that is incomplete, or was made for another workspace, backend, lock file or
    /// state than the given ones.
    pub(crate) fn check_current(
        &self,
        state: &State,
        workspace: &str,
        backend: &str,
        lock: &LockFile,
    ) -> Outcome<()> {
        if self.plan.errored {
            return fail(
                "Cannot apply incomplete plan",
                "An error occurred while this plan was made, so it cannot be applied.",
            );
        }
        if self.has_unchecked_deferral {
            return fail(
                "Cannot apply incomplete plan",
                "An earlier release left deferred resources out of this plan, and did not check \
                 that the rest is safe without them. Plan again.",
            );
        }
        if self.workspace != workspace {
            return fail(
                "Saved plan is for another workspace",
                format!("The plan was made in the workspace \"{}\".", self.workspace),
            );
        }
        if self.backend.as_ref().is_some_and(|planned| planned != backend) {
            return fail(
                "Saved plan is for another backend",
                "The plan was made from a state in another place than the one that this directory \
                 now uses. Run init with the plan's backend configuration, or plan again.",
            );
        }
        if on_default_host(&self.providers) != on_default_host(&versions(lock)) {
            return fail(
                "Inconsistent dependency lock file",
                "The plan was made with other provider versions than the lock file now selects. \
                 Plan again.",
            );
        }
        if self.base != (state.lineage.clone(), state.serial) {
            return fail(
                "Saved plan is stale",
                "The given plan file can no longer be applied because the state was changed by \
                 another operation after the plan was created.",
            );
        }
        Ok(())
    }
}

impl Loader for PlanFile {
    fn locate(&self, request: &ModuleRequest<'_>) -> Result<String> {
        self.modules.get(&request.key).cloned().ok_or_else(|| {
            Diagnostic::error(
                "Invalid plan file",
                format!("The plan lacks the module {}.", request.key),
            )
        })
    }

    fn read(&self, directory: &str) -> Result<Vec<Arc<Source>>> {
        Ok(self
            .files
            .get(directory)
            .into_iter()
            .flatten()
            // Earlier releases saved a file's byte order mark with it.
            .map(|(name, text)| Source::new(name, isopod_base::text::without_bom(text)))
            .collect())
    }
}
