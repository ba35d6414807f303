//! `vivace replay`.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use vivace_cli::{CODE_PARTIAL, PartlyDone, print, print_error, times};
use vivace_model::quantity::bytes;
use vivace_model::{BlockId, Offset, Partition, UnixNanos, counted};
use vivace_operate::commands::{Host, pairing};
use vivace_operate::installation::{InstallationId, Site};
use vivace_operate::repair::{self, Discard, Position, Repair, RepairOutcome, ReplayTask, Task};
use vivace_operate::{DiscardOptions, Discarded, Readmitted, ReplayPlan, Replayed, Salvaged};

use crate::arguments::ago;
use crate::host::LocalHost;
use crate::open::{bucket, log, require_partition};
use crate::settings::CommandSettings;
use crate::wording::explain;

/// Arguments of a replay.
#[derive(clap::Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("forcible").args(["new_topic", "discard_old"]))]
pub struct Arguments {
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
    /// Make all checks and show what would be replaced, but change nothing.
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
    /// With --new-topic: do it although nothing proves that it is another topic, or leave Kafka for good. With
    /// --discard-old: also delete spans that no other block has.
    #[arg(long, requires = "forcible")]
    force: bool,
    /// Go on with a ledger whose oldest entries were deleted: keep the blocks that the remaining entries name.
    #[arg(long, conflicts_with_all = [
        "discard_old", "from_offset", "to_offset", "since", "start", "until", "keep_missing", "with_redacted", "new_topic", "rejected",
    ])]
    salvage: bool,
    /// With --salvage: the lost id of the installation, as the refusal of `vivace backup` names it.
    #[arg(long, requires = "salvage")]
    installation: Option<BlockId>,
    /// Delete the blocks that earlier replays replaced, if sound blocks have their spans.
    #[arg(long)]
    discard_old: bool,
    /// The reason to note in the ledger.
    #[arg(long, default_value = "an operator's replay")]
    reason: String,
}

impl Arguments {
    fn task(&self) -> Task {
        let reason = self.reason.clone();
        if self.new_topic {
            return Task::NewTopic { reason, force: self.force };
        }
        if self.salvage {
            return Task::Salvage { installation: self.installation.map(InstallationId::from) };
        }
        Task::Replay(ReplayTask {
            from: position(self.from_offset, self.since.map(ago).or(self.start)),
            to: position(self.to_offset, self.until),
            keep_missing: self.keep_missing,
            abandon: self.abandon.clone(),
            with_redacted: self.with_redacted,
            reason,
        })
    }
}

fn position(offset: Option<u64>, time: Option<UnixNanos>) -> Option<Position> {
    offset.map(|offset| Position::Offset(Offset(offset))).or(time.map(Position::Time))
}

