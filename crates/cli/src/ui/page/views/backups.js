// The backups of the whole fleet: the tenants at risk, and the stores.

/** @import * as T from "../types.js" */
import { backups, placement } from "../api.js";
import { h } from "../dom.js";
import { duration, NONE, number } from "../format.js";
import { SCAN_PAUSE_MS, slowPace } from "../pace.js";
import { badge, card, empty, heading, link, links, tiles, time } from "../parts.js";
import { address } from "../route.js";
import { PAGE_SIZE, pagedTable } from "../table.js";
import { troubleTable } from "./tenants.js";

/** @type {T.View} */
export async function backupsView() {
  // A failed or late backup is a warning. The API cannot tell it from other warnings.
  const [answer, warned] = await Promise.all([
    backups.ListBackupStores({}),
    placement.ListTenants({ filter: "trouble = Warning", pageSize: PAGE_SIZE }),
  ]);
  const { stores, withoutBackup, withLiveBackup, oldestTenant, oldestAge } = answer;
  const examples = (/** @type {T.CountedTenants | undefined} */ counted, /** @type {string} */ risk) =>
    !!counted?.count && [`${risk}: `, links("tenants", counted.first, counted.count)];
  const more = !!warned.nextPageToken && h("a", { href: address("tenants", "", { trouble: "Warning" }) }, "List them all");
  return [
    heading("Backups", { text: "To back a tenant up or to restore it, open its page.", actions: slowPace(SCAN_PAUSE_MS) }),
    tiles([
      ["Tenants with volumes and no backup", number(withoutBackup?.count ?? 0), examples(withoutBackup, "A lost cluster takes their data")],
      [
        "Tenants with a Live newest backup",
        number(withLiveBackup?.count ?? 0),
        examples(withLiveBackup, "Their databases may be unusable"),
      ],
      ["Longest time since a backup", oldestTenant ? duration(oldestAge) : NONE, !!oldestTenant && link("tenants", oldestTenant)],
    ]),
    card(
      "Tenants with a warning",
      warned.tenants.length > 0 ? troubleTable(warned.tenants) : empty("No tenant has a warning", "Failed and late backups appear here."),
      more,
    ),
    card("Stores", stores.length > 0 ? storeTable(stores) : empty("There are no stores", "Apply a document of the kind `BackupStore`.")),
  ];
}

/** @param {T.BackupStore[]} stores */
function storeTable(stores) {
  return pagedTable(
    [
      { title: "Store", cell: ({ name }) => h("strong", name) },
      { title: "Location", look: "text", cell: ({ spec }) => spec?.location },
      { title: "Residency", cell: ({ spec }) => spec?.residency || NONE },
      { title: "Credentials", look: "text", cell: credentials },
    ],
    stores,
    ({ name }) => name,
  );
}

/** @param {T.BackupStore} store */
function credentials({ name, spec, status }) {
  if (status?.needsCredentials) return [badge("Missing", "bad"), " ", h("code", `roadstead secret set store/${name}`)];
  if (!status?.credentialKeys.length) return spec?.credentials ? `in the Secret ${spec.credentials}` : NONE;
  const lacking = status.clustersWithout;
  return ["given ", time(status.credentialsTime), lacking.length > 0 && h("p", "Not yet in ", links("clusters", lacking, lacking.length))];
}
