//! `plan`, `apply`, `destroy`, `refresh` and `import`.

use std::sync::Mutex;

use isopod_base::lock;
use isopod_infra_backend::Store;
use isopod_infra_builtin::UNUSABLE_CONNECTION;
use isopod_infra_config::{Config, Module, read_directory};
use isopod_infra_engine::{Context, Event, Operation};
use isopod_infra_install::InstalledModules;
use isopod_infra_language::Diagnostic;
use isopod_infra_model::{
    Action, Address, Change, ImportKey, LANGUAGE_VERSION, Mode, ObjectId, Plan, PlanMode,
    PlanOptions, Reason, State, Target,
};
use isopod_infra_render::{Counts, outputs_json};
use serde_json::json;

use crate::backend_record::Choice;
use crate::generate::Generator;
use crate::plan_file::PlanFile;
use crate::providers::Installed;
use crate::ui::resource_json;
use crate::{Outcome, Session, fail, show};

/// The limit on rounds of planning and applying. A round that changes nothing already ends an
/// apply, so only a configuration that keeps changing reaches this limit.
pub(crate) const MAX_ROUNDS: usize = 100;
const EXIT_CANCELLED: i32 = 1;
const EXIT_CHANGES_REMAIN: i32 = 2;

/// The words for the totals of an apply, in the order that [`Counts::describe`] takes.
const APPLIED_WORDS: [&str; 5] = ["imported", "added", "changed", "destroyed", "forgotten"];

/// The summaries of the validation errors that are ignored before a plan. Planning reports them
/// again, but only for the instances and values that they affect. For example, an unusable
/// connection that is never opened must not stop a plan or a destroy.
pub(crate) const LEFT_TO_THE_PLAN: [&str; 2] =
    [UNUSABLE_CONNECTION, "Output refers to sensitive values"];

/// The two kinds of `-json` message that describe a change.
#[derive(Clone, Copy)]
enum ChangeMessage {
    Drift,
    Planned,
}

/// A locked state with all that is needed to plan against it.
pub(crate) struct Run {
    pub session: Session,
    pub config: Config,
    pub providers: Installed,
    store: Store,
    state: State,
}

impl Run {
    /// Locks and loads the configured backend's state. `operation` is recorded in the lock.
    pub(crate) fn open(session: Session, config: Config, operation: &str) -> Outcome<Self> {
        let store = session.store(&config.module)?;
        Self::with_store(session, config, store, operation)
    }

    fn with_store(
        session: Session,
        config: Config,
        mut store: Store,
        operation: &str,
    ) -> Outcome<Self> {
        session.ui.json_message(
            "version",
            &format!("OpenTofu {LANGUAGE_VERSION}"),
            json!({"tofu": LANGUAGE_VERSION, "terraform": LANGUAGE_VERSION, "ui": "1.2"}),
        );

        let providers = session.providers(&config)?;
        let mut state = session.lock_and_load(&mut store, operation)?;
        providers.adopt(&mut state);
        providers.preload(state.objects.values().map(|object| &object.provider.source))?;
        Ok(Self { session, config, providers, store, state })
    }

