//! The servers behind the backends. Each moves the calling test into a network of its own.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_testkit::{Limited, NetworkSandbox, ProcessGuard, peer, skip};
use ring::hmac;
use serde_json::{Value as Json, json};

use crate::fixture::{Project, Tool, enter_private_network, serve};
use crate::tls::Authority;

const AZURE_HOST: &str = "account.blob.core.windows.net";
const AZURE_KEY: &[u8] = b"a key that only this test knows";

pub(crate) struct Server {
    /// The contents of the `terraform` block.
    pub settings: String,
    pub variables: Vec<(&'static str, String)>,
    pub is_known_to_opentofu: bool,
    pub has_workspaces: bool,
    pub lock_outlives_process: bool,
    processes: Vec<ProcessGuard>,
    files: Project,
    _network: NetworkSandbox,
}

fn required(name: &str) -> Option<PathBuf> {
    let program = peer(name);
    if program.is_none() {
        skip("backends", &format!("needs {name}"));
    }
    program
}

pub(crate) fn tofu() -> Option<Tool> {
    required("tofu").map(Tool::TofuInThisNetwork)
}

impl Server {
    fn new(kind: &str, arguments: &str) -> Option<Self> {
        Some(Self {
            settings: format!("backend \"{kind}\" {{\n{arguments}\n}}"),
            variables: Vec::new(),
            is_known_to_opentofu: true,
            has_workspaces: true,
            lock_outlives_process: true,
            processes: Vec::new(),
            files: Project::new(&Tool::Isopod),
            _network: enter_private_network(kind)?,
        })
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.files.path(name)
    }

    fn command(&self, program: impl Into<PathBuf>, arguments: &str) -> Command {
        let mut command = Command::new(program.into());
        command.args(arguments.split_whitespace()).current_dir(self.path("")).stdin(Stdio::null());
        command
    }

    /// Starts a server, and waits until `is_ready` says so.
    fn start(&mut self, mut command: Command, is_ready: impl Fn(&Self) -> bool) {
        let log = std::fs::File::create(self.path("log")).unwrap();
        command.stdout(log.try_clone().unwrap()).stderr(log);
        let mut process = ProcessGuard::spawn(&mut command).unwrap();
        let started = Limited::seconds(900).until("the server", || {
            assert!(process.child().try_wait().unwrap().is_none(), "{}", self.files.read("log"));
            is_ready(self)
        });
        started.unwrap();
        self.processes.push(process);
    }

    /// Returns the body of a successful request.
    fn curl(&self, arguments: &[&str]) -> Option<String> {
        let mut command = self.command("curl", "--silent --fail --noproxy * --insecure");
        command.args(arguments);
        let output = Project::output(command);
        (output.code == 0).then_some(output.stdout)
    }

    /// Writes `ca.pem`, and `cert.pem` with `key.pem` for a server.
    fn write_certificates(&self, names: &[&str]) {
        let authority = Authority::new();
        let (certificate, key) = authority.issue(names);
        self.files.write("ca.pem", authority.pem());
        self.files.write("cert.pem", certificate.pem());
        self.files.write("key.pem", key.serialize_pem());
    }

    fn start_etcd(&mut self) -> Option<()> {
        let command = self.command(required("etcd")?, "--data-dir etcd");
        self.start(command, |server| server.curl(&["127.0.0.1:2379/health"]).is_some());
        Some(())
    }

    pub(crate) fn psql(&self, statement: &str) -> bool {
        let mut command = self.command("psql", "--username postgres --host");
        command.arg(self.path("")).args(["--command", statement]);
        Project::output(command).code == 0
    }

