//! Plans and state for people.

use std::collections::HashMap;

use isopod_infra_language::wrap;
use isopod_infra_model::{
    Action, Address, Change, Key, Mode, Object, ObjectId, Plan, PlanMode, Providers, Reason, State,
};
use isopod_infra_values::{Marks, Name, Path, Step, Value};

use crate::diff::{Diff, Pair};
use crate::diff_text::{Style, padded, symbol};
use crate::schema_of;

const LEGEND: [(Action, &str); 8] = [
    (Action::Create, "create"),
    (Action::Update, "update in-place (current -> planned)"),
    (Action::Delete, "destroy"),
    (Action::DeleteThenCreate, "destroy and then create replacement"),
    (Action::CreateThenDelete, "create replacement and then destroy"),
    (Action::Read, "read (data resources)"),
    (Action::ForgetThenCreate, "forget and then create replacement"),
    (Action::Forget, "forget"),
];

/// The numbers of managed objects that a plan or an apply affects.
#[derive(Clone, Copy, Debug, Default)]
#[allow(missing_docs, reason = "the fields name the operations")]
pub struct Counts {
    pub import: usize,
    pub add: usize,
    pub change: usize,
    pub remove: usize,
    pub forget: usize,
}

impl Counts {
    /// Counts the changes of a plan.
    pub fn of(plan: &Plan) -> Self {
        let count = |test: fn(&Change) -> bool| {
            plan.changes
                .iter()
                .filter(|change| change.id.address.resource.mode == Mode::Managed && test(change))
                .count()
        };
        Self {
            import: count(|c| c.import.is_some()),
            add: count(|c| c.action.creates()),
            change: count(|c| c.action == Action::Update),
            remove: count(|c| c.action == Action::Delete || c.action.is_replace()),
            forget: count(|c| c.action.forgets()),
        }
    }

