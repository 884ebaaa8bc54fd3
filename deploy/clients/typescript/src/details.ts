/** Reads the details of an error, which are a `google.rpc.Status` in its trailers. */

import { BinaryReader } from "@bufbuild/protobuf/wire";
import type { ServiceError } from "@grpc/grpc-js";

import { Duration } from "./generated/google/protobuf/duration.js";

/** Returns the reason of an error, such as `QUOTA_EXCEEDED`. It is empty if no replica has answered. */
export function reason(error: unknown): string {
  return text(firstField(error, "google.rpc.ErrorInfo"));
}

/** Returns how long the service has asked the caller to wait before a retry, if it has. */
export function retryDelayMs(error: unknown): number | undefined {
  const delay = firstField(error, "google.rpc.RetryInfo");
  return delay && milliseconds(Duration.decode(delay));
}

export function milliseconds(duration: Duration): number {
  return Number(duration.seconds) * 1000 + duration.nanos / 1e6;
}

/** Returns field 1 of the error's detail of this type. */
function firstField(error: unknown, type: string): Uint8Array | undefined {
  const [status] = (error as Partial<ServiceError> | undefined)?.metadata?.get("grpc-status-details-bin") ?? [];
  if (!(status instanceof Uint8Array)) return undefined;
  // Field 3 of a status has the details. Each is an `Any`, with the URL of its type in field 1 and its value in field 2.
  const detail = fields(status, 3).find((any) => text(fields(any, 1)[0]).endsWith(`/${type}`));
  return detail && fields(detail, 2).flatMap((value) => fields(value, 1))[0];
}

/** Returns all values of a field that holds texts, bytes or messages. */
function fields(message: Uint8Array, wanted: number): Uint8Array[] {
  const reader = new BinaryReader(message);
  const values = [];
  while (reader.pos < reader.len) {
    const [number, wireType] = reader.tag();
    if (number === wanted) values.push(reader.bytes());
    else reader.skip(wireType);
  }
  return values;
}

function text(bytes: Uint8Array | undefined): string {
  return new TextDecoder().decode(bytes);
}
