"""The image's entrypoint without Docker, and the chart without Kubernetes."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path

import pytest

from harness import conda, zk

pytestmark = pytest.mark.usefixtures("only_ours")
DOCKER = zk.REPO / "conf/docker"
CHART = zk.REPO / "conf/kubernetes"
START = (DOCKER / "docker-entrypoint.sh", "zkServer.sh", "start-foreground")
# The entrypoint then runs as it does with --user.
AS_USER = ("unshare", "--map-user=1000", "--map-group=1000")


def run(*command, env=None):
    return subprocess.run(command, env=env, capture_output=True, text=True, check=False, timeout=90)


def wait_for(what, condition):
    return zk.wait_for(what, condition, 120, 0.3)


class Containers:
    """Server N has the address 127.0.0.N. `size` is the length of ZOO_SERVERS."""

    def __init__(self, directory):
        self.directory, self.size, self.processes = directory, 3, {}
        self.client, self.admin, self.quorum, self.election = (zk.free_port() for _ in range(4))
        self.password = directory / "password"
        self.password.write_text("open $ses'ame\r\n")

    def env(self, n):
        env = dict(re.findall(r"(ZOO_\w+)=(\S+)", (DOCKER / "Dockerfile").read_text()))
        for name in [name for name in env if name.endswith("_DIR")]:
            env[name] = f"{self.directory}/{n}{env[name]}"
            os.makedirs(env[name], exist_ok=True)
        hosts = {i: f"127.0.0.{i}" for i in range(1, self.size + 1)}
        return env | {
            "PATH": f"{zk.binary().parent}:{zk.REPO}/bin:{os.environ['PATH']}",
            "IRONKEEPER": str(zk.binary()),
            "ZOOCFGDIR": env["ZOO_CONF_DIR"],
            "ZOO_MY_ID": str(n),
            "ZOO_SERVERS": " ".join(
                f"server.{i}={host}:{self.quorum}:{self.election};{host}:{self.client}"
                for i, host in hosts.items()
            ),
            "ZOO_JOIN": ",".join(f"{host}:{self.client}" for host in hosts.values()),
            "ZOO_SUPER_PASSWORD_FILE": str(self.password),
            "ZOO_CFG_EXTRA": f"admin.serverAddress=127.0.0.{n} admin.serverPort={self.admin}",
        }

    def start(self, *numbers, **variables):
        for n in numbers:
            with open(self.directory / f"{n}.log", "w") as log:
                self.processes[n] = subprocess.Popen(
                    zk.with_death_signal(
                        [*AS_USER, "--pid", "--mount-proc", "--kill-child", *START]
                    ),
                    env=self.env(n) | variables,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )

    def kill(self, *numbers):
        for n in numbers:
            process = self.processes.pop(n)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            wait_for("the server to exit", lambda n=n: not self.passes(n, "live"))

    def wipe(self, *numbers):
        for n in numbers:
            shutil.rmtree(self.directory / str(n))

    def send_sigusr2(self, n):
        """To the container's process 1."""
        pid = self.processes[n].pid
        os.kill(int(Path(f"/proc/{pid}/task/{pid}/children").read_text()), signal.SIGUSR2)

    def passes(self, n, check):
        return run(DOCKER / "docker-healthcheck.sh", check, env=self.env(n)).returncode == 0

    def wait_ready(self):
        for n in self.processes:
            wait_for(f"server {n} to be ready", lambda n=n: self.passes(n, "ready"))

    def wait_log(self, n, text):
        wait_for(f"{n} to log {text}", lambda: text in (self.directory / f"{n}.log").read_text())

    def execute(self, n, *arguments):
        done = run("ironkeeper", *arguments, env=self.env(n))
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def has_voters(self, count):
        listed = run("ironkeeper", "member", "list", env=self.env(1)).stdout
        return f"{count} of {count} voters" in listed

    def cli(self, n, *arguments):
        return self.execute(n, "cli", "-server", f"127.0.0.{n}:{self.client}", *arguments)


