//! The review: compares a change with what the application was, and lists its losses.
//!
//! An ordinary release has none. A question that people meet every day teaches them to say yes.

mod history;
mod layer;
mod neighbours;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use isopod_app::{Application, Commit, Loss, LossClass};

pub use self::layer::data_among;

/// A writable mount of a volume or of a host's path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// The service that has it.
    pub service: String,
    /// Its path in the container.
    pub target: PathBuf,
    /// The volume or path, for people. Equal texts mean the same data.
    pub source: String,
    /// Whether that holds data.
    pub has_data: bool,
}

/// The place from which a project has a variable's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueSource {
    /// The server.
    Stored,
    /// The sender's shell.
    Shell,
    /// An environment file.
    File,
    /// Nowhere.
    Unset,
}

/// The inputs of a project that differ between checkouts. Paths are relative to the project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inputs {
    /// The variables that its files use.
    pub variables: BTreeMap<String, ValueSource>,
    /// All files that were read.
    pub files: BTreeSet<String>,
    /// Those that another checkout may lack, or not name: they are untracked, or a flag chose them.
    pub optional_files: BTreeSet<String>,
    /// The override files that Compose found by itself, and that are untracked.
    pub stray_overrides: BTreeSet<String>,
    /// The directory from which the project was sent.
    pub checkout: PathBuf,
    /// The texts of the files that are not in Git.
    pub untracked: BTreeMap<String, String>,
}

/// A release as the review sees it.
#[derive(Clone, Debug, Default)]
pub struct Proposal {
    /// Whether it comes from another machine, or was pushed.
    pub is_sent: bool,
    /// All services of its files.
    pub services: BTreeSet<String>,
    /// Their domains.
    pub domains: BTreeSet<String>,
    /// Its commit.
    pub commit: Option<Commit>,
    /// Prefixes of the IDs of that commit and its recent ancestors, if they are known.
    pub ancestors: Vec<String>,
    /// Its inputs.
    pub inputs: Inputs,
    /// The mounts of the services that it starts.
    pub mounts: Vec<Mount>,
    /// The sources of all mounts in its files, read-only and inactive ones included.
    pub sources: BTreeSet<String>,
    /// The sources whose files are in its commit, and do not reach the server.
    pub unsent: BTreeSet<String>,
    /// The ports that it publishes on every address, and that should be private, with their services.
    pub exposed_ports: BTreeMap<String, String>,
    /// The sources to which only this application writes.
    pub private_sources: BTreeSet<String>,
    /// The services that start with an installer, and that anybody can reach.
    pub installers: BTreeSet<String>,
    /// The mounts to which several replicas of a database server write.
    pub contested: Vec<Mount>,
    /// The images that it does not build.
    pub pulled_images: BTreeSet<String>,
    /// The names that it builds, unless their present image is its own. Each has that image's ID, if any.
    pub claimed_images: BTreeMap<String, Option<String>>,
    /// Whether only a person's folder gives it its name.
    pub is_named_by_folder: bool,
}

impl Proposal {
    /// Reports whether its review needs [`Present::neighbours`].
    #[must_use]
    pub fn concerns_neighbours(&self, application: &Application) -> bool {
        !self.claimed_images.is_empty()
            || (self.is_named_by_folder && application.releases.is_empty())
    }
}

/// The application and its site before a release.
#[derive(Clone, Debug, Default)]
pub struct Present {
    /// The inputs of the release that runs, if the server has them.
    pub inputs: Option<Inputs>,
    /// The mounts of its containers.
    pub mounts: Vec<Mount>,
    /// The sources among the proposal's to which another application writes, with that one's record.
    pub foreign: BTreeMap<String, Application>,
    /// The data outside any volume, by the names of the containers or services that the release ends.
    pub unmounted: BTreeMap<String, BTreeSet<PathBuf>>,
    /// The records of the site's applications.
    pub neighbours: Vec<Application>,
}

