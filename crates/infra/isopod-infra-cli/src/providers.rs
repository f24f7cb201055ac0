//! Starts the providers that `init` installed, and the built-in ones.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use isopod_infra_backend::Encryption;
use isopod_infra_builtin::{IsopodProvider, TerraformProvider};
use isopod_infra_config::{Config, Constraints};
use isopod_infra_install::{CliConfig, LockFile, counterpart, current_source, find_executable};
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::{Provider, ProviderSource, Providers, State};
use isopod_infra_plugin::Plugin;
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;

/// All plugins that were started, for the signal handler.
static STARTED: Mutex<Vec<Weak<Plugin>>> = Mutex::new(Vec::new());

/// The way to get a connection to a plugin.
#[derive(Clone)]
enum Origin {
    Executable(PathBuf),
    /// The handshake line of a plugin that is already running.
    Running(String),
}

/// An entry of `TF_REATTACH_PROVIDERS`, as debuggers and the SDKs' test harness print it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Reattach {
    protocol: Option<String>,
    protocol_version: Option<u8>,
    addr: ReattachAddress,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ReattachAddress {
    network: String,
    string: String,
}

/// Returns the handshake line of a provider that `TF_REATTACH_PROVIDERS` names.
pub(crate) fn reattached(source: &ProviderSource) -> Result<Option<String>> {
    let Some(text) = std::env::var("TF_REATTACH_PROVIDERS").ok().filter(|text| !text.is_empty())
    else {
        return Ok(None);
    };
    let entries: BTreeMap<String, Reattach> = serde_json::from_str(&text)
        .map_err(|error| Diagnostic::error("Invalid TF_REATTACH_PROVIDERS", format!("{error}.")))?;

    // Providers print their address in Terraform's registry, whichever tool is to use them.
    let mut wanted = [Some(source.clone()), counterpart(source)].into_iter().flatten();
    let found = wanted.find_map(|wanted| {
        entries.iter().find(|(name, _)| ProviderSource::parse(name).as_ref() == Some(&wanted))
    });
    Ok(found.map(|(_, Reattach { protocol, protocol_version, addr })| {
        let version = protocol_version.filter(|version| *version > 0).unwrap_or(5);
        format!(
            "1|{version}|{}|{}|{}",
            addr.network,
            addr.string,
            protocol.as_deref().unwrap_or("grpc")
        )
    }))
}

fn launch(origin: &Origin, sibling: Option<&Plugin>) -> Result<Arc<Plugin>> {
    let plugin = Arc::new(match origin {
        Origin::Executable(path) => Plugin::start(path, sibling)?,
        Origin::Running(handshake) => Plugin::attach(handshake)?,
    });
    isopod_base::lock(&STARTED).push(Arc::downgrade(&plugin));
    Ok(plugin)
}

/// Asks every running plugin to cancel its operations.
pub(crate) fn stop_all() {
    let started = isopod_base::lock(&STARTED).clone();
    started.iter().filter_map(Weak::upgrade).for_each(|plugin| plugin.stop());
}

/// Ends every plugin's process, for an exit that runs no destructors.
pub(crate) fn kill_all() {
    let started = isopod_base::lock(&STARTED).clone();
    for plugin in started.iter().filter_map(Weak::upgrade) {
        // While the plugin is held, its process is not reaped, so the id is still its own.
        if let Some(pid) = plugin.process_id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            kill_process(pid, Signal::KILL).ok();
        }
    }
}

pub(crate) struct Installed {
    data_directory: PathBuf,
    settings: CliConfig,
    pub lock: LockFile,
    required: BTreeMap<ProviderSource, Constraints>,
    terraform: Arc<dyn Provider>,
    isopod: Arc<dyn Provider>,
    plugins: Mutex<HashMap<ProviderSource, Arc<OnceLock<Result<Shared>>>>>,
}

/// The first process of a plugin. It serves schemas, and also the first configuration.
#[derive(Clone)]
struct Shared {
    origin: Origin,
    plugin: Arc<Plugin>,
    taken: Arc<AtomicBool>,
}

