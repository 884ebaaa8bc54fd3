"""Tests of retries and waits. Each test runs the example `start` of all three packages at the same time, against the fleet of fleet.py."""

import os
import socket
import subprocess
import sys
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import grpc
import roadstead
from google.rpc import error_details_pb2, status_pb2
from roadstead.v1 import (
    instance_pb2,
    instance_pb2_grpc,
    placement_pb2,
    placement_pb2_grpc,
    token_pb2,
    token_pb2_grpc,
    types_pb2,
    usage_pb2,
    usage_pb2_grpc,
)

ANSWER_WITHIN_S = 180
PYTHON_EXAMPLE = Path(__file__).resolve().parents[2] / "deploy/clients/python/examples/start.py"
# Longer than every pause that a package makes on its own.
ASKED_DELAY_S = 1


def files_of(fleet) -> dict:
    return {"ca": fleet.pki / "ca-bundle.crt", "cert": fleet.pki / "client-test.crt", "key": fleet.pki / "client-test.key"}


@contextmanager
def dead_address():
    """An address that refuses connections, and that no other process can take."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


@contextmanager
def silent_address():
    """An address that takes connections, and never answers."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"


class Relay(placement_pb2_grpc.PlacementServiceServicer):
    """Stands in front of a replica. `script` answers each placement; it gets the number of the tenant's earlier attempts."""

    def __init__(self, fleet, script) -> None:
        self.script = script
        # By tenant: the time and the request id of each attempt.
        self.attempts = defaultdict(list)
        self.replicas = roadstead.Replicas(fleet.addresses, timeout=ANSWER_WITHIN_S, **files_of(fleet))
        self.server = grpc.server(ThreadPoolExecutor(4))
        placement_pb2_grpc.add_PlacementServiceServicer_to_server(self, self.server)
        identity = [(fleet.pki / f"replica-r1.{kind}").read_bytes() for kind in ("key", "crt")]
        self.address = f"127.0.0.1:{self.server.add_secure_port('127.0.0.1:0', grpc.ssl_server_credentials([identity]))}"

    def __enter__(self):
        self.server.start()
        return self

    def __exit__(self, *_) -> None:
        self.server.stop(None).wait()
        self.replicas.close()

    def PlaceTenant(self, request, context):
        self.attempts[request.name].append((time.monotonic(), request.request_id))
        return self.script(len(self.attempts[request.name]) - 1, request, context)


def refuse_for_now(context, code: grpc.StatusCode, reason: str) -> None:
    """Ends a call with a reason and a `RetryInfo`."""
    status = status_pb2.Status(code=code.value[0], message="try again")
    status.details.add().Pack(error_details_pb2.ErrorInfo(reason=reason, domain="roadstead.dev"))
    status.details.add().Pack(error_details_pb2.RetryInfo(retry_delay={"seconds": ASKED_DELAY_S}))
    context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
    context.abort(code, status.message)


