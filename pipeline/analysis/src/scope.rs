//! What an analysis is about: a caller and a time range.
//! Guarantee: the answer of an analysis has the warnings and costs of all its aggregates.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use vivace_model::UnixNanos;
use vivace_query::{Aggregate, Answer, Caller, Engine, Groups, QueryError, TOO_MANY_GROUPS, compute};

/// The spans that a caller may see, and that started in a time range.
#[derive(Clone, Debug)]
pub struct Scope {
    pub(crate) engine: Arc<Engine>,
    pub(crate) caller: Caller,
    pub(crate) range: Range<UnixNanos>,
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
            extrapolate: false,
            notes: Arc::default(),
        }
    }

    /// Sets whether a sampled span counts for all the spans that it stands for.
    #[must_use]
    pub fn extrapolating(self, extrapolate: bool) -> Self {
        Self { extrapolate, ..self }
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

    /// An aggregate of its spans, still without groupings.
    pub(crate) fn aggregate(&self) -> Aggregate {
        let mut aggregate = Aggregate::new(self.range.clone());
        aggregate.extrapolate = self.extrapolate;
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

    /// Takes over the warnings, costs and memory of an answer.
    pub(crate) fn note<T>(&self, answer: Answer<T>) -> T {
        self.notes.lock().absorb(answer)
    }

    /// Makes the answer say that there were too many values to count all.
    pub(crate) fn note_truncated(&self) {
        self.notes.lock().warnings.truncated = Some(TOO_MANY_GROUPS.into());
    }
}
