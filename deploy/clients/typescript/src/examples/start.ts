/**
 * Places a tenant at any replica that answers, and waits until the tenant runs. Each of the two steps may take SECONDS.
 *
 *     node start.js NAME OWNER CLASS SECONDS
 *
 * Reads ROADSTEAD_SERVER (addresses with commas between them), ROADSTEAD_CA, ROADSTEAD_CERT and ROADSTEAD_KEY.
 */

import { NotReached, Replicas, reason, wait } from "roadstead-client";
import { PlacementServiceService, PlaceTenantRequest, Verdict_Result } from "roadstead-client/v1/placement";

function variable(name: string): string {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set`);
  return value;
}

if (process.argv.length !== 6) throw new Error("usage: start NAME OWNER CLASS SECONDS");
const [name, owner, className, seconds] = process.argv.slice(2);
const timeoutMs = Number(seconds) * 1000;
const files = { ca: variable("ROADSTEAD_CA"), cert: variable("ROADSTEAD_CERT"), key: variable("ROADSTEAD_KEY") };
const replicas = new Replicas(variable("ROADSTEAD_SERVER").split(","), files);

try {
  const request = PlaceTenantRequest.create({ name, spec: { owner, class: className } });
  const placed = await replicas.call(PlacementServiceService.placeTenant, request, timeoutMs);
  console.log(`placed ${name} at revision ${placed.revision?.index}`);
  await wait(replicas, { names: [name], revision: placed.revision }, timeoutMs);
  console.log(`${name} runs`);
} catch (error) {
  if (error instanceof NotReached) console.error(`not reached (${Verdict_Result[error.result]}): ${error.message}`);
  else console.error(`call failed (${reason(error)}): ${error}`);
  process.exitCode = 1;
} finally {
  replicas.close();
}
// grpc-js does not close a connection whose TLS handshake hangs, and that connection would keep Node.js running.
process.exit();
