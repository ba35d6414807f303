//! The sliding windows of a rule: its spans by group and minute, as prefix sums.
//! A percentile is beyond a threshold if enough spans are, so that every measure is two counts, which add up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use vivace_detector::{HOUR, Minute};
use vivace_input::ENVIRONMENT_KEYS;
use vivace_model::time_units::MINUTE;
use vivace_query::{Aggregate, Group, GroupingId, Groups, Measures, QueryError, Stats};
use vivace_summaries::timeline::Axis;
use vivace_summaries::{By, JOB_GROUPS_MAX, Scope, is_in_environment};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_results::quantile;
use vivace_traceql_syntax::ast::{Attribute, Field, Pipeline, SpansetOp};
use xxhash_rust::xxh3::xxh3_64;

use super::rule::{Direction, Measure, Rule, Sender};
use crate::changes::counting::nanos_of;

/// Minutes for which a group without spans counts as zero, so that a rule for low counts finds it.
const VANISHED_MAX: Minute = HOUR;
/// Maximum number of characters of a group's name.
const NAME_CHARS_MAX: usize = 200;

/// What a rule's aggregate has found.
#[derive(Debug, Default)]
pub(super) struct Windows {
    /// The end of each window.
    pub(super) ends: Range<Minute>,
    pub(super) groups: Vec<GroupSeries>,
    /// The minutes in which the rule's scope, or the sender that it names, has any span. Only counts need them.
    pub(super) activity: Activity,
    /// Whether spans or groups may be missing.
    pub(super) is_partial: bool,
}

/// The minutes with spans: of all under the default sender, and of each service and environment that is a group.
pub(super) type Activity = BTreeMap<Sender, BTreeSet<Minute>>;

/// The spans of one group.
#[derive(Debug, Default)]
pub(super) struct GroupSeries {
    /// It identifies the group, and is too short to tell its values.
    pub(super) hash: u32,
    /// Its values; empty if the rule has no groups.
    pub(super) name: String,
    pub(super) sender: Sender,
    /// For each spelling of its values, as in old and new conventions: the value of each column.
    spellings: Vec<Vec<Option<(usize, LabelKey)>>>,
    /// The minutes with spans, ascending, each with the counts up to its end.
    minutes: Vec<(Minute, Counts, Stats)>,
}

/// The two counts of a measure.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) spans: u64,
    /// Those that raise the measure: all, the failed ones, or the slow ones.
    high: u64,
}

/// What the window of one group says.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Verdict {
    /// The greater the severity, the worse.
    Breach {
        severity: f64,
    },
    Healthy,
    NoData,
}

impl Windows {
    /// Reads the windows with these ends.
    pub(super) async fn read(scope: Scope, rule: &Rule, ends: Range<Minute>) -> Result<Self, QueryError> {
        let scope = scope.within(rule.resources.clone()).extrapolating(true);
        let (aggregate, grouping) = aggregate_of(&scope, rule, &ends);
        let first = first_minute(rule, &ends);
        let own_rule = rule.clone();
        let groups =
            scope.read(aggregate, move |groups| series_of(&own_rule, groups, grouping, first)).await?;

        let mut activity = Activity::new();
        if rule.measure.is_count() {
            activity = read_activity(&scope, rule, first..ends.end - 1).await?;
        }

        let warnings = scope.warnings();
        let has_gap = !scope.complete_time(&(nanos_of(first)..nanos_of(ends.end - 1))).losses.is_empty();
        let is_partial = has_gap || warnings.lacks_spans() || warnings.is_cut() || warnings.approximate;
        Ok(Self { ends, groups, activity, is_partial })
    }

    /// Whether rollups answer the rule, so that it needs no scan.
    pub(super) async fn suits_rollups(
        scope: &Scope,
        rule: &Rule,
        ends: Range<Minute>,
    ) -> Result<bool, QueryError> {
        let scope = scope.clone().within(rule.resources.clone()).extrapolating(true);
        let (aggregate, _) = aggregate_of(&scope, rule, &ends);
        scope.engine.suits_rollups(&scope.caller, aggregate).await
    }

