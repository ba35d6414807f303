//! `vivace replay`.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use vivace_block_builder::{Dependencies, Metrics};
use vivace_cli::{CODE_PARTIAL, PartlyDone, times};
use vivace_model::quantity::bytes;
use vivace_model::{BlockId, Offset, OffsetRange, Partition, Random, UnixNanos, counted};
use vivace_operate::backup::Unfinished;
use vivace_operate::{Bucket, Discarded, ReplayLimits, ReplayPlan, ReplayRequest, Replayer, Salvaged};

use super::{ago, bucket, bucket_in_use, log, print, require_partition};
use crate::memory;
use crate::settings::Settings;
use crate::stages::INGESTER;

/// Arguments of a replay.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Arguments {
    /// The partition, or `all`.
    #[arg(long)]
    partition: String,
    /// First offset; by default the first of the topic.
    #[arg(long, conflicts_with_all = ["since", "start"])]
    from_offset: Option<u64>,
    /// End offset, exclusive; by default the end of the chain.
    #[arg(long, conflicts_with = "until")]
    to_offset: Option<u64>,
    /// Records of this last period, such as `2h`, by the log's timestamps.
    #[arg(long, value_parser = times::period, conflicts_with = "start")]
    since: Option<Duration>,
    /// Records from this time on, such as `now-1h`, `yesterday 14:05` or a Unix time.
    #[arg(long, value_parser = times::time, allow_hyphen_values = true)]
    start: Option<UnixNanos>,
    /// Records before this time.
    #[arg(long, value_parser = times::time, allow_hyphen_values = true)]
    until: Option<UnixNanos>,
    /// Only show what would be replaced.
    #[arg(long)]
    dry_run: bool,
    /// Keep blocks whose records are no longer in the topic, and abandon those whose files are missing.
    #[arg(long)]
    keep_missing: bool,
    /// With --keep-missing: also abandon this block if the topic no longer has its records. Can be repeated.
    #[arg(long, requires = "keep_missing")]
    abandon: Vec<BlockId>,
    /// Replay although `vivace redact` removed traces from these offsets; they come back if the topic still has them.
    #[arg(long)]
    with_redacted: bool,
    /// Ingest quarantined records again from the topic of rejected records, each once, after the cause was fixed.
    /// Includes traces that `vivace redact` removed since.
    #[arg(long, conflicts_with_all = [
        "discard_old", "from_offset", "to_offset", "since", "start", "until", "keep_missing", "with_redacted", "new_topic",
    ])]
    rejected: bool,
    /// Continue with a recreated topic from its first record, and keep all blocks.
    #[arg(long, conflicts_with_all = ["discard_old", "from_offset", "to_offset", "since", "start", "until", "dry_run"])]
    new_topic: bool,
    /// With --new-topic: do it although nothing proves that it is another topic.
    #[arg(long, requires = "new_topic")]
    force: bool,
    /// Go on with a ledger whose oldest entries were deleted: keep the blocks that the remaining entries name.
    #[arg(long, conflicts_with_all = [
        "discard_old", "from_offset", "to_offset", "since", "start", "until", "keep_missing", "with_redacted", "new_topic", "rejected",
    ])]
    salvage: bool,
    /// Delete the blocks that earlier replays replaced.
    #[arg(long)]
    discard_old: bool,
    /// The reason to note in the ledger.
    #[arg(long, default_value = "an operator's replay")]
    reason: String,
}

pub(crate) async fn run(arguments: &Arguments, settings: &Settings) -> Result<ExitCode> {
    let only = match arguments.partition.as_str() {
        "all" => None,
        number => Some(Partition(number.parse().context("--partition is a number, or `all`")?)),
    };

    if arguments.discard_old {
        return discard_all(only, arguments.dry_run, settings).await;
    }

    let bucket = bucket(settings)?;
    // The restore still has to write the rest of the ledger.
    Unfinished::refuse(&*bucket.store).await?;

    // The other repairs ask the topic for the partition.
    if let Some(partition) = only.filter(|_| arguments.rejected || arguments.salvage) {
        require_partition(&bucket, partition, settings).await?;
    }

    let replayer = replayer(settings, &bucket, log(settings)?);
    if arguments.rejected {
        return readmit(&replayer, only, arguments.dry_run).await.map(|()| ExitCode::SUCCESS);
    }

    let partitions = if let Some(only) = only { vec![only] } else { replayer.partitions().await? };
    let repair = async |partition| {
        if arguments.new_topic {
            new_topic(&replayer, partition, arguments).await
        } else if arguments.salvage {
            salvage(&replayer, partition, arguments.dry_run).await
        } else {
            replay(&replayer, partition, arguments).await
        }
    };
    for_each(&partitions, repair).await
}

