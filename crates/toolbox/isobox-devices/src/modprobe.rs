//! `modprobe`: a module by name or alias, with all that it needs.

use std::collections::HashSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use isobox_applet::{
    Applet, Context, Error, Place, Reason, Result, Spec, Status, errno_text, glob, program,
};
use rustix::io::Errno;

use crate::loading;
use crate::module_config::{Config, soft_needs};
use crate::module_tree::{Module, Tree, directory};
use isopod_kmod::name;

/// The `modprobe` applet, which loads or unloads modules with their dependencies.
pub(crate) const MODPROBE: Applet = Applet::new(
    "modprobe",
    modprobe,
    "[-abinqrsvDR] [-C FILE] [-d ROOT] [-S VERSION] MODULE [SETTING=VALUE]...\n\n\
     Load a kernel module by name or alias, with its dependencies\n\n\
     \t-a\tLoad all MODULEs on the command line\n\
     \t-r\tRemove MODULE and its unused dependencies\n\
     \t-l\tList (MODULE is a pattern)\n\
     \t-b\tApply the blacklist to module names too\n\
     \t-i\tIgnore install and remove commands in modprobe.d\n\
     \t-D\tShow dependencies\n\
     \t-R\tResolve an alias\n\
     \t-c\tShow the configuration\n\
     \t-n\tDry run\n\
     \t-q\tDo not report missing modules\n\
     \t-v\tVerbose\n\
     \t-C FILE\tUse FILE instead of modprobe.d\n\
     \t-d ROOT\tRoot directory for modules and configuration\n\
     \t-S VERSION\tKernel version (default: the running kernel)",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new(
    "+abcfilnqrsvDRC:d:S:t:",
    "all:a use-blacklist:b showconfig:c force:f ignore-install:i ignore-remove:i dry-run:n show:n \
     quiet:q remove:r syslog:s verbose:v show-depends:D resolve-alias:R config=:C dirname=:d \
     set-version=:S first-time list:l",
);
const OPT_FIRST_TIME: char = SPEC.long_only("first-time");

#[derive(Default)]
struct Settings {
    blacklist_for_names: bool,
    ignore_commands: bool,
    dry: bool,
    quiet: bool,
    verbose: bool,
    show: bool,
    resolve: bool,
    first_time: bool,
}

struct Loader {
    settings: Settings,
    config: Config,
    tree: Tree,
    /// The modules tried so far: modules may name each other in `softdep`.
    seen: HashSet<String>,
}

fn modprobe(cx: &mut Context<'_>) -> Result<Status> {
    let mut settings = Settings::default();
    let mut several = false;
    let mut remove = false;
    let mut list = false;
    let mut show_config = false;
    let mut root = None;
    let mut release = None;
    let mut file = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => several = true,
            'b' => settings.blacklist_for_names = true,
            'c' => show_config = true,
            'i' => settings.ignore_commands = true,
            'l' => list = true,
            'n' => settings.dry = true,
            'q' => settings.quiet = true,
            'r' => remove = true,
            'v' => settings.verbose = true,
            'D' => settings.show = true,
            'R' => settings.resolve = true,
            OPT_FIRST_TIME => settings.first_time = true,
            'C' => file = Some(PathBuf::from(arguments.value())),
            'd' => root = Some(PathBuf::from(arguments.value())),
            'S' => release = Some(arguments.text()?),
            // Accepted for compatibility; no effect.
            'f' | 's' | 't' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words: Vec<String> =
        arguments.operands().iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let config = Config::read(root.as_deref().unwrap_or(Path::new("/")), file.as_deref());
    if show_config {
        for line in config.lines() {
            writeln!(cx.stdout, "{line}")?;
        }
        return Ok(Status::SUCCESS);
    }
    let tree = Tree::read(cx, directory(root.as_deref(), release.as_deref()));
    let tree = match tree {
        // Whoever asks quietly, asks whether there is one.
        Err(_) if settings.quiet => return Ok(Status::FAILURE),
        other => other?,
    };
    if list {
        let pattern = words.first().map_or("*", String::as_str).as_bytes();
        for path in tree
            .index
            .paths()
            .filter(|path| glob::matches(pattern, name(path).as_bytes(), glob::Flags::default()))
        {
            writeln!(cx.stdout, "{path}")?;
        }
        return Ok(Status::SUCCESS);
    }
    if words.is_empty() {
        return Err(Error::usage("no module given"));
    }
    let mut loader = Loader { settings, config, tree, seen: HashSet::new() };
    let (names, own) = if several || remove { (&words[..], &[][..]) } else { words.split_at(1) };
    let own: Vec<String> = own.iter().map(|word| loading::quoted(word)).collect();
    for name in names {
        let outcome =
            if remove { loader.remove(cx, name) } else { loader.request(cx, name, &own.join(" ")) };
        match outcome {
            Err(error) if loader.settings.quiet && matches!(error.reason(), Reason::Message(_)) => {
                cx.failed = true;
            }
            outcome => {
                cx.attempt(outcome)?;
            }
        }
    }
    Ok(cx.status())
}

impl Loader {
    /// Resolves a name to itself, or to the modules of an alias.
    fn resolve(&self, wanted: &str) -> Result<Vec<String>> {
        let plain = wanted.replace('-', "_");
        let from_config = self.config.aliases(wanted);
        if !from_config.is_empty() {
            return Ok(from_config);
        }
        let has_command = self.config.of("install", &plain).next().is_some();
        if has_command || self.tree.find(&plain).is_some() || self.tree.index.is_built_in(&plain) {
            let is_barred = self.settings.blacklist_for_names && self.config.is_blacklisted(&plain);
            return Ok(if is_barred { Vec::new() } else { vec![plain] });
        }
        let mut found = self.tree.index.by_alias(wanted);
        if found.is_empty() {
            return Err(Error::message(format!("module {wanted} not found in modules.dep")));
        }
        // The blacklist is there to keep devices from choosing these.
        found.retain(|module| !self.config.is_blacklisted(module));
        Ok(found)
    }

    fn request(&mut self, cx: &mut Context<'_>, wanted: &str, settings: &str) -> Result<()> {
        let names = self.resolve(wanted)?;
        if self.settings.resolve {
            return names.iter().try_for_each(|name| writeln!(cx.stdout, "{name}"));
        }
        for name in names {
            let more: Vec<&str> = if name == wanted.replace('-', "_") {
                Vec::new()
            } else {
                self.config.of("options", wanted).collect()
            };
            let settings = [&more.join(" "), settings].join(" ").trim().to_owned();
            self.load(cx, &name, &settings, true)?;
        }
        Ok(())
    }

    /// Loads a module after what it needs, unless it is there.
    fn load(
        &mut self,
        cx: &mut Context<'_>,
        name: &str,
        settings: &str,
        is_wanted: bool,
    ) -> Result<()> {
        if !self.seen.insert(name.to_owned()) {
            return Ok(());
        }
        if !self.settings.show && loading::is_loaded(name) {
            if self.settings.first_time && is_wanted {
                return Err(Error::message(format!("module {name} is already loaded")));
            }
            return Ok(());
        }
        if !self.settings.ignore_commands
            && let Some(command) = self.config.of("install", name).next().map(str::to_owned)
        {
            return self.run_command(cx, "install", &command, name, settings);
        }
        let Some(module) = self.tree.find(name) else {
            if self.tree.index.is_built_in(name) {
                if self.settings.show {
                    writeln!(cx.stdout, "builtin {name}")?;
                }
                return Ok(());
            }
            return Err(Error::message(format!("module {name} not found in modules.dep")));
        };
        self.soft(cx, name, "pre");
        for path in module.needs.iter().rev() {
            self.load(cx, &isopod_kmod::name(&path.to_string_lossy()), "", false)?;
        }
        self.insert(cx, &module, settings)?;
        self.soft(cx, name, "post");
        Ok(())
    }

    /// Loads soft dependencies, whose failure is no error.
    fn soft(&mut self, cx: &mut Context<'_>, name: &str, part: &str) {
        let from_tree = self.tree.index.soft_dependencies.lines().filter_map(|line| {
            let (module, needs) = line.strip_prefix("softdep ")?.split_once(' ')?;
            (module.replace('-', "_") == name).then_some(needs)
        });
        let needs: Vec<String> = self
            .config
            .of("softdep", name)
            .chain(from_tree)
            .flat_map(|text| soft_needs(text, part))
            .map(str::to_owned)
            .collect();
        for need in needs {
            for module in self.resolve(&need).unwrap_or_default() {
                // A soft dependency is optional.
                self.load(cx, &module, "", false).ok();
            }
        }
    }

    fn insert(&self, cx: &mut Context<'_>, module: &Module, settings: &str) -> Result<()> {
        let known: Vec<&str> = self.config.of("options", &module.name).collect();
        let settings = [&known.join(" "), settings].join(" ").trim().to_owned();
        if self.settings.show || self.settings.verbose {
            let line = format!("insmod {} {settings}", module.path.display());
            writeln!(cx.stdout, "{}", line.trim_end())?;
        }
        if self.settings.show || self.settings.dry {
            return Ok(());
        }
        match loading::load(cx, &module.path, &settings)? {
            Ok(()) | Err(Errno::EXIST) => Ok(()),
            Err(errno) => Err(Error::message(format!(
                "can't load module {} ({}): {}",
                module.name,
                module.path.display(),
                errno_text(&errno.into())
            ))),
        }
    }

    /// `install` and `remove` of the settings, by the shell.
    fn run_command(
        &self,
        cx: &mut Context<'_>,
        kind: &str,
        command: &str,
        module: &str,
        settings: &str,
    ) -> Result<()> {
        if self.settings.show || self.settings.verbose {
            writeln!(cx.stdout, "{kind} {command}")?;
        }
        if self.settings.show || self.settings.dry {
            return Ok(());
        }
        let mut environment = cx.variables.all();
        environment.extend([
            (OsString::from("CMDLINE_OPTS"), settings.into()),
            ("MODPROBE_MODULE".into(), module.into()),
        ]);
        let words = ["/bin/sh", "-c", command].map(OsString::from);
        let status = program::command(cx, &words, Some(environment))
            .status()
            .map_err(|error| program::failed(&words[0], &error))?;
        if status.success() {
            return Ok(());
        }
        Err(Error::message(format!("the command to {kind} {module} failed: {command}")))
    }

    fn remove(&mut self, cx: &mut Context<'_>, wanted: &str) -> Result<()> {
        for name in self.resolve(wanted)? {
            if !self.settings.ignore_commands
                && let Some(command) = self.config.of("remove", &name).next().map(str::to_owned)
            {
                self.run_command(cx, "remove", &command, &name, "")?;
                continue;
            }
            if self.settings.verbose || self.settings.show {
                writeln!(cx.stdout, "rmmod {name}")?;
            }
            if self.settings.dry || self.settings.show {
                continue;
            }
            loading::remove_now(&name).map_err(|errno| {
                let why = errno_text(&errno.into());
                Error::message(format!("can't unload module '{name}': {why}"))
            })?;
            // What it needed may go too, if nobody else needs it.
            for path in self.tree.find(&name).map(|module| module.needs).unwrap_or_default() {
                loading::remove_now(&isopod_kmod::name(&path.to_string_lossy())).ok();
            }
        }
        Ok(())
    }
}
