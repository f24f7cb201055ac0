//! Keeps a preview from production's data, and a limited key from the rest of the server.
//!
//! The fields that a limited key may use are listed, so one that isopod learns later is refused.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use isopod_app_api::Promotion;
use isopod_app_service::reach;
use isopod_client::api::apps::ImageCheck;
use isopod_client::api::optional;
use isopod_compose::{Node, Project, Service, is_remote_context, is_true, join_path, labels};
use isopod_compose_executor::preview_domains;
use isopod_docker_cli::session::Session;

const SERVICE_FIELDS: &str = "attach build cap_drop command configs cpu_period cpu_quota cpu_shares \
    container_name cpus depends_on deploy develop dns dns_opt dns_search domainname entrypoint env_file \
    environment expose label_file \
    extra_hosts group_add healthcheck hostname image init labels links mem_limit mem_reservation \
    memswap_limit network_mode networks pids_limit platform ports post_start pre_start pre_stop \
    profiles pull_policy pull_refresh_after read_only restart scale secrets shm_size stdin_open \
    stop_grace_period stop_signal tmpfs tty ulimits user volumes working_dir logging \
    security_opt";
const BUILD_FIELDS: &str = "additional_contexts args context dockerfile dockerfile_inline labels \
    no_cache no_cache_filter platforms pull secrets shm_size target";
const HOOK_FIELDS: &str = "command environment image per_replica user working_dir";
const ATTACHMENT_FIELDS: &str = "aliases gw_priority interface_name priority";
const NETWORK_FIELDS: &str = "driver driver_opts enable_ipv4 enable_ipv6 internal name";
/// The log drivers that write only the engine's own files.
const LOG_DRIVERS: [&str; 3] = ["json-file", "local", "none"];
/// The values of `security_opt` that only take privileges away.
const HARDENING: [&str; 3] =
    ["no-new-privileges", "no-new-privileges:true", "no-new-privileges=true"];
const LIMIT_FIELDS: &str = "cpus memory pids";
/// The starts of the labels on which the engine and the proxy act.
const RESERVED_LABELS: [&str; 4] = ["com.docker.", "io.isopod.", "isopod.", "traefik."];
/// The exceptions: these labels act only on the project's own containers.
const OWN_LABELS: [&str; 3] =
    ["isopod.io/backup-command", "isopod.io/backup-load-command", reach::LABEL];
/// The starts of the keys of a route that name the server's files, or another host.
const RESERVED_ROUTE_KEYS: [&str; 3] = ["acme_", "certificate", "forward_auth"];
/// The field in which isopod names the volume that stands for a file.
const COPY_FIELD: &str = "x-isopod-copy";

/// The host's files that many published compose files mount, and that tell only its time zone.
const TIME_ZONE_FILES: [&str; 2] = ["/etc/localtime", "/etc/timezone"];

const FOREIGN: &str =
    "it is not the project's own, and a preview or a limited key may use no other";
const PRIVILEGED: &str = "a limited key may not use it";

/// Fails if a project names a file outside its tree, or another project's volume, network or container.
pub(super) async fn check_data(session: &Session, project: &Project, tree: &Path) -> Result<()> {
    check_names(project, tree)?;

    // The volume `a_b` of `shop` has the name of the volume `b` of `shop_a`.
    for (key, node) in &project.volumes {
        let existing = optional(session.client.volumes().inspect(text(node, "name")).await)?;
        if existing.is_some_and(|it| it.labels.get(labels::PROJECT) != Some(&project.name)) {
            return refuse(node, &format!("volumes.{key}"), FOREIGN);
        }
    }
    for (key, node) in &project.networks {
        let existing = optional(session.client.networks().inspect(text(node, "name")).await)?;
        if existing.is_some_and(|it| it.labels.get(labels::PROJECT) != Some(&project.name)) {
            return refuse(node, &format!("networks.{key}"), FOREIGN);
        }
    }
    Ok(())
}

/// Fails if a service on the engine would get another application's image, now or when it is started
/// later. The builds and pulls must have ended.
pub(crate) async fn check_images(
    session: &Session,
    project: &Project,
    promotion: Option<&Promotion>,
) -> Result<()> {
    let mut images = BTreeSet::from_iter(services(project).map(|it| project.image_of(it)));
    images.extend(services(project).flat_map(Service::hook_images).map(str::to_owned));
    let mut applications = vec![project.name.clone()];
    if let Some(promotion) = promotion {
        applications.push(promotion.application.clone());
        images.extend(promotion.images.values().map(|it| it.id.clone()));
    }

    let check = ImageCheck { applications, images, on_cluster: None };
    Ok(isopod_app_service::check_images(&session.client, &check).await?)
}

