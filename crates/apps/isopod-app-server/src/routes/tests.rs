//! The routes without an engine: who may call them, and what the queue accepts.

mod histories;

use std::collections::BTreeSet;
use std::path::Path;

use axum::body::Body;
use isopod_app_api::{CALLER_HEADER, Caller, Code, EventKind, NewToken, Request, Role, Verdict};
use isopod_base::times::Timestamp;
use serde_json::{Value, json};

use super::*;
use crate::Machine;
use crate::operations::Stored;
use crate::operations::events::Writer;

const ID: &str = "0123456789abcdef";

struct Site {
    queue: Arc<Queue>,
    directory: tempfile::TempDir,
    _data_root: tempfile::TempDir,
}

impl Site {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let data_root = tempfile::tempdir().unwrap();
        let machine = Machine { data_root: data_root.path().into(), ..Machine::default() };
        let queue = Queue::open(directory.path().into(), machine).unwrap().into();
        Self { queue, directory, _data_root: data_root }
    }

    /// Stores an operation without starting its worker. Returns those that it waits for.
    fn accept(&self, id: &str, request: Value) -> Result<Option<Vec<String>>, Code> {
        let body = request.to_string();
        let request: Request = serde_json::from_value(request).unwrap();
        let accepted =
            self.queue.accept(&self.stored(id), &request, body.as_bytes(), Caller::default());
        accepted.map(|it| it.map(|header| header.after)).map_err(|it| crate::problem_of(&it).code)
    }

    fn stored(&self, id: &str) -> Stored {
        Stored::at(self.directory.path(), id).unwrap()
    }

    fn finish(&self, id: &str) {
        let stored = self.stored(id);
        Writer::lock(&stored).unwrap().finish(&stored, &Verdict::default()).unwrap();
    }

    /// Adds a token of CI's, and returns the header's value for it.
    async fn bearer(&self, name: &str, role: Role) -> String {
        let token = NewToken { name: name.to_owned(), role: Some(role), person: None, days: 1 };
        let secret = self.queue.registry.call(|people, now| people.add_token(token, now));
        format!("Bearer {}", secret.await.unwrap())
    }

    /// Sends a request as the proxy would, and returns the status.
    async fn visit(&self, headers: &[(&str, &str)], line: &str) -> u16 {
        let (method, path) = line.split_once(' ').unwrap();
        let request = http::Request::builder().method(method).uri(path);
        let request = headers.iter().fold(request, |it, (name, value)| it.header(*name, *value));
        let request = request.body(Body::from(stop("shop").to_string())).unwrap();
        Door::new(self.queue.clone()).answer_visitor(request).await.status().as_u16()
    }

    async fn call(&self, caller: &str, line: &str, body: impl Into<Body>) -> (u16, String) {
        let (method, path) = line.split_once(' ').unwrap();
        let request =
            http::Request::builder().method(method).uri(path).header(CALLER_HEADER, caller);
        let response =
            Door::new(self.queue.clone()).answer(request.body(body.into()).unwrap()).await;

        let status = response.status().as_u16();
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, String::from_utf8(body.into()).unwrap())
    }
}

const ADMIN: &str = r#"{"role": "admin"}"#;

fn stop(application: &str) -> Value {
    json!({"application": application, "change": {"stop": {}}})
}

fn id(number: usize) -> String {
    format!("{number:016}")
}

