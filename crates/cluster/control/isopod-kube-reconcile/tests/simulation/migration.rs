//! StorageVersionMigrations of a custom resource whose list has two pages, and of Secrets.

use isopod_kube_reconcile::{Answer, Failure, Key, Observed, Query, Work};
use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::by_hand::{NOW_S, manager_with, writes};
use crate::server::Server;

const DEFINITION: &str = "CustomResourceDefinition";

struct Outcome {
    /// The names of the patched widgets, one letter each.
    patched: String,
    migration: Value,
    stored_versions: Value,
}

/// The widget `d` is written after the migration has begun.
fn page(query: Query) -> (Query, Answer) {
    let widget = |name, version| json!({"metadata": {"name": name, "resourceVersion": version}});
    let page = match &query {
        Query::Get(path) if path.ends_with("&continue=next") => {
            json!({"items": [widget("c", "7"), widget("d", "8")]})
        }
        _ => {
            json!({"metadata": {"resourceVersion": "7", "continue": "next"}, "items": [widget("a", "1"), widget("b", "2")]})
        }
    };
    (query, Ok(page))
}

/// Runs a migration to its end. `first_patch` answers the first patch of a widget.
fn migrate(resource: &str, first_patch: impl Fn(&mut Server) -> Answer) -> Outcome {
    let mut server = Server { now: NOW_S * 1000, ..Server::default() };
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": DEFINITION, "metadata": {"name": "widgets.x.org"},
        "spec": {"group": "x.org", "scope": "Cluster", "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": "v1", "served": true}, {"name": "v2", "served": true, "storage": true}]},
        "status": {"conditions": [{"type": "Established", "status": "True"}], "storedVersions": ["v1", "v2"]}});
    let migration = json!({"apiVersion": "storagemigration.k8s.io/v1", "kind": "StorageVersionMigration",
        "metadata": {"name": "m"}, "spec": {"resource": {"group": "x.org", "resource": resource}}});
    let mut manager =
        manager_with([definition, migration].map(|own| server.create(own).expect("a new name")));

    let mut patched = String::new();
    for _ in 0..100 {
        let seen = server.log.len();
        match manager.poll(server.now) {
            None => server.now += 1000,
            Some((task, Work::Queries(queries))) => {
                manager.answer(task, queries.into_iter().map(page).collect());
            }
            Some((task, Work::Writes(writes, _))) => {
                let mut results = Vec::new();
                for write in writes {
                    let answer = if write.key.kind == "Widget.x.org" {
                        assert!(!write.needs_success, "a conflict would skip the other widgets");
                        patched += &write.key.name;
                        if patched == "a" { first_patch(&mut server) } else { Ok(Value::Null) }
                    } else {
                        server.execute(&write)
                    };
                    results.push((write, answer));
                }
                manager.finish(task, results, server.now);
            }
        }
        for (object, is_deleted) in &server.log[seen..] {
            manager.apply(Observed::decode(object), *is_deleted);
        }
    }

    let migration = server.list("StorageVersionMigration")[0].clone();
    let stored_versions = server.list(DEFINITION)[0]["status"]["storedVersions"].clone();
    Outcome { patched, migration, stored_versions }
}

#[test]
fn old_versions_are_dropped_only_after_every_object_is_written() {
    for (resource, code, patched, condition, stored_versions) in [
        ("widgets", 409, "abc", "Succeeded", json!(["v2"])),
        ("widgets", 503, "ababc", "Succeeded", json!(["v2"])),
        ("widgets", 403, "ab", "Failed", json!(["v1", "v2"])),
        ("gadgets", 0, "", "Failed", json!(["v1", "v2"])),
    ] {
        let outcome = migrate(resource, |_| Err(Failure { code, message: "refused".into() }));
        assert_eq!(outcome.patched, patched, "{code}");
        assert!(outcome.migration.is_condition_true(condition), "{}", outcome.migration);
        assert_eq!(outcome.stored_versions, stored_versions, "{code}");
    }
}

#[test]
fn a_definition_that_changes_meanwhile_keeps_its_stored_versions() {
    let outcome = migrate("widgets", |server| {
        let patch = json!({"spec": {"names": {"shortNames": ["w"]}}});
        server.patch(&Key::new(DEFINITION, "", "widgets.x.org"), &patch).map(|_| Value::Null)
    });
    assert!(outcome.migration.is_condition_true("Succeeded"), "{}", outcome.migration);
    assert_eq!(outcome.stored_versions, json!(["v1", "v2"]));
}

#[test]
fn a_migration_of_secrets_fails_and_names_the_command_that_encrypts_them() {
    let migration = json!({"apiVersion": "storagemigration.k8s.io/v1", "kind": "StorageVersionMigration",
        "metadata": {"name": "m"}, "spec": {"resource": {"resource": "secrets"}}});
    let patch = writes(&mut manager_with([migration]), |_| Value::Null).remove(0).body;

    assert!(patch.is_condition_true("Failed"), "{patch}");
    assert!(patch.to_string().contains("isopod cluster secrets-encrypt rotate-keys"), "{patch}");
}
