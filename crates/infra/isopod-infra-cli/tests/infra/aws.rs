//! The `s3` backend and the AWS credential chain, against a mock of every service.
//!
//! Each test runs in a network namespace with only loopback, and with the instance metadata
//! lookup turned off or pointed at the mock.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::sync::{Arc, Mutex};

use isopod_testkit::NetworkSandbox;
use serde_json::{Value as Json, json};

use crate::fixture::{Output, Project, Request, enter_private_network, serve_requests};

const LATER: &str = "2999-01-01T00:00:00Z";
/// The cache file of the SSO session `work`: the SHA-1 of its name.
const SSO_CACHE: &str = ".aws/sso/cache/e274eeff768c6396088ec6eb091f4bf4d47ab1e0.json";
const KEYS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "environment"), ("AWS_SECRET_ACCESS_KEY", "x")];
const CONFIG: &str = r#"
[default]
region = us-east-1
[profile  chained] # Two roles in a row.
role_arn = arn:role/second
source_profile = first
[profile first]
role_arn = arn:role/first
source_profile = stored
[profile own]
role_arn = arn:role/own
source_profile = own
[profile process]
credential_process = echo '{"Version": 1, "AccessKeyId": "process", "SecretAccessKey": "x"}'
[profile web]
role_arn = arn:role/web
web_identity_token_file = token
[profile from-instance]
role_arn = arn:role/machine
credential_source = Ec2InstanceMetadata
[profile sso]
sso_session = work
sso_account_id = 1
sso_role_name = admin
[sso-session work]
sso_region = eu-west-1
[profile cycle]
role_arn = arn:role/cycle
source_profile = cycle
[profile half]
aws_access_key_id = half
[profile mfa]
role_arn = arn:role/mfa
source_profile = stored
mfa_serial = 1
"#;
const CREDENTIALS: &str = "[stored]\naws_access_key_id = stored\naws_secret_access_key = x\n\
                           [own]\naws_access_key_id=own\naws_secret_access_key=x\n";

/// Issued keys are named after their origin, such as `CALLER>ROLE`.
#[derive(Default)]
pub(crate) struct Services {
    objects: BTreeMap<String, Vec<u8>>,
    items: BTreeMap<String, Json>,
    /// The key that signed the last request to S3.
    signer: String,
    /// Assumed roles expire at once.
    short_sessions: bool,
    sts_requests: Vec<String>,
    /// The policy allows one key, and no listing.
    denies_listing: bool,
}

impl Services {
    fn answer(&mut self, request: Request) -> (u16, String) {
        let signer =
            request.header("authorization").split(['=', '/']).nth(1).unwrap_or_default().to_owned();
        let role = |id: &str| {
            json!({"AccessKeyId": id, "SecretAccessKey": "x", "Token": "t", "Expiration": LATER})
                .to_string()
        };
        let has_session = request.header("x-aws-ec2-metadata-token") == "session";

        match (request.method.as_str(), request.target.as_str()) {
            ("PUT", "/latest/api/token") => (200, "session".into()),
            (_, "/latest/meta-data/iam/security-credentials/") if has_session => {
                (200, "web".into())
            }
            (_, "/latest/meta-data/iam/security-credentials/web") if has_session => {
                (200, role("instance"))
            }
            (_, "/container") => (200, role(request.header("authorization"))),
            (_, "/token") => {
                (200, json!({"accessToken": "refreshed", "expiresIn": 3600}).to_string())
            }
            (_, "/federation/credentials?account_id=1&role_name=admin") => {
                let id = request.header("x-amz-sso_bearer_token");
                let keys = json!({"accessKeyId": id, "secretAccessKey": "x", "sessionToken": "t", "expiration": 32_000_000_000_000_i64});
                (200, json!({"roleCredentials": keys}).to_string())
            }
            ("POST", "/") if request.header("x-amz-target").is_empty() => {
                self.sts(&signer, &request)
            }
            ("POST", "/") => self.json_service(&request),
            (_, target) if target.starts_with("/states/") => {
                self.signer = signer;
                self.s3(request)
            }
            _ => (401, String::new()),
        }
    }

