//! The stored incidents, as views read them. Does not own: their files (`watcher`).

mod stall;
mod watched;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use vivace_api::answers::IncidentAnswer;
use vivace_api::changes::Change;
use vivace_detector::{Identity, Incident};
use vivace_model::{TenantId, UnixNanos};
use vivace_query::QueryError;
use vivace_summaries::Scope;
use vivace_traceql_syntax::ast::FieldExpr;

pub use self::stall::{Stall, StallCause};
pub use self::watched::Watched;
pub(crate) use self::watched::{GROWTH_ONE_IN, time_of};

/// How an installation finds incidents.
#[derive(Clone, Debug, Default)]
pub struct Detection {
    /// Without records, all time is replayed.
    pub records: Option<Arc<dyn Records>>,
    /// The condition for the spans that are left out.
    pub ignored: Option<FieldExpr>,
}

impl Detection {
    /// That of a scope. Without one, there are no records, and no span is left out.
    pub(crate) fn of(scope: &Scope) -> &Self {
        static NONE: Detection = Detection { records: None, ignored: None };
        scope.extensions.get().unwrap_or(&NONE)
    }
}

/// Gives a [`Scope`] its [`Detection`].
pub trait WithDetection {
    /// Gives it the records of incidents, and the settings with which they are found.
    #[must_use]
    fn with_detection(self, detection: Detection) -> Self;
}

impl WithDetection for Scope {
    fn with_detection(mut self, detection: Detection) -> Self {
        Arc::make_mut(&mut self.extensions).insert(detection);
        self
    }
}

/// The stored incidents of all tenants.
pub trait Records: Debug + Send + Sync {
    /// What is recorded of a time. It may have more.
    fn read<'a>(
        &'a self,
        tenant: &'a TenantId,
        time: Range<UnixNanos>,
        now: UnixNanos,
    ) -> BoxFuture<'a, Result<Recorded, QueryError>>;
}

/// The records of a tenant.
#[derive(Clone, Debug, Default)]
pub struct Recorded {
    /// Open and closed ones.
    pub incidents: Vec<Incident>,
    /// The time of which it has all incidents.
    pub watched: Watched,
    /// Whether the tenant has no new spans, so that the watcher does not record the time that it judges.
    pub is_idle: bool,
    /// When the watcher could not judge the spans, oldest first.
    pub stalls: Vec<Stall>,
    /// The incidents of alerts, without their answers.
    pub alerts: Vec<Change>,
    /// What is left of incidents after a redaction or an import. Replayed incidents take their ids.
    pub identities: Vec<Identity>,
    /// The ids that somebody was told of. They stay listed even if a replay does not confirm them.
    pub sent: BTreeSet<String>,
    /// What people have said about incidents.
    pub answers: Arc<[IncidentAnswer]>,
    /// What may be missing, because a file is damaged.
    pub damage: Vec<String>,
}
