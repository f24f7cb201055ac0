//! Functions on lists, sets, tuples, maps and objects.

use std::collections::{BTreeMap, HashSet};

use isopod_infra_values::{
    Attributes, Marks, Name, Refinement, Type, Value, convert, json, quote, unify,
};
use unicode_segmentation::UnicodeSegmentation;

use crate::Mode::{Partial, Raw, Shallow, Strict};
use crate::{Call, Entry, Outcome, bad, unknowns};

const MAX_PRODUCT: usize = 10_000_000;

pub(crate) const TABLE: &[Entry] = &[
    ("alltrue(list list:bool) bool", Partial, |c| Ok(find_flag(&c.args[0], false))),
    ("anytrue(list list:bool) bool", Partial, |c| Ok(find_flag(&c.args[0], true))),
    ("chunklist(list list, size number) list:list", Shallow, chunk_list),
    ("coalesce(vals... any?) any", Partial, coalesce),
    ("coalescelist(vals... any?) any", Partial, coalesce_list),
    ("compact(list list:string) list:string", Strict, |c| {
        Ok(Value::strings(
            c.items(0)
                .iter()
                .filter(|item| item.as_str().is_some_and(|text| !text.is_empty()))
                .cloned(),
        ))
    }),
    ("concat(seqs... any) any", Shallow, concat),
    ("contains(list any, value any?) bool", Partial, contains),
    ("distinct(list list) list", Strict, |c| {
        let mut seen = HashSet::new();
        Ok(Value::list(
            &element_type(&c.args[0]),
            c.items(0).iter().filter(|item| seen.insert(json::encode(item))).cloned().collect(),
        ))
    }),
    ("element(list any, index number) any", Shallow, |c| {
        let items = ordered(c, 0)?;
        if items.is_empty() {
            return Err("cannot use element function with an empty list".into());
        }
        Ok(items[c.integer(1)?.rem_euclid(items.len() as i64) as usize].clone())
    }),
    ("flatten(list any) any", Shallow, |c| {
        let mut items = Vec::new();
        let mut marks = Marks::NONE;
        let known = flatten(
            c.args[0].items().ok_or("can only flatten lists, sets and tuples")?,
            &mut items,
            &mut marks,
        );
        Ok(if known { Value::tuple(items) } else { Value::UNKNOWN }.marked(marks))
    }),
    ("index(list any, value any) number", Strict, |c| {
        Ok((ordered(c, 0)?
            .iter()
            .position(|item| item.equals(&c.args[1]) == Some(true))
            .ok_or("item not found")? as i64)
            .into())
    }),
    ("keys(inputMap any) any", Shallow, |c| {
        Ok(like(
            &c.args[0],
            &Type::String,
            mapping(c, 0)?.keys().cloned().map(Value::String).collect(),
        ))
    }),
    ("values(mapping any) any", Shallow, |c| {
        Ok(like(&c.args[0], &Type::Dynamic, mapping(c, 0)?.values().cloned().collect()))
    }),
    ("length(value any) number", Raw, length),
    ("lookup(inputMap any, key string, default... any?) any", Raw, lookup),
    ("matchkeys(values list, keys list, searchset list) list", Strict, match_keys),
    ("merge(maps... any?) any", Shallow, merge),
    ("one(list any) any", Shallow, |c| match c.args[0].items() {
        Some([]) => Ok(Value::Null(element_type(&c.args[0]))),
        Some([only]) => Ok(only.clone()),
        _ if has_unknown_size(&c.args[0]) => Ok(Value::UNKNOWN),
        _ => Err(bad(0, "must be a list, set, or tuple value with either zero or one elements")),
    }),
    ("reverse(list any) any", Shallow, |c| {
        Ok(like(
            &c.args[0],
            &Type::Dynamic,
            c.args[0]
                .items()
                .ok_or_else(|| bad(0, "can only reverse list or tuple values"))?
                .iter()
                .rev()
                .cloned()
                .collect(),
        ))
    }),
    ("setintersection(first_set set, other_sets... set) set", Strict, |c| filter_set(c, true)),
    ("setsubtract(a set, b set) set", Strict, |c| filter_set(c, false)),
    ("setunion(first_set set, other_sets... set) set", Partial, |c| {
        if !c.args.iter().all(Value::is_known) {
            return Ok(Value::unknown_not_null(Type::set(Type::Dynamic)));
        }
        let (element, sets) = unified_sets(c)?;
        Ok(Value::set(&element, sets.iter().flat_map(Value::children).cloned().collect()))
    }),
    ("setproduct(sets... any) any", Shallow, set_product),
    ("slice(list any, start_index number, end_index number) any", Shallow, |c| {
        let items = ordered(c, 0)?
            .get(..c.size(2)?)
            .ok_or_else(|| bad(2, "end index must not be greater than the length of the list"))?;
        let items = items
            .get(c.size(1)?..)
            .ok_or_else(|| bad(1, "start index must not be greater than end index"))?;
        Ok(like(&c.args[0], &Type::Dynamic, items.to_vec()))
    }),
    ("sort(list list:string) list:string", Strict, |c| {
        let mut items = c
            .items(0)
            .iter()
            .map(Value::as_str)
            .collect::<Option<Vec<_>>>()
            .ok_or("a null string cannot be sorted")?;
        items.sort_unstable();
        Ok(Value::strings(items))
    }),
    ("transpose(values map:list:string) map:list:string", Strict, transpose),
    ("zipmap(keys list:string, values any) any", Shallow, zip_map),
];

