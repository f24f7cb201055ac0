//! Metrics in the text exposition format of Prometheus.

mod process;
mod registry;

use std::fmt::{Display, Write};
use std::time::Duration;

pub use registry::{Family, Registry};

/// The media type of [`Text`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A page of metrics that is being written.
#[derive(Debug, Default)]
pub struct Text(String);

impl Text {
    /// Begins a metric family, whose samples follow.
    pub fn family(&mut self, name: &str, kind: &str, help: &str) {
        self.line(format_args!("# HELP {name} {help}\n# TYPE {name} {kind}"));
    }

    /// Adds a sample with labels.
    pub fn labelled(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        let labels: Vec<_> =
            labels.iter().map(|(label, value)| format!("{label}=\"{}\"", escape(value))).collect();
        self.line(format_args!("{name}{{{}}} {value}", labels.join(",")));
    }

    /// Adds a gauge.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "gauge", help);
        self.line(format_args!("{name} {value}"));
    }

    /// Adds a counter.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "counter", help);
        self.line(format_args!("{name} {value}"));
    }

    /// Adds a histogram of durations. `buckets` holds upper bounds with cumulative counts.
    pub fn histogram(
        &mut self,
        name: &str,
        help: &str,
        buckets: &[(Duration, u64)],
        count: u64,
        sum: Duration,
    ) {
        self.family(name, "histogram", help);
        for (bound, count) in buckets {
            self.line(format_args!("{name}_bucket{{le=\"{}\"}} {count}", bound.as_secs_f64()));
        }
        self.line(format_args!("{name}_bucket{{le=\"+Inf\"}} {count}"));
        self.line(format_args!("{name}_sum {}\n{name}_count {count}", sum.as_secs_f64()));
    }

    /// Adds the standard `process_*` metrics.
    pub fn process(&mut self) {
        process::render(self);
    }

    /// Returns the page.
    pub fn finish(self) -> String {
        self.0
    }

    fn line(&mut self, line: std::fmt::Arguments<'_>) {
        writeln!(self.0, "{line}").expect("writing to a string cannot fail");
    }
}

fn escape(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines() {
        let mut text = Text::default();
        text.gauge("a", "What a is.", 1.5);
        text.family("b", "counter", "What b is.");
        text.labelled("b", &[("x", "1"), ("y", "2\"\\")], 3);
        let expected = "# HELP a What a is.\n# TYPE a gauge\na 1.5\n\
                        # HELP b What b is.\n# TYPE b counter\nb{x=\"1\",y=\"2\\\"\\\\\"} 3\n";
        assert_eq!(text.finish(), expected);
    }
    #[test]
    fn durations_in_seconds() {
        let mut text = Text::default();
        let millis = Duration::from_millis;
        let buckets = vec![(millis(1), 2), (millis(8192), 3)];
        text.histogram("a", "What a is.", &buckets, 4, millis(9500));
        let expected = "# HELP a What a is.\n# TYPE a histogram\na_bucket{le=\"0.001\"} 2\n\
                        a_bucket{le=\"8.192\"} 3\na_bucket{le=\"+Inf\"} 4\na_sum 9.5\na_count 4\n";
        assert_eq!(text.finish(), expected);
    }
}
