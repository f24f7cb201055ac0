//! The options that several commands share.

/// The argument that an option takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Takes {
    Nothing,
    /// `--name[=yes|no]` and `--no-name`.
    Bool,
    /// Like `Bool`, and `--name=auto`.
    Auto,
    /// A value, with its name in the help.
    Value(&'static str),
}

/// An option. One without help is a deprecated or internal alias.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Opt {
    pub(crate) long: &'static str,
    pub(crate) short: &'static str,
    pub(crate) takes: Takes,
    pub(crate) help: &'static str,
}

/// Returns an option without an argument. `short` has its letters.
pub(crate) const fn flag(long: &'static str, short: &'static str, help: &'static str) -> Opt {
    Opt { long, short, takes: Takes::Nothing, help }
}

pub(crate) const fn switch(long: &'static str, short: &'static str, help: &'static str) -> Opt {
    Opt { long, short, takes: Takes::Bool, help }
}

const fn auto(long: &'static str, short: &'static str, help: &'static str) -> Opt {
    Opt { long, short, takes: Takes::Auto, help }
}

pub(crate) const fn value(
    long: &'static str,
    short: &'static str,
    name: &'static str,
    help: &'static str,
) -> Opt {
    Opt { long, short, takes: Takes::Value(name), help }
}

#[rustfmt::skip]
pub(crate) const GLOBAL: &[Opt] = &[
    flag("allow-untrusted", "", "Accept packages and indexes without a trusted signature"),
    value("arch", "", "ARCH", "Use this architecture; repeat to accept further ones"),
    switch("cache", "", "Use the cache (--no-cache fetches indexes and stores nothing)"),
    value("cache-dir", "", "DIR", "Use this cache directory"),
    value("cache-max-age", "", "MINUTES", "Refresh cached indexes that are older (default 240)"),
    switch("cache-packages", "", "Keep installed packages in the cache"),
    switch("cache-predownload", "", "Same as --cache-packages: downloads always come first"),
    switch("check-certificate", "", "Verify the certificates of HTTPS servers"),
    flag("force", "f", "Same as --force-overwrite --force-non-repository --force-binary-stdout"),
    flag("force-binary-stdout", "", "Write binary data to a terminal"),
    flag("force-broken-world", "", "Ignore world constraints that cannot be satisfied"),
    flag("force-missing-repositories", "", "Upgrade although a repository is unavailable"),
    flag("force-no-chroot", "", "Run scripts outside the root"),
    flag("force-non-repository", "", "Install package files that a reboot would lose"),
    flag("force-old-apk", "", ""),
    flag("force-overwrite", "", "Overwrite files that other packages own"),
    flag("force-refresh", "", "Do not use cached indexes"),
    flag("help", "h", "Print help; with -v, the global options too"),
    auto("interactive", "i", "Ask before changing packages"),
    value("keys-dir", "", "DIR", "Trust only the keys in this directory"),
    switch("legacy-info", "", "Print 'apk info' in its traditional layout"),
    switch("logfile", "", "Append to /var/log/apk.log"),
    switch("network", "", "Use the network (--no-network uses only the cache)"),
    switch("preserve-env", "", "Pass the environment to scripts"),
    auto("pretty-print", "", ""),
    value("preupgrade-depends", "", "DEPS", "Upgrade matching packages before all others"),
    flag("print-arch", "", "Print the default architecture"),
    auto("progress", "", "Show a progress bar"),
    value("progress-fd", "", "FD", "Write progress to this file descriptor"),
    switch("purge", "", "Also remove modified configuration files and cached packages"),
    flag("quiet", "q", "Print less"),
    value("repositories-file", "", "FILE", "Read repositories only from this file"),
    value("repository", "X", "URL", "Use this repository too"),
    value("repository-config", "", "LINE", "Add a line in the syntax of /etc/apk/repositories"),
    value("root", "p", "DIR", "Manage the system in this directory"),
    auto("root-tmpfs", "", "Treat the root as lost at a reboot"),
    auto("sync", "", "Flush changes to disk"),
    value("timeout", "", "SECONDS", "Network timeout (default 60)"),
    flag("update-cache", "U", "Refresh the indexes first"),
    value("uvol-manager", "", "PATH", "Use this OpenWrt volume manager"),
    flag("verbose", "v", "Print more; can be repeated"),
    flag("version", "V", "Print the version"),
    value("wait", "", "SECONDS", "Wait this long for the database lock"),
];

#[rustfmt::skip]
pub(crate) const COMMIT: &[Opt] = &[
    switch("clean-protected", "", "Create no .apk-new files"),
    switch("commit-hooks", "", "Run the pre-commit and post-commit hooks"),
    flag("initramfs-diskless-boot", "", "Rebuild a root on tmpfs, continuing past errors"),
    flag("locked", "", "Install only the packages in the lock file"),
    value("lock-file", "", "FILE", "Use this lock file instead of /etc/apk/world.lock"),
    value("output", "o", "FORMAT", "Print the changes as json or yaml"),
    flag("overlay-from-stdin", "", "Leave alone the files listed on standard input"),
    switch("scripts", "", "Run scripts and triggers"),
    switch("simulate", "s", "Show the changes without making them"),
];

#[rustfmt::skip]
pub(crate) const QUERY: &[Opt] = &[
    flag("all-matches", "", "Select every matching version, not only the newest"),
    flag("available", "", "Select only packages that a repository has"),
    value("fields", "", "LIST", "Print these fields, or 'all'"),
    value("format", "", "FORMAT", "Print as default, json or yaml"),
    value("from", "", "SOURCE", "Search in system, repositories, installed or none"),
    flag("installed", "", "Select only installed packages"),
    value("match", "", "LIST", "Match against these fields"),
    flag("orphaned", "", "Select only installed packages that no repository has"),
    flag("recursive", "R", "Solve the arguments as constraints and select the result"),
    value("summarize", "", "FIELD", "Print the distinct values of one field"),
    flag("upgradable", "", "Select only upgrades of installed packages"),
    flag("world", "", "Like --recursive, with the world's constraints too"),
];

#[rustfmt::skip]
pub(crate) const GENERATION: &[Opt] = &[
    value("compression", "c", "ALGORITHM[:LEVEL]", "Compress with none, deflate or zstd"),
    value("sign-key", "", "FILE", "Sign with this private key; can be repeated"),
];

/// `-o json`, for commands in which apk-tools has no other use for `-o`.
pub(crate) const OUTPUT: &[Opt] = &[value("output", "o", "FORMAT", "Print as json or yaml")];
