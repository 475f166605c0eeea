#!/usr/bin/python3
"""The scripts of docker/compose.yaml, each member in a network namespace of its own. No container engine takes part."""
from lan import *

DOCKER = os.path.join(CHECKOUT, "docker")


class Service:
    """Runs the entrypoint that compose.yaml has for NAME, with an address instead of its host name."""

    def __init__(self, lan, base, name):
        self.lan, self.mnt, self.log = lan, f"{base}/{name}.mnt", f"{base}/{name}.log"
        found = re.search(rf'entrypoint: \[/scripts/(\S+), "{name}:\d+", (.*)\]', read_text(f"{DOCKER}/compose.yaml"))
        self.command = [f"{DOCKER}/{found[1]}", lan.attach(self)[0], *found[2].split(", ")]
        self.env = {**os.environ, "STORE": f"{base}/{name}", "MOUNTPOINT": self.mnt, "WORDS": f"{base}/words",
                    "PATH": f"{os.path.dirname(PROTOFS)}:{os.environ['PATH']}"}
        self.process = None

    def up(self):
        with self.lan.inside(self), open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                            start_new_session=True, preexec_fn=die_with_parent)

    def kill(self):
        """The mount goes with its container."""
        if self.process:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait(PATIENCE)
            self.process = None
            run(["umount", "-l", self.mnt], ok=None)

    def health(self):
        check(self.process.poll() is None, f"{self.command} has ended: {read_text(self.log)}")
        with self.lan.inside(self):
            return run([f"{DOCKER}/healthy.sh"], ok=None)

    def writes(self, name):
        with contextlib.suppress(OSError):
            write(f"{self.mnt}/{name}", b"hi\n", sync=True)
            return True
        return False


def wait_healthy(services):
    wait_for(lambda: all(service.health().code == 0 for service in services), "all are healthy", interval=0.2)


def write_for_all(services, name):
    wait_for(lambda: any(service.writes(name) for service in services), f"a member writes {name}")
    wait_shown(services, name)


def wait_shown(services, name):
    def shows(service):
        with contextlib.suppress(FileNotFoundError):
            return read(f"{service.mnt}/{name}") == b"hi\n"
    wait_for(lambda: all(map(shows, services)), f"all show {name}")


def all_vote(service):
    return [member["votes"] for member in stats(service.mnt)["cluster"]["members"]] == [True] * 3


@test
def the_commands_at_the_top_of_the_file_work():
    lan = Lan()
    with temporary_dir() as base, contextlib.ExitStack() as stack:
        os.mkdir(f"{base}/words")
        a, b, c = services = [Service(lan, base, name) for name in "abc"]
        for service in services:
            stack.callback(service.kill)
            service.up()
        wait_healthy(services)
        wait_for(lambda: all(map(all_vote, services)), "all know that all vote")
        write_for_all(services, "hello.txt")
        a.kill()
        write_for_all([b, c], "without a")
        a.up()
        wait_healthy(services)
        wait_shown(services, "without a")

        a.kill()
        b.kill()
        wait_for(lambda: (health := c.health()).code != 0 and "protofs cluster status" in health.out,
                 "a member without a majority says that it is not healthy", interval=0.2)


main()