    /// Reads the options of the command line and validates the configuration.
    /// `implied_mode` is the mode of a command such as `destroy` or `refresh`.
    pub(crate) fn prepare(&mut self, implied_mode: Option<PlanMode>) -> Outcome<PlanOptions> {
        let flags = &self.session.flags;
        let mode = self.plan_mode(implied_mode)?;
        if self.config.module.sources.is_empty() && mode == PlanMode::Normal {
            return fail(
                "No configuration files",
                "Planning requires configuration to be present, because without it everything \
                 would be destroyed. To destroy everything, use the -destroy option.",
            );
        }

        let targets = read_targets(&self.session, "target")?;
        let excludes = read_targets(&self.session, "exclude")?;
        let replace = flags.list("replace").iter().map(|text| text.parse());
        let replace = replace.collect::<Result<Vec<Address>, _>>()?;

        if !targets.is_empty() && !excludes.is_empty() {
            return fail(
                "Invalid combination of arguments",
                "-target and -exclude cannot be used together.",
            );
        }
        if !replace.is_empty() && mode != PlanMode::Normal {
            return fail(
                "Unsupported plan mode",
                "-replace is allowed only in the normal planning mode.",
            );
        }

        // OpenTofu accepts this too, so it is no error.
        if targets.is_empty() && flags.given("target-file") {
            self.session.ui.diagnostic(&Diagnostic::warning(
                "Target file is empty",
                "-target-file names no address, so it does not limit this operation.",
            ));
        }

        let skip_refresh = flags.off("refresh");
        let variables = self.session.inputs.resolve(&self.config.module, &self.session.ui)?;

        // The plan repeats the warnings of validation, with the addresses of instances.
        let errors = self
            .session
            .with_engine(&self.config, &self.providers, |engine| engine.validate())?
            .into_iter()
            .filter(|error| !error.is_warning && !LEFT_TO_THE_PLAN.contains(&&*error.summary));
        self.session.ui.check(errors.collect())?;

        Ok(PlanOptions {
            mode,
            skip_refresh,
            targets,
            excludes,
            replace,
            variables,
            timestamp: isopod_infra_model::timestamp(std::time::SystemTime::now()),
        })
    }

    /// Combines the mode that the command implies, if any, with `-destroy` and `-refresh-only`.
    fn plan_mode(&self, implied: Option<PlanMode>) -> Outcome<PlanMode> {
        let flags = &self.session.flags;
        if implied == Some(PlanMode::Normal) {
            return Ok(PlanMode::Normal);
        }

        let is_destroy = implied == Some(PlanMode::Destroy) || flags.on("destroy");
        let is_refresh_only = implied == Some(PlanMode::RefreshOnly) || flags.on("refresh-only");
        if is_refresh_only && (is_destroy || flags.off("refresh")) {
            return fail(
                "Incompatible plan mode options",
                "-refresh-only cannot be combined with -destroy or -refresh=false.",
            );
        }

        if is_destroy {
            Ok(PlanMode::Destroy)
        } else if is_refresh_only {
            Ok(PlanMode::RefreshOnly)
        } else {
            Ok(PlanMode::Normal)
        }
    }

    pub(crate) fn plan(&self, options: PlanOptions) -> Outcome<(Plan, Vec<Diagnostic>)> {
        self.session
            .with_engine(&self.config, &self.providers, |engine| engine.plan(&self.state, options))
    }

    /// Plans, and prints the plan as text or as JSON messages. Fails if planning did.
    fn plan_and_show(&self, options: PlanOptions) -> Outcome<Plan> {
        let (plan, mut diagnostics) = self.plan(options)?;
        let ui = &self.session.ui;
        if !plan.options.targets.is_empty() || !plan.options.excludes.is_empty() {
            diagnostics.push(Diagnostic::warning(
                "Resource targeting is in effect",
                "With -target or -exclude, the plan may not hold all the changes that the \
                 configuration calls for.",
            ));
        }

        if !ui.json {
            show::print_plan(&self.session, &plan, &self.providers);
        }
        if ui.has_json() && !plan.errored {
            self.announce_plan(&plan);
        }

        ui.check(diagnostics).map(|()| plan)
    }

    /// Prints a plan as the messages of `-json`.
    fn announce_plan(&self, plan: &Plan) {
        for change in &plan.drift {
            self.announce(ChangeMessage::Drift, change);
        }
        for change in plan.changes.iter().filter(|change| change.is_visible()) {
            self.announce(ChangeMessage::Planned, change);
        }
        let counts = Counts::of(plan);
        self.session.ui.json_message(
            "change_summary",
            &counts.plan_summary(),
            summary(counts, "plan"),
        );

        let outputs = plan.outputs.iter().map(|(name, change)| {
            let action = action_name(change.action);
            (&**name, json!({"sensitive": change.after.is_sensitive(), "action": action}))
        });
        let outputs: serde_json::Value = outputs.collect();
        if !plan.outputs.is_empty() {
            self.session.ui.json_message(
                "outputs",
                &format!("Outputs: {}", plan.outputs.len()),
                json!({"outputs": outputs}),
            );
        }
    }