#[tokio::test]
async fn every_route_is_called_with_every_role() {
    let roles = [
        r#"{"role": {"deployer": ["blog"]}}"#,
        r#"{"role": {"viewer": ["shop"]}}"#,
        r#"{"role": {"deployer": ["shop"]}}"#,
        r#"{"role": {"member": {"shop": "admin"}}}"#,
        ADMIN,
    ];
    // The index of the first of those roles that may call each route.
    let routes = [
        ("DELETE /v1/git/{name}", 4),
        ("DELETE /v1/people/{name}", 4),
        ("DELETE /v1/tokens/{name}", 4),
        ("GET /v1/keys", 4),
        ("GET /v1/people", 4),
        ("POST /v1/people/{name}/invitations", 4),
        ("POST /v1/session/clients", 0),
        ("PUT /v1/people/{name}", 4),
        ("PUT /v1/provider", 4),
        ("GET /v1", 0),
        ("GET /v1/apps", 0),
        ("GET /v1/apps/{name}", 1),
        ("GET /v1/apps/{name}/backups", 1),
        ("GET /v1/apps/{name}/checkpoints", 1),
        ("GET /v1/apps/{name}/comparison", 2),
        ("GET /v1/apps/{name}/diagnosis", 2),
        ("GET /v1/apps/{name}/images", 1),
        ("GET /v1/apps/{name}/images/{id}", 2),
        ("GET /v1/apps/{name}/jobs", 1),
        ("GET /v1/apps/{name}/logs", 2),
        ("GET /v1/apps/{name}/output", 2),
        ("GET /v1/apps/{name}/overview", 1),
        ("GET /v1/apps/{name}/previews/variables", 1),
        ("GET /v1/apps/{name}/releases/{number}/output", 2),
        ("GET /v1/apps/{name}/source", 2),
        ("GET /v1/apps/{name}/sources/{digest}", 2),
        ("GET /v1/apps/{name}/terminal", 3),
        ("GET /v1/apps/{name}/timeline", 1),
        ("GET /v1/apps/{name}/variables", 1),
        ("GET /v1/audit", 4),
        ("GET /v1/domain", 4),
        ("GET /v1/git", 4),
        ("GET /v1/health", 0),
        ("GET /v1/operations", 0),
        ("GET /v1/operations/{id}", 2),
        ("GET /v1/operations/{id}/events", 2),
        ("GET /v1/tokens", 4),
        ("GET /v1/trash", 0),
        ("POST /v1/apps/{name}/blobs", 2),
        ("POST /v1/apps/{name}/images", 4),
        ("POST /v1/apps/{name}/timeline", 4),
        ("POST /v1/operations/{id}/cancel", 2),
        ("POST /v1/tokens", 4),
        ("PUT /v1/domain", 4),
        ("PUT /v1/git/{name}", 4),
        ("PUT /v1/operations/{id}", 2),
        // It ends each token, and so comes last.
        ("DELETE /v1/session", 0),
    ];
    let site = Site::new();
    site.accept(ID, stop("shop")).unwrap();
    site.finish(ID);
    let mut secrets = Vec::new();
    for (index, caller) in roles.iter().enumerate() {
        let role = serde_json::from_str::<Caller>(caller).unwrap().role;
        secrets.push(site.bearer(&format!("number-{index}"), role).await);
    }

    let document = serde_json::to_value(router(site.queue.clone()).1).unwrap();
    let mut declared = BTreeSet::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        declared.extend(
            item.as_object().unwrap().keys().map(|it| format!("{} {path}", it.to_uppercase())),
        );
    }
    // Only a signature opens this one.
    assert!(declared.remove("POST /v1/hooks/{name}"));
    assert_eq!(site.call(ADMIN, "POST /v1/hooks/shop", "{}").await.0, 401);
    assert_eq!(site.visit(&[("authorization", &secrets[4])], "POST /v1/hooks/shop").await, 401);
    for open in ["GET /v1/sign-in", "POST /v1/sign-in/begin", "POST /v1/sign-in/finish"] {
        assert!(declared.remove(open));
        assert!(!matches!(site.visit(&[], open).await, 401 | 403), "{open}");
    }
    assert_eq!(declared, routes.iter().map(|(route, _)| route.to_string()).collect());

    for (route, first_allowed) in routes {
        let line = route.replace("{name}", "shop").replace("{number}", "1").replace("{id}", ID);
        for (index, role) in roles.into_iter().enumerate() {
            let (status, body) = site.call(role, &line, stop("shop").to_string()).await;
            assert_eq!(status == 403, index < first_allowed, "{role} {line}: {status} {body}");
        }
        let (status, _) = site.call(r#"{"role": "root"}"#, &line, "").await;
        assert_eq!(status, 403, "an unknown role, {line}");

        let sibling = [
            ("host", "a.example"),
            ("origin", "https://b.a.example"),
            ("authorization", &secrets[4]),
        ];
        assert_eq!(site.visit(&sibling, &line).await, 403, "another site's page, {line}");

        // A token has the same rights, and nothing else gives a visitor any.
        for (index, secret) in secrets.iter().enumerate() {
            let status = site.visit(&[("authorization", secret)], &line).await;
            assert_eq!(
                (status == 401, status == 403),
                (false, index < first_allowed),
                "{index} {line}"
            );
        }
        let (stated, unknown) = ((CALLER_HEADER, ADMIN), ("authorization", "Bearer isopod_0"));
        for headers in [&[][..], &[stated], &[unknown], &[("authorization", &secrets[0]), stated]] {
            assert_eq!(site.visit(headers, &line).await, 401, "{line}");
        }
    }
}

