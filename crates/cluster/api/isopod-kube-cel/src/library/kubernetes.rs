//! Quantities, semantic versions, named formats and the authorizer.

use std::cmp::Ordering;
use std::rc::Rc;

use isopod_kube_schema::{Quantity, names};
use serde_json::{Value as Json, json};

use super::{network, time};
use crate::Value::{self, Bool, Check, Int, Opaque, String as Text};
use crate::{Error, Evaluator, Result, fail};

pub(super) const NAMES: &str = "quantity isQuantity sign isInteger asInteger asApproximateFloat add sub \
    isGreaterThan isLessThan compareTo semver isSemver major minor patch validate format.named \
    format.dns1123Label format.dns1123Subdomain format.dns1035Label format.qualifiedName format.dns1123LabelPrefix \
    format.dns1123SubdomainPrefix format.dns1035LabelPrefix format.labelValue format.uri format.uuid format.byte \
    format.date format.datetime path group resource subresource namespace name serviceAccount fieldSelector \
    labelSelector check allowed reason errored error";
const SEMVER: &str = "kubernetes.Semver";
const FORMAT: &str = "kubernetes.NamedFormat";
/// The cost of asking the authorizer, which leaves room for two checks in an expression.
const CHECK_COST: usize = 1_050_000;
const NANOS_PER_UNIT: i128 = 1_000_000_000;

pub(super) fn call<'a>(
    evaluator: &mut Evaluator<'a>,
    name: &str,
    arguments: &[Value<'a>],
) -> Result<Value<'a>> {
    Ok(match (name, arguments) {
        ("isQuantity", [Text(text)]) => Bool(text.parse::<Quantity>().is_ok()),
        ("quantity", [Text(text)]) => {
            Value::Quantity(text.parse::<Quantity>().or_else(|error| fail(error.to_string()))?)
        }
        ("isGreaterThan", [a, b]) => Bool(order(a, b)?.is_gt()),
        ("isLessThan", [a, b]) => Bool(order(a, b)?.is_lt()),
        ("compareTo", [a, b]) => Int(order(a, b)? as i64),
        (_, [Value::Quantity(own), rest @ ..]) => quantity(name, *own, rest)?,
        ("semver" | "isSemver", [Text(text), rest @ ..]) => {
            let text = if matches!(rest, [Bool(true)]) {
                normalize_version(text)
            } else {
                text.to_string()
            };
            match (name, parse_version(&text)) {
                ("isSemver", version) => Bool(version.is_some()),
                (_, Some(_)) => Opaque(SEMVER, text.split('+').next().unwrap_or_default().into()),
                (_, None) => return fail(format!("{text:?} is not a semantic version")),
            }
        }
        ("major" | "minor" | "patch", [Opaque(SEMVER, text)]) => {
            let index = usize::from(name != "major") + usize::from(name == "patch");
            Int(parse_version(text).ok_or(Error::Overload)?.0[index])
        }
        ("format.named", [Text(format)]) => {
            Value::optional(problems(format, "").map(|_| Opaque(FORMAT, (&***format).into())))
        }
        (_, []) if name.starts_with("format.") => Opaque(FORMAT, name["format.".len()..].into()),
        ("validate", [Opaque(FORMAT, format), Text(text)]) => {
            let problems = problems(format, text).filter(|problems| !problems.is_empty());
            Value::optional(
                problems.map(|problems| Value::list(problems.into_iter().map(Value::text))),
            )
        }
        (_, [Check(check), rest @ ..]) => {
            let texts: Option<Vec<_>> = rest.iter().map(Value::as_str).collect();
            authorize(evaluator, name, Json::clone(check), &texts.ok_or(Error::Overload)?)?
        }
        _ => return Err(Error::Overload),
    })
}

fn order(a: &Value<'_>, b: &Value<'_>) -> Result<Ordering> {
    match (a, b) {
        (Value::Quantity(a), Value::Quantity(b)) => Ok(a.cmp(b)),
        (Opaque(SEMVER, a), Opaque(SEMVER, b)) => Ok(parse_version(a).cmp(&parse_version(b))),
        _ => Err(Error::Overload),
    }
}

fn quantity<'a>(name: &str, own: Quantity, rest: &[Value<'a>]) -> Result<Value<'a>> {
    let integer = i64::try_from(own.nanos() / NANOS_PER_UNIT)
        .ok()
        .filter(|_| own.nanos() % NANOS_PER_UNIT == 0);
    Ok(match (name, rest) {
        ("sign", []) => Int(own.nanos().signum() as i64),
        ("isInteger", []) => Bool(integer.is_some()),
        ("asInteger", []) => {
            Int(integer.map_or_else(|| fail("cannot convert value to integer"), Ok)?)
        }
        ("asApproximateFloat", []) => Value::Double(own.nanos() as f64 / NANOS_PER_UNIT as f64),
        ("add" | "sub", [Int(units)]) => {
            quantity(name, own, &[Value::Quantity(Quantity::from_units(*units))])?
        }
        ("add", [Value::Quantity(other)]) => Value::Quantity(own + *other),
        ("sub", [Value::Quantity(other)]) => Value::Quantity(own - *other),
        _ => return Err(Error::Overload),
    })
}

