"""-o http=ADDRESS: the status page, the metrics and the health check."""
import contextlib
import errno
import http.client
import json
import os
import re
import signal
import socket

import pytest

from browser import browser
from cloud_lib import faulty
from cluster_lib import Cluster, free_port, listening
from lib import (CHECKOUT, MIB, PATIENCE, Store, append, check, check_eq, check_errno, check_in, is_mounted, need, pause, protofs,
                 put, random_bytes, read, read_text, run, wait_for, write)


@contextlib.contextmanager
def asked(store, *options):
    """STORE mounted, and a function that asks for a page: status, type, text."""
    port = free_port()
    with store.mount(f"http=127.0.0.1:{port}", *options) as mnt:

        def ask(path, method="GET", **headers):
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as connection:
                connection.request(method, path, headers=headers)
                reply = connection.getresponse()
                return reply.status, reply.getheader("Content-Type"), reply.read().decode()

        ask.url = f"http://127.0.0.1:{port}/"
        ask.port = port
        yield mnt, ask


def ask_as(uid, port, path):
    """Returns the status and the text."""
    script = f'exec 3<>/dev/tcp/127.0.0.1/{port}; printf "GET {path} HTTP/1.0\\r\\n\\r\\n" >&3; cat <&3'
    head, _, text = run(["bash", "-ec", script], user=uid, cwd="/").out.replace("\r", "").partition("\n\n")
    return int(head.split()[1]), text


@pytest.mark.short
def test_three_pages():
    with Store() as store, asked(store) as (mnt, ask):
        code, kind, text = ask("/metrics")
        check_eq((code, kind), (200, "text/plain; version=0.0.4; charset=utf-8"), "/metrics")
        names = {line.split()[0] for line in read_text(mnt / ".ctl/metrics").splitlines()}
        check_eq({line.split()[0] for line in text.splitlines()}, names, "the metrics")
        check_eq(ask("/healthz"), (200, "text/plain; charset=utf-8", "ok\n"), "/healthz")
        code, kind, text = ask("/")
        check_eq((code, kind), (200, "text/html; charset=utf-8"), "/")
        check_in("Nothing needs attention.", text, "the page")
        check_in("read-write", text, "the page")
        check_eq(ask("/", method="HEAD")[::2], (200, ""), "HEAD")
        check_eq(ask("/none")[0], 404, "another page")
        check_eq(ask("/", method="POST")[0], 405, "POST")
        for path in ("/", "/page.json"):
            check_eq(ask(path, Host="evil.example")[0], 403, "another name for this machine")


@pytest.mark.short
def test_each_connection_has_its_own_thread():
    with Store() as store, asked(store) as (mnt, ask), contextlib.ExitStack() as stack:
        ask("/healthz")
        before = set(os.listdir(f"/proc/{mnt.pid}/task"))
        for _ in range(24):
            stack.enter_context(socket.create_connection(("127.0.0.1", ask.port))).sendall(b"GET /metrics HTTP/1.1\r\n")
        wait_for(lambda: len(set(os.listdir(f"/proc/{mnt.pid}/task")) - before) >= 24, "a thread for each unfinished request")
        check_eq(ask("/healthz")[0], 200, "a health check meanwhile")
        mnt.umount()


@pytest.mark.short
def test_nothing_of_a_text_is_html():
    with Store() as store, asked(store) as (mnt, ask):
        check_errno(errno.EINVAL, "a command", write, mnt / ".ctl/prune", b"x")
        name = "<b>&amp;.json"
        try:
            write(mnt / f"atoms/in/{name}", b"{")
        except OSError:
            pass
        text = ask("/")[2]
        check("<b>" not in text, "a name is taken for HTML")
        check_in("&lt;b&gt;&amp;amp;.json", text, "the last errors")


@pytest.mark.short
def test_what_is_wrong_is_503():
    with Store() as store:
        pointer = put(store, random_bytes(MIB))
        os.unlink(store.parts(pointer.segment)[0])
        with asked(store) as (_, ask):
            code, _, text = ask("/healthz")
            check_eq(code, 503, f"a store that has lost a file: {text}")
            check_in("protofs fsck", text, "what to do")
            check_in("protofs fsck", ask("/")[2], "the page")


