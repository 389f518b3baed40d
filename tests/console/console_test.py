"""The web console in a real browser. Starting Chromium is slow, so each test is a sequence of steps."""

import base64
import os
import select
import socket
import uuid
from urllib.parse import quote

import pytest

from browser import DOWN, ENTER, HOME, LEFT, RIGHT, TAB, chromium
from harness.config import local_mount
from harness.server import Server
from harness.support import reserved_port, wait_for_file_events

pytestmark = pytest.mark.integration

GUIDE = """# Tide guide

Read the **gauge** & `a < b` &copy; [twice](../notes/log.txt), then go to [the end](#the-end).

| port | height |
|---|--:|
| Brest | 7 m |

- [x] calibrate `` `&amp;` `` as [logged]

[logged]: ../notes/log.txt

## The end
"""
HOSTILE = """# Hostile

<script>window.hacked = 1</script>

<img src="{remote}/html.png" onerror="window.hacked = 1"><iframe src="{remote}/frame"></iframe>

<style>body {{ background: url({remote}/style.png) }}</style>

Inline <code><img src=x onerror="window.hacked = 1"></code> and &lt;img src=x onerror="window.hacked = 1"&gt;

[a](javascript:window.hacked=1) [b](JaVaScRiPt&#58;window.hacked=1) [c](<java&#9;script:window.hacked=1>)
[d](data:text/html,x) <javascript:window.hacked=1> [e][ref] [f](blob:https://tree.invalid/x)
[api](/api/v1/files?path=/queue/jobs/dequeue) ![tracker]({remote}/image.png) ![g](javascript:window.hacked=1)

[ref]: vbscript:x
"""
ODD_NAMES = {
    b"<img src=x onerror=window.hacked=1>": "<img src=x onerror=window.hacked=1>",
    b"a b+c%41#d?e&f=g\\'\"": "a b+c%41#d?e&f=g\\'\"",
    "潮汐".encode(): "潮汐",
    b" ": "\\u0020",
    b"latin-\xe9": "latin-\ufffd",
    "line\nbreak\u202egpj.exe".encode(): "line\\u000abreak\\u202egpj.exe",
}
PIXEL = base64.b64decode("R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7")


def write_files(directory, files):
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content if isinstance(content, bytes) else content.encode())


def open_path(browser, server, path):
    browser.driver.get(f"{server.url}/#/files{path}")


def browse(browser, server):
    write_files(
        server.data,
        {
            "docs/.abstract.md": "All about *tides*.",
            "docs/.overview.md": "## Contents",
            "docs/guide.md": GUIDE,
            "notes/log.txt": "first\nthe Gauge (north) broke\n",
        },
    )
    (server.data / "void").mkdir()
    wait_for_file_events(server.process.pid)
    # A link from another site opens the console, although this server rejects other cross-origin requests.
    browser.driver.get("data:text/html," + quote(f'<a href="{server.url}/#/files/local">link</a>'))
    browser.driver.find_element("tag name", "a").click()
    browser.see("#content tr", "docs", "All about")
    browser.see("[role=treeitem]", "docs", "All about")
    browser.click("#content a", "docs")
    browser.see(".abstract em", "tides")
    browser.see(".markdown h2", "Contents")
    browser.click("#content a", "guide.md")
    browser.see(".markdown h1", "Tide guide")
    browser.see(".markdown p", "Read the gauge & a < b © twice")
    browser.see(".markdown td.right", "7 m")
    # The versions of marked differ in their tokens for check boxes, code and link definitions.
    assert browser.evaluate("document.querySelector('.markdown').textContent").endswith(
        "7 mcalibrate `&amp;` as loggedThe end"
    )
    assert browser.evaluate("document.querySelectorAll('.markdown input:checked').length") == 1
    browser.click(".markdown a", "twice")
    browser.see(".source", "the Gauge (north) broke")
    browser.driver.back()
    browser.see(".markdown h1", "Tide guide")
    browser.driver.refresh()
    browser.see(".markdown h1", "Tide guide")
    browser.see("[aria-selected=true]", "guide.md")
    browser.click(".actions a", "Source")
    browser.see(".source", "# Tide guide")
    open_path(browser, server, "/local/void")
    browser.see(".empty", "This directory is empty")
    open_path(browser, server, "/local/later.txt")
    browser.see("[role=alert]", "Not found", "/local/later.txt")
    write_files(server.data, {"later.txt": "now it exists"})
    server.succeed("POST", "/api/v1/cache/invalidate", {"path": "/local"})
    browser.click("[role=alert] button", "Try again")
    browser.see(".source", "now it exists")


