//! Builds packages from an APKBUILD, Alpine's recipe.
//!
//! An APKBUILD is a shell script, so it runs only inside containers: first in a minimal one that
//! reports its variables, and then in one with its dependencies. The container's root takes the
//! place of fakeroot. It gets only the files that the recipe names, because the directory may also
//! hold the signing key.

mod variables;

use std::path::Path;

use isopod_apk_db::{Accounts, Directory, Error};
use isopod_apk_format::Control;
use isopod_archive::Kind;
use isopod_base::hex;
use sha2::{Digest, Sha512};

use self::variables::{NAMES, Source, Variables};
use super::container::Container;
use super::plan::{Command, WORKSPACE};
use super::{PackageBuild, SOURCE_LIMIT_BYTES, read_tree};
use crate::image::config::{Contents, ImageConfig};
use crate::tree::Tree;
use crate::{package, repository, say};

const PRELUDE: &str = include_str!("prelude.sh");
const BASE_PACKAGES: [&str; 2] = ["alpine-baselayout", "busybox"];
/// The compiler, `make` and `patch`, which no recipe lists.
const TOOLCHAIN: &str = "build-base";

/// Tells whether a recipe is an APKBUILD, by its name.
pub(crate) fn is_apkbuild(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().contains("APKBUILD"))
        && path.extension().is_none_or(|extension| extension != "yaml" && extension != "yml")
}

/// A container with the APKBUILD in its workspace.
struct Shell<'a> {
    container: Container<'a>,
    workspace: Directory,
    time: u64,
}

/// A package whose files are complete.
struct Output {
    control: Control,
    variables: Variables,
    tree: Tree,
}

impl PackageBuild<'_> {
    pub(crate) fn run_apkbuild(&self, path: &Path) -> Result<(), Error> {
        let refuse = |reason: String| Error::Refused(format!("{}: {reason}", path.display()));
        let text = isopod_base::text::read(path).map_err(Error::io(path.display()))?;
        let text = text.replace("\r\n", "\n");
        let directory = self.source.or(path.parent()).unwrap_or(Path::new(""));
        let arch = isopod_apk_format::host_arch();

        let variables = self.shell(&text, &self.environment(&[])?)?.report("read", ":")?;
        let name = variables.text("pkgname");
        variables.control(name, arch).map_err(refuse)?;
        if !variables.is_built_for(arch) {
            return Err(refuse(format!("{name} is not built for {arch}")));
        }
        let sources = variables.sources().map_err(refuse)?;

        let shell = self.shell(&text, &self.build_environment(&variables)?)?;
        let srcdir = shell.workspace.create_child("src", 0o755).map_err(Error::io("src"))?;
        for source in &sources {
            let bytes = fetch(source, directory)?;
            srcdir.replace(source.name, &bytes, false).map_err(Error::io(source.name))?;
        }

        shell.run("unpack", "_add_accounts; _run unpack")?;
        shell.run("prepare", "_run prepare")?;
        shell.run("build", "_run_if_defined build")?;
        if !variables.has_option("!check") {
            shell.run("check", "_run_if_defined check")?;
        }

        // A package's function may change the variables that describe it.
        let mut reports =
            vec![(name, shell.report("package", "mkdir -p \"$pkgdir\"; _run package")?)];
        for subpackage in variables.subpackages() {
            let step = shell_words::join(["_split", subpackage.name, subpackage.function]);
            reports.push((subpackage.name, shell.report(subpackage.name, &step)?));
        }
        shell.run("strip", "_drop_libtool_archives; _strip")?;

        let mut outputs = Vec::new();
        for (name, variables) in reports {
            let mut control = variables.control(name, arch).map_err(refuse)?;
            control.info.build_time = shell.time;
            for (script, file) in variables.scripts(name) {
                let file = directory.join(file);
                let body = std::fs::read(&file).map_err(Error::io(file.display()))?;
                control.scripts.insert(script, body);
            }
            outputs.push(Output { control, variables, tree: shell.files_of(name)? });
        }

        let directory = self.repository.join(arch);
        for output in &outputs {
            let control = with_derived_names(output, &outputs);
            say(format!("Writing {}/{}.apk", directory.display(), control.info));
            package::write(&directory, control, &output.tree, self.keys)?;
        }
        repository::write_index(&directory, self.keys).map(drop)
    }

    /// Returns a root with a shell, and with further packages.
    fn environment(&self, further: &[String]) -> Result<Tree, Error> {
        let packages = [&BASE_PACKAGES.map(String::from), further, &self.extra.packages].concat();
        let contents = Contents { packages, ..self.extra.clone() };
        let config = ImageConfig { contents, ..ImageConfig::default() };
        let arch = isopod_apk_format::host_arch();
        Ok(crate::image::rootfs::build(&config, arch, None, self.allow_untrusted)?.tree)
    }

    /// Returns a root with the recipe's dependencies, and with the toolchain if there is one.
    fn build_environment(&self, variables: &Variables) -> Result<Tree, Error> {
        let needed = variables.build_dependencies();
        self.environment(&[&needed[..], &[TOOLCHAIN.into()]].concat()).or_else(|error| {
            // A repository of one's own may have no compiler, and a package of scripts needs none.
            let tree = self.environment(&needed)?;
            say(format!("WARNING: building without {TOOLCHAIN}: {error}"));
            Ok(tree)
        })
    }

    fn shell(&self, recipe: &str, root: &Tree) -> Result<Shell<'_>, Error> {
        let container = Container::new(root, self.runtime)?;
        let workspace = Directory::open(&container.workspace()).map_err(Error::io("workspace"))?;
        workspace.replace("APKBUILD", recipe.as_bytes(), false).map_err(Error::io("APKBUILD"))?;
        Ok(Shell { container, workspace, time: isopod_apk_db::source_date_epoch().unwrap_or(0) })
    }
}