@pytest.mark.root("to act as another user")
def test_only_root_and_the_owner_see_names():
    owner, other = 4242, 4243
    with Store() as store, asked(store, f"uid={owner}") as (mnt, ask):
        os.mkdir(mnt / ".protofs/snap/secret-snapshot")
        with contextlib.suppress(OSError):
            write(mnt / ".protofs/atoms/in/secret.json", b"{")
        for path in "/", "/page.json":
            assert "secret" in ask(path)[2] and "secret" in ask_as(owner, ask.port, path)[1]
            assert ask_as(other, ask.port, path)[0] == 403
        for path in "/metrics", "/healthz", "/leader", "/readyz", "/page.js":
            code, text = ask_as(other, ask.port, path)
            assert code == 200 and "secret" not in text


@pytest.mark.root("to act as another user")
def test_another_user_gets_the_health_without_its_causes():
    with Store() as store:
        pointer = put(store, random_bytes(MIB))
        os.unlink(store.parts(pointer.segment)[0])
        with asked(store) as (_, ask):
            code, text = ask_as(4243, ask.port, "/healthz")
            assert code == 503 and text.startswith("failed: ") and "(" not in text and "(" in ask("/healthz")[2]


def test_a_member_is_ill_without_a_leader():
    with Store(init=False) as one, Store(init=False) as two:
        protofs("cluster", "create", one, *listening())
        with asked(one) as (first, ask_first):
            token = protofs("cluster", "invite", first, "--quiet").out
            protofs("cluster", "join", two, "-", *listening(), input=token)
            with asked(two) as (second, ask_second):

                def both_vote():
                    members = json.loads(protofs("cluster", "status", second, "--json").out)["members"]
                    return len(members) == 2 and all(member["votes"] and member["level"] for member in members)

                def health(ask):
                    with contextlib.suppress(OSError, http.client.HTTPException):  # the daemon restarts its server when its role changes
                        return ask("/healthz")[::2]
                    return None

                wait_for(both_vote, "two that vote")
                wait_for(lambda: health(ask_second) == (200, "ok\n"), "a member that follows, and knows that it has everything")
                first.kill9()
                code, text = wait_for(lambda: (health(ask_second) or (200,))[0] != 200 and health(ask_second), "503")
                check_eq(code, 503, text)
                check_in("no leader", text, "the reason")
                first.start()
                for ask in (ask_first, ask_second):
                    wait_for(lambda ask=ask: health(ask) == (200, "ok\n"), "both are well again")


def test_a_new_member_is_ill_until_it_has_everything():
    with Cluster(1, network=True) as cluster:
        write(cluster.leader() / "file", os.urandom(32 * MIB), sync=True)
        port = free_port()

        def health():
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as connection:
                connection.request("GET", "/healthz")
                reply = connection.getresponse()
                return reply.status, reply.read().decode()

        cluster.options = (f"http=127.0.0.1:{port}",)
        cluster.network.slow[cluster.leader()] = 0.5
        new = cluster.add()
        code, _ = wait_for(lambda: "this member is new" in (answer := health())[1] and answer, "the reason")
        check_eq(code, 503, "the status while it copies")
        cluster.network.slow.clear()
        wait_for(lambda: health() == (200, "ok\n"), "it is well")
        wait_for(lambda: os.path.exists(new / "file") and os.path.getsize(new / "file") == 32 * MIB, "it has the file")


def test_the_rates_are_recorded_before_the_page_is_opened():
    with Store() as store, asked(store) as (mnt, ask):
        append(mnt / "file", random_bytes(MIB))

        def recorded(key):
            return any(sample[key] for sample in json.loads(ask("/page.json")[2])["timeline"])

        wait_for(lambda: recorded("write") and recorded("fsync_p99_seconds"), "the write in the timeline")
        check(not recorded("read"), "the page counts as a reader")


HOSTILE = ("<img src=x onerror=document.title=1>", "<script>document.title=1", '"\'><b>&amp;`', "two\nlines", "evil\u202egnp.exe",
           "bad\udcc3", "w" * 200)


