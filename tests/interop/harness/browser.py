"""A page in a real Chromium, which is told what to do through a pair of pipes. It reaches nobody
but 127.0.0.1."""

import base64
import json
import os
import shutil
import subprocess
import tempfile

from harness import zk

PROGRAM = shutil.which("chromium")
# Root has no sandbox, and a machine for tests no graphics.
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
        self.heard, self.number, self.session, self.events = b"", 0, None, []
        (commands, self.commands), (self.answers, answers) = os.pipe(), os.pipe()
        # The shell puts the pipes where Chromium looks for them: 3 is read, 4 written.
        script = 'exec "$@" 3<&"$IN" 4>&"$OUT"'
        self.process = subprocess.Popen(
            ["bash", "-c", script, "-", PROGRAM, *OPTIONS, f"--user-data-dir={self.directory}"],
            env=os.environ | {"IN": str(commands), "OUT": str(answers)},
            pass_fds=(commands, answers),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            preexec_fn=zk.die_with_parent,
        )
        os.close(commands)
        os.close(answers)
        self.session = self.new_page()
        for events in ("Log", "Runtime", "Network"):
            self.ask(f"{events}.enable")

    def new_page(self):
        page = self.ask("Target.createTarget", url="about:blank")["targetId"]
        return self.ask("Target.attachToTarget", targetId=page, flatten=True)["sessionId"]

    def ask(self, method, **parameters):
        """What the browser answers; events that come before that are kept."""
        self.number += 1
        message = {"id": self.number, "method": method, "params": parameters}
        if self.session:
            message["sessionId"] = self.session
        os.write(self.commands, json.dumps(message).encode() + b"\0")
        while True:
            message = self.read()
            if message.get("id") != self.number:
                self.events.append(message)
                continue
            assert "error" not in message, message
            return message["result"]

    def read(self):
        while b"\0" not in self.heard:
            more = os.read(self.answers, 1 << 16)
            assert more, "the browser has ended"
            self.heard += more
        message, self.heard = self.heard.split(b"\0", 1)
        return json.loads(message)

    def open(self, url):
        self.ask("Page.navigate", url=url)

    def value(self, script):
        """What a piece of JavaScript comes to."""
        answer = self.ask("Runtime.evaluate", expression=script, returnByValue=True)
        return answer["result"].get("value")

    def resize(self, width):
        size = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": width < 600}
        self.ask("Emulation.setDeviceMetricsOverride", **size)

    def prefer(self, scheme):
        """light or dark."""
        feature = {"name": "prefers-color-scheme", "value": scheme}
        self.ask("Emulation.setEmulatedMedia", features=[feature])

    def type(self, text):
        self.ask("Input.insertText", text=text)

    def press(self, key):
        """Tab or Enter."""
        code, text = {"Tab": (9, ""), "Enter": (13, "\r")}[key]
        event = {"key": key, "code": key, "windowsVirtualKeyCode": code}
        self.ask("Input.dispatchKeyEvent", type="keyDown", text=text, **event)
        self.ask("Input.dispatchKeyEvent", type="keyUp", **event)

    def picture(self):
        """The whole page, as PNG."""
        answer = self.ask("Page.captureScreenshot", captureBeyondViewport=True)
        return base64.b64decode(answer["data"])

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.commands)
        os.close(self.answers)
        shutil.rmtree(self.directory, ignore_errors=True)