def running(directory):
    directory.mkdir(exist_ok=True)
    containers = Containers(directory)
    yield containers
    containers.kill(*containers.processes)
    for log in sorted(directory.glob("*.log")):
        print(f"--- {log}\n{log.read_text()[-4000:]}")


@pytest.fixture
def containers(tmp_path):
    yield from running(tmp_path)


@pytest.fixture
def copies(tmp_path):
    """A second deployment on other ports, which can reach the first."""
    yield from running(tmp_path / "copies")


def test_an_empty_majority_forms_no_second_ensemble(containers):
    containers.start(1, 2, 3)
    containers.wait_ready()
    containers.cli(3, "create", "/kept")
    containers.kill(1, 2, 3)
    containers.wipe(1, 2)
    containers.start(1, 2)
    for n in (1, 2):
        containers.wait_log(n, "Waiting for all servers before forming a new ensemble")
        assert containers.passes(n, "live") and not containers.passes(n, "ready")
    containers.execute(3, "recover", containers.directory / "3/data/conf/zoo.cfg")
    containers.start(3)
    containers.wait_ready()
    assert "kept" in containers.cli(1, "ls", "/")


def test_containers_that_died_before_saving_the_first_membership_still_vote(containers):
    containers.start(1, 2, 3)
    containers.wait_ready()
    configs = [containers.directory / f"{n}/data/conf/zoo.cfg" for n in (1, 2, 3)]
    wait_for("the files", lambda: all("dynamicConfigFile" in it.read_text() for it in configs))
    containers.kill(1, 2, 3)
    for config, suffix in zip(configs, ("", ".next", ".next.tmp"), strict=True):
        config.write_text(re.sub("dynamicConfigFile=.*", "", config.read_text()))
        for saved in list(config.parent.glob("*.dynamic.*0")) if suffix else ():
            saved.write_text(f"{saved.read_text()}\nversion={saved.suffix[1:]}")
            saved.rename(saved.with_suffix(suffix))
    containers.start(1, 2, 3)
    containers.wait_ready()
    assert "3 of 3 voters" in containers.execute(1, "member", "list")


def test_a_volume_from_java_is_refused_without_its_logs(containers, lab):
    java = lab.server(zk.JAVA).start()
    containers.size = 1
    containers.execute(1, "cli", "-server", java.address, "create", "/logged")
    java.stop()
    data, logs = (containers.directory / f"1/{name}/version-2" for name in ("data", "datalog"))
    shutil.copytree(java.version_2, data, ignore=shutil.ignore_patterns("log.*"))
    # The chart's diagnostic mode is allowed, and does not disarm the check.
    assert run(*AS_USER, START[0], "true", env=containers.env(1)).returncode == 0
    containers.start(1)
    containers.wait_log(1, "found a snapshot, but no transaction log")
    assert containers.processes[1].wait(90) == 2
    shutil.copytree(java.version_2, logs, ignore=shutil.ignore_patterns("snapshot.*"))
    containers.start(1)
    containers.wait_ready()
    assert "logged" in containers.cli(1, "ls", "/")


def test_a_volume_that_never_had_logs_starts_when_that_is_allowed(containers, lab):
    java = lab.server(zk.JAVA).start()
    java.stop()
    containers.size = 1
    shutil.copytree(java.version_2, containers.directory / "1/data/version-2")
    containers.start(1, ZOO_ALLOW_MISSING_LOGS="false")
    assert containers.processes[1].wait(90) == 2
    containers.start(1, ZOO_ALLOW_MISSING_LOGS="true")
    containers.wait_ready()
    assert "zookeeper" in containers.cli(1, "ls", "/")


