//! Installs packages into a tree in memory. No script runs, so any architecture can be built.

use std::collections::HashMap;

use isopod_apk_db::{
    Accounts, Database, Error, Lock, Options, may_replace, record_of, set_constraint,
};
use isopod_apk_format::installed::{self, Installed};
use isopod_apk_format::{Data, Manifest, PackageInfo, PublicKey, Sink};
use isopod_apk_solver::Request;
use isopod_archive::path::normalize;
use isopod_archive::{Entry, Kind};

use super::config::{ImageConfig, PathChange, PathKind};
use crate::Terminal;
use crate::tree::Tree;

const KEY_LIMIT_BYTES: u64 = 1 << 20;
/// Lists of the links that a multi-call binary would create in its install script.
const APPLET_LISTS: &[u8] = b"etc/busybox-paths.d/";

/// An installed system.
pub(crate) struct Rootfs {
    pub(crate) tree: Tree,
    pub(crate) lock: Lock,
}

/// Keeps the data of each file of a package.
#[derive(Default)]
struct Collector(Vec<Vec<u8>>);

impl Sink for Collector {
    fn file(&mut self, entry: &Entry, data: &mut Data<'_>) -> Result<(), isopod_apk_format::Error> {
        if entry.sparse.is_some() {
            return Err(isopod_apk_format::Error::Invalid(
                "sparse files are not supported in images".to_owned(),
            ));
        }
        let mut bytes = Vec::new();
        while let chunk @ [_, ..] = data.chunk(u64::MAX)? {
            bytes.extend_from_slice(chunk);
        }
        self.0.push(bytes);
        Ok(())
    }
}

/// Builds the root file system of `config` for one architecture, from `lock` if there is one.
pub(crate) fn build(
    config: &ImageConfig,
    arch: &str,
    lock: Option<&Lock>,
    allow_untrusted: bool,
) -> Result<Rootfs, Error> {
    let contents = &config.contents;
    if contents.packages.is_empty() {
        return Err(Error::Refused("contents.packages lists no package".to_owned()));
    }

    let mut key_files = Vec::new();
    for location in &contents.keyring {
        let name = location.rsplit('/').next().unwrap_or(location).replace("%40", "@");
        key_files.push((name, isopod_apk_db::download(location, KEY_LIMIT_BYTES)?));
    }
    let keys = key_files.iter().map(|(name, pem)| {
        Ok((name.clone(), PublicKey::from_pem(pem).map_err(Error::format(name))?))
    });

    // The host's packages, repositories, keys and cache must not affect the image.
    let lines = contents.build_repositories.iter().chain(&contents.repositories);
    let options = Options {
        installed: false,
        system_repositories: false,
        cache: false,
        repositories: lines.map(|line| (line.clone(), line.starts_with("v3 "))).collect(),
        arches: vec![arch.to_owned()],
        keys: Some(keys.collect::<Result<_, Error>>()?),
        allow_untrusted,
        ..Options::default()
    };
    let mut database = Database::open(options, &Terminal)?;
    if let Some(repository) = database.repositories.iter().find(|repository| !repository.loaded) {
        return Err(Error::Refused(format!(
            "the repository {} is unavailable for {arch}",
            isopod_apk_db::printable(&repository.url)
        )));
    }

    // Solve the world. An image with services needs s6 to supervise them.
    let mut request = Request::default();
    let supervisor = (!config.entrypoint.services.is_empty()).then_some("s6");
    supervisor
        .into_iter()
        .chain(contents.packages.iter().map(String::as_str))
        .for_each(|text| set_constraint(&mut request.world, text));
    lock.inspect(|lock| database.confine(&mut request, lock));
    let changes = database.solve(&request)?;

    let ids: Vec<_> = changes.iter().filter_map(|change| change.new).collect();
    let packages = database.for_each_package(&ids, |_, id, meter| {
        let (mut manifest, collector) =
            database.read_package(id, meter, &mut || Ok((Collector::default(), None)))?;
        manifest.control.info.file_size = database.universe[id].info.file_size;
        Ok((manifest, collector.0))
    })?;

    let infos: Vec<PackageInfo> =
        ids.iter().map(|&id| database.universe[id].info.clone()).collect();

    // Assemble the tree.
    let mut tree = Tree::default();
    let mut records = install(&mut tree, config, packages).map_err(Error::Refused)?;
    records.iter_mut().zip(changes).for_each(|(record, change)| record.tag = change.tag);
    let lock = Lock { world: request.world, packages: infos };
    write_configuration(&mut tree, config, arch, &lock, &key_files, &records)
        .map_err(Error::Refused)?;

    for change in &config.paths {
        change_path(&mut tree, change)
            .map_err(|reason| Error::Refused(format!("paths: {}: {reason}", change.path)))?;
    }
    Ok(Rootfs { tree, lock })
}

