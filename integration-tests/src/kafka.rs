//! Starts real Kafka brokers on loopback: a single one, or a cluster of three. Or one in each zone.

mod acls;
mod admin;
mod java;

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures::future::try_join_all;
use tempfile::TempDir;
use vivace_testkit::Process;

pub use self::admin::{KafkaAdmin, Replicas};
use self::java::{ClassList, java};
use crate::network::Host;
use crate::ports::free_port;
use crate::tcp_proxy::TcpProxy;
use crate::tools::tool;

/// The JVM and the broker take 3 to 5 seconds; a busy machine several times that.
const START_LIMIT: Duration = Duration::from_secs(90);

const STOP_LIMIT: Duration = Duration::from_secs(60);

/// Log line of the broker when it is ready.
const STARTED: &str = "Kafka Server started";

/// An arbitrary cluster id: 16 bytes in base64.
const CLUSTER_ID: &str = "dml2YWNlLXRlc3QtY2x1cg";

/// Brokers of a cluster. Their ids begin at 0.
const BROKERS: usize = 3;
const CONTROLLER_ID: usize = BROKERS;

/// Three brokers and a separate controller, which elects leaders whichever brokers are killed.
#[derive(Debug)]
pub struct KafkaCluster {
    /// By id; the last one is the controller.
    nodes: Vec<KafkaBroker>,
}

impl KafkaCluster {
    /// Starts all nodes and waits until the brokers take requests.
    ///
    /// # Errors
    /// When the tools are missing or a node does not start.
    pub async fn start() -> anyhow::Result<Self> {
        let controller = free_port()?;
        let mut nodes = Vec::new();
        for id in 0..BROKERS {
            let port = free_port()?;
            let own = format!("process.roles=broker\nlisteners=PLAINTEXT://127.0.0.1:{port}\n");
            nodes.push(KafkaBroker::prepare(id, port, &(own + &common(controller, BROKERS))).await?);
        }
        let own = format!("process.roles=controller\nlisteners=CONTROLLER://127.0.0.1:{controller}\n");
        nodes.push(
            KafkaBroker::prepare(CONTROLLER_ID, controller, &(own + &common(controller, BROKERS))).await?,
        );
        try_join_all(nodes.iter_mut().map(KafkaBroker::run)).await?;
        Ok(Self { nodes })
    }

    /// The bootstrap addresses, separated by commas.
    #[must_use]
    pub fn brokers(&self) -> String {
        self.nodes[..BROKERS].iter().map(KafkaBroker::brokers).collect::<Vec<_>>().join(",")
    }

    /// The broker with this id, from 0 to 2.
    pub fn broker(&mut self, id: usize) -> &mut KafkaBroker {
        &mut self.nodes[..BROKERS][id]
    }

    /// A client for the administration of topics.
    ///
    /// # Errors
    /// When it cannot be created.
    pub fn admin(&self) -> anyhow::Result<KafkaAdmin> {
        KafkaAdmin::new(&self.brokers())
    }
}

/// A real Apache Kafka broker: one KRaft node on loopback with its data in a temporary folder.
#[derive(Debug)]
pub struct KafkaBroker {
    process: Option<Process>,
    folder: TempDir,
    port: u16,
    /// The listener at which ACLs apply, if it has any.
    users_port: Option<u16>,
    starts: u32,
    lines: Vec<TcpProxy>,
    /// It loads classes of ours, which do not belong in the archive of all brokers.
    has_plugins: bool,
    /// Its JVM has the optimising compiler.
    is_optimised: bool,
    host: Option<Host>,
}

impl KafkaBroker {
    /// Formats a fresh folder, starts the broker and waits until it takes requests.
    ///
    /// # Errors
    /// When the tools are missing or the broker does not start.
    pub async fn start() -> anyhow::Result<Self> {
        Self::start_with_lines(0).await
    }

    /// Does the same with the JVM's optimising compiler, as in production. That takes much CPU time at first.
    ///
    /// # Errors
    /// When the tools are missing or the broker does not start.
    pub async fn start_optimised() -> anyhow::Result<Self> {
        let port = free_port()?;
        let listener = Listener { name: "PLAINTEXT".into(), port, advertised: port };
        let mut broker = Self::prepare(CONTROLLER_ID, port, &single(&[listener], free_port()?)).await?;
        broker.is_optimised = true;
        broker.run().await?;
        Ok(broker)
    }

    /// Starts the broker and controller of a zone, with Kafka's own timeouts. It is ready only with a second one.
    /// Clients use the port 9092, controllers 9093, and followers 9094.
    pub(crate) async fn start_in_zone(zone: usize, hosts: &[Host]) -> anyhow::Result<Self> {
        let voters = hosts.iter().enumerate().map(|(id, host)| format!("{id}@{}:9093", host.address));
        let address = hosts[zone].address;
        let settings = format!(
            "process.roles=broker,controller
broker.rack={}
listeners=PLAINTEXT://{address}:9092,CONTROLLER://{address}:9093,REPLICATION://{address}:9094
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,REPLICATION:PLAINTEXT
inter.broker.listener.name=REPLICATION
controller.listener.names=CONTROLLER
controller.quorum.voters={}
replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector
auto.create.topics.enable=false
offsets.topic.num.partitions=3
log.cleaner.dedupe.buffer.size=16777216
",
            Self::rack(zone),
            voters.collect::<Vec<_>>().join(",")
        );

        let mut broker = Self::prepare(zone, 9092, &settings).await?;
        broker.host = Some(hosts[zone]);
        broker.run().await?;
        Ok(broker)
    }