def test_a_standalone_container_without_a_log_volume_needs_a_clean_stop(containers):
    containers.size = 1

    def recreate(**variables):
        shutil.rmtree(containers.env(1)["ZOO_DATA_LOG_DIR"])
        containers.start(1, ZOO_JOIN="", **variables)
        return containers.processes[1]

    container = recreate()
    containers.wait_ready()
    containers.cli(1, "create", "/kept")
    os.kill(int(run("pgrep", "-P", str(container.pid)).stdout), signal.SIGTERM)
    assert container.wait(90) == 0
    recreate()
    containers.wait_ready()
    containers.cli(1, "create", "/kept/logged")
    containers.kill(1)
    assert recreate().wait(90) == 3
    containers.wait_log(1, "a volume for /datalog; ZOO_ALLOW_MISSING_LOGS=true")
    recreate(ZOO_ALLOW_MISSING_LOGS="true")
    containers.wait_ready()
    assert "kept" in containers.cli(1, "ls", "/")


def test_a_removed_container_joins_again_only_when_recreated(containers):
    containers.size = 1
    containers.start(1)
    containers.wait_ready()
    containers.wait_log(1, "Session key is on")
    containers.send_sigusr2(1)
    wait_for("the key", lambda: "Session key: off" in containers.execute(1, "member", "list"))
    containers.size = 2
    for _ in range(2):
        containers.start(2)
        containers.wait_log(2, "Server 2 is a voter")
        assert "2 of 2 voters" in containers.execute(1, "member", "list")
        credentials = ("--user", "super", "--password-file", containers.password)
        containers.execute(1, "member", "remove", "2", *credentials)
        containers.wait_log(2, "Server 2 is not a member any more")
        containers.send_sigusr2(2)
        assert "1 of 1 voter" in containers.execute(1, "member", "list")
        assert containers.processes[2].poll() is None
        containers.kill(2)
        containers.start(2)
        containers.wait_log(2, "This container has joined before")
        containers.wait_log(2, "- broadcast")
        assert "1 of 1 voter" in containers.execute(1, "member", "list")
        containers.kill(2)
        shutil.rmtree(containers.directory / "2/conf")
    # The saved membership prevails over ZOO_SERVERS, by which it would have no quorum.
    containers.kill(1)
    containers.start(1)
    containers.wait_ready()


def test_a_renamed_container_is_still_a_member(containers):
    containers.size = 2
    containers.start(1, 2)
    containers.wait_ready()
    containers.cli(1, "create", "/orders")
    containers.kill(1)
    shutil.rmtree(containers.directory / "1/conf")
    lines = containers.env(1)["ZOO_SERVERS"].replace("=127.0.0.1:", "=localhost:")
    containers.start(1, ZOO_SERVERS=lines)
    containers.wait_log(1, "Server 1 is a voter")
    assert "orders" in containers.cli(1, "ls", "/")


def grow_from_one_to_three(containers):
    containers.size = 1
    containers.start(1)
    containers.wait_ready()
    containers.size = 3
    containers.start(2, 3)
    wait_for("three voters", lambda: containers.has_voters(3))
    containers.cli(1, "create", "/orders")


def test_a_copy_of_all_volumes_forms_its_own_ensemble(containers, copies):
    grow_from_one_to_three(containers)
    containers.kill(1, 2, 3)
    for n in (1, 2, 3):
        shutil.copytree(containers.directory / str(n), copies.directory / str(n))
    containers.start(1, 2)

    # With fewer server lines than voters, or with only one of the volumes, it waits.
    copies.size = 2
    copies.start(1)
    copies.wait_log(1, "whose voters include server.3")
    assert copies.processes[1].wait(90) == 2
    copies.size = 4
    (copies.directory / "2").rename(copies.directory / "absent")
    copies.start(1, 2)
    copies.wait_log(1, "No intact quorum")
    copies.kill(2)
    copies.wipe(2)
    (copies.directory / "absent").rename(copies.directory / "2")

    copies.start(2, 3)
    wait_for("the copy's voters", lambda: copies.has_voters(3))
    copies.wait_ready()
    copies.cli(3, "delete", "/orders")
    containers.wait_ready()
    containers.cli(1, "sync", "/")
    assert "orders" in containers.cli(1, "ls", "/")


