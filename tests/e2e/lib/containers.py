"""
Runs the files of docker/. With COMPOSE="docker compose" or COMPOSE=docker-compose, a real engine does that. Otherwise each container
is a process in network, mount and pid namespaces of its own, with the commands, volumes, capabilities and health checks of those files.

The stand-in builds no image: a container sees this machine's /usr, the unpacked servers, and the files that its stage copies. It has
no seccomp or AppArmor profile, and restarts nothing.
"""
import contextlib
import ctypes
import glob
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import tempfile
from collections import namedtuple

import unpacked
from lan import Lan
from lib import (CHECKOUT, PATIENCE, PROTOFS, Failure, check, check_eq, check_in, children_of, mounted_below, need, need_root,
                 next_number, read, read_text, run, skip, temporary_dir, wait_for, write)

DOCKER = os.path.join(CHECKOUT, "docker")
COMPOSE = shlex.split(os.environ.get("COMPOSE", ""))
CLONE_NEWNS, MNT_DETACH = 0x20000, 2
SERVER_GROUPS = {"postgres": "postgres", "etcd": "etcd", "s3": "ceph"}  # of each stage, see scripts/lib/packages.sh
DEFAULT_CAPABILITIES = "chown dac_override fowner fsetid kill mknod net_bind_service net_raw setfcap setgid setpcap setuid sys_chroot"
KNOWN_KEYS = {"build", "cap_add", "command", "depends_on", "devices", "entrypoint", "environment", "healthcheck", "hostname", "networks",
              "read_only", "restart", "security_opt", "stop_grace_period", "volumes"}

Volume = namedtuple("Volume", "source target mode")


def volumes_of(service):
    """Compose 1 prints the short syntax, and Compose 2 the long one."""
    for volume in service.get("volumes", ()):
        if isinstance(volume, str):
            yield Volume(*f"{volume}:rw".split(":")[:3])
        else:
            mode = "ro" if volume.get("read_only") else volume.get("bind", {}).get("propagation", "rw")
            yield Volume(volume["source"], volume["target"], mode)


def instructions(dockerfile, stage):
    """The instructions of STAGE as (name, arguments), after those of the stage that it extends."""
    stages, current = {}, []
    for line in read_text(f"{CHECKOUT}/{dockerfile}").replace("\\\n", " ").splitlines():
        name, _, arguments = line.partition(" ")
        if name == "FROM":
            base, _, alias = arguments.partition(" AS ")
            is_build_tool = alias == "micromamba"
            check(base == "$BASE" or base in stages or is_build_tool, f"{dockerfile} needs the image {base}")
            current = stages[alias] = list(stages.get(base, ()))
        elif name.isupper():
            current.append((name, arguments))
    return stages[stage]


class Project(contextlib.ExitStack):
    """The services of the compose FILE, or of none."""

    def __init__(self, file):
        super().__init__()
        need_root("to mount")
        self.file = file and f"{DOCKER}/{file}"
        self.services = {}

    def __enter__(self):
        super().__enter__()
        try:
            self.base = self.enter_context(temporary_dir())
            self.env = {**os.environ, "MOUNTS": f"{self.base}/mounts"}
            self.prepare()
            if self.file:
                self.make_host_directories()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, kind, value, trace):
        if isinstance(value, Failure):
            for name in self.services:
                value.add_note(f"-- {name}:\n{self.logs(name)[-2500:]}")
        return super().__exit__(kind, value, trace)

    def make_host_directories(self) -> None:
        """Runs the guide's command, which the file must repeat."""
        command = re.search(r"sudo (mkdir \S+ \S+)", read_text(f"{CHECKOUT}/docs/guide/containers.md"))
        check(command, "the guide does not create the host's directories")
        check_in(command[0], read_text(self.file), "the commands at the top of the compose file")
        run(["bash", "-c", command[1].replace("/run/protofs-compose", '"$MOUNTS"')], env=self.env)

    def read_file(self, compose):
        import yaml
        self.services = yaml.safe_load(run([*compose, "-f", self.file, "config"], env=self.env).out)["services"]

    def health(self, name):
        kind, *command = self.services[name]["healthcheck"]["test"]
        check_eq(kind, "CMD", f"the health check of {name}")
        return self.exec(name, *command, ok=None)