#[tokio::test]
async fn the_audit_log_has_changes_downloads_and_refusals_with_their_senders() {
    let site = Site::new();
    site.accept(ID, stop("shop")).unwrap();
    site.finish(ID);
    let viewer = site.bearer("eve", Role::Viewer(vec!["shop".into()])).await;
    let deployer = site.bearer("ci", Role::Deployer(vec!["shop".into()])).await;

    let put = format!("PUT /v1/operations/{ID}");
    for (secret, line) in [
        (&*viewer, "GET /v1"),
        (&viewer, &put),
        (&deployer, &put),
        (&deployer, "GET /v1/apps/shop/source"),
        ("Bearer guess", "GET /v1/apps/blog?secret=1"),
        ("", "POST /v1/hooks/shop"),
    ] {
        site.visit(&[("authorization", secret), ("x-real-ip", "192.0.2.7")], line).await;
    }
    site.call(ADMIN, "DELETE /v1/tokens/eve", "").await;

    let (_, text) = site.call(ADMIN, "GET /v1/audit", "").await;
    let entries = serde_json::from_str::<isopod_app_api::AuditLog>(&text).unwrap().entries;
    let lines = entries.into_iter().map(|it| {
        let (address, application) =
            (it.address.unwrap_or_default(), it.application.unwrap_or_default());
        format!(
            "{}|{address}|{}|{application}|{}",
            it.who,
            it.action,
            matches!(it.status, 401 | 403)
        )
    });
    assert_eq!(
        Vec::from_iter(lines),
        [
            "token eve as the API|192.0.2.7|compose stop|shop|true",
            "token ci as the API|192.0.2.7|compose stop|shop|false",
            "token ci|192.0.2.7|GET /v1/apps/shop/source|shop|false",
            "a stranger|192.0.2.7|GET /v1/apps/blog|blog|true",
            "a stranger|192.0.2.7|POST /v1/hooks/shop|shop|true",
            "the socket||DELETE /v1/tokens/eve||false",
        ]
    );
}

#[tokio::test]
async fn a_stream_breaks_off_once_its_caller_loses_a_right() {
    let key = json!({"role": {"deployer": ["shop"]}, "key": {"fingerprint": "F", "person": "anna", "issued_s": i64::MAX}});
    let viewer = r#"{"role": {"viewer": ["shop"]}, "base": "admin"}"#;
    for (is_key, line, body, expected) in [
        (false, "DELETE /v1/tokens/own", "", "does not know this token"),
        (false, "DELETE /v1/people/anna", "", "does not know this token"),
        (false, "PUT /v1/people/anna", viewer, "role has changed"),
        (true, "DELETE /v1/people/anna", "", "this key has ended"),
        (true, "PUT /v1/people/anna", viewer, "role has changed"),
    ] {
        let site = Site::new();
        site.accept(ID, stop("shop")).unwrap();
        site.call(ADMIN, "PUT /v1/people/anna", ADMIN).await;
        let token = r#"{"name": "own", "person": "anna", "days": 1}"#;
        let token: Value =
            serde_json::from_str(&site.call(ADMIN, "POST /v1/tokens", token).await.1).unwrap();

        let request = http::Request::get(format!("/v1/operations/{ID}/events"));
        let door = Door::new(site.queue.clone());
        let response = if is_key {
            door.answer(request.header(CALLER_HEADER, key.to_string()).body(Body::empty()).unwrap())
                .await
        } else {
            let protocols = format!("isopod, isopod.key.{}", token["secret"].as_str().unwrap());
            let request = request.header("sec-websocket-protocol", protocols);
            door.answer_visitor(request.body(Body::empty()).unwrap()).await
        };
        assert_eq!(response.status(), 200);

        assert_eq!(site.call(ADMIN, line, body).await.0, 200);
        let whole = axum::body::to_bytes(response.into_body(), usize::MAX);
        let ended = tokio::time::timeout(std::time::Duration::from_secs(300), whole).await;
        let error = ended.unwrap().unwrap_err();
        assert!(error.to_string().contains(expected), "{line}: {error}");
    }
}

