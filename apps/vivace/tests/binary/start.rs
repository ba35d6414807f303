//! What the binary does before it runs: settings that are wrong stop it with one clear line.

use std::io::{Read, Write};
use std::net::{TcpListener, UdpSocket};
use std::process::{Command, Output};

/// The binary with a clean environment, an empty data folder and ports of the system's choosing.
fn vivace(arguments: &[&str], settings: &[(&str, &str)]) -> Output {
    let data = tempfile::tempdir().unwrap();
    Command::new(env!("CARGO_BIN_EXE_vivace"))
        .args(arguments)
        .env_clear()
        .env("VIVACE_DATA_DIR", data.path())
        .env("VIVACE_HTTP_LISTEN", "127.0.0.1:0")
        .env("VIVACE_ADMIN_LISTEN", "127.0.0.1:0")
        .env("VIVACE_GRPC_LISTEN", "127.0.0.1:0")
        .env("VIVACE_DISTRIBUTOR_GRPC_LISTEN", "127.0.0.1:0")
        .env("VIVACE_DISTRIBUTOR_HTTP_LISTEN", "127.0.0.1:0")
        .envs(settings.iter().copied())
        .output()
        .unwrap()
}

/// The one line on stderr of a start that failed.
fn refusal(arguments: &[&str], settings: &[(&str, &str)]) -> String {
    let output = vivace(arguments, settings);
    assert!(!output.status.success(), "it started with {settings:?}");
    let text = String::from_utf8(output.stderr).unwrap();
    let lines: Vec<_> = text.lines().filter(|line| !line.contains(" INFO ")).collect();
    assert_eq!(lines.len(), 1, "{text}");
    lines[0].to_owned()
}

#[test]
fn wrong_settings_stop_the_start_with_one_line() {
    for (variable, value, expected) in [
        ("VIVACE_INGESTER_ROWS_MAX", "many", "VIVACE_INGESTER_ROWS_MAX"),
        ("VIVACE_INGESTER_ROWS_MAX", "0", "must be at least 1"),
        ("VIVACE_INGESTER_BLOCK_AGE_MAX", "2 parsecs", "VIVACE_INGESTER_BLOCK_AGE_MAX"),
        ("VIVACE_INGESTER_BLOCK_AGE_MAXX", "2min", "did you mean VIVACE_INGESTER_BLOCK_AGE_MAX?"),
        ("VIVACE_BLOCK_ZSTD_LEVEL", "23", "VIVACE_BLOCK_ZSTD_LEVEL must be from 1 to 22"),
        ("VIVACE_TOPICS_PARTITIONS", "0", "VIVACE_TOPICS_PARTITIONS"),
        ("VIVACE_HTTP_LISTEN", "everywhere", "VIVACE_HTTP_LISTEN"),
        ("VIVACE_LISTEN_IP", "everywhere", "VIVACE_LISTEN_IP"),
        ("VIVACE_TLS_KEY_FILE", "a.key", "VIVACE_TLS_CERTIFICATE_FILE and VIVACE_TLS_KEY_FILE go together"),
        ("VIVACE_DISTRIBUTOR_RECORD_BYTES_MAX", "32MiB", "VIVACE_LOG_RECORD_BYTES_MAX"),
        ("VIVACE_DISTRIBUTOR_ZIPKIN_LISTEN", "on", "neither IP:port, nor off"),
        ("VIVACE_DISTRIBUTOR_TOPICS", "otlp_spans", "needs VIVACE_DISTRIBUTOR_TOPICS_BROKERS"),
        ("VIVACE_DISTRIBUTOR_TOPICS", "vivace.spans", "which Vivace writes itself"),
        ("VIVACE_SHUTDOWN_GRACE", "1s", "VIVACE_SHUTDOWN_GRACE"),
        ("VIVACE_STORAGE_URL", "bucket", "VIVACE_STORAGE_URL \"bucket\" must begin with s3://"),
        ("VIVACE_STORAGE_URL", "file://mnt/traces", "file:///mnt/traces"),
        ("VIVACE_STORAGE_URL", "ftp://host/folder", "VIVACE_STORAGE_URL"),
        ("VIVACE_STORAGE_URL", "s3:///traces", "names no bucket"),
        ("VIVACE_STORAGE_URL", "s3://bucket/prefix", "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or"),
        ("VIVACE_STORAGE_URL", "s3://key:secret@bucket", "must not have credentials"),
        ("VIVACE_STORAGE_URL", "file:///nowhere/at/all", "there is no folder /nowhere/at/all"),
        ("VIVACE_DATA_DIR", "", "VIVACE_DATA_DIR is empty"),
        ("VIVACE_LOG_LEVEL", "verbose", "\"verbose\" is no level, expected one of off, error"),
        ("VIVACE_FAIL_POINTS", "ingester.nowhere=kill", "distributor.appended, ingester.fetched"),
    ] {
        let line = refusal(&[], &[(variable, value)]);
        assert!(line.starts_with("vivace: ") && line.contains(expected), "{variable}={value}: {line}");
        assert!(!line.contains("secret"), "{line}");
    }
}

