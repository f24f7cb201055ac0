//! Puts the `provider` and `mock_provider` blocks of a test file into the module under test.
//!
//! Each replaces the module's block of the same name and alias, and no other. The rules are those of
//! `TransformForTest` in OpenTofu's `configs/config.go`.

use isopod_infra_config::{Config, Module, ProviderBlock, ProviderRef, Repetition};
use isopod_infra_language::{Body, Expr, ExprKind, Result, Scope, Traversal, evaluate};
use isopod_infra_model::State;

use super::file::{RunBlock, TestFile, TestProvider};
use super::mocks::Mocks;

/// Returns the blocks that a run gets, under the names that they have in its module.
pub(super) fn for_run(file: &TestFile, run: &RunBlock) -> Result<Vec<TestProvider>> {
    if run.providers.is_empty() {
        return Ok(file.providers.clone());
    }

    let mut providers = Vec::new();
    for passed in &run.providers {
        let ProviderRef { name, alias, .. } = &passed.in_file;
        let found = file.providers.iter().find(|provider| provider.is_named(name, alias));
        let mut provider = found.cloned().ok_or_else(|| {
            passed.span.error(
                format!("Missing provider definition for {}", passed.span.text()),
                "The test file has no provider or mock_provider block of this name and alias.",
            )
        })?;

        provider.block.name = passed.in_module.name.clone();
        provider.block.alias = passed.in_module.alias.clone();
        providers.push(provider);
    }
    Ok(providers)
}

/// Replaces the module's provider blocks, and returns the mocks among the new ones.
///
/// Arguments are evaluated in the module, as its own would be. Those that the module cannot evaluate
/// are evaluated in `scope`: the outputs of earlier runs, and once there are any, all variables.
pub(super) fn install(
    providers: Vec<TestProvider>,
    config: &mut Config,
    state: &State,
    scope: &dyn Scope,
    has_outputs: bool,
) -> Result<Mocks> {
    let mut mocks = Mocks::new();
    for TestProvider { mut block, mock } in providers {
        let source = config.module.provider_source(&block.name)?;

        // A block that this run does not use may refer to runs that are yet to come.
        let mut stored = state.objects.values().map(|object| &object.provider);
        let is_used = match &block.alias {
            None => config.providers()?.contains_key(&source),
            Some(_) => references(&config.module).any(|reference| names(reference, &block)),
        };
        let is_used = is_used
            || stored.any(|provider| provider.source == source && provider.alias == block.alias);

        let is_mock = mock.is_some();
        if let Some(mock) = mock {
            mocks.insert((source, block.alias.clone()), mock);
        }
        if !is_used {
            continue;
        }

        if let Repetition::ForEach(expr) = &mut block.repetition
            && (is_mock || refers_to_run(expr))
        {
            resolve(expr, scope)?;
        }
        let is_undeclared = |reference: &&Traversal| {
            let name = reference.name(0).unwrap_or_default();
            &*reference.root == "var" && !config.module.variables.contains_key(name)
        };
        let needs_scope = |expr: &Expr| {
            refers_to_run(expr) || has_outputs && expr.references().iter().any(is_undeclared)
        };
        resolve_arguments(&mut block.body, &needs_scope, scope)?;

        config
            .module
            .providers
            .retain(|provider| provider.name != block.name || provider.alias != block.alias);
        config.module.providers.push(block);
    }
    Ok(mocks)
}

/// Lists the provider configurations that a module's resources and calls name.
fn references(module: &Module) -> impl Iterator<Item = &ProviderRef> {
    let passed = module.calls.values().flat_map(|call| &call.providers).map(|(_, outer)| outer);
    module.resources.values().map(|resource| &resource.provider).chain(passed)
}

fn names(reference: &ProviderRef, block: &ProviderBlock) -> bool {
    reference.name == block.name && reference.alias == block.alias
}

fn refers_to_run(expr: &Expr) -> bool {
    expr.references().iter().any(|reference| &*reference.root == "run")
}

fn resolve_arguments(
    body: &mut Body,
    needs_scope: &dyn Fn(&Expr) -> bool,
    scope: &dyn Scope,
) -> Result<()> {
    for attribute in body.attributes.iter_mut().filter(|attribute| needs_scope(&attribute.expr)) {
        resolve(&mut attribute.expr, scope)?;
    }
    for block in &mut body.blocks {
        resolve_arguments(&mut block.body, needs_scope, scope)?;
    }
    Ok(())
}

/// Replaces an expression by its value.
fn resolve(expr: &mut Expr, scope: &dyn Scope) -> Result<()> {
    *expr = Expr::new(expr.span.clone(), ExprKind::Literal(evaluate(expr, scope)?));
    Ok(())
}
