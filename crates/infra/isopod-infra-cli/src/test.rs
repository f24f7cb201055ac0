//! `test`: runs the `run` blocks of test files against a state that exists only in memory.

use std::collections::{BTreeMap, HashMap};

use isopod_infra_config::{Condition, Config, Loader, ProviderBlock, conditions, join_path};
use isopod_infra_functions::Functions;
use isopod_infra_install::InstalledModules;
use isopod_infra_language::{
    Bindings, Block, Body, CallError, Constants, Diagnostic, Expr, Result, Scope, Traversal,
    describe_references, evaluate, evaluate_as, parse_file,
};
use isopod_infra_model::{
    CheckResult, CheckStatus, Diagnostics, Mode, PlanMode, PlanOptions, ProviderSource, State,
    Target,
};
use isopod_infra_values::{Attributes, Name, Type, Value};
use serde_json::json;

use crate::helper_modules::HelperModule;
use crate::mocks::{Defaults, Mocked, Overrides, override_module};
use crate::run::MAX_ROUNDS;
use crate::variables::{Inputs, read_source};
use crate::{Outcome, Session, fail};

const FILE_BLOCKS: [(&str, usize); 4] =
    [("run", 1), ("variables", 0), ("provider", 1), ("mock_provider", 1)];
const RUN_BLOCKS: [(&str, usize); 4] =
    [("assert", 0), ("variables", 0), ("module", 0), ("plan_options", 0)];

const RESOURCE_OVERRIDES: &[(&str, usize)] = &[("override_resource", 0), ("override_data", 0)];
const MODULE_OVERRIDES: &[(&str, usize)] = &[("override_module", 0)];

struct RunBlock {
    module_overrides: Overrides,
    overrides: Overrides,
    name: Name,
    apply: bool,
    variables: Vec<Block>,
    module: Option<HelperModule>,
    options: PlanOptions,
    assertions: Vec<Condition>,
    expected_failures: Vec<Traversal>,
}

struct TestFile {
    module_overrides: Overrides,
    overrides: Overrides,
    variables: Vec<Block>,
    providers: Vec<ProviderBlock>,
    mocks: Vec<(Name, Defaults)>,
    runs: Vec<RunBlock>,
}

/// The state of one module under test, and the last inputs, with which it is destroyed.
struct Deployment<'a> {
    providers: Mocked<'a>,
    module: Option<HelperModule>,
    config: Config,
    variables: BTreeMap<Name, Value>,
    state: State,
}

struct Runner<'a> {
    session: &'a Session,
    config: &'a Config,
    providers: &'a Mocked<'a>,
    file: &'a TestFile,
    deployments: Vec<Deployment<'a>>,
    outputs: Attributes,
}

/// The scope of a test file's `variables`, to which `var` and `run` are added.
struct FunctionsOnly;

impl Scope for FunctionsOnly {
    fn resolve(&self, traversal: &Traversal) -> Result<(Value, usize)> {
        Constants.resolve(traversal)
    }

    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Value, CallError> {
        Functions::default().call(name, arguments)
    }
}

fn test_directory(session: &Session) -> String {
    session.flags.get("test-directory").filter(|name| !name.is_empty()).unwrap_or("tests").into()
}

fn test_files(session: &Session) -> Vec<String> {
    let list = |directory: String| {
        std::fs::read_dir(&directory)
            .into_iter()
            .flatten()
            .flatten()
            .map(move |entry| join_path(&directory, &entry.file_name().to_string_lossy()))
    };
    let is_test = |path: &String| {
        [".tftest.hcl", ".tofutest.hcl", ".tftest.json", ".tofutest.json"]
            .iter()
            .any(|suffix| path.ends_with(suffix))
    };
    let files: std::collections::BTreeSet<String> =
        [".".into(), test_directory(session)].into_iter().flat_map(list).filter(is_test).collect();
    files
        .iter()
        .filter(|path| {
            !path.contains(".tftest.") || !files.contains(&path.replace(".tftest.", ".tofutest."))
        })
        .cloned()
        .collect()
}

