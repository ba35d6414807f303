//! Files in, limits out; and what happens to limits when a source changes or breaks.

use std::fs;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use serde_json::Value;
use serde_json::json;
use tower::ServiceExt;
use vivace_model::{ByteSize, Key, PolicyValue, Processor, TenantId};

use super::*;

fn settings(variables: &[(&str, &str)]) -> Settings {
    let variables = variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
    Settings::load(Environment::new(variables)).unwrap().0
}

fn problem(file: &str) -> String {
    OverridesFile::parse(file).unwrap_err()
}

#[test]
fn files_of_tempo_are_read() {
    let file = r#"
overrides:
  "*":
    ingestion: { rate_limit_bytes: 30e6, burst_size_bytes: 30000000, max_global_traces_per_user: 0 }
  small:
    ingestion:
      rate_strategy: global
      rate_limit_bytes: 1000000
      tenant_shard_size: 3
    global: { max_bytes_per_trace: 5000000 }
    read: { max_search_duration: 48h, span_pruning_enabled: true }
    compaction: { block_retention: 336h0m0s, compaction_window: 1h }
    forwarders: [other]
    cost_attribution: { max_cardinality: 100, dimensions: { resource.team: team, service.name: } }
    metrics_generator:
      ring_size: 2
      processors: [service-graphs, span-metrics, local-blocks]
      remote_write_headers: { X-Scope-OrgID: 17 }
      processor:
        span_metrics: { dimensions: [http.route], enable_target_info: true }
        service_graphs: { workers: 10 }
    storage: { parquet_dedicated_columns: [] }
  empty:
    read:
"#;
    let OverridesFile { overrides, unused, .. } = OverridesFile::parse(file).unwrap();
    let expected = [
        "compaction.compaction_window",
        "forwarders",
        "ingestion.max_global_traces_per_user",
        "ingestion.tenant_shard_size",
        "metrics_generator.processor.service_graphs.workers",
        "metrics_generator.processors: local-blocks",
        "metrics_generator.ring_size",
        "read.span_pruning_enabled",
        "storage",
    ];
    assert_eq!(unused.iter().map(String::as_str).collect::<Vec<_>>(), expected);
    let limits = Limits::new(&defaults(&settings(&[])), overrides);
    let [small, empty, other] = ["small", "empty", "other"].map(|name| limits.of(&name.parse().unwrap()));
    assert_eq!(small.ingestion.bytes_rate, ByteSize(1_000_000));
    assert_eq!(small.ingestion.trace_bytes_max, ByteSize(5_000_000));
    assert_eq!(small.queries.search_range_max, Duration::from_secs(48 * 3600));
    assert_eq!(small.retention.keep, Duration::from_secs(14 * 24 * 3600));
    assert_eq!(small.cost_attribution.dimensions["resource.team"].as_deref(), Some("team"));
    assert_eq!(small.cost_attribution.dimensions["service.name"], None);
    assert_eq!(small.remote_write_headers["X-Scope-OrgID"].reveal(), "17");
    assert!(small.metrics_generator.processor.span_metrics.enable_target_info);
    assert_eq!(other.ingestion.bytes_rate, ByteSize(30_000_000));
    assert_eq!(empty.ingestion.bytes_rate, ByteSize(0), "the star is for tenants without an entry");
}

fn limits_of(file: &str) -> Limits {
    Limits::new(&defaults(&settings(&[])), OverridesFile::parse(file).unwrap().overrides)
}

#[test]
fn what_tempo_writes_for_no_value_is_the_default() {
    let limits = limits_of(
        r#"
defaults: { metrics_generator: { collection_interval: 1m } }
overrides:
  a:
    metrics_generator:
      collection_interval: 0s
      trace_id_label_name: ""
      span_name_sanitization: ""
      generate_native_histograms: ""
      native_histogram_bucket_factor: 0
      processor: { host_info: { metric_name: "" } }
"#,
    );
    let [own, other] = ["a", "b"].map(|name| &limits.of(&name.parse().unwrap()).metrics_generator);
    assert_eq!(own, other);
    assert_eq!(own.collection_interval, Duration::from_secs(60));
}

