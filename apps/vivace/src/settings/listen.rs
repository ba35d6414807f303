//! The IP addresses on which a process listens.
//! Guarantee: a port is open to other machines only at an address that the operator has named for it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Result, ensure};
use vivace_runtime::Environment;

use super::{ProcessConfig, Settings};

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const HTTP: &str = "VIVACE_HTTP_LISTEN";
const GRPC: &str = "VIVACE_GRPC_LISTEN";
const ADMIN: &str = "VIVACE_ADMIN_LISTEN";

/// Gives `VIVACE_LISTEN_IP`, or else loopback, to each port whose setting has no IP address. Returns the settings of
/// the ports that got loopback for lack of any address.
pub(super) fn complete_addresses(environment: &mut Environment) -> BTreeSet<String> {
    // A wrong address is refused where it is read.
    let named_ip = environment.value("VIVACE_LISTEN_IP").and_then(|ip| ip.trim().parse().ok());
    let default_ip = named_ip.unwrap_or(LOOPBACK);
    let process = ProcessConfig::default();
    let otlp = vivace_distributor::Config::default();

    let mut unnamed = RefCell::new(BTreeSet::new());
    for (variable, address) in [
        (HTTP, process.http_listen),
        (GRPC, process.grpc_listen),
        ("VIVACE_DISTRIBUTOR_GRPC_LISTEN", otlp.grpc_listen),
        ("VIVACE_DISTRIBUTOR_HTTP_LISTEN", otlp.http_listen),
    ] {
        environment.set_default(variable, SocketAddr::new(default_ip, address.port()).to_string());
        if environment.value(variable).is_none() {
            unnamed.get_mut().insert(variable.to_owned());
        }
    }

    // `3200` and `:3200` change only the port.
    environment.rewrite(|variable, value| {
        let (host, port) = value.trim().split_once(':').unwrap_or(("", value.trim()));
        let port = port.parse().ok().filter(|_| variable.ends_with("_LISTEN"))?;
        let ip = match host {
            "" if variable != ADMIN => {
                unnamed.borrow_mut().insert(variable.to_owned());
                default_ip
            }
            "" | "localhost" => LOOPBACK,
            _ => return None,
        };
        Some(SocketAddr::new(ip, port).to_string())
    });

    if named_ip.is_some() { BTreeSet::new() } else { unnamed.into_inner() }
}

impl Settings {
    /// Refuses a stage whose ports nobody has given an address. On loopback, it would start well and get no calls.
    pub(crate) fn require_named_ports(&self, serves_grpc: bool, receives_spans: bool) -> Result<()> {
        let is_opened = |variable: &&str| match *variable {
            HTTP => true,
            GRPC => serves_grpc,
            _ => receives_spans,
        };
        let unnamed: Vec<_> = self.unnamed_ports.iter().map(String::as_str).filter(is_opened).collect();
        ensure!(
            unnamed.is_empty(),
            "a stage that runs as a process of its own needs an address to listen on: set VIVACE_LISTEN_IP to an \
             address of this machine, to 0.0.0.0 for all, or to 127.0.0.1 if all stages run here; or give IP:port in \
             {}. Without VIVACE_ACCESS_MODES, whoever reaches that address can read and send spans",
            unnamed.join(" and ")
        );
        Ok(())
    }

    /// Refuses to send other processes to an address at which this one does not listen. An operator who names loopback
    /// may have a proxy there.
    pub(crate) fn require_reachable(&self) -> Result<()> {
        let advertised = self.process.advertised();
        let host = advertised.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']));
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        ensure!(
            is_loopback || !self.unnamed_ports.contains(GRPC),
            "VIVACE_ADVERTISE_ADDRESS sends other processes to {advertised}, but this one listens only on loopback: \
             set VIVACE_LISTEN_IP or {GRPC} to an address that they reach, or unset VIVACE_ADVERTISE_ADDRESS"
        );
        Ok(())
    }

