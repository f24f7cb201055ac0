//! Carries out the `run` blocks of one test file, and destroys what they created.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use isopod_infra_config::{Condition, Config};
use isopod_infra_engine::{Context, Inspector};
use isopod_infra_language::{
    Bindings, Diagnostic, Expr, Result, Scope, describe_references, evaluate, evaluate_as,
};
use isopod_infra_model::{
    CheckResult, CheckStatus, CheckedObject, Diagnostics, PlanMode, PlanOptions, Providers, State,
};
use isopod_infra_values::{Attributes, Name, Type, Value};

use super::file::{FunctionsOnly, RunBlock, TestFile};
use super::helper_modules::HelperModule;
use super::mocks::{Mocked, check_target, override_module};
use super::{helper_config, providers};
use crate::run::{LEFT_TO_THE_PLAN, MAX_ROUNDS};
use crate::variables::Inputs;
use crate::{Outcome, Session};

const ASSERTION_FAILED: &str = "Test assertion failed";

pub(super) struct Runner<'a> {
    session: &'a Session,
    config: &'a Config,
    providers: &'a dyn Providers,
    file: &'a TestFile,
    deployments: Vec<Deployment<'a>>,
    outputs: Attributes,
}

/// The state of one module under test, and the last inputs, with which it is destroyed.
struct Deployment<'a> {
    providers: Mocked<'a>,
    module: Option<HelperModule>,
    config: Config,
    variables: BTreeMap<Name, Value>,
    state: State,
}

/// The results of the operations of one run.
#[derive(Default)]
struct Execution {
    checks: Vec<CheckResult>,
    diagnostics: Diagnostics,
    /// The state after the last apply, if there was one.
    state: Option<State>,
}

impl<'a> Runner<'a> {
    pub(super) fn new(
        session: &'a Session,
        config: &'a Config,
        providers: &'a dyn Providers,
        file: &'a TestFile,
    ) -> Self {
        let outputs = Attributes::new();
        Self { session, config, providers, file, deployments: Vec::new(), outputs }
    }

    /// Returns the failed assertions, or the errors that end the file.
    pub(super) fn run(&mut self, run: &RunBlock) -> Outcome<Diagnostics> {
        let config = match &run.module {
            Some(module) => helper_config(self.session, module)?,
            None => self.config.clone(),
        };
        let inputs = self.inputs(run, &config)?;
        let deployment = self.prepare(run, config, &inputs)?;
        let Deployment { providers, config, variables, state, .. } = &deployment;

        let mut failures = Vec::new();
        let mut outputs = Value::NULL;
        let mut assert = |scope: &dyn Scope, values: &BTreeMap<Name, Value>| {
            outputs = Value::object(values.clone());
            let declared = config.module.variables.keys().filter_map(|name| {
                Some((name.clone(), evaluate(&parse_reference(name)?, scope).ok()?))
            });
            let names = [
                ("output", outputs.clone()),
                ("run", Value::object(self.outputs.clone())),
                ("var", Value::object(inputs.untyped().into_iter().chain(declared))),
            ];

            let scope = Bindings(scope, &names);
            failures = run
                .assertions
                .iter()
                .filter_map(|assertion| check(assertion, &scope).err())
                .collect();
        };

        let options = PlanOptions {
            timestamp: isopod_infra_model::timestamp(std::time::SystemTime::now()),
            variables: variables.clone(),
            ..run.options.clone()
        };
        let execution = self.session.with_engine(config, providers, |engine| {
            self.execute(engine, run, options, state, &mut assert)
        })?;

        self.outputs.insert(run.name.clone(), outputs);

        if run.apply && execution.state.is_none() {
            // An expected failure of the plan must not pass for an apply that never happened.
            return Err(execution.diagnostics);
        }

        // The inputs of a run that could not be planned would fail the clean-up too.
        if let Some(state) = execution.state {
            self.deployments.retain(|known| known.module != run.module);
            self.deployments.push(Deployment { state, ..deployment });
        }

        let unexpected = unexpected_errors(run, &execution.checks, execution.diagnostics);
        if !unexpected.is_empty() {
            return Err(unexpected);
        }
        // An assertion that cannot be evaluated may have been the guard of a later apply.
        let is_broken = failures.iter().any(|failure| failure.summary != ASSERTION_FAILED);
        if is_broken { Err(failures) } else { Ok(failures) }
    }

