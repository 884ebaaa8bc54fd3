"""Client for Roadstead's placement service. The messages and stubs are in `roadstead.v1`."""

from roadstead.connection import REPLICA_NAME, connect
from roadstead.replicas import Replicas, reason, request_id
from roadstead.waiting import NotReached, wait

__all__ = ["REPLICA_NAME", "NotReached", "Replicas", "connect", "reason", "request_id", "wait"]
