//! Spans as they come out of logs and consoles, and the messages for what cannot be read.

use super::*;

/// The first resource of a file with one trace, which has no problem.
fn exported(file: impl AsRef<[u8]>) -> Value {
    let (mut contents, report) = open(file);
    assert_eq!(report.problem_count, 0, "{report:?}");

    let mut line = Vec::new();
    write_lines(&mut line, &contents.take_only().unwrap().decode().unwrap()).unwrap();
    serde_json::from_slice::<Value>(&line).unwrap()["resourceSpans"][0].take()
}

#[test]
fn the_prefixes_of_containers_are_removed_from_each_line() {
    let expected = exported(otlp([1, 2]).to_string());
    for prefix in [
        "2026-01-05T08:00:00.1Z ",
        "[pod/shop-1/app] 2026-01-05T08:00:00+01:00 ",
        "shop-1  | ",
        "shop-1  | 2026-01-05T08:00:00Z ",
        "\x1b[36mshop-1  | \x1b[0m",
        "2026-01-05T08:00:00Z stdout F ",
    ] {
        let text = format!("{}\n{:#}", otlp([1]), otlp([2]));
        let lines: Vec<_> = text.lines().map(|line| format!("{prefix}{line}")).collect();
        assert_eq!(exported(lines.join("\r\n")), expected, "{prefix}");
    }

    let line = otlp([1, 2]).to_string();
    let (head, tail) = line.split_at(40);
    assert_eq!(
        exported(format!("2026-01-05T08:00:00Z stdout P {head}\n2026-01-05T08:00:00Z stdout F {tail}\n")),
        expected
    );
}