def test_a_browser_shows_a_cluster_and_names_as_text():
    need("chromium")
    with Store() as store, browser() as tab:
        protofs("cluster", "create", store, *listening())
        with asked(store, f"cloud=file://{store.base}/bucket") as (mnt, ask):
            wait_for(lambda: ask("/leader")[0] == 200, "a leader")
            write(mnt / "atoms/in/<img src=x>.json", b"{")
            for name in HOSTILE:
                os.mkdir(mnt / f"snap/{name}")
            append(mnt / "file", random_bytes(MIB))
            protofs("flush", mnt)
            protofs("config", "set", mnt, "quota=1G")
            write(mnt / ".ctl/supervisors", f"export:standby *:2049 /{HOSTILE[0]}".encode())
            tab.open(ask.url)
            wait_for(lambda: HOSTILE[0] in tab.text("#nfs") and "Quota" in tab.text("#space"), "the export and the quota")
            protofs("scrub", mnt)
            wait_for(lambda: "MiB verified" in tab.text("#store"), "the last scrub")
            write(mnt / ".ctl/supervisors", b"export:none *:2049 /")
            for selector, text in (("#verdict", "Healthy"), ("#tiles", "Up to date"), ("#tiles", "Leader"), ("#members", "(this one)"),
                                   ("#store", f"file://{store.base}/bucket"), ("#errors", "<img src=x>.json"), ("#space", "Files\n1 MiB"),
                                   ("#snapshots", "You can go back to ")):
                wait_for(lambda: text in tab.text(selector), f"{text} in {selector}")
            wait_for(lambda: re.search(r"Live\s+[\d.]+ MiB\s+History\s+\d", tab.text("#bucket")), "what the bucket holds")
            check_eq(tab.value("[...document.querySelectorAll('#snapshots .name')].map(node => node.textContent).reverse()"),
                     [*HOSTILE[:3], r"two\u{a}lines", r"evil\u{202e}gnp.exe", "bad\ufffd", HOSTILE[-1]], "the snapshots")
            check_eq(tab.value("document.querySelectorAll('main :is(img, script, b)').length"), 0, "elements made of names")
            for chart in ("disk", "cloud", "fsync"):
                wait_for(lambda: tab.value(f"document.querySelector('#{chart}-chart .area') !== null") and
                         "peak is 0 " not in tab.value(f"document.querySelector('#{chart}-chart svg').ariaLabel"), f"the {chart} chart")
            tab.value("document.querySelector('#disk-chart svg').focus()")
            tab.call("Input.dispatchKeyEvent", type="keyDown", key="ArrowLeft")
            wait_for(lambda: tab.value("document.querySelector('#disk-chart .cursor') !== null"), "a selected second")
            backgrounds = set()
            for width, scheme in ((1200, "light"), (360, "dark")):
                tab.emulate(width, scheme)
                check_eq(tab.value("document.documentElement.scrollWidth"), width, "the width of the page")
                backgrounds.add(tab.value("getComputedStyle(document.body).backgroundColor"))
            check_eq(len(backgrounds), 2, "backgrounds for light and dark")
            check_eq(tab.complaints(), [], "errors in the browser")
            check_eq([url for url in tab.requested() if not url.startswith(ask.url)], [], "requests to other servers")
            check_eq(tab.value("try { document.body.innerHTML = '<b>' } catch (error) { error.name }"), "TypeError", "the policy")


def test_a_browser_never_shows_stale_data_as_healthy():
    need("chromium")
    with faulty() as (server, store), asked(store) as (mnt, ask), browser() as tab:
        def wait_verdict(verdict):
            wait_for(lambda: tab.text("#verdict") == verdict and verdict in tab.value("document.title"), verdict)

        def check_silent():
            wait_verdict("The daemon does not answer")
            check_eq(re.findall("Healthy|Up to date|Live|read-write", tab.text("body")), [], "stale verdicts")

        tab.open(ask.url)
        wait_verdict("Healthy")
        wait_for(lambda: "Up to date" in tab.text("#tiles"), "the cloud copy")
        pause(mnt.pid)
        try:
            check_silent()
        finally:
            os.kill(mnt.pid, signal.SIGCONT)
        wait_verdict("Healthy")
        mnt.kill9()
        check_silent()
        mnt.start()
        wait_verdict("Healthy")
        server.fault("status", status=403, code="AccessDenied", method="PUT", times=None)
        write(mnt / "file", b"data", sync=True)
        wait_verdict("Degraded")
        wait_for(lambda: "AccessDenied" in tab.text("#reasons") and "behind" in tab.text("#tiles"), "the reason and the lag")
        server.clear()
        check_eq(tab.complaints(), [], "errors in the browser")


def test_a_browser_shows_a_read_replica_and_a_member_through_its_roles():
    need("chromium")
    with browser() as tab:
        def wait_text(selector, pattern):
            wait_for(lambda: re.search(pattern, tab.text(selector)), f"{pattern} in {selector}")

        with faulty() as (_, store), store.mount() as mnt:
            write(mnt / "file", b"data")
            protofs("flush", mnt)
            with store.clone() as clone, asked(clone, "follow") as (_, ask):
                tab.open(ask.url)
                wait_text("#tiles", r"(?s)Replica lag\s+[\d.]+ s behind.*Read replica")
                wait_text("#store", "not encrypted")
                wait_text("#bucket", r"Live\s+Unknown")
        with Cluster(1) as cluster:
            port = free_port()
            cluster.options = (f"http=127.0.0.1:{port}",)
            member = cluster.add()
            cluster.elect(cluster.members[0])
            tab.open(f"http://127.0.0.1:{port}/")
            wait_text("#members", r"\(this one\)\s+2\s+follower\s+following")
            cluster.elect(member)
            wait_text("#members", r"1\s+follower\s+in sync\s+0 B")
            cluster.members[0].kill9()
            wait_text("#members", "unreachable|no leader")
            wait_text("#verdict", "Failed")
            cluster.members[0].start()
            cluster.wait_in_sync()
        check_eq(tab.complaints(), [], "errors in the browser")