/// A `down` as the review sees it.
#[derive(Clone, Debug, Default)]
pub struct Removal {
    /// Whether it removes every container.
    pub is_whole: bool,
    /// The volumes that it deletes.
    pub deleted: BTreeSet<String>,
    /// The anonymous volumes with data that stay, and lose their containers.
    pub detached: BTreeSet<String>,
}

/// Returns the losses of a release.
#[must_use]
pub fn release(
    application: &Application,
    present: &Present,
    proposal: &Proposal,
) -> BTreeSet<Loss> {
    let is_preview = isopod_app::parent_of(&application.name).is_some();
    let is_guarded = application.is_guarded() || (proposal.is_sent && !is_preview);

    let mut losses = BTreeSet::from_iter(exchanged_data(present, proposal));
    losses.extend(shared_data(present, proposal, is_guarded));
    losses.extend(neighbours::taken_images(application, present, proposal));
    // A preview starts empty, and is as public as its production.
    if is_guarded || proposal.is_sent {
        losses.extend(unclaimed_installers(application, proposal));
    }
    if !is_guarded {
        return losses;
    }

    let is_new = |loss: &Loss| losses.iter().all(|known| known.id != loss.id);
    let abandoned = Vec::from_iter(unused_data(present, proposal).filter(is_new));
    losses.extend(abandoned);
    losses.extend(hidden_files(present, proposal));
    losses.extend(present.unmounted.iter().map(unmounted_data));
    losses.extend(competing_replicas(&present.mounts, &proposal.contested));
    losses.extend(history::left_behind(application, present, proposal));
    losses.extend(changed_inputs(application, present.inputs.as_ref(), &proposal.inputs));
    losses.extend(proposal.exposed_ports.iter().map(|(port, service)| open_port(port, service)));
    losses.extend(neighbours::second_application(application, present, proposal));

    if let Some(takeover) = other_project(application, proposal) {
        // These would only repeat that the projects differ.
        let repeated = [LossClass::Abandon, LossClass::Older, LossClass::Input];
        losses.retain(|loss| !repeated.iter().any(|class| class.has(&loss.id)));
        losses.insert(takeover);
    }
    losses
}

/// Returns the loss of a port that should be private.
#[must_use]
pub fn open_port(port: &str, service: &str) -> Loss {
    let text = format!(
        "port {port} of {service} is open to the whole network: publish it as 127.0.0.1:{port}:…, \
         or as 0.0.0.0:{port}:… if it must stay open"
    );
    Loss::new(LossClass::Expose, port, text)
}

/// Returns the losses of `down`.
#[must_use]
pub fn removal(application: &Application, removal: &Removal) -> BTreeSet<Loss> {
    if !application.is_guarded() {
        return BTreeSet::new();
    }
    let name = &application.name;
    let deletion = |volume: &String| {
        let text = format!("the volume {volume} is deleted with its data");
        Loss::new(LossClass::Delete, volume, text)
    };
    let abandonment = |volume: &String| {
        let text = format!(
            "the anonymous volume {volume} has data, and the next container gets an empty one: give \
             it a name in the compose file"
        );
        Loss::new(LossClass::Abandon, volume, text)
    };

    let mut losses = BTreeSet::from_iter(removal.deleted.iter().map(deletion));
    losses.extend(removal.detached.iter().map(abandonment));
    if removal.is_whole {
        let text = format!("{name} stops serving");
        losses.insert(Loss::new(LossClass::Stop, name, text));
    }
    losses
}

/// Returns the losses of an `up` that makes no release, since it stays attached or starts nothing.
#[must_use]
pub fn attachment(application: &Application) -> BTreeSet<Loss> {
    let name = &application.name;
    let text =
        format!("{name} would change outside a release, and be left stopped: use `up --wait`");
    application.is_guarded().then(|| Loss::new(LossClass::Stop, name, text)).into_iter().collect()
}

