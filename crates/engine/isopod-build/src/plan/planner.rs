//! The planner: stages in order, names to inputs, `ONBUILD`, labels of the request.

use super::scan::{Extras, SCAN_CONTEXT, SCAN_STAGE, covers};
use super::scope::{Arguments, Scope};
use super::select::NamedContext;
use super::stage::{self, Context};
use super::{
    Bases, CopyStep, Input, Op, Plan, PlanError, PlanStage, Planned, Step, Wanted, select,
};
use crate::request::Request;
use isopod_dockerfile::{Dockerfile, Instruction, KeyValue, Kind, Lex, Stage, parse_instruction};
use isopod_images::{get_env, platform, set_env};
use isopod_oci::image::{ImageConfig, Platform};
use std::collections::{BTreeMap, BTreeSet};

/// The `PATH` of a stage whose base sets none.
pub(super) const DEFAULT_PATH: &str =
    "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Makes a plan, or says which images must be known for it.
pub fn plan(file: &Dockerfile, request: &Request, bases: &Bases) -> Result<Planned, PlanError> {
    plan_with_extras(file, request, bases).map(|(planned, _)| planned)
}

/// Like [`plan`], and also returns the inputs that an SBOM is to cover besides the result.
pub(super) fn plan_with_extras(
    file: &Dockerfile,
    request: &Request,
    bases: &Bases,
) -> Result<(Planned, Extras), PlanError> {
    check_syntax(file)?;
    let target = select::target(file, request.target.as_deref())?;
    let mut roots = BTreeSet::from([target]);
    // Each attempt that comes to nothing adds a stage, so this ends.
    loop {
        if let Some(planned) = attempt(file, request, bases, target, &mut roots)? {
            return Ok(planned);
        }
    }
}

/// Plans the stages `roots` and those that they name. Triggers and variables may turn out to name
/// more: these are added to `roots`, and nothing is returned.
fn attempt(
    file: &Dockerfile,
    request: &Request,
    bases: &Bases,
    target: usize,
    roots: &mut BTreeSet<usize>,
) -> Result<Option<(Planned, Extras)>, PlanError> {
    let target_name = file.stages[target].name.as_deref().unwrap_or("default");
    let mut arguments = Arguments::new(request, target_name);
    let globals = globals(file, &mut arguments)?;
    let lookup = |name: &str| from_lookup(&globals, &arguments, name);
    let needed = select::needed(file, roots, request, &lookup);
    let mut planner = Planner {
        file,
        request,
        bases,
        globals: &globals,
        missing: Missing::default(),
        numbers: BTreeMap::new(),
        scopes: BTreeMap::new(),
        plan: Plan { stages: Vec::new(), steps: Vec::new(), target: 0, warnings: Vec::new() },
        arguments,
    };
    for &number in &needed {
        planner.stage(number)?;
    }
    if !planner.missing.stages.is_subset(&needed) {
        roots.extend(planner.missing.stages);
        return Ok(None);
    }
    if !planner.missing.images.is_empty() {
        let needs = Planned::Needs(planner.missing.images.into_iter().collect());
        return Ok(Some((needs, Extras::new())));
    }
    let extras = planner.scan_extras(target);
    Ok(Some((Planned::Ready(Box::new(planner.finish(target)?)), extras)))
}

/// Front ends in images cannot be run; docker's own language is ours.
fn check_syntax(file: &Dockerfile) -> Result<(), PlanError> {
    let Some(syntax) = &file.syntax else { return Ok(()) };
    if is_dockerfile_frontend(syntax) {
        return Ok(());
    }
    Err(PlanError::Request(format!(
        "{}: syntax {syntax:?} is not supported: docker/dockerfile is the only frontend",
        file.name
    )))
}

/// Returns whether an image is Docker's own frontend, from any mirror.
#[must_use]
pub fn is_dockerfile_frontend(image: &str) -> bool {
    let (repository, name) = image.rsplit_once('/').unwrap_or_default();
    let name = name.split([':', '@']).next().unwrap_or_default();
    let is_dockers = repository.rsplit('/').next() == Some("docker");
    is_dockers && matches!(name, "dockerfile" | "dockerfile-upstream")
}

