//! The turn of one tenant: `hold the lease -> judge the new minutes -> report -> fill a gap`.
//! Owns: when a tenant is due, and when it is idle. Does not own: storing and sending (`reporter`).
//! Guarantee: a look that fails, hangs or waits for its permit is still reported twice a minute.
//!
//! An idle tenant has no new spans and nothing open. It is still judged, since a silence takes time to show. But that
//! needs no lease and stores nothing, and its looks back off exponentially.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};
use vivace_api::answers::IncidentAnswer;
use vivace_compute::TenantContext;
use vivace_model::{TenantId, UnixNanos, causes};
use vivace_query::{QueryError, rfc_3339};
use vivace_storage::DocumentError;

use super::lease::Standing;
use super::record_store::SharedDocuments;
use super::records::State;
use super::reporter::Reporter;
use super::sender::FAILURE_KEPT;
use super::shared::{Shared, TURN_EVERY};
use super::step::Look;
use super::stores::IncidentStores;
use crate::changes::{Progress, Round, StallCause, Watch};
use crate::records::Detection;

/// Length of a lease, in intervals of looks.
const LEASE_LOOKS: u32 = 3;
/// The pause between the looks at an idle tenant is the time since its last span, divided by this. So a silence is
/// found at most a fifth later than it could be.
const IDLE_PAUSE_DIVISOR: u32 = 5;
/// Maximum pause between the looks at an idle tenant. From then on, it keeps no histories in memory.
const IDLE_PAUSE_MAX: Duration = Duration::from_mins(30);

const CONFLICTING_RECIPIENTS: &str = "another query-frontend watches for incidents, and has other destinations or \
    environments, so some of this one's get no messages. Give all query-frontends the same VIVACE_INCIDENTS_ settings";

pub(super) struct TenantWatcher {
    shared: Arc<Shared>,
    tenant: TenantId,
    documents: SharedDocuments,
    /// None while another process has the lease.
    held: Option<Held>,
    /// Whether the state was idle after the last turn, and the last look has succeeded.
    is_idle: bool,
    /// When the last look began, and when one last found new spans. The ledger lacks those while no ingester runs.
    looked_at: UnixNanos,
    active_at: UnixNanos,
    /// Twice the time that the last look took, so that a large tenant takes a permit for half of the time at most.
    look_interval: Duration,
    /// Why the last look has failed, with the remedy.
    failure: Option<String>,
    /// The end of the first lease that it has seen of a holder with other recipients.
    first_conflict_ms: Option<u64>,
    /// Until then it takes over from no equal process, because it has had its own turn with a failing destination.
    next_takeover: UnixNanos,
}

/// What this process keeps in memory of a tenant that it watches.
struct Held {
    watch: Watch,
    reporter: Reporter,
    has_judged: bool,
}

/// The result of asking for the lease.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Hold {
    /// What this process has computed is still valid.
    Kept,
    /// It begins with the stored checkpoint.
    Taken,
    Refused,
}

impl TenantWatcher {
    pub(super) fn new(shared: Arc<Shared>, tenant: TenantId) -> Self {
        Self {
            documents: IncidentStores::of(&shared.api).records.documents(&tenant),
            shared,
            tenant,
            held: None,
            is_idle: false,
            looked_at: UnixNanos(0),
            active_at: UnixNanos(0),
            look_interval: TURN_EVERY,
            failure: None,
            first_conflict_ms: None,
            next_takeover: UnixNanos(0),
        }
    }

    pub(super) const fn tenant(&self) -> &TenantId {
        &self.tenant
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.is_idle
    }

    /// `last_span` is the time of the tenant's newest stored span.
    pub(super) fn is_due(&mut self, now: UnixNanos, last_span: UnixNanos) -> bool {
        self.active_at = self.active_at.max(last_span).min(now);
        // The next tick adds its own interval.
        let pause = if self.is_idle { self.idle_pause(now) } else { self.look_interval - TURN_EVERY };
        now < self.looked_at || now.since(self.looked_at) >= pause
    }

    fn idle_pause(&self, now: UnixNanos) -> Duration {
        IDLE_PAUSE_MAX.min(now.since(self.active_at) / IDLE_PAUSE_DIVISOR)
    }

