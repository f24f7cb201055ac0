//! Services of compose files, with a piece of their objects, a warning or an error.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use isopod_compose::{LoadOptions, Source, load};
use isopod_kube_compose::{Application, Target, convert};
use serde_json::{Value, json};

struct Text(String);

impl Source for Text {
    fn read(&self, _: &Path) -> std::io::Result<String> {
        Ok(self.0.clone())
    }

    fn exists(&self, path: &Path) -> bool {
        path.ends_with("compose.yaml")
    }

    fn variable(&self, _: &str) -> Option<String> {
        None
    }

    fn variables(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }
}

/// Returns the objects and warnings of a service with these fields as one text, or the error.
fn outcome(fields: &str, local_node: Option<&str>) -> Result<String> {
    outcome_with("", fields, local_node)
}

/// Like [`outcome`], with a further line at the top level.
fn outcome_with(top: &str, fields: &str, local_node: Option<&str>) -> Result<String> {
    let directory = tempfile::tempdir()?;
    let root = directory.path();
    for name in ["conf", "kept", "linked"] {
        std::fs::create_dir(root.join(name))?;
    }
    std::fs::write(root.join("conf/a"), "text")?;
    std::fs::write(root.join("kept/.gitkeep"), "")?;
    std::fs::write(root.join("large"), vec![0; 2 << 20])?;
    std::os::unix::fs::symlink("../conf/a", root.join("linked/link"))?;
    let text = format!(
        "{top}services: {{web: {{image: bb, {fields}}}}}
volumes: {{data: {{}}, old: {{external: true}}, nas: {{driver_opts: {{type: nfs}}}}}}
secrets: {{kept: {{external: true}}, unset: {{environment: NONE}}}}"
    );
    let (files, name) = (vec![root.join("compose.yaml")], Some("shop".into()));
    let (project, _) = load(
        &Text(text),
        &LoadOptions { directory: root.into(), files, name, ..LoadOptions::default() },
    )?;
    let mut target = Target::new("shop");
    target.local_node = local_node.map(str::to_owned);
    Ok(match convert(&project, &target) {
        Err(error) => error.to_string(),
        Ok(all) => {
            let objects =
                all.claims.values().chain(&all.services[0].objects).map(ToString::to_string);
            let lines = objects.chain(all.warnings.iter().map(ToString::to_string));
            format!("{}\n{:?}", Vec::from_iter(lines).join("\n"), all.external)
        }
    })
}

