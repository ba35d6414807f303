//! The order in which `vivace config` and `docs/reference/settings.md` list the settings.
//! Owns: which settings people set. All others count as internal tuning.

use vivace_runtime::{Setting, render};

use super::Settings;

/// The settings that a usual installation chooses, by topic and without `VIVACE_`.
const MAIN: &[(&str, &[&str])] = &[
    (
        "Storage and retention",
        &[
            "DATA_DIR",
            "DISK_LIMIT",
            "STORAGE_URL",
            "COMPACTOR_RETENTION",
            "COMPACTOR_RETENTION_ERRORS",
            "COMPACTOR_RETENTION_SLOW",
            "COMPACTOR_SLOW_MIN",
        ],
    ),
    ("Ports", &["LISTEN_IP", "HTTP_LISTEN", "GRPC_LISTEN", "ADMIN_LISTEN", "ALLOWED_HOSTS"]),
    (
        "Receiving spans",
        &[
            "DISTRIBUTOR_GRPC_LISTEN",
            "DISTRIBUTOR_HTTP_LISTEN",
            "DISTRIBUTOR_ZIPKIN_LISTEN",
            "DISTRIBUTOR_JAEGER_GRPC_LISTEN",
            "DISTRIBUTOR_TOPICS",
            "DISTRIBUTOR_CORS_ORIGINS",
        ],
    ),
    ("Memory and caches", &["MEMORY_LIMIT", "CACHE_DISK_FOLDER", "CACHE_MEMCACHED_SERVERS"]),
    (
        "Kafka and separate stages",
        &[
            "KAFKA_BROKERS",
            "KAFKA_SECURITY_PROTOCOL",
            "KAFKA_SASL_MECHANISM",
            "KAFKA_SASL_USERNAME",
            "KAFKA_SASL_PASSWORD",
            "KAFKA_SSL_CA_LOCATION",
            "TOPICS_PREFIX",
            "TOPICS_PARTITIONS",
            "TOPICS_REPLICATION",
            "TOPICS_RETENTION",
            "QUERY_FRONTEND_QUERIERS",
            "ADVERTISE_ADDRESS",
        ],
    ),
    (
        "Security",
        &[
            "TLS_CERTIFICATE_FILE",
            "TLS_KEY_FILE",
            "TLS_CA_FILE",
            "ACCESS_MODES",
            "ACCESS_CREDENTIALS_FILE",
            "ACCESS_INTERNAL_TOKEN",
            "ACCESS_JWT_KEYS",
            "ACCESS_JWT_ISSUER",
            "ACCESS_JWT_AUDIENCE",
            "ACCESS_OIDC_ISSUER",
            "ACCESS_OIDC_CLIENT_ID",
            "ACCESS_OIDC_CLIENT_SECRET",
            "ACCESS_OIDC_ALLOW",
        ],
    ),
    ("Tenants", &["MULTITENANCY_ENABLED", "ACCESS_TENANT_HEADER_TRUSTED", "OVERRIDES_FILE"]),
    ("Queries", &["QUERY_FRONTEND_QUERY_TIMEOUT", "QUERY_FRONTEND_HTTP_API_PREFIX"]),
    (
        "Messages about incidents",
        &["INCIDENTS_ALERTMANAGER_URL", "INCIDENTS_WEBHOOK_URL", "INCIDENTS_SLACK_URL", "INCIDENTS_PAGE_URL"],
    ),
    ("Migration from Tempo", &["QUERY_FRONTEND_HISTORY_URL", "QUERY_FRONTEND_HISTORY_UNTIL"]),
    ("Metrics from spans", &["METRICS_GENERATOR_REMOTE_WRITE_URL"]),
    ("Logging", &["LOG_LEVEL", "LOG_FORMAT"]),
];