fn element_type(collection: &Value) -> Type {
    match collection.bare() {
        Value::List(element, _) | Value::Set(element, _) | Value::Map(element, _) => {
            element.clone()
        }
        _ => Type::Dynamic,
    }
}

/// Makes a tuple if `model` is a tuple or object, and else a list.
fn like(model: &Value, element: &Type, items: Vec<Value>) -> Value {
    match model {
        Value::Tuple(_) | Value::Object(_) => Value::tuple(items),
        _ if *element == Type::Dynamic => Value::list(&element_type(model), items),
        _ => Value::list(element, items),
    }
}

fn ordered<'a>(call: &'a Call<'_>, index: usize) -> Outcome<&'a [Value]> {
    match &call.args[index] {
        Value::List(_, items) | Value::Tuple(items) => Ok(items),
        other => Err(bad(index, format!("must be a list or tuple, not {}", other.ty().describe()))),
    }
}

fn mapping<'a>(call: &'a Call<'_>, index: usize) -> Outcome<&'a Attributes> {
    call.args[index].attributes().ok_or_else(|| bad(index, "must have map or object type"))
}

/// Unknown elements of a set may turn out to be equal.
pub(crate) fn has_unknown_size(value: &Value) -> bool {
    matches!(value.bare(), Value::Set(_, items) if items.len() > 1 && !value.is_wholly_known())
}

fn find_flag(list: &Value, wanted: bool) -> Value {
    if list.children().any(|item| item.is_known() && item.as_bool().unwrap_or(false) == wanted) {
        return wanted.into();
    }
    if list.is_wholly_known() { (!wanted).into() } else { Value::unknown_not_null(Type::Bool) }
}

fn chunk_list(call: &Call<'_>) -> Outcome {
    let element = element_type(&call.args[0]);
    let size = call.size(1)?;
    let chunks = call
        .items(0)
        .chunks(if size == 0 { usize::MAX } else { size })
        .map(|chunk| Value::list(&element, chunk.to_vec()));
    Ok(Value::list(&Type::list(element.clone()), chunks.collect()))
}

fn coalesce(call: &Call<'_>) -> Outcome {
    let ty = unify(&call.args.iter().map(Value::ty).collect::<Vec<_>>())
        .ok_or("all arguments must have the same type")?;
    for arg in &call.args {
        if !arg.is_known() {
            return Ok(Value::unknown_not_null(ty));
        }
        if !arg.is_null() && arg.as_str() != Some("") {
            return Ok(convert(arg, &ty)?);
        }
    }
    Err("no non-null, non-empty-string arguments".into())
}

fn coalesce_list(call: &Call<'_>) -> Outcome {
    for (index, arg) in call.args.iter().enumerate() {
        if !arg.is_known() {
            return Ok(Value::UNKNOWN);
        }
        if !arg.is_null() && !ordered(call, index)?.is_empty() {
            return Ok(arg.clone());
        }
    }
    Err("no non-null arguments".into())
}