    /// Prints a change as a `planned_change` or `resource_drift` message of `-json`.
    fn announce(&self, message: ChangeMessage, change: &Change) {
        let action = match (change.action, &change.import) {
            (Action::NoOp, None) => "move",
            (Action::NoOp, Some(_)) => "import",
            (action, _) => action_name(action),
        };

        let mut details = json!({"resource": resource_json(&change.id.address), "action": action});
        if let Some(previous) = &change.previous_address {
            details["previous_resource"] = resource_json(previous);
        }
        if let Some(reason) = json!(change.reason).as_str() {
            details["reason"] = reason_name(reason).into();
        }

        let (kind, prefix) = match message {
            ChangeMessage::Drift => ("resource_drift", "Drift detected:"),
            ChangeMessage::Planned => ("planned_change", "Plan to"),
        };
        let text = format!("{}: {prefix} {action}", change.id);
        self.session.ui.json_message(kind, &text, json!({"change": details}));
    }

    /// Prints the totals of an apply.
    fn summarize(&self, counts: Counts, operation: &str, text: &str) {
        self.session.ui.message("change_summary", text, summary(counts, operation));
    }

    /// Applies a plan and returns its totals. Creations, updates and deletions are counted as they
    /// finish, because `-target` can leave planned changes out.
    fn execute(&mut self, plan: Plan) -> Outcome<Counts> {
        let session = &self.session;
        let prior = plan.prior_state.clone();
        let survivors =
            survivors_error(&plan).filter(|_| !session.flags.on("suppress-forget-errors"));
        let counts = Mutex::new(Counts { add: 0, change: 0, remove: 0, ..Counts::of(&plan) });
        let progress = |id: &ObjectId, event: Event<'_>| {
            match event {
                Event::Finished(Operation::Create, Some(_)) => lock(&counts).add += 1,
                Event::Finished(Operation::Update, Some(_)) => lock(&counts).change += 1,
                Event::Finished(Operation::Delete, Some(_)) => lock(&counts).remove += 1,
                _ => {}
            }
            session.ui.progress(id, event);
        };

        let (state, diagnostics) =
            session.with_engine(&self.config, &self.providers, |engine| {
                let engine = Context { progress: &progress, ..*engine };
                self.store
                    .journaled(&prior, |journal| engine.apply(plan, Some(journal), &mut |_, _| {}))
            })??;
        self.state = state;
        session.ui.check(diagnostics)?;
        session.ui.check(Vec::from_iter(survivors))?;
        Ok(*lock(&counts))
    }

    /// Writes a plan file, with all that is needed to detect that it has gone stale.
    fn save(&self, plan: Plan, path: &str) -> Outcome<()> {
        let session = &self.session;
        if let Some(first) = plan.deferred.first()
            && !session.flags.on("allow-deferral")
        {
            return fail(
                "Cannot save an incomplete plan",
                format!(
                    "The instances of {first} are not known until apply, so this plan leaves it \
                     out. Use -target to first apply what its count or for_each depends on, or \
                     -allow-deferral to save the part that can be planned."
                ),
            );
        }

        let mut file = PlanFile::new(
            plan,
            &self.config,
            &self.state,
            &session.workspace,
            self.store.fingerprint(),
            &self.providers.lock,
        );
        file.backend_choice = Choice::recorded(&session.data_directory)?;
        file.explicit_variables =
            Some(session.inputs.explicit().iter().map(ToString::to_string).collect());
        Ok(file.write(path, &session.encryption(&self.config.module, "plan")?)?)
    }

    /// Returns whether the plan may be applied. Asks the user, unless the plan has no changes or
    /// `-auto-approve` is given.
    fn approve(&self, plan: &Plan) -> Outcome<bool> {
        let question = match plan.options.mode {
            PlanMode::Normal => "Do you want to perform these actions?",
            PlanMode::Destroy => {
                "Do you really want to destroy all resources?\n  There is no undo."
            }
            PlanMode::RefreshOnly => {
                "Would you like to update the state to reflect these detected changes?"
            }
        };
        Ok(self.session.flags.on("auto-approve")
            || !plan.has_changes()
            || self.session.ui.confirm(question)?)
    }

    /// Prints the totals and outputs of an apply, and releases the lock.
    fn finish(mut self, counts: Counts, destroy: bool) -> Outcome {
        let text = if destroy {
            format!("\nDestroy complete! Resources: {} destroyed.", counts.remove)
        } else {
            format!("\nApply complete! Resources: {}.", counts.describe(APPLIED_WORDS))
        };
        self.summarize(counts, if destroy { "destroy" } else { "apply" }, &text);
        self.show_outputs();
        Ok(self.store.unlock().map(|()| 0)?)
    }

    /// Prints the state's outputs. The JSON message never holds a sensitive value.
    fn show_outputs(&self) {
        let ui = &self.session.ui;
        let mut outputs = outputs_json(&self.state);
        for output in outputs.as_object_mut().into_iter().flat_map(|outputs| outputs.values_mut()) {
            if output["sensitive"] == true
                && let Some(fields) = output.as_object_mut()
            {
                fields.remove("value");
            }
        }

        let text = format!("Outputs: {}", self.state.outputs.len());
        ui.json_message("outputs", &text, json!({"outputs": outputs}));
        if !ui.json && !self.state.outputs.is_empty() {
            ui.changes(&format!(
                "\nOutputs:\n\n{}",
                show::outputs_text(&self.state, self.session.flags.on("show-sensitive"))
            ));
        }
    }
}

