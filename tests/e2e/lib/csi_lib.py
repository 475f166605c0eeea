"""
protofs-csi as a child process, and a client on grpcio. Messages are dicts.

    with Driver(base, "node", "--node", "a", "--run-dir", f"{base}/run") as node:
        assert node.call("NodeGetInfo") == {"node_id": "a"}
        node.refuses("NodeUnpublishVolume", "INVALID_ARGUMENT", "missing", target_path="/x")
"""
import os
import subprocess
from pathlib import Path

from lib import PATIENCE, PROTOFS, check_eq, check_in, check_output, fail, next_number, wait_for
from s3_lib import clean_environment

os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"  # our children only exec

import grpc  # noqa: E402
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory  # noqa: E402

PROTOFS_CSI = str(Path(PROTOFS).with_name("protofs-csi"))
# A preexec_fn would replace vfork() by fork(), whose handler in grpcio 1.51 can hang despite that variable.
DIE_WITH_PARENT = ("/usr/bin/setpriv", "--pdeathsig", "TERM")
Field = descriptor_pb2.FieldDescriptorProto

SERVICES = {
    "pluginregistration.Registration": "GetInfo NotifyRegistrationStatus",
    "csi.v1.Identity": "GetPluginInfo GetPluginCapabilities Probe",
    "csi.v1.Controller": "CreateVolume DeleteVolume ValidateVolumeCapabilities ControllerGetCapabilities ControllerExpandVolume",
    "csi.v1.Node": "NodePublishVolume NodeUnpublishVolume NodeGetVolumeStats NodeGetVolumeHealth NodeExpandVolume NodeGetCapabilities "
                   "NodeGetInfo",
}
PATHS = {method: f"/{service}/{method}" for service, methods in SERVICES.items() for method in methods.split()}

# Not derived from csi.proto, so that a wrong number there fails. Fields count from 1, "-" skips a number, the default type
# is string, and * repeats. A request or response that is not listed is empty.
MESSAGES = {
    "Empty": "",
    "Entry": "key value",
    "Type": "type:int32",
    "Rpc": "rpc:Type",
    "PluginCapability": "service:Type volume_expansion:Type",
    "Mode": "mode:int32",
    "Mount": "fs_type mount_flags:*string volume_mount_group",
    "Capability": "block:Empty mount:Mount access_mode:Mode",
    "Range": "required_bytes:int64 limit_bytes:int64",
    "Volume": "capacity_bytes:int64 volume_id volume_context:*Entry content_source:Source accessible_topology:*Topology",
    "Topology": "segments:*Entry",
    "Source": "snapshot:Empty volume:SourceVolume",
    "SourceVolume": "volume_id",
    "Confirmed": "volume_context:*Entry volume_capabilities:*Capability",
    "Usage": "available:int64 total:int64 used:int64 unit:int32",
    "HealthEntry": "status:int32 reason message",
    "Health": "volume_id health_statuses:*HealthEntry",
    "GetInfoResponse": "type name endpoint supported_versions:*string",
    "NotifyRegistrationStatusRequest": "plugin_registered:bool error",
    "GetPluginInfoResponse": "name vendor_version",
    "GetPluginCapabilitiesResponse": "capabilities:*PluginCapability",
    "CreateVolumeRequest": "name capacity_range:Range volume_capabilities:*Capability parameters:*Entry secrets:*Entry "
                           "volume_content_source:Source accessibility_requirements:Empty mutable_parameters:*Entry",
    "CreateVolumeResponse": "volume:Volume",
    "DeleteVolumeRequest": "volume_id secrets:*Entry",
    "ValidateVolumeCapabilitiesRequest": "volume_id volume_context:*Entry volume_capabilities:*Capability - secrets:*Entry",
    "ValidateVolumeCapabilitiesResponse": "confirmed:Confirmed message",
    "ControllerGetCapabilitiesResponse": "capabilities:*Rpc",
    "ControllerExpandVolumeRequest": "volume_id capacity_range:Range",
    "ControllerExpandVolumeResponse": "capacity_bytes:int64 node_expansion_required:bool",
    "NodePublishVolumeRequest": "volume_id - - target_path volume_capability:Capability readonly:bool secrets:*Entry "
                                "volume_context:*Entry",
    "NodeUnpublishVolumeRequest": "volume_id target_path",
    "NodeGetVolumeStatsRequest": "volume_id volume_path",
    "NodeGetVolumeStatsResponse": "usage:*Usage reserved:Empty",
    "NodeGetVolumeHealthRequest": "volume_id volume_publish_path staging_target_path",
    "NodeGetVolumeHealthResponse": "volume_health:Health",
    "NodeExpandVolumeRequest": "volume_id volume_path capacity_range:Range",
    "NodeExpandVolumeResponse": "capacity_bytes:int64",
    "NodeGetCapabilitiesResponse": "capabilities:*Rpc",
    "NodeGetInfoResponse": "node_id - accessible_topology:Topology",
}