    fn inputs(&self, run: &RunBlock, config: &Config) -> Result<Inputs> {
        let mut inputs = self.session.inputs.clone();
        let of_file = self.file.variables.iter().map(|block| (block, true));
        for (block, is_of_file) in of_file.chain(run.variables.iter().map(|block| (block, false))) {
            let names = self.names(config, &inputs);
            for attribute in &block.body.attributes {
                let is_declared = config.module.variables.contains_key(&attribute.name);
                match evaluate(&attribute.expr, &Bindings(&FunctionsOnly, &names)) {
                    Ok(value) => inputs.set(attribute.name.clone(), value),
                    // It is meant for another module, and may refer to runs that are yet to come.
                    Err(_) if is_of_file && !is_declared => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(inputs)
    }

    /// Returns `var` and `run` for the expressions of a test file.
    fn names(&self, config: &Config, inputs: &Inputs) -> [(&'static str, Value); 2] {
        let declared = config.module.variables.values();
        let defaults = declared
            .filter_map(|variable| Some((variable.name.clone(), variable.default.clone()?)));
        [
            ("var", Value::object(defaults.chain(inputs.untyped()))),
            ("run", Value::object(self.outputs.clone())),
        ]
    }

    /// Applies the overrides and provider blocks of a run to its module, and finds its state.
    fn prepare(
        &self,
        run: &RunBlock,
        mut config: Config,
        inputs: &Inputs,
    ) -> Result<Deployment<'a>> {
        let earlier = self.deployments.iter().find(|known| known.module == run.module);
        let state = earlier.map(|known| known.state.clone()).unwrap_or_default();

        let mut variables = BTreeMap::new();
        for variable in config.module.variables.values() {
            variables.extend(inputs.value(variable)?.map(|value| (variable.name.clone(), value)));
        }

        let names = self.names(&config, inputs);
        let scope = Bindings(&FunctionsOnly, &names);
        let has_outputs = !self.deployments.is_empty();
        let blocks = providers::for_run(self.file, run)?;
        let mocks = providers::install(blocks, &mut config, &state, &scope, has_outputs)?;

        let overrides = [&self.file.overrides[..], &run.overrides].concat();
        for (target, _) in &overrides {
            check_target(&config, target)?;
        }
        // An overridden module has no children any more, so the deepest goes first.
        let mut modules = [&self.file.module_overrides[..], &run.module_overrides].concat();
        modules.sort_by_key(|(target, _)| Reverse(target.module.0.len()));
        for (target, outputs) in &modules {
            for warning in override_module(&mut config, target, outputs)? {
                self.session.ui.diagnostic(&warning);
            }
        }

        let providers = Mocked { real: self.providers, mocks, overrides };
        Ok(Deployment { providers, module: run.module.clone(), config, variables, state })
    }

    /// Validates and plans, and applies in rounds if the run asks for it.
    fn execute(
        &self,
        engine: &Context<'_>,
        run: &RunBlock,
        mut options: PlanOptions,
        state: &State,
        assert: Inspector<'_>,
    ) -> Execution {
        let has_errors =
            |diagnostics: &Diagnostics| diagnostics.iter().any(|diagnostic| !diagnostic.is_warning);
        let mut diagnostics = engine.validate();
        diagnostics.retain(|diagnostic| !LEFT_TO_THE_PLAN.contains(&&*diagnostic.summary));
        if has_errors(&diagnostics) {
            return Execution { diagnostics, ..Execution::default() };
        }

        let mut applied = None;
        for _ in 0..MAX_ROUNDS {
            let state = applied.as_ref().unwrap_or(state);
            let (plan, diagnostics) = if run.apply {
                engine.plan(state, options.clone())
            } else {
                engine.plan_and_inspect(state, options.clone(), None, assert)
            };
            let ui = &self.session.ui;
            if self.session.flags.on("verbose") && !ui.json {
                ui.changes(&isopod_infra_render::plan_text(&plan, self.providers, ui.width));
            }
            if plan.errored || !run.apply {
                return Execution { checks: plan.checks, diagnostics, state: applied };
            }

            // The assertions of the last round count.
            let is_complete = plan.deferred.is_empty();
            options
                .replace
                .retain(|address| plan.changes.iter().all(|change| change.id.address != *address));
            let (state, diagnostics) = engine.apply(plan, None, assert);
            if has_errors(&diagnostics) {
                // The failure may be expected, and the walk has no values for what has failed.
                engine.inspect(state.clone(), &options, assert);
            }
            if is_complete || has_errors(&diagnostics) {
                return Execution { checks: state.checks.clone(), diagnostics, state: Some(state) };
            }
            applied = Some(state);
        }

        let detail = "A count or for_each is still unknown after all other changes were applied.";
        let diagnostics = Diagnostic::error("Instances are never known", detail).into();
        Execution { checks: Vec::new(), diagnostics, state: applied }
    }

    /// Destroys what the runs created, the latest first. What remains is saved for its owner to remove.
    pub(super) fn clean_up(self) -> Outcome<()> {
        let mut errors = Vec::new();
        for Deployment { providers, config, variables, state, .. } in
            self.deployments.into_iter().rev()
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
            // The file of an earlier test may be the only trace of its objects.
            let mut paths = (0..).map(|number| format!("errored_test_{number}.tfstate"));
            let path = paths.find(|path| !Path::new(path).exists()).expect("the numbers never end");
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
                ASSERTION_FAILED,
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

fn failure_messages(object: &CheckedObject) -> impl Iterator<Item = &str> {
    object.failure_messages.iter().map(String::as_str)
}

/// Drops the failures that `expect_failures` names, and adds an error for each that did not happen.
fn unexpected_errors(
    run: &RunBlock,
    checks: &[CheckResult],
    mut diagnostics: Diagnostics,
) -> Diagnostics {
    // The engine reports the failures of `check` blocks as warnings.
    let has_status =
        |check: &CheckResult, status| check.object_kind == "check" && check.status == status;
    let has_broken_check = checks.iter().any(|check| has_status(check, CheckStatus::Error));
    diagnostics.retain(|diagnostic| {
        !diagnostic.is_warning
            || has_broken_check
            || diagnostic.summary == "Check block assertion failed"
    });

    // Objects may fail with the same text, and an expected failure must not hide the others.
    let is_expected = |name: &str| {
        run.expected_failures.iter().any(|expected| expected.prefix(usize::MAX) == name)
    };
    let other_checks = checks.iter().filter(|check| !is_expected(&check.config_addr));
    let other_objects = other_checks
        .flat_map(|check| check.objects.iter().flatten())
        .filter(|object| !is_expected(&object.object_addr));
    let other_messages: Vec<&str> = other_objects.flat_map(failure_messages).collect();

    // In OpenTofu, a `check` that a plan cannot decide counts as one that fails. After a whole apply,
    // only one whose data source has failed is undecided.
    let is_whole = run.options.targets.is_empty()
        && diagnostics.iter().all(|diagnostic| diagnostic.is_warning);
    let is_undecided =
        |check: &&CheckResult| (!run.apply || is_whole) && has_status(check, CheckStatus::Unknown);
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
                check
                    .objects
                    .iter()
                    .flatten()
                    .filter(|object| check.config_addr == address || object.object_addr == address)
            });
        let messages: Vec<&str> = objects.flat_map(failure_messages).collect();
        diagnostics.retain(|diagnostic| {
            let text = diagnostic.detail.as_str();
            !messages.contains(&text) || other_messages.contains(&text)
        });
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
        if run.apply {
            return Diagnostic::error(
                "Check block failed",
                format!("{address} could not be evaluated."),
            );
        }
        Diagnostic::error(
            "Check block assertion known after apply",
            format!("A plan cannot decide {address}. Use command = apply for this run."),
        )
    }));
    diagnostics
}
