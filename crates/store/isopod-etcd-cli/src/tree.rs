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
    "output format: simple, table, json, fields or protobuf",
)
.short('w');
const HEX: Flag = Flag::switch("hex", "show keys and values in hexadecimal");

#[rustfmt::skip]
const GLOBAL: &[Flag] = &[
    Flag::new(Kind::List, "endpoints", "127.0.0.1:2379", "gRPC endpoints"),
    Flag::switch("debug", "enable client-side debug logging"),
    OUTPUT,
    HEX,
    Flag::new(Kind::Duration, "dial-timeout", "2s", "dial timeout for client connections"),
    Flag::new(Kind::Duration, "command-timeout", "5s", "time limit for a short command, once connected"),
    Flag::new(Kind::Duration, "keepalive-time", "2s", "keepalive time for client connections"),
    Flag::new(Kind::Duration, "keepalive-timeout", "6s", "keepalive timeout for client connections"),
    Flag::new(Kind::Switch, "insecure-transport", "true", "connect without TLS"),
    Flag::new(Kind::Switch, "insecure-discovery", "true", "allow endpoints without TLS in SRV discovery"),
    Flag::switch("insecure-skip-tls-verify", "trust any server certificate (unsafe: for tests only)"),
    Flag::text("cert", "TLS client certificate file"),
    Flag::text("key", "TLS client private key file"),
    Flag::text("cacert", "CA bundle for verifying the servers"),
    Flag::text("user", "log in as username[:password]; asks for a missing password"),
    Flag::text("password", "password to log in with; --user is then only the name"),
    Flag::text("auth-jwt-token", "JWT to authenticate with, instead of --user and --password"),
    Flag::text("discovery-srv", "discover the endpoints from this domain's SRV records").short('d'),
    Flag::text("discovery-srv-name", "service name for SRV discovery"),
];

#[rustfmt::skip]
const CONSISTENCY: &[Flag] =
    &[Flag::new(Kind::Text, "consistency", "l", "Linearizable(l) or Serializable(s)")];

#[rustfmt::skip]
const GET: &[Flag] = &[
    Flag::new(Kind::Text, "consistency", "l", "Linearizable(l) or Serializable(s)"),
    Flag::text("order", "sort direction: ASCEND (default) or DESCEND"),
    Flag::text("sort-by", "field to sort on: KEY, VALUE, VERSION, CREATE or MODIFY"),
    Flag::number("limit", "Maximum number of results"),
    Flag::switch("prefix", "Get keys with matching prefix"),
    Flag::switch("from-key", "get every key from this one onward, in byte order"),
    Flag::number("rev", "Specify the kv revision"),
    Flag::text("at-time", "Get keys as they were at a time, such as 2026-05-01T12:00:00Z, or some time ago, such as -5m (isopod store only)"),
    Flag::number("min-create-rev", "Minimum create revision"),
    Flag::number("max-create-rev", "Maximum create revision"),
    Flag::number("min-mod-rev", "Minimum modification revision"),
    Flag::number("max-mod-rev", "Maximum modification revision"),
    Flag::switch("keys-only", "Get only the keys"),
    Flag::switch("count-only", "Get only the count"),
    Flag::switch("print-value-only", "omit the keys from \"simple\" output"),
    Flag::switch("stream", "Get the keys in pieces, which spares the server's memory"),
];

#[rustfmt::skip]
const PUT: &[Flag] = &[
    Flag::new(Kind::Text, "lease", "0", "bind the key to this lease (hex ID)"),
    Flag::switch("prev-kv", "also print the key and value that were replaced"),
    Flag::switch("ignore-value", "keep the existing value"),
    Flag::switch("ignore-lease", "keep the existing lease"),
];

#[rustfmt::skip]
const DEL: &[Flag] = &[
    Flag::switch("prefix", "delete keys with matching prefix"),
    Flag::switch("prev-kv", "return deleted key-value pairs"),
    Flag::switch("from-key", "delete every key from this one onward, in byte order"),
    Flag::switch("range", "delete range of keys"),
];

