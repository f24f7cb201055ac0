//! The stage that runs an SBOM scanner, by BuildKit's scanner protocol.
//!
//! It is an ordinary last stage, so it is confined, reported and cached like any other.

use super::planner::{DEFAULT_PATH, plan_with_extras};
use super::{BaseImage, Input, Op, Plan, PlanError, PlanStage, RunStep, Step, Wanted};
use crate::execute::PlatformBuild;
use crate::export::{Sbom, boolean_option};
use isopod_dockerfile::{Dockerfile, Mount, Network, Security, parse_mount};
use isopod_images::{Image, absolute, get_env, set_env};
use isopod_oci::image::ExecutionConfig;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The argument that adds the build context to the scan.
pub(super) const SCAN_CONTEXT: &str = "BUILDKIT_SBOM_SCAN_CONTEXT";

/// The argument that adds a stage to the scan.
pub(super) const SCAN_STAGE: &str = "BUILDKIT_SBOM_SCAN_STAGE";

const CORE_DIRECTORY: &str = "/run/src/core";
const EXTRAS_DIRECTORY: &str = "/run/src/extras";

/// The inputs to scan besides the result, by name.
pub(super) type Extras = BTreeMap<String, Input>;

/// Reports whether a scan argument's value, a boolean or a list of stages, covers a stage.
pub(super) fn covers(value: &str, stage: &str) -> bool {
    let is_listed = || value.split(',').any(|name| name == stage);
    !value.is_empty() && boolean_option("", value).unwrap_or_else(|_| is_listed())
}

impl Sbom {
    /// Appends the scanner's stage to a build of `file`.
    pub fn add_stage(
        &self,
        build: &mut PlatformBuild,
        file: &Dockerfile,
        wanted: &Wanted,
        scanner: &Image,
    ) -> Result<(), PlanError> {
        // `Plan` has no place for the stages' arguments, so they are worked out again.
        let base = |image: &Image| BaseImage { id: image.id.clone(), config: image.config.clone() };
        let bases = build.images.iter().map(|(name, image)| (name.clone(), base(image))).collect();
        let (_, extras) = plan_with_extras(file, &build.request, &bases)?;

        let plan = Arc::make_mut(&mut build.plan);
        let run = self.command(&scanner.config.config, plan.target, extras)?;
        self.append(plan, run, wanted, scanner);
        build.images.insert(wanted.clone(), scanner.clone());
        Ok(())
    }

    fn command(
        &self,
        config: &ExecutionConfig,
        target: usize,
        extras: Extras,
    ) -> Result<RunStep, PlanError> {
        let args: Vec<_> = config.entrypoint.iter().chain(&config.cmd).flatten().cloned().collect();
        if args.is_empty() {
            return Err(PlanError::Request(format!(
                "the SBOM scanner {} has no ENTRYPOINT or CMD",
                self.generator
            )));
        }

        let source = format!("{CORE_DIRECTORY}/{}", Self::CORE);
        let mut env = config.env.clone();
        if get_env(&env, "PATH").is_none() {
            set_env(&mut env, "PATH", DEFAULT_PATH);
        }
        set_env(&mut env, "BUILDKIT_SCAN_DESTINATION", Self::DESTINATION);
        set_env(&mut env, "BUILDKIT_SCAN_SOURCE", &source);
        if !extras.is_empty() {
            set_env(&mut env, "BUILDKIT_SCAN_SOURCE_EXTRAS", EXTRAS_DIRECTORY);
        }
        for (key, value) in &self.parameters {
            set_env(&mut env, &format!("BUILDKIT_SCAN_{key}"), value);
        }

        let mut mounts = vec![
            (mount("tmpfs", "/tmp".to_owned()), None),
            (mount("bind", source), Some(Input::Stage(target))),
        ];
        for (name, input) in extras {
            let path = format!("{EXTRAS_DIRECTORY}/{}-{name}", Self::CORE);
            mounts.push((mount("bind", path), Some(input)));
        }
        Ok(RunStep {
            args,
            script: None,
            env,
            hidden_env: Vec::new(),
            // BuildKit runs a scanner as root, whatever its image says.
            user: String::new(),
            cwd: absolute("/", &config.working_dir),
            network: Network::Default,
            security: Security::Sandbox,
            mounts,
        })
    }

    fn append(&self, plan: &mut Plan, run: RunStep, wanted: &Wanted, scanner: &Image) {
        let scanned = run.mounts.iter().filter_map(|(_, input)| match input {
            Some(Input::Stage(number)) => Some(*number),
            _ => None,
        });
        let needs: Vec<usize> = scanned.collect();
        let head = |stage: usize| &plan.steps[plan.stages[stage].steps[0]];
        let template = Step {
            stage: plan.stages.len(),
            config: scanner.config.config.clone(),
            no_cache: needs.iter().any(|stage| head(*stage).no_cache),
            ..head(plan.target).clone()
        };

        let first = plan.steps.len();
        let destination =
            Op::Workdir { path: absolute("/", Self::DESTINATION), user: String::new() };
        // Progress displays go by a step's keyword.
        for (text, op) in [
            (format!("FROM {}", self.generator), Op::From),
            (format!("WORKDIR {}", Self::DESTINATION), destination),
            (format!("RUN {}", run.args.join(" ")), Op::Run(Box::new(run))),
        ] {
            plan.steps.push(Step { created_by: text.clone(), text, op, ..template.clone() });
        }
        plan.stages.push(PlanStage {
            name: "sbom".to_owned(),
            base: Input::Image(wanted.clone()),
            platform: scanner.config.platform.clone(),
            base_config: scanner.config.clone(),
            steps: (first..plan.steps.len()).collect(),
            needs,
        });
    }
}

/// Returns a mount with its type's defaults, so a bind mount is read-only.
fn mount(kind: &str, target: String) -> Mount {
    let defaults = parse_mount(&format!("type={kind},target=/target")).expect("a valid mount");
    Mount { target, ..defaults }
}
