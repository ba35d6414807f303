//! The samples of some series at a tick, until a receiver has them.
//! Owns: which labels a series has in the end, and how much a request has.
//! Does not own: the form in which they are sent (`encode`).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use hashbrown::HashMap;
use vivace_model::UnixNanos;

use super::native_histogram::{encode_empty_histogram, encode_histogram};
use crate::series::{Metric, MetricType, Series, SeriesSink, SeriesValue};

/// Number of samples at which a batch is full. Samples that belong together may exceed it.
const SAMPLES_MAX: usize = 2000;
/// A batch is also full with this many bytes of labels. Receivers take 32 MiB.
const BYTES_MAX: usize = 4 << 20;
/// The label with the name of a series.
const NAME: &str = "__name__";
/// The prefix of a label whose name Vivace needs itself.
const EXPORTED: &str = "exported_";

/// Samples that are sent together.
#[derive(Debug)]
pub(crate) struct Batch {
    at: UnixNanos,
    symbols: Symbols,
    /// Labels that tell the series of this tenant and slot from those of others.
    identity: Vec<Label>,
    /// Labels that are added to every series that has none of that name.
    external_labels: Vec<Label>,
    /// Name of the label that an exemplar has.
    trace_id_label: Symbol,
    /// The labels of all samples, concatenated.
    labels: Vec<Label>,
    samples: Vec<Sample>,
    boundaries: Vec<Sample>,
    bytes: usize,
}

/// Which text of a batch.
pub(super) type Symbol = u32;
/// Name and value.
pub(super) type Label = (Symbol, Symbol);

/// A sample of a series.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    labels: Range<usize>,
    pub(super) metric_type: MetricType,
    pub(super) help: Symbol,
    pub(super) value: Value,
    pub(super) at: UnixNanos,
    /// The start timestamp of the value, if it has one.
    pub(super) started: Option<UnixNanos>,
    pub(super) exemplar: Option<TraceExemplar>,
}

impl Sample {
    pub(super) const fn is_histogram(&self) -> bool {
        matches!(self.value, Value::Histogram(_))
    }
}

/// The value of a sample.
#[derive(Clone, Debug)]
pub(super) enum Value {
    Number(f64),
    /// The fields of the message, without its times.
    Histogram(Vec<u8>),
    /// The series ended.
    Stale,
}

/// A trace that a sample stands for.
#[derive(Clone, Copy, Debug)]
pub(super) struct TraceExemplar {
    pub(super) trace_id: Label,
    pub(super) value: f64,
    pub(super) at: UnixNanos,
}

impl Batch {
    /// An empty batch of a tick. All series get the labels of the identity, and the external ones that they lack.
    pub(super) fn new(
        at: UnixNanos,
        identity: &BTreeMap<String, String>,
        external_labels: &BTreeMap<String, String>,
        trace_id_label: &str,
    ) -> Self {
        let mut symbols = Symbols::default();
        Self {
            at,
            identity: symbols.add_labels(identity),
            external_labels: symbols.add_labels(external_labels),
            trace_id_label: symbols.add(trace_id_label),
            symbols,
            labels: Vec::new(),
            samples: Vec::new(),
            boundaries: Vec::new(),
            bytes: 0,
        }
    }

    /// The value of each series at the tick.
    pub(super) fn samples(&self) -> &[Sample] {
        &self.samples
    }

    /// Zeros from which new series count, and markers of series that ended.
    pub(super) fn boundaries(&self) -> &[Sample] {
        &self.boundaries
    }

    /// Whether nothing is to be sent.
    pub(super) const fn is_empty(&self) -> bool {
        self.samples.is_empty() && self.boundaries.is_empty()
    }

    /// Puts native histograms behind all other samples, so that they can be sent apart.
    pub(super) fn put_histograms_last(&mut self) {
        self.samples.sort_by_key(Sample::is_histogram);
        self.boundaries.sort_by_key(Sample::is_histogram);
    }

    /// The labels of a sample, by name.
    pub(super) fn labels(&self, sample: &Sample) -> &[Label] {
        &self.labels[sample.labels.clone()]
    }

    pub(super) fn text(&self, symbol: Symbol) -> &str {
        &self.symbols.texts[symbol as usize]
    }

