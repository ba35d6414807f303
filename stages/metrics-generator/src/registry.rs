//! The metrics of a tenant by their labels.
//! Owns: when an entity begins and ends, the order in which entities are written, and the series that it becomes.
//! Does not own: limits (`limiter`), which labels there are, and what is counted.
//! Guarantee: all of it depends on the order of calls alone, never on addresses, hash seeds or the wall clock.

use std::time::Duration;

use hashbrown::HashTable;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use vivace_model::UnixNanos;

use crate::counter::Counter;
use crate::histogram::{Histogram, HistogramLayout};
use crate::labels::Labels;
use crate::limiter::Limiter;
use crate::series::{Exemplar, Metric, Series, SeriesSink, SeriesValue};
use crate::tick::{Birth, Tick};

/// An entity ends when nothing was counted for that long, by the time of the log.
const IDLE_MAX: Duration = Duration::from_mins(15);

/// What is counted for each combination of labels.
pub(crate) trait EntityMetrics: Default {
    /// Called at each tick, after the last span: series that are new note when they began.
    fn advance(&mut self, tick: Tick);

    /// The samples of the tick were written: series are no longer new, exemplars are dropped.
    fn written(&mut self);
}

/// The metrics of an entity that tells something by its labels alone.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Info;

impl EntityMetrics for Info {
    fn advance(&mut self, _: Tick) {}

    fn written(&mut self) {}
}

/// Entities with the same metrics, in the order in which they began.
#[derive(Debug)]
pub(crate) struct Family<M> {
    entities: Vec<Entity<M>>,
    /// Hash of the labels, and the entity's place.
    index: HashTable<(u64, u32)>,
    /// How many series an entity has, for the limit.
    series_each: u32,
}

/// A combination of labels.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entity<M> {
    labels: Labels,
    /// When the newest of its spans was received.
    touched: UnixNanos,
    /// Whether all counts were written.
    #[serde(default)]
    is_written: bool,
    ended: bool,
    metrics: M,
}

impl<M: EntityMetrics> Family<M> {
    /// Counts the entities against new limits: after creation and loading, and with each change of settings.
    pub(crate) fn prepare(&mut self, series_each: u32, limiter: &mut Limiter) {
        self.series_each = series_each;
        for entity in &self.entities {
            limiter.add(&entity.labels, series_each);
        }
    }

    /// The metrics with these labels, which begin if there are none. With too many entities it is those of the
    /// overflow. `at` is when the span was received.
    pub(crate) fn entity(&mut self, labels: &mut Labels, at: UnixNanos, limiter: &mut Limiter) -> &mut M {
        let place = self.find(labels).unwrap_or_else(|| self.begin(labels, limiter));
        let entity = &mut self.entities[place];
        entity.touched = entity.touched.max(at);
        entity.is_written = false;
        &mut entity.metrics
    }

    fn find(&self, labels: &Labels) -> Option<usize> {
        let hash = labels.hash();
        let is_equal = |slot: &(u64, u32)| slot.0 == hash && self.entities[slot.1 as usize].labels == *labels;
        self.index.find(hash, is_equal).map(|slot| slot.1 as usize)
    }

    fn begin(&mut self, labels: &mut Labels, limiter: &mut Limiter) -> usize {
        let is_changed = limiter.replace_values(labels);
        if let Some(place) = is_changed.then(|| self.find(labels)).flatten() {
            return place;
        }
        if !limiter.admit(labels, self.series_each)
            && let Some(place) = self.find(labels)
        {
            return place;
        }
        limiter.add(labels, self.series_each);
        let place = self.entities.len();
        insert(&mut self.index, labels, place);
        let labels = labels.clone();
        self.entities.push(Entity {
            labels,
            touched: UnixNanos::default(),
            is_written: false,
            ended: false,
            metrics: M::default(),
        });
        place
    }

    /// Ends all entities at the next tick.
    pub(crate) fn end_all(&mut self) {
        for entity in &mut self.entities {
            entity.touched = UnixNanos::default();
        }
    }

    /// To be called at each tick, after the last span.
    pub(crate) fn advance(&mut self, tick: Tick) {
        for entity in &mut self.entities {
            entity.metrics.advance(tick);
            // A stale marker has no value, so the last value must be written before it.
            entity.ended = entity.is_written && tick.at.since(entity.touched) >= IDLE_MAX;
        }
    }

