//! The table of parts. It feeds dispatch, `--help`, completion and the man pages.

use std::ffi::OsString;
use std::path::Path;

use isopod_command::Part;

/// Gives `Some` of an area's function if the area's cargo feature is enabled.
#[cfg(feature = "engine")]
macro_rules! if_enabled {
    ($feature:literal, $function:path) => {
        match () {
            #[cfg(feature = $feature)]
            () => Some($function),
            #[cfg(not(feature = $feature))]
            () => None,
        }
    };
}

/// The parts that the enabled cargo features include, in the order of `--help`.
///
/// A part is matched before docker's commands. One that shares a command's name, as `image build`
/// does, needs [`Part::when`], so that `isopod image build .` still builds a Dockerfile.
/// Where parts share a name, as the two `explain` do, the one with a condition comes first.
pub(crate) const PARTS: &[Part] = &[
    #[cfg(feature = "engine")]
    Part::new("engine", "Run the container engine (it starts by itself on first use)", engine)
        .links(&["dockerd"]),
    #[cfg(feature = "images")]
    Part::new("registry", "Run an OCI image registry", isopod_registry_server::main),
    #[cfg(feature = "runtime")]
    Part::new("runtime", "Run OCI bundles, as runc does", isopod_runtime_cli::main)
        .links(&["isopod-runtime"]),
    #[cfg(feature = "store")]
    Part::new("store", "Run an etcd-compatible key-value store", isopod_etcd_api::main)
        .links(&["etcd"]),
    #[cfg(feature = "store")]
    Part::new("kv", "Query and manage a store, as etcdctl does", isopod_etcd_cli::main)
        .links(&["etcdctl"]),
    #[cfg(feature = "store")]
    Part::new("kv-admin", "Work on a store's files, as etcdutl does", isopod_etcd_cli::admin_main)
        .links(&["etcdutl"]),
    #[cfg(feature = "infra")]
    Part::new("infra", "Plan and apply infrastructure, as terraform does", isopod_infra_cli::main)
        .links(&["terraform", "tofu"]),
    #[cfg(feature = "packages")]
    Part::new("apk", "Manage Alpine packages, as apk does", isopod_apk_cli::main).links(&["apk"]),
    #[cfg(feature = "packages")]
    Part::new(
        "package",
        "Build packages, repositories and the base image",
        isopod_package_build::package_main,
    ),
    #[cfg(feature = "packages")]
    Part::new(
        "image build",
        "Build an image from packages, given an apko YAML file",
        isopod_package_build::image_main,
    )
    .when(isopod_package_build::names_image_file),
    #[cfg(feature = "cluster")]
    Part::new("server", "Run a Kubernetes cluster", isopod_kube_cli::server_main)
        .links(&["kube-apiserver"]),
    #[cfg(all(feature = "cluster", not(feature = "offers")))]
    Part::new("agent", "Run the pods of one Kubernetes node", isopod_kube_cli::command_main),
    #[cfg(feature = "offers")]
    Part::new("agent", "Run the pods of one Kubernetes node", crate::mesos::main),
    #[cfg(feature = "cluster")]
    Part::new(
        "move",
        "Move an application and its data between the engine and the cluster",
        isopod_kube_cli::command_main,
    ),
    #[cfg(feature = "cluster")]
    Part::new("kubectl", "Manage a Kubernetes cluster, as kubectl does", isopod_kubectl::main)
        .links(&["kubectl"]),
    #[cfg(feature = "engine")]
    Part::new("status", "Show every part that runs on this machine", isopod_status::main),
    #[cfg(feature = "engine")]
    Part::new("log-level", "Show or change the log level of running daemons", isopod_status::main),
    #[cfg(all(feature = "engine", not(feature = "cluster")))]
    Part::new(
        "explain",
        "Say why a container or a compose service is unhealthy",
        isopod_status::main,
    ),
    #[cfg(all(feature = "engine", feature = "cluster"))]
    Part::internal("explain", isopod_status::main).when(isopod_status::names_containers),
    #[cfg(feature = "cluster")]
    Part::new(
        "explain",
        "Say why a container, a compose service or a Kubernetes object is unhealthy",
        |arguments| isopod_kubectl::explain_main(arguments, CONCEAL),
    ),
    #[cfg(feature = "cluster")]
    Part::internal("kube-project", kube_project),
    #[cfg(feature = "cluster")]
    Part::internal("kube-report", |arguments| isopod_kubectl::report_main(arguments, CONCEAL)),
    #[cfg(feature = "cluster")]
    Part::internal("kube-control", isopod_kube_cli::command_main),
    #[cfg(feature = "cluster")]
    Part::internal("kube-upgrade-trial", isopod_kube_cli::upgrade_trial_main),
    #[cfg(feature = "cluster")]
    Part::internal("swarm-member", isopod_swarm::main),
    #[cfg(feature = "cluster")]
    Part::internal("kube-network", isopod_kube_cli::command_main),
    #[cfg(feature = "cluster")]
    Part::new(
        "cluster",
        "Operate a Kubernetes cluster: status, snapshots, upgrades",
        isopod_kube_cli::cluster_main,
    ),
    #[cfg(feature = "cluster")]
    Part::internal("kube-ingress", isopod_kube_cli::command_main),
    #[cfg(feature = "cluster")]
    Part::internal("kube-dns", isopod_kube_cli::command_main),
    #[cfg(feature = "engine")]
    Part::internal("proxy", isopod_proxy_cli::main).when(isopod_proxy_cli::is_internal),
    #[cfg(feature = "operations")]
    Part::new("backup", "Back up volumes, definitions, images and the cluster", backup),
    #[cfg(feature = "operations")]
    Part::new("restore", "Restore a backup, or a part of one", backup),
    #[cfg(feature = "operations")]
    Part::new(
        "site",
        "Set up a site's backups and alerts, recover it and upgrade it",
        isopod_site_cli::main,
    ),
    #[cfg(feature = "operations")]
    Part::internal(isopod_site::calls::PART, isopod_site::calls::main),
    #[cfg(feature = "operations")]
    Part::internal(isopod_site::agent::PART, isopod_site::agent::main),
    #[cfg(feature = "engine")]
    Part::new(
        "uninstall",
        "Stop everything and undo the changes to this host",
        isopod_uninstall::main,
    ),
    #[cfg(feature = "offers")]
    Part::new("offers", "Run and inspect Mesos tasks", isopod_offers_cli::main),
    #[cfg(feature = "offers")]
    Part::internal("kube-offers", crate::mesos::main),
    #[cfg(feature = "os")]
    Part::new("host", "Provision, install and update the container host OS", isopod_host::main),
    #[cfg(feature = "os")]
    Part::new("ignition", "Run one stage of Ignition", isopod_host::ignition_main)
        .links(&["ignition"]),
    #[cfg(feature = "devbox")]
    Part::new("devbox", "Run development machines, as vagrant does", isopod_devbox::main)
        .links(&["vagrant"]),
    #[cfg(feature = "os")]
    Part::new(
        "assemble",
        "Build and boot a small Linux, as linuxkit does",
        isopod_assemble_cli::main,
    )
    .links(&["linuxkit"]),
    #[cfg(feature = "dashboard")]
    Part::new(
        "dashboard",
        "Show containers, the cluster and the store in a browser",
        isopod_dashboard::main,
    ),
    #[cfg(feature = "toolbox")]
    Part::new("box", "Run an applet of isobox, the BusyBox-compatible toolbox", toolbox),
    #[cfg(feature = "engine")]
    Part::internal("engine-keeper", isopod_client::keeper_main),
    #[cfg(feature = "engine")]
    Part::internal("release-worker", isopod_release::worker_main),
    #[cfg(feature = "engine")]
    Part::internal("site-server", |arguments| {
        isopod_app_server::server_main(arguments, if_enabled!("dashboard", isopod_dashboard::page))
    }),
    #[cfg(feature = "engine")]
    Part::internal("site-worker", isopod_app_cli::worker_main::<{ cfg!(feature = "cluster") }>),
    #[cfg(feature = "engine")]
    Part::internal("supervisor", isopod_supervisor::main),
    #[cfg(feature = "engine")]
    Part::internal("pod-init", isopod_pods::init_main),
    #[cfg(feature = "engine")]
    Part::internal("container-init", isopod_supervisor::init_main),
    #[cfg(feature = "engine")]
    Part::internal("build-step", isopod_build::step_main),
    #[cfg(feature = "engine")]
    Part::internal("port-forwarder", isopod_network::forwarder_main),
    #[cfg(feature = "engine")]
    Part::internal("dns-holder", isopod_network::dns::holder_main),
];

