//! Adds up the entries of a list by their keys.

/// Sorts the items, and merges those with equal keys. It takes linear time for a few sorted runs.
pub(crate) fn merge_equal<T, K: Ord>(items: &mut Vec<T>, key: impl Fn(&T) -> K, merge: impl Fn(&mut T, &T)) {
    items.sort_by_key(&key);
    items.dedup_by(|next, kept| {
        let is_equal = key(next) == key(kept);
        if is_equal {
            merge(kept, next);
        }
        is_equal
    });
}