    /// Writes entities, beginning with the one at `from`, until the sink is full. Returns where to go on; none after
    /// the last. `write` writes one.
    pub(crate) fn write(
        &self,
        from: usize,
        sink: &mut dyn SeriesSink,
        write: impl Fn(&M, &mut EntityWriter<'_>),
    ) -> Option<usize> {
        let mut labels = Vec::new();
        for (place, entity) in self.entities.iter().enumerate().skip(from) {
            if sink.is_full() {
                return Some(place);
            }
            labels.clear();
            labels.extend(entity.labels.iter());
            write(&entity.metrics, &mut EntityWriter { sink, labels: &labels, ended: entity.ended });
        }
        None
    }

    /// The samples of the tick were written: drops what ended.
    pub(crate) fn written(&mut self, limiter: &mut Limiter) {
        let before = self.entities.len();
        self.entities.retain_mut(|entity| {
            entity.metrics.written();
            entity.is_written = true;
            if entity.ended {
                limiter.remove(&entity.labels, self.series_each);
            }
            !entity.ended
        });
        if self.entities.len() < before {
            self.entities.shrink_to(self.entities.len() * 2);
            self.index = index(&self.entities);
        }
    }

    /// The labels of each entity.
    pub(crate) fn labels(&self) -> impl Iterator<Item = &Labels> {
        self.entities.iter().map(|entity| &entity.labels)
    }
}

fn insert(index: &mut HashTable<(u64, u32)>, labels: &Labels, place: usize) {
    let hash = labels.hash();
    index.insert_unique(hash, (hash, place as u32), |slot| slot.0);
}

fn index<M>(entities: &[Entity<M>]) -> HashTable<(u64, u32)> {
    let mut index = HashTable::with_capacity(entities.len());
    for (place, entity) in entities.iter().enumerate() {
        insert(&mut index, &entity.labels, place);
    }
    index
}

impl<M> Default for Family<M> {
    fn default() -> Self {
        Self { entities: Vec::new(), index: HashTable::new(), series_each: 0 }
    }
}

impl<M: Serialize> Serialize for Family<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.entities.serialize(serializer)
    }
}

impl<'de, M: Deserialize<'de>> Deserialize<'de> for Family<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entities = Vec::<Entity<M>>::deserialize(deserializer)?;
        Ok(Self { index: index(&entities), entities, series_each: 0 })
    }
}

/// Writes the series of one entity.
pub(crate) struct EntityWriter<'a> {
    sink: &'a mut dyn SeriesSink,
    labels: &'a [(&'a str, &'a str)],
    ended: bool,
}

impl EntityWriter<'_> {
    /// Whether the entity ended: then its series get stale markers, also those that were switched off.
    pub(crate) const fn is_ended(&self) -> bool {
        self.ended
    }

    /// Writes a counter, unless it never counted.
    pub(crate) fn counter(&mut self, metric: &Metric<'_>, counter: &Counter) {
        if let Some(value) = counter.value() {
            self.number(metric, "", None, value, counter.birth(), None);
        }
    }

    /// Writes a counter of nanoseconds, in seconds.
    pub(crate) fn nanoseconds(&mut self, metric: &Metric<'_>, counter: &Counter) {
        if let Some(nanoseconds) = counter.value() {
            self.number(metric, "", None, nanoseconds / 1e9, counter.birth(), None);
        }
    }

    /// Writes an info metric: a gauge that is always 1, with the information in its labels.
    pub(crate) fn info(&mut self, metric: &Metric<'_>) {
        self.add(&Series {
            metric,
            suffix: "",
            labels: self.labels,
            le: None,
            value: SeriesValue::Number(1.0),
            started: None,
            is_new: false,
            exemplar: None,
        });
    }

    /// Writes a histogram in all forms of the layout, unless it never counted.
    pub(crate) fn histogram(&mut self, metric: &Metric<'_>, histogram: &Histogram, layout: &HistogramLayout) {
        let slowest = histogram.slowest();
        let exemplar = slowest.map(|span| Exemplar {
            trace_id: span.trace_id(),
            value: span.nanos as f64 / 1e9,
            at: span.end,
        });
        if let Some(classic) = histogram.classic(layout) {
            let birth = classic.birth();
            let mut all = 0.0;
            for (le, count, has_slowest) in classic.buckets(layout, slowest.map_or(0, |span| span.nanos)) {
                self.number(metric, "_bucket", Some(le), count, birth, exemplar.filter(|_| has_slowest));
                all = count;
            }
            self.number(metric, "_sum", None, classic.sum(), birth, None);
            self.number(metric, "_count", None, all, birth, None);
        }
        if let Some(native) = histogram.native(layout) {
            self.add(&Series {
                metric,
                suffix: "",
                labels: self.labels,
                le: None,
                value: SeriesValue::Histogram(native),
                started: Some(native.birth().started()),
                is_new: native.birth().is_new(),
                exemplar,
            });
        }
    }

    fn number(
        &mut self,
        metric: &Metric<'_>,
        suffix: &'static str,
        le: Option<&str>,
        value: f64,
        birth: Birth,
        exemplar: Option<Exemplar>,
    ) {
        self.add(&Series {
            metric,
            suffix,
            labels: self.labels,
            le,
            value: SeriesValue::Number(value),
            started: Some(birth.started()),
            is_new: birth.is_new(),
            exemplar,
        });
    }

    fn add(&mut self, series: &Series<'_>) {
        if self.ended {
            self.sink.add(&Series { value: SeriesValue::Ended, is_new: false, exemplar: None, ..*series });
        } else {
            self.sink.add(series);
        }
    }
}

#[cfg(test)]
mod tests;
