//! Runs the commands of scenarios with the libraries, in this process.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use isopod_infra_builtin::{BuiltinProvisioners, TerraformProvider};
use isopod_infra_config::{Config, Loader, Module, ModuleRequest, read_directory};
use isopod_infra_engine::{Context, Event};
use isopod_infra_language::{Diagnostic, Result, Source};
use isopod_infra_model::{
    Address, ChangeRequest, Diagnostics, Mode, Object, ObjectId, Plan, PlanMode, PlanOptions,
    Provider, ProviderSchema, ProviderSource, Providers, Provisioners, Reply, Schema, Snapshot,
    State,
};
use isopod_infra_render::{plan_json, plan_text};
use isopod_infra_values::{Step, Value};
use isopod_testkit::TempDir;

use crate::scenario::{Directory, Output};
use crate::step::{Engine, Order};

pub(crate) struct Library {
    directory: TempDir,
    plan: RefCell<Plan>,
}

/// The outside world of one operation. Tests share a working directory, so paths are made absolute.
#[derive(Clone)]
struct World {
    directory: PathBuf,
    inner: Arc<TerraformProvider>,
    /// While the order is probed, provisioners do nothing, and the operation of this name fails.
    probe: Option<String>,
    /// The instance that this copy serves in a probe.
    instance: String,
    /// The operations that a probe has started.
    started: Arc<Mutex<Vec<String>>>,
}

impl Library {
    pub(crate) fn new() -> Self {
        let directory = isopod_testkit::temp_dir("infra").unwrap();
        Self { directory, plan: RefCell::default() }
    }

    fn world(&self, probe: Option<&str>) -> World {
        World {
            directory: self.directory.path().into(),
            inner: Arc::new(TerraformProvider::new(Default::default())),
            probe: probe.map(str::to_owned),
            instance: String::new(),
            started: Arc::default(),
        }
    }

    fn config(&self) -> Result<Config, Diagnostics> {
        let world = self.world(None);
        Config::load(Module::parse(".", &world.read_sources(".")?)?, &world, "default", &|_| {
            Ok(None)
        })
    }

    fn execute(&self, words: &[&str]) -> Result<String, Diagnostics> {
        let config = self.config()?;
        let world = self.world(None);
        let engine = world.context(&config, &|_, _| {});
        let stored = self.read("terraform.tfstate");

        match words {
            ["init"] => Ok(String::new()),
            ["validate"] => errors(engine.validate()).map(|()| String::new()),
            ["plan", flags @ ..] => {
                errors(engine.validate())?;
                let state =
                    if stored.is_empty() { State::default() } else { State::parse(&stored)? };
                let (plan, diagnostics) = engine.plan(&state, options(flags));
                errors(diagnostics)?;
                self.plan.replace(plan);
                Ok(plan_text(&self.plan.borrow(), &world, 78))
            }
            ["show", "-json", "plan"] => {
                Ok(plan_json(&self.plan.borrow(), &config, &world).to_string())
            }
            ["apply", "plan"] => {
                let (state, diagnostics) =
                    engine.apply(self.plan.borrow().clone(), None, &mut |_, _| {});
                let state = State { serial: state.serial + 1, lineage: "test".into(), ..state };
                std::fs::write(self.path("terraform.tfstate"), state.to_text()).unwrap();
                errors(diagnostics).map(|()| String::new())
            }
            ["state", "pull"] => Ok(stored),
            _ => panic!("{words:?} needs the command line; move the scenario to its tests"),
        }
    }
}

fn errors(mut diagnostics: Diagnostics) -> Result<(), Diagnostics> {
    diagnostics.retain(|diagnostic| !diagnostic.is_warning);
    if diagnostics.is_empty() { Ok(()) } else { Err(diagnostics) }
}

fn options(flags: &[&str]) -> PlanOptions {
    let mut options = PlanOptions::default();
    for flag in flags {
        match flag.split_once('=').unwrap_or((flag, "")) {
            ("-out" | "-var", _) => {}
            ("-destroy", "") => options.mode = PlanMode::Destroy,
            ("-refresh-only", "") => options.mode = PlanMode::RefreshOnly,
            ("-refresh", "false") => options.skip_refresh = true,
            ("-target", address) => options.targets.push(address.parse().unwrap()),
            ("-exclude", address) => options.excludes.push(address.parse().unwrap()),
            ("-replace", address) => options.replace.push(address.parse().unwrap()),
            (name, _) if name.starts_with('-') => panic!("unknown flag {flag}"),
            (name, value) => drop(options.variables.insert(name.into(), value.into())),
        }
    }
    options
}

impl Directory for Library {
    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn run(&self, arguments: &str) -> Output {
        match self.execute(&arguments.split_whitespace().collect::<Vec<_>>()) {
            Ok(stdout) => Output { code: 0, stdout, stderr: String::new() },
            Err(errors) => {
                let stderr =
                    errors.iter().map(|error| format!("Error: {}\n", error.summary)).collect();
                Output { code: 1, stdout: String::new(), stderr }
            }
        }
    }
}