/// Returns whether isopod was started under the name of one of its links, such as `kubectl`.
pub(crate) fn is_link(arguments: &[OsString]) -> bool {
    PARTS.iter().flat_map(|part| part.links).any(|link| is_named(arguments, link))
}

/// Returns whether the command line is that of the runtime or of a container's supervisor.
pub(crate) fn starts_container(arguments: &[OsString]) -> bool {
    let names_part = arguments.get(1).is_some_and(|word| word == "runtime" || word == "supervisor");
    is_named(arguments, "isopod-runtime") || names_part && !is_link(arguments)
}

fn is_named(arguments: &[OsString], name: &str) -> bool {
    arguments.first().and_then(|program| Path::new(program).file_name()) == Some(name.as_ref())
}

#[cfg(feature = "cluster")]
const CONCEAL: isopod_kubectl::Conceal =
    |client, report| Box::pin(isopod_kube_cli::conceal(client, report));

/// Runs a process of a project's release or move. A move takes the site's backups and alerts along.
#[cfg(feature = "cluster")]
fn kube_project(arguments: Vec<OsString>) -> i32 {
    #[cfg(feature = "operations")]
    isopod_site::serve_moves();
    isopod_kube_cli::command_main(arguments)
}

/// Runs `backup` or `restore`, with the site's credentials for the storage if it has any.
#[cfg(feature = "operations")]
fn backup(arguments: Vec<OsString>) -> i32 {
    isopod_site::adopt_credentials(&arguments);
    isopod_backup::main(arguments)
}

