"""`ironkeeper migrate` from ZooKeeper 3.10 and later. The server is 3.9.5 with a class that reports
another release, behind a stand-in for the scripts of 3.10. If IRONKEEPER_APACHE_HOME has 3.10, its
server and scripts run instead, which tests the stand-in."""

import socket
import ssl
import subprocess

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from harness import zk
from harness.certificates import CertificateAuthority
from harness.client_tls import NETTY, context
from harness.java_hosts import MAIN, SAVED, START, Layout
from harness.revocation_servers import build_crl, load

pytestmark = [pytest.mark.usefixtures("only_ours"), pytest.mark.timeout(900)]
alone = pytest.mark.parametrize("size", [1], indirect=True)
VERSION = """package org.apache.zookeeper;
public class Version {
    public static String getFullVersion() { return System.getenv("RELEASE") + "-0, built on 0"; }
}
"""
# The configuration file and the logs are elsewhere, so only CLASSPATH names the installation.
SCRIPT = """#!/bin/bash
home=/opt/java/bin/..
[ ! -f $home/conf/java.env ] || . $home/conf/java.env
export RELEASE={release} CLASSPATH=/srv/classes:$home/lib/zookeeper.jar:{jars}:$home/conf
echo "Using config: /etc/zoo.cfg" >&2
[ $1 = start-foreground ] || exit 0
exec java -XX:TieredStopAtLevel=1 -Dzookeeper.log.dir=/var/log/zoo -Dzookeeper.log.file=log \\
  $SERVER_JVMFLAGS {main} /etc/zoo.cfg
"""
LAYOUT = Layout("", f"User=zookeeper\nExecStart={START} start-foreground", "/etc/zoo.cfg")
REAL_LAYOUT = Layout("", f"{LAYOUT.service} {LAYOUT.config}", LAYOUT.config)
LOGBACK = """<configuration>
  <appender name="FILE" class="ch.qos.logback.core.FileAppender">
    <file>/var/log/zoo/from-logback.log</file>
  </appender>
  <root level="INFO"><appender-ref ref="FILE"/></root>
</configuration>"""
CONTAINERS = "-Dznode.container.maxNeverUsedIntervalMs=300000"
MULTI_READ = ["multiRead.maxOps=1000", "multiRead.maxResponseBytes=67108864"]
SERIES = "metricsProvider.series=3.10"


@pytest.fixture
def release(program_alone):
    return program_alone


def installed(new_host, version, settings=""):
    is_real = version == "3.10.0" and zk.java_release()[:2] == (3, 10)
    host = new_host(REAL_LAYOUT if is_real else LAYOUT)
    host.install(f"dataDir=/opt/java/data\n{settings}")
    run = host.machine.run
    run(f"""rm {START} /opt/java/bin/unknown /opt/java/conf/java.env
        ln -s zkServer.sh {START}; install -d -o zookeeper /var/log/zoo""")
    if is_real:
        host.unpack_release()
        host.machine.write("/opt/java/conf/zookeeper-env.sh", "ZOO_LOG_DIR=/var/log/zoo\n")
        return host
    script = SCRIPT.format(release=version, jars=zk.classpath("3.9.5"), main=MAIN)
    host.machine.write(START, script)
    host.machine.write("Version.java", VERSION)
    run(f"chmod +x {START}; javac -J-XX:TieredStopAtLevel=1 -d /srv/classes Version.java")
    return host


def accepts(host, authority, name):
    client = context(authority, name)
    client.check_hostname = False
    with socket.create_connection((host.address.split(":")[0], 2281), 20) as plain:
        try:
            stream = client.wrap_socket(plain)
            stream.sendall(b"srvr")
            return bool(stream.recv(100))
        except (ssl.SSLError, ConnectionError):
            return False


