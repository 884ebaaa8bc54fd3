"""Connects to one replica."""

from collections.abc import Iterable
from os import PathLike
from pathlib import Path

import grpc

# Every replica's certificate has this name, whatever its address is.
REPLICA_NAME = "replica.roadstead"


def connect(
    address: str, *, ca: str | PathLike, cert: str | PathLike, key: str | PathLike, options: Iterable[tuple[str, str | int]] = ()
) -> grpc.Channel:
    """Returns a channel with mutual TLS to the replica at `address` (HOST:PORT).

    `ca`, `cert` and `key` are PEM files: the trusted authorities, the caller's certificate and its key. `options` are
    further channel options of gRPC, such as a retry policy.
    """
    credentials = grpc.ssl_channel_credentials(
        root_certificates=Path(ca).read_bytes(),
        private_key=Path(key).read_bytes(),
        certificate_chain=Path(cert).read_bytes(),
    )
    return grpc.secure_channel(address, credentials, [("grpc.ssl_target_name_override", REPLICA_NAME), *options])
