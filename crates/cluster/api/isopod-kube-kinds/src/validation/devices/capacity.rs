//! Request policies: the amounts in which claims may consume a shared device's capacity.
//!
//! Amounts are rounded up to whole units, since `DRAFractionalCapacityRange` is off by default.

use std::collections::HashSet;

use isopod_kube_schema::Quantity;

use super::bounded;
use crate::validation::cursor::Cursor;

pub(super) fn request_policy(policy: &Cursor<'_>, capacity: Quantity) {
    let default = policy.get("default");
    match (policy.find("validValues"), policy.find("validRange"), default.quantity()) {
        (None, None, _) => {}
        (Some(_), Some(_), _) => policy.forbidden(
            r#"exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time"#,
        ),
        (Some(_), None, None) => default.missing("required when validValues is defined"),
        (None, Some(_), None) => default.missing("required when validRange is defined"),
        (Some(_), None, Some(default)) => valid_values(policy, default, capacity),
        (None, Some(place), Some(default)) => {
            let Some(min) = place.get("min").quantity() else {
                return place.get("min").missing("required when validRange is defined");
            };
            let max = place.get("max").quantity();
            let step = place.get("step").quantity();
            let range = Range { place, default, min, max, step };
            range.check_bounds(capacity);
            range.check_steps(capacity);
        }
    }
}

fn valid_values(policy: &Cursor<'_>, default: Quantity, capacity: Quantity) {
    let list = policy.get("validValues");
    for (previous, next) in list.items().zip(list.items().skip(1)) {
        if previous.quantity() > next.quantity() {
            next.invalid("values must be sorted in ascending order");
        }
    }

    let options = Vec::from_iter(bounded(policy, "validValues", 10));
    for option in options.iter().filter(|own| own.quantity() > Some(capacity)) {
        option.invalid(&format!("option is larger than capacity value: {capacity}"));
    }
    let mut seen = HashSet::new();
    for option in &options {
        let amount = option.quantity().unwrap_or_default().units();
        if !seen.insert(amount) {
            option.report([option.path.duplicate(amount.to_string())]);
        }
    }
    if options.iter().all(|option| option.quantity() != Some(default)) {
        let rule = "default value is not valid according to the requestPolicy";
        list.invalid_as(default.to_string(), rule);
    }
}

/// A `validRange`, with its policy's default, which Kubernetes reports below the range.
struct Range<'a> {
    place: Cursor<'a>,
    default: Quantity,
    min: Quantity,
    max: Option<Quantity>,
    step: Option<Quantity>,
}

impl Range<'_> {
    fn check_bounds(&self, capacity: Quantity) {
        let Self { default, min, .. } = *self;
        let at_most = |field: &str, amount: Quantity, bound: Quantity, rule: &str| {
            if amount > bound {
                self.invalid(field, amount, &format!("{rule}: {bound}"));
            }
        };
        at_most("min", min, capacity, "min is larger than capacity value");
        if default < min {
            self.invalid("default", default, &format!("default is less than min: {min}"));
        }

        let Some(max) = self.max else { return };
        at_most("max", min, max, "min is larger than max");
        at_most("max", max, capacity, "max is larger than capacity value");
        at_most("default", default, max, "default is more than max");
    }

    /// Checks the steps. A scheduler counts them in an `i64`.
    fn check_steps(&self, capacity: Quantity) {
        let Some(step) = self.step else { return };
        if step.nanos() <= 0 {
            return self.invalid("step", step, "must be greater than zero");
        }

        let min = self.min;
        let first = min + step;
        if first > capacity {
            let rule = format!("one step {first} is larger than capacity value: {capacity}");
            self.invalid("step", step, &rule);
        }
        if !self.all_pass(integer_fault) {
            return;
        }

        for amount in [Some(self.default), self.max].into_iter().flatten() {
            if (amount.units() - min.units()) % step.units() != 0 {
                let rule = format!("value is not a multiple of a given step ({step}) from ({min})");
                self.invalid("step", amount, &rule);
            }
        }
    }

    fn amounts(&self) -> impl Iterator<Item = (&'static str, Quantity)> {
        let all = [
            ("default", Some(self.default)),
            ("min", Some(self.min)),
            ("max", self.max),
            ("step", self.step),
        ];
        all.into_iter().filter_map(|(field, amount)| Some((field, amount?)))
    }

    fn all_pass(&self, fault: fn(Quantity) -> Option<&'static str>) -> bool {
        self.place.passes(|| {
            for (field, amount) in self.amounts() {
                fault(amount).inspect(|rule| self.invalid(field, amount, rule));
            }
        })
    }

    fn invalid(&self, field: &str, amount: Quantity, rule: &str) {
        self.place.get(field).invalid_as(amount.to_string(), rule);
    }
}

fn integer_fault(amount: Quantity) -> Option<&'static str> {
    if amount.nanos() < 0 {
        return Some("must be greater than or equal to 0");
    }
    (amount.units() > i128::from(i64::MAX)).then_some("must not be larger than 9223372036854775807")
}