const INTERACTIVE: &[Flag] =
    &[Flag::switch("interactive", "Input transaction in interactive mode").short('i')];

#[rustfmt::skip]
const WATCH: &[Flag] = &[
    Flag::switch("interactive", "Interactive mode").short('i'),
    Flag::switch("prefix", "watch every key with this prefix"),
    Flag::number("rev", "Revision to start watching"),
    Flag::switch("prev-kv", "include the prior key and value in each event"),
    Flag::switch("progress-notify", "get periodic watch progress notification from server"),
];

const PHYSICAL: &[Flag] =
    &[Flag::switch("physical", "return only once the old revisions are removed from storage")];
const KEYS: &[Flag] = &[Flag::switch("keys", "also list the lease's keys")];
const ONCE: &[Flag] = &[Flag::switch("once", "renew the lease once and exit")];
const PEER_URLS: &[Flag] =
    &[Flag::text("peer-urls", "the member's peer URLs, separated by commas")];
const LEARNER: &[Flag] = &[Flag::switch("learner", "add the member as a learner (non-voting)")];
const CLUSTER: &[Flag] = &[Flag::switch("cluster", "address every member of the cluster")];
const REVISION: &[Flag] = &[Flag::number("rev", "hash up to this revision (default: the latest)")];
const TTL: &[Flag] = &[Flag::new(Kind::Number, "ttl", "10", "timeout for session")];
const LISTEN: &[Flag] = &[Flag::switch("listen", "observation mode").short('l')];

#[rustfmt::skip]
const MIRROR: &[Flag] = &[
    Flag::text("prefix", "Key-value prefix to mirror"),
    Flag::number("rev", "Specify the kv revision to start to mirror"),
    Flag::new(Kind::Number, "max-txn-ops", "128", "Maximum number of operations permitted in a transaction during syncing updates."),
    Flag::text("dest-prefix", "replace the source prefix with this one at the destination"),
    Flag::switch("no-dest-prefix", "strip the source prefix at the destination"),
    Flag::text("dest-cert", "TLS client certificate file for the destination"),
    Flag::text("dest-key", "TLS client private key file for the destination"),
    Flag::text("dest-cacert", "CA bundle for verifying the destination"),
    Flag::new(Kind::Switch, "dest-insecure-transport", "true", "connect to the destination without TLS"),
    Flag::text("dest-user", "log in to the destination as username[:password]; asks for a missing password"),
    Flag::text("dest-password", "password for the destination; --dest-user is then only the name"),
];

#[rustfmt::skip]
const PERF: &[Flag] = &[
    Flag::new(Kind::Text, "load", "s", "workload size: s, m, l or xl"),
    Flag::new(Kind::Text, "prefix", "/etcdctl-check-perf/", "key prefix for the test data"),
    Flag::switch("auto-compact", "compact to the latest revision afterward"),
    Flag::switch("auto-defrag", "defragment afterward"),
];

#[rustfmt::skip]
const NEW_USER: &[Flag] = &[
    Flag::new(Kind::Switch, "interactive", "true", "prompt for the password; if false, read it from stdin"),
    Flag::text("new-user-password", "the new user's password"),
    Flag::switch("no-password", "set no password: the user logs in by certificate CN only"),
];
const PASSWORD: &[Flag] = &[Flag::new(
    Kind::Switch,
    "interactive",
    "true",
    "prompt for the password; if false, read it from stdin",
)];
const DETAIL: &[Flag] = &[Flag::switch("detail", "also list the permissions of the user's roles")];

#[rustfmt::skip]
const PERMISSION: &[Flag] = &[
    Flag::switch("prefix", "a prefix permission"),
    Flag::switch("from-key", "cover every key from this one onward, in byte order"),
];

