//! A service's mounts: volumes and tmpfs mounts here, and the order of all kinds.

use std::path::Path;

use isopod_kube_workload::{Mount, MountSource, object_name};

use crate::fields::NO_LABELS;
use crate::grants::GrantKind;
use crate::spec::{self, Storage, TmpfsOptions, Volume, VolumeOptions};
use crate::{Converter, Result};

impl Converter<'_> {
    pub(crate) fn mounts(&mut self) -> Result<Vec<Mount>> {
        let Storage { volumes, volumes_from, tmpfs: short_forms, shm_size, secrets, configs } =
            &self.spec.storage;

        let mut mounts = Vec::new();
        let shm_size = shm_size.and_then(|size| u64::try_from(size).ok());
        if let Some(size) = shm_size
            && self.spec.process.ipc != "host"
        {
            mounts.push(tmpfs("/dev/shm", size));
        }
        for entry in volumes_from {
            mounts.extend(self.inherited_mounts(entry, 1)?);
        }
        for (index, mount) in volumes.iter().enumerate() {
            mounts.push(self.mount(&format!("volumes[{index}]"), mount)?);
        }
        for entry in short_forms {
            mounts.push(self.short_tmpfs(entry));
        }
        mounts.extend(self.grants(GrantKind::Secret, secrets)?);
        mounts.extend(self.grants(GrantKind::Config, configs)?);

        // Of the mounts at one path, the last counts.
        let mut distinct: Vec<Mount> = Vec::new();
        for mount in mounts {
            distinct.retain(|earlier| Path::new(&earlier.target) != Path::new(&mount.target));
            distinct.push(mount);
        }
        Ok(distinct)
    }

    /// Converts an entry of `tmpfs`, which is `TARGET[:OPTIONS]`.
    fn short_tmpfs(&mut self, entry: &str) -> Mount {
        let (target, options) = entry.split_once(':').unwrap_or((entry, ""));
        let mut size_bytes = 0;
        let mut read_only = false;
        let mut lost = Vec::new();
        for option in options.split(',') {
            let size = option.strip_prefix("size=").map(isopod_base::units::parse_bytes);
            match (option, size) {
                (_, Some(Ok(size))) => size_bytes = size,
                ("ro" | "rw", _) => read_only = option == "ro",
                // A pod's tmpfs is mounted this way.
                ("" | "exec" | "suid" | "dev" | "mode=1777" | "uid=0" | "gid=0", _) => {}
                _ => lost.push(option),
            }
        }

        if !lost.is_empty() {
            self.omit("tmpfs", &format!("a pod mounts {target} without {}", lost.join(",")));
        }
        Mount { read_only, ..tmpfs(target, size_bytes) }
    }

    /// Converts an entry of `volumes_from`, which is `SERVICE[:MODE]`.
    fn inherited_mounts(&mut self, entry: &str, depth: u32) -> Result<Vec<Mount>> {
        const FIELD: &str = "volumes_from";
        // The loader does not look for cycles among the services of inactive profiles.
        const DEPTH_MAX: u32 = 8;
        if depth > DEPTH_MAX {
            return Err(self.refusal(FIELD, &format!("it leads through over {DEPTH_MAX} services")));
        }

        let (name, mode) = entry.split_once(':').unwrap_or((entry, ""));
        // `container:NAME` means a container outside the project.
        let other = if name == "container" { None } else { self.all.services.get(name) };
        let other = other.ok_or_else(|| self.refusal(FIELD, "it names no service"))?;
        let volumes = &other.storage.volumes;

        let is_mounted =
            |path: &String| volumes.iter().any(|mount| Path::new(&mount.target) == Path::new(path));
        if let Some(path) = self.image_volumes(name).iter().flatten().find(|it| !is_mounted(it)) {
            self.omit(FIELD, &format!("pods cannot share the anonymous volume {path}; name it"));
        }

        let mut mounts = Vec::new();
        for entry in &other.storage.volumes_from {
            for mount in self.inherited_mounts(entry, depth + 1)? {
                // An earlier isopod passed no such mount on, so the service may have data of its own there.
                let path = mount.target.trim_end_matches('/');
                let own_claim = object_name(&format!("{}{path}", self.service.name));
                if self.target.claims.contains_key(&own_claim) {
                    self.omit(FIELD, &format!("{path} stays in the claim {own_claim}"));
                } else {
                    mounts.push(mount);
                }
            }
        }
        for mount in volumes {
            if mount.kind == "volume" && mount.source.is_empty() {
                return Err(self.refusal(FIELD, "pods cannot share an anonymous volume; name it"));
            }
            mounts.push(self.mount(FIELD, mount)?);
        }
        for mount in &mut mounts {
            mount.read_only |= mode == "ro";
        }
        Ok(mounts)
    }

    fn mount(&mut self, field: &str, mount: &spec::Mount) -> Result<Mount> {
        let spec::Mount {
            kind,
            source,
            target,
            read_only,
            consistency: _, // As in Docker, it has a meaning only on macOS.
            bind: _,        // See `bind`.
            volume: VolumeOptions { nocopy, subpath, labels },
            tmpfs: TmpfsOptions { size, mode },
            image: _, // Its type is refused.
        } = mount;
        self.ignore(&[labels], NO_LABELS);

        let source = match kind.as_str() {
            "volume" if source.is_empty() => self.anonymous(field, target, !nocopy)?,
            "volume" => self.volume(field, mount)?,
            "bind" => self.bind(field, source, mount)?,
            "tmpfs" => {
                if mode.is_some_and(|mode| mode != 0o1777) {
                    self.omit(&format!("{field}.tmpfs.mode"), "a pod's tmpfs has the mode 1777");
                }
                MountSource::Tmpfs { size_bytes: size.unsigned_abs() }
            }
            other => return Err(self.refusal(field, &format!("pods have no {other} mounts"))),
        };

        let has_subpath =
            matches!(&source, MountSource::Claim { subpath: own, .. } if own == subpath);
        if !subpath.is_empty() && !has_subpath {
            let reason = "only a named claim has subpaths, so the whole source is mounted";
            self.omit(&format!("{field}.volume.subpath"), reason);
        }
        Ok(Mount { source, target: target.clone(), read_only: *read_only })
    }

    /// Returns the source of a named volume.
    fn volume(&mut self, field: &str, mount: &spec::Mount) -> Result<MountSource> {
        let key = &mount.source;
        let undefined = Volume::default();
        let Volume { driver, driver_opts, external, labels, name } =
            self.all.volumes.get(key).unwrap_or(&undefined);
        let option = |name| driver_opts.get(name).unwrap_or_default();
        let is_bind = option("o").split(',').any(|flag| matches!(flag.trim(), "bind" | "rbind"));
        self.ignore(&[labels], NO_LABELS);

        if *external && self.project.is_replicated()? {
            self.warn(field, &format!("has the external volume {key}, which gets no second copy"));
        }
        let name = match (driver.as_str(), option("type")) {
            _ if *external => self.external("PersistentVolumeClaim", name),
            ("" | "local", _) if is_bind => {
                let is_honoured = |flag: &&str| {
                    ["bind", "rbind", "rw"].contains(flag) || *flag == "ro" && mount.read_only
                };
                for flag in option("o").split(',').filter(|flag| !is_honoured(flag)) {
                    self.omit(field, &format!("a pod mounts the volume {key} without {flag}"));
                }
                return self.bind(field, option("device"), mount);
            }
            ("" | "local", "") => {
                for (option, _) in driver_opts.iter() {
                    self.omit(field, &format!("the claim of volume {key} has no option {option}"));
                }
                self.named_claim(key, name)?
            }
            (driver, kind) => {
                let kind = if kind.is_empty() { driver } else { kind };
                let reason =
                    format!("create a claim for the {kind} volume {key}, and mark it external");
                return Err(self.refusal(field, &reason));
            }
        };

        let options = &mount.volume;
        Ok(MountSource::Claim { name, subpath: options.subpath.clone(), populate: !options.nocopy })
    }

    /// Notes an object that must exist, and returns its name.
    pub(crate) fn external(&mut self, kind: &'static str, name: &str) -> String {
        self.application.external.push((kind, object_name(name)));
        object_name(name)
    }
}

fn tmpfs(target: &str, size_bytes: u64) -> Mount {
    Mount { source: MountSource::Tmpfs { size_bytes }, target: target.to_owned(), read_only: false }
}
