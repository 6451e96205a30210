"""The chart of conf/kubernetes, on the control plane of cluster.py and the node of node.py."""

import contextlib
import itertools
import json
import re
import shutil
from pathlib import Path

import pytest
from cluster import NETWORK, ControlPlane
from node import PodRunner
from test_docker import HERE, IMAGE, Writer, close, connect, docker, run

from harness import manual, releases, zk
from harness.certificates import CertificateAuthority

pytestmark = pytest.mark.timeout(1800)
INSTALL_WITHOUT_CHOICE = (
    "helm install zk conf/kubernetes --wait "
    f"--set fullnameOverride=zk,image.repository={IMAGE},image.tag=latest"
)
INSTALL = f"{INSTALL_WITHOUT_CHOICE},networkPolicy.allowExternal=true"
UPGRADE = "helm upgrade zk conf/kubernetes --reuse-values --wait"
PAGE = "conf/docs/reference/kubernetes.md"
BITNAMI = HERE / "bitnami"
NAMESPACES = (f"test-{number}" for number in itertools.count())


class Release:
    """The release zk in a namespace of its own."""

    def __init__(self, api, node):
        self.api, self.node, self.namespace = api, node, next(NAMESPACES)
        self.names = ["zk-0", "zk-1", "zk-2"]
        api.create_namespace(self.namespace)

    def shell(self, text, check=True):
        return self.api.shell(self.namespace, text, check)

    def get(self, path):
        return self.api.request(f"/namespaces/{self.namespace}/{path}")

    def remove(self):
        self.shell("helm uninstall zk --ignore-not-found; kubectl delete job,pod --all")

    def address(self, name):
        return f"127.0.0.1:{self.node.ports[self.namespace, name]}"

    def writer(self):
        return Writer(",".join(map(self.address, self.names)), "/load")

    def cli(self, command):
        return self.shell(f"kubectl exec {self.names[0]} -- zkCli.sh {command}")

    def uids(self):
        return {self.get(f"pods/{name}")["metadata"]["uid"] for name in self.names}

    def delete_pods(self, names):
        """kubectl's own wait for several pods can miss a replacement, and then never ends."""

        def existing():
            pods = filter(None, (self.get(f"pods/{name}") for name in names))
            return {pod["metadata"]["uid"] for pod in pods}

        old = existing()
        self.shell(f"kubectl delete pod --wait=false {' '.join(names)}")
        zk.wait_for(f"the deletion of {names}", lambda: not existing() & old, 180, 0.5)

    def claim_directory(self, name):
        return self.node.claim_directory(self.namespace, name)

    def wait_voters(self, count):
        def serve():
            command = f"kubectl exec {self.names[0]} -- ironkeeper member list"
            return f"{count} of {count} voters" in self.shell(command, check=False)

        zk.wait_for(f"{count} voters", serve, 180, 1)

    def wait_log(self, name, text):
        container = f"{NETWORK}-{self.namespace}-{name}"
        zk.wait_for(text, lambda: text in docker("logs", container, check=False), 180, 1)

    def manual(self, *headings, edit=lambda text: text):
        def execute(text, _hosts, check):
            text = edit(text).replace("REPOSITORY", IMAGE).replace("TAG", "latest")
            return [self.shell(text, check)]

        assert all(f"# {it}\n" in (zk.REPO / PAGE).read_text() for it in headings)
        manual.run_page(PAGE, execute, wanted=lambda it: it.lstrip("# ") in headings)

    def create(self, version, kind, name, spec):
        text = json.dumps(
            {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}
        )
        self.shell(f"kubectl create -f - <<'END'\n{text}\nEND")

    def define(self, group, kind, plural, scope="Namespaced"):
        """Adds a custom resource, in version v1, that accepts any fields."""
        schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        version = {"name": "v1", "served": True, "storage": True}
        definition = {
            "group": group,
            "scope": scope,
            "names": {"kind": kind, "plural": plural},
            "versions": [version | {"schema": {"openAPIV3Schema": schema}}],
        }
        name = f"{plural}.{group}"
        self.create("apiextensions.k8s.io/v1", "CustomResourceDefinition", name, definition)
        self.shell(f"kubectl wait crd/{name} --for=condition=Established")

    def create_claim(self, name):
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        self.create("v1", "PersistentVolumeClaim", name, spec)
        return self.claim_directory(name)

    def issue_secret(self, name, directory):
        """Creates or replaces a TLS secret, with a new CA. Returns that CA."""
        directory.mkdir()
        authority = CertificateAuthority(directory)
        self.renew_secret(name, authority, name)
        return authority

    def renew_secret(self, name, authority, subject):
        names = f"subjectAltName=DNS:*.zk-headless.{self.namespace}.svc.cluster.local"
        key, certificate = authority.issue(subject, key="ec", extensions=names)
        files = f"tls.key={key},tls.crt={certificate},ca.crt={authority.pem}"
        self.shell(f"kubectl delete secret {name} --ignore-not-found")
        self.shell(f"kubectl create secret generic {name} --from-file={files}")
        self.node.update_secret(name)

    def handshake(self, name, port, options=""):
        template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
        host = docker("inspect", "-f", template, f"{NETWORK}-{self.namespace}-{name}-sandbox")
        command = f"openssl s_client -connect {host.strip()}:{port} {options} < /dev/null"
        return self.shell(command, check=False)

    def presented_subject(self, name, port):
        output = self.handshake(name, port)
        return "".join(re.findall(r"^subject=CN ?= ?(.*)", output, re.MULTILINE))

    @contextlib.contextmanager
    def without(self, *names):
        self.node.pending = {(self.namespace, name) for name in names}
        self.delete_pods(names)
        yield
        self.node.pending = set()


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with contextlib.ExitStack() as cleanup:
        yield ControlPlane(tmp_path_factory.mktemp("cluster"), cleanup)