    pub(super) async fn turn(&mut self) {
        // An outage brings many viewers, and must be reported nevertheless.
        TenantContext::with_priority().run(Box::pin(self.attend())).await;

        let state = self.state().await;
        self.is_idle = self.held.is_some() && self.failure.is_none() && state.is_idle();
        self.publish(&state);

        let is_dormant = self.is_idle && self.idle_pause(self.shared.api.now()) == IDLE_PAUSE_MAX;
        if let Some(held) = self.held.as_mut().filter(|_| is_dormant) {
            held.watch.drop_histories();
        }
    }

    async fn attend(&mut self) {
        let is_current = self.held.as_ref().is_some_and(|held| held.watch.is_current());
        if is_current && !self.state().await.has_open_work() {
            return;
        }

        if self.is_idle {
            let Some(look) = Box::pin(self.look()).await else { return };
            match self.hold().await {
                Hold::Kept => return Box::pin(self.report(look)).await,
                Hold::Taken => self.is_idle = false,
                Hold::Refused => return,
            }
        } else if self.hold().await == Hold::Refused {
            return;
        }

        if let Some(look) = Box::pin(self.look()).await {
            Box::pin(self.report(look)).await;
        }
    }

    async fn state(&self) -> Arc<State> {
        Arc::clone(self.documents.lock().await.state.value())
    }

    /// A free lease is only taken with the next state, so of two processes that start at once, the faster one gets it.
    async fn hold(&mut self) -> Hold {
        let shared = Arc::clone(&self.shared);
        let _permit = shared.exchanges.acquire().await;
        let held = self.held.take();
        let mut documents = self.documents.lock().await;
        shared.note(documents.state.refresh().await);

        let is_unchanged = held.as_ref().is_some_and(|held| held.reporter.has_read(&documents));
        match self.standing(documents.state.value()) {
            Standing::Own if is_unchanged => {}
            Standing::Foreign | Standing::Conflicting => {}
            Standing::Own | Standing::Free | Standing::Preemptible => {
                shared.note(documents.refresh_by_listing().await);
            }
        }

        match self.standing(documents.state.value()) {
            Standing::Own | Standing::Free => {}
            Standing::Foreign | Standing::Conflicting => return Hold::Refused,
            // The holder stores a state each minute, so a longer first look would never get the lease.
            Standing::Preemptible => {
                let lease = shared.candidate.lease(shared.api.now(), LEASE_LOOKS * TURN_EVERY);
                let failing_destinations = BTreeSet::new();
                let state = State { lease, failing_destinations, ..State::clone(documents.state.value()) };
                match documents.state.replace(state).await {
                    Err(DocumentError::Conflict) => return Hold::Refused,
                    stored => shared.note(stored),
                }
                self.next_takeover = shared.api.now().after(FAILURE_KEPT);
                info!(tenant = %self.tenant, "taking over from a query-frontend that cannot notify all destinations");
            }
        }

        self.held = held.filter(|held| held.reporter.has_read(&documents));
        if self.held.is_some() {
            return Hold::Kept;
        }

        let api = &shared.api;
        self.held = Some(Held {
            watch: Watch::new(&api.engine, self.tenant.clone(), api.extension::<Detection>().ignored.clone()),
            reporter: Reporter::new(&shared, &self.tenant, &self.documents, &mut documents),
            has_judged: false,
        });
        Hold::Taken
    }

    /// A destination may fail only for the holder, as with an old password. So equal processes try it in turn.
    fn standing(&self, state: &State) -> Standing {
        let shared = &self.shared;
        let may_do_better = self.next_takeover <= shared.api.now()
            && shared.candidate.recipients.include(&state.lease.recipients)
            && state.failing_destinations.iter().any(|name| shared.sender.may_reach(name));

        match shared.candidate.standing(&state.lease, shared.api.now()) {
            Standing::Foreign if may_do_better => Standing::Preemptible,
            standing => standing,
        }
    }