#[test]
fn fields_are_converted_named_or_refused() -> Result<()> {
    for (fields, expected) in [
        ("restart: 'no'", r#""kind":"Job""#),
        ("restart: 'no', ports: [80]", "services.web.restart does not carry over"),
        ("restart: on-failure, ports: [80]", r#""kind":"Deployment""#),
        ("restart: on-failure, x-isopod: {domain: a.test, port: 81}", r#""kind":"Deployment""#),
        ("volumes: ['./new:/a', './new/sub:/b:ro']", "shares nothing with"),
        ("deploy: {mode: global}", r#""kind":"DaemonSet""#),
        ("deploy: {replicas: 4, update_config: {parallelism: 2}}", r#""maxUnavailable":2"#),
        (
            "deploy: {update_config: {failure_action: continue}}",
            "deploy.update_config.failure_action does not carry over",
        ),
        (
            "deploy: {placement: {constraints: [node.size==1]}}",
            "cannot run on a cluster: nodes have no attribute",
        ),
        ("entrypoint: [], command: [a, b]", r#""command":["a","b"]"#),
        ("pre_start: [{command: a b}]", r#""initContainers":[{"args":["a","b"],"image":"bb""#),
        ("pre_start: [{user: app}]", r#""isopod.io/user.web-init-0":"app""#),
        ("pre_start: [{image: x}], scale: 2", "services.web.pre_start runs in every pod"),
        ("cpuset: '0'", "compose.yaml:1: services.web.cpuset does not carry over"),
        ("ulimits: {nofile: 99}", "isopod.io/ulimits"),
        ("ulimits: {rtprio: 99}", "ulimits.rtprio does not carry over"),
        ("ulimits: {nofile: {soft: -1, hard: 9}}", "the soft limit exceeds the hard one"),
        ("ulimits: {files: 9}", "there is no such limit"),
        ("pids_limit: 7", r#""isopod.io/pids-limit":"7""#),
        ("deploy: {resources: {limits: {pids: 8}}}", r#""isopod.io/pids-limit":"8""#),
        ("extra_hosts: ['machine:host-gateway']", r#""isopod.io/host-gateway":"machine""#),
        ("platform: linux/aarch64/v8", r#""values":["arm64"]"#),
        ("platform: windows/amd64", "the nodes run Linux"),
        ("labels: {isopod.io/singleton: 'yes'}", "must be true or false"),
        ("labels: {isopod.io/singleton: true}, scale: 2", "allows only one replica"),
        ("security_opt: ['no-new-privileges=1']", r#""allowPrivilegeEscalation":false"#),
        ("security_opt: ['no-new-privileges=maybe']", "security_opt does not carry over"),
        ("runtime: runsc", "services.web.runtime: cannot run on a cluster"),
        ("pid: 'container:x'", "services.web.pid: cannot run on a cluster"),
        ("network_mode: none", r#""policyTypes":["Ingress","Egress"]"#),
        ("ports: ['127.0.0.1:81:80']", r#""hostIP":"127.0.0.1""#),
        ("ports: ['81:80/udp']", r#""port":81,"protocol":"UDP","targetPort":80"#),
        ("x-isopod: {domain: [A.test], port: 81}", r#"{"host":"a.test","http""#),
        ("x-isopod: {domain: a.test}, expose: [81]", r#""port":80,"targetPort":81"#),
        ("x-isopod: {domain: a.test}, ports: ['82:81']", r#""proxy.isopod.io/tls":"auto""#),
        (
            "x-isopod: {domain: a.test, port: 81, max_body: 1m}",
            r#""proxy.isopod.io/max-body":"1m""#,
        ),
        (
            "x-isopod: {domain: a.test}, expose: [81, 82]",
            "x-isopod: cannot run on a cluster: it needs a port",
        ),
        (
            "x-isopod: {domain: a.test, port: 81, alow: '::1'}",
            "x-isopod.alow: cannot run on a cluster",
        ),
        (
            "x-isopod: {domain: a.test, port: 81, routes: {admin: {path: /admin, allow: '::1'}}}",
            r#""name":"web--admin--proxy""#,
        ),
        (
            "x-isopod: {domain: a.test, port: 81, redirect_from: www.a.test}",
            r#""proxy.isopod.io/redirect-to":"a.test""#,
        ),
        (
            "x-isopod: {domain: a.test, port: 81, certificate: /a.pem}",
            r#""tls":[{"hosts":["a.test"],"secretName":"web--proxy--tls"}]"#,
        ),
        (
            "x-isopod: {domain: a.test, port: 81, certificate: /etc/passwd}",
            "cannot use /etc/passwd: it holds no PEM certificate",
        ),
        (
            "x-isopod: {domain: a.test, port: 81, forward_auth: 'http://web:90/check?a'}",
            r#""proxy.isopod.io/forward-auth":"http://web---auth--proxy/check?a""#,
        ),
        (
            "x-isopod: {domain: a.test, port: 81, forward_auth: 'http://web:90'}",
            r#""port":80,"targetPort":90"#,
        ),
        (
            "x-isopod: {domain: a.test, port: 81, forward_auth: 'http://sso/'}",
            "sso is no service of the project",
        ),
        (
            "x-isopod: {domain: a.test, allow: '::1'}, ports: ['82:81']",
            "services.web.ports publishes port 81, which bypasses the guards",
        ),
        ("volumes: ['data:/d']", r#""storage":"10Gi""#),
        (
            "volumes: ['old:/d'], secrets: [kept]",
            r#"[("PersistentVolumeClaim", "old"), ("Secret", "kept")]"#,
        ),
        ("volumes: ['nas:/d']", "create a claim for the nfs volume nas"),
        ("volumes: ['./conf:/c:ro']", r#""data":{"file-0":"dGV4dA=="}"#),
        ("volumes: ['./conf:/c:ro']", "becomes a copy, which only the next `up` updates"),
        ("volumes: ['./conf:/c']", "becomes a read-only copy"),
        ("volumes: [/d]", r#""isopod.io/anonymous-volume":"web:/d""#),
        ("volumes: [/d], scale: 2", "anonymous volume at /d, which starts afresh"),
        ("volumes: ['./missing:/c']", "has no files, and becomes the volume"),
        ("volumes: ['./conf/a/below:/c:ro']", "cannot be copied: Not a directory"),
        ("volumes: ['./large:/c:ro']", "it has more than 1 MiB"),
        ("volumes: ['./linked:/c:ro']", "link is a symbolic link"),
        ("volumes: ['/etc/passwd:/c:ro']", r#""hostPath":{"path":"/etc/passwd"}"#),
        ("tmpfs: '/t:size=1m,mode=700,rw,uid=5'", "a pod mounts /t without mode=700,uid=5"),
        ("tmpfs: '/t:size=50%'", "a pod mounts /t without size=50%"),
        ("tmpfs: '/t:ro'", r#""readOnly":true"#),
        (
            "volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 0o700}}]",
            "services.web.volumes[0].tmpfs.mode does not carry over",
        ),
        (
            "volumes: [{type: bind, source: /etc, target: /e, bind: {recursive: disabled}}]",
            "services.web.volumes[0].bind.recursive does not carry over",
        ),
        ("secrets: [unset]", r#"the variable "NONE" is not set"#),
    ] {
        let found = outcome(fields, None)?;
        assert!(found.contains(expected), "{fields}: no {expected} in\n{found}");
    }
    Ok(())
}

#[test]
fn only_what_needs_this_machine_is_bound_to_it() -> Result<()> {
    for (fields, is_bound) in [
        ("volumes: ['./conf:/c:ro']", false),
        ("volumes: ['/etc/passwd:/c']", false),
        ("ports: ['81:80']", false),
        ("volumes: ['./conf:/c']", true),
        ("volumes: ['./conf:/c:ro', '/tmp/elsewhere:/e']", false),
        ("volumes: ['./large:/c:ro']", true),
        ("volumes: ['/srv/media:/c']", true),
        ("ports: ['127.0.0.1:81:80']", true),
    ] {
        assert_eq!(
            outcome(fields, Some("here"))?.contains(r#""values":["here"]"#),
            is_bound,
            "{fields}"
        );
    }
    Ok(())
}

fn converted(text: &str, prepare: impl FnOnce(&mut Target)) -> Result<Application> {
    let directory = tempfile::tempdir()?;
    let root = directory.path();
    std::fs::create_dir_all(root.join("certs/live"))?;
    std::fs::write(root.join("certs/live/site"), "old")?;

    let options = LoadOptions {
        directory: root.into(),
        files: vec![root.join("compose.yaml")],
        name: Some("shop".into()),
        ..LoadOptions::default()
    };
    let (project, _) = load(&Text(text.to_owned()), &options)?;
    let mut target = Target::new("shop");
    prepare(&mut target);
    Ok(convert(&project, &target)?)
}

/// Returns the objects of a service as one text.
fn objects_of(application: &Application, service: &str) -> String {
    let component = application.services.iter().find(|component| component.name == service);
    json!(component.map(|component| &component.objects)).to_string()
}

#[test]
fn only_external_and_named_networks_span_projects() -> Result<()> {
    for (network, shared_as) in [
        ("{}", None),
        ("{name: shop_back}", None),
        ("{external: true}", Some("back")),
        ("{name: data}", Some("data")),
    ] {
        let file = format!(
            "{{services: {{a: {{image: i, networks: [back]}}}}, networks: {{back: {network}}}}}"
        );
        let objects = objects_of(&converted(&file, |_| {})?, "a");
        assert_eq!(objects.contains("namespaceSelector"), shared_as.is_some(), "{objects}");
        assert!(
            shared_as.is_none_or(|it| objects.contains(&format!(" a.{it}.kube-public."))),
            "{objects}"
        );
    }
    Ok(())
}

#[test]
fn a_volume_is_identified_by_its_name() -> Result<()> {
    // The volume `v`, other volumes, an existing claim with its recorded name, and the claim of `v`.
    for (definition, others, existing, expected) in [
        ("{}", "", None, "v"),
        ("{name: ledger}", "", None, "ledger"),
        ("{name: shop_data}", "", Some(("data", None)), "data"),
        ("{name: ledger}", "", Some(("v", None)), "v"),
        ("{name: ledger}", "", Some(("data", Some("ledger"))), "data"),
        ("{name: ledger}", "", Some(("v", Some("shop_v"))), "ledger"),
        ("{}", "", Some(("v", Some("ledger"))), "shop-v-"),
        ("{name: data}", "data: {}", None, "data-"),
        ("{name: data}", "data: {name: x}", Some(("data", None)), "data-"),
    ] {
        // The loader drops a volume that no service uses.
        let more = if others.is_empty() { "" } else { "'data:/e'" };
        let text = format!(
            "{{services: {{db: {{image: bb, volumes: ['v:/d', {more}]}}}}, volumes: {{v: {definition}, {others}}}}}"
        );
        let existing = existing
            .map(|(claim, name): (&str, Option<&str>)| (claim.into(), name.map(Into::into)));
        let application = converted(&text, |target| target.claims.extend(existing))?;

        // A name that ends with a dash stands for one with a digest.
        let objects = &application.services[0].objects;
        let volume = &objects[objects.len() - 1]["spec"]["template"]["spec"]["volumes"][0];
        let name = volume["persistentVolumeClaim"]["claimName"].as_str().unwrap_or_default();
        let stem =
            if expected.ends_with('-') { &name[..name.len().saturating_sub(6)] } else { name };
        assert_eq!(stem, expected, "{text}");
    }
    Ok(())
}

#[test]
fn two_keys_with_one_name_keep_the_claims_that_they_have() -> Result<()> {
    let text = "{services: {db: {image: bb, volumes: ['a:/a', 'b:/b']}}, \
                volumes: {a: {name: same}, b: {name: same}}}";
    for recorded in [None, Some("same")] {
        let existing = ["a", "b"].map(|claim| (claim.to_owned(), recorded.map(str::to_owned)));
        let application = converted(text, |target| target.claims.extend(existing.clone()))?;
        assert_eq!(Vec::from_iter(application.claims.keys()), ["a", "b"], "{recorded:?}");
    }
    Ok(())
}

#[test]
fn an_images_volume_gets_a_claim_unless_something_is_mounted_there() -> Result<()> {
    let config = json!({"Volumes": {"/var/db/": {}}});
    for (fields, claims) in
        [("", 1), ("tmpfs: /var/db", 0), ("volumes: [/var/db]", 1), ("scale: 2", 0)]
    {
        let text = format!("services: {{db: {{image: bb, {fields}}}}}");
        let known =
            converted(&text, |it| it.image_configs.extend([("db".into(), config.clone())]))?;
        assert_eq!(known.claims.len(), claims, "{fields}");
        assert_eq!(objects_of(&known, "db").matches("mountPath").count(), 1, "{fields}");

        // The next `up` may run on a machine that lacks the image.
        let paths = vec!["/var/db/".to_owned()];
        let remembered = converted(&text, |it| it.image_volumes.extend([("db".into(), paths)]))?;
        assert_eq!(objects_of(&remembered, "db"), objects_of(&known, "db"), "{fields}");
    }
    Ok(())
}

#[test]
fn a_path_that_another_service_writes_is_never_copied() -> Result<()> {
    for (written, read, is_live) in [
        ("./certs:/c", "./certs", true),
        ("./certs:/c", "./certs/live/site", true),
        ("./certs/live:/c", "./certs", true),
        ("./certs:/c:ro", "./certs", false),
        ("./certs-old:/c", "./certs", false),
    ] {
        let text = format!(
            "services: {{a: {{image: bb, volumes: ['{written}']}}, b: {{image: bb, volumes: ['{read}:/c:ro']}}}}"
        );
        let application = converted(&text, |target| target.local_node = Some("here".into()))?;
        assert_eq!(objects_of(&application, "b").contains("hostPath"), is_live, "{text}");
    }
    Ok(())
}

#[test]
fn only_a_service_without_a_policy_that_is_no_server_runs_once() -> Result<()> {
    for (fields, runs_once) in [("", true), ("restart: always", false), ("expose: [80]", false)] {
        assert_eq!(outcome(fields, None)?.contains("isopod.io/run-once"), runs_once, "{fields}");
    }
    Ok(())
}

#[test]
fn an_unhealthy_service_keeps_its_port_unless_another_pod_can_serve() -> Result<()> {
    for (deploy, stays_open) in
        [("{}", true), ("{replicas: 2}", false), ("{update_config: {order: start-first}}", false)]
    {
        let fields = format!("ports: ['81:80'], healthcheck: {{test: x}}, deploy: {deploy}");
        let found = outcome(&fields, None)?;
        let balancer = found.lines().find(|line| line.contains("LoadBalancer")).unwrap_or_default();
        assert_eq!(balancer.contains("publishNotReadyAddresses"), stays_open, "{deploy}");
    }
    Ok(())
}

#[test]
fn an_unready_release_is_not_behind_the_name_of_a_service_that_starts_first() -> Result<()> {
    for (deploy, is_published) in [
        ("{}", true),
        ("{update_config: {order: start-first}}", false),
        ("{update_config: {order: start-first}, endpoint_mode: dnsrr}", false),
    ] {
        let file =
            format!("services: {{a: {{image: i, healthcheck: {{test: x}}, deploy: {deploy}}}}}");
        let objects = objects_of(&converted(&file, |_| {})?, "a");
        assert_eq!(objects.contains("publishNotReadyAddresses"), is_published, "{deploy}");
    }
    Ok(())
}

#[test]
fn two_releases_share_a_volume_only_on_request() -> Result<()> {
    for (mount, config, replicas, strategy) in [
        ("v:/v", "", 1, "Recreate"),
        ("/srv/v:/v", "", 1, "Recreate"),
        ("v:/v:ro", "", 1, "RollingUpdate"),
        ("v:/v", "x-share-volumes: true", 1, "RollingUpdate"),
        ("v:/v", "", 2, "RollingUpdate"),
    ] {
        let deploy =
            format!("{{replicas: {replicas}, update_config: {{order: start-first, {config}}}}}");
        let service =
            format!("{{image: i, restart: always, volumes: ['{mount}'], deploy: {deploy}}}");
        let file = format!("{{services: {{a: {service}}}, volumes: {{v: {{}}}}}}");
        let application = converted(&file, |target| target.guards_updates = true)?;
        assert!(objects_of(&application, "a").contains(strategy), "{service}");
    }
    Ok(())
}

#[test]
fn the_bind_mounts_of_a_moved_project_stay_on_its_node() -> Result<()> {
    for (mount, is_pinned) in [
        ("./certs:/m", true),
        ("./missing:/m:ro", true),
        ("/srv/data:/m", true),
        ("/etc/shop:/m:ro", true),
        ("./certs:/m:ro", false),
        ("/etc/localtime:/m:ro", false),
    ] {
        let file = format!("services: {{a: {{image: i, volumes: ['{mount}']}}}}");
        let application = converted(&file, |target| target.data_node = Some("origin".into()))?;
        let objects = objects_of(&application, "a");
        assert_eq!(objects.contains("origin"), is_pinned, "{mount}");
        assert!(objects.contains("hostPath") || !is_pinned, "{mount}");
    }
    Ok(())
}

/// Another template would replace a service's pods at the first `up` after an upgrade, and another
/// digest in a name would run a Job again.
#[test]
fn the_objects_are_those_of_the_last_release() -> Result<()> {
    let application = converted(include_str!("released/compose.yaml"), |_| {})?;
    let of_services = application.services.iter().flat_map(|component| &component.objects);
    let objects = Vec::from_iter(application.claims.values().chain(of_services));

    let released: Vec<Value> = serde_json::from_str(include_str!("released/objects.json"))?;
    assert_eq!(objects.len(), released.len());
    for (object, released) in objects.into_iter().zip(&released) {
        assert_eq!(object, released);
    }
    Ok(())
}

/// Returns the warnings about a project of one service, or the error.
fn complaints(fields: &str, definitions: &str) -> Vec<String> {
    let text = format!("{{services: {{web: {{image: bb, {fields}}}}}, {definitions}}}");
    match converted(&text, |_| {}) {
        Ok(application) => application.warnings.into_iter().map(|it| it.message).collect(),
        Err(error) => vec![error.to_string()],
    }
}

#[test]
fn a_field_of_a_service_is_never_dropped_in_silence() {
    for (fields, expected) in [
        ("pull_policy: daily", "pull_policy does not carry over"),
        ("ipc: none", "ipc does not carry over"),
        ("network_mode: other", "network_mode does not carry over"),
        ("network_mode: host, ports: [80]", "ports does not carry over"),
        ("networks: {default: {priority: 1}}", "default.priority does not carry over"),
        ("networks: {default: {gw_priority: 1}}", "default.gw_priority does not carry over"),
        ("dns: [resolver]", "is not an IP address"),
        ("dns_search: .", "dns_search does not carry over"),
        ("mem_limit: 8m, mem_reservation: 9m", "mem_reservation exceeds the limit"),
        ("cpus: 1, deploy: {resources: {reservations: {cpus: 2}}}", "reservations exceeds"),
        ("deploy: {endpoint_mode: round}", "expected vip or dnsrr"),
        ("deploy: {update_config: {order: first}}", "expected start-first or stop-first"),
        (
            "deploy: {update_config: {delay: soon}}",
            "delay does not carry over: expected a duration",
        ),
        ("deploy: {update_config: {parallelism: -1}}", "expected a count"),
        ("deploy: {placement: {max_replicas_per_node: one}}", "expected an integer"),
        ("deploy: {placement: {constraint: [a]}}", "constraint does not carry over"),
        ("deploy: {placement: {constraints: node.role==manager}}", "constraints: expected a list"),
        ("deploy: {placement: {constraints: [{a: b}]}}", "constraints[0]: expected a string"),
        ("ports: [{target: 80, host_ip: localhost}]", "cannot run on a cluster: its host_ip"),
        ("ports: [{target: 80, published: http}]", "published does not carry over"),
        ("volumes: ['/etc:/e:rshared']", "propagation does not carry over"),
        ("volumes: [{type: volume, target: /v, volume: {labels: [a]}}]", "labels does not carry"),
        ("volumes: [{type: volume, target: /v, volume: {subpath: a}}]", "subpath does not carry"),
    ] {
        let found = complaints(fields, "");
        assert!(found.iter().any(|text| text.contains(expected)), "{fields}: {found:?}");
    }

    let harmless = "pull_policy: always, ipc: private, network_mode: bridge, mem_limit: -1, \
        deploy: {endpoint_mode: vip, update_config: {delay: 0, parallelism: '2', x-note: 1}}";
    let empty = ["deploy: {placement: []}", "deploy: {placement: {constraints: ''}}"];
    for fields in empty.into_iter().chain([harmless]) {
        assert_eq!(complaints(fields, ""), [""; 0], "{fields}");
    }
}

#[test]
fn a_field_of_a_definition_is_never_dropped_in_silence() {
    let option = |text: &str| format!("driver_opts: {{com.docker.network.bridge.{text}}}");
    for (section, definition, expected) in [
        ("networks", "driver_opts: {encrypted: ''}", "cannot run on a cluster: it has the option"),
        ("networks", &option("enable_icc: 'false'"), "cannot run on a cluster"),
        ("networks", &option("host_binding_ipv4: 127.0.0.1"), "cannot run on a cluster"),
        ("networks", "driver_opts: {mtu: 1400}", "its option mtu has no effect on pods"),
        ("networks", "enable_ipv6: true", "networks.it.enable_ipv6 does not carry over"),
        ("networks", "enable_ipv4: false", "its enable_ipv4 has no effect"),
        ("networks", "ipam: {driver: other}", "its IPAM driver has no effect"),
        ("networks", "ipam: {driver: default, options: {a: b}}", "ipam.options does not carry"),
        ("networks", "labels: [a]", "networks.it.labels does not carry over"),
        ("volumes", "labels: [a]", "volumes.it.labels does not carry over"),
        ("volumes", "driver_opts: {size: 1g}", "has no option size"),
        ("volumes", "driver_opts: {o: 'bind,ro', device: /etc}", "the volume it without ro"),
        ("volumes", "driver_opts: {type: nfs, o: addr=bind.test}", "a claim for the nfs volume"),
        ("secrets", "content: a, labels: [a]", "secrets.it.labels does not carry over"),
        ("secrets", "external: true, template_driver: golang", "template_driver does not carry"),
    ] {
        let entry = if section == "volumes" { "'it:/v'" } else { "it" };
        let fields = format!("ports: [80], scale: 2, {section}: [{entry}]");
        let found = complaints(&fields, &format!("{section}: {{it: {{{definition}}}}}"));
        assert!(found.first().is_some_and(|it| it.contains(expected)), "{definition}: {found:?}");
    }

    for harmless in ["enable_icc: 'false'", "enable_icc: 'true'", "host_binding_ipv4: '::'"] {
        let definitions = format!("networks: {{it: {{{}}}}}", option(harmless));
        assert_eq!(complaints("ports: [80], networks: [it]", &definitions), [""; 0], "{harmless}");
    }

    let found = complaints("secrets: [{source: s, mode: 0o4755}]", "secrets: {s: {content: a}}");
    assert!(found[0].contains("secrets[0].mode does not carry over"), "{found:?}");
}

#[test]
fn two_copies_cover_all_data_or_are_refused() -> Result<()> {
    let replicated = r#""storageClassName":"replicated""#;
    for (copies, volumes, expected) in [
        ("2", "data:/d", replicated),
        ("'2'", "/anonymous", replicated),
        ("2", "./new:/d", replicated),
        ("1", "./new:/d", "hostPath"),
        ("2", "./conf:/d:ro", "becomes a copy"),
        ("2", "./conf:/d", "its files would not be copied"),
        ("2", "./new:/d, ./new/part:/e:ro", r#""subPath":"part""#),
        ("2", "./conf/a/below:/d", "cannot have two copies: Not a directory"),
        ("2", ".:/d", "the whole project is mounted"),
        ("2", "/etc/letsencrypt:/d", "it is outside the project"),
        ("2", "/srv/data:/d", "it is outside the project"),
        ("2", "./large:/d:ro", "could not follow a second copy"),
        ("2", "old:/d", "gets no second copy"),
        ("3", "data:/d", "expected 1 or 2"),
    ] {
        let top = format!("x-isopod: {{copies: {copies}}}\n");
        let text = outcome_with(&top, &format!("volumes: [{volumes}]"), Some("a"))?;
        assert!(text.contains(expected), "{copies} {volumes}: {text}");
    }
    Ok(())
}

#[test]
fn a_directory_above_a_claim_does_not_start_empty() {
    let text = "{x-isopod: {copies: 2}, services: {a: {image: i, volumes: ['./data:/srv']}}}";
    let claim = isopod_kube_compose::claim_of_path(Path::new("data/db"));
    let result = converted(text, |target| {
        target.claims.insert(claim.clone(), None);
        target.replaced_paths.insert("/old/data/db".into(), claim.clone());
    });
    assert!(result.is_err_and(|error| error.to_string().contains(&claim)));
}

#[test]
fn the_copy_of_a_sent_directory_needs_no_warning() -> Result<()> {
    let text = "services: {a: {image: i, restart: always, volumes: ['./certs:/c:ro']}}";
    for has_sent_files in [false, true] {
        let application = converted(text, |target| target.has_sent_files = has_sent_files)?;
        let warns = application.warnings.iter().any(|it| it.message.contains("becomes a copy"));
        assert_eq!(warns, !has_sent_files);
    }
    Ok(())
}

#[test]
fn the_reader_of_an_empty_directory_gets_its_writers_volume() -> Result<()> {
    assert!(!outcome("volumes: ['./kept:/a', './kept:/b:ro']", None)?.contains("becomes a copy"));
    Ok(())
}

#[test]
fn volumes_from_follows_a_chain() -> Result<()> {
    let text = "{volumes: {data: {}}, services: {base: {image: i, volumes: ['data:/data']}, \
        middle: {image: i, volumes_from: [base]}, web: {image: i, volumes_from: [middle]}}}";
    for service in converted(text, |_| {})?.services {
        assert!(json!(service.objects).to_string().contains(r#""mountPath":"/data""#));
    }
    Ok(())
}

#[test]
fn only_a_port_on_loopback_follows_a_second_copy() {
    let convert = |port: &str| {
        let text = format!(
            "{{x-isopod: {{copies: 2}}, services: {{a: {{image: i, ports: ['{port}']}}}}}}"
        );
        converted(&text, |target| target.local_node = Some("here".into()))
    };
    for port in ["127.0.0.1:5432:5432", "[::1]:5432:5432"] {
        let warnings = convert(port).unwrap().warnings;
        assert!(warnings.iter().any(|it| it.message.contains("node that runs the pod")), "{port}");
    }

    let error = convert("192.0.2.7:5432:5432").err().unwrap().to_string();
    assert!(error.contains("ports") && error.contains("192.0.2.7"), "{error}");
}

#[test]
fn an_internal_network_opens_no_destination() -> Result<()> {
    let top = "networks:
  default: {internal: true, driver_opts: {io.isopod.network.egress: '192.0.2.1:25'}}
  reach: {driver_opts: {io.isopod.network.egress: '192.0.2.2:443'}}
";
    let objects = outcome_with(top, "networks: [default, reach]", None)?;
    assert!(objects.contains("192.0.2.2/32") && !objects.contains("192.0.2.1/32"), "{objects}");
    Ok(())
}
