"""Drives a headless Chromium over the DevTools protocol on a pair of pipes. It can only reach
127.0.0.1."""

import base64
import json
import os
import shutil
import subprocess
import tempfile

from harness import zk

PROGRAM = shutil.which("chromium")
# The sandbox does not work as root, and test machines have no GPU.
OPTIONS = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--disable-component-update",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "--remote-debugging-pipe",
]


class Browser:
    def __init__(self):
        self.directory = tempfile.mkdtemp(prefix="ironkeeper-browser-")
        self.received, self.last_id, self.session, self.events = b"", 0, None, []
        (commands, self.commands), (self.replies, replies) = os.pipe(), os.pipe()
        # Chromium reads commands from file descriptor 3 and writes replies to 4.
        script = 'exec "$@" 3<&"$IN" 4>&"$OUT"'
        self.process = subprocess.Popen(
            zk.with_death_signal(
                ["bash", "-c", script, "-", PROGRAM, *OPTIONS, f"--user-data-dir={self.directory}"]
            ),
            env=os.environ | {"IN": str(commands), "OUT": str(replies)},
            pass_fds=(commands, replies),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        os.close(commands)
        os.close(replies)
        self.session = self.new_page()
        for events in ("Log", "Runtime", "Network"):
            self.call(f"{events}.enable")

    def new_page(self):
        page = self.call("Target.createTarget", url="about:blank")["targetId"]
        return self.call("Target.attachToTarget", targetId=page, flatten=True)["sessionId"]

    def call(self, method, **parameters):
        """Returns the result of a DevTools method. Events that arrive first are added to
        `events`."""
        self.last_id += 1
        message = {"id": self.last_id, "method": method, "params": parameters}
        if self.session:
            message["sessionId"] = self.session
        os.write(self.commands, json.dumps(message).encode() + b"\0")
        while True:
            message = self.read()
            if message.get("id") != self.last_id:
                self.events.append(message)
                continue
            assert "error" not in message, message
            return message["result"]

    def read(self):
        while b"\0" not in self.received:
            chunk = os.read(self.replies, 1 << 16)
            assert chunk, "the browser exited"
            self.received += chunk
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def open(self, url):
        self.call("Page.navigate", url=url)

    def evaluate(self, script):
        """Evaluates a JavaScript expression."""
        reply = self.call("Runtime.evaluate", expression=script, returnByValue=True)
        return reply["result"].get("value")

    def resize(self, width):
        size = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": width < 600}
        self.call("Emulation.setDeviceMetricsOverride", **size)

    def set_color_scheme(self, scheme):
        """Sets the colour scheme: "light" or "dark"."""
        feature = {"name": "prefers-color-scheme", "value": scheme}
        self.call("Emulation.setEmulatedMedia", features=[feature])

    def type(self, text):
        self.call("Input.insertText", text=text)

    def press(self, key):
        """Presses "Tab" or "Enter"."""
        code, text = {"Tab": (9, ""), "Enter": (13, "\r")}[key]
        event = {"key": key, "code": key, "windowsVirtualKeyCode": code}
        self.call("Input.dispatchKeyEvent", type="keyDown", text=text, **event)
        self.call("Input.dispatchKeyEvent", type="keyUp", **event)

    def screenshot(self):
        """Returns the whole page as a PNG image."""
        reply = self.call("Page.captureScreenshot", captureBeyondViewport=True)
        return base64.b64decode(reply["data"])

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.commands)
        os.close(self.replies)
        shutil.rmtree(self.directory, ignore_errors=True)