    /// Number of strings in the symbol table.
    pub(super) fn symbols(&self) -> usize {
        self.symbols.texts.len()
    }

    /// Adds the labels of a series, and says where they are.
    fn add_labels(&mut self, series: &Series<'_>) -> Range<usize> {
        let Metric { name, .. } = series.metric;
        let name = format!("{name}{}", series.suffix);
        let own = [(NAME, name.as_str())].into_iter().chain(series.le.map(|le| ("le", le)));
        let own = own.chain(series.labels.iter().copied()).filter(|(_, value)| !value.is_empty());
        let symbols = &mut self.symbols;
        let mut labels: Vec<Label> =
            own.map(|(name, value)| (symbols.add(name), symbols.add(value))).collect();
        labels.extend(&self.external_labels);
        for (name, _) in &mut labels {
            *name = symbols.apart_from(&self.identity, *name);
        }
        labels.extend(&self.identity);
        // Of equal names the first stays.
        labels.sort_by(|(one, _), (other, _)| {
            symbols.texts[*one as usize].cmp(&symbols.texts[*other as usize])
        });
        labels.dedup_by_key(|(name, _)| *name);
        let length = |symbol: Symbol| symbols.texts[symbol as usize].len();
        self.bytes += labels.iter().map(|(name, value)| length(*name) + length(*value)).sum::<usize>();
        let start = self.labels.len();
        self.labels.extend(labels);
        start..self.labels.len()
    }
}

impl SeriesSink for Batch {
    fn add(&mut self, series: &Series<'_>) {
        let labels = self.add_labels(series);
        let help = self.symbols.add(series.metric.help);
        let sample = |value, at, started, exemplar| Sample {
            labels: labels.clone(),
            metric_type: series.metric.metric_type,
            help,
            value,
            at,
            started,
            exemplar,
        };
        let (value, zero) = match series.value {
            SeriesValue::Number(number) => (Value::Number(number), Value::Number(0.0)),
            SeriesValue::Histogram(histogram) => {
                let value = encode_histogram(histogram);
                self.bytes += value.len();
                (Value::Histogram(value), Value::Histogram(encode_empty_histogram(histogram)))
            }
            SeriesValue::Ended => {
                self.boundaries.push(sample(Value::Stale, self.at, None, None));
                return;
            }
        };
        if let Some(started) = series.started.filter(|_| series.is_new) {
            self.boundaries.push(sample(zero, started, None, None));
        }
        let exemplar = series.exemplar.map(|exemplar| TraceExemplar {
            trace_id: (self.trace_id_label, self.symbols.add(&exemplar.trace_id.to_string())),
            value: exemplar.value,
            at: exemplar.at,
        });
        self.samples.push(sample(value, self.at, series.started, exemplar));
    }

    fn is_full(&self) -> bool {
        self.samples.len().max(self.boundaries.len()) >= SAMPLES_MAX || self.bytes >= BYTES_MAX
    }
}

/// Texts, each once.
#[derive(Debug, Default)]
struct Symbols {
    texts: Vec<Arc<str>>,
    by_text: HashMap<Arc<str>, Symbol>,
}

impl Symbols {
    fn add_labels(&mut self, labels: &BTreeMap<String, String>) -> Vec<Label> {
        let labels = labels.iter().filter(|(_, value)| !value.is_empty());
        labels.map(|(name, value)| (self.add(name), self.add(value))).collect()
    }

    /// Renames a label that would replace one of the identity, as Prometheus does when it scrapes. A name that has the
    /// prefix already gets another, so that no two series become one.
    fn apart_from(&mut self, identity: &[Label], name: Symbol) -> Symbol {
        let stem = |symbol: Symbol| self.texts[symbol as usize].trim_start_matches(EXPORTED);
        if identity.iter().all(|(reserved, _)| stem(*reserved) != stem(name)) {
            return name;
        }
        self.add(&format!("{EXPORTED}{}", self.texts[name as usize]))
    }

    fn add(&mut self, text: &str) -> Symbol {
        if let Some(symbol) = self.by_text.get(text) {
            return *symbol;
        }
        let (text, symbol) = (Arc::<str>::from(text), self.texts.len() as Symbol);
        self.texts.push(Arc::clone(&text));
        self.by_text.insert(text, symbol);
        symbol
    }
}
