//! Generates `docs/reference/settings.md`, `docs/reference/metrics.md`, `docs/reference/conventions.md`,
//! `docs/reference/openapi.json` and the keys in `docs/reference/limits.md` from the code, and checks them.
//! Owns: these pages below their mark. `make pages` writes them, and the tests here compare them.
//! Does not own: what is above the mark, and the type and labels of a metric with labels, which nobody can read from a
//! registry while it has no values: those are written into the list by hand, and kept.

mod conventions;
mod frameworks;
mod tenants;

use std::collections::BTreeMap;
use std::fmt::Write;

use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use tokio_util::sync::CancellationToken;
use vivace_access::Access;
use vivace_memory::MemoryCollector;
use vivace_model::Limits;
use vivace_runtime::{
    ConnectionMetrics, Dependency, Environment, LogWriter, Readiness, Setting, Tls, Watched, new_registry,
};

use crate::freed_pages::FreedPages;
use crate::memory;
use crate::own_traces::OwnTracesConfig;
use crate::settings::Settings;
use crate::settings::sections::{Part, parts};
use crate::stages::STAGES;
use crate::tls::TlsConfig;
use crate::version::BUILD;

const SETTINGS_PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/settings.md");
const METRICS_PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md");
const OPENAPI_DOCUMENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/openapi.json");
const MARK: &str = "<!-- table -->\n";
/// Placeholder for a type and labels that must be written by hand.
const UNKNOWN: &str = "?";
/// The headings of the page of metrics, each with how its names begin. The first match counts.
const METRIC_GROUPS: [(&str, &[&str]); 9] = [
    ("Distributor", &["vivace_distributor_"]),
    ("Ingester", &["vivace_ingester_"]),
    ("Querier and query-frontend", &["vivace_incidents_", "vivace_querier_", "vivace_query_"]),
    ("Compactor", &["vivace_compactor_"]),
    ("Metrics-generator", &["vivace_metrics_generator_"]),
    ("Prober", &["vivace_probe_"]),
    ("Logs and topics", &["vivace_log_", "vivace_topic_"]),
    ("Storage", &["vivace_block_", "vivace_cache_", "vivace_disk_", "vivace_ledger_", "vivace_store_"]),
    ("Process", &[""]),
];

/// Compares what is below the mark of a page, or writes it.
fn check(page: &str, render: impl FnOnce(&str) -> String) {
    let text = std::fs::read_to_string(page).unwrap();
    let (head, known) = text.split_once(MARK).unwrap();
    let rendered = render(known);
    if std::env::var_os("VIVACE_TEST_WRITE_PAGES").is_some() {
        std::fs::write(page, format!("{head}{MARK}{rendered}")).unwrap();
    } else {
        assert_eq!(known, rendered, "{page} is out of date: run `make pages`");
    }
}

#[test]
fn the_openapi_document_is_up_to_date() {
    let document = vivace_query_frontend::openapi::document(&crate::openapi::operations(), "");

    if std::env::var_os("VIVACE_TEST_WRITE_PAGES").is_some() {
        std::fs::write(OPENAPI_DOCUMENT, document).unwrap();
    } else {
        let is_current = std::fs::read_to_string(OPENAPI_DOCUMENT).unwrap() == document;
        assert!(is_current, "{OPENAPI_DOCUMENT} is out of date: run `make pages`");
    }
}

#[test]
fn the_page_of_settings_is_up_to_date() {
    let (_, settings) = Settings::load(Environment::new(Vec::new())).unwrap();
    let mut page = String::new();
    for Part { title, introduction, sections } in parts(&settings) {
        write!(page, "\n## {title}\n\n{introduction}\n").unwrap();
        for (heading, section) in sections {
            write!(page, "\n### {heading}\n\n").unwrap();
            for Setting { variable, default, unit, meaning, .. } in section {
                let names_unit = format!("{variable} {meaning}").to_lowercase().contains(unit);
                let unit = if names_unit { String::new() } else { format!(" ({unit})") };
                writeln!(page, "- `{variable}={default}`{unit}: {meaning}").unwrap();
            }
        }
    }
    check(SETTINGS_PAGE, |_| page);
}

/// One metric, without what its type puts behind its name.
#[derive(Debug, Default)]
struct Registered {
    help: String,
    /// Empty for a metric with labels that has no values yet.
    kind: String,
}

/// The metrics of a registry by their names.
fn registered(registry: &Registry) -> BTreeMap<String, Registered> {
    let mut metrics = BTreeMap::<String, Registered>::new();
    let mut exposed = String::new();
    text::encode(&mut exposed, registry).unwrap();
    for line in exposed.lines() {
        if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' ')) {
            metrics.entry(name.into()).or_default().help = help.trim_end_matches('.').into();
        } else if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' '))
        {
            metrics.entry(name.into()).or_default().kind = kind.into();
        }
    }
    // The text leaves out metrics without values. Only the form for debugging has them all.
    for (name, help) in described(&format!("{registry:?}")) {
        metrics.entry(name).or_insert(Registered { help, kind: String::new() });
    }
    metrics
}