def test_the_board_for_grafana_shows_metrics_that_exist():
    board = json.loads(read(os.path.join(CHECKOUT, "docker/grafana.json")))
    shown = set(re.findall(r"protofs_\w+", " ".join(target["expr"] for panel in board["panels"] for target in panel["targets"])))
    with Store() as store:
        protofs("cluster", "create", store, *listening())
        with asked(store, f"cloud=file://{store.base}/bucket") as (_, ask):
            check(len(shown) >= 10, "the board shows something")
            check_eq(shown - set(re.findall(r"^\w+", ask("/metrics")[2], re.MULTILINE)), set(), "metrics that there are not")


def test_the_manual_and_the_alerts_name_the_metrics_and_reasons_that_exist():
    documented = set()
    for section in read_text(f"{CHECKOUT}/docs/reference/metrics.md").split("Prefix: `")[1:]:
        cells = " ".join(re.findall(r"^\|(.*?)\|", section, re.MULTILINE))
        documented |= {section.split("`")[0] + name for name in re.findall(r"`(\w+)`", cells)}
    with Store() as store:
        protofs("cluster", "create", store, *listening())
        with store.mount(f"cloud=file://{store.base}/bucket") as mnt:
            write(mnt / ".ctl/supervisors", b"export:standby *:2049 /shared")
            late = ("member_level", "\nprotofs_cloud_live_bytes", "\nprotofs_cloud_daily_upload_bytes")
            text = wait_for(lambda: (now := read_text(mnt / ".ctl/metrics")) and all(name in now for name in late) and now,
                            "a leader that has measured its bucket", interval=0.2)
    exported = set(re.findall(r"^\w+", text, re.MULTILINE)) | {"protofs_disk_full_days"}  # appears after an hour
    check_eq(documented ^ exported, set(), "metrics that only one side has")
    reasons = re.findall(r"`(\w+)` \| (?:failed|degraded)", read_text(f"{CHECKOUT}/docs/reference/health.md"))
    check_eq(set(reasons) ^ set(re.findall(r'reason="(\w+)"', text)), set(), "reasons that only one side has")
    rules = read_text(f"{CHECKOUT}/packaging/prometheus/protofs.rules.yml")
    check_eq(set(re.findall(r"protofs_\w+", rules)) - exported, set(), "unknown metrics in the alert rules")
    for metric, states in re.findall(r'(\w+)\{state=~?"(.*?)"', rules):
        for state in states.split("|"):
            check_in(f'{metric}{{state="{state}"}}', text, "a state in the alert rules")


def test_a_full_disk_is_503_until_space_is_freed():
    with Store(init=False, at="mem:") as store, asked(store, "size=96M") as (mnt, ask):
        check_eq(ask("/healthz")[0], 200, "an empty store")

        def is_full():
            try:
                append(mnt / "large", random_bytes(MIB))
            except OSError as error:
                check_eq(error.errno, errno.ENOSPC, "the error")
                return ask("/healthz")[::2] == (503, "failed: the disk is full\n")
            return False

        wait_for(is_full, "503 after ENOSPC")
        os.unlink(mnt / "large")
        wait_for(lambda: ask("/healthz")[0] == 200, "200 after the deletion")


def test_other_machines_get_figures_and_no_names():
    with Store() as store, asked(store, "http_public") as (_, ask):
        check_eq([ask(path, Host="member.example")[0] for path in ("/metrics", "/healthz", "/", "/page.json")], [200, 200, 403, 403],
                 "the answers")


def test_only_this_machine_may_ask():
    with Store() as store:
        for address in ("*:0", "0.0.0.0:0", "nonsense"):
            mountpoint = f"{store.base}/m"
            os.makedirs(mountpoint, exist_ok=True)
            done = protofs("mount", store, mountpoint, "--http", address, ok=1)
            check_in("this machine", done.err, address)
            check(not is_mounted(mountpoint), "it is mounted all the same")
