//! Generated histories of people, roles, tokens and keys, beside a model of who may do what.
//!
//! Two servers share the accounts. A restore keeps only the file that backups have.

use std::collections::BTreeMap;

use isopod_app::ACCOUNTS_FILE;
use isopod_app_api::{AppRole, AuditQuery, KeyTerms};

use super::*;
use crate::audit::Audit;

const APPLICATIONS: [&str; 2] = ["shop", "blog"];
const PEOPLE: [&str; 3] = ["anna", "bob", "cleo"];
const STEPS: usize = 80;

/// The ranks in the model. Each includes those before it.
const VIEWER: u8 = 1;
const DEPLOYER: u8 = 2;
const APP_ADMIN: u8 = 3;
const SITE_ADMIN: u8 = 4;

/// Each request with its change, the rank that it needs, and whether the audit log gets it even if allowed.
const REQUESTS: [(&str, &str, u8, bool); 20] = [
    ("GET /v1/apps/APP", "", VIEWER, false),
    ("GET /v1/apps/APP/variables", "", VIEWER, false),
    ("GET /v1/apps/APP/timeline", "", VIEWER, false),
    ("GET /v1/apps/APP/source", "", DEPLOYER, true),
    ("GET /v1/apps/APP/logs", "", DEPLOYER, true),
    ("GET /v1/apps/APP/releases/1/output", "", DEPLOYER, true),
    ("GET /v1/apps/APP?namespace=other", "", SITE_ADMIN, false),
    ("GET /v1/audit", "", SITE_ADMIN, false),
    ("GET /v1/people", "", SITE_ADMIN, false),
    ("POST /v1/people/anna/invitations", "", SITE_ADMIN, true),
    ("PUT", r#"{"restart": {}}"#, DEPLOYER, true),
    ("PUT", r#"{"up": {"source": "DIGEST"}}"#, DEPLOYER, true),
    ("PUT", r#"{"rollback": {"data": true, "checkpoint": "0"}}"#, APP_ADMIN, true),
    ("PUT", r#"{"rollback": {"data": true}}"#, SITE_ADMIN, true),
    ("PUT", r#"{"fork": {}}"#, SITE_ADMIN, true),
    ("PUT", r#"{"undelete": {"id": "0"}}"#, SITE_ADMIN, true),
    ("PUT", r#"{"down": {}}"#, APP_ADMIN, true),
    ("PUT", r#"{"erase": {"id": "0"}}"#, APP_ADMIN, true),
    ("PUT", r#"{"deploy": {}}"#, SITE_ADMIN, true),
    ("PUT", r#"{"up": {"source": "DIGEST", "acme_server": "letsencrypt"}}"#, SITE_ADMIN, true),
];

/// A rank for each of [`APPLICATIONS`].
type Ranks = [u8; 2];

#[derive(Clone)]
struct Credential {
    /// A token's name and secret. A key has none.
    token: Option<(String, String)>,
    /// Its person, with the number of the step that has added them.
    owner: Option<(&'static str, usize)>,
    /// The most that it allows.
    ranks: Ranks,
    has_ended: bool,
}

struct History {
    random: u64,
    site: Site,
    servers: [Door; 2],
    people: BTreeMap<&'static str, (usize, Ranks)>,
    credentials: Vec<Credential>,
}

impl History {
    fn new(seed: u64) -> Self {
        let (site, servers) = machine();
        Self { random: seed, site, servers, people: BTreeMap::new(), credentials: Vec::new() }
    }

    fn draw(&mut self, count: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) as usize % count
    }

    fn draw_ranks(&mut self) -> Ranks {
        if self.draw(8) == 0 { [SITE_ADMIN; 2] } else { [self.draw(4) as u8, self.draw(4) as u8] }
    }

    /// Sends a request as root. Every change must get an entry.
    async fn administer(&mut self, line: &str, body: Value) -> Value {
        let (status, answer) = self.send(&[], line, body.to_string(), true).await;
        assert_eq!(status, 200, "{line}: {answer}");
        answer
    }

    async fn send(
        &mut self,
        headers: &[(&str, String)],
        line: &str,
        body: String,
        is_audited: bool,
    ) -> (u16, Value) {
        let (method, path) = line.split_once(' ').unwrap();
        let request = http::Request::builder().method(method).uri(path);
        let request = headers.iter().fold(request, |it, (name, value)| it.header(*name, value));
        let request = request.body(Body::from(body)).unwrap();

        let before = self.entries();
        let server = self.draw(2);
        let door = self.servers[server].clone();
        let response = match request.headers().contains_key("authorization") {
            true => door.answer_visitor(request).await,
            false => door.answer(request).await,
        };
        let status = response.status().as_u16();
        let expected = usize::from(is_audited || matches!(status, 401 | 403));
        assert_eq!(self.entries() - before, expected, "the entries of {line}: {status}");

        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, serde_json::from_slice(&body).unwrap())
    }

    fn entries(&self) -> usize {
        let query = AuditQuery { limit: Some(10_000), ..AuditQuery::default() };
        Audit::of(&self.site.queue.machine.data_root).read(&query).unwrap().entries.len()
    }

    async fn step(&mut self, number: usize) {
        let name = PEOPLE[self.draw(PEOPLE.len())];
        let owner = self.people.get(name).map(|(added, _)| (name, *added));
        let ranks = self.draw_ranks();
        let some = self.draw(self.credentials.len().max(1));

        match self.draw(30) {
            0..4 => {
                let base = self.people.get(name).map(|(_, ranks)| role(*ranks));
                let terms = json!({"role": role(ranks), "base": base});
                self.administer(&format!("PUT /v1/people/{name}"), terms).await;
                self.people.entry(name).or_insert((number, ranks)).1 = ranks;
            }
            4 if owner.is_some() => {
                self.administer(&format!("DELETE /v1/people/{name}"), Value::Null).await;
                self.people.remove(name);
            }
            5..9 if owner.is_some() || ranks != [0; 2] => {
                let token = format!("token-{number}");
                let terms = json!({"name": token, "days": 1, "person": owner.map(|it| it.0),
                    "role": owner.is_none().then(|| role(ranks))});
                let secret = self.administer("POST /v1/tokens", terms).await["secret"].take();
                let token = Some((token, secret.as_str().unwrap().to_owned()));
                let ranks = if owner.is_some() { [SITE_ADMIN; 2] } else { ranks };
                self.credentials.push(Credential { token, owner, ranks, has_ended: false });
            }
            9..11 => {
                let ranks = ranks.map(|rank| if rank > 0 { DEPLOYER } else { 0 });
                let has_ended = self.draw(5) == 0;
                self.credentials.push(Credential { token: None, owner, ranks, has_ended });
            }
            11 if self.credentials.get(some).is_some_and(|it| self.ranks_of(it).is_some()) => {
                if let Some((token, _)) = self.credentials[some].token.clone() {
                    self.administer(&format!("DELETE /v1/tokens/{token}"), Value::Null).await;
                    self.credentials[some].has_ended = true;
                }
            }
            12 if self.draw(3) == 0 => self.restore(),
            _ if !self.credentials.is_empty() => self.call(self.credentials[some].clone()).await,
            _ => {}
        }
    }

    fn restore(&mut self) {
        let (site, servers) = machine();
        let path = |site: &Site| site.queue.machine.data_root.join(ACCOUNTS_FILE);
        if path(&self.site).exists() {
            std::fs::create_dir_all(path(&site).parent().unwrap()).unwrap();
            std::fs::copy(path(&self.site), path(&site)).unwrap();
        }
        (self.site, self.servers) = (site, servers);
        self.credentials.iter_mut().for_each(|it| it.has_ended |= it.token.is_some());
    }

    /// Returns what a credential allows now, unless it has ended.
    fn ranks_of(&self, credential: &Credential) -> Option<Ranks> {
        let owners = match credential.owner {
            Some((name, added)) => self.people.get(name).filter(|it| it.0 == added)?.1,
            None => [SITE_ADMIN; 2],
        };
        let ranks = [0, 1].map(|index| match owners[index].min(credential.ranks[index]) {
            VIEWER if credential.token.is_none() => 0,
            rank => rank,
        });
        (!credential.has_ended).then_some(ranks)
    }

    async fn call(&mut self, credential: Credential) {
        let (line, change, needed, is_audited) = REQUESTS[self.draw(REQUESTS.len())];
        let index = self.draw(APPLICATIONS.len());
        let suffix =
            if line.starts_with("GET") { ["", "--fix", "--fork--a"][self.draw(3)] } else { "" };
        let needed = if suffix.contains("fork") { SITE_ADMIN } else { needed };

        let application = format!("{}{suffix}", APPLICATIONS[index]);
        // Another request has this ID, so one that is allowed is a conflict, and starts no worker.
        let line =
            line.replace("APP", &application).replace("PUT", &format!("PUT /v1/operations/{ID}"));
        let change = change.replace("DIGEST", &"0".repeat(64));
        let body = format!(r#"{{"application": "{application}", "change": {change}}}"#);
        let header = self.header_of(&credential);
        let (status, answer) = self.send(&[header], &line, body, is_audited).await;

        let expected = match self.ranks_of(&credential) {
            None => Some(401),
            Some(ranks) if ranks[index] < needed => Some(403),
            Some(_) => None,
        };
        let refusal = Some(status).filter(|it| matches!(it, 401 | 403));
        assert_eq!(
            refusal,
            expected,
            "{line} {change} with {:?}: {answer}",
            self.ranks_of(&credential)
        );
    }

    fn header_of(&self, credential: &Credential) -> (&'static str, String) {
        if let Some((_, secret)) = &credential.token {
            return ("authorization", format!("Bearer {secret}"));
        }
        // A history takes less than a second, so the key of a former namesake is dated back.
        let is_former = |(name, added)| self.people.get(name).is_none_or(|it| it.0 != added);
        let now_s = Timestamp::now().seconds();
        let key = Some(KeyTerms {
            fingerprint: "F".to_owned(),
            person: credential.owner.map(|it| it.0.to_owned()),
            issued_s: Some(if credential.owner.is_some_and(is_former) { 0 } else { now_s }),
            expires_s: Some(if credential.has_ended { now_s } else { now_s + 3600 }),
        });
        let own = APPLICATIONS.into_iter().zip(credential.ranks).filter(|it| it.1 > 0);
        let role = Role::Deployer(own.map(|it| it.0.to_owned()).collect());
        (CALLER_HEADER, serde_json::to_string(&Caller { role, key, ..Caller::default() }).unwrap())
    }
}

fn machine() -> (Site, [Door; 2]) {
    let site = Site::new();
    site.accept(ID, stop("other")).unwrap();
    site.finish(ID);
    let second = Queue::open(site.directory.path().into(), site.queue.machine.clone()).unwrap();
    let servers = [Door::new(site.queue.clone()), Door::new(second.into())];
    (site, servers)
}

fn role(ranks: Ranks) -> Role {
    if ranks[0] == SITE_ADMIN {
        return Role::Admin;
    }
    let roles = [None, Some(AppRole::Viewer), Some(AppRole::Deployer), Some(AppRole::Admin)];
    let own = APPLICATIONS.into_iter().zip(ranks);
    Role::Member(
        own.filter_map(|(name, rank)| Some((name.to_owned(), roles[rank as usize]?))).collect(),
    )
}

async fn play(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        println!("seed {seed}");
        let mut history = History::new(seed);
        for number in 0..STEPS {
            history.step(number).await;
        }
    }
}

#[tokio::test]
async fn nobody_exceeds_a_role_and_the_audit_log_misses_nothing() {
    play(0..25).await;
}

#[tokio::test]
async fn long_run() {
    play(25..500).await;
}