#[rustfmt::skip]
const RESTORE: &[Flag] = &[
    Flag::text("data-dir", "Path to the output data directory"),
    Flag::text("wal-dir", "Accepted for compatibility; the log is created by the first start, in its --wal-dir"),
    Flag::new(Kind::Text, "initial-cluster", "default=http://localhost:2380", "members of the restored cluster, as name=URL pairs"),
    Flag::new(Kind::Text, "initial-cluster-token", "etcd-cluster", "token that identifies the restored cluster"),
    Flag::new(Kind::Text, "initial-advertise-peer-urls", "http://localhost:2380", "peer URLs at which the other members reach this one"),
    Flag::new(Kind::Text, "name", "default", "Human-readable name for this member"),
    Flag::switch("skip-hash-check", "do not verify the checksum, which a file copied from a data directory lacks"),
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
    command("get", "[options] <key> [range_end]", "Reads a key or a key range", &[GET], run!(kv::get)),
    with_long(command("put", "[options] <key> <value> (<value> can also be given from stdin)", "Puts the given key into the store", &[PUT], run!(kv::put)), PUT_LONG),
    command("del", "[options] <key> [range_end]", "Deletes a key, or the keys in [key, range_end)", &[DEL], run!(kv::del)),
    with_long(command("txn", "[options]", "Runs requests as one atomic transaction", &[INTERACTIVE], run!(txn::txn)), TXN_LONG),
    command("compaction", "[options] <revision>", "Discards the history before a revision", &[PHYSICAL], run!(kv::compaction)),
    command("watch", "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]", "Streams the changes to keys or prefixes", &[WATCH], run!(watch::watch)),
    with_long(command("diff", "<revision> <revision> [prefix]", "Shows which keys differ between two revisions", &[], run!(history::diff)), DIFF_LONG),
    with_long(command("undo", "<revision>", "Reverts the changes of a revision", &[], run!(history::undo)), UNDO_LONG),
    group("lease", "<subcommand>", "Lease related commands"),
    command("lease grant", "<ttl>", "Creates leases", &[], run!(lease::grant)),
    command("lease revoke", "<leaseID>", "Revokes leases", &[], run!(lease::revoke)),
    command("lease timetolive", "<leaseID> [options]", "Get lease information", &[KEYS], run!(lease::time_to_live)),
    command("lease list", "", "List all active leases", &[], run!(lease::list)),
    command("lease keep-alive", "[options] <leaseID>", "Keeps leases alive (renew)", &[ONCE], run!(lease::keep_alive)),
    command("lock", "<lockname> [exec-command arg1 arg2 ...]", "Acquires a named lock", &[TTL], run!(lock::lock)),
    command("elect", "<election-name> [proposal]", "Campaigns in a leader election, or follows one", &[LISTEN], run!(lock::elect)),
    group("member", "<subcommand>", "Membership related commands"),
    command("member add", "<memberName> [options]", "Adds a cluster member", &[PEER_URLS, LEARNER], run!(member::add)),
    command("member remove", "<memberID>", "Removes a cluster member", &[], run!(member::remove)),
    command("member update", "<memberID> [options]", "Changes a member's peer URLs", &[PEER_URLS], run!(member::update)),
    command("member list", "", "Lists the cluster members", &[CONSISTENCY], run!(member::list)),
    command("member promote", "<memberID>", "Makes a learner a voting member", &[], run!(member::promote)),
    group("endpoint", "<subcommand>", "Endpoint related commands"),
    command("endpoint health", "", "Tests whether each endpoint is healthy", &[CLUSTER], run!(endpoint::health)),
    command("endpoint status", "", "Shows the status of each endpoint", &[CLUSTER], run!(endpoint::status)),
    command("endpoint hashkv", "", "Shows a hash of each endpoint's key history", &[CLUSTER, REVISION], run!(endpoint::hash_kv)),
    group("alarm", "<subcommand>", "Alarm related commands"),
    command("alarm disarm", "", "Disarms all alarms", &[], run!(alarm::disarm)),
    command("alarm list", "", "Lists all alarms", &[], run!(alarm::list)),
    command("defrag", "", "Reclaims free storage space on each endpoint", &[CLUSTER], run!(maintenance::defrag)),
    group("snapshot", "<subcommand>", "Manages etcd node snapshots"),
    command("snapshot save", "<filename>", "Saves a snapshot of a member to a file", &[], run!(maintenance::snapshot_save)),
    with_long(command("snapshot restore", "<filename> [options]", "Creates an isopod data directory from a snapshot", &[RESTORE], run!(admin::restore)), RESTORE_LONG),
    command("snapshot status", "<filename>", "Shows the hash, revision, key count and size of a snapshot", &[], run!(admin::status)),
    command("move-leader", "<transferee-member-id>", "Makes another member the leader", &[], run!(maintenance::move_leader)),
    group("auth", "<enable or disable>", "Enable or disable authentication"),
    command("auth enable", "", "Enables authentication", &[], run!(auth::enable)),
    command("auth disable", "", "Disables authentication", &[], run!(auth::disable)),
    command("auth status", "", "Returns authentication status", &[], run!(auth::status)),
    group("user", "<subcommand>", "User related commands"),
    command("user add", "<user name or user:password> [options]", "Adds a new user", &[NEW_USER], run!(user::add)),
    command("user delete", "<user name>", "Deletes a user", &[], run!(user::delete)),
    command("user get", "<user name> [options]", "Shows a user's roles", &[DETAIL], run!(user::get)),
    command("user list", "", "Lists all users", &[], run!(user::list)),
    command("user passwd", "<user name> [options]", "Changes password of user", &[PASSWORD], run!(user::change_password)),
    command("user grant-role", "<user name> <role name>", "Gives a user a role", &[], run!(user::grant_role)),
    command("user revoke-role", "<user name> <role name>", "Takes a role away from a user", &[], run!(user::revoke_role)),
    group("role", "<subcommand>", "Role related commands"),
    command("role add", "<role name>", "Adds a new role", &[], run!(role::add)),
    command("role delete", "<role name>", "Deletes a role", &[], run!(role::delete)),
    command("role get", "<role name>", "Shows a role's permissions", &[], run!(role::get)),
    command("role list", "", "Lists all roles", &[], run!(role::list)),
    command("role grant-permission", "[options] <role name> <permission type> <key> [endkey]", "Gives a role access to a key or range", &[PERMISSION], run!(role::grant_permission)),
    command("role revoke-permission", "<role name> <key> [endkey]", "Removes a role's access to a key or range", &[PERMISSION], run!(role::revoke_permission)),
    group("check", "<subcommand>", "commands for checking properties of the etcd cluster"),
    command("check perf", "[options]", "Measures the cluster's throughput and latency", &[PERF], run!(check::perf)),
    command("make-mirror", "[options] <destination>", "Replicates keys continuously to another cluster", &[MIRROR], run!(mirror::make_mirror)),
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

const ADMIN_FLAGS: &[Flag] = &[
    OUTPUT,
    HEX,
    Flag::new(Kind::Duration, "timeout", "10s", "no effect: no command waits for a file's lock"),
];
const DATA_DIR: &[Flag] =
    &[Flag::text("data-dir", "data directory to defragment; no server may be using it (required)")];

#[rustfmt::skip]
const ADMIN_COMMANDS: &[Command] = &[
    group("snapshot", "<subcommand>", "Manages etcd node snapshots"),
    with_long(command("snapshot restore", "<filename> --data-dir {output dir} [options]", "Creates an isopod data directory from a snapshot", &[RESTORE], run!(admin::restore)), RESTORE_LONG),
    command("snapshot status", "<filename>", "Shows the hash, revision, key count and size of a snapshot", &[], run!(admin::status)),
    command("defrag", "", "Reclaims free space in an offline data directory", &[DATA_DIR], run!(admin::defrag)),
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
