//! Which jobs start when.

use std::iter::from_fn;

use vivace_model::UnixNanos;

use super::*;
use crate::plan::examples::{bounded_hour, named, recent, scan, summaries, tentative};

/// Starts all jobs that may start. Returns their tickets, and their priorities.
fn start_all(scheduler: &mut Scheduler) -> (Vec<Ticket>, Vec<Priority>) {
    let start = || {
        scheduler.next(|_| true)?;
        scheduler.start(false).map(|(ticket, job)| (ticket, job.work.priority()))
    };
    from_fn(start).unzip()
}

fn at(end: u64) -> Priority {
    Priority::Start(UnixNanos(end))
}

#[test]
fn jobs_start_by_priority_as_slots_become_free() {
    let mut scheduler = Scheduler::new(3);
    scheduler.add(0, vec![scan(10), scan(30), recent()]);
    scheduler.add(1, vec![scan(20), scan(5)]);

    let (tickets, priorities) = start_all(&mut scheduler);
    assert_eq!(priorities, [Priority::First, at(30), at(20)]);

    scheduler.finish(tickets[0], 0);
    assert_eq!(start_all(&mut scheduler).1, [at(10)]);
    assert_eq!(scheduler.unfinished(), Some(at(30)));
}

#[test]
fn a_job_that_is_not_needed_ends_the_search_but_for_summaries() {
    let mut scheduler = Scheduler::new(8);
    scheduler.add(0, vec![scan(10)]);
    assert!(scheduler.next(|priority| priority > at(10)).is_none());

    scheduler.add_first(0, summaries());
    assert!(!scheduler.next(|_| false).unwrap().work.finds());

    scheduler.start(false).unwrap();
    assert_eq!(scheduler.unfinished(), Some(at(10)), "summaries find nothing new");

    scheduler.remove(0);
    assert_eq!(scheduler.unfinished(), None);
}

#[test]
fn tentative_jobs_wait_for_all_others() {
    let mut scheduler = Scheduler::new(8);
    scheduler.add(0, vec![recent(), tentative(20), tentative(10)]);

    let (tickets, priorities) = start_all(&mut scheduler);
    assert_eq!(priorities, [Priority::First]);

    scheduler.finish(tickets[0], 0);
    assert_eq!(start_all(&mut scheduler).1, [at(20), at(10)]);
}

#[test]
fn a_search_for_the_slowest_waits_once_for_its_first_wave() {
    let mut scheduler = Scheduler::new(8);
    scheduler.pace_for_slowest(2);
    scheduler.add(0, (1..=6).map(tentative).collect());

    let (wave, _) = start_all(&mut scheduler);
    assert_eq!(wave.len(), 2);

    scheduler.finish(wave[0], 1);
    assert_eq!(start_all(&mut scheduler).1, []);

    scheduler.finish(wave[1], 0);
    assert_eq!(start_all(&mut scheduler).1.len(), 4);
}

#[test]
fn named_traces_come_in_growing_waves_before_all_hours_are_due() {
    let mut scheduler = Scheduler::new(64);
    scheduler.pace_for_slowest(2);
    let hours = (1..=30).chain([49]).map(bounded_hour);
    scheduler.add(0, (38..=52).map(named).chain(hours).collect());

    // The third wave has the hour among the named traces, and the fourth only the last two of these.
    for size in [2, 4, 8, 2, 30] {
        assert_eq!(scheduler.due(|_| true).len(), size);

        let (wave, _) = start_all(&mut scheduler);
        assert_eq!(wave.len(), size);
        for ticket in wave {
            scheduler.finish(ticket, 0);
        }
    }
}

