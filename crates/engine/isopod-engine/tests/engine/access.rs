//! The decisions of a limited socket's scope, without the socket.

use std::collections::BTreeMap;

use isopod_engine::Permission::*;
use isopod_engine::{
    BuildImage, CgroupNamespace, CommitContainer, CreateContainer, CreateExec, CreateNetwork,
    CreateSocket, CreateVolume, EndpointSettings, ErrorKind, ImportImage, IpcMode, Mount,
    MountKind, NetworkMode, Permission, PidMode, Result, Scope, UpdateContainer, UserNamespace,
    UtsMode,
};

use crate::bench::{Bench, request, skip_unless_possible};

type Change = fn(&mut CreateContainer);

fn map(key: &str, value: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(key.to_owned(), value.to_owned())])
}

/// Returns the scope of the team `a`, which lacks only these permissions.
fn without(lacking: &[Permission]) -> Scope {
    let allow = Permission::ALL.iter().filter(|permission| !lacking.contains(permission));
    Scope { allow: allow.copied().collect(), labels: map("team", "a") }
}

fn unlabelled(scope: Scope) -> Scope {
    Scope { labels: BTreeMap::new(), ..scope }
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T>, words: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(words), "expected {words:?} in {message:?}");
}

fn mount(request: &mut CreateContainer, kind: MountKind, source: &str) -> usize {
    let mount = Mount { kind, source: source.into(), target: "/v".into(), ..Mount::default() };
    request.host.mounts.push(mount);
    request.host.mounts.len() - 1
}

/// Returns an engine with a container, a volume and an image for each of the teams `a` and `b`.
async fn two_teams() -> Bench {
    let bench = Bench::new().await;
    for team in ["a", "b"] {
        let name = format!("of-{team}");
        let labels = map("team", team);
        let change = |request: &mut CreateContainer| {
            request.name = Some(name.clone());
            request.config.labels = labels.clone();
        };
        bench.create(&["sleep", "1000"], change).await;

        let volume = CreateVolume { name: name.clone(), labels, ..CreateVolume::default() };
        bench.engine.volumes.create_volume(volume).await.unwrap();
        let commit = CommitContainer { reference: name.clone(), ..CommitContainer::default() };
        bench.engine.files.commit_container(&name, commit).await.unwrap();
    }
    bench
}

