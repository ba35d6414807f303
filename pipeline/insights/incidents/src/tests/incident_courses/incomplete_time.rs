//! Time of which retention has left only the errors, or whose spans are lost, is neither judged nor a baseline.

use serde_json::json;
use vivace_ledger::{BlockMeta, EntryBody, Fingerprint, Hint, Proposal};
use vivace_model::{BlockId, Limits, Offset, OffsetRange, Overrides, TenantId, TenantLimits, UnixNanos};

use super::*;

const MINUTE: u64 = 60 * S;
const KEEP: u64 = 2 * DAY;
const EXPIRED: &str = "retention has left only some traces from before 2026-05-26T20:26:40Z";

/// Five days in which one request in fifty fails. Only those remain of the first three. `present` changes the others.
fn thinned(present: impl Fn(u64, Request) -> Option<Request>) -> Vec<ResourceSpans> {
    spans_of_system(5 * DAY, 2, |ago, turn| {
        let has_failed = (2 * ago + turn) % 50 == 0;
        let is_kept = ago < KEEP || has_failed;
        let requests = [present(ago, USUAL.failing_if(has_failed)), Some(OTHER.failing_if(has_failed))];
        requests.map(|request| request.filter(|_| is_kept))
    })
}

async fn with_retention(keep: u64, errors: u64, resource_spans: Vec<ResourceSpans>) -> Caller {
    let mut own = TenantLimits::default();
    own.retention.keep = Duration::from_mins(keep);
    own.retention.errors = Duration::from_mins(errors);

    let options = Options { limits: Limits::new(&own, Overrides::default()), ..Options::default() };
    let caller = Caller::with(options, &[TracesData { resource_spans }], TracesData::default()).await;
    Caller { range: minutes_ago(HOUR, 0), ..caller }
}

const fn minutes_ago(start: u64, end: u64) -> Range<u64> {
    NOW.0 - start * MINUTE..NOW.0 - end * MINUTE
}

async fn append(caller: &Caller, body: EntryBody) {
    let chain = caller.fixture.chain(home());
    let state = chain.load().await.unwrap();
    chain.append(&state, &Proposal::new(body, [100 + state.sequence() as u8; 16])).await.unwrap();
    caller.fixture.refresh().await;
}

/// Rewrites the only block, as a compactor with this retention would.
async fn merge_keeping(caller: &Caller, minutes: u64) {
    let input = caller.fixture.chain(home()).load().await.unwrap().live().to_vec().remove(0);
    let mut output = BlockMeta::clone(&input);
    output.id = BlockId::new(NOW, [9; 10]);
    output.level += 1;
    output.kept_minutes = Hint(minutes as u32);
    caller.fixture.store.copy(&input.path(), &output.path()).await.unwrap();

    let body =
        EntryBody::Compacted { inputs: vec![input.id], outputs: vec![output], duplicates: 0, expired: 0 };
    append(caller, body).await;
}

fn warns(answer: &Json) -> bool {
    answer["message"].as_str().is_some_and(|message| message.contains(EXPIRED))
}

#[tokio::test]
async fn kept_errors_hide_no_outage_whoever_knows_the_retention() {
    let dead = || thinned(|ago, request| (ago >= 30).then_some(request));

    let by_settings = with_retention(KEEP, 30 * DAY, dead()).await;
    let by_merge = with_retention(14 * DAY, 0, dead()).await;
    merge_keeping(&by_merge, KEEP).await;
    let by_disk_limit = with_retention(0, 0, dead()).await;
    by_disk_limit.fixture.engine.record_deletion(&TenantId::default(), UnixNanos(NOW.0 - KEEP * MINUTE));

    for caller in [by_settings, by_merge, by_disk_limit] {
        assert_eq!(urgent(&caller).await, ["shop has sent no spans"]);
    }
}

#[tokio::test]
async fn the_curve_of_an_incident_leaves_out_kept_errors() {
    let mut caller =
        with_retention(KEEP, 30 * DAY, thinned(|ago, request| (ago >= 30).then_some(request))).await;
    caller.fixture.count_spans().await;
    caller.range = minutes_ago(2 * KEEP, 0);

    let listed = caller.get("/api/incidents?").await;
    let curve = listed["incidents"][0]["curve"].as_array().unwrap();
    let third = curve.len() / 3;
    assert!(curve[..third].iter().all(Json::is_null) && curve[2 * third].is_number(), "{curve:?}");
}

