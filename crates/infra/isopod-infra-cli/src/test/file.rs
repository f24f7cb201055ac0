//! Decodes test files. The grammar is that of OpenTofu's `configs/test_file.go`.

use isopod_infra_config::{Condition, ProviderBlock, ProviderRef, conditions};
use isopod_infra_functions::Functions;
use isopod_infra_language::{
    Block, Body, CallError, Constants, Expr, ExprKind, Result, Scope, Span, Traversal, evaluate,
    evaluate_as, is_identifier, parse_file,
};
use isopod_infra_model::{Key, Mode, PlanMode, PlanOptions, Target};
use isopod_infra_values::{Name, Type, Value};

use super::helper_modules::HelperModule;
use super::mocks::{Defaults, MockProvider, Overrides};
use crate::variables::read_source;

const FILE_BLOCKS: [(&str, usize); 4] =
    [("run", 1), ("variables", 0), ("provider", 1), ("mock_provider", 1)];
const RUN_BLOCKS: [(&str, usize); 4] =
    [("assert", 0), ("variables", 0), ("module", 0), ("plan_options", 0)];

const RESOURCE_OVERRIDES: &[(&str, usize)] = &[("override_resource", 0), ("override_data", 0)];
const MODULE_OVERRIDES: &[(&str, usize)] = &[("override_module", 0)];

pub(super) struct TestFile {
    pub module_overrides: Overrides,
    pub overrides: Overrides,
    pub variables: Option<Block>,
    pub providers: Vec<TestProvider>,
    pub runs: Vec<RunBlock>,
}

/// A `provider` or `mock_provider` block.
#[derive(Clone)]
pub(super) struct TestProvider {
    /// The block, which for a mock has no arguments.
    pub block: ProviderBlock,
    pub mock: Option<MockProvider>,
}

pub(super) struct RunBlock {
    pub module_overrides: Overrides,
    pub overrides: Overrides,
    pub name: Name,
    pub apply: bool,
    pub variables: Option<Block>,
    pub module: Option<HelperModule>,
    /// The entries of `providers`. Without any, the run gets all of the file's.
    pub providers: Vec<PassedProvider>,
    pub options: PlanOptions,
    pub assertions: Vec<Condition>,
    pub expected_failures: Vec<Traversal>,
}

/// An entry of a run's `providers`.
pub(super) struct PassedProvider {
    pub in_module: ProviderRef,
    pub in_file: ProviderRef,
    pub span: Span,
}

/// The scope of a test file's `variables`, to which `var` and `run` are added.
pub(super) struct FunctionsOnly;

impl Scope for FunctionsOnly {
    fn resolve(&self, traversal: &Traversal) -> Result<(Value, usize)> {
        Constants.resolve(traversal)
    }

    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Value, CallError> {
        Functions::default().call(name, arguments)
    }
}

impl TestFile {
    pub(super) fn read(path: &str) -> Result<Self> {
        let mut body = parse_file(&read_source(path)?)?.with_blocks(&FILE_BLOCKS)?;

        let mut providers: Vec<TestProvider> = Vec::new();
        for kind in ["provider", "mock_provider"] {
            for block in body.take_blocks(kind) {
                let provider = TestProvider::decode(block)?;
                let ProviderBlock { name, alias, span, .. } = &provider.block;
                let same = providers.iter().position(|other| other.is_named(name, alias));

                // A mock replaces a real configuration, so that nothing real is touched.
                if same.is_some_and(|index| providers.remove(index).mock.is_some()) {
                    let detail = "Give one of the two blocks another alias.";
                    return Err(span.error("Duplicated `mock_provider` block", detail));
                }
                providers.push(provider);
            }
        }

        let runs = body.take_blocks("run").into_iter().map(RunBlock::decode);
        let file = Self {
            overrides: overrides(&mut body, RESOURCE_OVERRIDES)?,
            module_overrides: overrides(&mut body, MODULE_OVERRIDES)?,
            variables: single_block(&mut body, "variables")?,
            providers,
            runs: runs.collect::<Result<_>>()?,
        };
        body.finish().map(|()| file)
    }
}

