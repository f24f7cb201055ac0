//! Expands a recipe into the packages that it makes and the scripts that make them. No IO but the
//! reading of pipeline files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use isopod_apk_format::{Control, Dependency, PackageInfo, Script, version};

use super::format::{OtherKeys, Package, PackageOptions, Recipe, Step, Strings};
use super::setcap::{self, FileCapabilities};
use crate::package;

/// The workspace inside the container.
pub(super) const WORKSPACE: &str = "/home/build";
/// The directory in the workspace that has a subdirectory for each package.
pub(super) const OUTPUT: &str = "melange-out";
const NESTING_LIMIT: usize = 32;
/// Keys that melange uses for other commands than `build`, or only as metadata.
const UNUSED_KEYS: [&str; 9] = [
    "advisories",
    "annotations",
    "checks",
    "cpe",
    "resources",
    "secfixes",
    "test",
    "test-resources",
    "update",
];

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) outputs: Vec<Output>,
    pub(super) commands: Vec<Command>,
    /// The packages that the steps need in the environment.
    pub(super) needs: Vec<String>,
    /// The parts of the recipe that have no effect.
    pub(super) warnings: BTreeSet<String>,
}

/// A package that the recipe makes.
#[derive(Debug)]
pub(super) struct Output {
    pub(super) control: Control,
    pub(super) options: PackageOptions,
    pub(super) capabilities: BTreeMap<String, FileCapabilities>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Command {
    pub(super) name: String,
    pub(super) script: String,
    pub(super) directory: String,
    pub(super) environment: Strings,
    /// The inputs of `fetch`, if a download comes first.
    pub(super) fetch: Option<Strings>,
}

struct Planner<'a> {
    plan: Plan,
    builtin: BTreeMap<String, Step>,
    pipeline_directories: &'a [PathBuf],
}

pub(super) fn plan(
    recipe: &Recipe,
    arch: &str,
    pipeline_directories: &[PathBuf],
) -> Result<Plan, String> {
    let builtin = concat!(include_str!("pipelines.yaml"), include_str!("languages.yaml"));
    let builtin = isopod_yaml::from_str(builtin).map_err(|error| error.to_string())?;
    let mut planner = Planner { plan: Plan::default(), builtin, pipeline_directories };
    planner.report_ignored("the recipe", &recipe.other);
    let variables = variables(recipe, arch)?;
    let main = Package { pipeline: recipe.pipeline.clone(), ..recipe.package.clone() };
    let environment = substitute_all(&recipe.environment.environment, &variables)?;
    let outer = Command { directory: WORKSPACE.to_owned(), environment, ..Command::default() };
    for package in std::iter::once(&main).chain(&recipe.subpackages) {
        let range = recipe
            .data
            .iter()
            .find(|range| range.name == package.range)
            .map(|range| range.items.clone());
        let items = range.or(package.range.is_empty().then(|| [Default::default()].into()));
        for (key, value) in items.ok_or_else(|| format!("data has no range {:?}", package.range))? {
            let mut variables = variables.clone();
            variables.extend([("range.key".to_owned(), key), ("range.value".to_owned(), value)]);
            let name = substitute(&package.name, &variables)?;
            let directory = format!("{WORKSPACE}/{OUTPUT}/{name}");
            variables.extend(
                ["targets.subpkgdir", "targets.contextdir"]
                    .map(|key| (key.to_owned(), directory.clone())),
            );
            variables
                .extend(["context.name", "subpkg.name"].map(|key| (key.to_owned(), name.clone())));
            if holds(&package.condition, &variables)? {
                let output = output(&main, package, &variables);
                planner.plan.outputs.push(output.map_err(|reason| format!("{name}: {reason}"))?);
                planner.report_ignored(&name, &package.other);
                refuse_unknown_keys(&package.pipeline)?;
                package
                    .pipeline
                    .iter()
                    .try_for_each(|step| planner.step(step, &outer, &variables, 0))?;
            }
        }
    }
    Ok(planner.plan)
}

