//! Warns of deprecated outputs that an expression takes from a whole module, as `module.m[*].old` does.
//!
//! The graph reports references that name the output. For the others only the value can tell, so
//! the expression is evaluated once more, with a mark on the deprecated outputs and on nothing else.

use isopod_infra_config::Repetition;
use isopod_infra_language::{
    Bindings, Body, CallError, Diagnostic, Expr, Result, Scope, Traversal, evaluate,
};
use isopod_infra_values::{Marks, Step, Value};

use crate::graph::{Item, Referent, output_name};
use crate::instances::Instance;
use crate::scope::{ModuleInstance, ModuleScope};
use crate::walk::{Phase, Walk};

/// Any mark would do, as the probe removes all others. No function refuses this one.
const TRACER: Marks = Marks::EPHEMERAL;

/// A scope in which one output of one child module is marked.
struct Probe<'a> {
    inner: ModuleScope<'a>,
    child: usize,
    output: &'a str,
}

impl Walk<'_> {
    /// Checks the expressions of one instance of a node.
    pub(crate) fn warn_of_deprecated(
        &self,
        node: usize,
        module: &ModuleInstance,
        instance: &Instance,
    ) {
        if self.phase != Phase::Plan || !self.graph.has_deprecated_outputs {
            return;
        }
        match self.graph.nodes[node].item {
            Item::Local(_, expr) => self.probe(expr, module, instance),
            Item::Output(output) => self.probe(&output.value, module, instance),
            Item::Resource(block) => self.probe_body(&block.body, module, instance),
            Item::Provider(_, Some(block)) => self.probe_body(&block.body, module, instance),
            Item::Variable(variable) => {
                let call = self.graph.modules[module.module].parent;
                let argument = call.and_then(|(_, call)| call.arguments.get(&variable.name));
                if let Some((expr, parent)) = argument.zip(module.parent.upgrade()) {
                    self.probe(expr, &parent, &module.instance);
                }
            }
            _ => {}
        }
    }

    fn probe_body(&self, body: &Body, module: &ModuleInstance, instance: &Instance) {
        body.attributes.iter().for_each(|attribute| self.probe(&attribute.expr, module, instance));
        body.blocks.iter().for_each(|block| self.probe_body(&block.body, module, instance));
    }

    fn probe(&self, expr: &Expr, module: &ModuleInstance, instance: &Instance) {
        for reference in
            expr.references().into_iter().filter(|reference| output_name(reference).is_none())
        {
            let Ok(Referent::Module(child)) = self.graph.resolve(module.module, reference) else {
                continue;
            };
            let config = self.graph.modules[child].config;
            for (name, output) in &config.module.outputs {
                let Some(message) = &output.deprecated else { continue };
                let probe = Probe { inner: ModuleScope(self, module), child, output: name };
                let binding =
                    instance.binding.clone().map(|(name, value)| (name, value.deep_unmarked()));
                let value = evaluate(expr, &Bindings(&probe, &binding));
                if value.is_ok_and(|value| value.deep_marks().has(TRACER)) {
                    let source = format!("{}output.{name}", config.path.prefix());
                    self.report(warning(&source, message).at(&expr.span));
                }
            }
        }
    }
}

pub(crate) fn warning(source: &str, message: &str) -> Diagnostic {
    let detail = format!(
        "This value is derived from {source}, which is deprecated with the following message:\n\n{message}"
    );
    Diagnostic::warning("Value derived from a deprecated source", detail)
}

impl Scope for Probe<'_> {
    fn resolve(&self, traversal: &Traversal) -> Result<(Value, usize)> {
        let ModuleScope(walk, module) = self.inner;
        let (value, steps) = self.inner.resolve(traversal)?;
        let value = value.deep_unmarked();
        let referent = walk.graph.resolve(module.module, traversal)?;
        if !matches!(referent, Referent::Module(child) if child == self.child)
            || output_name(traversal).is_some()
        {
            return Ok((value, steps));
        }

        let path = [vec![Step::Attribute(self.output.into())]];
        let marked = match walk.graph.modules[self.child].parent.map(|(_, call)| &call.repetition) {
            Some(Repetition::Count(_) | Repetition::ForEach(_)) => {
                value.map_children(&mut |_, outputs| outputs.mark_paths(&path, TRACER))
            }
            _ => value.mark_paths(&path, TRACER),
        };
        Ok((marked, steps))
    }

    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Value, CallError> {
        self.inner.call(name, arguments)
    }
}
