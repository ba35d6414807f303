//! Predicate pushdown: derives the condition with which storage skips data. In a search of full traces, different rows
//! of a trace may meet different parts of the condition: the span itself, its root (whose name every row has), or its
//! parent. Only parts that one row meets are joined by "all".

use std::sync::Arc;

use vivace_model::WorkBudget;
use vivace_model::conventions::{CLIENT, CONSUMER, bare_method, is_http};
use vivace_model::scan::{Condition, ScanColumn, Test, is_id_key};
use vivace_model::schema::{self, AttributeScope};
use vivace_model::span_time::LONG_SPAN_NANOS;
use vivace_trace::roles::{EXCEPTION_EVENT, Outcome, is_failure_code, is_step, keys, plain_name};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, IntrinsicScope, IntrinsicType, Kind, Status, Target};

use crate::Lists;
use crate::eval::{Leaf, LeafTest, Node, Operand, Predicate, TextTest};
use crate::select::{Scalar, Selector, SelectorStage, Spansets};
use crate::spans::UNSET;

/// The row that meets a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Row {
    /// The row of the matching span.
    Own,
    /// The row of the root span.
    Root,
    /// Any row of the trace.
    Some,
}

/// The condition that rows of any pipeline meet.
pub(super) fn of_selectors(selectors: &[Selector], needs_full_trace: bool) -> Condition {
    if selectors.is_empty() {
        return Condition::Always;
    }
    let widest = selectors.iter().filter(|found| !found.is_subset);
    any(widest.map(|found| joined(selector(found, needs_full_trace), needs_full_trace)).collect())
}

/// The conditions of operands, as in `{ a } >> { b }`: a matching trace has a row for each. Empty if there is only one.
pub(super) fn of_operands(selectors: &[Selector], needs_full_trace: bool) -> Vec<Condition> {
    let mut operands = match selectors {
        [only] if needs_full_trace => selector(only, needs_full_trace),
        _ => Vec::new(),
    };

    operands.retain(|condition| !matches!(condition, Condition::Always));
    if operands.len() > 1 { operands } else { Vec::new() }
}

/// Charges patterns in the condition to the budget. Once that is used up, every row passes, and the next step reports
/// the error.
pub(super) fn within(condition: Condition, budget: &WorkBudget) -> Condition {
    let each = |parts: Vec<Condition>| parts.into_iter().map(|part| within(part, budget)).collect();
    match condition {
        Condition::All(parts) => Condition::All(each(parts)),
        Condition::Any(parts) => Condition::Any(each(parts)),
        Condition::Leaf(column, Test::TextMatches(matches)) => {
            let budget = budget.clone();
            let within = move |text: &str| budget.sampled(|| matches(text)).unwrap_or(true);
            Condition::Leaf(column, Test::TextMatches(Arc::new(within)))
        }
        other @ (Condition::Always | Condition::Leaf(..)) => other,
    }
}

/// One condition for those of several operands or stages. In a full trace, different rows may meet them.
fn joined(conditions: Vec<Condition>, needs_full_trace: bool) -> Condition {
    if needs_full_trace { best(conditions) } else { all(conditions) }
}

/// Conditions that all have to be met.
fn selector(selector: &Selector, needs_full_trace: bool) -> Vec<Condition> {
    let mut conditions = Vec::new();
    for step in selector.stages() {
        match step {
            SelectorStage::Spansets(found) => conditions.extend(spansets(found, needs_full_trace)),
            // The spans are selected by the pipelines within the numbers.
            SelectorStage::Scalars { left, right, first: true, .. } => {
                let mut sides = Vec::new();
                scalar(left, needs_full_trace, &mut sides);
                scalar(right, needs_full_trace, &mut sides);
                conditions.push(any(sides));
            }
            SelectorStage::Scalars { .. } | SelectorStage::By(..) | SelectorStage::Coalesce => {}
        }
    }
    conditions
}

fn scalar(found: &Scalar, needs_full_trace: bool, conditions: &mut Vec<Condition>) {
    match found {
        Scalar::Constant(_) | Scalar::Aggregate { .. } => {}
        Scalar::Binary(_, left, right) => {
            scalar(left, needs_full_trace, conditions);
            scalar(right, needs_full_trace, conditions);
        }
        Scalar::Pipeline(inner, _) => {
            conditions.push(joined(selector(inner, needs_full_trace), needs_full_trace));
        }
    }
}