fn variables(recipe: &Recipe, arch: &str) -> Result<Strings, String> {
    let package = &recipe.package;
    let vendor = if arch == "x86_64" { "pc" } else { "unknown" };
    let pairs = [
        ("package.name", package.name.clone()),
        ("package.version", package.version.clone()),
        ("package.epoch", package.epoch.to_string()),
        ("package.full-version", format!("{}-r{}", package.version, package.epoch)),
        ("package.description", package.description.clone()),
        ("package.srcdir", WORKSPACE.to_owned()),
        ("targets.outdir", format!("{WORKSPACE}/{OUTPUT}")),
        ("targets.destdir", format!("{WORKSPACE}/{OUTPUT}/{}", package.name)),
        ("build.arch", arch.to_owned()),
        (
            "build.goarch",
            crate::ARCHES
                .iter()
                .find(|(apk, ..)| *apk == arch)
                .map_or(arch, |(_, oci, _)| oci)
                .to_owned(),
        ),
        ("host.triplet.gnu", format!("{arch}-{vendor}-linux-gnu")),
        ("host.triplet.rust", format!("{arch}-unknown-linux-gnu")),
        ("cross.triplet.gnu.glibc", format!("{arch}-{vendor}-linux-gnu")),
        ("cross.triplet.gnu.musl", format!("{arch}-{vendor}-linux-musl")),
        ("cross.triplet.rust.glibc", format!("{arch}-unknown-linux-gnu")),
        ("cross.triplet.rust.musl", format!("{arch}-unknown-linux-musl")),
    ];
    let mut variables: Strings = pairs.map(|(key, value)| (key.to_owned(), value)).into();
    let own = substitute_all(&recipe.vars, &variables)?;
    variables.extend(own.into_iter().map(|(key, value)| (format!("vars.{key}"), value)));
    for transform in &recipe.var_transforms {
        let pattern = regex_lite::Regex::new(&transform.pattern)
            .map_err(|error| format!("var-transforms: {error}"))?;
        let value = pattern
            .replace_all(&substitute(&transform.from, &variables)?, &transform.replace)
            .into_owned();
        variables.insert(format!("vars.{}", transform.to), value);
    }
    Ok(variables)
}

/// Refuses a recipe's own steps with unknown keys, as melange does. Pipeline files may have some.
fn refuse_unknown_keys(steps: &[Step]) -> Result<(), String> {
    steps.iter().try_for_each(|step| match step.other.keys().next() {
        Some(key) => Err(format!("a step of the pipeline has the unknown field `{key}`")),
        None => refuse_unknown_keys(&step.pipeline),
    })
}

fn output(main: &Package, package: &Package, variables: &Strings) -> Result<Output, String> {
    let mut setcap = package.setcap.clone();
    for entry in &mut setcap {
        entry.path = substitute(&entry.path, variables)?;
    }
    Ok(Output {
        control: control(main, package, variables)?,
        options: package.options.clone(),
        capabilities: setcap::parse(&setcap)?,
    })
}