def test_commands_on_a_partial_copy_use_its_own_addresses(containers, copies):
    grow_from_one_to_three(containers)
    # On the volume of a running server, another container changes nothing.
    assert run(*AS_USER, START[0], "true", env=containers.env(1)).returncode == 0
    assert "dynamicConfigFile" in (containers.directory / "1/data/conf/zoo.cfg").read_text()
    containers.kill(1)
    shutil.copytree(containers.directory / "1/data", copies.directory / "1/data")
    shutil.copytree(containers.directory / "1/datalog", copies.directory / "1/datalog")
    copies.size = 1
    # The chart's diagnostic mode.
    assert run(*AS_USER, START[0], "true", env=copies.env(1)).returncode == 0
    listed = run("ironkeeper", "member", "list", "--timeout", "1", env=copies.env(1))
    assert "127.0.0.2" not in listed.stdout + listed.stderr
    (copies.directory / "1/data/version-2/currentEpoch").write_text("corrupt")
    assert "Membership conflict" in run("ironkeeper", "check", env=copies.env(1)).stdout
    copies.execute(1, "recover", copies.directory / "1/data/conf/zoo.cfg")
    copies.start(1)
    copies.wait_ready()
    assert "orders" in copies.cli(1, "ls", "/")


@pytest.mark.parametrize("command, path", [("restore", "data"), ("recover", "data/conf/zoo.cfg")])
def test_a_repair_after_a_start_without_a_quorum_keeps_the_membership(containers, command, path):
    grow_from_one_to_three(containers)
    containers.kill(1, 2, 3)
    containers.size = 1
    if command == "recover":
        (containers.directory / "1/data/version-2/highWatermark").write_text("corrupt")
    containers.start(1)
    containers.wait_log(1, "Configuration committed")
    containers.kill(1)
    containers.execute(1, command, containers.directory / "1" / path)
    containers.start(1)
    containers.wait_log(1, "Configuration committed")
    assert re.search("committed: .*server.3=", (containers.directory / "1.log").read_text())


def test_a_copy_that_missed_a_reconfiguration_stays_out_of_the_original(containers, copies):
    containers.start(1, 2, 3)
    containers.wait_ready()
    containers.cli(3, "create", "/orders")
    containers.kill(3)
    shutil.copytree(containers.directory / "3", copies.directory / "3")
    containers.start(3)
    containers.size = copies.size = 4
    containers.start(4)
    wait_for("four voters", lambda: containers.has_voters(4))
    containers.kill(1, 2, 3, 4)
    for n in (1, 2, 4):
        shutil.copytree(containers.directory / str(n), copies.directory / str(n))
    containers.start(1, 2, 4)
    copies.start(1, 2, 3)
    copies.wait_ready()
    copies.start(4)
    wait_for("the copy's voters", lambda: copies.has_voters(4))
    for n in copies.processes:
        assert f":{containers.election}" not in (copies.directory / f"{n}.log").read_text()
        assert f":{containers.election}" not in copies.cli(n, "config")


def test_variables_of_other_images_that_do_no_harm_are_accepted(containers):
    containers.size = 1
    link = "tcp://192.0.2.1:2181"
    harmless = {"ZOO_ENABLE_AUTH": "no", "ZOO_SERVER_ID": "1", "ZOOKEEPER_SSL_PORT": link}
    containers.start(1, ZOO_JOIN="", ZOO_HEAP_SIZE="1024", **harmless)
    containers.wait_ready()
    containers.wait_log(1, "Warning: ZOO_HEAP_SIZE has no effect")


def test_extra_settings_may_begin_with_a_byte_order_mark(containers, tmp_path):
    (tmp_path / "extra").write_text("snapCount=77\r\n", encoding="utf-8-sig")
    env = containers.env(1) | {"ZOO_CFG_EXTRA_FILE": str(tmp_path / "extra")}
    assert run(*AS_USER, START[0], "true", env=env).returncode == 0
    config = containers.directory / "1/data/conf/zoo.cfg"
    assert containers.execute(1, "setting", config, "snapCount") == "77\n"


