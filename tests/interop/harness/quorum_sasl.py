"""Settings for SASL between servers."""

STEPS = [
    {"quorum.auth.enableSasl": "true"},
    {"quorum.auth.learnerRequireSasl": "true"},
    {"quorum.auth.serverRequireSasl": "true"},
]
ALL = {key: value for step in STEPS for key, value in step.items()}


def jaas_flags(directory, password="kept-secret", more=""):
    """JVM flags for a JAAS file with the extra sections `more`. Java servers authenticate to each
    other with DIGEST-MD5 only when fips-mode is off."""
    file = directory / f"jaas-{len(password)}.conf"
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
    file.write_text(
        f'QuorumServer {{ {module} user_zk="kept-secret"; }};\n'
        f'QuorumLearner {{ {module} username="zk" password="{password}"; }};\n{more}'
    )
    return [f"-Djava.security.auth.login.config={file}", "-Dzookeeper.fips-mode=false"]