    /// The name of a zone.
    pub(crate) fn rack(zone: usize) -> String {
        format!("zone-{zone}")
    }

    /// Starts a broker with additional listeners behind proxies that can be cut; the broker advertises to each client
    /// the listener that it came by.
    ///
    /// # Errors
    /// When the tools are missing or the broker does not start.
    pub async fn start_with_lines(lines: usize) -> anyhow::Result<Self> {
        let port = free_port()?;
        let mut listeners = vec![Listener { name: "PLAINTEXT".into(), port, advertised: port }];
        let mut proxies = Vec::new();
        for line in 0..lines {
            let port = free_port()?;
            let proxy = TcpProxy::start(&format!("127.0.0.1:{port}")).await?;
            listeners.push(Listener { name: format!("LINE{line}"), port, advertised: proxy.port() });
            proxies.push(proxy);
        }
        let mut broker = Self::prepare(CONTROLLER_ID, port, &single(&listeners, free_port()?)).await?;
        broker.lines = proxies;
        broker.run().await?;
        eprintln!("kafka: broker answers on {}", broker.brokers());
        Ok(broker)
    }

    /// Starts a broker with two more listeners, which want SASL/OAUTHBEARER, and returns their addresses. The first
    /// takes unsigned JWTs, the second tokens as Amazon MSK does. A session ends when its token expires.
    ///
    /// # Errors
    /// When the tools are missing or the broker does not start.
    pub async fn start_with_tokens() -> anyhow::Result<(Self, [String; 2])> {
        let (port, jwt, msk) = (free_port()?, free_port()?, free_port()?);
        let listeners = [("PLAINTEXT", port), ("JWT", jwt), ("MSK", msk)].map(|(name, port)| Listener {
            name: name.into(),
            port,
            advertised: port,
        });
        let login = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";
        // A later line replaces an earlier one.
        let settings = format!(
            "{}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,JWT:SASL_PLAINTEXT,MSK:SASL_PLAINTEXT
sasl.enabled.mechanisms=OAUTHBEARER
connections.max.reauth.ms=3600000
listener.name.jwt.oauthbearer.sasl.jaas.config={login}
listener.name.msk.oauthbearer.sasl.jaas.config={login}
listener.name.msk.oauthbearer.sasl.server.callback.handler.class=MskValidator
",
            single(&listeners, free_port()?)
        );
        let mut broker = Self::prepare(CONTROLLER_ID, port, &settings).await?;
        broker.has_plugins = true;
        broker.run().await?;
        Ok((broker, [jwt, msk].map(|port| format!("127.0.0.1:{port}"))))
    }