/// A version in the order of precedence: its numbers, whether it is a release, and its pre-release
/// identifiers, among which numbers come before words.
type Version<'a> = ([i64; 3], bool, Vec<std::result::Result<i64, &'a str>>);

fn parse_version(text: &str) -> Option<Version<'_>> {
    let number = |part: &str| part.parse::<i64>().ok().filter(|number| number.to_string() == part);
    let is_word = |part: &str| {
        !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    let (text, build) = text.split_once('+').unwrap_or((text, "0"));
    let (core, pre) = text.split_once('-').map_or((text, None), |(core, pre)| (core, Some(pre)));
    let numbers = core.split('.').map(number).collect::<Option<Vec<_>>>()?.try_into().ok()?;
    let identifiers: Vec<_> = pre.into_iter().flat_map(|pre| pre.split('.')).collect();
    let is_valid = identifiers.iter().copied().chain(build.split('.')).all(is_word);
    is_valid.then(|| {
        (
            numbers,
            pre.is_none(),
            identifiers.into_iter().map(|part| number(part).ok_or(part)).collect(),
        )
    })
}

/// Removes a `v` and leading zeros, and adds missing numbers.
fn normalize_version(text: &str) -> String {
    let text = text.strip_prefix('v').unwrap_or(text);
    let (core, suffix) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    let mut parts: Vec<_> = core
        .split('.')
        .map(|part| part.parse::<u64>().map_or(part.into(), |number| number.to_string()))
        .collect();
    parts.resize(parts.len().max(3), "0".into());
    parts.join(".") + suffix
}

/// Returns the reasons for which a text lacks a format; `None` for an unknown format.
fn problems(format: &str, text: &str) -> Option<Vec<String>> {
    let unless = |holds: bool| if holds { Vec::new() } else { vec![format!("invalid {format}")] };
    let masked = text
        .strip_suffix('-')
        .filter(|_| format.ends_with("Prefix"))
        .map_or(text.into(), |start| format!("{start}a"));
    Some(match format {
        "dns1123Label" | "dns1123LabelPrefix" => names::dns_label(&masked),
        "dns1123Subdomain" | "dns1123SubdomainPrefix" => names::dns_subdomain(&masked),
        "dns1035Label" | "dns1035LabelPrefix" => names::dns_1035_label(&masked),
        "qualifiedName" => names::qualified_name(text),
        "labelValue" => names::label_value(text),
        "uri" => unless(network::is_url(text)),
        "uuid" => unless(
            text.replace('-', "").len() == 32
                && text.chars().all(|c| c.is_ascii_hexdigit() || c == '-'),
        ),
        "byte" => unless(
            text.len().is_multiple_of(4)
                && text
                    .trim_end_matches('=')
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "+/".contains(c)),
        ),
        "date" => unless(time::parse_timestamp(&format!("{text}T00:00:00Z")).is_some()),
        "datetime" => unless(time::parse_timestamp(text).is_some()),
        _ => return None,
    })
}

fn authorize<'a>(
    evaluator: &mut Evaluator<'a>,
    name: &str,
    mut check: Json,
    arguments: &[&str],
) -> Result<Value<'a>> {
    evaluator.charge(check.to_string().len() / 10)?;
    match (name, arguments) {
        ("allowed", []) => return Ok(Bool(check["allowed"] == true)),
        ("errored", []) => return Ok(Bool(false)),
        ("reason" | "error", []) => {
            return Ok(Value::text(check[name].as_str().unwrap_or_default().to_owned()));
        }
        ("path", [path]) => check["nonResourceAttributes"] = json!({"path": path}),
        ("serviceAccount", [namespace, account]) => {
            check["user"] = format!("system:serviceaccount:{namespace}:{account}").into()
        }
        ("group" | "resource" | "subresource" | "namespace" | "name", [value]) => {
            check["resourceAttributes"][name] = (*value).into()
        }
        ("fieldSelector" | "labelSelector", [selector]) => {
            check["resourceAttributes"][name] = json!({"rawSelector": selector})
        }
        ("check", [verb]) => {
            evaluator.charge(CHECK_COST)?;
            let target = if check["nonResourceAttributes"].is_null() {
                "resourceAttributes"
            } else {
                "nonResourceAttributes"
            };
            check[target]["verb"] = (*verb).into();
            check = evaluator.authorizer.ok_or(Error::Overload)?(&check);
        }
        _ => return Err(Error::Overload),
    }
    Ok(Check(Rc::new(check)))
}
