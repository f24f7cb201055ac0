//! Escalation prevention: nobody grants a permission that they do not hold.

use std::collections::BTreeMap;

use isopod_base::go_quote;
use serde_json::Value;

use crate::Rbac;
use crate::rbac::{lists, matches_resource, matches_url};
use crate::views::{Rule, Strings};

/// The most comparisons of one check. A rule's lists multiply, so a small role can take billions.
const COMPARISONS_MAX: usize = 20_000_000;
/// The most permissions that a refusal lists.
const MISSING_MAX: usize = 1000;

/// The object of a single permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Target<'a> {
    Resource { group: &'a str, resource: &'a str, name: Option<&'a str> },
    Url(&'a str),
}

/// Rules that a user may not grant. Its text is the cause for a 403.
#[derive(Debug, thiserror::Error)]
pub enum Escalation {
    /// The comparison would take too long.
    #[error(
        "the role is too large to check for escalation; split it, or use the escalate or bind verb"
    )]
    TooLarge,
    /// The user lacks some of the permissions.
    #[error("user {user:?} (groups={}) is attempting to grant RBAC permissions not currently held:\n{missing}", go_list(.groups))]
    NotHeld {
        /// The user's name.
        user: String,
        /// The user's groups.
        groups: Vec<String>,
        /// A line for each missing permission, and any roles that could not be resolved.
        missing: String,
    },
}

impl Rbac<'_> {
    /// Checks that the user holds all of `rules` in a namespace, or in the cluster if it is empty.
    pub fn check_held(&self, namespace: &str, rules: &[Value]) -> Result<(), Escalation> {
        let (held, errors) = self.rules(namespace);

        // Each granted permission is compared with each entry of the held rules.
        let held_entries: usize = held.iter().map(Rule).map(count_entries).sum();
        let permissions =
            rules.iter().map(Rule).map(count_permissions).fold(0, usize::saturating_add);
        if permissions.saturating_mul(held_entries.max(1)) > COMPARISONS_MAX {
            return Err(Escalation::TooLarge);
        }

        let mut missing: BTreeMap<Target<'_>, Vec<&str>> = BTreeMap::new();
        for (target, verb) in
            rules.iter().flat_map(|rule| not_held(&held, Rule(rule))).take(MISSING_MAX)
        {
            missing.entry(target).or_default().push(verb);
        }
        if missing.is_empty() {
            return Ok(());
        }

        let lines: Vec<_> =
            missing.iter().map(|(target, verbs)| describe(*target, verbs)).collect();
        let errors =
            if errors.is_empty() { errors } else { format!("; resolution errors: [{errors}]") };
        Err(Escalation::NotHeld {
            user: self.user().name.clone(),
            groups: self.user().groups.clone(),
            missing: format!("{}{errors}", lines.join("\n")),
        })
    }
}

/// Returns whether the `held` rules allow everything that `rule` allows.
pub fn covers(held: &[Value], rule: &Value) -> bool {
    not_held(held, Rule(rule)).next().is_none()
}

fn count_entries(rule: Rule<'_>) -> usize {
    let lists = [rule.verbs(), rule.groups(), rule.resources(), rule.names(), rule.urls()];
    lists.iter().map(|list| list.json().len()).sum()
}

/// Returns an upper bound of the number of single permissions in a rule.
fn count_permissions(rule: Rule<'_>) -> usize {
    let length = |list: Strings<'_>| list.json().len().max(1);
    let resources = [rule.groups(), rule.resources(), rule.names()]
        .map(length)
        .into_iter()
        .fold(1, usize::saturating_mul);
    resources.saturating_add(length(rule.urls())).saturating_mul(length(rule.verbs()))
}

/// Splits a rule into single permissions, and returns those that no held rule covers.
fn not_held<'a>(held: &'a [Value], rule: Rule<'a>) -> impl Iterator<Item = (Target<'a>, &'a str)> {
    // A rule without names grants the permission on every object, which has the name `None`.
    let every_name = rule.names().json().is_empty().then_some(None);
    let resources = rule.groups().iter().flat_map(move |group| {
        rule.resources().iter().flat_map(move |resource| {
            let names = rule.names().iter().map(Some).chain(every_name);
            names.map(move |name| Target::Resource { group, resource, name })
        })
    });

    resources
        .chain(rule.urls().iter().map(Target::Url))
        .flat_map(move |target| rule.verbs().iter().map(move |verb| (target, verb)))
        .filter(move |(target, verb)| {
            !held.iter().map(Rule).any(|rule| lists(rule.verbs(), verb) && includes(rule, *target))
        })
}

fn includes(rule: Rule<'_>, target: Target<'_>) -> bool {
    match target {
        Target::Url(url) => matches_url(rule, url),
        Target::Resource { group, resource, name } => {
            let names = rule.names();
            let (parent, child) = resource.split_once('/').unwrap_or((resource, ""));
            lists(rule.groups(), group)
                && matches_resource(rule, if child.is_empty() { resource } else { parent }, child)
                && (names.is_unset() || names.iter().any(|held| Some(held) == name))
        }
    }
}

fn describe(target: Target<'_>, verbs: &[&str]) -> String {
    let target = match target {
        Target::Url(url) => format!("NonResourceURLs:[{url:?}]"),
        Target::Resource { group, resource, name } => {
            let name = name.map(|name| format!(", ResourceNames:[{name:?}]")).unwrap_or_default();
            format!("APIGroups:[{group:?}], Resources:[{resource:?}]{name}")
        }
    };
    format!("{{{target}, Verbs:{}}}", go_list(verbs))
}

/// Formats strings as Go's `%q` does.
fn go_list(list: &[impl AsRef<str>]) -> String {
    format!("[{}]", list.iter().map(|entry| go_quote(entry.as_ref())).collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::defaults::parse_rule;
    use crate::{User, default_policy};

    #[test]
    fn wildcards_are_covered_only_by_wildcards() {
        for (held, granted, expected) in [
            ("get core pods; list core pods", "get,list core pods", true),
            ("get core pods; list core nodes", "get,list core pods,nodes", false),
            ("READ core pods", "* core pods", false),
            ("get core pods", "get * pods", false),
            ("get core pods", "get core *", false),
            ("get core pods", "get core pods/log", false),
            ("get core */log", "get core pods/log", true),
            ("get core pods/log", "get core */log", false),
            ("get core pods", "get core pods a", true),
            ("get core pods a", "get core pods", false),
            ("get core pods a", "get core pods a,b", false),
            ("* * *", "get url /a", false),
            ("get url /a/*", "get url /a/b/*", true),
            ("get url /a/*", "get url /*", false),
        ] {
            let rules: Vec<_> = held.split(';').map(parse_rule).collect();
            assert_eq!(covers(&rules, &parse_rule(granted)), expected, "{held} / {granted}");
        }
    }

    #[test]
    fn a_huge_product_is_refused_without_being_expanded() {
        let list: Vec<_> = (0..1000).map(|index| index.to_string()).collect();
        let rule =
            json!({"verbs": list, "apiGroups": list, "resources": list, "resourceNames": list});
        let result =
            Rbac::new(&default_policy(), &User::authenticated("a", [])).check_held("", &[rule]);
        assert!(matches!(result, Err(Escalation::TooLarge)));
    }
}
