//! Removes repeated owner references, which would confuse the garbage collector.

use std::collections::HashSet;

use isopod_yaml::lenient::text;
use serde_json::Value;

use crate::call::Call;

/// The point of a write at which the references are examined.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stage {
    /// A whole object, as its client sent it.
    Received,
    /// The result of mutating admission. A patch is examined only here.
    Mutated,
}

/// Drops each owner reference that equals an earlier one in every field, with a warning.
pub(super) fn drop_duplicates(call: &Call, object: &mut Value, stage: Stage) {
    let references = object.pointer_mut("/metadata/ownerReferences").and_then(Value::as_array_mut);
    let Some(references) = references.filter(|all| all.len() > 1) else { return };

    let mut seen = HashSet::new();
    let mut uids = Vec::new();
    references.retain(|reference| {
        let is_first = seen.insert(reference.clone());
        if !is_first {
            uids.push(text(&reference["uid"]).to_owned());
        }
        is_first
    });
    if uids.is_empty() {
        return;
    }

    let when = match stage {
        Stage::Received => "",
        Stage::Mutated => " after mutating admission happens",
    };
    call.warnings.add(format!(
        ".metadata.ownerReferences contains duplicate entries{when}; API server dedups owner \
         references in 1.20+, and may reject such requests as early as 1.24; please fix your \
         requests; duplicate UID(s) observed: {}",
        uids.join(", ")
    ));
}