#[test]
fn a_long_number_may_stand_for_a_string() {
    let file = "overrides: { shop: { metrics_generator: { remote_write_headers: { X-Id: 123456789012345678901234 } } } }";
    let limits = limits_of(file);
    let shop = limits.of(&"shop".parse().unwrap());
    assert_eq!(shop.remote_write_headers["X-Id"].reveal(), "123456789012345678901234");
}

#[test]
fn a_long_number_in_a_filter_policy_is_a_string() {
    let attribute = "{ key: span.id, value: 123456789012345678901234 }";
    let policy = format!("{{ exclude: {{ match_type: strict, attributes: [{attribute}] }} }}");
    let processor = format!("{{ span_metrics: {{ filter_policies: [{policy}] }} }}");
    let limits =
        limits_of(&format!("overrides: {{ shop: {{ metrics_generator: {{ processor: {processor} }} }} }}"));

    let shop = limits.of(&"shop".parse().unwrap());
    let excluded = shop.metrics_generator.processor.span_metrics.filter_policies[0].exclude.as_ref().unwrap();
    assert_eq!(excluded.attributes[0].value, PolicyValue::Text("123456789012345678901234".into()));
}

#[test]
fn nothing_expires_while_compaction_is_disabled() {
    let limits = limits_of(
        "overrides:
  held: { compaction: { compaction_disabled: true, block_retention: 1h } }
  other: { compaction: { compaction_disabled: false, block_retention: 1h } }",
    );
    let keep = |name: &str| limits.of(&name.parse().unwrap()).retention.keep.as_secs();
    assert_eq!(["held", "other"].map(keep), [0, 3600]);
}

#[test]
fn a_block_retention_of_zero_keeps_traces_and_is_pointed_out() {
    let file = "overrides: {a: {compaction: {block_retention: 0s}}, b: {retention: {keep: 0s}}}";
    assert_eq!(limits_of(file).of(&"a".parse().unwrap()).retention.keep, Duration::ZERO);
    let warning = OverridesFile::parse(file).unwrap().zero_retention().unwrap();
    assert!(warning.starts_with("a: a `compaction.block_retention` of 0 keeps traces for ever"), "{warning}");
    assert_eq!(
        OverridesFile::parse("overrides: {b: {retention: {keep: 0s}}}").unwrap().zero_retention(),
        None
    );
}

#[test]
fn an_emptied_file_is_broken() {
    for file in ["", "# nobody\n"] {
        assert!(problem(file).contains("empty"), "{}", problem(file));
    }
    assert!(OverridesFile::parse("overrides: {}").unwrap().overrides.tenants.is_empty());
}

#[test]
fn older_files_are_read() {
    let file = r#"
defaults: { shard_size: 4 }
tenants:
  small-shop:
    shard_size: 2
    retention:
      keep: 72h
      errors: 30d
      slow: { min: 2s, keep: 7d }
      matching: { query: '{ span.http.route = "/pay" }', keep: 90d }
"#;
    let OverridesFile { overrides, unused, .. } = OverridesFile::parse(file).unwrap();
    assert!(unused.is_empty());
    let limits = Limits::new(&defaults(&settings(&[])), overrides);
    let small = limits.of(&"small-shop".parse().unwrap());
    assert_eq!((small.shard_size, small.retention.keep), (2, Duration::from_secs(72 * 3600)));
    assert_eq!(small.retention.matching.as_ref().unwrap().keep, Duration::from_secs(90 * 24 * 3600));
    assert_eq!(limits.of(&TenantId::default()).shard_size, 4);
}

/// For each key and group, its type and a file that sets it to `VALUE`.
fn templates(outer: &str, keys: &[Key]) -> Vec<(&'static str, String)> {
    let mut all = Vec::new();
    for key in keys {
        let template = outer.replace("VALUE", &format!("{{ {}: VALUE }}", key.name));
        all.extend(templates(&template, key.keys));
        all.push((key.value, template));
    }
    all
}