/// Returns the losses of a return from the trash, which replaces data and whatever runs now.
#[must_use]
pub fn undeletion(name: &str, has_containers: bool, replaced: &[String]) -> BTreeSet<Loss> {
    let replacement = |data: &String| {
        let text = format!("{data} has other data now, which goes to the trash");
        Loss::new(LossClass::Delete, data, text)
    };

    let mut losses = BTreeSet::from_iter(replaced.iter().map(replacement));
    if has_containers {
        let text = format!("{name} stops, and returns to the release of that time");
        losses.insert(Loss::new(LossClass::Stop, name, text));
    }
    losses
}

/// Finds the `contested` data that has at most one writer among the `running` replicas.
pub fn competing_replicas<'a>(
    running: &'a [Mount],
    contested: &'a [Mount],
) -> impl Iterator<Item = Loss> + 'a {
    let is_new = |new: &&Mount| {
        let is_same = |old: &&Mount| old.service == new.service && old.source == new.source;
        running.iter().filter(is_same).count() < 2
    };
    contested.iter().filter(is_new).map(|Mount { service, source, .. }| {
        let text = format!("several replicas of {service} would write to {source}, and destroy it");
        Loss::new(LossClass::Share, subject(source), text)
    })
}

/// Returns the loss of the data that a container has outside any volume.
#[must_use]
pub fn unmounted_data((container, paths): (&String, &BTreeSet<PathBuf>)) -> Loss {
    let paths = Vec::from_iter(paths.iter().map(|path| path.display().to_string())).join(", ");
    let text = format!(
        "{container} has {paths} in no volume, so that goes with the container: save it with \
         `isopod compose cp`, and mount a volume there, or a tmpfs if it need not last"
    );
    Loss::new(LossClass::Abandon, container, text)
}

/// Returns the refusal of such a loss by a command that takes no consent. `alternative` takes one.
#[must_use]
pub fn refusal(Loss { text, id, .. }: &Loss, alternative: &str) -> String {
    format!("{text}. Or use {alternative} with --accept {id}")
}

/// Finds the new mounts that would put an empty directory over the project's files, as the
/// `./src:/app` of a developer does on a server.
fn hidden_files<'a>(
    present: &'a Present,
    proposal: &'a Proposal,
) -> impl Iterator<Item = Loss> + 'a {
    let is_new = |new: &&Mount| present.mounts.iter().all(|old| old.source != new.source);
    let empty = proposal.mounts.iter().filter(|new| !new.has_data).filter(is_new);
    empty.filter(|new| proposal.unsent.contains(&new.source)).map(|new| {
        let text = format!(
            "{} would find {} empty, since the files of a writable mount are not sent: add `:ro`, \
             or move the mount to an override file",
            new.service,
            new.target.display()
        );
        Loss::new(LossClass::Abandon, &new.source, text)
    })
}

/// Finds the new services without data whose first visitor would become their administrator. Scanners
/// find a new site within minutes, by the public log of its certificate.
fn unclaimed_installers<'a>(
    application: &'a Application,
    proposal: &'a Proposal,
) -> impl Iterator<Item = Loss> + 'a {
    // A mount of the host's time zone or of read-only media is no sign of an installation.
    let is_own_data =
        |mount: &Mount| mount.has_data && proposal.private_sources.contains(&mount.source);
    let is_fresh = move |service: &&String| {
        application.current_release().is_none_or(|it| !it.services.contains_key(*service))
            && !proposal.mounts.iter().any(|mount| mount.service == **service && is_own_data(mount))
    };
    let advice = match isopod_app::parent_of(&application.name) {
        Some(_) => {
            "put `allow: ${VISITORS:-off}` into its x-isopod, and store your address with `env set --previews VISITORS`"
        }
        None => {
            "put `allow: YOUR-ADDRESS` into its x-isopod, or its port on 127.0.0.1, until you have run that"
        }
    };
    proposal.installers.iter().filter(is_fresh).map(move |service| {
        let text = format!(
            "{service} starts with an installer, with which any visitor can become its administrator: \
             {advice}"
        );
        Loss::new(LossClass::Expose, &format!("{service}-installer"), text)
    })
}

