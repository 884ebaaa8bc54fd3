"""Places a tenant at any replica that answers, and waits until the tenant runs. Each of the two steps may take SECONDS.

    python3 start.py NAME OWNER CLASS SECONDS

Reads ROADSTEAD_SERVER (addresses with commas between them), ROADSTEAD_CA, ROADSTEAD_CERT and ROADSTEAD_KEY.
"""

import os
import sys

import grpc
import roadstead
from roadstead.v1 import placement_pb2, placement_pb2_grpc

if len(sys.argv) != 5:
    sys.exit("usage: start.py NAME OWNER CLASS SECONDS")
name, owner, class_name, seconds = sys.argv[1:]
files = {"ca": os.environ["ROADSTEAD_CA"], "cert": os.environ["ROADSTEAD_CERT"], "key": os.environ["ROADSTEAD_KEY"]}

with roadstead.Replicas(os.environ["ROADSTEAD_SERVER"].split(","), timeout=float(seconds), **files) as replicas:
    placement = placement_pb2_grpc.PlacementServiceStub(replicas)
    try:
        placed = placement.PlaceTenant(placement_pb2.PlaceTenantRequest(name=name, spec={"owner": owner, "class": class_name}))
        print("placed", name, "at revision", placed.revision.index)
        roadstead.wait(replicas, [name], revision=placed.revision, timeout=float(seconds))
        print(name, "runs")
    except roadstead.NotReached as error:
        sys.exit(f"not reached ({placement_pb2.Verdict.Result.Name(error.result)}): {error}")
    except grpc.RpcError as error:
        sys.exit(f"call failed ({roadstead.reason(error)}): {error.details()}")
