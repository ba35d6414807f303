//! Writes the series of Jaeger UI's Monitor as Jaeger's `MetricFamily`.

use std::io::{self, Write};

use axum::body::Body;
use vivace_endpoint::response::encoded_body::Encoded;
use vivace_endpoint::response::json::{Object, double, string};
use vivace_model::{UnixNanos, go_duration};
use vivace_query::{QueryError, compute};
use vivace_summaries::Scope;
use vivace_summaries::monitor::{Measure, Monitor, Series, WINDOW_MAX};
use vivace_traceql_syntax::ast::Pipeline;

use super::context::Context;

const LABELS: [&str; 2] = ["service_name", "operation"];

pub(super) async fn answer(
    context: &Context,
    scope: Scope,
    monitor: Monitor,
    spans: Pipeline,
) -> Result<Body, QueryError> {
    let too_long = monitor.step.max(monitor.window) > WINDOW_MAX;
    context.warn(too_long.then(|| format!("step and ratePer are at most {}", go_duration(WINDOW_MAX))));
    let mut encoded = Encoded::new(&context.api.memory, context.api.config.answer_bytes_max);
    let encode = |scope| async move {
        let series = monitor.series(scope, spans).await?;
        compute(move || {
            write_family(&mut encoded, monitor, &series).map_err(|_| encoded.failure())?;
            Ok(encoded.into_body())
        })
        .await
    };
    context.accept(scope.run("monitor", encode).await?)
}

fn write_family<W: Write>(out: &mut W, monitor: Monitor, series: &[Series]) -> io::Result<()> {
    let Monitor { measure, by_operation, .. } = monitor;
    let (name, help) = match measure {
        Measure::Calls => ("call_rate", "calls per second".to_owned()),
        Measure::Errors => ("error_rate", "share of calls that failed".to_owned()),
        Measure::Latency(q) => ("latencies", format!("quantile {q} of latencies, in milliseconds")),
    };
    Object::write(out, |object| {
        // Jaeger UI tells the answers apart by these names.
        object.string("name", &format!("service_{}{name}", if by_operation { "operation_" } else { "" }))?;
        object.string("type", "GAUGE")?;
        object.string("help", &help)?;
        object.full_list("metrics", series, |out, series| {
            Object::write(out, |object| {
                object.full_list("labels", LABELS.iter().zip(&series.labels), |out, (name, value)| {
                    Object::write(out, |object| {
                        object.string("name", name)?;
                        string(object.field("value")?, value)
                    })
                })?;
                object.full_list("metricPoints", &series.points(), write_point)
            })
        })
    })
}

fn write_point<W: Write>(out: &mut W, point: &(UnixNanos, f64)) -> io::Result<()> {
    let (UnixNanos(time), value) = point;
    let time = jiff::Timestamp::from_nanosecond(i128::from(*time)).map_err(io::Error::other)?;
    Object::write(out, |object| {
        Object::write(object.field("gaugeValue")?, |object| double(object.field("doubleValue")?, *value))?;
        write!(object.field("timestamp")?, "\"{time}\"")
    })
}