/// Checks the test files. Only their syntax must be right, since OpenTofu may accept a file that
/// isopod cannot run.
pub(crate) fn check_files(session: &Session) -> Diagnostics {
    let check = |path: &String| match read_source(path).and_then(|source| parse_file(&source)) {
        Ok(_) => TestFile::read(path).err().map(Diagnostic::into_warning),
        Err(error) => Some(error),
    };
    test_files(session).iter().filter_map(check).collect()
}

/// Lists the modules that `run` blocks name. `test` and `validate` report files that are invalid.
fn helper_modules(session: &Session) -> Vec<HelperModule> {
    let files = test_files(session).into_iter().filter_map(|path| TestFile::read(&path).ok());
    let mut modules: Vec<_> =
        files.flat_map(|file| file.runs).filter_map(|run| run.module).collect();
    modules.sort();
    modules.dedup();
    modules
}

/// Installs the modules that `run` blocks name, and those that they call.
pub(crate) fn install_helpers(session: &Session, installer: &dyn Loader) -> Outcome<()> {
    for module in helper_modules(session) {
        // A local module that is broken fails its own runs, and need not stop other commands.
        match module.load(session, installer) {
            Err(errors) if !module.is_local() => return Err(errors),
            _ => {}
        }
    }
    Ok(())
}

/// Lists the providers that the helper modules of tests need, so that `init` installs them.
pub(crate) fn helper_providers(session: &Session) -> Vec<ProviderSource> {
    let providers = |module: &HelperModule| helper_config(session, module).ok()?.providers().ok();
    helper_modules(session).iter().filter_map(providers).flat_map(BTreeMap::into_keys).collect()
}

fn helper_config(session: &Session, module: &HelperModule) -> Outcome<Config> {
    module.load(session, &InstalledModules::read(&session.data_directory))
}

pub(crate) fn test(mut session: Session) -> Outcome {
    let config = session.config()?;
    let directory = test_directory(&session);
    session.inputs.add_automatic_files(&directory)?;
    session.ui.quiet = true;
    crate::handle_interrupts();
    let (installed, filter, mut totals) =
        (session.providers(&config)?, session.flags.list("filter"), HashMap::<&str, usize>::new());
    let mut files = Vec::new();
    for path in test_files(&session) {
        if filter.is_empty() || filter.iter().any(|wanted| join_path(".", wanted) == path) {
            files.push((TestFile::read(&path)?, path));
        }
    }
    if session.ui.json {
        announce(&session, &files);
    }

    for (file, path) in files {
        let mocks = file
            .mocks
            .iter()
            .map(|(name, defaults)| Ok((config.module.provider_source(name)?, defaults.clone())))
            .collect::<Result<_>>()?;
        let providers = Mocked { real: &installed, mocks, overrides: file.overrides.clone() };
        let mut runner = Runner {
            session: &session,
            config: &config,
            providers: &providers,
            file: &file,
            deployments: Vec::new(),
            outputs: Attributes::new(),
        };
        let mut results = Vec::new();
        let mut broken = false;
        for run in &file.runs {
            let outcome = (!broken).then(|| runner.run(run));
            broken |= matches!(outcome, Some(Err(_)));
            let status = match &outcome {
                None => "skip",
                Some(Ok(failures)) if failures.is_empty() => "pass",
                _ => "fail",
            };
            *totals.entry(status).or_default() += 1;
            results.push((
                run,
                status,
                outcome.map(|outcome| outcome.unwrap_or_else(|errors| errors)).unwrap_or_default(),
            ));
        }
        let failed = results.iter().any(|(_, status, _)| *status == "fail");
        let status = if failed { "fail" } else { "pass" };
        let fields = json!({"@testfile": path, "test_file": {"path": path, "status": status}});
        session.ui.message("test_file", &format!("{path}... {status}"), fields);
        for (run, status, diagnostics) in results {
            let details = json!({"path": path, "run": run.name, "status": status});
            let fields = json!({"@testfile": path, "@testrun": run.name, "test_run": details});
            session.ui.message("test_run", &format!("  run \"{}\"... {status}", run.name), fields);
            diagnostics.iter().for_each(|diagnostic| session.ui.diagnostic(diagnostic));
        }
        runner.clean_up()?;
    }
    let [passed, failed, skipped] =
        ["pass", "fail", "skip"].map(|status| totals.get(status).copied().unwrap_or(0));
    let (verdict, status) = if failed == 0 { ("Success", "pass") } else { ("Failure", "fail") };
    let summary = json!({"status": status, "passed": passed, "failed": failed, "errored": 0, "skipped": skipped});
    let skipped = if skipped > 0 { format!(", {skipped} skipped") } else { String::new() };
    let text = format!("\n{verdict}! {passed} passed, {failed} failed{skipped}.");
    session.ui.message("test_summary", &text, json!({"test_summary": summary}));
    Ok(i32::from(failed > 0))
}