fn check_names(project: &Project, tree: &Path) -> Result<()> {
    for (section, all) in [("volumes", &project.volumes), ("networks", &project.networks)] {
        for (key, node) in all {
            let has_own_name = text(node, "name") == format!("{}_{key}", project.name);
            let has_device = section == "volumes" && node.get("driver_opts").is_some();
            let has_plugin = !["", "local", "bridge"].contains(&text(node, "driver"));
            if !has_own_name || has_device || has_plugin || node.get("external").is_some() {
                return refuse(node, &format!("{section}.{key}"), FOREIGN);
            }
        }
    }
    for (section, all) in [("secrets", &project.secrets), ("configs", &project.configs)] {
        for (key, node) in all {
            let is_outside = node.get("file").is_some() && !is_inside(text(node, "file"), tree);
            if is_outside || node.get("external").is_some() || node.get(COPY_FIELD).is_some() {
                return refuse(node, &format!("{section}.{key}"), FOREIGN);
            }
        }
    }

    for service in services(project) {
        let is_foreign = |mount: &&Node| match text(mount, "type") {
            _ if mount.get(COPY_FIELD).is_some() => true,
            "bind" => !is_inside(text(mount, "source"), tree) && !reads_time_zone(mount),
            kind => !["volume", "tmpfs"].contains(&kind),
        };
        if let Some(mount) = service.items("volumes").iter().find(is_foreign) {
            let reason = format!("{}: {FOREIGN}", text(mount, "source"));
            return refuse_field(service, "volumes", mount, &reason);
        }
        let has_container = |it: &&Node| it.as_str().is_some_and(|it| it.starts_with("container:"));
        if let Some(entry) = service.items("volumes_from").iter().find(has_container) {
            return refuse_field(service, "volumes_from", entry, FOREIGN);
        }
        if let Some(node) = service.at("build.context") {
            let context = node.as_str().unwrap_or_default();
            if !is_remote_context(context) && !is_inside(context, tree) {
                return refuse_field(service, "build", node, FOREIGN);
            }
        }
        if let Some(node) = service.at("network_mode") {
            let mode = node.as_str().unwrap_or_default();
            if mode != "none" && !mode.starts_with("service:") {
                return refuse_field(service, "network_mode", node, FOREIGN);
            }
        }
    }
    Ok(())
}

/// Fails if a project asks for more than an unprivileged container has. It may mount the paths of `data`.
pub(super) fn check_privileges(project: &Project, tree: &Path, data: &[PathBuf]) -> Result<()> {
    for (key, node) in &project.networks {
        allow_only(node, &format!("networks.{key}"), NETWORK_FIELDS)?;
        if let Some(options) = node.get("driver_opts") {
            allow_only(options, &format!("networks.{key}.driver_opts"), reach::NETWORK_OPTION)?;
        }
    }
    for (key, node) in &project.volumes {
        // `check_names` has refused any driver but the built-in one.
        allow_only(node, &format!("volumes.{key}"), "driver name")?;
    }
    services(project).try_for_each(|service| check_service(project, service, tree, data))
}

fn check_service(
    project: &Project,
    service: &Service,
    tree: &Path,
    data: &[PathBuf],
) -> Result<()> {
    let place = |field: &str| format!("services.{}.{field}", service.name);
    allow_only(&service.node, &format!("services.{}", service.name), SERVICE_FIELDS)?;

    // The loader has read these for a service that runs. In an inactive profile they are still paths,
    // which another account's command may read later.
    for field in ["env_file", "label_file"] {
        for entry in service.items(field) {
            let path = entry.get("path").unwrap_or(entry).as_str();
            if !path.is_some_and(|path| is_inside(path, tree)) {
                return refuse_field(service, field, entry, FOREIGN);
            }
        }
    }

    for (field, allowed) in [
        ("build", BUILD_FIELDS),
        ("deploy.resources.limits", LIMIT_FIELDS),
        ("deploy.resources.reservations", LIMIT_FIELDS),
        ("logging", "driver options"),
    ] {
        service.at(field).map_or(Ok(()), |node| allow_only(node, &place(field), allowed))?;
    }
    check_values(project, service)?;
    for field in ["post_start", "pre_start", "pre_stop"] {
        service
            .items(field)
            .iter()
            .try_for_each(|hook| allow_only(hook, &place(field), HOOK_FIELDS))?;
    }
    for (_, attachment) in entries(service.at("networks")) {
        allow_only(attachment, &place("networks"), ATTACHMENT_FIELDS)?;
    }

    check_mounts(project, service, data)?;

    for field in ["labels", "build.labels", "deploy.labels"] {
        refuse_prefixes(service, field, service.at(field), &RESERVED_LABELS)?;
    }
    let routes = entries(service.at("x-isopod.routes")).iter().map(|(_, route)| route);
    for route in routes.chain(service.at("x-isopod")) {
        refuse_prefixes(service, "x-isopod", Some(route), &RESERVED_ROUTE_KEYS)?;
    }
    service.at("build").map_or(Ok(()), |build| check_build(project, service, build, tree))
}

