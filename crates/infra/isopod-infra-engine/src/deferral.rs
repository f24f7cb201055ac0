//! Decides whether a plan may leave blocks for a later round.
//!
//! OpenTofu refuses a plan in which a `count`, `for_each` or `enabled` is unknown. isopod defers the
//! block and all that depends on it. A deferred block is not planned, so its `prevent_destroy`, its
//! `replace_triggered_by` and its place in the order of deletions cannot act on this round. The
//! round is therefore refused, with OpenTofu's error, wherever one of them could have mattered:
//!
//! | a deferred block has | the round may not update, replace or delete |
//! | --- | --- |
//! | stored objects | anything that they depend on, by the configuration or by the state |
//! | stored objects and `prevent_destroy` | anything, because that guard stops a whole plan |
//! | a condition that is not known to hold | anything, because a failed condition stops a whole plan |
//!
//! Nor may the round create an object in the `replace_triggered_by` of a deferred block with objects.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;

use isopod_infra_config::{Repetition, ResourceBlock};
use isopod_infra_language::{Bindings, Constants, Diagnostic, Scope, evaluate_as};
use isopod_infra_model::{Action, Address, Change, CheckStatus, Diagnostics, Mode};
use isopod_infra_values::Type;

use crate::graph::{Item, Referent};
use crate::instances::{Instance, expand};
use crate::lock;
use crate::schedule::reachable;
use crate::scope::ModuleScope;
use crate::walk::{Job, Walk};

