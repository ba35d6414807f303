//! Finds where traces break, in the counts of calls: between two services, within one, or above one.

use std::collections::{BTreeMap, BTreeSet};

use vivace_api::checkup::{CheckKind, CheckupFinding};
use vivace_model::counted;
use vivace_model::quantity::percent;
use vivace_query::{Aggregate, GroupingId, Groups, Stats};
use vivace_trace::roles::{Call, Outcome};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Field, FieldExpr, Intrinsic, Kind, Pipeline};

use super::finding::{counted_finding, is_standing, subject};
use crate::Scope;
use crate::addresses::{Addresses, Target};
use crate::dependencies::{call_attributes, call_of};
use crate::namesakes::{Namesakes, Of, ServiceKey};
use crate::roles::is_request;

/// Maximum number of hosts that a query names. A caller may address each pod by itself.
const HOSTS_MAX: usize = 20;

/// The groupings of these checks. All are by service, and leave out health checks, which senders often drop.
pub(super) struct ContextGroupings {
    scope: Scope,
    /// The requests of servers.
    requests: GroupingId,
    /// The calls of databases and hosts that have a parent.
    attached_calls: GroupingId,
    /// Those that have none.
    detached_calls: GroupingId,
    /// None for a caller with a mask.
    joins: Option<JoinGroupings>,
}

/// The groupings that depend on the spans of other services.
struct JoinGroupings {
    /// The requests that begin a trace.
    roots: GroupingId,
    /// The others, by the service of their parent.
    children: GroupingId,
    /// The successful calls of hosts, by address and callee. A failed one may never have arrived.
    calls: GroupingId,
}

/// What these checks have found.
pub(super) struct BrokenTraces {
    pub(super) findings: Vec<(CheckKind, Vec<CheckupFinding>)>,
    /// Names the services that were not checked for missing parents.
    pub(super) note: Option<String>,
}

/// The groups, by the names that findings have for services.
struct Counts<'a> {
    scope: &'a Scope,
    groups: &'a Groups,
    namesakes: &'a Namesakes,
}

/// The calls from one service to another.
#[derive(Default)]
struct Edge {
    answered: u64,
    unanswered: u64,
    /// Those of the unanswered calls.
    hosts: BTreeSet<String>,
}

/// By caller and callee.
type Edges = BTreeMap<(ServiceKey, ServiceKey), Edge>;

fn not(condition: FieldExpr) -> FieldExpr {
    FieldExpr::Not(Box::new(condition))
}

fn without_health_checks() -> Pipeline {
    Pipeline::filter([not(Intrinsic::HealthCheck.expr())])
}

fn server_requests() -> Pipeline {
    without_health_checks().and(is_request()).and(Intrinsic::Kind.equals(Kind::Server))
}

fn called_requests() -> Pipeline {
    server_requests().and(not(FieldExpr::is_root()))
}

fn calls() -> Pipeline {
    let kinds = [Call::Database, Call::Remote].map(|call| Intrinsic::Call.equals(call.name()));
    without_health_checks().and(FieldExpr::any(kinds))
}

fn successful_remote_calls() -> Pipeline {
    without_health_checks()
        .and(Intrinsic::Call.equals(Call::Remote.name()))
        .and(Intrinsic::Outcome.equals(Outcome::Ok.name()))
}

impl ContextGroupings {
    pub(super) fn new(aggregate: &mut Aggregate, scope: &Scope) -> Self {
        aggregate.accepts_calls = true;
        let service = ServiceKey::attributes();

        Self {
            scope: scope.clone(),
            requests: aggregate.count(server_requests(), &service),
            attached_calls: aggregate.count(calls().and(not(FieldExpr::is_root())), &service),
            detached_calls: aggregate.count(calls().and(FieldExpr::is_root()), &service),
            joins: (!scope.caller.is_masked()).then(|| JoinGroupings::new(aggregate, scope)),
        }
    }