/// Reports whether a mount only reads the host's time zone.
fn reads_time_zone(mount: &Node) -> bool {
    let is_read_only = mount.get("read_only").and_then(Node::as_bool) == Some(true);
    // Other options, such as `selinux`, act on the host's file.
    let is_plain = entries(mount.get("bind")).iter().all(|(name, _)| name == "create_host_path");
    // In place of a missing file, the engine would create a directory on the host.
    let source = text(mount, "source");
    TIME_ZONE_FILES.contains(&source) && Path::new(source).exists() && is_read_only && is_plain
}

/// Allows only bind mounts of `data` and of the time zone, and read-only copies of the project's files.
fn check_mounts(project: &Project, service: &Service, data: &[PathBuf]) -> Result<()> {
    let is_data = |mount: &Node| data.iter().any(|it| it == Path::new(text(mount, "source")));
    let mounts =
        || service.items("volumes").iter().filter(|it| !is_data(it) && !reads_time_zone(it));

    // A container could otherwise put a link into the tree, which the next push would follow.
    let is_written = |mount: &&Node| {
        text(mount, "type") == "bind"
            && mount.get("read_only").and_then(Node::as_bool) != Some(true)
    };
    if let Some(mount) = mounts().find(is_written) {
        let reason = "a limited key may mount the project's files only with :ro; keep data in a \
                      volume, or deploy this path once with your own account";
        return refuse_field(service, "volumes", mount, reason);
    }

    // Only a path with content is copied. A later push could make any other a link, and a rollback
    // or a restart would follow that.
    let has_copies = !project.environment.get("ISOPOD_REMOTE_FILES").is_some_and(|it| is_true(it));
    let is_mounted = |mount: &&Node| {
        let source = Path::new(text(mount, "source"));
        let has_content =
            source.is_file() || source.read_dir().is_ok_and(|mut it| it.next().is_some());
        text(mount, "type") == "bind" && !(has_copies && has_content)
    };
    if let Some(mount) = mounts().find(is_mounted) {
        let reason = "a limited key mounts only copies of files that the project has";
        return refuse_field(service, "volumes", mount, reason);
    }
    Ok(())
}

/// Judges the fields that are harmless only with some values.
fn check_values(project: &Project, service: &Service) -> Result<()> {
    let is_one_of =
        |node: &Node, values: &[&str]| node.as_str().is_some_and(|it| values.contains(&it));
    if let Some(option) = service.items("security_opt").iter().find(|it| !is_one_of(it, &HARDENING))
    {
        return refuse_field(service, "security_opt", option, PRIVILEGED);
    }
    if let Some(driver) = service.at("logging.driver").filter(|it| !is_one_of(it, &LOG_DRIVERS)) {
        return refuse_field(service, "logging.driver", driver, PRIVILEGED);
    }

    // Any other name might be one that another application needs, or is reached by.
    let is_own = |node: &&Node| {
        let rest = node.as_str().and_then(|name| name.strip_prefix(&project.name));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '_']))
    };
    match service.at("container_name").filter(|node| !is_own(node)) {
        Some(node) => {
            let reason =
                format!("a limited key's containers have names that start with {}-", project.name);
            refuse_field(service, "container_name", node, &reason)
        }
        None => Ok(()),
    }
}

