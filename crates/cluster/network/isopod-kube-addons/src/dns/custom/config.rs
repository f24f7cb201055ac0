//! The content of `coredns-custom`, and the way that it gives a query. It does no IO.
//!
//! A key `*.server` holds server blocks, each for some zones. A key `*.override` holds plugins of the
//! block for all other names, which also has the cluster's zone.

use std::net::{IpAddr, SocketAddr};

use isopod_kube_network::dns::Record;
use simple_dns::{QTYPE, RCODE};

use super::plugins::{
    Files, Forward, Hosts, Rewrite, Template, Unsupported, Upstream, is_in_zone, zone_name,
};
use super::syntax::{self, Directive};

/// The plugins that change no answer.
const WITHOUT_EFFECT: [&str; 13] = [
    "bufsize",
    "cache",
    "cancel",
    "debug",
    "errors",
    "health",
    "loadbalance",
    "log",
    "loop",
    "minimal",
    "prometheus",
    "ready",
    "reload",
];

#[derive(Debug, Default)]
pub(in crate::dns) struct Config {
    /// The server blocks, each with its zones.
    servers: Vec<(Vec<String>, Block)>,
    main: Block,
}

/// The plugins of a server block, in the order in which CoreDNS runs them.
#[derive(Debug, Default)]
struct Block {
    rewrites: Vec<Rewrite>,
    templates: Vec<Template>,
    hosts: Vec<Hosts>,
    /// Whether it has the plugin `kubernetes`.
    has_cluster: bool,
    forwards: Vec<Forward>,
}

/// The handling of a query.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::dns) enum Route {
    Answer(RCODE, Vec<Record>),
    /// Looks up a name, which may be a rewritten one: in the cluster if `asks_cluster`, then upstream.
    Lookup {
        name: String,
        asks_cluster: bool,
        upstream: Upstream,
    },
}

impl Config {
    /// Returns the configuration, and a message for each part of it that is not carried out.
    pub(super) fn parse(files: &Files) -> (Self, Vec<String>) {
        let mut config = Self::default();
        let mut problems = Vec::new();
        for (key, text) in files {
            let is_server = key.ends_with(".server");
            if !is_server && !key.ends_with(".override") {
                continue;
            }

            let mut report = |problem: String| problems.push(format!("{key}: {problem}"));
            match syntax::parse(text) {
                // Its private names must not go to the node's servers instead.
                Err(error) if is_server => {
                    report(format!("{error}, so the names of its zones fail"));
                    for words in syntax::outermost_openings(text) {
                        let server = Directive { words, block: Vec::new() };
                        config.add_server(&server, files, &mut |_| {});
                    }
                }
                Err(error) => report(format!("{error}, so the key is ignored")),
                Ok(servers) if is_server => {
                    servers.iter().for_each(|server| config.add_server(server, files, &mut report));
                }
                Ok(plugins) => {
                    let unsupported =
                        plugins.iter().filter_map(|it| config.main.add(it, files).err());
                    unsupported.for_each(|problem| report(problem.to_string()));
                }
            }
        }
        (config, problems)
    }

    fn add_server(&mut self, server: &Directive, files: &Files, report: &mut dyn FnMut(String)) {
        let mut zones = Vec::new();
        for key in server.words.iter().flat_map(|word| word.split(',')).filter(|it| !it.is_empty())
        {
            let key = key.strip_prefix("dns://").unwrap_or(key);
            match zone_name(key.strip_suffix(":53").unwrap_or(key)) {
                zone if zone == "." => report("use a key *.override for the zone `.`".into()),
                zone if zone.contains([':', '(']) => {
                    report(format!("the server `{key}` is not supported"))
                }
                zone => zones.push(zone),
            }
        }

        let mut block = Block::default();
        let problems =
            Vec::from_iter(server.block.iter().filter_map(|it| block.add(it, files).err()));
        // A block that is carried out in part could send private names to the wrong servers.
        if let Some(problem) = problems.first() {
            report(format!("{problem}, so names in {} fail", zones.join(" ")));
            block = Block::default();
        }
        self.servers.push((zones, block));
    }