    fn sts(&mut self, signer: &str, request: &Request) -> (u16, String) {
        let form = String::from_utf8_lossy(&request.body).into_owned();
        let field = |name| form.split('&').find_map(|pair| pair.strip_prefix(name));
        let caller = field("WebIdentityToken=").unwrap_or(signer);
        let role = field("RoleArn=arn%3Arole%2F").unwrap_or_default();
        let expiration = if self.short_sessions { "2000-01-01T00:00:00Z" } else { LATER };
        let action = field("Action=").unwrap();
        let answer = format!(
            "<Response><{action}Result><Account>111</Account><Credentials>\
             <AccessKeyId>{caller}&gt;{role}</AccessKeyId><SecretAccessKey>x</SecretAccessKey>\
             <SessionToken>t</SessionToken><Expiration>{expiration}</Expiration>\
             </Credentials></{action}Result></Response>"
        );
        self.sts_requests.push(form);
        (200, answer)
    }

    fn json_service(&mut self, request: &Request) -> (u16, String) {
        const KEY: &str = "AAECAwQFBgcICQoLDA0ODw==";
        let body: Json = serde_json::from_slice(&request.body).unwrap();
        let id = |part: &str| body[part]["LockID"]["S"].as_str().unwrap().to_owned();
        let answer = match request.header("x-amz-target").split('.').nth(1).unwrap() {
            "GenerateDataKey" => json!({"Plaintext": KEY, "CiphertextBlob": "YmxvYg=="}),
            "Decrypt" if body["CiphertextBlob"] == "YmxvYg==" => json!({"Plaintext": KEY}),
            "GetItem" => json!({"Item": self.items.get(&id("Key"))}),
            "DeleteItem"
                if body["ConditionExpression"].is_null()
                    || self.items.get(&id("Key")).map(|item| &item["Info"])
                        == Some(&body["ExpressionAttributeValues"][":info"]) =>
            {
                json!({"Attributes": self.items.remove(&id("Key"))})
            }
            "PutItem"
                if body["ConditionExpression"].is_null()
                    || !self.items.contains_key(&id("Item")) =>
            {
                json!({"Attributes": self.items.insert(id("Item"), body["Item"].clone())})
            }
            _ => return (400, String::new()),
        };
        (200, answer.to_string())
    }

    fn s3(&mut self, request: Request) -> (u16, String) {
        let key = request.target["/states/".len()..].replace("%3A", ":");
        match (request.method.as_str(), self.objects.get(&key)) {
            ("GET", _) if key.starts_with('?') && self.denies_listing => {
                (403, "<Error><Code>AccessDenied</Code></Error>".into())
            }
            ("GET", _) if key.starts_with('?') => {
                let entry = |key| format!("<Contents><Key>{key}</Key><Size>1</Size></Contents>");
                let entries = String::from_iter(self.objects.keys().map(entry));
                (200, format!("<ListBucketResult>{entries}</ListBucketResult>"))
            }
            ("GET", Some(object)) => (200, String::from_utf8_lossy(object).into()),
            ("GET", None) => (404, String::new()),
            ("PUT", Some(_)) if request.header("if-none-match") == "*" => (412, String::new()),
            ("DELETE", Some(object))
                if !["", &etag(object)].contains(&request.header("if-match")) =>
            {
                (412, String::new())
            }
            ("PUT", _) => {
                self.objects.insert(key, request.body);
                (200, String::new())
            }
            _ => {
                self.objects.remove(&key);
                (204, String::new())
            }
        }
    }
}

fn etag(content: &[u8]) -> String {
    format!("\"{}\"", isopod_base::Digest::sha256(content).short())
}