/// Returns the fields of a `change_summary` message.
fn summary(
    Counts { import, add, change, remove, forget }: Counts,
    operation: &str,
) -> serde_json::Value {
    json!({"changes": {
        "add": add,
        "change": change,
        "import": import,
        "remove": remove,
        "forget": forget,
        "operation": operation,
    }})
}

/// Returns the error of a destroy that leaves objects with `destroy = false`. Scripts take a
/// destroy's success to mean that nothing is left to pay for.
fn survivors_error(plan: &Plan) -> Option<Diagnostic> {
    const KEPT: [Reason; 2] = [
        Reason::ForgotBecauseLifecycleDestroyInConfig,
        Reason::ForgotBecauseLifecycleDestroyInState,
    ];

    let is_kept = |change: &&Change| change.reason.is_some_and(|reason| KEPT.contains(&reason));
    let kept = Vec::from_iter(plan.changes.iter().filter(is_kept).map(|it| it.id.to_string()));
    if plan.options.mode != PlanMode::Destroy || kept.is_empty() {
        return None;
    }
    Some(Diagnostic::error(
        "Destroy was successful but left behind forgotten instances",
        format!(
            "These objects have lifecycle.destroy = false, so they still exist but are no longer \
             managed: {}. To exit with 0 in this case, add -suppress-forget-errors.",
            kept.join(", ")
        ),
    ))
}

/// Reads the addresses of `-FLAG`, and those in the files of `-FLAG-file`, one to a line.
fn read_targets(session: &Session, flag: &str) -> Outcome<Vec<Target>> {
    let mut targets =
        session.flags.list(flag).iter().map(|text| text.parse()).collect::<Result<Vec<_>, _>>()?;
    for path in session.flags.list(&format!("{flag}-file")) {
        let source = crate::variables::read_source(path)?;
        let lines = source.text.lines().map(str::trim);
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            targets.push(line.parse()?);
        }
    }
    Ok(targets)
}

/// Returns an action's name in the messages of `-json`.
fn action_name(action: Action) -> &'static str {
    match action {
        Action::NoOp => "noop",
        Action::Create => "create",
        Action::Read => "read",
        Action::Update => "update",
        Action::DeleteThenCreate | Action::CreateThenDelete | Action::ForgetThenCreate => "replace",
        Action::Delete => "delete",
        Action::Forget => "remove",
    }
}

/// Converts a change's reason from its name in the JSON plan to its name in the messages of `-json`.
fn reason_name(name_in_plan: &str) -> String {
    name_in_plan
        .trim_start_matches("replace_because_")
        .replace("replace_by_request", "requested")
        .replace("replace_by_triggers", "replace_triggered_by")
}

