"""Settings for TLS between servers."""

PLAIN, BOTH, BY_TLS, ONLY_TLS = (
    {"sslQuorum": tls, "portUnification": both}
    for tls, both in [("false", "false"), ("false", "true"), ("true", "true"), ("true", "false")]
)


def stores(authority, name="server", **more):
    """One file has the key and the certificate, another the authority's certificate."""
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