/// Starts the mock, and returns its URL.
pub(crate) fn serve() -> (String, Arc<Mutex<Services>>) {
    let services = Arc::new(Mutex::new(Services::default()));
    let shared = services.clone();
    let url = serve_requests(move |request| {
        let (status, body) = shared.lock().unwrap().answer(request);
        (status, body.into())
    });
    (url, services)
}

struct Cloud {
    url: String,
    services: Arc<Mutex<Services>>,
    _network: NetworkSandbox,
}

impl Cloud {
    fn start() -> Option<Self> {
        let network = enter_private_network("aws")?;
        let (url, services) = serve();
        Some(Self { url, services, _network: network })
    }

    fn project(&self, arguments: &str) -> Project {
        let project = Project::with(&format!(
            "resource \"terraform_data\" \"a\" {{}}\nterraform {{\nbackend \"s3\" {{\n\
             bucket = \"states\"\nkey = \"app\"\nmax_retries = 0\n{arguments}\n}}\n}}\n"
        ));
        project.write(".aws/config", CONFIG);
        project.write(".aws/credentials", CREDENTIALS);
        project.write("token", "jwt\n");
        project
    }

    fn run(&self, project: &Project, arguments: &str, variables: &[(&str, &str)]) -> Output {
        let mut command = project.command(arguments);
        command.env("AWS_REGION", "us-east-1").env("AWS_ENDPOINT_URL", &self.url);
        command.env("AWS_EC2_METADATA_SERVICE_ENDPOINT", &self.url).envs(variables.iter().copied());
        let mut output = Project::output(command);
        output.stderr = output.stderr.replace('\n', " ");
        output
    }

    #[track_caller]
    fn ok(&self, project: &Project, arguments: &str) -> String {
        let output = self.run(project, arguments, &KEYS);
        assert_eq!(output.code, 0, "{arguments}: {}", output.stderr);
        output.stdout
    }

    #[track_caller]
    fn signer(&self, project: &Project, variables: &[(&str, &str)]) -> String {
        let output = self.run(project, "init", variables);
        assert_eq!(output.code, 0, "{variables:?}: {}", output.stderr);
        std::mem::take(&mut self.services.lock().unwrap().signer)
    }
}

#[test]
fn credentials_come_from_each_source_in_the_order_of_the_sdk() {
    let Some(cloud) = Cloud::start() else { return };
    let container_url = format!("{}/container", cloud.url);
    let container = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*container_url),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token"),
    ];
    let web = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "token"),
        ("AWS_ROLE_ARN", "arn:role/ci"),
        ("AWS_PROFILE", "stored"),
    ];
    let instance = [("AWS_EC2_METADATA_DISABLED", "false")];

    for (arguments, variables, expected) in [
        ("access_key = \"given\"\nsecret_key = \"x\"\nprofile = \"stored\"", &KEYS[..], "given"),
        ("profile = \"stored\"", &KEYS, "stored"),
        ("", &[KEYS[0], KEYS[1], ("AWS_PROFILE", "stored")], "environment"),
        (
            "",
            &[("AWS_ACCESS_KEY", "old"), ("AWS_SECRET_KEY", "x"), ("AWS_PROFILE", "stored")],
            "old",
        ),
        ("", &[("AWS_ACCESS_KEY", "old"), KEYS[0], ("AWS_SECRET_KEY", "x")], "environment"),
        ("", &web, "jwt>ci"),
        ("", &[("AWS_PROFILE", "chained")], "stored>first>second"),
        ("profile = \"own\"", &[], "own>own"),
        ("profile = \"process\"", &[], "process"),
        ("profile = \"web\"", &[], "jwt>web"),
        ("profile = \"from-instance\"", &instance, "instance>machine"),
        ("", &container, "jwt"),
        ("", &instance, "instance"),
        ("assume_role = { role_arn = \"arn:role/state\" }", &KEYS, "environment>state"),
        ("role_arn = \"arn:role/old\"\nallowed_account_ids = [\"111\"]", &KEYS, "environment>old"),
        (
            "assume_role_with_web_identity = { role_arn = \"arn:role/w\", web_identity_token = \"text\" }",
            &KEYS,
            "text>w",
        ),
    ] {
        assert_eq!(cloud.signer(&cloud.project(arguments), variables), expected, "{arguments}");
    }
}

