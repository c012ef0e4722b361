"""Drives the console in Chromium, by WebDriver. Arguments: the http-port of a replicated server, and a free port."""

import json
import subprocess
import sys
import time
import urllib.request


def post(path, body=None, method="POST"):
    request = urllib.request.Request(f"http://127.0.0.1:{sys.argv[2]}{path}", json.dumps(body or {}).encode(), method=method)
    return json.load(urllib.request.urlopen(request, timeout=60))["value"]


def until(what, condition):
    end = time.monotonic() + 60
    while time.monotonic() < end:
        try:
            if found := condition():
                return found
        except OSError:
            pass  # The driver, or an element, is not there yet.
        time.sleep(0.1)
    raise TimeoutError(what)


def text(selector):
    return post(f"{session}/execute/sync", {"script": "return document.querySelector(arguments[0])?.innerText", "args": [selector]})


def use(selector, action="click", **body):
    def attempt():
        [element] = post(f"{session}/element", {"using": "css selector", "value": selector}).values()
        return post(f"{session}/element/{element}/{action}", body) is None

    until(selector, attempt)


def log_in(user, password):
    use("#user", "clear")
    use("#user", "value", text=user)
    use("#password", "value", text=password)
    use("#login button")


def drive():
    post(f"{session}/url", {"url": f"http://127.0.0.1:{sys.argv[1]}/"})
    log_in("viewer", "wrong")
    until("a refusal", lambda: "invalid" in text("#refusal"))
    log_in("viewer", "look")
    until("the verdict", lambda: text("#verdict") == "All is well")
    assert text("#nodes button") is None

    use("#change-user")
    log_in("default", "sesame")
    use("#bigkeys")
    until("a key as text", lambda: text("#bigkeys-found code") == "<b>bold</b>")
    leader = "#shards [data-label=Leader]"
    before = text(leader)
    use("#nodes [name=failover]")
    plan = until("the plan", lambda: text("#question"))
    use("#confirm")
    until("the next master", lambda: text(leader) != before and text(leader) in plan)


driver = subprocess.Popen(["chromedriver", f"--port={sys.argv[2]}", "--silent"])
try:
    flags = ["--headless", "--no-sandbox", "--disable-background-networking", "--window-size=1280,1400"]
    wanted = {"capabilities": {"alwaysMatch": {"goog:chromeOptions": {"args": flags}}}}
    session = "/session/" + until("a browser", lambda: post("/session", wanted))["sessionId"]
    try:
        drive()
    finally:
        post(session, method="DELETE")
finally:
    driver.terminate()
