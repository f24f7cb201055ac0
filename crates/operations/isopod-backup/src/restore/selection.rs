//! Narrows a manifest to the projects, volumes, namespaces and claims that were asked for.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use isopod_command::Parsed;
use isopod_docker_types::{ContainerSummary, Volume};

use crate::engine::{COPY_LABEL, PROJECT_LABEL, name_of};
use crate::manifest::{Claim, Data, Manifest, Owner};
use crate::state::EVERYTHING;

#[derive(Debug, Default)]
pub(super) struct Selection {
    pub(super) projects: Vec<String>,
    pub(super) volumes: Vec<String>,
    pub(super) namespaces: Vec<String>,
    /// Namespaces and names.
    pub(super) claims: Vec<(String, String)>,
    pub(super) server_mode: Option<ServerMode>,
    /// Whether `--cluster` asks to restore the projects on the cluster.
    pub(super) is_for_cluster: bool,
}

/// The way in which one of several servers comes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServerMode {
    /// It begins the cluster again from its snapshot, as the only server.
    Reset,
    /// It gets the objects and keys from a server that runs.
    Rejoin,
}

impl Selection {
    pub(super) fn from_flags(flags: &Parsed) -> Result<Self> {
        let claim = |text: &String| {
            let (namespace, name) = text.split_once('/').context("--claim takes NAMESPACE/NAME")?;
            Ok((namespace.to_owned(), name.to_owned()))
        };
        let server_mode = match (flags.on("cluster-reset"), flags.on("rejoin")) {
            (true, true) => bail!("pass --cluster-reset or --rejoin, but not both"),
            (true, false) => Some(ServerMode::Reset),
            (false, true) => Some(ServerMode::Rejoin),
            (false, false) => None,
        };
        let selection = Self {
            server_mode,
            is_for_cluster: flags.on("cluster"),
            projects: flags.list("project").to_vec(),
            volumes: flags.list("volume").to_vec(),
            namespaces: flags.list("namespace").to_vec(),
            claims: flags.list("claim").iter().map(claim).collect::<Result<_>>()?,
        };
        ensure!(
            !flags.given("kubeconfig") || selection.has_cluster_part(),
            "--kubeconfig needs --namespace or --claim"
        );
        ensure!(
            server_mode.is_none() || selection.is_everything(),
            "--cluster-reset and --rejoin apply only to a restore of everything"
        );
        ensure!(
            !selection.is_for_cluster || !selection.projects.is_empty(),
            "--cluster needs --project"
        );
        Ok(selection)
    }

    pub(super) fn of_project(name: &str) -> Self {
        Self { projects: vec![name.to_owned()], ..Self::default() }
    }

    pub(super) fn is_everything(&self) -> bool {
        self.projects.is_empty() && self.volumes.is_empty() && !self.has_cluster_part()
    }

    /// Returns the names of the selected parts, such as `volume/db`.
    pub(super) fn parts(&self) -> BTreeSet<String> {
        let mut parts = BTreeSet::new();
        parts.extend(self.projects.iter().map(|name| format!("project/{name}")));
        parts.extend(self.volumes.iter().map(|name| format!("volume/{name}")));
        parts.extend(self.namespaces.iter().map(|name| format!("namespace/{name}")));
        parts.extend(
            self.claims.iter().map(|(namespace, name)| format!("claim/{namespace}/{name}")),
        );
        if parts.is_empty() {
            parts.insert(EVERYTHING.to_owned());
        }
        parts
    }

    pub(super) fn has_cluster_part(&self) -> bool {
        !self.namespaces.is_empty() || !self.claims.is_empty()
    }

    pub(super) fn includes_claim(&self, namespace: &str, name: &str) -> bool {
        self.namespaces.iter().any(|it| it == namespace)
            || self.claims.iter().any(|it| it.0 == namespace && it.1 == name)
    }

