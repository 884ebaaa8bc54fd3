// The fleet of the tests: `roadstead dev` with six small clusters, and `roadstead ui` in front of it.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

/** A test fails if it waits longer than this. The limit only detects hangs. */
export const HUNG_AFTER_MS = 300_000;
const POLL_MS = 100;
const BINARY = resolve(process.env.ROADSTEAD_BIN ?? "target/debug/roadstead");

/** Text that a browser would run if the page treated it as markup. It is a value of the tenant `borealis-store-1`. */
export const MARKUP = "<img src=x onerror=alert(1)>";

/** The clusters with the number of their tenants. The first cluster is above its high-water mark. */
const CLUSTERS = [
  { name: "fra-1", pool: "home", provider: "own", region: "eu-central", tenants: 21 },
  { name: "fra-2", pool: "home", provider: "own", region: "eu-central", tenants: 16 },
  { name: "par-1", pool: "home", provider: "own", region: "eu-west", tenants: 12 },
  { name: "ams-1", pool: "home", provider: "own", region: "eu-west", tenants: 7 },
  { name: "aws-dub-1", pool: "aws", provider: "aws", region: "eu-west-1", tenants: 0 },
  { name: "gcp-bru-1", pool: "gcp", provider: "gcp", region: "europe-west1", tenants: 0 },
];
const OWNERS = ["acme", "borealis", "cobalt", "dunlin", "evergreen", "fathom", "granite", "harbour"];

/**
 * Waits until a check returns a value.
 * @template Value
 * @param {() => Value | Promise<Value>} check
 * @param {() => string} failure
 * @returns {Promise<NonNullable<Value>>}
 */
export async function until(check, failure) {
  for (const begun = Date.now(); Date.now() - begun < HUNG_AFTER_MS; await pause(POLL_MS)) {
    const value = await check();
    if (value) return value;
  }
  assert.fail(failure());
}

/** A command that runs until it is stopped. */
class Server {
  output = "";

  /**
   * @param {string[]} words
   * @param {NodeJS.ProcessEnv} env
   */
  constructor(words, env) {
    this.process = spawn(BINARY, words, { env, stdio: ["ignore", "pipe", "pipe"] });
    this.ended = once(this.process, "exit");
    for (const stream of [this.process.stdout, this.process.stderr]) stream.on("data", (text) => (this.output += text));
  }

  /**
   * Waits for a match in the output, and returns it. `skipped` is the number of earlier matches.
   * @param {RegExp} pattern
   */
  printed(pattern, skipped = 0) {
    const match = () => {
      assert.equal(this.process.exitCode, null, this.output);
      return this.output.match(pattern)?.[skipped];
    };
    return until(match, () => `${pattern} is not in ${this.output}`);
  }

  /** Waits for a link that `roadstead ui` prints. */
  link(skipped = 0) {
    return this.printed(/http:\S+#token=\w+(?=\n)/g, skipped);
  }

  async stop() {
    this.process.kill();
    await this.ended;
  }
}

export class Fleet {
  /** @type {Server[]} */
  servers = [];

  /** @param {string} folder */
  constructor(folder) {
    this.folder = folder;
    this.env = { PATH: process.env.PATH, ROADSTEAD_CONFIG: join(folder, "config.yaml"), ROADSTEAD_TIMEOUT: `${HUNG_AFTER_MS}ms` };
  }

  static async create() {
    return new Fleet(await mkdtemp(join(tmpdir(), "roadstead-ui-")));
  }

  /**
   * Starts a service, which has no clusters at first.
   * @param {string[]} flags Of `roadstead dev`.
   */
  async start(...flags) {
    const dev = this.serve("dev", "--data", this.folder, "--replicas", "1", "--clusters", "0", ...flags);
    await dev.printed(/Ctrl-C stops/g);
    return dev;
  }

