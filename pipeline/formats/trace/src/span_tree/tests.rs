//! Examples, and random traces against a version that follows the rules word for word.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

fn span(id: u64, parent_id: u64, start: u64, end: u64) -> TreeSpan<()> {
    TreeSpan { id, parent_id, start, end, kind: 0, data: () }
}

/// Id, start and end of each section.
fn path(spans: &[TreeSpan<()>]) -> Vec<(u64, u64, u64)> {
    let tree = SpanTree::new(spans.to_vec());
    let sections = tree.critical_path().into_iter();
    sections.map(|section| (tree.spans()[section.row as usize].id, section.start, section.end)).collect()
}

#[test]
fn a_child_that_ends_as_the_next_begins_is_on_the_path_and_one_beside_it_is_not() {
    let spans = [span(1, 0, 0, 100), span(2, 1, 10, 50), span(3, 1, 50, 100), span(4, 1, 20, 70)];
    assert_eq!(path(&spans), [(1, 0, 10), (2, 10, 50), (3, 50, 100)]);
}

#[test]
fn a_parent_does_not_wait_for_a_child_that_outlives_it() {
    let (root, query) = (span(1, 0, 0, 100), span(2, 1, 20, 90));
    assert_eq!(path(&[root, query, span(3, 1, 10, 500)]), [(1, 0, 20), (2, 20, 90), (1, 90, 100)]);
    let skewed = span(3, 1, 10, 105);
    assert_eq!(path(&[root, query, skewed]), [(1, 0, 10), (3, 10, 100)]);
    let gave_up = TreeSpan { kind: CLIENT, ..root };
    assert_eq!(path(&[gave_up, span(3, 1, 10, 500)]), [(1, 0, 10), (3, 10, 100)]);
}

#[test]
fn a_step_that_overlaps_the_next_is_cut_and_not_dropped() {
    let spans = [span(1, 0, 0, 1000), span(2, 1, 0, 904), span(3, 1, 900, 1000), span(4, 1, 0, 880)];
    assert_eq!(path(&spans), [(2, 0, 900), (3, 900, 1000)]);
}

#[test]
fn a_request_waits_for_what_its_middleware_starts_but_not_for_what_follows_an_answer() {
    let (root, middleware, query) = (span(1, 0, 0, 1000), span(2, 1, 0, 5), span(3, 2, 4, 990));
    assert_eq!(path(&[root, middleware, query]), [(2, 0, 4), (3, 4, 990), (1, 990, 1000)]);
    assert_eq!(path(&[root, TreeSpan { kind: SERVER, ..middleware }, query]), [(2, 0, 5), (1, 5, 1000)]);
}

#[test]
fn the_path_of_a_consumer_has_the_work_that_it_starts() {
    let poll = TreeSpan { kind: CONSUMER, ..span(1, 0, 0, 2) };
    assert_eq!(path(&[poll, span(2, 1, 5, 650)]), [(1, 0, 2), (2, 5, 650)]);
}

#[test]
fn roots_take_turns_and_orphans_count_only_without_them() {
    let orphans = [span(2, 9, 0, 30), span(3, 9, 20, 60), span(4, 9, 70, 80)];
    assert_eq!(path(&orphans), [(2, 0, 30), (3, 30, 60), (4, 70, 80)]);
    assert_eq!(path(&[&orphans[..], &[span(1, 0, 5, 50)]].concat()), [(1, 5, 50)]);
    assert_eq!(path(&[]), []);
}

#[test]
fn any_depth_and_width_work() {
    const SPANS: u64 = 200_000;
    let chain = SpanTree::new((1..=SPANS).map(|id| span(id, id - 1, id, 3 * SPANS - id)).collect());
    assert_eq!((chain.critical_path().len() as u64, chain.self_time(7)), (2 * SPANS - 1, 2));
    let ring = SpanTree::new((1..=SPANS).map(|id| span(id, id % SPANS + 1, 0, 1)).collect());
    assert_eq!((ring.roots().count(), ring.spans()[1].id), (1, SPANS));
    let children = (2..=SPANS).map(|id| span(id, 1, 2 * id, 2 * id + 1));
    let fan = SpanTree::new(children.chain([span(1, 0, 0, 3 * SPANS)]).collect());
    assert_eq!((fan.critical_path().len() as u64, fan.self_time(0)), (2 * SPANS - 1, 2 * SPANS + 1));
    let same_id =
        (0..SPANS).map(|start| TreeSpan { kind: SERVER + (start % 2) as u8, ..span(1, 0, start, 0) });
    assert_eq!(SpanTree::new(same_id.collect()).roots().count() as u64, SPANS / 2);
}

