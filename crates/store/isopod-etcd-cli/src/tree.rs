//! All commands with their flags: what `etcdctl` and `etcdutl` have.

use crate::admin;
use crate::command::{Command, Program, Run, Work};
use crate::commands::{
    alarm, auth, check, endpoint, history, kv, lease, lock, maintenance, member, mirror, role, txn,
    user, watch,
};
use crate::context::Context;
use crate::flags::{Flag, Kind};

/// A command's function as the table has it.
macro_rules! run {
    ($function:path) => {
        Some({
            fn run(context: &Context) -> Work<'_> {
                Box::pin($function(context))
            }
            run as Run
        })
    };
}

const fn group(path: &'static str, arguments: &'static str, short: &'static str) -> Command {
    Command { path, arguments, short, long: "", flags: &[], run: None }
}

const fn command(
    path: &'static str,
    arguments: &'static str,
    short: &'static str,
    flags: &'static [&'static [Flag]],
    run: Option<Run>,
) -> Command {
    Command { path, arguments, short, long: "", flags, run }
}

const fn with_long(command: Command, long: &'static str) -> Command {
    Command { long, ..command }
}

const OUTPUT: Flag = Flag::new(
    Kind::Text,
    "write-out",
    "simple",
    "set the output format (fields, json, protobuf, simple, table)",
)
.short('w');
const HEX: Flag = Flag::switch("hex", "print byte strings as hex encoded strings");

#[rustfmt::skip]
const GLOBAL: &[Flag] = &[
    Flag::new(Kind::List, "endpoints", "127.0.0.1:2379", "gRPC endpoints"),
    Flag::switch("debug", "enable client-side debug logging"),
    OUTPUT,
    HEX,
    Flag::new(Kind::Duration, "dial-timeout", "2s", "dial timeout for client connections"),
    Flag::new(Kind::Duration, "command-timeout", "5s", "timeout for short running command (excluding dial timeout)"),
    Flag::new(Kind::Duration, "keepalive-time", "2s", "keepalive time for client connections"),
    Flag::new(Kind::Duration, "keepalive-timeout", "6s", "keepalive timeout for client connections"),
    Flag::new(Kind::Switch, "insecure-transport", "true", "disable transport security for client connections"),
    Flag::new(Kind::Switch, "insecure-discovery", "true", "accept insecure SRV records describing cluster endpoints"),
    Flag::switch("insecure-skip-tls-verify", "skip server certificate verification (CAUTION: this option should be enabled only for testing purposes)"),
    Flag::text("cert", "identify secure client using this TLS certificate file"),
    Flag::text("key", "identify secure client using this TLS key file"),
    Flag::text("cacert", "verify certificates of TLS-enabled secure servers using this CA bundle"),
    Flag::text("user", "username[:password] for authentication (prompt if password is not supplied)"),
    Flag::text("password", "password for authentication (if this option is used, --user option shouldn't include password)"),
    Flag::text("auth-jwt-token", "JWT token used for authentication (if this option is used, --user and --password should not be set)"),
    Flag::text("discovery-srv", "domain name to query for SRV records describing cluster endpoints").short('d'),
    Flag::text("discovery-srv-name", "service name to query when using DNS discovery"),
];

#[rustfmt::skip]
const CONSISTENCY: &[Flag] =
    &[Flag::new(Kind::Text, "consistency", "l", "Linearizable(l) or Serializable(s)")];

#[rustfmt::skip]
const GET: &[Flag] = &[
    Flag::new(Kind::Text, "consistency", "l", "Linearizable(l) or Serializable(s)"),
    Flag::text("order", "Order of results; ASCEND or DESCEND (ASCEND by default)"),
    Flag::text("sort-by", "Sort target; CREATE, KEY, MODIFY, VALUE, or VERSION"),
    Flag::number("limit", "Maximum number of results"),
    Flag::switch("prefix", "Get keys with matching prefix"),
    Flag::switch("from-key", "Get keys that are greater than or equal to the given key using byte compare"),
    Flag::number("rev", "Specify the kv revision"),
    Flag::text("at-time", "Get keys as they were at a time, such as 2026-05-01T12:00:00Z, or some time ago, such as -5m (isopod store only)"),
    Flag::number("min-create-rev", "Minimum create revision"),
    Flag::number("max-create-rev", "Maximum create revision"),
    Flag::number("min-mod-rev", "Minimum modification revision"),
    Flag::number("max-mod-rev", "Maximum modification revision"),
    Flag::switch("keys-only", "Get only the keys"),
    Flag::switch("count-only", "Get only the count"),
    Flag::switch("print-value-only", "Only write values when using the \"simple\" output format"),
];