/// Adds the packages' files, the accounts and the applets' links. Returns the packages' records.
fn install(
    tree: &mut Tree,
    config: &ImageConfig,
    packages: Vec<(Manifest, Vec<Vec<u8>>)>,
) -> Result<Vec<Installed>, String> {
    let (manifests, data): (Vec<_>, Vec<_>) = packages.into_iter().unzip();
    let owners = assign_files(&manifests)?;
    let owns = |package, entry: &Entry| {
        entry.kind == Kind::Directory || owners[&entry.path[..]] == package
    };

    for (package, (manifest, data)) in manifests.iter().zip(data).enumerate() {
        let files = manifest.files.iter().zip(data);
        for (file, data) in files.filter(|(file, _)| owns(package, &file.entry)) {
            tree.insert(file.entry.clone(), data)
                .map_err(|reason| format!("{}: {reason}", manifest.control.info))?;
        }
    }

    // Owners are resolved by name, so all accounts must exist first.
    add_accounts(tree, config)?;
    let accounts = Accounts::parse(&tree.text("etc/passwd"), &tree.text("etc/group"));
    for node in tree.0.values_mut() {
        (node.entry.uid, node.entry.gid) = accounts.owner(&node.entry);
    }

    // Create the links that BusyBox's install script would.
    let lists: Vec<_> = tree
        .0
        .iter()
        .filter(|(path, _)| path.starts_with(APPLET_LISTS))
        .map(|(_, node)| node.data.clone())
        .collect();
    let mut previous = Vec::new();
    for path in
        lists.iter().flat_map(|list| list.split(|&byte| byte == b'\n')).filter_map(normalize)
    {
        let (parent, name) = isopod_archive::path::split(&path);
        if !tree.0.contains_key(&isopod_archive::path::join(&tree.resolve(parent), name)) {
            // An applet's second path leads to its first, which may hold a full version.
            let target = if isopod_archive::path::split(&previous).1 == name {
                format!("/{}", String::from_utf8_lossy(&previous))
            } else {
                "/bin/busybox".to_owned()
            };
            tree.symlink(&String::from_utf8_lossy(&path), &target)?;
        }
        previous.clone_from(&path);
    }

    let record = |(package, manifest): (usize, &Manifest)| {
        record_of(
            &manifest.control,
            manifest.files.iter().filter(|file| owns(package, &file.entry)),
            &accounts,
        )
    };
    Ok(manifests.iter().enumerate().map(record).collect())
}

/// Returns the index of the package that gets each file.
fn assign_files(manifests: &[Manifest]) -> Result<HashMap<&[u8], usize>, String> {
    let mut owners: HashMap<&[u8], (usize, _)> = HashMap::new();
    for (package, manifest) in manifests.iter().enumerate() {
        for file in manifest.files.iter().filter(|file| file.entry.kind != Kind::Directory) {
            let owner = owners.entry(&file.entry.path).or_insert((package, file.checksum));
            let new = &manifest.control;
            let old = &manifests[owner.0].control;
            match may_replace(new, old) {
                Some(true) => *owner = (package, file.checksum),
                // Two packages may both have a file if its content is the same.
                None if owner.1 != file.checksum => {
                    return Err(format!(
                        "{}: trying to overwrite {} owned by {}",
                        new.info,
                        file.entry.path.escape_ascii(),
                        old.info
                    ));
                }
                _ => {}
            }
        }
    }
    Ok(owners.into_iter().map(|(path, (package, _))| (path, package)).collect())
}

/// Adds the configured groups and users, and the users' home directories.
fn add_accounts(tree: &mut Tree, config: &ImageConfig) -> Result<(), String> {
    // An account replaces one of the same name that a package has brought.
    let mut append = |path: &str, line: String| {
        let name = line.split(':').next().unwrap_or_default();
        let old = tree.text(path);
        let others: String = old
            .lines()
            .filter(|old| old.split(':').next() != Some(name))
            .flat_map(|old| [old, "\n"])
            .collect();
        tree.write(path, 0o644, others + &line + "\n")
    };
    for group in &config.accounts.groups {
        append(
            "etc/group",
            format!("{}:x:{}:{}", group.groupname, group.gid, group.members.join(",")),
        )?;
    }

    let mut homes = Vec::new();
    for user in &config.accounts.users {
        let name = &user.username;
        let uid = user.uid;
        let gid = user.gid.unwrap_or(user.uid);
        let home = user.homedir.clone().unwrap_or_else(|| format!("/home/{name}"));
        append(
            "etc/passwd",
            format!(
                "{name}:x:{uid}:{gid}:{name}:{home}:{}",
                user.shell.as_deref().unwrap_or("/bin/sh")
            ),
        )?;
        homes.push(Entry { uid, gid, ..Entry::plain(home.as_bytes(), Kind::Directory, 0o700) });
    }

    add_shadow_entries(tree, config)?;
    for home in homes.into_iter().filter(|home| home.path != b"/dev/null") {
        let path = tree.resolve(&home.path);
        if !tree.0.contains_key(&path) {
            tree.insert(Entry { path, ..home }, Vec::new())?;
        }
    }
    Ok(())
}

