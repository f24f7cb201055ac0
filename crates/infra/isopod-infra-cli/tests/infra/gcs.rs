//! The `gcs` backend against a mock, in a network namespace with only loopback.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use serde_json::json;

use crate::fixture::{Output, Project, Request, enter_private_network, serve_requests};

/// Issued tokens are named after their origin.
#[derive(Default)]
pub(crate) struct Storage {
    /// The generation and contents of each object, by its escaped name.
    objects: BTreeMap<String, (u64, Vec<u8>)>,
    generation: u64,
    authorization: String,
    quota_project: String,
}

impl Storage {
    fn answer(&mut self, request: &Request) -> (u16, Vec<u8>) {
        let (path, query) = request.target.split_once('?').unwrap_or((&request.target, ""));
        let form = String::from_utf8_lossy(&request.body);
        let field = |text: &str, name| {
            text.split('&').find_map(|pair| pair.strip_prefix(name)).map(String::from)
        };
        let token = match path {
            "/token" => field(&form, "refresh_token=").or(field(&form, "subject_token=")),
            "/impersonate" => Some(request.header("authorization").replace("Bearer ", "via-")),
            _ if request.header("metadata-flavor") == "Google" => Some("instance".into()),
            _ => None,
        };
        if let Some(token) = token {
            return (200, json!({"access_token": token}).to_string().into());
        }

        self.authorization = request.header("authorization").into();
        self.quota_project = request.header("x-goog-user-project").into();
        let Some(("" | "/upload", rest)) = path.split_once("/storage/v1/b/states/o") else {
            return (404, Vec::new());
        };
        let name = field(query, "name=").unwrap_or(rest.trim_start_matches('/').into());
        let generation = self.objects.get(&name).map_or(0, |(generation, _)| *generation);
        if field(query, "ifGenerationMatch=").is_some_and(|wanted| wanted != generation.to_string())
        {
            return (412, Vec::new());
        }

        let document = match request.method.as_str() {
            "POST" => {
                self.generation += 1;
                self.objects.insert(name, (self.generation, request.body.clone()));
                json!({"generation": self.generation.to_string()})
            }
            _ if name.is_empty() => {
                json!({"items": Vec::from_iter(self.objects.keys().map(|name| json!({"name": name.replace("%2F", "/")})))})
            }
            _ if generation == 0 => return (404, Vec::new()),
            "DELETE" => json!(self.objects.remove(&name).is_some()),
            _ if query == "alt=media" => return (200, self.objects[&name].1.clone()),
            _ => json!({"generation": generation.to_string()}),
        };
        (200, document.to_string().into())
    }
}

pub(crate) fn start() -> (String, Arc<Mutex<Storage>>) {
    let storage = Arc::new(Mutex::new(Storage::default()));
    let shared = storage.clone();
    (serve_requests(move |request| shared.lock().unwrap().answer(&request)), storage)
}

fn project(url: &str, bucket: &str) -> Project {
    Project::with(&format!(
        "resource \"terraform_data\" \"a\" {{}}\nterraform {{\nbackend \"gcs\" {{\nbucket = \"{bucket}\"\n\
         prefix = \"app\"\nstorage_custom_endpoint = \"{url}/storage/v1/\"\n}}\n}}\n"
    ))
}

fn run(project: &Project, url: &str, arguments: &str, credentials: &str) -> Output {
    let mut command = project.command(arguments);
    command
        .env("GCE_METADATA_HOST", url.trim_start_matches("http://"))
        .env("GOOGLE_CREDENTIALS", credentials);
    Project::output(command)
}

#[test]
fn states_workspaces_and_locks_are_objects() {
    let Some(_network) = enter_private_network("gcs") else { return };
    let (url, storage) = start();
    assert!(run(&project(&url, "typo"), &url, "init", "").stderr.contains("404"));

    let project = project(&url, "states");
    let run = |arguments| run(&project, &url, arguments, "");
    for arguments in
        ["init", "workspace new prod", "apply -auto-approve", "plan -detailed-exitcode"]
    {
        assert_eq!(run(arguments).code, 0, "{arguments}");
    }
    assert_eq!(run("workspace list").stdout, "  default\n* prod\n\n");
    assert_eq!(Vec::from_iter(storage.lock().unwrap().objects.keys()), ["app%2Fprod.tfstate"]);

    storage
        .lock()
        .unwrap()
        .objects
        .insert("app%2Fprod.tflock".into(), (77, br#"{"ID": "other"}"#.into()));
    assert!(run("plan").stderr.contains("ID:        77"));
    assert!(run("force-unlock -force 78").stderr.contains("does not match"));
    assert_eq!(run("force-unlock -force 77").code, 0);
    assert!(run("force-unlock -force 77").stderr.contains("is not locked"));
    assert_eq!(run("plan -detailed-exitcode").code, 0);
}

#[test]
fn tokens_come_from_credentials_files_or_the_metadata_server() {
    let Some(_network) = enter_private_network("gcs") else { return };
    let (url, storage) = start();
    let user = json!({
        "type": "authorized_user", "client_id": "c", "client_secret": "s", "refresh_token": "user",
        "token_uri": format!("{url}/token"),
    });
    let external = json!({
        "type": "external_account", "audience": "a", "subject_token_type": "t", "token_url": format!("{url}/token"),
        "credential_source": {"file": "subject", "format": {"type": "json", "subject_token_field_name": "value"}},
        "service_account_impersonation_url": format!("{url}/impersonate"),
    });

    let project = project(&url, "states");
    project.write("subject", r#"{"value": "ci"}"#);
    project.write("external.json", external.to_string());
    let impersonated = json!({
        "type": "impersonated_service_account", "source_credentials": user, "delegates": [],
        "service_account_impersonation_url": format!("{url}/impersonate"), "quota_project_id": "billed",
    });
    for (credentials, expected, quota_project) in [
        ("", "instance", ""),
        (&user.to_string(), "user", ""),
        ("external.json", "via-ci", ""),
        (&impersonated.to_string(), "via-user", "billed"),
    ] {
        let output = run(&project, &url, "init", credentials);
        assert_eq!(output.code, 0, "{}", output.stderr);
        assert_eq!(storage.lock().unwrap().authorization, format!("Bearer {expected}"));
        assert_eq!(storage.lock().unwrap().quota_project, quota_project);
    }
    assert!(
        run(&project, &url, "init", "missing.json")
            .stderr
            .contains("cannot get Google credentials")
    );
}

#[test]
fn a_custom_endpoint_may_end_as_in_either_manual() {
    let Some(_network) = enter_private_network("gcs") else { return };
    let (url, _) = start();
    for path in ["", "/storage/v1", "/storage/v1/b", "/storage/v1/b/"] {
        let project = project(&url, "states");
        project.write("main.tf", project.read("main.tf").replace("/storage/v1/", path));
        assert_eq!(run(&project, &url, "init", "").code, 0, "{path}");
    }
}