fn concat(call: &Call<'_>) -> Outcome {
    if call.args.is_empty() {
        return Err("at least one argument is required".into());
    }
    let joined = Value::tuple(
        (0..call.args.len())
            .map(|index| ordered(call, index))
            .collect::<Outcome<Vec<_>>>()?
            .concat(),
    );
    let all_lists = call.args.iter().all(|arg| matches!(arg, Value::List(..)));
    match all_lists.then(|| unify(&call.args.iter().map(Value::ty).collect::<Vec<_>>())).flatten() {
        Some(ty) => Ok(convert(&joined, &ty)?),
        None => Ok(joined),
    }
}

fn contains(call: &Call<'_>) -> Outcome {
    let unknown = Value::unknown_not_null(Type::Bool);
    if !call.args.iter().all(Value::is_known) {
        return Ok(unknown);
    }
    let results: Vec<_> = call.args[0]
        .items()
        .ok_or("argument must be list, tuple, or set")?
        .iter()
        .map(|item| item.equals(&call.args[1]))
        .collect();
    Ok(if results.contains(&Some(true)) {
        true.into()
    } else if results.contains(&None) {
        unknown
    } else {
        false.into()
    })
}

/// Returns false if an unknown value may hide further elements.
fn flatten(items: &[Value], out: &mut Vec<Value>, marks: &mut Marks) -> bool {
    items.iter().all(|item| match (item.items(), item.bare()) {
        (Some(inner), _) => {
            *marks |= item.marks();
            !has_unknown_size(item) && flatten(inner, out, marks)
        }
        (_, Value::Unknown(ty, _)) if ty.is_sequence() || *ty == Type::Dynamic => {
            *marks |= item.marks();
            false
        }
        _ => {
            out.push(item.clone());
            true
        }
    })
}

fn length(call: &Call<'_>) -> Outcome {
    let value = &call.args[0];
    let count = match value.bare() {
        Value::String(text) => Some(text.graphemes(true).count()),
        Value::Unknown(Type::Tuple(types), _) => Some(types.len()),
        Value::Unknown(Type::Object(object), _) => Some(object.attributes.len()),
        Value::Bool(_) | Value::Number(_) | Value::Unknown(Type::Bool | Type::Number, _) => {
            return Err("argument must be a string, a collection type, or a structural type".into());
        }
        other if has_unknown_size(other) => None,
        other => other.items().map(<[Value]>::len).or(other.attributes().map(Attributes::len)),
    };
    let at_least = Refinement {
        not_null: true,
        minimum: Some(match value.bare() {
            Value::Unknown(Type::String, Some(known)) => {
                known.prefix.graphemes(true).count() as i64
            }
            // For a collection, the bound is that of its length.
            Value::Unknown(_, Some(refinement)) => refinement.minimum.unwrap_or(0),
            other => other.is_known().into(),
        }),
        ..Refinement::default()
    };
    Ok(count
        .map_or_else(
            || Value::Unknown(Type::Number, Some(at_least.into())),
            |count| (count as i64).into(),
        )
        .marked(value.marks()))
}

fn lookup(call: &Call<'_>) -> Outcome {
    let map = &call.args[0];
    let key = &call.args[1];
    let marks = map.marks() | key.marks();
    if call.args.len() > 3 {
        return Err("lookup() takes two or three arguments".into());
    }
    if !map.is_known() || !key.is_known() {
        return Ok(Value::unknown(element_type(map)).marked(marks));
    }
    let default = call
        .args
        .get(2)
        .map(|default| convert(default, &element_type(map)))
        .transpose()
        .map_err(|_| bad(2, "the default value must have the same type as the map elements"))?;
    let found = mapping(call, 0)?.get(call.text(1)).cloned().or(default);
    Ok(found
        .ok_or_else(|| format!("lookup failed to find key {}", quote(call.text(1))))?
        .marked(marks))
}

fn match_keys(call: &Call<'_>) -> Outcome {
    let ty = unify(&[call.args[1].ty(), call.args[2].ty()])
        .ok_or("keys and searchset must be of the same type")?;
    if call.items(0).len() != call.items(1).len() {
        return Err("length of keys and values should be equal".into());
    }
    let wanted: HashSet<String> =
        convert(&call.args[2], &ty)?.children().map(json::encode).collect();
    let keys = convert(&call.args[1], &ty)?;
    let matches = call
        .items(0)
        .iter()
        .zip(keys.children())
        .filter(|(_, key)| wanted.contains(&json::encode(key)));
    Ok(Value::list(&element_type(&call.args[0]), matches.map(|(value, _)| value.clone()).collect()))
}

