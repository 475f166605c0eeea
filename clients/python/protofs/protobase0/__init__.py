"""The storage for ProtoBase 0.1.0, and the workarounds for its bugs. Only `names` works without proto_db."""