def add_field(message, number, name, kind="string"):
    field = message.field.add(name=name, number=number, label=Field.LABEL_REPEATED if "*" in kind else Field.LABEL_OPTIONAL)
    kind = kind.lstrip("*")
    if kind in MESSAGES:
        field.type, field.type_name = Field.TYPE_MESSAGE, f".{kind}"
    else:
        field.type = Field.Type.Value(f"TYPE_{kind.upper()}")


def message_classes():
    file = descriptor_pb2.FileDescriptorProto(name="csi", syntax="proto3")
    for name, fields in MESSAGES.items():
        message = file.message_type.add(name=name)
        for number, field in enumerate(fields.split(), 1):
            if field != "-":
                add_field(message, number, *field.split(":"))
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.MessageFactory(pool).GetMessages(["csi"])


CLASSES = message_classes()


def is_map(field):
    return field.message_type and field.message_type.name == "Entry"


def encode(method, **fields):
    request = CLASSES.get(f"{method}Request", CLASSES["Empty"])
    for field in filter(is_map, request.DESCRIPTOR.fields):
        fields[field.name] = [{"key": key, "value": value} for key, value in fields.get(field.name, {}).items()]
    return request(**fields).SerializeToString()


def as_dict(message):
    """Has every field, except absent submessages."""
    result = {}
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        if is_map(field):
            result[field.name] = {entry.key: entry.value for entry in value}
        elif field.label == field.LABEL_REPEATED:
            result[field.name] = [as_dict(item) if field.message_type else item for item in value]
        elif not field.message_type:
            result[field.name] = value
        elif message.HasField(field.name):
            result[field.name] = as_dict(value)
    return result


def capability(*mount_flags, mode=6, **mount):
    """By default, ReadWriteOncePod."""
    return {"mount": {"fs_type": "", "mount_flags": list(mount_flags), "volume_mount_group": "", **mount}, "access_mode": {"mode": mode}}


class Driver:
    """Its state is in BASE/NAME, and file:// volumes may lie anywhere below BASE, unless it has a SHARED mount. It can be started again."""

    def __init__(self, base, role, *options, name=None, env=None, program=(PROTOFS_CSI,), shared=None):
        self.base, self.state = str(base), f"{base}/{name or role}"
        self.socket, self.log_path = f"{self.state}.sock", Path(f"{self.state}.log")
        volumes = ("--shared", str(shared)) if shared else ("--state-dir", self.state, "--file-root", self.base)
        self.command = [*program, role, "-v", "--socket", self.socket, *volumes, *options]
        self.env = {key: value for key, value in clean_environment().items() if not key.startswith("KUBERNETES_")} | (env or {})
        self.process = self.channel = None

    def __enter__(self):
        return self.start()

    def __exit__(self, failure, *_):
        try:
            if self.process:
                self.stop(None if failure else 0)
        finally:
            print(self.log())

    def log(self):
        return self.log_path.read_text(errors="replace")

    def start(self):
        with self.log_path.open("a") as log:
            starts = self.log().count("listening on")
            self.process = subprocess.Popen([*DIE_WITH_PARENT, *self.command], env=self.env, stdout=log, stderr=log)
        wait_for(lambda: self.log().count("listening on") > starts or self.process.poll() is not None, "the driver to listen")
        if self.process.poll() is not None:
            fail(f"the driver has exited: {self.log()}")
        self.channel = self.connect()
        return self

    def connect(self):
        """A new connection: grpcio shares one among channels with equal options."""
        return grpc.insecure_channel(f"unix:{self.socket}", [("number", next_number()), ("grpc.enable_http_proxy", 0)])

    def wait(self, code):
        """Checks the exit status, unless CODE is None."""
        status = self.process.wait(PATIENCE)
        self.channel.close()
        self.process = None
        check_output(self.log(), "protofs-csi")
        if code is not None:
            check_eq(status, code, "the driver's exit status")

    def stop(self, code=0):
        self.process.terminate()
        self.wait(code)

    def kill(self):
        """Its children survive, unlike in a container."""
        self.process.kill()
        self.wait(None)

    def begin(self, method, timeout=PATIENCE, **fields):
        """A future, with result(), code(), details() and cancel()."""
        response = CLASSES.get(f"{method}Response", CLASSES["Empty"])
        stub = self.channel.unary_unary(PATHS[method], response_deserializer=lambda data: as_dict(response.FromString(data)))
        return stub.future(encode(method, **fields), timeout)

    def call(self, method, **fields):
        return self.begin(method, **fields).result()

    def refuses(self, method, code, *says, **fields):
        """Returns the message, which contains all of SAYS."""
        future = self.begin(method, **fields)
        check_eq(future.code().name, code, f"the status of {method} ({future.details()})")
        for words in says:
            check_in(words, future.details(), f"the message of {method}")
        return future.details()
