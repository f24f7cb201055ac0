//! Strategic merge patch: a merge patch whose lists merge by the keys that the schema names.

use std::collections::{HashMap, HashSet};

use isopod_kube_schema::{Field, Message, Shape, Type};
use serde_json::{Map, Value};

use crate::PatchError;

type Result<T> = std::result::Result<T, PatchError>;
type Object = Map<String, Value>;

const DIRECTIVE: &str = "$patch";
const RETAIN_KEYS: &str = "$retainKeys";
const SET_ORDER: &str = "$setElementOrder/";
const DELETE_FROM: &str = "$deleteFromPrimitiveList/";

/// Applies a strategic merge patch to an object of a built-in kind. After an error, `object` may
/// be partly patched.
pub fn strategic_patch(message: &'static Message, object: &mut Value, patch: Value) -> Result<()> {
    match (object, patch) {
        (Value::Object(object), Value::Object(patch)) => merge_object(Some(message), object, patch),
        _ => Err(PatchError::Malformed("invalid JSON document".into())),
    }
}

fn merge_object(message: Option<&Message>, object: &mut Object, mut patch: Object) -> Result<()> {
    if let Some(directive) = patch.remove(DIRECTIVE) {
        *object = match directive.as_str() {
            Some("replace") => patch,
            Some("delete") => Object::new(),
            _ => return Err(unknown_directive(&directive)),
        };
        return Ok(());
    }

    if let Some(keys) = patch.remove(RETAIN_KEYS) {
        retain_keys(object, &patch, &keys)?;
    }
    let mut orders = HashMap::new();
    let mut deletions = Vec::new();
    let directives: Vec<String> =
        patch.keys().filter(|key| key.starts_with('$')).cloned().collect();

    for key in &directives {
        if let Some(name) = key.strip_prefix(SET_ORDER) {
            orders.insert(name, take_list(&mut patch, key)?);
            if object.contains_key(name) {
                patch.entry(name).or_insert(Value::Array(Vec::new()));
            }
        } else if let Some(name) = key.strip_prefix(DELETE_FROM) {
            deletions.push((name, take_list(&mut patch, key)?));
        }
    }

    for (name, deleted) in deletions {
        if let Some(Value::Array(items)) = object.get_mut(name) {
            let deleted: HashSet<&Value> = deleted.iter().collect();
            items.retain(|item| !deleted.contains(item));
        }
    }

    for (name, value) in patch {
        let field = message.and_then(|message| message.field(&name));
        let has = |strategy| field.is_some_and(|field| field.patch_strategies.contains(&strategy));
        match (object.get_mut(&name), value, field) {
            (_, Value::Null, _) => drop(object.remove(&name)),
            // As upstream, such a replacement keeps its nulls, which then decode as empty values.
            (Some(Value::Object(inner)), Value::Object(patch), _) if has("replace") => {
                *inner = patch;
            }
            (Some(Value::Object(inner)), Value::Object(patch), _) => {
                let message = field.filter(|field| field.shape != Shape::Map).and_then(message_of);
                merge_object(message, inner, patch)?;
            }
            (Some(Value::Array(items)), Value::Array(patch), Some(field)) if has("merge") => {
                merge_list(field, items, patch, orders.remove(name.as_str()))?;
            }
            (Some(Value::Array(_)), Value::Array(patch), _)
                if patch.is_empty() && orders.contains_key(name.as_str()) => {}
            // As upstream, a directive in a list that is not merged counts as an unknown field.
            (Some(Value::Array(items)), Value::Array(patch), _) => *items = patch,
            (_, value, _) => match without_directives(value) {
                Some(value) => drop(object.insert(name, value)),
                None => drop(object.remove(&name)),
            },
        }
    }
    Ok(())
}

fn retain_keys(object: &mut Object, patch: &Object, keys: &Value) -> Result<()> {
    let malformed = || PatchError::Malformed("invalid patch format of retainKeys".into());
    let keys: HashSet<&str> =
        keys.as_array().ok_or_else(malformed)?.iter().filter_map(Value::as_str).collect();
    let mut set = patch.iter().filter(|(name, value)| !value.is_null() && !name.starts_with('$'));
    if set.any(|(name, _)| !keys.contains(name.as_str())) {
        return Err(malformed());
    }
    object.retain(|name, _| keys.contains(name.as_str()));
    Ok(())
}

fn take_list(patch: &mut Object, key: &str) -> Result<Vec<Value>> {
    match patch.remove(key) {
        Some(Value::Array(items)) => Ok(items),
        _ => Err(PatchError::Malformed(format!("invalid patch format of {key}: expected a list"))),
    }
}