/// Works on all partitions, also if some fail. The command fails only if all do; otherwise it is partly done.
async fn for_each(partitions: &[Partition], work: impl AsyncFn(Partition) -> Result<()>) -> Result<ExitCode> {
    if let [only] = partitions {
        return work(*only).await.map(|()| ExitCode::SUCCESS);
    }

    let mut failed = 0;
    let mut code = ExitCode::SUCCESS;
    for partition in partitions {
        if let Err(error) = work(*partition).await {
            crate::print_error(&format!("partition {partition}: {}", crate::explain(&error)));
            failed += usize::from(!error.is::<PartlyDone>());
            code = CODE_PARTIAL.into();
        }
    }

    let unchanged = format!("{failed} of {} partitions were not changed", partitions.len());
    match failed {
        0 => Ok(code),
        _ if failed == partitions.len() => bail!(unchanged),
        _ => bail!(PartlyDone(unchanged)),
    }
}

pub(super) fn replayer(settings: &Settings, bucket: &Bucket, log: vivace_log::SharedLog) -> Replayer {
    let (settings, memory) = memory::share_out(settings.clone(), &[&INGESTER]);
    let dependencies = Dependencies {
        log,
        store: Arc::clone(&bucket.store),
        layout: vivace_ledger::LayoutKeeper::default(),
        clock: Arc::clone(&bucket.clock),
        random: Arc::new(Random::from_system()),
        memory,
        metrics: Metrics::default(),
        ledger_metrics: vivace_ledger::Metrics::default(),
        ledger_memory: vivace_ledger::LedgerMemory::default(),
    };
    let Settings { ingester, block, topics, .. } = settings;
    let limits = ReplayLimits {
        rows_max: ingester.rows_max,
        memory_bytes_max: ingester.memory_bytes_max,
        fetch_bytes_max: ingester.fetch_bytes_max,
    };
    Replayer::new(limits, block, topics, dependencies)
}

async fn discard_all(only: Option<Partition>, dry_run: bool, settings: &Settings) -> Result<ExitCode> {
    let bucket = bucket_in_use(settings).await?;
    let partitions = match only {
        Some(partition) => require_partition(&bucket, partition, settings).await.map(|()| vec![partition])?,
        None => bucket.partitions().await?,
    };

    if partitions.is_empty() {
        let place = vivace_storage::base(&settings.process.storage_url, &settings.process.data_dir)?;
        print(&format!("nothing is stored in {place}, so nothing was deleted\n"))?;
    }

    for_each(&partitions, async |partition| discard(&bucket, partition, dry_run).await).await
}

async fn discard(bucket: &Bucket, partition: Partition, dry_run: bool) -> Result<()> {
    let Discarded { blocks, undeleted } = if dry_run {
        Discarded { blocks: bucket.chain(partition).load().await?.superseded().to_vec(), undeleted: 0 }
    } else {
        vivace_operate::discard(bucket, partition).await?
    };

    if undeleted > 0 {
        bail!(PartlyDone(format!(
            "the old blocks are discarded, but {undeleted} of {} could not be deleted. A compactor deletes them as \
             orphans once the store allows it",
            counted(blocks.len(), "file")
        )));
    }

    let what = if dry_run { "would be deleted" } else { "deleted" };
    let size = bytes(blocks.iter().map(|block| block.bytes).sum());
    print(&format!("partition {partition}: {} blocks of earlier generations {what}, {size}\n", blocks.len()))
}

async fn readmit(replayer: &Replayer, only: Option<Partition>, dry_run: bool) -> Result<()> {
    let done = replayer.readmit(only, dry_run).await?;
    let places = |places: &[(Partition, Offset)]| {
        let places: Vec<_> =
            places.iter().map(|(partition, offset)| format!("{partition}/{offset}")).collect();
        if places.is_empty() { String::new() } else { format!(" (partition/offset {})", places.join(", ")) }
    };
    let what = if dry_run { "would be ingested again" } else { "will be ingested again" };
    print(&format!(
        "{} quarantined records {what}{}; {} were ingested again earlier\n",
        done.readmitted.len(),
        places(&done.readmitted),
        done.before
    ))?;

    if !done.without_value.is_empty() {
        bail!(PartlyDone(format!(
            "{} were too large for the topic of rejected records{}: while the topic of spans has them, replay their offsets",
            done.without_value.len(),
            places(&done.without_value)
        )));
    }

    Ok(())
}

