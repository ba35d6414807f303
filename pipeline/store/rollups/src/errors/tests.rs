//! How tables of errors add up, and what they lose when they are too large.

use prost::Message;
use vivace_model::Weight;
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Target};

use super::table::{KEYS_MAX, StoredErrors};
use super::*;

fn text(value: &str) -> LabelKey {
    LabelKey::Text(value.into())
}

/// Adds an error with some labels. Its resource is its service.
fn add(errors: &mut Errors, service: &str, minute: u64, values: &[(Attribute, LabelKey)]) {
    let mut labels = vec![LabelKey::Nil; LABELS.len()];
    for (label, value) in values.iter().chain([&(Attribute::service(), text(service))]) {
        labels[label.position_in(&LABELS).unwrap()] = value.clone();
    }

    let mut cell = Cell::new(1, Weight::ONE, None);
    cell.first_start = minute * MINUTE;
    let resource = errors.dictionary.add([Some(text(service))]);
    errors.add_labeled(resource, &labels, vec![cell], MINUTE);
}

fn message(value: &str) -> (Attribute, LabelKey) {
    (Intrinsic::StatusMessage.into(), text(value))
}

/// The reasons of each group, with its errors and its cells.
fn summary(errors: &Errors) -> Vec<String> {
    let mut lines = Vec::new();
    for group in errors.groups() {
        let reasons: String = group
            .templates
            .iter()
            .zip(group.variables())
            .map(|(template, own)| template.text(&own))
            .collect();
        lines.push(format!("{reasons}: {} in {}", group.total.errors(), group.cells.len()));
    }
    lines
}

#[test]
fn tables_add_up_and_keep_the_values_that_all_their_errors_share() {
    let mut first = Errors::default();
    add(&mut first, "shop", 1, &[message("order 7 failed on db1")]);
    let mut second = Errors::default();
    add(&mut second, "shop", 70, &[message("disk full")]);
    add(
        &mut second,
        "shop",
        6,
        &[message("order 8 failed on db1"), (Intrinsic::Healed.into(), LabelKey::Bool(true))],
    );

    let sum = |period, keeps: &dyn Fn(u64) -> bool| {
        let mut sum = Errors::default();
        for table in [&first, &second] {
            sum.merge(&Errors::decode(&table.encode()).unwrap(), period, keeps);
        }
        sum
    };

    assert_eq!(summary(&sum(MINUTE, &|_| true)), ["disk full: 1 in 1", "order * failed on db1: 2 in 2"]);
    assert_eq!(summary(&sum(HOUR, &|_| true)), ["disk full: 1 in 1", "order * failed on db1: 2 in 1"]);
    assert_eq!(sum(HOUR, &|_| true).groups()[1].total.healed(), 1);
    assert_eq!(summary(&sum(HOUR, &|time| time < 5 * MINUTE)), ["order 7 failed on db1: 1 in 1"]);
}

#[test]
fn a_log_is_a_reason_only_without_another_message() {
    let log = |value| (Attribute::new(Target::Event("message".into())), text(value));

    let mut errors = Errors::default();
    add(&mut errors, "shop", 0, &[message("timeout"), log("cache miss")]);
    add(&mut errors, "shop", 0, &[message("timeout"), log("cache hit")]);
    add(&mut errors, "shop", 0, &[message(""), log("connection refused")]);

    assert_eq!(summary(&errors), ["connection refused: 1 in 1", "timeout: 2 in 1"]);
}

#[test]
fn too_many_or_too_large_groups_lose_their_reasons_but_not_their_resource() {
    for (groups, padding) in [(KEYS_MAX + 100, 0), (100, 100_000)] {
        let mut errors = Errors::default();
        add(&mut errors, "quiet", 0, &[message("disk full")]);
        for number in 0..groups {
            let error_type = text(&format!("{number}{}", "x".repeat(padding)));
            add(&mut errors, "noisy", 0, &[(Attribute::span("error.type"), error_type)]);
        }

        let kept = errors.groups();
        assert!(errors.ungrouped() > 0);
        assert_eq!(kept.len() + errors.ungrouped() as usize, groups + 1);
        assert_eq!(kept.last().unwrap().service, text("quiet"));

        let noisy = errors.dictionary.add([Some(text("noisy"))]);
        let of_noisy = errors.cells.iter().filter(|(key, _)| key.resource == noisy);
        assert_eq!(of_noisy.map(|(_, cells)| cells[0].errors()).sum::<u64>(), groups as u64);
    }
}

#[test]
fn a_table_that_lacks_an_entry_of_a_key_is_invalid() {
    let mut errors = Errors::default();
    add(&mut errors, "shop", 0, &[]);
    let mut stored = StoredErrors::parse(&errors.encode()).unwrap();
    stored.rows[0].key.host = 99;

    assert!(Errors::decode(&stored.encode_to_vec()).is_none());
}