impl Planner<'_> {
    fn report_ignored(&mut self, owner: &str, keys: &OtherKeys) {
        let ignored = keys.keys().filter(|key| !UNUSED_KEYS.contains(&key.as_str()));
        let warning = |key| format!("{owner}: `{key}` is not supported and is ignored");
        self.plan.warnings.extend(ignored.map(warning));
    }

    fn step(
        &mut self,
        step: &Step,
        outer: &Command,
        variables: &Strings,
        depth: usize,
    ) -> Result<(), String> {
        if depth > NESTING_LIMIT {
            return Err(format!("pipelines are nested more than {NESTING_LIMIT} deep"));
        }
        if !holds(&step.condition, variables)? {
            return Ok(());
        }
        self.report_ignored(&outer.name, &step.other);
        for package in &step.needs.packages {
            self.plan.needs.push(substitute(package, variables)?);
        }
        let mut command = outer.clone();
        command.environment.extend(substitute_all(&step.environment, variables)?);
        if !step.working_directory.is_empty() {
            command.directory = substitute(&step.working_directory, variables)?;
        }
        if let Some(name) = [&step.name, &step.uses].into_iter().find(|name| !name.is_empty()) {
            command.name = substitute(name, variables)?;
        }
        if !step.uses.is_empty() {
            let definition = self.definition(&step.uses)?;
            let inputs = inputs(step, &definition, variables)?;
            let mut variables = variables.clone();
            variables
                .extend(inputs.iter().map(|(key, value)| (format!("inputs.{key}"), value.clone())));
            let fetch = (step.uses == "fetch").then_some(inputs);
            self.step(&definition, &Command { fetch, ..command.clone() }, &variables, depth + 1)?;
        }
        if !step.runs.is_empty() {
            self.plan
                .commands
                .push(Command { script: substitute(&step.runs, variables)?, ..command.clone() });
        }
        step.pipeline.iter().try_for_each(|step| self.step(step, &command, variables, depth + 1))
    }

    fn definition(&self, name: &str) -> Result<Step, String> {
        match self
            .pipeline_directories
            .iter()
            .map(|directory| directory.join(format!("{name}.yaml")))
            .find(|path| path.exists())
        {
            Some(path) => crate::read_yaml(&path).map_err(|error| error.to_string()),
            None => self.builtin.get(name).cloned().ok_or_else(|| {
                let known: Vec<_> = self.builtin.keys().map(String::as_str).collect();
                format!(
                    "no pipeline {name:?}: put {name}.yaml into a --pipeline-dir, or use one of {}",
                    known.join(", ")
                )
            }),
        }
    }
}

fn inputs(step: &Step, definition: &Step, variables: &Strings) -> Result<Strings, String> {
    if let Some(unknown) = step.with.keys().find(|key| !definition.inputs.contains_key(*key)) {
        return Err(format!("{} has no input {unknown:?}", step.uses));
    }
    let input = |(key, input): (&String, &super::format::Input)| match step
        .with
        .get(key)
        .unwrap_or(&input.default)
    {
        value if value.is_empty() && input.required => {
            Err(format!("{} needs the input {key:?}", step.uses))
        }
        value => Ok((key.clone(), substitute(value, variables)?)),
    };
    definition.inputs.iter().map(input).collect()
}

fn control(main: &Package, package: &Package, variables: &Strings) -> Result<Control, String> {
    let text = |own: &String, inherited: &String| {
        substitute(if own.is_empty() { inherited } else { own }, variables)
    };
    let list = |entries: &[String]| {
        let entries = entries
            .iter()
            .map(|entry| substitute(entry, variables))
            .collect::<Result<Vec<_>, _>>()?;
        match entries.iter().find(|entry| !Dependency::parse(entry).is_valid()) {
            Some(entry) => Err(format!("{entry:?} is not a valid dependency")),
            None => Ok(package::list(entries)),
        }
    };
    let priority = |text: &String| match substitute(text, variables)?.as_str() {
        "" => Ok(0),
        number => number.parse().map_err(|_| format!("{number:?} is not a priority")),
    };
    let full_version = &variables["package.full-version"];
    if !version::is_valid(full_version) {
        return Err(format!("{full_version:?} is not a valid version"));
    }
    let licenses: Vec<_> =
        main.copyright.iter().map(|copyright| copyright.license.as_str()).collect();
    let info = PackageInfo {
        name: variables["context.name"].as_str().into(),
        version: full_version.as_str().into(),
        description: text(&package.description, &main.description)?.trim().into(),
        arch: variables["build.arch"].as_str().into(),
        license: licenses.join(" AND ").into(),
        origin: main.name.as_str().into(),
        url: text(&package.url, &main.url)?.into(),
        commit: text(&package.commit, &main.commit)?.into(),
        provider_priority: priority(&package.dependencies.provider_priority)?,
        depends: list(&package.dependencies.runtime)?,
        provides: list(&package.dependencies.provides)?,
        replaces: list(&package.dependencies.replaces)?,
        ..PackageInfo::default()
    };
    info.check().map_err(|error| error.to_string())?;
    let own = &package.scriptlets;
    let bodies = [
        &own.trigger.script,
        &own.pre_install,
        &own.post_install,
        &own.pre_deinstall,
        &own.post_deinstall,
        &own.pre_upgrade,
        &own.post_upgrade,
    ];
    let scripts = Script::ALL.into_iter().zip(bodies).filter(|(_, body)| !body.is_empty());
    Ok(Control {
        info,
        scripts: scripts
            .map(|(script, body)| Ok((script, substitute(body, variables)?.into())))
            .collect::<Result<_, String>>()?,
        triggers: own.trigger.paths.clone(),
        replaces_priority: priority(&package.dependencies.replaces_priority)?,
        sha256: false,
    })
}

