//! Chooses the groups of errors that stay apart when there are too many.
//!
//! A group that is dropped starts from zero when it comes again. So frequency alone would lose a slow and steady error
//! among the ever new messages of another operation.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use vivace_model::IndirectSort;

use super::Template;

/// What the choice needs to know of a group.
#[derive(Debug)]
pub struct GroupSummary<'a, Service> {
    /// The service in which its errors began.
    pub service: &'a Service,
    /// The name of their spans.
    pub operation: &'a Template,
    /// Their number so far.
    pub count: u64,
}

/// Whether each group is among the `kept_max` that stay. Half of these are the most frequent. For the others the
/// services take turns, each beginning with its operations that have the fewest groups.
#[must_use]
pub fn choose_groups<Service: Ord>(groups: &[GroupSummary<'_, Service>], kept_max: usize) -> Vec<bool> {
    let mut in_service = BTreeMap::<_, usize>::new();
    let mut in_operation = BTreeMap::<_, usize>::new();
    for group in groups {
        *in_service.entry(group.service).or_default() += 1;
        *in_operation.entry((group.service, group.operation)).or_default() += 1;
    }

    let mut ranking: Vec<usize> = (0..groups.len()).collect();
    ranking.indirect_sort_by_key(|position| Reverse(groups[*position].count));

    let less_frequent = &mut ranking[groups.len().min(kept_max / 2)..];
    less_frequent.indirect_sort_by_key(|position| {
        let group = &groups[*position];
        in_operation[&(group.service, group.operation)]
    });

    let mut turns = BTreeMap::<_, usize>::new();
    let mut turn_of = vec![0; groups.len()];
    for position in less_frequent.iter() {
        let turn = turns.entry(groups[*position].service).or_default();
        turn_of[*position] = *turn;
        *turn += 1;
    }
    less_frequent
        .indirect_sort_by_key(|position| (turn_of[*position], in_service[groups[*position].service]));

    let mut chosen = vec![false; groups.len()];
    for position in ranking.into_iter().take(kept_max) {
        chosen[position] = true;
    }
    chosen
}

#[cfg(test)]
mod tests {
    use vivace_traceql::LabelKey;

    use super::*;

    #[test]
    fn the_most_frequent_group_stays_and_so_does_the_single_error_of_a_quiet_service() {
        let operation = Template::Exact(LabelKey::Nil);
        let group = |service, count| GroupSummary { service, operation: &operation, count };
        let groups = [group(&"noisy", 2), group(&"noisy", 90), group(&"noisy", 3), group(&"quiet", 1)];

        assert_eq!(choose_groups(&groups, 2), [false, true, false, true]);
        assert_eq!(choose_groups(&groups, 10), [true; 4]);
    }

    #[test]
    fn the_ever_new_names_of_one_service_do_not_displace_the_groups_of_another() {
        let operations: Vec<_> = (0..9).map(|number| Template::Exact(LabelKey::Int(number))).collect();
        let group = |service, operation: usize, count| GroupSummary {
            service,
            operation: &operations[operation],
            count,
        };
        let noisy = (1..9).map(|operation| group(&"noisy", operation, 3));
        let groups: Vec<_> = noisy.chain([group(&"quiet", 0, 1), group(&"quiet", 0, 1)]).collect();

        let chosen = choose_groups(&groups, 6);
        assert_eq!(chosen, [true, true, true, true, false, false, false, false, true, true]);
    }

    #[test]
    fn the_quiet_operation_of_the_noisiest_service_stays_beside_another_noisy_service() {
        let [noisy, quiet] = [0, 1].map(|number| Template::Exact(LabelKey::Int(number)));
        let group = |service, operation, count| GroupSummary { service, operation, count };
        let mut groups = vec![group(&"noisiest", &quiet, 1)];
        groups.extend((0..25).map(|_| group(&"noisiest", &noisy, 2)));
        groups.extend((0..15).map(|_| group(&"other", &noisy, 2)));

        assert!(choose_groups(&groups, 10)[0]);
    }
}
