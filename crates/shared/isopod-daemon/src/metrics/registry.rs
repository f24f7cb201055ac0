//! Counters and histograms with labels.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use isopod_base::lock;

use super::Text;

/// The default bounds. kube-prometheus' rules for the API's availability select 1, 5 and 30.
const BUCKETS_S: &[f64] = &[
    0.001,
    0.005,
    0.025,
    0.05,
    0.1,
    0.2,
    0.4,
    0.8,
    1.0,
    2.0,
    5.0,
    15.0,
    30.0,
    60.0,
    f64::INFINITY,
];

/// A metric with labels. It is a histogram if its name ends in `_seconds`, or else a counter.
#[derive(Debug)]
pub struct Family {
    name: &'static str,
    labels: &'static str,
    help: &'static str,
    buckets_s: &'static [f64],
}

impl Family {
    /// Declares a family. `labels` holds the names of its labels, separated by spaces.
    pub const fn new(name: &'static str, labels: &'static str, help: &'static str) -> Self {
        Self { name, labels, help, buckets_s: BUCKETS_S }
    }

    /// Sets a histogram's upper bounds, in ascending order. The last must be infinite.
    #[must_use]
    pub const fn with_buckets(self, buckets_s: &'static [f64]) -> Self {
        Self { buckets_s, ..self }
    }
}

/// The families that have a series, by name.
#[derive(Debug, Default)]
pub struct Registry(Mutex<BTreeMap<&'static str, Recorded>>);

#[derive(Debug)]
struct Recorded {
    family: &'static Family,
    /// By their label values, joined with line breaks.
    series: BTreeMap<String, Series>,
}

#[derive(Debug, Default)]
struct Series {
    /// Cumulative counts for the family's bounds.
    buckets: Vec<u64>,
    total: u64,
    sum_s: f64,
}

impl Registry {
    /// Adds one to a counter. `labels` holds the values, in the family's order.
    pub fn count(&self, family: &'static Family, labels: &[&str]) {
        self.observe(family, labels, Duration::ZERO);
    }

    /// Adds a duration to a histogram.
    pub fn observe(&self, family: &'static Family, labels: &[&str], duration: Duration) {
        let key = labels.join("\n");
        let seconds = duration.as_secs_f64();

        let mut all = lock(&self.0);
        let recorded =
            all.entry(family.name).or_insert(Recorded { family, series: BTreeMap::new() });
        let series = recorded.series.entry(key).or_default();
        series.buckets.resize(family.buckets_s.len(), 0);
        series.total += 1;
        series.sum_s += seconds;
        for (count, &bound) in series.buckets.iter_mut().zip(family.buckets_s) {
            *count += u64::from(seconds <= bound);
        }
    }

    /// Writes each family that has a series.
    pub fn write(&self, text: &mut Text) {
        for Recorded { family, series: all } in lock(&self.0).values() {
            let Family { name, labels, help, .. } = family;
            let is_histogram = name.ends_with("_seconds");
            text.family(name, if is_histogram { "histogram" } else { "counter" }, help);

            for (key, series) in all {
                let labels: Vec<_> = labels.split_whitespace().zip(key.split('\n')).collect();
                if is_histogram {
                    series.write_histogram(text, family, &labels);
                } else {
                    text.labelled(name, &labels, series.total);
                }
            }
        }
    }
}

impl Series {
    fn write_histogram(&self, text: &mut Text, family: &Family, labels: &[(&str, &str)]) {
        let name = family.name;
        for (count, bound) in self.buckets.iter().zip(family.buckets_s) {
            let bound = if bound.is_finite() { bound.to_string() } else { "+Inf".into() };
            text.labelled(&format!("{name}_bucket"), &[labels, &[("le", &bound)]].concat(), count);
        }
        text.labelled(&format!("{name}_sum"), labels, self.sum_s);
        text.labelled(&format!("{name}_count"), labels, self.total);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_decides_between_counter_and_histogram() {
        static CALLS: Family = Family::new("calls_total", "verb code", "Calls.");
        static WAITS: Family = Family::new("wait_seconds", "", "Waits.");

        let registry = Registry::default();
        registry.count(&CALLS, &["GET", "200"]);
        registry.count(&CALLS, &["GET", "200"]);
        registry.observe(&WAITS, &[], Duration::from_millis(2));

        let mut text = Text::default();
        registry.write(&mut text);
        let text = text.finish();
        for line in [
            "calls_total{verb=\"GET\",code=\"200\"} 2",
            "wait_seconds_bucket{le=\"0.001\"} 0",
            "wait_seconds_bucket{le=\"0.005\"} 1",
            "wait_seconds_sum{} 0.002",
        ] {
            assert!(text.lines().any(|it| it == line), "{line} in {text}");
        }
    }
}
