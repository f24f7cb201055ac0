//! Breakages of a compose project, each as a change to its healthy containers.

use isopod_base::times::Timestamp;
use isopod_diagnosis::{HopState, Listeners, Observation, Usage};
use serde_json::{Value, json};

use crate::Entrance;
use crate::container::Container;

/// The services `web` and `db`.
struct Shop {
    web: Container,
    db: Container,
}

type Change = fn(&mut Shop);

fn now() -> Timestamp {
    Timestamp::parse("2026-01-01T00:10:00Z").expect("a time")
}

fn listening(socket: &str) -> Option<Listeners> {
    Some(Listeners(vec![socket.parse().expect("an address")]))
}

fn service(name: &str, outside: u16, inside: u16) -> Container {
    let ports =
        json!({format!("{inside}/tcp"): [{"HostIp": "0.0.0.0", "HostPort": outside.to_string()}]});
    let inspect = json!({
        "Id": name, "Name": format!("/shop-{name}-1"),
        "State": {"Status": "running", "StartedAt": "2026-01-01T00:00:00Z"},
        "Config": {"Labels": {crate::PROJECT_LABEL: "shop", crate::SERVICE_LABEL: name},
            "Healthcheck": {"Test": ["CMD-SHELL", "test -e /ready"]}},
        "HostConfig": {"Memory": 8 << 20, "PortBindings": ports},
        "Mounts": [{"Type": "volume", "Name": "files", "Destination": "/data", "RW": true}],
        "NetworkSettings": {"Ports": ports, "Networks": {"shop_default": {"Aliases": [name]}}},
    });
    let seen = Observation {
        listeners: listening(&format!("0.0.0.0:{inside}")),
        ..Observation::default()
    };
    Container {
        inspect: serde_json::from_value(inspect).expect("a container"),
        seen,
        ..Container::default()
    }
}

impl Shop {
    fn changed(change: Change) -> [Container; 2] {
        let mut shop = Self { web: service("web", 8080, 80), db: service("db", 15432, 5432) };
        shop.connect("postgres://me:hunter2@db/shop");
        change(&mut shop);
        [shop.web, shop.db]
    }

    fn connect(&mut self, url: &str) {
        self.web.inspect.config.env = vec![format!("DATABASE={url}")];
    }

    fn state(&mut self, state: Value) {
        self.web.inspect.state = serde_json::from_value(state).expect("a state");
    }

    fn exit_cleanly(&mut self, time: &str) {
        self.web.inspect.state.status = "exited".into();
        self.web.inspect.state.finished_at = time.into();
    }

    fn crash(&mut self, line: &str) {
        self.state(json!({"Status": "exited", "ExitCode": 1}));
        self.web.seen = Observation { log: vec![line.to_owned()], ..Observation::default() };
        self.web.recent_log = vec![line.to_owned()];
    }

    /// Replaces `db`, whose address changes from 10.0.0.3 to 10.0.0.4, and logs a line in `web`.
    fn replace_db(&mut self, line: &str) {
        for (container, address) in [(&mut self.web, "10.0.0.2"), (&mut self.db, "10.0.0.4")] {
            for endpoint in container.inspect.network_settings.networks.values_mut() {
                endpoint.ip_address = address.into();
                endpoint.ip_prefix_len = 24;
                endpoint.gateway = "10.0.0.1".into();
            }
        }
        self.db.inspect.state.started_at = "2026-01-01T00:05:00Z".into();
        self.web.recent_log = vec![line.to_owned()];
    }

    /// Logs a line in `web` while its site fails. `db` has the address 10.0.0.4.
    fn fail_request(&mut self, line: &str) {
        self.replace_db(line);
        self.web.site_log = line.to_owned().into();
    }

    fn stop_server(&mut self) {
        self.exit_cleanly("2026-01-01T00:09:00Z");
        self.web.inspect.host_config.restart_policy.name = "unless-stopped".into();
    }