fn check_build(project: &Project, service: &Service, build: &Node, tree: &Path) -> Result<()> {
    let context = text(build, "context");
    // `link/..` is not the context, so the path counts both as written and as shortened.
    let dockerfile = Path::new(context).join(text(build, "dockerfile"));
    let shortened = join_path(Path::new(context), text(build, "dockerfile"));
    let is_own = |path: &str| !is_remote_context(path) && is_inside(path, tree);
    let has_own_contexts = entries(build.get("additional_contexts")).iter().all(|(name, node)| {
        let path = node.as_str().unwrap_or_default();
        let is_image = path.starts_with("service:") || path.starts_with("docker-image://");
        !name.contains('=') && (is_image || is_own(path))
    });
    let has_own_dockerfile = [dockerfile, shortened].iter().all(|it| is_own(&it.to_string_lossy()));
    // A comma would start another field of `build --secret`, which could name any file.
    let has_comma = service.items("build.secrets").iter().any(|grant| {
        let source = text(grant, "source");
        let file = project.secrets.get(source).map_or("", |secret| text(secret, "file"));
        [source, text(grant, "target"), file].iter().any(|it| it.contains(','))
    });
    if !is_own(context) || !has_own_dockerfile || !has_own_contexts || has_comma {
        return refuse_field(service, "build", build, FOREIGN);
    }

    // The build would otherwise take the name of another application's image.
    let image = project.image_of(service);
    let suffix = image.strip_prefix(&project.name);
    let is_own_image = suffix.is_some_and(|it| it.is_empty() || it.starts_with(['-', ':']));
    if !is_own_image {
        let reason =
            format!("a limited key builds only images whose name starts with {}-", project.name);
        return refuse_field(service, "image", build, &reason);
    }
    Ok(())
}

/// Returns whether a path stays in the tree, as far as it exists.
fn is_inside(path: &str, tree: &Path) -> bool {
    let path = Path::new(path);
    let existing = path.ancestors().find(|it| it.symlink_metadata().is_ok());
    path.starts_with(tree)
        && existing.is_some_and(|it| it.canonicalize().is_ok_and(|it| it.starts_with(tree)))
}

fn allow_only(node: &Node, place: &str, allowed: &str) -> Result<()> {
    for (field, value) in node.entries() {
        // Of isopod's own extensions, only these are the user's to write.
        let is_extension = field.starts_with("x-") && !field.starts_with("x-isopod-")
            || [
                "x-isopod-publish-all",
                "x-isopod-run-once",
                "x-isopod-scrub",
                super::preview::ONLINE_FIELD,
                preview_domains::FIELD,
            ]
            .contains(&field.as_str());
        if !is_extension && !allowed.split_whitespace().any(|name| name == field) {
            return refuse(value, &format!("{place}.{field}"), PRIVILEGED);
        }
    }
    Ok(())
}

fn refuse_prefixes(
    service: &Service,
    field: &str,
    node: Option<&Node>,
    prefixes: &[&str],
) -> Result<()> {
    let is_exception = |key: &str| OWN_LABELS.contains(&key);
    for (key, value) in entries(node).iter().filter(|(key, _)| !is_exception(key)) {
        let plain = key.to_ascii_lowercase().replace('-', "_");
        if prefixes
            .iter()
            .any(|prefix| plain.starts_with(prefix) || plain.contains(&format!(".{prefix}")))
        {
            return refuse_field(service, &format!("{field}.{key}"), value, PRIVILEGED);
        }
    }
    Ok(())
}

fn refuse_field(service: &Service, field: &str, node: &Node, reason: &str) -> Result<()> {
    refuse(node, &format!("services.{}.{field}", service.name), reason)
}

fn refuse(node: &Node, field: &str, reason: &str) -> Result<()> {
    bail!("{}: {field}: {reason}", node.place)
}

fn services(project: &Project) -> impl Iterator<Item = &Service> {
    project.services.values().chain(project.disabled.values())
}

fn entries(node: Option<&Node>) -> &[(String, Node)] {
    node.map(Node::entries).unwrap_or_default()
}

