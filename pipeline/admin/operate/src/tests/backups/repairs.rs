//! Replays, discards and salvages, by the code of the command.

use std::ops::Range;

use vivace_block_builder::fingerprint;
use vivace_doubles::log::MemoryHandle;

use super::*;
use crate::installation::Pairing;
use crate::repair::{Position, Repair, RepairOutcome, ReplayTask, Task};

/// A server whose topic can lose records.
struct Scene {
    server: Server,
    topic: MemoryHandle,
    site: Site,
}

fn of_offsets(offsets: Range<u64>) -> ReplayTask {
    let [from, to] = [offsets.start, offsets.end].map(|offset| Some(Position::Offset(Offset(offset))));
    ReplayTask { from, to, ..ReplayTask::default() }
}

fn everything() -> ReplayTask {
    ReplayTask::default()
}

fn keeping() -> ReplayTask {
    ReplayTask { keep_missing: true, ..everything() }
}

impl Scene {
    /// Has a block for each list of traces, and a record for each trace.
    async fn with_blocks(blocks: &[&[u8]]) -> Self {
        let log = MemoryLog::new(1);
        let topic = log.handle();
        let server = Server::on(log, tempfile::tempdir().unwrap()).await;
        let site = Site {
            folder: DataFolder { files: memory(), name: "data".into() },
            bucket: server.rig.bucket.clone(),
            store_url: "s3://traces".into(),
            is_on_kafka: false,
            log_has_records: true,
        };

        for traces in blocks {
            for trace in *traces {
                server.send(*trace).await;
            }
            Box::pin(server.store_log()).await;
        }
        Self { server, topic, site }
    }

    /// Sends a trace again, which no block stores.
    async fn resend(&self, trace: u8) {
        self.server.send(trace).await;
        let end = self.server.rig.state().await.end();
        let offsets = OffsetRange::new(end, end.next());
        let last = self.topic.records(&self.site.bucket.topic, P).last().map(fingerprint);
        self.server.rig.append(EntryBody::Ingested { offsets, blocks: vec![], rejected: vec![], last }).await;
    }

    fn lose_record(&self, offset: u64) {
        self.topic.compact(&self.site.bucket.topic, P, OffsetRange::new(Offset(offset), Offset(offset + 1)));
    }

    async fn block_at(&self, offset: u64) -> Arc<BlockMeta> {
        let live = self.server.rig.state().await.live().to_vec();
        live.into_iter().find(|block| block.offsets.contains(Offset(offset))).unwrap()
    }

    async fn truncate_block_at(&self, offset: u64) -> BlockId {
        let block = self.block_at(offset).await;
        self.site.bucket.store.put(&block.path(), "PAR1".into()).await.unwrap();
        block.id
    }

    async fn files(&self) -> Vec<Path> {
        files(&self.site.bucket.store, "").await
    }

    async fn run(&self, task: Task, dry_run: bool) -> Result<RepairOutcome, AdminError> {
        let topics = topics();
        let pairing = Pairing { site: &self.site, log: &*self.server.log, topics: &topics, group: None };
        let replayer = self.server.replayer();
        Repair::prepare(&pairing, &replayer, task, None, dry_run).await?.run(P).await
    }

    /// Replays after a dry run, which must agree and change nothing.
    async fn replay(&self, task: ReplayTask) -> Replayed {
        let before = self.files().await;
        let planned = self.run(Task::Replay(task.clone()), true).await.unwrap();
        assert_eq!(self.files().await, before);

        let replayed = self.run(Task::Replay(task), false).await.unwrap();
        let (RepairOutcome::Planned(plan), RepairOutcome::Replayed(done)) = (planned, replayed) else {
            panic!("no replay")
        };
        assert_eq!(plan.shortfall.kept, done.plan.shortfall.kept);
        assert_eq!(plan.shortfall.abandoned, done.plan.shortfall.abandoned);
        done
    }

    async fn refuses(&self, task: ReplayTask, reason: &str) {
        let before = self.files().await;
        for dry_run in [true, false] {
            fails(self.run(Task::Replay(task.clone()), dry_run).await, reason);
            assert_eq!(self.files().await, before);
        }
    }

    async fn discard(&self) -> usize {
        discard(&self.site.bucket, P, DiscardOptions::default()).await.unwrap().blocks.len()
    }

    async fn refuses_to_discard(&self, reason: &str) {
        let before = self.files().await;
        for dry_run in [true, false] {
            let discarded = discard(&self.site.bucket, P, DiscardOptions { dry_run, force: false }).await;
            fails(discarded.map_err(AdminError::from), reason);
            assert_eq!(self.files().await, before);
        }
    }

    async fn back_up(&self, to: &Store) -> Result<Created, AdminError> {
        let log = LogSource::Open(Arc::clone(&self.server.log));
        let keep = Keep { period: Duration::ZERO, rescues: true };
        Box::pin(backup::create(&self.site.bucket, &log, &bucket_destination(to), keep, &Copier::default()))
            .await
    }