def search(browser, server):
    write_files(server.data, {"notes/.env": "ebb", "notes/.gitignore": "built.txt", "notes/built.txt": "flood"})
    wait_for_file_events(server.process.pid)
    open_path(browser, server, "/local")
    browser.see("#content tr", "docs")
    browser.type("/gauge (n" + ENTER)
    browser.see("#content [role=status]", "1 match")
    assert browser.texts("mark") == ["Gauge (n"]
    browser.click(".match")
    browser.see(".source .marked", "the Gauge (north) broke")
    open_path(browser, server, "/local")
    browser.see("#content tr", "docs")
    browser.type("/GUID" + TAB + "N" + TAB + ENTER)
    browser.see("#content td", "docs/guide.md")
    for query, selector, expected in (
        ("q=ab.ut&in=regex", "#content h2", "docs/.abstract.md"),
        ("q=ebb&in=text", "#content h2", "notes/.env"),
        ("q=flood&in=text", "#content h2", "notes/built.txt"),
        ("q=*.txt&in=names", "#content td", "notes/log.txt"),
        ("q=ab.ut&in=text", ".empty", "No matches"),
        ("q=(&in=regex", "[role=alert]", "Invalid request"),
    ):
        open_path(browser, server, f"/local?{query}")
        browser.see(selector, expected)


def use_keyboard_and_themes(browser, server):
    open_path(browser, server, "/local")
    browser.driver.refresh()
    browser.see("[role=treeitem]", "docs")
    for _ in range(20):
        if browser.evaluate("document.activeElement.role") == "treeitem":
            break
        browser.type(TAB)
    browser.type(HOME + DOWN + DOWN + RIGHT)
    browser.see("[role=treeitem]", "guide.md")
    browser.type(RIGHT + ENTER)
    browser.see(".markdown h1", "Tide guide")
    browser.see("[aria-selected=true]", "guide.md")
    browser.type(LEFT + LEFT)
    browser.see("[aria-expanded=false]:focus", "docs")

    def is_dark():
        return int(browser.evaluate("getComputedStyle(document.body).backgroundColor.match(/\\d+/)[0]")) < 128

    for scheme in ("light", "dark"):
        browser.driver.execute_cdp_cmd(
            "Emulation.setEmulatedMedia", {"features": [{"name": "prefers-color-scheme", "value": scheme}]}
        )
        browser.wait(lambda: is_dark() == (scheme == "dark"), f"{scheme} theme")
    browser.click("#theme")
    browser.driver.refresh()
    browser.see(".markdown h1", "Tide guide")
    assert not is_dark(), "the user's choice overrides the system's"


def open_unusual_files(browser, server):
    write_files(server.data / "odd", {f"{os.fsdecode(name)}/f.txt": name.hex() for name in ODD_NAMES})
    write_files(server.data / "many", {f"{number:04}": "" for number in range(300)})
    write_files(
        server.data,
        {
            "blob.bin": b"\x7fELF\0\1",
            "huge.log": "a line of the log, " * 20_000,
            "dot.gif": PIXEL,
            "deep.md": ">" * 500 + " bottom",
            "word.txt": "word" * 1000,
            "links.md": f"[a]: https://example.org/{'x' * 20_000}\n\n" + "[a], " * 2000,
        },
    )
    os.truncate(server.data / "huge.log", 1 << 33)
    server.succeed("POST", "/api/v1/cache/invalidate", {"path": "/local"})
    for name, shown in ODD_NAMES.items():
        open_path(browser, server, "/local/odd")
        browser.click("#content a", shown)
        browser.click("#content a", "f.txt")
        browser.see(".source", name.hex())
    open_path(browser, server, "/local/many")
    browser.see(".notice", "first 200 entries")
    browser.click(".notice button", "Show more")
    browser.see("#content td", "0299")
    for name, selector, expected in (
        ("huge.log", ".notice", "first 256 KiB"),
        ("many/0299", ".empty", "is empty"),
        ("deep.md", ".notice", "too complex"),
        ("blob.bin", ".empty", "binary file"),
        ("links.md", ".notice", "too complex"),
    ):
        open_path(browser, server, f"/local/{name}")
        browser.see(selector, expected)
    open_path(browser, server, "/local/word.txt")
    browser.see(".source", "word" * 1000)
    assert browser.evaluate("document.querySelectorAll('.source wbr').length") > 1, "a long word is laid out in parts"
    open_path(browser, server, "/local/dot.gif")
    browser.wait(lambda: browser.evaluate("document.querySelector('.preview img')?.naturalWidth") == 1, "image")
    assert browser.evaluate("window.hacked") is None