    /// Whether the rule has anything to measure in the window with this end.
    pub(super) fn has_data(&self, rule: &Rule, end: Minute) -> bool {
        if !rule.measure.is_count() {
            return self.groups.iter().any(|group| group.counts(rule, end).spans > 0);
        }

        self.is_active(&Sender::default(), rule, end)
    }

    /// Whether a sender has spans in the window with this end.
    pub(super) fn is_active(&self, sender: &Sender, rule: &Rule, end: Minute) -> bool {
        let window = end.saturating_sub(rule.minutes)..end;
        self.activity.get(sender).is_some_and(|minutes| minutes.range(window).next().is_some())
    }

    /// Leaves out the windows before the first span. Returns whether there is one.
    pub(super) fn skip_to_first_match(&mut self, rule: &Rule) -> bool {
        let first_minutes = self.groups.iter().filter_map(|group| group.minutes.first());
        let Some(first) = first_minutes.map(|(minute, ..)| *minute).min() else { return false };

        // A window that begins earlier has too few spans.
        let first_end = first + 1 + if rule.finds_absence() { rule.minutes } else { 0 };
        self.ends.start = self.ends.start.max(first_end).min(self.ends.end);
        true
    }

    /// The figure of the last window, for the group that is nearest to a breach.
    pub(super) fn latest(&self, rule: &Rule) -> Option<String> {
        let end = self.ends.end.checked_sub(1)?;
        let measured =
            self.groups.iter().filter(|group| rule.measure.is_count() || group.counts(rule, end).spans > 0);
        let values = measured.map(|group| group.value(rule, end));

        let nearest = values.reduce(if rule.direction == Direction::Above { f64::max } else { f64::min })?;
        Some(rule.measure.figure(nearest))
    }
}

impl GroupSeries {
    /// A group with these spans in some minutes.
    pub(super) fn new(rule: &Rule, name: &str, by_minute: BTreeMap<Minute, Stats>) -> Self {
        let mut sum = Counts::default();
        let mut minutes = Vec::with_capacity(by_minute.len());
        for (minute, stats) in by_minute {
            let Counts { spans, high } = counts_of(rule, &stats);
            sum = Counts { spans: sum.spans.saturating_add(spans), high: sum.high.saturating_add(high) };
            minutes.push((minute, sum, stats));
        }

        Self {
            hash: hash_of(name),
            name: name.chars().take(NAME_CHARS_MAX).collect(),
            minutes,
            ..Self::default()
        }
    }

    /// The counts of the window with this end.
    pub(super) fn counts(&self, rule: &Rule, end: Minute) -> Counts {
        self.counts_between(end.saturating_sub(rule.minutes)..end)
    }

    fn counts_between(&self, minutes: Range<Minute>) -> Counts {
        let before = |minute: Minute| {
            let position = self.position_of(minute).checked_sub(1);
            position.map_or_else(Counts::default, |position| self.minutes[position].1)
        };

        let (until_start, until_end) = (before(minutes.start), before(minutes.end));
        Counts { spans: until_end.spans - until_start.spans, high: until_end.high - until_start.high }
    }

    /// The measure of the window with this end.
    pub(super) fn value(&self, rule: &Rule, end: Minute) -> f64 {
        let Counts { spans, high } = self.counts(rule, end);
        match rule.measure {
            Measure::Count | Measure::Errors => high as f64,
            Measure::ErrorRate => (high as f64 / spans as f64).min(1.0),
            Measure::Percentile(percent) => {
                let window = self.position_of(end.saturating_sub(rule.minutes))..self.position_of(end);
                let stats: Stats = self.minutes[window].iter().map(|(.., stats)| stats).sum();
                quantile(
                    f64::from(percent) / 100.0,
                    stats.sketch().map(|(nanos, count)| (nanos as f64, count)),
                )
            }
        }
    }

    /// The last minute of a bad window that would breach the threshold if all minutes were like it.
    pub(super) fn last_bad_minute(&self, rule: &Rule, end: Minute) -> Option<Minute> {
        (end.saturating_sub(rule.minutes)..end).rfind(|minute| {
            let Counts { spans, high } = self.counts_between(*minute..minute + 1);
            let scaled = |count: u64| count.saturating_mul(rule.minutes.into());
            matches!(
                Counts { spans: scaled(spans), high: scaled(high) }.verdict(rule, true),
                Verdict::Breach { .. }
            )
        })
    }

