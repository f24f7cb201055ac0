//! bollard, Rust's client. Its types are made from the API's own description, so that an answer
//! with a missing field, a `null` or a word out of place is an error.

use crate::daemon::Daemon;
use bollard::errors::Error;
use bollard::exec::StartExecResults;
use bollard::models::ExecConfig;
use bollard::query_parameters as query;
use bollard::{API_DEFAULT_VERSION, Docker, body_full};
use serde_json::{Value, json};
use std::fmt::Display;
use tokio::io::AsyncWriteExt;
use tokio_stream::{Stream, StreamExt};

type Outcome<T = ()> = Result<T, Error>;

/// Runs a scenario on a daemon of its own.
fn scenario(steps: impl AsyncFnOnce(Docker) -> Outcome) {
    let Some(daemon) = Daemon::start() else { return };
    let socket = daemon.socket().display().to_string();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let steps = async {
        let docker = Docker::connect_with_unix(&socket, 60, API_DEFAULT_VERSION)?;
        steps(docker.negotiate_version().await?).await
    };
    let outcome =
        runtime.block_on(async { tokio::time::timeout(crate::daemon::COMMAND, steps).await });
    assert!(matches!(outcome, Ok(Ok(()))), "{outcome:?}\n{}", daemon.log());
}

fn typed<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("one of bollard's documents")
}

async fn all<T>(stream: impl Stream<Item = Outcome<T>>) -> Outcome<Vec<T>> {
    stream.collect().await
}

async fn text(stream: impl Stream<Item = Outcome<impl Display>>) -> Outcome<String> {
    Ok(all(stream).await?.iter().map(ToString::to_string).collect())
}

/// Starts a script in a container with the settings of `config`; returns its id.
async fn start(docker: &Docker, script: &str, mut config: Value) -> Outcome<String> {
    config["Image"] = json!("bb");
    config["Cmd"] = json!(["sh", "-c", script]);
    let id = docker.create_container(None, typed(config)).await?.id;
    docker.start_container(&id, None).await?;
    Ok(id)
}

#[test]
fn the_system() {
    scenario(async |docker| {
        assert_eq!(docker.ping().await?, "OK");
        assert_eq!(docker.version().await?.os.as_deref(), Some("linux"));
        assert_eq!(docker.info().await?.images, Some(1));
        let id = start(&docker, "true", json!({})).await?;
        docker.df(None).await?;
        let since = query::EventsOptionsBuilder::new().since("1").build();
        let events = docker.events(Some(since)).map(|event| json!(event.expect("an event")));
        let died = events.filter(|event| event["Action"] == "die").next().await;
        assert_eq!(died.expect("it ends")["Actor"]["ID"], id);
        let missing = docker.inspect_container("ghost", None).await;
        assert!(matches!(missing, Err(Error::DockerResponseServerError { status_code: 404, .. })));
        Ok(())
    });
}

#[test]
fn the_life_of_a_container() {
    scenario(async |docker| {
        let config = json!({"Healthcheck": {"Test": ["CMD", "true"]}, "Volumes": {"/v": {}}});
        let id = start(&docker, "exec sleep 1000", config).await?;
        assert_eq!(json!(docker.list_containers(None).await?)[0]["State"], "running");
        assert_eq!(docker.top_processes(&id, None).await?.processes.map(|all| all.len()), Some(1));
        docker.update_container(&id, typed(json!({"PidsLimit": 50}))).await?;
        let stats = docker.stats(&id, None).next().await.expect("a sample")?;
        assert_eq!(json!(stats)["pids_stats"]["limit"], 50);
        docker.pause_container(&id).await?;
        assert_eq!(json!(docker.inspect_container(&id, None).await?)["State"]["Status"], "paused");
        docker.unpause_container(&id).await?;
        docker.kill_container(&id, None).await?;
        let ended = all(docker.wait_container(&id, None)).await;
        assert!(
            matches!(ended, Err(Error::DockerContainerWaitError { code: 137, .. })),
            "{ended:?}"
        );
        assert_eq!(docker.prune_containers(None).await?.containers_deleted, Some(vec![id]));
        Ok(())
    });
}

#[test]
fn a_prune_spares_the_forwarder_of_a_service_that_has_moved() {
    scenario(async |docker| {
        let config = json!({"Labels": {isopod_app::FORWARD_LABEL: "192.0.2.1"}});
        let id = start(&docker, "true", config).await?;
        all(docker.wait_container(&id, None)).await?;
        docker.prune_containers(None).await?;
        docker.inspect_container(&id, None).await.map(drop)
    });
}