/// The arguments before the first `FROM`.
fn globals(
    file: &Dockerfile,
    arguments: &mut Arguments<'_>,
) -> Result<BTreeMap<String, String>, PlanError> {
    let mut globals: BTreeMap<String, String> = BTreeMap::new();
    for (place, arg) in &file.args {
        let value = match (arguments.given(&arg.name), &arg.default) {
            (Some(given), _) => given,
            (None, Some(default)) => {
                let lookup = |name: &str| from_lookup(&globals, arguments, name);
                let value = Lex::new(file.escape).word(default, &lookup);
                value.map_err(|error| PlanError::at(place, error.to_string()))?
            }
            (None, None) => continue,
        };
        globals.insert(arg.name.clone(), value);
    }
    Ok(globals)
}

fn from_lookup(
    globals: &BTreeMap<String, String>,
    arguments: &Arguments<'_>,
    name: &str,
) -> Option<String> {
    globals.get(name).cloned().or_else(|| arguments.of_platform(name))
}

struct Planner<'a> {
    file: &'a Dockerfile,
    request: &'a Request,
    bases: &'a Bases,
    globals: &'a BTreeMap<String, String>,
    arguments: Arguments<'a>,
    missing: Missing,
    /// Stages of the plan by number in the file.
    numbers: BTreeMap<usize, usize>,
    /// The arguments at the end of each stage of the plan.
    scopes: BTreeMap<usize, Scope>,
    plan: Plan,
}

/// The inputs that instructions name and the planner does not have yet.
#[derive(Default)]
struct Missing {
    images: BTreeSet<Wanted>,
    /// By number in the file.
    stages: BTreeSet<usize>,
}

/// A stage's starting state.
struct Begin {
    base: Input,
    config: ImageConfig,
    platform: Platform,
}

