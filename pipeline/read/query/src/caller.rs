//! The caller of a query: its tenants, its mask and its deadline.
//! Guarantee: search jobs are planned only from a [`Restricted`] query, and the mask is private to this crate, so no
//! API and no analysis can leave it out.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use vivace_compute::{ANY_SIZE, TenantContext};
use vivace_model::{Partition, TenantId, UnixNanos};
use vivace_traceql_evaluation::{LimitError, VisibleSpans};
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Query};
use vivace_traceql_syntax::compile_bytes;

use crate::plan_report::DryRun;
use crate::{ParsedQuery, QueryError};

/// The sender of a query. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Caller {
    pub(crate) tenants: Arc<[TenantId]>,
    /// The spans that the caller may see; none: all.
    pub(crate) mask: Option<Arc<VisibleSpans>>,
    /// Whether the remote source may be queried.
    pub(crate) remote: bool,
    /// Whether its client has declared that it shows the warnings of a partial answer.
    pub(crate) accepts_partial: bool,
    /// Set once the query is admitted.
    pub(crate) deadline: Option<Deadline>,
    /// Set while a query is only planned.
    pub(crate) dry_run: Option<Arc<DryRun>>,
    /// How old the answer to each query may be.
    pub(crate) max_age: Duration,
    /// The time of the answers to all its queries.
    pub(crate) as_of: Option<UnixNanos>,
    /// The partitions that its searches do not read.
    pub(crate) skipped_partitions: Arc<BTreeSet<Partition>>,
}

/// When a query began, and how long it may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    pub(crate) began: Instant,
    pub(crate) limit: Duration,
}

/// A query that selects only spans that its caller may see, and its text for queriers.
pub(crate) struct Restricted {
    pub(crate) query: Query,
    pub(crate) text: String,
}

impl Caller {
    /// No answer is older, whatever its caller accepts. The rollups of a busy tenant are 35 to 95 seconds old.
    pub const AGE_MAX: Duration = Duration::from_mins(2);

    /// A caller who reads these distinct tenants, and sees the spans that match the mask; without one, all spans.
    pub fn new(tenants: Vec<TenantId>, mask: Option<Arc<VisibleSpans>>) -> Self {
        Self {
            tenants: tenants.into(),
            mask,
            remote: true,
            accepts_partial: false,
            deadline: None,
            dry_run: None,
            max_age: Duration::ZERO,
            as_of: None,
            skipped_partitions: Arc::default(),
        }
    }

    /// The same caller, who accepts answers of this age.
    #[must_use]
    pub fn with_max_age(&self, max_age: Duration) -> Self {
        // The plan that a caller with a mask sees must follow from its request alone.
        let hides_data = self.is_dry_run() && self.is_masked();
        Self { max_age: if hides_data { Duration::ZERO } else { max_age.min(Self::AGE_MAX) }, ..self.clone() }
    }

    /// The time that [`Engine::with_as_of`](crate::Engine::with_as_of) has given it; none if its answers are current.
    pub const fn as_of(&self) -> Option<UnixNanos> {
        self.as_of
    }

    /// The same caller, answered without the remote source.
    #[must_use]
    pub fn without_remote(&self) -> Self {
        Self { remote: false, ..self.clone() }
    }

    /// The same caller, for whom [`Engine::check_partial_answer`](crate::Engine::check_partial_answer) never fails.
    #[must_use]
    pub fn accepting_partial(&self) -> Self {
        Self { accepts_partial: true, ..self.clone() }
    }

    /// The same caller, whose queries are only planned.
    pub(crate) fn for_dry_run(&self, dry_run: Arc<DryRun>) -> Self {
        // The conditions of a mask are private, and would show in the reasons of a plan. A mask without any forbids the
        // same queries.
        let without_conditions = || Arc::new(VisibleSpans::parse("{ }").expect("it is a single filter"));
        let mask = self.is_masked().then(without_conditions);

        Self { mask, dry_run: Some(dry_run), ..self.without_remote() }
    }

    /// Whether its queries are only planned, so that their answers are empty.
    pub const fn is_dry_run(&self) -> bool {
        self.dry_run.is_some()
    }

    /// The tenants whose spans are read.
    pub fn tenants(&self) -> &[TenantId] {
        &self.tenants
    }

    /// Whether some spans may be hidden from the caller.
    pub const fn is_masked(&self) -> bool {
        self.mask.is_some()
    }

    /// The context for fair scheduling. Work for several tenants counts for the first.
    pub fn tenant_context(&self) -> TenantContext {
        TenantContext::of(self.tenants.first().map_or("", TenantId::as_str))
    }

    /// Applies the mask to a query.
    pub(crate) fn restrict(&self, parsed: ParsedQuery) -> Result<Restricted, QueryError> {
        let parsed = parsed.validated()?;
        let (query, text) = match &self.mask {
            Some(mask) => mask.limit(parsed.query)?,
            None => (parsed.query, parsed.text),
        };
        Ok(Restricted { query, text })
    }

    /// Applies the mask to the filter of a tag lookup.
    pub(crate) fn restrict_filter(&self, mut filter: Option<FieldExpr>) -> Result<Restricted, QueryError> {
        if let Some(mask) = &self.mask {
            filter = Some(mask.limit_filter(filter)?);
        }

        // Without a filter, the names in digests can answer.
        let filter = filter.filter(|filter| *filter != FieldExpr::all([]));
        let text = filter.as_ref().map_or_else(String::new, |filter| format!("{{ {filter} }}"));
        Ok(Restricted { query: Query::of_filter(filter), text })
    }

    /// Refuses an attribute whose values may be those of hidden spans.
    pub(crate) fn check(&self, attribute: &Attribute) -> Result<(), QueryError> {
        if self.is_masked() && attribute.reveals_other_spans() {
            return Err(LimitError::OtherSpans(attribute.written.to_string()).into());
        }
        Ok(())
    }

    /// About how many bytes compiling the restricted query goes through. A mask may have regular expressions.
    pub(crate) fn compile_bytes(&self, text: &str) -> usize {
        if self.is_masked() { ANY_SIZE } else { compile_bytes(text) }
    }
}

impl From<LimitError> for QueryError {
    fn from(error: LimitError) -> Self {
        match error {
            LimitError::OtherSpans(_) => Self::Forbidden(error.to_string()),
            LimitError::TooLong(_) => Self::Invalid(error.to_string()),
        }
    }
}