#[test]
fn tentative_jobs_are_due_wave_by_wave_as_far_as_they_are_needed() {
    let due = |scheduler: &Scheduler, floor: u64| -> Vec<Priority> {
        let jobs = scheduler.due(|priority| priority >= at(floor));
        jobs.iter().map(|(_, job)| job.work.priority()).collect()
    };
    let mut scheduler = Scheduler::new(8);
    scheduler.pace_for_slowest(2);
    scheduler.add(0, (1..=6).map(tentative).chain([recent()]).collect());
    assert_eq!(due(&scheduler, 0), [Priority::First]);

    let (first, _) = start_all(&mut scheduler);
    assert_eq!(due(&scheduler, 0), []);

    scheduler.finish(first[0], 0);
    assert!(scheduler.is_before_wave());
    assert_eq!(due(&scheduler, 0), [at(6), at(5)]);

    let (wave, _) = start_all(&mut scheduler);
    scheduler.finish(wave[0], 0);
    assert!(!scheduler.is_before_wave());
    assert_eq!(due(&scheduler, 0), []);

    scheduler.finish(wave[1], 0);
    assert_eq!(due(&scheduler, 2), [at(4), at(3), at(2)]);
}

#[test]
fn a_search_for_the_newest_scans_more_blocks_at_once_while_it_finds_little() {
    // Finding 19 of 20 traces, one more scan is likely to be enough.
    for (found, next_scans) in [(19, 2), (0, 19)] {
        let mut scheduler = Scheduler::new(64);
        scheduler.pace_for_newest(20, 1);
        scheduler.add(0, (1..=40).map(scan).chain([recent()]).collect());

        let (tickets, priorities) = start_all(&mut scheduler);
        assert_eq!(priorities, [Priority::First, at(40)]);

        scheduler.finish(tickets[1], found);
        assert_eq!(start_all(&mut scheduler).1, [], "recent data may have enough traces");

        scheduler.finish(tickets[0], 0);
        assert_eq!(start_all(&mut scheduler).1.len(), next_scans);
    }
}

#[test]
fn a_search_for_the_newest_scans_no_block_while_cached_results_are_read() {
    let mut scheduler = Scheduler::new(64);
    scheduler.pace_for_newest(20, 4);
    scheduler.add(0, vec![scan(30), scan(20), scan(10)]);

    let (first, _) = scheduler.start(true).unwrap();
    assert!(scheduler.start(false).is_none());

    scheduler.finish(first, 1);
    assert_eq!(start_all(&mut scheduler).1, [at(20), at(10)]);
}

#[test]
fn probes_start_first() {
    let mut scheduler = Scheduler::new(4);
    scheduler.add(0, (1..=16).map(scan).collect());
    scheduler.probe(&[2, 6, 10, 14]);
    scheduler.add(1, vec![scan(20)]);
    assert_eq!(scheduler.unfinished(), Some(at(20)));

    let (tickets, priorities) = start_all(&mut scheduler);
    assert_eq!(priorities, [at(14), at(10), at(6), at(2)]);
    for ticket in tickets {
        assert!(scheduler.is_probing());
        scheduler.finish(ticket, 0);
    }

    assert!(!scheduler.is_probing());
    assert_eq!(start_all(&mut scheduler).1, [at(20), at(16), at(15), at(13)]);
}

#[test]
fn fewer_jobs_run_after_one_has_lacked_memory_until_one_fails_alone() {
    let mut scheduler = Scheduler::new(4);
    scheduler.add(0, (1..=10).map(bounded_hour).collect());
    let start = |scheduler: &mut Scheduler| -> Vec<Ticket> {
        from_fn(|| scheduler.next(|_| true).is_some().then(|| scheduler.start(false).unwrap().0)).collect()
    };
    let fail = |scheduler: &mut Scheduler, ticket| {
        scheduler.finish(ticket, 0);
        scheduler.make_room(ticket)
    };

    let first = start(&mut scheduler);
    assert!(fail(&mut scheduler, first[0]) && fail(&mut scheduler, first[1]));
    scheduler.finish(first[2], 0);
    scheduler.finish(first[3], 0);

    let second = start(&mut scheduler);
    assert_eq!(second.len(), 2);
    assert!(fail(&mut scheduler, second[0]) && fail(&mut scheduler, second[1]), "they ran together");

    let alone = start(&mut scheduler);
    assert_eq!(alone.len(), 1);
    assert!(!fail(&mut scheduler, alone[0]));

    let changed_after: Vec<_> = (1..=40).filter(|_| scheduler.note_answer()).collect();
    assert_eq!((changed_after, scheduler.slots()), (vec![4, 12], 4));
}
