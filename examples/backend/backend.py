"""Runs a customer's whole life with a generated client: python3 backend.py NAME OWNER. Reads ROADSTEAD_PORTAL and ROADSTEAD_TOKEN.

The package `portal` must be beside this file, or in PYTHONPATH:

    pip install openapi-python-client
    openapi-python-client generate --url "$ROADSTEAD_PORTAL/openapi.json" --meta none --output-path portal
"""

import os
import sys
import time
import uuid

import httpx
from portal import AuthenticatedClient, models
from portal.api.backup import create_backup, restore_tenant
from portal.api.instance import get_addresses, get_outputs
from portal.api.placement import get_tenant, place_tenant, release_tenant, update_tenant, wait_tenants
from portal.api.usage import get_usage

name, owner = sys.argv[1:]
client = AuthenticatedClient(os.environ["ROADSTEAD_PORTAL"], os.environ["ROADSTEAD_TOKEN"], timeout=httpx.Timeout(330))
Goal = models.WaitTenantsRequestGoal


def call(method, body):
    """Returns the answer. Repeats the same body while the portal asks for that."""
    for _ in range(6):
        response = method.sync_detailed(client=client, body=body)
        if response.status_code == 200:
            return response.parsed
        if "Retry-After" not in response.headers:
            break
        time.sleep(int(response.headers["Retry-After"]))
    sys.exit(response.content.decode())


def change(method, body, goal=Goal.GOAL_UNSPECIFIED):
    """Makes a change, and waits until it is carried out. With its request id, a retry has no second effect."""
    body.request_id = str(uuid.uuid4())
    answer = call(method, body)
    revision = answer.tenant.revision if method is update_tenant else answer.revision
    waited = call(wait_tenants, models.WaitTenantsRequest(names=[name], revision=revision, goal=goal, timeout="300s"))
    if waited.result != models.VerdictResult.RESULT_REACHED:
        sys.exit(f"{waited.result}: {waited.verdicts[0].message}")


def update(**fields):
    change(update_tenant, models.UpdateTenantRequest(name=name, spec=models.TenantSpec.from_dict(fields), update_mask=",".join(fields)))


def visit(method="GET", note=None):
    """What the customer sees and does. Not every system resolves NAME.localhost."""
    headers = {"Host": url.netloc.decode(), "Password": password}
    return httpx.request(method, url.copy_with(host="127.0.0.1"), content=note, headers=headers).raise_for_status().text.strip()


spec = models.TenantSpec.from_dict({"owner": owner, "class": "notes", "labels": {"plan": "trial"}})
change(place_tenant, models.PlaceTenantRequest(name=name, spec=spec))
url = httpx.URL(call(get_addresses, models.GetAddressesRequest(name=name)).urls[0])
password = call(get_outputs, models.GetOutputsRequest(name=name)).outputs["password"]
print("signed up:", url, "with the password", password)
print("wrote:    ", visit("PUT", "buy milk"))

update(values={"title": "Shopping"})
print("changed:  ", visit())

update(desired="DESIRED_HIBERNATED")
print("suspended:", call(get_tenant, models.GetTenantRequest(name=name)).tenant.status.state)
update(desired="DESIRED_RUNNING")
print("resumed:  ", visit())

change(create_backup, models.CreateBackupRequest(tenant=name), Goal.GOAL_BACKED_UP)
print("backed up, then wrote:", visit("PUT", "a mistake"))
change(restore_tenant, models.RestoreTenantRequest(tenant=name))
print("restored: ", visit())

change(release_tenant, models.ReleaseTenantRequest(name=name, purge=True), Goal.GOAL_DELETED)
print("deleted")
usage = call(get_usage, models.GetUsageRequest(owner=owner))
for row in usage.rows:
    print(f"usage in {usage.month}: {row.tenant} was awake for {round(row.awake_hours * 3600)} s")