    /// Deletes the id and the first entries, as a lifecycle rule does.
    async fn lose_oldest_files(&self, entries: usize) {
        let store = &self.site.bucket.store;
        let entries = files(store, "ledger/vivace.spans/0").await.into_iter().take(entries);
        for path in entries.chain([InstallationId::path()]) {
            store.delete(&path).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn sound_blocks_keep_the_spans_that_a_compacted_topic_lacks() {
    let scene = Scene::with_blocks(&[&[1, 2], &[3], &[4]]).await;
    scene.lose_record(0);
    scene.truncate_block_at(2).await;
    scene.refuses(everything(), "would lose 2 spans of 1 sound block").await;

    let done = scene.replay(keeping()).await;
    assert_eq!((done.plan.shortfall.kept.len(), done.copies), (1, 2));
    assert_eq!(scene.discard().await, 3);
    scene.server.has(&[1, 2, 3, 4]).await;
    assert_eq!(files(&scene.site.bucket.store, "blocks").await.len(), done.blocks.len());
}

#[tokio::test(start_paused = true)]
async fn expired_spans_that_come_back_do_not_hide_a_loss() {
    let scene = Scene::with_blocks(&[&[1, 2], &[3, 4]]).await;
    scene.server.expire().await;
    scene.lose_record(2);
    scene.refuses(everything(), "would lose 2 spans").await;
}

#[tokio::test(start_paused = true)]
async fn equal_spans_of_another_tenant_are_neither_copies_nor_a_replacement() {
    let scene = Scene::with_blocks(&[&[1]]).await;
    let headers = vec![(TenantId::HEADER.to_owned(), "other".into())];
    let record =
        NewRecord { partition: P, key: None, headers, value: traces(&[1], 0).encode_to_vec().into() };
    scene.server.log.append(&scene.site.bucket.topic, vec![record]).await.unwrap();
    scene.server.store_log().await;

    assert_eq!(scene.replay(of_offsets(1..2)).await.copies, 0);
    assert_eq!(scene.server.rig.spans(1).await, 4);
    scene.lose_record(0);
    scene.refuses(everything(), "would lose 2 spans").await;
}

#[tokio::test(start_paused = true)]
async fn a_damaged_block_loses_spans_only_if_it_is_abandoned() {
    let scene = Scene::with_blocks(&[&[1, 2], &[3]]).await;
    let damaged = scene.truncate_block_at(0).await;
    scene.lose_record(0);
    for task in [everything(), keeping()] {
        scene.refuses(task, &format!("--keep-missing --abandon {damaged}")).await;
    }

    let done = scene.replay(ReplayTask { abandon: vec![damaged], ..keeping() }).await;
    assert_eq!(done.plan.shortfall.lost_spans_max, 4);
    assert_eq!(scene.discard().await, 2);
    scene.server.has(&[2, 3]).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_left_out_wherever_its_original_is() {
    for offsets in [1..2, 2..3, 1..3, 0..3, 1..4, 0..4] {
        let scene = Scene::with_blocks(&[&[1]]).await;
        scene.resend(1).await;
        scene.resend(2).await;
        scene.server.send(2).await;
        scene.server.store_log().await;

        scene.replay(of_offsets(offsets)).await;
        scene.discard().await;
        scene.server.has(&[1, 2]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn dropping_a_stored_duplicate_is_no_loss() {
    let scene = Scene::with_blocks(&[&[1]]).await;
    scene.server.rig.clock.advance(DAY);
    for _ in 0..10 {
        scene.server.send(1).await;
    }
    scene.server.rig.list(&sealed(&traces(&[1], 0), &BlockConfig::default())).await;
    assert_eq!(scene.server.rig.spans(1).await, 4);

    scene.replay(everything()).await;
    assert_eq!(scene.discard().await, 2);
    scene.server.has(&[1]).await;
}

#[tokio::test(start_paused = true)]
async fn the_retry_of_a_redacted_trace_does_not_bring_it_back() {
    let scene = Scene::with_blocks(&[&[1, 2]]).await;
    scene.resend(1).await;
    Box::pin(scene.server.redact(&[1])).await;
    scene.refuses(of_offsets(2..3), "--with-redacted").await;

    scene.replay(ReplayTask { with_redacted: true, ..of_offsets(2..3) }).await;
    assert_eq!(scene.server.rig.spans(1).await, 2);
}

#[tokio::test(start_paused = true)]
async fn another_topic_and_a_truncated_one_are_refused() {
    let mut scene = Scene::with_blocks(&[&[1], &[2]]).await;
    scene.topic.lose_end(&scene.site.bucket.topic, P, Offset(1));
    scene.refuses(everything(), "the topic has lost offsets").await;

    scene.server.log = Scene::with_blocks(&[&[3, 4, 5]]).await.server.log;
    scene.refuses(everything(), "it is not the same topic").await;
}

#[tokio::test(start_paused = true)]
async fn a_mistyped_prefix_gets_no_store() {
    let mut scene = Scene::with_blocks(&[]).await;
    scene.server.send(1).await;
    for is_on_kafka in [false, true] {
        scene.site.is_on_kafka = is_on_kafka;
        scene.refuses(everything(), "VIVACE_STORAGE_URL").await;
    }
    assert_eq!(scene.files().await, []);
}

#[tokio::test(start_paused = true)]
async fn old_blocks_stay_while_their_successors_are_damaged() {
    let scene = Scene::with_blocks(&[&[1], &[2]]).await;
    scene.replay(everything()).await;
    scene.truncate_block_at(0).await;
    scene.refuses_to_discard("4 spans that no sound live block has").await;

    scene.replay(everything()).await;
    assert_eq!(scene.discard().await, 3);
    scene.server.has(&[1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn old_blocks_go_if_their_spans_have_expired_but_not_if_a_replay_lost_them() {
    let scene = Scene::with_blocks(&[&[1], &[2]]).await;
    scene.replay(everything()).await;
    scene.replay(everything()).await;
    scene.server.expire().await;
    assert_eq!(scene.discard().await, 3);

    let scene = Scene::with_blocks(&[&[1], &[2]]).await;
    scene.server.rig.supersede(&*scene.block_at(0).await).await;
    scene.replay(of_offsets(1..2)).await;
    scene.server.expire().await;
    scene.refuses_to_discard("2 spans").await;
}

#[tokio::test(start_paused = true)]
async fn a_salvaged_installation_keeps_its_backup() {
    // The backup's last entry is there, is named by the next, is proven by the topic, or only by the operator.
    for (lost_entries, has_records) in [(1, false), (2, false), (3, true), (3, false)] {
        let scene = Scene::with_blocks(&[&[1], &[2]]).await;
        let store = &scene.site.bucket.store;
        let to = memory();
        scene.back_up(&to).await.unwrap();
        let id = InstallationId::read(&**store).await.unwrap();
        for trace in 3..=5 {
            scene.server.send(trace).await;
            scene.server.store_log().await;
        }

        scene.lose_oldest_files(lost_entries).await;
        if !has_records {
            scene.topic.truncate(&scene.site.bucket.topic, P, Offset(4));
        }
        scene.run(Task::Salvage { installation: None }, false).await.unwrap();
        if lost_entries == 3 && !has_records {
            fails(scene.back_up(&to).await, &format!("--salvage --installation {}", id.as_ref().unwrap()));
            scene.run(Task::Salvage { installation: id.clone() }, false).await.unwrap();
        }

        let warnings = scene.back_up(&to).await.unwrap().warnings;
        assert!(
            warnings.iter().any(|warning| warning.contains("oldest spans of restore point 1")),
            "{warnings:?}"
        );
        assert_eq!(InstallationId::read(&**store).await.unwrap(), id);
        scene.back_up(&to).await.unwrap();

        let backup = scene.back_up(&to).await.unwrap().backup;
        restored_at(&backup, 1).await.has(&[1, 2]).await;
        restored(&to).await.has(&[1, 2, 3, 4, 5][lost_entries..]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_salvage_takes_the_id_from_the_data_folder() {
    let scene = Scene::with_blocks(&[]).await;
    let Site { bucket, folder, .. } = &scene.site;
    scene.server.send(1).await;
    scene.server.store_log().await;
    let id = InstallationId::ensure(bucket, None).await.unwrap();
    folder.remember(&scene.site.record(id.clone(), true).await.unwrap()).await.unwrap();

    scene.lose_oldest_files(0).await;
    for (dry_run, expected) in [(true, None), (false, Some(id))] {
        scene.run(Task::Salvage { installation: None }, dry_run).await.unwrap();
        assert_eq!(InstallationId::read(&*bucket.store).await.unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sound_installation_cannot_take_the_id_of_another() {
    let production = Scene::with_blocks(&[&[1]]).await;
    let staging = Scene::with_blocks(&[&[2]]).await;
    let to = memory();
    production.back_up(&to).await.unwrap();
    InstallationId::ensure(&staging.site.bucket, None).await.unwrap();

    assert!(!staging.back_up(&to).await.unwrap_err().to_string().contains("--installation"));
    let installation = InstallationId::read(&*production.site.bucket.store).await.unwrap();
    fails(staging.run(Task::Salvage { installation }, false).await, "has not lost its id");
}

#[tokio::test(start_paused = true)]
async fn a_block_that_the_topic_can_rebuild_is_not_abandoned() {
    let scene = Scene::with_blocks(&[&[1], &[2]]).await;
    scene.site.bucket.store.delete(&scene.block_at(0).await.path()).await.unwrap();
    scene
        .refuses(ReplayTask { keep_missing: true, ..of_offsets(1..2) }, "the topic still has its offsets")
        .await;

    scene.replay(keeping()).await;
    assert_eq!(scene.discard().await, 2);
    scene.server.has(&[1, 2]).await;
}