#[test]
fn the_prefixed_default_profile_hides_the_plain_one() {
    let Some(cloud) = Cloud::start() else { return };
    let section =
        |header, id| format!("[{header}]\naws_access_key_id = {id}\naws_secret_access_key = x\n");
    let prefixed = section("profile default", "prefixed");
    let plain = section("default", "plain");

    for config in [format!("{prefixed}{plain}"), format!("{plain}{prefixed}")] {
        let project = cloud.project("");
        project.write(".aws/config", &config);
        project.write(".aws/credentials", "");
        assert_eq!(cloud.signer(&project, &[]), "prefixed", "{config}");
    }
}

#[test]
fn doubtful_credentials_are_refused_before_s3_is_asked() {
    let Some(cloud) = Cloud::start() else { return };
    for (arguments, variables, expected) in [
        ("", &[][..], "no AWS credentials were found"),
        ("skip_metadata_api_check = true", &[("AWS_EC2_METADATA_DISABLED", "false")], "turned off"),
        ("profile = \"typo\"", &KEYS, "is not in the shared files"),
        ("profile = \"half\"", &[], "only one of aws_access_key_id"),
        ("profile = \"cycle\"", &[], "cycle of source_profile"),
        ("profile = \"mfa\"", &[], "needs an MFA code"),
        ("profile = \"sso\"", &[], "aws sso login"),
        ("allowed_account_ids = [\"222\"]", &KEYS, "the AWS account 111"),
        ("forbidden_account_ids = [\"111\"]", &KEYS, "the AWS account 111"),
        ("assume_role = { role_arn = \"arn:role/a\", polcy = \"x\" }", &KEYS, "\"polcy\""),
        ("encrypt = \"yes\"", &KEYS, "\"encrypt\" must be of type"),
    ] {
        let output = cloud.run(&cloud.project(arguments), "init", variables);
        assert!(
            output.code == 1 && output.stderr.contains(expected),
            "{arguments}: {}",
            output.stderr
        );
    }
    assert_eq!(cloud.services.lock().unwrap().signer, "");
}

#[test]
fn sso_tokens_and_role_sessions_are_renewed() {
    let Some(cloud) = Cloud::start() else { return };
    let project = cloud.project("profile = \"sso\"");
    project.write(SSO_CACHE, json!({"accessToken": "cached", "expiresAt": LATER}).to_string());
    assert_eq!(cloud.signer(&project, &[]), "cached");
    let expired = json!({"accessToken": "cached", "expiresAt": "2000-01-01T00:00:00Z", "refreshToken": "r", "clientId": "c"});
    project.write(SSO_CACHE, expired.to_string());
    assert_eq!(cloud.signer(&project, &[]), "refreshed");
    assert!(
        project.read(SSO_CACHE).contains("refreshed")
            && project.read(SSO_CACHE).contains("clientId")
    );

    let project = cloud.project("use_lockfile = true");
    cloud.ok(
        &project,
        "init -backend-config=assume_role={role_arn=\"arn:role/a\",duration=\"1h\",tags={k=\"v\"}}",
    );
    for short_sessions in [false, true] {
        *cloud.services.lock().unwrap() = Services { short_sessions, ..Services::default() };
        cloud.ok(&project, "plan");
        let requests = &cloud.services.lock().unwrap().sts_requests;
        assert_eq!(requests.len() > 1, short_sessions);
        assert!(
            requests[0]
                .ends_with("&DurationSeconds=3600&Tags.member.1.Key=k&Tags.member.1.Value=v")
        );
    }
}

