//! After a redaction, no snapshot has a label of the spans that were counted before.

use futures::TryStreamExt;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};

use super::*;

const SECRET: &str = "GET /reset/hunter2";

impl World {
    async fn snapshots_with_secret(&self) -> usize {
        let files: Vec<ObjectMeta> = self.store.list(None).try_collect().await.unwrap();
        let mut count = 0;
        for file in files.iter().filter(|file| file.location.extension() == Some("zst")) {
            let content = self.store.get(&file.location).await.unwrap().bytes().await.unwrap();
            let json = String::from_utf8(zstd::decode_all(&content[..]).unwrap()).unwrap();
            count += usize::from(json.contains(SECRET));
        }
        count
    }

    async fn send_secret(&self, id: u8) {
        self.append(0, record(&[("service.name", "shop")], vec![span(id, SECRET, 5)])).await;
    }
}

#[tokio::test(start_paused = true)]
async fn series_restart_without_the_redacted_labels_and_count_on() {
    let mut world = World::new(1).await;
    let generator = world.generator();
    let reset = generator.resetter();
    let mut tasks = JoinSet::new();
    tasks.spawn(generator.run(CancellationToken::new()));
    world.send_secret(1).await;
    world.pass(400).await;
    assert!(world.snapshots_with_secret().await > 0);

    // This one is not counted yet.
    world.send_secret(2).await;
    reset();
    world.catch_up().await;
    assert_eq!(world.snapshots_with_secret().await, 0);

    drop(tasks);
    let _process = world.start();
    world.pass(400).await;
    world.catch_up().await;
    assert_eq!(world.snapshots_with_secret().await, 0);
    for (name, sent) in &world.sent {
        let calls = world.receiver.increase(CALLS, &[("span_name", name), ("service", "shop")]);
        assert_eq!(calls, sent.len() as f64, "{name}");
    }
}
