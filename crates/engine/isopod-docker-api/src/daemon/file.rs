//! The configuration file: dockerd's `daemon.json`.

use crate::daemon::directives::{self, Directive, Kind, by_key};
use crate::daemon::error::DaemonError;
use crate::daemon::flags::Values;
use serde_json::{Map, Value};
use std::io;
use std::path::Path;

/// The largest file that is read.
const LIMIT_BYTES: u64 = 1 << 20;

/// Reads the file. One that is missing is empty if `optional`.
pub(crate) fn read(path: &Path, optional: bool) -> Result<Values, DaemonError> {
    let fail = |source| DaemonError::File { path: path.to_owned(), source };
    let text = match std::fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && optional => {
            return Ok(Values::new());
        }
        Err(error) => return Err(fail(error)),
        Ok(metadata) if metadata.len() > LIMIT_BYTES => {
            return Err(fail(io::Error::new(io::ErrorKind::FileTooLarge, "larger than 1 MiB")));
        }
        Ok(_) => isopod_base::text::read(path).map_err(fail)?,
    };
    parse(&text, path)
}

fn parse(text: &str, path: &Path) -> Result<Values, DaemonError> {
    if text.trim().is_empty() {
        return Ok(Values::new());
    }
    let mut object: Map<String, Value> = serde_json::from_str(text)
        .map_err(|source| DaemonError::Json { path: path.to_owned(), source })?;
    // Docker puts these three into an object of their own.
    match object.remove("proxies") {
        Some(Value::Object(proxies)) => object.extend(proxies),
        Some(Value::Null) | None => {}
        Some(other) => _ = object.insert("proxies".into(), other),
    }
    let fail = |message: String| DaemonError::Directive { path: path.to_owned(), message };
    let unknown: Vec<&str> =
        object.keys().map(String::as_str).filter(|key| by_key(key).is_none()).collect();
    if !unknown.is_empty() {
        return Err(fail(format!(
            "the following directives don't match any configuration option: {}",
            unknown.join(", ")
        )));
    }
    remove_nulls(&mut object);
    let mut values = Values::new();
    for (key, value) in object {
        let Some(directive) = by_key(&key) else { continue };
        let texts = texts(directive, &value).ok_or_else(|| {
            fail(format!("\"{key}\" must be {}, not {value}", expected(directive)))
        })?;
        // In the file, an empty root is a template's placeholder.
        if !(key.ends_with("-root") && value == "") {
            values.insert(directives::name(directive), texts);
        }
    }
    Ok(values)
}

/// Removes members that are `null`, at any depth: Go leaves such settings at their defaults.
fn remove_nulls(object: &mut Map<String, Value>) {
    object.retain(|_, value| !value.is_null());
    object.values_mut().filter_map(Value::as_object_mut).for_each(remove_nulls);
}

fn expected(directive: &Directive) -> &'static str {
    match directive.kind {
        Kind::Text => "a string or number",
        Kind::Switch => "true or false",
        Kind::List => "a list of strings or an object",
        Kind::Document => "an object",
    }
}

/// The values of a directive as a flag would give them.
fn texts(directive: &Directive, value: &Value) -> Option<Vec<String>> {
    match (directive.kind, value) {
        (Kind::Document, Value::Object(_)) => Some(vec![value.to_string()]),
        (Kind::Switch, Value::Bool(on)) => Some(vec![on.to_string()]),
        (Kind::Text, value) => Some(vec![scalar(value)?]),
        (Kind::List, Value::Array(list)) => list.iter().map(element).collect(),
        // Each name with an object of its own.
        (Kind::List, Value::Object(map)) if directive.key == "default-network-opts" => {
            let mut options = Vec::new();
            for (driver, own) in map {
                for (key, value) in own.as_object()? {
                    options.push(format!("{driver}={key}={}", scalar(value)?));
                }
            }
            Some(options)
        }
        (Kind::List, Value::Object(map)) if directive.key == "runtimes" => {
            Some(map.keys().cloned().collect())
        }
        (Kind::List, Value::Object(map)) => {
            map.iter().map(|(key, value)| Some(format!("{key}={}", entry(value)?))).collect()
        }
        _ => None,
    }
}