    /// Judges the new minutes. None if there is nothing to report, because the tenant stays idle.
    async fn look(&mut self) -> Option<Look> {
        let Held { watch, reporter, has_judged } = self.held.as_mut()?;
        if !self.is_idle {
            reporter.read_answers().await;
        }

        self.looked_at = self.shared.api.now();
        let due_until = watch.due_until();
        let (progress, answers) = reporter.inputs();

        let has_ended = Notify::new();
        let judging = async {
            let judged = judge(&self.shared, watch, progress, &answers).await;
            has_ended.notify_one();
            judged
        };
        let reporting = async {
            while !self.is_idle && timeout(TURN_EVERY, has_ended.notified()).await.is_err() {
                Box::pin(reporter.report(Look::Unfinished)).await;
                let state = Arc::clone(self.documents.lock().await.state.value());
                publish_watch(&self.shared, &self.tenant, &state, self.failure.clone());
            }
        };
        let ((judged, took), ()) = tokio::join!(judging, reporting);
        self.look_interval = TURN_EVERY.max(2 * took);

        let round = match judged {
            Ok(round) => round,
            Err(error) => return Some(self.fail(&error)),
        };
        self.failure = None;
        if !std::mem::replace(has_judged, true) {
            warn_of_unknown_environments(&self.shared, &self.tenant, &round);
        }

        // Counts that do not advance have no new spans either.
        let is_idle = round.judged.end >= due_until && !reporter.is_news(&round).await;
        if !is_idle {
            self.active_at = self.looked_at;
        } else if self.documents.lock().await.state.value().is_idle() {
            reporter.pass(round);
            return None;
        }
        Some(Look::Judged { round: Box::new(round), is_idle, lease_length: LEASE_LOOKS * self.look_interval })
    }

    fn fail(&mut self, error: &QueryError) -> Look {
        self.shared.metrics.look_failures.inc();
        warn!(tenant = %self.tenant, error = causes(error), "cannot look for incidents");

        let cause = StallCause::from(error);
        self.failure = Some(format!(
            "cannot look for incidents, so no outage is reported: {}. {}",
            causes(error),
            cause.remedy()
        ));
        Look::Failed(cause)
    }

    async fn report(&mut self, look: Look) {
        let Some(held) = &mut self.held else { return };
        if self.is_idle {
            held.reporter.read_answers().await;
        }

        // After a rewind, spans of the past may still be arriving.
        let is_steady = matches!(&look, Look::Judged { round, .. } if !round.is_rewound);
        if !Box::pin(held.reporter.report(look)).await {
            self.held = None;
        } else if is_steady {
            Box::pin(held.reporter.fill_gap(&held.watch)).await;
        }
    }

    /// Every query-frontend shows what the state says, so it does not matter which of them is asked.
    fn publish(&mut self, state: &State) {
        let shared = &self.shared;
        let standing = shared.candidate.standing(&state.lease, shared.api.now());
        if matches!(standing, Standing::Foreign | Standing::Conflicting) {
            self.failure = None;
        }
        publish_watch(shared, &self.tenant, state, self.failure.clone());

        if standing == Standing::Own && !state.failing_destinations.is_empty() {
            self.next_takeover = shared.api.now().after(FAILURE_KEPT);
        }

        // After a restart with other settings, the lease is that of the process before, and is not renewed.
        let lease_end_ms = (standing == Standing::Conflicting).then_some(state.lease.until_ms);
        self.first_conflict_ms = lease_end_ms.and(self.first_conflict_ms).or(lease_end_ms);
        let is_conflicting = lease_end_ms != self.first_conflict_ms;

        let problem = match state.failing_destinations.first() {
            Some(destination) => Some(shared.sender.problem(destination)),
            None => is_conflicting.then(|| CONFLICTING_RECIPIENTS.to_owned()),
        };
        shared.send_problems.set(&self.tenant, problem);
    }
}

/// Also returns how long it took, without the wait for its permit.
async fn judge(
    shared: &Shared,
    watch: &mut Watch,
    progress: Option<Progress>,
    answers: &[IncidentAnswer],
) -> (Result<Round, QueryError>, Duration) {
    let _permit = shared.looks.acquire().await;
    let began = Instant::now();
    let round = Box::pin(watch.advance(progress, answers)).await;
    (round, began.elapsed())
}

/// Sets the metrics of a tenant, and the problem of its watch.
fn publish_watch(shared: &Shared, tenant: &TenantId, state: &State, failure: Option<String>) {
    shared.metrics.set(tenant, state, shared.api.now());

    let stall = state.open_stall().map(|stall| {
        format!(
            "spans have not been judged since {}, so no outage is reported. {}",
            rfc_3339(UnixNanos::from_secs(stall.since_ms / 1000)),
            stall.cause.remedy()
        )
    });
    shared.watch_problems.set(tenant, failure.or(stall));
}

fn warn_of_unknown_environments(shared: &Shared, tenant: &TenantId, round: &Round) {
    for environment in shared.config.environments.iter().map(|name| name.trim()) {
        if !round.environments.contains(environment) {
            warn!(%tenant, environment, "no span has this environment: check VIVACE_INCIDENTS_ENVIRONMENTS");
        }
    }
}