    /// Lists the counts with the given words for import, add, change, remove and forget.
    pub fn describe(self, words: [&str; 5]) -> String {
        let counts = [self.import, self.add, self.change, self.remove, self.forget];
        (0..5)
            .filter(|index| counts[*index] > 0 || (1..4).contains(index))
            .map(|index| format!("{} {}", counts[index], words[index]))
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Returns the line that ends a plan.
    pub fn plan_summary(self) -> String {
        format!(
            "Plan: {}.",
            self.describe(["to import", "to add", "to change", "to destroy", "to forget"])
        )
    }
}

/// Prints a plan, with prose wrapped to `width` columns.
pub fn plan_text(plan: &Plan, providers: &dyn Providers, width: usize) -> String {
    let paragraph = |text: &str| format!("\n{}\n", wrap(text, width));
    let mut out = String::new();
    let refresh_only = plan.options.mode == PlanMode::RefreshOnly;
    let drift = shown_drift(plan);
    if !drift.is_empty() {
        out += "\nNote: Objects have changed outside of OpenTofu\n";
        out += &paragraph(
            "OpenTofu detected the following changes made outside of OpenTofu since the last \
             \"tofu apply\" which may have affected this plan:",
        );
        out.extend(
            drift.iter().map(|change| format!("\n{}", change_text(change, providers, true))),
        );
        out += "\n";
        out += &paragraph(if refresh_only {
            "This is a refresh-only plan, so OpenTofu will not take any actions to undo these. If \
             you were expecting these changes then you can apply this plan to record the updated \
             values in the OpenTofu state without changing any remote objects."
        } else {
            "Unless you have made equivalent changes to your configuration, or ignored the \
             relevant attributes using ignore_changes, the following plan may include actions to \
             undo or respond to these changes."
        });
        if !refresh_only {
            out += &format!("\n{}\n", "─".repeat(width - 1));
        }
    }
    let changes: Vec<&Change> = plan.changes.iter().filter(|change| change.is_visible()).collect();
    let legend: String = LEGEND
        .iter()
        .filter(|(action, _)| changes.iter().any(|change| change.action == *action))
        .map(|(action, text)| format!("{} {text}\n", symbol(*action)))
        .collect();
    if !legend.is_empty() {
        out += &(paragraph(
            "OpenTofu used the selected providers to generate the following execution plan. \
             Resource actions are indicated with the following symbols:",
        ) + &legend);
    }
    if !changes.is_empty() {
        out += if plan.errored {
            "\nOpenTofu planned the following actions, but then encountered a problem:\n"
        } else {
            "\nOpenTofu will perform the following actions:\n"
        };
        out.extend(
            changes.iter().map(|change| format!("\n{}", change_text(change, providers, false))),
        );
        out += &format!("\n{}\n", Counts::of(plan).plan_summary());
    }
    let outputs = output_changes(plan);
    if !outputs.is_empty() {
        out += &format!("\nChanges to Outputs:\n{outputs}");
        if changes.is_empty() && !plan.errored {
            out += &paragraph(
                "You can apply this plan to save these new output values to the OpenTofu state, \
                 without changing any real infrastructure.",
            );
        }
    }
    if !plan.deferred.is_empty() {
        out += &paragraph(
            "The instances of these resources depend on values that are known only after apply. \
             They will be planned in a further round:",
        );
        out.extend(plan.deferred.iter().map(|target| format!("  ? {target}\n")));
    } else if out.is_empty() {
        let (headline, detail) = match plan.options.mode {
            _ if plan.errored => {
                return "\nPlanning failed. OpenTofu encountered an error while generating this \
                        plan.\n\n"
                    .into();
            }
            PlanMode::Normal => (
                "Your infrastructure matches the configuration.",
                "OpenTofu has compared your real infrastructure against your configuration and \
                 found no differences, so no changes are needed.",
            ),
            PlanMode::Destroy => (
                "No objects need to be destroyed.",
                "Either you have not created any objects yet or the existing objects were already \
                 deleted outside of OpenTofu.",
            ),
            PlanMode::RefreshOnly => (
                "Your infrastructure still matches the configuration.",
                "OpenTofu has checked that the real remote objects still match the result of your \
                 most recent changes, and found no differences.",
            ),
        };
        out = format!("\nNo changes. {headline}\n{}", paragraph(detail));
    }
    out
}

/// Selects all drift in a refresh-only plan, and else the parts that may have caused a change.
fn shown_drift(plan: &Plan) -> Vec<Change> {
    if plan.options.mode == PlanMode::RefreshOnly {
        return plan.drift.clone();
    }
    if !plan.has_changes() {
        return Vec::new();
    }

    let mut relevant = HashMap::<&Address, Vec<&Path>>::new();
    for (address, path) in &plan.relevant {
        relevant.entry(address).or_default().push(path);
    }

    let relevant_part = |change: &Change| {
        let paths = relevant.get(&change.id.address)?;
        if change.action == Action::Delete {
            return Some(change.clone());
        }
        let after = paths.iter().fold(change.before.clone(), |value, path| {
            // A part that came or went is shown with the nearest one around it that did not.
            let exists =
                |path: &&[Step]| change.before.at(path).and(change.after.at(path)).is_some();
            let path = (0..=path.len())
                .rev()
                .map(|length| &path[..length])
                .find(exists)
                .unwrap_or_default();
            value.update(path, &|old| change.after.at(path).unwrap_or(old).clone())
        });
        (after != change.before).then(|| Change { after, ..change.clone() })
    };
    plan.drift.iter().filter_map(relevant_part).collect()
}

fn output_changes(plan: &Plan) -> String {
    let width = plan.outputs.keys().map(|name| name.len()).max().unwrap_or(0);
    let line = |(name, change): (&Name, &isopod_infra_model::OutputChange)| {
        let diff = Pair::new(&change.before, &change.after, &[]).value(true);
        let style = Style::default();
        format!("{}{} = {}\n", style.margin(diff.action), padded(name, width), diff.text(style))
    };
    plan.outputs.iter().filter(|(_, change)| change.action != Action::NoOp).map(line).collect()
}

fn header(address: &Address) -> String {
    format!(
        "{} \"{}\" \"{}\"",
        if address.resource.mode == Mode::Data { "data" } else { "resource" },
        address.resource.kind,
        address.resource.name
    )
}

fn object_diff(change: &Change, providers: &dyn Providers) -> Diff {
    let pair = Pair::new(
        &change.before,
        if change.action == Action::Forget { &change.before } else { &change.after },
        &change.replace_paths,
    );
    schema_of(providers, &change.provider.source, &change.id.address.resource)
        .map_or_else(|| pair.value(true), |schema| pair.block(&schema))
}

fn change_text(change: &Change, providers: &dyn Providers, is_drift: bool) -> String {
    let style = Style {
        complete: change.import.is_some() || change.action == Action::Forget,
        no_symbols: change.action == Action::Forget,
        ..Style::default()
    };
    let comments: String =
        comments(change, is_drift).iter().map(|line| format!("  # {line}\n")).collect();
    format!(
        "{comments}{} {} {}\n",
        symbol(change.action),
        header(&change.id.address),
        object_diff(change, providers).text(style)
    )
}

fn comments(change: &Change, is_drift: bool) -> Vec<String> {
    let id = &change.id;
    let address = &change.id.address;
    let mut lines = vec![match (change.action, change.reason, &change.previous_address) {
        (Action::NoOp, _, Some(previous)) => return vec![format!("{previous} has moved to {id}")],
        (Action::NoOp, ..) => return vec![format!("{id} will be imported")],
        (Action::Update, ..) if is_drift => format!("{id} has changed"),
        (Action::Delete, ..) if is_drift => format!("{id} has been deleted"),
        (Action::Create, ..) => format!("{id} will be created"),
        (Action::Read, ..) => format!("{id} will be read during apply"),
        (Action::Update, ..) => format!("{id} will be updated in-place"),
        (Action::Delete, ..) => format!("{id} will be destroyed"),
        (Action::Forget, ..) => {
            format!("{id} will be removed from the OpenTofu state but will not be destroyed")
        }
        (_, Some(Reason::ReplaceBecauseTainted), _) => {
            format!("{id} is tainted, so it must be replaced")
        }
        (_, Some(Reason::ReplaceByRequest), _) => format!("{id} will be replaced, as requested"),
        (_, Some(Reason::ReplaceByTriggers), _) => {
            format!("{id} will be replaced due to changes in replace_triggered_by")
        }
        _ => format!("{id} must be replaced"),
    }];
    lines.extend(change.reason.and_then(|reason| {
        Some(match (reason, &address.key) {
            (Reason::ReadBecauseConfigUnknown, _) => {
                "(config refers to values not yet known)".into()
            }
            (Reason::ReadBecauseDependencyPending, _) => {
                "(depends on a resource or a module with changes pending)".into()
            }
            (Reason::ReadBecauseCheckNested, _) => {
                "(config will be reloaded to verify a check block)".into()
            }
            (Reason::ForgotBecauseLifecycleDestroyInConfig, _) => {
                "(because lifecycle.destroy = false is set in the configuration)".into()
            }
            (Reason::ForgotBecauseLifecycleDestroyInState, _) => {
                "(because it was last applied with lifecycle.destroy = false)".into()
            }
            _ if change.action != Action::Delete => return None,
            (Reason::DeleteBecauseNoResourceConfig, _) => {
                format!("(because {} is not in configuration)", address.resource)
            }
            (Reason::DeleteBecauseNoMoveTarget, _) => format!(
                "(because {} was moved to {id}, which is not in configuration)",
                change.previous_address.as_ref()?
            ),
            (Reason::DeleteBecauseNoModule, _) => {
                format!("(because {} is not in configuration)", address.module)
            }
            (Reason::DeleteBecauseCountIndex, key) => {
                format!("(because index {key} is out of range for count)")
            }
            (Reason::DeleteBecauseEachKey, key) => {
                format!("(because key {key} is not in for_each map)")
            }
            (Reason::DeleteBecauseEnabledFalse, _) => "(because enabled is false)".into(),
            (_, Key::None) => "(because resource uses count or for_each)".into(),
            (_, Key::Index(_)) => "(because resource does not use count)".into(),
            (_, Key::Name(_)) => "(because resource does not use for_each)".into(),
        })
    }));
    if change.action == Action::ForgetThenCreate {
        lines.push("(the old object will not be destroyed: lifecycle.destroy = false)".into());
    }
    lines.extend(
        id.deposed
            .as_ref()
            .map(|_| "(left over from a partially-failed replacement of this instance)".into()),
    );
    lines.extend(
        change.previous_address.as_ref().map(|previous| format!("(moved from {previous})")),
    );
    lines.extend(change.import.as_ref().map(|import| format!("(imported from \"{import}\")")));
    lines.extend(
        (change.import.is_some() && change.action.is_replace())
            .then(|| "Warning: this will destroy the imported resource".into()),
    );
    lines
}

const STATE_STYLE: Style =
    Style { depth: 0, complete: true, no_symbols: true, no_null_suffix: false };

/// Prints one stored object.
pub fn object_text(id: &ObjectId, object: &Object, providers: &dyn Providers) -> String {
    let schema = schema_of(providers, &object.provider.source, &id.address.resource);
    // Without the schema nobody knows which attributes are secret, so none is shown.
    let body = schema.and_then(|schema| {
        object
            .value(&schema)
            .ok()
            .map(|value| Pair::new(&value, &value, &[]).block(&schema).text(STATE_STYLE))
    });
    let status = match &id.deposed {
        Some(key) => format!(" (deposed object {key})"),
        None if object.tainted => " (tainted)".into(),
        None => String::new(),
    };
    format!(
        "# {}:{status}\n{} {}\n",
        id.address,
        header(&id.address),
        body.unwrap_or_else(|| {
            "{\n    # The stored attributes do not fit the provider's schema.\n}".into()
        })
    )
}

/// Prints a state.
pub fn state_text(state: &State, providers: &dyn Providers) -> String {
    if state.objects.is_empty() && state.outputs.is_empty() {
        return "The state file is empty. No resources are represented.\n".into();
    }
    let mut out = state
        .objects
        .iter()
        .map(|(id, object)| object_text(id, object, providers))
        .collect::<Vec<_>>()
        .join("\n");
    if !state.outputs.is_empty() {
        out += "\n\nOutputs:\n\n";
    }
    for (name, output) in &state.outputs {
        let value: Value = output.value.clone().marked(if output.sensitive {
            Marks::SENSITIVE
        } else {
            Marks::NONE
        });
        out +=
            &format!("{name} = {}\n", Pair::new(&value, &value, &[]).value(true).text(STATE_STYLE));
    }
    out
}

/// Prints the objects that differ between two versions of a state.
pub fn state_difference(old: &State, new: &State, providers: &dyn Providers) -> String {
    let ids: std::collections::BTreeSet<&ObjectId> =
        old.objects.keys().chain(new.objects.keys()).collect();
    let objects = ids.into_iter().filter_map(|id| {
        let sides = [old, new].map(|state| state.objects.get(id));
        let schema =
            schema_of(providers, &sides[1].or(sides[0])?.provider.source, &id.address.resource)?;
        let [before, after] = sides.map(|object| {
            object.and_then(|object| object.value(&schema).ok()).unwrap_or(Value::NULL)
        });
        let diff = Pair::new(&before, &after, &[]).block(&schema);
        let verb = match diff.action {
            Action::NoOp => return None,
            Action::Create => "was added",
            Action::Delete => "was removed",
            _ => "has changed",
        };
        Some(format!(
            "  # {id} {verb}\n{} {} {}\n\n",
            symbol(diff.action),
            header(&id.address),
            diff.text(Style::default())
        ))
    });
    let names: std::collections::BTreeSet<&Name> =
        old.outputs.keys().chain(new.outputs.keys()).collect();
    let outputs = names
        .into_iter()
        .filter(|name| old.outputs.get(*name) != new.outputs.get(*name))
        .map(|name| format!("  # output.{name} has changed\n"));
    Some(objects.chain(outputs).collect::<String>())
        .filter(|text| !text.is_empty())
        .unwrap_or_else(|| "No differences.\n".into())
}

/// Prints two texts as a unified diff of one hunk.
pub fn line_difference(old: &str, new: &str) -> String {
    let [old, new] = [old, new].map(|text| text.lines().collect::<Vec<_>>());
    let line = |pair| match pair {
        (Some(index), Some(_)) => format!(" {}\n", old[index]),
        (Some(index), None) => format!("-{}\n", old[index]),
        (None, index) => format!("+{}\n", new[Option::unwrap_or(index, 0)]),
    };
    let pairs: Vec<(Option<usize>, Option<usize>)> =
        crate::diff::align(&old, &new, |a, b| a == b, |_, _| false);
    format!(
        "@@ -1,{} +1,{} @@\n{}",
        old.len(),
        new.len(),
        pairs.into_iter().map(line).collect::<String>()
    )
}
