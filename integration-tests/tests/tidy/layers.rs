//! The layers of crates, from `ARCHITECTURE.md`: a crate uses only those of layers below its own. So a stage never uses
//! a stage, and TraceQL never uses storage. Dependencies of tests are free.

/// The crates, lowest layer first.
const LAYERS: &[&[&str]] = &[
    &["vivace-compute", "vivace-allocator", "vivace-kafka-ffi"],
    &["vivace-proto", "vivace-arrow", "vivace-runtime"],
    &["vivace-model", "vivace-parquet", "vivace-sample"],
    &["vivace-api", "vivace-memory", "vivace-otlp"],
    &["vivace-trace", "vivace-trace-file"],
    &["vivace-spans"],
    &["vivace-storage", "vivace-log", "vivace-ledger", "vivace-block", "vivace-traceql"],
    &[
        "vivace-block-builder",
        "vivace-merge",
        "vivace-digest",
        "vivace-disk",
        "vivace-access",
        "vivace-input",
        "vivace-job",
    ],
    &["vivace-query"],
    &["vivace-analysis"],
    &[
        "vivace-distributor",
        "vivace-ingester",
        "vivace-querier",
        "vivace-query-frontend",
        "vivace-compactor",
        "vivace-metrics-generator",
        "vivace-operate",
        "vivace-cli",
        "vivace-probe",
        "vivace-web",
    ],
    &["vivace", "vivace-integration-tests"],
    &["vivace-bench"],
];

/// The folders of `pipeline/`, lowest first.
const FOLDERS: [&str; 4] = ["base", "formats", "store", "read"];

fn layer(name: &str) -> Option<usize> {
    LAYERS.iter().position(|crates| crates.contains(&name))
}

/// What is wrong with the dependencies in the manifest of a crate.
pub(crate) fn violations(path: &str, manifest: &str) -> Vec<String> {
    let mut section = "";
    let mut name = None;
    let mut dependencies = Vec::new();
    for line in manifest.lines().map(str::trim) {
        let key = line.split(['.', ' ', '=']).next().unwrap_or_default();
        if line.starts_with('[') {
            section = line;
        } else if section == "[package]" && key == "name" {
            name = line.split('"').nth(1);
        } else if section == "[dependencies]" {
            // The one that goes by another name.
            dependencies.push(if key == "arrow" { "vivace-arrow" } else { key });
        }
    }
    // No crate of ours, or the workspace itself.
    let Some(name) = name.filter(|name| name.starts_with("vivace")) else {
        return Vec::new();
    };
    let Some(own) = layer(name) else {
        return vec![format!("{path}: {name} has no layer: give it one in {}", file!())];
    };
    let above = dependencies.into_iter().filter(|used| layer(used).is_some_and(|used| used >= own));
    above.map(|used| format!("{path}: {name} must not use {used}, which is not below it")).collect()
}

/// The crates that a crate of `pipeline/` uses although they are in a higher folder. `paths` names all manifests.
pub(crate) fn upward_uses(path: &str, manifest: &str, paths: &[&str]) -> Vec<String> {
    let Some((own_folder, _)) = folder_and_name(path) else { return Vec::new() };
    let dependencies = manifest.split("[dependencies]").nth(1).and_then(|rest| rest.split("\n[").next());

    let mut found = Vec::new();
    for (folder, name) in paths.iter().filter_map(|path| folder_and_name(path)) {
        let is_used = dependencies.is_some_and(|lines| lines.contains(&format!("vivace-{name}.")));
        if is_used && folder > own_folder {
            found.push(format!("{path}: must not use vivace-{name}, which is in {}/", FOLDERS[folder]));
        }
    }
    found
}

fn folder_and_name(path: &str) -> Option<(usize, &str)> {
    let (folder, name) = path.strip_prefix("pipeline/")?.strip_suffix("/Cargo.toml")?.split_once('/')?;
    Some((FOLDERS.iter().position(|known| *known == folder)?, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_use_of_a_higher_folder_is_found() {
        let paths = ["pipeline/base/model/Cargo.toml", "pipeline/store/log/Cargo.toml"];
        let uses = |path, manifest| upward_uses(path, manifest, &paths).len();

        assert_eq!(uses(paths[1], "[dependencies]\nvivace-model.workspace = true"), 0);
        assert_eq!(uses(paths[0], "[dependencies]\nvivace-log.workspace = true"), 1);
        assert_eq!(uses(paths[0], "[dependencies]\n\n[dev-dependencies]\nvivace-log.workspace = true"), 0);
    }

    fn found(name: &str, dependencies: &str) -> usize {
        let manifest = format!("[package]\nname = \"{name}\"\n\n[dependencies]\n{dependencies}\n");
        violations("Cargo.toml", &manifest).len()
    }

    #[test]
    fn a_stage_that_uses_a_stage_is_found() {
        assert_eq!(found("vivace-querier", "vivace-log.workspace = true\ntokio = \"1\""), 0);
        assert_eq!(found("vivace-querier", "vivace-ingester.workspace = true"), 1);
        assert_eq!(found("vivace-querier", "[dev-dependencies]\nvivace-ingester.workspace = true"), 0);
    }

    #[test]
    fn a_lower_crate_that_uses_a_higher_one_is_found() {
        assert_eq!(found("vivace-traceql", "arrow.workspace = true\nvivace-model = { path = \"x\" }"), 0);
        assert_eq!(found("vivace-traceql", "vivace-block.workspace = true"), 1);
        assert_eq!(found("vivace-runtime", "arrow.workspace = true"), 1);
    }

    #[test]
    fn a_crate_without_a_layer_is_found() {
        assert_eq!(found("vivace-new", ""), 1);
        assert_eq!(found("other", "vivace-querier = \"1\""), 0);
    }
}