#[tokio::test]
async fn kept_errors_invent_no_change_and_their_rates_say_so() {
    let mut caller = with_retention(KEEP, 30 * DAY, thinned(|_, request| Some(request))).await;
    caller.fixture.count_spans().await;

    caller.range = minutes_ago(7 * DAY, 0);
    assert_eq!(caller.get("/api/changes?").await["changes"], json!([]));
    assert_eq!(caller.get("/api/metrics/breakdown?by=name").await["rows"][0]["trends"], json!([]));

    let rate = format!("/api/metrics/query_range?step=1h&q={}", encoded("{ } | rate()"));
    for (range, is_distorted) in [(minutes_ago(4 * DAY, 3 * DAY), true), (minutes_ago(KEEP + 1, 0), false)] {
        caller.range = range;
        for route in ["/api/metrics/services?", "/api/changes?", "/api/tables/groups?by=name", &rate] {
            assert_eq!(warns(&caller.get(route).await), is_distorted, "{route}");
        }
        for route in ["/api/tables/traces?", "/api/search?", "/api/incidents?"] {
            assert!(!caller.respond(route).await.headers().contains_key("x-vivace-warning"), "{route}");
        }
    }
}

#[tokio::test]
async fn kept_errors_are_no_side_of_a_comparison() {
    let mut caller = with_retention(KEEP, 30 * DAY, thinned(|_, request| Some(request))).await;
    let against = |baseline: Range<u64>| {
        format!("/api/explain?baselineStart={}&baselineEnd={}", baseline.start, baseline.end)
    };

    let expired = caller.get(&against(minutes_ago(4 * DAY, 3 * DAY))).await;
    assert_eq!(json!([expired["verdict"], expired["findings"]]), json!(["tooFew", []]));
    assert_eq!(
        expired["summary"],
        "Nothing can be compared, because traces of the baseline have expired or are lost"
    );
    assert!(warns(&expired));

    let straddling = caller.get(&against(minutes_ago(3 * DAY, KEEP - 2 * HOUR))).await;
    assert_eq!(json!([straddling["verdict"], straddling["message"]]), json!(["unchanged", null]));
    assert!(straddling["notes"].to_string().contains("leaves out time"), "{straddling}");
    assert_eq!(straddling["baseline"]["startMs"], (NOW.0 - KEEP * MINUTE) / MILLISECOND);

    caller.range = minutes_ago(3 * DAY, KEEP - HOUR);
    let differences = format!("/api/metrics/differences?q={}", encoded("{ } | compare({ status = error })"));
    let spans = caller.get(&differences).await;
    assert_eq!(spans["selected"].as_u64().unwrap() + spans["others"].as_u64().unwrap(), 4 * HOUR);
    assert_eq!(
        caller.get("/api/metrics/peers?service=other&name=GET+/search&duration=1s").await["peers"],
        2 * HOUR
    );
}

#[tokio::test]
async fn a_default_retention_yields_to_the_longer_one_of_the_compactors() {
    let mut caller = with_retention(KEEP, 0, spans_of_system(5 * DAY, 1, |_, _| [Some(USUAL)])).await;
    caller.range = minutes_ago(4 * DAY, 0);
    assert!(warns(&caller.get("/api/metrics/services?").await));

    merge_keeping(&caller, 90 * DAY).await;
    assert!(!warns(&caller.get("/api/metrics/services?").await));
}

#[tokio::test]
async fn lost_spans_are_no_silence_and_excuse_none_on_the_next_day() {
    let lost = DAY - 2 * HOUR..DAY + 3 * HOUR;
    let resources = spans_of_system(DAY + 12 * HOUR, 4, |ago, _| {
        [(ago >= 30).then_some(USUAL), Some(OTHER)].map(|request| request.filter(|_| !lost.contains(&ago)))
    });
    let mut caller = with_retention(0, 0, resources).await;

    // The ledger dates a loss by the records around it.
    caller.fixture.append(home(), &[TracesData::default(), TracesData::default()]).await;
    let offsets = |first: u64| OffsetRange::new(Offset(first), Offset(first + 1));
    let record = |offset: u64, ago: u64| EntryBody::Ingested {
        offsets: offsets(offset),
        blocks: vec![],
        rejected: vec![],
        last: Some(Fingerprint { timestamp: UnixNanos(NOW.0 - ago * MINUTE), crc: 0 }),
    };
    for body in [record(1, lost.end), EntryBody::Lost { offsets: offsets(2) }, record(3, lost.start)] {
        append(&caller, body).await;
    }

    caller.range = minutes_ago(2 * DAY, 0);
    assert_eq!(urgent(&caller).await, ["shop has sent no spans"]);
}
