//! The behaviour that every backend must have.

use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt};
use isopod_kube_storage::{
    Backend, Batch, Embedded, Remote, RemoteOptions, StorageError, Transaction,
};
use isopod_testkit::{ProcessGuard, peer, skip, temp_dir};
use tokio::net::TcpSocket;

fn put(key: &str, expected: i64, value: &str) -> Transaction {
    Transaction {
        key: key.to_owned().into(),
        expected,
        value: Some(value.to_owned().into()),
        ..Transaction::default()
    }
}

async fn check(backend: &dyn Backend) -> Result<()> {
    let start = backend.revision().await?;
    let value = async |key: &'static str, revision| {
        backend.get(key.into(), revision).await.map(|found| found.map(|e| e.value))
    };

    // Compare and swap.
    let first = backend.commit(put("/a/1", 0, "one")).await?;
    assert_eq!(backend.commit(put("/a/1", 0, "again")).await, Err(StorageError::Conflict));
    let second = backend.commit(put("/a/1", first, "two")).await?;
    assert_eq!(backend.commit(put("/a/1", first, "stale")).await, Err(StorageError::Conflict));
    assert_eq!(
        (value("/a/1", first).await?, value("/a/1", second).await?),
        (Some("one".into()), Some("two".into()))
    );

    // A condition on a whole prefix.
    let guarded =
        |revision| Transaction { unchanged: Some(("/a/".into(), revision)), ..put("/a/2", 0, "x") };
    assert_eq!(backend.commit(guarded(first)).await, Err(StorageError::Conflict));
    backend.commit(guarded(second)).await?;

    // A deletion shares its revision with its companion, and a watch replays both.
    let deletion = Transaction {
        value: None,
        companion: Some(("/log".into(), "gone".into())),
        ..put("/a/1", second, "")
    };
    let deleted = backend.commit(deletion).await?;
    assert_eq!((backend.revision().await?, value("/a/1", deleted).await?), (deleted, None));
    let batches: Vec<Batch> = backend.watch(start).await?.take(4).try_collect().await?;
    assert_eq!(
        batches.iter().map(|batch| batch.revision).collect::<Vec<_>>(),
        (start + 1..=deleted).collect::<Vec<_>>()
    );
    assert_eq!(batches[3].changes, [("/a/1".into(), None), ("/log".into(), Some("gone".into()))]);

    // A range of several pages is one ordered snapshot.
    let keys: Vec<String> = (0..1100).map(|number| format!("/b/{number:04}")).collect();
    for chunk in keys.chunks(100) {
        try_join_all(chunk.iter().map(|key| backend.commit(put(key, 0, "v")))).await?;
    }
    let filled = backend.revision().await?;
    backend.commit(put("/b/later", 0, "v")).await?;
    let listed: Vec<Bytes> =
        backend.range("/b/".into(), filled).await?.into_iter().map(|entry| entry.key).collect();
    assert_eq!(listed, keys);

    assert_eq!(
        backend.commit(put("/big", 0, &"x".repeat(3 << 20))).await,
        Err(StorageError::TooLarge)
    );
    backend.compact(filled).await?;
    assert_eq!(backend.range("/a/".into(), first).await, Err(StorageError::Compacted));
    assert_eq!(backend.watch(first).await?.next().await, Some(Err(StorageError::Compacted)));
    Ok(())
}

#[tokio::test]
async fn the_embedded_store_conforms() -> Result<()> {
    let directory = temp_dir("embedded")?;
    check(&Embedded::open(directory.path()).await?).await
}

/// Returns a socket that keeps other tests off its port, and the port's URL. It does not listen, so
/// etcd can bind the same port with `SO_REUSEADDR`.
fn reserve_port() -> Result<(TcpSocket, String)> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let url = format!("http://{}", socket.local_addr()?);
    Ok((socket, url))
}

#[tokio::test]
async fn etcd_conforms() -> Result<()> {
    let Some(etcd) = peer("etcd") else {
        skip("etcd_conforms", "etcd-server is not installed");
        return Ok(());
    };
    let directory = temp_dir("etcd")?;
    let (_client_port, clients) = reserve_port()?;
    let (_peer_port, peers) = reserve_port()?;
    let mut command = Command::new(etcd);
    command.arg("--data-dir").arg(directory.path()).stderr(Stdio::null());
    command.args([
        "--listen-client-urls",
        &clients,
        "--advertise-client-urls",
        &clients,
        "--listen-peer-urls",
        &peers,
    ]);
    let _etcd = ProcessGuard::spawn(&mut command)?;
    let backend = Remote::connect(RemoteOptions::new([clients])).await?;
    let started = async {
        while backend.revision().await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), started).await?;
    check(&backend).await
}