def follow_a_link_to_a_queue(browser, server):
    server.succeed("POST", "/api/v1/directories?path=/queue/jobs")
    server.succeed("PUT", "/api/v1/files?path=/queue/jobs/enqueue", b"the only job")
    open_path(browser, server, "/queue/jobs/dequeue")
    browser.see(".empty", "control file")
    assert server.request("GET", "/api/v1/files?path=/queue/jobs/size")[2] == b"1"
    browser.click(".empty button", "Read it")
    browser.see(".source", "the only job")


def open_hostile_files(browser, server, listener):
    remote = f"http://127.0.0.1:{listener.getsockname()[1]}"
    script = "localStorage.hacked = 1"
    server.succeed("PUT", "/api/v1/files?path=/local/hostile.md", HOSTILE.format(remote=remote).encode())
    server.succeed("PUT", "/api/v1/files?path=/local/page.html", f"<!doctype html><script>{script}</script>".encode())
    server.succeed("PUT", "/api/v1/files?path=/local/code.js", script.encode())
    open_path(browser, server, "/local/hostile.md")
    browser.see(".markdown", "<script>window.hacked = 1</script>", "Image: tracker")
    tags = browser.evaluate("[...document.querySelectorAll('.markdown *')].map((each) => each.localName)")
    assert set(tags) == {"h1", "p", "pre", "code", "a", "span"}
    assert browser.evaluate("[...document.querySelectorAll('.markdown a')].map((each) => each.href)") == [
        f"{server.url}/#/files/api/v1/files",
        f"{remote}/image.png",
    ]
    assert browser.errors() == [], "the policy had nothing to block"

    # Suppose that the renderer had a bug: neither injected markup nor a stored file can run or reach another origin.
    handle = server.json("POST", "/api/v1/handles/open?path=/local/code.js")[1]["handle_id"]
    load = """new Promise((resolve) => document.body.append(Object.assign(document.createElement(arguments[0]),
              {src: arguments[1], onload: () => resolve("loaded"), onerror: () => resolve("blocked")})))"""
    for tag, source in (
        ("img", f"{remote}/x.png"),
        ("script", f"{remote}/x.js"),
        ("script", f"data:,{script}"),
        ("script", "/api/v1/files?path=/local/code.js"),
        ("script", f"/api/v1/handles/{handle}/read?offset=0"),
        ("script", f"/api/v1/handles/{handle}/stream"),
    ):
        assert browser.evaluate(load, tag, source) == "blocked", source
    browser.evaluate(
        "document.body.append(Object.assign(document.createElement('script'), {text: arguments[0]}))", script
    )
    browser.driver.get(f"{server.url}/api/v1/files?path=/local/page.html")
    browser.wait(lambda: os.listdir(browser.downloads), "download instead of a page")
    assert browser.evaluate("[window.hacked, localStorage.hacked]") == [None, None]
    assert select.select([listener], [], [], 0)[0] == [], "the browser connected to another origin"


def test_files_view():
    with (
        Server(mounts=[{"path": "/queue", "type": "queuefs", "queue": {"db_path": ":memory:"}}]) as server,
        chromium() as browser,
        socket.create_server(("127.0.0.1", 0)) as listener,
    ):
        browse(browser, server)
        search(browser, server)
        use_keyboard_and_themes(browser, server)
        open_unusual_files(browser, server)
        follow_a_link_to_a_queue(browser, server)
        open_hostile_files(browser, server, listener)


def repeat_a_search_and_a_file(browser, server):
    open_path(browser, server, "/notes?q=ebb&in=text")
    browser.see(".empty", "No matches")
    server.succeed("PUT", "/api/v1/files?path=/notes/tide.txt", b"ebb")
    browser.click("[role=search] button")
    browser.click(".match")
    browser.see(".source", "ebb")
    browser.click("[role=treeitem]", "tide.txt")
    browser.wait(lambda: browser.evaluate("location.hash") == "#/files/notes/tide.txt", "link without a line")
    for selector, text in (("[role=treeitem]", "flood"), (".breadcrumbs a", "slack")):
        browser.see(".source")
        server.succeed("PUT", "/api/v1/files?path=/notes/tide.txt", text.encode())
        browser.click(selector, "tide.txt")
        browser.see(".source", text)