impl Shell<'_> {
    /// Runs shell commands after the prelude and the APKBUILD.
    fn run(&self, name: &str, commands: &str) -> Result<(), Error> {
        say(format!("Step: {name}"));
        let environment = [("startdir", WORKSPACE), ("CARCH", isopod_apk_format::host_arch())];
        let command = Command {
            name: name.into(),
            script: format!("{PRELUDE}\n_load\n{commands}"),
            directory: WORKSPACE.into(),
            environment: environment.map(|(name, value)| (name.into(), value.into())).into(),
            fetch: None,
        };
        self.container.run(&command, self.time)
    }

    /// Runs shell commands, and returns the variables after them.
    fn report(&self, name: &str, commands: &str) -> Result<Variables, Error> {
        // A recipe that exits early must not pass the previous step's variables off as its own.
        self.workspace.replace("variables", b"", false).map_err(Error::io("variables"))?;
        self.run(name, &format!("{commands}\n_report {NAMES}"))?;
        Ok(Variables::parse(&self.read("variables")?))
    }

    fn read(&self, name: &str) -> Result<String, Error> {
        self.workspace.read_text(name).map_err(Error::io(name))
    }

    fn files_of(&self, package: &str) -> Result<Tree, Error> {
        let accounts = Accounts::parse(&self.read("passwd")?, &self.read("group")?);
        let directory = self.workspace.child(format!("pkg/{package}"));
        directory.and_then(|directory| read_tree(&directory, &accounts)).map_err(Error::io(package))
    }
}

/// Returns the content of a source, if it has its checksum. A local one is below `directory`.
fn fetch(source: &Source<'_>, directory: &Path) -> Result<Vec<u8>, Error> {
    let bytes = if source.location.contains("://") {
        isopod_apk_db::download(source.location, SOURCE_LIMIT_BYTES)?
    } else {
        let path = directory.join(source.location);
        std::fs::read(&path).map_err(Error::io(path.display()))?
    };

    let actual = hex::encode(Sha512::digest(&bytes));
    if !actual.eq_ignore_ascii_case(source.sha512) {
        return Err(Error::Refused(format!(
            "{}: the checksum is {actual}, and sha512sums has {}",
            source.name, source.sha512
        )));
    }
    Ok(bytes)
}

/// Returns a package's metadata with the names that its files provide and need.
fn with_derived_names(output: &Output, all: &[Output]) -> Control {
    let Output { control, variables, tree } = output;
    let mut control = control.clone();
    let info = &mut control.info;
    let mut derived = package::derive(tree, &info.version);
    derived.add_text_files(tree, &info.version);

    // Unlike melange, abuild leaves the interpreters of scripts to `depends`.
    derived.depends.retain(|name| !name.starts_with("cmd:"));
    let is_masked = |name: &String| {
        let library = name.strip_prefix("so:").and_then(|rest| rest.split('=').next());
        variables.words("somask").any(|masked| Some(masked) == library)
    };
    derived.depends.retain(|name| !is_masked(name));
    derived.libraries.retain(|name| !is_masked(name));

    // A link such as libx.so in x-dev needs the package that has its target.
    for (path, _) in tree.0.iter().filter(|(_, node)| node.entry.kind == Kind::Symlink) {
        let target = tree.resolve(path);
        let owner = all.iter().find(|other| other.tree.0.contains_key(&target));
        if let Some(owner) = owner.filter(|_| !tree.0.contains_key(&target)) {
            derived.depends.insert(format!("{}={}", owner.control.info.name, info.version));
        }
    }
    if variables.has_option("!tracedeps") {
        derived.depends.clear();
    }

    let declared = |list: &str| Vec::from_iter(list.split_whitespace().map(String::from));
    let provides = derived.libraries.into_iter().chain(derived.commands);
    info.provides = package::list(provides.chain(declared(&info.provides)));
    info.depends = package::list(derived.depends.into_iter().chain(declared(&info.depends)));
    control
}
