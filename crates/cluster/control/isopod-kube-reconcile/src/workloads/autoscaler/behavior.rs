//! An autoscaler's `behavior`: the tolerance, the stabilization windows, and the rate limits.

use std::ops::RangeInclusive;

use isopod_kube_types::autoscaling::{
    HPAScalingRules, HorizontalPodAutoscalerBehavior as Behavior, ScalingPolicyType, SelectPolicy,
};

use super::metrics::amount;
use crate::{Millis, SECOND};

/// The longest stabilization window that the API allows.
const WINDOW_MAX: Millis = 3600 * SECOND;
const SCALE_DOWN_WINDOW_S: i64 = 300;
const DEFAULT_TOLERANCE: f64 = 0.1;

#[derive(Clone, Copy)]
enum Direction {
    Up,
    Down,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct History {
    /// The sizes that the metrics have proposed.
    proposals: Log,
    /// The differences by which the target was scaled.
    changes: Log,
}

/// Numbers of pods, each with the time at which it was recorded.
#[derive(Debug, Clone, Default, PartialEq)]
struct Log(Vec<(Millis, i64)>);

impl Log {
    fn push(&mut self, amount: i64, now: Millis) {
        self.0.retain(|(time, _)| *time > now - WINDOW_MAX);
        self.0.push((now, amount));
    }

    fn within(&self, seconds: i64, now: Millis) -> impl Iterator<Item = i64> {
        let since = now - seconds * SECOND;
        self.0.iter().filter(move |(time, _)| *time > since).map(|(_, amount)| *amount)
    }
}

impl History {
    pub(super) fn record_change(&mut self, difference: i64, now: Millis) {
        self.changes.push(difference, now);
    }

    /// Moves only as far as all the proposals within a direction's window agree. That keeps a load
    /// which swings from adding and removing pods in turn.
    pub(super) fn stabilize(
        &mut self,
        behavior: Option<&Behavior>,
        current: i64,
        proposed: i64,
        now: Millis,
    ) -> i64 {
        // After a restart, the current size stands in for the forgotten proposals.
        if self.proposals.0.is_empty() {
            self.proposals.push(current, now);
        }

        let window = |direction| rules(behavior, direction)?.stabilization_window_seconds;
        let up_s = window(Direction::Up).unwrap_or(0);
        let down_s = window(Direction::Down).unwrap_or(SCALE_DOWN_WINDOW_S);
        let floor = self.proposals.within(up_s, now).fold(proposed, i64::min);
        let ceiling = self.proposals.within(down_s, now).fold(proposed, i64::max);
        self.proposals.push(proposed, now);
        current.clamp(floor, ceiling)
    }

    /// Returns the size nearest to `desired` that the policies allow. Each allows a number or a
    /// percentage of pods in its period, counted from the size at the start of that period.
    pub(super) fn limit_rate(
        &self,
        behavior: Option<&Behavior>,
        current: i64,
        desired: i64,
        now: Millis,
    ) -> i64 {
        let sign = (desired - current).signum();
        let direction = if sign > 0 { Direction::Up } else { Direction::Down };
        let rules = rules(behavior, direction);

        let steps = rules.into_iter().flat_map(|rules| &rules.policies).map(|policy| {
            let start = current - self.changes.within(policy.period_seconds, now).sum::<i64>();
            let allowed = match policy.r#type {
                // A percentage is rounded up.
                Some(ScalingPolicyType::Percent) => (start * policy.value + 99) / 100,
                _ => policy.value,
            };
            let already_moved = sign * (current - start);
            (allowed - already_moved).max(0)
        });
        let step = match rules.and_then(|rules| rules.select_policy.as_ref()) {
            Some(SelectPolicy::Disabled) => Some(0),
            Some(SelectPolicy::Min) => steps.min(),
            _ => steps.max(),
        };

        // Without policies, the size may double or reach 4, and may fall freely.
        let default = if sign > 0 { (2 * current).max(4) - current } else { current };
        current + sign * (desired - current).abs().min(step.unwrap_or(default))
    }
}

/// Returns the ratios of usage to target at which nothing is scaled.
pub(super) fn tolerated_ratios(behavior: Option<&Behavior>) -> RangeInclusive<f64> {
    let tolerance = |direction| {
        let own = rules(behavior, direction).and_then(|rules| rules.tolerance.as_ref());
        own.map_or(DEFAULT_TOLERANCE, amount)
    };
    (1.0 - tolerance(Direction::Down))..=(1.0 + tolerance(Direction::Up))
}

fn rules(behavior: Option<&Behavior>, direction: Direction) -> Option<&HPAScalingRules> {
    match direction {
        Direction::Up => behavior?.scale_up.as_deref(),
        Direction::Down => behavior?.scale_down.as_deref(),
    }
}
