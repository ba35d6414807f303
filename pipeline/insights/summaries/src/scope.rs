//! The context of an analysis: a caller, a time range and perhaps a part of the system.
//! Guarantee: the answer of an analysis has the warnings and costs of all its aggregates.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::http::Extensions;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use vivace_endpoint::api::Api;
use vivace_input::{ENVIRONMENT_KEYS, ResourceScope};
use vivace_model::UnixNanos;
use vivace_query::{
    Aggregate, Caller, CompleteTime, Coverage, Engine, Groups, Omission, QueryError, QueryResult, Sample,
    SampleRequest, TOO_MANY_GROUPS, Warnings, compute,
};
use vivace_traceql_results::Accuracy;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Pipeline, Query};
use xxhash_rust::xxh3::xxh3_128;

use crate::timeline::Axis;

/// An optional part of an answer may take the timeout of the query, divided by this.
const OPTIONAL_TIMEOUT_DIVISOR: u32 = 3;
/// SDKs and collectors send in batches, so the spans of this last time are still arriving.
const EXPORT_DELAY: Duration = Duration::from_secs(15);

/// The condition that a span belongs to an environment.
pub fn is_in_environment(name: &str) -> FieldExpr {
    FieldExpr::any(ENVIRONMENT_KEYS.map(|key| Attribute::resource(key).equals(name)))
}

/// The spans that a caller may see, and that started in a time range.
#[derive(Clone, Debug)]
pub struct Scope {
    /// Runs its aggregates.
    pub engine: Arc<Engine>,
    /// Whose spans it has.
    pub caller: Caller,
    /// When they started.
    pub range: Range<UnixNanos>,
    /// Which part of the system it is about.
    pub resources: Arc<ResourceScope>,
    extrapolate: bool,
    /// Whether aggregates may be estimated from a sample.
    pub estimate: bool,
    /// Whether the answer only lists spans or names, so that expired time distorts nothing.
    is_listing: bool,
    coverage: Coverage,
    /// The state of the crates above this one, by its type, such as the records of incidents.
    pub extensions: Arc<Extensions>,
    /// What the aggregates so far add to the answer. Its value says whether any was extrapolated.
    notes: Arc<Mutex<QueryResult<bool>>>,
    /// Whether an optional part has found only queriers of another version. A retry soon gets the whole answer.
    met_other_version: Arc<AtomicBool>,
}

impl Scope {
    /// A scope in which each span counts once.
    pub fn new(engine: &Arc<Engine>, caller: &Caller, range: Range<UnixNanos>) -> Self {
        Self {
            engine: Arc::clone(engine),
            caller: caller.clone(),
            range,
            resources: Arc::default(),
            extrapolate: false,
            estimate: false,
            is_listing: false,
            coverage: Coverage::Even,
            extensions: Arc::default(),
            notes: Arc::default(),
            met_other_version: Arc::default(),
        }
    }

    /// The same with the [extensions](Api::extensions) of an API, so that it knows the stored incidents.
    pub fn of(api: &Api, caller: &Caller, range: Range<UnixNanos>) -> Self {
        Self { extensions: Arc::clone(&api.extensions), ..Self::new(&api.engine, caller, range) }
    }

    /// Sets whether a sampled span counts for all the spans that it stands for.
    #[must_use]
    pub fn extrapolating(self, extrapolate: bool) -> Self {
        Self { extrapolate, ..self }
    }

    /// Sets whether aggregates may be estimated from a sample, where exact ones would be slow.
    #[must_use]
    pub fn estimating(self, estimate: bool) -> Self {
        Self { estimate, ..self }
    }

    /// Marks an answer that has no rates or percentiles. It does not warn if retention has left only some traces.
    #[must_use]
    pub fn listing(self) -> Self {
        Self { is_listing: true, ..self }
    }

    /// Sets which part of the system it is about.
    #[must_use]
    pub fn within(self, resources: ResourceScope) -> Self {
        Self { resources: Arc::new(resources), ..self }
    }

    /// The same resources, with their health checks.
    #[must_use]
    pub fn with_health_checks(mut self) -> Self {
        Arc::make_mut(&mut self.resources).hides_health_checks = false;
        self
    }

    /// Sets it to all of one environment, or to everything.
    #[must_use]
    pub fn in_environment(self, name: Option<&str>) -> Self {
        self.within(ResourceScope::of_environment(name))
    }

    /// Whether counts have the attributes by which it chooses resources.
    pub async fn is_counted(&self) -> Result<bool, QueryError> {
        let mut aggregate = self.aggregate();
        aggregate.count(Pipeline::filter([]), &[]);
        Ok(!self.resources.has_attributes() || self.engine.suits_rollups(&self.caller, aggregate).await?)
    }