class Engine(Project):
    def prepare(self):
        self.name = f"protofs-test-{os.getpid()}"
        if self.file:
            self.read_file(COMPOSE)
            self.callback(self.compose, "down", "--volumes", "--timeout", "1")
            self.compose("build", timeout=3600)

    def compose(self, *args, **kwargs):
        return run([*COMPOSE, "-p", self.name, "-f", self.file, *args], env=self.env, **kwargs)

    def container(self, name):
        return run(["docker", "ps", "--all", "--quiet", "--filter", f"label=com.docker.compose.project={self.name}",
                    "--filter", f"label=com.docker.compose.service={name}"]).out.strip()

    def up(self, *names):
        self.compose("up", "--detach", *names)

    def exec(self, name, *command, ok=0):
        return run(["docker", "exec", self.container(name), *command], ok=ok)

    def logs(self, name):
        return self.compose("logs", "--no-color", name, ok=None).out

    def kill(self, *names):
        self.compose("kill", *names)

    def stop(self, name):
        self.compose("stop", name)
        return int(run(["docker", "inspect", "--format", "{{.State.ExitCode}}", self.container(name)]).out)

    def remove_volume(self, name, volume):
        self.compose("rm", "--force", name)
        run(["docker", "volume", "rm", f"{self.name}_{volume}"])

    def disconnect(self, name):
        run(["docker", "network", "disconnect", f"{self.name}_default", self.container(name)])

    def connect(self, name):
        run(["docker", "network", "connect", "--alias", name, f"{self.name}_default", self.container(name)])

    def docker(self, verb, *args, ok=0):
        """A command of the Dockerfile's or the guide's example, with names that no user has."""
        args = [re.sub(r"^(demo|protofs)(?=:|$)", rf"{self.name}-\1", arg) for arg in args]
        if verb == "build":
            args = [*(["--build-arg", "BASE"] if "BASE" in os.environ else []), *args]
            self.callback(run, ["docker", "image", "rm", f"{self.name}-protofs"], ok=None)
            self.callback(run, ["docker", "volume", "rm", f"{self.name}-demo"], ok=None)
            self.callback(run, ["docker", "rm", "--force", f"{self.name}-demo"], ok=None)
        return run(["docker", verb, *args], ok=ok, cwd=CHECKOUT, timeout=3600)