/// Returns the examinations of `status` and `explain` that the enabled areas have.
#[cfg(feature = "engine")]
pub(crate) fn probes() -> isopod_status::Probes {
    isopod_status::Probes {
        site: if_enabled!("operations", isopod_site::status_part),
        offers: if_enabled!("offers", isopod_offers_cli::examine),
        host: if_enabled!("os", isopod_host::examine),
        devbox: if_enabled!("devbox", isopod_devbox::examine),
    }
}

/// Runs the engine. The registry runs inside its process, because it shares the engine's store.
#[cfg(feature = "engine")]
fn engine(arguments: Vec<OsString>) -> i32 {
    use isopod_docker_api::{Additions, Extension};

    #[cfg(feature = "operations")]
    if let Err(error) = isopod_site::resume_rehearsal() {
        isopod_site::note(format!("isopod: {error:#}"));
        return 1;
    }

    const EXTENSIONS: &[Extension] =
        &[Extension { name: "registry", serve: isopod_registry_server::serve_embedded }];
    let additions = Additions {
        extensions: EXTENSIONS,
        front_ends: &[
            isopod_cri_server::start,
            #[cfg(feature = "operations")]
            |engine| Box::pin(async move { isopod_site::launch_agent(&engine.config().exec_root) }),
        ],
        delegate: SWARM,
    };
    isopod_docker_api::engine_main(arguments, additions)
}

/// Swarm mode is a front end of the cluster, in a process of its own.
#[cfg(all(feature = "engine", feature = "cluster"))]
const SWARM: Option<isopod_docker_api::Delegate> = Some(isopod_docker_api::Delegate {
    name: "swarm",
    part: "swarm-member",
    claim: |method, path| match method.as_str() {
        method if isopod_swarm::is_lifecycle(method, path) => isopod_docker_api::Claim::Lifecycle,
        method if isopod_swarm::is_served(method, path) => isopod_docker_api::Claim::WhileActive,
        _ => isopod_docker_api::Claim::Never,
    },
});
#[cfg(all(feature = "engine", not(feature = "cluster")))]
const SWARM: Option<isopod_docker_api::Delegate> = None;

/// Executes `isobox`, a separate binary, from isopod's own directory or else from `PATH`.
#[cfg(feature = "toolbox")]
fn toolbox(arguments: Vec<OsString>) -> i32 {
    use std::io::Write;
    use std::os::unix::process::CommandExt;
    use std::process::Command;

    // The exit codes of a POSIX shell.
    const EXIT_NOT_EXECUTABLE: i32 = 126;
    const EXIT_NOT_FOUND: i32 = 127;

    // An error here only moves the search to `PATH`, whose failure is reported below.
    let beside = std::env::current_exe().ok().and_then(|own| Some(own.parent()?.join("isobox")));
    let program = beside.filter(|file| file.is_file()).unwrap_or_else(|| "isobox".into());
    let failure = Command::new(&program).arg0("isobox").args(arguments.into_iter().skip(1)).exec();

    let text = format!("isopod: cannot run the toolbox {}: {failure}\n", program.display());
    // If standard error is closed, only the exit code is left.
    std::io::stderr().write_all(text.as_bytes()).ok();
    if failure.kind() == std::io::ErrorKind::NotFound {
        EXIT_NOT_FOUND
    } else {
        EXIT_NOT_EXECUTABLE
    }
}
