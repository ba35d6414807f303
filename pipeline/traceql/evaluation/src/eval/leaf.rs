//! Compares an attribute with a constant, as nearly all filters do.
//! Owns: what a comparison means if there are several values, or several places to look for one.

use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Target};

use super::mask::Mask;
use super::predicate::{Predicate, TextTest};
use super::vectors;
use crate::{EvalError, LabelKey, Lists, Spans, Value, Values};

/// Units of work to compare an id as text.
const UNITS_PER_ID: usize = 16;

/// A test of an attribute.
#[derive(Clone, Debug)]
pub struct Leaf {
    /// What is tested.
    pub attribute: Attribute,
    pub(crate) test: LeafTest,
}

/// A test of the values of an attribute.
#[derive(Clone, Debug)]
pub(crate) enum LeafTest {
    /// There is one.
    Exists,
    /// There is none.
    Missing,
    /// There is one, and some meet the predicate, or all do.
    Values {
        /// What a value must meet.
        predicate: Predicate,
        /// Whether the predicate is negated.
        invert: bool,
        /// Whether all values must pass, not just one.
        all: bool,
    },
}

impl LeafTest {
    /// How the test reads lists.
    pub(crate) fn lists(&self) -> Lists {
        match self {
            Self::Values {
                predicate: Predicate { texts: Some(TextTest::Equal(text) | TextTest::NotEqual(text)), .. },
                ..
            } => Lists::equal_to(text),
            Self::Exists | Self::Missing | Self::Values { .. } => Lists::Elements,
        }
    }

    /// Whether the values of a row pass.
    pub(crate) fn passes(&self, values: &[Value<'_>]) -> bool {
        match self {
            Self::Exists => !values.is_empty(),
            Self::Missing => values.is_empty(),
            Self::Values { predicate, invert, all } => {
                let mut met = values.iter().map(|value| predicate.holds(*value) != *invert);
                !values.is_empty() && if *all { met.all(|met| met) } else { met.any(|met| met) }
            }
        }
    }
}

impl Leaf {
    /// Whether a span passes that has this one value.
    #[must_use]
    pub fn passes(&self, value: &LabelKey) -> bool {
        self.test.passes(value.value().as_slice())
    }

    /// The name that it requires of the service.
    #[must_use]
    pub fn required_service(&self) -> Option<&str> {
        let LeafTest::Values { predicate, invert: false, .. } = &self.test else { return None };
        let Some(TextTest::Equal(name)) = &predicate.texts else { return None };
        self.attribute.is_same_as(&Attribute::service()).then_some(&**name)
    }

    /// Rows that pass. Only rows `within` have to be correct.
    pub(super) fn matches(&self, spans: &Spans<'_>, within: Option<&Mask>) -> Result<Mask, EvalError> {
        if let Some(records) = spans.as_records().filter(|records| !records.kind().has(&self.attribute)) {
            let outer = self.matches(records.outer(), None)?;
            return Ok(Mask::of(records.rows(), |row| outer.get(row as usize)));
        }
        if let Some(values) = spans.with_lists(self.test.lists()).given(&self.attribute)? {
            return self.one(&values, within, spans);
        }
        if !self.attribute.is_own() {
            return self.of_relatives(spans);
        }
        if let Some(mask) = self.of_traces(spans)? {
            return Ok(mask);
        }
        let sources = spans.with_lists(self.test.lists()).sources(&self.attribute.target)?;
        let rows = spans.rows();
        if let [only] = sources.as_slice() {
            return self.one(only, within, spans);
        }
        let mut found = Mask::none(rows);
        let mut open = Mask::all(rows);
        for source in &sources {
            let mut here = present(source, rows);
            here.and(&open);
            if matches!(self.test, LeafTest::Values { .. }) {
                let mut passing = self.one(source, Some(&here), spans)?;
                passing.and(&here);
                found.or(&passing);
            }
            open.and_not(&here);
            if !open.any() {
                break;
            }
        }
        Ok(match self.test {
            LeafTest::Exists => open.not(),
            LeafTest::Missing => open,
            LeafTest::Values { .. } => found,
        })
    }

    /// Tests a single source.
    fn one(&self, values: &Values<'_>, within: Option<&Mask>, spans: &Spans<'_>) -> Result<Mask, EvalError> {
        let rows = spans.rows();
        let (predicate, invert, all) = match &self.test {
            LeafTest::Exists => return Ok(present(values, rows)),
            LeafTest::Missing => return Ok(present(values, rows).not()),
            LeafTest::Values { predicate, invert, all } => (predicate, *invert, *all),
        };
        let any = |invert: bool| {
            let mut vectors =
                values.vectors.iter().map(|vector| vectors::any(vector, predicate, invert, within, spans));
            let first = vectors.next().unwrap_or_else(|| Ok(Mask::none(rows)))?;
            let mut met = vectors.try_fold(first, |mut met, vector| {
                met.or(&vector?);
                Ok::<_, EvalError>(met)
            })?;
            if values.default_value.is_some_and(|value| predicate.holds(value) != invert) {
                met.or(&in_vectors(values, rows).not());
            }
            Ok::<_, EvalError>(met)
        };
        let several = values.vectors.len() > 1 || values.vectors.iter().any(crate::ColumnVector::is_sparse);
        if all && several {
            let mut met = present(values, rows);
            met.and_not(&any(!invert)?);
            return Ok(met);
        }
        any(invert)
    }

    /// Tests trace ids once per trace.
    fn of_traces(&self, spans: &Spans<'_>) -> Result<Option<Mask>, EvalError> {
        let is_trace_id = self.attribute.target == Target::Intrinsic(Intrinsic::TraceId);
        let Some(runs) = spans.known_runs().filter(|_| is_trace_id) else {
            return Ok(None);
        };
        let mut mask = Mask::none(spans.rows());
        for (trace, id) in runs.ids().iter().enumerate() {
            spans.tick(UNITS_PER_ID)?;
            if self.test.passes(&[Value::Id(id)]) {
                mask.set_range(runs.rows_of(trace));
            }
        }
        Ok(Some(mask))
    }

    /// Rows whose parent or root passes. A row without one has no value.
    fn of_relatives(&self, spans: &Spans<'_>) -> Result<Mask, EvalError> {
        let missing = matches!(self.test, LeafTest::Missing);
        let test = if missing { LeafTest::Exists } else { self.test.clone() };
        let attribute = self.attribute.own();
        let passing = Self { attribute, test }.matches(spans, None)?;
        let mut mask = Mask::none(spans.rows());
        if passing.any() {
            for (row, relative) in spans.relative_rows(self.attribute.of)?.into_iter().enumerate() {
                if relative.is_some_and(|relative| passing.get(relative as usize)) {
                    mask.set(row);
                }
            }
        }
        Ok(if missing { mask.not() } else { mask })
    }
}

fn present(values: &Values<'_>, rows: usize) -> Mask {
    if values.default_value.is_some() { Mask::all(rows) } else { in_vectors(values, rows) }
}

fn in_vectors(values: &Values<'_>, rows: usize) -> Mask {
    if let [only] = values.vectors.as_slice() {
        return vectors::present(only, rows);
    }
    let mut mask = Mask::none(rows);
    values.vectors.iter().for_each(|vector| mask.or(&vectors::present(vector, rows)));
    mask
}
