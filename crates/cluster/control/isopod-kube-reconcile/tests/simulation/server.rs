//! A model of the API server: revisions, preconditions, finalizers and graceful deletion.

use std::collections::BTreeMap;

use isopod_kube_kinds::Resource;
use isopod_kube_reconcile::{Answer, Failure, Key, Verb, Write};
use isopod_kube_schema::{Object, format_time, normalize};
use serde_json::{Value, json};

#[derive(Default)]
pub(crate) struct Server {
    pub(crate) objects: BTreeMap<Key, Value>,
    /// Every change, and whether it is a deletion. An entry's revision is its index plus one.
    pub(crate) log: Vec<(Value, bool)>,
    pub(crate) now: i64,
}

fn refuse(code: u16) -> Answer {
    Err(Failure { code, message: format!("status {code}") })
}

fn merge(target: &mut Value, patch: &Value) {
    match patch.as_object() {
        Some(members) => members.iter().for_each(|(key, value)| merge(&mut target[key], value)),
        None => *target = patch.clone(),
    }
}

fn drop_nulls(value: &mut Value) {
    if let Some(members) = value.as_object_mut() {
        members.retain(|_, member| !member.is_null());
        members.values_mut().for_each(drop_nulls);
    }
}

impl Server {
    pub(crate) fn timestamp(&self) -> Value {
        format_time(self.now / 1000).into()
    }

    pub(crate) fn list(&self, kind: &str) -> Vec<&Value> {
        self.objects.values().filter(|object| object["kind"] == kind).collect()
    }

    pub(crate) fn get(&self, path: &str) -> Answer {
        let path_of = |object: &Value| {
            let plural = Resource::of_kind(object["apiVersion"].text(), object["kind"].text())
                .map(|own| own.plural);
            format!("/{}/{}", plural.unwrap_or_default(), object.name())
        };
        match self.objects.values().find(|object| path.ends_with(&path_of(object))) {
            Some(object) => Ok(object.clone()),
            None if path.ends_with("/pods") => Ok(json!({"items": self.list("Pod")})),
            None => refuse(404),
        }
    }

    pub(crate) fn execute(&mut self, write: &Write) -> Answer {
        match write.verb {
            Verb::Create => self.create(write.body.clone()),
            Verb::Update | Verb::Patch => self.patch(&write.key, &write.body),
            Verb::Delete => self.delete(&write.key, &write.body),
        }
    }

    pub(crate) fn create(&mut self, mut object: Value) -> Answer {
        let id = self.log.len();
        if object.name().is_empty() {
            object["metadata"]["name"] =
                format!("{}x{id}", object["metadata"]["generateName"].text()).into();
        }
        if self.objects.contains_key(&Key::of(&object)) {
            return refuse(409);
        }
        merge(
            &mut object,
            &json!({"metadata": {"uid": format!("uid-{id}"), "creationTimestamp": self.timestamp()}}),
        );
        Ok(self.store(object))
    }

    pub(crate) fn patch(&mut self, key: &Key, patch: &Value) -> Answer {
        let Some(mut object) = self.objects.get(key).cloned() else {
            return refuse(404);
        };
        if ![0, object.revision()].contains(&patch.revision()) {
            return refuse(409);
        }
        merge(&mut object, patch);
        Ok(self.store(object))
    }

    pub(crate) fn delete(&mut self, key: &Key, options: &Value) -> Answer {
        let Some(mut object) = self.objects.get(key).cloned() else {
            return refuse(404);
        };
        let mut preconditions = options["preconditions"].as_object().into_iter().flatten();
        if preconditions.any(|(field, expected)| object["metadata"][field] != *expected) {
            return refuse(409);
        }
        let is_graceful = key.kind == "Pod"
            && object["spec"]["nodeName"].is_string()
            && options["gracePeriodSeconds"] != 0
            && object["metadata"]["deletionGracePeriodSeconds"] != 0;
        object["metadata"]["deletionGracePeriodSeconds"] = if is_graceful { 30 } else { 0 }.into();
        if !object.is_terminating() {
            object["metadata"]["deletionTimestamp"] = self.timestamp();
            match options["propagationPolicy"].text() {
                "Foreground" => object["metadata"]["finalizers"] = json!(["foregroundDeletion"]),
                "Orphan" => object["metadata"]["finalizers"] = json!(["orphan"]),
                _ => {}
            }
        }
        Ok(self.store(object))
    }

    fn store(&mut self, mut object: Value) -> Value {
        let (key, resource) = (
            Key::of(&object),
            Resource::of_kind(object["apiVersion"].text(), object["kind"].text()),
        );
        let message = resource.expect("a built-in kind").message();
        drop_nulls(&mut object);
        assert_eq!(normalize(message, &mut object), Ok(Vec::new()), "unknown fields in {object}");
        isopod_kube_kinds::set_defaults(message, &mut object);
        normalize(message, &mut object).expect("defaults are valid");
        let old = self.objects.get(&key).unwrap_or(&Value::Null);
        if *old == object {
            return object;
        }
        object["metadata"]["generation"] = (old["metadata"]["generation"].int()
            + i64::from(old.is_null() || old["spec"] != object["spec"]))
        .into();
        object["metadata"]["resourceVersion"] = (self.log.len() + 1).to_string().into();
        let is_gone = object["metadata"]["deletionGracePeriodSeconds"] == 0
            && object["metadata"]["finalizers"].items().is_empty();
        self.log.push((object.clone(), is_gone));
        if is_gone {
            self.objects.remove(&key)
        } else {
            self.objects.insert(key, object.clone())
        };
        object
    }
}
