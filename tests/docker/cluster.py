"""A real Kubernetes control plane on loopback. node.py runs its pods."""

import contextlib
import json
import os
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request

from test_docker import run

from harness import conda, zk
from harness.certificates import CertificateAuthority

NETWORK = "ironkeeper-test-pods"
CONTROLLERS = "statefulset,job,cronjob,disruption,serviceaccount,garbagecollector,pvc-protection"
# `kubectl exec` needs a kubelet.
KUBECTL = """#!/bin/bash
[[ $1 == exec ]] || exec {kubectl} --namespace "$HELM_NAMESPACE" "$@"
shift
[[ $1 != -i ]] || {{ input=-i; shift; }}
exec docker exec $input "{network}-$HELM_NAMESPACE-$1" "${{@:3}}"
"""


class ControlPlane:
    def __init__(self, directory, cleanup):
        self.directory, self.cleanup = directory, cleanup
        self.bin = conda.install("kubernetes", "kubernetes-server", "kubernetes-client", "etcd")
        authority = CertificateAuthority(directory)
        self.tls = ssl.create_default_context(cafile=authority.pem)
        self.token, port = secrets.token_hex(), zk.free_port()
        self.url = f"https://127.0.0.1:{port}"
        self.configure_clients(authority)
        etcd, peer = (f"http://127.0.0.1:{zk.free_port()}" for _ in range(2))
        self.spawn(
            f"etcd --data-dir=etcd --unsafe-no-fsync --listen-client-urls={etcd} "
            f"--advertise-client-urls={etcd} --listen-peer-urls={peer}"
        )
        key, certificate = authority.issue("api")
        (directory / "tokens").write_text(f"{self.token},test,test,system:masters\n")
        self.spawn(
            f"kube-apiserver --etcd-servers={etcd} --bind-address=127.0.0.1 --secure-port={port} "
            "--advertise-address=127.0.0.1 --endpoint-reconciler-type=none "
            "--service-cluster-ip-range=192.0.2.0/24 --authorization-mode=RBAC "
            f"--token-auth-file=tokens --tls-cert-file={certificate} --tls-private-key-file={key} "
            f"--service-account-issuer={self.url} --service-account-key-file={key} "
            f"--service-account-signing-key-file={key}"
        )
        # The controller manager exits if the API server is not healthy within 10 s.
        is_ready = "kubectl get --raw /readyz"
        zk.wait_for(
            "the API server", lambda: self.shell("default", is_ready, False) == "ok", 240, 1
        )
        self.spawn(
            "kube-controller-manager --kubeconfig=kubeconfig --secure-port=0 --leader-elect=false "
            f"--controllers={CONTROLLERS}"
        )

    def create_namespace(self, name: str) -> None:
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.request("/namespaces", "POST", {"metadata": {"name": name, "labels": labels}})
        account = f"/namespaces/{name}/serviceaccounts/default"
        zk.wait_for("the controllers", lambda: self.has(account), 240, 1)

    def configure_clients(self, authority):
        cluster = {"server": self.url, "certificate-authority": str(authority.pem)}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (self.directory / "kubeconfig").write_text(json.dumps(config))
        kubectl = self.directory / "kubectl"
        kubectl.write_text(KUBECTL.format(kubectl=self.bin / "kubectl", network=NETWORK))
        kubectl.chmod(0o755)
        helm = conda.install("helm", "kubernetes-helm")
        self.env = {
            "PATH": f"{self.directory}:{helm}:{os.environ['PATH']}",
            "KUBECONFIG": str(self.directory / "kubeconfig"),
            "KUBECACHEDIR": str(self.directory / "cache"),
        }

    def spawn(self, command):
        name, *arguments = command.split()
        with open(self.directory / f"{name}.log", "w") as log:
            process = subprocess.Popen(
                zk.with_death_signal([self.bin / name, *arguments]),
                cwd=self.directory,
                stdout=log,
                stderr=log,
            )
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)

    def request(self, path: str, method: str = "GET", body: dict | None = None) -> dict | None:
        """None if the object is gone, or has been replaced."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(f"{self.url}/api/v1{path}", data, headers, method=method)
        try:
            with urllib.request.urlopen(request, context=self.tls, timeout=60) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            if error.code in (404, 409):
                return None
            raise

    def has(self, path):
        with contextlib.suppress(OSError):
            return self.request(path)

    def shell(self, namespace: str, text: str, check: bool = True) -> str:
        env = self.env | {"HELM_NAMESPACE": namespace}
        script = f"cd {zk.REPO}\n{text}"
        return run("bash", "-eo", "pipefail", "-c", script, env=env, check=check)