    pub(super) fn check(&self, groups: &Groups, namesakes: &Namesakes) -> BrokenTraces {
        let counts = Counts { scope: &self.scope, groups, namesakes };
        let requests = counts.by_service(self.requests);

        let mut findings = Vec::new();
        let mut note = None;
        if let Some(joins) = &self.joins {
            let edges = joins.edges(&counts);
            let on_platform = joins.services_on_platform(&counts, &edges);
            note = platform_note(&on_platform);

            findings.push((CheckKind::LostContext, joins.lost_context(&counts, edges)));
            findings
                .push((CheckKind::MissingParents, joins.missing_parents(&counts, &requests, &on_platform)));
        }
        findings.push((CheckKind::DetachedCalls, self.detached(&counts, &requests)));
        BrokenTraces { findings, note }
    }

    fn detached(&self, counts: &Counts<'_>, requests: &BTreeMap<ServiceKey, Stats>) -> Vec<CheckupFinding> {
        let attached_calls = counts.by_service(self.attached_calls);

        let mut findings = Vec::new();
        for (service, detached) in counts.by_service(self.detached_calls) {
            let attached = count_of(&attached_calls, &service);
            let requests = count_of(requests, &service);

            // Polls and the pings of a pool have no parent either, but then requests still have their own calls.
            let lacking_calls = (requests - attached).min(detached.count as f64);
            if attached < lacking_calls && is_standing(lacking_calls, requests) {
                let share = percent(detached.count as f64 / (detached.count as f64 + attached));
                let summary =
                    format!("{} makes {share} of its calls in traces of their own.", subject(&service));
                let spans = counts.scope.narrow(calls().and(FieldExpr::is_root()));
                findings.push(counted_finding(&service, summary, detached.count, spans));
            }
        }
        findings
    }
}

impl JoinGroupings {
    fn new(aggregate: &mut Aggregate, scope: &Scope) -> Self {
        let service = ServiceKey::attributes();
        let by_parent = [Of::Span, Of::Parent].map(Of::attributes).concat();
        let by_callee = [&service[..], &call_attributes(), &Of::Callee.attributes()].concat();

        // A callee may belong to another team.
        let environment = scope.clone().in_environment(scope.resources.environment());
        let within_scope = std::mem::replace(&mut aggregate.within, environment.aggregate().within);
        let roots = aggregate.count(server_requests().and(FieldExpr::is_root()), &service);
        aggregate.within = within_scope;

        Self {
            roots,
            children: aggregate.count(called_requests(), &by_parent),
            calls: aggregate.count(successful_remote_calls(), &by_callee),
        }
    }

    fn lost_context(&self, counts: &Counts<'_>, edges: Edges) -> Vec<CheckupFinding> {
        let roots = counts.by_service(self.roots);

        let mut findings = Vec::new();
        for ((caller, callee), Edge { answered, unanswered, hosts }) in edges {
            // Unless the callee begins traces, its spans are only late or were dropped.
            let lost = count_of(&roots, &callee).min(unanswered as f64);
            let all = (answered + unanswered) as f64;
            if is_standing(lost, all) {
                let summary = format!(
                    "{} calls {}, which begins a new trace for {} of these calls.",
                    subject(&caller),
                    subject(&callee),
                    percent(lost / all)
                );

                let is_to_callee = FieldExpr::any(
                    hosts.iter().take(HOSTS_MAX).map(|host| Intrinsic::Peer.equals(host.as_str())),
                );
                let spans = successful_remote_calls().and(Intrinsic::Callee.is_absent()).and(is_to_callee);
                findings.push(counted_finding(&caller, summary, unanswered, counts.scope.narrow(spans)));
            }
        }
        findings
    }