/// Prints the JSON message that lists the runs of each file.
fn announce(session: &Session, files: &[(TestFile, String)]) {
    let names = |file: &TestFile| json!(file.runs.iter().map(|run| &run.name).collect::<Vec<_>>());
    let runs: serde_json::Value =
        files.iter().map(|(file, path)| (path.as_str(), names(file))).collect();
    let count: usize = files.iter().map(|(file, _)| file.runs.len()).sum();
    let text = format!("Found {} files and {count} run blocks", files.len());
    session.ui.message("test_abstract", &text, json!({"test_abstract": runs}));
}

impl TestFile {
    fn read(path: &str) -> Result<Self> {
        let mut body = parse_file(&read_source(path)?)?.with_blocks(&FILE_BLOCKS)?;
        let mut all = Overrides::new();
        for mock in body.blocks.iter_mut().filter(|block| &*block.kind == "mock_provider") {
            all.extend(overrides(&mut mock.body, RESOURCE_OVERRIDES)?);
        }
        all.extend(overrides(&mut body, RESOURCE_OVERRIDES)?);
        let file = Self {
            overrides: all,
            module_overrides: overrides(&mut body, MODULE_OVERRIDES)?,
            variables: body.take_blocks("variables"),
            providers: body
                .take_blocks("provider")
                .into_iter()
                .map(ProviderBlock::decode)
                .collect::<Result<_>>()?,
            mocks: body
                .take_blocks("mock_provider")
                .into_iter()
                .map(mock)
                .collect::<Result<_>>()?,
            runs: body
                .take_blocks("run")
                .into_iter()
                .map(RunBlock::decode)
                .collect::<Result<_>>()?,
        };
        body.finish().map(|()| file)
    }
}

/// Takes the override blocks of the given kinds.
fn overrides(body: &mut Body, kinds: &[(&str, usize)]) -> Result<Overrides> {
    *body = body.clone().with_blocks(kinds)?;
    let decode = |Block { span, mut body, .. }| {
        let target = body.take("target").and_then(|expr| expr.as_traversal()).ok_or_else(|| {
            span.error(
                "Missing required argument",
                "The argument \"target\" must be the address of a resource or module.",
            )
        })?;
        let values = body
            .take("values")
            .or_else(|| body.take("outputs"))
            .map_or(Ok(Value::NULL), |expr| evaluate(&expr, &FunctionsOnly))?;
        body.finish().and(Target::from_traversal(&target)).map(|target| (target, values))
    };
    kinds.iter().flat_map(|(kind, _)| body.take_blocks(kind)).map(decode).collect()
}