#[test]
fn workspaces_are_stored_below_their_prefix() {
    let Some(cloud) = Cloud::start() else { return };
    for (arguments, key) in [
        ("", "env:/prod/app"),
        ("workspace_key_prefix = \"\"", "prod/app"),
        ("workspace_key_prefix = \"a/b\"", "a/b/prod/app"),
    ] {
        let project = cloud.project(arguments);
        cloud.ok(&project, "init");
        cloud.ok(&project, "workspace new prod");
        assert_eq!(cloud.ok(&project, "workspace list"), "  default\n* prod\n\n");
        let objects = std::mem::take(&mut cloud.services.lock().unwrap().objects);
        assert_eq!(Vec::from_iter(objects.keys()), [key]);
    }
}

#[test]
fn a_state_that_dynamodb_does_not_vouch_for_is_refused() {
    let Some(cloud) = Cloud::start() else { return };
    let project = cloud.project("dynamodb_table = \"locks\"\nuse_lockfile = true");
    for arguments in ["init", "apply -auto-approve", "plan -detailed-exitcode"] {
        cloud.ok(&project, arguments);
    }
    cloud.services.lock().unwrap().objects.get_mut("app").unwrap().push(b'\n');
    assert!(cloud.run(&project, "plan", &KEYS).stderr.contains("does not have the digest"));

    let services = cloud.services.lock().unwrap();
    assert_eq!((services.objects.len(), services.items.len()), (1, 1), "no lock is left");
}

#[test]
fn kms_provides_the_key_of_a_state() {
    let Some(cloud) = Cloud::start() else { return };
    let project = cloud.project("");
    project.write(
        "encryption.tf",
        "terraform {\nencryption {\nkey_provider \"aws_kms\" \"k\" {\nkms_key_id = \"alias/a\"\nkey_spec = \"AES_128\"\n}\n\
         method \"aes_gcm\" \"m\" { keys = key_provider.aws_kms.k }\nstate { method = method.aes_gcm.m }\n}\n}\n",
    );
    for arguments in ["init", "apply -auto-approve", "plan -detailed-exitcode"] {
        cloud.ok(&project, arguments);
    }
    assert!(
        String::from_utf8_lossy(&cloud.services.lock().unwrap().objects["app"])
            .contains("key_provider.aws_kms.k")
    );
}

#[test]
fn a_state_under_the_prefix_of_the_first_release_is_not_taken_for_empty() {
    let Some(cloud) = Cloud::start() else { return };
    let released = cloud.project("");
    for arguments in ["init", "workspace new prod", "apply -auto-approve"] {
        cloud.ok(&released, arguments);
    }

    let project = cloud.project("workspace_key_prefix = \"\"");
    cloud.ok(&project, "init");
    assert!(cloud.run(&project, "workspace new prod", &KEYS).stderr.contains("env:/prod/app"));
    project.write(".terraform/environment", "prod");
    assert!(cloud.run(&project, "plan", &KEYS).stderr.contains("env:/prod/app"));

    let state = cloud.services.lock().unwrap().objects["env:/prod/app"].clone();
    cloud.services.lock().unwrap().objects.insert("prod/app".into(), state);
    cloud.ok(&project, "plan -detailed-exitcode");
}

#[test]
fn a_policy_that_denies_listing_leaves_the_default_workspace() {
    let Some(cloud) = Cloud::start() else { return };
    cloud.services.lock().unwrap().denies_listing = true;
    let project = cloud.project("");
    for arguments in ["init", "apply -auto-approve", "workspace select default"] {
        cloud.ok(&project, arguments);
    }
    assert_eq!(cloud.ok(&project, "workspace list"), "* default\n\n");

    project.write("main.tf", "");
    cloud.ok(&project, "init -force-copy");
    assert_eq!(cloud.ok(&project, "state list"), "terraform_data.a\n");
}

