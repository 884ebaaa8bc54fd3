// The services for backups, logs and usage.

/** @import * as T from "./types.js" */
import { admin } from "./api.js";

/**
 * Calls another service with the session of `admin`. The name of a method is the last part of its path.
 * @template Service
 * @param {string} name
 * @returns {T.Calls<Service>}
 */
const service = (name) => new Proxy(Object.create(null), { get: (_, method) => Reflect.get(admin, `../${name}/${String(method)}`) });

/** @type {T.Calls<T.BackupService>} */
export const backups = service("BackupService");
/** @type {T.Calls<T.InstanceService>} */
export const instances = service("InstanceService");
/** @type {T.Calls<T.UsageService>} */
export const usage = service("UsageService");
