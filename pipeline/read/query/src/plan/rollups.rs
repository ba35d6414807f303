//! The access path of rollups. Unlike the others, it is planned for all partitions at once.
//! Owns: the job of each day, and collecting the gaps that these report.
//! Does not own: which queries suit rollups (`countable`), scanning what they lack (`remainder`).

use std::collections::BTreeSet;
use std::ops::Range;

use vivace_job::FollowUp;
use vivace_model::scan::{TimeRange, widened};
use vivace_model::time_units::{DAY, HOUR};
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{CountFile, CountsJob, Gap};
use vivace_rollups::{Coverage, DayFiles, Times, UsableFile};
use vivace_traceql_evaluation::joins::PARENT_REACH;

use super::estimate::Estimator;
use super::planner::{Counted, Remainder, SearchQuery};
use super::scope::ROW_GROUP_ROWS;
use super::slowest;
use super::work::{Plan, RollupRead, Work};
use crate::plan_report::Reason;
use crate::view::{PlannedPartition, TenantRollups};
use crate::{Config, QueryError};

/// The scan of a gap takes a job in each partition, and reads about this many spans there, however few the gap has.
const SPANS_PER_GAP: f64 = 2.0 * ROW_GROUP_ROWS as f64;
/// Gaps of a day that are always scanned one by one: one an hour, and the ends of the range.
const CHEAP_GAPS_MAX: usize = (DAY / HOUR) as usize + 2;
/// The whole days of this time share a job for totals. A longer time would leave less to the cache as a range moves.
const WEEK: u64 = 7 * DAY;

/// Plans the jobs that read the rollups of a tenant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RollupPlanner<'a> {
    pub(crate) query: &'a SearchQuery,
    /// Several only if the answer depends on the spans that a trace has in each.
    pub(crate) tenants: &'a [TenantId],
    pub(crate) partitions: &'a [PlannedPartition],
    pub(crate) config: &'a Config,
}