  /** Adds classes, clusters and tenants. The clusters open one after the other, so that each gets its own number of tenants. */
  async fill() {
    await writeFile(join(this.folder, "settings.yaml"), "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}}");
    await this.apply([
      this.policy(100),
      ...["1.0.0", "1.1.0"].flatMap((version) => [application("store", version, 8, 24), application("ledger", version, 12, 96)]),
      ...CLUSTERS.map(({ name, pool, provider, region }) =>
        documentOf("Cluster", name, { pool, provider, region, residency: "eu", tenantCap: 24, highWater: 18, cordoned: true }),
      ),
    ]);
    const allHaveReported = async () =>
      (await this.run("get", "clusters", "-o", "json")).match(/"readyNodes"/g)?.length === CLUSTERS.length;
    await until(allHaveReported, () => "an agent has not reported");
    let placed = 0;
    for (const { name, tenants } of CLUSTERS) {
      await this.run("uncordon", name);
      if (tenants > 0)
        await this.apply(
          Array.from({ length: tenants }, () => tenant(placed++)),
          "--wait",
        );
    }
    await this.apply([documentOf("Tenant", "zermatt-store", { owner: "zermatt", class: "store@1.0.0", constraints: { residency: "ch" } })]);
  }

  /**
   * A policy under which a busy machine changes nothing.
   * @param {number} movesAtOnce
   */
  policy(movesAtOnce) {
    const moves = { atOnce: { fleet: movesAtOnce }, maxStop: "1h" };
    return documentOf("Policy", "default", { silentAfter: "1h", moves, plans: { bar: { perStopSecond: 0 } } });
  }

  /**
   * @param {object[]} documents
   * @param {string[]} flags
   */
  async apply(documents, ...flags) {
    const file = join(this.folder, "documents.yaml");
    await writeFile(file, documents.map((one) => JSON.stringify(one)).join("\n---\n"));
    await this.run("apply", "-f", file, ...flags);
  }

  /** @param {string[]} words */
  async run(...words) {
    return (await promisify(execFile)(BINARY, words, { env: this.env })).stdout;
  }

  /**
   * An object as the command line shows it.
   * @param {string} kind
   * @param {string} name
   */
  async get(kind, name) {
    return JSON.parse(await this.run("get", kind, name, "-o", "json"));
  }

  /** @param {string[]} words */
  serve(...words) {
    const server = new Server(words, this.env);
    this.servers.unshift(server);
    return server;
  }

  /**
   * Starts `roadstead ui` with a new certificate.
   * @param {string} role
   * @param {string} name
   * @param {string[]} flags Of `roadstead pki issue`.
   */
  async uiAs(role, name, ...flags) {
    const pki = join(this.folder, "pki");
    await this.run("pki", "issue", role, name, "--dir", pki, ...flags);
    return this.serve("ui", "--cert", join(pki, `${role}-${name}.crt`), "--key", join(pki, `${role}-${name}.key`));
  }

  async stop() {
    for (const server of this.servers) await server.stop();
    await rm(this.folder, { recursive: true, force: true });
  }
}

/**
 * @param {string} kind
 * @param {string} name
 * @param {object} spec
 */
export const documentOf = (kind, name, spec) => ({ apiVersion: "roadstead.dev/v1", kind, metadata: { name }, spec });

/**
 * A class whose only process sleeps.
 * @param {string} name
 * @param {string} version
 * @param {number} cpu
 * @param {number} memoryGib
 */
export function application(name, version, cpu, memoryGib) {
  return documentOf("Class", name, {
    version,
    values: { properties: { banner: { type: "string" } } },
    requests: { cpu, memory: `${memoryGib}Gi`, pods: 18, largestPod: { cpu: 2, memory: "8Gi" } },
    volumes: [{ name: "data", size: `${memoryGib * 8}Gi`, storage: "fast" }],
    manifests: ["settings.yaml"],
    retain: "7d",
    local: { web: { run: ["sleep", "1000000"] } },
  });
}

/**
 * Each owner has one ledger and several stores.
 * @param {number} number
 */
function tenant(number) {
  const [owner, turn] = [OWNERS[number % OWNERS.length], Math.floor(number / OWNERS.length)];
  if (turn === 2) return documentOf("Tenant", `${owner}-ledger`, { owner, class: "ledger@1.0.0" });
  return documentOf("Tenant", `${owner}-store-${turn + 1}`, {
    owner,
    class: "store@1.0.0",
    values: number === 1 ? { banner: MARKUP } : {},
  });
}