/// Runs `plan`.
pub(crate) fn plan(mut session: Session) -> Outcome {
    let mut config = session.config()?;
    let generator = session
        .option("generate-config-out")
        .map(|path| Generator::new(&session, &config.module, path))
        .transpose()?;
    if let Some(generator) = &generator {
        config = generator.draft(&session)?;
    }

    let mut run = Run::open(session, config, "OperationTypePlan")?;
    if let Some(generator) = generator {
        run.config = generator.run(&mut run.session, &run.config, &run.providers, &run.state)?;
    }

    let options = run.prepare(None)?;
    let plan = run.plan_and_show(options)?;
    let session = &run.session;
    let has_changes = plan.has_changes() || !plan.deferred.is_empty();
    if let Some(path) = session.flags.get("out").filter(|path| !path.is_empty()) {
        run.save(plan, path)?;
        if has_changes && !session.ui.json {
            session.ui.line(&format!(
                "\n{}\n\nSaved the plan to: {path}\n\nTo perform exactly these actions, run the \
                 following command to apply:\n    {} apply \"{path}\"",
                "─".repeat(session.ui.width - 1),
                session.program
            ));
        }
    }

    run.store.unlock()?;
    Ok(if has_changes && session.flags.on("detailed-exitcode") { EXIT_CHANGES_REMAIN } else { 0 })
}

/// Runs `apply` or `destroy`. Resources whose instances depend on other changes are planned and
/// applied in further rounds.
pub(crate) fn apply(mut session: Session, destroy: bool) -> Outcome {
    if let Some(path) = session.flags.operands.first().cloned() {
        return apply_saved(session, &path);
    }
    if session.ui.json && !session.flags.on("auto-approve") {
        return fail(
            "Plan file or auto-approve required",
            "With -json, nobody can be asked for approval. Give a saved plan or -auto-approve.",
        );
    }

    let config = session.config()?;
    let mut run = Run::open(session, config, "OperationTypeApply")?;
    let mut options = run.prepare(destroy.then_some(PlanMode::Destroy))?;

    let mut total = Counts::default();
    for round in 1..=MAX_ROUNDS {
        let plan = run.plan_and_show(options.clone())?;
        let deferred = plan.deferred.first().cloned();

        // If a further round has nothing to apply, the unknown values stay unknown.
        let makes_no_progress = round > 1 && !plan.changes.iter().any(Change::is_visible);
        let is_stuck = makes_no_progress || round == MAX_ROUNDS;
        if is_stuck && let Some(target) = &deferred {
            return fail(
                "Instances are never known",
                format!(
                    "The count, for_each or enabled that {target} depends on is still unknown \
                     after all other changes were applied. It cannot depend on functions such as \
                     timestamp() or uuid()."
                ),
            );
        }

        if !run.approve(&plan)? {
            run.session.ui.line(if destroy { "Destroy cancelled." } else { "Apply cancelled." });
            run.store.unlock()?;
            return Ok(EXIT_CANCELLED);
        }

        // A later round must not replace the same object again.
        options
            .replace
            .retain(|address| !plan.changes.iter().any(|change| change.id.address == *address));
        total = sum(total, run.execute(plan)?);

        if deferred.is_none() {
            break;
        }
        run.session.ui.line(&format!("\nRound {}: planning the deferred resources...", round + 1));
    }
    run.finish(total, destroy)
}

fn sum(left: Counts, right: Counts) -> Counts {
    Counts {
        import: left.import + right.import,
        add: left.add + right.add,
        change: left.change + right.change,
        remove: left.remove + right.remove,
        forget: left.forget + right.forget,
    }
}