@pytest.mark.parametrize(
    "change, message",
    [
        ({"ZOO_MY_ID": "4"}, "needs a server.4 line"),
        ({"ZOO_MY_ID": "2"}, "myid does not match"),
        ({"ZOO_ENABLE_AUTH": "yes"}, "ZOO_ENABLE_AUTH is not supported"),
        ({"ZOOKEEPER_SSL_CLIENT_AUTH": "need"}, "ZOOKEEPER_SSL_CLIENT_AUTH is not supported"),
        ({"ZOO_SERVER_ID": "2"}, "Set ZOO_MY_ID"),
        ({"ZOO_JOIN": "", "ZOO_SERVERS": "", "ZOOKEEPER_SERVERS": "a:1:2"}, "Set ZOO_SERVERS"),
        ({"ZOO_JOIN": "", "ZOO_SERVERS": "a:1:2,b:1:2"}, "form of ZOO_SERVERS"),
        ({"ZOO_SUPER_PASSWORD_FILE": ""}, "needs ZOO_SUPER_PASSWORD_FILE"),
        ({"ZOO_SUPER_PASSWORD_FILE": "/dev/null"}, "it is empty"),
        ({"ZOO_CFG_EXTRA_FILE": "/no/such/file"}, "cannot read ZOO_CFG_EXTRA_FILE"),
        ({"ZOO_CFG_EXTRA": "dataLogDir=/dev/null"}, "set the directories only with"),
        ({"ZOO_ADMINSERVER_ENABLED": "false"}, "needs ZOO_ADMINSERVER_ENABLED"),
    ],
)
def test_the_entrypoint_rejects(containers, change, message):
    assert run(*AS_USER, START[0], "true", env=containers.env(1)).returncode == 0
    done = run(*AS_USER, *START, env=containers.env(1) | change)
    assert done.returncode == 2 and message in done.stderr, done.stderr


def test_the_entrypoint_finds_its_line_at_the_start_of_a_long_list(containers):
    # Longer than a pipe holds, so a search that stops at the first line would kill its writer.
    domain = ".".join(["d" * 55] * 4) + ".invalid"
    env = containers.env(1)
    for n in range(4, 255):
        env["ZOO_SERVERS"] += f" server.{n}=z{n}.{domain}:2888:3888;z{n}.{domain}:2181"
    done = run(*AS_USER, START[0], "true", env=env)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("launcher", [("unshare", "--pid", "--fork"), START[:1]])
def test_member_join_is_no_container_command(containers, launcher):
    join = ("ironkeeper", "member", "join", "--server", f"127.0.0.1:{containers.client}")
    done = run(*launcher, *join, env=containers.env(1))
    assert done.returncode != 0 and "cannot be a container's command" in done.stderr


def test_a_configuration_with_secrets_is_private(containers):
    assert run(*AS_USER, START[0], "true", env=containers.env(1) | {"ZOO_JOIN": ""}).returncode == 0
    config = containers.directory / "1/conf/zoo.cfg"
    assert "superDigest" in config.read_text() and config.stat().st_mode & 0o077 == 0


@pytest.mark.parametrize("own, accepted", [("\n", "a,b"), ("b", ",b")])
def test_a_pod_rejects_an_empty_sasl_password(tmp_path, own, accepted):
    (tmp_path / "client-password").write_text(own)
    (tmp_path / "server-password").write_text(accepted)
    script = (CHART / "scripts/start.sh").read_text()
    script = re.sub("/secrets/auth-client|/run/zookeeper|/chart", str(tmp_path), script)
    done = run("bash", "-c", script, env=os.environ | {"CLIENT_USER": "b", "CLIENT_USERS": "a,b"})
    assert done.returncode == 2 and "has an empty password" in done.stderr, done.stderr