    /// Whether it had spans before the window with this end. A group that has just begun has few without a fault.
    pub(super) fn is_established(&self, rule: &Rule, end: Minute) -> bool {
        let start = end.saturating_sub(rule.minutes);
        rule.by.is_empty() || self.position_of(start.saturating_sub(VANISHED_MAX)) < self.position_of(start)
    }

    /// The spans of the group.
    pub(super) fn spans(&self, rule: &Rule) -> Pipeline {
        let all = rule.resources.narrow(rule.spans.clone());
        let spelled = self.spellings.iter().map(|values| {
            rule.by.iter().zip(values).fold(all.clone(), |spans, (column, value)| {
                column.select(spans, value.as_ref().map(|(index, label)| (*index, label)), false)
            })
        });
        spelled.reduce(|left, right| left.join(SpansetOp::Or, &right)).unwrap_or(all)
    }

    /// The number of its minutes before this one.
    fn position_of(&self, minute: Minute) -> usize {
        self.minutes.partition_point(|(own, ..)| *own < minute)
    }
}

impl Counts {
    /// `has_data` says whether the rule has any. Without it, a count of zero may be a dead collector.
    pub(super) fn verdict(self, rule: &Rule, has_data: bool) -> Verdict {
        let Self { spans, high } = self;
        let share = high as f64 / spans as f64;
        let is_above = rule.direction == Direction::Above;
        let compare = |value: f64| if is_above { value > rule.threshold } else { value < rule.threshold };

        let (breaches, level) = match rule.measure {
            Measure::Count | Measure::Errors if is_above && !has_data => return Verdict::NoData,
            Measure::Count | Measure::Errors => (compare(high as f64), high as f64),
            _ if spans == 0 => return Verdict::NoData,
            Measure::ErrorRate => (compare(share), share),
            Measure::Percentile(percent) => {
                let rank = spans.saturating_mul(percent.into()).div_ceil(100);
                let is_high = spans - high < rank;
                (is_high == is_above, share)
            }
        };

        if breaches {
            Verdict::Breach { severity: if is_above { level } else { -level } }
        } else {
            Verdict::Healthy
        }
    }
}

/// The identity of the group with this name.
pub(super) fn hash_of(name: &str) -> u32 {
    xxh3_64(name.as_bytes()) as u32
}

fn counts_of(rule: &Rule, stats: &Stats) -> Counts {
    match rule.measure {
        Measure::Count => Counts { spans: stats.count, high: stats.count },
        Measure::Errors | Measure::ErrorRate => Counts { spans: stats.count, high: stats.errors },
        Measure::Percentile(_) => {
            let mut counts = Counts::default();
            for (nanos, count) in stats.sketch() {
                let is_high = match rule.direction {
                    Direction::Above => nanos as f64 > rule.threshold,
                    Direction::Below => nanos as f64 >= rule.threshold,
                };
                counts.spans = counts.spans.saturating_add(count);
                counts.high = counts.high.saturating_add(if is_high { count } else { 0 });
            }
            counts
        }
    }
}

/// The first minute that the windows with these ends depend on.
fn first_minute(rule: &Rule, ends: &Range<Minute>) -> Minute {
    let lookback = if rule.finds_absence() && !rule.by.is_empty() { VANISHED_MAX } else { 0 };
    ends.start.saturating_sub(rule.minutes + lookback)
}

fn by_the_minute(minutes: &Range<Minute>) -> Axis {
    Axis::with_step(nanos_of(minutes.start)..nanos_of(minutes.end), MINUTE)
}

fn aggregate_of(scope: &Scope, rule: &Rule, ends: &Range<Minute>) -> (Aggregate, GroupingId) {
    let mut aggregate = scope.aggregate_of(by_the_minute(&(first_minute(rule, ends)..ends.end - 1)));
    aggregate.job_groups_max = Some(JOB_GROUPS_MAX);
    aggregate.ranks_groups = true;
    aggregate.by_end = true;

    let measures = match rule.measure {
        Measure::Count => Measures::COUNT,
        Measure::Errors | Measure::ErrorRate => Measures { errors: true, ..Measures::COUNT },
        Measure::Percentile(_) => Measures { sketch: true, ..Measures::COUNT },
    };
    let grouping = aggregate.group(rule.spans.clone(), &rule.attributes(), measures);
    (aggregate, grouping)
}

