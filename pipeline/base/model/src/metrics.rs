//! The macro that declares a crate's metrics once: field, type, name and meaning.
//! Owns: the shape of every `Metrics` struct, and how many tenants labels name.
//! Does not own: labels (`labels`, or each crate's), counting; serving the registry (vivace-runtime).

use std::collections::HashSet;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry, Unit};

/// Declares a struct whose fields are metrics.
///
/// ```
/// use prometheus_client::metrics::{counter::Counter, histogram::Histogram};
/// use prometheus_client::registry::Registry;
/// use vivace_model::{histogram, metrics};
///
/// metrics! {
///     /// Metrics of the compactor.
///     pub struct Metrics: "vivace_compactor_" {
///         /// Retries after a failure.
///         retries: Counter,
///         /// Spans of blocks that were merged.
///         rows_in as "input_spans": Counter,
///         /// Time of a merge.
///         merge_seconds: Histogram = histogram(0.01, 16),
///     }
/// }
///
/// let mut registry = Registry::default();
/// Metrics::new(&mut registry).rows_in.inc_by(7);
///
/// let mut page = String::new();
/// prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
/// assert!(page.contains("vivace_compactor_input_spans_total 7"));
/// ```
///
/// A metric's name is the prefix and the field's name, or what follows `as`. Its help text is the doc comment. It
/// begins as its type's default, or as what follows `=`, which may use the fields before it. An attribute after the doc
/// comment changes how a field is registered:
///
/// - `#[metric(unit = Seconds)]`: with this unit, which its name ends in.
/// - `#[metric(nested)]`: it is another such struct, which has its own prefix.
/// - `#[metric(skip)]`: not at all, as it is no metric.
///
/// The struct gets `Clone`, `Debug`, `Default`, `new` and `register`; its crate needs prometheus-client. Clones count
/// together. The default is registered nowhere.
#[macro_export]
macro_rules! metrics {
    (
        $(#[$attribute:meta])*
        $vis:vis struct $name:ident : $prefix:literal {$(
            $(#[doc = $doc:literal])* $(#[metric($($how:tt)+)])?
            $field_vis:vis $field:ident $(as $key:literal)? : $type:ty $(= $value:expr)?,
        )+}
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Debug)]
        $vis struct $name {
            $($(#[doc = $doc])* $field_vis $field: $type,)+
        }

        impl ::std::default::Default for $name {
            fn default() -> Self {
                $(let $field: $type = $crate::metrics!(@first $(($value))? (<$type>::default()));)+
                Self { $($field),+ }
            }
        }

        impl $name {
            /// Creates the metrics and registers them.
            #[must_use]
            #[allow(dead_code, reason = "the owner of a nested struct creates it")]
            $vis fn new(registry: &mut ::prometheus_client::registry::Registry) -> Self {
                let metrics = Self::default();
                metrics.register(registry);
                metrics
            }

            /// Registers the metrics.
            $vis fn register(&self, registry: &mut ::prometheus_client::registry::Registry) {$(
                $crate::metrics!(
                    @register [$($($how)+)?] [$($doc)*] registry, self.$field,
                    concat!($prefix, $crate::metrics!(@first $(($key))? (stringify!($field))))
                );
            )+}
        }
    };

    // An optional part of a declaration, or what stands in for it.
    (@first ($first:expr) $($otherwise:tt)?) => { $first };

    (@register [$(unit = $unit:ident)?] [$($doc:literal)+] $registry:ident, $metric:expr, $name:expr) => {
        let unit = $crate::metrics!(@first $((Some(::prometheus_client::registry::Unit::$unit)))? (None));
        $crate::register_metric($registry, $name, concat!($($doc),+), unit, $metric.clone())
    };
    (@register [nested] $doc:tt $registry:ident, $metrics:expr, $name:expr) => { $metrics.register($registry) };
    (@register [skip] $($unused:tt)+) => {};
}

/// Used by the expansion of [`metrics!`]. The registry adds the full stop to the help text and the unit to the name.
#[doc(hidden)]
pub fn register_metric(
    registry: &mut Registry,
    name: &str,
    doc: &str,
    unit: Option<Unit>,
    metric: impl Metric,
) {
    let help = doc.trim().trim_end_matches('.');
    match unit {
        None => registry.register(name, help, metric),
        Some(unit) => {
            let stem = name.strip_suffix(&format!("_{}", unit.as_str())).unwrap_or(name);
            registry.register_with_unit(stem, help, unit, metric);
        }
    }
}

/// A histogram with the given number of exponential buckets. The first ends at `first_end`, each further one at twice
/// the end before it.
#[must_use]
pub fn histogram(first_end: f64, buckets: u16) -> Histogram {
    Histogram::new(exponential_buckets(first_end, 2.0, buckets))
}

/// Tenants with a label of their own: the first ones, as requests can invent names. Further ones share the empty label.
/// Clones know the same.
#[derive(Clone, Debug, Default)]
pub struct NamedTenants(Arc<Mutex<HashSet<String>>>);

impl NamedTenants {
    /// Most tenants that are named.
    pub const MAX: usize = 1000;

    /// The label of a tenant.
    #[must_use]
    pub fn label(&self, tenant: &str) -> String {
        let mut named = self.0.lock();
        let is_named = named.contains(tenant) || named.len() < Self::MAX && named.insert(tenant.to_owned());
        if is_named { tenant.to_owned() } else { String::new() }
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::metrics::counter::Counter;
    use prometheus_client::metrics::family::Family;
    use prometheus_client::metrics::gauge::Gauge;

    use super::*;

    metrics! {
        struct Inner: "inner_" {
            /// Open files.
            files: Gauge,
        }
    }

    metrics! {
        /// Of each kind one.
        struct Metrics: "test_" {
            /// Spans that came in,
            /// in two lines.
            rows as "spans": Family<[(&'static str, String); 1], Counter>,
            /// Requests.
            requests: Counter,
            /// The same as test_requests_total.
            questions: Counter = requests.clone(),
            /// Time of a merge.
            #[metric(unit = Seconds)]
            merge_seconds: Histogram = histogram(0.5, 2),
            #[metric(nested)]
            inner: Inner,
            /// No help text.
            #[metric(skip)]
            tenants: NamedTenants,
        }
    }

    #[test]
    fn every_kind_of_field_is_registered_as_declared() {
        let mut registry = Registry::default();
        let metrics = Metrics::new(&mut registry).clone();
        metrics.rows.get_or_create(&[("tenant", metrics.tenants.label("a"))]).inc_by(7);
        metrics.requests.inc();
        metrics.merge_seconds.observe(0.75);
        metrics.inner.files.set(3);
        let mut page = String::new();
        encode(&mut page, &registry).unwrap();
        let expected = r#"# HELP test_spans Spans that came in, in two lines.
# TYPE test_spans counter
test_spans_total{tenant="a"} 7
# HELP test_requests Requests.
# TYPE test_requests counter
test_requests_total 1
# HELP test_questions The same as test_requests_total.
# TYPE test_questions counter
test_questions_total 1
# HELP test_merge_seconds Time of a merge.
# TYPE test_merge_seconds histogram
# UNIT test_merge_seconds seconds
test_merge_seconds_sum 0.75
test_merge_seconds_count 1
test_merge_seconds_bucket{le="0.5"} 0
test_merge_seconds_bucket{le="1.0"} 1
test_merge_seconds_bucket{le="+Inf"} 1
# HELP inner_files Open files.
# TYPE inner_files gauge
inner_files 3
# EOF
"#;
        assert_eq!(page, expected);
    }

    #[test]
    fn the_first_tenants_are_named() {
        let tenants = NamedTenants::default();
        let label = |index: usize| tenants.label(&format!("t{index}"));
        assert!((0..NamedTenants::MAX).all(|index| label(index) == format!("t{index}")));
        assert_eq!((label(NamedTenants::MAX), label(0)), (String::new(), "t0".to_owned()));
    }
}
