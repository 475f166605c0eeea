"""etcd as the coordinator: elections, outages, restores, switching, and the command line."""
import contextlib
import os
import re
import signal

from cluster_lib import FAST_ELECTIONS, Cluster, Workload, free_port
from etcd_server import Etcd, make_certificate
from lib import (check, check_eq, check_in, errors_text, let_time_pass, pause, protofs, read_text, refused, run, stats,
                 temporary_dir, wait_for, write)


def wait_recorded(cluster, etcd):
    """Until etcd's keys are what the leader says."""
    def recorded():
        state, keys = cluster.leader().state(), etcd.keys()
        if not state:
            return False
        members = "".join(f"{m['node']} {'voter' if m['votes'] else 'learner'} {m['address']}\n" for m in state["members"])
        return ([keys.get(name) for name in ("leader", "term", "config")] ==
                [f"member={state['node']} term={state['term']}", f"term={state['term']}", members] and
                all(f"alive/{m['node']}" in keys for m in state["members"] if m["connected"]))
    wait_for(recorded, "etcd names the leader, its term and the members")


def fail_over(cluster, work):
    old = cluster.leader()
    old.kill9()
    work.wait(10)
    old.start()
    cluster.wait_in_sync(votes_only=True)


def check_all(cluster, work):
    work.stop()
    cluster.wait_in_sync()
    work.check(cluster.leader())


def wait_coordinator(cluster, name):
    wait_for(lambda: all((member.state() or {}).get("coordinator") == name for member in cluster.alive()), f"all members use {name}")


def wait_degraded(member, cause):
    def shown():
        with contextlib.suppress(OSError):
            return any(one["reason"] == "no_failover" and cause in one["cause"] for one in stats(member)["health"]["reasons"])
        return False
    wait_for(shown, f"the health of {member.name} says {cause!r}")


def raise_term(cluster, etcd):
    """Returns the leader, paused so that it cannot write its own term back; or None if an election has begun too early."""
    leader = cluster.leader()
    record = "member={node} term={term}".format(**wait_for(leader.state, "the leader's state"))
    pause(leader.mount.pid)
    etcd.call("kv/put", key=etcd.prefix() + b"term", value=b"term=1000")
    if etcd.keys().items() >= {"leader": record, "term": "term=1000"}.items():
        return leader
    os.kill(leader.mount.pid, signal.SIGCONT)
    return None


def test_etcd_gives_out_the_term_and_records_the_members():
    """Over mutual TLS. The first endpoint is dead."""
    with Etcd(tls=True) as etcd:
        etcd.urls = f"https://127.0.0.1:{free_port()},{etcd.urls}/"
        with Cluster(etcd=etcd) as cluster, Workload(cluster) as work:
            wait_recorded(cluster, etcd)
            cluster.wait_failover_ready()
            check_in(etcd.urls, protofs("cluster", "coordinator", cluster.members[2]).out, "what a member has inherited")
            old = wait_for(lambda: raise_term(cluster, etcd), "a paused leader that still holds its lease")
            old.kill9()
            work.wait(10)
            check(cluster.leader().state()["term"] > 1000, "the term is not the one that etcd has given out")
            old.start()
            cluster.wait_in_sync(votes_only=True)
            wait_recorded(cluster, etcd)
            check_all(cluster, work)
            removed = cluster.followers()[0]
            protofs("cluster", "remove", cluster.leader(), removed.state()["node"])
            check_eq(len(etcd.keys()["config"].splitlines()), 2, "the members in etcd, as soon as the command has returned")
            wait_for(lambda: "removed" in errors_text(removed), "the removed member learns of it")
            wait_for(lambda: "this member was REMOVED" in protofs("status", removed, ok=None).out, "its status says so")


def test_while_etcd_is_down_the_leader_goes_on_and_failover_waits():
    """etcd returns with a new CA, which the members use without a restart."""
    with Etcd(tls=True) as etcd, Cluster(3, FAST_ELECTIONS, etcd=etcd) as cluster, Workload(cluster) as work:
        wait_recorded(cluster, etcd)
        etcd.stop()
        wait_for(lambda: all("failover and membership changes wait" in errors_text(member) for member in cluster.members),
                 "each member reports the outage")
        wait_for(lambda: all("NO FAILOVER" in read_text(member / ".ctl/status") for member in cluster.members), "their leases end")
        check(re.search(r'"no_failover"} 1', read_text(cluster.leader() / ".ctl/metrics")), "the health has no such reason")
        check_in(etcd.urls, protofs("cluster", "coordinator", cluster.members[0]).out.split("no failover")[1], "the cause")
        work.wait(50)

        successor = cluster.followers()[0]
        wait_for(lambda: protofs("cluster", "promote", successor, ok=None).code == 0, "a leadership transfer without etcd")
        work.wait(10)
        term = successor.state()["term"]
        successor.kill9()
        let_time_pass(3.5, "the embedded election would have begun after 3 s at the latest")
        check(all(member.state()["term"] <= term for member in cluster.alive()), "the others have begun an election")
        wait_for(lambda: re.search("etcd is unreachable.*cluster promote", protofs("cluster", "status", cluster.alive()[0]).out),
                 "status names the cause and the remedy")
        wait_for(lambda: protofs("cluster", "promote", cluster.alive()[0], ok=None).code == 0, "a promotion without etcd")
        work.wait(10)
        etcd.make_certificates()
        etcd.start()
        successor.start()
        wait_recorded(cluster, etcd)
        check_all(cluster, work)


