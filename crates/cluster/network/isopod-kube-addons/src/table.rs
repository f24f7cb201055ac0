//! One of our nftables tables in the kernel, and notice of other programs' changes to the ruleset.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use isopod_kube_network::{Element, Layout, Plan, transaction};
use isopod_netfilter::{Batch, INET, ruleset};
use isopod_netlink::{Reader, Socket};
use rustix::io::Errno;
use rustix::net::netlink::NETFILTER;
use rustix::net::{RecvFlags, recv};

use crate::context::register;
use crate::error::Result;

const NFNLGRP_NFTABLES: u32 = 7;
/// `NFT_MSG_NEWTABLE` to `NFT_MSG_DELRULE`: tables, chains and rules, but not sets.
const RULESET_MESSAGES: std::ops::RangeInclusive<u16> = 0x0a00..=0x0a08;
/// Collects a burst of changes, such as a firewall's reload.
const SETTLE: Duration = Duration::from_millis(20);

/// A table, and what the kernel is known to hold of it.
pub(crate) struct Table {
    name: &'static str,
    socket: Option<Socket>,
    /// `None` at the start and after a failure, when the next commit must bring all elements.
    layout: Option<Layout>,
}

impl Table {
    pub(crate) fn new(name: &'static str) -> Self {
        Self { name, socket: None, layout: None }
    }

    /// Returns whether the next commit replaces the table.
    pub(crate) fn is_unknown(&self) -> bool {
        self.layout.is_none()
    }

    /// Makes the next commit replace the table.
    pub(crate) fn forget(&mut self) {
        self.layout = None;
    }

    /// Checks that no other program has flushed or deleted the table.
    pub(crate) fn verify(&mut self) {
        let chains = self.layout.iter().flat_map(|layout| &layout.chains);
        let Some((name, chain)) =
            chains.filter(|(_, c)| c.hook.is_some()).find(|(_, c)| !c.rules.is_empty())
        else {
            return;
        };
        if !ruleset::rules(INET, self.name, Some(name)).is_ok_and(|r| r.len() == chain.rules.len())
        {
            tracing::warn!(table = self.name, "another program removed our nftables rules");
            self.layout = None;
        }
    }

    /// Changes the layout and the elements in one transaction.
    pub(crate) fn commit(
        &mut self,
        layout: Layout,
        removed: &[Element],
        added: &[Element],
    ) -> Result<()> {
        let old = self.layout.take();
        if old.as_ref() != Some(&layout) || !removed.is_empty() || !added.is_empty() {
            self.run(transaction(self.name, (old.as_ref(), &layout), removed, added))?;
        }
        self.layout = Some(layout);
        Ok(())
    }

    /// Returns the names of the sets that rules add elements to.
    pub(crate) fn dynamic_sets(&self) -> Vec<String> {
        let sets = self.layout.iter().flat_map(|layout| &layout.sets);
        sets.filter(|(_, set)| set.dynamic_size.is_some()).map(|(name, _)| name.clone()).collect()
    }

    /// Deletes the table if it exists.
    pub(crate) fn delete(&mut self) -> Result<()> {
        self.layout = None;
        let mut batch = Batch::new(INET, self.name);
        batch.delete_table();
        // Without the privilege we cannot have made a table either.
        let harmless = [Errno::NOENT, Errno::PERM].map(|errno| Some(errno.raw_os_error()));
        match self.run(batch) {
            Err(error) if !harmless.contains(&error.errno()) => Err(error.into()),
            _ => Ok(()),
        }
    }

    pub(crate) fn run(&mut self, batch: Batch) -> isopod_netfilter::Result<()> {
        // A socket is not used again after a failure: it may hold more errors.
        let socket = self.socket.take().map_or_else(isopod_netfilter::open, Ok)?;
        batch.commit_on(&socket, &format!("update the nftables table {}", self.name))?;
        self.socket = Some(socket);
        Ok(())
    }
}

/// A table that is planned as a whole.
pub(crate) struct PlannedTable {
    table: Table,
    elements: BTreeSet<Element>,
}

impl PlannedTable {
    pub(crate) fn new(name: &'static str) -> Self {
        Self { table: Table::new(name), elements: BTreeSet::new() }
    }

    /// Commits the difference from the last plan.
    pub(crate) fn apply(&mut self, Plan { layout, elements }: Plan) -> Result<()> {
        self.table.verify();
        if self.table.is_unknown() {
            self.elements.clear();
        }
        let removed: Vec<_> = self.elements.difference(&elements).cloned().collect();
        let added: Vec<_> = elements.difference(&self.elements).cloned().collect();
        self.elements = elements;
        self.table.commit(layout, &removed, &added)
    }

    /// Returns whether the last plan had no elements.
    pub(crate) fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    pub(crate) fn delete(&mut self) -> Result<()> {
        self.table.delete()
    }
}

/// Calls `changed` after any program has changed a table, a chain or a rule.
pub(crate) fn watch_ruleset(changed: impl Fn()) -> impl Future<Output = ()> {
    let open = || Socket::open_groups(Some(NETFILTER), 1 << (NFNLGRP_NFTABLES - 1));
    watch_netlink(open, |kind, _| RULESET_MESSAGES.contains(&kind), changed)
}

/// Subscribes at once. The future calls `changed` after each burst with a relevant notification.
pub(crate) fn watch_netlink(
    open: fn() -> io::Result<Socket>,
    is_relevant: fn(u16, &[u8]) -> bool,
    changed: impl Fn(),
) -> impl Future<Output = ()> {
    let socket = open();
    async move {
        let watch = async move {
            let socket = register(socket?.as_fd().try_clone_to_owned()?)?;
            loop {
                let mut ready = socket.readable().await?;
                tokio::time::sleep(SETTLE).await;
                ready.clear_ready();
                if drain(socket.as_fd(), is_relevant) {
                    changed();
                }
            }
        };
        let Err::<std::convert::Infallible, io::Error>(error) = watch.await;
        tracing::warn!("cannot watch the kernel's network configuration: {error}");
    }
}

/// Reads the queued notifications, and returns whether one is relevant or was lost.
fn drain(socket: BorrowedFd<'_>, is_relevant: fn(u16, &[u8]) -> bool) -> bool {
    let mut buffer = vec![0; 1 << 16];
    let mut changed = false;
    loop {
        match recv(socket, &mut buffer, RecvFlags::DONTWAIT) {
            Ok((length, _)) => {
                let mut messages = Reader::new(&buffer[..length]);
                changed =
                    changed || messages.any(|message| is_relevant(message.kind, message.body));
            }
            Err(Errno::NOBUFS) => changed = true,
            Err(_) => return changed,
        }
    }
}
