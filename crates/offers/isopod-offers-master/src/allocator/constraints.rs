//! A framework's standing conditions on offers: attribute constraints and minimal amounts.

use isopod_kube_types::Meta;
use isopod_kube_types::meta::ObjectMeta;
use isopod_offers_allocator::Quantities;
use regex_lite::{Regex, RegexBuilder};

use crate::error::{Checked, FieldError};
use crate::messages::{
    AttributeConstraint, OfferFilters, Pattern, Predicate, Pseudoattribute, RoleConstraints,
    Selector,
};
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
    pub(crate) fn parse(
        constraints: Option<&RoleConstraints>,
        filters: Option<&OfferFilters>,
    ) -> Checked<Self> {
        let mut conditions = Self::default();
        for group in constraints.iter().flat_map(|constraints| &constraints.groups) {
            let group = group.attribute_constraints.iter().map(Constraint::parse);
            conditions.groups.push(group.collect::<Checked<_>>()?);
        }
        for minimum in filters.iter().flat_map(|it| &it.min_allocatable_resources.quantities) {
            let amount = parse_quantities("offer_filters", &minimum.quantities, Quantities::ZERO)?;
            conditions.minimums.push(amount);
        }
        Ok(conditions)
    }

    pub(crate) fn allow(&self, node: &ObjectMeta, amount: Quantities) -> bool {
        let holds = |group: &Vec<Constraint>| group.iter().all(|constraint| constraint.holds(node));
        (self.groups.is_empty() || self.groups.iter().any(holds))
            && (self.minimums.is_empty()
                || self.minimums.iter().any(|minimum| amount.contains(*minimum)))
    }
}

impl Constraint {
    fn parse(constraint: &AttributeConstraint) -> Checked<Self> {
        let Selector { pseudoattribute_type, attribute_name } = &constraint.selector;
        let label = match (pseudoattribute_type, attribute_name.as_deref()) {
            (Some(Pseudoattribute::Hostname), None) => None,
            (Some(Pseudoattribute::Region), None) => Some("topology.kubernetes.io/region"),
            (Some(Pseudoattribute::Zone), None) => Some("topology.kubernetes.io/zone"),
            (None, Some(name)) => Some(name),
            _ => return Err(invalid("a selector needs one attribute or pseudoattribute")),
        };

        let Predicate {
            exists,
            not_exists,
            text_equals,
            text_not_equals,
            text_matches,
            text_not_matches,
        } = &constraint.predicate;
        let tests = [
            exists.map(|_| (Test::Exists, false)),
            not_exists.map(|_| (Test::Exists, true)),
            text_equals.as_ref().map(|text| (Test::Equals(text.value.clone()), false)),
            text_not_equals.as_ref().map(|text| (Test::Equals(text.value.clone()), true)),
            text_matches.as_ref().map(compile).transpose()?.map(|test| (test, false)),
            text_not_matches.as_ref().map(compile).transpose()?.map(|test| (test, true)),
        ];
        let mut tests = tests.into_iter().flatten();
        match (tests.next(), tests.next()) {
            (Some((test, is_negated)), None) => {
                Ok(Self { label: label.map(str::to_owned), test, is_negated })
            }
            _ => Err(invalid("a predicate needs exactly one field")),
        }
    }

    fn holds(&self, node: &ObjectMeta) -> bool {
        let text = self.label.as_ref().map_or(Some(node.name()), |label| node.label(label));
        let passes = text.is_some_and(|text| match &self.test {
            Test::Exists => true,
            Test::Equals(expected) => text == expected,
            Test::Matches(regex) => regex.is_match(text),
        });
        passes != self.is_negated
    }
}

/// Mesos matches the whole attribute.
fn compile(pattern: &Pattern) -> Checked<Test> {
    let anchored = format!("^(?:{})$", pattern.regex);
    let regex = RegexBuilder::new(&anchored).size_limit(REGEX_BYTES_MAX).build();
    regex.map(Test::Matches).map_err(|error| invalid(&format!("regex: {error}")))
}

fn invalid(problem: &str) -> FieldError {
    FieldError::new("offer_constraints", problem)
}