    /// Runs an analysis as one query. `name` is what Vivace's own traces show of it.
    pub async fn run<T: Send, F>(
        &self,
        name: &str,
        analysis: impl FnOnce(Self) -> F + Send,
    ) -> Result<QueryResult<T>, QueryError>
    where
        F: Future<Output = Result<T, QueryError>> + Send,
    {
        let admitted = |caller: Caller| async move {
            let caller = self.engine.with_as_of(&caller, &self.range).await?;
            self.notes.lock().totals.freshness.as_of = caller.as_of();

            let scope = Self { caller, ..self.clone() }.during(self.range.clone());
            Box::pin(analysis(scope)).await
        };
        let value = self.engine.as_one_query(&self.caller, name, admitted).await?;
        self.require_own_version()?;

        // The answer takes the notes, but callers may still ask whether it is extrapolated.
        let empty_notes = QueryResult::new(self.is_extrapolated());
        let mut notes = std::mem::replace(&mut *self.notes.lock(), empty_notes);
        self.engine.note_missing_spans(&self.caller, &self.range, &mut notes);
        if !self.is_listing {
            self.engine.note_expired_time(&self.caller, &self.range, &mut notes);
        }
        Ok(notes.map(|_| value))
    }

    /// Fails if an [optional](Self::optional) part has found only queriers of another version since the last call.
    pub fn require_own_version(&self) -> Result<(), QueryError> {
        if self.met_other_version.swap(false, Ordering::Relaxed) {
            return Err(QueryError::OtherVersion);
        }
        Ok(())
    }

    /// Whether the numbers of the analysis are estimates, because some spans stood for others.
    pub fn is_extrapolated(&self) -> bool {
        self.notes.lock().value
    }

    /// The usual weight of a trace, if an aggregate so far has read a sample.
    pub fn sampled_one_in(&self) -> Option<u64> {
        self.notes.lock().warnings.sampled
    }

    /// Replaces the accuracy of the aggregates so far, which is that of their smallest cells, by that of the answer.
    pub fn note_accuracy(&self, accuracy_of: impl FnOnce(u64) -> Accuracy) {
        let warnings = &mut self.notes.lock().warnings;
        warnings.accuracy = warnings.sampled.map(accuracy_of);
    }

    /// The number of spans in the blocks that overlap a time.
    pub fn stored_spans(&self, time: &Range<u64>) -> u64 {
        let mut spans = 0;
        for partition in self.engine.partitions() {
            for tenant in self.caller.tenants() {
                let blocks = partition.blocks(tenant, Some(UnixNanos(time.start)..UnixNanos(time.end)));
                spans += blocks.map(|block| block.rows).sum::<u64>();
            }
        }
        spans
    }

    /// Which part of a time may be judged, or be a baseline.
    pub fn complete_time(&self, time: &Range<u64>) -> CompleteTime {
        self.engine.complete_time(&self.caller, &(UnixNanos(time.start)..UnixNanos(time.end)))
    }

    /// The length of the range, in seconds.
    pub fn seconds(&self) -> f64 {
        self.range.end.since(self.range.start).as_secs_f64()
    }

    /// The length of the range, in nanoseconds.
    pub const fn nanos(&self) -> u64 {
        self.range.end.0.saturating_sub(self.range.start.0)
    }

    /// The longest range that the caller may aggregate.
    pub fn nanos_max(&self) -> u64 {
        let limit = self.engine.settings_for(&self.caller).metrics_range_max;
        match u64::try_from(limit.as_nanos()) {
            // Zero means that there is no limit.
            Ok(0) | Err(_) => u64::MAX,
            Ok(nanos) => nanos,
        }
    }

    /// The present, as far as the answer knows spans.
    pub fn now(&self) -> UnixNanos {
        self.caller.as_of().unwrap_or_else(|| self.engine.now())
    }

    /// The time until which spans have arrived. Rollups trail the clock by more than SDKs need for that.
    pub fn arrived_until(&self) -> UnixNanos {
        self.caller.as_of().unwrap_or_else(|| self.engine.now().before(EXPORT_DELAY))
    }

    /// Another time, as part of the same answer. It ends with the time of the answer, so that rates are not too low.
    #[must_use]
    pub fn during(&self, mut range: Range<UnixNanos>) -> Self {
        if let Some(as_of) = self.caller.as_of().filter(|as_of| range.start < *as_of) {
            range.end = range.end.min(as_of);
        }
        Self { range, ..self.clone() }
    }

