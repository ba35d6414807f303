use std::time::Duration;

use serde::Deserialize;

use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Backend {
    Local,
    Kafka,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Config {
    backend: Backend,
    #[serde(with = "vivace_model::duration_text")]
    block_age_max: Duration,
    block_rows_max: u32,
    ratio: f64,
    brokers: Vec<String>,
    strict: bool,
    user: Option<String>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            backend: Backend::Local,
            block_age_max: Duration::from_secs(120),
            block_rows_max: 500_000,
            ratio: 0.5,
            brokers: vec!["127.0.0.1:9092".to_owned()],
            strict: true,
            user: None,
        }
    }
}

const ABOUT: &[[&str; 3]] = &[
    ["block_rows_max", "spans", " Seal the open block at that many spans."],
    ["block_age_max", "", " Seal the open block at this age."],
];

fn environment(variables: &[(&str, &str)]) -> Environment {
    Environment::new(variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())))
}

fn load(variables: &[(&str, &str)]) -> Result<(Config, Vec<Setting>), ConfigError> {
    let mut environment = environment(variables);
    let config = environment.load("VIVACE_TEST_", ABOUT, |config: &Config| {
        if config.block_rows_max > 0 { Ok(()) } else { Err("block_rows_max must be at least 1".into()) }
    })?;
    Ok((config, environment.finish()?))
}

#[test]
fn every_kind_of_value_is_read() {
    let (config, _) = load(&[
        ("VIVACE_TEST_BACKEND", "kafka"),
        ("VIVACE_TEST_BLOCK_AGE_MAX", "1min 30s"),
        ("VIVACE_TEST_BLOCK_ROWS_MAX", "7"),
        ("VIVACE_TEST_RATIO", "0.25"),
        ("VIVACE_TEST_BROKERS", "a:1,b:2"),
        ("VIVACE_TEST_STRICT", "false"),
        ("VIVACE_TEST_USER", "me"),
        ("HOME", "/root"),
    ])
    .unwrap();
    assert_eq!(config.backend, Backend::Kafka);
    assert_eq!(config.block_age_max, Duration::from_secs(90));
    assert_eq!((config.block_rows_max, config.strict, config.user.as_deref()), (7, false, Some("me")));
    assert_eq!(config.brokers, ["a:1", "b:2"]);
    assert!((config.ratio - 0.25).abs() < f64::EPSILON);
}

#[test]
fn booleans_have_any_case_and_counts_an_exponent_but_strings_stay() {
    for (value, expected) in [("TRUE", true), ("False", false)] {
        let (config, _) = load(&[("VIVACE_TEST_STRICT", value), ("VIVACE_TEST_USER", value)]).unwrap();
        assert_eq!((config.strict, config.user.as_deref()), (expected, Some(value)));
    }
    for value in ["2e+06", "2E6", "0.2e7"] {
        let (config, _) =
            load(&[("VIVACE_TEST_BLOCK_ROWS_MAX", value), ("VIVACE_TEST_USER", value)]).unwrap();
        assert_eq!((config.block_rows_max, config.user.as_deref()), (2_000_000, Some(value)));
    }
    for value in ["1.5", "-2e6", "1e10", "inf", "NaN", "TRUE"] {
        assert!(load(&[("VIVACE_TEST_BLOCK_ROWS_MAX", value)]).is_err(), "{value}");
    }
}

#[test]
fn nothing_given_means_defaults_and_so_does_an_empty_value() {
    let (config, _) = load(&[("VIVACE_TEST_BLOCK_ROWS_MAX", ""), ("VIVACE_TEST_USER", "")]).unwrap();
    assert_eq!((config.block_rows_max, config.user), (500_000, None));
}

