"""Certificates that were issued in the past, because expiry warnings depend on the lifetime."""

import time

from harness.certificates import run


def issue_aged(authority, name, days_left, lifetime=365, **options):
    """As `authority.issue`, for a certificate that is valid for `lifetime` days in all."""
    key, pem = authority.issue(name, key="ec", **options)
    config, index = authority / f"{name}.cnf", authority / f"{name}.index"
    index.write_text("")
    config.write_text(
        f"[ca]\ndefault_ca=own\n[own]\ndatabase={index}\nnew_certs_dir={authority.directory}\n"
        "rand_serial=yes\ndefault_md=sha256\npolicy=any\n[any]\ncommonName=optional\n"
    )
    start, end = (
        time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + days * 86400))
        for days in (days_left - lifetime, days_left)
    )
    signer = ("-config", config, "-cert", authority.pem, "-keyfile", authority / "ca.key")
    request = ("-in", authority / f"{name}.csr", "-extfile", authority / f"{name}.ext")
    dates = ("-startdate", start, "-enddate", end)
    run("openssl", "ca", "-batch", "-notext", *signer, *request, *dates, "-out", pem)
    return key, pem
