//! The `docker` provisioner, as a script for the guest.

use isopod_ssh::quote;
use isopod_vagrantfile::{Settings, text, texts};
use serde_json::Value;

use crate::host;

/// The label with a hash of the arguments that a container was created with.
const LABEL: &str = "io.isopod.devbox.arguments";

pub(super) fn script(settings: &Settings) -> String {
    let mut pulls = Vec::new();
    let mut builds = Vec::new();
    let mut runs = Vec::new();

    for (call, arguments) in &settings.calls {
        let first = arguments.first().and_then(text).unwrap_or_default();
        let options = arguments.get(1).unwrap_or(&Value::Null);
        match call.as_str() {
            "images=" | "pull_images" => {
                let images = arguments.iter().flat_map(texts);
                pulls.extend(images.map(|image| format!("docker pull {}", quote(&image))));
            }
            "build_image" => {
                let flags = text(&options["args"]).unwrap_or_default();
                builds.push(format!("docker build {flags} {}", quote(&first)));
            }
            "run" => runs.push(run(&first, options)),
            other => return format!("echo {} is not supported; exit 1", quote(other)),
        }
    }

    // Vagrant keeps this order, whatever that of the calls is.
    let start = "set -e; command -v docker >/dev/null || { echo 'install docker in the guest first'; exit 1; }";
    [vec![start.to_owned()], pulls, builds, runs].concat().join("\n")
}

/// Returns commands that start a container, and replace it if its image or arguments have changed.
fn run(name: &str, options: &Value) -> String {
    let option = |key: &str| text(&options[key]);
    let image = quote(&option("image").unwrap_or_else(|| name.to_owned()));
    let name = quote(&name.replace(['/', ':'], "-"));
    let mode = if options["daemonize"] == false { "" } else { "-d" };
    let restart = option("restart").unwrap_or_else(|| "always".to_owned());

    let flags = option("args").unwrap_or_default();
    let command = option("cmd").unwrap_or_default();
    let arguments = format!("--name {name} {mode} --restart={restart} {flags} {image} {command}");
    let hash = host::short_hash(&arguments);

    // A container without the label may hold data, and nothing says that it is outdated.
    format!(
        r#"case $(docker container inspect --format 'found {{{{index .Config.Labels "{LABEL}"}}}}' {name} 2>/dev/null || true) in
        'found {hash}') docker start {name} ;;
        'found '????????????) docker stop {name}; docker rm {name}; docker run --label {LABEL}={hash} {arguments}
            ;;
        found*) echo {name} has unknown arguments: remove it to apply new ones; docker start {name} ;;
        *) docker run --label {LABEL}={hash} {arguments}
            ;;
        esac"#
    )
}