/// Gives each new user a locked password, if the image has `/etc/shadow`. su and PAM refuse an
/// account without an entry there.
fn add_shadow_entries(tree: &mut Tree, config: &ImageConfig) -> Result<(), String> {
    let mut text = tree.text("etc/shadow");
    for user in &config.accounts.users {
        if !text.lines().any(|line| line.split(':').next() == Some(&user.username)) {
            let separator = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
            text += &format!("{separator}{}:!:::::::\n", user.username);
        }
    }

    // The file keeps its mode and its group.
    let Some(node) = tree.0.get(&tree.resolve(b"etc/shadow")) else { return Ok(()) };
    if config.accounts.users.is_empty() {
        return Ok(());
    }
    tree.insert(node.entry.clone(), text.into_bytes())
}

/// Writes apk's configuration and database, and the services.
fn write_configuration(
    tree: &mut Tree,
    config: &ImageConfig,
    arch: &str,
    lock: &Lock,
    keys: &[(String, Vec<u8>)],
    records: &[Installed],
) -> Result<(), String> {
    let lines = |lines: &mut dyn Iterator<Item = &String>| {
        lines.map(|line| format!("{line}\n")).collect::<String>()
    };
    let contents = &config.contents;

    tree.write("etc/apk/arch", 0o644, format!("{arch}\n"))?;
    tree.write("etc/apk/world", 0o644, lines(&mut lock.world.iter()))?;
    tree.write(
        "etc/apk/repositories",
        0o644,
        lines(&mut contents.repositories.iter().chain(&contents.runtime_repositories)),
    )?;
    keys.iter().try_for_each(|(name, pem)| {
        tree.write(&format!("etc/apk/keys/{name}"), 0o644, pem.clone())
    })?;

    let mut records: Vec<_> = records.iter().collect();
    records.sort_by(|a, b| a.control.info.display_order(&b.control.info));
    tree.write("lib/apk/db/installed", 0o644, installed::to_bytes(&records))?;
    tree.write("lib/apk/db/triggers", 0o644, installed::triggers_text(&records))?;
    tree.write(
        "lib/apk/db/scripts.tar",
        0o644,
        installed::scripts_archive(&records, false).map_err(|error| error.to_string())?,
    )?;

    for (name, command) in &config.entrypoint.services {
        tree.write(&format!("sv/{name}/run"), 0o755, format!("#!/bin/execlineb\n{command}\n"))?;
    }

    // Add the mount points and working directories that packages may lack.
    ["dev", "proc", "sys", "var/cache/apk"]
        .iter()
        .try_for_each(|path| tree.directory(path, 0o755))?;
    if tree.0.contains_key(&b"tmp"[..]) { Ok(()) } else { tree.directory("tmp", 0o1777) }
}

/// Applies one entry of `paths`: creates the file if asked to, then sets its owner and mode.
fn change_path(tree: &mut Tree, change: &PathChange) -> Result<(), String> {
    let path = normalize(change.path.as_bytes()).ok_or("the path leads out of the root")?;
    // As in apko, the owner stays unless an id is given, and then the other id defaults to 0.
    let sets_owner = change.uid.is_some() || change.gid.is_some();
    let uid = change.uid.unwrap_or(0);
    let gid = change.gid.unwrap_or(0);
    let new = |kind, mode| Entry { uid, gid, ..Entry::plain(&path, kind, mode) };

    match change.kind {
        PathKind::Directory => tree.insert(new(Kind::Directory, 0o755), Vec::new())?,
        PathKind::EmptyFile => tree.insert(new(Kind::File, 0o644), Vec::new())?,
        PathKind::Symlink => {
            return tree.insert(
                Entry { link: change.source.clone().into(), ..new(Kind::Symlink, 0o777) },
                Vec::new(),
            );
        }
        PathKind::Hardlink => tree.insert(
            Entry { link: tree.resolve(change.source.as_bytes()), ..new(Kind::HardLink, 0) },
            Vec::new(),
        )?,
        PathKind::Permissions => {}
    }

    // Hard links share their data in the tree, and must all get the new attributes.
    let path = tree.resolve(&path);
    let inode = tree.0.get(&path).ok_or("no such file")?.clone();
    let below = [&path[..], b"/"].concat();
    for (other, node) in &mut tree.0 {
        let is_same = *other == path
            || (node.entry.kind == Kind::File && std::sync::Arc::ptr_eq(&node.data, &inode.data));
        if is_same || (change.recursive && other.starts_with(&below)) {
            let entry = &mut node.entry;
            if sets_owner {
                (entry.uid, entry.gid) = (uid, gid);
                // A name would win over the number when the layer is unpacked.
                entry.uname.clear();
                entry.gname.clear();
            }
            entry.mode = change
                .permissions
                .filter(|_| entry.kind != Kind::Symlink)
                .map_or(entry.mode, |mode| mode & 0o7777);
        }
    }
    Ok(())
}