    /// Returns whether it leaves every query as it is.
    pub(in crate::dns) fn is_empty(&self) -> bool {
        let Block { rewrites, templates, hosts, forwards, has_cluster: _ } = &self.main;
        self.servers.is_empty()
            && rewrites.is_empty()
            && templates.is_empty()
            && hosts.is_empty()
            && forwards.is_empty()
    }

    /// Routes a name that is in lowercase and ends with a dot. `own` are this server's addresses.
    pub(in crate::dns) fn route(&self, name: &str, kind: QTYPE, own: &[IpAddr]) -> Route {
        let zones = self
            .servers
            .iter()
            .flat_map(|(zones, block)| zones.iter().map(move |zone| (zone, block)));
        let closest =
            zones.filter(|(zone, _)| is_in_zone(name, zone)).max_by_key(|(zone, _)| zone.len());
        let in_main = |name: &str| self.main.route(name, kind, true, Upstream::Node);
        let Some((_, block)) = closest else { return in_main(name) };

        // A block reaches the cluster's names by forwarding to CoreDNS itself.
        let is_own = |server: &SocketAddr| {
            server.port() == 53
                && (own.contains(&server.ip()) || server.ip() == IpAddr::from([127, 0, 0, 1]))
        };
        match block.route(name, kind, block.has_cluster, Upstream::Unusable) {
            Route::Lookup { name, upstream: Upstream::Servers(servers), .. }
                if servers.iter().any(is_own) =>
            {
                in_main(&name)
            }
            route => route,
        }
    }
}

impl Block {
    fn add(&mut self, plugin: &Directive, files: &Files) -> Result<(), Unsupported> {
        match plugin.split().0 {
            "rewrite" => self.rewrites.push(Rewrite::parse(plugin)?),
            "template" => self.templates.push(Template::parse(plugin)?),
            "hosts" => self.hosts.push(Hosts::parse(plugin, files)?),
            "kubernetes" => self.has_cluster = true,
            "forward" => {
                let (forward, problem) = Forward::parse(plugin);
                self.forwards.push(forward);
                return problem.map_or(Ok(()), Err);
            }
            name if WITHOUT_EFFECT.contains(&name) => {}
            _ => return Err(Unsupported::line(plugin)),
        }
        Ok(())
    }

    fn route(&self, name: &str, kind: QTYPE, asks_cluster: bool, fallback: Upstream) -> Route {
        let mut name = name.to_owned();
        for rule in &self.rewrites {
            let Some(rewritten) = rule.apply(&name) else { continue };
            name = rewritten;
            if !rule.continues {
                break;
            }
        }

        let templated = self.templates.iter().find_map(|it| it.answer(&name, kind));
        let answer = templated.or_else(|| self.hosts.iter().find_map(|it| it.answer(&name)));
        if let Some((status, records)) = answer {
            return Route::Answer(status, records);
        }

        let forward = self.forwards.iter().find(|forward| forward.covers(&name));
        Route::Lookup {
            asks_cluster,
            upstream: forward.map_or(fallback, |it| it.upstream.clone()),
            name,
        }
    }
}

#[cfg(test)]
mod tests {
    use simple_dns::TYPE;

    use super::*;

    /// Describes the route of an A query, and the number of problems.
    fn route(key: &str, text: &str, name: &str) -> String {
        let files = Files::from([
            (key.into(), text.into()),
            ("a.hosts".into(), "192.0.2.8 file.test # old".into()),
        ]);
        let (config, problems) = Config::parse(&files);
        let route =
            match config.route(&format!("{name}."), TYPE::A.into(), &[[10, 43, 0, 10].into()]) {
                Route::Answer(status, records) => format!("{status:?} {records:?}"),
                Route::Lookup { name, asks_cluster, upstream } => {
                    format!("{name} {}{upstream:?}", if asks_cluster { "cluster " } else { "" })
                }
            };
        route + &" !".repeat(problems.len())
    }