@pytest.fixture
def node(api):
    with PodRunner(api) as node:
        yield node
    assert not node.restarted


@pytest.fixture
def release(api, node):
    release = Release(api, node)
    yield release
    release.remove()


def test_scaling_upgrade_and_failures_under_load(release):
    release.manual("Install")
    secret = release.get("secrets/zk-superuser")["data"]
    writer, uids = release.writer(), release.uids()
    release.shell("kubectl wait pdb/zk --for=jsonpath={.status.disruptionsAllowed}=1")
    release.manual("Network policy", "Scale")
    writer.progress()
    assert release.uids() == uids

    # The removed servers return with their old volumes.
    release.shell(f"{UPGRADE} --set replicaCount=5")
    release.wait_voters(5)
    with release.without("zk-1", "zk-2"):
        assert "UPGRADE FAILED" in release.shell(f"{UPGRADE} --set replicaCount=3", check=False)
        writer.progress()
    release.wait_voters(5)
    release.shell("helm rollback zk 3 --wait")
    release.wait_voters(3)

    uids = release.uids()
    release.manual("Upgrade")
    assert not release.uids() & uids
    assert "snapCount=50000" in release.shell("kubectl exec zk-0 -- cat /data/data/conf/zoo.cfg")
    assert release.get("secrets/zk-superuser")["data"] == secret
    writer.progress()

    with release.without(*release.names):
        pass
    release.wait_voters(3)
    writer.progress()

    volume = release.claim_directory("data-zk-0")
    release.manual("Replace a lost volume")
    release.wait_voters(3)
    assert release.claim_directory("data-zk-0") not in (None, volume)
    writer.progress()
    writer.finish(release)

    # Last, because it changes the password of the writer's session.
    release.manual("Turn the session key off")