#[test]
fn every_count_and_size_may_have_an_exponent() {
    let mut counts = templates("defaults: VALUE", TenantOverrides::KEYS);
    counts.retain(|(value, _)| value.starts_with(['u', 'i']) || *value == "ByteSize");
    assert!(counts.len() > 10);

    for (_, template) in counts {
        let read = |value: &str| OverridesFile::parse(&template.replace("VALUE", value));
        for value in ["1e+02", "1.0E2", "'100'"] {
            assert_eq!(read(value), Ok(read("100").unwrap()), "{value} in {template}");
        }
        for value in ["1.5", "-1e2", "1e30"] {
            assert!(read(value).is_err(), "{value} in {template}");
        }
    }
}

#[test]
fn every_empty_key_and_section_is_not_set() {
    for (_, template) in templates("defaults: VALUE", TenantOverrides::KEYS) {
        for value in ["", "null"] {
            let file = template.replace("VALUE", value);
            assert_eq!(OverridesFile::parse(&file), Ok(OverridesFile::default()), "{file}");
        }
    }
    OverridesFile::parse("defaults: {compaction: {block_retention: }, retention: {keep: 2h}}").unwrap();
}

#[test]
fn problems_name_what_was_meant() {
    for (file, text) in [
        (
            "overrides: {a: {ingestion: {rate_limit_byte: 1}}}",
            "a: unknown key `ingestion.rate_limit_byte`, did you mean `ingestion.rate_limit_bytes`?",
        ),
        ("defaults: {ingestions: {}}", "defaults: unknown key `ingestions`, did you mean `ingestion`?"),
        ("overrides: {a: {nonsense: 1}}", "unknown key `nonsense`, docs/reference/limits.md has all keys"),
        ("overrides: {a: {block_retention: 1h}}", "flat format: its place is `compaction.block_retention`"),
        ("overrides: {a: {max_bytes_per_trace: 1}}", "its place is `global.max_bytes_per_trace`"),
        ("overrides: {a: {max_traces_per_user: 1}}", "its place is `ingestion.max_traces_per_user`"),
        (
            "defaults: {metrics_generator_processor_span_metrics_dimensions: []}",
            "its place is `metrics_generator.processor.span_metrics.dimensions`",
        ),
        (
            "defaults: {metrics_generator: {processors: span-metrics}}",
            "`metrics_generator.processors` must be a list",
        ),
        ("overrides: {block_retention: 1h}", "no tenant: its place is `defaults.compaction.block_retention`"),
        ("overrides: {per_tenant_override_config: /a.yaml}", "no tenant: copy the tenants of that file"),
        ("tenant: {a: {}}", "unknown key `tenant`, expected `overrides` or `defaults`"),
        (
            "overrides: {a: {metrics_generator: {processor: {span_metric: {}}}}}",
            "did you mean `metrics_generator.processor.span_metrics`?",
        ),
        ("overrides: {a: {compaction: {block_retention: 1h}, retention: {keep: 2h}}}", "set one of them"),
        ("overrides: {a: {retention: {matching: {query: '{ nonsense', keep: 1h}}}}", "a: retention: "),
        ("overrides: {a: {metrics_generator: {collection_interval: 1h}}}", "a: metrics_generator: "),
        ("overrides: {a: {ingestion: {rate_limit_bytes: many}}}", "expected a number of bytes"),
        ("defaults:\n retention:\n  matching:\n   query:\n   keep: 1h", "a value is missing at line 4"),
        ("overrides: {a: {}, b: {}, a: {}}", "duplicate key `a`"),
    ] {
        assert!(problem(file).contains(text), "{file}: {}", problem(file));
    }
    let secret =
        "overrides: {a: {metrics_generator: {remote_write_headers: {token: hunter2}, processors: 7}}}";
    assert!(!problem(secret).contains("hunter2"));
}