    fn refuse_login(&mut self, setting: &str) {
        self.db.inspect.config.env = vec![setting.to_owned()];
        self.web.recent_log = vec![r#"password authentication failed for user "me""#.into()];
    }

    /// Makes `db` a migration that `web` waits for, and that has never run.
    fn skip_migration(&mut self) {
        let entry = "db:service_completed_successfully:false".to_owned();
        self.web.inspect.config.labels.insert("com.docker.compose.depends_on".into(), entry);
        self.db.inspect.state.status = "created".into();
    }
}

fn explain(change: Change) -> String {
    let all = Shop::changed(change);
    let problems = all[0].diagnose(&all, now()).problems;
    problems.iter().fold(String::new(), |text, it| format!("{text}{}. {}\n", it.problem, it.advice))
}

#[test]
fn each_breakage_has_its_cause() {
    let cases: &[(Change, &str)] = &[
        (|it| it.state(json!({"Status": "restarting", "ExitCode": 255})), "it waits to be started"),
        (
            |it| {
                it.state(json!({"Status": "restarting"}));
                it.web.inspect.restart_count = 2;
            },
            "(restarts: 2): it exited with code 0",
        ),
        (|it| it.stop_server(), "the rest of its project runs. Run `isopod start shop-web-1`"),
        (|it| it.state(json!({"Status": "exited", "ExitCode": 127})), "not found"),
        (|it| it.state(json!({"Status": "exited", "ExitCode": 137})), "SIGKILL"),
        (
            |it| it.state(json!({"Status": "exited", "ExitCode": 137, "OOMKilled": true})),
            "limit of 8MiB",
        ),
        (|it| it.web.inspect.state.oom_killed = true, "one of its processes"),
        (
            |it| {
                it.state(json!({"Status": "running", "StartedAt": "2026-01-01T00:09:50Z"}));
                it.web.inspect.restart_count = 9;
            },
            "restart loop",
        ),
        (
            |it| {
                it.state(json!({"Status": "running", "Health": {"Status": "unhealthy", "FailingStreak": 4,
                "Log": [{"ExitCode": 7, "Output": "trying\nrefused\n"}]}}))
            },
            "4 times in a row, last with code 7: refused. Run the check yourself: `isopod exec shop-web-1 sh -c 'test -e /ready'`",
        ),
        (|it| it.web.seen.listeners = listening("127.0.0.1:80"), "listens only on 127.0.0.1:80"),
        (
            |it| it.web.seen.listeners = listening("[::]:3000"),
            "8080 leads to port 80, but the container listens on 3000",
        ),
        (|it| it.exit_cleanly("2026-01-01T00:00:01Z"), "in the foreground"),
        (|it| it.crash("exec /app: exec format error"), "another architecture"),
        (
            |it| {
                it.state(json!({"Status": "created", "Error": "exec /run.sh: no such file"}));
                it.web.script = Some(("/run.sh".into(), "#!/bin/sh\r".into()));
            },
            "/run.sh has Windows line endings",
        ),
        (
            |it| {
                it.crash("exec /run.sh: no such file or directory");
                it.web.script = Some(("/run.sh".into(), "#! /bin/bash -e".into()));
            },
            "/run.sh needs /bin/bash, which the image lacks",
        ),
        (|it| it.crash("database files are incompatible with server"), "Keep the old volume"),
        (|it| it.crash("/dev/shm/a: No space left on device"), "Raise --shm-size"),
        (|it| it.crash("write: No space left on device"), "files at /data ran out of space"),
        (|it| it.refuse_login("POSTGRES_PASSWORD=hunter2"), "only when the volume is first"),
        (|it| it.refuse_login("POSTGRES_PASSWORD_FILE=/p"), "only when the volume is first"),
        (|it| it.refuse_login("POSTGRES_PASSWORD=hunter22"), "none of its variables has the value"),
        (
            |it| it.replace_db("dial tcp 10.0.0.3:5432: no route to host"),
            "10.0.0.3, an address from before shop-db-1 started. Run `isopod restart shop-web-1`",
        ),
        (
            |it| {
                it.skip_migration();
                it.state(json!({"Status": "created"}));
            },
            "db, which has not been started",
        ),
        (
            |it| {
                it.fail_request(
                    r#"failed while connecting to upstream, upstream: "http://10.0.0.4:8080/""#,
                )
            },
            "it connects to db:8080, but shop-db-1 listens on 5432",
        ),
        (
            |it| {
                it.fail_request(
                    "connect() to unix:/run/a.sock failed (2: No such file or directory)",
                )
            },
            "/run/a.sock, which does not exist in it. Each container has its own files",
        ),
        (|it| it.fail_request("DENIED Redis is running in protected mode"), "--requirepass"),
        (|it| it.fail_request("NOAUTH Authentication required."), "it sends none"),
        (|it| it.fail_request("[1] [CRITICAL] WORKER TIMEOUT (pid:14)"), "outlasts the timeout"),
        (|it| it.fail_request(r#"directory index of "/srv/" is forbidden"#), "no index file"),
        (
            |it| {
                it.fail_request("10.0.0.3:5432: no route to host");
                it.db.inspect.state.status = "exited".into();
                let entry = "db:service_started:false".to_owned();
                it.web.inspect.config.labels.insert("com.docker.compose.depends_on".into(), entry);
            },
            "db, on which it depends, has exited with code 0",
        ),
        (|it| it.fail_request("MISCONF Redis is configured to save RDB snapshots"), "cannot save"),
        (|it| it.fail_request(r#"relation "orders" does not exist"#), "Back up the database"),
        (|it| it.fail_request("attempt to write a readonly database"), "SQLite"),
        (|it| it.fail_request("Permission denied: '/data/a'"), "no permission for /data/a"),
        (|it| it.crash("ModuleNotFoundError: No module named 'shop'"), "cannot find a module"),
        (
            |it| it.crash(r#"[emerg] cannot load certificate "/a.pem": No such file"#),
            "certificate file",
        ),
        (|it| it.crash(r#"[emerg] unknown directive "lisen""#), "rejects its configuration"),
        (
            |it| {
                it.state(json!({"Status": "running", "Health": {"Status": "unhealthy",
                    "Log": [{"ExitCode": 127, "Output": "sh: curl: not found"}]}}))
            },
            "The image lacks the check's program",
        ),
        (
            |it| {
                let mistyped = service("web", 433, 433).inspect.network_settings.ports;
                it.web.inspect.network_settings.ports.extend(mistyped);
                it.web.seen.listeners =
                    Some(Listeners(vec![([0; 4], 80).into(), ([0; 4], 443).into()]));
            },
            "leads to port 433, but the container listens on 80, 443",
        ),
        (
            |it| {
                it.exit_cleanly("2026-01-01T00:00:01Z");
                it.web.inspect.host_config.port_bindings.clear();
                it.web.inspect.config.labels.insert(crate::DOMAIN_LABEL.into(), "a.test".into());
            },
            "it has a domain, but exited at once",
        ),
        (|it| it.connect("bd:5432"), "Did you mean db?"),
        (|it| it.connect("db:15432"), "Containers use port 5432"),
        (
            |it| it.web.inspect.network_settings.networks.clear(),
            "`isopod network connect shop_default shop-web-1`",
        ),
        (|it| it.crash("bad address 'cache'"), "cannot resolve the name cache"),
        (|it| it.crash("ENOTFOUND host.docker.internal"), "host-gateway"),
        (|it| it.crash("connect ECONNREFUSED 127.0.0.1:5432"), "Connect to db:5432."),
        (|it| it.crash("dial tcp db:5432: connection refused"), "before db was ready. Give"),
        (|it| it.crash("ECONNREFUSED db:5433"), "its log names db:5433, but shop-db-1 listens on"),
        (|it| it.crash("DATABASE_URL is required"), "DATABASE_URL, which is not set"),
        (
            |it| {
                it.crash("bind: Address already in use");
                it.web.inspect.host_config.network_mode = "host".into();
            },
            "on the host's network uses the same port",
        ),
        (
            |it| {
                it.state(json!({"Status": "created", "Error": "stat /data/run: no such file"}));
                it.web.seen.empty_mounts.push("/data".into());
            },
            "files at /data is an empty directory",
        ),
        (|it| it.crash("/data/a: No space left on device"), "files at /data ran out of space"),
        (
            |it| {
                _ = it
                    .web
                    .seen
                    .usage
                    .insert("/data".into(), Usage { used_bytes: 9 << 20, ..Usage::default() })
            },
            "/data is full",
        ),
        (
            |it| {
                it.crash("/data/a: Read-only file system");
                it.web.inspect.mounts[0].rw = false;
            },
            "the volume files at /data, which is read-only",
        ),
        (
            |it| {
                it.crash("bad address 'db'");
                it.db.inspect.state.status = "exited".into();
            },
            "the container shop-db-1 is not running",
        ),
    ];
    for (change, expected) in cases {
        let text = explain(*change);
        assert!(text.contains(expected) && !text.contains("hunter2"), "{expected}:\n{text}");
    }
}

#[test]
fn a_working_or_repaired_shop_has_no_problem() {
    let cases: &[Change] = &[
        |_| {},
        |it| it.state(json!({"Status": "exited"})),
        |it| it.exit_cleanly("2026-01-01T00:09:00Z"),
        |it| it.web.inspect.restart_count = 9,
        |it| it.web.seen.log = vec!["db:5432: connection refused".into(), "A_B is not set".into()],
        |it| it.connect("https://api.example.org"),
        |it| it.skip_migration(),
        |it| it.refuse_login("MODE=1"),
        |it| it.web.recent_log = vec!["Invalid HTTP_HOST header: 'bot.test'".into()],
        // An error from before the repair, a stranger's requests, and a client's mistake.
        |it| it.web.recent_log = vec!["no such table: orders".into()],
        |it| it.fail_request(r#""GET /?no such table: a HTTP/1.1" 404"#),
        |it| it.fail_request(r#"open() "/data/favicon.ico" failed (2: No such file or directory)"#),
        |it| it.fail_request(r#"UTC [57] ERROR:  relation "orders" does not exist"#),
        // The present address, the host, another network, and a port that the newcomer lacks.
        |it| it.replace_db("dial tcp 10.0.0.4:5432: connection refused"),
        |it| it.replace_db("dial tcp 10.0.0.1:5432: connection refused"),
        |it| it.replace_db("dial tcp 10.0.1.3:5432: no route to host"),
        |it| it.replace_db("dial tcp 10.0.0.3:6379: no route to host"),
        |it| {
            it.replace_db("dial tcp 10.0.0.3:5432: no route to host");
            it.db.seen.peers.insert([10, 0, 0, 2].into());
        },
        |it| it.connect("shop-db-1.shop_default:5432"),
        |it| it.connect("http://localhost:8080"),
        |it| it.web.seen.log = vec!["bad address 'db'".into(), "No space left on device".into()],
        |it| {
            it.connect("db2:5432");
            it.web.inspect.host_config.extra_hosts.push("db2:192.0.2.9".into());
        },
        |it| {
            let spare = service("web", 8443, 443).inspect.network_settings.ports;
            it.web.inspect.network_settings.ports.extend(spare);
        },
    ];
    for (index, change) in cases.iter().enumerate() {
        assert_eq!(explain(*change), "", "case {index}");
    }
}

#[test]
fn a_name_that_another_project_shares_is_reported() {
    let explain_beside = |project: &str| {
        let mut other = service("db", 25432, 5432);
        other.inspect.id = "other".into();
        other.inspect.name = format!("/{project}-db-2");
        other.inspect.config.labels.insert(crate::PROJECT_LABEL.into(), project.into());

        let [web, db] = Shop::changed(|it| it.refuse_login("MODE=1"));
        let all = [web, db, other];
        Vec::from_iter(all[0].diagnose(&all, now()).problems.into_iter().map(|it| it.problem))
    };

    assert_eq!(
        explain_beside("blog"),
        [
            "DATABASE names db, which is not only shop-db-1, but also blog-db-2 on the network shop_default"
        ]
    );
    assert_eq!(explain_beside("shop"), [""; 0], "a replica is no stranger");
}

#[test]
fn status_flags_what_the_list_of_containers_hides() {
    let cases: &[(Change, Option<&str>)] = &[
        (|_| {}, None),
        (|it| it.web.inspect.restart_count = 9, None),
        (
            |it| {
                it.state(json!({"Status": "running", "StartedAt": "2026-01-01T00:09:58Z"}));
                it.web.inspect.restart_count = 3;
            },
            Some("keeps restarting"),
        ),
        (|it| it.web.inspect.state.oom_killed = true, Some("has had a process killed for memory")),
        (|it| it.state(json!({"Status": "exited", "ExitCode": 137})), None),
        (
            |it| it.state(json!({"Status": "exited", "ExitCode": 137, "OOMKilled": true})),
            Some("was killed for memory"),
        ),
        (
            |it| it.state(json!({"Status": "created", "Error": "no such file"})),
            Some("cannot start"),
        ),
        (
            |it| {
                it.state(json!({"Status": "created", "Error": "no such file"}));
                it.web.inspect.config.labels.clear();
            },
            None,
        ),
        (
            |it| {
                it.crash("");
                it.web.inspect.config.labels.clear();
                it.web.inspect.host_config.restart_policy.name = "on-failure".into();
            },
            Some("has failed"),
        ),
        (|it| it.crash(""), Some("has failed")),
        (
            |it| it.state(json!({"Status": "restarting", "ExitCode": 1})),
            Some("keeps restarting (last exit code 1)"),
        ),
        (
            |it| it.state(json!({"Status": "running", "Health": {"Status": "unhealthy"}})),
            Some("is unhealthy"),
        ),
        (|it| it.stop_server(), Some("is stopped")),
        (
            |it| it.web.seen.listeners = listening("127.0.0.1:80"),
            Some("publishes a port that leads to no socket"),
        ),
        (|it| it.web.seen.listeners = Some(Listeners::default()), None),
        (
            |it| {
                it.stop_server();
                it.db.inspect.state.status = "exited".into();
            },
            None,
        ),
        (|it| it.replace_db("10.0.0.3:5432: i/o timeout"), Some("connects to an old address")),
    ];
    for (index, (change, expected)) in cases.iter().enumerate() {
        let all = Shop::changed(*change);
        let predicate = crate::survey::judge(&all[0], &all, &[], now()).map(|it| it.predicate);
        assert_eq!(predicate.as_deref(), *expected, "case {index}");
    }
}

#[test]
fn a_trace_stops_at_the_broken_hop() {
    let cases: &[(Change, Option<&str>)] = &[
        (|_| {}, None),
        (|it| it.crash(""), Some("container")),
        (|it| it.state(json!({"Status": "exited"})), Some("socket")),
        (|it| it.web.seen.listeners = listening("127.0.0.1:80"), Some("socket")),
        (
            |it| {
                let bindings =
                    it.web.inspect.network_settings.ports.values_mut().flatten().flatten();
                bindings.for_each(|binding| binding.host_ip = "127.0.0.1".into());
            },
            Some("port"),
        ),
    ];
    let entrance = Entrance { addresses: vec![[192, 0, 2, 1].into()], is_local: true, port: 8080 };
    for (change, expected) in cases {
        let hops = crate::trace::follow(&entrance, &Shop::changed(*change), now()).hops;
        let failed = hops.iter().find(|hop| hop.state != HopState::Ok);
        assert!(hops.len() > 1, "{hops:?}");
        assert_eq!(failed.map(|hop| hop.name.as_str()), *expected, "{hops:?}");
    }
}
