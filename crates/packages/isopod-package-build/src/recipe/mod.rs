//! Builds packages from a recipe in melange's format, or from an APKBUILD.

mod apkbuild;
mod condition;
mod container;
mod format;
mod plan;
mod setcap;

use std::fs::File;
use std::io::Read;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use isopod_apk_db::{Accounts, Directory, Error};
use isopod_apk_format::SigningKey;
use isopod_archive::{Entry, Extractor, FromReader, PackOptions, Packer, Policy};
use isopod_base::hex;
use sha2::Digest;

use crate::image::config::Contents;
use crate::tree::Tree;
use crate::{package, repository, say};
pub(crate) use apkbuild::is_apkbuild;
use container::Container;
use format::{Recipe, Strings};

const SOURCE_LIMIT_BYTES: u64 = 4 << 30;

/// Options of a package build.
pub(crate) struct PackageBuild<'a> {
    pub(crate) repository: &'a Path,
    pub(crate) keys: &'a [SigningKey],
    /// The directory that is copied into the workspace.
    pub(crate) source: Option<&'a Path>,
    pub(crate) pipeline_directories: Vec<PathBuf>,
    /// Repositories, keys and packages that are added to the recipe's environment.
    pub(crate) extra: Contents,
    pub(crate) runtime: Option<&'a str>,
    pub(crate) allow_untrusted: bool,
}

impl PackageBuild<'_> {
    pub(crate) fn run(&self, path: &Path) -> Result<(), Error> {
        let mut recipe: Recipe = crate::read_yaml(path)?;
        let arch = isopod_apk_format::host_arch();
        let targets = &recipe.package.target_architecture;
        if !targets.is_empty()
            && !targets.iter().any(|target| target == "all" || crate::apk_arch(target) == arch)
        {
            return Err(Error::Refused(format!("{} is not built for {arch}", recipe.package.name)));
        }
        let plan = plan::plan(&recipe, arch, &self.pipeline_directories)
            .map_err(|reason| Error::Refused(format!("{}: {reason}", path.display())))?;
        plan.warnings.iter().for_each(|warning| say(format!("WARNING: {warning}")));
        let contents = &mut recipe.environment.contents;
        contents.repositories.extend(self.extra.repositories.iter().cloned());
        contents.keyring.extend(self.extra.keyring.iter().cloned());
        contents.packages = [&plan.needs[..], &contents.packages, &self.extra.packages].concat();
        let environment =
            crate::image::rootfs::build(&recipe.environment, arch, None, self.allow_untrusted)?
                .tree;
        let accounts =
            Accounts::parse(&environment.text("etc/passwd"), &environment.text("etc/group"));
        let container = Container::new(&environment, self.runtime)?;
        drop(environment);
        let workspace = Directory::open(&container.workspace()).map_err(Error::io("workspace"))?;
        self.source
            .map(|source| copy_source(source, &workspace).map_err(Error::io(source.display())))
            .transpose()?;
        let output = |name: &str| {
            workspace
                .create_child(&format!("{}/{name}", plan::OUTPUT), 0o755)
                .map_err(Error::io(name))
        };
        plan.outputs.iter().try_for_each(|planned| output(&planned.control.info.name).map(drop))?;
        let time = isopod_apk_db::source_date_epoch().unwrap_or(0);
        for (command, number) in plan.commands.iter().zip(1..) {
            let name = if command.name.is_empty() {
                command.script.lines().next().unwrap_or_default()
            } else {
                &command.name
            };
            say(format!("({number}/{}) {name}", plan.commands.len()));
            command.fetch.as_ref().map(|inputs| fetch(inputs, &workspace)).transpose()?;
            container.run(&plan::Command { name: name.to_owned(), ..command.clone() }, time)?;
        }
        let directory = self.repository.join(arch);
        for plan::Output { mut control, options, capabilities } in plan.outputs {
            let mut tree = read_tree(&output(&control.info.name)?, &accounts)
                .map_err(Error::io(&control.info.name))?;
            for (path, capabilities) in &capabilities {
                capabilities
                    .apply(&mut tree, path)
                    .map_err(|reason| Error::Refused(format!("{}: {reason}", control.info.name)))?;
            }
            let mut derived = package::derive(&tree, &control.info.version);
            derived.add_text_files(&tree, &control.info.version);
            let info = &mut control.info;
            let declared =
                |list: &str| list.split_whitespace().map(String::from).collect::<Vec<_>>();
            let commands = derived.commands.into_iter().filter(|_| !options.no_commands);
            let provides =
                derived.libraries.into_iter().chain(commands).filter(|_| !options.no_provides);
            info.provides = package::list(provides.chain(declared(&info.provides)));
            info.depends = package::list(
                derived
                    .depends
                    .into_iter()
                    .filter(|_| !options.no_depends)
                    .filter(|name| !(options.no_commands && name.starts_with("cmd:")))
                    .chain(declared(&info.depends)),
            );
            info.build_time = time;
            say(format!("Writing {}/{info}.apk", directory.display()));
            package::write(&directory, control, &tree, self.keys)?;
        }
        repository::write_index(&directory, self.keys).map(drop)
    }
}