#[test]
fn settings_are_the_defaults() {
    let own = defaults(&settings(&[
        ("VIVACE_LIMITS_INGESTION_BYTES_RATE", "5MB"),
        ("VIVACE_LIMITS_QUERIES_CONCURRENT_MAX", "3"),
        ("VIVACE_COMPACTOR_RETENTION", "2days"),
    ]));
    assert_eq!((own.ingestion.bytes_rate, own.queries.concurrent_max), (ByteSize(5_000_000), 3));
    assert_eq!(own.retention.keep, Duration::from_secs(2 * 24 * 3600));
}

#[tokio::test]
async fn a_broken_file_leaves_the_limits_as_they_are() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("overrides.yaml");
    fs::write(&path, "overrides: {a: {shard_size: 1}}").unwrap();
    let mut settings = settings(&[]);
    settings.process.overrides_file.clone_from(&path);
    let (sources, readiness) =
        (LimitSources::open(&settings, Arc::new(InMemory::new())).unwrap(), Readiness::default());
    sources.register(&mut Registry::default(), &readiness);
    let size = || sources.limits().current().of(&"a".parse().unwrap()).shard_size;
    assert_eq!(size(), 1);
    fs::write(&path, "overrides: {a: {shard_sizes: 2}}").unwrap();
    sources.look().await;
    let check = readiness.report().checks.remove(0);
    assert_eq!((size(), check.ready, check.required), (1, false, false));
    assert!(check.detail.unwrap().contains("did you mean `shard_size`?"));
    assert!(
        LimitSources::open(&settings, Arc::new(InMemory::new())).is_err(),
        "a process does not start with it"
    );
    fs::write(&path, "overrides: {a: {shard_size: 2}}").unwrap();
    sources.look().await;
    assert_eq!((size(), readiness.report().checks[0].ready), (2, true));
}

/// A process with the API, and one that only follows.
struct Fixture {
    routers: [Router; 2],
    follower: LimitSources,
}

impl Fixture {
    fn new() -> Self {
        let settings = settings(&[
            ("VIVACE_MULTITENANCY_ENABLED", "true"),
            ("VIVACE_ACCESS_TENANT_HEADER_TRUSTED", "true"),
            ("VIVACE_QUERY_FRONTEND_HTTP_API_PREFIX", "/tempo"),
        ]);
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let open = || LimitSources::open(&settings, Arc::clone(&store)).unwrap();
        Self { routers: [(); 2].map(|()| routes(&settings, Arc::new(open())).into()), follower: open() }
    }

    /// Status, ETag and JSON of an answer to tenant `a`.
    async fn ask(
        &self,
        process: usize,
        method: &str,
        tag: Option<&str>,
        body: Value,
    ) -> (u16, String, Value) {
        let query = if body.is_string() { body.as_str().unwrap() } else { "" };
        let mut request = Request::builder().method(method).uri(format!("/tempo/api/overrides{query}"));
        request = request.header(TenantId::HEADER, "a");
        if let Some(tag) = tag {
            request = request.header("If-Match", tag);
        }
        let request = request.body(Body::from(body.to_string())).unwrap();
        let response = self.routers[process].clone().oneshot(request).await.unwrap();
        let tag = response.headers().get("ETag").map(|tag| tag.to_str().unwrap().to_owned());
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        (status, tag.unwrap_or_default(), serde_json::from_slice(&body).unwrap_or_default())
    }
}

fn processors(names: &[&str]) -> Value {
    json!({"metrics_generator": {"processors": names}})
}