    #[test]
    fn server_blocks_take_their_zones() {
        let stub = "a.test:53, b.test {\n errors\n cache 30\n forward . 192.0.2.1 192.0.2.2:5353\n}\n\
                    x.a.test {\n forward . /etc/resolv.conf\n}";
        let hosts =
            "test {\n hosts /etc/coredns/custom/a.hosts {\n 192.0.2.7 Wiki.test w.test\n }\n}";
        let both = "test {\n hosts {\n 192.0.2.7 w.test\n fallthrough\n }\n forward . 192.0.2.1\n}";
        let wildcard = "test {\n template IN A {\n match \"^[a-z]+\\.test\\.$\"\n \
                        answer \"{{ .Name }} 60 IN A 192.0.2.9\"\n }\n}";
        let back =
            "test {\n rewrite name suffix .test .svc.cluster.local\n forward . 10.43.0.10\n}";
        for (text, name, expected) in [
            (stub, "h.a.test", "h.a.test. Servers([192.0.2.1:53, 192.0.2.2:5353])"),
            (stub, "b.test", "b.test. Servers([192.0.2.1:53, 192.0.2.2:5353])"),
            (stub, "h.x.a.test", "h.x.a.test. Node"),
            (stub, "ba.test", "ba.test. cluster Node"),
            (hosts, "wiki.test", "NoError [Address(192.0.2.7)]"),
            (hosts, "file.test", "NoError [Address(192.0.2.8)]"),
            (hosts, "other.test", "ServerFailure []"),
            (both, "other.test", "other.test. Servers([192.0.2.1:53])"),
            (wildcard, "any.test", "NoError [Address(192.0.2.9)]"),
            (wildcard, "a.b.test", "ServerFailure []"),
            (back, "web.ns.test", "web.ns.svc.cluster.local. cluster Node"),
            (
                "10.1.0.0/16 {\n forward . 192.0.2.1\n}",
                "4.3.1.10.in-addr.arpa",
                "4.3.1.10.in-addr.arpa. Servers([192.0.2.1:53])",
            ),
            // What is not understood never sends a name to other servers.
            ("test {\n forward . tls://192.0.2.1\n}", "a.test", "a.test. Unusable !"),
            ("test {\n acl {\n block\n }\n forward . 192.0.2.1\n}", "a.test", "a.test. Unusable !"),
            (". {\n whoami\n}", "a.test", "a.test. cluster Node ! !"),
            ("test {\n forward . 192.0.2.1", "a.test", "a.test. Unusable !"),
            ("test {\n template IN A {\n}", "a.in", "a.in. cluster Node !"),
            ("}", "a.test", "a.test. cluster Node !"),
        ] {
            assert_eq!(route("x.server", text, name), expected, "{name} by {text}");
        }
    }

    #[test]
    fn overrides_come_before_the_cluster_and_the_nodes_servers() {
        let chain = "rewrite continue name prefix a. b.\nrewrite name substring .test .example\nrewrite name b.example c";
        for (text, name, expected) in [
            (
                "rewrite name App.test web.ns.svc.cluster.local",
                "app.test",
                "web.ns.svc.cluster.local. cluster Node",
            ),
            ("rewrite name app.test other", "my.app.test", "my.app.test. cluster Node"),
            (
                "rewrite stop {\n name regex (.*)\\.test {1}.example\n answer auto\n}",
                "a.test",
                "a.example. cluster Node",
            ),
            (chain, "a.test", "b.example. cluster Node"),
            (
                "forward test 192.0.2.1 {\n except x.test\n}",
                "a.test",
                "a.test. cluster Servers([192.0.2.1:53])",
            ),
            ("forward test 192.0.2.1 {\n except x.test\n}", "x.test", "x.test. cluster Node"),
            ("forward . tls://192.0.2.1", "a.test", "a.test. cluster Unusable !"),
            ("template ANY ANY ads.test {\n rcode NXDOMAIN\n}", "x.ads.test", "NameError []"),
            ("template ANY AAAA {\n rcode NOERROR\n}\nlog", "a.test", "a.test. cluster Node"),
            ("rewrite type ANY HINFO", "a.test", "a.test. cluster Node !"),
        ] {
            assert_eq!(route("x.override", text, name), expected, "{name} by {text}");
        }
    }
}
