//! Tests of the governor: limits, order, timeouts, caches.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, poll};
use parking_lot::Mutex;
use proptest::prelude::*;

use vivace_model::TenantContext;

use crate::{AllocatorStats, CacheAccount, Governor, MemoryCollector, Part, Permit, Shares};

const WAIT: Duration = Duration::from_secs(10);

/// 100 bytes: 40 are guaranteed to ingest, and groups may use 50.
fn governor() -> Arc<Governor> {
    Governor::new(Shares::exact(
        100,
        &[(Part::Recent, 40, 40), (Part::Groups, 50, 0), (Part::Answers, 100, 0), (Part::Caches, 100, 0)],
    ))
}

#[test]
fn permits_grow_shrink_and_come_back() {
    let governor = governor();
    let mut permit = governor.reserve(Part::Groups, 30).unwrap();
    permit.grow(20).unwrap();
    assert_eq!((permit.bytes(), governor.used(Part::Groups)), (50, 50));
    permit.resize(10).unwrap();
    permit.resize(12).unwrap();
    let other = permit.split(5);
    assert_eq!((permit.bytes(), other.bytes(), governor.total()), (7, 5, 12));
    permit.merge(other);
    assert_eq!(permit.bytes(), 12);
    drop(permit);
    assert_eq!((governor.total(), governor.peak(Part::Groups)), (0, 50));
}

#[test]
fn neither_ceiling_nor_budget_is_passed() {
    let governor = governor();
    let exhausted = governor.reserve(Part::Groups, 51).unwrap_err();
    assert!(exhausted.never && exhausted.limit == 50, "{exhausted}");
    let _answers = governor.reserve(Part::Answers, 60).unwrap();
    let exhausted = governor.reserve(Part::Groups, 1).unwrap_err();
    assert!(!exhausted.never, "ingest's 40 bytes are taken although it has none of them");
    assert!(exhausted.to_string().contains("VIVACE_MEMORY_LIMIT"), "{exhausted}");
    let mut recent = governor.reserve(Part::Recent, 40).unwrap();
    assert!(recent.grow(1).is_err());
    assert_eq!((governor.refused(Part::Groups), governor.refused(Part::Recent)), (2, 1));
    assert!(governor.reserve(Part::Decode, 1).unwrap_err().never, "it has no share");
    assert!(governor.reserve(Part::Decode, 0).is_ok());
}