/// Health checks count, since they show that spans arrive.
async fn read_activity(scope: &Scope, rule: &Rule, minutes: Range<Minute>) -> Result<Activity, QueryError> {
    let Sender { service, environment } = rule.sender();
    let of_service = service.map(|name| Attribute::service().equals(name.as_str()));
    let spans = Pipeline::filter(of_service.into_iter().chain(environment.as_deref().map(is_in_environment)));
    let columns = sender_columns(rule).into_iter().flatten();
    let by: Vec<_> = columns.flat_map(|column| column.attributes.clone()).collect();

    let rule = rule.clone();
    let scope = scope.clone().with_health_checks().extrapolating(false);
    let mut aggregate = scope.aggregate_of(by_the_minute(&minutes));
    aggregate.by_end = true;
    let grouping = aggregate.count(spans, &by);

    let read = move |groups: &Groups| {
        let mut activity = Activity::new();
        for group in groups.of(grouping) {
            let with_spans = group.intervals.iter().filter(|(_, stats)| stats.count > 0);
            let own = with_spans.map(|(interval, _)| minutes.start + interval);
            for sender in [Sender::default(), sender_of(&rule, group)] {
                activity.entry(sender).or_default().extend(own.clone());
            }
        }
        activity
    };
    scope.read(aggregate, read).await
}

/// Groups whose values read the same are one. A rule without groups always has one.
fn series_of(rule: &Rule, groups: &Groups, grouping: GroupingId, first: Minute) -> Vec<GroupSeries> {
    let mut by_name: BTreeMap<String, Vec<Group<'_>>> = BTreeMap::new();
    if rule.by.is_empty() {
        by_name.insert(String::new(), Vec::new());
    }
    for group in groups.of(grouping) {
        by_name.entry(name_of(rule, group)).or_default().push(group);
    }

    let mut all = Vec::with_capacity(by_name.len());
    for (name, parts) in by_name {
        let mut by_minute: BTreeMap<Minute, Stats> = BTreeMap::new();
        for (interval, stats) in parts.iter().flat_map(|part| part.intervals) {
            by_minute.entry(first + interval).or_default().add(stats);
        }

        let mut spellings: Vec<_> = parts.iter().map(|part| spelling_of(rule, *part)).collect();
        spellings.sort();
        spellings.dedup();

        let sender = parts.first().map(|part| sender_of(rule, *part)).unwrap_or_default();
        all.push(GroupSeries { spellings, sender, ..GroupSeries::new(rule, &name, by_minute) });
    }
    all
}

fn name_of(rule: &Rule, group: Group<'_>) -> String {
    let values = rule.by.iter().map(|column| match column.value(group) {
        Some((_, label)) => text_of(label),
        None => format!("no {}", column.name),
    });
    values.collect::<Vec<_>>().join(", ")
}

fn spelling_of(rule: &Rule, group: Group<'_>) -> Vec<Option<(usize, LabelKey)>> {
    let values = rule.by.iter().map(|column| column.value(group));
    values.map(|value| value.map(|(index, label)| (index, label.clone()))).collect()
}

/// The columns of a rule's groups that have the service and the environment.
fn sender_columns(rule: &Rule) -> [Option<&By>; 2] {
    let having = |attributes: &[Attribute]| {
        rule.by.iter().find(|column| column.attributes.iter().any(|own| attributes.contains(own)))
    };
    [having(&[Attribute::service()]), having(&ENVIRONMENT_KEYS.map(Attribute::resource))]
}

fn sender_of(rule: &Rule, group: Group<'_>) -> Sender {
    let [service, environment] =
        sender_columns(rule).map(|column| column?.value(group).map(|(_, label)| text_of(label)));
    Sender { service, environment }
}

fn text_of(label: &LabelKey) -> String {
    label.literal().plain().into_owned()
}
