//! The flags that a deployment to a server implies.

use anyhow::Result;
use isopod_docker_cli::args::{Parsed, reparse, spell};

use super::UP;

/// Adds `--build` and `--wait` to the flags of `up`, unless others contradict them.
pub(crate) fn as_deployment(flags: &Parsed) -> Result<Parsed> {
    let mut words = spell(&with_build(flags)?, UP.flags);
    if !flags.given("wait") && !flags.on("detach") && !is_attached(flags) {
        words.push("--wait".to_owned());
    }
    reparse(UP.flags, &words, flags.operands.clone())
}

/// Adds `--build`, unless a flag says whether to build.
pub(super) fn with_build(flags: &Parsed) -> Result<Parsed> {
    let mut words = spell(flags, UP.flags);
    if !flags.given("build") && !flags.on("no-build") {
        words.push("--build".to_owned());
    }
    reparse(UP.flags, &words, flags.operands.clone())
}

/// Reports whether a flag asks `up` to stay in the foreground.
pub(crate) fn is_attached(flags: &Parsed) -> bool {
    const ATTACHING: [&str; 7] = [
        "abort-on-container-exit",
        "abort-on-container-failure",
        "attach",
        "attach-dependencies",
        "exit-code-from",
        "no-attach",
        "watch",
    ];
    let asks_to_attach = ATTACHING.iter().any(|flag| flags.given(flag) && !flags.off(flag));
    let asks_to_detach = flags.on("detach") || flags.on("wait");
    let declines_to_detach = flags.off("detach") || flags.off("wait");
    asks_to_attach || (declines_to_detach && !asks_to_detach)
}