/// Spans by start and id, each with its position as data, and their parents.
struct Naive {
    spans: Vec<TreeSpan<usize>>,
    parents: Vec<Option<usize>>,
}

impl Naive {
    fn new(mut spans: Vec<TreeSpan<usize>>) -> Self {
        spans.sort_by_key(|span| (span.start, span.id));
        spans.iter_mut().for_each(|span| span.end = span.end.max(span.start));
        let first = |id, kind| spans.iter().position(|span| span.id == id && span.kind == kind);
        let parent = |span: &TreeSpan<usize>| match first(span.id, CLIENT) {
            Some(client) if span.kind == SERVER => Some(client),
            _ if span.parent_id == span.id => None,
            _ => first(span.parent_id, CLIENT)
                .and(first(span.parent_id, SERVER))
                .or_else(|| spans.iter().position(|other| other.id == span.parent_id)),
        };
        let mut parents: Vec<_> = spans.iter().map(parent).collect();
        for at in 0..spans.len() {
            if std::iter::successors(parents[at], |up| parents[*up]).take(spans.len()).any(|up| up == at) {
                parents[at] = None;
            }
        }
        Self { spans, parents }
    }

    fn below(&self, parent: Option<usize>) -> Vec<usize> {
        (0..self.spans.len()).filter(|at| self.parents[*at] == parent).collect()
    }

    fn order(&self, parent: Option<usize>) -> Vec<usize> {
        self.below(parent).into_iter().flat_map(|at| [vec![at], self.order(Some(at))].concat()).collect()
    }
}

const MOMENTS: u64 = 40;

/// Even seeds give any links, odd ones trees. Ids and times repeat often.
fn random_spans(seed: u64) -> Vec<TreeSpan<usize>> {
    let mut random = StdRng::seed_from_u64(seed);
    let count = random.random_range(1..16_u64);
    let span = |number: u64| {
        let (id, parent_id, margin) = match seed % 2 {
            0 => (random.random_range(1..=count), random.random_range(0..count + 2), MOMENTS),
            _ => (number + 1, random.random_range(number.min(1)..=number), (4 * number + 2).min(MOMENTS)),
        };
        let (start, end) = (random.random_range(0..margin), MOMENTS - random.random_range(0..margin));
        TreeSpan { id, parent_id, start, end, kind: random.random_range(1..6), data: number as usize }
    };
    (0..count).map(span).collect()
}

#[test]
fn random_traces_are_as_the_rules_say() {
    for seed in 0..4000 {
        let (tree, naive) = (SpanTree::new(random_spans(seed)), Naive::new(random_spans(seed)));
        let data = |row: usize| tree.spans()[row].data;
        let rows = (0..tree.spans().len()).map(|row| (data(row), tree.parent(row).map(data)));
        let of = |at: usize| naive.spans[at].data;
        let expected = naive.order(None).into_iter().map(|at| (of(at), naive.parents[at].map(of)));
        assert_eq!(rows.collect::<Vec<_>>(), expected.collect::<Vec<_>>(), "seed {seed}");
    }
}

#[test]
fn the_path_covers_the_roots_and_no_span_is_on_it_for_much_longer_than_its_self_time() {
    for seed in 0..4000 {
        let tree = SpanTree::new(random_spans(seed));
        let (spans, sections) = (tree.spans(), tree.critical_path());
        assert!(sections.windows(2).all(|pair| pair[0].end <= pair[1].start), "seed {seed}");
        for (row, span) in spans.iter().enumerate() {
            let awaited: Vec<_> = (0..spans.len()).filter(|it| tree.awaited_by(*it) == Some(row)).collect();
            let is_own = |at: &u64| !awaited.iter().any(|it| (spans[*it].start..spans[*it].end).contains(at));
            let self_time = (span.start..span.end).filter(is_own).count() as u64;
            assert_eq!(tree.self_time(row), self_time, "seed {seed}");
            let own = || sections.iter().filter(|section| section.row as usize == row);
            assert!(own().all(|it| span.start <= it.start && it.start < it.end && it.end <= span.end));
            let on_path: u64 = own().map(|it| it.end - it.start).sum();
            assert!(on_path <= self_time + span.duration() / 20, "seed {seed}");
            if tree.parent(row).is_none() && !tree.is_orphan(row) {
                let is_covered = |at| sections.iter().any(|it| (it.start..it.end).contains(&at));
                assert!((span.start..span.end).all(is_covered), "seed {seed}");
            }
        }
    }
}
