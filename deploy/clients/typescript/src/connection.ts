/** Connects to one replica. */

import { readFileSync } from "node:fs";

import { type ChannelCredentials, type ClientOptions, credentials } from "@grpc/grpc-js";

/** The name in every replica's certificate, whatever its address is. */
export const REPLICA_NAME = "replica.roadstead";

/** The PEM files of a caller. */
export interface Files {
  /** The trusted authorities. */
  ca: string;
  /** The caller's certificate. */
  cert: string;
  /** The key of the certificate. */
  key: string;
}

/** Returns a client of a service, such as `PlacementServiceClient`, with mutual TLS to the replica at `address` (HOST:PORT). */
export function connect<Client>(
  service: new (address: string, credentials: ChannelCredentials, options?: ClientOptions) => Client,
  address: string,
  files: Files,
  options: ClientOptions = {},
): Client {
  const tls = credentials.createSsl(readFileSync(files.ca), readFileSync(files.key), readFileSync(files.cert));
  return new service(address, tls, { "grpc.ssl_target_name_override": REPLICA_NAME, ...options });
}
