"""Runs the services of compose.yaml on this machine: Vivace in its container, of the others the programs alone, with the
settings that the file has, and free ports in place of `service:port`."""

import contextlib
import os
import re
import shlex
import signal
import socket
import subprocess
import time
import urllib.request

import yaml

from chart import ROOT

TOOLS = ROOT / ".tools"
# With the defaults of its variables.
COMPOSE = yaml.safe_load(re.sub(r"\$\{\w+:-(.*?)\}", r"\1", (ROOT / "compose.yaml").read_text()))
SERVICES = COMPOSE["services"]
IMAGE = SERVICES["vivace"]["image"]
# Runs an image as compose.yaml does. Not every root may raise limits, and crun refuses machines with control groups of
# both versions.
RUN = ("podman", "--runtime=runc", "run", "--rm", "--network=host", "--read-only", "--read-only-tmpfs=false")
RUN += ("--ulimit=nofile=4096:4096", "--ulimit=nproc=4096:4096")
# How long a program may take to do what it should, on a busy machine.
PATIENCE = 120
# Below the ephemeral range: the kernel may give one of those to another process before the service listens.
PORTS = iter(range(26000, 32000))


def free_port() -> int:
    """A port that is free now, and that no other service is given."""
    while True:
        with socket.socket() as listener, contextlib.suppress(OSError):
            listener.bind(("127.0.0.1", next(PORTS)))
            return listener.getsockname()[1]


def fetch(url, **request):
    """The text of an answer."""
    with urllib.request.urlopen(urllib.request.Request(url, **request), timeout=10) as answer:
        return answer.read().decode()


def eventually(check):
    """The first result of `check` that says something."""
    deadline, problem = time.monotonic() + PATIENCE, "no result"
    while time.monotonic() < deadline:
        try:
            if result := check():
                return result
        except (OSError, AssertionError) as error:
            problem = error
        time.sleep(0.2)
    raise AssertionError(f"not within {PATIENCE} s: {problem}")


class Services(contextlib.ExitStack):
    """The running services. Leaving the context ends them."""

    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.ports = {}

    def address(self, service, port):
        """Where a port of a service is to be found here."""
        key = (service, int(port))
        if key not in self.ports:
            self.ports[key] = free_port()
        return f"127.0.0.1:{self.ports[key]}"

    def local(self, service, text):
        """The text of a setting of a service with the addresses that hold here."""
        text = re.sub(rf"\b({'|'.join(SERVICES)}):(\d+)", lambda found: self.address(*found.groups()), text)
        return re.sub(r"(?:0\.0\.0\.0|(?<=//)):(\d+)", lambda found: self.address(service, found[1]), text)

    def file(self, service, path):
        """A configuration file as it has to be here."""
        copy = self.folder / path.name
        copy.write_text(self.local(service, path.read_text()))
        return copy

    def environment(self, service):
        """The environment that the service has in compose.yaml."""
        return {name: self.local(service, str(value)) for name, value in SERVICES[service]["environment"].items()}

    def start(self, service, *command, **environment):
        """Starts a program. Its output goes to a file, which pytest shows when a test fails."""
        log = self.enter_context((self.folder / f"{service}.log").open("w"))
        path = {"PATH": os.environ["PATH"]}
        process = subprocess.Popen(command, env=path | environment, cwd=self.folder, stdout=log, stderr=log)
        self.callback(self.stop, service, process)

    def stop(self, service, process):
        # Podman must pass the signal on and remove its container. The others have nothing to save.
        process.send_signal(signal.SIGTERM if process.args[0] == RUN[0] else signal.SIGKILL)
        try:
            process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            process.kill()
        print(f"== the end of what {service} said:", (self.folder / f"{service}.log").read_text()[-2000:], sep="\n")

    def start_kafka(self):
        settings = {name[6:].lower().replace("_", "."): value for name, value in self.environment("kafka").items()}
        settings["log.dirs"] = str(self.folder / "kafka")
        file = self.folder / "server.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        java = ("java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{TOOLS}/kafka/*")
        format_ = (*java, "kafka.tools.StorageTool", "format", "-t", "dml2YWNlLXRlc3QtY2x1cg", "-c", file)
        subprocess.run(format_, check=True, capture_output=True)
        self.start("kafka", *java, "kafka.Kafka", str(file))

    def start_s3(self):
        keys = {"MINIO_ROOT_USER": "vivace", "MINIO_ROOT_PASSWORD": "vivace-secret", "MINIO_BROWSER": "off"}
        data, address = str(self.folder / "s3"), self.address("s3", 9000)
        self.start("s3", f"{TOOLS}/minio/bin/minio", "server", "--quiet", "--address", address, data, **keys)
        command = shlex.split(self.local("bucket", SERVICES["bucket"]["command"]))
        subprocess.run(["curl", *command], check=True, timeout=PATIENCE)

    def start_prometheus(self):
        self.file("prometheus", ROOT / "k8s/charts/vivace/files/rules.yaml")
        own = {
            "--config.file": self.file("prometheus", ROOT / "compose/prometheus.yaml"),
            "--storage.tsdb.path": self.folder / "prometheus",
        }
        flags = [flag for flag in SERVICES["prometheus"]["command"] if flag.split("=")[0] not in own]
        flags += [f"{name}={value}" for name, value in own.items()]
        listen = f"--web.listen-address={self.address('prometheus', 9090)}"
        self.start("prometheus", f"{TOOLS}/prometheus/usr/bin/prometheus", *flags, listen)

    def start_collector(self):
        config = self.file("collector", ROOT / "compose/collector.yaml")
        self.start("collector", f"{TOOLS}/collector/otelcol", f"--config={config}")

    def start_image(self, *arguments, options=(), environment=None):
        """Vivace in a container."""
        ports = {"HTTP": 3200, "GRPC": 9095, "DISTRIBUTOR_GRPC": 4317, "DISTRIBUTOR_HTTP": 4318}
        listen = {f"VIVACE_{name}_LISTEN": self.address("vivace", port) for name, port in ports.items()}
        # The container shares the network of this machine, where the usual ports of receivers may be those of others.
        listen |= {name: value for name, value in self.environment("vivace").items() if name.endswith("_LISTEN")}
        environment = listen | {"VIVACE_ADMIN_LISTEN": "127.0.0.1:0"} | (environment or {})
        variables = [f"--env={name}={value}" for name, value in environment.items()]
        self.start("vivace", *RUN, *options, *variables, IMAGE, *arguments, **os.environ)

    def start_prober(self) -> None:
        arguments = [self.local("prober", argument) for argument in SERVICES["prober"]["command"]]
        self.start("prober", *RUN, SERVICES["prober"]["image"], *arguments, **os.environ)

    def start_vivace(self):
        self.start_image(*SERVICES["vivace"]["command"], environment=self.environment("vivace"))
