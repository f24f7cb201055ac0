//! Events, in the lenient core group and in `events.k8s.io`.

use serde_json::Value;

use super::cursor::Cursor;
use crate::names;

pub(super) fn core(event: &Cursor<'_>) {
    let own = event.get("metadata.namespace").text();
    let involved = event.get("involvedObject.namespace");
    let has_time = event.get("eventTime").is_set();
    let is_valid = match involved.text() {
        "" => own == "default" || (has_time && own == "kube-system"),
        namespace => has_time || namespace == own,
    };
    if !is_valid {
        involved.invalid("does not match event.namespace");
    }
    if has_time {
        reporter(event, "reportingComponent");
    }
}

fn reporter(event: &Cursor<'_>, field: &str) {
    event.require_all(&[field, "reportingInstance", "action", "reason"]);
    event.get(field).check(names::qualified_name);
}

pub(super) fn current(event: &Cursor<'_>, old: Option<&Value>) {
    if let Some(old) = old {
        event.immutable(
            old,
            &[
                "reason",
                "type",
                "eventTime",
                "action",
                "related",
                "reportingController",
                "reportingInstance",
            ],
        );
        // Kubernetes reports these under their names in the core group.
        for (name, stored) in [("note", "message"), ("regarding", "involvedObject")] {
            if event.value[name] != old[name] {
                event.get(stored).invalid_as(event.value[name].clone(), "field is immutable");
            }
        }
        return;
    }
    if event.get("eventTime").required().is_some() {
        reporter(event, "reportingController");
    }
    let kind = event.get("type");
    if !["Normal", "Warning"].contains(&kind.text()) {
        kind.invalid_as("", &format!("has invalid value: {}", kind.text()));
    }
}