impl Engine for Library {
    /// Applies the plan once for each operation, which fails. Those that never start wait for it.
    fn order(&self, operations: &[String]) -> Order {
        let config = self.config().unwrap();
        let started_despite = |failing: &str| {
            let world = self.world(Some(failing));
            let engine = Context { parallelism: 1, ..world.context(&config, &|_, _| {}) };
            engine.apply(self.plan.borrow().clone(), None, &mut |_, _| {});
            std::mem::take(&mut *world.started.lock().unwrap())
        };

        // `-target` and `-exclude` can leave operations out.
        let applied = started_despite("no operation");
        let applied: Vec<&String> = operations.iter().filter(|it| applied.contains(it)).collect();

        let mut order = Order::new();
        for &first in &applied {
            let started = started_despite(first);
            let waiting = applied.iter().filter(|second| !started.contains(second));
            order.extend(waiting.map(|&second| (first.clone(), second.clone())));
        }
        order
    }
}

impl World {
    fn context<'a>(
        &'a self,
        config: &'a Config,
        progress: &'a (dyn Fn(&ObjectId, Event<'_>) + Sync),
    ) -> Context<'a> {
        static INTERRUPTED: AtomicBool = AtomicBool::new(false);
        Context {
            config,
            providers: self,
            provisioners: self,
            shows_sensitive: false,
            progress,
            workspace: "default",
            parallelism: 4,
            interrupted: &INTERRUPTED,
        }
    }

    fn read_sources(&self, directory: &str) -> Result<Vec<Arc<Source>>> {
        read_directory(self.directory.join(directory).to_str().unwrap())
    }

    /// Replaces the relative path at `names` in a configuration by an absolute one.
    fn rooted(&self, config: &Value, names: &[&str]) -> Value {
        let steps: Vec<Step> = names.iter().map(|name| Step::Attribute((*name).into())).collect();
        config.update(&steps, &|path| {
            self.directory.join(Path::new(path.as_str().unwrap_or("."))).to_str().unwrap().into()
        })
    }

    /// Notes that a probe has started an operation, and fails the one that it names.
    fn injected_failure(&self, verb: &str) -> Option<Reply> {
        let name = format!("{verb} {}", self.instance);
        let fails = *self.probe.as_ref()? == name;
        self.started.lock().unwrap().push(name);
        fails.then(|| Err(Diagnostic::error("Injected failure", "")).into())
    }
}

impl Loader for World {
    fn locate(&self, request: &ModuleRequest<'_>) -> Result<String> {
        Ok(request.local.clone().unwrap())
    }

    fn read(&self, directory: &str) -> Result<Vec<Arc<Source>>> {
        self.read_sources(directory)
    }
}

impl Providers for World {
    fn unconfigured(&self, _: &ProviderSource) -> Result<Arc<dyn Provider>> {
        Ok(Arc::new(self.clone()))
    }

    fn stand_in(&self, _: &ProviderSource, instance: &Address) -> Option<Arc<dyn Provider>> {
        self.probe.as_ref()?;
        Some(Arc::new(Self { instance: instance.to_string(), ..self.clone() }))
    }

    fn start(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>> {
        self.unconfigured(source)
    }
}

impl Provisioners for World {
    fn schema(&self, kind: &str) -> Option<Schema> {
        BuiltinProvisioners.schema(kind)
    }

    fn run(
        &self,
        kind: &str,
        config: &Value,
        connection: &Value,
        output: &(dyn Fn(&str) + Sync),
    ) -> Result<(), String> {
        if self.probe.is_some() {
            return Ok(());
        }
        BuiltinProvisioners.run(kind, &self.rooted(config, &["working_dir"]), connection, output)
    }
}

impl Provider for World {
    fn schema(&self) -> &ProviderSchema {
        self.inner.schema()
    }

    fn resource_schema(&self, mode: Mode, kind: &str) -> Option<Arc<Schema>> {
        self.inner.resource_schema(mode, kind)
    }

    fn resource_types(&self, mode: Mode) -> Vec<String> {
        self.inner.resource_types(mode)
    }

    fn upgrade(&self, kind: &str, stored: &Object) -> Reply {
        self.inner.upgrade(kind, stored)
    }

    fn read(&self, kind: &str, current: &Snapshot) -> Reply {
        self.inner.read(kind, current)
    }

    fn plan(&self, request: ChangeRequest<'_>) -> Reply {
        // A write starts by planning again, and may find that nothing is left to apply.
        self.injected_failure("write").unwrap_or_else(|| self.inner.plan(request))
    }

    fn apply(&self, request: ChangeRequest<'_>) -> Reply {
        let failure = request.next.is_null().then(|| self.injected_failure("destroy")).flatten();
        failure.unwrap_or_else(|| self.inner.apply(request))
    }

    fn import(&self, kind: &str, id: &str) -> Reply {
        self.inner.import(kind, id)
    }

    fn open(&self, mode: Mode, kind: &str, config: &Value) -> Reply {
        self.injected_failure("write").unwrap_or_else(|| {
            let mut reply = self.inner.open(mode, kind, &self.rooted(config, &["config", "path"]));
            let given = [Step::Attribute("config".into())];
            reply.object.value =
                reply.object.value.update(&given, &|_| config.get("config").clone());
            reply
        })
    }

    fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, (Option<usize>, String)> {
        self.inner.call(name, arguments)
    }
}