    pub(crate) fn azure(&self, method: &str, target: &str) -> String {
        let url = format!("https://{AZURE_HOST}/{target}&{}", account_sas());
        self.curl(&["--connect-to", "::127.0.0.1:10000", "--request", method, &url]).unwrap()
    }
}

pub(crate) fn local() -> Option<Server> {
    let mut server = Server::new("local", "")?;
    let directory = server.path("").display().to_string();
    server.settings = format!(
        "backend \"local\" {{\npath = \"{directory}/state\"\nworkspace_dir = \"{directory}/others\"\n}}"
    );
    server.lock_outlives_process = false;
    Some(server)
}

/// A mock: the protocol has no server of its own.
pub(crate) fn http() -> Option<Server> {
    let mut server = Server::new("http", "")?;
    // The state and the holder of its lock, by path.
    let mut states = BTreeMap::<String, (Vec<u8>, Option<Vec<u8>>)>::new();
    let id =
        |record: &[u8]| serde_json::from_slice::<Json>(record).unwrap_or_default()["ID"].take();
    let url = serve(move |method, target, body| {
        let (state, holder) = states.entry(target.split('?').next().unwrap().into()).or_default();
        match (method, &*holder) {
            ("GET", _) => return (200, state.clone()),
            ("LOCK", Some(other)) => return (423, other.clone()),
            ("LOCK", None) => *holder = Some(body),
            ("UNLOCK", Some(other)) if !id(&body).is_null() && id(other) != id(&body) => {
                return (409, other.clone());
            }
            ("UNLOCK", _) => *holder = None,
            _ => *state = body,
        }
        (200, Vec::new())
    });
    let names = ["TF_HTTP_ADDRESS", "TF_HTTP_LOCK_ADDRESS", "TF_HTTP_UNLOCK_ADDRESS"];
    server.variables = names.map(|name| (name, url.clone())).into();
    server.has_workspaces = false;
    Some(server)
}

/// moto, which emulates S3, DynamoDB and KMS.
pub(crate) fn s3(locking: &str, is_encrypted: bool) -> Option<Server> {
    const ENDPOINT: &str = "http://127.0.0.1:5000";
    let arguments = format!(
        "bucket = \"states\"\nkey = \"app/state\"\nuse_path_style = true\n{locking}\n\
         skip_credentials_validation = true\nskip_requesting_account_id = true"
    );
    let mut server = Server::new("s3", &arguments)?;
    let command = server.command(required("moto_server")?, "");
    server.start(command, |server| server.curl(&["-X", "PUT", "127.0.0.1:5000/states"]).is_some());

    let call = |service: &str, target: &str, request: Json| {
        let scope = format!("Credential=test/20250101/us-east-1/{service}/aws4_request");
        let headers = [
            format!("-HAuthorization: AWS4-HMAC-SHA256 {scope}, SignedHeaders=host, Signature=0"),
            format!("-HX-Amz-Target: {target}"),
            "-HContent-Type: application/x-amz-json-1.0".into(),
        ];
        let body = request.to_string();
        let answer = server.curl(&[&headers[0], &headers[1], &headers[2], "-d", &body, ENDPOINT]);
        serde_json::from_str::<Json>(&answer.unwrap()).unwrap()
    };
    if is_encrypted {
        let table = json!({
            "TableName": "locks", "BillingMode": "PAY_PER_REQUEST",
            "KeySchema": [{"AttributeName": "LockID", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "LockID", "AttributeType": "S"}],
        });
        call("dynamodb", "DynamoDB_20120810.CreateTable", table);
        let key = call("kms", "TrentService.CreateKey", json!({}))["KeyMetadata"]["KeyId"].take();
        server.settings += &format!(
            "\nencryption {{\nkey_provider \"aws_kms\" \"k\" {{\nkms_key_id = {key}\n\
             key_spec = \"AES_256\"\nskip_credentials_validation = true\n\
             skip_requesting_account_id = true\n}}\n\
             method \"aes_gcm\" \"m\" {{ keys = key_provider.aws_kms.k }}\n\
             state {{ method = method.aes_gcm.m }}\n}}"
        );
    }

    server.variables = vec![
        ("AWS_ENDPOINT_URL", ENDPOINT.into()),
        ("AWS_REGION", "us-east-1".into()),
        ("AWS_ACCESS_KEY_ID", "test".into()),
        ("AWS_SECRET_ACCESS_KEY", "test".into()),
    ];
    Some(server)
}

/// A mock, with both kinds of lock.
pub(crate) fn s3_mock() -> Option<Server> {
    let arguments =
        "bucket = \"states\"\nkey = \"app\"\nuse_lockfile = true\ndynamodb_table = \"locks\"";
    let mut server = Server::new("s3", arguments)?;
    server.variables = vec![
        ("AWS_ENDPOINT_URL", crate::aws::serve().0),
        ("AWS_REGION", "us-east-1".into()),
        ("AWS_ACCESS_KEY_ID", "test".into()),
        ("AWS_SECRET_ACCESS_KEY", "test".into()),
    ];
    Some(server)
}

/// The emulator ignores preconditions, so it cannot hold a lock.
pub(crate) fn gcs_emulator() -> Option<Server> {
    let mut server = Server::new("gcs", "bucket = \"states\"\nprefix = \"app\"")?;
    let arguments =
        "start --host 127.0.0.1 --port 9023 --in-memory --default-bucket states --quiet";
    let command = server.command(required("gcp-storage-emulator")?, arguments);
    server.start(command, |server| server.curl(&["127.0.0.1:9023/storage/v1/b/states"]).is_some());
    server.variables = vec![("STORAGE_EMULATOR_HOST", "127.0.0.1:9023".into())];
    Some(server)
}

/// A mock, which knows only the requests that isopod makes.
pub(crate) fn gcs_mock() -> Option<Server> {
    let mut server = Server::new("gcs", "bucket = \"states\"\nprefix = \"app\"")?;
    server.variables = vec![("STORAGE_EMULATOR_HOST", crate::gcs::start().0)];
    server.is_known_to_opentofu = false;
    Some(server)
}

/// Azurite. The backend has no setting for its address, so a proxy leads there.
pub(crate) fn azurite() -> Option<Server> {
    let arguments = "storage_account_name = \"account\"\ncontainer_name = \"states\"\n\
        key = \"a b/app.tfstate\"";
    let mut server = Server::new("azurerm", arguments)?;
    server.write_certificates(&[AZURE_HOST]);
    let arguments = "--cert cert.pem --key key.pem --inMemoryPersistence --skipApiVersionCheck \
        --disableTelemetry --silent";
    let mut command = server.command(required("azurite-blob")?, arguments);
    command.env("AZURITE_ACCOUNTS", format!("account:{}", BASE64.encode(AZURE_KEY)));
    server.start(command, |_| TcpStream::connect("127.0.0.1:10000").is_ok());
    server.azure("PUT", "states?restype=container");

    server.variables = vec![
        ("ARM_ACCESS_KEY", BASE64.encode(AZURE_KEY)),
        ("HTTPS_PROXY", tunnel_to("127.0.0.1:10000")),
        ("SSL_CERT_FILE", server.path("ca.pem").display().to_string()),
    ];
    Some(server)
}

/// Returns a shared access signature that allows everything in the account.
pub(crate) fn account_sas() -> String {
    let signed = "account\nrwdlac\nb\nsco\n\n2999-01-01\n\n\n2019-12-12\n";
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, AZURE_KEY), signed.as_bytes());
    let signature = BASE64.encode(signature).replace('+', "%2B").replace('=', "%3D");
    format!("sp=rwdlac&ss=b&srt=sco&se=2999-01-01&sv=2019-12-12&sig={signature}")
}