impl RollupPlanner<'_> {
    /// A job for each day that has counts, and what is known to remain before these have answered.
    pub(crate) fn plan(&self, all_counts: &[TenantRollups]) -> Result<(Plan, Remainder), Reason> {
        self.query.suits.counts.as_ref().map_err(Reason::clone)?;
        let tenant = self.only_tenant()?;

        let counts = all_counts.iter().find(|counts| Some(&counts.tenant) == tenant);
        let counted = self.query.counted_with(counts.map_or(&[], |counts| counts.catalog.attributes()))?;
        if !self.config.digests_enabled {
            return Err(Reason::Disabled);
        }
        let counts = counts.ok_or(Reason::NoDigest)?;

        let mut time = self.query.range();
        time.start = time.start.max(self.first_start(&counts.tenant)).min(time.end);
        if matches!(counted, Counted::Durations { .. }) {
            slowest::check(self.query, self.config, self.spans_by_partition(&time).iter().sum())?;
            let states: Vec<_> = self.partitions.iter().map(|partition| partition.state.clone()).collect();
            time = slowest::counted_time(&time, &counts.tenant, &states);
        }

        let times = Times::from(time.start.0..time.end.0);
        let stale = self.stale_times(&counts.coverage, &times);

        let valid = times.difference(&stale);
        let days = counts.coverage.days.iter();
        let mut reads: Vec<_> =
            days.filter_map(|(day, files)| self.day_job(counts, *day, files, &valid)).collect();
        let is_total = matches!(&self.query.search.kind, Some(Kind::Series(kind)) if kind.intervals == 1);
        if is_total && matches!(counted, Counted::Tables(_)) {
            reads = by_week(reads);
        }
        let jobs: Vec<_> = reads.into_iter().map(Work::Rollups).collect();

        // Counts also know that a time has no spans, which spares each partition a scan of the traces around it.
        if jobs.is_empty() && (counts.coverage.days.is_empty() || self.has_blocks(&counts.tenant, &time)) {
            return Err(Reason::NoDigest);
        }

        let mut remainder = Remainder {
            counts: counts.clone(),
            time,
            gaps: Vec::new(),
            bounds: Vec::new(),
            reasons: BTreeSet::new(),
            unanswered_days: jobs.len(),
            counted_days: 0,
        };
        remainder.add_gaps(&stale, Reason::NoDigest);
        Ok((Plan::of(jobs), remainder))
    }

    /// Notes what a job has left. Returns whether its results are used; otherwise its whole day is scanned.
    pub(crate) fn follow(
        &self,
        remainder: &mut Remainder,
        read: &RollupRead,
        follow_up: FollowUp,
    ) -> Result<bool, QueryError> {
        remainder.unanswered_days -= 1;
        let times: Times = read.job.times.iter().map(|time| time.start..time.end).collect();

        match follow_up {
            FollowUp::Gaps(gaps) if self.are_few(gaps.len(), &read.time) => {
                remainder.add_gaps(&times.intersection(&gaps.into_iter().collect()), Reason::Gaps);
            }
            FollowUp::DurationBounds(bounds) => remainder.bounds.push(bounds),
            FollowUp::Gaps(_) => {
                remainder.add_gaps(&times, Reason::Gaps);
                return Ok(false);
            }
            FollowUp::Declined => {
                remainder.add_gaps(&times, Reason::Declined);
                return Ok(false);
            }
            FollowUp::TooLarge => {
                remainder.add_gaps(&times, Reason::TooLarge);
                return Ok(false);
            }
            _ => return Err(QueryError::unexpected_answer()),
        }

        remainder.counted_days += 1;
        Ok(true)
    }

    /// The tenant whose counts may answer. They do not know the spans that a trace has in other tenants, so no other
    /// may have blocks within reach.
    fn only_tenant(&self) -> Result<Option<&TenantId>, Reason> {
        if let [tenant] = self.tenants {
            return Ok(Some(tenant));
        }

        let reach = widened(&self.query.range(), PARENT_REACH);
        let mut with_blocks = self.tenants.iter().filter(|tenant| self.has_blocks(tenant, &reach));

        let tenant = with_blocks.next();
        if with_blocks.next().is_some() { Err(Reason::Tenants) } else { Ok(tenant) }
    }

    /// The stale windows within `times`. Each range takes a scan, so they are joined where no counts lie between them,
    /// and in a day with too many.
    fn stale_times(&self, coverage: &Coverage, times: &Times) -> Times {
        let stale = times.intersection(&coverage.stale.ranges().collect());
        if stale.is_empty() {
            return stale;
        }

        let files = coverage.days.values().flat_map(|day| &day.files);
        let uncounted = times.difference(&files.flat_map(|file| file.valid.ranges()).collect());
        let gaps: Vec<_> = uncounted.ranges().iter().filter_map(|time| stale.extent_within(time)).collect();

        let mut joined = stale.ranges().to_vec();
        for of_day in gaps.chunk_by(|gap, next| gap.start / DAY == next.start / DAY) {
            let extent = of_day[0].start..of_day[of_day.len() - 1].end;
            if self.are_few(of_day.len(), &(UnixNanos(extent.start)..UnixNanos(extent.end))) {
                joined.extend_from_slice(of_day);
            } else {
                joined.push(extent);
            }
        }
        joined.into_iter().collect()
    }

    /// No span that the query selects in blocks starts earlier. It is a whole hour, so that it cuts no period.
    fn first_start(&self, tenant: &TenantId) -> UnixNanos {
        if self.query.ends_since == UnixNanos(0) {
            return UnixNanos(0);
        }

        let ends = self.query.ends_since..UnixNanos(u64::MAX);
        let blocks =
            self.partitions.iter().flat_map(|partition| partition.state.blocks(tenant, Some(ends.clone())));
        let first = blocks.map(|block| block.start_min).fold(ends.start, Ord::min);
        UnixNanos(first.0 / HOUR * HOUR)
    }

    fn has_blocks(&self, tenant: &TenantId, time: &TimeRange) -> bool {
        self.partitions
            .iter()
            .any(|partition| partition.state.blocks(tenant, Some(time.clone())).next().is_some())
    }

    /// None if the day has no counts of the `valid` times.
    fn day_job(
        &self,
        counts: &TenantRollups,
        day: u32,
        files: &DayFiles,
        valid: &Times,
    ) -> Option<RollupRead> {
        let start = u64::from(day).saturating_mul(DAY);
        let times = valid.intersection(&Times::from(start..start.saturating_add(DAY)));
        let time = UnixNanos(times.ranges().first()?.start)..UnixNanos(times.ranges().last()?.end);

        let job = CountsJob {
            times: times.ranges().iter().map(|&Range { start, end }| Gap { start, end }).collect(),
            files: files_during(counts, &files.files, &time),
            summarized: files_during(counts, &files.summarized, &time),
            attributes: counts.catalog.attributes().to_vec(),
            origins: self.query.suits.counts_errors(),
        };
        (!job.files.is_empty()).then_some(RollupRead { job, time })
    }

    /// Whether scanning these gaps costs less than scanning all of the time. Where spans are sparse, many scans of gaps
    /// would read the same row group.
    fn are_few(&self, gaps: usize, time: &TimeRange) -> bool {
        gaps <= CHEAP_GAPS_MAX
            || self.spans_by_partition(time).iter().any(|spans| gaps as f64 * SPANS_PER_GAP <= *spans)
    }

    /// About the spans of a time in the blocks of each partition.
    fn spans_by_partition(&self, time: &TimeRange) -> Vec<f64> {
        let mut spans = Vec::new();
        for partition in self.partitions {
            let estimator = Estimator { query: self.query, partition };
            let blocks =
                self.tenants.iter().flat_map(|tenant| partition.state.blocks(tenant, Some(time.clone())));
            spans.push(blocks.map(|block| estimator.spans_during(&block, time)).sum());
        }
        spans
    }
}