fn mock(block: Block) -> Result<(Name, Defaults)> {
    let mut body = block.body.with_blocks(&[("mock_resource", 1), ("mock_data", 1)])?;
    let mut defaults = Defaults::new();
    for (kind, mode) in [("mock_resource", Mode::Managed), ("mock_data", Mode::Data)] {
        for mocked in body.take_blocks(kind) {
            defaults.insert(
                (mode, mocked.labels[0].clone()),
                mocked
                    .body
                    .get("defaults")
                    .map_or(Ok(Value::NULL), |expr| evaluate(expr, &FunctionsOnly))?,
            );
        }
    }
    body.finish().map(|()| (block.labels[0].clone(), defaults))
}

impl RunBlock {
    fn decode(block: Block) -> Result<Self> {
        let mut body = block.body.with_blocks(&RUN_BLOCKS)?;
        let mut options = PlanOptions::default();
        let choice = |expr: Option<Expr>, usual: &str, other: &str| {
            expr.map_or(Ok(false), |expr| {
                expr.as_keyword()
                    .filter(|word| **word == *usual || **word == *other)
                    .map(|word| *word == *other)
                    .ok_or_else(|| {
                        expr.span
                            .error("Invalid keyword", format!("This must be {usual} or {other}."))
                    })
            })
        };
        let references = |expr: Option<Expr>| {
            expr.map_or(Ok(Vec::new()), |expr| {
                expr.as_list()
                    .map(|items| items.iter().filter_map(Expr::as_traversal).collect::<Vec<_>>())
            })
        };
        for Block { mut body, .. } in body.take_blocks("plan_options") {
            if choice(body.take("mode"), "normal", "refresh-only")? {
                options.mode = PlanMode::RefreshOnly;
            }
            options.skip_refresh =
                body.take("refresh").map(|expr| evaluate(&expr, &Constants)).transpose()?
                    == Some(false.into());
            options.targets = references(body.take("target"))?
                .iter()
                .map(isopod_infra_model::Target::from_traversal)
                .collect::<Result<_>>()?;
            options.replace = references(body.take("replace"))?
                .iter()
                .map(|traversal| traversal.prefix(usize::MAX).parse())
                .collect::<Result<_>>()?;
            body.finish()?;
        }
        let module = body.take_blocks("module").pop().map(HelperModule::decode).transpose()?;
        let run = Self {
            overrides: overrides(&mut body, RESOURCE_OVERRIDES)?,
            module_overrides: overrides(&mut body, MODULE_OVERRIDES)?,
            name: block.labels[0].clone(),
            apply: !choice(body.take("command"), "apply", "plan")?,
            variables: body.take_blocks("variables"),
            module: module.filter(|module| !module.is_root()),
            options,
            assertions: conditions(&mut body, "assert")?,
            expected_failures: references(body.take("expect_failures"))?,
        };
        body.finish().map(|()| run)
    }
}