class Container:
    def __init__(self, project, name, service):
        check(set(service) <= KNOWN_KEYS, f"{name}: this test would ignore {set(service) - KNOWN_KEYS}")
        self.project, self.name, self.service = project, name, service
        self.dir = f"{project.base}/containers/{name}"
        self.address = project.lan.attach(self)[0].split(":")[0]
        self.env = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root",
                    **service.get("environment", {})}
        self.process = self.pid = None
        self._make_image()

    def _make_image(self):
        root, stage = f"{self.dir}/root", self.service["build"]["target"]
        for path in "usr/bin", "usr/local/bin", "etc", *(f"root/{top}" for top in ("usr", "etc", "dev", "proc", "sys", "tmp", "run")):
            os.makedirs(f"{self.dir}/{path}")
        for top in "bin", "sbin", "lib", "lib64":
            os.symlink(f"usr/{top}", f"{root}/{top}")
        shutil.copy(PROTOFS, f"{self.dir}/usr/bin/protofs")
        for name, text in (("passwd", "root:x:0:0::/root:/bin/sh\npostgres:x:999:999::/:/bin/sh\n"),
                           ("group", "root:x:0:\npostgres:x:999:\n"),
                           ("nsswitch.conf", "passwd: files\ngroup: files\nhosts: files\n"), ("hosts", "")):
            write(f"{self.dir}/etc/{name}", text.encode())
        os.symlink("/proc/mounts", f"{self.dir}/etc/mtab")
        self.layers = [f"{self.dir}/usr", "/usr"]
        if group := SERVER_GROUPS.get(stage):
            if not unpacked.directories(group, "*"):
                skip(f"not installed: {group}")
            self.layers.insert(1, os.path.realpath(unpacked.SERVERS / group / "usr"))
            for psql in unpacked.directories(group, "lib/postgresql/*/bin/psql"):
                programs = os.path.dirname(psql[psql.rindex("/usr/lib/"):])
                for client in "psql", "pg_isready":
                    os.symlink(f"{programs}/{client}", f"{self.dir}/usr/local/bin/{client}")
        entrypoint = []
        for name, arguments in instructions(self.service["build"]["dockerfile"], stage):
            words = arguments.split()
            if name == "ENTRYPOINT":
                entrypoint = json.loads(arguments)
            elif name == "ENV":
                self.env = dict(word.split("=", 1) for word in words) | self.env
            elif name == "COPY" and not words[0].startswith("--from"):
                for source in words[:-1]:
                    shutil.copy(f"{CHECKOUT}/{source}", self.dir + words[-1])
            elif name == "RUN" and words[:2] == ["mkdir", "-p"] and "&&" not in words:
                for path in words[2:]:
                    os.makedirs(root + path)
        self.command = [*(self.service.get("entrypoint") or entrypoint), *(self.service.get("command") or ())]

    def _mounts(self):
        """The commands that make the container's root, which is the working directory."""
        yield ["mount", "-t", "overlay", "-o", "lowerdir=" + ":".join(self.layers), "overlay", "usr"]
        yield ["mount", "-t", "overlay", "-o", f"lowerdir={self.dir}/etc:/etc", "overlay", "etc"]
        yield ["mount", "--bind", f"{self.dir}/hosts", "etc/hosts"]
        yield ["mount", "-t", "proc", "proc", "proc"]
        yield ["mount", "-t", "sysfs", "-o", "ro", "sysfs", "sys"]
        yield ["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "dev"]
        yield ["mkdir", "-m", "1777", "dev/shm"]
        yield ["ln", "-s", "/proc/self/fd", "dev/fd"]
        devices = [device["source"] if isinstance(device, dict) else device.split(":")[0] for device in self.service.get("devices", ())]
        yield ["cp", "-a", "/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", *devices, "dev"]
        for volume in volumes_of(self.service):
            source = os.path.join(self.project.base, "volumes", volume.source)
            if not os.path.isabs(volume.source):  # not every engine creates a directory of the host
                yield ["mkdir", "-p", source]
            yield ["mkdir", "-p", f".{volume.target}"]
            yield ["mount", "--rbind", source, f".{volume.target}"]
            yield ["mount", f"--make-{volume.mode if volume.mode in ('rshared', 'rslave') else 'rprivate'}", f".{volume.target}"]
            if volume.mode == "ro":
                yield ["mount", "-o", "remount,bind,ro", f".{volume.target}"]
        if self.service.get("read_only"):
            yield ["mount", "-o", "remount,bind,ro", "."]

    def _confined(self, command):
        capabilities = [*DEFAULT_CAPABILITIES.split(), *map(str.lower, self.service.get("cap_add", ()))]
        return ["setpriv", "--bounding-set", "-all,+" + ",+".join(capabilities), *command]

    def start(self):
        root = f"{self.dir}/root"
        steps = [["mount", "--bind", root, root], ["cd", root], *self._mounts(), ["hostname", self.service.get("hostname", "container")],
                 ["exec", "chroot", ".", *self._confined(self.command)]]
        with self.project.lan.inside(self), open(f"{self.dir}/log", "ab") as log:
            self.process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "--propagation", "unchanged", "--uts", "--ipc", "--pid",
                 "--kill-child", "/bin/sh", "-ec", "\n".join(map(shlex.join, steps))],
                env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log, umask=0o022)

        def started():
            with contextlib.suppress(OSError, ValueError):
                self.pid, = children_of(self.process.pid)
                return os.path.samefile(f"/proc/{self.pid}/root", root)
            return not self.runs()
        wait_for(started, f"{self.name} starts")

    def runs(self):
        return self.process is not None and self.process.poll() is None

    def end(self, number):
        """Returns the exit code."""
        if self.runs():
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)
        wait_for(lambda: not self.runs(), f"{self.name} ends after signal {number}")
        process, self.process = self.process, None
        return process and process.returncode

    def exec(self, command, ok):
        check(self.runs(), f"{self.name} does not run")
        return run(["nsenter", "--target", self.pid, "--mount", "--net", "--pid", "--uts", "--ipc", "--root", "--wd",
                    *self._confined(command)], env=self.env, ok=ok)


def own_mount_namespace(base):
    """A copy of another test's mount would keep its daemon or its loop device alive, so only what this test needs stays."""
    libc = ctypes.CDLL(None)
    if libc.unshare(CLONE_NEWNS) != 0:
        skip("this machine cannot make mount namespaces")
    run(["mount", "--make-rprivate", "/"])
    needed = [os.path.realpath(path) + "/" for path in (base, CHECKOUT, PROTOFS, unpacked.SERVERS, tempfile.gettempdir())]
    for where in reversed(mounted_below("")):
        if not re.match(r"/($|(dev|etc|proc|sys|usr)(/|$))", where) and not any(path.startswith(where + "/") for path in needed):
            libc.umount2(where.encode(), MNT_DETACH)