impl TestProvider {
    pub(super) fn is_named(&self, name: &Name, alias: &Option<Name>) -> bool {
        self.block.name == *name && self.block.alias == *alias
    }

    fn decode(mut block: Block) -> Result<Self> {
        if &*block.kind == "provider" {
            return Ok(Self { block: ProviderBlock::decode(block)?, mock: None });
        }

        let overrides = overrides(&mut block.body, RESOURCE_OVERRIDES)?;
        block.body = block.body.with_blocks(&[("mock_resource", 1), ("mock_data", 1)])?;
        let mut defaults = Defaults::new();
        for (kind, mode) in [("mock_resource", Mode::Managed), ("mock_data", Mode::Data)] {
            for Block { labels, span, mut body, .. } in block.body.take_blocks(kind) {
                let values = take_object(&mut body, "defaults")?;
                body.finish()?;
                if defaults.insert((mode, labels[0].clone()), values).is_some() {
                    let detail = format!("This mock already has a block for {}.", labels[0]);
                    return Err(span.error(format!("Duplicated `{kind}` block"), detail));
                }
            }
        }

        let block = ProviderBlock::decode(block)?;
        block.body.finish()?;
        Ok(Self { block, mock: Some(MockProvider { defaults, overrides }) })
    }
}

impl RunBlock {
    fn decode(block: Block) -> Result<Self> {
        let name = block.labels[0].clone();
        if !is_identifier(&name) {
            return Err(block.span.error(
                "Invalid run block name",
                "Use letters, digits, underscores and dashes, and start with a letter or an \
                 underscore.",
            ));
        }

        let mut body = block.body.with_blocks(&RUN_BLOCKS)?;
        let options = single_block(&mut body, "plan_options")?.map(plan_options).transpose()?;
        let module = single_block(&mut body, "module")?.map(HelperModule::decode).transpose()?;
        let run = Self {
            overrides: overrides(&mut body, RESOURCE_OVERRIDES)?,
            module_overrides: overrides(&mut body, MODULE_OVERRIDES)?,
            name,
            apply: take_keyword(&mut body, "command", ["apply", "plan"])? == "apply",
            variables: single_block(&mut body, "variables")?,
            module: module.filter(|module| !module.is_root()),
            providers: passed_providers(&mut body)?,
            options: options.unwrap_or_default(),
            assertions: conditions(&mut body, "assert")?,
            expected_failures: take_references(&mut body, "expect_failures")?,
        };
        body.finish().map(|()| run)
    }
}

fn plan_options(Block { span, mut body, .. }: Block) -> Result<PlanOptions> {
    let mut options = PlanOptions::default();
    if take_keyword(&mut body, "mode", ["normal", "refresh-only"])? == "refresh-only" {
        options.mode = PlanMode::RefreshOnly;
    }
    if let Some(expr) = body.take("refresh") {
        let refresh = evaluate_as(&expr, &Type::Bool, "Unsuitable value type", &Constants)?;
        options.skip_refresh = refresh.as_bool() == Some(false);
    }
    if options.mode == PlanMode::RefreshOnly && options.skip_refresh {
        return Err(span.error(
            "Incompatible plan options",
            "The mode refresh-only cannot be combined with refresh = false.",
        ));
    }

    for target in take_references(&mut body, "target")? {
        options.targets.push(Target::from_traversal(&target)?);
    }
    for instance in take_references(&mut body, "replace")? {
        options.replace.push(instance.prefix(usize::MAX).parse()?);
    }
    body.finish().map(|()| options)
}

fn passed_providers(body: &mut Body) -> Result<Vec<PassedProvider>> {
    let Some(expr) = body.take("providers") else { return Ok(Vec::new()) };
    let decode = |(inner, outer): &(Expr, Expr)| {
        Ok(PassedProvider {
            in_module: ProviderRef::decode(inner)?,
            in_file: ProviderRef::decode(outer)?,
            span: outer.span.clone(),
        })
    };
    expr.as_map()?.iter().map(decode).collect()
}