/// How the names of the other settings begin that people set: features, credentials, names and limits.
const FURTHER: &[&str] = &[
    "ACCESS_JWT_",
    "ACCESS_OIDC_",
    "CACHE_DISK_",
    "COMPACTOR_CLOCK_TRUSTED",
    "COMPACTOR_COUNTED_ATTRIBUTES",
    "COMPACTOR_GROUP",
    "COMPACTOR_MATCHING",
    "COMPACTOR_RETENTION_",
    "DISTRIBUTOR_HOLD_MAX",
    "DISTRIBUTOR_JAEGER_",
    "DISTRIBUTOR_REQUEST_BYTES_MAX",
    "DISTRIBUTOR_TOPICS_",
    "INCIDENTS_",
    "INGESTER_GROUP",
    "KAFKA_CLIENT_ID",
    "KAFKA_MESSAGE_BYTES_MAX",
    "KAFKA_RACK",
    "KAFKA_SASL_",
    "KAFKA_SSL_",
    "KAFKA_TOPICS_CREATE",
    "LIMITS_",
    "METRICS_GENERATOR_",
    "QUERIER_ANSWER_WITHOUT_LOG",
    "QUERY_FRONTEND_CODE_URL",
    "QUERY_FRONTEND_CORS_",
    "QUERY_FRONTEND_DAMAGED_BLOCKS",
    "QUERY_FRONTEND_ESTIMATE_",
    "QUERY_FRONTEND_HISTORY_",
    "QUERY_FRONTEND_JAEGER_",
    "QUERY_FRONTEND_LLM_",
    "QUERY_FRONTEND_LOGS_URL",
    "QUERY_FRONTEND_MCP_",
    "QUERY_FRONTEND_METRICS_RANGE_MAX",
    "QUERY_FRONTEND_MULTI_TENANT_",
    "QUERY_FRONTEND_SEARCH_BYTES_MAX",
    "QUERY_FRONTEND_SEARCH_RANGE_MAX",
    "QUERY_FRONTEND_STATUS_",
    "QUERY_FRONTEND_TEMPO_",
    "QUERY_FRONTEND_TRACE_",
    "TLS_",
    "TOPICS_",
    "TRACING_",
];

/// The main settings, the further ones, or the tuning.
pub(crate) struct Part {
    pub(crate) title: &'static str,
    pub(crate) introduction: &'static str,
    /// Each with its heading.
    pub(crate) sections: Vec<(String, Vec<Setting>)>,
}

/// Divides the list of [`Settings::load`]: the main settings by topic, then the others by component.
pub(crate) fn parts(all: &[Setting]) -> [Part; 3] {
    let main = MAIN.iter().map(|(title, names)| {
        let settings = names.iter().filter_map(|name| all.iter().find(|setting| name_of(setting) == *name));
        (title.to_string(), settings.cloned().collect())
    });

    [
        Part {
            title: "Main settings",
            introduction: "Most installations need no others.",
            sections: main.collect(),
        },
        Part {
            title: "Further settings",
            introduction: "Set these for the features, credentials and limits that you need.",
            sections: by_component(all, "", is_further),
        },
        Part {
            title: "Internal tuning",
            introduction: "Change one of these only when a guide, an alert or an error message names it.",
            sections: by_component(all, "Tuning: ", |setting| !is_further(setting)),
        },
    ]
}

/// The chosen settings of each component that has any, without the main ones.
fn by_component(
    all: &[Setting],
    heading_prefix: &str,
    is_chosen: fn(&Setting) -> bool,
) -> Vec<(String, Vec<Setting>)> {
    let mut rest = all.iter();
    let mut sections = Vec::new();

    for (title, count) in Settings::SECTIONS {
        let of_component = rest.by_ref().take(*count);
        let settings: Vec<_> =
            of_component.filter(|setting| !is_main(setting) && is_chosen(setting)).cloned().collect();
        if !settings.is_empty() {
            sections.push((format!("{heading_prefix}{title}"), settings));
        }
    }
    sections
}

fn is_main(setting: &Setting) -> bool {
    MAIN.iter().any(|(_, names)| names.contains(&name_of(setting)))
}

fn is_further(setting: &Setting) -> bool {
    FURTHER.iter().any(|start| name_of(setting).starts_with(start))
}

fn name_of(setting: &Setting) -> &str {
    setting.variable.trim_start_matches("VIVACE_")
}

/// The output of `vivace config`: an environment file with headings.
pub(crate) fn environment_file(all: &[Setting]) -> String {
    let rule = "=".repeat(78);
    let mut text = String::new();
    for Part { title, introduction, sections } in parts(all) {
        text += &format!("# {rule}\n# {}\n# {introduction}\n# {rule}\n\n", title.to_uppercase());
        for (heading, settings) in sections {
            text += &format!("# {:-<78}\n\n{}", format!("--- {heading} "), render(&settings));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use vivace_runtime::Environment;

    use super::*;

    fn settings_of(part: Part) -> Vec<Setting> {
        part.sections.into_iter().flat_map(|(_, settings)| settings).collect()
    }

    #[test]
    fn at_most_sixty_settings_come_first_and_each_setting_is_listed_once() {
        let (_, all) = Settings::load(Environment::new(Vec::new())).unwrap();
        let [main, further, tuning] = parts(&all).map(settings_of);

        let found = Vec::from_iter(main.iter().map(name_of));
        assert_eq!(found, Vec::from_iter(MAIN.iter().flat_map(|(_, names)| *names).copied()));
        assert!((45..=60).contains(&main.len()), "{} main settings", main.len());
        assert_eq!(main.len() + further.len() + tuning.len(), all.len());

        for start in FURTHER {
            assert!(further.iter().any(|setting| name_of(setting).starts_with(start)), "{start}");
        }
    }
}