#[test]
fn a_new_workspace_replaces_none_that_is_not_listed() {
    let Some(cloud) = Cloud::start() else { return };
    cloud.services.lock().unwrap().denies_listing = true;
    let project = cloud.project("");
    for arguments in ["init", "workspace new prod", "apply -auto-approve"] {
        cloud.ok(&project, arguments);
    }

    project.write("other.tfstate", r#"{"version": 4, "serial": 1, "lineage": "other"}"#);
    let mut state: Json = serde_json::from_str(&cloud.ok(&project, "state pull")).unwrap();
    state["lineage"] = json!("");
    let objects = || cloud.services.lock().unwrap().objects.clone();
    let key = "env:/without-lineage/app".to_owned();
    cloud.services.lock().unwrap().objects.insert(key, state.to_string().into());

    let before = objects();
    for name in ["prod", "without-lineage"] {
        let arguments = format!("workspace new -state=other.tfstate {name}");
        let output = cloud.run(&project, &arguments, &KEYS);
        assert!(output.stderr.contains("already exists"), "{name}: {}", output.stderr);
    }
    assert_eq!(objects(), before);
}

#[test]
fn configured_endpoints_can_be_ignored() {
    let Some(cloud) = Cloud::start() else { return };
    let ignoring = [KEYS[0], KEYS[1], ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")];

    // The request goes to the mock as a proxy, which refuses it, and so names its server.
    let project = cloud.project(&format!("https_proxy = \"{}\"", cloud.url));
    let output = cloud.run(&project, "init", &ignoring);
    assert!(output.stderr.contains("states.s3.us-east-1.amazonaws.com"), "{}", output.stderr);
}

#[test]
fn a_request_is_signed_again_by_the_clock_of_a_server_that_refuses_it() {
    let Some(_network) = enter_private_network("aws") else { return };
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let is_timely = head.iter().any(|line| line.starts_with("x-amz-date: 19941106T"));
            let status = if is_timely { 404 } else { 403 };
            let date = "date: Sun, 06 Nov 1994 08:49:37 GMT";
            write!(
                stream,
                "HTTP/1.1 {status} X\r\n{date}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
            )
            .ok();
        }
    });

    let project = Project::with(&format!(
        "terraform {{\nbackend \"s3\" {{\nbucket = \"states\"\nkey = \"app\"\nregion = \"r\"\n\
         access_key = \"a\"\nsecret_key = \"x\"\nendpoints = {{ s3 = \"{url}\" }}\n}}\n}}\n"
    ));
    project.ok("init");
}

#[test]
fn a_repeated_unlock_leaves_the_lock_of_the_next_run() {
    const NEXT: &str = r#"{"ID": "next"}"#;
    let Some(cloud) = Cloud::start() else { return };
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let services = cloud.services.clone();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let request = Request::read(BufReader::new(&stream)).unwrap();
            let deletes_file = request.method == "DELETE";
            let deletes_item = request.header("x-amz-target").ends_with("DeleteItem");
            let mut services = services.lock().unwrap();
            let (status, body) = services.answer(request);

            // The next run takes each lock as soon as it is free, and the answer is lost.
            if deletes_file && !services.objects.contains_key("app.tflock") {
                services.objects.insert("app.tflock".into(), NEXT.into());
            } else if deletes_item && services.items.is_empty() {
                services.items.insert("states/app".into(), json!({"Info": {"S": NEXT}}));
            } else {
                let (tag, length) = (etag(body.as_bytes()), body.len());
                let headers =
                    format!("etag: {tag}\r\ncontent-length: {length}\r\nconnection: close");
                write!(stream, "HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}").unwrap();
            }
        }
    });

    let project = cloud.project("use_lockfile = true\ndynamodb_table = \"locks\"");
    project.write("main.tf", project.read("main.tf").replace("max_retries = 0", "max_retries = 1"));
    cloud.ok(&project, "init");
    let output = cloud.run(&project, "plan", &[KEYS[0], KEYS[1], ("AWS_ENDPOINT_URL", &url)]);
    assert_eq!(output.code, 0, "{}", output.stderr);

    let services = cloud.services.lock().unwrap();
    assert_eq!(services.objects["app.tflock"], NEXT.as_bytes());
    assert_eq!(services.items["states/app"]["Info"]["S"], NEXT);
}
