//! Applies `-target` and `-exclude` a second time, to the tasks of an apply.
//!
//! OpenTofu runs its `TargetingTransformer` on both graphs. The plan's graph has blocks, and this
//! one has changes, so a planned change can drop out: a target without changes waits for nothing,
//! and nothing waits for the deletion of a deposed object. isopod leaves out the same changes, so
//! that it never touches an object that OpenTofu would not. Unlike OpenTofu it names them.

use isopod_infra_language::Diagnostic;
use isopod_infra_model::{Action, PlanOptions, Target};

use super::{Builder, Operation, Role, Task};
use crate::schedule::{reachable, reversed};
use crate::targets::is_targeted;

/// The outcome of the options, for the nodes of the configuration.
pub(crate) struct Narrowing {
    /// The nodes that the remaining changes and outputs need.
    pub is_needed: Vec<bool>,
    /// The nodes that depend on a write that is left out, and so lack the planned values.
    pub is_stale: Vec<bool>,
    /// Names the changes that are left out.
    pub warning: Option<Diagnostic>,
}

/// A task that the options can name: a used block, or an operation.
struct Subject {
    task: usize,
    block: Option<usize>,
}

impl Builder<'_> {
    /// Turns the operations that the options leave out into tasks that do nothing.
    pub(super) fn narrow(&mut self, is_used: &[bool], options: &PlanOptions) -> Narrowing {
        let graph = self.graph;
        let is_kept = self.kept_tasks(is_used, options);

        let mut is_needed = is_kept[..graph.nodes.len()].to_vec();
        let mut unwritten = Vec::new();
        let mut left_out = Vec::new();
        for operation in &self.operations {
            let written = operation.node.filter(|_| operation.role.is_write());
            if is_kept[operation.task] {
                written.into_iter().for_each(|node| is_needed[node] = true);
                continue;
            }

            self.tasks[operation.task] = Task::Join;
            self.edges.detach(operation.task);
            if let Some(verb) = operation.verb() {
                unwritten.extend(written);
                left_out.push(format!("\n  - {verb} {}", operation.change.id));
            }
        }

        let dependents = reversed(&graph.dependencies);
        let readers = unwritten.into_iter().flat_map(|node| dependents[node].iter().copied());
        let is_stale = reachable(&dependents, readers);

        let warning = (!left_out.is_empty()).then(|| {
            let detail = format!(
                "As in OpenTofu, -target and -exclude apply only the changes that they select, and \
                 those that these wait for. An apply without the option makes the others:{}",
                left_out.concat()
            );
            Diagnostic::warning("Some planned changes were not applied", detail)
        });
        Narrowing { is_needed, is_stale, warning }
    }

    /// Marks the selected tasks, the root outputs that need no others, and all that these wait for.
    fn kept_tasks(&self, is_used: &[bool], options: &PlanOptions) -> Vec<bool> {
        let dependencies = self.edges.all();
        let dependents = reversed(&dependencies);
        let subjects = self.subjects(is_used);

        let selected: Vec<usize> = if options.targets.is_empty() {
            let is_excluded = self.excluded_tasks(&subjects, &dependents, is_used, options);
            subjects.iter().map(|subject| subject.task).filter(|task| !is_excluded[*task]).collect()
        } else {
            let blocks =
                self.graph.named(&options.targets).into_iter().filter(|node| is_used[*node]);
            let operations =
                self.operations.iter().filter(|operation| operation.is_targeted(options));
            blocks.chain(operations.map(|operation| operation.task)).collect()
        };
        let is_kept = reachable(&dependencies, selected.iter().copied());

        // An output is computed if it has resources behind it, and all of them are kept.
        let tasks = || subjects.iter().map(|subject| subject.task);
        let has_resource = reachable(&dependents, tasks());
        let lacks_resource = reachable(&dependents, tasks().filter(|task| !is_kept[*task]));
        let outputs =
            self.graph.outputs(0).filter(|node| has_resource[*node] && !lacks_resource[*node]);
        reachable(&dependencies, outputs.chain(selected))
    }

    fn subjects(&self, is_used: &[bool]) -> Vec<Subject> {
        let blocks = self.graph.resources.values().copied().filter(|node| is_used[*node]);
        let blocks = blocks.map(|node| Subject { task: node, block: Some(node) });
        let operations = self
            .operations
            .iter()
            .map(|operation| Subject { task: operation.task, block: operation.node });
        blocks.chain(operations).collect()
    }

    /// Marks what `-exclude` names and all that waits for it. A block that loses only some instances
    /// takes its dependents along, but not its other instances.
    fn excluded_tasks(
        &self,
        subjects: &[Subject],
        dependents: &[Vec<usize>],
        is_used: &[bool],
        options: &PlanOptions,
    ) -> Vec<bool> {
        let blocks = self.graph.named(&options.excludes).into_iter().filter(|node| is_used[*node]);
        let operations = self.operations.iter().filter(|operation| !operation.is_targeted(options));

        // A cause is a block, or `None` for an operation. One of two different causes is always
        // another than the task's own block, so each task passes on at most two.
        let mut causes = vec![Vec::new(); dependents.len()];
        let mut pending: Vec<(usize, Option<usize>)> =
            blocks.map(|node| (node, Some(node))).collect();
        pending.extend(operations.map(|operation| (operation.task, None)));
        while let Some((task, cause)) = pending.pop() {
            if causes[task].len() < 2 && !causes[task].contains(&cause) {
                causes[task].push(cause);
                pending.extend(dependents[task].iter().map(|later| (*later, cause)));
            }
        }

        let mut is_excluded = vec![false; dependents.len()];
        for Subject { task, block } in subjects {
            is_excluded[*task] =
                causes[*task].iter().any(|cause| cause.is_none() || cause != block);
        }
        let has_no_key = |target: &&Target| **target == target.without_keys();
        for node in self.graph.named(options.excludes.iter().filter(has_no_key)) {
            is_excluded[node] = true;
        }
        is_excluded
    }
}

impl Role {
    fn is_write(self) -> bool {
        matches!(self, Self::Write | Self::Check)
    }
}

impl Operation<'_> {
    fn is_targeted(&self, options: &PlanOptions) -> bool {
        is_targeted(options, &self.change.id.address)
    }

    /// Names the operation for users, unless it changes nothing.
    fn verb(&self) -> Option<&'static str> {
        Some(match (self.role, self.change.action) {
            (Role::Check, _) => return None,
            (Role::Write, Action::Update) => "update",
            (Role::Write, Action::Read) => "read",
            (Role::Write, _) => "create",
            (Role::LateDeletion, Action::CreateThenDelete) => "destroy the old object of",
            (Role::EarlyDeletion | Role::LateDeletion, _) => "destroy",
            (Role::Forget, _) => "forget",
        })
    }
}