async fn confine(bench: &Bench, scope: &Scope, change: Change) -> Result<CreateContainer> {
    let mut request = request(&["true"]);
    change(&mut request);
    scope.confine_container(&bench.engine, &mut request).await.map(|()| request)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_way_to_the_host_needs_its_own_permission() {
    skip_unless_possible!("each_way_to_the_host_needs_its_own_permission");
    let bench = Bench::new().await;

    let cases: &[(Permission, Change)] = &[
        (ContainersCreate, |_| {}),
        (ContainersPrivileged, |it| it.host.privileged = true),
        (ContainersCapabilities, |it| it.host.cap_add.push("SYS_ADMIN".into())),
        (ContainersUnconfined, |it| it.host.security_opt.push("seccomp=unconfined".into())),
        (ContainersUnconfined, |it| it.host.masked_paths = Some(Vec::new())),
        (ContainersUnconfined, |it| it.host.readonly_paths = Some(Vec::new())),
        (ContainersPublish, |it| it.host.publish_all_ports = true),
        (ContainersPublish, |it| _ = it.host.port_bindings.insert("80/tcp".into(), Vec::new())),
        (ContainersPublish, |it| it.config.labels = map("isopod.proxy.domain", "a.test")),
        (ContainersHostSettings, |it| it.host.annotations = map("k", "v")),
        (ContainersHostSettings, |it| it.host.runtime = "other".into()),
        (ContainersHostSettings, |it| it.host.oom_score_adj = -1),
        (ContainersHostSettings, |it| it.host.log.driver = "syslog".into()),
        (ContainersHostSettings, |it| it.host.resources.cgroup_parent = "/other".into()),
        (ContainersHostSettings, |it| it.host.resources.cpu_realtime_period_us = 1),
        (ContainersHostSettings, |it| it.host.resources.cpu_realtime_runtime_us = 1),
        (ContainersHostSettings, |it| it.host.resources.oom_kill_disable = Some(true)),
        (ContainersDevices, |it| it.host.resources.devices.push(Default::default())),
        (ContainersDevices, |it| it.host.resources.device_cgroup_rules.push("a".into())),
        (ContainersDevices, |it| it.host.resources.device_requests.push(Default::default())),
        (ContainersHostNamespaces, |it| it.host.network_mode = NetworkMode::Host),
        (ContainersHostNamespaces, |it| it.host.network_mode = NetworkMode::Named("host".into())),
        (ContainersHostNamespaces, |it| _ = it.networks.insert("host".into(), <_>::default())),
        (ContainersHostNamespaces, |it| it.host.pid_mode = PidMode::Host),
        (ContainersHostNamespaces, |it| it.host.ipc_mode = IpcMode::Host),
        (ContainersHostNamespaces, |it| it.host.uts_mode = UtsMode::Host),
        (ContainersHostNamespaces, |it| it.host.userns_mode = UserNamespace::Host),
        (ContainersHostNamespaces, |it| it.host.cgroupns_mode = CgroupNamespace::Host),
        (ContainersBind, |it| it.host.binds.push("/:/host".into())),
        (ContainersBind, |it| _ = mount(it, MountKind::Bind, "/")),
        (VolumesCreate, |it| it.host.binds.push("first:/v".into())),
        (VolumesCreate, |it| _ = mount(it, MountKind::Volume, "second")),
        (VolumesHostPaths, |it| it.host.volume_driver = "plugin".into()),
        (VolumesHostPaths, |it| {
            let index = mount(it, MountKind::Volume, "");
            it.host.mounts[index].volume_driver = "plugin".into();
        }),
        (VolumesHostPaths, |it| {
            let index = mount(it, MountKind::Volume, "");
            it.host.mounts[index].volume_options = map("device", "/");
        }),
    ];
    for (index, &(needed, change)) in cases.iter().enumerate() {
        let refusal = confine(&bench, &without(&[needed]), change).await.unwrap_err();
        assert_eq!(
            refusal.to_string(),
            format!("{needed} is not permitted on this socket"),
            "{index}"
        );

        let enough = unlabelled(Scope { allow: [ContainersCreate, needed].into(), ..without(&[]) });
        assert!(confine(&bench, &enough, change).await.is_ok(), "{index}: {needed}");
    }

    let harmless: &[Change] = &[
        |it| it.host.security_opt.push("no-new-privileges".into()),
        |it| it.host.oom_score_adj = 500,
        |it| it.host.log.driver = "local".into(),
        |it| it.host.resources.oom_kill_disable = Some(false),
        |it| it.host.volume_driver = "local".into(),
        |it| it.host.binds.push("/anonymous".into()),
        |it| _ = mount(it, MountKind::Volume, ""),
        |it| _ = mount(it, MountKind::Tmpfs, ""),
        |it| _ = it.networks.insert("bridge".into(), <_>::default()),
    ];
    let creating = unlabelled(Scope { allow: [ContainersCreate].into(), ..without(&[]) });
    for (index, &change) in harmless.iter().enumerate() {
        assert!(confine(&bench, &creating, change).await.is_ok(), "{index}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_container_cannot_name_what_another_team_owns() {
    skip_unless_possible!("a_container_cannot_name_what_another_team_owns");
    let bench = two_teams().await;
    let scope = without(&[ImagesUnlabelled]);

    let references: &[fn(&mut CreateContainer, &str)] = &[
        |it, name| it.config.image = name.into(),
        |it, name| it.host.pid_mode = PidMode::Container(name.into()),
        |it, name| it.host.ipc_mode = IpcMode::Container(name.into()),
        |it, name| it.host.network_mode = NetworkMode::Container(name.into()),
        |it, name| it.host.links.push(format!("{name}:alias")),
        |it, name| it.host.volumes_from.push(format!("{name}:ro")),
        |it, name| it.host.binds.push(format!("{name}:/v")),
        |it, name| _ = mount(it, MountKind::Volume, name),
        |it, name| _ = mount(it, MountKind::Image, name),
        |it, name| {
            let index = mount(it, MountKind::Volume, "");
            it.host.mounts[index].volume_options = map("from", name);
        },
        |it, name| {
            let links = vec![format!("{name}:alias")];
            it.networks.insert("bridge".into(), EndpointSettings { links, ..<_>::default() });
        },
    ];
    for (index, refer) in references.iter().enumerate() {
        for (name, is_own) in [("of-a", true), ("of-b", false)] {
            let mut request = request(&["true"]);
            request.config.image = "of-a".into();
            refer(&mut request, name);
            match scope.confine_container(&bench.engine, &mut request).await {
                Ok(()) => assert!(is_own, "{index}: {name} is admitted"),
                Err(error) => {
                    assert!(!is_own, "{index}: {error}");
                    // A client pulls the image after "not found".
                    assert_eq!(error.kind() == ErrorKind::NotFound, index == 0, "{index}");
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_confined_container_gets_the_labels_and_refers_to_ids() {
    skip_unless_possible!("a_confined_container_gets_the_labels_and_refers_to_ids");
    let bench = two_teams().await;
    let scope = without(&[]);
    let id = bench.details("of-a").await.id;

    let change: Change = |it| {
        it.host.volumes_from.push("of-a:ro".into());
        it.host.pid_mode = PidMode::Container("of-a".into());
        it.host.binds.push("new:/v".into());
    };
    let confined = confine(&bench, &scope, change).await.unwrap();
    assert_eq!(confined.config.labels, map("team", "a"));
    assert_eq!(confined.host.volumes_from, [format!("{id}:ro")]);
    assert_eq!(confined.host.pid_mode, PidMode::Container(id));
    assert_eq!(bench.engine.volumes.inspect("new").await.unwrap().labels, map("team", "a"));

    assert!(confine(&bench, &scope, |it| it.config.labels = map("team", "a")).await.is_ok());
    let other = confine(&bench, &scope, |it| it.config.labels = map("team", "b")).await;
    assert_refused(other, "the label team must be \"a\"");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_volume_is_local_unless_plugins_are_permitted() {
    skip_unless_possible!("a_new_volume_is_local_unless_plugins_are_permitted");
    let bench = two_teams().await;
    let driver_of = |scope: Scope, name: &str| {
        let mut request = CreateVolume { name: name.into(), ..CreateVolume::default() };
        scope.confine_volume(&bench.engine, &mut request).map(|()| request.driver)
    };

    assert_eq!(driver_of(without(&[VolumesHostPaths]), "new").unwrap(), "local");
    assert_eq!(driver_of(without(&[]), "new").unwrap(), "");
    assert_eq!(driver_of(without(&[VolumesHostPaths]), "of-a").unwrap(), "");
    assert_refused(driver_of(without(&[]), "of-b"), "o such volume");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn networks_and_sessions_belong_to_a_team() {
    skip_unless_possible!("networks_and_sessions_belong_to_a_team");
    let bench = two_teams().await;
    let engine = &bench.engine;
    let scope = without(&[]);

    for (name, is_own) in [("of-a", true), ("of-b", false)] {
        engine.tasks.start_container(name).await.unwrap();
        let command = CreateExec { cmd: vec!["true".into()], ..CreateExec::default() };
        let session = engine.execs.create_exec(name, command).await.unwrap();
        assert_eq!(scope.exec(engine, &session).await.is_ok(), is_own, "{name}");
    }

    // The network `none` always exists, and has no labels.
    let id = engine.networks.inspect("none").unwrap().network.id;
    assert_eq!(unlabelled(without(&[])).network(engine, "none").unwrap(), id);
    assert_refused(scope.network(engine, "none"), "not found");
    let named = confine(&bench, &scope, |it| it.host.network_mode = NetworkMode::Named("x".into()));
    assert_refused(named.await, "not found");

    let overlay =
        EndpointSettings { driver_options: map("io.isopod.overlay", "x"), ..<_>::default() };
    assert_refused(scope.check_endpoint(engine, &overlay), "overlay networks are not permitted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_of_another_team_cannot_be_replaced() {
    skip_unless_possible!("an_image_of_another_team_cannot_be_replaced");
    let bench = two_teams().await;
    let engine = &bench.engine;
    let scope = without(&[]);

    for (name, is_free) in [("", true), ("new", true), ("of-a", true), ("of-b", false)] {
        let mut container = "of-a".to_owned();
        let mut commit = CommitContainer { reference: name.into(), ..CommitContainer::default() };
        let committed = scope.confine_commit(engine, &mut container, &mut commit).await;
        let mut import = ImportImage { reference: name.into(), ..ImportImage::default() };
        let imported = scope.confine_import(engine, &mut import).await;
        let mut build = BuildImage { tags: vec![name.into()], ..BuildImage::default() };
        let built = scope.confine_build(engine, &mut build).await;

        let admitted = [committed.is_ok(), imported.is_ok(), built.is_ok()];
        assert_eq!(admitted, [is_free; 3], "{name:?}");
        if is_free {
            assert_eq!(commit.changes, ["LABEL team=a"]);
            assert_eq!(import.changes, ["LABEL team=a"]);
            assert_eq!(build.build.labels, map("team", "a"));
        }
    }

    assert!(unlabelled(without(&[])).free_image_name(engine, "of-b").await.is_ok());
    assert!(scope.usable_image(engine, "of-b").await.is_ok());
    assert_refused(scope.own_image(engine, "of-b").await, "No such image");
    let mut container = "of-b".to_owned();
    let foreign = scope.confine_commit(engine, &mut container, &mut <_>::default()).await;
    assert_refused(foreign, "No such container");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_gets_no_more_than_a_container() {
    skip_unless_possible!("a_build_gets_no_more_than_a_container");
    let bench = Bench::new().await;

    type BuildChange = fn(&mut BuildImage);
    let cases: &[(Permission, BuildChange)] = &[
        (ImagesBuild, |_| {}),
        (ImagesUnlabelled, |_| {}),
        (ContainersPrivileged, |it| it.build.allow_insecure = true),
        (ContainersBind, |it| _ = it.build.agents.insert("default".into(), "/agent".into())),
        (ContainersUnconfined, |it| it.host.security_opt.push("seccomp=unconfined".into())),
        (ContainersHostSettings, |it| it.host.resources.cgroup_parent = "/other".into()),
        (ContainersHostNamespaces, |it| it.host.network_mode = NetworkMode::Host),
    ];
    for &(needed, change) in cases {
        let mut build = BuildImage::default();
        change(&mut build);
        let refusal = without(&[needed]).confine_build(&bench.engine, &mut build).await;
        assert_refused(refusal, needed.as_str());
    }

    let building = unlabelled(Scope { allow: [ImagesBuild].into(), ..without(&[]) });
    assert!(building.confine_build(&bench.engine, &mut BuildImage::default()).await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_label_cannot_carry_an_instruction() {
    skip_unless_possible!("a_label_cannot_carry_an_instruction");
    let bench = Bench::new().await;

    for (key, value, is_valid) in [
        ("org.example/team-1", "a:b@c+d", true),
        ("", "a", false),
        ("team:x", "a", false),
        ("team", "a other=b", false),
        ("team", "a\nUSER root", false),
    ] {
        let scope = Scope { labels: map(key, value), ..without(&[]) };
        let socket = CreateSocket { name: "ci".into(), scope, ..CreateSocket::default() };
        assert_eq!(bench.engine.sockets.plan_socket(socket).is_ok(), is_valid, "{key}={value}");
    }
}

#[test]
fn requests_without_objects_need_their_permissions() {
    let lacking = |permission| without(&[permission]);
    let network =
        |driver: &str, options| CreateNetwork { driver: driver.into(), options, ..<_>::default() };

    let mut plain = network("bridge", BTreeMap::new());
    lacking(NetworksHostInterfaces).confine_network(&mut plain).unwrap();
    assert_eq!(plain.labels, map("team", "a"));
    assert_refused(lacking(NetworksCreate).confine_network(&mut plain), "networks:create");
    for mut request in [network("macvlan", BTreeMap::new()), network("", map("name", "eth0"))] {
        let refusal = lacking(NetworksHostInterfaces).confine_network(&mut request);
        assert_refused(refusal, "networks:host-interfaces");
    }

    let privileged = CreateExec { privileged: true, ..CreateExec::default() };
    assert_refused(lacking(ContainersPrivileged).check_exec(&privileged), "containers:privileged");
    assert!(Scope::default().check_exec(&CreateExec::default()).is_ok());

    let mut update = UpdateContainer::default();
    assert!(Scope::default().check_update(&update).is_ok());
    update.publish.insert("80/tcp".into(), Vec::new());
    assert_refused(lacking(ContainersPublish).check_update(&update), "containers:publish");
    update.resources.cpu_realtime_runtime_us = 1;
    assert_refused(lacking(ContainersHostSettings).check_update(&update), "host-settings");

    assert!(without(&[]).check_pull().is_ok());
    assert!(unlabelled(lacking(ImagesUnlabelled)).check_pull().is_ok());
    assert_refused(lacking(ImagesUnlabelled).check_pull(), "images:unlabelled");
    assert_refused(lacking(ImagesPull).check_pull(), "images:pull");

    assert!(unlabelled(without(&[])).require_unlimited(SystemDf).is_ok());
    assert_refused(without(&[]).require_unlimited(SystemDf), "restricted by labels");
}