/// Finds the services that would leave their data for another place. Even one with data loses the
/// writes since it was last used, so this holds for every application.
fn exchanged_data<'a>(
    present: &'a Present,
    proposal: &'a Proposal,
) -> impl Iterator<Item = Loss> + 'a {
    proposal.mounts.iter().filter_map(|new| {
        let is_left = |old: &&Mount| {
            old.has_data
                && old.service == new.service
                && old.target == new.target
                && old.source != new.source
        };
        let old = present.mounts.iter().find(is_left)?;
        let content = if new.has_data { "which has other data" } else { "which is empty" };
        let text = format!(
            "{} has its data at {} in {}, and this release would give it {}, {content}: mount the \
             former, or copy the data over",
            new.service,
            new.target.display(),
            old.source,
            new.source
        );
        Some(Loss::new(LossClass::Abandon, subject(&old.source), text))
    })
}

/// Finds the data that no service of the files mounts any more.
fn unused_data<'a>(
    present: &'a Present,
    proposal: &'a Proposal,
) -> impl Iterator<Item = Loss> + 'a {
    let unused =
        present.mounts.iter().filter(|old| old.has_data && !proposal.sources.contains(&old.source));
    // Several replicas and services may mount one source.
    let by_source = BTreeMap::from_iter(unused.map(|old| (&old.source, &old.service)));
    by_source.into_iter().map(|(source, service)| {
        let text =
            format!("{service} has data in {source}, which no service of this release mounts");
        Loss::new(LossClass::Abandon, subject(source), text)
    })
}

/// Finds the data of other applications that this one begins to write to.
fn shared_data<'a>(
    present: &'a Present,
    proposal: &'a Proposal,
    is_guarded: bool,
) -> impl Iterator<Item = Loss> + 'a {
    present.foreign.iter().filter_map(move |(source, other)| {
        let writer = proposal.mounts.iter().find(|new| new.source == *source)?;
        let is_new = present.mounts.iter().all(|old| old.source != *source);
        let text = format!(
            "{} would write to {source}, which is data of {}: give it a place of its own",
            writer.service, other.name
        );
        (is_new && (is_guarded || other.is_guarded()))
            .then(|| Loss::new(LossClass::Share, subject(source), text))
    })
}

fn other_project(application: &Application, proposal: &Proposal) -> Option<Loss> {
    // After `down` the data and the variables are still those of the last release.
    let last = application.current_release().or(application.releases.last())?;
    let root = |commit: &Option<Commit>| {
        commit.as_ref().map(|it| it.root.clone()).filter(|it| !it.is_empty())
    };

    let cause = match (root(&last.commit), root(&proposal.commit)) {
        (Some(old), Some(new)) if old == new => return None,
        (Some(_), Some(_)) => "comes from another Git repository",
        _ => {
            let old_domains = &application.inventory.domains;
            let shares_domain = !old_domains.is_disjoint(&proposal.domains);
            let has_other_domains = !old_domains.is_empty() && !proposal.domains.is_empty();
            let shares_service = last.services.keys().any(|name| proposal.services.contains(name));
            // A lone service may just have been renamed.
            let has_evidence = has_other_domains || last.services.len() > 1;
            if shares_domain || shares_service || !has_evidence {
                return None;
            }
            "has none of its services or domains"
        }
    };
    let name = &application.name;
    let text = format!(
        "this project would take over {name} with its data and variables, but {cause}: give it \
         another name with `-p NAME`, or as `name:` in the compose file"
    );
    Some(Loss::new(LossClass::OtherProject, name, text))
}

