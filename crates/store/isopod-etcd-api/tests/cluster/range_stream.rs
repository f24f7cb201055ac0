//! The pieces of `RangeStream`, as kube-apiserver reads them.

use isopod_etcd_client::proto::etcdserverpb::RangeRequest;
use isopod_etcd_client::{Client, Options};

use crate::cluster::{self, Cluster};

#[tokio::test]
async fn the_last_keys_come_with_the_revision_and_the_count() {
    let mut cluster = Cluster::new(1);
    cluster.start(0, &[]);
    cluster.await_health();
    let address = &cluster.addresses()[0];
    // Together they need more than one piece.
    for key in ["a", "b", "c", "d"] {
        cluster::put(address, key, &"x".repeat(600_000)).unwrap();
    }
    let client = Client::connect(Options::new([address.as_str()])).await.unwrap();

    for (from, limit, keys, count) in
        [("a", 1, 1, 4), ("a", 3, 3, 4), ("a", 4, 4, 4), ("a", 0, 4, 4), ("e", 0, 0, 0)]
    {
        let request =
            RangeRequest { key: from.into(), range_end: "z".into(), limit, ..Default::default() };
        let mut stream = client.range_stream(request).await.unwrap();
        let mut pieces = Vec::new();
        while let Some(answer) = stream.message().await.unwrap() {
            pieces.push(answer.range_response.unwrap());
        }

        assert_eq!(pieces.iter().map(|it| it.kvs.len() as i64).sum::<i64>(), keys);
        let last = pieces.pop().unwrap();
        assert_eq!(last.kvs.is_empty(), keys == 0, "limit {limit}");
        assert_eq!(
            (last.header.unwrap().revision, last.count, last.more),
            (5, count, keys < count)
        );
    }
}