def test_an_etcd_over_its_quota_degrades_health_and_promote_does_without_it():
    with Cluster(etcd=True) as cluster:
        wait_recorded(cluster, cluster.etcd)
        cluster.etcd.set_full(True)
        for member in cluster.members:
            wait_degraded(member, "database space exceeded")
        refused("cluster", "create", f"{cluster.base}/new", *cluster.etcd.options, says=["database space exceeded"])
        cluster.elect(cluster.members[0]).kill9()
        asked, successor = cluster.alive()
        wait_for(lambda: re.search("no leader now.*database space exceeded", protofs("cluster", "promote", asked, 3, ok=1).err),
                 "promote names the cause")
        token = protofs("cluster", "invite", "-q", asked).out.strip()  # this needs no leader
        for command in ("join", f"{cluster.base}/new", token, "--listen", f"127.0.0.1:{free_port()}"), ("remove", asked, 1):
            refused("cluster", *command, says=["no leader now", "database space exceeded", "cluster promote"])
        wait_for(lambda: protofs("cluster", "promote", successor, ok=None).code == 0, "a promotion without etcd")
        write(successor / "file", b"x", sync=True)
        cluster.etcd.set_full(False)
        cluster.wait_failover_ready()


def test_members_log_in_and_renew_their_tokens():
    """Authentication is enabled while the cluster runs. A new password ends the user's tokens, as their expiry does."""
    password = 'sesame "\\ \u00e9 '
    with Etcd(tls=True, flags=["--bcrypt-cost", "4"]) as etcd, Cluster(1, etcd=etcd) as cluster:
        first, file = cluster.leader(), f"{cluster.base}/password"
        login = ["--etcd-user", "app", "--etcd-password-file", file]
        switch = ["cluster", "coordinator", first, etcd.urls, *etcd.tls_options]
        etcd.enable_auth("app", password)
        refused(*switch, says=["user name is empty", "--etcd-user"])
        write(file, b"not sesame")
        said = refused(*switch, *login, says=["invalid user ID or password"]).err
        write(file, password.encode("utf-16-le"))
        refused(*switch, *login, says=["UTF-16"])
        write(file, f"\ufeff{password}\r\n".encode())
        make_certificate(f"{etcd.base}/named", f"{etcd.base}/ca", field="CN")
        refused(*switch, *login, "--etcd-cert", f"{etcd.base}/named.pem", "--etcd-key", f"{etcd.base}/named.key",
                says=["without a CommonName"])
        etcd.permit("app", "READ")
        refused(*switch, *login, says=["permission denied"])
        etcd.permit("app", "READWRITE")
        for mode in 0o644, 0o600:
            os.chmod(file, mode)
            check_eq("world-readable" in protofs(*switch, *login).err, mode == 0o644, f"a warning of mode {mode:o}")
        protofs(*switch)
        check_in(file, protofs("cluster", "coordinator", first).out, "the saved password file")
        cluster.add()
        cluster.wait_in_sync()

        etcd.auth("user/changepw", name="app", password="new sesame")
        for member in cluster.members:
            wait_degraded(member, "invalid user ID or password")
        write(file, b"new sesame\n")
        cluster.wait_failover_ready()
        for member in cluster.members:
            said += member.mount.output() + protofs("cluster", "coordinator", member).out
            pause(member.mount.pid)  # it renames files there
            run(["grep", "-r", "-D", "skip", "sesame", f"{member.store}/cluster", f"/proc/{member.mount.pid}/cmdline"], ok=1)
            os.kill(member.mount.pid, signal.SIGCONT)
        check("sesame" not in said, f"the password shows: {said}")