#[rustfmt::skip]
const PUT: &[Flag] = &[
    Flag::new(Kind::Text, "lease", "0", "lease ID (in hexadecimal) to attach to the key"),
    Flag::switch("prev-kv", "return the previous key-value pair before modification"),
    Flag::switch("ignore-value", "updates the key using its current value"),
    Flag::switch("ignore-lease", "updates the key using its current lease"),
];

#[rustfmt::skip]
const DEL: &[Flag] = &[
    Flag::switch("prefix", "delete keys with matching prefix"),
    Flag::switch("prev-kv", "return deleted key-value pairs"),
    Flag::switch("from-key", "delete keys that are greater than or equal to the given key using byte compare"),
    Flag::switch("range", "delete range of keys"),
];

const INTERACTIVE: &[Flag] =
    &[Flag::switch("interactive", "Input transaction in interactive mode").short('i')];

#[rustfmt::skip]
const WATCH: &[Flag] = &[
    Flag::switch("interactive", "Interactive mode").short('i'),
    Flag::switch("prefix", "Watch on a prefix if prefix is set"),
    Flag::number("rev", "Revision to start watching"),
    Flag::switch("prev-kv", "get the previous key-value pair before the event happens"),
    Flag::switch("progress-notify", "get periodic watch progress notification from server"),
];

const PHYSICAL: &[Flag] = &[Flag::switch(
    "physical",
    "'true' to wait for compaction to physically remove all old revisions",
)];
const KEYS: &[Flag] = &[Flag::switch("keys", "Get keys attached to this lease")];
const ONCE: &[Flag] = &[Flag::switch(
    "once",
    "Resets the keep-alive time to its original value and exits immediately",
)];
const PEER_URLS: &[Flag] = &[Flag::text("peer-urls", "comma separated peer URLs for the member.")];
const LEARNER: &[Flag] = &[Flag::switch("learner", "indicates if the new member is raft learner")];
const CLUSTER: &[Flag] =
    &[Flag::switch("cluster", "use all endpoints from the cluster member list")];
const REVISION: &[Flag] =
    &[Flag::number("rev", "maximum revision to hash (default: all revisions)")];
const TTL: &[Flag] = &[Flag::new(Kind::Number, "ttl", "10", "timeout for session")];
const LISTEN: &[Flag] = &[Flag::switch("listen", "observation mode").short('l')];

#[rustfmt::skip]
const MIRROR: &[Flag] = &[
    Flag::text("prefix", "Key-value prefix to mirror"),
    Flag::number("rev", "Specify the kv revision to start to mirror"),
    Flag::new(Kind::Number, "max-txn-ops", "128", "Maximum number of operations permitted in a transaction during syncing updates."),
    Flag::text("dest-prefix", "destination prefix to mirror a prefix to a different prefix in the destination cluster"),
    Flag::switch("no-dest-prefix", "mirror key-values to the root of the destination cluster"),
    Flag::text("dest-cert", "Identify secure client using this TLS certificate file for the destination cluster"),
    Flag::text("dest-key", "Identify secure client using this TLS key file"),
    Flag::text("dest-cacert", "Verify certificates of TLS enabled secure servers using this CA bundle"),
    Flag::new(Kind::Switch, "dest-insecure-transport", "true", "Disable transport security for client connections"),
    Flag::text("dest-user", "Destination username[:password] for authentication (prompt if password is not supplied)"),
    Flag::text("dest-password", "Destination password for authentication (if this option is used, --user option shouldn't include password)"),
];