def test_backup_and_restore(release):
    release.create_claim("backups")
    # A scheduled run could save the deletion below.
    release.shell(f"{INSTALL} --set 'backup.schedule=0 0 29 2 *'")
    writer = release.writer()
    writer.progress()
    saved = {path.rsplit("/", 1)[1] for path in list(writer.acknowledged)}
    release.manual("Back up")
    writer.finish(release)
    release.shell("kubectl exec zk-0 -- zkCli.sh delete /load/0")
    with release.without("zk-2"):
        shutil.rmtree(release.claim_directory("data-zk-2"))

    def first_with_a_truncated_copy(text):
        if "ironkeeper restore" in text:
            truncating = text.replace('< "$file"', '< <(head -c -100 "$file")')
            # An operator's shell does not stop at an error.
            output = release.shell(f"set +e\n{truncating}", check=False)
            assert output.count("unexpected end of file") == 1 and "are restored" not in output
        return text

    release.manual("Restore", edit=first_with_a_truncated_copy)
    release.wait_voters(3)
    for name in release.names:
        client = connect(release.address(name))
        assert saved <= set(client.get_children("/load"))
        close(client)


def test_tls_sasl_and_metrics(release, tmp_path):
    for name in ("client", "quorum"):
        release.issue_secret(name, tmp_path / name)
    release.shell(
        r"""kubectl create secret generic sasl --from-literal='client-password=b"\b' \
        --from-literal='server-password=a,b"\b' \
        --from-literal=quorum-{learner,server}-password=q"""
    )
    release.define("monitoring.coreos.com", "ServiceMonitor", "servicemonitors")
    release.create_claim("backups")
    release.shell(f"{INSTALL} -f tests/docker/secure.yml --set replicaCount=2")
    for count in (3, 2):
        release.shell(f"{UPGRADE} --set replicaCount={count}")
        release.wait_voters(count)
    release.manual("Back up")

    def inside(command):
        return release.shell(f"kubectl exec zk-0 -- {command}", check=False)

    assert "\nznode_count " in inside("wget -qO- http://localhost:9141/metrics")
    assert "refused" in inside("nc -vz 127.0.0.1 2181")
    assert "failed to authenticate" in inside("env JVMFLAGS= ironkeeper member list")


def test_an_applications_certificate_cannot_act_as_a_server(release, tmp_path):
    authority = release.issue_secret("quorum", tmp_path / "quorum")
    release.shell(f"{INSTALL} --set tls.quorum.enabled=true,tls.quorum.existingSecret=quorum")
    release.wait_voters(3)
    key, certificate = authority.issue("app", key="ec", extensions="subjectAltName=DNS:app.test")
    release.handshake("zk-0", 3888, f"-key {key} -cert {certificate}")
    release.wait_log("zk-0", "Failed to verify host")


@pytest.mark.parametrize("side, port", [("quorum", 3888), ("client", 3181)])
def test_a_renewal_and_a_new_ca_under_load(release, tmp_path, side, port):
    def presents_the_renewal():
        return all(release.presented_subject(name, port) == "renewed" for name in release.names)

    authority = release.issue_secret(f"{side}-new", tmp_path / "old")
    release.shell(f"{INSTALL} --set tls.{side}.enabled=true,tls.{side}.existingSecret={side}-new")
    writer = release.writer()
    release.renew_secret(f"{side}-new", authority, "renewed")
    zk.wait_for("the renewed certificate", presents_the_renewal, 180, 1)

    authority = release.issue_secret(f"{side}-new", tmp_path / "new")
    for name in release.names:
        release.wait_log(name, "ca.crt has changed")
    assert presents_the_renewal()
    release.manual("Replace a CA", edit=lambda it: it.replace("quorum", side))
    for name in release.names:
        trusted = release.shell(f"kubectl exec {name} -- cat /run/zookeeper/tls-{side}/ca.crt")
        assert trusted.strip() == authority.pem.read_text().strip()
    release.wait_voters(3)
    writer.progress()
    writer.finish(release)


def test_an_upgrade_repairs_a_release_in_which_no_pod_starts(release):
    with zk.Lab() as lab:
        ensemble = lab.ensemble([zk.JAVA] * 3).start()
        client = connect(ensemble.addresses)
        client.create("/from-java")
        close(client)
        ensemble.stop()
        for index, server in enumerate(ensemble):
            volume = release.create_claim(f"data-zk-{index}")
            shutil.copytree(server.data, volume / "data")
            run("chown", "-R", "1001:1001", volume)
    release.shell(f"{INSTALL} --wait=hookOnly --set image.tag=misspelled")
    release.shell("kubectl wait pod/zk-{0,1,2} --for=create")
    release.shell(f"{UPGRADE} --set image.tag=latest")
    assert "from-java" in release.cli("ls /")


