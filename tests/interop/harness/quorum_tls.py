"""Settings for TLS between servers."""

# The steps of a rolling upgrade to TLS. With port unification, a server accepts both protocols.
PLAIN, UNIFIED, TLS_UNIFIED, TLS_ONLY = (
    {"sslQuorum": tls, "portUnification": unified}
    for tls, unified in [("false", "false"), ("false", "true"), ("true", "true"), ("true", "false")]
)


def stores(authority, name="server", **more):
    """Settings for a PEM keystore with the certificate `name` and a truststore with the CA."""
    key = authority / f"{name}-both.pem"
    key.write_text("".join(file.read_text() for file in authority.issue(name)))
    lines = {
        "ssl.quorum.keyStore.location": key,
        "ssl.quorum.trustStore.location": authority.pem,
    }
    return lines | {f"ssl.quorum.{name.replace('__', '.')}": value for name, value in more.items()}


def election_port(server):
    number = (server.data / "myid").read_text().strip()
    return int(server.config[f"server.{number}"].split(":")[2])
