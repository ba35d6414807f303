//! The layers of crates, from `ARCHITECTURE.md`: a crate uses only those of layers below its own. So a stage never uses
//! a stage, and TraceQL never uses storage. Dependencies of tests are free.

use std::path::PathBuf;
use std::process::Command;

use serde::Deserialize;

use crate::sources::ROOT;

/// The crates, lowest layer first.
const LAYERS: &[&[&str]] = &[
    &["vivace-compute", "vivace-allocator", "vivace-kafka-ffi", "vivace-detector", "vivace-thrift"],
    &["vivace-proto", "vivace-arrow", "vivace-runtime"],
    &["vivace-model", "vivace-parquet", "vivace-sample", "vivace-testkit"],
    &["vivace-api", "vivace-memory", "vivace-otlp"],
    &["vivace-trace"],
    &["vivace-spans", "vivace-trace-file", "vivace-traceql-syntax"],
    &["vivace-storage", "vivace-log", "vivace-ledger", "vivace-block", "vivace-traceql-evaluation"],
    &[
        "vivace-block-builder",
        "vivace-compaction",
        "vivace-disk",
        "vivace-doubles",
        "vivace-access",
        "vivace-input",
        "vivace-job",
        "vivace-traceql-results",
    ],
    &["vivace-digest", "vivace-saved", "vivace-keyword-parser"],
    &["vivace-rollups"],
    &["vivace-query"],
    &["vivace-suggestions"],
    &["vivace-endpoint"],
    &["vivace-summaries"],
    &["vivace-incidents", "vivace-keyword-search"],
    &["vivace-explain", "vivace-saved-views"],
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
    &["vivace-commands", "vivace-service"],
    &["vivace", "vivace-integration-tests", "vivace-query-fixture"],
    &["vivace-bench", "vivace-workspace-hack"],
];

/// The folders of the product, lowest first. A crate uses no crate of a later folder.
const FOLDERS: [&str; 10] = [
    "pipeline/base/",
    "pipeline/formats/",
    "pipeline/traceql/",
    "pipeline/store/",
    "pipeline/read/",
    "pipeline/access/",
    "pipeline/insights/",
    "pipeline/admin/",
    "stages/",
    "apps/",
];

/// What `cargo metadata` prints.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    workspace_root: PathBuf,
}

/// A crate of the workspace.
#[derive(Deserialize)]
pub(crate) struct Package {
    pub(crate) name: String,
    /// Relative to the root of the workspace.
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    /// Only dependencies of tests and build scripts have one.
    kind: Option<String>,
}

impl Package {
    fn uses(&self, other: &Self) -> bool {
        self.dependencies
            .iter()
            .any(|dependency| dependency.name == other.name && dependency.kind.as_deref() != Some("dev"))
    }

    fn layer(&self) -> Option<usize> {
        LAYERS.iter().position(|crates| crates.contains(&self.name.as_str()))
    }

    /// Its place in [`FOLDERS`]; none for `proto`, the benchmarks and the crates of tests.
    fn folder(&self) -> Option<usize> {
        FOLDERS.iter().position(|folder| self.manifest_path.starts_with(folder))
    }
}

pub(crate) fn packages() -> Vec<Package> {
    let arguments = ["metadata", "--no-deps", "--offline", "--format-version=1"];
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(ROOT).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let mut metadata: Metadata = serde_json::from_slice(&output.stdout).unwrap();
    for package in &mut metadata.packages {
        package.manifest_path =
            package.manifest_path.strip_prefix(&metadata.workspace_root).unwrap().to_owned();
    }

    metadata.packages
}

/// The crates without a layer, and those that use a crate of a layer or a folder that they must not.
pub(crate) fn violations(packages: &[Package]) -> Vec<String> {
    let mut found = Vec::new();

    for package in packages {
        let name = &package.name;
        let Some(layer) = package.layer() else {
            found.push(format!("{name} has no layer: give it one in {}", file!()));
            continue;
        };

        for used in packages.iter().filter(|other| package.uses(other)) {
            if used.layer().is_some_and(|used_layer| used_layer >= layer) {
                found.push(format!("{name} must not use {}, which is not below it", used.name));
            } else if let (Some(folder), Some(used_folder)) = (package.folder(), used.folder())
                && used_folder > folder
            {
                found
                    .push(format!("{name} must not use {}, which is in {}", used.name, FOLDERS[used_folder]));
            }
        }
    }

    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn package(folder: &str) -> Package {
        let (_, name) = folder.rsplit_once('/').unwrap();
        let manifest_path = PathBuf::from(folder).join("Cargo.toml");
        Package { name: format!("vivace-{name}"), manifest_path, dependencies: Vec::new() }
    }

    /// The violations if the crate in one folder uses that in another.
    fn found(user: &str, used: &str, kind: Option<&str>) -> String {
        let used = package(used);
        let dependency = Dependency { name: used.name.clone(), kind: kind.map(str::to_owned) };
        let user = Package { dependencies: vec![dependency], ..package(user) };

        violations(&[user, used]).join("\n")
    }

    #[test]
    fn a_stage_that_uses_a_stage_is_found() {
        assert_eq!(found("stages/querier", "pipeline/store/log", None), "");
        assert_eq!(found("stages/querier", "stages/ingester", Some("dev")), "");
        assert_eq!(
            found("stages/querier", "stages/ingester", None),
            "vivace-querier must not use vivace-ingester, which is not below it"
        );
    }

    #[test]
    fn a_lower_crate_that_uses_a_higher_one_is_found() {
        assert_eq!(found("pipeline/traceql/traceql-evaluation", "pipeline/formats/spans", None), "");
        assert!(
            found("pipeline/formats/spans", "pipeline/traceql/traceql-evaluation", None)
                .ends_with("not below it")
        );
    }

    #[test]
    fn a_use_of_a_higher_folder_is_found() {
        assert_eq!(found("pipeline/store/log", "pipeline/base/model", None), "");
        assert!(
            found("pipeline/formats/input", "pipeline/store/log", None)
                .ends_with("which is in pipeline/store/")
        );
    }

    #[test]
    fn a_library_that_uses_a_stage_or_an_app_is_found() {
        assert_eq!(found("apps/commands", "apps/cli", None), "");
        assert_eq!(found("apps/commands", "stages/compactor", None), "");
        assert_eq!(
            found("pipeline/admin/commands", "apps/cli", None),
            "vivace-commands must not use vivace-cli, which is in apps/"
        );
        assert!(found("pipeline/admin/commands", "apps/cli", Some("build")).ends_with("which is in apps/"));
        assert!(found("pipeline/admin/commands", "stages/compactor", None).ends_with("which is in stages/"));
    }

    #[test]
    fn a_crate_without_a_layer_is_found() {
        assert!(found("stages/new", "pipeline/base/model", None).starts_with("vivace-new has no layer"));
    }
}
