//! Checks whether the host can run the `RUN` steps of another platform.
//!
//! The kernel runs a foreign program through the interpreter that is registered with binfmt_misc.
//! It must have the `F` flag, since a step's root file system does not contain the interpreter.

use isopod_build::{Op, Plan};
use isopod_images::platform;

const BINFMT_MISC: &str = "/proc/sys/fs/binfmt_misc";

/// Returns a warning if a stage with `RUN` steps needs an emulator that is not registered. It is
/// no error: the steps may be cached or run native programs, and binfmt_misc may not be mounted.
pub(super) fn warning(plan: &Plan) -> Option<String> {
    let host = platform::host();
    let runs = plan.steps.iter().filter(|step| matches!(step.op, Op::Run(_)));
    let foreign = runs.map(|step| &plan.stages[step.stage].platform).find(|target| {
        target.architecture != host.architecture
            && platform::rank(&host, target).is_none()
            && !has_emulator(&target.architecture)
    })?;
    Some(format!(
        "[Warning] RUN steps for {} need an emulator, and binfmt_misc lists none: install qemu-user-static, or cross-compile in a stage FROM --platform=$BUILDPLATFORM",
        platform::format(foreign)
    ))
}

fn has_emulator(architecture: &str) -> bool {
    let name = match architecture {
        "amd64" => "x86_64",
        "386" => "i386",
        "arm64" => "aarch64",
        "loong64" => "loongarch64",
        "mipsle" => "mipsel",
        "mips64le" => "mips64el",
        same => same,
    };
    let entries = std::fs::read_dir(BINFMT_MISC).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_name().to_string_lossy().contains(name)).any(|entry| {
        let text = std::fs::read_to_string(entry.path()).unwrap_or_default();
        let is_fixed = text.lines().any(|line| line.starts_with("flags:") && line.contains('F'));
        text.starts_with("enabled") && is_fixed
    })
}
