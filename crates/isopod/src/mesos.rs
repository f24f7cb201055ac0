//! Joins the cluster's processes to the Mesos API, so that the cluster need not depend on it.

use std::ffi::OsString;

use isopod_kube_cli::{Mesos, MesosMaster, MesosNode};
use isopod_offers_server::{NodeOptions, Options, PodDirectories, run_master, run_node};

/// Runs `isopod agent` or `isopod kube-offers`.
pub(crate) fn main(arguments: Vec<OsString>) -> i32 {
    let mesos = Mesos {
        master: |client, flags| {
            let options = master_options(flags);
            Box::pin(async { Ok(run_master(client, options).await?) })
        },
        node: |client, node| {
            let MesosNode { name, address, kubeconfig, engine, root_directory, log_directory } =
                node;
            let options = NodeOptions { name, address, kubeconfig, engine };
            let directories = PodDirectories { root: root_directory, logs: log_directory };
            Box::pin(run_node(client, options, directories))
        },
    };
    mesos.command_main(arguments)
}

fn master_options(flags: MesosMaster) -> Options {
    Options {
        listen: flags.listen,
        relay_listen: flags.relay_listen,
        advertise_address: flags.advertise_address,
        identity: flags.identity,
        certificate: flags.certificate,
        key: flags.key,
        client_ca: flags.client_ca,
        default_image: flags.default_image,
        host_paths: flags.host_paths,
        plain_http: flags.plain_http,
        trusted_users: flags.trusted_users,
        anonymous_networks: flags.anonymous_networks,
        host_network: flags.host_network,
    }
}
