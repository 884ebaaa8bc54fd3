// Why a tenant is in its cluster, or why it waits for one.

/** @import * as T from "../types.js" */
import { present } from "../api.js";
import { capitalised, count, label, percent } from "../format.js";
import { card, facts, link } from "../parts.js";
import { table } from "../table.js";
import { clusterOf } from "./tenants.js";

/** A full cluster has this value in the score term `share`. */
const FULL_SHARE = 62_500;

/** @param {T.ExplainTenantResponse} explained */
export const placementCard = (explained) => card(explained.tenant?.status?.binding ? "Why it is here" : "Why it waits", reasons(explained));

/** @param {T.ExplainTenantResponse} explained */
function reasons({ keptReason, now }) {
  const { wouldBind, candidates, candidateCount, refusals, summary } = present(now);
  const today = wouldBind
    ? ["A new tenant like this one would go to ", clusterOf(wouldBind), `; it fits in ${count(candidateCount, "cluster")}.`]
    : summary;
  const fitting = table(
    [
      { title: "Rank", cell: ({ rank }) => rank },
      { title: "Cluster that fits", cell: ({ cluster }) => link("clusters", cluster) },
      { title: "Compared by", look: "text", cell: ({ terms, warnings }) => [...terms.flatMap(termInWords), ...warnings].join(", ") },
    ],
    candidates,
    ({ cluster }) => cluster,
  );
  const refusing = table(
    [
      { title: "Refused by", cell: (refusal) => count(refusal.count, "cluster") },
      { title: "Cause", cell: ({ cause }) => label(cause, "") },
      { title: "Closest cluster", look: "text", cell: ({ message }) => message },
    ],
    refusals,
    ({ cause }) => cause,
  );
  return [
    facts([
      ["Decision", capitalised(keptReason)],
      ["Today", today !== keptReason && today],
    ]),
    candidates.length > 0 && fitting,
    refusals.length > 0 && refusing,
  ];
}

/**
 * Describes a term of a cluster's score, unless the term has its normal value.
 * @param {T.ScoreTerm} term
 */
function termInWords({ name, value }) {
  const size = Math.abs(value);
  switch (name) {
    case "pool":
      return [`pool rank ${size + 1}`];
    case "share":
      return [`${percent(size / FULL_SHARE)} full`];
    case "node":
      return value === 0 ? ["no node has room now"] : [];
    case "taints":
      return value === 0 ? [] : [`${count(size, "taint")} not tolerated`];
    default:
      return value === 0 ? [] : [`${name} ${value}`];
  }
}
