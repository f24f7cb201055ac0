//! A fork's data. All of it is in volumes of its own, also what production has in paths of the host.
//! So no link in that data leads to the host, and `down --volumes` leaves nothing.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use isopod_base::Digest;
use isopod_compose::{Kind, Node, Place, Project};
use serde_json::json;

use super::{Definition, Held, HostPath, Seed, node_of, text};

/// The name of a copied path within its volume. A volume's top cannot be a file.
pub const PATH_CONTENT: &str = "content";
/// The field of a mount, a secret or a config that names the volume with its copy.
const COPY_FIELD: &str = "x-isopod-copy";
/// The directories with sockets and devices, which a read-only mount does not close.
const SYSTEM_DIRECTORIES: [&str; 6] = ["/dev", "/proc", "/run", "/sys", "/tmp", "/var/lib"];

struct Separator<'a> {
    fork: &'a mut Definition,
    production: &'a Project,
    held: &'a [Held],
    examine: &'a dyn Fn(&Path) -> HostPath,
}

/// Replaces the mounts of a fork's services, and declares its volumes.
pub(super) fn separate(
    fork: &mut Definition,
    production: &Project,
    held: &[Held],
    examine: &dyn Fn(&Path) -> HostPath,
) {
    let project = &mut fork.project;
    project.volumes.clear();
    let mut services = std::mem::take(&mut project.services);
    let (mut secrets, mut configs) = (project.secrets.clone(), project.configs.clone());
    let mut separator = Separator { fork, production, held, examine };

    for service in services.values_mut() {
        let old = service.items("volumes").iter().cloned();
        let mut mounts = Vec::from_iter(old.filter_map(|mount| separator.replace(mount)));
        separator.add_anonymous(&service.name, &mut mounts, &service.node.place);
        let list = Node { kind: Kind::List(mounts), ..node_of(json!([]), &service.node.place) };
        service.node.set("volumes", list);
    }
    secrets.values_mut().chain(configs.values_mut()).for_each(|it| separator.rename_copy(it));

    fork.project.services = services;
    fork.project.secrets = secrets;
    fork.project.configs = configs;
}

