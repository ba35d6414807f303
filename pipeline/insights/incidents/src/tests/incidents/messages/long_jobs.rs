//! Jobs that run for longer than a round looks back. Each arrives when it ends. Minutes count from the first round.

use super::alerts::apply;
use super::*;

const FAILING: Range<i64> = 3..13;
const RULE: &str = "alerts:
  - name: 'Jobs fail'
    query: '{ span:request }'
    measure: 'errorRate'
    above: '50%'
    duration: '5m'
";

/// A job ends every six seconds in the minutes of `ends`. During [`FAILING`], one job in `failing_one_in` fails.
fn jobs(job_minutes: u64, ends: Range<i64>, failing_one_in: i64) -> ResourceSpans {
    let job = |number: i64| {
        let end = (NOW.0 - WATCHED * MINUTE).strict_add_signed(number * 6 * S.cast_signed());
        let has_failed = FAILING.contains(&number.div_euclid(10)) && number % failing_one_in == 0;
        Span {
            trace_id: u128::from(end).to_be_bytes().to_vec(),
            start_time_unix_nano: end - job_minutes * MINUTE,
            end_time_unix_nano: end,
            ..failing(span(1, 0, 5, vec![]), has_failed, "out of memory")
        }
    };
    of_service("video", (ends.start * 10..ends.end * 10).map(job).collect())
}

#[tokio::test]
async fn failing_jobs_are_sent_as_soon_as_short_ones_by_the_detector_and_by_a_rule_whose_preview_agrees() {
    let mut courses = Vec::new();
    for job_minutes in [0, 25, 6 * 60] {
        let mut installation =
            Installation::new(vec![jobs(job_minutes, -120..0, 1)], NOW.0 - WATCHED * MINUTE).await;
        let applied = apply(&installation.caller, RULE).await;
        assert!(!applied.to_string().contains("no recent span"), "{applied}");
        let mut watchers = [installation.watcher()];

        let mut minutes = Vec::new();
        for minute in 0..30 {
            let resource_spans = vec![jobs(job_minutes, minute..minute + 1, 1)];
            installation.caller.fixture.append(home(), &[TracesData { resource_spans }]).await;
            installation.watch(&mut watchers, 1).await;
            minutes.resize(installation.states().len(), minute);
        }

        let told = |(message, minute): (Json, i64)| json!([message["kind"], message["state"], minute]);
        let mut course: Vec<_> = installation.messages().into_iter().zip(minutes).map(told).collect();
        course.sort_by_key(Json::to_string);
        assert_eq!(course.len(), 2 * ONCE.len(), "jobs of {job_minutes} minutes: {course:?}");
        courses.push(course);

        let listed = installation.listed(30).await;
        let alert = listed.iter().find(|incident| incident["kind"] == "alert").unwrap();
        let rule = format!("q={}&measure=errorRate&above=50%25&duration=5m", encoded("{ span:request }"));
        let preview = installation.caller.get(&format!("/api/saved/alerts/preview?{rule}")).await;
        let [previewed] = list(&preview, "incidents") else { panic!("{preview}") };
        assert_eq!([&previewed["sinceMs"], &previewed["untilMs"]], [&alert["sinceMs"], &alert["untilMs"]]);

        for incident in &listed {
            let why = installation.caller.explanation_of(incident).await;
            assert!(why["summary"].as_str().unwrap().contains("out of memory"), "{job_minutes}: {why}");
        }
    }
    assert_eq!(courses[1], courses[0]);
    assert_eq!(courses[2], courses[0]);
}

#[tokio::test]
async fn an_ignored_error_mutes_failing_jobs_of_any_length() {
    for job_minutes in [0, 25] {
        let spans = vec![jobs(job_minutes, -120..FAILING.end, 3)];
        let start = NOW.0 - WATCHED * MINUTE;
        let mut installation = Installation::new(spans, start + FAILING.end as u64 * MINUTE).await;

        installation.ask("/api/metrics/errors?", HISTORY).await;
        installation.caller.ignore("out of memory").await;
        let errors = incident_of_errors(&mut installation).await;
        assert_eq!(errors["muted"], true, "{job_minutes}: {errors}");
    }
}

/// Jobs end every six seconds until now. `job` gets the number of one, counted back, and gives its seconds and error.
async fn with_jobs(job: impl Fn(u64) -> (u64, Option<&'static str>)) -> Installation {
    let job = |number: u64| {
        let (seconds, error) = job(number);
        let end = NOW.0 - number * 6 * S;
        Span {
            trace_id: u128::from(number).to_be_bytes().to_vec(),
            start_time_unix_nano: end - seconds * S,
            end_time_unix_nano: end,
            ..failing(span(1, 0, 5, vec![]), error.is_some(), error.unwrap_or_default())
        }
    };
    Installation::new(vec![of_service("video", (1..2400).map(job).collect())], NOW.0).await
}

async fn incident_of_errors(installation: &mut Installation) -> Json {
    installation.listed(15).await.into_iter().find(|incident| incident["kind"] == "errors").unwrap()
}

#[tokio::test]
async fn failures_are_explained_if_they_are_the_only_short_jobs_or_the_only_long_ones() {
    for (failed_seconds, other_seconds) in [(2, 1500), (1500, 2)] {
        let mut installation = with_jobs(|number| {
            let has_failed = number < 120 && number % 3 == 0;
            (if has_failed { failed_seconds } else { other_seconds }, has_failed.then_some("out of memory"))
        })
        .await;

        let incident = incident_of_errors(&mut installation).await;
        let why = installation.caller.explanation_of(&incident).await;
        assert!(why["summary"].as_str().unwrap().contains("out of memory"), "{failed_seconds}: {why}");
    }
}

#[tokio::test]
async fn requests_that_hang_for_minutes_are_not_in_the_baseline_of_their_explanation() {
    for hung_seconds in [120, 600] {
        let seconds = |number: u64| if number < 110 && number.is_multiple_of(5) { hung_seconds } else { 1 };
        let mut installation = with_jobs(|number| (seconds(number), None)).await;

        let listed = installation.listed(15).await;
        let why = installation.caller.explanation_of(&listed[0]).await;
        assert_eq!(why["baseline"]["meanMs"], 1000.0, "{hung_seconds}: {why}");
    }
}

#[tokio::test]
async fn short_requests_that_slow_down_are_described_and_explained_beside_long_ones() {
    let mut installation = with_jobs(|number| match number {
        60 | 170.. if number.is_multiple_of(30) => (1500, None),
        ..110 => (10, None),
        _ => (1, None),
    })
    .await;

    let incident = installation.listed(15).await.remove(0);
    assert_eq!(incident["figure"], "slower in typical requests", "{incident}");
    let why = installation.caller.explanation_of(&incident).await;
    assert!(why["window"]["meanMs"].as_f64().unwrap() <= 10_000.0, "{why}");
    assert_eq!(why["baseline"]["meanMs"], 1000.0, "{why}");
}

#[tokio::test]
async fn an_ignored_error_hides_no_outage_of_jobs_that_began_before_it() {
    let mut installation = with_jobs(|number| match number % 10 {
        0 => (3600, Some("timeout")),
        1..=3 if number < 550 => (3600, Some("out of memory")),
        _ => (3600, None),
    })
    .await;

    installation.ask("/api/metrics/errors?", HISTORY).await;
    installation.caller.ignore("timeout").await;
    assert_eq!(incident_of_errors(&mut installation).await["muted"], false);
}