#[rustfmt::skip]
const PERF: &[Flag] = &[
    Flag::new(Kind::Text, "load", "s", "The performance check's workload model. Accepted workloads: s(small), m(medium), l(large), xl(xLarge)"),
    Flag::new(Kind::Text, "prefix", "/etcdctl-check-perf/", "The prefix for writing the performance check's keys."),
    Flag::switch("auto-compact", "Compact storage with last revision after test is finished."),
    Flag::switch("auto-defrag", "Defragment storage after test is finished."),
];

#[rustfmt::skip]
const NEW_USER: &[Flag] = &[
    Flag::new(Kind::Switch, "interactive", "true", "Read password from stdin instead of interactive terminal"),
    Flag::text("new-user-password", "Supply password from the command line flag"),
    Flag::switch("no-password", "Create a user without password (CN based auth only)"),
];
const PASSWORD: &[Flag] = &[Flag::new(
    Kind::Switch,
    "interactive",
    "true",
    "If true, read password from stdin instead of interactive terminal",
)];
const DETAIL: &[Flag] = &[Flag::switch("detail", "Show permissions of roles granted to the user")];

#[rustfmt::skip]
const PERMISSION: &[Flag] = &[
    Flag::switch("prefix", "a prefix permission"),
    Flag::switch("from-key", "a permission of keys that are greater than or equal to the given key using byte compare"),
];

#[rustfmt::skip]
const RESTORE: &[Flag] = &[
    Flag::text("data-dir", "Path to the output data directory"),
    Flag::text("wal-dir", "Accepted for compatibility; the log is created by the first start, in its --wal-dir"),
    Flag::new(Kind::Text, "initial-cluster", "default=http://localhost:2380", "Initial cluster configuration for restore bootstrap"),
    Flag::new(Kind::Text, "initial-cluster-token", "etcd-cluster", "Initial cluster token for the etcd cluster during restore bootstrap"),
    Flag::new(Kind::Text, "initial-advertise-peer-urls", "http://localhost:2380", "List of this member's peer URLs to advertise to the rest of the cluster"),
    Flag::new(Kind::Text, "name", "default", "Human-readable name for this member"),
    Flag::switch("skip-hash-check", "Ignore snapshot integrity hash value (required if copied from data directory)"),
    Flag::number("initial-memory-map-size", "Accepted for compatibility; has no effect"),
    Flag::number("bump-revision", "How much to increase the latest revision after restore"),
    Flag::switch("mark-compacted", "Mark the latest revision after restore as the point of scheduled compaction (required if --bump-revision > 0, disallowed otherwise)"),
];

const TXN_LONG: &str = "\
Txn reads multiple etcd requests from standard input and applies them as a single atomic transaction.
A transaction consists of three components:
1) a list of conditions,
2) a list of requests to apply if all the conditions are true,
3) a list of requests to apply if any condition is false.