/// Conditions that all have to be met.
fn spansets(found: &Spansets, needs_full_trace: bool) -> Vec<Condition> {
    match found {
        Spansets::Filter(filter) => vec![node(filter).0],
        Spansets::Or(left, right) => {
            let sides = [left, right].map(|side| joined(spansets(side, needs_full_trace), needs_full_trace));
            vec![any(sides.into())]
        }
        Spansets::And(left, right) | Spansets::Structural { negated: false, left, right, .. } => {
            [spansets(right, needs_full_trace), spansets(left, needs_full_trace)].concat()
        }
        Spansets::Structural { right, .. } => spansets(right, needs_full_trace),
        Spansets::Pipeline(inner) => selector(inner, needs_full_trace),
    }
}

fn node(found: &Node) -> (Condition, Row) {
    match found {
        Node::Constant(true) => (Condition::Always, Row::Own),
        Node::Constant(false) => (Condition::Any(Vec::new()), Row::Own),
        Node::Leaf(found) => leaf(found),
        Node::Computed(operand, LeafTest::Values { .. } | LeafTest::Exists) => exist([operand].as_slice()),
        Node::Computed(_, LeafTest::Missing) => (Condition::Always, Row::Own),
        Node::Pair { left, right, .. } => exist([left, right].as_slice()),
        Node::All(nodes) => of_all(nodes.iter().map(node).collect()),
        Node::Record(_, inner) => node(inner),
        Node::Any(nodes) => {
            let found: Vec<(Condition, Row)> = nodes.iter().map(node).collect();
            let row = match found.split_first() {
                Some(((_, first), rest)) if rest.iter().all(|(_, row)| row == first) => *first,
                _ => Row::Some,
            };
            (any(found.into_iter().map(|(condition, _)| condition).collect()), row)
        }
    }
}

/// Joins the conditions that one row meets; of different rows, keeps the most selective one.
fn of_all(found: Vec<(Condition, Row)>) -> (Condition, Row) {
    let mut joined: Vec<(Condition, Row)> = Vec::new();
    for row in [Row::Own, Row::Root] {
        let same = found.iter().filter(|(_, other)| *other == row).map(|(condition, _)| condition.clone());
        joined.push((all(same.collect()), row));
    }
    joined.extend(found.into_iter().filter(|(_, row)| *row == Row::Some));
    let strongest = joined.into_iter().rev().max_by_key(|(condition, _)| strength(condition));
    strongest.unwrap_or((Condition::Always, Row::Own))
}

/// An operand has a value only if all its attributes exist.
fn exist(operands: &[&Operand]) -> (Condition, Row) {
    fn attributes(operand: &Operand, found: &mut Vec<(Condition, Row)>) {
        match operand {
            Operand::Constant(_) | Operand::Truth(..) => {}
            Operand::Attribute(attribute) => {
                found.push(leaf(&Leaf { attribute: attribute.clone(), test: LeafTest::Exists }));
            }
            Operand::Negate(inner) => attributes(inner, found),
            Operand::Arithmetic(_, left, right) => {
                attributes(left, found);
                attributes(right, found);
            }
        }
    }
    let mut found = Vec::new();
    operands.iter().for_each(|operand| attributes(operand, &mut found));
    of_all(found)
}

fn leaf(found: &Leaf) -> (Condition, Row) {
    let row = match (&found.attribute.target, found.attribute.is_own()) {
        (_, false) => Row::Some,
        (Target::Intrinsic(intrinsic), _) if intrinsic.scope() == IntrinsicScope::Root => Row::Root,
        // A request may have these from another span.
        (Target::Intrinsic(Intrinsic::Operation | Intrinsic::Outcome), _) => Row::Some,
        _ => Row::Own,
    };
    let condition = match &found.test {
        LeafTest::Missing => Condition::Always,
        // Columns do not show whether text was sent.
        test if found.attribute.target.always_text() && test.passes(&[UNSET]) => Condition::Always,
        LeafTest::Exists => on(&found.attribute, &Test::Exists),
        // A value that does not meet it may have any type.
        LeafTest::Values { invert: true, .. } => on(&found.attribute, &Test::Exists),
        // A list of numbers differs from the JSON of another list, although it has no text to test.
        LeafTest::Values { all: true, .. } if found.test.lists() != Lists::Elements => {
            on(&found.attribute, &Test::Exists)
        }
        LeafTest::Values { predicate, .. } => met(&found.attribute, predicate),
    };
    (condition, row)
}

