//! A framework's standing conditions on offers: attribute constraints and minimal amounts.

use isopod_kube_schema::Object;
use isopod_offers_allocator::Quantities;
use regex_lite::{Regex, RegexBuilder};
use serde_json::Value;

use crate::message::Fields;
use crate::policy::parse_quantities;

const REGEX_BYTES_MAX: usize = 64 << 10;

/// The conditions for one role.
#[derive(Debug, Default)]
pub(crate) struct Conditions {
    /// A node must meet all constraints of any one group.
    groups: Vec<Vec<Constraint>>,
    /// An offer must contain any one of these.
    minimums: Vec<Quantities>,
}

#[derive(Debug)]
struct Constraint {
    /// The node's label, or `None` for its name.
    label: Option<String>,
    test: Test,
    is_negated: bool,
}

#[derive(Debug)]
enum Test {
    Exists,
    Equals(String),
    Matches(Regex),
}

impl Conditions {
    /// Reads a role's RoleConstraints and OfferFilters, which may be null.
    pub(crate) fn parse(constraints: &Value, filters: &Value) -> Result<Self, String> {
        let group = |group: &Value| {
            group["attribute_constraints"].items().iter().map(Constraint::parse).collect()
        };
        let minimum =
            |own: &Value| parse_quantities("offer_filters", &own["quantities"], Quantities::ZERO);
        let minimums = filters["min_allocatable_resources"]["quantities"].items();
        Ok(Self {
            groups: constraints["groups"].items().iter().map(group).collect::<Result<_, _>>()?,
            minimums: minimums.iter().map(minimum).collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn allow(&self, node: &Value, amount: Quantities) -> bool {
        let holds = |group: &Vec<Constraint>| group.iter().all(|constraint| constraint.holds(node));
        (self.groups.is_empty() || self.groups.iter().any(holds))
            && (self.minimums.is_empty()
                || self.minimums.iter().any(|minimum| amount.contains(*minimum)))
    }
}

impl Constraint {
    fn parse(constraint: &Value) -> Result<Self, String> {
        let selector = &constraint["selector"];
        let label =
            match (selector["pseudoattribute_type"].text(), selector["attribute_name"].as_str()) {
                ("HOSTNAME", None) => None,
                ("REGION", None) => Some("topology.kubernetes.io/region"),
                ("ZONE", None) => Some("topology.kubernetes.io/zone"),
                ("", Some(name)) => Some(name),
                _ => {
                    return Err(
                        "offer_constraints: a selector needs one attribute or pseudoattribute"
                            .into(),
                    );
                }
            };
        let mut predicates = constraint["predicate"].as_object().into_iter().flatten();
        let (Some((name, predicate)), None) = (predicates.next(), predicates.next()) else {
            return Err("offer_constraints: a predicate needs exactly one field".into());
        };
        let test = match name.as_str() {
            "exists" | "not_exists" => Test::Exists,
            "text_equals" | "text_not_equals" => Test::Equals(predicate.id().to_owned()),
            _ => {
                let pattern = format!("^(?:{})$", predicate["regex"].text());
                let regex = RegexBuilder::new(&pattern).size_limit(REGEX_BYTES_MAX).build();
                Test::Matches(
                    regex.map_err(|error| format!("offer_constraints: {name}.regex: {error}"))?,
                )
            }
        };
        Ok(Self { label: label.map(str::to_owned), test, is_negated: name.contains("not_") })
    }

    fn holds(&self, node: &Value) -> bool {
        let text = self.label.as_ref().map_or(Some(node.name()), |label| node.label(label));
        let passes = text.is_some_and(|text| match &self.test {
            Test::Exists => true,
            Test::Equals(expected) => text == expected,
            Test::Matches(regex) => regex.is_match(text),
        });
        passes != self.is_negated
    }
}
