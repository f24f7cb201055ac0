//! Volumes of a plugin: who may delete them, and when the engine may forget them.

use std::collections::BTreeSet;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex};
use std::{fs, thread};

use isopod_engine::{CreateVolume, Engine, Filters, Mount, MountKind, RemoveContainer, Volume};
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_change};
use serde_json::{Value, json};

use crate::bench::{Bench, skip_unless_possible};

const DRIVER: &str = "memory";

/// A plugin whose volumes are only names.
#[derive(Default)]
struct Plugin {
    volumes: Mutex<BTreeSet<String>>,
    /// Whether it answers every request about volumes with an error.
    is_failing: Mutex<bool>,
}

impl Plugin {
    fn volumes(&self) -> Vec<String> {
        self.volumes.lock().unwrap().iter().cloned().collect()
    }

    fn set_failing(&self, is_failing: bool) {
        *self.is_failing.lock().unwrap() = is_failing;
    }

    fn serve(&self, stream: &UnixStream) -> Option<()> {
        let answered = isopod_testkit::mock::answer_one(stream, |request| {
            let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
            let name = body["Name"].as_str().unwrap_or_default();
            (200, self.answer(&request.target, name).to_string().into())
        });
        answered.ok()
    }

    fn answer(&self, method: &str, name: &str) -> Value {
        let mut volumes = self.volumes.lock().unwrap();
        match method.trim_start_matches("/VolumeDriver.") {
            "/Plugin.Activate" => json!({"Implements": ["VolumeDriver"]}),
            "Capabilities" => json!({}),
            _ if *self.is_failing.lock().unwrap() => json!({"Err": "the storage is down"}),
            "Create" => {
                volumes.insert(name.to_owned());
                json!({})
            }
            "Remove" if volumes.remove(name) => json!({}),
            "Get" if volumes.contains(name) => json!({"Volume": {"Name": name}}),
            "List" => {
                json!({"Volumes": Vec::from_iter(volumes.iter().map(|it| json!({"Name": it})))})
            }
            _ => json!({"Err": "no such volume"}),
        }
    }
}

/// Runs a test on a thread with a `/run` of its own, so that no other engine finds the plugin.
fn check(test: impl AsyncFnOnce(&Bench, &Plugin) + Send + 'static) {
    let isolated = thread::spawn(|| {
        isopod_sys::clone::unshare(isopod_sys::clone::NEW_MOUNT).unwrap();
        mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC).unwrap();
        mount("tmpfs", "/run", "tmpfs", MountFlags::empty(), None).unwrap();
        fs::create_dir_all("/run/docker/plugins").unwrap();

        let listener = UnixListener::bind(format!("/run/docker/plugins/{DRIVER}.sock")).unwrap();
        let plugin = Arc::new(Plugin::default());
        let server = Arc::clone(&plugin);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                server.serve(&stream);
            }
        });

        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async { test(&Bench::new().await, &plugin).await });
    });
    isolated.join().unwrap();
}

async fn create(engine: &Engine, name: &str, driver: &str) -> isopod_engine::Result<Volume> {
    let request = CreateVolume { name: name.into(), driver: driver.into(), ..<_>::default() };
    engine.volumes.create_volume(request).await
}

/// Tests whether the engine holds the name for the plugin. If not, a local volume takes it.
async fn is_reserved(engine: &Engine, name: &str) -> bool {
    create(engine, name, "local").await.is_err()
}

#[test]
fn pruning_leaves_a_plugins_volumes_alone() {
    skip_unless_possible!("pruning_leaves_a_plugins_volumes_alone");
    check(async |bench, plugin| {
        for (name, driver) in [("", DRIVER), ("remote", DRIVER), ("local", "")] {
            create(&bench.engine, name, driver).await.unwrap();
        }

        let all = Filters::from([("all".to_owned(), vec!["true".to_owned()])]);
        assert_eq!(bench.engine.prune_volumes(&all).await.unwrap().removed, ["local"]);
        assert_eq!(plugin.volumes().len(), 2);
    });
}

