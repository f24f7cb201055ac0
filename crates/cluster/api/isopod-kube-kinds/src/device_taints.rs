//! The `timeAdded` of device taints, from which a toleration's seconds count.

use isopod_kube_schema::format_time;
use serde_json::Value;

use crate::Resource;
use crate::defaults::{fill, items};

impl Resource {
    /// Dates the device taints that have no time. The server calls this before
    /// [`Self::prepare_update`], which has no clock.
    pub fn stamp_taints(&self, new: &mut Value, old: Option<&Value>, now_s: i64) {
        let stamp = |taint: &mut Value| fill(taint, "timeAdded", Value::from(format_time(now_s)));
        match self.kind {
            "ResourceSlice" => {
                for device in items(&mut new["spec"], "devices") {
                    items(device, "taints").for_each(stamp);
                }
            }
            "DeviceTaintRule" => {
                let taint = &mut new["spec"]["taint"];
                // Another effect makes it a new taint, unless the client also sets the time.
                if let Some(before) = old.map(|old| &old["spec"]["taint"])
                    && before["effect"] != taint["effect"]
                    && before["timeAdded"] == taint["timeAdded"]
                {
                    taint["timeAdded"] = format_time(now_s).into();
                }
                stamp(taint);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_new_effect_restarts_a_taint() {
        let resource = Resource::of_kind("resource.k8s.io/v1", "DeviceTaintRule").unwrap();
        let mut old = json!({"spec": {"taint": {"key": "k", "effect": "None"}}});
        resource.stamp_taints(&mut old, None, 1);

        for (field, expected_s) in [("value", 1), ("effect", 2)] {
            let mut new = old.clone();
            new["spec"]["taint"][field] = "NoExecute".into();
            resource.stamp_taints(&mut new, Some(&old), 2);
            assert_eq!(new["spec"]["taint"]["timeAdded"], format_time(expected_s).unwrap());
        }
    }
}