def see_the_match_of_a_regex(browser, server):
    server.succeed("PUT", "/api/v1/files?path=/notes/long.txt", b"a" * 60 + b" filler" * 200 + b" gauge 42")
    open_path(browser, server, "/notes?in=regex&q=" + quote(r"gauge \d+"))
    browser.see("mark", "gauge 42")
    assert len(browser.texts(".match")[0]) < 300
    # A browser does not know the first syntax, and needs exponential time for the second expression.
    for pattern in (r"gauge (?P<height>\d+)", "(a+)+b|42"):
        open_path(browser, server, "/notes/tide.txt")
        browser.see(".source")
        open_path(browser, server, "/notes?in=regex&q=" + quote(pattern))
        browser.see(".match", "gauge 42")


def keep_the_place_in_a_long_list(browser, server):
    def top_of(name):
        link = "[...document.querySelectorAll('#content a')].find((each) => each.innerText === arguments[0])"
        return browser.evaluate(f"{link}?.getBoundingClientRect().top", name)

    open_path(browser, server, "/many")
    browser.see(".notice", "first 200 entries")
    browser.evaluate("scrollTo(0, document.body.scrollHeight)")
    before = top_of("0199")
    browser.click(".notice button", "Show more")
    browser.see("#content td", "0299")
    assert 0 < top_of("0199") == before
    browser.evaluate("scrollBy(0, 2000)")
    before = top_of("0250")
    browser.click("#content a", "0250")
    browser.see(".empty", "is empty")
    browser.driver.back()
    browser.wait(lambda: top_of("0250") == before, "return to the same place")


def test_files_view_stays_current(tmp_path):
    write_files(tmp_path, {"notes/log.txt": "first", "other/a.txt": "", **{f"many/{n:04}": "" for n in range(300)}})
    with chromium() as browser, reserved_port() as port:

        def serve():
            return Server({"address": f"127.0.0.1:{port}"}, mounts=[local_mount(tmp_path, "/")], default_mounts=False)

        with serve() as server:
            repeat_a_search_and_a_file(browser, server)
            see_the_match_of_a_regex(browser, server)
            keep_the_place_in_a_long_list(browser, server)
            browser.click("#views a", "Status")
            browser.wait(lambda: browser.texts(".chart dd")[0].endswith("%"), "hit ratio of an idle server")
            open_path(browser, server, "/notes")
            browser.see("[role=treeitem]", "log.txt")
            browser.see("#content a", "log.txt")
        browser.click("#content a", "log.txt")
        browser.see("[role=alert]", "does not answer")
        browser.evaluate("document.querySelector('[data-path=\"/other\"] .toggle').click()")
        browser.see(".note", "does not answer")
        assert {"notes", "log.txt"} <= set(browser.texts("[role=treeitem]"))
        assert browser.evaluate("document.querySelector('[type=search]').placeholder") == "Search in notes"
        with serve():
            browser.see(".source", "first")
            browser.see("[role=treeitem]", "a.txt")
        assert browser.errors() == []


TOKENS = {
    "operator": "scopes=read,write,admin,metrics",
    "monitor": "scopes=metrics",
    "tenant": "account=acme root=/local/acme read-only",
}


def token(name):
    return f"{name}-token-0123456789"


def sign_in(browser, name):
    browser.see("#token:focus")
    browser.type(token(name) + ENTER)


def act_as_tenant(browser, server):
    open_path(browser, server, "/local/acme/plan.md")
    sign_in(browser, "unknown")
    browser.see(".login [role=alert]", "does not accept this token")
    sign_in(browser, "tenant")
    browser.see(".markdown h1", "Our plan")
    browser.click(".actions button", "Download")
    download = browser.downloads / "plan.md"
    browser.wait(lambda: download.exists() and download.read_text() == "# Our plan", "download")
    browser.driver.get(server.url)
    browser.see("#content td", "plan.md")
    browser.see("[role=treeitem]", "plan.md")
    assert browser.texts("[role=treeitem]") == ["acme", "plan.md"]
    open_path(browser, server, "/local/other/secret.md")
    browser.see("[role=alert]", "Access denied")
    browser.click("#views a", "Status")
    browser.see("main", "cannot see the server's status")
    assert token("tenant") not in browser.evaluate("location.href + document.cookie + JSON.stringify(localStorage)")
    browser.click("#sign-out")
    browser.driver.refresh()


def act_as_monitor(browser):
    sign_in(browser, "monitor")
    browser.see("#components tr", "/local", "localfs", "ok")
    browser.see("#hot-paths", "Needs the admin scope")
    browser.click("#views a", "Files")
    browser.see("main", "cannot read files")
    browser.click("#views a", "Status")
    browser.click("#sign-out")


