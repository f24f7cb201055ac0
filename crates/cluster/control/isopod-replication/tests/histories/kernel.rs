//! A model of DRBD 8.4 with protocol C and `fencing resource-and-stonith`, on three machines.

use isopod_replication::{Connection, Device, Disk, Role};

/// A copy on a machine's disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Image {
    pub(crate) seat: u64,
    /// A bit for each write that it holds.
    pub(crate) writes: u128,
    pub(crate) is_consistent: bool,
    /// Stands for DRBD's UUIDs: it rises with a write that the peer's disk did not get.
    generation: u32,
}

impl Image {
    pub(crate) fn blank(seat: u64) -> Self {
        Self { seat, ..Self::default() }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) peer: usize,
    pub(crate) epoch: u64,
    pub(crate) discards: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Machine {
    pub(crate) image: Image,
    pub(crate) has_image: bool,
    pub(crate) device: Option<Device>,
    pub(crate) link: Option<Link>,
    /// The writes that are on its own disk and wait for the peer.
    pending: u128,
}

#[derive(Debug, Default)]
pub(crate) struct Kernels {
    pub(crate) machines: [Machine; 3],
    /// The resync source and target of the working connection. After a cut, each side still looks
    /// connected until its own `time_out`.
    session: Option<[usize; 2]>,
    /// A bit for each write that a program has seen succeed.
    pub(crate) acknowledged: u128,
    /// The number of writes so far, which is also the bit of the next write.
    writes: u32,
}

impl Kernels {
    pub(crate) fn device(&mut self, node: usize) -> &mut Device {
        self.machines[node].device.as_mut().expect("the step needs a device")
    }

    fn peer(&self, node: usize) -> Option<usize> {
        let [source, target] = self.session.filter(|pair| pair.contains(&node))?;
        Some(if node == source { target } else { source })
    }

    /// Returns whether a write on this node would be acknowledged.
    pub(crate) fn can_write(&self, node: usize) -> bool {
        self.machines[node].device.is_some_and(|device| {
            let needs_peer = matches!(device.connection, Connection::Connected(_, Disk::UpToDate));
            let has_path = match needs_peer {
                true => self.peer(node).is_some(),
                false => device.disk == Disk::UpToDate,
            };
            device.role == Role::Primary && !device.is_frozen && has_path
        })
    }

    pub(crate) fn write(&mut self, node: usize) {
        let Some(device) = self.machines[node].device else { return };
        if device.role != Role::Primary || device.is_frozen || self.writes == u128::BITS {
            return;
        }
        let write = 1 << self.writes;
        self.writes += 1;

        let mut disks = Vec::from_iter([node].into_iter().chain(self.peer(node)));
        disks.retain(|&node| self.device(node).disk != Disk::Diskless);
        for &disk in &disks {
            self.machines[disk].image.writes |= write;
        }
        if let [only] = disks[..] {
            self.machines[only].image.generation = self.writes;
        }
        if self.can_write(node) {
            self.acknowledged |= write;
        } else if !disks.is_empty() {
            self.machines[node].pending |= write;
        }
    }

    pub(crate) fn cut(&mut self, node: usize) {
        self.session.take_if(|pair| pair.contains(&node));
    }

    /// Lets a node notice that its link is dead.
    pub(crate) fn time_out(&mut self, node: usize) {
        if self.peer(node).is_some() {
            return;
        }
        let Some(device) = &mut self.machines[node].device else { return };
        if matches!(device.connection, Connection::Connected(_, Disk::UpToDate)) {
            device.is_frozen = device.role == Role::Primary;
        }
        if device.connection != Connection::StandAlone {
            device.connection = Connection::Connecting;
        }
    }

    pub(crate) fn disconnect(&mut self, node: usize) {
        self.cut(node);
        self.time_out(node);
        self.device(node).connection = Connection::StandAlone;
    }

    pub(crate) fn start(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        let disk = if machine.image.is_consistent { Disk::Consistent } else { Disk::Inconsistent };
        let connection = Connection::StandAlone;
        machine.device = Some(Device { role: Role::Secondary, disk, connection, is_frozen: false });
    }