impl Runner<'_> {
    fn inputs(&self, run: &RunBlock, config: &Config) -> Result<Inputs> {
        let variables = config.module.variables.values();
        let defaults: Vec<_> =
            variables.filter_map(|it| Some((it.name.clone(), it.default.clone()?))).collect();

        let mut inputs = self.session.inputs.clone();
        for block in self.file.variables.iter().chain(&run.variables) {
            let names = [
                ("var", Value::object(defaults.iter().cloned().chain(inputs.untyped()))),
                ("run", Value::object(self.outputs.clone())),
            ];
            for attribute in &block.body.attributes {
                inputs.set(
                    attribute.name.clone(),
                    evaluate(&attribute.expr, &Bindings(&FunctionsOnly, &names))?,
                );
            }
        }
        Ok(inputs)
    }

    /// Returns the failed assertions, or the errors that end the file.
    fn run(&mut self, run: &RunBlock) -> Outcome<Diagnostics> {
        if run.options.mode == PlanMode::RefreshOnly && run.options.skip_refresh {
            return fail(
                "Incompatible plan options",
                "The mode refresh-only cannot be combined with refresh = false.",
            );
        }

        let mut config = run.module.as_ref().map_or_else(
            || Ok(self.config.clone()),
            |module| helper_config(self.session, module),
        )?;
        config.module.providers.retain(|block| {
            !self
                .file
                .providers
                .iter()
                .any(|other| (&other.name, &other.alias) == (&block.name, &block.alias))
        });
        self.file
            .module_overrides
            .iter()
            .chain(&run.module_overrides)
            .for_each(|(target, outputs)| override_module(&mut config, target, outputs));
        config.module.providers.extend(self.file.providers.iter().cloned());
        let inputs = self.inputs(run, &config)?;
        let mut options = PlanOptions {
            timestamp: isopod_infra_model::timestamp(std::time::SystemTime::now()),
            ..run.options.clone()
        };
        for variable in config.module.variables.values() {
            options
                .variables
                .extend(inputs.value(variable)?.map(|value| (variable.name.clone(), value)));
        }
        let mut state = self
            .deployments
            .iter()
            .find(|known| known.module == run.module)
            .map(|known| known.state.clone())
            .unwrap_or_default();
        let variables = options.variables.clone();
        let mut failures = Vec::new();
        let mut outputs = Value::NULL;
        let mut assert = |scope: &dyn Scope, values: &BTreeMap<Name, Value>| {
            outputs = Value::object(values.clone());
            let declared =
                |name: &Name| parse_reference(name).and_then(|expr| evaluate(&expr, scope).ok());
            let all = inputs.untyped().into_iter().chain(
                config
                    .module
                    .variables
                    .keys()
                    .filter_map(|name| Some((name.clone(), declared(name)?))),
            );
            let names = [
                ("output", outputs.clone()),
                ("run", Value::object(self.outputs.clone())),
                ("var", Value::object(all)),
            ];
            failures = run
                .assertions
                .iter()
                .filter_map(|assertion| check(assertion, &Bindings(scope, &names)).err())
                .collect();
        };
        let providers = Mocked {
            overrides: [&self.providers.overrides[..], &run.overrides].concat(),
            ..self.providers.clone()
        };
        let (checks, diagnostics) = self.session.with_engine(&config, &providers, |engine| {
            for _ in 0..MAX_ROUNDS {
                let (plan, diagnostics) = if run.apply {
                    engine.plan(&state, options.clone())
                } else {
                    engine.plan_and_inspect(&state, options.clone(), None, &mut assert)
                };
                if self.session.flags.on("verbose") && !self.session.ui.json {
                    self.session.ui.changes(&isopod_infra_render::plan_text(
                        &plan,
                        self.providers,
                        self.session.ui.width,
                    ));
                }
                if plan.errored || !run.apply {
                    return (plan.checks, diagnostics);
                }

                // The assertions of the last round count.
                let is_complete = plan.deferred.is_empty();
                options
                    .replace
                    .retain(|it| plan.changes.iter().all(|change| change.id.address != *it));
                let (applied, diagnostics) = engine.apply(plan, None, &mut assert);
                state = applied;
                if is_complete || diagnostics.iter().any(|diagnostic| !diagnostic.is_warning) {
                    return (state.checks.clone(), diagnostics);
                }
            }
            let detail =
                "A count or for_each is still unknown after all other changes were applied.";
            (Vec::new(), Diagnostic::error("Instances are never known", detail).into())
        })?;
        self.outputs.insert(run.name.clone(), outputs);
        if run.apply {
            self.deployments.retain(|known| known.module != run.module);
            self.deployments.push(Deployment {
                providers,
                module: run.module.clone(),
                config,
                variables,
                state,
            });
        }
        let unexpected = unexpected_errors(run, &checks, diagnostics);
        if unexpected.is_empty() { Ok(failures) } else { Err(unexpected) }
    }

    /// Destroys what the runs created, the latest first. What remains is saved for its owner to remove.
    fn clean_up(self) -> Outcome<()> {
        crate::INTERRUPTED.store(false, std::sync::atomic::Ordering::Relaxed);
        let mut errors = Vec::new();
        for (index, Deployment { providers, config, variables, state, .. }) in
            self.deployments.into_iter().enumerate().rev()
        {
            if state.objects.is_empty() {
                continue;
            }
            let (left, diagnostics) = self.session.with_engine(&config, &providers, |engine| {
                match engine.plan(
                    &state,
                    PlanOptions { mode: PlanMode::Destroy, variables, ..PlanOptions::default() },
                ) {
                    (plan, diagnostics) if plan.errored => (state, diagnostics),
                    (plan, _) => engine.apply(plan, None, &mut |_, _| {}),
                }
            })?;
            if left.objects.is_empty() {
                continue;
            }
            let path = format!("errored_test_{index}.tfstate");
            self.session.file_store(&path, &self.config.module)?.save(&mut left.clone())?;
            errors.extend(diagnostics.into_iter().chain([Diagnostic::error(
                "Test objects remain",
                format!(
                    "{} objects could not be destroyed. Their state is in {path}.",
                    left.objects.len()
                ),
            )]));
        }
        self.session.ui.check(errors)
    }
}

