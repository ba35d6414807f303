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

    fn self_time(&self, at: usize) -> u64 {
        let runs = |at: &usize, moment: &u64| (self.spans[*at].start..self.spans[*at].end).contains(moment);
        let is_own = |moment: &u64| !self.below(Some(at)).iter().any(|child| runs(child, moment));
        (self.spans[at].start..self.spans[at].end).filter(is_own).count() as u64
    }

    /// Gives each nanosecond from `start` to `end` to the span or a descendant, the last first.
    fn walk(&self, at: usize, start: u64, end: u64, moments: &mut [Option<usize>]) {
        let (parent, mut now) = (&self.spans[at], end);
        while now > start {
            let awaited = self.below(Some(at)).into_iter().find(|child| {
                let child = &self.spans[*child];
                let beyond = child.end.saturating_sub(parent.end);
                child.end.min(end) == now
                    && child.start < now
                    && (parent.kind == CLIENT || 10 * beyond <= child.duration())
            });
            let before = awaited.map_or(now - 1, |child| self.spans[child].start.max(start));
            match awaited {
                Some(child) => self.walk(child, before, now, moments),
                None => moments[before as usize] = Some(parent.data),
            }
            now = before;
        }
    }

    fn moments(&self) -> Vec<Option<usize>> {
        let mut roots = self.below(None);
        if roots.iter().any(|root| self.spans[*root].parent_id == 0) {
            roots.retain(|root| self.spans[*root].parent_id == 0);
        }
        roots.sort_by_key(|root| (self.spans[*root].start, u64::MAX - self.spans[*root].end));
        let mut moments = vec![None; MOMENTS as usize];
        for root in roots {
            let TreeSpan { start, end, .. } = self.spans[root];
            let free = (start..end).find(|moment| moments[*moment as usize].is_none());
            self.walk(root, free.unwrap_or(end), end, &mut moments);
        }
        moments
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
        TreeSpan { id, parent_id, start, end, kind: random.random_range(1..4), data: number as usize }
    };
    (0..count).map(span).collect()
}

#[test]
fn random_traces_are_as_the_rules_say() {
    for seed in 0..4000 {
        let (tree, naive) = (SpanTree::new(random_spans(seed)), Naive::new(random_spans(seed)));
        let data = |row: usize| tree.spans()[row].data;
        let rows =
            (0..tree.spans().len()).map(|row| (data(row), tree.parent(row).map(data), tree.self_time(row)));
        let expected = naive.order(None).into_iter().map(|at| {
            (
                naive.spans[at].data,
                naive.parents[at].map(|parent| naive.spans[parent].data),
                naive.self_time(at),
            )
        });
        assert_eq!(rows.collect::<Vec<_>>(), expected.collect::<Vec<_>>(), "seed {seed}");

        let (sections, mut moments) = (tree.critical_path(), vec![None; MOMENTS as usize]);
        assert!(sections.iter().all(|section| section.start < section.end), "seed {seed}");
        assert!(sections.windows(2).all(|pair| pair[0].end <= pair[1].start), "seed {seed}");
        for Section { row, start, end } in sections {
            moments[start as usize..end as usize].fill(Some(data(row as usize)));
        }
        assert_eq!(moments, naive.moments(), "seed {seed}");
    }
}