impl Planner<'_> {
    fn stage(&mut self, number: usize) -> Result<(), PlanError> {
        let stage = &self.file.stages[number];
        let Some(begin) = self.begin(number, stage)? else {
            // Its image is not known yet; the others may want images as well.
            return Ok(());
        };
        let index = self.plan.stages.len();
        self.numbers.insert(number, index);
        let name = stage.name.clone().unwrap_or_else(|| number.to_string());
        let no_cache = self.request.no_cache || self.request.no_cache_stages.contains(&name);
        let mut config = begin.config.config.clone();
        if get_env(&config.env, "PATH").is_none() {
            set_env(&mut config.env, "PATH", DEFAULT_PATH);
        }
        let triggers = std::mem::take(&mut config.on_build);
        self.plan.stages.push(PlanStage {
            name,
            base: begin.base.clone(),
            platform: begin.platform,
            base_config: begin.config.clone(),
            steps: Vec::new(),
            needs: Vec::new(),
        });
        let head = Step {
            stage: index,
            text: stage.head.text.clone(),
            place: stage.head.place.clone(),
            lines: stage.head.lines,
            op: Op::From,
            created_by: String::new(),
            config: config.clone(),
            author: begin.config.author.clone(),
            no_cache,
        };
        self.add(index, head.clone(), std::slice::from_ref(&begin.base));
        match begin.base {
            Input::Stage(base) => _ = self.scopes.insert(index, self.scopes[&base].inherited()),
            Input::Context(_) => self.add(index, copy_of_context(head, begin.base), &[]),
            Input::Scratch | Input::Image(_) => {}
        }
        let mut instructions = Vec::new();
        for trigger in triggers {
            let instruction = parse_instruction("ONBUILD", &trigger, '\\').map_err(|error| {
                PlanError::at(
                    &stage.head.place,
                    format!("the base image's ONBUILD {trigger}: {}", error.message),
                )
            })?;
            instructions.push(Instruction {
                place: stage.head.place.clone(),
                lines: stage.head.lines,
                ..instruction
            });
        }
        instructions.extend(stage.instructions.iter().cloned());
        self.instructions(number, index, config, begin.config.author, &instructions, no_cache)
    }

    fn instructions(
        &mut self,
        number: usize,
        index: usize,
        config: isopod_oci::image::ExecutionConfig,
        author: Option<String>,
        instructions: &[Instruction],
        no_cache: bool,
    ) -> Result<(), PlanError> {
        let mut scope = self.scopes.remove(&index).unwrap_or_default();
        let mut config = config;
        let mut author = author;
        let mut cmd_set = false;
        for instruction in instructions {
            let mut inputs = Vec::new();
            let step = {
                let resolver = Resolver {
                    file: self.file,
                    request: self.request,
                    bases: self.bases,
                    numbers: &self.numbers,
                    number,
                };
                let mut resolve = |name: &str, instruction: &Instruction| {
                    let input = resolver.input(name, instruction, &mut self.missing)?;
                    inputs.push(input.clone());
                    Ok(input)
                };
                // The planner lends its arguments to one instruction at a time.
                let arguments =
                    std::mem::replace(&mut self.arguments, Arguments::new(self.request, ""));
                let mut context = Context {
                    escape: self.file.escape,
                    arguments,
                    globals: self.globals,
                    scope,
                    config,
                    author,
                    cmd_set,
                };
                let outcome = stage::step(&mut context, instruction, index, &mut resolve);
                (scope, config) = (context.scope, context.config);
                (author, cmd_set) = (context.author, context.cmd_set);
                self.arguments = context.arguments;
                outcome
            };
            let mut step = step?;
            step.no_cache = no_cache;
            self.add(index, step, &inputs);
        }
        self.scopes.insert(index, scope);
        Ok(())
    }

    fn add(&mut self, stage: usize, step: Step, inputs: &[Input]) {
        let number = self.plan.steps.len();
        self.plan.steps.push(step);
        let stage = &mut self.plan.stages[stage];
        stage.steps.push(number);
        for input in inputs {
            if let Input::Stage(other) = input
                && !stage.needs.contains(other)
            {
                stage.needs.push(*other);
            }
        }
    }

    /// Resolves `FROM`. Returns `None` while its image is unknown.
    fn begin(&mut self, number: usize, stage: &Stage) -> Result<Option<Begin>, PlanError> {
        let place = &stage.head.place;
        let lookup = |name: &str| from_lookup(self.globals, &self.arguments, name);
        let expand = |word: &str| {
            Lex::new(self.file.escape)
                .word(word, &lookup)
                .map_err(|error| PlanError::at(place, error.to_string()))
        };
        let name = expand(&stage.from.image)?;
        if name.is_empty() {
            return Err(PlanError::at(
                place,
                format!("base name ({}) should not be blank", stage.from.image),
            ));
        }
        let platform = match &stage.from.platform {
            Some(platform) => {
                let platform = expand(platform)?;
                platform::parse(&platform).map_err(|error| {
                    PlanError::at(place, format!("--platform {platform:?}: {error}"))
                })?
            }
            None => self.request.platform.clone(),
        };
        if name == "scratch" {
            let config = ImageConfig { platform: platform.clone(), ..ImageConfig::default() };
            return Ok(Some(Begin { base: Input::Scratch, config, platform }));
        }
        let context = select::named_context(self.request, &name);
        if let Some(NamedContext::Directory(name)) = context {
            let config = ImageConfig { platform: platform.clone(), ..ImageConfig::default() };
            return Ok(Some(Begin {
                base: Input::Context(Some(name.to_owned())),
                config,
                platform,
            }));
        }
        if context.is_none()
            && let Some(other) = select::earlier(self.file, &name, number, false)
        {
            let Some(&index) = self.numbers.get(&other) else { return Ok(None) };
            let below = &self.plan.stages[index];
            let last = &self.plan.steps[*below.steps.last().expect("a stage has its FROM")];
            let mut config = below.base_config.clone();
            config.config.clone_from(&last.config);
            config.author.clone_from(&last.author);
            let platform = below.platform.clone();
            return Ok(Some(Begin { base: Input::Stage(index), config, platform }));
        }
        let name = if let Some(NamedContext::Image(image)) = context { image.into() } else { name };
        let wanted = Wanted { name, platform: platform::format(&platform) };
        match self.bases.get(&wanted) {
            Some(base) => {
                let config = base.config.clone();
                let platform = config.platform.clone();
                Ok(Some(Begin { base: Input::Image(wanted), config, platform }))
            }
            None => {
                self.missing.images.insert(wanted);
                Ok(None)
            }
        }
    }

    /// Returns the stages, and the context, that the scan arguments select.
    fn scan_extras(&self, target: usize) -> Extras {
        let mut extras = Extras::new();
        for (&number, &index) in &self.numbers {
            let name = self.file.stages[number].name.clone();
            let name = name.unwrap_or_else(|| format!("stage-{number}"));
            let is_selected_by = |argument: &str| {
                let own = self.scopes[&index].get(&[], argument);
                let value = own.as_ref().or_else(|| self.globals.get(argument));
                value.is_some_and(|value| covers(value, &name))
            };
            if number == target && is_selected_by(SCAN_CONTEXT) {
                extras.insert("context".to_owned(), Input::Context(None));
            }
            if number != target && is_selected_by(SCAN_STAGE) {
                extras.insert(name, Input::Stage(index));
            }
        }
        extras
    }

    fn finish(mut self, target: usize) -> Result<Plan, PlanError> {
        self.plan.target = self.numbers[&target];
        self.labels()?;
        let unused = self.arguments.unused();
        if !unused.is_empty() {
            self.plan.warnings.push(format!(
                "[Warning] One or more build-args [{}] were not consumed",
                unused.join(" ")
            ));
        }
        for warning in &self.file.warnings {
            self.plan.warnings.push(format!(
                "[Warning] {}:{}: {}",
                warning.place.file, warning.place.line, warning.message
            ));
        }
        Ok(self.plan)
    }

    /// The request's labels are one more instruction at the end.
    fn labels(&mut self) -> Result<(), PlanError> {
        if self.request.labels.is_empty() {
            return Ok(());
        }
        let quote = |text: &str| format!("'{}'", text.replace('\'', "'\"'\"'"));
        let pairs: Vec<KeyValue> = self
            .request
            .labels
            .iter()
            .map(|(key, value)| KeyValue { key: quote(key), value: quote(value), legacy: false })
            .collect();
        let text: Vec<String> =
            self.request.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let target = self.plan.target;
        let last = &self.plan.steps[*self.plan.stages[target].steps.last().expect("its FROM")];
        let instruction = Instruction {
            place: last.place.clone(),
            lines: last.lines,
            text: format!("LABEL {}", text.join(" ")),
            kind: Kind::Label(pairs),
        };
        let config = last.config.clone();
        let author = last.author.clone();
        let no_cache = last.no_cache;
        let number = self.file.stages.len();
        self.instructions(number, target, config, author, &[instruction], no_cache)
    }
}

