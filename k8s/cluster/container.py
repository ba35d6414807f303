"""The life of one container: start, probes, restarts, and its end within the grace."""

import time
from collections.abc import Callable

from cluster.api import Object, now
from cluster.images import Image, name_of
from cluster.probes import Probe
from cluster.runtime import Process, Sandbox
from cluster.sources import CannotStart

RESTART_PAUSE_MAX = 10


class Container:
    """Each `step` does what is due. `warn` gets the reason and message of what went wrong."""

    def __init__(self, spec: Object, policy: str, sandbox: Sandbox, warn: Callable[[str, str], None]) -> None:
        self.spec, self.policy, self.sandbox, self.warn = spec, policy, sandbox, warn
        self.process: Process | None = None
        self.state: Object = {"waiting": {"reason": "ContainerCreating"}}
        self.runs, self.start_at = 0, 0.0
        self.ready = False
        # When it gets SIGTERM and SIGKILL.
        self.term_at: float | None = None
        self.kill_at: float | None = None

    def exit_code(self) -> int | None:
        """None unless it has ended for good."""
        return self.state.get("terminated", {}).get("exitCode")

    def status(self) -> Object:
        """Its entry in the status of the pod."""
        names = {"name": self.spec["name"], "image": self.spec["image"], "imageID": ""}
        return names | {"ready": self.ready, "restartCount": max(self.runs - 1, 0), "state": self.state}

    def start(self, images: dict[str, Image]) -> None:
        """Starts it if that is due."""
        if self.process or self.exit_code() is not None or time.monotonic() < self.start_at:
            return
        image = images.get(name_of(self.spec["image"]))
        if image is None:
            raise CannotStart(f"k8s/cluster/images.py has nothing that stands for {self.spec['image']}")
        self.process = Process(self.sandbox, self.spec, image)
        self.startup, self.liveness, self.readiness = (
            Probe(self.spec, f"{kind}Probe", self.sandbox.sources.address, self.process)
            for kind in ("startup", "liveness", "readiness")
        )
        self.runs, self.state = self.runs + 1, {"running": {"startedAt": now()}}

    def step(self) -> None:
        """Looks after its process."""
        if self.process is None:
            return
        if (code := self.process.exit_code()) is not None:
            self._ended(code)
        elif self.kill_at is not None:
            self._signal(self.process, self.kill_at)
        else:
            self._probe()

    def stop(self, grace: float) -> None:
        """Begins its end: the hook `preStop`, SIGTERM, and SIGKILL after `grace` seconds."""
        if self.process is None or self.kill_at is not None:
            return
        hook = self.spec.get("lifecycle", {}).get("preStop", {})
        self.kill_at = time.monotonic() + grace
        if "exec" in hook and not self.process.execute(hook["exec"]["command"], grace):
            self.warn("FailedPreStopHook", f"{self.spec['name']}: {hook['exec']['command']} failed")
        self.term_at = time.monotonic() + hook.get("sleep", {}).get("seconds", 0)

    def kill(self) -> None:
        """Ends its process at once."""
        while self.process and self.process.exit_code() is None:
            self.process.signal("KILL")
            time.sleep(0.05)

    def _probe(self) -> None:
        for probe in (self.liveness, self.readiness) if self.startup.passed else (self.startup,):
            probe.step()
        self.ready = self.startup.passed and self.readiness.passed and not self.readiness.failed
        if self.startup.failed or self.liveness.failed:
            self.warn("Unhealthy", f"{self.spec['name']} failed its probe and is restarted")
            self.stop(self.sandbox.sources.pod["spec"]["terminationGracePeriodSeconds"])

    def _signal(self, process: Process, kill_at: float) -> None:
        if time.monotonic() >= kill_at:
            self.warn("GraceExceeded", f"{self.spec['name']} did not end within its grace")
            self.kill()
        elif self.term_at is not None and time.monotonic() >= self.term_at and process.signal("TERM"):
            self.term_at = None

    def _ended(self, code: int) -> None:
        self.process, self.ready, self.term_at, self.kill_at = None, False, None, None
        if code != 0:
            self.warn("Failed", f"{self.spec['name']} ended with exit code {code}")
        if self.policy == "Always" or (self.policy == "OnFailure" and code != 0):
            self.state = {"waiting": {"reason": "CrashLoopBackOff"}}
            self.start_at = time.monotonic() + min(2 ** (self.runs - 1), RESTART_PAUSE_MAX)
        else:
            reason = "Error" if code else "Completed"
            self.state = {"terminated": {"exitCode": code, "reason": reason, "finishedAt": now()}}