fn changed_inputs(application: &Application, old: Option<&Inputs>, new: &Inputs) -> Vec<Loss> {
    use ValueSource::{File, Shell, Stored, Unset};

    let loss = |name: &String, text: String| Loss::new(LossClass::Input, name, text);
    let none = Inputs::default();
    let old = match old {
        Some(old) => old,
        None if application.releases.is_empty() => &none,
        // The server does not know what the application was made from.
        None => return Vec::new(),
    };

    let mut losses = Vec::new();
    for file in new.stray_overrides.difference(&old.files) {
        let text = format!(
            "{file} is not in Git, and would change the application: name the files to deploy with -f"
        );
        losses.push(loss(file, text));
    }
    for file in old.optional_files.difference(&new.files) {
        let text = format!(
            "the release that runs has read {file}, and this one does not: name it with -f or --env-file"
        );
        losses.push(loss(file, text));
    }
    // An edit in the same checkout is deliberate. A colleague's copy differs by accident.
    for (file, text) in new.untracked.iter().filter(|_| old.checkout != new.checkout) {
        if old.untracked.get(file).is_some_and(|running| running != text) {
            let text = format!(
                "{file} is not in Git, and differs from the one that was deployed from {}: store \
                 production's values with `isopod env set`",
                old.checkout.display()
            );
            losses.push(loss(file, text));
        }
    }
    for (name, now) in &new.variables {
        let text = match (old.variables.get(name), now) {
            (Some(File | Unset), Shell) => {
                format!("{name} would now come from your shell: unset it")
            }
            (Some(Shell), File) => {
                format!("{name} came from the shell, and would now come from a file")
            }
            (Some(File | Shell), Unset) => {
                format!(
                    "{name} had a value, and would now have none: store it with `isopod env set`"
                )
            }
            // Storing and removing a variable are deliberate, and a new one replaces nothing.
            (None | Some(Stored), _) | (_, Stored) => continue,
            (Some(File), File) | (Some(Shell), Shell) | (Some(Unset), Unset | File) => continue,
        };
        losses.push(loss(name, text));
    }
    losses
}

/// Returns the name of a mount's source, without the words before it.
fn subject(source: &str) -> &str {
    source.strip_prefix("the volume ").or(source.strip_prefix("the claim ")).unwrap_or(source)
}

#[cfg(test)]
mod tests {
    use isopod_app::Release;
    use isopod_app::ServiceSummary;

    use super::ValueSource::{File, Shell, Stored, Unset};
    use super::*;

    type Edit = fn(&mut Application, &mut Present, &mut Proposal);

    fn mount(service: &str, volume: &str) -> Mount {
        let source = format!("the volume {volume}");
        Mount { service: service.into(), target: "/data".into(), source, has_data: true }
    }