    /// Vivace's own spans of a time, in all environments, for a look whose warnings are not those of the answer.
    pub fn apart(&self, range: Range<UnixNanos>) -> Self {
        let scope = Self::new(&self.engine, &self.caller.without_remote(), range).estimating(true);
        Self {
            extensions: Arc::clone(&self.extensions),
            met_other_version: Arc::clone(&self.met_other_version),
            ..scope
        }
    }

    /// The same answer, from Vivace's own spans alone.
    pub fn without_remote(&self) -> Self {
        Self { caller: self.caller.without_remote(), ..self.clone() }
    }

    /// Those of the spans that belong to its resources. Aggregates do this by themselves.
    pub fn narrow(&self, spans: Pipeline) -> Pipeline {
        self.resources.narrow(spans)
    }

    /// Runs a part that the answer can do without. If it fails or takes too long, the answer names the `loss`.
    /// During an upgrade, [`Self::run`] fails instead.
    pub async fn optional<T>(
        &self,
        loss: &'static str,
        part: impl Future<Output = Result<T, QueryError>>,
    ) -> Option<T> {
        // Several such parts must not use up the time together.
        let share = self.engine.query_timeout(&self.caller) / OPTIONAL_TIMEOUT_DIVISOR;
        let timeout = share.min(self.engine.time_left(&self.caller) / 2);
        let (cause, is_limit) = match tokio::time::timeout(timeout, part).await {
            Ok(Ok(value)) => return Some(value),
            Ok(Err(QueryError::GivenUp)) => ("counts leave too many spans to scan".to_owned(), true),
            Ok(Err(
                error @ (QueryError::TooLarge(_)
                | QueryError::TooManySpans(_)
                | QueryError::RangeTooLong(_)
                | QueryError::Memory(_)
                | QueryError::OutOfTime(_)
                | QueryError::Timeout(_)),
            )) => (error.to_string(), true),
            Ok(Err(error)) => {
                self.met_other_version.fetch_or(matches!(error, QueryError::OtherVersion), Ordering::Relaxed);
                (error.to_string(), false)
            }
            Err(_) => ("that took too long, so try again or choose a shorter range".to_owned(), true),
        };

        self.omit(Omission { loss, cause, is_limit });
        None
    }

    /// What [`Self::remember`] has got under this name, if that is still known.
    pub async fn recall<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, QueryError> {
        let memo = self.engine.memo(&self.caller, name).await?;
        Ok(memo.and_then(|memo| serde_json::from_str(&memo).ok()))
    }

    /// Keeps a value for callers who see the same spans.
    pub async fn remember(&self, name: &str, value: &(impl Serialize + Sync)) -> Result<(), QueryError> {
        self.engine.keep_memo(&self.caller, name, &serde_json::json!(value).to_string()).await
    }

    /// The remembered answer to a question, or else what `find` returns for a [part](Self::part).
    pub async fn remembering<T, F>(
        &self,
        question: &str,
        find: impl FnOnce(Self) -> F + Send,
    ) -> Result<T, QueryError>
    where
        T: Serialize + DeserializeOwned + Send + Sync,
        F: Future<Output = Result<T, QueryError>> + Send,
    {
        let name = format!("{:x}", xxh3_128(format!("{}{question}", self.resources).as_bytes()));
        if let Some(known) = self.recall(&name).await? {
            return Ok(known);
        }

        let part = self.part();
        let found = find(part.clone()).await?;

        // A later answer would lack the warning.
        if self.note_part(&part) {
            self.remember(&name, &found).await?;
        }
        Ok(found)
    }

    /// Makes the answer say what it lacks, and because of which limit.
    pub fn note_omission(&self, loss: &'static str, cause: String) {
        self.omit(Omission { loss, cause, is_limit: true });
    }

    fn omit(&self, omission: Omission) {
        let omitted = &mut self.notes.lock().warnings.omitted;
        if omitted.iter().all(|known| known.loss != omission.loss) {
            omitted.push(omission);
        }
    }

    /// Notes what may be missing because a file of incidents or answers is damaged.
    pub fn note_damaged_records(&self, warnings: Vec<String>) {
        self.notes.lock().warnings.damaged_records.extend(warnings);
    }

    /// Notes what is amiss because of what senders have sent, or have not.
    pub fn note_unsent(&self, reason: String) {
        self.notes.lock().warnings.unsent.insert(reason);
    }