@alone
def test_a_certificate_that_java_refuses_stays_refused(new_host, lab):
    tls = "secureClientPort=2281\nssl.keyStore.location=/srv/key.pem\n"
    tls += f"ssl.trustStore.location=/srv/ca.pem\nserverCnxnFactory={NETTY}"
    host = installed(new_host, "3.10.0", tls)
    authority = CertificateAuthority(lab.directory)
    listed = "crlDistributionPoints=URI:file:///srv/crl.pem"
    authority.issue("good", key="ec", extensions=listed)
    _, revoked = load(authority.issue("revoked", key="ec", extensions=listed))
    write = host.machine.write
    write("/srv/crl.pem", build_crl(authority, [revoked]).public_bytes(Encoding.PEM).decode())
    write("/srv/key.pem", "".join(file.read_text() for file in authority.issue("server")))
    write("/srv/ca.pem", authority.pem.read_text())
    host.set_options("-Dcom.sun.net.ssl.checkRevocation=true")
    host.start()
    host.wait("java")
    output = host.migrate()
    assert "Added the forwarder to /opt/java-1.0/bin/zkServer.sh" in output
    assert "Unknown release" not in output
    assert accepts(host, authority, "good")
    assert not accepts(host, authority, "revoked")
    # The file in Java's directory supplies the JVM's setting, so it is not saved.
    assert host.machine.run(f"cat {SAVED}").replace('"', "").split() == [
        CONTAINERS,
        *(f"-Dzookeeper.{line}" for line in (SERIES, *MULTI_READ)),
        "-Dzookeeper.ssl.crl=true",
        "-Dzookeeper.ssl.quorum.allowReverseDnsLookup=false",
        "-Dzookeeper.ssl.quorum.crl=true",
    ]


@pytest.mark.long
@alone
def test_ocsp_is_found_where_the_jvm_finds_it(new_host):
    host = installed(new_host, "3.10.0", "ssl.crl=true")
    run = host.machine.run
    run("echo ocsp.enable=true >> $(dirname $(realpath /bin/java))/../conf/security/java.security")
    for lines, expected in ("", True), ("ocsp.enable=false", False):
        run(f"echo {lines} > /srv/security")
        host.set_options("-Djava.security.properties=/srv/security")
        host.start()
        host.wait("java")
        assert ("ssl.ocsp=true" in host.migrate("--settings-for running")) == expected


@pytest.mark.long
@alone
def test_ocsp_that_java_ignores_is_refused(new_host, lab):
    tls = "secureClientPort=2281\nssl.keyStore.location=/srv/key.pem\nssl.ocsp=true\n"
    tls += f"ssl.trustStore.location=/srv/ca.pem\nserverCnxnFactory={NETTY}"
    host = installed(new_host, "3.10.0", tls)
    authority = CertificateAuthority(lab.directory)
    host.machine.write("/srv/key.pem", authority.store("key-pem").read_text())
    host.machine.write("/srv/ca.pem", authority.pem.read_text())
    host.start()
    host.wait("java")
    assert "Certificates would be rejected" in host.migrate(code=3)
    host.machine.run(f"sed -i /ssl.ocsp/d {host.layout.config}")
    host.migrate("--allow-downtime --assume-unchanged")
    assert accepts(host, authority, "client")


@pytest.mark.long
@alone
def test_an_unknown_release_keeps_its_logging_and_later_edits(new_host):
    host = installed(new_host, "3.11.0")
    run = host.machine.run
    host.machine.write("/opt/java/conf/logback.xml", LOGBACK)
    host.start()
    host.wait("java")
    assert "Warning: Unknown release: ZooKeeper 3.11.0" in host.migrate()
    run("grep 'Server started' /var/log/zoo/from-logback.log")
    # A new plan must tell the lines that it has added from the operator's.
    run(f"sed -i /maxNeverUsed/d {SAVED}")
    edited = run(f"cat {SAVED}")
    run(f"""rm -r /etc/systemd/system/zookeeper.service.d; systemctl daemon-reload
        sed -i --follow-symlinks '/ironkeeper migrate/d; s/zookeeper.jar/new.jar/' {START}""")
    host.start()
    host.wait("java")
    assert "Java server: " in host.migrate()
    assert run(f"cat {SAVED}") == edited


def test_the_settings_of_a_release():
    def settings_for(version):
        command = [zk.binary(), "migrate", "--settings-for", version]
        done = subprocess.run(command, capture_output=True, text=True, check=True)
        return done.stdout.split(), "Unknown release" in done.stderr

    newest = ["admin.enableServer=false", "ssl.quorum.allowReverseDnsLookup=false", CONTAINERS]
    newest = [*MULTI_READ, *newest, SERIES]
    assert "ssl.quorum.allowReverseDnsLookup=true" in settings_for("3.8.4")[0]
    assert settings_for("3.9.5") == ([], False)
    assert settings_for("3.9.6") == ([], False)
    assert settings_for("3.9.7") == (MULTI_READ, False)
    assert settings_for("3.10.4") == (newest, False)
    assert settings_for("4.0.0") == (newest, True)