#[tokio::test]
async fn of_two_writers_the_second_must_read_again() {
    let fixture = Fixture::new();
    let ask = |process, method, tag, body| fixture.ask(process, method, tag, body);
    assert_eq!(ask(0, "GET", None, Value::Null).await.0, 404);
    assert_eq!(ask(0, "POST", None, processors(&[])).await.0, 428);
    let (status, first, body) = ask(0, "POST", Some("0"), processors(&[])).await;
    assert_eq!((status, first.as_str(), body), (200, "\"1\"", processors(&[])));
    assert_eq!(
        ask(1, "POST", Some("0"), processors(&["host-info"])).await.0,
        412,
        "the other process knows none"
    );
    assert_eq!(ask(1, "GET", None, Value::Null).await, (200, first.clone(), processors(&[])));
    let (status, second, _) = ask(1, "POST", Some(&first), processors(&["host-info"])).await;
    assert_eq!(status, 200);
    assert_eq!(ask(0, "POST", Some(&first), processors(&[])).await.0, 412);
    assert_eq!(ask(0, "PATCH", Some(&first), processors(&[])).await.0, 412);
    assert_eq!(ask(0, "DELETE", Some(&first), Value::Null).await.0, 412);
    assert_eq!(ask(0, "DELETE", None, Value::Null).await.0, 428);
    assert_eq!(ask(0, "DELETE", Some(&second), Value::Null).await.0, 200);
    assert_eq!(ask(0, "DELETE", Some("0"), Value::Null).await.0, 404);
    assert_eq!(ask(1, "GET", None, Value::Null).await.0, 404);
    assert_eq!(
        ask(1, "POST", Some(&second), processors(&[])).await.0,
        412,
        "an old ETag never matches again"
    );
}

#[tokio::test]
async fn what_users_set_is_in_force_everywhere_for_their_tenant() {
    let fixture = Fixture::new();
    let (status, _, body) = fixture.ask(0, "PATCH", None, processors(&["host-info"])).await;
    assert_eq!((status, body), (200, processors(&["host-info"])));
    let (_, _, merged) = fixture.ask(1, "GET", None, json!("?scope=merged")).await;
    assert_eq!(merged["metrics_generator"]["processors"], json!(["host-info"]));
    assert!(merged["metrics_generator"]["processor"]["host_info"]["host_identifies"].is_array());
    fixture.follower.look().await;
    let limits = fixture.follower.limits().current();
    let makes_hosts =
        |tenant: &str| limits.of(&tenant.parse().unwrap()).metrics_generator.makes(Processor::HostInfo);
    assert_eq!(["a", "b"].map(makes_hosts), [true, false]);
    assert_eq!(fixture.ask(0, "PATCH", None, json!({"ingestion": {}})).await.0, 400);
    let large = json!({"cost_attribution": {"dimensions": {"a": "b".repeat(100_000)}}});
    assert_eq!(fixture.ask(0, "PATCH", None, large).await.0, 413);
}

#[tokio::test]
async fn damaged_overrides_do_not_pass_for_none() {
    let store = Arc::new(InMemory::new());
    store.put(&"overrides/00000000000000000001.json".into(), "{\"tenants".into()).await.unwrap();
    let settings = settings(&[]);
    let sources = LimitSources::open(&settings, store).unwrap();
    let router: Router = routes(&settings, Arc::new(sources)).into();

    let request = Request::get("/api/overrides").body(Body::empty()).unwrap();
    assert_eq!(router.oneshot(request).await.unwrap().status(), 503);
}

#[test]
fn a_check_says_what_it_understood_but_no_secret() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "
defaults: { retention: { keep: 5m } }
tenants:
  shop:
    ingestion: { rate_limit_bytes: 5m }
    metrics_generator: { remote_write_headers: { authorization: secret } }
";
    fs::write(&file, text).unwrap();
    let understood = "defaults: retention.keep = 5m\ntenant shop: ingestion.rate_limit_bytes = 5MB\n";
    let expected = format!("{understood}{} is valid, with 1 tenant\n", file.path().display());
    let with_tenants = ["VIVACE_MULTITENANCY_ENABLED", "VIVACE_ACCESS_TENANT_HEADER_TRUSTED"]
        .map(|name| (name.to_owned(), "true".to_owned()));
    assert_eq!(check_file_in(file.path(), Environment::new(with_tenants)).unwrap(), expected);

    let without_tenants = check_file_in(file.path(), Environment::new([])).unwrap();
    assert!(without_tenants.contains("warning: the overrides of shop apply to nobody"), "{without_tenants}");
    assert!(without_tenants.ends_with("with 1 tenant and 1 warning\n"), "{without_tenants}");
}

