"""Headless Chromium, driven through its DevTools pipe. It can resolve no host, so it sends no telemetry."""
import base64
import contextlib
import json
import os
import select
import signal
import subprocess

from lib import PATIENCE, check, temporary_dir, wait_for

FLAGS = ("--headless", "--no-sandbox", "--disable-gpu", "--no-proxy-server", "--disable-background-networking",
         "--disable-component-update", "--no-first-run", "--hide-scrollbars", "--disable-lcd-text", "--remote-debugging-pipe",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")


class Tab:
    def __init__(self, process):
        self.process = process
        self.received = b""
        self.calls = 0
        self.events = []
        self.session = {}
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = {"sessionId": self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]}
        for domain in ("Runtime", "Log", "Network"):
            self.call(f"{domain}.enable")

    def _message(self):
        while b"\0" not in self.received:
            check(select.select([self.process.stdout], [], [], PATIENCE)[0], "the browser does not answer")
            more = os.read(self.process.stdout.fileno(), 1 << 20)
            check(more, "the browser has exited")
            self.received += more
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def call(self, method, **params):
        self.calls += 1
        self.process.stdin.write(json.dumps({"id": self.calls, "method": method, "params": params} | self.session).encode() + b"\0")
        self.process.stdin.flush()
        while (message := self._message()).get("id") != self.calls:
            self.events.append(message)
        check("error" not in message, f"{method}: {message}")
        return message["result"]

    def open(self, url):
        self.call("Page.navigate", url=url)
        wait_for(lambda: self.value("location.href + document.readyState") == f"{url}complete", "the page has loaded")

    def value(self, expression):
        result = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        check("exceptionDetails" not in result, f"{expression}: {result}")
        return result["result"].get("value")

    def text(self, selector):
        """What a reader sees of the first such element."""
        return self.value(f"document.querySelector({json.dumps(selector)})?.innerText ?? ''")

    def emulate(self, width, scheme="light"):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=600, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self):
        """The whole page, as a PNG."""
        clip = self.call("Page.getLayoutMetrics")["cssContentSize"] | {"scale": 1}
        return base64.b64decode(self.call("Page.captureScreenshot", clip=clip, captureBeyondViewport=True)["data"])

    def requested(self):
        return {event["params"]["request"]["url"] for event in self.events if event.get("method") == "Network.requestWillBeSent"}

    def complaints(self):
        """Uncaught exceptions, and what the Content-Security-Policy has blocked."""
        return [event["params"] for event in self.events if event.get("method") == "Runtime.exceptionThrown" or
                (event.get("method") == "Log.entryAdded" and event["params"]["entry"]["source"] in ("security", "javascript"))]


@contextlib.contextmanager
def browser():
    """Yields a Tab. Chromium reads commands from descriptor 3, and answers on 4."""
    with temporary_dir() as profile, subprocess.Popen(
            ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1', "sh", *FLAGS, f"--user-data-dir={profile}"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as process:
        try:
            yield Tab(process)
            process.stdin.close()  # which makes it exit
            process.wait(PATIENCE)
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
