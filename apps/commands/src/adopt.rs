//! `vivace topics adopt`.

use anyhow::{Result, ensure};
use vivace_cli::print;
use vivace_operate::AdminError;
use vivace_operate::commands::pairing;

use crate::host::LocalHost;
use crate::open::log;
use crate::settings::CommandSettings;
use crate::transfer::{open_site, require_owner, target_log};

/// Declares that the bucket and the topics of the settings belong together. Unless it is confirmed, it is a dry run.
///
/// # Errors
/// What to tell the operator.
pub async fn adopt_topics(is_confirmed: bool, settings: &CommandSettings) -> Result<()> {
    ensure!(
        settings.locations.log.is_kafka(),
        "VIVACE_KAFKA_BROKERS is not set, and the embedded log needs no adoption"
    );
    require_owner(settings)?;
    let site = open_site(settings).await?;
    site.refuse_conflict().await?;

    let partitions = site.bucket.partitions().await?.last().map_or(0, |last| last.0 + 1);
    let log = if is_confirmed { target_log(settings, partitions).await? } else { log(settings)? };
    let host = LocalHost { settings };
    let pairing = pairing(&host, &site, &*log);
    let pair = format!(
        "{} and the topic {} at {}",
        settings.locations.store_name()?,
        settings.locations.log.topics.spans,
        settings.locations.log.kafka.brokers.trim()
    );

    if !is_confirmed {
        let problem = match pairing.check_stage().await {
            Ok(_) => return print(&format!("{pair} need no adoption, unless an ingester refuses them.\n")),
            Err(AdminError::Refused(problem)) => problem,
            Err(error) => return Err(error.into()),
        };
        return print(&format!(
            "A start is refused: {problem}.\n\nWith --yes, {pair} become one installation. If either belongs to \
             another, that one loses spans. Nothing was changed.\n"
        ));
    }

    print("Making sure that nothing runs on the bucket or the topics. That takes up to a minute.\n")?;
    pairing.adopt().await?;
    print(&format!(
        "{pair} now belong together. If that topic is new and the bucket has traces, run `vivace replay --new-topic \
         --partition all` next.\n"
    ))
}