#[test]
fn a_corrected_estimate_counts_in_full_and_stops_all_but_guarantees() {
    let governor = governor();
    let mut answers = governor.reserve(Part::Answers, 50).unwrap();
    answers.force_resize(90);
    assert_eq!(governor.total(), 90);
    assert!(governor.reserve(Part::Groups, 1).is_err());
    let recent = governor.reserve(Part::Recent, 40).unwrap();
    answers.force_resize(20);
    assert!(governor.reserve(Part::Groups, 40).is_ok());
    drop((answers, recent));
    assert_eq!(governor.total(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_patient_reservation_outlasts_any_timeout_and_gets_the_limit_at_most() {
    let governor = governor();
    let all = governor.reserve_patiently(Part::Groups, 1000, "a test").await;
    assert_eq!(all.bytes(), 50);
    let mut next = Box::pin(governor.reserve_patiently(Part::Groups, 20, "a test"));
    assert!(tokio::time::timeout(100 * WAIT, &mut next).await.is_err());
    drop(all);
    assert_eq!(next.await.bytes(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_merge_does_not_stall_the_query_whose_memory_it_waits_for() {
    let governor = Governor::new(Shares::exact(100, &[(Part::Decode, 80, 0), (Part::Groups, 80, 0)]));
    let ids = governor.reserve(Part::Groups, 40).unwrap();
    let merge = governor.reserve_patiently(Part::Decode, 80, "a merge");
    let query = async {
        let began = tokio::time::Instant::now();
        for _ in 0..100 {
            let _read = governor.reserve_waiting(Part::Decode, 10, WAIT).await.unwrap();
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        drop(ids);
        began.elapsed()
    };

    let (merge, took) = tokio::join!(merge, query);
    assert_eq!(merge.bytes(), 80);
    assert!(took < Duration::from_secs(25), "reads of 20 s took {took:?} of paused time");
}

#[tokio::test(start_paused = true)]
async fn a_merge_gets_its_turn_between_reads_and_before_later_merges() {
    let governor = governor();
    let read = governor.reserve(Part::Groups, 10).unwrap();
    let mut large = Box::pin(governor.reserve_patiently(Part::Groups, 50, "a merge"));
    assert!(poll!(&mut large).is_pending());
    assert!(governor.reserve(Part::Groups, 10).is_err(), "at first it holds back reads");

    assert!(tokio::time::timeout(WAIT / 2, &mut large).await.is_err());
    assert!(governor.reserve(Part::Groups, 10).is_ok(), "then it gives way");
    let mut small = Box::pin(governor.reserve_patiently(Part::Groups, 10, "a merge"));
    assert!(poll!(&mut small).is_pending());

    drop(read);
    assert_eq!(large.await.bytes(), 50);
}

#[tokio::test(start_paused = true)]
async fn merges_leave_the_headroom_to_queries() {
    let governor = Governor::new(Shares::exact(90, &[(Part::Decode, 90, 0)]).with_headroom(Part::Decode));
    let merge = governor.reserve_patiently(Part::Decode, 1000, "a merge").await;
    assert_eq!((merge.bytes(), governor.most_patiently(Part::Decode)), (60, 60));

    assert!(governor.reserve_patiently(Part::Decode, 1, "a digest").now_or_never().is_none());
    assert!(governor.reserve(Part::Decode, 30).is_ok());
}

#[tokio::test]
async fn a_step_has_its_scratch_memory_until_it_ends() {
    use vivace_model::{NoScratch, WorkEnd, reserve_scratch};

    const MIB: usize = 1 << 20;
    let governor = Governor::new(Shares::exact(64 * MIB, &[(Part::Values, 32 * MIB, 0)]));
    let _other = governor.reserve(Part::Values, 8 * MIB).unwrap();
    let counter = Arc::clone(&governor);
    let step = move || {
        let reserve = |mib: usize| reserve_scratch(mib * MIB).map(|()| counter.used(Part::Values) / MIB);
        Ok::<_, WorkEnd>([7, 24, 1, 25, 33].map(reserve))
    };

    let results = governor.work_budget(WAIT).run(0, step).await.unwrap();
    assert_eq!(results, [Ok(16), Ok(32), Ok(32), Err(NoScratch::Busy), Err(NoScratch::TooLarge)]);
    assert_eq!(governor.used(Part::Values), 8 * MIB);
}

#[tokio::test(start_paused = true)]
async fn waiting_reservations_are_granted_in_order() {
    let governor = governor();
    let mut first = governor.reserve(Part::Groups, 50).unwrap();
    let mut large = Box::pin(governor.reserve_waiting(Part::Groups, 30, WAIT));
    let mut small = Box::pin(governor.reserve_waiting(Part::Groups, 5, WAIT));
    assert!(poll!(&mut large).is_pending() && poll!(&mut small).is_pending());
    first.shrink_to(30);
    assert!(poll!(&mut small).is_pending(), "it fits, but came later");
    assert!(governor.reserve(Part::Groups, 1).is_err(), "who does not wait does not overtake, either");
    assert!(governor.reserve(Part::Answers, 10).is_ok(), "another part is not held up by a ceiling");
    first.grow(1).expect("who holds memory goes on");
    first.shrink_to(20);
    let large = large.await.unwrap();
    assert!(poll!(&mut small).is_pending(), "50 are taken");
    drop(large);
    assert_eq!(small.await.unwrap().bytes(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_large_request_for_the_budget_is_not_starved_by_small_ones() {
    let governor = governor();
    let first = governor.reserve(Part::Answers, 40).unwrap();
    let mut large = Box::pin(governor.reserve_waiting(Part::Groups, 50, WAIT));
    assert!(poll!(&mut large).is_pending());
    assert!(governor.reserve(Part::Answers, 1).is_err(), "it would be taken from who waits");
    assert!(governor.reserve(Part::Recent, 40).is_ok(), "a guarantee is not");
    drop(first);
    assert_eq!(large.await.unwrap().bytes(), 50);
}

#[tokio::test(start_paused = true)]
async fn waiting_ends_after_the_timeout() {
    let governor = governor();
    let first = governor.reserve(Part::Groups, 50).unwrap();
    let started = tokio::time::Instant::now();
    let exhausted = governor.reserve_waiting(Part::Groups, 10, WAIT).await.unwrap_err();
    assert_eq!((started.elapsed(), exhausted.never), (WAIT, false));
    let exhausted = governor.reserve_waiting(Part::Groups, 51, WAIT).await.unwrap_err();
    assert_eq!((started.elapsed(), exhausted.never), (WAIT, true), "nobody waits for what cannot be");
    let mut given_up = Box::pin(governor.reserve_waiting(Part::Groups, 50, WAIT));
    let mut next = Box::pin(governor.reserve_waiting(Part::Groups, 50, WAIT));
    assert!(poll!(&mut given_up).is_pending() && poll!(&mut next).is_pending());
    drop(given_up);
    drop(first);
    drop(next.await.unwrap());
    let mut granted = Box::pin(governor.reserve_waiting(Part::Groups, 50, WAIT));
    assert!(poll!(&mut granted).is_ready());
    drop(granted);
    let reserved = governor.reserve(Part::Groups, 50).unwrap();
    let mut unread = Box::pin(governor.reserve_waiting(Part::Groups, 50, WAIT));
    assert!(poll!(&mut unread).is_pending());
    drop(reserved);
    assert_eq!(governor.used(Part::Groups), 50, "granted, but not looked at yet");
    drop(unread);
    assert_eq!(governor.total(), 0, "what was granted to nobody comes back");
}

#[test]
fn a_query_whose_permits_together_can_never_fit_is_refused_for_good() {
    let governor = governor();
    let query = TenantContext::new("a");
    let reserve = |part, bytes| query.enter(|| governor.reserve(part, bytes));
    let mut first = reserve(Part::Groups, 20).unwrap();
    let _second = reserve(Part::Groups, 20).unwrap();
    let _of_another_query = TenantContext::new("a").enter(|| governor.reserve(Part::Groups, 10)).unwrap();

    assert!(!reserve(Part::Groups, 10).unwrap_err().never);
    assert!(reserve(Part::Groups, 11).unwrap_err().never, "it exceeds the ceiling");
    assert!(reserve(Part::Answers, 21).unwrap_err().never, "it exceeds the budget");
    assert!(first.grow(11).unwrap_err().never, "a permit knows its query");

    let of_retried_job = query.clone().retried().enter(|| governor.reserve(Part::Groups, 11));
    assert!(!of_retried_job.unwrap_err().never);

    drop(first);
    assert!(!reserve(Part::Groups, 21).unwrap_err().never);
}

#[tokio::test(start_paused = true)]
async fn work_with_priority_gets_memory_although_others_have_all_and_wait_for_more() {
    let governor = Governor::new(Shares::exact(160, &[(Part::Groups, 160, 0)]));
    let mut all = governor.reserve(Part::Groups, 160).unwrap();
    let mut waiting = Box::pin(governor.reserve_waiting(Part::Groups, 20, WAIT));
    assert!(poll!(&mut waiting).is_pending());

    let watcher = TenantContext::with_priority();
    let _allowance = watcher.enter(|| governor.reserve(Part::Groups, 10)).unwrap();
    let mut more = Box::pin(watcher.run(governor.reserve_waiting(Part::Groups, 20, WAIT)));
    assert!(poll!(&mut more).is_pending(), "the allowance is limited");

    all.shrink_to(130);
    assert!(poll!(&mut waiting).is_pending());
    assert_eq!(more.await.unwrap().bytes(), 20);
}

/// A cache of entries of ten bytes.
fn cache(governor: &Arc<Governor>) -> (CacheAccount, crate::Registration, Arc<Mutex<Vec<[u8; 10]>>>) {
    let account = governor.cache_account();
    let entries: Arc<Mutex<Vec<[u8; 10]>>> = Arc::default();
    let (reserved, own) = (Arc::clone(&entries), account.clone());
    let registration = governor.register_cache(&account, move |_| {
        own.remove(10 * std::mem::take(&mut *reserved.lock()).len());
    });
    (account, registration, entries)
}

#[tokio::test(start_paused = true)]
async fn caches_give_way_first() {
    let governor = governor();
    let (account, registration, entries) = cache(&governor);
    let (other, _other_registration, other_entries) = cache(&governor);
    for _ in 0..4 {
        assert!(account.try_add(10));
        entries.lock().push([0; 10]);
    }
    assert!(other.try_add(10));
    other_entries.lock().push([0; 10]);
    let answers = governor.reserve(Part::Answers, 15).expect("the fuller cache lets go");
    assert_eq!((account.bytes(), other.bytes(), entries.lock().len()), (0, 10, 0));
    let groups = governor.reserve_waiting(Part::Groups, 45, WAIT).now_or_never().unwrap().unwrap();
    assert_eq!((other.bytes(), governor.total()), (0, 60));
    assert!(!account.try_add(10), "a cache takes nothing from the others");
    drop((answers, groups));
    assert!(account.try_add(10));
    drop(registration);
    assert!(governor.reserve(Part::Answers, 60).is_err(), "the cache is gone");
    drop(account);
    assert!(governor.reserve(Part::Answers, 60).is_ok(), "the account is closed");
}

#[tokio::test(start_paused = true)]
async fn caches_do_not_overtake_waiting_reservations() {
    let governor = governor();
    let answers = governor.reserve(Part::Answers, 30).unwrap();
    let mut waiting = Box::pin(governor.reserve_waiting(Part::Groups, 40, WAIT));
    assert!(poll!(&mut waiting).is_pending());
    let account = governor.cache_account();
    assert!(!account.try_add(1));
    drop(answers);
    waiting.await.unwrap();
    assert!(account.try_add(1));
}

#[test]
fn metrics_name_all_parts() {
    let governor = governor();
    let _permit = governor.reserve(Part::Groups, 7).unwrap();
    let mut registry = prometheus_client::registry::Registry::default();
    let allocator = || Some(AllocatorStats { allocated: 3, resident: 4 });
    registry.register_collector(Box::new(MemoryCollector::new(Arc::clone(&governor), allocator)));
    let mut page = String::new();
    prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
    let value = |line: &str| {
        let found = page.lines().find_map(|text| text.strip_prefix(line)?.trim().parse::<f64>().ok());
        found.unwrap_or_else(|| panic!("{line} in {page}"))
    };
    assert_eq!(value(r#"vivace_memory_reserved_bytes{part="groups"}"#), 7.0);
    assert_eq!(value(r#"vivace_memory_peak_bytes{part="recent"}"#), 0.0);
    assert_eq!(value(r#"vivace_memory_refused_total{part="groups"}"#), 0.0);
    assert_eq!(value("vivace_memory_allocated_bytes"), 3.0);
    assert_eq!(value("vivace_memory_budget_bytes"), 100.0);
}

#[derive(Clone, Debug)]
enum Step {
    Reserve(usize, usize),
    Grow(usize, usize),
    Shrink(usize, usize),
    Drop(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..Part::COUNT, 0..60_usize).prop_map(|(part, bytes)| Step::Reserve(part, bytes)),
        (0..8_usize, 0..60_usize).prop_map(|(permit, bytes)| Step::Grow(permit, bytes)),
        (0..8_usize, 0..60_usize).prop_map(|(permit, bytes)| Step::Shrink(permit, bytes)),
        (0..8_usize).prop_map(Step::Drop),
    ]
}

proptest! {
    #[test]
    fn the_sum_stays_in_the_budget_and_guarantees_are_kept(steps in prop::collection::vec(step(), 0..200)) {
        let governor = governor();
        let mut permits: Vec<Permit> = Vec::new();
        for step in steps {
            match step {
                Step::Reserve(part, bytes) => permits.extend(governor.reserve(Part::ALL[part], bytes)),
                Step::Grow(permit, bytes) => {
                    if let Some(permit) = permits.get_mut(permit) {
                        let before = permit.bytes();
                        let grown = permit.grow(bytes).is_ok();
                        prop_assert_eq!(permit.bytes(), if grown { before + bytes } else { before });
                    }
                }
                Step::Shrink(permit, bytes) => {
                    if let Some(permit) = permits.get_mut(permit) {
                        permit.shrink_to(bytes);
                    }
                }
                Step::Drop(permit) if permit < permits.len() => drop(permits.swap_remove(permit)),
                Step::Drop(_) => {}
            }
            for part in Part::ALL {
                let reserved: usize = permits.iter().filter(|reserved| reserved.part() == part).map(Permit::bytes).sum();
                prop_assert_eq!(governor.used(part), reserved);
                prop_assert!(reserved <= governor.shares().of(part).ceiling);
            }
            prop_assert!(governor.total() <= 100);
            let missing = 40 - governor.used(Part::Recent);
            prop_assert!(governor.reserve(Part::Recent, missing).is_ok(), "ingest has its share, always");
        }
        drop(permits);
        prop_assert_eq!(governor.total(), 0);
    }
}