#[tokio::test]
async fn a_request_that_outlasts_its_token_changes_nothing() {
    let site = Site::new();
    let secret = site.bearer("leaving", Role::Admin).await;
    let registry = site.queue.registry.clone();
    // The body is first asked for once the caller has been admitted.
    let body = futures_util::stream::once(async move {
        registry.call(|people, _| people.remove_token("leaving", None)).await.unwrap();
        Ok::<_, std::io::Error>(r#"{"name": "kept", "role": "admin", "days": 1}"#)
    });

    let request = http::Request::post("/v1/tokens").header("authorization", secret);
    let request = request.body(Body::from_stream(body)).unwrap();
    assert!(!Door::new(site.queue.clone()).answer_visitor(request).await.status().is_success());
    assert_eq!(site.call(ADMIN, "GET /v1/tokens", "").await.1, "[]");
}

#[tokio::test]
async fn an_operation_in_a_named_namespace_is_hidden_from_a_namesakes_deployer() {
    let site = Site::new();
    let mut request = stop("shop");
    request["scope"] = json!({"cluster": true, "namespace": "other"});
    site.accept(ID, request).unwrap();

    let deployer = r#"{"role": {"deployer": ["shop"]}}"#;
    assert_eq!(site.call(deployer, "GET /v1/operations", "").await.1, "[]");
    for line in
        ["GET /v1/operations/ID", "GET /v1/operations/ID/events", "POST /v1/operations/ID/cancel"]
    {
        assert_eq!(site.call(deployer, &line.replace("ID", ID), "").await.0, 403, "{line}");
    }
}

#[tokio::test]
async fn damaged_accounts_admit_nobody_and_tell_a_stranger_nothing() {
    let site = Site::new();
    let secret = site.bearer("ci", Role::Admin).await;
    std::fs::write(site.queue.machine.data_root.join(isopod_app::ACCOUNTS_FILE), "{").unwrap();

    for path in ["/v1", "/v1/sign-in"] {
        let request = http::Request::get(path).header("authorization", &secret).body(Body::empty());
        let response = Door::new(site.queue.clone()).answer_visitor(request.unwrap()).await;
        assert_eq!(response.status(), 500);
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        assert!(!String::from_utf8_lossy(&body).contains("accounts.json"), "{body:?}");
    }
    assert_eq!(site.call(ADMIN, "GET /v1", "").await.0, 200);
}

#[test]
fn a_deployer_gets_neither_the_host_nor_the_data() {
    let project = json!({"model": {}});
    let promotion = |source: &str| {
        let terms = json!({"application": source, "release": 1, "images": {}});
        json!({"change": {"up": {"promotion": terms}}})
    };
    for (request, unconfined, confined) in [
        (json!({"change": {"rollback": {}}}), true, true),
        (json!({"change": "backup"}), true, true),
        (json!({"change": {"fetch": {}}, "application": "shop--guest--1"}), true, true),
        (json!({"change": {"fetch": {}}, "application": "blog"}), false, false),
        (json!({"change": {"restore": {"backup": "1a2b3c4d"}}}), false, false),
        (json!({"change": {"rollback": {"data": true}}}), false, false),
        (json!({"change": {"rollback": {"passwords": true}}}), false, false),
        (json!({"change": {"set_variables": {}}}), true, true),
        (json!({"change": {"set_variables": {"stand_in": {}}}}), false, true),
        (json!({"change": {"up": {"backup": true}}}), true, true),
        (json!({"change": {"up": {"acme_server": "letsencrypt"}}}), false, false),
        (json!({"change": {"up": {"renew_anon_volumes": true}}}), false, false),
        (json!({"change": {"up": {}}, "scope": {"cluster": false}}), false, false),
        (promotion("shop--fix"), true, true),
        (promotion("bank"), false, false),
        (json!({"change": {"deploy": {}}}), false, true),
        (json!({"change": {"deploy": {}}, "accepted_losses": ["older"]}), false, true),
        (
            json!({"change": {"deploy": {}}, "accepted_losses": ["other-project:shop"]}),
            false,
            false,
        ),
        (json!({"change": {"restart": {}}, "checkout": project}), false, true),
        (json!({"change": {"run_job": {}}}), true, true),
        (json!({"change": {"down": {}}}), false, false),
        (json!({"change": {"undelete": {"id": "0"}}}), false, false),
        (json!({"change": {"erase": {"id": "0"}}}), false, false),
        (json!({"change": {"fork": {}}}), false, false),
        (json!({"change": {"up": {"rehearse": true}}}), true, true),
        (json!({"change": {"up": {}}, "accepted_losses": ["upgrade:db"]}), false, false),
        (json!({"change": {"take_checkpoint": {}}}), true, true),
        (json!({"change": {"erase_checkpoint": {"id": "0"}}}), false, false),
        (json!({"change": {"down": {}}, "application": "shop--fix"}), true, true),
        (json!({"change": {"down": {}}, "application": "shop--fork--a"}), false, false),
        (json!({"change": {"down": {"images": "all"}}, "application": "shop--fix"}), false, false),
        (json!({"change": {"up": {}}, "application": "shop--fix"}), false, false),
        (json!({"change": {"import_commits": []}}), false, false),
        (json!({"change": "cancel", "application": "shopping"}), false, false),
        (json!({"change": "cancel", "scope": {"namespace": "bank"}}), false, false),
        (json!({"change": "cancel", "scope": {"kubeconfig": "/tmp/a"}}), false, false),
    ] {
        let mut whole = json!({"application": "shop"});
        whole.as_object_mut().unwrap().extend(request.as_object().unwrap().clone());
        let parsed: Request = serde_json::from_value(whole).unwrap();

        for (is_confined, expected) in [(false, unconfined), (true, confined)] {
            let caller = Caller {
                role: Role::Deployer(vec!["shop".into()]),
                is_confined,
                ..Caller::default()
            };
            let is_allowed = authorize(&caller, Access::Change(&parsed)).is_ok();
            assert_eq!(is_allowed, expected, "{request}, confined: {is_confined}");
        }
    }
}

#[tokio::test]
async fn a_bad_request_is_refused_before_anything_is_stored() {
    let site = Site::new();
    let put = format!("PUT /v1/operations/{ID}");
    let change = |change: Value| json!({"application": "shop", "change": change}).to_string();
    for (line, body, status, expected) in [
        (&*put, "{".to_owned(), 400, "invalid request"),
        (&put, change(json!({"stop": {"force": true}})), 400, "unknown field `force`"),
        (&put, change(json!({"teleport": {}})), 400, "upgrade the server"),
        (&put, change(json!({"fork": {"at": "yesterday"}})), 400, "an age such as 3h"),
        (&put, change(json!({"fork": {"at": "1h", "checkpoint": "0"}})), 400, "incompatible"),
        (&put, change(json!({"fork": {"label": "../a"}})), 400, "invalid application name"),
        (&put, change(json!({"fork": {"label": "rehearsal"}})), 400, "--label cannot"),
        (&put, change(json!({"fork": {"lifetime_s": 604_801}})), 400, "168h"),
        (
            &put,
            json!({"application": "shop--fork--a", "change": {"rollback": {}}}).to_string(),
            400,
            "is a fork",
        ),
        (&put, change(json!({"scale": {"replicas": {"web": 99999}}})), 400, "at most"),
        (
            &put,
            change(json!({"set_variables": {"values": {"A=secret": "1"}}})),
            400,
            "only letters",
        ),
        (&put, change(json!({"fetch": {"approved": "0"}})), 400, "only a guest's"),
        (&put, stop("../shop").to_string(), 400, "invalid application name"),
        (&put, " ".repeat(LIMITS.request_bytes + 1), 413, "over 16 MiB"),
        ("PUT /v1/operations/1", stop("shop").to_string(), 400, "16 to 64"),
        (
            "PUT /v1/operations/..%2F..%2F0123456789abcdef",
            stop("shop").to_string(),
            400,
            "16 to 64",
        ),
        ("GET /v1/apps?clustre=true", String::new(), 400, "unknown field `clustre`"),
        ("GET /v1/apps?namespace=a", String::new(), 400, "require cluster=true"),
        ("GET /v1/forks", String::new(), 404, "no such route"),
    ] {
        let (got, answer) = site.call(ADMIN, line, body).await;
        let problem: Problem = serde_json::from_str(&answer).unwrap();
        assert!(got == status && problem.message.contains(expected), "{line}: {got} {answer}");
        assert!(!answer.contains("secret"), "{answer}");
    }
    assert_eq!(site.directory.path().read_dir().unwrap().count(), 0);
}

#[test]
fn operations_wait_for_the_earlier_ones_of_their_application() {
    let mut site = Site::new();
    assert_eq!(site.accept(&id(1), stop("shop")), Ok(Some(vec![])));
    assert_eq!(site.accept(&id(2), stop("blog")), Ok(Some(vec![])));
    assert_eq!(site.accept(&id(3), stop("shop")), Ok(Some(vec![id(1)])));
    assert_eq!(site.accept(&id(3), stop("shop")), Ok(None));
    assert_eq!(site.accept(&id(3), stop("blog")), Err(Code::Conflict));
    let cancel = json!({"application": "shop", "change": "cancel"});
    assert_eq!(site.accept(&id(4), cancel.clone()), Ok(Some(vec![])));

    // The next server goes on where this one has ended.
    site.finish(&id(1));
    site.finish(&id(4));
    site.queue = Queue::open(site.directory.path().into(), Machine::default()).unwrap().into();
    assert_eq!(site.accept(&id(5), stop("shop")), Ok(Some(vec![id(3)])));

    for number in 2..LIMITS.queued_per_application {
        site.accept(&id(100 + number), stop("shop")).unwrap();
    }
    assert_eq!(site.accept(&id(6), stop("shop")), Err(Code::Busy));
    assert_eq!(site.accept(&id(7), cancel), Ok(Some(vec![])));
}

#[test]
fn only_the_last_finished_operations_are_kept_and_without_their_requests() {
    let site = Site::new();
    for number in 0..=LIMITS.finished {
        site.accept(&id(number), stop("shop")).unwrap();
        site.finish(&id(number));
        site.queue.retire(&site.stored(&id(number)));
    }

    assert!(site.stored(&id(0)).header().unwrap().is_none());
    assert!(site.stored(&id(1)).header().unwrap().is_some());
    assert!(site.stored(&id(1)).request().is_err());
}

#[tokio::test]
async fn events_survive_a_killed_writer_and_are_resumed_and_bounded() {
    let site = Site::new();
    site.accept(ID, stop("shop")).unwrap();
    let stored = site.stored(ID);
    Writer::lock(&stored).unwrap().push(EventKind::Started, "").unwrap();
    let path = site.directory.path().join(ID).join("events");
    let torn = std::fs::read_to_string(&path).unwrap() + r#"{"number": 2, "ki"#;
    std::fs::write(&path, torn).unwrap();

    let mut writer = Writer::lock(&stored).unwrap();
    assert_eq!(writer.starts, 1);
    writer.push(EventKind::Progress, "one\n").unwrap();
    writer.push(EventKind::Progress, &"x".repeat(LIMITS.event_bytes)).unwrap();
    writer.push(EventKind::Progress, "lost\n").unwrap();
    writer.finish(&stored, &Verdict::default()).unwrap();

    assert!(!stored.has_lost_readers());
    let (_, lines) = site.call(ADMIN, &format!("GET /v1/operations/{ID}/events?after=1"), "").await;
    let events = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let seen = Vec::from_iter(events.map(|it| format!("{} {}", it["number"], it["kind"])));
    assert_eq!(seen, [r#"2 "progress""#, r#"3 "gap""#, r#"4 "verdict""#]);
    assert!(stored.has_lost_readers());
}

#[test]
fn the_openapi_document_is_the_committed_one() {
    let document = router(Site::new().queue).1.to_pretty_json().unwrap() + "\n";
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/apps/openapi.json");
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        std::fs::write(&path, &document).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == document, "UPDATE_EXPECT=1 rewrites it");

    let document: Value = serde_json::from_str(&document).unwrap();
    let kinds = document["components"]["schemas"]["Change"]["oneOf"].as_array().unwrap().iter();
    let kinds = kinds.map(|it| it["required"][0].as_str().or(it["enum"][0].as_str()).unwrap());
    assert_eq!(Vec::from_iter(kinds), Change::KINDS);
}