fn met(attribute: &Attribute, predicate: &Predicate) -> Condition {
    match attribute.target {
        Target::Intrinsic(Intrinsic::Status) => {
            named(schema::STATUS_CODE, predicate.statuses, Status::ALL.len())
        }
        Target::Intrinsic(Intrinsic::Kind) => named(schema::KIND, predicate.kinds, Kind::ALL.len()),
        _ => {
            let tests = tests(predicate);
            any(tests.iter().map(|test| on(attribute, test)).collect())
        }
    }
}

/// The tests of a predicate; at least one passes for a matching value.
fn tests(predicate: &Predicate) -> Vec<Test> {
    let mut tests = Vec::new();
    if let Some(numbers) = &predicate.numbers {
        tests.push(numbers.bounds().map_or(Test::Exists, |(least, most)| Test::Between(least, most)));
    }
    match &predicate.texts {
        None => {}
        Some(TextTest::Equal(text)) => tests.push(Test::Text(text.to_string())),
        Some(test) => {
            let test = test.clone();
            tests.push(Test::TextMatches(Arc::new(move |text| test.holds(text))));
        }
    }
    match predicate.flags {
        [false, false] => {}
        [true, true] => tests.push(Test::Exists),
        [_, flag] => tests.push(Test::Bool(flag)),
    }
    tests
}

/// `met` has a bit for each number that OTLP defines. All other numbers count as the first.
fn named(column: &'static str, met: u8, count: usize) -> Condition {
    let numbers = (0..count as i32).filter(|number| met >> number & 1 == 1);
    match (numbers.clone().min(), numbers.max()) {
        (None, _) | (_, None) => Condition::Any(Vec::new()),
        (Some(0), _) => Condition::Always,
        (Some(least), Some(most)) => {
            Condition::Leaf(ScanColumn::Fixed(column), Test::Between(least.into(), most.into()))
        }
    }
}

/// A test of a value of the attribute.
fn on(attribute: &Attribute, test: &Test) -> Condition {
    let fixed = |name| Condition::Leaf(ScanColumn::Fixed(name), test.clone());
    let exists = |name| Condition::Leaf(ScanColumn::Fixed(name), Test::Exists);
    let scoped =
        |scope, key: &str| Condition::Leaf(ScanColumn::Attribute(scope, key.to_owned()), test.clone());
    let element =
        |list, key: &str| Condition::Leaf(ScanColumn::ElementAttribute(list, key.to_owned()), test.clone());
    match &attribute.target {
        Target::Scoped(scope, key) => scoped(*scope, key),
        Target::Event(key) => element(schema::EVENTS, key),
        Target::Link(key) => element(schema::LINKS, key),
        Target::Unscoped(key) => {
            let mut places: Vec<Condition> = AttributeScope::ALL.map(|scope| scoped(scope, key)).into();
            places.extend([element(schema::EVENTS, key), element(schema::LINKS, key)]);
            Condition::Any(places)
        }
        Target::Intrinsic(Intrinsic::EventName) => Condition::Leaf(ScanColumn::EventName, test.clone()),
        Target::Intrinsic(Intrinsic::TraceId) if matches!(test, Test::Text(_)) => fixed(schema::TRACE_ID),
        Target::Intrinsic(field) if field.role_reach().is_some() => on_role(*field, test),
        Target::Intrinsic(Intrinsic::EndMinute | Intrinsic::EndHour) => {
            let long = Test::Between(LONG_SPAN_NANOS.start as f64, LONG_SPAN_NANOS.end as f64);
            Condition::Leaf(ScanColumn::Fixed(schema::DURATION_NANOS), long)
        }
        // Other numbers of the tree differ between a fragment and the full trace.
        Target::Intrinsic(Intrinsic::NestedSetParent) => match test {
            Test::Between(_, most) if *most < 0.0 => fixed(schema::NESTED_SET_PARENT),
            _ => Condition::Always,
        },
        Target::Intrinsic(intrinsic) => match *intrinsic.columns() {
            [column, ..] if intrinsic.is_optional() => exists(column),
            [column] if is_testable(*intrinsic) => fixed(column),
            _ => Condition::Always,
        },
    }
}

