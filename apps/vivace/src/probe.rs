//! `vivace probe`: the prober as a process, with metrics on a port of its own.
//! Owns: its arguments, ports, signals and exit code. Does not own: what is sent, and which answers are correct
//! (vivace-probe).

mod target;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use vivace_cli::{Certificates, ENDPOINT_VARIABLE, PartlyDone};
use vivace_model::SystemClock;
use vivace_probe::{Config, Metrics, Probe, ProbeTally};
use vivace_runtime::{
    AdminState, ConnectionMetrics, Listener, Readiness, Server, ServerOptions, health_router, new_registry,
    shutdown_signal,
};

use self::target::Target;
use crate::servers;
use crate::status::monitor;
use crate::version::BUILD;

/// Where metrics are served without `--listen`.
const LISTEN_DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 3201);
/// Most traces per second: a prober is not a load generator.
const RATE_MAX: f64 = 1000.0;
/// How long to wait for the last answers after the end of sending.
const LAST_ANSWERS_WAIT: Duration = Duration::from_secs(10);

/// Arguments of the prober.
#[derive(Args, Clone, Debug)]
// The last of two equal options wins, so that `extraArgs` of the chart can replace what the chart sets.
#[command(args_override_self = true)]
pub(crate) struct Arguments {
    /// URL of the query API. Default: port 3200 of the host of `--otlp`, or `http://localhost:3200`.
    #[arg(long, env = ENDPOINT_VARIABLE, hide_env_values = true)]
    endpoint: Option<String>,
    /// URL of OTLP over gRPC. Default: port 4317 of the host of `--endpoint`. With other ports, both must be set.
    #[arg(long)]
    otlp: Option<String>,
    /// Tenant, if multi-tenancy is on.
    #[arg(long)]
    tenant: Option<String>,
    /// Traces per second.
    #[arg(long, default_value_t = 2.0)]
    rate: f64,
    /// Stop after this time, such as `5m`. Exit code 0: nothing was lost, duplicated or miscounted. By default it runs
    /// until SIGTERM or Ctrl-C.
    #[arg(long = "for", value_parser = vivace_cli::times::duration)]
    duration: Option<Duration>,
    /// Address to serve the prober's metrics on. Default: `127.0.0.1:3201`, or a free port if that is in use.
    #[arg(long)]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    certificates: Certificates,
}

/// Probes until the time is over or a signal comes.
///
/// # Errors
/// If it cannot start, if spans were lost, duplicated or miscounted, or if answers are missing.
pub(crate) async fn run(arguments: Arguments) -> Result<()> {
    if !(arguments.rate > 0.0 && arguments.rate <= RATE_MAX) {
        bail!("--rate must be above 0 and at most {RATE_MAX}");
    }
    let Target { api, otlp } =
        Target::new(&arguments.endpoint.unwrap_or_default(), &arguments.otlp.unwrap_or_default())?;
    let registry = new_registry(&BUILD);
    let config = Config {
        otlp: otlp.as_str().trim_end_matches('/').to_owned(),
        api: api.to_string(),
        tenant: arguments.tenant,
        traces_per_second: arguments.rate,
        client: arguments.certificates.for_http(reqwest::Client::builder())?.build()?,
        otlp_tls: arguments.certificates.for_grpc()?,
        otlp_token: arguments.certificates.token().cloned().unwrap_or_default(),
        ..Config::default()
    };
    let metrics = Metrics::new(&mut registry.lock());
    let probe = Probe::new(config, Arc::new(SystemClock), metrics)?;
    let listener = match arguments.listen {
        Some(address) => servers::listen(address, "--listen")?,
        None => listen_preferring(LISTEN_DEFAULT)?,
    };
    let address = listener.local_addr()?;
    let [otlp, api] = [otlp, api].map(|url| url.origin().ascii_serialization());
    info!(%otlp, %api, "probing, with metrics on {address}");
    let stop = CancellationToken::new();
    let readiness = Readiness::new(stop.clone());
    readiness.check("probe").ready();
    let connections = ConnectionMetrics::new(&mut registry.lock());
    let monitor = monitor::run(Arc::clone(&registry), readiness.clone(), Arc::new(SystemClock));
    let routes = health_router(AdminState { registry, readiness, build: BUILD, settings: Arc::default() });
    let server = Server::new("probe", listener, routes, ServerOptions::default(), connections);
    let end = tokio::select! {
        biased;
        () = shutdown_signal() => End::Signal,
        _ = probe.run(stop.clone()) => End::Answered,
        end = time_is_over(arguments.duration, &stop, || probe.tally().all_failed()) => end,
        // Until the process ends.
        () = server.run(CancellationToken::new()) => End::Signal,
        () = monitor => End::Signal,
    };
    info!("{}", probe.report());
    verdict(&probe.tally(), end, &probe.last_error())?;

    // Without --for, a signal is the only way to end.
    if end == End::Signal && arguments.duration.is_some() {
        bail!(PartlyDone(
            "stopped before the time of --for was over, so the last traces were not checked".into()
        ));
    }

    Ok(())
}