impl Walk<'_> {
    /// Tells whether a node belongs to this plan, but waits for a later round.
    pub(crate) fn is_deferred(&self, node: usize) -> bool {
        self.selected[node] && self.deferred[node].load(Relaxed)
    }

    /// Fails if the planned changes are not safe without those of the deferred blocks.
    pub(crate) fn check_deferral(&self) -> Result<(), Diagnostics> {
        let deferred: Vec<usize> =
            self.graph.order.iter().copied().filter(|node| self.is_deferred(*node)).collect();
        if deferred.is_empty() {
            return Ok(());
        }

        for &node in &deferred {
            if let Item::Resource(block) = self.graph.nodes[node].item {
                self.check_deferred_preconditions(node, block)?;
            }
        }

        let changes = lock(&self.changes);
        for node in self.deferred_with_objects() {
            let triggers = self.triggers_of(node);
            let is_trigger = |change: &&Change| {
                change.action == Action::Create
                    && self
                        .graph
                        .node_of(&change.id.address)
                        .is_some_and(|it| triggers.contains(&it))
            };
            if let Some(change) = changes.values().find(is_trigger) {
                return Err(self
                    .refusal(node, change, "has objects that this would replace")
                    .into());
            }
        }

        let disruptive: Vec<&Change> =
            changes.values().filter(|change| is_disruptive(change)).collect();
        // A round that touches no existing object is safe. Guards and conditions forbid all
        // disruptive changes alike, so their refusals name the first.
        let Some(first) = disruptive.first() else { return Ok(()) };

        let protected = self.dependencies_of_deferred_objects();
        for change in &disruptive {
            // The state records a renamed block under its old name.
            let mut addresses = [&change.id.address].into_iter().chain(&change.previous_address);
            if let Some(&node) = addresses.find_map(|address| protected.get(&block_name(address))) {
                let reason = "has objects that depend on it";
                return Err(self.refusal(node, change, reason).into());
            }
        }

        let with_objects = self.deferred_with_objects();
        if let Some(node) = with_objects.into_iter().find(|node| self.may_prevent_destroy(*node)) {
            let reason = "has objects whose prevent_destroy may forbid this";
            return Err(self.refusal(node, first, reason).into());
        }

        match deferred.into_iter().find(|node| self.has_open_condition(*node)) {
            Some(node) => {
                let reason = "has a condition that may forbid this";
                Err(self.refusal(node, first, reason).into())
            }
            None => Ok(()),
        }
    }

    /// Warns about each deferred block that has stored objects, since a refresh cannot read those.
    pub(crate) fn warn_of_unrefreshed_objects(&self) {
        for node in self.deferred_with_objects() {
            let detail = format!(
                "The instances of {} are not known until an apply, so its objects keep their \
                 stored values.",
                self.graph.name(node)
            );
            self.report(Diagnostic::warning("Resource not refreshed", detail));
        }
    }

    /// Evaluates a deferred block's preconditions as far as their values are known. If the block's
    /// instances are unknown, the preconditions are evaluated once, for a placeholder instance.
    fn check_deferred_preconditions(
        &self,
        node: usize,
        block: &ResourceBlock,
    ) -> Result<(), Diagnostics> {
        if block.preconditions.is_empty() || block.in_check {
            return Ok(());
        }

        for module in self.instances_of(self.graph.nodes[node].module) {
            let outer = ModuleScope(self, module);
            let instances = expand(&block.repetition, &outer)?
                .unwrap_or_else(|| vec![Instance::placeholder(&block.repetition)]);

            for instance in instances {
                let job = Job { module: module.clone(), instance, result: OnceLock::new() };
                self.preconditions(node, &job, block, &Bindings(&outer, &job.instance.binding))?;
            }
        }
        Ok(())
    }

    /// Lists the nodes of the blocks in a block's `replace_triggered_by`.
    fn triggers_of(&self, node: usize) -> Vec<usize> {
        let Item::Resource(block) = self.graph.nodes[node].item else { return Vec::new() };
        let references = block.replace_triggered_by.iter().flat_map(|expr| expr.references());
        let trigger = |reference| match self.graph.resolve(self.graph.nodes[node].module, reference)
        {
            Ok(Referent::Node(trigger, _)) => Some(trigger),
            // Building the graph has already reported a reference that does not resolve.
            _ => None,
        };
        references.filter_map(trigger).collect()
    }

    /// Tells whether a deferred node has a condition that the next round may find to be false.
    fn has_open_condition(&self, node: usize) -> bool {
        let conditions = match self.graph.nodes[node].item {
            // A `check` block only warns.
            Item::Resource(block) if block.in_check => return false,
            Item::Resource(block) if !block.postconditions.is_empty() => return true,
            Item::Resource(block) => &block.preconditions,
            Item::Variable(variable) => &variable.validations,
            Item::Output(output) => &output.preconditions,
            _ => return false,
        };
        if conditions.is_empty() {
            return false;
        }

        let checks = lock(&self.checks);
        let mut results = checks.get(&node).into_iter().flat_map(BTreeMap::values);
        self.is_in_deferred_module(node) || results.any(|(status, _)| *status != CheckStatus::Pass)
    }

    /// Tells whether a deferred block has a `prevent_destroy` that is not known to be false.
    fn may_prevent_destroy(&self, node: usize) -> bool {
        let Item::Resource(block) = self.graph.nodes[node].item else { return false };
        let Some(guard) = &block.prevent_destroy else { return false };
        let is_off = |scope: &dyn Scope| {
            let value = evaluate_as(guard, &Type::Bool, "Invalid value for prevent_destroy", scope);
            // An error counts as "may be set", so that the round is refused.
            value.is_ok_and(|value| value.as_bool() == Some(false))
        };
        if is_off(&Constants) {
            return false;
        }

        let module = self.graph.nodes[node].module;
        self.is_in_deferred_module(node)
            || !self
                .instances_of(module)
                .iter()
                .all(|instance| is_off(&ModuleScope(self, instance)))
    }

    /// Tells whether the instances of a node's module are unknown. Nothing in such a module has
    /// been evaluated.
    fn is_in_deferred_module(&self, node: usize) -> bool {
        let expansion = self.graph.modules[self.graph.nodes[node].module].expansion();
        self.deferred[expansion].load(Relaxed)
    }

    /// Lists the deferred blocks for which the state holds managed objects.
    fn deferred_with_objects(&self) -> BTreeSet<usize> {
        let state = lock(&self.state);
        let nodes = state.objects.keys().filter_map(|id| self.graph.node_of(&id.address));
        nodes.filter(|node| self.is_deferred(*node) && self.graph.is_managed(*node)).collect()
    }

    /// Maps the name of each block on which the stored objects of a deferred block depend to the
    /// node of that deferred block. Of several such nodes, the first is kept.
    fn dependencies_of_deferred_objects(&self) -> HashMap<String, usize> {
        let deferred = self.deferred_with_objects();
        let state = lock(&self.state);

        let mut recorded = HashMap::<String, BTreeSet<&String>>::new();
        for (id, object) in &state.objects {
            recorded.entry(block_name(&id.address)).or_default().extend(object.dependencies.iter());
        }

        let mut protected = HashMap::new();
        for node in deferred {
            let mut pending = self.dependencies_to_record(node).to_vec();
            pending.push(self.graph.name(node));

            // A state from isopod's first release lists only direct dependencies, so the recorded
            // dependencies are followed transitively.
            while let Some(name) = pending.pop() {
                if protected.contains_key(&name) {
                    continue;
                }
                pending.extend(recorded.get(&name).into_iter().flatten().copied().cloned());
                protected.insert(name, node);
            }
        }
        protected
    }

    /// Returns OpenTofu's error for the unknown value that defers `node`. `reason` completes a
    /// sentence about `node`, and says why `change` is unsafe without it.
    fn refusal(&self, node: usize, change: &Change, reason: &str) -> Diagnostic {
        let graph = self.graph;

        // The unknown value is in the first deferred node among `node` and its dependencies.
        let is_upstream = reachable(&graph.dependencies, [node]);
        let is_origin = |other: &usize| is_upstream[*other] && self.deferred[*other].load(Relaxed);
        let origin = graph.order.iter().copied().find(is_origin).unwrap_or(node);

        let repetition = match graph.nodes[origin].item {
            Item::Resource(block) => Some(&block.repetition),
            Item::Provider(_, block) => block.map(|block| &block.repetition),
            _ => graph.modules[graph.nodes[origin].module].parent.map(|(_, call)| &call.repetition),
        };
        let argument = match repetition {
            Some(Repetition::Count(_)) => "count",
            Some(Repetition::Enabled(_)) => "enabled",
            _ => "for_each",
        };
        let verb = match change.action {
            Action::Update => "update",
            Action::Delete => "destroy",
            _ => "replace",
        };

        let error = Diagnostic::error(
            format!("Invalid {argument} argument"),
            format!(
                "The \"{argument}\" value depends on resource attributes that cannot be determined \
                 until apply. {name} cannot wait for a further round, because this round would \
                 {verb} {id}, and {name} {reason}.\n\nTo work around this, use the -target option \
                 to first apply only the resources that the {argument} depends on.",
                name = graph.name(node),
                id = change.id,
            ),
        );
        match repetition.and_then(Repetition::expr) {
            Some(expr) => error.at(&expr.span),
            None => error,
        }
    }
}

/// Tells whether a change updates, replaces or deletes a managed object.
fn is_disruptive(change: &Change) -> bool {
    change.id.address.resource.mode == Mode::Managed
        && (matches!(change.action, Action::Update | Action::Delete | Action::ForgetThenCreate)
            || change.action.is_replace())
}

fn block_name(address: &Address) -> String {
    address.without_keys().to_string()
}
