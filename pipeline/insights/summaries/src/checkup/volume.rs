//! Who sends the spans, and what would make them fewer or smaller.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use vivace_api::checkup::{CheckupFinding, ServiceVolume};
use vivace_model::IndirectSort;
use vivace_model::quantity::percent;
use vivace_query::{Aggregate, GroupingId, Groups, Stats};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Field, Intrinsic, Pipeline};

use super::finding::counted_finding;
use super::sampled::{Sampled, Sizes};
use crate::Scope;
use crate::namesakes::{Namesakes, Of, ServiceKey};
use crate::roles::is_outside_requests;

/// How the names begin that SDKs and collectors give to a service without one.
const DEFAULT_NAMES: [&str; 3] = ["unknown_service", "missing-service-name", "OTLPResourceNoServiceName"];
/// The limit that the remedy for long values proposes.
const VALUE_BYTES_ADVISED: f64 = 1024.0;

/// The spans of each service.
pub(super) struct Volume {
    pub(super) namesakes: Namesakes,
    spans: BTreeMap<ServiceKey, Stats>,
    health_checks: BTreeMap<ServiceKey, Stats>,
    housekeeping: BTreeMap<ServiceKey, Stats>,
    total: u64,
}

/// The groupings of the volume, by service.
#[derive(Clone, Copy)]
pub(super) struct VolumeGroupings {
    all: GroupingId,
    housekeeping: GroupingId,
}

impl Volume {
    pub(super) fn groupings(aggregate: &mut Aggregate) -> VolumeGroupings {
        let by = [&ServiceKey::attributes()[..], &[Intrinsic::HealthCheck.into()]].concat();
        let housekeeping = Pipeline::filter([is_outside_requests(), Intrinsic::Callee.is_absent()]);
        VolumeGroupings {
            all: aggregate.count(Pipeline::filter([]), &by),
            housekeeping: aggregate.count(housekeeping, &ServiceKey::attributes()),
        }
    }

    pub(super) fn read(groups: &Groups, groupings: VolumeGroupings) -> Self {
        let grouping = groupings.all;
        let namesakes = Namesakes::among(groups.of(grouping).map(ServiceKey::of));
        let spans = groups.totals_by(grouping, |group| Some(namesakes.service(Of::Span, group)));
        let health_checks = groups.totals_by(grouping, |group| {
            let is_health_check = *group.label(&Intrinsic::HealthCheck.into()) == LabelKey::Bool(true);
            is_health_check.then(|| namesakes.service(Of::Span, group))
        });
        let housekeeping =
            groups.totals_by(groupings.housekeeping, |group| Some(namesakes.service(Of::Span, group)));

        Self { namesakes, spans, health_checks, housekeeping, total: groups.total(grouping).count }
    }

    pub(super) fn unnamed_services(&self, scope: &Scope) -> Vec<CheckupFinding> {
        let mut findings = Vec::new();
        for (service, spans) in &self.spans {
            let name = &service.name.text;
            let share = percent(self.share_of(spans));

            let summary = if name.is_empty() {
                format!("{share} of the spans have no service name.")
            } else if DEFAULT_NAMES.iter().any(|default| name.starts_with(default)) {
                format!("{share} of the spans are from {}.", service.text)
            } else {
                continue;
            };
            findings.push(counted_finding(service, summary, spans.count, scope.narrow(Pipeline::filter([]))));
        }
        findings
    }

    /// Those with most spans come first.
    pub(super) fn rows(&self, scope: &Scope, sampled: &Sampled<'_>) -> Vec<ServiceVolume> {
        let mut rows = Vec::new();
        for (service, spans) in &self.spans {
            let sizes = sampled.sizes_of(service);
            let health_checks = self.health_checks.get(service).map_or(0, |spans| spans.count);
            let housekeeping = self.housekeeping.get(service).map_or(0, |spans| spans.count);

            rows.push(ServiceVolume {
                service: service.text.clone(),
                spans: spans.count,
                share: self.share_of(spans),
                health_checks,
                housekeeping,
                bytes: sizes.map(|sizes| (sizes.mean_bytes() * spans.count as f64).round() as u64),
                largest_attribute: sizes.and_then(Sizes::largest_attribute).map(|(key, _)| key.to_owned()),
                remedy: remedy(spans.count, health_checks, housekeeping, sizes),
                query: scope.narrow(Pipeline::filter([service.condition()])).to_string(),
                example: sampled.example_of(service),
            });
        }

        rows.indirect_sort_by_key(|row| Reverse(row.spans));
        rows
    }

    fn share_of(&self, spans: &Stats) -> f64 {
        spans.count as f64 / self.total.max(1) as f64
    }
}

fn remedy(spans: u64, health_checks: u64, housekeeping: u64, sizes: Option<&Sizes<'_>>) -> String {
    if sizes.and_then(Sizes::largest_attribute).is_some_and(|(_, bytes)| bytes > VALUE_BYTES_ADVISED) {
        format!("Cut long values: `OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT={VALUE_BYTES_ADVISED}`")
    } else if health_checks > spans / 2 {
        "Drop health checks in a collector's `filter` processor".to_owned()
    } else if housekeeping > spans / 2 {
        "Drop housekeeping, which is calls without a parent, in a collector's `filter` processor".to_owned()
    } else {
        "Sample at the root: `OTEL_TRACES_SAMPLER=parentbased_traceidratio OTEL_TRACES_SAMPLER_ARG=0.1`"
            .to_owned()
    }
}