    fn edges(&self, counts: &Counts<'_>) -> Edges {
        let Counts { groups, namesakes, .. } = counts;
        let mut addresses = Addresses::default();
        for group in groups.of(self.roots).chain(groups.of(self.children)) {
            let service = ServiceKey::of(group);
            let namespace = service.namespace_text();
            addresses.add_service(
                namesakes.service(Of::Span, group),
                &service.name.text,
                namespace.as_deref(),
            );
        }

        let mut edges = BTreeMap::<_, Edge>::new();
        let mut unanswered = Vec::new();
        for group in groups.of(self.calls) {
            let Some((_, address)) = call_of(group) else { continue };
            let caller = namesakes.service(Of::Span, group);
            if *group.label(Of::Callee.name()) == LabelKey::Nil {
                unanswered.push((caller, address, group));
            } else {
                let callee = namesakes.service(Of::Callee, group);
                addresses.add_call(&caller, &address, Some(&callee));
                edges.entry((caller, callee)).or_default().answered += group.total().count;
            }
        }

        // No address can be resolved before all are known.
        for (caller, address, group) in unanswered {
            if let Target::Service(callee) = addresses.resolve(&caller, &address) {
                let edge = edges.entry((caller, callee)).or_default();
                edge.unanswered += group.total().count;
                edge.hosts.extend(address.host);
            }
        }
        edges
    }

    /// Both ends of each edge whose answers are mostly not the children of their calls. A platform has put its span
    /// between them, so it does that before the caller, too.
    fn services_on_platform(&self, counts: &Counts<'_>, edges: &Edges) -> BTreeSet<ServiceKey> {
        let children = counts.groups.totals_by(self.children, |group| {
            Some((counts.namesakes.service(Of::Parent, group), counts.namesakes.service(Of::Span, group)))
        });
        let orphans = self.orphans(counts);

        let mut services = BTreeSet::new();
        for (ends @ (caller, callee), edge) in edges {
            // A callee outside the scope has neither children nor orphans here.
            let children = children.get(ends).map_or(0, |spans| spans.count);
            if orphans.contains_key(callee) && children * 2 < edge.answered {
                services.extend([caller.clone(), callee.clone()]);
            }
        }
        services
    }

    /// The requests whose parent is not stored.
    fn orphans(&self, counts: &Counts<'_>) -> BTreeMap<ServiceKey, Stats> {
        counts.groups.totals_by(self.children, |group| {
            (*group.label(Of::Parent.name()) == LabelKey::Nil)
                .then(|| counts.namesakes.service(Of::Span, group))
        })
    }

    fn missing_parents(
        &self,
        counts: &Counts<'_>,
        requests: &BTreeMap<ServiceKey, Stats>,
        on_platform: &BTreeSet<ServiceKey>,
    ) -> Vec<CheckupFinding> {
        let mut findings = Vec::new();
        for (service, orphans) in self.orphans(counts) {
            let all = count_of(requests, &service);
            if is_standing(orphans.count as f64, all) && !on_platform.contains(&service) {
                let share = percent(orphans.count as f64 / all);
                let summary = format!(
                    "{} gets {share} of its requests from a caller whose span is missing.",
                    subject(&service)
                );
                let spans = counts.scope.narrow(called_requests().and(Of::Parent.name().is_absent()));
                findings.push(counted_finding(&service, summary, orphans.count, spans));
            }
        }
        findings
    }
}

impl Counts<'_> {
    fn by_service(&self, grouping: GroupingId) -> BTreeMap<ServiceKey, Stats> {
        self.groups.totals_by(grouping, |group| Some(self.namesakes.service(Of::Span, group)))
    }
}

fn platform_note(services: &BTreeSet<ServiceKey>) -> Option<String> {
    let first = subject(services.first()?);
    let others = match services.len() - 1 {
        0 => String::new(),
        others => format!(" and {}", counted(others, "other service")),
    };
    Some(format!(
        "A platform or proxy keeps its own spans before {first}{others}, so their missing parents are no finding."
    ))
}

fn count_of(spans: &BTreeMap<ServiceKey, Stats>, service: &ServiceKey) -> f64 {
    spans.get(service).map_or(0.0, |spans| spans.count as f64)
}