/// Opens this port, or else a free one: metrics that nobody has asked for must not prevent a run.
fn listen_preferring(address: SocketAddr) -> Result<Listener> {
    match Listener::bind(address) {
        Ok(listener) => Ok(listener),
        Err(error) => {
            warn!(%address, %error, "cannot serve metrics there, taking a free port");
            servers::listen(SocketAddr::new(address.ip(), 0), "--listen")
        }
    }
}

/// How the prober ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// Stopped by a signal: open checks do not count.
    Signal,
    /// The time was over, and all checks are complete.
    Answered,
    /// The time was over, and the last checks had no response.
    Late,
    /// The time was over, and every query had failed.
    Failed,
}

/// Stops sending after `duration`, then waits for the last answers. It does not wait if all queries have failed so far.
async fn time_is_over(
    duration: Option<Duration>,
    stop: &CancellationToken,
    all_failed: impl Fn() -> bool,
) -> End {
    let Some(duration) = duration else { return std::future::pending().await };
    tokio::time::sleep(duration).await;
    stop.cancel();
    if all_failed() {
        return End::Failed;
    }
    tokio::time::sleep(LAST_ANSWERS_WAIT).await;
    End::Late
}

fn verdict(tally: &ProbeTally, end: End, error: &str) -> Result<()> {
    let error = if error.is_empty() { String::new() } else { format!(": {error}") };
    if tally.acknowledged == 0 {
        bail!("none of {} traces was acknowledged{error}", tally.sent);
    }
    if !tally.sound() {
        bail!("{tally}");
    }
    match end {
        End::Signal | End::Answered => Ok(()),
        End::Late => {
            bail!("the last queries had no response within {} s{error}", LAST_ANSWERS_WAIT.as_secs())
        }
        End::Failed => bail!("all queries failed{error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn metrics_are_on_loopback_and_avoid_a_port_in_use() {
        let taken = Listener::bind((LISTEN_DEFAULT.ip(), 0).into()).unwrap();
        let listener = listen_preferring(taken.local_addr().unwrap()).unwrap();
        assert!(listener.local_addr().unwrap().ip().is_loopback());
    }

    #[test]
    fn loss_and_doubles_are_no_success() {
        let good = ProbeTally { sent: 2, acknowledged: 1, late: 1, errors: 5, ..ProbeTally::default() };
        let verdict =
            |tally: ProbeTally| verdict(&tally, End::Answered, "").map_err(|error| error.to_string());
        assert_eq!(verdict(good), Ok(()));
        assert_eq!(
            verdict(ProbeTally { acknowledged: 0, ..good }).unwrap_err(),
            "none of 2 traces was acknowledged"
        );
        assert!(verdict(ProbeTally { missing: 1, ..good }).unwrap_err().contains("1 traces are missing"));
        assert!(verdict(ProbeTally { miscounts: 1, ..good }).is_err());
        assert!(verdict(ProbeTally { unanswered: 1, ..good }).is_err());
    }

    #[test]
    fn a_server_that_falls_silent_is_no_success_unless_the_prober_was_stopped() {
        let tally = ProbeTally { sent: 2, acknowledged: 2, found_by_id: 1, ..ProbeTally::default() };
        let late = verdict(&tally, End::Late, "connection refused").unwrap_err().to_string();
        assert_eq!(late, "the last queries had no response within 10 s: connection refused");
        assert!(verdict(&tally, End::Signal, "").is_ok());
        let failed = verdict(&tally, End::Failed, "connection refused").unwrap_err().to_string();
        assert_eq!(failed, "all queries failed: connection refused");
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_comes_whether_or_not_anybody_answers() {
        let duration = Duration::from_secs(5);
        for (all_failed, end, wait) in
            [(false, End::Late, LAST_ANSWERS_WAIT), (true, End::Failed, Duration::ZERO)]
        {
            let (started, stop) = (tokio::time::Instant::now(), CancellationToken::new());
            assert_eq!(time_is_over(Some(duration), &stop, || all_failed).await, end);
            assert!(stop.is_cancelled());
            assert_eq!(started.elapsed(), duration + wait);
        }
    }
}
