//! Computes nested sets of a trace's spans, which reduce structural queries to comparing numbers.
//! Owns: numbering traces that miss spans, repeat span ids or even have cycles.

use hashbrown::HashMap;
use vivace_model::schema::{
    NESTED_SET_LEFT, NESTED_SET_PARENT, NESTED_SET_RIGHT, ROOT_SERVICE_NAME, ROOT_SPAN_NAME,
};
use vivace_trace::shared_ids::SameId;

/// The columns that are computed from all spans of a trace.
pub(crate) const STRUCTURE_COLUMNS: [&str; 5] =
    [NESTED_SET_LEFT, NESTED_SET_RIGHT, NESTED_SET_PARENT, ROOT_SERVICE_NAME, ROOT_SPAN_NAME];

/// The fields that determine a span's place in its trace.
#[derive(Clone, Copy, Debug)]
pub struct Node {
    /// The span id.
    pub id: [u8; 8],
    /// The parent span id.
    pub parent: Option<[u8; 8]>,
    /// As an OTLP number.
    pub kind: i32,
}

/// Numbers the spans of one trace after the other, re-using its memory.
#[derive(Debug, Default)]
pub struct Numbering {
    by_id: HashMap<u64, SameId>,
    parent: Vec<u32>,
    first_child: Vec<u32>,
    next_sibling: Vec<u32>,
    stack: Vec<(u32, u32)>,
}

/// An id as a number, which is quicker to compare.
const fn key(id: [u8; 8]) -> u64 {
    u64::from_ne_bytes(id)
}

const NONE: u32 = u32::MAX;
/// Room for this many ids is kept from trace to trace.
const IDS_KEPT: usize = 400;
/// Value of [`NESTED_SET_PARENT`] for a span without a parent.
const NO_PARENT: i32 = -1;
/// Its value for a span whose parent is missing.
const ORPHAN: i32 = 0;

impl Numbering {
    /// Appends the nested sets of a trace's spans, which are ordered by start. Returns the position of the root span:
    /// the first one without a parent.
    ///
    /// Spans without a parent or with a missing one are the roots of separate trees, numbered consecutively from 1.
    /// [`SameId`] relates spans that share an id. A cycle is cut at its first span.
    pub fn number(
        &mut self,
        nodes: impl ExactSizeIterator<Item = Node> + Clone,
        left: &mut Vec<i32>,
        right: &mut Vec<i32>,
        parent: &mut Vec<i32>,
    ) -> Option<usize> {
        let count = nodes.len();
        let base = left.len();
        for column in [&mut *left, &mut *right, &mut *parent] {
            column.resize(base + count, 0);
        }
        self.link(nodes.clone());
        let mut counter = 0;
        for (start, node) in nodes.clone().enumerate() {
            if self.parent[start] == NONE {
                parent[base + start] = if node.parent.is_none() { NO_PARENT } else { ORPHAN };
                self.visit(start as u32, base, &mut counter, left, right, parent);
            }
        }
        // Spans that no root reaches are part of a cycle.
        for start in 0..count {
            if left[base + start] == 0 {
                parent[base + start] = ORPHAN;
                self.visit(start as u32, base, &mut counter, left, right, parent);
            }
        }
        nodes.zip(&self.parent).position(|(node, above)| node.parent.is_none() && *above == NONE)
    }

    /// Finds each node's parent, and each parent's children in their order.
    fn link(&mut self, nodes: impl ExactSizeIterator<Item = Node> + Clone) {
        let count = nodes.len();
        self.by_id.clear();
        // Clearing takes as long as the table is large.
        self.by_id.shrink_to(count.max(IDS_KEPT));
        for (node, position) in nodes.clone().zip(0_u32..) {
            self.by_id.entry(key(node.id)).or_insert(SameId::EMPTY).add(position, node.kind);
        }
        for list in [&mut self.parent, &mut self.first_child, &mut self.next_sibling] {
            list.clear();
            list.resize(count, NONE);
        }
        let (any_shared, holders) = (self.by_id.len() < count, |id| self.by_id.get(&key(id)).copied());
        for (parent, node) in self.parent.iter_mut().zip(nodes) {
            let client = any_shared.then(|| holders(node.id)?.client_above(node.kind)).flatten();
            let named = || node.parent.filter(|id| *id != node.id).and_then(holders).map(SameId::parent);
            *parent = client.or_else(named).unwrap_or(NONE);
        }
        for position in (0..count).rev() {
            let parent = self.parent[position];
            if parent != NONE {
                self.next_sibling[position] = self.first_child[parent as usize];
                self.first_child[parent as usize] = position as u32;
            }
        }
    }

