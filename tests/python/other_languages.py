"""Tests of the client packages for Go and TypeScript. Each test installs a package and runs its example. They need the fleet of claims.py."""

import os
import shutil
import subprocess
from pathlib import Path

from roadstead.v1 import placement_pb2, placement_pb2_grpc

ANSWER_WITHIN_S = 180
# The flags of xtask, so that Go does not compile gRPC again.
GO_FLAGS = ["-trimpath", "-buildvcs=false", "-gcflags", "all=-N -l -dwarf=false"]


def run(command: list, folder: Path, **variables) -> str:
    done = subprocess.run(command, cwd=folder, env=os.environ | variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def check_example(replica, command: list, folder: Path, name: str) -> None:
    """Runs an example program, and compares its output with the tenant in the service."""
    output = run(
        [*command, name, "acme-gmbh", "shop", "1.0.0"],
        folder,
        ROADSTEAD_SERVER=replica.address,
        ROADSTEAD_CA=replica.pki / "ca-bundle.crt",
        ROADSTEAD_CERT=replica.pki / "client-test.crt",
        ROADSTEAD_KEY=replica.pki / "client-test.key",
    )
    with replica.channel("client-test") as channel:
        read = placement_pb2_grpc.PlacementServiceStub(channel).GetTenant(
            placement_pb2.GetTenantRequest(name=name), timeout=ANSWER_WITHIN_S
        )
    cluster = read.tenant.status.binding.cluster
    assert cluster, read
    assert output.splitlines() == [f"placed {name} on {cluster}", f"watched {name} on {cluster}"], output


def claims(packages: Path, folder: Path) -> list:
    """The tests. They install the packages below `folder`."""

    def the_go_client_places_and_watches_a_tenant(replica) -> None:
        (archive,) = packages.glob("roadstead-client-go-*.tar.gz")
        project = folder / "go"
        project.mkdir()
        run(["tar", "--extract", "--strip-components=1", "--file", archive], project)
        run(["go", "build", *GO_FLAGS, "-o", ".", "./examples/..."], project, CGO_ENABLED="0")
        check_example(replica, [project / "place"], project, "from-go")

    def the_typescript_client_places_and_watches_a_tenant(replica) -> None:
        (archive,) = packages.glob("roadstead-client-*.tgz")
        project = folder / "typescript"
        project.mkdir()
        (project / "package.json").write_text('{"type": "module"}')
        run(["npm", "install", "--prefer-offline", "--no-audit", "--no-fund", "--ignore-scripts", archive], project)
        for example in ("place.js", "start.js"):
            shutil.copy(project / "node_modules/roadstead-client/dist/examples" / example, project)
        check_example(replica, ["node", "place.js"], project, "from-typescript")

    return [the_go_client_places_and_watches_a_tenant, the_typescript_client_places_and_watches_a_tenant]
