//! The table of keys in `docs/reference/limits.md`.

use std::fmt::Write;

use serde_json::Value;
use vivace_model::{Key, TenantOverrides};
use vivace_runtime::Environment;

use super::{cell, check};
use crate::overrides;
use crate::settings::Settings;

const TENANTS_PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/limits.md");
/// Keys that Tempo does not have.
const OWN: [&str; 12] = [
    "shard_size",
    "ingestion.rate_limit_spans",
    "ingestion.burst_size_spans",
    "ingestion.max_bytes_per_span",
    "ingestion.long_attributes",
    "read.max_concurrent_queries",
    "read.max_bytes_per_query",
    "read.max_query_duration",
    "retention.errors",
    "retention.slow",
    "retention.matching",
    "metrics_generator.recording_rules",
];

/// The default limits, in the form of a file.
fn defaults() -> Value {
    let (settings, _) = Settings::load(Environment::new(Vec::new())).unwrap();
    overrides::understood::as_file(&overrides::defaults(&settings))
}

/// What a value looks like, by its type in Rust.
fn form(value: &str) -> &str {
    match value {
        "ByteSize" => "bytes",
        "Duration" => "duration",
        "bool" => "true or false",
        "u32" | "u64" | "usize" => "number",
        list if list.starts_with("Vec") || list.starts_with("BTreeSet") => "list",
        map if map.starts_with("BTreeMap") || map.contains("Traces") => "map",
        _ => "string",
    }
}

fn add_rows(page: &mut String, above: &str, keys: &[Key], defaults: &Value) {
    for key in keys {
        let (path, default) = (format!("{above}{}", key.name), &defaults[key.name]);
        if !key.keys.is_empty() {
            add_rows(page, &format!("{path}."), key.keys, default);
            continue;
        }
        let default = match default {
            Value::Null => String::new(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let moved = TenantOverrides::MOVED.iter().find(|[_, ours]| *ours == path);
        let of_tempo = match moved {
            Some([tempo, _]) => format!("`{tempo}`"),
            None if OWN.contains(&path.as_str()) => "no".to_owned(),
            None => "yes".to_owned(),
        };
        let meaning = cell(key.meaning.trim());
        writeln!(page, "| `{path}` | {} | {} | {of_tempo} | {meaning} |", form(key.value), cell(&default))
            .unwrap();
    }
}

#[test]
fn the_keys_of_overrides_are_up_to_date() {
    let mut page =
        "\n| key | value | default | Tempo has it | meaning |\n| --- | --- | --- | --- | --- |\n".to_owned();
    add_rows(&mut page, "", TenantOverrides::KEYS, &defaults());
    for own in OWN {
        assert!(page.contains(&format!("| `{own}` |")), "{own} is no key any more");
    }
    check(TENANTS_PAGE, |_| page);
}