impl Installed {
    pub(crate) fn new(
        data_directory: &Path,
        config: &Config,
        remote_state_encryption: Result<Encryption>,
    ) -> Result<Self> {
        Ok(Self {
            data_directory: data_directory.into(),
            settings: CliConfig::load()?,
            lock: LockFile::read()?,
            required: config.providers()?,
            plugins: Mutex::default(),
            // A passphrase that is not at hand matters only to those who read a remote state.
            terraform: Arc::new(TerraformProvider::new(
                remote_state_encryption.unwrap_or_else(|error| Encryption::invalid(&error)),
            )),
            isopod: Arc::new(IsopodProvider::default()),
        })
    }

    /// Returns the provider for an object that was stored with `stored`, maybe under the other public host.
    pub(crate) fn current_source(&self, stored: &ProviderSource) -> ProviderSource {
        current_source(stored, |source| self.required.contains_key(source))
    }

    /// Gives each object of a state its [`Installed::current_source`].
    pub(crate) fn adopt(&self, state: &mut State) {
        for object in state.objects.values_mut() {
            let source = self.current_source(&object.provider.source);
            if source != object.provider.source {
                Arc::make_mut(object).provider.source = source;
            }
        }
    }

    fn shared(&self, source: &ProviderSource) -> Result<Shared> {
        let cell = isopod_base::lock(&self.plugins).entry(source.clone()).or_default().clone();
        cell.get_or_init(|| {
            let locked = self.lock.entry(source);
            if let Some((locked, wanted)) =
                locked.zip(self.required.get(source)).filter(|(locked, wanted)| {
                    !wanted.to_string().is_empty() && !wanted.allow(&locked.version)
                })
            {
                return Err(Diagnostic::error(
                    "Inconsistent dependency lock file",
                    format!(
                        "The locked version {} of {source} does not match the constraint \
                         \"{wanted}\". To select another version, run:\n  isopod infra init \
                         -upgrade",
                        locked.version
                    ),
                ));
            }
            let origin = match reattached(source)? {
                Some(handshake) => Origin::Running(handshake),
                None => Origin::Executable(find_executable(
                    &self.data_directory,
                    &self.settings,
                    source,
                    locked,
                )?),
            };
            Ok(Shared { plugin: launch(&origin, None)?, origin, taken: Arc::default() })
        })
        .clone()
    }

    /// Starts the given providers side by side, and fails once for each that cannot start.
    pub(crate) fn preload<'a>(
        &'a self,
        more: impl Iterator<Item = &'a ProviderSource>,
    ) -> crate::Outcome<()> {
        let sources: std::collections::BTreeSet<_> =
            self.required.keys().chain(more).filter(|source| !source.is_builtin()).collect();
        let errors: Vec<_> = std::thread::scope(|scope| {
            let threads: Vec<_> = sources
                .into_iter()
                .map(|source| scope.spawn(|| self.shared(source).err()))
                .collect();
            threads.into_iter().filter_map(|thread| thread.join().ok().flatten()).collect()
        });
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }
}

impl Providers for Installed {
    fn unconfigured(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>> {
        match source.parts()[2] {
            _ if !source.is_builtin() => Ok(self.shared(source)?.plugin),
            "terraform" => Ok(self.terraform.clone()),
            "isopod" => Ok(self.isopod.clone()),
            name => Err(Diagnostic::error(
                "Invalid built-in provider",
                format!("There is no built-in provider \"{name}\"."),
            )),
        }
    }

    fn start(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>> {
        if source.is_builtin() {
            return if source.parts()[2] == "isopod" {
                Ok(Arc::new(IsopodProvider::default()))
            } else {
                self.unconfigured(source)
            };
        }
        let shared = self.shared(source)?;
        Ok(if shared.taken.swap(true, Ordering::Relaxed) {
            launch(&shared.origin, Some(&shared.plugin))?
        } else {
            shared.plugin
        })
    }
}
