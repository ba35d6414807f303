//! Tests of changes, incidents, answers and messages through their routes, with the real watcher.

mod changes;
mod ignored_errors;
mod incident_courses;
mod incidents;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use object_store::ObjectStoreExt;
use serde_json::Value as Json;
use tower::ServiceExt;
use vivace_access::Mask;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::{ResourceSpans, Span, TracesData};
use vivace_query::Config;
use vivace_query_fixture::caller::{BEGIN, Caller, S, encoded, list, span, texts, word};
use vivace_query_fixture::{NOW, Options, expire_catalogs, home};
use vivace_testkit::{attribute, of_service};
use vivace_traceql_evaluation::VisibleSpans;