/// Starts a proxy that connects every tunnel to one address, and returns its URL.
fn tunnel_to(address: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let head = BufReader::new(&client).lines().map_while(Result::ok);
            head.take_while(|line| !line.is_empty()).for_each(drop);
            let server = TcpStream::connect(address).unwrap();
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").ok();

            for (from, to) in [(&client, &server), (&server, &client)] {
                let [mut from, mut to] = [from, to].map(|stream| stream.try_clone().unwrap());
                std::thread::spawn(move || {
                    std::io::copy(&mut from, &mut to).ok();
                    to.shutdown(Shutdown::Both).ok();
                });
            }
        }
    });
    url
}

pub(crate) fn consul(arguments: &str) -> Option<Server> {
    let mut server = Server::new("consul", &format!("path = \"team/a b\"\n{arguments}"))?;
    let command = server.command(required("consul")?, "agent -dev -log-level=warn");
    // A session needs the node's health check.
    server.start(command, |server| {
        server.curl(&["-X", "PUT", "127.0.0.1:8500/v1/session/create"]).is_some()
    });
    Some(server)
}

pub(crate) fn postgres() -> Option<Server> {
    let mut server = Server::new("pg", "schema_name = \"Our \\\"states\\\"\"")?;
    required("psql")?;
    let versions = std::fs::read_dir("/usr/lib/postgresql").unwrap();
    let programs = versions.map(|entry| entry.unwrap().path().join("bin")).max().unwrap();

    server.write_certificates(&["127.0.0.1"]);
    let methods = "local all all trust\nhost all by_md5 all md5\nhost all by_password all password\n\
        host all all all scram-sha-256\n";
    server.files.write("hba", methods);
    for (program, arguments) in [("chmod", "600 key.pem"), ("chown", "-R nobody .")] {
        assert_eq!(Project::output(server.command(program, arguments)).code, 0);
    }
    let as_nobody = |program: &str, arguments: &str| {
        // A killed server leaves its System V segment behind, unless that has its own namespace.
        let launcher = "--ipc setpriv --reuid nobody --regid nogroup --clear-groups";
        let mut command = server.command("unshare", launcher);
        command.arg(programs.join(program)).args(arguments.split_whitespace());
        command
    };
    let created = Project::output(as_nobody("initdb", "-D data -U postgres -E UTF8 --no-sync"));
    assert_eq!(created.code, 0, "{}", created.stderr);

    let directory = server.path("").display().to_string();
    let arguments = format!(
        "-D data -F -k {directory} -h 127.0.0.1,127.0.0.2 -c hba_file={directory}/hba -c ssl=on \
         -c ssl_cert_file=../cert.pem -c ssl_key_file=../key.pem -c shared_memory_type=mmap \
         -c dynamic_shared_memory_type=mmap"
    );
    let command = as_nobody("postgres", &arguments);
    let roles = "CREATE USER by_scram SUPERUSER PASSWORD 'p@ss w:rd'; \
        CREATE USER by_password SUPERUSER PASSWORD 'p@ss w:rd'; SET password_encryption = md5; \
        CREATE USER by_md5 SUPERUSER PASSWORD 'p@ss w:rd'";
    server.start(command, |server| server.psql(roles));

    let url = "postgres://by_scram:p%40ss%20w%3Ard@127.0.0.1:5432/postgres";
    server.variables = vec![("PG_CONN_STR", url.into())];
    server.lock_outlives_process = false;
    Some(server)
}

