// The pods of one tenant, and the end of their logs. The tenant's agent answers both.

/** @import * as T from "../types.js" */
import { hasStatus, instances } from "../api.js";
import { h } from "../dom.js";
import { NONE } from "../format.js";
import { forgetReads, inBackground, untilChanged } from "../pace.js";
import { badge, card, empty, notice, whenRead } from "../parts.js";
import { mayManageTenants } from "../roles.js";
import { addressWith, refresh } from "../route.js";
import { choiceFilter, pagedTable } from "../table.js";

const TITLE = "Pods and logs";
/** How long logs are shown before they are read again. Each read costs the cluster's API server one request for each container. */
const LOGS_LIFE_MS = 30_000;
/** The last lines of each container, if all containers are shown, and if one is chosen. */
const TAIL = { all: 10, one: 300 };
/** The control sequences of terminals, such as colour codes. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: each sequence begins with the character ESC.
const ANSI_CODES = /\x1b\[[0-?]*[ -/]*[@-~]/g;

/**
 * @param {T.Tenant} tenant
 * @param {T.Sparse<T.GetLogsRequest>} request
 */
const readLogs = (tenant, request) =>
  inBackground(JSON.stringify([tenant.uid, request]), untilChanged(tenant, LOGS_LIFE_MS), () =>
    instances.GetLogs({ name: tenant.name, ...request }),
  );

/**
 * A client may read logs only if the tenant's class allows it.
 * @param {T.Tenant} tenant
 */
export const mayReadLogs = (tenant) => mayManageTenants() && !hasStatus(readLogs(tenant, { tail: TAIL.all }).error, 403);

/**
 * @param {T.Tenant} tenant
 * @param {URLSearchParams} query
 */
export function logCard(tenant, query) {
  if (!mayManageTenants()) return card(TITLE, empty("Your role may not read pods and logs"));
  const [pod, container, previous] = [query.get("pod") ?? "", query.get("container") ?? "", !!query.get("previous")];
  const all = readLogs(tenant, { tail: TAIL.all });
  const content = whenRead(all, ({ containers }) => {
    if (containers.length === 0) return empty("No pod runs");
    const shown = container || previous ? readLogs(tenant, { pod, container, previous, tail: container ? TAIL.one : TAIL.all }) : all;
    return [
      h("div.pods", podTable(containers, pod, container)),
      whenRead(shown, (answer) => log(answer, !container && containers.length > 1)),
    ];
  });
  const run = choiceFilter("previous", "Run", [
    ["", "Present run"],
    ["true", "Before the last restart"],
  ]);
  const again = () => {
    forgetReads();
    refresh();
  };
  const controls = [!!all.answer && run, h("button", { type: "button", "data-key": "again", onclick: again }, "Read again")];
  return card(TITLE, content, !hasStatus(all.error, 403) && controls);
}

/** Moves the focus to the card of `logCard`. */
export function showLogs() {
  const found = document.querySelector(`section[aria-label="${TITLE}"]`);
  found?.scrollIntoView();
  found?.querySelector("button")?.focus();
}

/**
 * @param {T.LogSource[]} containers
 * @param {string} chosenPod
 * @param {string} chosenContainer
 */
function podTable(containers, chosenPod, chosenContainer) {
  const choice = (/** @type {T.LogSource} */ { pod, container }) =>
    pod === chosenPod && container === chosenContainer
      ? h("a", { href: addressWith({ pod: "", container: "" }) }, "Show all containers")
      : h("a", { href: addressWith({ pod, container }) }, "Show more lines");
  return pagedTable(
    [
      { title: "Container", cell: ({ pod, container }) => [container, h("p.quiet", pod)] },
      { title: "State", cell: containerState },
      { title: "Log", look: "actions", cell: choice },
    ],
    containers,
    ({ pod, container }) => `${pod}/${container}`,
    "pods",
  );
}

/**
 * A process of `roadstead dev` has no pod, and its state is unknown.
 * @param {T.LogSource} source
 */
function containerState({ pod, waitsFor, ended }) {
  if (waitsFor) return badge(waitsFor, "warn");
  if (ended) return badge("Ended", "quiet");
  return pod ? badge("Started", "good") : NONE;
}

/**
 * @param {T.GetLogsResponse} answer
 * @param {boolean} namesSources
 */
function log({ lines, errors, more }, namesSources) {
  const sources = Map.groupBy(lines, ({ pod, container }) => [pod, container].filter(Boolean).join("/"));
  const line = (/** @type {T.LogLine} */ { time, text }) => [
    !!time && h("span.quiet", `${new Date(time).toLocaleString()} `),
    text.replace(ANSI_CODES, ""),
    "\n",
  ];
  const text = [...sources].map(([source, own]) => [namesSources && h("strong", source, "\n"), own.map(line)]);
  return [
    errors.map((error) => notice("warn", error)),
    more && notice("warn", "The logs are too large, so their last lines are missing here. `roadstead logs` prints them all."),
    lines.length > 0 ? h("div.log", { tabindex: 0, role: "group", "aria-label": "Log" }, h("pre", text)) : empty("The log is empty"),
  ];
}