/// Takes the override blocks of the given kinds.
fn overrides(body: &mut Body, kinds: &[(&str, usize)]) -> Result<Overrides> {
    *body = body.clone().with_blocks(kinds)?;
    let blocks = kinds.iter().flat_map(|(kind, _)| body.take_blocks(kind));

    let decode = |Block { kind, span, mut body, .. }| {
        let target =
            body.take("target").and_then(|expr| override_target(&expr)).ok_or_else(|| {
                span.error(
                    "Missing required argument",
                    "The argument \"target\" must be the address of a resource or module.",
                )
            })?;
        let argument = if &*kind == "override_module" { "outputs" } else { "values" };
        let values = take_object(&mut body, argument)?;
        body.finish()?;

        if &*kind == "override_module" && target.resource.is_some() {
            let detail = "Use override_resource or override_data for a resource.";
            return Err(span.error("Module address expected", detail));
        }
        if &*kind == "override_module" && target != target.without_keys() {
            let detail = "A module's override counts for all instances. Remove the key.";
            return Err(span.error("Module instance address with keys is not allowed", detail));
        }
        Ok((target, values))
    };
    blocks.map(decode).collect()
}

/// Reads an address in which `[*]`, like no key, stands for all instances.
fn override_target(expr: &Expr) -> Option<Target> {
    let mut parts = Vec::new();
    push_address_parts(&expr.as_native(), &mut parts)?;
    Target::from_parts(&parts)
}

fn push_address_parts(expr: &Expr, parts: &mut Vec<(Name, Key)>) -> Option<()> {
    let set_key = |parts: &mut Vec<(Name, Key)>, value: &Value| {
        let (_, key) = parts.last_mut().filter(|(_, key)| key.is_none())?;
        *key = Key::from_value(value)?;
        Some(())
    };
    match &*expr.kind {
        ExprKind::Traversal(Traversal { root, steps, .. }) => {
            parts.push((root.clone(), Key::None));
            for step in steps {
                match step.key.as_str().filter(|_| step.is_attribute) {
                    Some(name) => parts.push((name.into(), Key::None)),
                    None => set_key(parts, &step.key)?,
                }
            }
        }
        ExprKind::Splat(source, each) => {
            push_address_parts(source, parts)?;
            push_address_parts(each, parts)?;
        }
        ExprKind::SplatItem => {}
        ExprKind::Attribute(source, name, _) => {
            push_address_parts(source, parts)?;
            parts.push((name.clone(), Key::None));
        }
        ExprKind::Index(source, key, _) => {
            push_address_parts(source, parts)?;
            set_key(parts, &evaluate(key, &Constants).ok()?)?;
        }
        _ => return None,
    }
    Some(())
}

fn single_block(body: &mut Body, kind: &str) -> Result<Option<Block>> {
    let mut blocks = body.take_blocks(kind).into_iter();
    match (blocks.next(), blocks.next()) {
        (first, None) => Ok(first),
        (_, Some(second)) => Err(second
            .span
            .error(format!("Multiple \"{kind}\" blocks"), "Merge them into one block.")),
    }
}

/// Takes an argument that is a constant object. Without it, the result is null.
fn take_object(body: &mut Body, name: &str) -> Result<Value> {
    let Some(expr) = body.take(name) else { return Ok(Value::NULL) };
    let value = evaluate(&expr, &FunctionsOnly)?;
    if value.attributes().is_none() {
        return Err(expr.span.error("Object expected", format!("\"{name}\" must be an object.")));
    }
    Ok(value)
}

/// Takes an argument that is one of two keywords. The first is the default.
fn take_keyword(body: &mut Body, name: &str, choices: [&'static str; 2]) -> Result<&'static str> {
    let Some(expr) = body.take(name) else { return Ok(choices[0]) };
    let word = expr.as_keyword();
    choices.into_iter().find(|choice| word.as_deref() == Some(*choice)).ok_or_else(|| {
        expr.span.error("Invalid keyword", format!("This must be {}.", choices.join(" or ")))
    })
}

fn take_references(body: &mut Body, name: &str) -> Result<Vec<Traversal>> {
    let Some(list) = body.take(name) else { return Ok(Vec::new()) };
    let reference = |item: &Expr| {
        item.as_traversal().ok_or_else(|| {
            item.span.error("Invalid expression", "Write an address here, without quotes.")
        })
    };
    list.as_list()?.iter().map(reference).collect()
}
