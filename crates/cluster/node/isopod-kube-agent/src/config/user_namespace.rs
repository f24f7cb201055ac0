//! The IDs of a pod with `hostUsers: false`.
//!
//! The file `userns` in the pod's directory, in the kubelet's format, is the only record of them.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use isopod_base::files::{self, FileError};
use isopod_base::lock;
use isopod_cri::v1;
use isopod_kube_pods::{IDS_PER_POD, IdPool, InvalidIdPool, Pod};
use isopod_kube_volumes::PodDirectory;
use serde::{Deserialize, Serialize};

use crate::worker::Worker;

/// Keeps two pods from choosing the same range.
static ALLOCATION: Mutex<()> = Mutex::new(());

/// A pod that cannot get a user namespace.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(
        "can't set `spec.hostUsers: false`, runtime does not support user namespaces; they need \
         Linux 6.3 or newer, and the sysctl user.max_user_namespaces above 0"
    )]
    Unsupported,
    #[error("no IDs are left for a user namespace; give the user kubelet more in /etc/subuid")]
    Exhausted,
    #[error("{} does not hold one range of 65536 IDs; delete the pod that it belongs to", .0.display())]
    Unreadable(PathBuf),
    #[error(transparent)]
    Pool(#[from] InvalidIdPool),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Listing(#[from] isopod_kube_volumes::Error),
    #[error(transparent)]
    Panicked(#[from] tokio::task::JoinError),
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    uid_mappings: [Mapping; 1],
    gid_mappings: [Mapping; 1],
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mapping {
    host_id: u32,
    container_id: u32,
    length: u32,
}

impl Record {
    fn starting_at(host_id: u32) -> Self {
        let mappings = [Mapping { host_id, container_id: 0, length: IDS_PER_POD }];
        Self { uid_mappings: mappings, gid_mappings: mappings }
    }
}

/// Refuses a runtime handler that would ignore the options, and run the pod as the node's root.
pub(crate) fn check_support(pod: &Pod, handler: v1::RuntimeHandlerFeatures) -> Result<(), Error> {
    let is_lacking = pod.spec().host_users == Some(false) && !handler.user_namespaces;
    if is_lacking { Err(Error::Unsupported) } else { Ok(()) }
}

/// Returns CRI's options for a pod's user namespace. The first call for a pod chooses its IDs.
pub(crate) async fn options(worker: &Worker, pod: &Pod) -> Result<v1::UserNamespace, Error> {
    if pod.spec().host_users != Some(false) {
        return Ok(v1::UserNamespace {
            mode: v1::NamespaceMode::Node.into(),
            ..Default::default()
        });
    }

    let root = worker.agent.options.root_directory.clone();
    let uid = worker.uid().to_owned();
    let host_id = tokio::task::spawn_blocking(move || allocate(&root, &uid, read_pool)).await??;
    let ranges = vec![v1::IdMapping { host_id, container_id: 0, length: IDS_PER_POD }];
    Ok(v1::UserNamespace {
        mode: v1::NamespaceMode::Pod.into(),
        uids: ranges.clone(),
        gids: ranges,
    })
}

/// Frees the IDs of a pod that has stopped for good. A file that stays goes with its directory.
pub(crate) fn release(directory: &PodDirectory) {
    fs::remove_file(path(directory)).ok();
}

/// Returns the first of a pod's IDs.
fn allocate(root: &Path, uid: &str, pool: fn() -> Result<IdPool, Error>) -> Result<u32, Error> {
    let _alone = lock(&ALLOCATION);
    let directory = PodDirectory::new(root, uid);
    if let Some(host_id) = read(&directory)? {
        return Ok(host_id);
    }

    let mut taken = BTreeSet::new();
    for other in PodDirectory::try_list(root)? {
        taken.extend(read(&PodDirectory::new(root, &other))?);
    }
    let host_id = pool()?.first_free(&taken).ok_or(Error::Exhausted)?;

    let bytes = serde_json::to_vec(&Record::starting_at(host_id)).expect("plain data");
    fs::create_dir_all(directory.path()).map_err(FileError::at("create", directory.path()))?;
    files::replace(&path(&directory), &bytes, 0o600)?;
    Ok(host_id)
}

fn read(directory: &PodDirectory) -> Result<Option<u32>, Error> {
    let path = path(directory);
    let Some(text) = read_if_present(&path)? else { return Ok(None) };
    let record = serde_json::from_str::<Record>(&text).ok();
    let host_id = record.and_then(|record| {
        let host_id = record.uid_mappings[0].host_id;
        let is_aligned = host_id > 0 && host_id.is_multiple_of(IDS_PER_POD);
        (is_aligned && record == Record::starting_at(host_id)).then_some(host_id)
    });
    host_id.map(Some).ok_or(Error::Unreadable(path))
}

fn read_pool() -> Result<IdPool, Error> {
    let users = read_if_present(Path::new("/etc/subuid"))?.unwrap_or_default();
    let groups = read_if_present(Path::new("/etc/subgid"))?.unwrap_or_default();
    Ok(IdPool::parse(&users, &groups)?)
}

fn read_if_present(path: &Path) -> Result<Option<String>, FileError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(FileError::at("read", path)(error)),
    }
}

fn path(directory: &PodDirectory) -> PathBuf {
    directory.path().join("userns")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two_ranges() -> Result<IdPool, Error> {
        Ok(IdPool::parse("kubelet:65536:131072", "kubelet:65536:131072")?)
    }

    #[test]
    fn only_a_handler_with_the_feature_gets_the_pod() {
        for (host_users, user_namespaces, is_accepted) in
            [(true, false, true), (false, true, true), (false, false, false)]
        {
            let pod = Pod::decode(&serde_json::json!({"spec": {"hostUsers": host_users}}));
            let handler = v1::RuntimeHandlerFeatures { user_namespaces, ..Default::default() };
            assert_eq!(check_support(&pod, handler).is_ok(), is_accepted);
        }
    }

    #[test]
    fn a_pod_keeps_its_own_range_until_it_is_released() {
        let root = tempfile::tempdir().unwrap();
        let allocate = |uid| allocate(root.path(), uid, two_ranges);
        let directory = PodDirectory::new(root.path(), "a");
        fs::create_dir_all(directory.path()).unwrap();
        let range = r#"[{"hostId":65536,"containerId":0,"length":65536}]"#;
        let of_kubelet = format!(r#"{{"uidMappings":{range},"gidMappings":{range}}}"#);
        fs::write(path(&directory), &of_kubelet).unwrap();

        assert_eq!(["b", "a", "b"].map(|uid| allocate(uid).unwrap()), [131_072, 65_536, 131_072]);
        assert!(matches!(allocate("c"), Err(Error::Exhausted)));

        // The pod may be using any range.
        fs::write(path(&directory), of_kubelet.replace("65536,", "0,")).unwrap();
        assert!(matches!(allocate("c"), Err(Error::Unreadable(_))));

        release(&directory);
        assert_eq!(allocate("c").unwrap(), 65_536);
    }
}
