//! The dependencies that OpenTofu overlooks and isopod follows, and the differences that each explains.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use crate::scenario::elements;
use crate::snapshot::{self, StoredObject, block_of};
use crate::step::{self, Engine, Order};

/// Returns isopod's state without the dependencies that come from a reference by key in `module`,
/// and that OpenTofu's state lacks. OpenTofu stores none if only another instance of the module
/// writes that key. Returns `None` if there are none.
pub(crate) fn without_keyed_dependencies(own: &str, tofu: &str, module: &str) -> Option<String> {
    let objects = snapshot::objects(own);
    let others = snapshot::objects(tofu);
    let is_named_by_key = |block: &&String| {
        let local = block.strip_prefix("module.").and_then(|rest| rest.split_once('.'));
        local.is_some_and(|(_, local)| module.contains(&format!("{local}[")))
    };

    let mut document: Json = serde_json::from_str(own).ok()?;
    let resources = document["resources"].as_array_mut()?.iter_mut();
    let instances = resources.filter_map(|it| it["instances"].as_array_mut()).flatten();

    let mut is_changed = false;
    for (instance, object) in instances.zip(&objects) {
        let is_same = |other: &&StoredObject| {
            (&other.address, other.is_deposed) == (&object.address, object.is_deposed)
        };
        let Some(other) = others.iter().find(is_same) else { continue };

        // Such a reference brings along the dependencies of the block that it names.
        let keyed: Vec<&String> = object.dependencies.iter().filter(is_named_by_key).collect();
        let behind = objects.iter().filter(|it| keyed.contains(&&block_of(&it.address)));
        let explained: BTreeSet<&String> =
            behind.flat_map(|it| &it.dependencies).chain(keyed.iter().copied()).collect();

        let mut kept = object.dependencies.clone();
        kept.retain(|name| other.dependencies.contains(name) || !explained.contains(name));
        if kept == object.dependencies {
            continue;
        }

        is_changed = true;
        if kept.is_empty() {
            instance.as_object_mut()?.remove("dependencies");
        } else {
            instance["dependencies"] = kept.into();
        }
    }
    is_changed.then(|| document.to_string())
}

/// Returns the `order` lines that follow from OpenTofu's order together with the dependencies that
/// it loses, or none if it loses none. `plan` is isopod's, and was made from `state`.
pub(crate) fn explained_waits(tofu: &impl Engine, plan: &Json, state: &str) -> BTreeSet<String> {
    let changes = elements(&plan["resource_changes"]);
    let operations: Vec<String> = changes.iter().flat_map(step::operations).collect();

    let mut lost = Order::new();
    for (address, block) in lost_dependencies(changes, &snapshot::objects(state)) {
        let deletion = format!("destroy {address}");
        for other in &operations {
            let Some((verb, _)) = other.split_once(' ').filter(|(_, it)| block_of(it) == block)
            else {
                continue;
            };
            lost.insert((deletion.clone(), other.clone()));
            // With `create_before_destroy`, the deletion follows the write instead.
            if verb == "write" {
                lost.insert((other.clone(), deletion.clone()));
            }
        }
    }
    if lost.is_empty() {
        return BTreeSet::new();
    }

    let mut order = tofu.order(&operations);
    order.extend(lost);
    for middle in &operations {
        let earlier = order.iter().filter(|(_, second)| second == middle);
        let later = || order.iter().filter(|(first, _)| first == middle);
        let through = earlier.flat_map(|(a, _)| later().map(move |(_, b)| (a.clone(), b.clone())));
        let through: Vec<_> = through.collect();
        order.extend(through);
    }
    order
        .iter()
        .map(|(first, second)| step::shorten(&format!("order {first} < {second}")))
        .collect()
}

/// Pairs each destroyed instance with the blocks that only isopod orders it against: those that a
/// deposed object records, those that the plan renames, and those that only a dependency records.
fn lost_dependencies(changes: &[Json], objects: &[StoredObject]) -> Vec<(String, String)> {
    let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
    let old_address =
        |change: &Json| text(change.get("previous_address").unwrap_or(&change["address"]));
    let is_deletion = |it: &&Json| elements(&it["change"]["actions"]).contains(&"delete".into());

    let mut lost = Vec::new();
    for deletion in changes.iter().filter(is_deletion) {
        for object in objects.iter().filter(|it| it.address == old_address(deletion)) {
            let mut needed = BTreeSet::new();
            let mut pending = object.dependencies.clone();
            while let Some(name) = pending.pop() {
                let instances = objects.iter().filter(|it| block_of(&it.address) == name);
                let behind: Vec<String> =
                    instances.flat_map(|it| it.dependencies.clone()).collect();
                if needed.insert(name) {
                    pending.extend(behind);
                }
            }

            let renamed = changes
                .iter()
                .map(|it| (block_of(&old_address(it)), block_of(&text(&it["address"]))));
            let renamed = renamed.filter(|(old, new)| old != new && needed.contains(old));
            let unrecorded = needed
                .iter()
                .filter(|name| object.is_deposed || !object.dependencies.contains(name));
            let blocks = renamed.map(|(_, new)| new).chain(unrecorded.cloned());
            lost.extend(blocks.map(|block| (text(&deletion["address"]), block)));
        }
    }
    lost
}
