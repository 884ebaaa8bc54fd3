// What the page offers to a client. The service checks the role again in every call.

import { identity, mayOperate, seesFleet } from "./api.js";

/** The sections whose methods a client may call. The service limits the answers to the client's owners. */
const CLIENT_SECTIONS = ["tenants", "classes", "usage"];

/** @param {string} section */
export const seesSection = (section) => seesFleet() || CLIENT_SECTIONS.includes(section);

/** Whether the role may stop, delete, back up and restore the tenants that it sees, and read their logs. */
export const mayManageTenants = () => mayOperate() || identity.role === "client";
