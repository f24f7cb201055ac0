//! `build` and `builder`.

pub(crate) mod bundle;
mod cache;
mod display;
mod inputs;
mod key_agent;
mod listing;
mod output;
mod request;
mod run;
mod transfer;

use crate::args::{Flag, boolean, list, text, typed};
use crate::commands::{Command, Operands};
use crate::container::check;

/// All of them.
pub(crate) const COMMANDS: &[&Command] = &[&BUILD, &crate::prune::BUILD_CACHE];

static FLAGS: &[Flag] = &[
    list("add-host", ' ', "Add a host-to-IP mapping for RUN (HOST:IP)").check(check::extra_host),
    list("allow", ' ', "Allow an entitlement: security.insecure or network.host"),
    list("annotation", ' ', "Add an annotation to the image ([LEVEL[,LEVEL]:]NAME=VALUE)"),
    list(
        "attest",
        ' ',
        "Attach an attestation (type=sbom[,generator=IMAGE] or type=provenance[,mode=max])",
    ),
    list("build-arg", ' ', "Set a build argument (NAME=VALUE, or NAME to read the environment)"),
    list(
        "build-context",
        ' ',
        "Additional build context (NAME=DIRECTORY, NAME=URL or NAME=docker-image://IMAGE)",
    ),
    list("cache-from", ' ', "Import build cache from an image or a directory"),
    list(
        "cache-to",
        ' ',
        "Export build cache (type=inline, type=registry,ref=IMAGE or type=local,dest=DIR; \
         mode=max adds all stages and cache mounts)",
    ),
    text("cgroup-parent", ' ', "Parent cgroup for RUN"),
    boolean("check", ' ', "Check the Dockerfile for common mistakes without building it"),
    typed("cpu-period", ' ', "int", "CPU CFS period for RUN, in microseconds"),
    typed("cpu-quota", ' ', "int", "CPU CFS quota for RUN, in microseconds"),
    typed("cpu-shares", 'c', "int", "CPU shares (relative weight) for RUN"),
    text("cpuset-cpus", ' ', "CPUs that RUN may use, such as 0-2,7"),
    text("cpuset-mems", ' ', "NUMA memory nodes that RUN may use"),
    text("file", 'f', "Path of the Dockerfile (default PATH/Dockerfile; - for standard input)"),
    boolean("force-rm", ' ', "Ignored: intermediate containers are always removed"),
    text("iidfile", ' ', "Write the image ID to a file"),
    list("label", ' ', "Add a label to the image (NAME=VALUE)"),
    boolean("load", ' ', "Ignored: the image is always loaded into the store"),
    typed("memory", 'm', "bytes", "Memory limit for RUN"),
    typed("memory-swap", ' ', "bytes", "Memory plus swap limit for RUN"),
    text("network", ' ', "Network mode for RUN").default("default"),
    boolean("no-cache", ' ', "Do not use the build cache"),
    list("no-cache-filter", ' ', "Do not use the build cache for this stage"),
    list("output", 'o', "Output destination (type=image|docker|oci|tar|local,dest=PATH)"),
    list("platform", ' ', "Target platforms, such as linux/amd64,linux/arm64"),
    text("progress", ' ', "Progress output: auto, plain, tty or quiet").default("auto"),
    text("provenance", ' ', "Attach a provenance attestation (true, or mode=max)"),
    boolean("pull", ' ', "Always pull base images"),
    boolean("push", ' ', "Push the image after building it"),
    boolean("quiet", 'q', "Print only the image ID"),
    boolean("rm", ' ', "Ignored: intermediate containers are always removed"),
    text("sbom", ' ', "Attach an SBOM attestation (true, or generator=IMAGE)"),
    list("secret", ' ', "Secret for RUN --mount=type=secret (id=ID[,src=FILE|,env=NAME])"),
    list("security-opt", ' ', "Security options for RUN"),
    typed("shm-size", ' ', "bytes", "Size of /dev/shm for RUN"),
    boolean("squash", ' ', "Squash the new layers into one"),
    list("ssh", ' ', "SSH agent for RUN --mount=type=ssh (default, ID=SOCKET or ID=KEY)"),
    list("tag", 't', "Image name (NAME[:TAG])"),
    text("target", ' ', "Build stage to build"),
    list("ulimit", ' ', "Resource limit for RUN (NAME=SOFT[:HARD])")
        .check(check::ulimit)
        .named("ulimit"),
];

static BUILD: Command = Command {
    names: &["image build", "build", "builder build"],
    usage: "[OPTIONS] PATH | URL | -",
    summary: "Build an image from a Dockerfile",
    details: "PATH is the build context: the directory that COPY and ADD read from, filtered by its \
              .dockerignore.\nWith -, a Dockerfile or a tar archive of a context is read \
              from standard input.",
    examples: &[
        ("build -t app:v1 .", "Build the Dockerfile in this directory"),
        (
            "build -f deploy/Dockerfile --target test --build-arg V=2 .",
            "Build one stage of another Dockerfile",
        ),
        ("build -o type=local,dest=out .", "Export the result's files to a directory"),
        (
            "build --secret id=token,src=token.txt -t app .",
            "Use a secret without storing it in a layer",
        ),
        ("build --platform linux/amd64,linux/arm64 -t app .", "Build a multi-platform image"),
    ],
    flags: &[FLAGS],
    operands: Operands::Exactly(1),
    run: |session, flags| Box::pin(run::build(session, flags)),
    ..Command::DEFAULT
};
