//! The limits of all tenants, from their three sources: settings, the overrides file, and what users set through the
//! API.
//! Owns: reading and following these sources, and the checks of a file.
//! Does not own: which source decides (vivace-model), the API and its files (`stored`, `api`).

mod api;
pub(crate) mod ineffective;
mod keys;
mod status_pages;
mod stored;
pub(crate) mod understood;
mod untyped;
mod user_overrides;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use object_store::ObjectStore;
use prometheus_client::registry::Registry;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::warn;
use vivace_compactor::Retention;
use vivace_model::{Limits, Overrides, QueryLimits, RetentionLimits, TenantLimits, TenantOverrides, counted};
use vivace_runtime::{Environment, Readiness, Watched, WatchedError, from_yaml, read_file};

pub(crate) use self::api::{OPERATIONS, routes};
pub(crate) use self::status_pages::status_pages;
use self::stored::StoredOverrides;
use self::untyped::Untyped;
use crate::settings::Settings;

/// How often the bucket is asked for what users have set in other processes. Each time is one GET request.
const STORED_EVERY: Duration = Duration::from_secs(60);

/// Where limits come from.
#[derive(Debug)]
pub(crate) struct LimitSources {
    settings: TenantLimits,
    has_tenants: bool,
    file: Watched<OverridesFile>,
    stored: StoredOverrides,
    limits: Watched<Limits>,
}

/// An overrides file.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct OverridesFile {
    overrides: Overrides,
    /// Keys of Tempo that mean nothing here.
    unused: BTreeSet<String>,
}

impl LimitSources {
    /// Reads the file. What users have set is in force after [`Self::look`].
    ///
    /// # Errors
    /// Says what is wrong with the file.
    pub(crate) fn open(settings: &Settings, store: Arc<dyn ObjectStore>) -> Result<Self> {
        let path = &settings.process.overrides_file;
        let file = if path.as_os_str().is_empty() {
            Watched::fixed(OverridesFile::default())
        } else {
            OverridesFile::watch(path).context("VIVACE_OVERRIDES_FILE")?
        };
        let has_tenants = settings.process.multitenancy_enabled;
        let settings = defaults(settings);
        file.current().warn(&settings, has_tenants);
        let limits = Watched::fixed(Limits::new(&settings, file.current().overrides.clone()));
        Ok(Self { settings, has_tenants, file, stored: StoredOverrides::new(store), limits })
    }

    /// The limits in force.
    pub(crate) fn limits(&self) -> Watched<Limits> {
        self.limits.clone()
    }

    /// Registers metrics, and shows in the report of readiness which source cannot be read.
    pub(crate) fn register(&self, registry: &mut Registry, readiness: &Readiness) {
        self.file.register(registry, "vivace_overrides");
        self.file.report_to(readiness.dependency("overrides"));
        self.stored.newest.register(registry, "vivace_user_overrides");
        self.stored.newest.report_to(readiness.dependency("user-overrides"));
    }

    /// Reads all sources now.
    pub(crate) async fn look(&self) {
        self.look_at_file();
        self.stored.look().await;
        self.combine();
    }

    /// Follows all sources until shutdown, the file in this interval.
    ///
    /// # Errors
    /// None: of a source that cannot be read, the last valid version stays.
    pub(crate) async fn follow(
        self: Arc<Self>,
        file_every: Duration,
        shutdown: CancellationToken,
    ) -> Result<(), Infallible> {
        let mut looked = Instant::now();
        loop {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return Ok(()),
                () = sleep(file_every) => {}
            }
            if looked.elapsed() >= STORED_EVERY {
                looked = Instant::now();
                shutdown.run_until_cancelled(self.look()).await;
            } else {
                self.look_at_file();
                self.combine();
            }
        }
    }

    fn look_at_file(&self) {
        let before = self.file.current();
        self.file.look();
        let now = self.file.current();
        let warnings = |file: &OverridesFile| file.warnings(&self.settings, self.has_tenants);
        if now != before && (now.unused != before.unused || warnings(&now) != warnings(&before)) {
            now.warn(&self.settings, self.has_tenants);
        }
    }

    /// Brings what the sources say now into force.
    fn combine(&self) {
        self.limits.update(|_| {
            let file = Limits::new(&self.settings, self.file.current().overrides.clone());
            file.overridden(&self.stored.newest.current().overrides())
        });
    }
}

impl OverridesFile {
    fn watch(path: &Path) -> Result<Watched<Self>, WatchedError> {
        let file = path.to_owned();
        Watched::load(path.to_owned(), move || {
            let parsed = Self::parse(&read_file(&file)?);
            parsed.map_err(|problem| WatchedError::Content { path: file.clone(), problem })
        })
    }

    fn read(path: &Path) -> Result<Self> {
        Self::parse(&read_file(path)?).map_err(|problem| anyhow!("{}: {problem}", path.display()))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let Some(Untyped(mut file)) = from_yaml(text).map_err(|error| error.to_string())? else {
            // Without their retention, the spans of tenants would be deleted.
            return Err("it is empty: write `overrides: {}` if no tenant has any".into());
        };
        let mut unused = keys::unused_in_file(&file)?;
        let overrides: Overrides = match keys::without_unused_processors(&mut file) {
            // Errors from parsing the string have line numbers.
            None => from_yaml(text).map_err(|error| error.to_string())?,
            Some(processors) => {
                unused.insert(processors);
                // JSON is YAML, too, where a number may stand for a string.
                from_yaml(&file.to_string()).map_err(|error| error.to_string())?
            }
        };
        for (name, own) in entries(&overrides) {
            check(own).map_err(|problem| format!("{name}: {problem}"))?;
        }
        Ok(Self { overrides, unused })
    }

