// The versions of all classes. A client gets only their names.

/** @import * as T from "../types.js" */
/** @import { Column } from "../table.js" */
import { fleet, seesFleet } from "../api.js";
import { h } from "../dom.js";
import { cpuAndMemory } from "../fill.js";
import { bytes, duration, NONE, number, sum } from "../format.js";
import { badge, empty, heading } from "../parts.js";
import { address } from "../route.js";
import { pagedTable, searchFilter } from "../table.js";

/** @type {Column<T.Class>[]} */
const FLEET_COLUMNS = [
  { title: "Requests", cell: ({ requests }) => cpuAndMemory(requests?.total) },
  { title: "Volumes", cell: ({ volumes }) => volumes.map(({ name, sizeBytes }) => `${name} ${bytes(sizeBytes)}`).join(", ") || NONE },
  { title: "Backups", cell: ({ backup }) => (backup ? `every ${duration(backup.every)} to ${backup.store}` : NONE) },
  { title: "Spares ready", look: "number", cell: spares },
];

/** @type {T.View} */
export async function classesView({ query }) {
  const { classes, currentVersions } = await fleet.ListClasses({});
  const search = query.get("q")?.toLowerCase() ?? "";
  const id = (/** @type {T.Class} */ { name, version }) => `${name}@${version}`;
  const shown = classes.filter((one) => id(one).toLowerCase().includes(search));
  /** @type {Column<T.Class>[]} */
  const columns = [
    {
      title: "Class",
      cell: (one) => [h("strong", id(one)), " ", currentVersions[one.name] === one.version && badge("Current", "good")],
    },
    { title: "Tenants", cell: tenantsLink, order: seesFleet() ? (a, b) => b.tenants - a.tenants : undefined },
    ...(seesFleet() ? FLEET_COLUMNS : []),
  ];
  const none = classes.length > 0 ? empty("No class matches") : empty("There are no classes", "`roadstead apply -f FILE` adds one.");
  return [
    heading("Classes", { text: "A class is the template of a tenant. A new tenant gets the current version, unless it names another." }),
    h("div.filters", searchFilter("q", "Name or version")),
    h("div.card", shown.length > 0 ? pagedTable(columns, shown, id) : none),
  ];
}

/** @param {T.Class} one */
const tenantsLink = ({ name, version, tenants }) =>
  h("a", { href: address("tenants", "", { class: `${name}@${version}` }) }, seesFleet() ? number(tenants) : "List them");

/** @param {T.Class} one */
function spares({ stocks }) {
  if (stocks.length === 0) return NONE;
  return `${number(sum(stocks.map(({ ready }) => ready)))} of ${number(sum(stocks.map(({ wanted }) => wanted)))}`;
}