#[test]
fn limits_that_apply_to_nobody_are_pointed_out() {
    let month = defaults(&settings(&[("VIVACE_COMPACTOR_RETENTION", "30d")]));
    for (file, has_tenants, expected) in [
        ("overrides: {a: {}, b: {}}", false, "of a, b apply to nobody"),
        ("overrides: {a: {}, b: {}}", true, ""),
        ("overrides: {'*': {shard_size: 2}}", false, ""),
        ("overrides: {defaults: {shard_size: 1}}", false, ""),
        ("overrides: {single-tenant: {}, '*': {shard_size: 2}}", false, "of * apply to nobody"),
        ("overrides: {team-*: {}}", true, "of team-* apply only to a tenant of exactly that name"),
        ("{defaults: {shard_size: 1}, overrides: {defaults: {}}}", true, "of defaults apply only"),
        (
            "overrides: {single-tenant: {retention: {keep: 7d}}}",
            false,
            "replaces VIVACE_COMPACTOR_RETENTION ",
        ),
        ("overrides: {single-tenant: {retention: {keep: 7d}}}", true, ""),
        ("defaults: {retention: {errors: 3m}}", true, "errors (3m) has no effect"),
        ("{defaults: {retention: {errors: 60d}}, tenants: {a: {retention: {keep: 0s}}}}", true, ""),
        ("overrides: {defaults: {compaction: {block_retention: 1h}}, a: {}}", true, "of a is the 1h"),
    ] {
        let warnings = OverridesFile::parse(file).unwrap().warnings(&month, has_tenants).join("\n");
        assert!(warnings.contains(expected), "{file}: {warnings}");
        assert_eq!(warnings.is_empty(), expected.is_empty(), "{file}: {warnings}");
    }
}

#[tokio::test]
async fn status_pages_show_the_limits_in_force_but_no_secret() {
    let file =
        "overrides: { a: { shard_size: 3, metrics_generator: { remote_write_headers: { Key: hush } } } }";
    let pages = status_pages(Watched::fixed(limits_of(file)));
    for (page, status, part) in [
        ("overrides", 200, r#"{"tenants":["a"]}"#),
        ("overrides/a", 200, r#""shard_size":3"#),
        ("overrides/b", 200, r#""shard_size":0"#),
        ("overrides/a%20b", 400, "tenant"),
        ("runtime_config", 200, r#""defaults":{"#),
        ("runtime_config?mode=diff", 200, r#"{"overrides":{"a":{"shard_size":3}}}"#),
        ("runtime_config?mode=all", 400, "mode must be"),
    ] {
        let request = Request::get(format!("/status/{page}")).body(Body::empty()).unwrap();
        let (head, body) = pages.clone().oneshot(request).await.unwrap().into_parts();
        let text = String::from_utf8(to_bytes(body, 1 << 20).await.unwrap().into()).unwrap();
        assert!(head.status == status && text.contains(part) && !text.contains("hush"), "{page}: {text}");
    }
}

#[test]
fn ten_thousand_tenants_may_share_an_anchor() {
    for processors in ["span-metrics", "span-metrics, local-blocks"] {
        let first = format!("t0: &base {{shard_size: 2, metrics_generator: {{processors: [{processors}]}}}}");
        let others = (1..=10_001).map(|number| format!("  t{number}: {{<<: *base, shard_size: 3}}\n"));
        let file = format!("overrides:\n  {first}\n{}", others.collect::<String>());

        assert_eq!(OverridesFile::parse(&file).unwrap().overrides.tenants.len(), 10_002);
    }
}