/// What the stored columns of a span have if a part of its role passes the test.
fn on_role(field: Intrinsic, test: &Test) -> Condition {
    match (field, test) {
        (Intrinsic::Origin | Intrinsic::Healed, Test::Bool(true)) => may_have_failed(),
        (Intrinsic::Outcome, Test::Text(outcome)) if outcome == Outcome::Failed.name() => may_have_failed(),
        (Intrinsic::Call | Intrinsic::Peer | Intrinsic::PeerSystem, _) => {
            let kinds = Test::Between(CLIENT.into(), CONSUMER.into());
            let internal_steps = Test::TextMatches(Arc::new(|name| is_step(name, 0)));
            Condition::Any(vec![
                Condition::Leaf(ScanColumn::Fixed(schema::KIND), kinds),
                Condition::Leaf(ScanColumn::Fixed(schema::NAME), internal_steps),
            ])
        }
        (Intrinsic::Operation, Test::Text(operation)) => {
            let operation = operation.clone();
            let may_be_it = move |name: &str| {
                bare_method(name).is_some()
                    || (bare_method(&operation).is_some() && is_http(name))
                    || operation.starts_with(&*plain_name(name))
            };
            Condition::Leaf(ScanColumn::Fixed(schema::NAME), Test::TextMatches(Arc::new(may_be_it)))
        }
        _ => Condition::Always,
    }
}

fn may_have_failed() -> Condition {
    let mut signs = vec![
        named(schema::STATUS_CODE, 1 << (Status::Error as u8), Status::ALL.len()),
        Condition::Leaf(ScanColumn::EventName, Test::Text(EXCEPTION_EVENT.to_owned())),
    ];

    let of_http = keys::HTTP_STATUS.map(|key| (key, Test::Between(500.0, 600.0)));
    let of_rpc = keys::RPC_STATUS.map(|key| (key, Test::Between(2.0, 16.0)));
    for (key, numbers) in of_http.into_iter().chain(of_rpc) {
        let code = Attribute::span(key);
        signs.extend([on(&code, &numbers), on(&code, &Test::TextMatches(Arc::new(is_failure_code)))]);
    }
    Condition::Any(signs)
}

/// Whether storage can test it: the row of the span or of its root has the text or number that queries compare.
const fn is_testable(intrinsic: Intrinsic) -> bool {
    use IntrinsicType::{Duration, Int, Text, TextOrEmpty};
    matches!(intrinsic.scope(), IntrinsicScope::Span | IntrinsicScope::Root)
        && matches!(intrinsic.value_type(), Text | TextOrEmpty | Int | Duration)
}

fn all(mut conditions: Vec<Condition>) -> Condition {
    conditions.retain(|condition| !matches!(condition, Condition::Always));
    match conditions.len() {
        0 => Condition::Always,
        1 => conditions.remove(0),
        _ => Condition::All(conditions),
    }
}

fn any(mut conditions: Vec<Condition>) -> Condition {
    if conditions.iter().any(|condition| matches!(condition, Condition::Always)) {
        return Condition::Always;
    }
    match conditions.len() {
        1 => conditions.remove(0),
        _ => Condition::Any(conditions),
    }
}

/// The most selective condition; the first of equal ones.
fn best(conditions: Vec<Condition>) -> Condition {
    conditions.into_iter().rev().max_by_key(strength).unwrap_or(Condition::Always)
}

/// Estimated selectivity.
fn strength(condition: &Condition) -> u32 {
    match condition {
        Condition::Always => 0,
        Condition::All(parts) => 1 + parts.iter().map(strength).max().unwrap_or(0),
        Condition::Any(parts) => parts.iter().map(strength).min().unwrap_or(u32::MAX - 1_000),
        Condition::Leaf(ScanColumn::Attribute(_, key) | ScanColumn::ElementAttribute(_, key), test)
            if is_id_key(key) && test.is_equality() =>
        {
            100
        }
        Condition::Leaf(ScanColumn::Fixed(schema::TRACE_ID), _) => 120,
        Condition::Leaf(_, test) => match test {
            Test::Text(_) => 80,
            Test::TextMatches(_) => 40,
            Test::Between(least, most) if least == most => 50,
            Test::Between(..) | Test::Bool(_) => 30,
            Test::Exists => 10,
        },
    }
}