#[test]
fn a_wrong_value_is_named_with_what_was_expected() {
    for (variable, value, message) in [
        (
            "VIVACE_TEST_BLOCK_ROWS_MAX",
            "many",
            r#"VIVACE_TEST_BLOCK_ROWS_MAX="many" is wrong: expected a whole number (the default is 500000 spans)"#,
        ),
        (
            "VIVACE_TEST_STRICT",
            "yes",
            r#"VIVACE_TEST_STRICT="yes" is wrong: expected true or false (the default is true)"#,
        ),
        (
            "VIVACE_TEST_BACKEND",
            "rabbit",
            r#"VIVACE_TEST_BACKEND="rabbit" is wrong: unknown variant `rabbit`, expected `local` or `kafka` (the default is local)"#,
        ),
    ] {
        assert_eq!(load(&[("VIVACE_TEST_USER", "me"), (variable, value)]).unwrap_err().to_string(), message);
    }
    let soon = load(&[("VIVACE_TEST_BLOCK_AGE_MAX", "soon")]).unwrap_err().to_string();
    assert!(soon.starts_with(r#"VIVACE_TEST_BLOCK_AGE_MAX="soon" is wrong: "#), "{soon}");
    assert!(
        soon.ends_with("such as 30s, 2h or 14days (the default is 2m)") && !soon.contains('\n'),
        "{soon}"
    );
}

#[test]
fn unknown_variables_are_named_with_what_was_probably_meant() {
    let error = load(&[("VIVACE_TEST_BLOCK_AGE_MX", "2m"), ("VIVACE_ZZZ", "1")]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "unknown settings: VIVACE_TEST_BLOCK_AGE_MX (did you mean VIVACE_TEST_BLOCK_AGE_MAX?), VIVACE_ZZZ"
    );
    let error = load(&[("VIVACE_TEST_BLOCK_AGE_MAX_", "2m")]).unwrap_err();
    assert!(error.to_string().starts_with("unknown setting: VIVACE_TEST_BLOCK_AGE_MAX_ (did"), "{error}");
}

#[test]
fn an_argument_of_a_command_is_no_unknown_setting() {
    let mut environment = environment(&[("VIVACE_ZZZ", "1")]);
    environment.leave_out("VIVACE_ZZZ");
    assert_eq!(environment.finish(), Ok(Vec::new()));
}

#[test]
fn a_default_may_depend_on_other_settings() {
    let mut environment = environment(&[("VIVACE_TEST_USER", "ann"), ("VIVACE_TEST_RATIO", "0.7")]);
    assert_eq!(environment.value("VIVACE_TEST_USER"), Some("ann"));
    environment.set_default("VIVACE_TEST_BLOCK_ROWS_MAX", "7");
    environment.set_default("VIVACE_TEST_RATIO", "0.1");
    let config: Config = environment.load("VIVACE_TEST_", ABOUT, |_| Ok(())).unwrap();
    assert_eq!((config.block_rows_max, config.ratio), (7, 0.7));
    let settings = environment.finish().unwrap();
    let rows = settings.iter().find(|setting| setting.variable == "VIVACE_TEST_BLOCK_ROWS_MAX").unwrap();
    assert_eq!((rows.value.as_str(), rows.default.as_str()), ("7", "7"));
}

#[test]
fn what_validate_refuses_stops_the_start() {
    let error = load(&[("VIVACE_TEST_BLOCK_ROWS_MAX", "0")]).unwrap_err();
    assert_eq!(error.to_string(), "settings VIVACE_TEST_* are wrong: block_rows_max must be at least 1");
}

#[test]
fn two_structs_can_share_a_prefix() {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(deny_unknown_fields, default)]
    struct Other {
        level: u8,
    }
    let mut environment = environment(&[("VIVACE_TEST_LEVEL", "3"), ("VIVACE_TEST_RATIO", "1")]);
    let other: Other = environment.load("VIVACE_TEST_", &[], |_| Ok(())).unwrap();
    let config: Config = environment.load("VIVACE_TEST_", ABOUT, |_| Ok(())).unwrap();
    assert_eq!(other.level, 3);
    assert!((config.ratio - 1.0).abs() < f64::EPSILON);
    environment.finish().unwrap();
}

#[test]
fn settings_are_described_with_value_default_unit_and_meaning() {
    let (_, settings) = load(&[("VIVACE_TEST_BLOCK_ROWS_MAX", "7")]).unwrap();
    assert_eq!(settings.len(), 7, "each field has a row");
    assert_eq!(
        settings[0],
        Setting {
            variable: "VIVACE_TEST_BLOCK_ROWS_MAX".to_owned(),
            value: "7".to_owned(),
            default: "500000".to_owned(),
            unit: "spans",
            meaning: "Seal the open block at that many spans.",
        }
    );
    let text = render(&settings);
    assert!(text.contains(
        "# Seal the open block at that many spans. Unit: spans. Default: 500000.\nVIVACE_TEST_BLOCK_ROWS_MAX=7\n"
    ));
    assert!(text.contains("Default: none.\n# VIVACE_TEST_USER=\n"), "{text}");
}

#[test]
fn every_default_reads_back_equal() {
    let (_, settings) = load(&[]).unwrap();
    let given: Vec<_> = settings.iter().map(|s| (s.variable.as_str(), s.default.as_str())).collect();
    assert_eq!(load(&given).unwrap().1, settings);
}

#[test]
fn service_links_of_kubernetes_are_no_settings() {
    load(&[
        ("VIVACE_DISTRIBUTOR_SERVICE_HOST", "10.0.0.1"),
        ("VIVACE_DISTRIBUTOR_SERVICE_PORT", "4317"),
        ("VIVACE_DISTRIBUTOR_SERVICE_PORT_OTLP_GRPC", "4317"),
        ("VIVACE_DISTRIBUTOR_PORT", "tcp://10.0.0.1:4317"),
        ("VIVACE_DISTRIBUTOR_PORT_4317_TCP", "tcp://10.0.0.1:4317"),
        ("VIVACE_DISTRIBUTOR_PORT_4317_TCP_ADDR", "10.0.0.1"),
    ])
    .unwrap();
    assert!(load(&[("VIVACE_DISTRIBUTOR_PORT", "4317")]).is_err(), "that one a person wrote");
}

#[test]
fn a_described_field_that_does_not_exist_is_a_mistake_in_the_program() {
    let error = environment(&[]).load::<Config>("VIVACE_TEST_", &[["blok", "", ""]], |_| Ok(())).unwrap_err();
    assert_eq!(
        error.to_string(),
        "settings VIVACE_TEST_* are declared wrongly: blok is described but is no field"
    );
}

#[test]
fn only_what_is_near_is_offered() {
    let known = ["VIVACE_KAFKA_BROKERS", "VIVACE_STORAGE_URL"];
    assert_eq!(nearest("VIVACE_KAFKA_BROKER", &known), Some("VIVACE_KAFKA_BROKERS"));
    assert_eq!(nearest("VIVACE_STORGE_URI", &known), Some("VIVACE_STORAGE_URL"));
    assert_eq!(nearest("VIVACE_COMPLETELY_ELSEWHERE", &known), None);
    assert_eq!(nearest("VIVACE_X", &[]), None);
}