#[test]
fn a_port_in_use_is_named_with_its_setting() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let is_named = |port: &str, address: &str| {
        let setting = format!("VIVACE_{port}_LISTEN");
        let line = refusal(&[], &[(&setting, address)]);
        assert!(line.contains(&format!("failed to listen on {address} ({setting})")), "{line}");
    };
    for port in ["HTTP", "ADMIN", "GRPC", "DISTRIBUTOR_GRPC", "DISTRIBUTOR_HTTP", "DISTRIBUTOR_ZIPKIN"] {
        is_named(port, &address);
    }
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    is_named("DISTRIBUTOR_JAEGER_COMPACT", &taken.local_addr().unwrap().to_string());
}

#[test]
fn udp_beside_several_tenants_needs_its_tenant() {
    let settings = [
        ("VIVACE_MULTITENANCY_ENABLED", "true"),
        ("VIVACE_ACCESS_TENANT_HEADER_TRUSTED", "true"),
        ("VIVACE_DISTRIBUTOR_JAEGER_BINARY_LISTEN", "127.0.0.1:0"),
    ];
    assert!(refusal(&[], &settings).contains("VIVACE_DISTRIBUTOR_JAEGER_UDP_TENANT"));
}

/// Starts a server that refuses everybody, as one does with wrong keys. Returns the settings of such a store.
fn refusing_store() -> [(&'static str, String); 5] {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", server.local_addr().unwrap());
    std::thread::spawn(move || {
        for client in server.incoming() {
            let mut client = client.unwrap();
            assert!(client.read(&mut [0; 4096]).unwrap() > 0);
            let body = "<Error><Code>SignatureDoesNotMatch</Code></Error>";
            let head = format!("content-length: {}\r\nconnection: close", body.len());
            write!(client, "HTTP/1.1 403 Forbidden\r\n{head}\r\n\r\n{body}").unwrap();
        }
    });
    [
        ("VIVACE_STORAGE_URL", "s3://traces".to_owned()),
        ("AWS_ENDPOINT", endpoint),
        ("AWS_ALLOW_HTTP", "true".to_owned()),
        ("AWS_ACCESS_KEY_ID", "a".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", "wrong".to_owned()),
    ]
}

#[test]
fn no_command_creates_a_mistyped_folder_silently() {
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("mistyped");
    let run = |command: &str| crate::running::vivace(&data).args(command.split(' ')).output().unwrap();
    for command in [
        "audit",
        "blocks",
        "redact --trace-id 1 --yes",
        "replay --partition all",
        "replay --partition all --discard-old",
    ] {
        let output = run(command);
        let is_named = String::from_utf8_lossy(&output.stderr).contains("there is no folder");
        assert!(!output.status.success() && is_named && !data.exists(), "{command}: {output:?}");
    }

    let dry_run = run("compactor --dry-run");
    let is_named = String::from_utf8_lossy(&dry_run.stderr).contains("mistyped");
    assert!(dry_run.status.success() && is_named && !data.exists(), "{dry_run:?}");
}

#[test]
fn a_store_that_refuses_the_process_stops_stages_and_commands_with_one_line() {
    let store = refusing_store();
    let mut settings = store.each_ref().map(|(name, value)| (*name, value.as_str()));
    for arguments in [
        "",
        "blocks",
        "audit",
        "compactor --dry-run",
        "redact --trace-id 0af7651916cd43dd8448eb211c80319c",
        "replay --partition 0 --discard-old",
    ] {
        let line = refusal(&arguments.split_whitespace().collect::<Vec<_>>(), &settings);
        assert!(
            line.starts_with("vivace: VIVACE_STORAGE_URL \"s3://traces\" cannot be used"),
            "{arguments}: {line}"
        );
        assert!(line.contains("403 Forbidden") && line.contains("AWS_SECRET_ACCESS_KEY"), "{line}");
    }
    settings[2].1 = "false";
    assert!(refusal(&[], &settings).contains("AWS_ALLOW_HTTP=true"));
}

#[test]
fn a_stage_of_its_own_needs_kafka() {
    for stage in ["distributor", "ingester", "querier", "query-frontend", "compactor", "metrics-generator"] {
        let line = refusal(&[stage], &[]);
        assert!(line.contains("VIVACE_KAFKA_BROKERS"), "{line}");
        let line = refusal(&[stage], &[("VIVACE_KAFKA_BROKERS", "kafka:9092")]);
        assert!(line.contains("VIVACE_STORAGE_URL"), "{line}");
    }
}

#[test]
fn a_stage_of_its_own_needs_a_named_address() {
    let on_kafka = [("VIVACE_KAFKA_BROKERS", "127.0.0.1:1"), ("VIVACE_STORAGE_URL", "file:///missing")];

    for (stage, port) in [
        ("distributor", "VIVACE_DISTRIBUTOR_GRPC_LISTEN"),
        ("ingester", "VIVACE_GRPC_LISTEN"),
        ("querier", "VIVACE_GRPC_LISTEN"),
        ("query-frontend", "VIVACE_GRPC_LISTEN"),
        ("compactor", "VIVACE_HTTP_LISTEN"),
        ("metrics-generator", "VIVACE_HTTP_LISTEN"),
    ] {
        let line = refusal(&[stage], &[&on_kafka[..], &[(port, "")]].concat());
        assert!(line.contains("set VIVACE_LISTEN_IP") && line.contains(port), "{stage}: {line}");
    }

    let advertised = [("VIVACE_GRPC_LISTEN", ""), ("VIVACE_ADVERTISE_ADDRESS", "traces-1:9095")];
    assert!(refusal(&[], &[on_kafka, advertised].concat()).contains("listens only on loopback"));
}

#[test]
fn a_kafka_that_is_not_there_is_waited_for_and_named() {
    let not_listening = tokio::net::TcpSocket::new_v4().unwrap();
    not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let nobody = not_listening.local_addr().unwrap().to_string();
    let store = tempfile::tempdir().unwrap();
    let store_url = format!("file://{}", store.path().display());
    let settings = [
        ("VIVACE_KAFKA_BROKERS", nobody.as_str()),
        ("VIVACE_STORAGE_URL", store_url.as_str()),
        ("VIVACE_KAFKA_START_TIMEOUT", "2s"),
        ("VIVACE_KAFKA_REQUEST_TIMEOUT", "1s"),
    ];
    let output = vivace(&["ingester"], &settings);
    assert!(!output.status.success());
    let text = String::from_utf8(output.stderr).unwrap();
    let waiting: Vec<_> =
        text.lines().filter(|line| line.contains("Kafka does not answer, waiting")).collect();
    assert_eq!(waiting.len(), 1, "{text}");
    assert!(waiting[0].contains(&nobody) && waiting[0].contains("VIVACE_KAFKA_START_TIMEOUT"), "{text}");
    let last = text.lines().last().unwrap();
    assert!(
        last.starts_with(&format!(
            "vivace: Kafka at {nobody} (VIVACE_KAFKA_BROKERS) did not answer within 2s"
        )),
        "{text}"
    );
    // And no third copy but librdkafka's own, once.
    assert!(text.lines().filter(|line| line.contains("client error")).count() <= 1, "{text}");
}

#[test]
fn config_prints_every_setting_as_it_is() {
    let output = vivace(&["config"], &[("VIVACE_INGESTER_BLOCK_AGE_MAX", "90s")]);
    assert!(output.status.success());
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.lines().any(|line| line == "VIVACE_INGESTER_BLOCK_AGE_MAX='1m 30s'"), "{text}");
    for limit in [
        "VIVACE_DISTRIBUTOR_REQUEST_BYTES_MAX",
        "VIVACE_DISTRIBUTOR_RECORD_BYTES_MAX",
        "VIVACE_DISTRIBUTOR_INFLIGHT_BYTES_MAX",
        "VIVACE_INGESTER_MEMORY_BYTES_MAX",
        "VIVACE_BLOCK_COLUMNS_MAX",
        "VIVACE_QUERY_FRONTEND_TRACE_SPANS_MAX",
    ] {
        assert!(text.contains(limit), "{limit} is not listed");
    }
    for (index, line) in
        text.lines().enumerate().filter(|(_, line)| line.contains("VIVACE_") && line.contains('='))
    {
        let before = text.lines().nth(index.wrapping_sub(1)).unwrap_or_default();
        let described = before.starts_with("# ") && before.len() > "#  Default: .".len() + 10;
        assert!(described, "{line} has no meaning: {before}");
    }
}

#[test]
fn config_shows_no_secret() {
    let secrets = [
        ("VIVACE_KAFKA_SASL_PASSWORD", "hunter2"),
        ("VIVACE_METRICS_GENERATOR_REMOTE_WRITE_HEADERS", "x-key=hunter2"),
    ];
    let output = vivace(&["config"], &secrets);
    let text = String::from_utf8(output.stdout).unwrap();
    for (variable, _) in secrets {
        assert!(text.lines().any(|line| line.starts_with(&format!("{variable}='***"))), "{variable}: {text}");
    }
    assert!(!text.contains("hunter2"), "{text}");
}

#[test]
fn ports_are_open_to_others_only_if_asked() {
    for (setting, ip) in [
        (None, "127.0.0.1"),
        (Some(("VIVACE_KAFKA_BROKERS", "kafka:9092")), "127.0.0.1"),
        (Some(("VIVACE_LISTEN_IP", "192.0.2.1")), "192.0.2.1"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_vivace"));
        let output = command.arg("config").env_clear().envs(setting).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        for port in [
            "VIVACE_HTTP_LISTEN=IP:3200",
            "VIVACE_GRPC_LISTEN=IP:9095",
            "VIVACE_DISTRIBUTOR_GRPC_LISTEN=IP:4317",
            "VIVACE_DISTRIBUTOR_HTTP_LISTEN=IP:4318",
            "VIVACE_ADMIN_LISTEN=127.0.0.1:3210",
        ] {
            let line = port.replace("IP", ip);
            assert!(text.lines().any(|shown| shown == line), "{setting:?}: no {line} in {text}");
        }
    }
}

#[test]
fn every_setting_that_the_documents_name_is_one() {
    let output = vivace(&["config"], &[]);
    let settings = String::from_utf8(output.stdout).unwrap();
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let pages = ["", "guides", "reference", "reference/api", "reference/formats", "design"]
        .into_iter()
        .flat_map(|folder| std::fs::read_dir(root.join("docs").join(folder)).unwrap())
        .map(|page| page.unwrap().path())
        .filter(|page| page.is_file());
    // Not settings: the client's variables, those of scripts, a removed one, and what an example calls a secret.
    let others = [
        "VIVACE_ENDPOINT",
        "VIVACE_TOKEN",
        "VIVACE_SECRET",
        "VIVACE_INGESTER_RECORD_BYTES_MAX",
        "VIVACE_MATRIX",
        "VIVACE_SCALING",
        "VIVACE_LIMITS",
    ];
    for page in pages.chain([root.join("README.md")]) {
        let text = std::fs::read_to_string(&page).unwrap();
        assert!(!text.contains("`…_"), "{} does not write a name out", page.display());
        for (at, _) in text.match_indices("VIVACE_") {
            let length = text[at..].find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            let name = &text[at..at + length.unwrap_or(text.len() - at)];
            let known = settings.lines().any(|line| {
                let line = line.trim_start_matches("# ");
                // A name that ends so stands for all that begin like that.
                line.strip_prefix(name).is_some_and(|line| line.starts_with('=') || name.ends_with('_'))
            });
            assert!(known || others.contains(&name), "{}: there is no {name}", page.display());
        }
    }
}

#[test]
fn the_version_is_told_without_settings() {
    let output = vivace(&["--version"], &[("VIVACE_NOTHING", "x")]);
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.starts_with(&format!("vivace {}", env!("CARGO_PKG_VERSION"))), "{text}");
    assert!(vivace(&["config"], &[("VIVACE_ENDPOINT", "http://a")]).status.success(), "it is the client's");
}
