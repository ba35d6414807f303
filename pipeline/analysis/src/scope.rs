//! What an analysis is about: a caller, a time range and perhaps an environment.
//! Guarantee: the answer of an analysis has the warnings and costs of all its aggregates.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use vivace_model::UnixNanos;
use vivace_query::{
    Aggregate, Answer, Caller, Engine, Groups, QueryError, Sample, SampleRequest, TOO_MANY_GROUPS, compute,
};
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Pipeline, Query};

/// The attribute of today's semantic conventions, and the older one.
pub(crate) const ENVIRONMENT_KEYS: [&str; 2] = ["deployment.environment.name", "deployment.environment"];

/// The condition that a span belongs to an environment.
pub fn is_in_environment(name: &str) -> FieldExpr {
    FieldExpr::any(ENVIRONMENT_KEYS.map(|key| Attribute::resource(key).equals(name)))
}

/// The spans that a caller may see, and that started in a time range.
#[derive(Clone, Debug)]
pub struct Scope {
    pub(crate) engine: Arc<Engine>,
    pub(crate) caller: Caller,
    pub(crate) range: Range<UnixNanos>,
    pub(crate) environment: Option<FieldExpr>,
    extrapolate: bool,
    /// What the aggregates so far add to the answer. Its value says whether any was extrapolated.
    notes: Arc<Mutex<Answer<bool>>>,
}

impl Scope {
    /// A scope in which each span counts once.
    pub fn new(engine: &Arc<Engine>, caller: &Caller, range: Range<UnixNanos>) -> Self {
        Self {
            engine: Arc::clone(engine),
            caller: caller.clone(),
            range,
            environment: None,
            extrapolate: false,
            notes: Arc::default(),
        }
    }

    /// Sets whether a sampled span counts for all the spans that it stands for.
    #[must_use]
    pub fn extrapolating(self, extrapolate: bool) -> Self {
        Self { extrapolate, ..self }
    }

    /// Leaves out the spans of other environments, if one is given.
    #[must_use]
    pub fn in_environment(self, name: Option<&str>) -> Self {
        Self { environment: name.map(is_in_environment), ..self }
    }

    /// Runs an analysis as one query. `name` is what Vivace's own traces show of it.
    pub async fn run<T, F>(
        &self,
        name: &str,
        analysis: impl FnOnce(Self) -> F + Send,
    ) -> Result<Answer<T>, QueryError>
    where
        F: Future<Output = Result<T, QueryError>> + Send,
    {
        let admitted = |caller| Box::pin(analysis(Self { caller, ..self.clone() }));
        let value = self.engine.as_one_query(&self.caller, name, admitted).await?;
        let emptied = Answer::new(self.is_extrapolated());
        Ok(std::mem::replace(&mut *self.notes.lock(), emptied).map(|_| value))
    }

    /// Whether the numbers of the analysis are estimates, because some spans stood for others.
    pub fn is_extrapolated(&self) -> bool {
        self.notes.lock().value
    }

    pub(crate) fn seconds(&self) -> f64 {
        self.range.end.since(self.range.start).as_secs_f64()
    }

    pub(crate) const fn nanos(&self) -> u64 {
        self.range.end.0.saturating_sub(self.range.start.0)
    }

    /// The longest range that the caller may aggregate.
    pub(crate) fn nanos_max(&self) -> u64 {
        let limit = self.engine.settings_for(&self.caller).metrics_range_max;
        u64::try_from(limit.as_nanos()).ok().filter(|nanos| *nanos > 0).unwrap_or(u64::MAX)
    }

    /// Another time, as part of the same answer.
    pub(crate) fn during(&self, range: Range<UnixNanos>) -> Self {
        Self { range, ..self.clone() }
    }

    /// Those of the spans that belong to its environment. Aggregates do this by themselves.
    pub(crate) fn narrow(&self, spans: Pipeline) -> Pipeline {
        self.environment.iter().cloned().fold(spans, Pipeline::and)
    }

    /// Runs a part that the answer can do without. If it fails or takes too long, the answer names the `loss`.
    pub(crate) async fn optional<T>(
        &self,
        loss: &str,
        part: impl Future<Output = Result<T, QueryError>>,
    ) -> Option<T> {
        let reason = match tokio::time::timeout(self.engine.query_timeout(&self.caller) / 3, part).await {
            Ok(Ok(value)) => return Some(value),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "that took too long".to_owned(),
        };
        let noted = &mut self.notes.lock().warnings.truncated;
        *noted = Some(noted.iter().fold(format!("{loss}: {reason}"), |new, old| format!("{old}; {new}")));
        None
    }

    /// An aggregate of its spans, still without groupings.
    pub(crate) fn aggregate(&self) -> Aggregate {
        let mut aggregate = Aggregate::new(self.range.clone());
        aggregate.extrapolate = self.extrapolate;
        aggregate.within.clone_from(&self.environment);
        aggregate
    }

    /// Runs an aggregate. `read` makes a result of its groups, off the async threads.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        aggregate: Aggregate,
        read: impl FnOnce(&Groups) -> T + Send + 'static,
    ) -> Result<T, QueryError> {
        self.read_answer(self.engine.aggregate(&self.caller, aggregate).await?, read).await
    }

    /// The same for an aggregate that has run.
    pub(crate) async fn read_answer<T: Send + 'static>(
        &self,
        answer: Answer<Groups>,
        read: impl FnOnce(&Groups) -> T + Send + 'static,
    ) -> Result<T, QueryError> {
        let groups = self.note(answer);
        self.notes.lock().value |= groups.is_extrapolated();
        let (result, memory) = compute(move || Ok((read(&groups), groups.into_memory()))).await?;
        self.notes.lock().memory.merge(memory.into());
        Ok(result)
    }

    /// A sample of the traces with such a span, in as much of this time as the caller may aggregate.
    pub(crate) async fn sample(
        &self,
        spans: FieldExpr,
        time: Range<u64>,
        spans_max: usize,
    ) -> Result<Sample, QueryError> {
        let range = UnixNanos(time.start.max(time.end.saturating_sub(self.nanos_max())))..UnixNanos(time.end);
        let query = Query::from(self.narrow(Pipeline::filter([spans]))).into();
        Ok(self.note(self.engine.sample(&self.caller, SampleRequest { query, range, spans_max }).await?))
    }

    /// Takes over the warnings, costs and memory of an answer.
    pub(crate) fn note<T>(&self, answer: Answer<T>) -> T {
        self.notes.lock().absorb(answer)
    }

    /// Makes the answer say that there were too many values to count all.
    pub(crate) fn note_truncated(&self) {
        self.notes.lock().warnings.truncated = Some(TOO_MANY_GROUPS.into());
    }
}
