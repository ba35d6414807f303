//! Finds the targets of calls that name their host only in `http.url`, as Python's instrumentation does by default.
//! URLs are too many to group by, so samples of them give the hosts, and a pattern then selects the calls of each.

use std::collections::{BTreeMap, BTreeSet};

use vivace_model::conventions::host_of;
use vivace_traceql::SeriesMerger;
use vivace_traceql::ast::Literal;

use super::targets::{EXTERNAL, Target, unnamed_calls};
use crate::QueryError;
use crate::api::common::summaries::scanner::{Scan, Scanner};
use crate::api::common::summaries::services::{Name, SERVICE};
use crate::api::common::summaries::timings::Timer;

const URL: &str = "span.http.url";
/// Samples, and the URLs that each job returns for one.
const ROUNDS_MAX: usize = 6;
const URLS_PER_JOB: u32 = 200;
const HOSTS_MAX: usize = 45;
const HOST_BYTES_MAX: usize = 253;
/// Each pipeline repeats the caller's mask, and a query may have only so many patterns.
const PIPELINES_MAX: usize = 15;

/// The hosts that leave most of their calls without a child.
pub(super) async fn targets(scanner: &Scanner) -> Result<Vec<Target>, QueryError> {
    let (mut silent, mut targets) = (Vec::new(), Vec::new());
    for hosts in hosts(scanner).await?.chunks(PIPELINES_MAX) {
        silent.extend(unanswered(scanner, hosts).await?);
    }
    // A timer has three pipelines.
    for hosts in silent.chunks(PIPELINES_MAX / 3) {
        let (mut scan, mut timers) = (Scan::default(), Vec::new());
        for host in hosts {
            let calls = scanner.spans(&format!("{{ {} }}", calls_to(host))).await?;
            timers.push((host.clone(), Timer::new(&mut scan, &calls, &[SERVICE])));
        }
        let read = move |merger: &SeriesMerger| {
            timers.into_iter().map(|(host, timer)| target(host, timer, merger)).collect::<Vec<_>>()
        };
        targets.extend(scanner.run(scan, read).await?);
    }
    Ok(targets)
}

fn target(name: String, timer: Timer, merger: &SeriesMerger) -> Target {
    let callers = timer.groups(merger, |labels| labels.first().map(Name::of));
    let (condition, calls) = (calls_to(&name), callers.values().sum());
    Target { name, kind: EXTERNAL.to_owned(), condition, calls, callers: callers.into_iter().collect() }
}

/// Each round samples the URLs of the hosts that are still unknown, until a sample is complete.
async fn hosts(scanner: &Scanner) -> Result<Vec<String>, QueryError> {
    let (mut hosts, mut has_more) = (BTreeSet::new(), true);
    for _ in 0..ROUNDS_MAX {
        let known = pattern(&hosts.iter().map(String::as_str).collect::<Vec<_>>());
        let query = format!(r#"{{ {URL} =~ "[a-z]+://.*" && {URL} !~ {known} && {} }}"#, unnamed_calls());
        let mut scan = Scan::default();
        scan.job_series_max = Some(URLS_PER_JOB);
        let urls = scan.add(&scanner.spans(&query).await?, &format!("count_over_time() by({URL})"));
        let read = move |merger: &SeriesMerger| {
            let all =
                merger.tallies(urls).filter_map(|url| Some(host_of(&url.labels.first()?.plain()).to_owned()));
            let valid = all.filter(|host| (1..=HOST_BYTES_MAX).contains(&host.len()));
            (valid.collect::<BTreeSet<_>>(), merger.is_truncated())
        };
        let ((found, is_sample), _memory) = scanner.merged(scan, read).await?.into_parts();
        hosts.extend(found);
        has_more = is_sample;
        if !has_more || hosts.len() > HOSTS_MAX {
            break;
        }
    }
    if has_more || hosts.len() > HOSTS_MAX {
        scanner.note_truncated();
    }
    Ok(hosts.into_iter().take(HOSTS_MAX).collect())
}

/// For each host: its calls without a child, less those with one.
type Balances = BTreeMap<usize, i64>;

async fn unanswered(scanner: &Scanner, hosts: &[String]) -> Result<Vec<String>, QueryError> {
    let (mut scan, count) = (Scan::default(), hosts.len());
    for host in hosts {
        let calls = scanner.spans(&format!("{{ {} }}", calls_to(host))).await?;
        scan.add(&calls, "count_over_time() by(span:childCount)");
    }
    let periods = move |merger: &SeriesMerger| {
        let mut periods: BTreeMap<u32, Balances> = BTreeMap::new();
        for host in 0..count {
            for tally in merger.tallies(host) {
                let sign = if tally.labels == [Literal::Int(0)] { 1 } else { -1 };
                for (interval, calls, _) in tally.steps {
                    *periods.entry(interval).or_default().entry(host).or_default() +=
                        sign * calls.cast_signed();
                }
            }
        }
        periods
    };
    let add = |all: &mut Balances, period: Balances| {
        period.into_iter().for_each(|(host, balance)| *all.entry(host).or_default() += balance);
    };
    let balances: Balances = scanner.run_by_periods(&scan, periods, add).await?;
    Ok(balances
        .into_iter()
        .filter(|(_, it)| *it > 0)
        .filter_map(|(host, _)| hosts.get(host).cloned())
        .collect())
}

fn calls_to(host: &str) -> String {
    format!("{URL} =~ {} && {}", pattern(&[host]), unnamed_calls())
}

/// Matches the URLs of these hosts.
fn pattern(hosts: &[&str]) -> Literal {
    let hosts = hosts.iter().map(|host| regex::escape(host)).collect::<Vec<_>>().join("|");
    Literal::Text(format!("[a-z]+://([^/?#]*@)?({hosts})(:[0-9]*)?([/?#].*)?").into())
}