    /// An aggregate of its spans, still without groupings.
    pub fn aggregate(&self) -> Aggregate {
        let mut aggregate = Aggregate::new(self.range.clone());
        aggregate.extrapolate = self.extrapolate;
        aggregate.estimate = self.estimate;
        if !self.resources.is_everything() {
            aggregate.within = Some(FieldExpr::all(self.resources.conditions()));
        }
        aggregate
    }

    /// The same for all steps of an axis, in place of its range. The limit of ranges does not apply to them.
    pub fn aggregate_of(&self, axis: Axis) -> Aggregate {
        let start = UnixNanos(axis.time(0));
        let end = UnixNanos(axis.time(axis.len()));

        let mut aggregate = self.aggregate();
        aggregate.range = end.before(Duration::from_nanos(1))..end;
        aggregate.lookback = aggregate.range.start.since(start);
        aggregate.grid = Some(axis.grid());
        aggregate
    }

    /// Runs an aggregate. `read` makes a result of its groups, off the async threads.
    pub async fn read<T: Send + 'static>(
        &self,
        aggregate: Aggregate,
        read: impl FnOnce(&Groups) -> T + Send + 'static,
    ) -> Result<T, QueryError> {
        let answer = self.engine.aggregate(&self.caller, aggregate).await?;
        self.read_answer(answer, read).await
    }

    /// The same for an aggregate that has run.
    pub(crate) async fn read_answer<T: Send + 'static>(
        &self,
        answer: QueryResult<Groups>,
        read: impl FnOnce(&Groups) -> T + Send + 'static,
    ) -> Result<T, QueryError> {
        let groups = self.note(answer);
        self.notes.lock().value |= groups.is_extrapolated();

        // The result is made of the groups, so it keeps their memory until the answer is encoded.
        let (result, memory) = compute(move || Ok((read(&groups), groups.into_memory()))).await?;
        self.notes.lock().memory.merge(memory);
        Ok(result)
    }

    /// The same answer, with other samples.
    pub(crate) fn sampling(&self, coverage: Coverage) -> Self {
        Self { coverage, ..self.clone() }
    }

    /// A sample of the traces with such a span, in as much of this time as the caller may aggregate.
    pub async fn sample(
        &self,
        spans: Pipeline,
        time: Range<u64>,
        spans_max: usize,
    ) -> Result<Sample, QueryError> {
        let earliest_start = time.end.saturating_sub(self.nanos_max());
        let range = UnixNanos(time.start.max(earliest_start))..UnixNanos(time.end);
        let query = Query::from(self.narrow(spans)).into();

        let request = SampleRequest { query, range, spans_max, coverage: self.coverage };
        let answer = self.engine.sample(&self.caller, request).await?;
        Ok(self.note(answer))
    }

    /// Takes over the warnings, costs and memory of an answer.
    pub fn note<T>(&self, answer: QueryResult<T>) -> T {
        self.notes.lock().absorb(answer)
    }

    /// Notes whether groups that were read in parts were extrapolated.
    pub fn note_extrapolation(&self, is_extrapolated: bool) {
        self.notes.lock().value |= is_extrapolated;
    }

    /// The same for a part of the answer, whose warnings are kept apart until [`Self::note_part`].
    pub fn part(&self) -> Self {
        Self { notes: Arc::default(), ..self.clone() }
    }

    /// Takes over the notes of a [part](Self::part). Returns whether that has no warning.
    pub fn note_part(&self, part: &Self) -> bool {
        let notes = std::mem::take(&mut *part.notes.lock());
        // Lost spans do not come back, and `run` warns of them in each answer.
        let is_whole = Warnings { lost: None, ..notes.warnings.clone() }.message().is_none();

        let is_extrapolated = self.note(notes);
        self.note_extrapolation(is_extrapolated);
        is_whole
    }

    /// The same for a part that extrapolates, whether or not the numbers of the answer do.
    pub fn note_warnings_of(&self, part: &Self) {
        part.notes.lock().value &= self.extrapolate;
        self.note_part(part);
    }

    /// Takes over only the costs of a [part](Self::part) whose numbers are not in the answer. Returns its warnings.
    pub fn note_costs_of(&self, part: &Self) -> Warnings {
        let warnings = std::mem::take(&mut part.notes.lock().warnings);
        self.note_part(part);
        warnings
    }

    /// The warnings so far.
    pub fn warnings(&self) -> Warnings {
        self.notes.lock().warnings.clone()
    }

    /// Makes the answer say that there were too many values to count all.
    pub fn note_truncated(&self) {
        self.notes.lock().warnings.truncated = Some(TOO_MANY_GROUPS.into());
    }
}
