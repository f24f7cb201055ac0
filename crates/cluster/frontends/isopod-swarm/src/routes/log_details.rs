//! The attributes that `service logs --details` shows before each line of a task.

use std::collections::BTreeMap;

use isopod_base::percent::encode_query;
use isopod_swarm_model::spec::TaskSpec;

/// Returns `KEY=VALUE,…`, sorted and escaped as Docker does: the IDs by kind, and the variables and
/// labels of the spec that its log options name.
pub(super) fn attributes(spec: &TaskSpec, ids: [(&str, &str); 3]) -> String {
    let mut attributes = BTreeMap::<String, &str>::new();
    if let Some(container) = &spec.container_spec {
        let labels = container.labels.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let variables = container.env.iter().filter_map(|entry| entry.split_once('='));
        for (option, pairs) in
            [("labels", Vec::from_iter(labels)), ("env", Vec::from_iter(variables))]
        {
            let options = &spec.log_driver.options;
            let names = options.get(option).map_or("", String::as_str);
            // An invalid pattern selects nothing.
            let pattern = options.get(&format!("{option}-regex")).filter(|text| !text.is_empty());
            let pattern = pattern.and_then(|text| regex_lite::Regex::new(text).ok());

            let selected = pairs.into_iter().filter(|(key, _)| {
                names.split(',').any(|name| name == *key)
                    || pattern.as_ref().is_some_and(|pattern| pattern.is_match(key))
            });
            attributes.extend(selected.map(|(key, value)| (key.to_owned(), value)));
        }
    }

    // Clients tell tasks apart by these, so no label may replace them.
    attributes.extend(ids.map(|(kind, id)| (format!("com.docker.swarm.{kind}.id"), id)));
    let pairs = attributes
        .iter()
        .map(|(key, value)| format!("{}={}", encode_query(key), encode_query(value)));
    Vec::from_iter(pairs).join(",")
}

#[cfg(test)]
mod tests {
    use isopod_swarm_model::json::view;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_what_the_options_name_is_shown() {
        let ids =
            "com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t";
        for (options, expected) in [
            (json!({}), ids.to_owned()),
            (json!({"env": "A,ABSENT"}), format!("A=one+two%2C,{ids}")),
            (json!({"env-regex": "^B", "labels": "tier"}), format!("B1=b,{ids},tier=web")),
            (json!({"labels-regex": "swarm", "env-regex": "("}), ids.to_owned()),
        ] {
            let spec = view(&json!({
                "ContainerSpec": {
                    "Env": ["A=one two,", "B1=b", "PASSWORD=hidden"],
                    "Labels": {"tier": "web", "com.docker.swarm.task.id": "forged"},
                },
                "LogDriver": {"Options": options},
            }));
            assert_eq!(
                attributes(&spec, [("node", "n"), ("service", "s"), ("task", "t")]),
                expected
            );
        }
    }
}