/// An element of a list: a scalar, or an object such as `{"base": "10.0.0.0/8", "size": 24}`.
fn element(value: &Value) -> Option<String> {
    let Value::Object(map) = value else { return scalar(value) };
    let pairs =
        map.iter().map(|(key, value)| Some(format!("{}={}", key.to_lowercase(), scalar(value)?)));
    Some(pairs.collect::<Option<Vec<_>>>()?.join(","))
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

/// A value of an object: a scalar, on or off, or a ulimit `{"Soft": 1, "Hard": 2}`.
fn entry(value: &Value) -> Option<String> {
    match value {
        Value::Bool(on) => Some(on.to_string()),
        Value::Object(limit) => {
            // Go matches field names in any case, and a missing number is zero.
            let number = |name: &str| {
                let field = limit.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
                field.map_or(Some(0), |(_, value)| value.as_i64())
            };
            let known = ["name", "soft", "hard"];
            let is_ulimit = limit.keys().all(|key| known.contains(&key.to_lowercase().as_str()));
            is_ulimit.then_some(format!("{}:{}", number("soft")?, number("hard")?))
        }
        other => scalar(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<Values, String> {
        parse(text, Path::new("/f.json")).map_err(|error| isopod_base::chain(&error).to_string())
    }

    #[test]
    fn directives() {
        let values = check(
            r#"{"hosts":["unix:///a"],"log-opts":{"max-size":"1m"},"init":true,
                "default-address-pools":[{"base":"10.0.0.0/8","size":24}],
                "default-ulimits":{"nofile":{"Name":"nofile","Hard":2,"Soft":1}}}"#,
        )
        .expect("valid");
        assert_eq!(values["host"], ["unix:///a"]);
        assert_eq!(values["log-opt"], ["max-size=1m"]);
        assert_eq!(values["init"], ["true"]);
        assert_eq!(values["default-address-pool"], ["base=10.0.0.0/8,size=24"]);
        assert_eq!(values["default-ulimit"], ["nofile=1:2"]);
        assert!(check("").expect("empty").is_empty());
        let values = check(
            r#"{"proxies":{"http-proxy":"http://p"},"features":{"buildkit":true},
                "runtimes":{"nvidia":{"path":"/n","runtimeArgs":[]}},"builder":{"gc":{}},
                "default-network-opts":{"bridge":{"com.docker.network.driver.mtu":"1400"}}}"#,
        )
        .expect("valid");
        assert_eq!(values["http-proxy"], ["http://p"]);
        assert_eq!(values["feature"], ["buildkit=true"]);
        assert_eq!(values["add-runtime"], ["nvidia"]);
        assert_eq!(values["builder"], [r#"{"gc":{}}"#]);
        let options = &values["default-network-opt"];
        assert_eq!(options, &["bridge=com.docker.network.driver.mtu=1400"]);
    }

    #[test]
    fn field_names_are_read_in_any_case() {
        let text = r#"{"default-ulimits":{"nofile":{"hard":2,"SOFT":1},"core":{"Name":"core"}},
                       "default-address-pools":[{"Base":"10.0.0.0/8","Size":24}]}"#;
        let mut values = check(text).expect("valid");
        values.values_mut().for_each(|texts| texts.sort());
        assert_eq!(values["default-ulimit"], ["core=0:0", "nofile=1:2"]);
        assert_eq!(values["default-address-pool"], ["base=10.0.0.0/8,size=24"]);
        assert!(check(r#"{"default-ulimits":{"nofile":{"Sfot":1}}}"#).is_err());
    }

    #[test]
    fn null_leaves_a_setting_alone() {
        let text =
            r#"{"mtu":null,"hosts":null,"init":null,"proxies":null,"log-opts":{"tag":null}}"#;
        assert_eq!(check(text).expect("valid"), Values::from([("log-opt", Vec::new())]));
        assert!(check(r#"{"bogus":null}"#).is_err());
    }

    #[test]
    fn mistakes_are_named() {
        for (text, part) in [
            ("{\"bogus\":\"x\"}", "don't match any configuration option: bogus"),
            ("{\"hosts\":3}", "\"hosts\" must be a list of strings or an object, not 3"),
            ("{\"init\":\"yes\"}", "\"init\" must be true or false"),
            ("[]", "invalid JSON"),
            ("{\"hosts\":[}", "/f.json"),
        ] {
            let message = check(text).expect_err(text);
            assert!(message.contains(part), "{message}");
        }
    }
}