class Namespaces(Project):
    def prepare(self):
        need("docker-compose", "unshare", "nsenter", "setpriv", "curl", "openssl")
        self.lan = Lan()
        self.containers = {}
        own_mount_namespace(self.base)
        mounts = self.env["MOUNTS"]
        os.mkdir(mounts)
        if run(["mount", "-t", "overlay", "-o", "lowerdir=/usr:/etc", "overlay", mounts], ok=None).code != 0:
            skip("this kernel has no overlayfs")
        run(["umount", mounts])
        run(["mount", "-t", "tmpfs", "-o", "mode=755", "--make-shared", "tmpfs", mounts])
        self.callback(lambda: self.kill(*self.containers))
        if self.file:
            self.read_file(["docker-compose"])
        for name, service in self.services.items():
            self.containers[name] = Container(self, name, service)

    def _publish_names(self, *starting):
        """As in Docker, a name resolves only while its container runs, and only in containers that are connected."""
        reached = [one for one in self.containers.values() if (one.runs() or one in starting) and one not in self.lan.isolated]
        for one in self.containers.values():
            names = "".join(f"{other.address} {other.name}\n" for other in reached if one in reached)
            write(f"{one.dir}/hosts", f"127.0.0.1 localhost\n{names}".ljust(1024, "\n").encode(), os.O_WRONLY | os.O_CREAT)

    def _start(self, name):
        self._publish_names(self.containers[name])
        self.containers[name].start()

    def _is_met(self, name, condition):
        container = self.containers[name]
        if container.process is None:
            return False
        if condition == "service_completed_successfully":
            check(container.process.poll() in (None, 0), f"{name} has failed")
            return not container.runs()
        return condition == "service_started" or self.health(name).code == 0

    def up(self, *names):
        wanted = list(names or self.services)
        for name in wanted:
            wanted += [other for other in self.services[name].get("depends_on", ()) if other not in wanted]
        waiting = [name for name in wanted if self.containers[name].process is None]

        def start_some():
            for name in list(waiting):
                if all(self._is_met(other, how["condition"]) for other, how in self.services[name].get("depends_on", {}).items()):
                    self._start(name)
                    waiting.remove(name)
            return not waiting
        wait_for(start_some, f"the dependencies of {wanted}", interval=0.3)

    def exec(self, name, *command, ok=0):
        return self.containers[name].exec(command, ok)

    def logs(self, name):
        return "".join(read(log).decode(errors="replace") for log in glob.glob(f"{self.base}/containers/{name}/log"))

    def kill(self, *names):
        for name in names:
            self.containers[name].end(signal.SIGKILL)
        self._publish_names()

    def stop(self, name):
        code = self.containers[name].end(signal.SIGTERM)
        self._publish_names()
        return code

    def remove_volume(self, name, volume):
        shutil.rmtree(f"{self.base}/volumes/{volume}")

    def disconnect(self, name):
        self.lan.isolated |= {self.containers[name]}
        self._publish_names()

    def connect(self, name):
        self.lan.isolated -= {self.containers[name]}
        self._publish_names()

    def docker(self, verb, *args, ok=0):
        """A command of the Dockerfile's or the guide's example."""
        if verb == "run":
            self._run(list(args))
        elif verb == "exec":
            return self.exec(*args, ok=ok)
        elif verb == "stop":
            check_eq(self.stop(args[-1]), ok, "the exit code after docker stop")
        elif verb == "logs":
            return run(["sh", "-c", 'cat "$0" >&2', f"{self.containers[args[-1]].dir}/log"])
        elif verb == "rm":
            self.kill(args[-1])
            shutil.rmtree(self.containers.pop(args[-1]).dir)
        else:
            check_eq(verb, "build", "the docker command")
        return None

    def _run(self, args):
        lists = {"--volume": "volumes", "--device": "devices", "--cap-add": "cap_add", "--security-opt": "security_opt"}
        service, switches, name = {"build": {"dockerfile": "docker/Dockerfile", "target": "protofs"}}, set(), f"run-{next_number()}"
        while (flag := args.pop(0)) != "protofs":
            if flag in lists:
                service.setdefault(lists[flag], []).append(args.pop(0))
            elif flag == "--env":
                check("=" not in args.pop(0), "this test would ignore the value of --env")
            elif flag == "--name":
                name = args.pop(0)
            else:
                check_in(flag, ("--rm", "--detach", "--read-only"), "the flags that this test knows")
                switches.add(flag)
        self.services[name] = service | {"command": args, "hostname": f"host-{next_number()}", "read_only": "--read-only" in switches}
        self.containers[name] = Container(self, name, self.services[name])
        self._start(name)
        if "--detach" not in switches:
            check_eq(self.containers[name].process.wait(PATIENCE), 0, f"the exit code of {args}")


def project(file=None):
    return Engine(file) if COMPOSE else Namespaces(file)
