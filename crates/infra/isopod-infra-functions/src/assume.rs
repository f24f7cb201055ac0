//! The `assume…` functions. Each tells the plan a fact about an unknown value, and fails during the
//! apply if the value contradicts it.

use isopod_infra_values::{Refinement, Type, Value, convert};

use crate::Mode::Raw;
use crate::{Call, Entry, Failure, Outcome, bad};

/// A longer list stays unknown as a whole, instead of becoming that many unknown elements.
const MAX_KNOWN_LENGTH: usize = 1 << 20;

pub(crate) const TABLE: &[Entry] = &[
    ("assumeequal(actual_value any?, expected_value any?) any", Raw, equal),
    ("assumenotnull(value any?) any", Raw, not_null),
    ("assumestringprefix(value string?, prefix string) string", Raw, prefix),
    ("assumelistlength(value list?, min_length number, max_length number) list", Raw, |c| {
        length(c, Some(1), Some(2))
    }),
    ("assumelistlengthmax(value list?, max_length number) list", Raw, |c| length(c, None, Some(1))),
    ("assumelistlengthmin(value list?, min_length number) list", Raw, |c| length(c, Some(1), None)),
    ("assumemaplength(value map?, min_length number, max_length number) map", Raw, |c| {
        length(c, Some(1), Some(2))
    }),
    ("assumemaplengthmax(value map?, max_length number) map", Raw, |c| length(c, None, Some(1))),
    ("assumemaplengthmin(value map?, min_length number) map", Raw, |c| length(c, Some(1), None)),
    ("assumesetlength(value set?, min_length number, max_length number) set", Raw, |c| {
        length(c, Some(1), Some(2))
    }),
    ("assumesetlengthmax(value set?, max_length number) set", Raw, |c| length(c, None, Some(1))),
    ("assumesetlengthmin(value set?, min_length number) set", Raw, |c| length(c, Some(1), None)),
];

fn not_upheld() -> Failure {
    bad(0, "assumption was not upheld")
}

fn equal(call: &Call<'_>) -> Outcome {
    let expected = &call.args[1];
    let actual = convert(&call.args[0], &expected.ty()).map_err(|_| {
        let [actual, expected] = [0, 1].map(|index| call.args[index].ty().describe());
        bad(0, format!("actual value type {actual} does not match assumed value type {expected}"))
    })?;
    if actual.equals(expected) == Some(false) {
        return Err(bad(0, "the actual value does not match the assumed value"));
    }
    // The result is the expected value, so the marks of the actual one do not apply to it.
    Ok(expected.clone())
}

fn not_null(call: &Call<'_>) -> Outcome {
    let value = &call.args[0];
    if value.ty() == Type::Dynamic {
        return Err(bad(0, "given value must have a known type; give it one with convert"));
    }
    if value.is_null() {
        return Err(not_upheld());
    }
    refined(call, |known| known.not_null = true)
}

fn prefix(call: &Call<'_>) -> Outcome {
    if !call.args[1].is_known() {
        let marks = call.args[0].marks() | call.args[1].marks();
        return Ok(Value::unknown(Type::String).marked(marks));
    }
    let wanted = call.text(1);
    let is_possible = match call.args[0].bare() {
        Value::String(text) => text.starts_with(wanted),
        Value::Unknown(_, Some(known)) => {
            known.prefix.starts_with(wanted) || wanted.starts_with(&known.prefix)
        }
        _ => true,
    };
    if !is_possible {
        return Err(not_upheld());
    }

    // A final letter could still combine with an accent that follows it.
    let safe = wanted.strip_suffix(char::is_alphanumeric).unwrap_or(wanted);
    refined(call, |known| {
        if safe.len() > known.prefix.len() {
            known.prefix = safe.into();
        }
    })
}

/// Assumes the bounds in the arguments with the indexes `min` and `max`.
fn length(call: &Call<'_>, min: Option<usize>, max: Option<usize>) -> Outcome {
    if !call.args[1..].iter().all(Value::is_known) {
        return refined(call, |_| {});
    }
    let min = min.map_or(Ok(0), |index| call.size(index))?;
    let max = max.map_or(Ok(usize::MAX), |index| call.size(index))?;

    let value = call.args[0].bare();
    let (least, most) = match value {
        // Unknown elements may turn out to be equal.
        Value::Set(_, items) if !value.is_wholly_known() => (1, items.len()),
        Value::List(_, items) | Value::Set(_, items) => (items.len(), items.len()),
        Value::Map(_, entries) => (entries.len(), entries.len()),
        Value::Unknown(_, Some(known)) => (known.minimum.unwrap_or(0) as usize, usize::MAX),
        _ => (0, usize::MAX),
    };
    let least = least.max(min);
    if least > most.min(max) {
        return Err(not_upheld());
    }

    let result = refined(call, |known| known.minimum = i64::try_from(least).ok())?;
    let is_exact = least == max && !value.is_known() && !value.may_be_null();
    let known = match value.ty() {
        Type::List(element) if is_exact && max <= MAX_KNOWN_LENGTH => {
            Value::list(&element, vec![Value::unknown((*element).clone()); max])
        }
        Type::Set(element) if is_exact && max == 0 => Value::set(&element, Vec::new()),
        Type::Map(element) if is_exact && max == 0 => Value::map(&element, Default::default()),
        _ => return Ok(result),
    };
    Ok(known.marked(result.marks()))
}

/// Returns the first argument with the marks of the others. If it is unknown, `learn` adds to the
/// facts about it.
fn refined(call: &Call<'_>, learn: impl FnOnce(&mut Refinement)) -> Outcome {
    let value = match call.args[0].bare() {
        Value::Unknown(ty, known) => {
            let mut known = known.as_deref().cloned().unwrap_or_default();
            learn(&mut known);
            Value::Unknown(ty.clone(), Some(known.into()))
        }
        known => known.clone(),
    };
    Ok(call.args.iter().fold(value, |value, argument| value.marked(argument.marks())))
}