/// Names and help texts in the debugging form of a registry.
fn described(debug: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    // A registry names its own metrics before those of registries in it, so the last prefix seen is the right one.
    for registry in debug.split("Registry { prefix: ").skip(1) {
        let prefix = registry.strip_prefix("Some(Prefix(\"").and_then(|rest| rest.split_once('"'));
        let prefix = prefix.map_or(String::new(), |(prefix, _)| format!("{prefix}_"));
        for descriptor in registry.split("Descriptor { name: \"").skip(1) {
            let (name, rest) = descriptor.split_once("\", help: \"").unwrap();
            let (help, rest) = rest.split_once("\", unit: ").unwrap();
            let unit = if rest.starts_with("Some(Seconds)") { "_seconds" } else { "" };
            let help = help.replace("\\\"", "\"");
            found.push((format!("{prefix}{name}{unit}"), help.trim_end_matches('.').into()));
        }
    }
    found
}

/// Everything that a process with all stages registers, and the prober.
fn all_metrics() -> BTreeMap<String, Registered> {
    let (settings, _) = Settings::load(Environment::new(Vec::new())).unwrap();
    let (_, governor) = memory::share_out(settings, STAGES);
    let shared = new_registry(&BUILD);
    let _freed = FreedPages::new(&governor, &shared);
    let mut registry = shared.lock();
    registry.register_collector(Box::new(MemoryCollector::new(governor, memory::allocator_stats)));
    LogWriter::stderr().0.register(&mut registry);
    for name in ["vivace_overrides", "vivace_user_overrides"] {
        Watched::fixed(Limits::default()).register(&mut registry, name);
    }
    Tls::default().register(&mut registry);
    Access::default().register(&mut registry);
    let readiness = Readiness::new(CancellationToken::new());
    let traced = OwnTracesConfig { endpoint: "http://localhost:4317".into(), ..OwnTracesConfig::default() };
    let own_traces = traced.prepare(None, String::new(), &TlsConfig::default());
    own_traces.unwrap().register(&mut registry);
    let [store, ..] = ["store", "log", "own_traces", "identity_provider"]
        .map(|metric| Dependency::new(metric, metric, readiness.dependency(metric), &mut registry));
    let _pipeline = (
        ConnectionMetrics::new(&mut registry),
        vivace_log::Metrics::new(&mut registry),
        crate::monitored_log::TrafficMetrics::new(&mut registry),
        crate::topics::TopicMetrics::new(&mut registry),
        crate::last_backup::BackupMetrics::new(&mut registry),
        vivace_ledger::Metrics::new(&mut registry),
        vivace_block::Metrics::new(&mut registry),
        vivace_disk::Metrics::new(&mut registry),
        vivace_storage::StoreHealth::new(&store, &mut registry),
        vivace_storage::StoreRequests::new(&mut registry),
    );
    for stage in STAGES {
        (stage.register_metrics)(&mut registry);
    }
    let _prober = vivace_probe::Metrics::new(&mut registry);
    registered(&registry)
}

/// The name as Prometheus shows it.
fn exposed_name(name: &str, kind: &str) -> String {
    match kind {
        "counter" => format!("{name}_total"),
        "info" => format!("{name}_info"),
        _ => name.to_owned(),
    }
}

/// The type and the labels that the page gives each metric, by the name that it shows.
fn written(page: &str) -> BTreeMap<&str, (&str, &str)> {
    let items =
        page.lines().filter_map(|line| line.strip_prefix("- `")?.split_once("):")?.0.split_once("` ("));
    items.map(|(name, form)| (name, form.split_once(" by ").unwrap_or((form, "")))).collect()
}

#[test]
fn the_page_of_metrics_is_up_to_date() {
    let metrics = all_metrics();
    check(METRICS_PAGE, |known| {
        let known = written(known);
        let mut groups = METRIC_GROUPS.map(|(heading, _)| format!("\n## {heading}\n\n"));
        for (name, Registered { help, kind }) in &metrics {
            let kinds = ["counter", "gauge", "histogram", "info"];
            let item = kinds.iter().find_map(|kind| known.get(exposed_name(name, kind).as_str()));
            let (known_kind, labels) = item.copied().unwrap_or((UNKNOWN, ""));
            let kind = if kind.is_empty() { known_kind } else { kind.as_str() };
            assert_ne!(
                kind, UNKNOWN,
                "add a line for {name} to the page: - `NAME` (TYPE by `LABEL`, `LABEL`):"
            );
            let by = if labels.is_empty() { "" } else { " by " };
            let group =
                METRIC_GROUPS.iter().position(|(_, starts)| starts.iter().any(|it| name.starts_with(it)));
            writeln!(groups[group.unwrap()], "- `{}` ({kind}{by}{labels}): {help}", exposed_name(name, kind))
                .unwrap();
        }
        groups.concat()
    });
}
