//! Pushes and pulls through a link that draws its faults from a seed.

use std::ops::Range;
use std::sync::Arc;

use isopod_oci::image::media_type;
use isopod_registry::ParallelDownload;
use isopod_testkit::link::FaultyLink;

use crate::push::manifest_of;
use crate::{client, layer, noise, pull, quick, reference};
use isopod_testkit::Registry;

const TAGS: [&str; 3] = ["1", "2", "3"];

async fn push_and_pull(test: &str, seeds: Range<u64>) {
    let Some(registry) = Registry::open(test) else { return };
    let mut failure_count = 0;
    for seed in seeds {
        let link = FaultyLink::start(registry.address.parse().unwrap(), seed).unwrap();
        let mut config = quick();
        // One call may meet failures of `/v2/` and of its own request.
        config.retry.attempts = 5;
        config.parallel_download = ParallelDownload {
            connections: 3,
            on_loopback: true,
            part_bytes: 300_000,
            threshold_bytes: 1 << 20,
        };
        let name = reference(&format!("{}/app{seed}:1", link.address()));
        let repository = client(config).repository(&name, None);

        // The larger one is uploaded in a session that must be resumed.
        let contents = [noise(100, 2 * seed), noise(1_100_000, 2 * seed)];
        let blobs = contents.each_ref().map(|content| layer(content));
        for (blob, content) in blobs.iter().zip(&contents) {
            // docker-registry forgets a session whose answer was lost. Each new one has a new path, so
            // the link may hit all that a push allows itself. The next push must then work.
            let mut failures = 0;
            while let Err(error) =
                repository.push_blob(blob, Arc::new(content.clone()), &[], None).await
            {
                failures += 1;
                assert!(
                    error.to_string().ends_with("was lost 3 times") && failures < 3,
                    "seed {seed}: {error}"
                );
            }
        }
        let manifest = manifest_of(&blobs[0], &blobs[1..]);
        for tag in TAGS {
            let name = reference(&format!("{}/app{seed}:{tag}", link.address()));
            repository.push_manifest(&name, media_type::MANIFEST, manifest.clone()).await.unwrap();
        }

        let mut tags = repository.tags().await.unwrap();
        tags.sort();
        assert_eq!(tags, TAGS, "seed {seed}");
        assert_eq!(repository.manifest(&name).await.unwrap().bytes, manifest, "seed {seed}");
        for (blob, content) in blobs.iter().zip(&contents) {
            assert!(pull(&repository, blob).await.unwrap() == *content, "seed {seed}");
        }

        // Now a request may fail. Only a listing without entries cannot be told from the truth.
        link.draw_empty_answers();
        if let Ok(tags) = repository.tags().await {
            assert!([0, TAGS.len()].contains(&tags.len()), "seed {seed}: {tags:?}");
        }
        if let Ok(fetched) = repository.manifest(&name).await {
            assert_eq!(fetched.bytes, manifest, "seed {seed}");
        }
        for (blob, content) in blobs.iter().zip(&contents) {
            if let Ok(pulled) = pull(&repository, blob).await {
                assert!(pulled == *content, "seed {seed}");
            }
        }
        failure_count += link.failure_count();
    }
    assert!(failure_count > 0);
}

#[tokio::test]
async fn an_image_crosses_a_faulty_link() {
    push_and_pull("an_image_crosses_a_faulty_link", 0..3).await;
}

mod long {
    use isopod_registry::Config;
    use isopod_testkit::link::LOOPBACK;

    use super::*;

    /// The layer needs more than the minute for which a silent server is waited for.
    #[tokio::test]
    async fn a_layer_crosses_a_slow_link() {
        let Some(registry) = Registry::open("a_layer_crosses_a_slow_link") else { return };
        let link = FaultyLink::slow(LOOPBACK, registry.address.parse().unwrap()).unwrap();
        let name = reference(&format!("{}/slow:1", link.address()));
        let mut config = Config::default();
        config.parallel_download.on_loopback = true;
        let repository = client(config).repository(&name, None);

        let content = noise(10_000_000, 1);
        let blob = layer(&content);
        repository.push_blob(&blob, Arc::new(content.clone()), &[], None).await.unwrap();
        assert!(pull(&repository, &blob).await.unwrap() == content);
    }

    #[tokio::test]
    async fn images_cross_200_faulty_links() {
        push_and_pull("images_cross_200_faulty_links", 0..200).await;
    }
}