    /// Makes the folder of a node.
    async fn prepare(id: usize, port: u16, settings: &str) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let (data, file) = (folder.path().join("data"), folder.path().join("server.properties"));
        fs::write(&file, format!("node.id={id}\nlog.dirs={}\n{settings}", data.display()))?;
        if settings.lines().any(|line| line.starts_with("process.roles=") && line.ends_with("controller")) {
            let mut format = tokio::process::Command::from(java()?);
            format.args(["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"]).arg(file);
            let format = format.output().await.context("cannot run java")?;
            ensure!(format.status.success(), "format failed: {}", String::from_utf8_lossy(&format.stderr));
        } else {
            // A broker needs only this file, which is not worth the start of a JVM.
            fs::create_dir(&data)?;
            fs::write(
                data.join("meta.properties"),
                format!("version=1\nnode.id={id}\ncluster.id={CLUSTER_ID}\n"),
            )?;
        }
        Ok(Self {
            process: None,
            folder,
            port,
            users_port: None,
            starts: 0,
            lines: Vec::new(),
            has_plugins: false,
            is_optimised: false,
            host: None,
        })
    }

    /// A client for the administration of topics.
    ///
    /// # Errors
    /// When it cannot be created.
    pub fn admin(&self) -> anyhow::Result<KafkaAdmin> {
        KafkaAdmin::new(&self.brokers())
    }

    /// The bootstrap address, `host:port`.
    #[must_use]
    pub fn brokers(&self) -> String {
        format!("{}:{}", self.host.map_or(Ipv4Addr::LOCALHOST, |host| host.address), self.port)
    }

    /// Bytes of the segments of a topic on the broker's disk.
    ///
    /// # Errors
    /// When its folders cannot be read.
    pub fn topic_bytes(&self, topic: &str) -> anyhow::Result<u64> {
        self.segments(topic)?.iter().map(|segment| Ok(segment.metadata()?.len())).sum()
    }

    /// The batches of records in them.
    ///
    /// # Errors
    /// When they cannot be read.
    pub fn topic_batches(&self, topic: &str) -> anyhow::Result<u64> {
        let mut batches = 0;
        for segment in self.segments(topic)? {
            let bytes = fs::read(segment)?;

            // A batch begins with its offset, and the length of its rest.
            let mut start = 0;
            while let Some(length) = bytes.get(start + 8..).and_then(<[u8]>::first_chunk) {
                start += 12 + u32::from_be_bytes(*length) as usize;
                batches += 1;
            }
        }
        Ok(batches)
    }

    /// The files of these segments.
    ///
    /// # Errors
    /// When their folders cannot be read.
    pub fn segments(&self, topic: &str) -> anyhow::Result<Vec<PathBuf>> {
        let folders = (0_u32..).map(|partition| self.folder.path().join(format!("data/{topic}-{partition}")));
        let mut segments = Vec::new();
        for folder in folders.take_while(|folder| folder.is_dir()) {
            for file in fs::read_dir(folder)? {
                let path = file?.path();
                if path.extension().is_some_and(|extension| extension == "log") {
                    segments.push(path);
                }
            }
        }
        Ok(segments)
    }

    /// One of the lines.
    #[must_use]
    pub fn line(&self, index: usize) -> &TcpProxy {
        &self.lines[index]
    }

    /// All lines.
    #[must_use]
    pub fn lines(&self) -> &[TcpProxy] {
        &self.lines
    }

    /// The broker's process.
    ///
    /// # Errors
    /// When it does not run.
    pub fn process(&mut self) -> anyhow::Result<&mut Process> {
        self.process.as_mut().context("the broker does not run")
    }

    /// Stops it gracefully.
    ///
    /// # Errors
    /// When it does not.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        eprintln!("kafka: SIGTERM");
        let mut process = self.process.take().context("the broker does not run")?;
        process.sigterm()?;
        process.exited(STOP_LIMIT).await?;
        Ok(())
    }

    /// Kills the broker with SIGKILL, if it runs.
    ///
    /// # Errors
    /// When it cannot be killed.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        eprintln!("kafka: SIGKILL");
        process.sigkill()
    }

    /// Starts it again on the same port and data, killing it before if it runs.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.kill()?;
        self.run().await?;
        eprintln!("kafka: the broker is back");
        Ok(())
    }

    async fn run(&mut self) -> anyhow::Result<()> {
        self.starts += 1;
        let mut command = java()?;
        let classes = if self.has_plugins {
            command.arg("-cp").arg(std::env::join_paths([tool("kafka")?.join("*"), tool("kafka/plugins")?])?);
            None
        } else {
            ClassList::record(&mut command)?
        };
        if self.is_optimised {
            // With a fixed number of compilers, their CPU time can be told from the rest.
            command.args(["-XX:TieredStopAtLevel=4", "-XX:-UseDynamicNumberOfCompilerThreads", "-Xms512m"]);
        }
        command.arg("kafka.Kafka").arg(self.folder.path().join("server.properties"));
        if let Some(host) = self.host {
            command = host.command(&command);
        }
        let log = self.folder.path().join(format!("broker-{}.log", self.starts));
        let process = self.process.insert(Process::spawn_guarded("the kafka broker", &command, &log)?);
        process.printed(STARTED, START_LIMIT).await?;
        if let Some(classes) = classes {
            classes.archive().await?;
        }
        Ok(())
    }
}

/// A port of the broker, and the address that it advertises.
struct Listener {
    name: String,
    port: u16,
    advertised: u16,
}

/// Settings of a node that is broker and controller.
fn single(listeners: &[Listener], controller_port: u16) -> String {
    let each = |text: &dyn Fn(&Listener) -> String| listeners.iter().map(text).collect::<Vec<_>>().join(",");
    let own = each(&|listener| format!("{}://127.0.0.1:{}", listener.name, listener.port));
    let advertised = each(&|listener| format!("{}://127.0.0.1:{}", listener.name, listener.advertised));
    let protocols = each(&|listener| format!("{}:PLAINTEXT", listener.name));
    format!(
        "process.roles=broker,controller
listeners={own},CONTROLLER://127.0.0.1:{controller_port}
advertised.listeners={advertised}
listener.security.protocol.map={protocols},CONTROLLER:PLAINTEXT
{}",
        common(controller_port, 1)
    )
}

/// Settings of all nodes. Unclean elections keep Kafka's own topics available with any one broker.
fn common(controller_port: u16, brokers: usize) -> String {
    format!(
        "controller.quorum.voters={CONTROLLER_ID}@127.0.0.1:{controller_port}
controller.listener.names=CONTROLLER
inter.broker.listener.name=PLAINTEXT
auto.create.topics.enable=false
offsets.topic.replication.factor={brokers}
offsets.topic.num.partitions=4
transaction.state.log.replication.factor={brokers}
transaction.state.log.num.partitions=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
unclean.leader.election.enable={}
unclean.leader.election.interval.ms=1000
replica.lag.time.max.ms=5000
group.initial.rebalance.delay.ms=0
group.min.session.timeout.ms=2000
log.cleaner.dedupe.buffer.size=16777216
broker.session.timeout.ms=3000
broker.heartbeat.interval.ms=500
",
        brokers > 1
    )
}