def test_a_pod_keeps_the_key_and_the_ca_with_which_it_started(tmp_path):
    def issue(version):
        for secret in (tmp_path / "secrets/tls-client", tmp_path / "secrets/tls-quorum"):
            (secret / version).mkdir(parents=True)
            for name in ("tls.key", "tls.crt", "ca.crt"):
                (secret / version / name).write_text(version)
                (secret / name).unlink(missing_ok=True)
                (secret / name).symlink_to(f"{version}/{name}")

    def here(text):
        return re.sub("/secrets|/run/zookeeper", lambda it: f"{tmp_path}{it[0]}", text)

    def versions_in_use():
        stores = re.findall(r"Store\.location=(/.*)", here(settings))
        assert len(stores) == 4
        return {word for store in stores for word in Path(store).read_text().split()}

    values = ("-f", zk.REPO / "tests/docker/secure.yml")
    settings = helm("template", "-s", "templates/configmap.yaml", *values).stdout
    script = here((CHART / "scripts/start.sh").read_text().partition("\nport=")[0])
    (tmp_path / "run/zookeeper").mkdir(parents=True)
    issue("old")
    assert run("bash", "-c", script).returncode == 0
    issue("new")
    assert versions_in_use() == {"old"}
    assert run("bash", "-c", script).returncode == 0
    assert versions_in_use() == {"new"}


def test_only_the_leader_is_ready_before_dns_caches_have_expired(containers):
    def check(n):
        env = containers.env(n) | {"ZOO_RUN_DIR": str(containers.directory / str(n))}
        return run(DOCKER / "docker-healthcheck.sh", "ready", "3600", env=env)

    def leader_alone_is_ready():
        follower, leader = sorted(map(check, (1, 2)), key=lambda it: "Mode: leader" in it.stdout)
        return leader.returncode == 0 and follower.returncode == 1 and "DNS" in follower.stdout

    containers.size = 2
    containers.start(1, 2)
    wait_for("the leader alone to be ready", leader_alone_is_ready)
    for n in (1, 2):
        os.utime(containers.directory / f"{n}/first-check", (0, time.time() - 3600))
    wait_for("both to be ready", lambda: all(check(n).returncode == 0 for n in (1, 2)))


def helm(command, *arguments):
    program = conda.install("helm", "kubernetes-helm") / "helm"
    return run(program, command, CHART, "--set", "networkPolicy.allowExternal=true", *arguments)


def test_the_chart_passes_lint():
    for values in ((), ("-f", zk.REPO / "tests/docker/secure.yml")):
        done = helm("lint", "--strict", *values)
        assert done.returncode == 0, done.stdout


def test_a_load_balancer_admits_only_the_given_networks():
    ranges = ("--set", "service.loadBalancerSourceRanges={192.0.2.0/24}")
    rendered = helm("template", *ranges, "--set", "service.type=LoadBalancer").stdout
    assert '\n  loadBalancerSourceRanges: ["192.0.2.0/24"]\n' in rendered


def test_pods_depend_on_settings_but_not_on_their_number():
    three, five, changed = (
        helm("template", "-s", "templates/statefulset.yaml", "--set", value).stdout
        for value in ("replicaCount=3", "replicaCount=5", "extraConfig=snapCount=9")
    )
    assert three != five == three.replace("replicas: 3", "replicas: 5")
    assert changed and changed != three


@pytest.mark.parametrize(
    "value, message",
    [
        ("replicaCount=0", "at least 1"),
        ("minServerId=253", "from 0 to 254"),
        ("tls.client.enabled=true", "tls.client.existingSecret is required"),
        ("backup.enabled=true", "backup.existingClaim is required"),
        ("service.disableBaseClientPort=true", "needs tls.client.enabled"),
        ("persistence.existingClaim=old", "persistence.existingClaim is not supported"),
        ("persistence.selector.matchLabels.a=b", "persistence.selector is not supported"),
        ("service.tls.quorum_enable=true", "service.tls.quorum_enable is not supported"),
        ("image.digest=sha256:00", "image.digest is not supported"),
    ],
)
def test_the_chart_rejects(value, message):
    done = helm("template", "--set", value)
    assert done.returncode != 0 and message in done.stderr