A condition is TARGET(\"KEY\") RELATION \"VALUE\" with a target of value, version, create, mod or lease
and a relation of =, !=, < or >. A request is a get, put or del as on the command line. An empty line
ends each list.";

const PUT_LONG: &str = "\
A value that begins with '-' is parsed as a flag unless '--' precedes it.
Without a value and without --ignore-value, the value is read from standard input.";

const DIFF_LONG: &str = "\
A line that begins with - is a key as it was at the first revision, + as it was at the second.
With isopod store, timestamps can be given instead of revisions: 2026-05-01T12:00:00Z, or -- -5m -0s.
This command is isopod's own, and also works against etcd.";

const UNDO_LONG: &str = "\
Reverts every put and delete of the revision in one transaction, which fails if any of its keys
was modified since. This command is isopod's own, and also works against etcd.";

const RESTORE_LONG: &str = "\
Creates a data directory for isopod store from a snapshot that etcd or isopod saved.
Each member of the new cluster is restored from the same file, with its own name.";

#[rustfmt::skip]
const KV_COMMANDS: &[Command] = &[
    command("get", "[options] <key> [range_end]", "Gets the key or a range of keys", &[GET], run!(kv::get)),
    with_long(command("put", "[options] <key> <value> (<value> can also be given from stdin)", "Puts the given key into the store", &[PUT], run!(kv::put)), PUT_LONG),
    command("del", "[options] <key> [range_end]", "Removes the specified key or range of keys [key, range_end)", &[DEL], run!(kv::del)),
    with_long(command("txn", "[options]", "Txn processes all the requests in one transaction", &[INTERACTIVE], run!(txn::txn)), TXN_LONG),
    command("compaction", "[options] <revision>", "Compacts the event history in etcd", &[PHYSICAL], run!(kv::compaction)),
    command("watch", "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]", "Watches events stream on keys or prefixes", &[WATCH], run!(watch::watch)),
    with_long(command("diff", "<revision> <revision> [prefix]", "Shows which keys differ between two revisions", &[], run!(history::diff)), DIFF_LONG),
    with_long(command("undo", "<revision>", "Reverts the changes of a revision", &[], run!(history::undo)), UNDO_LONG),
    group("lease", "<subcommand>", "Lease related commands"),
    command("lease grant", "<ttl>", "Creates leases", &[], run!(lease::grant)),
    command("lease revoke", "<leaseID>", "Revokes leases", &[], run!(lease::revoke)),
    command("lease timetolive", "<leaseID> [options]", "Get lease information", &[KEYS], run!(lease::time_to_live)),
    command("lease list", "", "List all active leases", &[], run!(lease::list)),
    command("lease keep-alive", "[options] <leaseID>", "Keeps leases alive (renew)", &[ONCE], run!(lease::keep_alive)),
    command("lock", "<lockname> [exec-command arg1 arg2 ...]", "Acquires a named lock", &[TTL], run!(lock::lock)),
    command("elect", "<election-name> [proposal]", "Observes and participates in leader election", &[LISTEN], run!(lock::elect)),
    group("member", "<subcommand>", "Membership related commands"),
    command("member add", "<memberName> [options]", "Adds a member into the cluster", &[PEER_URLS, LEARNER], run!(member::add)),
    command("member remove", "<memberID>", "Removes a member from the cluster", &[], run!(member::remove)),
    command("member update", "<memberID> [options]", "Updates a member in the cluster", &[PEER_URLS], run!(member::update)),
    command("member list", "", "Lists all members in the cluster", &[CONSISTENCY], run!(member::list)),
    command("member promote", "<memberID>", "Promotes a non-voting member in the cluster", &[], run!(member::promote)),
    group("endpoint", "<subcommand>", "Endpoint related commands"),
    command("endpoint health", "", "Checks the healthiness of endpoints specified in `--endpoints` flag", &[CLUSTER], run!(endpoint::health)),
    command("endpoint status", "", "Prints out the status of endpoints specified in `--endpoints` flag", &[CLUSTER], run!(endpoint::status)),
    command("endpoint hashkv", "", "Prints the KV history hash for each endpoint in --endpoints", &[CLUSTER, REVISION], run!(endpoint::hash_kv)),
    group("alarm", "<subcommand>", "Alarm related commands"),
    command("alarm disarm", "", "Disarms all alarms", &[], run!(alarm::disarm)),
    command("alarm list", "", "Lists all alarms", &[], run!(alarm::list)),
    command("defrag", "", "Defragments the storage of the etcd members with given endpoints", &[CLUSTER], run!(maintenance::defrag)),
    group("snapshot", "<subcommand>", "Manages etcd node snapshots"),
    command("snapshot save", "<filename>", "Stores an etcd node backend snapshot to a given file", &[], run!(maintenance::snapshot_save)),
    with_long(command("snapshot restore", "<filename> [options]", "Restores an etcd member snapshot to an etcd directory", &[RESTORE], run!(admin::restore)), RESTORE_LONG),
    command("snapshot status", "<filename>", "Gets backend snapshot status of a given file", &[], run!(admin::status)),
    command("move-leader", "<transferee-member-id>", "Transfers leadership to another etcd cluster member.", &[], run!(maintenance::move_leader)),
    group("auth", "<enable or disable>", "Enable or disable authentication"),
    command("auth enable", "", "Enables authentication", &[], run!(auth::enable)),
    command("auth disable", "", "Disables authentication", &[], run!(auth::disable)),
    command("auth status", "", "Returns authentication status", &[], run!(auth::status)),
    group("user", "<subcommand>", "User related commands"),
    command("user add", "<user name or user:password> [options]", "Adds a new user", &[NEW_USER], run!(user::add)),
    command("user delete", "<user name>", "Deletes a user", &[], run!(user::delete)),
    command("user get", "<user name> [options]", "Gets detailed information of a user", &[DETAIL], run!(user::get)),
    command("user list", "", "Lists all users", &[], run!(user::list)),
    command("user passwd", "<user name> [options]", "Changes password of user", &[PASSWORD], run!(user::change_password)),
    command("user grant-role", "<user name> <role name>", "Grants a role to a user", &[], run!(user::grant_role)),
    command("user revoke-role", "<user name> <role name>", "Revokes a role from a user", &[], run!(user::revoke_role)),
    group("role", "<subcommand>", "Role related commands"),
    command("role add", "<role name>", "Adds a new role", &[], run!(role::add)),
    command("role delete", "<role name>", "Deletes a role", &[], run!(role::delete)),
    command("role get", "<role name>", "Gets detailed information of a role", &[], run!(role::get)),
    command("role list", "", "Lists all roles", &[], run!(role::list)),
    command("role grant-permission", "[options] <role name> <permission type> <key> [endkey]", "Grants a key to a role", &[PERMISSION], run!(role::grant_permission)),
    command("role revoke-permission", "<role name> <key> [endkey]", "Revokes a key from a role", &[PERMISSION], run!(role::revoke_permission)),
    group("check", "<subcommand>", "commands for checking properties of the etcd cluster"),
    command("check perf", "[options]", "Check the performance of the etcd cluster", &[PERF], run!(check::perf)),
    command("make-mirror", "[options] <destination>", "Makes a mirror at the destination etcd cluster", &[MIRROR], run!(mirror::make_mirror)),
    group("downgrade", "<subcommand>", "Downgrade related commands"),
    command("downgrade validate", "<TARGET_VERSION>", "Validate downgrade capability before starting downgrade", &[], run!(maintenance::downgrade_validate)),
    command("downgrade enable", "<TARGET_VERSION>", "Start a downgrade action to cluster", &[], run!(maintenance::downgrade_enable)),
    command("downgrade cancel", "", "Cancel the ongoing downgrade action to cluster", &[], run!(maintenance::downgrade_cancel)),
    command("version", "", "Prints the version of etcdctl", &[], run!(maintenance::version)),
];

/// `isopod kv`.
pub(crate) static KV: Program = Program {
    name: "isopod kv",
    alias: "etcdctl",
    short: "A simple command line client for etcd3.",
    variables: "ETCDCTL",
    flags: GLOBAL,
    commands: KV_COMMANDS,
};

const ADMIN_FLAGS: &[Flag] = &[OUTPUT, HEX];
const DATA_DIR: &[Flag] =
    &[Flag::text("data-dir", "Required. Defragments a data directory not in use by etcd.")];

#[rustfmt::skip]
const ADMIN_COMMANDS: &[Command] = &[
    group("snapshot", "<subcommand>", "Manages etcd node snapshots"),
    with_long(command("snapshot restore", "<filename> --data-dir {output dir} [options]", "Restores an etcd member snapshot to an etcd directory", &[RESTORE], run!(admin::restore)), RESTORE_LONG),
    command("snapshot status", "<filename>", "Gets backend snapshot status of a given file", &[], run!(admin::status)),
    command("defrag", "", "Defragments the storage of the etcd", &[DATA_DIR], run!(admin::defrag)),
    command("version", "", "Prints the version of etcdutl", &[], run!(admin::version)),
];

/// `isopod kv-admin`.
pub(crate) static ADMIN: Program = Program {
    name: "isopod kv-admin",
    alias: "etcdutl",
    short: "An administrative command line tool for etcd3.",
    variables: "ETCDUTL",
    flags: ADMIN_FLAGS,
    commands: ADMIN_COMMANDS,
};
