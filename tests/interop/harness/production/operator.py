"""An operator who runs commands on the guide's ensemble while it is in production."""

import re
import shutil
from pathlib import Path

from harness.machines import Machine, run_on
from harness.network import Network
from harness.observations import Observer
from harness.production.bystanders import Bystanders, Member
from harness.production.site import SLOW_SYNC_MS, USUAL_SYNC_MS, Security, Site

FIRST_MEMBERS, JOINER, SLOW_MEMBER = ["zoo1", "zoo2", "zoo3"], "zoo4", "zoo2"
SITE_FILES = Path("/etc/site")
CLIENT_CONFIGURATION = f"IRONKEEPER_CLIENT_CONFIGURATION={SITE_FILES}/client.cfg"
EQUIP_HOST = f"""
cp -r /mnt/site {SITE_FILES}
chmod -R a+rX {SITE_FILES}
echo {SITE_FILES}/LIBRARY > /etc/ld.so.preload
"""
# With --follow, a line could arrive after the step that caused it.
COPY_JOURNAL = """
journalctl --sync
journalctl --quiet --unit zookeeper --output cat > /mnt/$HOSTNAME.journal
"""
REPLACE_DATA = """
rm -rf /var/lib/zookeeper/version-2
mkdir -p /var/lib/zookeeper
cp -r /mnt/version-2 /var/lib/zookeeper
"""
# TLS takes over the plaintext ports, so that the guide's commands need no other addresses.
TLS_PORTS = """
sed -i 's/^clientPort=/secureClientPort=/; /^metricsProvider.httpPort=/d' /var/lib/zookeeper/zoo.cfg
echo metricsProvider.httpsPort=7000 >> /var/lib/zookeeper/zoo.cfg
"""
START = """
cat /mnt/settings >> /var/lib/zookeeper/zoo.cfg
chown -R zookeeper /var/lib/zookeeper
systemctl start zookeeper
"""
# What commands change without naming it. A session's ephemerals can be anywhere.
IMPLIED_PATHS = {"member (join|promote|remove)": "/zookeeper", "session close": "/"}
LOGS = ("shared/*.journal", "zoo?/changed/opt/*/logs/*")


class ProductionOperator(Observer):
    def __init__(
        self, machines: dict[str, Machine], network: Network, directory: Path, security: Security
    ) -> None:
        """directory: that of the machines."""
        super().__init__(machines, network)
        self.shared = directory / "shared"
        names = [*machines, *(host.ip for host in network.servers)]
        self.site = Site(self.shared / "site", security, names)
        self.bystanders = Bystanders(self.site, self._current_logs)
        self.is_scraped = True
        # Whether the current commands cause or repair a fault, which the members may report.
        self.has_fault = False

    def equip_hosts(self) -> None:
        """Gives each host its certificates and its disk, and the first members their data."""
        _write_properties(self.shared / "settings", self.site.settings(SITE_FILES))
        client = self.site.client_properties("operator", SITE_FILES)
        _write_properties(self.site.directory / "client.cfg", client)
        for name in self.hosts:
            library = self.site.slow_disk(SLOW_SYNC_MS if name == SLOW_MEMBER else USUAL_SYNC_MS)
            self.machines[name].run(EQUIP_HOST.replace("LIBRARY", library.name))
        self.site.write_snapshot(self.shared / "version-2")
        run_on(REPLACE_DATA, self._first_members())
        shutil.rmtree(self.shared / "version-2")

    def enter_production(self) -> None:
        """Follows the guide's set-up."""
        members = self._first_members()
        run_on("systemctl stop zookeeper", members)
        self.equip_hosts()
        if self.site.security.has_tls:
            run_on(TLS_PORTS, members)
            run_on(f"export {CLIENT_CONFIGURATION}", self.machines.values())
        run_on(START, members)
        run_on("until zkServer.sh status; do sleep 0.2; done", members)
        run_on("echo world | ironkeeper put /hello", members[:1])
        self.start_bystanders()

    def start_bystanders(self) -> None:
        self._monitor(FIRST_MEMBERS)
        self.bystanders.start()

    def fix_leader(self) -> None:
        super().fix_leader()
        self.bystanders.check("Returning the leadership to zoo3", may_log=self.has_fault)

    def run(self, label: str, text: str, name: str, check: bool = False) -> str:
        """A command that begins with ! is one that the servers must refuse."""
        is_refused, text = text.startswith("! "), text.removeprefix("! ")
        if self.site.security.has_tls:
            text = text.replace("\nIRONKEEPER_USER=", f"\n{CLIENT_CONFIGURATION}\nIRONKEEPER_USER=")
        if "member remove" in text:
            self._monitor(FIRST_MEMBERS)
        output = super().run(label, text, name, check)
        if name == JOINER and "member join" in text and "--dry-run" not in text:
            self._monitor([*FIRST_MEMBERS, JOINER])
        self.bystanders.check(label, _named_paths(text), may_log=is_refused or self.has_fault)
        return output

    def prepare(self, text: str, name: str) -> None:
        """Runs commands that must succeed, and whose results are not compared."""
        run_on(text, [self.machines[name]])
        self.bystanders.check(
            "; ".join(text.strip().splitlines()), _named_paths(text), may_log=self.has_fault
        )

    def _current_logs(self) -> list[Path]:
        for name in self.hosts:
            self.machines[name].run(COPY_JOURNAL)
        return [log for pattern in LOGS for log in self.shared.parent.glob(pattern)]

    def _first_members(self) -> list[Machine]:
        return [self.machines[name] for name in FIRST_MEMBERS]

    def _monitor(self, names: list[str]) -> None:
        addresses = (self.hosts[name].ip for name in names)
        self.bystanders.follow(
            [Member(f"{it}:2181", f"{it}:7000" if self.is_scraped else None) for it in addresses]
        )


def _write_properties(path: Path, properties: dict[str, str]) -> None:
    path.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))


def _named_paths(text: str) -> list[str]:
    implied = (path for command, path in IMPLIED_PATHS.items() if re.search(command, text))
    return [*re.findall(r"(?<=\s)/[\w/.-]+", text), *implied]