/// Downloads a source into the workspace if it has the expected checksum.
fn fetch(inputs: &Strings, workspace: &Directory) -> Result<(), Error> {
    let input = |key| inputs.get(key).map_or("", String::as_str);
    let uri = input("uri");
    let expected = [input("expected-sha256"), input("expected-sha512")];
    if expected == ["", ""] {
        return Err(Error::Refused(format!(
            "fetch {uri}: expected-sha256 or expected-sha512 is required"
        )));
    }
    let bytes = isopod_apk_db::download(uri, SOURCE_LIMIT_BYTES)?;
    for (expected, actual) in expected
        .into_iter()
        .zip([hex::encode(sha2::Sha256::digest(&bytes)), hex::encode(sha2::Sha512::digest(&bytes))])
    {
        if !expected.is_empty() && !expected.eq_ignore_ascii_case(&actual) {
            return Err(Error::Refused(format!(
                "fetch {uri}: the checksum is {actual}, expected {expected}"
            )));
        }
    }
    workspace.replace(uri.rsplit('/').next().unwrap_or(uri), &bytes, false).map_err(Error::io(uri))
}

fn copy_source(source: &Path, workspace: &Directory) -> std::io::Result<()> {
    let mut extractor = Extractor::new(
        workspace.root()?,
        Policy { umask: 0o022, times: true, ..Policy::default() },
    );
    let mut visit = |mut entry: Entry, file: Option<File>| {
        entry.path = isopod_archive::path::clean(&entry.path).unwrap_or_default();
        match file {
            Some(mut file) => extractor.entry(&entry, &mut FromReader::new(&mut file)),
            None => extractor.entry(&entry, &mut &[][..]),
        }
        .map_err(|error| error.source)
    };
    let directory = OwnedFd::from(File::open(source)?);
    Packer::new(PackOptions::default(), &mut visit)
        .contents(directory, b"")
        .map_err(|error| error.source)?;
    extractor.finish().pop().map_or(Ok(()), |error| Err(error.source))
}

/// Reads a package's directory, with owners as they appeared in the container.
fn read_tree(directory: &Directory, accounts: &Accounts) -> std::io::Result<Tree> {
    let mut tree = Tree::default();
    let mut visit = |mut entry: Entry, file: Option<File>| {
        let mut data = Vec::new();
        file.map(|mut file| file.read_to_end(&mut data)).transpose()?;
        entry.path = isopod_archive::path::clean(&entry.path).unwrap_or_default();
        if !rustix::process::geteuid().is_root() {
            (entry.uid, entry.gid) = (0, 0);
        }
        accounts.name_owner(&mut entry);
        // An id without a name stays a number.
        entry.uname.retain(|_| entry.uid == 0 || accounts.has_user(entry.uid));
        entry.gname.retain(|_| entry.gid == 0 || accounts.has_group(entry.gid));
        tree.insert(entry, data).map_err(std::io::Error::other)
    };
    Packer::new(PackOptions::default(), &mut visit)
        .tree(directory.as_fd(), c".", b"")
        .map_err(|error| error.source)?;
    Ok(tree)
}