#[test]
fn an_unknown_network_option_gives_a_warning() {
    scenario(async |docker| {
        let request = json!({"Name": "office", "Options": {"mtu": "1450"}});
        let created = docker.create_network(typed(request)).await?;
        assert_eq!(created.warning, "these options have no effect: mtu");
        Ok(())
    });
}

#[test]
fn streams() {
    scenario(async |docker| {
        let id = start(&docker, "read word; echo $word $word", json!({"OpenStdin": true})).await?;
        let command = json!({"Cmd": ["sh", "-c", "echo bad >&2; exit 4"], "AttachStderr": true});
        let exec = docker.create_exec(&id, typed::<ExecConfig>(command)).await?.id;
        let StartExecResults::Attached { output, .. } = docker.start_exec(&exec, None).await?
        else {
            panic!("not attached");
        };
        assert_eq!(text(output).await?, "bad\n");
        assert_eq!(docker.inspect_exec(&exec).await?.exit_code, Some(4));
        let both =
            query::AttachContainerOptionsBuilder::new().stream(true).stdin(true).stdout(true);
        let mut attached = docker.attach_container(&id, Some(both.build())).await?;
        attached.input.write_all(b"echo\n").await?;
        assert_eq!(text(attached.output).await?, "echo echo\n");
        let logs = query::LogsOptionsBuilder::new().stdout(true).follow(true).build();
        assert_eq!(text(docker.logs(&id, Some(logs))).await?, "echo echo\n");
        Ok(())
    });
}

#[test]
fn images() {
    scenario(async |docker| {
        let script = r"printf 'FROM bb\nRUN echo built $((1 + 1)) | tee /f\n' >/Dockerfile";
        let id = start(&docker, script, json!({})).await?;
        all(docker.wait_container(&id, None)).await?;
        assert_eq!(json!(docker.container_changes(&id).await?)[0]["Path"], "/Dockerfile");
        let file = query::DownloadFromContainerOptionsBuilder::new().path("/Dockerfile").build();
        let context = all(docker.download_from_container(&id, Some(file))).await?.concat();
        let build = query::BuildImageOptionsBuilder::new().t("made").rm(true).build();
        let told = all(docker.build_image(build, None, Some(body_full(context.into())))).await?;
        assert!(format!("{told:?}").contains("built 2"), "{told:?}");
        assert_eq!(docker.image_history("made").await?.len(), 2);
        assert_eq!(docker.list_images(None::<query::ListImagesOptions>).await?.len(), 2);
        let made = docker.inspect_image("made").await?.id;
        let archive = all(docker.export_image("made")).await?.concat();
        docker.remove_image("made", None::<query::RemoveImageOptions>, None).await?;
        let load = query::ImportImageOptions::default();
        all(docker.import_image(load, body_full(archive.into()), None)).await?;
        assert_eq!(docker.inspect_image("made").await?.id, made);
        Ok(())
    });
}

#[test]
fn networks_and_volumes() {
    scenario(async |docker| {
        let ipam = json!({"Config": [{"Subnet": "10.77.0.0/24"}]});
        docker.create_network(typed(json!({"Name": "own", "IPAM": ipam}))).await?;
        let ports = json!({"80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}]});
        let host = json!({"NetworkMode": "own", "Binds": ["kept:/v"], "PortBindings": ports});
        let config = json!({"ExposedPorts": {"80/tcp": {}}, "HostConfig": host});
        let id = start(&docker, "exec sleep 1000", config).await?;
        assert_eq!(json!(docker.list_containers(None).await?)[0]["Ports"][0]["PublicPort"], 8080);
        assert_eq!(
            json!(docker.inspect_container(&id, None).await?)["NetworkSettings"]["Ports"],
            ports
        );
        let network = json!(docker.inspect_network("own", None).await?);
        assert_eq!(network["Containers"][&id]["IPv4Address"], "10.77.0.2/24");
        assert!(docker.list_networks(None).await?.len() >= 3);
        docker.disconnect_network("own", typed(json!({"Container": id}))).await?;
        docker.remove_network("own").await?;
        let volumes = docker.list_volumes(None::<query::ListVolumesOptions>).await?.volumes;
        assert_eq!(volumes, Some(vec![docker.inspect_volume("kept").await?]));
        let in_use = docker.remove_volume("kept", None::<query::RemoveVolumeOptions>).await;
        assert!(matches!(in_use, Err(Error::DockerResponseServerError { status_code: 409, .. })));
        Ok(())
    });
}