def watch_an_outage(browser, server, redis):
    def read(name):
        headers = {"Authorization": f"Bearer {token('operator')}"}
        return server.request("GET", f"/api/v1/files?path=/local/{name}", headers=headers)[0]

    def read_until(what, condition):
        def read_and_check():
            new_file = f"other/{uuid.uuid4()}"
            write_files(server.data, {new_file: "a miss"})
            wait_for_file_events(server.process.pid)
            assert {read(name) for name in [new_file, *20 * ["acme/plan.md"]]} == {200}
            return condition()

        browser.wait(read_and_check, what)

    def latest(chart, series):
        return browser.evaluate(
            """Chart.getChart(document.querySelectorAll('canvas')[arguments[0]])
                                   .data.datasets[arguments[1]].data.at(-1)?.y ?? 0""",
            chart,
            series,
        )

    sign_in(browser, "operator")
    browser.see("#components tr", "redis", "ok")
    read_until(
        "points in the charts", lambda: 0.5 < latest(0, 0) < 1 and latest(1, 0) > 0 and 0 < latest(2, 1) < latest(2, 0)
    )
    read_until("hot path", lambda: "/local/acme/plan.md" in browser.texts("#hot-paths a"))
    redis.kill()
    read_until("provider that is down", lambda: "down" in browser.texts("#components .badge"))
    browser.see("#components tr", "redis", "down")
    browser.see(".banner", "Degraded")
    redis.start()
    read_until("recovery", lambda: browser.texts(".banner h1") == ["Healthy"])
    browser.see("#components tr", "redis", "ok")
    server.stop()
    browser.see(".banner", "The server does not answer")


def see_tiers(browser, disk):
    cache = {"embedded": {"dram_bytes": "32MiB", "disk": {"directories": [disk], "capacity_bytes": "256MiB"}}}
    mirrored = [{"path": "/m", "type": "memfs", "backups": [{"name": "b", "type": "memfs"}]}]
    with Server(cache=cache, mounts=mirrored) as server:
        browser.driver.get(server.url)
        browser.see("#components tr", "/m:b", "Backup", "Up to date")
        browser.see(".tier", "Memory", "of 32 MiB")
        browser.see(".tier", "Disk", "of 256 MiB")
        browser.see("#components tr", "Cache disk", "ok")
        server.succeed("POST", "/api/v1/disks/drain", {"directory": str(disk)})
        browser.see("#components tr", "Cache disk", "degraded")
        browser.see(".banner", "drained")


def test_login_and_status_view(redis, tmp_path):
    tokens = ";".join(f"{token(name)} {attributes}" for name, attributes in TOKENS.items())
    cache = {"provider": "redis", "operation_timeout_ms": 5000, "redis": {"endpoints": [redis.url]}}
    with Server({"tokens_env": "TOKENS"}, environment={"TOKENS": tokens}, cache=cache) as server, chromium() as browser:
        write_files(server.data, {"acme/plan.md": "# Our plan", "other/secret.md": "classified"})
        act_as_tenant(browser, server)
        act_as_monitor(browser)
        watch_an_outage(browser, server, redis)
        see_tiers(browser, tmp_path)
        assert browser.errors() == []


def test_hot_paths_rank_the_files_that_are_read_often(tmp_path):
    once, often = [f"once/{n}" for n in range(1000)], ["first", "second"]
    write_files(tmp_path, dict.fromkeys([*once, *often], "text"))
    with Server(mounts=[local_mount(tmp_path, "/")], default_mounts=False) as server, chromium() as browser:
        for name in [*once, *100 * ["first"], *50 * ["second"]]:
            server.succeed("GET", f"/api/v1/files?path=/{name}")
        browser.driver.get(f"{server.url}/#/status")
        browser.see("#hot-paths", "/first")
        assert browser.texts("#hot-paths a")[:2] == ["/first", "/second"]


def test_only_browsers_get_the_page():
    with Server() as server:
        for accept in (None, "*/*", "application/json", "application/json, text/html"):
            status, reply = server.json("GET", "/", headers={"Accept": accept} if accept else {})
            assert (status, reply["service"]) == (200, "ragfs")
        foreign = {"Accept": "text/html,*/*;q=0.8", "Sec-Fetch-Site": "cross-site"}
        _, headers, page = server.request("GET", "/", headers=foreign)
        assert page.startswith(b"<!doctype html>") and headers["Vary"] == "Accept"
        assert "frame-ancestors 'none'" in headers["Content-Security-Policy"]
        assert server.request("GET", "/api/v1/whoami", headers=foreign)[0] == 403
        assert server.request("GET", "/console/missing.js")[0] == 404