    /// What to say about retentions of zero. They delete nothing, unlike in Tempo.
    fn zero_retention(&self) -> Option<String> {
        let zero = entries(&self.overrides)
            .filter(|(_, own)| own.compaction.block_retention == Some(Duration::ZERO));
        let names: Vec<_> = zero.map(|(name, _)| name).collect();
        (!names.is_empty()).then(|| {
            format!(
                "{}: a `compaction.block_retention` of 0 keeps traces for ever, while Tempo takes the default. Remove it, or write `retention.keep: 0s`",
                names.join(", ")
            )
        })
    }

    fn warnings(&self, settings: &TenantLimits, has_tenants: bool) -> Vec<String> {
        let mut warnings = ineffective::warnings(settings, &self.overrides, has_tenants);
        warnings.extend(self.zero_retention());
        warnings
    }

    fn warn(&self, settings: &TenantLimits, has_tenants: bool) {
        for warning in self.warnings(settings, has_tenants) {
            warn!("{warning}");
        }
        if !self.unused.is_empty() {
            let keys = self.unused.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            warn!(keys, "the overrides file has keys of Tempo that Vivace does not need, they are ignored");
        }
    }
}

/// All entries of a file, by their names.
fn entries(overrides: &Overrides) -> impl Iterator<Item = (&str, &TenantOverrides)> {
    let tenants = overrides.tenants.iter().map(|(name, own)| (name.as_str(), own));
    tenants.chain([("defaults", &overrides.defaults), ("*", &overrides.others)])
}

/// Checks what only the stages understand.
fn check(own: &TenantOverrides) -> Result<(), String> {
    let matching = own.retention.matching.clone().flatten();
    Retention::new(&RetentionLimits { matching, ..RetentionLimits::default() })
        .map_err(|problem| format!("retention: {problem}"))?;
    vivace_metrics_generator::check_overrides(&own.metrics_generator)
        .map_err(|problem| format!("metrics_generator: {problem}"))
}

/// The limits of tenants without overrides.
pub(crate) fn defaults(settings: &Settings) -> TenantLimits {
    let Settings { limits, compactor, .. } = settings;
    let mut defaults = TenantLimits {
        automatic_shard: settings.process.multitenancy_enabled,
        retention: compactor.retention_limits(),
        queries: QueryLimits { concurrent_max: limits.queries_concurrent_max, ..QueryLimits::default() },
        ..TenantLimits::default()
    };
    let ingestion = &mut defaults.ingestion;
    ingestion.bytes_rate = limits.ingestion_bytes_rate;
    ingestion.bytes_burst = limits.ingestion_bytes_burst;
    ingestion.attribute_bytes_max = limits.attribute_bytes_max;
    ingestion.trace_bytes_max = limits.trace_bytes_max;
    defaults
}

/// The limits in force now, for commands.
///
/// # Errors
/// As [`LimitSources::open`], and if what users have set cannot be read.
pub(crate) async fn in_force(settings: &Settings, store: Arc<dyn ObjectStore>) -> Result<Watched<Limits>> {
    let sources = LimitSources::open(settings, store)?;
    sources.stored.find_newest().await?;
    sources.combine();
    Ok(sources.limits())
}

/// What a process with these settings and this working folder would warn of.
pub(crate) fn warnings(settings: &Settings, working_folder: &Path) -> Result<Vec<String>> {
    let path = &settings.process.overrides_file;
    let file = match path.as_os_str().is_empty() {
        true => OverridesFile::default(),
        false => OverridesFile::read(&working_folder.join(path))?,
    };
    Ok(file.warnings(&defaults(settings), settings.process.multitenancy_enabled))
}

/// Checks an overrides file for `vivace config`, and returns what to print.
pub(crate) fn check_file(path: &Path) -> Result<String> {
    check_file_in(path, Environment::of_process())
}

/// The settings in the environment decide to whom the file applies, but not whether it is valid.
fn check_file_in(path: &Path, environment: Environment) -> Result<String> {
    let file = OverridesFile::read(path)?;
    let mut warnings = Vec::new();
    let (settings, _) = Settings::load(environment).or_else(|error| {
        warnings.push(format!("the file is compared with the default settings: {error:#}"));
        Settings::load(Environment::new(Vec::new()))
    })?;
    let limits = defaults(&settings);
    warnings.extend(file.warnings(&limits, settings.process.multitenancy_enabled));

    let mut text = understood::changes(&limits, &file.overrides);
    text.extend(file.unused.iter().map(|key| format!("ignored: {key}\n")));
    text.extend(warnings.iter().map(|warning| format!("warning: {warning}\n")));

    let mut counts = counted(file.overrides.tenants.len(), "tenant");
    if !warnings.is_empty() {
        counts = format!("{counts} and {}", counted(warnings.len(), "warning"));
    }
    Ok(format!("{text}{} is valid, with {counts}\n", path.display()))
}

#[cfg(test)]
mod tests;