    /// Returns a project that is not selected and writes to a volume, if the selected ones only borrow
    /// that volume. Restoring it would undo that project's writes.
    pub(super) fn other_writer<'a>(
        &self,
        volume: &Volume,
        containers: &'a [ContainerSummary],
    ) -> Option<&'a String> {
        let is_own = volume.labels.get(PROJECT_LABEL).is_some_and(|it| self.projects.contains(it));
        if is_own || self.projects.is_empty() || self.volumes.contains(&volume.name) {
            return None;
        }
        let writes =
            |it: &&ContainerSummary| it.mounts.iter().any(|it| it.rw && it.name == volume.name);
        let mut projects =
            containers.iter().filter(writes).filter_map(|it| it.labels.get(PROJECT_LABEL));
        projects.find(|project| !self.projects.contains(project))
    }

    /// Returns the selected part. Images stay, since the plan picks those that it needs.
    pub(super) fn apply(&self, mut manifest: Manifest) -> Result<Manifest> {
        if self.is_everything() {
            return Ok(manifest);
        }
        self.check(&manifest)?;

        self.record_volume_images(&mut manifest);
        self.narrow_engine_objects(&mut manifest);
        self.narrow_data(&mut manifest);

        manifest.distant.retain(|distant| {
            self.namespaces.iter().any(|it| distant.name.starts_with(&format!("claim/{it}/")))
        });
        let containers = &manifest.containers;
        // A pod's dump is named `NAMESPACE/POD`, and a container's dump after the container.
        manifest.dumps.retain(|dump| match dump.name.split_once('/') {
            Some((namespace, _)) => self.namespaces.iter().any(|it| it == namespace),
            None => containers.iter().any(|container| name_of(container) == dump.name),
        });
        Ok(manifest)
    }

    /// Fills [`Manifest::volume_images`]. Call it while the manifest still has all containers.
    fn record_volume_images(&self, manifest: &mut Manifest) {
        for container in &manifest.containers {
            for mount in container.mounts.iter().filter(|it| self.volumes.contains(&it.name)) {
                let images = manifest.volume_images.entry(mount.name.clone()).or_default();
                images.insert(container.image.clone());
            }
        }
    }

    /// Keeps the selected projects and volumes, and all that their containers use.
    fn narrow_engine_objects(&self, manifest: &mut Manifest) {
        let is_selected = |labels: &BTreeMap<String, String>| {
            let project = labels.get(PROJECT_LABEL).or(labels.get(COPY_LABEL));
            project.is_some_and(|project| self.projects.contains(project))
        };

        manifest.projects.retain(|name, _| self.projects.contains(name));
        manifest.containers.retain(|container| is_selected(&container.config.labels));

        let containers = &manifest.containers;
        let mounts = containers.iter().flat_map(|container| &container.mounts);
        let declared = manifest.projects.values().flat_map(|project| &project.volumes);
        let used: BTreeSet<_> =
            mounts.map(|mount| &mount.name).chain(declared).chain(&self.volumes).collect();
        manifest
            .volumes
            .retain(|volume| used.contains(&volume.name) || is_selected(&volume.labels));
        manifest.networks.retain(|network| {
            containers.iter().any(|it| it.network_settings.networks.contains_key(&network.name))
        });
        manifest.sockets.retain(|socket| {
            containers.iter().flat_map(|it| &it.mounts).any(|mount| {
                mount.kind == "bind"
                    && std::path::Path::new(&socket.path).starts_with(&mount.source)
            })
        });
    }

    /// Keeps the data of the selected claims and projects, and of the volumes that the manifest
    /// still has.
    fn narrow_data(&self, manifest: &mut Manifest) {
        let includes = |data: &Data| match &data.owner {
            Owner::Volume { name } => manifest.volumes.iter().any(|volume| volume.name == *name),
            Owner::Claim(claim) => self.includes_claim(&claim.namespace, &claim.name),
            Owner::Host { projects } => {
                projects.iter().any(|project| self.projects.contains(project))
            }
        };
        let (mut chosen, others): (Vec<_>, Vec<_>) =
            std::mem::take(&mut manifest.data).into_iter().partition(includes);

        // A selected path inside a directory that is not selected comes back on its own.
        for nested in std::mem::take(&mut manifest.nested).into_iter().filter(includes) {
            let contains = |it: &&Data| {
                matches!(it.owner, Owner::Host { .. }) && nested.path.starts_with(&it.path)
            };
            if let (None, Some(outer)) =
                (chosen.iter().find(contains), others.iter().find(contains))
            {
                chosen.push(Data {
                    outcome: outer.outcome,
                    is_partial: outer.is_partial,
                    has_excluded_files: outer.has_excluded_files,
                    exclude_files: outer.exclude_files.clone(),
                    ..nested
                });
            }
        }
        manifest.data = chosen;
        manifest.unsaved.retain(includes);
        manifest.links.retain(|link| {
            let mut named = manifest.data.iter().chain(&manifest.unsaved);
            named.any(|data| data.volume_name().is_none() && link.leads_to(&data.path))
        });
    }

    /// Fails for a name that the backup does not have, and says which it has.
    fn check(&self, manifest: &Manifest) -> Result<()> {
        let claims = || {
            manifest.data.iter().filter_map(|data| match &data.owner {
                Owner::Claim(claim) if !claim.name.is_empty() => Some(claim),
                _ => None,
            })
        };
        let namespaces = manifest.cluster.iter().flat_map(|cluster| cluster.namespaces.clone());
        let qualified = |claim: &Claim| format!("{}/{}", claim.namespace, claim.name);
        let wanted_claims: Vec<_> =
            self.claims.iter().map(|it| format!("{}/{}", it.0, it.1)).collect();

        for claim in &wanted_claims {
            let name = format!("claim/{claim}");
            if let Some(distant) = manifest.distant.iter().find(|it| it.name == name) {
                bail!(
                    "{}; restore it on that node or, if the node is lost, pass --from-host",
                    distant.advice()
                );
            }
        }

        require("project", &self.projects, project_names(manifest).into_iter())?;
        require("volume", &self.volumes, manifest.volumes.iter().map(|it| it.name.clone()))?;
        require(
            "namespace",
            &self.namespaces,
            namespaces.chain(claims().map(|it| it.namespace.clone())),
        )?;
        require("claim", &wanted_claims, claims().map(qualified))
    }
}

