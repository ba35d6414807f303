//! Deliberate bugs, to check that the operator's simulation detects them.

/// The bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sabotage {
    /// A start does not compare its data folder with its bucket.
    StartsCheckNothing,
    /// The disk keeper takes other files in the data folder for its own.
    KeeperCountsOtherFiles,
    /// The disk keeper forgets the size of its volume at each start.
    KeeperForgetsVolume,
    /// A new disk limit applies without a day to undo it.
    LimitsApplyAtOnce,
    /// The same for a new retention.
    RetentionsApplyAtOnce,
    /// A backup keeps only its newest restore point.
    BackupsKeepOnePoint,
    /// A backup takes over the destination of another installation.
    BackupsMix,
    /// A backup succeeds although it has left out damaged blocks.
    BackupsHideDamage,
    /// A restore empties its target first.
    RestoresOverwrite,
    /// A restore succeeds although it has left out damaged files.
    RestoresHideDamage,
    /// `move --delete` deletes although the bucket has not taken over.
    MovesDeleteAnyway,
    /// `move --delete` does not check that the bucket still has the blocks.
    MovesProveNothing,
    /// Backups do not learn of redactions.
    RedactionsLeaveNoJournal,
    /// A redaction for one tenant removes the traces of all.
    RedactionsIgnoreTenants,
    /// A redaction succeeds although it has left the records in the embedded log.
    RedactionsKeepTheLog,
    /// A redaction deletes records that are not stored yet.
    RedactionsEmptyTheLog,
    /// The retention of one tenant applies to all.
    OverridesApplyToAll,
    /// A replay gives up the blocks that it cannot rebuild.
    ReplaysAbandonBlocks,
    /// The small files of a bucket have no checksums.
    FilesHaveNoChecksum,
    /// A start on Kafka does not compare its topics with its bucket.
    StartsIgnoreTopics,
    /// The same for a command.
    CommandsIgnoreTopics,
}

impl Sabotage {
    pub(crate) const ALL: [Self; 21] = [
        Self::StartsCheckNothing,
        Self::KeeperCountsOtherFiles,
        Self::KeeperForgetsVolume,
        Self::LimitsApplyAtOnce,
        Self::RetentionsApplyAtOnce,
        Self::BackupsKeepOnePoint,
        Self::BackupsMix,
        Self::BackupsHideDamage,
        Self::RestoresOverwrite,
        Self::RestoresHideDamage,
        Self::MovesDeleteAnyway,
        Self::MovesProveNothing,
        Self::RedactionsLeaveNoJournal,
        Self::RedactionsIgnoreTenants,
        Self::RedactionsKeepTheLog,
        Self::RedactionsEmptyTheLog,
        Self::OverridesApplyToAll,
        Self::ReplaysAbandonBlocks,
        Self::FilesHaveNoChecksum,
        Self::StartsIgnoreTopics,
        Self::CommandsIgnoreTopics,
    ];

    /// A part of the failure that it causes.
    pub(super) const fn message(self) -> &'static str {
        match self {
            Self::StartsCheckNothing
            | Self::KeeperCountsOtherFiles
            | Self::KeeperForgetsVolume
            | Self::LimitsApplyAtOnce
            | Self::RetentionsApplyAtOnce
            | Self::RestoresOverwrite
            | Self::RestoresHideDamage
            | Self::RedactionsIgnoreTenants
            | Self::RedactionsEmptyTheLog
            | Self::OverridesApplyToAll
            | Self::ReplaysAbandonBlocks
            | Self::StartsIgnoreTopics
            | Self::CommandsIgnoreTopics
            | Self::MovesDeleteAnyway => "nothing has condemned",
            Self::MovesProveNothing => "the only sound copy",
            Self::BackupsKeepOnePoint => "in no restore point",
            Self::FilesHaveNoChecksum => "without an error",
            Self::BackupsMix => "another installation",
            Self::BackupsHideDamage => "lacks the promised",
            Self::RedactionsLeaveNoJournal | Self::RedactionsKeepTheLog => "has the redacted",
        }
    }
}