fn merge(call: &Call<'_>) -> Outcome {
    let mut merged = Attributes::new();
    for arg in call.args.iter().filter(|arg| !arg.is_null()) {
        merged.extend(
            arg.attributes()
                .ok_or_else(|| {
                    format!("arguments must be maps or objects, got {}", arg.ty().describe())
                })?
                .clone(),
        );
    }
    let same = |first: &Value| {
        call.args.iter().all(|arg| {
            matches!(arg, Value::Map(..) | Value::Null(Type::Map(_))) && arg.ty() == first.ty()
        })
    };
    Ok(match call.args.first().filter(|first| same(first)).map(Value::ty) {
        Some(Type::Map(element)) => Value::map(&element, merged),
        _ => Value::Object(merged.into()),
    })
}

fn unified_sets(call: &Call<'_>) -> Outcome<(Type, Vec<Value>)> {
    let element = unify(&call.args.iter().map(element_type).collect::<Vec<_>>())
        .ok_or("given sets must all have compatible element types")?;
    let sets = call
        .args
        .iter()
        .map(|set| convert(set, &Type::set(element.clone())))
        .collect::<Result<_, _>>()?;
    Ok((element, sets))
}

/// Keeps the elements of the first set that are in all the others, or in none of them.
fn filter_set(call: &Call<'_>, shared: bool) -> Outcome {
    let (element, sets) = unified_sets(call)?;
    let others: Vec<HashSet<String>> =
        sets[1..].iter().map(|set| set.children().map(json::encode).collect()).collect();
    Ok(Value::set(
        &element,
        sets[0]
            .children()
            .filter(|item| others.iter().all(|other| other.contains(&json::encode(item)) == shared))
            .cloned()
            .collect(),
    ))
}

fn set_product(call: &Call<'_>) -> Outcome {
    if call.args.len() < 2 {
        return Err("at least two arguments are required".into());
    }
    let mut rows = vec![Vec::new()];
    let mut types = Vec::new();
    for (index, arg) in call.args.iter().enumerate() {
        let list = convert(arg, &Type::list(Type::Dynamic))
            .map_err(|_| bad(index, "a set or a list of elements of one type is required"))?;
        let Some(items) = list.items() else {
            return Ok(unknowns::partial_result("setproduct", &call.args).unwrap_or(Value::UNKNOWN));
        };
        if rows.len().saturating_mul(items.len()) > MAX_PRODUCT {
            return Err("the product has more than ten million elements".into());
        }
        types.push(element_type(&list));
        rows = rows
            .iter()
            .flat_map(|row| {
                items.iter().map(|item| [&row[..], std::slice::from_ref(item)].concat())
            })
            .collect();
    }
    let make = if call.args.iter().any(|arg| matches!(arg, Value::Set(..))) {
        Value::set
    } else {
        Value::list
    };
    Ok(make(&Type::tuple(types), rows.into_iter().map(Value::tuple).collect()))
}

fn transpose(call: &Call<'_>) -> Outcome {
    let mut groups = BTreeMap::<Name, Vec<&str>>::new();
    for (key, list) in mapping(call, 0)? {
        for item in list.items().ok_or("input must not contain null list")? {
            groups
                .entry(item.as_str().ok_or("input list must not contain null string")?.into())
                .or_default()
                .push(key);
        }
    }
    Ok(Value::map(
        &Type::list(Type::String),
        groups.into_iter().map(|(key, list)| (key, Value::strings(list))).collect(),
    ))
}

fn zip_map(call: &Call<'_>) -> Outcome {
    let keys = call.items(0);
    let values = ordered(call, 1)?;
    if keys.len() != values.len() {
        return Err(format!(
            "number of keys ({}) does not match number of values ({})",
            keys.len(),
            values.len()
        )
        .into());
    }
    let marks = call.args[0].deep_marks();
    if !call.args[0].is_wholly_known() {
        return Ok(Value::UNKNOWN.marked(marks));
    }
    let entries = keys
        .iter()
        .zip(values)
        .map(|(key, value)| Some((key.as_str()?.into(), value.clone())))
        .collect::<Option<Attributes>>()
        .ok_or_else(|| bad(0, "keys must not be null"))?;
    Ok(match &call.args[1] {
        Value::List(element, _) => Value::map(element, entries),
        _ => Value::Object(entries.into()),
    }
    .marked(marks))
}
