//! Network namespaces for the hosts of zones, with a router between them that can drop packets.
//! The router is the namespace of this process, which must be [its own](leave_for_own_network): nothing here touches
//! the machine's network. This process reaches every host, whatever is dropped between them.

use std::ffi::OsString;
use std::fs;
use std::net::Ipv4Addr;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use vivace_testkit::Process;

/// Set in a process that runs in a network namespace of its own.
const ISOLATED: &str = "IN_OWN_NETWORK_NAMESPACE";
const START_LIMIT: Duration = Duration::from_secs(30);

/// Runs this program again with these arguments, in a new network namespace, and returns how it ended. Returns none in
/// that namespace. It needs unprivileged user namespaces, or sudo without a password.
///
/// # Errors
/// When it may not create one.
pub fn leave_for_own_network(
    arguments: impl IntoIterator<Item = OsString>,
) -> anyhow::Result<Option<ExitStatus>> {
    if std::env::var_os(ISOLATED).is_some() {
        run("ip link set lo up")?;
        return Ok(None);
    }

    let unprivileged = "unshare --map-root-user --net";
    let has_user_namespaces = run(&format!("{unprivileged} true")).is_ok();
    let mut command = command(if has_user_namespaces { unprivileged } else { "sudo -nE unshare --net" })?;
    command.args(["setpriv", "--pdeathsig", "KILL", "--"]).arg(std::env::current_exe()?);
    Ok(Some(command.args(arguments).env(ISOLATED, "1").status().context("cannot run unshare")?))
}

/// A network namespace with one address.
#[derive(Clone, Copy, Debug)]
pub struct Host {
    /// Its address.
    pub address: Ipv4Addr,
    /// The process that keeps the namespace alive.
    holder: u32,
}

impl Host {
    /// The same command on this host.
    pub(crate) fn command(self, local: &Command) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.holder.to_string(), "--"]);
        command.arg(local.get_program()).args(local.get_args());
        command
    }
}

/// Hosts, each behind the router's interface `zone0`, `zone1` and so on.
#[derive(Debug)]
pub struct Network {
    hosts: Vec<Host>,
    _holders: Vec<Process>,
    _logs: TempDir,
}

impl Network {
    /// Creates so many hosts.
    ///
    /// # Errors
    /// When this process has no namespace of its own, or `ip` or `nft` are missing.
    pub async fn create(hosts: u8) -> anyhow::Result<Self> {
        ensure!(std::env::var_os(ISOLATED).is_some(), "zones need a network namespace of their own");
        fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
        run("nft flush ruleset ; add table ip zones ; add counter ip zones between")?;
        run("nft add chain ip zones faults { type filter hook forward priority 0 ; }")?;
        run("nft add chain ip zones traffic { type filter hook forward priority 1 ; }")?;
        run("nft add rule ip zones traffic counter name between")?;

        let logs = tempfile::tempdir()?;
        let mut created = Vec::new();
        let mut holders = Vec::new();
        for zone in 0..hosts {
            let mut hold = command("unshare --net sh -c")?;
            hold.arg("echo created; exec sleep infinity");
            let mut holder = Process::spawn_guarded("a host", &hold, &logs.path().join(zone.to_string()))?;
            holder.printed("created", START_LIMIT).await?;

            let host = Host { address: Ipv4Addr::new(10, 77, zone, 2), holder: holder.id() };
            connect(zone, host)?;
            created.push(host);
            holders.push(holder);
        }
        Ok(Self { hosts: created, _holders: holders, _logs: logs })
    }

    /// The hosts, by zone.
    #[must_use]
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Drops the packets between zones that match an expression of nftables.
    ///
    /// # Errors
    /// When `nft` refuses it.
    pub fn drop_packets(&self, expression: &str) -> anyhow::Result<()> {
        run(&format!("nft add rule ip zones faults {expression} drop")).map(drop)
    }

    /// Lets all packets pass again.
    ///
    /// # Errors
    /// When `nft` fails.
    pub fn heal(&self) -> anyhow::Result<()> {
        run("nft flush chain ip zones faults").map(drop)
    }

    /// The bytes that have passed between zones.
    ///
    /// # Errors
    /// When `nft` fails.
    pub fn bytes_between(&self) -> anyhow::Result<u64> {
        let listed = run("nft list counter ip zones between")?;
        let bytes = listed.split_whitespace().skip_while(|word| *word != "bytes").nth(1);
        Ok(bytes.context("nft shows no counter")?.parse()?)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // The kernel would remove them only some time after their hosts, too late for the next network.
        for zone in 0..self.hosts.len() {
            if let Err(error) = run(&format!("ip link delete zone{zone}")) {
                eprintln!("{error:#}");
            }
        }
    }
}

fn connect(zone: u8, Host { address, holder }: Host) -> anyhow::Result<()> {
    let router = Ipv4Addr::new(10, 77, zone, 1);
    run(&format!("ip link add name zone{zone} up type veth peer name eth0 netns {holder}"))?;
    run(&format!("ip address add {router}/24 dev zone{zone}"))?;

    let steps = [
        "link set lo up".to_owned(),
        "link set eth0 up".to_owned(),
        format!("address add {address}/24 dev eth0"),
        format!("route add default via {router}"),
    ];
    steps.iter().try_for_each(|step| run(&format!("nsenter --net --target {holder} ip {step}")).map(drop))
}

/// A command whose words are separated by spaces. Debian has `ip` and `nft` outside of a user's path.
fn command(line: &str) -> anyhow::Result<Command> {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().context("an empty command")?);
    command.args(words).env("PATH", format!("{}:/usr/sbin", std::env::var("PATH")?));
    Ok(command)
}

fn run(line: &str) -> anyhow::Result<String> {
    let output = command(line)?.output().with_context(|| format!("cannot run {line}"))?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8(output.stdout)?)
}