#[test]
fn spans_are_found_among_log_lines_which_are_no_spans() {
    let lines = [
        "[main] INFO started".to_owned(),
        format!("[main] INFO Exporter {{}} - {}", otlp([1])["resourceSpans"][0]),
        json!({"level": "info", "name": "shop", "traceId": TRACE, "id": "4711"}).to_string(),
        format!("INFO: {}", otlp([2])),
        format!(r#"{{"Message":{},"data":{{}}}}"#, json!(otlp([3]).to_string())),
        json!({"name": "basket", "traceId": TRACE, "id": "4711"}).to_string(),
    ];
    let report = open(lines.join("\n")).1;
    assert_eq!((report.spans, report.problem_count, report.log_lines), (3, 0, 3), "{report:?}");
}

#[test]
fn the_console_exporters_of_python_and_go_lose_nothing() {
    let time = "1970-01-01T01:00:02.5+01:00";
    let context = json!({"trace_id": format!("0x{TRACE}"), "span_id": format!("0x{}", id(1)),
        "trace_state": "['{key=dd, value=s:1}', '{key=a, value=b}']"});
    let python = json!({"name": "pay", "context": context, "kind": "SpanKind.CLIENT", "parent_id": format!("0x{}", id(2)),
        "start_time": time, "end_time": time, "status": {"status_code": "ERROR", "description": "no"},
        "attributes": {"sum": 2.0}, "events": [{"name": "retry", "timestamp": time}], "links": [{"context": context}],
        "resource": {"attributes": {"service.name": "shop"}}});

    let context = json!({"TraceID": TRACE, "SpanID": id(1), "TraceState": "dd=s:1,a=b"});
    let go = json!({"Name": "pay", "SpanContext": context, "SpanKind": 3, "Parent": {"SpanID": id(2)},
        "StartTime": time, "EndTime": time, "Status": {"Code": "Error", "Description": "no"},
        "Attributes": [{"Key": "sum", "Value": {"Type": "FLOAT64", "Value": 2}}],
        "Events": [{"Name": "retry", "Time": time}], "Links": [{"SpanContext": context}],
        "Resource": [{"Key": "service.name", "Value": {"Type": "STRING", "Value": "shop"}}]});

    let mut expected = otlp([]);
    expected["resourceSpans"][0]["scopeSpans"][0]["spans"] = json!([{"traceId": TRACE, "spanId": id(1),
        "parentSpanId": id(2), "traceState": "dd=s:1,a=b", "name": "pay", "kind": 3, "status": {"code": 2, "message": "no"},
        "startTimeUnixNano": 2.5e9, "endTimeUnixNano": 2.5e9, "attributes": [{"key": "sum", "value": {"doubleValue": 2}}],
        "events": [{"name": "retry", "timeUnixNano": 2.5e9}],
        "links": [{"traceId": TRACE, "spanId": id(1), "traceState": "dd=s:1,a=b"}]}]);
    let expected = exported(expected.to_string());

    let mut new_go = go.clone();
    new_go["Attributes"] = json!([{"sum": 2.0}]);
    new_go["Resource"] = json!({"service.name": "shop"});

    let not_finite = python.to_string().replace("2.0", r#"["\" NaN", -Infinity]"#);
    assert!(
        exported(not_finite).to_string().contains(r#"{"stringValue":"\" NaN"},{"stringValue":"-Infinity"}"#)
    );

    for span in [python, go, new_go] {
        let found = exported(format!("{span:#}"));
        assert_eq!(found["resource"], expected["resource"]);
        assert_eq!(found["scopeSpans"][0]["spans"], expected["scopeSpans"][0]["spans"]);
    }
}

#[test]
fn an_unpaired_surrogate_costs_one_character_in_each_format() {
    let python = json!({"name": NAME, "context": {"trace_id": TRACE, "span_id": id(1)}, "parent_id": null,
        "start_time": "2026-01-05T08:00:00Z"});

    for text in texts().into_iter().chain([python.to_string()]) {
        let (contents, report) = open(text.replace("GET", r"\ud83d\ud83d\ude00\udc00"));
        assert_eq!(report.problems(), [""; 0], "{text}");
        assert_eq!(contents.traces()[0].name, NAME.replace("GET", "\u{fffd}\u{1f600}\u{fffd}"), "{text}");
    }

    assert_eq!(json::parse::<String>(br#""\\ud83d""#).unwrap(), r"\ud83d");
}

#[test]
fn other_encodings_are_named_and_not_guessed() {
    let text = otlp([1]).to_string();
    let latin_1: Vec<u8> = text.chars().map(|character| u8::try_from(character).unwrap()).collect();
    let [little_endian, big_endian]: [Vec<u8>; 2] =
        [u16::to_le_bytes, u16::to_be_bytes].map(|bytes| text.encode_utf16().flat_map(bytes).collect());

    for (file, cause) in [
        (latin_1, "line 1: the text is not UTF-8"),
        (little_endian, "byte 0: the text is UTF-16 without a byte order mark"),
        (big_endian, "byte 0: the text is UTF-16 without a byte order mark"),
    ] {
        let report = open(file).1;
        assert!(report.spans == 0 && report.is_recognised, "{report:?}");
        assert_eq!(report.problems(), [format!("{cause}: save it as UTF-8")]);
    }
}

#[test]
fn a_message_names_the_cause() {
    let deep = format!("{{\"a\":{}{}}}", "[".repeat(300), "]".repeat(300));
    for (file, cause) in [
        (deep.as_bytes(), "nested too deeply"),
        (b"\xfd7zXZ\0\0", "(xz)"),
        (b"PK\x05\x06\0\0\0\0", "the zip archive is empty"),
        (b"info\tready\ninfo\tResourceSpans #0\n", "debug exporter"),
        (b"{\"a\":\"\xc3\xbc\xfc\"}", "not UTF-8"),
    ] {
        let message = open(file).1.no_spans("it");
        assert!(message.contains(cause), "{message}");
    }
}

#[test]
fn only_the_keys_of_zipkin_make_a_span_without_an_endpoint() {
    for (line, spans) in [
        (json!({"traceId": TRACE, "id": id(1)}), 1),
        (json!({"traceId": TRACE, "id": "2", "name": "pay", "timestamp": 1_767_600_000_000_000_u64}), 1),
        (
            json!({"traceId": TRACE, "id": "17", "timestamp": 1_767_600_000_000_u64, "duration": 12, "path": "/"}),
            0,
        ),
        (json!({"traceId": TRACE, "id": "1767600000000", "name": "shop", "lvl": 30}), 0),
        (json!({"traceId": TRACE, "id": id(1), "msg": "saved", "annotations": []}), 0),
        (json!({"traceId": TRACE, "id": "4711", "msg": "saved", "duration": 12, "annotations": []}), 0),
        (json!({"traceId": TRACE, "id": id(1), "annotations": []}), 1),
        (json!({"traceId": TRACE, "id": id(1), "duration": 12, "annotations": [], "zone": "a"}), 1),
    ] {
        assert_eq!(open(line.to_string()).1.spans, spans, "{line}");
    }
}

#[test]
fn a_float_keeps_its_last_digit() {
    assert_eq!(json::parse::<Value>(b"0.12088995980580641").unwrap(), 0.120_889_959_805_806_41);
}

#[test]
fn a_bad_line_is_reported_once() {
    for bad in [r#"{"key":"a"},{"key":"b"}]}"#, r#"{"level":"info"} started"#, "{bad}}"] {
        let report = open(format!("{bad}\n{bad}\n{}\n", otlp([1]))).1;
        assert_eq!((report.spans, report.problem_count), (1, 2), "{bad}: {report:?}");
    }
}

#[test]
fn an_invalid_span_does_not_hide_that_its_line_is_truncated() {
    let line = otlp([1, 2]).to_string().replace(&id(2), "xy");
    let report = open(&line[..line.len() - 1]).1;
    assert_eq!((report.spans, report.problem_count), (1, 2), "{report:?}");
}

#[test]
fn early_versions_of_go_keep_parents_events_and_errors() {
    let time = "2020-08-11T11:36:01Z";
    for (code, is_error) in
        [(json!(0), false), (json!("Unset"), false), (json!(13), true), (json!("Error"), true)]
    {
        let go = json!({"Name": "pay", "SpanContext": {"TraceID": TRACE, "SpanID": id(1)}, "ParentSpanID": id(2),
            "StartTime": time, "EndTime": time, "StatusCode": code, "MessageEvents": [{"Name": "retry", "Time": time}]});

        let resource = exported(go.to_string());
        let span = &resource["scopeSpans"][0]["spans"][0];
        assert_eq!(span["parentSpanId"], id(2));
        assert_eq!(span["events"][0]["name"], "retry");
        assert_eq!(span["status"]["code"].as_u64() == Some(2), is_error, "{code}");
    }
}