fn text<'a>(node: &'a Node, field: &str) -> &'a str {
    node.get(field).and_then(Node::as_str).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use isopod_compose_executor::{ProjectLookup, find_project};

    use super::*;

    #[test]
    fn a_project_reaches_nothing_but_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let tree = directory.path().canonicalize().unwrap();
        std::os::unix::fs::symlink("/etc", tree.join("link")).unwrap();
        std::fs::write(tree.join("site"), "page").unwrap();
        let unless_present = |path| if Path::new(path).exists() { "" } else { FOREIGN };

        for (fields, top, expected) in [
            ("volumes: ['data:/d', './site:/s:ro'], ports: ['80:80']", "volumes: {data: {}}", ""),
            ("build: ., image: shop-web, x-isopod: {domain: a.test}", "", ""),
            ("volumes: ['/etc:/d:ro']", "", FOREIGN),
            ("volumes: ['/etc/localtime:/t:ro']", "", unless_present("/etc/localtime")),
            ("volumes: ['/etc/timezone:/t:ro']", "", unless_present("/etc/timezone")),
            ("volumes: ['/etc/localtime:/d']", "", FOREIGN),
            ("volumes: ['/etc/localtime:/d:ro,Z']", "", FOREIGN),
            ("volumes: ['/etc/localtime/../shadow:/d:ro']", "", FOREIGN),
            ("volumes: ['./link/new:/d:ro']", "", FOREIGN),
            ("volumes: ['../x:/d:ro']", "", FOREIGN),
            ("volumes: ['data:/d']", "volumes: {data: {name: bank_data}}", FOREIGN),
            ("volumes: ['data:/d']", "volumes: {data: {external: true}}", FOREIGN),
            ("volumes: ['data:/d']", "volumes: {data: {driver_opts: {device: /}}}", FOREIGN),
            ("volumes_from: ['container:bank']", "", FOREIGN),
            ("secrets: [key]", "secrets: {key: {file: link/passwd}}", FOREIGN),
            ("networks: [n]", "networks: {n: {name: bank_default}}", FOREIGN),
            ("networks: [n]", "networks: {n: {driver_opts: {parent: eth0}}}", PRIVILEGED),
            ("network_mode: host", "", FOREIGN),
            ("build: link, image: shop-web", "", FOREIGN),
            ("build: {context: ., dockerfile: /etc/passwd}, image: shop", "", FOREIGN),
            ("build: {context: ., dockerfile: link/../etc/passwd}, image: shop", "", FOREIGN),
            (
                "build: {context: ., secrets: [key]}, image: shop",
                "secrets: {key: {file: 'a,src=/etc/passwd'}}",
                FOREIGN,
            ),
            ("secrets: [key]", "secrets: {key: {environment: A, x-isopod-copy: bank}}", FOREIGN),
            ("volumes: ['./missing:/d:ro']", "", "only copies"),
            ("build: ., image: bank-web", "", "starts with shop-"),
            ("volumes: ['./data:/d']", "", "only with :ro"),
            ("volumes: ['./known:/d', './known:/e:ro']", "", ""),
            ("privileged: true", "", PRIVILEGED),
            ("pid: host", "", PRIVILEGED),
            ("security_opt: ['no-new-privileges:true'], x-isopod-run-once: true", "", ""),
            ("security_opt: [no-new-privileges, 'seccomp=unconfined']", "", PRIVILEGED),
            ("logging: {driver: json-file, options: {max-size: 1m}}", "", ""),
            ("logging: {driver: syslog}", "", PRIVILEGED),
            ("volumes: ['data:/d']", "volumes: {data: {driver: local}}", ""),
            ("volumes: ['data:/d']", "volumes: {data: {driver: nfs}}", FOREIGN),
            ("networks: [n]", "networks: {n: {driver: bridge}}", ""),
            ("networks: [n]", "networks: {n: {driver: macvlan}}", FOREIGN),
            ("container_name: shop-front", "", ""),
            ("container_name: bank-db-1", "", "start with shop-"),
            ("post_start: [{command: id, privileged: true}]", "", PRIVILEGED),
            ("labels: {isopod.proxy.domain: a.test}", "", PRIVILEGED),
            ("labels: {isopod.io/backup-command: pg_dumpall}", "", ""),
            ("labels: {isopod.io/backup-load-command: psql}", "", ""),
            ("labels: {isopod.io/backup-trial: a}", "", PRIVILEGED),
            ("x-isopod: {domain: a.test, routes: {b: {certificate: /k}}}", "", PRIVILEGED),
            ("build: {context: ., ssh: [default]}, image: shop", "", PRIVILEGED),
        ] {
            let image = if fields.contains("image:") { "" } else { "image: a, " };
            let compose = format!("name: shop\nservices: {{web: {{{image}{fields}}}}}\n{top}");
            std::fs::write(tree.join("compose.yaml"), compose).unwrap();
            let operands = vec![tree.display().to_string()];
            let project = find_project(&ProjectLookup { operands, ..ProjectLookup::default() })
                .unwrap()
                .project;

            let outcome = check_names(&project, &tree)
                .and_then(|()| check_privileges(&project, &tree, &[tree.join("known")]));
            let message = outcome.err().map(|error| error.to_string()).unwrap_or_default();
            assert!(
                message.contains(expected) && message.is_empty() == expected.is_empty(),
                "{fields}: {message}"
            );
        }
    }
}