fn holds(condition: &str, variables: &Strings) -> Result<bool, String> {
    super::condition::holds(condition, &|operand| substitute(operand, variables))
}

fn substitute_all(values: &Strings, variables: &Strings) -> Result<Strings, String> {
    values.iter().map(|(key, value)| Ok((key.clone(), substitute(value, variables)?))).collect()
}

/// Replaces each `${{NAME}}`.
fn substitute(mut text: &str, variables: &Strings) -> Result<String, String> {
    let mut out = String::new();
    while let Some((before, rest)) = text.split_once("${{") {
        let (name, after) = rest.split_once("}}").ok_or("a ${{ is not closed")?;
        out += before;
        match (variables.get(name.trim()), name.trim().strip_prefix("targets.package.")) {
            (Some(value), _) => out += value,
            (None, Some(package)) => out += &format!("{WORKSPACE}/{OUTPUT}/{package}"),
            (None, None) => return Err(format!("the variable {} is not defined", name.trim())),
        }
        text = after;
    }
    Ok(out + text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(rest: &str, directories: &[PathBuf]) -> Result<Plan, String> {
        let text = format!("package: {{name: a, version: 1.10, timeout: 1h, cpe: {{}}}}\n{rest}");
        plan(&isopod_yaml::from_str(&text).unwrap(), "x86_64", directories)
    }

    #[test]
    fn unknown_keys_are_refused_in_steps_and_reported_elsewhere() {
        let directory = tempfile::tempdir().unwrap();
        let file = "description: d\ncolour: red\npipeline: [{runs: 'echo ${{package.version}}'}]";
        std::fs::write(directory.path().join("own.yaml"), file).unwrap();

        let plan = planned("update: {}\npipeline: [{uses: own}]", &[directory.path().into()]);
        let plan = plan.unwrap();
        assert_eq!(plan.commands[0].script, "echo 1.10");
        let expected = [
            "a: `timeout` is not supported and is ignored",
            "own: `colour` is not supported and is ignored",
        ];
        assert_eq!(Vec::from_iter(plan.warnings), expected);

        let error = planned("pipeline: [{pipeline: [{run: x}]}]", &[]).unwrap_err();
        assert!(error.contains("`run`"), "{error}");
    }

    /// Runs a recipe's scripts on this machine, in a workspace of its own. Returns their output.
    fn run(rest: &str) -> String {
        let directory = tempfile::tempdir().unwrap();
        let workspace = directory.path().to_str().unwrap();
        let plan = planned(rest, &[]).unwrap();
        for output in &plan.outputs {
            let path = format!("{workspace}/{OUTPUT}/{}", output.control.info.name);
            std::fs::create_dir_all(path).unwrap();
        }

        let mut text = String::new();
        for Command { script, .. } in plan.commands {
            let script = format!("exec 2>&1\n{}", script.replace(WORKSPACE, workspace));
            let mut shell = std::process::Command::new("sh");
            shell.args(["-ec", &script]).current_dir(workspace).env_clear();
            shell.envs([
                ("PATH", "/usr/bin:/bin"),
                ("HOME", workspace),
                ("SOURCE_DATE_EPOCH", "0"),
            ]);
            let output = shell.output().unwrap();
            text += &String::from_utf8_lossy(&output.stdout);
            if !output.status.success() {
                return text + "failed";
            }
        }
        text
    }

    #[test]
    fn git_checkout_pins_the_source() {
        // The branch `main` has the commits `one` and `two`, and `fixes` has `one` and `fix`.
        let checkout = |inputs: &str| {
            run(&format!(
                r#"pipeline:
  - runs: |
      git config --global user.name a; git config --global user.email a@localhost
      git init -q -b main origin; cd origin
      commit() {{ : >$1; git add $1; git commit -qm $1; git rev-parse HEAD >../$1.id; }}
      commit one; git tag -am v1 v1; commit two; git checkout -qb fixes v1; commit fix
  - {{uses: git-checkout, with: {{repository: ../origin, destination: source, {inputs}}}}}
  - runs: cd source; echo files * $(git tag --points-at HEAD)"#
            ))
        };
        for (inputs, expected) in [
            ("tag: v1, expected-commit: $(cat ../one.id)", "files one v1\n"),
            ("tag: v1, expected-commit: $(cat ../two.id)", "failed"),
            ("tag: v1, branch: main", "not both\nfailed"),
            ("branch: main", "files one two\n"),
            ("branch: main, expected-commit: $(cat ../one.id)", "files one\n"),
            ("branch: main, expected-commit: $(cat ../fix.id)", "failed"),
            ("branch: main, expected-commit: FETCH_HEAD", "expected FETCH_HEAD\nfailed"),
            ("branch: main, cherry-picks: \"# a\\nfixes/FETCH_HEAD: b\"", "files fix one two\n"),
        ] {
            let output = checkout(inputs);
            assert!(output.ends_with(expected), "{inputs}: {output}");
        }
    }

    #[test]
    fn splits_take_their_files_from_the_right_package() {
        let output = run(r#"pipeline:
  - runs: |
      cd ${{targets.destdir}}; mkdir -p usr/lib/plugins usr/share/doc usr/share/info ../b/usr/bin
      touch usr/lib/libx.so.1 usr/lib/liby.so.1 usr/lib/plugins/libx.so.1 ../b/usr/bin/b ../b/libb.a
      touch usr/share/doc/README usr/share/info/a.info usr/share/info/dir
      ln -s libx.so.1 usr/lib/libx.so; ln -s libx.so.1 usr/lib/plugins/libx.so
subpackages:
  - name: b
  - {name: b-bin, pipeline: [{uses: split/bin}]}
  - {name: b-static, pipeline: [{uses: split/static, with: {package: b}}]}
  - {name: dev, pipeline: [{uses: split/dev}]}
  - {name: libx, pipeline: [{uses: split/lib, with: {patterns: x}}]}
  - name: doc
    pipeline: [{uses: split/alldocs}, {runs: "cd melange-out; find * ! -type d | sort"}]"#);
        let expected = "a/usr/lib/liby.so.1 a/usr/lib/plugins/libx.so a/usr/lib/plugins/libx.so.1 \
            b-bin/usr/bin/b b-static/libb.a dev/usr/lib/libx.so doc/usr/share/doc/README \
            doc/usr/share/info/a.info libx/usr/lib/libx.so.1";
        assert_eq!(Vec::from_iter(output.lines()).join(" "), expected);
    }

    #[test]
    fn language_pipelines_plan_into_valid_scripts() {
        let steps = "pipeline:
  - {uses: go/build, with: {packages: ./cmd/a, output: a, go-package: go-1.24}}
  - {uses: go/install, with: {package: example.org/a, version: v1}}
  - {uses: ruby/build, with: {gem: a}}
  - {uses: ruby/install, with: {gem: a, version: 1}}
  - uses: ruby/clean
  - uses: cargo/build
  - uses: python/build
  - uses: python/build-wheel
  - uses: python/install
  - uses: perl/make
  - uses: perl/cleanup
  - uses: go/build/v2
  - uses: pecl/phpize
  - {uses: pecl/install, with: {extension: a}}
  - {uses: R/build, with: {package: a, version: 1}}
  - {uses: npm/install, with: {package: a, version: 1}}";
        let plan = planned(steps, &[]).unwrap();

        assert!(plan.needs.contains(&"go-1.24".to_owned()), "{:?}", plan.needs);
        assert_eq!(plan.commands.len(), 17);
        for Command { script, .. } in plan.commands {
            let status = std::process::Command::new("sh").args(["-nc", &script]).status().unwrap();
            assert!(status.success(), "{script}");
        }
    }
}
