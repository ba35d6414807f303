//! Asks every route of a process, as its log names them, for what belongs to somebody else.
//! Without a credential, only [`OPEN`] answers. A tenant gets the same answers, byte for byte, whether there is another
//! one or not. All that the other one says is random: rerun a failure with `SEED=<seed>`.

mod logins;
mod process;
mod requests;

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};
use vivace_access::{Verb, new_entry};
use vivace_model::{Clock, Random, SystemClock, TenantId};

use self::process::{Answer, Process};
use self::requests::{Request, requests};

/// What anybody may ask: it tells no more than that the process is there.
const OPEN: [&str; 4] = ["/live", "/ready", "/api/login", "/grpc.health.v1.Health/Check"];
/// Nor do the views and files of the web UI.
const PAGE: [&str; 14] = [
    "/",
    "/incident",
    "/service",
    "/dependency",
    "/explain",
    "/search",
    "/checkup",
    "/compare",
    "/services",
    "/saved",
    "/status",
    "/login",
    "/trace/7",
    "/assets/licenses.txt",
];
/// What both tenants call the same, also their trace.
const SHARED: &str = "shared";
const SHARED_TRACE: u128 = 7;

/// What a tenant says.
#[derive(Clone, Debug)]
struct Words {
    tenant: TenantId,
    /// Its service, spans, attributes and their values.
    word: String,
    /// One of its traces.
    trace: u128,
}

/// The data folder of a process, and the secrets of both tenants.
struct World {
    folder: tempfile::TempDir,
    mine: String,
    other: String,
}

impl World {
    fn new(mine: &Words, other: &Words) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut file = String::new();
        let mut credential = |name: &str, words: &Words| {
            let tenants = [words.tenant.clone()];
            let (secret, entry) = new_entry(name, &tenants, &Verb::ALL, None).unwrap();
            file.push_str(&entry);
            secret
        };
        let (mine, other) = (credential("mine", mine), credential("other", other));
        std::fs::write(folder.path().join("credentials.yaml"), file).unwrap();
        Self { folder, mine, other }
    }

    fn path(&self) -> &Path {
        self.folder.path()
    }
}

/// Some traces of a tenant, `repeat` times as much text, and one that has the ids of the other tenant's.
fn traces(words: &Words, repeat: usize, start: u64) -> Value {
    let Words { word, trace, .. } = words;
    let attribute = |key: &str, value: String| json!({"key": key, "value": {"stringValue": value}});
    let span = |trace: u128, name: &str| {
        json!({
            "traceId": format!("{trace:032x}"),
            "spanId": format!("{:016x}", start % 1000 + 1),
            "name": name,
            "startTimeUnixNano": start.to_string(),
            "endTimeUnixNano": (start + 1000).to_string(),
            "attributes": [attribute(word, word.repeat(repeat)), attribute("note", word.clone())],
        })
    };
    let spans = [span(*trace, word), span(trace + 1, word), span(SHARED_TRACE, SHARED)];
    json!({"resourceSpans": [{
        "resource": {"attributes": [attribute("service.name", word.clone())]},
        "scopeSpans": [{"spans": spans}],
    }]})
}

/// A process with half of its data in blocks and half in the log. With `repeat`, the other tenant is there, too.
async fn filled(world: &World, mine: &Words, other: &Words, repeat: Option<usize>, now: u64) -> Process {
    let send = async |process: &Process, start: u64| {
        if let Some(repeat) = repeat {
            process.send(&world.other, &traces(other, repeat, start)).await;
        }
        process.send(&world.mine, &traces(mine, 1, start)).await;
    };
    let first = Process::start(world.path()).await;
    send(&first, now - 60_000_000_000).await;
    // It stores in blocks what is in the log.
    first.stop().await;
    let process = Process::start(world.path()).await;
    send(&process, now - 50_000_000_001).await;
    if repeat.is_some() {
        let limits = json!({"cost_attribution": {"dimensions": {&other.word: ""}}});
        process.change_limits(&world.other, &limits).await;
    }
    process
}

/// What each request gets without a credential, with that of the first tenant, and with that of the other one.
async fn answers(
    world: &World,
    process: &Process,
    requests: &[(String, Request)],
) -> BTreeMap<String, [Answer; 3]> {
    let mut answers = BTreeMap::new();
    for (port, request) in requests {
        let name = format!("{port} {request:?}");
        let anonymous = process.ask(port, request, None).await;
        let is_open =
            [&OPEN[..], &PAGE].concat().contains(&request.path.as_str()) && request.parameters.is_empty();
        // Jaeger's client for Java asks there how to sample.
        let is_open = is_open && !(port == "jaeger_sampling" && request.path == "/");
        assert_eq!(anonymous.is_refused(), !is_open, "{name} without a credential: {anonymous:?}");
        let mine = process.ask(port, request, Some(&world.mine)).await;
        assert_ne!(mine.status, 400, "{name}: give its route a right example ({mine:?})");
        let other = process.ask(port, request, Some(&world.other)).await;
        answers.insert(name, [anonymous, mine, other]);
    }
    answers
}

#[tokio::test]
async fn no_route_tells_of_others() {
    // Each request and each wait has a limit. One for all thousands of requests would depend on the machine's load.
    Box::pin(check()).await;
}

async fn check() {
    let seed = std::env::var("SEED").ok().map(|seed| seed.parse().unwrap());
    let seed = seed.unwrap_or_else(|| u64::from_be_bytes(Random::from_system().bytes()));
    let random = Random::seeded(seed);
    let number = || u128::from_be_bytes(random.bytes());
    let mine = Words { tenant: "mine".parse().unwrap(), word: "myword".into(), trace: 1 << 64 };
    let other = Words {
        tenant: format!("t{:032x}", number()).parse().unwrap(),
        word: format!("w{:032x}", number()),
        trace: number() >> 1,
    };
    let repeat = 1 + usize::from(random.bytes::<1>()[0]);
    let now = SystemClock.now().0;

    let (alone, beside) = (World::new(&mine, &other), World::new(&mine, &other));
    let process = filled(&alone, &mine, &other, None, now).await;
    let routes = process.routes();
    assert!(routes["admin"].contains("/status/metrics-generator"), "those of stages are missing: {routes:?}");
    let requests = requests(&routes, [&mine, &other], now);
    let expected = answers(&alone, &process, &requests).await;
    drop(process);
    let process = filled(&beside, &mine, &other, Some(repeat), now).await;
    let found = answers(&beside, &process, &requests).await;

    let mut with_words = [0, 0];
    for (request, [anonymous, own, others]) in &found {
        let [expected_anonymous, expected_own, _] = &expected[request];
        assert_eq!(anonymous, expected_anonymous, "{request} without a credential, SEED={seed}");
        assert_eq!(own, expected_own, "{request}, SEED={seed}");
        for word in [other.tenant.as_str(), &other.word, &format!("{:x}", other.trace)] {
            let leaks = !request.contains(word) && own.text.contains(word);
            assert!(!leaks, "{request} leaks {word}: {own:?}, SEED={seed}");
        }
        with_words[0] += usize::from(own.text.contains(&mine.word));
        with_words[1] += usize::from(others.text.contains(&other.word));
    }
    assert!(
        with_words.iter().all(|answers| *answers >= 20),
        "few answers have what was sent: {with_words:?}"
    );
}