def test_an_upgrade_whose_pods_fail_keeps_the_quorum(release):
    # With the IDs that OpenShift assigns.
    release.shell(f"{INSTALL} --set global.compatibility.openshift.adaptSecurityContext=force")
    writer = release.writer()
    release.names = ["zk-0", "zk-1"]
    uids = release.uids()
    broken = f"{UPGRADE} --wait=hookOnly --set extraConfig=tickTime="
    for value in ("wrong", "still-wrong"):
        release.shell(broken + value)
        release.wait_log("zk-2", value)
    zk.wait_for("a restart", lambda: release.node.restarted == {"zk-2"}, 180)
    writer.progress()
    assert release.uids() == uids
    release.shell(f"{UPGRADE} --set extraConfig=")
    release.wait_voters(3)
    writer.finish(release)
    assert release.uids() == uids
    release.node.restarted.remove("zk-2")


@pytest.mark.parametrize(
    "reason", ["claims would be deleted", "containers still serve", "pods are replaced by hand"]
)
def test_the_statefulset_is_kept_although_no_pod_is_ready(release, reason):
    release.node.pending = {(release.namespace, name) for name in release.names}
    release.shell(f"{INSTALL} --wait=hookOnly; kubectl wait pod/zk-0 --for=create")
    upgrade = f"{UPGRADE} --wait=hookOnly"
    if reason == "claims would be deleted":
        patch = {"spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}}
        release.shell(f"kubectl patch statefulset zk -p '{json.dumps(patch)}'")
    elif reason == "containers still serve":
        patch = {"status": {"conditions": [{"type": "ContainersReady", "status": "True"}]}}
        release.shell(f"kubectl patch pod zk-0 --subresource=status -p '{json.dumps(patch)}'")
    else:
        upgrade += " --set updateStrategy.type=OnDelete"
    uid = "kubectl get statefulset zk -o jsonpath={.metadata.uid}"
    before = release.shell(uid)
    release.shell(upgrade)
    assert release.shell(uid) == before


def test_a_reinstall_with_fewer_replicas_removes_the_other_members(release):
    release.shell(f"{INSTALL} --set replicaCount=5")
    release.cli("create /kept")
    release.remove()
    release.shell(f"{INSTALL} --wait=hookOnly --set replicaCount=2")
    release.wait_log("zk-0", "no pod: 3 4 5. If it needs them, raise replicaCount")
    release.shell(f"{UPGRADE} --set replicaCount=3")
    release.wait_voters(3)
    with release.without("zk-1"):
        assert "kept" in release.cli("ls /")
    release.shell(f"{UPGRADE} --set replicaCount=5")
    release.wait_voters(5)


def test_recovery_from_a_survivor_without_backups(release):
    def recover(text):
        is_second_step = "ironkeeper restore" in text
        command = "kubectl exec zk-1 -- ironkeeper recover /data/data/conf/zoo.cfg"
        return command if is_second_step else text

    release.shell(INSTALL)
    release.shell("kubectl exec zk-1 -- zkCli.sh create /kept")
    with release.without("zk-0", "zk-2"):
        for name in ("data-zk-0", "data-zk-2"):
            shutil.rmtree(release.claim_directory(name))
    release.manual("Restore", edit=recover)
    release.wait_voters(3)
    assert "kept" in release.cli("ls /")


def test_a_copy_of_all_volumes_is_another_ensemble(api, release):
    release.shell(INSTALL)
    # A reconfiguration stores the hostnames in the data.
    for count in (4, 3):
        release.shell(f"{UPGRADE} --set replicaCount={count}")
    release.cli("create /orders")
    copy = Release(api, release.node)
    with release.without(*release.names):
        for name in release.names:
            source = release.claim_directory(f"data-{name}")
            run("cp", "-a", source, copy.create_claim(f"data-{name}"))
    release.wait_voters(3)
    try:
        # A copy could take the place of the missing server.
        with release.without("zk-2"):
            copy.shell(INSTALL)
            copy.shell("kubectl exec zk-2 -- zkCli.sh delete /orders")
            copy.wait_voters(3)
            assert release.namespace not in copy.cli("config")
            release.cli("sync /")
            assert "orders" in release.cli("ls /")
        release.wait_voters(3)
    finally:
        copy.remove()


def test_a_removed_pod_joins_again_only_if_it_is_created_again(release):
    release.shell(f"{INSTALL} --set livenessProbe.periodSeconds=2")
    # What the hook does, in an upgrade whose other hooks take long.
    release.shell("kubectl exec zk-0 -- bash /chart/scale-down.sh 3")
    zk.wait_for("a restart", lambda: release.node.restarted == {"zk-2"}, 180)
    for line in ("This container has joined before", "following - broadcast"):
        release.wait_log("zk-2", line)
    release.wait_voters(2)
    target = """kubectl patch configmap zk-target -p '{"data": {"replicas": "%d"}}'"""
    release.shell(target % 2)
    release.shell("kubectl delete pod zk-2")
    for line in ("does not add itself", "This container has joined before"):
        release.wait_log("zk-2", line)
    release.wait_voters(2)
    release.shell(target % 3)
    release.shell("kubectl delete pod zk-2")
    release.wait_voters(3)
    release.node.restarted.remove("zk-2")


def test_the_owner_of_a_namespace_gets_the_policy_beside_those_of_other_kinds(release):
    def policy():
        return release.shell("kubectl get networkpolicy zk-quorum -o jsonpath={.spec}")

    rules = [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]
    release.shell(f"""kubectl create role owner --verb=get --resource=pods
        kubectl patch role owner -p '{json.dumps({"rules": rules})}'
        kubectl create rolebinding owner --role=owner --user=owner""")
    options = "--kube-as-user=owner --wait=hookOnly --no-hooks"
    release.node.pending = {(release.namespace, name) for name in release.names}
    try:
        release.define("projectcalico.org", "GlobalNetworkPolicy", "globalpolicies", "Cluster")
        release.define("cilium.io", "CiliumNetworkPolicy", "ciliumnetworkpolicies")
        release.shell(f"{INSTALL},networkPolicy.allowExternal=false {options}")
        installed = policy()
        assert "zk-client" in installed
        web = {"endpointSelector": {"matchLabels": {"app": "web"}}, "ingress": []}
        release.create("cilium.io/v1", "CiliumNetworkPolicy", "web", web)
        release.create("networking.k8s.io/v1", "NetworkPolicy", "deny", {"podSelector": {}})
        release.shell(f"{UPGRADE} {options}")
        assert policy() == installed
    finally:
        kinds = "globalpolicies.projectcalico.org ciliumnetworkpolicies.cilium.io"
        release.shell(f"kubectl delete crd --ignore-not-found {kinds}")


@pytest.fixture
def released_chart(tmp_path, version):
    """A release's chart. The image's tag `released` has that release's program and scripts."""
    releases.extract(releases.COMMITS[version], tmp_path, "bin", "conf")
    shutil.copy(releases.binary(releases.COMMITS[version]), tmp_path / "bin/ironkeeper")
    (tmp_path / "Dockerfile").write_text(
        f"FROM {IMAGE}\nCOPY bin /opt/ironkeeper/bin\nCOPY conf/docker/*.sh /\n"
    )
    docker("build", "--tag", f"{IMAGE}:released", tmp_path)
    yield tmp_path / "conf/kubernetes"
    docker("image", "rm", "--force", f"{IMAGE}:released")


@pytest.mark.parametrize("version", [releases.RELEASES[-1].version])
def test_upgrade_from_the_release_and_back_under_load(released_chart, release, version):
    def runs_the_release():
        release.wait_voters(3)
        writer.progress()
        commands = (f"kubectl exec {name} -- ironkeeper --version" for name in release.names)
        return [released in release.shell(command) for command in commands]

    # The whole line, since the version number stays the same until the next release is prepared.
    # The lines then differ in that the release is built without TLS.
    released = run(releases.binary(releases.COMMITS[version]), "--version").strip()
    install = INSTALL_WITHOUT_CHOICE.replace("conf/kubernetes", str(released_chart))
    release.shell(f"{install} --set image.tag=released")
    writer = release.writer()
    assert all(runs_the_release())
    state = "kubectl get networkpolicy,configmap,job -o yaml; helm history zk"
    before = release.shell(state)
    upgrade = f"{UPGRADE} --set image.tag=latest"
    assert "allowExternal must be true or false" in release.shell(upgrade, check=False)
    assert release.shell(state) == before
    choice = "networkPolicy.allowExternal=true,networkPolicy.ignoreOtherKinds=null"
    assert "Warning" not in release.shell(f"{upgrade},{choice}")
    assert not any(runs_the_release())
    release.shell("helm rollback zk 1 --wait")
    assert all(runs_the_release())
    writer.finish(release)


@pytest.fixture(scope="module")
def java_image(tmp_path_factory):
    context = tmp_path_factory.mktemp("java")
    home = Path(shutil.which("java")).resolve().parents[1]
    unused = shutil.ignore_patterns("jmods", "docs", "legal", "man", "src.zip")
    shutil.copytree(home, context / "java", ignore=unused)
    shutil.copytree(zk.cache() / "zookeeper-3.9.5", context / "jars")
    (context / "Dockerfile").write_text(f"FROM {IMAGE}\nCOPY java /java\nCOPY jars /jars\n")
    docker("build", "--tag", f"{IMAGE}-java", context)
    yield f"{IMAGE}-java"
    docker("image", "rm", "--force", f"{IMAGE}-java")


@pytest.mark.parametrize("count, options", [(3, ""), (1, "--server-side=false")])
def test_a_parent_chart_replaces_bitnamis(java_image, release, tmp_path, count, options):
    def depend_on(dependency):
        header = "apiVersion: v2\nname: parent\nversion: 1.0.0\n"
        (tmp_path / "Chart.yaml").write_text(f"{header}dependencies: [{dependency}]")
        release.shell(f"helm dependency update --skip-refresh {tmp_path}")

    def assert_refused(values):
        output = release.shell(f"helm upgrade zk {tmp_path} {values}", check=False)
        needed = f"fullnameOverride=zk-zookeeper,nameOverride=zookeeper,replicaCount={count}"
        assert f"To take over from Bitnami's chart, set {needed}" in output

    release.names = [f"zk-zookeeper-{index}" for index in range(count)]
    depend_on(f"{{name: zookeeper, version: 1.0.0, repository: file://{BITNAMI}}}")
    values = {"replicaCount": count, "heapSize": 512, "networkPolicy": {"allowExternal": True}}
    (tmp_path / "values.yaml").write_text(json.dumps({"zookeeper": values}))
    release.shell(
        f"helm install zk {tmp_path} --wait {options} --set zookeeper.javaImage={java_image}"
    )
    writer = release.writer()
    writer.progress()

    [dependency] = re.findall("`({name: .*})`", (zk.REPO / PAGE).read_text())
    dependency = dependency.replace("CHECKOUT", str(zk.REPO))
    depend_on(dependency.replace("alias: zookeeper, ", ""))
    assert_refused(f"--set ironkeeper.replicaCount={count},ironkeeper.networkPolicy.enabled=false")
    depend_on(dependency)
    assert_refused("--set zookeeper.replicaCount=2")
    release.manual(
        "Take over from Bitnami's chart", edit=lambda it: it.replace("PARENT", str(tmp_path))
    )
    release.wait_voters(count)
    release.wait_log(release.names[0], "the chart ignores these values: heapSize")
    writer.progress()

    release.shell(
        f"helm upgrade zk {tmp_path} --reuse-values --wait --set zookeeper.replicaCount=4"
    )
    release.wait_voters(4)
    writer.finish(release)
