"""Kafka and MinIO as pods in the namespace `services`, and how more of their kind are started."""

import base64
import secrets

from cluster.certificates import Authority
from cluster.handle import Cluster
from cluster.waiting import eventually_connects

NAMESPACE = "services"
KAFKA_HOST = "kafka.services.svc.cluster.local"
# One broker: in plain text, and with TLS and SCRAM-SHA-512.
KAFKA, KAFKA_SECURE = f"{KAFKA_HOST}:9092", f"{KAFKA_HOST}:9093"
KAFKA_USER = {"username": "vivace", "password": "kafka-secret"}
S3, BUCKET, KMS_KEY = "http://minio.services.svc.cluster.local:9000", "traces", "traces-key"
S3_KEYS = {"AWS_ACCESS_KEY_ID": "vivace", "AWS_SECRET_ACCESS_KEY": "vivace-secret"}

KAFKA_SETTINGS = f"""
node.id=1
process.roles=broker,controller
log.dirs=/tmp/data
listeners=PLAINTEXT://:9092,SASL_SSL://:9093,CONTROLLER://127.0.0.1:9094
advertised.listeners=PLAINTEXT://{KAFKA},SASL_SSL://{KAFKA_SECURE}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:9094
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
ssl.keystore.type=PEM
ssl.keystore.location=/files/kafka.pem
auto.create.topics.enable=false
offsets.topic.replication.factor=1
offsets.topic.num.partitions=4
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=16777216
broker.session.timeout.ms=120000
"""
KAFKA_SCRIPT = """
set -- java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \\
    -XX:SharedArchiveFile="$TOOLS/kafka/classes.jsa" -cp "$TOOLS/kafka/*"
"$@" kafka.tools.StorageTool format --ignore-formatted -t dml2YWNlLXRlc3QtY2x1cg -c /files/server.properties \\
    --add-scram 'SCRAM-SHA-512=[name={username},password={password}]'
exec "$@" kafka.Kafka /files/server.properties
""".format(**KAFKA_USER)


def start(cluster: Cluster) -> Authority:
    """Starts both, and gives the authority of Kafka's certificate."""
    cluster.create_namespace(NAMESPACE, "baseline")
    authority = Authority(cluster.folder)
    issued = authority.issue(KAFKA_HOST)
    files = {"server.properties": KAFKA_SETTINGS, "kafka.pem": issued["tls.key"] + issued["tls.crt"]}
    launch(cluster, "kafka", [9092, 9093], KAFKA_SCRIPT, files)
    # A folder is a bucket.
    minio = f"""
        mkdir -p /tmp/data/{BUCKET}
        export MINIO_ROOT_USER={S3_KEYS["AWS_ACCESS_KEY_ID"]} MINIO_ROOT_PASSWORD={S3_KEYS["AWS_SECRET_ACCESS_KEY"]}
        export MINIO_KMS_SECRET_KEY={KMS_KEY}:{base64.b64encode(secrets.token_bytes(32)).decode()}
        MINIO_BROWSER=off MINIO_UPDATE=off exec "$TOOLS/minio/bin/minio" server --quiet --address :9000 /tmp/data
    """
    launch(cluster, "minio", [9000], minio)
    wait_for(cluster, "kafka")
    wait_for(cluster, "minio")
    return authority


def launch(cluster: Cluster, name: str, ports: list[int], script: str, files: dict[str, str] | None = None) -> None:
    """Runs a script of the shell in the image `machine`, with `files` in /files, behind a Service of this name."""
    container = {
        "name": name,
        "image": "machine",
        "command": ["sh", "-ec", script],
        "readinessProbe": {"tcpSocket": {"port": ports[0]}, "timeoutSeconds": 30},
        "volumeMounts": [{"name": "files", "mountPath": "/files"}, {"name": "data", "mountPath": "/tmp"}],
    }
    spec = {
        "nodeName": "services",
        "automountServiceAccountToken": False,
        "containers": [container],
        "volumes": [{"name": "files", "secret": {"secretName": name}}, {"name": "data", "emptyDir": {}}],
    }
    service = {"selector": {"app": name}, "ports": [{"name": f"tcp-{port}", "port": port} for port in ports]}
    common = {"apiVersion": "v1", "metadata": {"name": name, "labels": {"app": name}}}
    parts = {"Secret": {"stringData": files or {}}, "Service": {"spec": service}, "Pod": {"spec": spec}}
    cluster.apply(NAMESPACE, *(common | {"kind": kind} | part for kind, part in parts.items()))


def wait_for(cluster: Cluster, name: str) -> None:
    """Waits until a Service of `launch` takes connections."""
    path = f"/api/v1/namespaces/{NAMESPACE}/services/{name}"
    spec = cluster.api.request("GET", path)["spec"]
    eventually_connects(spec["clusterIP"], spec["ports"][0]["port"])