/// Returns the projects that own a container, a volume or a path of the host.
fn project_names(manifest: &Manifest) -> BTreeSet<String> {
    let labels = manifest.containers.iter().map(|container| &container.config.labels);
    let labels = labels.chain(manifest.volumes.iter().map(|volume| &volume.labels));
    let mut names = BTreeSet::from_iter(labels.filter_map(|it| it.get(PROJECT_LABEL).cloned()));

    for data in manifest.data.iter().chain(&manifest.nested) {
        if let Owner::Host { projects } = &data.owner {
            names.extend(projects.iter().cloned());
        }
    }
    names
}

fn require(kind: &str, wanted: &[String], known: impl Iterator<Item = String>) -> Result<()> {
    let known: BTreeSet<_> = known.collect();
    for name in wanted {
        let others = Vec::from_iter(known.iter().cloned()).join(", ");
        let others = if others.is_empty() { "none" } else { &others };
        ensure!(known.contains(name), "the backup has no {kind} {name}; it has: {others}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn selected(selection: &Selection) -> Result<String> {
        let volume = |name| json!({"owner": {"kind": "volume", "name": name}, "path": "/v", "outcome": "saved"});
        let claim = |namespace, name| {
            let owner = json!({"kind": "claim", "namespace": namespace, "name": name, "volumeName": "", "volume": {}});
            json!({"owner": owner, "path": "/c", "outcome": "saved"})
        };
        let manifest = serde_json::from_value(json!({
            "containers": [
                {"Name": "/shop-db", "Config": {"Labels": {PROJECT_LABEL: "shop"}},
                 "Mounts": [{"Type": "volume", "Name": "external"}]},
                {"Name": "/alone"},
            ],
            "volumes": [{"Name": "external"}, {"Name": "unused", "Labels": {PROJECT_LABEL: "shop"}}, {"Name": "other"}],
            "data": [volume("external"), volume("unused"), volume("other"), claim("a", "x"), claim("a", "y"), claim("b", "x"),
                     {"owner": {"kind": "host", "projects": []}, "path": "/srv", "outcome": "saved"}],
            "nested": [{"owner": {"kind": "host", "projects": ["shop"]}, "path": "/srv/shop", "outcome": "saved"}],
        }))?;

        let manifest = selection.apply(manifest)?;
        let containers = manifest.containers.iter().map(|container| container.name.clone());
        Ok(containers
            .chain(manifest.data.iter().map(|data| data.name()))
            .collect::<Vec<_>>()
            .join(" "))
    }

    #[test]
    fn a_selection_takes_what_belongs_to_it() -> Result<()> {
        let one = |name: &str| vec![name.to_owned()];
        let none = Selection::default;

        for (selection, expected) in [
            (
                Selection { projects: one("shop"), ..none() },
                "/shop-db volume/external volume/unused /srv/shop",
            ),
            (Selection { volumes: one("other"), ..none() }, "volume/other"),
            (Selection { namespaces: one("a"), ..none() }, "claim/a/x claim/a/y"),
            (Selection { claims: vec![("b".into(), "x".into())], ..none() }, "claim/b/x"),
        ] {
            assert_eq!(selected(&selection)?, expected);
        }

        let error = selected(&Selection { projects: one("shpo"), ..none() }).expect_err("a typo");
        assert_eq!(error.to_string(), "the backup has no project shpo; it has: shop");
        Ok(())
    }

    #[test]
    fn a_borrowed_volume_stays_if_another_project_writes_to_it() -> Result<()> {
        let shop = || Selection::of_project("shop");
        for (selection, owner, is_writable, expected) in [
            (shop(), "", true, Some("blog")),
            (shop(), "blog", true, Some("blog")),
            (shop(), "shop", true, None),
            (shop(), "", false, None),
            (Selection { volumes: vec!["media".into()], ..shop() }, "", true, None),
            (Selection::default(), "", true, None),
        ] {
            let volume =
                serde_json::from_value(json!({"Name": "media", "Labels": {PROJECT_LABEL: owner}}))?;
            let containers: Vec<_> = serde_json::from_value(json!([
                {"Labels": {PROJECT_LABEL: "shop"}, "Mounts": [{"Name": "media", "RW": true}]},
                {"Labels": {PROJECT_LABEL: "blog"}, "Mounts": [{"Name": "media", "RW": is_writable}]},
            ]))?;
            let found = selection.other_writer(&volume, &containers).map(String::as_str);
            assert_eq!(found, expected, "{selection:?}, {owner:?}, {is_writable}");
        }
        Ok(())
    }

    #[test]
    fn a_project_takes_no_other_projects_files_dumps_or_sockets() -> Result<()> {
        let host = |project, path| json!({"owner": {"kind": "host", "projects": [project]}, "path": path, "outcome": "saved"});
        let manifest = serde_json::from_value(json!({
            "containers": [
                {"Name": "/shop-db", "Config": {"Labels": {PROJECT_LABEL: "shop"}},
                 "Mounts": [{"Type": "bind", "Source": "/run/shop"}, {"Type": "tmpfs", "Source": "/"}]},
                {"Name": "/blog-db"},
            ],
            "data": [host("blog", "/srv/blog"), host("shop", "/srv/shop"), host("files", "/srv/files")],
            "nested": [host("shop", "/elsewhere")],
            "sockets": [{"Name": "shop", "Path": "/run/shop/api.sock"}, {"Name": "blog", "Path": "/run/blog/api.sock"}],
            "dumps": [{"name": "shop-db"}, {"name": "blog-db"}, {"name": "namespace/pod"}],
        }))?;

        let selection = Selection::of_project("shop");
        let manifest = selection.apply(manifest)?;
        assert_eq!(Vec::from_iter(manifest.data.iter().map(Data::name)), ["/srv/shop"]);
        assert_eq!(Vec::from_iter(manifest.sockets.iter().map(|it| &it.name)), ["shop"]);
        assert_eq!(Vec::from_iter(manifest.dumps.iter().map(|it| &it.name)), ["shop-db"]);

        assert_eq!(selection.parts(), ["project/shop".to_owned()].into());
        assert!(!selection.has_cluster_part() && Selection::default().is_everything());
        Ok(())
    }
}
