//! Earlier restore points: what they keep, and what leaves them.

use super::*;

async fn restored_at(backup: &Backup, number: u64) -> Server {
    let server = Server::empty().await;
    server.restore_point(&backup.at(number).await.unwrap(), false).await.unwrap();
    server
}

fn numbers(backup: &Backup) -> Vec<u64> {
    backup.points().iter().map(|point| point.number).collect()
}

#[tokio::test]
async fn the_point_before_a_loss_stays_until_it_is_forgotten() {
    let server = Server::empty().await.filled().await;
    let to = memory();
    server.store_log().await;
    server.back_up(&to).await.unwrap();
    for _ in 1..=3 {
        server.expire().await;
    }

    for _ in 0..20 {
        server.rig.clock.advance(DAY);
        server.back_up(&to).await.unwrap();
    }
    let backup = Backup::open(Arc::clone(&to)).await.unwrap().unwrap();
    assert_eq!(backup::before_loss(backup.points()).unwrap().point.number, 1);
    restored_at(&backup, 1).await.has(&[1, 2, 3]).await;
    fails(backup.at(2).await, "no restore point 2, only 1, 14");

    let forgetting = server.back_up_keeping(&bucket_destination(&to), ONLY_NEWEST).await.unwrap();
    assert_eq!(numbers(&forgetting.backup), [22]);
    assert!(files(&to, "blocks").await.is_empty());
}

#[tokio::test]
async fn points_share_blocks_and_an_earlier_one_can_be_continued() {
    let server = Server::empty().await.filled().await;
    let to = memory();
    server.back_up(&to).await.unwrap();
    server.store_log().await;
    server.expire().await;
    let backup = server.back_up(&to).await.unwrap();
    assert_eq!(files(&to, "blocks").await.len(), 3);

    let rolled_back = restored_at(&backup, 1).await;
    rolled_back.send(5).await;
    rolled_back.rig.clock.advance(DAY);
    let backup = rolled_back.back_up(&to).await.unwrap();

    restored_at(&backup, 2).await.has(&[2, 3]).await;
    restored_at(&backup, 3).await.has(&[1, 2, 3, 5]).await;
}

#[tokio::test]
async fn redacted_traces_leave_the_blocks_and_records_of_all_points() {
    let server = Server::empty().await;
    let to = memory();
    server.send(1).await;
    server.send(2).await;
    server.store_log().await;
    server.send(3).await;
    server.send(4).await;
    server.back_up(&to).await.unwrap();
    let old_files = [files(&to, "blocks").await, files(&to, "runs").await].concat();

    // Trace 2 has expired, so only the backup still has it.
    server.store_log().await;
    server.expire().await;
    let redactor = Redactor::new(server.rig.bucket.clone(), BlockConfig::default(), RedactLimits::default());
    let target = Target::Traces([2, 3].map(|number| TraceId::from_bytes(trace_id(number))).into());
    redactor.remove(&redactor.find(&target, None).await.unwrap(), "a test").await.unwrap();
    let backup = server.back_up(&to).await.unwrap();

    restored_at(&backup, 1).await.has(&[1, 4]).await;
    restored_at(&backup, 2).await.has(&[4]).await;
    assert!(files(&to, "").await.iter().all(|path| !old_files.contains(path)));
}

#[tokio::test]
async fn a_full_folder_loses_its_oldest_point_but_never_the_newest() {
    let server = Server::empty().await.filled().await;
    let to = memory();
    let full = Destination { store: Arc::clone(&to), free_bytes: Some(100) };
    server.back_up(&to).await.unwrap();

    server.store_log().await;
    server.expire().await;
    fails(server.back_up_keeping(&full, WEEK).await, "Nothing was copied or deleted");
    restored(&to).await.has(&[1, 2, 3]).await;

    server.back_up(&to).await.unwrap();
    server.send(4).await;
    server.store_log().await;
    let Created { backup, warnings, .. } = server.back_up_keeping(&full, WEEK).await.unwrap();

    assert_eq!(warnings, ["restore point 1 was deleted early, to make room"]);
    restored_at(&backup, 2).await.has(&[2, 3]).await;
    restored(&to).await.has(&[2, 3, 4]).await;
}