    pub(crate) fn stop(&mut self, node: usize) {
        self.cut(node);
        self.machines[node].device = None;
        self.machines[node].pending = 0;
    }

    /// `primary --force` and `resume-io`, which check nothing.
    pub(crate) fn activate(&mut self, node: usize) {
        let device = self.device(node);
        if device.disk != Disk::Diskless {
            *device = Device { role: Role::Primary, disk: Disk::UpToDate, ..*device };
        }
        self.thaw(node);
    }

    fn thaw(&mut self, node: usize) {
        self.device(node).is_frozen = false;
        self.acknowledged |= std::mem::take(&mut self.machines[node].pending);
    }

    /// Connects a node, if its peer waits for it in the same epoch.
    pub(crate) fn handshake(&mut self, node: usize) {
        let waiting = |node: usize| {
            let machine = &self.machines[node];
            let device = machine.device.filter(|it| it.connection == Connection::Connecting)?;
            if device.disk == Disk::Diskless { None } else { machine.link }
        };
        let Some(link) = waiting(node) else { return };
        if !waiting(link.peer).is_some_and(|back| back.peer == node && back.epoch == link.epoch) {
            return;
        }

        let [target, source] = self.by_precedence([node, link.peer]);
        if self.device(target).role == Role::Primary {
            return self.disconnect(target);
        }
        if self.device(source).is_frozen && self.device(target).disk == Disk::Consistent {
            // "Can not thaw IO with an only Consistent peer", but the writes complete.
            self.acknowledged |= std::mem::take(&mut self.machines[source].pending);
            self.device(target).disk = Disk::UpToDate;
            return;
        }

        self.session = Some([source, target]);
        for node in [target, source] {
            self.machines[node].link.iter_mut().for_each(|link| link.discards = false);
        }
        if self.machines[source].image.is_consistent {
            self.set_disk(source, Disk::UpToDate);
            self.set_disk(target, Disk::Inconsistent);
        }
        if self.device(source).is_frozen {
            self.finish_resync();
            self.thaw(source);
        }
        self.exchange_states();
    }

    /// Sorts two nodes so that the better copy, which becomes the source of the resync, is last.
    fn by_precedence(&self, mut pair: [usize; 2]) -> [usize; 2] {
        pair.sort_by_key(|&node| {
            let Machine { image, link, device, .. } = &self.machines[node];
            let keeps = link.is_some_and(|link| !link.discards);
            let is_primary = device.is_some_and(|device| device.role == Role::Primary);
            (image.is_consistent, keeps, image.generation, is_primary)
        });
        pair
    }

    pub(crate) fn finish_resync(&mut self) {
        let Some([source, target]) = self.session else { return };
        if self.device(source).connection == Connection::Syncing {
            let seat = self.machines[target].image.seat;
            self.machines[target].image = Image { seat, ..self.machines[source].image };
            self.set_disk(target, Disk::UpToDate);
        }
    }

    pub(crate) fn skip_initial_sync(&mut self, node: usize) {
        if let Some(peer) = self.peer(node) {
            self.set_disk(node, Disk::UpToDate);
            self.set_disk(peer, Disk::UpToDate);
        }
    }

    /// A disk that fails cannot record that, so it looks consistent when it comes back.
    pub(crate) fn set_disk(&mut self, node: usize, disk: Disk) {
        self.device(node).disk = disk;
        if disk != Disk::Diskless {
            self.machines[node].image.is_consistent = disk > Disk::Inconsistent;
        }
        self.exchange_states();
    }

    pub(crate) fn exchange_states(&mut self) {
        let Some([source, target]) = self.session else { return };
        let disks = [source, target].map(|node| self.device(node).disk);
        for (node, peer) in [(source, target), (target, source)] {
            let Device { role, disk, .. } = *self.device(peer);
            self.device(node).connection = match disks {
                [Disk::UpToDate, Disk::Inconsistent] => Connection::Syncing,
                _ => Connection::Connected(role, disk),
            };
        }
    }
}