#[test]
fn only_force_forgets_a_volume_that_its_plugin_cannot_remove() {
    skip_unless_possible!("only_force_forgets_a_volume_that_its_plugin_cannot_remove");
    check(async |bench, plugin| {
        let engine = &bench.engine;
        for (force, is_failing) in [(false, false), (true, false), (false, true), (true, true)] {
            let name = format!("force-{force}-failing-{is_failing}");
            plugin.set_failing(false);
            create(engine, &name, DRIVER).await.unwrap();
            let namesake = bench.dir.path().join("data/volumes").join(&name).join("by-hand");
            fs::create_dir_all(&namesake).unwrap();

            plugin.set_failing(is_failing);
            let is_refused = engine.remove_volume(&name, force).await.is_err();
            assert_eq!(is_refused, is_failing && !force, "{name}");
            assert_eq!(plugin.volumes().contains(&name), is_failing, "{name}");
            assert!(namesake.exists(), "{name}");

            plugin.set_failing(true);
            assert_eq!(is_reserved(engine, &name).await, is_refused, "{name}");
        }
    });
}

#[test]
fn a_name_is_free_only_if_the_plugins_list_lacks_it_and_no_container_has_it() {
    skip_unless_possible!(
        "a_name_is_free_only_if_the_plugins_list_lacks_it_and_no_container_has_it"
    );
    check(async |bench, plugin| {
        let engine = &bench.engine;
        for name in ["listed", "used", "gone"] {
            create(engine, name, DRIVER).await.unwrap();
        }
        bench.create(&["true"], |it| it.host.binds.push("used:/v".into())).await;
        plugin.volumes.lock().unwrap().retain(|name| name == "listed");

        plugin.set_failing(true);
        assert!(is_reserved(engine, "gone").await);
        plugin.set_failing(false);
        assert!(is_reserved(engine, "listed").await);
        assert!(is_reserved(engine, "used").await);
        assert!(engine.remove_volume("used", true).await.is_err());
        assert!(!is_reserved(engine, "gone").await);
    });
}

#[test]
fn a_volume_that_only_the_plugin_knows_gets_no_empty_namesake() {
    skip_unless_possible!("a_volume_that_only_the_plugin_knows_gets_no_empty_namesake");
    check(async |bench, plugin| {
        let engine = &bench.engine;
        plugin.volumes.lock().unwrap().extend(["adopted".into(), "removed".into()]);

        assert_eq!(create(engine, "adopted", "").await.unwrap().driver, DRIVER);
        let options = [("from".to_owned(), "adopted".to_owned())].into();
        let copy = CreateVolume { name: "copy".into(), options, ..<_>::default() };
        let error = engine.volumes.create_volume(copy).await.unwrap_err();
        assert!(error.to_string().contains("cannot be copied"), "{error}");

        engine.remove_volume("removed", false).await.unwrap();
        assert_eq!(plugin.volumes(), ["adopted"]);
    });
}

#[test]
fn a_container_that_a_plugin_keeps_from_going_keeps_its_local_volumes() {
    skip_unless_possible!("a_container_that_a_plugin_keeps_from_going_keeps_its_local_volumes");
    check(async |bench, plugin| {
        let engine = &bench.engine;
        let mounts = [("/a", ""), ("/b", DRIVER), ("/c", "")].map(|(target, driver)| Mount {
            kind: MountKind::Volume,
            target: target.into(),
            volume_driver: driver.into(),
            ..Mount::default()
        });
        let container = bench.create(&["true"], |it| it.host.mounts.extend(mounts)).await;
        let (mut local, _) = engine.volumes.list(&Filters::default()).await.unwrap();
        local.retain(|volume| !volume.is_of_plugin());
        let local_count = || local.iter().filter(|volume| volume.mountpoint.exists()).count();
        let with_volumes = || RemoveContainer { volumes: true, ..RemoveContainer::default() };

        plugin.set_failing(true);
        engine.containers.remove_container(&container, with_volumes()).await.unwrap_err();
        assert_eq!((local_count(), plugin.volumes().len()), (2, 1));

        plugin.set_failing(false);
        engine.containers.remove_container(&container, with_volumes()).await.unwrap();
        assert_eq!((local_count(), plugin.volumes().len()), (0, 0));
    });
}
