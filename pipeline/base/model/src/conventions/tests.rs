//! Labels and reasons, in both generations of the conventions.

use super::*;

/// `key=value|key=value`: the attributes of the span and of its events, and `message`.
struct Fields(&'static str);

impl Fields {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.split('|').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))
    }
}

impl SpanFields for Fields {
    fn attribute(&self, key: &str) -> Option<Cow<'_, str>> {
        assert!(attribute_keys().any(|known| known == key), "blocks do not read {key}");
        self.get(key).map(Cow::from)
    }

    fn event_attribute(&self, key: &str) -> Option<Cow<'_, str>> {
        self.get(key).map(Cow::from)
    }

    fn status_message(&self) -> &str {
        self.get("message").unwrap_or_default()
    }
}

#[test]
fn calls_are_named_by_statement_or_by_host_and_route() {
    for (name, kind, fields, label) in [
        (
            "SELECT",
            CLIENT,
            "db.statement=SELECT a\n FROM t1 WHERE b = 'it''s'",
            "SELECT a FROM t1 WHERE b = ?",
        ),
        (
            "q",
            CLIENT,
            "db.query.text=/* 7 */ delete from é where a in (1, 2.5,$3)",
            "delete from é where a in (?)",
        ),
        ("q", CLIENT, "db.statement=SELECT id, name, price, weight, colour FROM p -- 7", "SELECT … FROM p"),
        ("GET", CLIENT, "db.statement=GET session:ada|server.address=redis", ""),
        ("GET", CLIENT, "db.system=redis|db.statement=GET session:ada", "redis GET session:*"),
        ("GET", CLIENT, "db.system=redis|db.statement=GET u17:name", "redis GET"),
        ("get", CLIENT, "db.system.name=memcached|server.address=cache", "memcached get"),
        ("POST", CLIENT, "http.url=https://ada:secret@mail:8140/v3/send?key=1", "POST mail:8140/v3/send"),
        ("HTTP GET", CLIENT, "url.full=http://shop/orders/7/items/c-07", "GET shop/orders/{id}/items/{id}"),
        ("GET", CLIENT, "server.address=shop|url.template=/users/{name}", "GET shop/users/{name}"),
        ("get", SERVER, "http.url=http://shop/a/7|http.route=/a/:id", "GET /a/:id"),
        ("GET /cart", SERVER, "url.path=/cart", ""),
        ("GET", CLIENT, "", ""),
    ] {
        assert_eq!(Description::of(name, kind, false, &Fields(fields)).label, label, "{fields}");
    }
    assert_eq!(["http://a@b:1/c", "http://[::1]", "/to/http://b"].map(host_of), ["b", "[::1]", ""]);
}

#[test]
fn the_reason_of_a_failure_is_found_wherever_it_stands() {
    for (fields, reason) in [
        ("message=declined\n  at pay()|exception.type=Io", "declined"),
        ("message=no rate|exception.type=KeyError|exception.message=no rate", "KeyError: no rate"),
        ("error.kind=Timeout|http.status_code=500", "Timeout"),
        ("error=card declined", "card declined"),
        ("error=true|error.type=UnknownHostException", "UnknownHostException"),
        ("error.type=503|http.response.status_code=503", "HTTP 503"),
        ("message=503|http.status_code=503", "HTTP 503"),
        ("rpc.grpc.status_code=14|http.status_code=200", "RPC UNAVAILABLE"),
        ("rpc.response.status_code=DEADLINE_EXCEEDED", "RPC DEADLINE_EXCEEDED"),
        ("error.type=1213", "1213"),
        ("http.status_code=200", ""),
    ] {
        let of = |failed| Description::of("call", CLIENT, failed, &Fields(fields)).reason;
        assert_eq!([of(true), of(false)], [reason, ""], "{fields}");
    }
}