pub(crate) async fn run(arguments: &Arguments, settings: &CommandSettings) -> Result<ExitCode> {
    let only = match arguments.partition.as_str() {
        "all" => None,
        number => Some(Partition(number.parse().context("--partition is a number, or `all`")?)),
    };

    let site = settings.locations.site(bucket(settings)?.store)?;
    // The other repairs ask the topic for the partition.
    if let Some(partition) = only.filter(|_| arguments.rejected || arguments.salvage || arguments.discard_old)
    {
        require_partition(&site.bucket, partition, settings).await?;
    }

    let dry_run = arguments.dry_run;
    if arguments.discard_old {
        return discard(&site, only, DiscardOptions { dry_run, force: arguments.force }, settings).await;
    }

    let log = log(settings)?;
    let host = LocalHost { settings };
    let pairing = pairing(&host, &site, &*log);
    let replayer = host.replayer(&site.bucket, Arc::clone(&log));
    if arguments.rejected {
        report_readmitted(&repair::readmit(&pairing, &replayer, only, dry_run).await?, dry_run)?;
        return Ok(ExitCode::SUCCESS);
    }

    let repair = Repair::prepare(&pairing, &replayer, arguments.task(), only, dry_run).await?;
    for_each(repair.partitions(), async |partition| report(partition, repair.run(partition).await?, dry_run))
        .await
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
            print_error(&format!("partition {partition}: {}", explain(&error)));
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

async fn discard(
    site: &Site,
    only: Option<Partition>,
    options: DiscardOptions,
    settings: &CommandSettings,
) -> Result<ExitCode> {
    let kafka = site.is_on_kafka.then(|| log(settings)).transpose()?;
    let host = LocalHost { settings };
    let pairing = kafka.as_ref().map(|log| pairing(&host, site, &**log));
    let discard = Discard::prepare(site, pairing.as_ref(), only, options).await?;

    if discard.partitions().is_empty() {
        let place = settings.locations.store_name()?;
        print(&format!("nothing is stored in {place}, so nothing was deleted\n"))?;
    }

    for_each(discard.partitions(), async |partition| {
        report_discarded(partition, discard.run(partition).await?, options.dry_run)
    })
    .await
}

fn report_discarded(partition: Partition, discarded: Discarded, dry_run: bool) -> Result<()> {
    let Discarded { blocks, undeleted } = discarded;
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

fn report_readmitted(done: &Readmitted, dry_run: bool) -> Result<()> {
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

fn report(partition: Partition, outcome: RepairOutcome, dry_run: bool) -> Result<()> {
    match outcome {
        RepairOutcome::Planned(plan) => {
            print(&format!(
                "partition {partition}: would replace {}; nothing was changed\n",
                describe(&plan)
            ))?;
            report_shortfall(&plan, "not all would be rebuilt")
        }
        RepairOutcome::Replayed(done) => report_replayed(partition, &done),
        RepairOutcome::NewTopic { sequence, end } => print(&format!(
            "partition {partition}: entry {sequence} continues at offset {end} of the new topic; all blocks stay. The \
             ingester looks again within a minute\n"
        )),
        RepairOutcome::NothingIngested => {
            print(&format!("partition {partition}: nothing was ingested of it yet, so it needs no change\n"))
        }
        RepairOutcome::Salvaged { chain, restored } => {
            if let Some(file) = restored {
                print(&format!("{file} was restored\n"))?;
            }
            report_salvaged(partition, chain, dry_run)
        }
    }
}

fn report_salvaged(partition: Partition, chain: Option<Salvaged>, dry_run: bool) -> Result<()> {
    let Some(Salvaged { missing, blocks, gone, end }) = chain else {
        return print(&format!("partition {partition}: its ledger can be read; nothing was changed\n"));
    };
    let next = match dry_run {
        true => "Nothing was changed".to_owned(),
        false => format!(
            "Ingesters go on at offset {end}. `vivace replay --partition {partition} --keep-missing` adds what the topic still has. \
             Then repeat recent redactions"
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

fn report_replayed(partition: Partition, done: &Replayed) -> Result<()> {
    let rows: u64 = done.blocks.iter().map(|block| block.rows).sum();
    print(&format!(
        "partition {partition}: replaced {} by {} blocks with {rows} spans, {} records rejected; entry {} begins generation \
         {}. The old blocks are kept until `vivace replay --partition {partition} --discard-old`\n",
        describe(&done.plan),
        done.blocks.len(),
        done.plan.rejected,
        done.sequence,
        done.plan.generation
    ))?;
    if done.copies > 0 {
        print(&format!("  left out {} that other blocks have\n", counted(done.copies, "span")))?;
    }

    report_shortfall(&done.plan, "not all was rebuilt")
}

fn report_shortfall(plan: &ReplayPlan, verdict: &str) -> Result<()> {
    for block in &plan.shortfall.kept {
        print(&format!("  block {} keeps its spans, of which the topic lacks some\n", block.id))?;
    }
    for block in &plan.shortfall.abandoned {
        print(&format!("  block {} is abandoned, and loses the spans that the topic lacks\n", block.id))?;
    }

    let abandoned_spans: u64 = plan.abandoned.iter().map(|block| block.rows).sum();
    let mut losses = Vec::new();
    if abandoned_spans > 0 {
        losses.push(format!("abandoned blocks had {}", counted(abandoned_spans, "span")));
    }
    if let lost @ 1.. = plan.shortfall.lost_spans_max {
        losses.push(format!("the topic lacked up to {}", counted(lost, "span")));
    }
    if plan.rejected > 0 {
        losses.push(format!("`vivace audit` names {}", counted(plan.rejected, "rejected record")));
    }

    if !losses.is_empty() {
        bail!(PartlyDone(format!("{verdict}: {}", losses.join(", and "))));
    }

    Ok(())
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