async fn salvage(replayer: &Replayer, partition: Partition, dry_run: bool) -> Result<()> {
    let Some(Salvaged { missing, blocks, gone, end }) = replayer.salvage(partition, dry_run).await? else {
        return print(&format!("partition {partition}: its ledger can be read; nothing was changed\n"));
    };
    let next = match dry_run {
        true => "Nothing was changed".to_owned(),
        false => format!(
            "Ingesters go on at offset {end}. `vivace replay --partition {partition} --keep-missing` adds what the topic still has, \
             also traces whose redaction was among the missing entries"
        ),
    };
    print(&format!(
        "partition {partition}: the first {missing} entries are gone; the others name {blocks} blocks that stay, and {gone} whose \
         files are gone. {next}\n"
    ))?;

    if gone > 0 && !dry_run {
        bail!(PartlyDone(format!("{} could not be salvaged", counted(gone, "block"))));
    }

    Ok(())
}

async fn new_topic(replayer: &Replayer, partition: Partition, arguments: &Arguments) -> Result<()> {
    let (sequence, end) = replayer.new_topic(partition, &arguments.reason, arguments.force).await?;
    print(&format!(
        "partition {partition}: entry {sequence} continues at offset {end} of the new topic; all blocks stay. The ingester \
         looks again within a minute\n"
    ))
}

async fn replay(replayer: &Replayer, partition: Partition, arguments: &Arguments) -> Result<()> {
    let (start, until) = (arguments.since.map(ago).or(arguments.start), arguments.until);
    let from = offset(replayer, partition, arguments.from_offset, start).await?.unwrap_or(Offset::ZERO);
    let to = offset(replayer, partition, arguments.to_offset, until).await?.unwrap_or(Offset(u64::MAX));
    if from >= to {
        bail!("offsets {from} to {to} are an empty range");
    }
    let request = ReplayRequest {
        partition,
        offsets: OffsetRange::new(from, to),
        keep_missing: arguments.keep_missing,
        abandon: arguments.abandon.clone(),
        with_redacted: arguments.with_redacted,
        reason: arguments.reason.clone(),
    };
    if arguments.dry_run {
        let plan = replayer.plan(&request).await?;
        return print(&format!(
            "partition {partition}: would replace {}; nothing was changed\n",
            describe(&plan)
        ));
    }
    let done = replayer.replay(&request).await?;
    let rows: u64 = done.blocks.iter().map(|block| block.rows).sum();
    print(&format!(
        "partition {partition}: replaced {} by {} blocks with {rows} spans, {} records rejected; entry {} begins generation \
         {}. The old blocks are kept until `vivace replay --partition {partition} --discard-old`\n",
        describe(&done.plan),
        done.blocks.len(),
        done.rejected,
        done.sequence,
        done.plan.generation
    ))?;

    let abandoned_spans: u64 = done.plan.abandoned.iter().map(|block| block.rows).sum();
    let mut losses = Vec::new();
    if abandoned_spans > 0 {
        losses.push(format!("abandoned blocks had {}", counted(abandoned_spans, "span")));
    }
    if done.rejected > 0 {
        losses.push(format!("`vivace audit` names {}", counted(done.rejected, "rejected record")));
    }

    if !losses.is_empty() {
        bail!(PartlyDone(format!("not all was rebuilt: {}", losses.join(", and "))));
    }

    Ok(())
}

async fn offset(
    replayer: &Replayer,
    partition: Partition,
    offset: Option<u64>,
    time: Option<UnixNanos>,
) -> Result<Option<Offset>> {
    match (offset, time) {
        (Some(offset), _) => Ok(Some(Offset(offset))),
        (None, Some(time)) => Ok(Some(replayer.offset_at(partition, time).await?)),
        (None, None) => Ok(None),
    }
}

fn describe(plan: &ReplayPlan) -> String {
    let rows: u64 = plan.inputs.iter().map(|block| block.rows).sum();
    let given_up = match plan.abandoned.len() {
        0 => String::new(),
        count => {
            let rows: u64 = plan.abandoned.iter().map(|block| block.rows).sum();
            format!(", and {count} blocks with {rows} spans that are abandoned,")
        }
    };
    format!("{} blocks with {rows} spans of offsets {}{given_up}", plan.inputs.len(), plan.offsets)
}
