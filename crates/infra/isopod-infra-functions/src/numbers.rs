//! Numeric functions.

use isopod_infra_values::{Number, Type, Value, convert, quote};
use num_bigint::BigInt;

use crate::Mode::Strict;
use crate::{Call, Entry, Outcome, bad};

const MAX_RANGE: usize = 1024;

pub(crate) const TABLE: &[Entry] = &[
    ("abs(num number) number", Strict, |c| Ok(c.number(0).max(c.number(0).negated()).into())),
    ("ceil(num number) number", Strict, |c| Ok(c.number(0).ceil().into())),
    ("floor(num number) number", Strict, |c| Ok(c.number(0).floor().into())),
    ("signum(num number) number", Strict, |c| Ok(c.integer(0)?.signum().into())),
    ("log(num number, base number) number", Strict, |c| {
        float(c.number(0).to_f64().ln() / c.number(1).to_f64().ln())
    }),
    ("pow(num number, power number) number", Strict, |c| {
        float(c.number(0).to_f64().powf(c.number(1).to_f64()))
    }),
    ("max(numbers... number) number", Strict, |c| {
        Ok(c.args
            .iter()
            .filter_map(Value::as_number)
            .max()
            .ok_or("must pass at least one number")?
            .clone()
            .into())
    }),
    ("min(numbers... number) number", Strict, |c| {
        Ok(c.args
            .iter()
            .filter_map(Value::as_number)
            .min()
            .ok_or("must pass at least one number")?
            .clone()
            .into())
    }),
    ("parseint(number any, base number) number", Strict, parse_integer),
    ("range(params... number) list:number", Strict, range),
    ("sum(list any) number", Strict, sum),
];

fn float(result: f64) -> Outcome {
    Ok(Number::from_f64(result).ok_or("the result is not a number")?.into())
}

fn parse_integer(call: &Call<'_>) -> Outcome {
    let text = call.args[0].as_str().ok_or_else(|| bad(0, "first argument must be a string"))?;
    let base = call
        .integer(1)
        .ok()
        .filter(|base| (2..=62).contains(base))
        .ok_or_else(|| bad(1, "base must be a whole number between 2 and 62 inclusive"))?
        as u32;
    let digit = |c: char| {
        c.to_digit(36)
            .map(|digit| if base > 36 && c.is_ascii_uppercase() { digit + 26 } else { digit })
            .filter(|digit| *digit < base)
    };
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let parsed = digits
        .chars()
        .try_fold(BigInt::ZERO, |sum, c| Some(sum * base + digit(c)?))
        .filter(|_| !digits.is_empty());
    let parsed = parsed
        .ok_or_else(|| bad(0, format!("cannot parse {} as a base {base} integer", quote(text))))?;
    Ok(Number::from_integer(if text.starts_with('-') { -parsed } else { parsed }).into())
}

fn range(call: &Call<'_>) -> Outcome {
    let (mut next, end) = match call.args.len() {
        1 => (0.into(), call.number(0)),
        2 | 3 => (call.number(0), call.number(1)),
        _ => return Err("must have one, two, or three arguments".into()),
    };
    let step = if call.args.len() == 3 {
        call.number(2)
    } else {
        Number::from(if end < next { -1 } else { 1 })
    };
    let direction = step.signum();
    if direction == 0 {
        return Err(bad(2, "step must not be zero"));
    }
    if end.cmp(&next) as i64 == -direction {
        return Err(bad(1, "the step must lead from the start towards the end"));
    }
    let mut items = Vec::new();
    while end.cmp(&next) as i64 == direction {
        if items.len() == MAX_RANGE {
            return Err("more than 1024 values were generated; either decrease the difference \
                        between start and end or use a smaller step"
                .into());
        }
        items.push(next.clone().into());
        next = next.plus(&step).ok_or("the result is not a number")?;
    }
    Ok(Value::list(&Type::Number, items))
}

fn sum(call: &Call<'_>) -> Outcome {
    if call.args[0].items().is_some_and(<[Value]>::is_empty) {
        return Err(bad(0, "cannot sum an empty list"));
    }
    let total = call.args[0].items().and_then(|items| {
        items.iter().try_fold(Number::from(0), |total, item| {
            total.plus(convert(item, &Type::Number).ok()?.as_number()?)
        })
    });
    Ok(total.ok_or_else(|| bad(0, "argument must be list, set, or tuple of number values"))?.into())
}
