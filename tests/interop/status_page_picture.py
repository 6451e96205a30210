"""Takes the picture of the status page that the README shows: that of the leader of a healthy
ensemble of three, under a light load.

status_page_picture.py [FILE]

Needs the Python and the Chromium that `peers install` provides. Takes about a minute, in which the
page's charts collect their samples.
"""

import base64
import contextlib
import sys
from pathlib import Path

from harness import browser, zk
from harness.ensembles import CONFIG, SLOW_DETECTION, Loads
from harness.operator_commands import run

PICTURE = zk.REPO / "conf/docs/status-page.png"
WIDTH = 1000
MARGIN = 24
HEALTHY = "Leader: 3 of 3 servers in sync"
HEADLINE = "document.querySelector('h1')?.textContent"
ALERTS = "document.getElementById('troubles').textContent"
CHARTS_START = "document.querySelector('.x-axis')?.firstChild.textContent"
CHARTS_BOTTOM = "document.getElementById('charts').getBoundingClientRect().bottom"


def capture(page: browser.Browser) -> bytes:
    """The page down to its charts, as a PNG image."""
    height = round(page.evaluate(CHARTS_BOTTOM)) + MARGIN
    clip = {"x": 0, "y": 0, "width": WIDTH, "height": height, "scale": 1}
    reply = page.call("Page.captureScreenshot", clip=clip, captureBeyondViewport=True)
    return base64.b64decode(reply["data"])


def take_picture(lab: zk.Lab, page: browser.Browser) -> bytes:
    # On a busy host, an election would otherwise spoil the picture.
    ensemble = lab.ensemble([zk.OURS] * 3, CONFIG, [SLOW_DETECTION], apart=True)
    port = zk.free_port()
    for server in ensemble:
        server.config |= zk.with_http()
        server.config |= {"admin.serverAddress": server.host, "admin.serverPort": port}
    ensemble.start_led_by_last()
    # The browser reaches only the first server's address.
    leader = ensemble[1]
    run("leader", "transfer", 1, "--admin", f"{ensemble[3].host}:{port}")
    ensemble.wait_serving()
    with Loads(ensemble, addresses=leader.address) as loads:
        page.resize(WIDTH)
        page.set_color_scheme("light")
        page.open(f"http://{leader.host}:{port}/")

        def has_history() -> bool:
            loads.loads[0].client.exists("/")
            return page.evaluate(CHARTS_START) == "1 min ago"

        zk.wait_for("a minute of history", has_history, 120, every=0.1)
        state = (page.evaluate(HEADLINE), page.evaluate(ALERTS))
        assert state == (HEALTHY, ""), f"The ensemble is not healthy: {state}"
        return capture(page)


def main() -> None:
    if not browser.PROGRAM:
        sys.exit("Chromium not found. Run tests/interop/peers install")
    file = Path(sys.argv[1]) if sys.argv[1:] else PICTURE
    with zk.Lab() as lab, contextlib.closing(browser.Browser()) as page:
        file.write_bytes(take_picture(lab, page))
    print(f"Wrote {file}")


if __name__ == "__main__":
    main()
