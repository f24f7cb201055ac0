//! The tests of a route besides its host and path, as the Gateway API has them. It does no IO.

use std::borrow::Cow;

use http::HeaderMap;
use percent_encoding::percent_decode_str;
use regex_lite::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

use crate::SettingError;
use crate::path::PATTERN_BYTES_MAX;

/// The parts of a request that choose its route, apart from the path.
#[derive(Clone, Copy, Debug)]
pub struct RequestView<'a> {
    /// The lowercase host, without a port.
    pub host: &'a str,
    /// Whether it came with TLS.
    pub is_tls: bool,
    /// The method.
    pub method: &'a str,
    /// The headers.
    pub headers: &'a HeaderMap,
    /// The query, without its `?`.
    pub query: &'a str,
    /// A number that is spread evenly over all requests. It chooses among [`Share`]s.
    pub draw: u32,
}

/// Further tests that a request must all pass. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Selector {
    /// Whether the `*` of the route's host stands for one or more labels, and not for exactly one.
    pub spans_labels: bool,
    /// The hosts that the route leaves alone. Each `*` here spans labels.
    pub except_hosts: Vec<String>,
    /// The method.
    pub method: Option<String>,
    /// Headers by name. The lines of a repeated header are joined by commas.
    pub headers: Vec<(String, ValueMatch)>,
    /// Decoded parameters of the query by name. Only the first of a name counts.
    pub parameters: Vec<(String, ValueMatch)>,
    /// The route's part of the requests, where several routes differ only in their backend.
    pub share: Option<Share>,
}

/// A test of a header's or a parameter's value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ValueMatch {
    /// The whole value.
    Exact(String),
    /// A regular expression for the whole value.
    Expression(Expression),
}

/// The requests from `start` to before `end`, among each `total`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// The sum of the earlier routes' weights.
    pub start: u32,
    /// That sum with this route's weight.
    pub end: u32,
    /// The sum of all weights.
    pub total: u32,
}

/// A regular expression for a whole value. It respects case.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Expression {
    source: String,
    regex: Regex,
}

impl Selector {
    pub(crate) fn matches(&self, request: &RequestView<'_>) -> bool {
        let Self { spans_labels: _, except_hosts, method, headers, parameters, share } = self;
        let has_header = |(name, test): &(String, ValueMatch)| {
            header(request.headers, name).is_some_and(|value| test.matches(&value))
        };
        let has_parameter = |(name, test): &(String, ValueMatch)| {
            parameter(request.query, name).is_some_and(|value| test.matches(&value))
        };

        !except_hosts.iter().any(|pattern| covers_host(pattern, request.host))
            && method.as_ref().is_none_or(|method| method == request.method)
            && headers.iter().all(has_header)
            && parameters.iter().all(has_parameter)
            && share.is_none_or(|share| share.contains(request.draw))
    }
}

/// Returns whether `pattern` has every name that `host` has. Either may be empty for any host, or a
/// wildcard whose `*` stands for one or more labels.
pub fn covers_host(pattern: &str, host: &str) -> bool {
    match pattern.strip_prefix('*') {
        Some(suffix) => host.len() > suffix.len() && host.ends_with(suffix),
        None => pattern.is_empty() || pattern == host,
    }
}

impl ValueMatch {
    fn matches(&self, value: &str) -> bool {
        match self {
            Self::Exact(exact) => value == exact,
            Self::Expression(expression) => expression.regex.is_match(value),
        }
    }
}

impl Share {
    fn contains(self, draw: u32) -> bool {
        let ticket = (u64::from(draw) * u64::from(self.total)) >> u32::BITS;
        (u64::from(self.start)..u64::from(self.end)).contains(&ticket)
    }
}

fn header(headers: &HeaderMap, name: &str) -> Option<String> {
    let lines = headers.get_all(name).iter().map(|line| String::from_utf8_lossy(line.as_bytes()));
    let lines = Vec::from_iter(lines);
    (!lines.is_empty()).then(|| lines.join(","))
}

fn parameter(query: &str, name: &str) -> Option<String> {
    let decode = |text: &str| {
        let spaced = text.replace('+', " ");
        Cow::into_owned(percent_decode_str(&spaced).decode_utf8_lossy())
    };
    let mut pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.find(|(own, _)| decode(own) == name).map(|(_, value)| decode(value))
}

impl TryFrom<String> for Expression {
    type Error = SettingError;

    fn try_from(source: String) -> Result<Self, SettingError> {
        let build = |text: &str| {
            let built = RegexBuilder::new(text).size_limit(PATTERN_BYTES_MAX).build();
            built.map_err(|error| {
                SettingError::invalid(&source, format!("a regular expression: {error}"))
            })
        };
        // It must be valid by itself, or `a)|(b` would escape the anchors.
        build(&source)?;
        let regex = build(&format!("^(?:{source})$"))?;
        Ok(Self { source, regex })
    }
}

impl From<Expression> for String {
    fn from(expression: Expression) -> Self {
        expression.source
    }
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}