def test_a_restored_or_emptied_etcd_loses_nothing():
    """The backup has an earlier leader, with its lease, an earlier term and fewer members."""
    with Cluster(2, FAST_ELECTIONS, etcd=True) as cluster, Workload(cluster) as work:
        etcd = cluster.etcd
        wait_recorded(cluster, etcd)
        backup = etcd.backup()
        cluster.add()
        cluster.wait_in_sync(votes_only=True)
        fail_over(cluster, work)
        etcd.wipe()
        wait_recorded(cluster, etcd)
        work.wait(10)

        old = cluster.leader()
        etcd.stop()
        old.kill9()
        etcd.restore(backup)
        work.wait(10)
        old.start()
        wait_recorded(cluster, etcd)
        check_all(cluster, work)


def test_a_running_cluster_switches_to_etcd_and_back():
    with Etcd() as etcd, Cluster(etcd=False) as cluster, Workload(cluster) as work:
        check_in("embedded", protofs("cluster", "coordinator", cluster.members[0]).out, "the coordinator at first")
        absent = cluster.followers()[0]
        absent.mount.umount()
        wait_for(lambda: not all(member["connected"] for member in cluster.leader().state()["members"]), "the leader misses it")
        refused("cluster", "coordinator", cluster.leader(), etcd.urls, says=["cannot reach member"])
        absent.start()
        cluster.wait_in_sync(votes_only=True)
        wait_for(lambda: protofs("cluster", "coordinator", absent, etcd.urls, ok=None).code == 0, "the switch to etcd")
        wait_recorded(cluster, etcd)
        wait_coordinator(cluster, "etcd")
        work.wait(10)
        protofs("cluster", "coordinator", absent, f"{etcd.urls}/")
        wait_for(lambda: f"{etcd.urls}/" in protofs("cluster", "coordinator", absent).out, "the new URLs")
        cluster.wait_in_sync(votes_only=True)

        # With neither etcd nor a leader, the members still switch back.
        old = cluster.leader()
        etcd.stop()
        old.kill9()
        wait_for(lambda: protofs("cluster", "coordinator", cluster.alive()[0], "embedded", ok=None).code == 0, "the switch back")
        old.start()
        wait_coordinator(cluster, "embedded")
        cluster.wait_in_sync(votes_only=True)
        fail_over(cluster, work)
        check_all(cluster, work)


def test_wrong_settings_are_refused_before_anything_is_made():
    with Etcd(tls=True) as etcd, temporary_dir() as top:
        make_certificate(f"{top}/ca")
        make_certificate(f"{top}/stranger", f"{top}/ca")
        ca, cert, key = (etcd.tls_options[at:at + 2] for at in (0, 2, 4))
        for code, says, options in (
            (2, "not an etcd URL", ["--etcd", "127.0.0.1:2379"]),
            (2, "not an etcd URL", ["--etcd", f"{etcd.urls},"]),
            (2, "not an etcd URL", ["--etcd", f"{etcd.urls}/v3"]),
            (2, "cannot contain a password", ["--etcd", etcd.urls.replace("//", "//root:secret@")]),
            (2, "must be used together", ["--etcd", etcd.urls, *cert]),
            (2, "need https://", ["--etcd", etcd.urls.replace("https", "http"), *ca]),
            (2, "need its URLs", ca),
            (2, "takes no password", [*etcd.options, "--etcd-user", "root:secret"]),
            (2, "must be used together", [*etcd.options, "--etcd-user", "root"]),
            (1, "No such file", [*etcd.options, "--etcd-user", "root", "--etcd-password-file", "secret"]),
            (1, "one line", [*etcd.options, "--etcd-user", "root", "--etcd-password-file", f"{top}/ca.key"]),
            (1, "etcd at http://127.0.0.1:", ["--etcd", f"http://127.0.0.1:{free_port()}"]),
            (1, "No such file", ["--etcd", etcd.urls, "--etcd-cacert", f"{top}/none"]),
            (1, "check the CA bundle", ["--etcd", etcd.urls, "--etcd-cacert", f"{top}/ca.pem", *cert, *key]),
            (1, f"etcd at {etcd.urls}", ["--etcd", etcd.urls, *ca]),
            (1, f"etcd at {etcd.urls}", ["--etcd", etcd.urls, *ca, "--etcd-cert", f"{top}/stranger.pem",
                                         "--etcd-key", f"{top}/stranger.key"]),
        ):
            said = refused("cluster", "create", f"{top}/store", *options, code=code, says=[says]).err
            check("secret" not in said and not os.path.exists(f"{top}/store"), f"{options} has left a trace: {said}")
        protofs("cluster", "create", f"{top}/store", *etcd.options)
        refused("cluster", "create", f"{top}/store", *etcd.options, says=["cluster coordinator"])
