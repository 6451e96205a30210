"""A Kerberos KDC with principals and keytabs."""

import os
import subprocess

from harness import zk

REALM = "LAB.TEST"


class Realm:
    def __init__(self, directory, host="127.0.0.1"):
        self.directory = directory
        port = zk.free_port()
        self.config = directory / "krb5.conf"
        self.config.write_text(
            f"[libdefaults]\n default_realm = {REALM}\n dns_lookup_kdc = false\n rdns = false\n"
            " dns_canonicalize_hostname = false\n udp_preference_limit = 1\n"
            f"[realms]\n {REALM} = {{\n  kdc = {host}:{port}\n }}\n"
        )
        profile = directory / "kdc.conf"
        profile.write_text(
            f"[realms]\n {REALM} = {{\n  database_name = {directory}/principal\n"
            f"  key_stash_file = {directory}/stash\n  kdc_listen = {host}:{port}\n"
            f"  kdc_tcp_listen = {host}:{port}\n }}\n"
            f"[logging]\n kdc = FILE:{directory}/kdc.log\n"
        )
        files = {"KRB5_CONFIG": str(self.config), "KRB5_KDC_PROFILE": str(profile)}
        self.environment = os.environ | files
        self._run("kdb5_util", "create", "-s", "-P", "master", "-r", REALM)
        self.kdc = subprocess.Popen(
            zk.with_death_signal(["/usr/sbin/krb5kdc", "-n"]), env=self.environment
        )
        zk.wait_for("the KDC to listen", lambda: zk.is_listening(port))

    def _run(self, *command):
        command = (f"/usr/sbin/{command[0]}", *map(str, command[1:]))
        subprocess.run(command, env=self.environment, check=True, capture_output=True, timeout=60)

    def keytab(self, *principals, life="1d"):
        """Creates the principals with the ticket lifetime `life`. Returns their keytab."""
        path = self.directory / (principals[0].replace("/", "-") + ".keytab")
        for principal in principals:
            self._run("kadmin.local", "-q", f"addprinc -randkey -maxlife {life} {principal}")
            self._run("kadmin.local", "-q", f"ktadd -k {path} {principal}")
        return path

    def rotate(self, principal, keytab):
        """Gives the principal a new key, and removes the old one from its keytab."""
        self._run("kadmin.local", "-q", f"ktadd -k {keytab} {principal}")
        self._run("kadmin.local", "-q", f"ktremove -k {keytab} {principal} old")

    def logins(self, principal):
        """How many ticket-granting tickets the principal has been issued."""
        return self.tickets(principal, "krbtgt/")

    def tickets(self, principal, service):
        lines = (self.directory / "kdc.log").read_text().splitlines()
        return sum("ISSUE" in line and f"{principal} for {service}" in line for line in lines)

    def close(self):
        self.kdc.kill()
        self.kdc.wait()


def section(name, keytab, principal):
    """A section of a JAAS file that logs in with a keytab."""
    return (
        f"{name} {{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true\n"
        f'  keyTab="{keytab}" storeKey=true useTicketCache=false principal="{principal}"; }};\n'
    )