    fn set(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|it| it.to_string()).collect()
    }

    fn mount_only(proposal: &mut Proposal, mount: Mount) {
        proposal.sources = [mount.source.clone()].into();
        proposal.mounts = vec![mount];
    }

    fn deploy(application: &mut Application, commits: &[&str]) {
        for id in commits {
            let mut release = application.releases[0].clone();
            release.number = application.releases.len() as u64 + 1;
            release.commit.as_mut().unwrap().id = id.to_string();
            application.current = Some(release.number);
            application.releases.push(release);
        }
    }

    /// Reviews the next commit of a server's application, after an edit.
    fn losses(edit: Edit) -> String {
        let commit =
            |id: &str| Some(Commit { id: id.into(), root: "first".into(), ..Commit::default() });
        let services = ["db", "web"].map(|name| (name.to_owned(), ServiceSummary::default()));
        let release = Release {
            number: 1,
            commit: commit("aaaaaaa1"),
            services: services.into(),
            ..Release::default()
        };
        let mut application = Application {
            releases: vec![release],
            current: Some(1),
            was_sent: true,
            ..Application::new("shop")
        };

        let inputs = Inputs {
            variables: [("KEY".into(), File), ("TAG".into(), Shell), ("MODE".into(), Unset)].into(),
            files: set(&["compose.yaml", "production.env"]),
            optional_files: set(&["production.env"]),
            untracked: [(".env".into(), "KEY=live".into())].into(),
            ..Inputs::default()
        };
        let mut present = Present {
            inputs: Some(inputs.clone()),
            mounts: vec![mount("db", "rows")],
            ..Present::default()
        };
        let mut proposal = Proposal {
            services: set(&["db", "web"]),
            commit: commit("bbbbbbb2"),
            ancestors: vec!["bbbbbbb".into(), "aaaaaaa".into()],
            inputs,
            ..Proposal::default()
        };
        mount_only(&mut proposal, mount("db", "rows"));

        edit(&mut application, &mut present, &mut proposal);
        Vec::from_iter(
            super::release(&application, &present, &proposal).into_iter().map(|it| it.id),
        )
        .join(" ")
    }

    #[test]
    fn ordinary_work_asks_nothing() {
        let edits: [Edit; 16] = [
            // An installer that has had its question, and one on data that exists.
            |_, _, new| new.installers = set(&["web"]),
            |_, _, new| {
                new.installers = set(&["blog"]);
                let posts = mount("blog", "posts");
                new.private_sources.insert(posts.source.clone());
                new.mounts.push(posts);
            },
            |_, _, _| {},
            |_, _, new| new.inputs.checkout = "/home/colleague".into(),
            |_, _, new| new.inputs.untracked.extend([(".env".into(), "KEY=new".into())]),
            |_, present, new| {
                present.mounts.push(mount("db", "rows"));
                new.contested = vec![mount("db", "rows")];
            },
            // The commit that a rollback has taken back.
            |application, _, new| {
                deploy(application, &["bbbbbbb2", "aaaaaaa1"]);
                new.ancestors.clear();
            },
            |_, _, new| new.services.extend(set(&["worker"])),
            |_, _, new| new.services = set(&["postgres", "front"]),
            |_, _, new| mount_only(new, mount("postgres", "rows")),
            |_, _, new| new.inputs.variables.extend([("NEW".into(), Shell), ("MODE".into(), File)]),
            |_, _, new| {
                new.inputs.variables.extend([("KEY".into(), Stored), ("TAG".into(), Stored)])
            },
            |_, _, new| new.inputs.variables.clear(),
            // A shallow clone, and a folder without Git.
            |_, _, new| new.ancestors.clear(),
            |_, _, new| (new.commit, new.ancestors) = (None, Vec::new()),
            |_, present, new| {
                present.mounts[0].has_data = false;
                mount_only(new, mount("db", "other"));
            },
        ];
        for (index, edit) in edits.into_iter().enumerate() {
            assert_eq!(losses(edit), "", "edit {index}");
        }
    }

    #[test]
    fn each_loss_has_its_name() {
        let cases: [(Edit, &str); 24] = [
            (
                |application, _, new| {
                    application.name = "shop--fix".into();
                    (new.is_sent, new.installers) = (true, set(&["blog"]));
                },
                "expose:blog-installer",
            ),
            // A hotfix between two jobs of CI.
            (
                |application, _, new| {
                    deploy(application, &["ccccccc3", "ddddddd4"]);
                    application.releases[1].commit.as_mut().unwrap().root.clear();
                    new.ancestors.clear();
                },
                "older:ddddddd",
            ),
            (
                |application, _, new| {
                    new.commit.clone_from(&application.releases[0].commit);
                    application.releases[0].commit.as_mut().unwrap().is_modified = true;
                    new.inputs.checkout = "/home/colleague".into();
                },
                "older:aaaaaaa",
            ),
            (|_, _, new| new.installers = set(&["blog"]), "expose:blog-installer"),
            (
                |_, present, _| {
                    present.unmounted.extend([("web-1".into(), ["/a.db".into()].into())])
                },
                "abandon:web-1",
            ),
            (|_, _, new| new.contested = vec![mount("db", "rows")], "share:rows"),
            (
                |_, _, new| {
                    new.commit.as_mut().unwrap().root = "other".into();
                    new.exposed_ports.extend([("5432".into(), "db".into())]);
                },
                "expose:5432 other-project:shop",
            ),
            (
                |_, _, new| {
                    new.inputs.checkout = "/home/colleague".into();
                    new.inputs.untracked.extend([(".env".into(), "KEY=test".into())]);
                },
                "input:.env",
            ),
            (
                |application, _, new| {
                    deploy(application, &["bbbbbbb2", "ccccccc3"]);
                    new.ancestors.clear();
                },
                "older:ccccccc",
            ),
            (
                |_, _, new| {
                    new.mounts.push(Mount {
                        source: "/src".into(),
                        has_data: false,
                        ..mount("web", "")
                    });
                    new.unsent = set(&["/src"]);
                },
                "abandon:/src",
            ),
            (|_, _, new| mount_only(new, mount("db", "stale")), "abandon:rows"),
            (|_, _, new| mount_only(new, mount("postgres", "fresh")), "abandon:rows"),
            (|_, _, new| (new.mounts, new.sources) = Default::default(), "abandon:rows"),
            (|_, _, new| new.ancestors.truncate(1), "older:aaaaaaa"),
            (|_, _, new| new.commit.as_mut().unwrap().root = "other".into(), "other-project:shop"),
            (|_, _, new| (new.commit, new.services) = (None, set(&["blog"])), "other-project:shop"),
            (|_, _, new| new.inputs.variables.extend([("KEY".into(), Shell)]), "input:KEY"),
            (|_, _, new| new.inputs.variables.extend([("KEY".into(), Unset)]), "input:KEY"),
            (|_, _, new| new.inputs.variables.extend([("TAG".into(), File)]), "input:TAG"),
            (|_, _, new| new.inputs.variables.extend([("MODE".into(), Shell)]), "input:MODE"),
            (|_, _, new| new.inputs.files = set(&["compose.yaml"]), "input:production.env"),
            (
                |_, _, new| new.inputs.stray_overrides = set(&["a.override.yaml"]),
                "input:a.override.yaml",
            ),
            (|_, _, new| new.exposed_ports.extend([("5432".into(), "db".into())]), "expose:5432"),
            (
                |_, present, new| {
                    present.foreign.insert("the volume posts".into(), Application::new("blog"));
                    new.mounts.push(mount("web", "posts"));
                },
                "share:posts",
            ),
        ];
        for (index, (edit, expected)) in cases.into_iter().enumerate() {
            assert_eq!(losses(edit), expected, "case {index}");
        }
    }

    #[test]
    fn a_developers_project_is_asked_only_before_a_service_leaves_its_data() {
        let anything: Edit = |application, _, new| {
            application.was_sent = false;
            *new = Proposal { ancestors: vec!["ccc".into()], ..Proposal::default() };
        };
        let exchange: Edit = |application, _, new| {
            application.was_sent = false;
            mount_only(new, mount("db", "stale"));
        };
        assert_eq!((losses(anything), losses(exchange)), (String::new(), "abandon:rows".into()));
    }

    #[test]
    fn only_the_exact_name_accepts_a_loss_of_data() {
        let server = Application { was_sent: true, ..Application::new("shop") };
        let down = Removal { is_whole: true, deleted: set(&["rows"]), ..Removal::default() };
        let all = removal(&server, &down);
        let open = |consents: &[&str]| {
            Vec::from_iter(
                all.iter().filter(|it| !it.is_accepted(&set(consents))).map(|it| it.id.as_str()),
            )
        };

        assert_eq!(open(&[]), ["delete:rows", "stop:shop"]);
        assert_eq!(open(&["delete", "delete:other", "stop"]), ["delete:rows"]);
        assert_eq!(open(&["delete:rows", "stop:blog"]), ["stop:shop"]);
        for other in [Application::new("shop"), Application { name: "shop--fix".into(), ..server }]
        {
            assert!(removal(&other, &down).is_empty());
        }
    }
}