pub(crate) fn etcd() -> Option<Server> {
    let mut server = Server::new("etcdv3", "endpoints = [\"127.0.0.1:2379\"]\nprefix = \"app/\"")?;
    server.start_etcd()?;
    server.is_known_to_opentofu = false;
    Some(server)
}

pub(crate) fn kubernetes() -> Option<Server> {
    let mut server = Server::new("kubernetes", "")?;
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": {
            "server": "https://127.0.0.1:6443", "certificate-authority": server.path("ca.pem"),
        }}],
        "users": [{"name": "test", "user": {"token": "secret"}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
    });
    server.files.write("kubeconfig", kubeconfig.to_string());
    server.settings = format!(
        "backend \"kubernetes\" {{\nsecret_suffix = \"app\"\nconfig_path = {}\n}}",
        json!(server.path("kubeconfig"))
    );

    server.start_etcd()?;
    server.write_certificates(&["127.0.0.1"]);
    server.files.write("tokens", "secret,admin,1,system:masters\n");
    let arguments = "--etcd-servers http://127.0.0.1:2379 --token-auth-file tokens \
        --tls-cert-file cert.pem --tls-private-key-file key.pem --service-account-key-file cert.pem \
        --service-account-signing-key-file key.pem --service-account-issuer test \
        --bind-address 127.0.0.1 --advertise-address 192.0.2.1 --endpoint-reconciler-type none";
    let command = server.command(required("kube-apiserver")?, arguments);
    let namespace = "https://127.0.0.1:6443/api/v1/namespaces/default";
    server
        .start(command, |server| server.curl(&["--oauth2-bearer", "secret", namespace]).is_some());
    Some(server)
}