/// Returns the step that fills a stage whose base is a directory.
fn copy_of_context(from: Step, context: Input) -> Step {
    let text = format!("COPY --from={context} / /");
    let copy = CopyStep {
        keyword: "COPY",
        from: Some(context),
        sources: vec!["/".to_owned()],
        destination: "/".to_owned(),
        into_directory: true,
        ..CopyStep::default()
    };
    Step { created_by: text.clone(), text, op: Op::Copy(Box::new(copy)), ..from }
}

/// Says what a name after `--from` means.
struct Resolver<'a> {
    file: &'a Dockerfile,
    request: &'a Request,
    bases: &'a Bases,
    numbers: &'a BTreeMap<usize, usize>,
    number: usize,
}

impl Resolver<'_> {
    fn input(
        &self,
        name: &str,
        instruction: &Instruction,
        missing: &mut Missing,
    ) -> Result<Input, PlanError> {
        let at = |message: String| PlanError::at(&instruction.place, message);
        if name.is_empty() {
            return Err(at("--from expands to an empty string".to_owned()));
        }
        let context = select::named_context(self.request, name);
        if let Some(NamedContext::Directory(name)) = context {
            return Ok(Input::Context(Some(name.to_owned())));
        }
        if context.is_none() {
            let limit = self.number.min(self.file.stages.len());
            if let Some(other) = select::earlier(self.file, name, limit, true) {
                return Ok(match self.numbers.get(&other) {
                    Some(index) => Input::Stage(*index),
                    None => {
                        missing.stages.insert(other);
                        // Anything will do: this plan is given up.
                        Input::Scratch
                    }
                });
            }
            if name.parse() == Ok(self.number) {
                return Err(at(format!(
                    "invalid from flag value {name}: refers to current build stage"
                )));
            }
            if name.parse::<usize>().is_ok() {
                return Err(at(format!(
                    "invalid from flag value {name}: no earlier stage has that number"
                )));
            }
            let own = self.file.stages.get(self.number).and_then(|stage| stage.name.as_deref());
            let later = self.file.stages.get(self.number..).unwrap_or_default();
            let lower = name.to_ascii_lowercase();
            if own == Some(&lower) {
                return Err(at(format!(
                    "invalid from flag value {name}: a stage cannot refer to itself"
                )));
            }
            if later.iter().any(|stage| stage.name.as_deref() == Some(&lower)) {
                return Err(at(format!(
                    "invalid from flag value {name}: that stage must be defined before this one"
                )));
            }
            if name == "scratch" {
                return Ok(Input::Scratch);
            }
        }
        let name = if let Some(NamedContext::Image(image)) = context { image } else { name };
        let wanted =
            Wanted { name: name.to_owned(), platform: platform::format(&self.request.platform) };
        if !self.bases.contains_key(&wanted) {
            missing.images.insert(wanted.clone());
        }
        Ok(Input::Image(wanted))
    }
}