/// Joins the jobs of whole days, each of which would return nearly the same series. The last day still changes.
fn by_week(mut days: Vec<RollupRead>) -> Vec<RollupRead> {
    let last = days.pop();
    let weeks = days.chunk_by(|day, next| week_of(day).is_some() && week_of(day) == week_of(next));
    weeks.map(joined_days).chain(last).collect()
}

/// None unless it reads a whole day.
fn week_of(day: &RollupRead) -> Option<u64> {
    let is_whole = day.job.times.iter().all(|time| time.end - time.start == DAY);
    is_whole.then_some(day.time.start.0 / WEEK)
}

/// The job of at least one day.
fn joined_days(days: &[RollupRead]) -> RollupRead {
    let mut all = days[0].clone();
    for RollupRead { job, time } in &days[1..] {
        all.time.end = time.end;
        all.job.times.extend_from_slice(&job.times);
        all.job.files.extend_from_slice(&job.files);
    }

    if days.iter().any(|day| !day.job.summarized.is_empty()) {
        all.job.summarized.clear();
        for RollupRead { job, .. } in days {
            let fewest = if job.summarized.is_empty() { &job.files } else { &job.summarized };
            all.job.summarized.extend_from_slice(fewest);
        }
    }
    all
}

fn files_during(counts: &TenantRollups, files: &[UsableFile], time: &TimeRange) -> Vec<CountFile> {
    let needed = files.iter().filter(|file| file.valid.overlaps(time));
    needed
        .map(|file| CountFile {
            path: counts.folder.path(file.id).to_string(),
            bytes: file.meta.bytes,
            footer_bytes: file.meta.footer_bytes,
            invalid: file.invalid.ranges().map(|time| Gap { start: time.start.0, end: time.end.0 }).collect(),
        })
        .collect()
}