fn parse_reference(variable: &str) -> Option<Expr> {
    isopod_infra_language::parse_expression(&isopod_infra_language::Source::new(
        "<test>",
        format!("var.{variable}"),
    ))
    .ok()
}

fn check(assertion: &Condition, scope: &dyn Scope) -> Result<()> {
    let condition = &assertion.condition;
    let error =
        match evaluate_as(condition, &Type::Bool, "Invalid condition result", scope)?.as_bool() {
            Some(true) => return Ok(()),
            Some(false) => condition.span.error(
                "Test assertion failed",
                match evaluate_as(
                    &assertion.error_message,
                    &Type::String,
                    "Invalid error message",
                    scope,
                )? {
                    Value::String(text) => text.to_string(),
                    _ => "The error message is sensitive or not known.".into(),
                },
            ),
            None => condition.span.error(
                "Unknown condition run",
                "The condition depends on values that are known only after apply. Use command = \
                 apply for this run.",
            ),
        };
    Err(error.with_values(describe_references(condition, scope)))
}

/// Drops the failures that `expect_failures` names, and adds an error for each that did not happen.
fn unexpected_errors(
    run: &RunBlock,
    checks: &[CheckResult],
    mut diagnostics: Diagnostics,
) -> Diagnostics {
    diagnostics.retain(|diagnostic| {
        !diagnostic.is_warning || diagnostic.summary == "Check block assertion failed"
    });

    // In OpenTofu, a `check` that a plan cannot decide counts as one that fails.
    let is_undecided = |check: &&CheckResult| {
        !run.apply && check.object_kind == "check" && check.status == CheckStatus::Unknown
    };
    let mut undecided: Vec<&str> =
        checks.iter().filter(is_undecided).map(|check| &*check.config_addr).collect();

    for expected in &run.expected_failures {
        let address = expected.prefix(usize::MAX);
        if undecided.contains(&&*address) {
            undecided.retain(|other| *other != address);
            continue;
        }
        let objects =
            checks.iter().filter(|check| check.status == CheckStatus::Fail).flat_map(|check| {
                check.objects.iter().flatten().filter(|object| {
                    check.config_addr == address || object["object_addr"] == *address
                })
            });
        let messages: Vec<&str> = objects
            .flat_map(|object| object["failure_messages"].as_array().into_iter().flatten())
            .filter_map(|message| message.as_str())
            .collect();
        diagnostics.retain(|diagnostic| !messages.contains(&diagnostic.detail.as_str()));
        if messages.is_empty() {
            diagnostics.push(expected.span.error(
                "Missing expected failure",
                format!(
                    "The checkable object, {address}, was expected to report an error but did not."
                ),
            ));
        }
    }

    diagnostics.extend(undecided.iter().map(|address| {
        Diagnostic::error(
            "Check block assertion known after apply",
            format!("A plan cannot decide {address}. Use command = apply for this run."),
        )
    }));
    diagnostics
}
