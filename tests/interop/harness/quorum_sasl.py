"""Settings for SASL between servers."""

STEPS = [
    {"quorum.auth.enableSasl": "true"},
    {"quorum.auth.learnerRequireSasl": "true"},
    {"quorum.auth.serverRequireSasl": "true"},
]
ALL = {key: value for step in STEPS for key, value in step.items()}


def users(directory, password="kept-secret", more=""):
    """Java's servers log in to others only without fips-mode. more: other sections."""
    file = directory / f"jaas-{len(password)}.conf"
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
    file.write_text(
        f'QuorumServer {{ {module} user_zk="kept-secret"; }};\n'
        f'QuorumLearner {{ {module} username="zk" password="{password}"; }};\n{more}'
    )
    return [f"-Djava.security.auth.login.config={file}", "-Dzookeeper.fips-mode=false"]