def claims(folder: Path) -> list:
    """The tests. They need the packages that run.py and other_languages.py have installed below `folder`."""
    programs = {
        "python": [sys.executable, PYTHON_EXAMPLE],
        "go": [folder / "go/start"],
        "typescript": ["node", folder / "typescript/start.js"],
    }

    def start(fleet, addresses: list[str], prefix: str, class_name: str, seconds: int = ANSWER_WITHIN_S) -> dict:
        """Returns the finished process for each tenant."""
        variables = {f"ROADSTEAD_{name.upper()}": file for name, file in files_of(fleet).items()}
        variables |= {"ROADSTEAD_SERVER": ",".join(addresses), "PYTHONPATH": folder / "python"}

        def run(language: str):
            name = f"{prefix}-{language}"
            command = [*programs[language], name, "acme-gmbh", class_name, str(seconds)]
            done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=ANSWER_WITHIN_S, check=False)
            return name, done

        with ThreadPoolExecutor(len(programs)) as pool:
            return dict(pool.map(run, programs))

    def check_all_fail(finished: dict, beginning: str) -> None:
        for name, done in finished.items():
            assert done.returncode == 1 and beginning.format(name=name) in done.stderr, done

    def a_placement_outlasts_dead_replicas_an_overload_and_a_lost_answer_and_has_one_effect(fleet) -> None:
        lost = {}

        def script(earlier: int, request, context):
            if earlier == 0:
                refuse_for_now(context, grpc.StatusCode.RESOURCE_EXHAUSTED, "OVERLOADED")
            lost[request.name] = placement_pb2_grpc.PlacementServiceStub(relay.replicas).PlaceTenant(request)
            context.abort(grpc.StatusCode.UNAVAILABLE, "the answer is lost")

        with dead_address() as dead, silent_address() as silent, Relay(fleet, script) as relay:
            for name, done in start(fleet, [dead, silent, relay.address, *fleet.addresses], "retried", "notes").items():
                assert done.stdout.splitlines() == [f"placed {name} at revision {lost[name].revision.index}", f"{name} runs"], done
                (refused_at, first_id), (repeated_at, second_id) = relay.attempts[name]
                assert first_id == second_id and first_id[14] == "7", relay.attempts
                assert repeated_at - refused_at >= ASKED_DELAY_S * 0.9, "the package has not waited as RetryInfo says"
                read = placement_pb2_grpc.PlacementServiceStub(relay.replicas).GetTenant(placement_pb2.GetTenantRequest(name=name))
                assert (read.tenant.uid, read.tenant.status.state) == (lost[name].tenant.uid, types_pb2.TENANT_STATE_RUNNING), read

    def a_recorded_conflict_is_not_repeated(fleet) -> None:
        with Relay(
            fleet, lambda _earlier, _request, context: refuse_for_now(context, grpc.StatusCode.ABORTED, "REVISION_CONFLICT")
        ) as relay:
            check_all_fail(start(fleet, [relay.address], "conflict", "notes"), "call failed (REVISION_CONFLICT)")
            assert [len(attempts) for attempts in relay.attempts.values()] == [1, 1, 1], relay.attempts

    def a_refusal_of_the_service_has_its_reason(fleet) -> None:
        check_all_fail(start(fleet, fleet.addresses, "Upper", "notes"), "call failed (INVALID_FIELD)")

    def a_call_without_a_replica_ends_at_its_deadline(fleet) -> None:
        with dead_address() as first, dead_address() as second:
            check_all_fail(start(fleet, [first, second], "alone", "notes", seconds=1), "call failed ()")

    def a_wait_ends_when_the_tenant_has_failed(fleet) -> None:
        check_all_fail(start(fleet, fleet.addresses, "broken", "broken"), "not reached (RESULT_FAILED): {name}: ")

    def a_wait_ends_with_the_last_verdict_when_its_time_is_over(fleet) -> None:
        check_all_fail(start(fleet, fleet.addresses, "slow", "slow", seconds=10), "not reached (RESULT_WAITING): {name}: ")

    def one_channel_serves_all_services_and_streams(fleet) -> None:
        with dead_address() as dead, roadstead.Replicas([dead, *fleet.addresses], timeout=ANSWER_WITHIN_S, **files_of(fleet)) as replicas:
            outputs = instance_pb2_grpc.InstanceServiceStub(replicas).GetOutputs(instance_pb2.GetOutputsRequest(name="retried-python"))
            assert list(outputs.outputs) == ["password"], outputs.withheld
            usage = usage_pb2_grpc.UsageServiceStub(replicas).GetUsage(usage_pb2.GetUsageRequest())
            assert "retried-python" in [row.tenant for row in usage.rows], usage
            request = token_pb2.CreateTokenRequest(name="from-python", role="client", owners=["acme-gmbh"])
            assert token_pb2_grpc.TokenServiceStub(replicas).CreateToken(request).secret
            assert not request.request_id, "the package has changed the caller's message"
            watch = placement_pb2_grpc.PlacementServiceStub(replicas).Watch(placement_pb2.WatchRequest(), timeout=ANSWER_WITHIN_S)
            assert next(watch).revision.index > 0
            watch.cancel()

    return [
        a_placement_outlasts_dead_replicas_an_overload_and_a_lost_answer_and_has_one_effect,
        a_recorded_conflict_is_not_repeated,
        a_refusal_of_the_service_has_its_reason,
        a_call_without_a_replica_ends_at_its_deadline,
        a_wait_ends_when_the_tenant_has_failed,
        a_wait_ends_with_the_last_verdict_when_its_time_is_over,
        one_channel_serves_all_services_and_streams,
    ]