    fn visit(
        &mut self,
        start: u32,
        base: usize,
        counter: &mut i32,
        left: &mut [i32],
        right: &mut [i32],
        parent: &mut [i32],
    ) {
        let mut next = || {
            *counter += 1;
            *counter
        };
        left[base + start as usize] = next();
        self.stack.push((start, self.first_child[start as usize]));
        while let Some((node, child)) = self.stack.last_mut() {
            let here = base + *node as usize;
            if *child == NONE {
                right[here] = next();
                self.stack.pop();
                continue;
            }
            let current = *child;
            *child = self.next_sibling[current as usize];
            if left[base + current as usize] == 0 {
                left[base + current as usize] = next();
                parent[base + current as usize] = left[here];
                self.stack.push((current, self.first_child[current as usize]));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SERVER: i32 = 2;
    const CLIENT: i32 = 3;

    fn id(n: u8) -> [u8; 8] {
        [0, 0, 0, 0, 0, 0, 0, n]
    }

    /// (left, right, parent) of each, and the root.
    fn number(nodes: &[(u8, u8)]) -> (Vec<(i32, i32, i32)>, Option<usize>) {
        let nodes: Vec<_> = nodes.iter().map(|&(own, parent)| (own, parent, 0)).collect();
        number_kinds(&nodes)
    }

    /// The same, with the kind of each.
    fn number_kinds(nodes: &[(u8, u8, i32)]) -> (Vec<(i32, i32, i32)>, Option<usize>) {
        let (mut left, mut right, mut parent) = (vec![], vec![], vec![]);
        let nodes = nodes.iter().map(|&(own, parent, kind)| Node {
            id: id(own),
            parent: (parent != 0).then(|| id(parent)),
            kind,
        });
        let nodes: Vec<_> = nodes.collect();
        let root = Numbering::default().number(nodes.iter().copied(), &mut left, &mut right, &mut parent);
        (left.into_iter().zip(right).zip(parent).map(|((l, r), p)| (l, r, p)).collect(), root)
    }

    #[test]
    fn tree_in_any_order() {
        let (numbers, root) = number(&[(2, 1), (1, 0), (3, 1), (4, 2)]);
        assert_eq!(numbers, [(2, 5, 1), (1, 8, -1), (6, 7, 1), (3, 4, 2)]);
        assert_eq!(root, Some(1));
    }

    #[test]
    fn orphans_keep_their_children() {
        let (numbers, root) = number(&[(5, 9), (6, 5), (1, 0)]);
        assert_eq!(numbers, [(1, 4, 0), (2, 3, 1), (5, 6, -1)]);
        assert_eq!(root, Some(2));
    }

    #[test]
    fn cycles_and_repeated_ids_end() {
        let (numbers, root) = number(&[(1, 2), (2, 1), (3, 3), (7, 0), (7, 0), (8, 7)]);
        assert_eq!(root, Some(3));
        assert_eq!(numbers[5].2, numbers[3].0, "the first span of an id is the parent");
        assert!(numbers.iter().all(|&(left, right, _)| 0 < left && left < right));
    }

    #[test]
    fn a_server_that_shares_its_clients_id_stands_between_client_and_children() {
        let (root, client, server, child) = ((1, 0, SERVER), (2, 1, CLIENT), (2, 1, SERVER), (3, 2, 1));
        let (numbers, _) = number_kinds(&[root, client, server, child]);
        assert_eq!(numbers, [(1, 8, -1), (2, 7, 1), (3, 6, 2), (4, 5, 3)]);
        // The server's clock is behind.
        let (numbers, _) = number_kinds(&[root, child, server, client]);
        assert_eq!(numbers, [(1, 8, -1), (4, 5, 3), (3, 6, 2), (2, 7, 1)]);
        // Without a parent, the client span is the root.
        assert_eq!(number_kinds(&[(2, 0, SERVER), (2, 0, CLIENT)]), (vec![(2, 3, 1), (1, 4, -1)], Some(1)));
        let (numbers, _) = number_kinds(&[(2, 0, CLIENT), (2, 0, CLIENT), (3, 2, 1)]);
        assert_eq!(numbers[2].2, numbers[0].0, "without a server the first is the parent");
    }

    proptest! {
        #[test]
        fn intervals_nest_and_never_cross(nodes in prop::collection::vec((1..20_u8, 0..25_u8, 0..5_i32), 0..40)) {
            let (numbers, _) = number_kinds(&nodes);
            let mut seen: Vec<i32> = numbers.iter().flat_map(|&(l, r, _)| [l, r]).collect();
            seen.sort_unstable();
            prop_assert_eq!(seen, (1..=2 * nodes.len() as i32).collect::<Vec<_>>());
            for &(l, r, parent) in &numbers {
                prop_assert!(l < r);
                for &(l2, r2, _) in &numbers {
                    prop_assert!(l2 >= r || r2 <= l || (l <= l2 && r2 <= r) || (l2 <= l && r <= r2));
                }
                if parent > 0 {
                    prop_assert!(numbers.iter().any(|&(l2, r2, _)| l2 == parent && l2 < l && r < r2));
                }
            }
        }
    }
}
