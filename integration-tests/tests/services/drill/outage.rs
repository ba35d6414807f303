//! What fails in the drill, and which alerts must tell of it.

use vivace_integration_tests::Stage;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outage {
    Stage(Stage),
    Prober,
    Everything,
    Kafka,
    Bucket,
    Writes,
    Deletes,
    Memcached,
    Receiver,
}

impl Outage {
    /// Its name in the table.
    pub(super) fn name(self) -> String {
        match self {
            Self::Stage(Stage::All) => "the single process with all stages, killed",
            Self::Stage(stage) => return format!("{}, killed", stage_name(stage)),
            Self::Prober => "prober, frozen",
            Self::Everything => "all stages killed, and the prober frozen",
            Self::Kafka => "Kafka, killed",
            Self::Bucket => "the S3 server, frozen",
            Self::Writes => "the bucket is read-only",
            Self::Deletes => "the bucket refuses deletes",
            Self::Memcached => "memcached, cut off",
            Self::Receiver => "the receiver of span metrics, cut off",
        }
        .to_owned()
    }

    /// The alerts that must fire, each with the stage that it names. The outage lasts until all do.
    pub(super) fn alerts(self) -> Vec<String> {
        let alerts: &[&str] = match self {
            Self::Stage(Stage::All) => &["VivaceProberRefused", "VivaceProberUnanswered"],
            Self::Stage(Stage::Distributor) => &["VivaceProberRefused"],
            Self::Stage(Stage::Ingester) => &["VivacePartitionsWithoutOwner", "VivacePartitionNotStored"],
            Self::Stage(Stage::Querier) => &["VivaceQueriesFailing", "VivaceProberUnanswered"],
            Self::Stage(Stage::QueryFrontend) => &["VivaceProberUnanswered"],
            Self::Stage(Stage::Compactor | Stage::MetricsGenerator) => &[],
            Self::Prober | Self::Everything => &["VivaceBackgroundStageDown prober"],
            Self::Kafka => &["VivaceLogDown", "VivaceProberRefused", "VivaceProberUnanswered"],
            Self::Bucket => &["VivaceStoreDown"],
            Self::Writes => &["VivaceStoreDown", "VivacePartitionNotStored"],
            Self::Deletes => &["VivaceStoreRefusesDeletes"],
            Self::Memcached => &["VivaceMemcachedErrorsElevated"],
            Self::Receiver => &["VivaceMetricsGeneratorCollectionsFailing"],
        };
        let killed = STAGES.into_iter().filter(|stage| self.kills(*stage));
        let down = killed.map(|stage| match stage {
            Stage::Compactor => "VivaceBackgroundStageDown compactor".to_owned(),
            _ => format!("VivaceStageDown {}", stage_name(stage)),
        });
        down.chain(alerts.iter().map(ToString::to_string)).collect()
    }

    pub(super) fn kills(self, stage: Stage) -> bool {
        [Self::Everything, Self::Stage(Stage::All), Self::Stage(stage)].contains(&self)
    }
}

/// In the order of their start: the query-frontend needs the address of the querier.
pub(super) const STAGES: [Stage; 6] = [
    Stage::Distributor,
    Stage::Ingester,
    Stage::Querier,
    Stage::QueryFrontend,
    Stage::Compactor,
    Stage::MetricsGenerator,
];

pub(super) fn stage_name(stage: Stage) -> &'static str {
    stage.argument().unwrap_or("vivace")
}
