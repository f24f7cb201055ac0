//! Forks of generated projects: each shares nothing with production, has all of the checkpoint's data,
//! and runs on the fake without becoming a server's application.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use isopod_app::{Application, Source};
use isopod_app_service::fork::{Definition, Held, HostPath, Seed, define};
use isopod_app_service::{Deployment, assess};
use isopod_compose::{Node, Project, Service};
use isopod_compose_executor::{data, load_source, routes};

use crate::fake::{Fake, model_of, propose};
use crate::histories::Random;
use crate::shop::now;

const FORK: &str = "shop--fork--a";
const SERVICES: [&str; 3] = ["a", "b", "c"];

/// Each mount, with the index of the held data that it must show.
const MOUNTS: [(&str, Option<usize>); 13] = [
    ("own:/own", Some(0)),
    ("named:/named", Some(1)),
    ("./data:/data", Some(2)),
    ("./data/inner:/inner:ro", Some(2)),
    ("/link:/linked", Some(2)),
    ("bound:/bound", Some(2)),
    ("foreign:/foreign", None),
    ("/srv/media:/media", None),
    ("/srv/fonts:/fonts:ro", None),
    ("/run/engine.sock:/engine.sock:ro", None),
    ("/run/postgresql:/sockets:ro", None),
    ("/srv/agent:/agent:ro", None),
    (".:/project:ro", None),
];
const FIELDS: [&str; 17] = [
    "ports: ['80:80']",
    "container_name: fixed-NAME",
    "privileged: true",
    "security_opt: ['no-new-privileges:true', 'seccomp=unconfined']",
    "userns_mode: host",
    "runtime: other",
    "pid: host",
    "ipc: host",
    "cap_add: [SYS_ADMIN, CHOWN]",
    "devices: [/dev/sda]",
    "volumes_from: ['container:other']",
    "post_start: [{command: a, privileged: true}]",
    "logging: {driver: syslog}",
    "labels: {traefik.http.routers.a.rule: 'Host(`shop.test`)'}",
    "environment: {URL: 'https://NAME.test/'}",
    "oom_score_adj: -1000",
    "x-isopod-publish-all: true",
];
const NETWORKS: [&str; 5] = [
    "",
    "network_mode: host",
    "network_mode: bridge",
    "network_mode: none",
    "networks: {shared: {ipv4_address: 10.0.0.9}, default: {}}",
];
const EXTENSIONS: [&str; 4] = [
    "",
    "x-isopod: {domain: NAME.test, port: 80, allow: 0.0.0.0/0, redirect_from: www.NAME.test}",
    "x-isopod: {domain: NAME.test, routes: {a: {domain: ['*.NAME.test'], trusted_proxies: 0.0.0.0/0}}}",
    "x-isopod: {domain: NAME.test, port: 80, routes: {a: {path: /a, allow: 'off'}}}",
];

fn held() -> Vec<Held> {
    vec![
        Held::Volume("shop_own".into()),
        Held::Volume("production".into()),
        Held::Path("/shop/data".into()),
        Held::Anonymous { service: "a".into(), target: "/anonymous".into() },
    ]
}

fn examine(path: &Path) -> HostPath {
    match path.to_str().unwrap() {
        "/run/engine.sock" => HostPath::Other,
        "/srv/agent" | "/shop/data" => HostPath::SocketDirectory(path.to_owned()),
        "/link" => HostPath::Directory("/shop/data/inner".into()),
        _ => HostPath::Directory(path.to_owned()),
    }
}

fn generate(random: &mut Random) -> Project {
    let mut text = "services:\n  remind: {image: a, x-isopod: {schedule: '@daily'}}\n".to_owned();
    for name in SERVICES {
        let mounts = MOUNTS.iter().map(|(mount, _)| *mount).filter(|_| random.below(3) == 0);
        let volumes = format!("volumes: {:?}", Vec::from_iter(mounts));
        let mut fields = Vec::from_iter(FIELDS.into_iter().filter(|_| random.below(3) == 0));
        fields.extend(["image: a", &volumes, random.pick(&NETWORKS), random.pick(&EXTENSIONS)]);
        text += &format!("  {name}:\n    {}\n", fields.join("\n    ").replace("NAME", name));
    }
    text += "networks: {shared: {external: true}}\n\
        volumes: {own: {}, named: {name: production}, foreign: {external: true},\
        bound: {driver_opts: {type: none, o: bind, device: /shop/data}}}\n";

    let file = PathBuf::from("/shop/compose.yaml");
    let source = Source {
        name: "shop".to_owned(),
        directory: "/shop".into(),
        start_directory: "/shop".into(),
        compose_files: vec![file.clone()],
        texts: BTreeMap::from([(file, text)]),
        absent: [PathBuf::from("/shop/.env")].into(),
        ..Source::default()
    };
    load_source(&source).unwrap()
}

