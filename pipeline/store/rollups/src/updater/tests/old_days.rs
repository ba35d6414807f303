//! An old day keeps only coarse rollups, and these follow its blocks like any others.

use super::*;

async fn settle(bucket: &Bucket) -> Vec<FileKind> {
    let dependencies = bucket.dependencies();
    let policy = Policy { fine_for: Some(Duration::from_hours(24)), ..Policy::default() };
    let mut updater = Updater::of_states(&dependencies, &bucket.states(), policy);
    let mut progress = Progress { has_more: true, ..Progress::default() };
    while progress.has_more {
        updater.update(&bucket.tenant, &mut progress, &|_| false).await.unwrap();
    }

    assert!(updater.take_activity().failures.is_empty());
    assert_eq!(bucket.check().await.1, 0);
    bucket.folder().catalog().await.unwrap().files.iter().map(|file| file.kind).collect()
}

#[tokio::test]
async fn a_day_becomes_coarse_a_day_after_its_end_and_stays_so_through_changes() {
    let bucket = Bucket::new(1);
    let spans = Vec::from_iter((1..100).map(|id| span(id, 0, NOON + id * MINUTE)));
    let block = bucket.ingest(0, &spans).await;
    bucket.clock.advance(Duration::from_hours(23));
    assert_eq!(settle(&bucket).await, [FileKind::Fine]);

    bucket.clock.advance(Duration::from_hours(1));
    assert_eq!(settle(&bucket).await, [FileKind::Coarse]);

    let files = bucket.check().await.0.days.pop_first().unwrap().1.files;
    for (by, is_scanned) in [("name", false), ("span:callee", false), ("resource.k8s.pod.name", true)] {
        let (_, gaps) = bucket.read(&format!("{{ }} | rate() by ({by})"), MIDNIGHT - DAY, &files).await;
        assert_eq!(!gaps.is_empty(), is_scanned, "{by}");
    }

    bucket.ingest(1, &[span(200, 50, NOON + 50 * MINUTE)]).await;
    assert_eq!(settle(&bucket).await, [FileKind::Coarse]);

    bucket.merge(&[block], 1, 7).await;
    assert_eq!(settle(&bucket).await, [FileKind::Coarse]);
}
