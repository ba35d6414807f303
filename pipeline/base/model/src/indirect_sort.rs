//! A stable sort that is compiled once: it sorts positions through a dynamic comparison, and then moves the items.
//!
//! The standard library compiles its whole algorithm for each call site, which can be a sixth of a crate's code. It is
//! faster, though, so it remains the choice for lists that grow with the number of spans.

use std::cmp::Ordering;

/// Stable sorts with the results of the standard library's, for lists outside of the hot paths.
pub trait IndirectSort<T> {
    /// As [`slice::sort_by`].
    fn indirect_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// As [`slice::sort_by_cached_key`]: it computes each key once.
    fn indirect_sort_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> IndirectSort<T> for [T] {
    fn indirect_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let order = sorted_positions(self.len(), &mut |left, right| compare(&self[left], &self[right]));
        permute(order, &mut |left, right| self.swap(left, right));
    }

    fn indirect_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        // A loop compiles to less than `collect`.
        let mut keys = Vec::with_capacity(self.len());
        for item in &*self {
            keys.push(key(item));
        }

        let order = sorted_positions(self.len(), &mut |left, right| keys[left].cmp(&keys[right]));
        permute(order, &mut |left, right| self.swap(left, right));
    }
}

fn sorted_positions(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut positions: Vec<usize> = (0..len).collect();
    positions.sort_by(|left, right| compare(*left, *right));
    positions
}

/// Brings the item at `order[position]` to `position`, by following each cycle of the permutation.
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut position = start;
        loop {
            let source = std::mem::replace(&mut order[position], position);
            if source == start {
                break;
            }
            swap(position, source);
            position = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_list_is_sorted_as_by_the_standard_library() {
        for len in 0..=5_u32 {
            for digits in 0..len.pow(len) {
                // The second field shows whether equal keys keep their order.
                let items: Vec<_> = (0..len).map(|place| (digits / len.pow(place) % len, place)).collect();
                let mut expected = items.clone();
                expected.sort_by_key(|item| item.0);

                let mut by_key = items.clone();
                by_key.indirect_sort_by_key(|item| item.0);
                assert_eq!(by_key, expected);

                let mut compared = items;
                compared.indirect_sort_by(|left, right| left.0.cmp(&right.0));
                assert_eq!(compared, expected);
            }
        }
    }
}
