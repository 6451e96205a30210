"""Stands in for a scheduler and a kubelet, which would change this host's kernel settings.

Pods run as Docker containers, with the parts of a pod specification that the chart uses. As on a
node, the probes never stop, an exit or a failed liveness probe restarts the container, a pod keeps
its address and its emptyDir volumes until it is deleted, and an unknown image does not start.
"""

import base64
import contextlib
import shutil
import subprocess
import threading
import time
from collections import defaultdict
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Self

from cluster import NETWORK, ControlPlane
from test_docker import IMAGE, docker

from harness import zk

# A namespace and a pod's name.
Key = tuple[str, str]
# For a pod that names no IDs, as OpenShift assigns them.
ASSIGNED_ID = 1000650000


class Probe:
    def __init__(self, container: str, spec: dict) -> None:
        self.container, self.spec = container, spec
        self.due = time.monotonic() + spec.get("initialDelaySeconds", 0)
        self.failures, self.has_passed = 0, False

    def run_if_due(self) -> None:
        if time.monotonic() < self.due:
            return
        self.due = time.monotonic() + self.spec["periodSeconds"]
        timeout = ["timeout", str(self.spec["timeoutSeconds"])]
        command = ["docker", "exec", self.container, *timeout, *self.spec["exec"]["command"]]
        if subprocess.run(command, capture_output=True, check=False).returncode == 0:
            self.failures, self.has_passed = 0, True
        else:
            self.failures += 1

    def has_failed(self) -> bool:
        return self.failures >= self.spec["failureThreshold"]


class Pod:
    def __init__(self, node: "PodRunner", pod: dict) -> None:
        self.node, self.api, self.pod, self.spec = node, node.api, pod, pod["spec"]
        [self.container] = self.spec["containers"]
        self.namespace, self.name, self.uid = map(pod["metadata"].get, ("namespace", "name", "uid"))
        self.key = (self.namespace, self.name)
        self.path = f"/namespaces/{self.namespace}/pods/{self.name}"
        self.docker_name = f"{NETWORK}-{self.namespace}-{self.name}"
        self.sandbox = f"{self.docker_name}-sandbox"
        self.deleted = threading.Event()
        self.status: dict = {}
        self.restarts = 0

    def run(self) -> None:
        while self.key in self.node.pending or not all(self.volumes().values()):
            if self.deleted.wait(0.5):
                return
        metadata = {"name": self.name, "uid": self.uid}
        binding = {"metadata": metadata, "target": {"name": "node"}}
        if not self.api.request(f"{self.path}/binding", "POST", binding):
            return
        try:
            self.start_sandbox()
            if docker("images", "--quiet", self.container["image"]):
                self.run_containers()
            self.deleted.wait()
        finally:
            docker("rm", "-fv", self.docker_name, self.sandbox, check=False)
            options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}
            self.api.request(self.path, "DELETE", options)

    def run_containers(self) -> None:
        while True:
            process = self.start_container()
            self.watch(process)
            docker("stop", "-t", 30, self.docker_name, check=False)
            print(f"--- {self.key}:\n{docker('logs', '--tail', 15, self.docker_name, check=False)}")
            exit_code = int(process.communicate()[0])
            docker("rm", "-fv", self.docker_name)
            if self.spec["restartPolicy"] == "Never":
                self.report("Failed" if exit_code else "Succeeded", False)
                return
            self.report("Running", False)
            if self.deleted.wait(min(2**self.restarts, 10)):
                return
            self.restarts += 1
            self.node.restarted.add(self.name)

    def watch(self, process: subprocess.Popen) -> None:
        """Returns when the container has exited, or has to stop."""
        startup, liveness, readiness = (
            Probe(self.docker_name, spec) if (spec := self.container.get(f"{kind}Probe")) else None
            for kind in ("startup", "liveness", "readiness")
        )
        while process.poll() is None and not self.deleted.wait(0.3):
            is_starting = startup is not None and not startup.has_passed
            for probe in filter(None, [startup] if is_starting else [liveness, readiness]):
                probe.run_if_due()
            if any(probe and probe.has_failed() for probe in (startup, liveness)):
                return
            passes = not readiness or (readiness.has_passed and not readiness.has_failed())
            self.report("Running", passes and not is_starting)

    def report(self, phase: str, is_ready: bool) -> None:
        kinds = ("Ready", "ContainersReady")
        conditions = [{"type": kind, "status": str(is_ready)} for kind in kinds]
        status = {"phase": phase, "conditions": conditions}
        if status != self.status and not self.deleted.is_set():
            self.status = status
            self.api.request(f"{self.path}/status", "PATCH", {"status": status})

    def volumes(self) -> dict[str, Path | None]:
        return {volume["name"]: self.volume(volume) for volume in self.spec["volumes"]}

    def volume(self, volume: dict) -> Path | None:
        """Its directory, or None while its source is missing."""
        path = self.api.directory / self.uid / volume["name"]
        files: dict[str, str] = {}
        if claim := volume.get("persistentVolumeClaim"):
            if not (path := self.node.claim_directory(self.namespace, claim["claimName"])):
                return None
        elif source := volume.get("configMap") or volume.get("secret"):
            kind = "secrets" if "secret" in volume else "configmaps"
            name = source.get("name") or source["secretName"]
            found = self.api.request(f"/namespaces/{self.namespace}/{kind}/{name}")
            if not found and not source.get("optional"):
                return None
            files = found["data"] if found else {}
        path.mkdir(parents=True, exist_ok=True)
        shutil.chown(path, group=self.file_group())
        path.chmod(0o2775)
        for name, text in files.items():
            data = base64.b64decode(text) if "secret" in volume else text.encode()
            (path / name).write_bytes(data)
        return path

    def file_group(self) -> int:
        return self.spec["securityContext"].get("fsGroup", ASSIGNED_ID)

    def start_sandbox(self) -> None:
        options = f"--hostname {self.name} --network {NETWORK} --dns 127.0.0.1 --no-healthcheck"
        if subdomain := self.spec.get("subdomain"):
            options += (
                f" --network-alias {self.name}.{subdomain}.{self.namespace}.svc.cluster.local"
            )
            options += f" -p 127.0.0.1:{self.node.ports[self.key]}:2181"
        idle = ("--entrypoint", "sleep", IMAGE, "infinity")
        docker("run", "-d", "--name", self.sandbox, *options.split(), *idle)

    def start_container(self) -> subprocess.Popen:
        """Returns a process that prints the exit code."""
        security = self.container["securityContext"]
        assert security["readOnlyRootFilesystem"]
        user = f"{security.get('runAsUser', ASSIGNED_ID)}:{security.get('runAsGroup', 0)}"
        options = (
            f"--name {self.docker_name} --network container:{self.sandbox} --user {user} "
            f"--group-add {self.file_group()} --read-only --cap-drop ALL "
            "--security-opt no-new-privileges --no-healthcheck --pull never"
        ).split()
        for variable in self.container["env"]:
            value = variable.get("value", "")
            if "valueFrom" in variable:
                section, field = variable["valueFrom"]["fieldRef"]["fieldPath"].split(".")
                value = self.pod[section][field]
            options += ["-e", f"{variable['name']}={value}"]
        volumes = self.volumes()
        for mount in self.container["volumeMounts"]:
            mode = "ro" if mount.get("readOnly") else "rw"
            options += ["-v", f"{volumes[mount['name']]}:{mount['mountPath']}:{mode}"]
        program, *arguments = self.container["command"] + self.container.get("args", [])
        docker("run", "-d", *options, "--entrypoint", program, self.container["image"], *arguments)
        return subprocess.Popen(["docker", "wait", self.docker_name], stdout=subprocess.PIPE)