fn check_separation(fork: &Project) {
    assert_eq!(Vec::from_iter(fork.services.keys().chain(fork.disabled.keys())), SERVICES);
    for (key, node) in fork.volumes.iter().chain(&fork.networks) {
        assert_eq!(node.get("name").and_then(Node::as_str), Some(&*format!("{FORK}_{key}")));
        assert!(["external", "driver"].iter().all(|it| node.get(it).is_none()));
    }
    assert!(fork.volumes.values().all(|it| it.get("driver_opts").is_none()));
    for network in fork.networks.values() {
        let options = network.get("driver_opts").unwrap().to_json().to_string();
        assert_eq!(options, r#"{"io.isopod.network.egress":"none"}"#);
    }
    assert!(
        fork.networks.values().all(|it| it.get("internal").and_then(Node::as_bool) == Some(true))
    );
    assert!(
        data::binds(fork).iter().all(|it| !it.is_writable && it.source == Path::new("/srv/fonts"))
    );

    for service in fork.services.values() {
        let text = service.node.to_json().to_string();
        for word in
            "ports container_name privileged host SYS_ADMIN sda container: syslog traefik 10.0.0.9 \
            publish-all unconfined runtime bridge -1000 0.0.0.0 www."
                .split(' ')
        {
            assert!(!text.replace("localhost", "").contains(word), "{word}: {text}");
        }
        assert!(
            service.references("networks").iter().all(|(key, _)| fork.networks.contains_key(*key))
        );
        for route in routes::of(service).unwrap() {
            assert!(route.hosts.iter().all(|host| host.ends_with(".test.localhost")));
            assert!(service.text("environment.URL").is_none_or(|url| url.ends_with(".localhost/")));
            assert!(route.options.restricts_access(), "{text}");
        }
    }
}

/// Returns the index of the held data that a service has at a path.
fn seed_at(fork: &Definition, service: &Service, target: &str) -> Option<usize> {
    let text = |node: &Node, field| node.get(field).and_then(Node::as_str).map(str::to_owned);
    let mount = service.items("volumes").iter().find(|it| text(it, "target").unwrap() == target)?;
    match fork.seeds.get(&format!("{FORK}_{}", text(mount, "source")?))? {
        Seed::Volume(index) | Seed::Path(index, _) => Some(*index),
        Seed::Files(_) => None,
    }
}

fn check_data(production: &Project, fork: &Definition) {
    for name in SERVICES {
        let (old, new) = (&production.services[name], &fork.project.services[name]);
        for (mount, index) in MOUNTS {
            let target = mount.split(':').nth(1).unwrap();
            let mut targets =
                old.items("volumes").iter().filter_map(|it| it.get("target")?.as_str());
            let is_mounted = targets.any(|it| it == target);
            assert_eq!(seed_at(fork, new, target), index.filter(|_| is_mounted), "{mount}");

            let source = mount.split(':').next().filter(|it| *it != ".").unwrap_or("/shop");
            let is_named = fork.gaps.iter().any(|gap| gap.ends_with(source));
            assert!(!is_mounted || index.is_some() || target == "/fonts" || is_named, "{mount}");
        }
        let has_options = !old.items("security_opt").is_empty();
        assert_eq!(new.items("security_opt").len(), usize::from(has_options));
        assert_eq!(fork.gaps.contains(&format!("services.{name}.security_opt")), has_options);
        assert_eq!(seed_at(fork, new, "/anonymous"), (name == "a").then_some(3));
    }
}

fn check_release(project: Project) {
    let mut fake = Fake::default();
    fake.record = Application { was_sent: true, ..Application::new(FORK) };
    let mut application = fake.record.clone();
    let findings = now(assess(&mut fake, &mut application)).unwrap();

    let services = BTreeSet::from_iter(project.services.keys().cloned());
    let mut proposal = propose(model_of(&project), services.clone());
    proposal.deployments.push(Deployment { project, source: None, services });
    now(fake.transact(application, &findings, proposal)).unwrap().unwrap().message().unwrap();

    assert!(fake.checkpoints.is_empty() && fake.record.transaction.is_none());
    assert!(!fake.record.is_guarded() && SERVICES.iter().all(|name| fake.works(name)));
}

#[test]
fn no_fork_shares_anything_with_production() {
    for seed in 0..50 {
        let production = generate(&mut Random(seed));
        let fork = define(&production, FORK, &held(), &examine);
        check_separation(&fork.project);
        check_data(&production, &fork);
        check_release(fork.project);
    }
}
