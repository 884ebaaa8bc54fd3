// What surrounds the views: the list of sections, the choice of colours, and the page for a browser without a session.

/** @import * as T from "./types.js" */
import { identity, logIn, loginAddress, logOut, requestLink } from "./api.js";
import { h, show, svg } from "./dom.js";
import { notice, problem, prose } from "./parts.js";
import { seesSection } from "./roles.js";
import { address } from "./route.js";
import { searchBox } from "./search.js";
import { backupsView } from "./views/backups.js";
import { capacityView } from "./views/capacity.js";
import { classesView } from "./views/classes.js";
import { clusterView } from "./views/cluster.js";
import { clustersView } from "./views/clusters.js";
import { migrationsView } from "./views/migrations.js";
import { overviewView } from "./views/overview.js";
import { planView } from "./views/plan.js";
import { plansView } from "./views/plans.js";
import { rolloutsView, rolloutView } from "./views/rollouts.js";
import { tenantView } from "./views/tenant.js";
import { tenantsView } from "./views/tenants.js";
import { usageView } from "./views/usage.js";

/** Name of the chosen colours in `localStorage`. */
const THEME = "roadstead-theme";

/**
 * `all` shows a section, and `one` shows one of its objects. `icon` is an SVG path in a square of 16.
 * @type {{name: string, title: string, icon: string, all: T.View, one?: T.View}[]}
 */
export const SECTIONS = [
  { name: "", title: "Overview", icon: "M2 2h5v7H2zM10 2h4v4h-4zM2 12h5v2H2zM10 9h4v5h-4z", all: overviewView },
  { name: "clusters", title: "Clusters", icon: "M2 2.5h12v4H2zM2 9.5h12v4H2zM4.5 4.5h.1M4.5 11.5h.1", all: clustersView, one: clusterView },
  { name: "tenants", title: "Tenants", icon: "M8 1.5l6 3v7l-6 3-6-3v-7zM2 4.5l6 3 6-3M8 7.5v7", all: tenantsView, one: tenantView },
  { name: "classes", title: "Classes", icon: "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3", all: classesView },
  { name: "migrations", title: "Migrations", icon: "M2 5h11M10.5 2l3 3-3 3M14 11H3M5.5 8l-3 3 3 3", all: migrationsView },
  { name: "plans", title: "Plans", icon: "M2 4l1.5 1.5L6 3M2 11l1.5 1.5L6 10M9 4.5h5M9 11.5h5", all: plansView, one: planView },
  { name: "rollouts", title: "Roll-outs", icon: "M2 14v-4h4V6h4V2h4v12z", all: rolloutsView, one: rolloutView },
  { name: "capacity", title: "Capacity", icon: "M2 2v12h12M5 10l3-3 2 2 4-5", all: capacityView },
  { name: "backups", title: "Backups", icon: "M2 3h12v3H2zM3 6v7h10V6M6.5 9h3", all: backupsView },
  { name: "usage", title: "Usage", icon: "M8 2a6 6 0 100 12A6 6 0 008 2zM8 5v3l2 2", all: usageView },
];

const brand = () => h("div.brand", h("img", { src: "icon.svg", alt: "" }), "Roadstead");

/**
 * @param {T.Route} route
 * @param {HTMLElement} main
 */
export function frame(route, main) {
  const links = SECTIONS.filter(({ name }) => seesSection(name)).map(({ name, title, icon }) => {
    const picture = svg("svg", { viewBox: "0 0 16 16", "aria-hidden": "true" }, svg("path", { d: icon }));
    return h("a", { href: address(name), "aria-current": name === route.section && "page" }, picture, title);
  });
  const servers = identity.servers.join(", ");
  const footer = h(
    "footer",
    h("p", { title: identity.name }, `${identity.role} · `, h("strong", identity.name)),
    loginAddress ? signOutButton() : h("p.quiet", { title: servers }, servers),
    themeChoice(),
  );
  const skip = h("button.skip", { type: "button", onclick: () => main.focus() }, "Skip to the content");
  return h("div.frame", skip, h("aside", brand(), searchBox(), h("nav", { "aria-label": "Sections" }, links), footer), main);
}

/** Applies the colours that the user chose earlier. Without a choice, the page follows the system. */
export function restoreTheme() {
  document.documentElement.style.colorScheme = localStorage.getItem(THEME) ?? "";
}

function signOutButton() {
  const outcome = h("div");
  const onclick = () => logOut().catch((/** @type {unknown} */ error) => show(outcome, [problem(error), "You are still signed in."]));
  return h("div", h("button", { type: "button", onclick }, "Sign out"), outcome);
}

function themeChoice() {
  const choices = Object.entries({ "": "System colours", light: "Light", dark: "Dark" });
  const options = choices.map(([value, text]) => h("option", { value, selected: value === localStorage.getItem(THEME) }, text));
  /** @type {T.Handler} */
  const onchange = (event) => {
    localStorage.setItem(THEME, /** @type {HTMLSelectElement} */ (event.target).value);
    restoreTheme();
  };
  return h("select", { "aria-label": "Colours", onchange }, options);
}

/** @param {unknown} error Why the browser could not sign in, if it tried. */
export function signInPage(error) {
  const outcome = h("div", { "aria-live": "polite" }, error !== undefined && problem(error));
  if (loginAddress) {
    const button = h("button.primary", { type: "button", onclick: logIn }, "Sign in");
    return h("main.sign-in", h("div.card", brand(), h("h1", "Sign in with your company's account"), outcome, button));
  }
  const printed = () => notice("good", "The last link in the terminal is valid now. Open it in this browser.");
  const onclick = async () => show(outcome, await requestLink().then(printed, problem));
  const text = prose("Open the link that `roadstead ui` printed in your terminal. Each link works once.");
  const button = h("button.primary", { type: "button", onclick }, "Print a new link in the terminal");
  return h("main.sign-in", h("div.card", brand(), h("h1", "Sign in with a link"), h("p.quiet", text), outcome, button));
}
