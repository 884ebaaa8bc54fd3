/** Client for Roadstead's placement service. The messages and stubs are in `roadstead-client/v1/FILE`, as in `v1/placement`. */

export { connect, type Files, REPLICA_NAME } from "./connection.js";
export { reason } from "./details.js";
export { Replicas, requestId } from "./replicas.js";
export { NotReached, wait } from "./wait.js";
