//! `isopod cluster history` and `undo`.

use anyhow::Result;
use isopod_testkit::isopod;
use serde_json::{Value, json};

use crate::fixture::{CONFIG_MAPS, Cluster, NAMESPACE, metadata};

#[test]
fn undo_reverts_one_change_and_keeps_later_ones() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let (api, path) = (cluster.admin()?, format!("{CONFIG_MAPS}/app"));
    let run = |arguments: &str| cluster.run(isopod(), &format!("cluster {arguments}"));
    let patch = |data: Value| {
        anyhow::Ok(
            metadata(&api.ok(&format!("PATCH {path}"), json!({"data": data}))?, "resourceVersion")
                .to_owned(),
        )
    };
    api.create_config_map("app", json!({}))?;
    assert!(
        run("undo cm/app").is_err_and(|error| error.to_string().contains("created the object"))
    );
    let (first, second) = (patch(json!({"a": "2"}))?, patch(json!({"a": "3"}))?);
    patch(json!({"b": "kept"}))?;
    let history = run("history configmap/app")?;
    assert!(
        history.contains("updated by system:admin\n  - data.a: \"1\"\n  + data.a: \"2\"\n"),
        "{history}"
    );

    assert!(
        run(&format!("undo cm/app --revision {first}"))
            .is_err_and(|error| error.to_string().contains("also set data.a"))
    );
    run(&format!("undo cm/app --revision {second} --dry-run"))?;
    assert_eq!(api.get(&path)?["data"]["a"], "3");
    run(&format!("undo cm/app --revision {second}"))?;
    assert_eq!(api.get(&path)?["data"], json!({"a": "2", "b": "kept"}));

    api.ok(&format!("DELETE {path}?propagationPolicy=Foreground"), Value::Null)?;
    api.ok(&format!("PATCH {path}"), json!({"metadata": {"finalizers": null}}))?;
    run("undo configmaps app")?;
    let restored = api.get(&path)?;
    assert_eq!(
        (&restored["data"]["b"], &restored["metadata"]["finalizers"]),
        (&json!("kept"), &Value::Null)
    );
    let last: Value = serde_json::from_str(&run("history cm/app -o json --limit 2")?)?;
    assert_eq!([&last[0]["action"], &last[1]["action"]], ["deleted", "created"]);

    api.ok(
        &format!("POST {NAMESPACE}/secrets"),
        json!({"metadata": {"name": "s"}, "data": {"k": "aGlkZGVu"}}),
    )?;
    assert!(run("history secret/s")?.contains("+ data.k: \"***\""));
    Ok(())
}

#[test]
fn undo_restores_a_claim_only_with_its_data() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let claims = format!("{NAMESPACE}/persistentvolumeclaims");
    let (modes, size) = (json!(["ReadWriteOnce"]), json!({"storage": "1Mi"}));

    for (name, volume, expected) in [
        ("gone", None, "is deleted with its data"),
        ("reclaimed", Some(("Delete", "reclaimed")), "is deleted with its data"),
        ("taken", Some(("Retain", "other")), "belongs to another claim"),
        ("retained", Some(("Retain", "retained")), "restored"),
    ] {
        let claim = json!({
            "metadata": {"name": name, "annotations": {"pv.kubernetes.io/bind-completed": "yes"}},
            "spec": {"accessModes": modes, "resources": {"requests": size}, "volumeName": name},
        });
        api.ok(&format!("POST {claims}"), claim)?;
        if let Some((policy, owner)) = volume {
            let spec = json!({"accessModes": modes, "capacity": size, "hostPath": {"path": "/v"},
                "persistentVolumeReclaimPolicy": policy,
                "claimRef": {"namespace": "default", "name": owner, "uid": "earlier"}});
            let volume = json!({"metadata": {"name": name}, "spec": spec});
            api.ok("POST /api/v1/persistentvolumes", volume)?;
        }
        api.ok(&format!("DELETE {claims}/{name}"), Value::Null)?;
        api.ok(&format!("PATCH {claims}/{name}"), json!({"metadata": {"finalizers": null}}))?;

        let outcome = cluster.run(isopod(), &format!("cluster undo pvc/{name}"));
        let said = outcome.unwrap_or_else(|error| error.to_string());
        assert!(said.contains(expected), "{name}: {said}");
        assert_eq!(api.get(&format!("{claims}/{name}")).is_ok(), expected == "restored");
    }

    let reference = &api.get("/api/v1/persistentvolumes/retained")?["spec"]["claimRef"];
    assert_eq!(*reference, json!({"namespace": "default", "name": "retained"}));
    assert!(api.get(&format!("{claims}/retained"))?["metadata"]["annotations"].is_null());
    Ok(())
}
