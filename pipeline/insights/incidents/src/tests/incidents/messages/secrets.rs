//! What messages disclose of the spans that fail.

use super::*;

/// The message about an outage of every second request. Only those that fail have this error, and this attribute value.
async fn message_about(key: &str, value: &str, error: &str) -> Json {
    let request = |number: u64| {
        let has_failed = number < WATCHED * 30 && number.is_multiple_of(2);
        let attributes = vec![attribute(key, if has_failed { value } else { "usual" })];
        of_request(failing(span(1, 0, 2, attributes), has_failed, error), number, number)
    };
    let spans = vec![of_service("orders", (1..HISTORY * 30).map(request).collect())];

    let installation = Installation::new(spans, NOW.0 - WATCHED * MINUTE).await;
    installation.watch(&mut [installation.watcher()], 8).await;
    installation.messages().remove(0)
}

#[tokio::test]
async fn a_message_names_an_attribute_without_its_value_and_quotes_an_error_without_its_password() {
    // The headline of the web UI cuts this error within the password.
    let error = "cannot connect because of the string Pwd='hunter hunter hunter hunter' in use";
    let message = message_about("customer.name", "hunter", error).await;

    assert!(!message.to_string().contains("hunter"), "{message}");
    let cause = message["cause"].as_str().unwrap();
    assert!(
        cause.contains("the string Pwd=*** (") && cause.contains("one value of customer.name"),
        "{cause}"
    );
}

#[tokio::test]
async fn a_message_has_the_value_of_infrastructure() {
    let message = message_about("cloud.region", "eu-west-1", "no").await;
    assert!(message["cause"].as_str().unwrap().contains("cloud.region = eu-west-1"), "{message}");
}
