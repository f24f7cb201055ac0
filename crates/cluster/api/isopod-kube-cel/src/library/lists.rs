//! Lists and sets.

use std::cmp::Ordering;

use crate::Value::{self, Bool, Int, List};
use crate::{Error, Evaluator, Result, fail};

pub(super) const NAMES: &str = "isSorted sum min max slice flatten distinct reverse sort first last \
    lists.range sets.contains sets.equivalent sets.intersects";

pub(super) fn call<'a>(
    evaluator: &mut Evaluator<'a>,
    name: &str,
    arguments: &[Value<'a>],
) -> Result<Value<'a>> {
    let (items, rest) = match (name, arguments) {
        ("lists.range", [Int(count)]) => {
            return evaluator
                .charge((*count).max(0) as usize)
                .map(|()| Value::list((0..*count).map(Int)));
        }
        (_, [List(items, _), rest @ ..]) => (&items[..], rest),
        _ => return Err(Error::Overload),
    };

    Ok(match (name, rest) {
        ("first", []) => Value::optional(items.first().cloned()),
        ("last", []) => Value::optional(items.last().cloned()),
        ("reverse", []) => Value::list(items.iter().rev().cloned()),
        ("sort", []) => {
            evaluator.sort(items.iter().map(|item| (item.clone(), item.clone())).collect())?
        }
        ("isSorted", []) => {
            evaluator.charge(items.iter().map(Value::weight).sum())?;
            Bool(items.is_sorted_by(|a, b| a.compare(b).is_some_and(Ordering::is_le)))
        }
        ("sum" | "min" | "max", []) => reduce(evaluator, name, items)?,
        ("indexOf" | "lastIndexOf", [wanted]) => {
            let mut found = -1;
            for (index, item) in (0..).zip(items) {
                if (found < 0 || name == "lastIndexOf") && evaluator.equals(item, wanted)? {
                    found = index;
                }
            }
            Int(found)
        }
        ("slice", [Int(start), Int(end)]) => match items.get(*start as usize..*end as usize) {
            Some(part) => Value::list(part.iter().cloned()),
            None => {
                return fail(format!(
                    "cannot slice({start}, {end}), list is length {}",
                    items.len()
                ));
            }
        },
        ("flatten", []) => Value::list(flatten(evaluator, items, 1)?),
        ("flatten", [Int(depth @ 0..)]) => Value::list(flatten(evaluator, items, *depth)?),
        ("distinct", []) => {
            let mut distinct = Vec::new();
            for item in items {
                if !evaluator.contains(&distinct, item)? {
                    distinct.push(item.clone());
                }
            }
            Value::list(distinct)
        }
        ("sets.contains", [List(other, _)]) => {
            Bool(common(evaluator, items, other)? == other.len())
        }
        ("sets.intersects", [List(other, _)]) => Bool(common(evaluator, items, other)? > 0),
        ("sets.equivalent", [List(other, _)]) => Bool(
            common(evaluator, items, other)? == other.len()
                && common(evaluator, other, items)? == items.len(),
        ),
        _ => return Err(Error::Overload),
    })
}

impl<'a> Evaluator<'a> {
    /// Sorts values by their keys, which come first and must be of one ordered type.
    pub(crate) fn sort(&mut self, mut rows: Vec<(Value<'a>, Value<'a>)>) -> Result<Value<'a>> {
        self.charge(
            rows.iter().map(|(key, _)| 1 + key.weight()).sum::<usize>()
                * (rows.len() + 1).ilog2() as usize,
        )?;
        if !rows
            .iter()
            .all(|(key, _)| key.type_name() == rows[0].0.type_name() && key.compare(key).is_some())
        {
            return fail("list elements must be comparable and have the same type");
        }
        rows.sort_by(|a, b| a.0.compare(&b.0).unwrap_or(Ordering::Equal));
        Ok(Value::list(rows.into_iter().map(|(_, value)| value)))
    }
}

fn reduce<'a>(evaluator: &mut Evaluator<'a>, name: &str, items: &[Value<'a>]) -> Result<Value<'a>> {
    let Some((first, rest)) = items.split_first() else {
        return if name == "sum" {
            Ok(Int(0))
        } else {
            fail(format!("{name} called on empty list"))
        };
    };

    rest.iter().try_fold(first.clone(), |best, item| match name {
        "sum" => evaluator.operator("_+_", &[best, item.clone()]),
        _ => {
            let wins = evaluator.operator(
                if name == "min" { "_<_" } else { "_>_" },
                &[item.clone(), best.clone()],
            )?;
            Ok(if matches!(wins, Bool(true)) { item.clone() } else { best })
        }
    })
}

fn flatten<'a>(
    evaluator: &mut Evaluator<'a>,
    items: &[Value<'a>],
    depth: i64,
) -> Result<Vec<Value<'a>>> {
    evaluator.charge(1 + items.len())?;
    let mut flat = Vec::new();
    for item in items {
        match item {
            List(inner, _) if depth > 0 => flat.extend(flatten(evaluator, inner, depth - 1)?),
            _ => flat.push(item.clone()),
        }
    }
    Ok(flat)
}

/// Counts the elements of `wanted` that `items` has.
fn common<'a>(
    evaluator: &mut Evaluator<'a>,
    items: &[Value<'a>],
    wanted: &[Value<'a>],
) -> Result<usize> {
    wanted.iter().map(|item| evaluator.contains(items, item).map(usize::from)).sum()
}