fn message_of(field: &Field) -> Option<&'static Message> {
    match field.element {
        Type::Message(id) => Some(id.get()),
        _ => None,
    }
}

fn merge_list(
    field: &Field,
    items: &mut Vec<Value>,
    patch: Vec<Value>,
    order: Option<Vec<Value>>,
) -> Result<()> {
    let key_of = |item: &Value| match field.merge_key {
        None => Ok(item.clone()),
        Some(key) => item.get(key).cloned().ok_or_else(|| {
            PatchError::Failed(format!("map: {item} does not contain declared merge key: {key}"))
        }),
    };

    let (directives, mut patch): (Vec<Value>, Vec<Value>) =
        patch.into_iter().partition(|item| item.get(DIRECTIVE).is_some());
    let mut deleted = HashSet::new();
    let mut replaces = false;
    for item in &directives {
        match item[DIRECTIVE].as_str() {
            Some("delete") => drop(deleted.insert(key_of(item)?)),
            Some("replace") => replaces = true,
            _ => return Err(unknown_directive(&item[DIRECTIVE])),
        }
    }

    // The patch's elements are not merged with each other, even if two share a key, as ports may.
    if replaces {
        *items = std::mem::take(&mut patch);
        deleted.clear();
    }

    let mut merged = Vec::new();
    let mut positions: HashMap<Value, usize> = HashMap::new();
    for item in std::mem::take(items) {
        let key = key_of(&item)?;
        if !deleted.contains(&key) {
            positions.entry(key.clone()).or_insert(merged.len());
            merged.push((key, item));
        }
    }

    let live_count = merged.len();
    let order = order.as_ref().unwrap_or(&patch).iter().map(key_of).collect::<Result<Vec<_>>>()?;
    for item in patch {
        let key = key_of(&item)?;
        match (positions.get(&key).map(|at| &mut merged[*at].1), item) {
            (Some(Value::Object(live)), Value::Object(item)) => {
                merge_object(message_of(field), live, item)?;
            }
            (Some(_), _) => {}
            (None, item) => {
                positions.insert(key.clone(), merged.len());
                merged.push((key, item));
            }
        }
    }
    *items = interleave(merged, live_count, &order);
    Ok(())
}

/// Sorts the items that `order` names by it. Each other item stays before the items that it
/// preceded in the live list, which is the first `live_count` of `merged`.
fn interleave(merged: Vec<(Value, Value)>, live_count: usize, order: &[Value]) -> Vec<Value> {
    let ranks: HashMap<&Value, usize> =
        order.iter().enumerate().rev().map(|(i, k)| (k, i)).collect();

    // Items that share a key all count as being where the first of them is.
    let mut firsts = HashMap::new();
    let ranked = merged
        .into_iter()
        .enumerate()
        .map(|(at, (key, item))| (ranks.get(&key), *firsts.entry(key).or_insert(at), item));
    let (mut named, mut others): (Vec<_>, Vec<_>) = ranked.partition(|(rank, ..)| rank.is_some());
    named.sort_by_key(|(rank, ..)| *rank);
    others.sort_by_key(|(_, at, _)| *at);

    let mut others = others.into_iter().peekable();
    let mut items = Vec::new();
    for (_, position, item) in named {
        while let Some((.., other)) =
            others.next_if(|(_, at, _)| *at < position && position < live_count)
        {
            items.push(other);
        }
        items.push(item);
    }
    items.extend(others.map(|(.., item)| item));
    items
}

/// Returns the value that a part of a patch means where there is nothing to merge it with.
fn without_directives(value: Value) -> Option<Value> {
    match value {
        Value::Object(entries) if entries.contains_key(DIRECTIVE) => None,
        Value::Object(entries) => {
            let is_directive = |name: &str| {
                name == RETAIN_KEYS || name.starts_with(SET_ORDER) || name.starts_with(DELETE_FROM)
            };
            let kept = entries.into_iter().filter(|(name, v)| !v.is_null() && !is_directive(name));
            Some(
                kept.filter_map(|(name, value)| Some((name, without_directives(value)?))).collect(),
            )
        }
        Value::Array(items) => Some(items.into_iter().filter_map(without_directives).collect()),
        scalar => Some(scalar),
    }
}

fn unknown_directive(directive: &Value) -> PatchError {
    PatchError::Failed(format!("unknown patch type: {directive}"))
}
