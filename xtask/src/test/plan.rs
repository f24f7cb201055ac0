//! The test plan, `xtask/test-plan.txt`: tiers, weights, exclusive groups and accepted skips.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::inputs::Rules;

/// The weight of a test that the plan does not list. Most tests compute half of their time, and
/// wait for disks and other processes during the rest.
const DEFAULT_WEIGHT: u32 = 50;

/// The kind of run that includes a test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tier {
    Default,
    Long,
    Peers,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// A tier, and a pattern of its tests.
    tiers: Vec<(Tier, String)>,
    /// An exclusive group, and a pattern of its tests.
    groups: Vec<(String, String)>,
    /// A weight in percent, and a pattern of the tests that have it.
    weights: Vec<(u32, String)>,
    /// Patterns of the executables that run as one job.
    whole: Vec<String>,
    /// Patterns of the accepted skip messages.
    skips: Vec<String>,
    /// An area, and a further feature of `isopod` that its tests need.
    features: Vec<(String, String)>,
    /// A step of `scripts/long.sh`, and the entries that need its work.
    prerequisites: Vec<(String, String)>,
    pub(super) rules: Rules,
}

impl Plan {
    pub(super) fn read(root: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(root.join("xtask/test-plan.txt"));
        Self::parse(&text.context("read xtask/test-plan.txt")?)
    }

    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut plan = Self::default();
        for (index, line) in text.lines().enumerate() {
            let unreadable = || format!("xtask/test-plan.txt:{}: cannot read {line:?}", index + 1);
            let (keyword, rest) = line.split_once(' ').unwrap_or((line, ""));
            match (keyword, rest.split_once(' ')) {
                ("" | "#", _) => {}
                ("peers", None) => plan.tiers.push((Tier::Peers, rest.to_owned())),
                ("long", None) => plan.tiers.push((Tier::Long, rest.to_owned())),
                ("default", None) => plan.tiers.push((Tier::Default, rest.to_owned())),
                ("group", Some((name, pattern))) => plan.groups.push((name.into(), pattern.into())),
                ("weight", Some((percent, pattern))) => {
                    plan.weights.push((percent.parse().with_context(unreadable)?, pattern.into()));
                }
                ("feature", Some((area, name))) => plan.features.push((area.into(), name.into())),
                ("after", Some((step, patterns))) => {
                    let pairs = patterns.split(' ').map(|pattern| (step.into(), pattern.into()));
                    plan.prerequisites.extend(pairs);
                }
                ("whole", None) => plan.whole.push(rest.to_owned()),
                ("skip", _) => plan.skips.push(rest.to_owned()),
                _ => ensure!(plan.rules.add(keyword, rest), unreadable()),
            }
        }
        Ok(plan)
    }

    /// Returns a test's tier. The first of these that applies decides:
    ///
    /// 1. The first line that matches the test is a `peers` line.
    /// 2. The test is in a module named `long`, or else in one named `peers`.
    /// 3. The first line that matches the test is a `long` or a `default` line.
    ///
    /// Module names count only in integration tests: the product has modules named `peers` too.
    pub(super) fn tier(&self, id: &str, is_integration: bool) -> Tier {
        let name = id.splitn(3, '/').nth(2).unwrap_or_default();
        let in_module = |module| is_integration && name.rsplit("::").skip(1).any(|m| m == module);
        let listed = self.tiers.iter().find(|(_, pattern)| matches(pattern, id));
        match listed.map(|(tier, _)| *tier) {
            Some(Tier::Peers) => Tier::Peers,
            _ if in_module("long") => Tier::Long,
            _ if in_module("peers") => Tier::Peers,
            listed => listed.unwrap_or(Tier::Default),
        }
    }

    /// Fails if a `default` line matches none of the tests. Otherwise a test that is renamed would
    /// silently drop out of the default run, and so out of CI.
    pub(super) fn check_defaults(&self, ids: &[&str]) -> Result<()> {
        for (_, pattern) in self.tiers.iter().filter(|(tier, _)| *tier == Tier::Default) {
            let is_used = ids.iter().any(|id| matches(pattern, id));
            ensure!(is_used, "xtask/test-plan.txt: no test matches `default {pattern}`");
        }
        Ok(())
    }

    pub(super) fn group(&self, id: &str) -> Option<String> {
        self.groups.iter().find(|(_, pattern)| matches(pattern, id)).map(|(name, _)| name.clone())
    }

    /// Returns the share of one processor that a test keeps busy, in percent.
    pub(super) fn weight(&self, id: &str) -> u32 {
        let listed = self.weights.iter().find(|(_, pattern)| matches(pattern, id));
        listed.map_or(DEFAULT_WEIGHT, |(percent, _)| *percent)
    }

    /// Returns the features of `isopod` that an area's tests need: its own, and the listed ones.
    pub(super) fn features<'a>(&'a self, area: &'a str) -> impl Iterator<Item = &'a str> {
        let listed = self.features.iter().filter(move |(own, _)| own == area);
        std::iter::once(area).chain(listed.map(|(_, name)| name.as_str()))
    }

    /// Returns the steps that must have run on this machine before a test or another step.
    pub(super) fn prerequisites(&self, id: &str) -> impl Iterator<Item = &str> {
        let listed = self.prerequisites.iter().filter(move |(_, pattern)| matches(pattern, id));
        listed.map(|(step, _)| step.as_str())
    }

    /// Returns every step that an `after` line names, possibly more than once.
    pub(super) fn prerequisite_steps(&self) -> impl Iterator<Item = &str> {
        self.prerequisites.iter().map(|(step, _)| step.as_str())
    }

    pub(super) fn runs_whole(&self, binary: &str) -> bool {
        self.whole.iter().any(|pattern| matches(pattern, binary))
    }

    pub(super) fn allows_skip(&self, message: &str) -> bool {
        self.skips.iter().any(|pattern| matches(pattern, message))
    }
}