/// Runs `apply` with a plan file.
fn apply_saved(mut session: Session, path: &str) -> Outcome {
    if ["target", "target-file", "exclude", "exclude-file", "replace"]
        .iter()
        .any(|name| session.flags.given(name))
    {
        return fail(
            "Planning options with a saved plan",
            "-target, -exclude and -replace belong to the plan command that saves the plan.",
        );
    }

    let Some(mut saved) = PlanFile::read(path, &mut session)? else {
        return fail(
            format!("Failed to load \"{path}\" as a plan file"),
            "The file is not a plan that isopod saved.",
        );
    };
    session.planned_backend = saved.backend_choice.take();
    saved.check_variables(&session.inputs)?;
    let config = saved.config(&mut session)?;
    saved.plan.options.variables = session.inputs.resolve(&config.module, &session.ui)?;

    // The working directory's encryption settings take precedence over the saved ones, so that the
    // new state is encrypted even if encryption was turned on after the plan was saved.
    let current = Module::parse(".", &read_directory(".")?)?;
    let store =
        session.store(if current.encryption.is_some() { &current } else { &config.module })?;
    let mut run = Run::with_store(session, config, store, "OperationTypeApply")?;
    saved.check_current(
        &run.state,
        &run.session.workspace,
        run.store.fingerprint(),
        &run.providers.lock,
    )?;
    saved.adopt(&run.providers);

    let deferred = Vec::from_iter(saved.plan.deferred.iter().map(ToString::to_string));
    let counts = run.execute(saved.plan)?;
    if deferred.is_empty() {
        return run.finish(counts, false);
    }

    let done = counts.describe(APPLIED_WORDS);
    run.summarize(counts, "apply", &format!("\nApply incomplete. Resources: {done}."));
    run.session.ui.diagnostic(&Diagnostic::warning(
        "Deferred resources remain",
        format!("The saved plan left out {}. Plan and apply again.", deferred.join(", ")),
    ));
    run.store.unlock()?;
    Ok(EXIT_CHANGES_REMAIN)
}

/// Runs `refresh`, which applies a refresh-only plan without asking.
pub(crate) fn refresh(mut session: Session) -> Outcome {
    let config = session.config()?;
    let mut run = Run::open(session, config, "OperationTypeRefresh")?;
    let options = run.prepare(Some(PlanMode::RefreshOnly))?;
    let (plan, diagnostics) = run.plan(options)?;
    run.session.ui.check(diagnostics)?;

    run.execute(plan)?;
    run.show_outputs();
    run.store.unlock()?;
    Ok(0)
}

/// Runs `import ADDRESS ID`.
pub(crate) fn import(mut session: Session) -> Outcome {
    let address: Address = session.flags.operands[0].parse()?;
    let key = ImportKey::Id(session.flags.operands[1].clone());
    let directory = session.option("config").unwrap_or(".").to_owned();
    let root = session.root_in(&directory)?;
    let config = session.load(root, &InstalledModules::read(&session.data_directory))?;

    let module = config.descendant(&address.module);
    let is_declared =
        module.is_some_and(|found| found.module.resources.contains_key(&address.resource));
    if address.resource.mode != Mode::Managed || !is_declared {
        return fail(
            format!("resource address \"{address}\" does not exist in the configuration"),
            "Before importing this resource, add its resource block.",
        );
    }

    let mut run = Run::open(session, config, "OperationTypeImport")?;
    let object_id = address.clone().into();
    if run.state.objects.contains_key(&object_id) {
        return fail(
            "Resource already managed by OpenTofu",
            format!("To import to {address}, first remove the existing object from the state."),
        );
    }

    let options = run.prepare(Some(PlanMode::RefreshOnly))?;
    let (plan, diagnostics) = run.session.with_engine(&run.config, &run.providers, |engine| {
        engine.import(&run.state, options, &address, &key)
    })?;
    run.session.ui.check(diagnostics)?;
    let Some(object) = plan.prior_state.objects.get(&object_id) else {
        return fail(
            "Cannot import",
            format!(
                "The instances of {} are not known yet. Apply what its count or for_each depends \
                 on first.",
                address.without_keys()
            ),
        );
    };

    run.state.set(object_id, Some(object.clone()));
    run.store.save(&mut run.state)?;
    run.session.ui.line(
        "\nImport successful!\n\nThe resources that were imported are shown above. These \
         resources are now in\nyour state and will henceforth be managed with it.\n",
    );
    run.store.unlock()?;
    Ok(0)
}