    /// Whether the ports of Zipkin and Jaeger may open unasked at the IP address of OTLP over HTTP. An address that
    /// was named for that port alone is not meant for them.
    pub(crate) fn may_share_otlp_ip(&self) -> bool {
        let ip = self.distributor.http_listen.ip();
        ip.is_loopback() || self.process.listen_ip == Some(ip)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The settings of variables that are written as `NAME=value`, without `VIVACE_`.
    fn settings(variables: &str) -> Settings {
        let pairs = variables.split_whitespace().map(|variable| variable.split_once('=').unwrap());
        let variables = pairs.map(|(name, value)| (format!("VIVACE_{name}"), value.to_owned()));
        Settings::load(Environment::new(variables)).unwrap().0
    }

    #[test]
    fn a_stage_needs_an_address_for_each_port_that_it_opens() {
        let otlp = "HTTP_LISTEN=localhost:1 DISTRIBUTOR_GRPC_LISTEN=[::]:2 DISTRIBUTOR_HTTP_LISTEN=0.0.0.0:3";

        for (variables, serves_grpc, receives_spans, missing) in [
            ("", false, false, Some("in VIVACE_HTTP_LISTEN.")),
            ("HTTP_LISTEN=3300", false, false, Some("in VIVACE_HTTP_LISTEN.")),
            ("HTTP_LISTEN=0.0.0.0:3300 ADMIN_LISTEN=3310", false, false, None),
            ("HTTP_LISTEN=0.0.0.0:3300", true, false, Some("in VIVACE_GRPC_LISTEN.")),
            ("HTTP_LISTEN=0.0.0.0:3300", false, true, Some("and VIVACE_DISTRIBUTOR_HTTP_LISTEN.")),
            (&format!("{otlp} DISTRIBUTOR_ZIPKIN_LISTEN=off"), false, true, None),
            (&format!("{otlp} DISTRIBUTOR_ZIPKIN_LISTEN=9411"), false, true, Some("ZIPKIN_LISTEN.")),
            ("LISTEN_IP=127.0.0.1 HTTP_LISTEN=3300", true, true, None),
        ] {
            let problem = settings(variables).require_named_ports(serves_grpc, receives_spans).err();
            assert_eq!(problem.is_some(), missing.is_some(), "{variables}");
            if let Some((problem, missing)) = problem.zip(missing) {
                assert!(problem.to_string().contains(missing), "{variables}: {problem}");
            }
        }
    }

    #[test]
    fn a_process_advertises_only_an_address_at_which_it_can_be_reached() {
        assert_eq!(settings("KAFKA_BROKERS=kafka:9092").process.advertised(), "127.0.0.1:9095");

        for (variables, is_reachable) in [
            ("", true),
            ("ADVERTISE_ADDRESS=localhost:9095", true),
            ("ADVERTISE_ADDRESS=[::1]:9095", true),
            ("ADVERTISE_ADDRESS=traces-1:9095", false),
            ("ADVERTISE_ADDRESS=traces-1:9095 HTTP_LISTEN=0.0.0.0:3200", false),
            ("ADVERTISE_ADDRESS=traces-1:9095 GRPC_LISTEN=0.0.0.0:9095", true),
            ("ADVERTISE_ADDRESS=traces-1:9095 LISTEN_IP=0.0.0.0", true),
        ] {
            assert_eq!(settings(variables).require_reachable().is_ok(), is_reachable, "{variables}");
        }
    }

    #[test]
    fn the_address_of_one_port_opens_no_other() {
        for (variables, is_shared) in [
            ("", true),
            ("LISTEN_IP=0.0.0.0", true),
            ("LISTEN_IP=0.0.0.0 DISTRIBUTOR_HTTP_LISTEN=localhost:4318", true),
            ("DISTRIBUTOR_HTTP_LISTEN=0.0.0.0:4318", false),
            ("LISTEN_IP=192.0.2.1 DISTRIBUTOR_HTTP_LISTEN=0.0.0.0:4318", false),
        ] {
            assert_eq!(settings(variables).may_share_otlp_ip(), is_shared, "{variables}");
        }
    }
}