/// Returns whether a pattern matches the whole text. `*` matches any text.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == text };
    let Some(rest) = text.strip_prefix(head) else { return false };
    if !tail.contains('*') {
        return rest.ends_with(tail);
    }
    (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|rest| matches(tail, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_and_module_names_choose_the_tier() {
        let plan = Plan::parse("# Comment.\n\nlong a/*/soak*\ngroup vm a/t/*\nskip * needs KVM\n");
        let plan = plan.expect("a plan");
        assert_eq!(plan.tier("a/t/soak_of_days", true), Tier::Long);
        assert_eq!(plan.tier("a/t/x::peers::y", true), Tier::Peers);
        assert_eq!(plan.tier("a/lib/peers::tests::y", false), Tier::Default);
        assert_eq!(plan.tier("a/peers/long", true), Tier::Default);
        assert_eq!(plan.group("a/t/x").as_deref(), Some("vm"));
        assert!(plan.allows_skip("boot: needs KVM") && !plan.allows_skip("boot: needs root"));
        let plan = Plan::parse("feature a b\nfeature c d").expect("a plan");
        assert_eq!(Vec::from_iter(plan.features("a")), ["a", "b"]);
        for line in ["gruop vm x", "covers a/*", "inert"] {
            assert!(Plan::parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn default_lines_are_exceptions_that_must_match() {
        let plan = Plan::parse("default a/t/quick*\nlong a/t/*").expect("a plan");
        let ids = ["a/t/quick", "a/t/other", "a/t/quick::long::x", "a/t/peers::x"];
        let tiers = ids.map(|id| plan.tier(id, true));
        assert_eq!(tiers, [Tier::Default, Tier::Long, Tier::Long, Tier::Peers]);
        assert!(plan.check_defaults(&ids).is_ok());
        assert!(plan.check_defaults(&["a/t/other"]).is_err());
    }

    #[test]
    fn the_first_matching_line_gives_the_weight() {
        let plan = Plan::parse("weight 10 a/t/idle*\nweight 100 a/*").expect("a plan");
        assert_eq!(["a/t/idle", "a/t/x", "b/t/x"].map(|id| plan.weight(id)), [10, 100, 50]);
        assert!(Plan::parse("weight heavy a/*").is_err());
    }
}