impl Separator<'_> {
    /// Returns the fork's mount for one of production's, unless it goes without.
    fn replace(&mut self, mut mount: Node) -> Option<Node> {
        let source = text(&mount, "source").to_owned();
        match text(&mount, "type") {
            _ if mount.get(COPY_FIELD).is_some() => self.rename_copy(&mut mount),
            "tmpfs" | "image" => {}
            "volume" if source.is_empty() => {}
            "volume" => return self.replace_volume(mount, &source),
            "bind" => return self.replace_path(mount, source.as_ref()),
            _ => return self.go_without(source),
        }
        Some(mount)
    }

    fn replace_volume(&mut self, mount: Node, key: &str) -> Option<Node> {
        let Some(volume) = self.production.volumes.get(key) else {
            return self.go_without(key.to_owned());
        };
        if text(volume, "driver_opts.o").split(',').any(|it| it == "bind" || it == "rbind") {
            let device = Path::new(text(volume, "driver_opts.device"));
            let path = device.join(text(&mount, "volume.subpath"));
            return self.replace_path(mount, &path);
        }

        let name = text(volume, "name");
        let index = self.held.iter().position(|it| matches!(it, Held::Volume(own) if own == name));
        let is_plain = ["", "local"].contains(&text(volume, "driver"))
            && volume.get("driver_opts").is_none()
            && volume.get("external").is_none();
        // A plain volume that the checkpoint lacks is new, and would be empty in production too.
        if index.is_none() && !is_plain && text(volume, "driver_opts.type") != "tmpfs" {
            self.go_without(format!("the data of the volume {name}"));
        }
        self.declare(key, index.map(Seed::Volume), &mount.place);
        Some(mount)
    }

    fn replace_path(&mut self, mount: Node, source: &Path) -> Option<Node> {
        let found = (self.examine)(source);
        let path = match &found {
            HostPath::Directory(path) | HostPath::SocketDirectory(path) | HostPath::File(path) => {
                path
            }
            HostPath::Missing => source,
            HostPath::Other => return self.go_without(source.display().to_string()),
        };
        let held =
            Vec::from_iter(self.held.iter().enumerate().filter_map(|(index, it)| match it {
                Held::Path(own) => Some((index, own)),
                Held::Volume(_) | Held::Anonymous { .. } => None,
            }));

        let within =
            held.iter().find_map(|(index, own)| Some((*index, path.strip_prefix(own).ok()?)));
        if let Some((index, rest)) = within {
            let inner = PathBuf::from_iter(Path::new(PATH_CONTENT).join(rest).components());
            let key = format!("isopod-path-{index}");
            let seed = self.declare(&key, Some(Seed::Path(index, BTreeSet::new())), &mount.place);
            if let Some(Seed::Path(_, mounted)) = seed {
                mounted.insert(inner.clone());
            }
            return Some(volume_mount(&mount, &key, &inner));
        }

        let is_closed = match found {
            HostPath::File(_) => true,
            HostPath::Directory(_) => {
                let is_near = |other: &Path| other.starts_with(path) || path.starts_with(other);
                !SYSTEM_DIRECTORIES.iter().any(|it| is_near(it.as_ref()))
                    && !held.iter().any(|(_, own)| is_near(own))
            }
            HostPath::SocketDirectory(_) | HostPath::Missing | HostPath::Other => false,
        };
        if is_closed && is_read_only(&mount) {
            let fields = json!({"type": "bind", "source": path.to_string_lossy(),
                "target": text(&mount, "target"), "read_only": true});
            return Some(node_of(fields, &mount.place));
        }

        match found {
            HostPath::Missing => {}
            HostPath::Directory(_) | HostPath::SocketDirectory(_) => {
                _ = self.go_without(format!("the files in {}", path.display()))
            }
            HostPath::File(_) | HostPath::Other => {
                return self.go_without(path.display().to_string());
            }
        }
        let key =
            format!("isopod-empty-{:.8}", Digest::sha256(path.to_string_lossy().as_bytes()).hex());
        self.declare(&key, None, &mount.place);
        Some(volume_mount(&mount, &key, "".as_ref()))
    }

    /// Mounts the copies of a service's anonymous volumes, some of which only its image declares.
    fn add_anonymous(&mut self, name: &str, mounts: &mut Vec<Node>, place: &Place) {
        for (index, held) in self.held.iter().enumerate() {
            let Held::Anonymous { service, target } = held else { continue };
            let is_there = |mount: &Node| Path::new(text(mount, "target")) == Path::new(target);
            let is_anonymous =
                |mount: &Node| text(mount, "type") == "volume" && text(mount, "source").is_empty();
            if service != name || mounts.iter().any(|it| is_there(it) && !is_anonymous(it)) {
                continue;
            }

            let key = format!("isopod-anonymous-{index}");
            self.declare(&key, Some(Seed::Volume(index)), place);
            mounts.retain(|mount| !is_there(mount));
            mounts.push(node_of(json!({"type": "volume", "source": key, "target": target}), place));
        }
    }

    /// Production deletes its copies of files with their releases, and so would the fork.
    fn rename_copy(&mut self, user: &mut Node) {
        let Some(old) = user.get(COPY_FIELD).and_then(Node::as_str) else { return };
        let rest = old.strip_prefix(&self.production.name).unwrap_or(old);
        let new = format!("{}{rest}", self.fork.project.name);
        self.fork.seeds.insert(new.clone(), Seed::Files(old.to_owned()));
        user.set(COPY_FIELD, node_of(new.into(), &user.place));
    }

    /// Declares a volume, and returns the seed that it has got first.
    fn declare(&mut self, key: &str, seed: Option<Seed>, place: &Place) -> Option<&mut Seed> {
        let name = format!("{}_{key}", self.fork.project.name);
        self.fork.project.volumes.insert(key.to_owned(), node_of(json!({"name": name}), place));
        seed.map(|seed| self.fork.seeds.entry(name).or_insert(seed))
    }

    fn go_without(&mut self, gap: String) -> Option<Node> {
        self.fork.gaps.insert(gap);
        None
    }
}

/// Returns the mount of a path within a volume, in place of an `old` one.
fn volume_mount(old: &Node, key: &str, subpath: &Path) -> Node {
    let fields = json!({
        "type": "volume",
        "source": key,
        "target": text(old, "target"),
        "read_only": is_read_only(old),
        "volume": {"nocopy": true, "subpath": subpath.to_string_lossy()},
    });
    node_of(fields, &old.place)
}

fn is_read_only(mount: &Node) -> bool {
    mount.get("read_only").and_then(Node::as_bool) == Some(true)
}