class PodRunner:
    def __init__(self, api: ControlPlane) -> None:
        self.api, self.stopping = api, threading.Event()
        self.threads = ThreadPoolExecutor(100)
        self.pods: dict[Key, tuple[Pod, Future]] = {}
        # The published client ports.
        self.ports: dict[Key, int] = defaultdict(zk.free_port)
        # Pods that are not to be scheduled.
        self.pending: set[Key] = set()
        # The names of the pods whose containers have been restarted.
        self.restarted: set[str] = set()

    def __enter__(self) -> Self:
        docker("network", "create", NETWORK)
        self.loop = self.threads.submit(self.run)
        return self

    def __exit__(self, *exception: object) -> None:
        self.stopping.set()
        with contextlib.suppress(Exception):
            self.loop.result()
        for pod, _ in self.pods.values():
            pod.deleted.set()
        self.threads.shutdown()
        docker("network", "rm", NETWORK)
        self.loop.result()

    def run(self) -> None:
        while not self.stopping.wait(0.5):
            response = self.api.request("/pods")
            assert response
            listed = response["items"]
            live = [Pod(self, it) for it in listed if "deletionTimestamp" not in it["metadata"]]
            for key, (pod, task) in list(self.pods.items()):
                if all(it.uid != pod.uid for it in live):
                    pod.deleted.set()
                if task.done():
                    del self.pods[key]
                    task.result()
            for pod in live:
                if pod.key not in self.pods:
                    self.pods[pod.key] = (pod, self.threads.submit(pod.run))

    def update_secret(self, name: str) -> None:
        """Updates the files of a secret in the running pods, as a kubelet does within a minute."""
        for pod, _ in list(self.pods.values()):
            for volume in pod.spec["volumes"]:
                if volume.get("secret", {}).get("secretName") == name:
                    pod.volume(volume)

    def claim_directory(self, namespace: str, name: str) -> Path | None:
        claim = self.api.request(f"/namespaces/{namespace}/persistentvolumeclaims/{name}")
        if not claim or "deletionTimestamp" in claim["metadata"]:
            return None
        return self.api.directory / claim["metadata"]["uid"]
