use super::*;

/// Longer than any work of these tests.
const NONE_IS_SHORT: u64 = 0;

/// A queue with `queued` works of each of these tenants, each one query.
fn filled(slots: usize, tenants: &[&'static str], queued: usize) -> FairQueue<&'static str> {
    let mut queue = FairQueue::new(slots, NONE_IS_SHORT);
    for &tenant in tenants {
        let context = TenantContext::new(tenant);
        for _ in 0..queued {
            queue.push(context.clone(), usize::MAX, tenant);
        }
    }
    queue
}

/// A repeatable sequence of numbers.
fn random(state: &mut u64) -> usize {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    (*state >> 33) as usize
}

#[test]
fn a_tenant_that_comes_waits_for_one_work_of_each_other_at_most() {
    for queued in [1, 10, 1000] {
        let mut queue = filled(1, &["a", "b", "z"], queued);
        // Each has used something already.
        for _ in 0..queued {
            let (context, _) = queue.begin().unwrap();
            queue.end(&context, 100);
        }
        let (running, _) = queue.begin().unwrap();
        queue.push(TenantContext::new("new"), usize::MAX, "new");
        let mut before = Vec::new();
        let mut last = running;
        loop {
            queue.end(&last, 100);
            let (context, work) = queue.begin().unwrap();
            last = context;
            if work == "new" {
                break;
            }
            assert!(!before.contains(&work), "{work} again, with {queued} queued");
            before.push(work);
        }
    }
}

#[test]
fn nothing_waits_while_a_slot_is_free() {
    for seed in 0..200 {
        let mut state = seed;
        let slots = 1 + random(&mut state) % 4;
        let mut queue = FairQueue::new(slots, 50);
        let (mut running, mut contexts) = (Vec::new(), Vec::new());
        for _ in 0..300 {
            match random(&mut state) % 5 {
                0 => contexts.push(TenantContext::new(["a", "b", "c"][random(&mut state) % 3])),
                1 if !running.is_empty() => {
                    let ended: TenantContext = running.swap_remove(random(&mut state) % running.len());
                    queue.end(&ended, random(&mut state) as u64 % 100);
                }
                2 if !contexts.is_empty() => {
                    queue.count(
                        &contexts[random(&mut state) % contexts.len()],
                        random(&mut state) as u64 % 100,
                    );
                }
                _ if !contexts.is_empty() => {
                    let context = contexts[random(&mut state) % contexts.len()].clone();
                    let number = queue.push(context.clone(), usize::MAX, ());
                    if random(&mut state).is_multiple_of(8) {
                        queue.remove(&context, number).unwrap();
                    }
                }
                _ => {}
            }
            while let Some((context, ())) = queue.begin() {
                running.push(context);
            }
            assert_eq!(queue.running(), running.len());
            assert!(queue.waiting() == 0 || running.len() >= slots, "seed {seed}");
            assert!(running.len() <= 2 * slots, "seed {seed}");
        }
        while let Some(ended) = running.pop() {
            queue.end(&ended, 1);
            while let Some((context, ())) = queue.begin() {
                running.push(context);
            }
        }
        assert_eq!((queue.running(), queue.waiting()), (0, 0), "everything had its turn, seed {seed}");
        contexts.clear();
        queue.forget();
        assert!(queue.tenants.is_empty(), "nothing is kept of what has ended, seed {seed}");
    }
}

#[test]
fn tenants_share_by_cost_and_not_by_number() {
    let mut queue = filled(1, &["large", "small"], 2000);
    let (mut large, mut small) = (0, 0);
    for _ in 0..1000 {
        let (context, work) = queue.begin().unwrap();
        let (sum, cost) = if work == "large" { (&mut large, 100) } else { (&mut small, 1) };
        *sum += cost;
        queue.end(&context, cost);
    }
    // Beginning costs 1, too.
    assert!(large.abs_diff(2 * small) <= 200, "{large} {small}");
}

#[test]
fn a_tenant_that_sends_one_after_the_other_gets_no_more_than_others() {
    let mut queue = filled(1, &["busy"], 1000);
    let (mut sparse, mut busy, mut waits) = (0_u64, 0_u64, false);
    for _ in 0..1000 {
        if !waits {
            queue.push(TenantContext::new("sparse"), usize::MAX, "sparse");
            waits = true;
        }
        let (context, work) = queue.begin().unwrap();
        let (sum, cost) = if work == "sparse" { (&mut sparse, 1000) } else { (&mut busy, 100) };
        *sum += cost;
        waits &= work != "sparse";
        queue.end(&context, cost);
    }
    assert!(sparse.abs_diff(busy) <= 2000, "{sparse} {busy}");
}

#[test]
fn a_tenant_that_comes_while_nobody_is_active_goes_before_no_other() {
    let mut queue = filled(1, &["old"], 1);
    let (old, _) = queue.begin().unwrap();
    queue.end(&old, 1000);
    // Its query is between two steps.
    let new = TenantContext::new("new");
    for _ in 0..10 {
        queue.push(new.clone(), usize::MAX, "new");
        queue.push(old.clone(), usize::MAX, "old");
    }
    for expected in ["new", "old", "new", "old"] {
        let (context, work) = queue.begin().unwrap();
        assert_eq!(work, expected);
        queue.end(&context, 10);
    }
}

#[test]
fn a_long_query_has_its_turn_however_many_short_ones_come() {
    let mut queue = filled(1, &["long"], 3);
    let mut turns = 0;
    for _ in 0..100 {
        // There is always one that waits.
        queue.push(TenantContext::new("long"), usize::MAX, "short");
        let (context, work) = queue.begin().unwrap();
        turns += usize::from(work == "long");
        queue.end(&context, if work == "long" { 100 } else { 10 });
    }
    assert_eq!(turns, 3);
}

#[test]
fn work_outside_of_the_queue_counts_like_that_within() {
    let mut queue = FairQueue::new(1, 50);
    let (queued, outside) = (TenantContext::new("a"), TenantContext::new("a"));
    for _ in 0..3 {
        queue.push(queued.clone(), usize::MAX, "queued");
    }
    let begin_and_end = |queue: &mut FairQueue<&'static str>, cost| {
        let (context, work) = queue.begin().unwrap();
        queue.end(&context, cost);
        work
    };
    assert_eq!(begin_and_end(&mut queue, 100), "queued");
    assert!(queue.is_short(&outside));
    queue.count(&outside, 100);
    assert!(!queue.is_short(&outside));
    // It begins with half of what the two have used since.
    queue.push(TenantContext::new("a"), usize::MAX, "new");
    assert_eq!(begin_and_end(&mut queue, 75), "queued");
    assert_eq!(begin_and_end(&mut queue, 75), "new");
}

#[test]
fn others_begin_though_all_slots_are_taken() {
    let mut queue = filled(4, &["a"], 100);
    while queue.begin().is_some() {}
    assert_eq!(queue.running(), 4);
    let context = TenantContext::new("b");
    for _ in 0..10 {
        queue.push(context.clone(), usize::MAX, "b");
    }
    while let Some((_, work)) = queue.begin() {
        assert_eq!(work, "b");
    }
    assert_eq!((queue.running_of("a"), queue.running_of("b")), (4, 2), "half of the slots are its share");
}

#[test]
fn a_short_query_begins_before_the_long_ones_of_its_tenant() {
    let mut queue = FairQueue::new(2, 10);
    let long = TenantContext::new("a");
    for _ in 0..10 {
        queue.push(long.clone(), usize::MAX, "long");
    }
    // Nobody knows yet that it is long.
    while queue.begin().is_some() {}
    assert_eq!(queue.running(), 3);
    queue.end(&long, 100);
    queue.end(&long, 100);
    assert!(queue.begin().is_some() && queue.begin().is_none());
    let short = TenantContext::new("a");
    queue.push(short.clone(), usize::MAX, "short");
    assert_eq!(queue.begin().map(|(_, work)| work), Some("short"));
    queue.end(&short, 1);
    queue.push(short, usize::MAX, "short");
    assert_eq!(queue.begin().map(|(_, work)| work), Some("short"), "it is still short");
}

#[test]
fn a_tenant_runs_no_more_than_its_limit() {
    let mut queue = FairQueue::new(8, NONE_IS_SHORT);
    for _ in 0..5 {
        queue.push(TenantContext::new("a"), 2, "a");
    }
    queue.push(TenantContext::new("b"), usize::MAX, "b");
    while queue.begin().is_some() {}
    assert_eq!((queue.running_of("a"), queue.running_of("b"), queue.waiting()), (2, 1, 3));
}

#[test]
fn whoever_queues_most_gives_way() {
    let mut queue = filled(1, &["a"], 3);
    queue.push(TenantContext::new("b"), usize::MAX, "b");
    let newest = TenantContext::new("a");
    let number = queue.push(newest.clone(), usize::MAX, "newest of a");
    assert_eq!(queue.shed(), Some("newest of a"));
    assert_eq!(queue.remove(&newest, number), None);
    assert_eq!(queue.clear(), ["a", "a", "a", "b"]);
    assert_eq!(queue.shed(), None);
}
