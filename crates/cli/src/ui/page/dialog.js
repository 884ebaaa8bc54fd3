// Carries out changes: asks for options or a confirmation, shows a dry run, and reports the result.

/** @import * as T from "./types.js" */
import { Problem, placement, present } from "./api.js";
import { h, show } from "./dom.js";
import { notice, problem, prose } from "./parts.js";
import { refresh } from "./route.js";

/** How long the message about a successful change stays. */
const TOAST_MS = 6000;
/** A dry run begins after this pause in typing, so that not every key causes a call. */
const TYPING_PAUSE_MS = 300;

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {string} text What the change does.
 * @property {string} [warning] Shown below the text.
 * @property {string} verb Text of the button.
 * @property {(values: T.Values) => Promise<string>} run Makes the change, and returns the message about its success.
 * @property {boolean} [isDangerous] The button is red, and Enter alone does not press it.
 * @property {(values: T.Values) => T.Content} [fields] Called again after every change of a value.
 * @property {(values: T.Values) => Promise<T.Content>} [preview] Shows a dry run. `run` gets only values whose dry run has succeeded and is shown.
 */

/**
 * Makes a change that needs no confirmation.
 * @param {() => Promise<unknown>} change
 * @param {string} done The message about its success.
 */
export async function perform(change, done) {
  try {
    await change();
    succeed(done);
  } catch (error) {
    const dialog = open("The change failed");
    dialog.append(h("form", problem(error), h("footer", h("button", { type: "button", onclick: () => dialog.close() }, "Close"))));
    dialog.showModal();
  }
}

/**
 * The service finds a move or a roll-out by the name of its tenant or class. So a change must fail if that is no longer the shown one.
 * @param {string} noun
 * @param {T.Revision | undefined} shown
 * @param {{id?: T.Revision} | undefined} now
 */
export function checkSame(noun, shown, now) {
  if (shown?.index !== now?.id?.index || shown?.incarnation !== now?.id?.incarnation)
    throw new Problem(409, `another ${noun} has replaced this one`, ["close this dialog, and read the page again"]);
}

/**
 * Makes a change fail if the dialog has described another tenant with this name, or another class. Returns the present revision.
 * @param {T.Tenant} tenant
 */
export async function sameTenant({ name, uid, spec }) {
  const now = present((await placement.ExplainTenant({ name })).tenant);
  if (now.uid !== uid)
    throw new Problem(409, `the name ${name} now belongs to another tenant, of ${now.spec?.owner}`, ["close this dialog"]);
  if (now.spec?.class !== spec?.class || now.spec?.version !== spec?.version)
    throw new Problem(409, `the class of ${name} has changed`, ["close this dialog, and open it again"]);
  return now.revision;
}

/**
 * Opens a dialog. It stays open if the change fails, and shows why.
 * @param {Question} question
 */
export function ask({ title, text, warning, verb, run, isDangerous = false, fields, preview }) {
  const dialog = open(title);
  const [inputs, outcome, failure] = [h("div.fields"), h("div", { "aria-live": "polite" }), h("div")];
  const submit = h(`button.${isDangerous ? "danger.filled" : "primary"}`, { type: "submit" }, verb);
  const cancel = h("button", { type: "button", autofocus: isDangerous && !fields, onclick: () => dialog.close() }, "Cancel");
  const intro = [h("p", prose(text)), !!warning && notice("warn", warning)];
  const form = /** @type {HTMLFormElement} */ (h("form", intro, inputs, outcome, failure, h("footer", cancel, submit)));
  const values = () => Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value).trim()]));
  let [latestPreview, hasPreviewFailed] = [0, false];

  /** @param {Event} [edit] */
  async function update(edit) {
    show(inputs, fields?.(values()));
    show(failure, false);
    // No dry run depends on the field of `typedName`.
    if (!preview || Reflect.get(edit?.target ?? {}, "name") === "typed") return;
    const own = ++latestPreview;
    // A disabled button also keeps Enter from submitting the form.
    submit.toggleAttribute("disabled", true);
    outcome.setAttribute("aria-busy", "true");
    if (edit instanceof InputEvent) await new Promise((resolve) => setTimeout(resolve, TYPING_PAUSE_MS));
    if (own !== latestPreview) return;
    const result = await preview(values()).then(
      (content) => ({ content, hasFailed: false }),
      (error) => ({ content: problem(error), hasFailed: true }),
    );
    if (own !== latestPreview) return;
    hasPreviewFailed = result.hasFailed;
    submit.removeAttribute("disabled");
    outcome.removeAttribute("aria-busy");
    show(outcome, result.content);
  }

  form.oninput = update;
  form.onsubmit = async (event) => {
    event.preventDefault();
    if (submit.ariaBusy) return;
    if (hasPreviewFailed) return update();
    submit.ariaBusy = "true";
    try {
      succeed(await run(values()));
      dialog.close();
    } catch (error) {
      show(failure, problem(error));
      // The user may have closed the dialog while the call was under way.
      if (!dialog.open) perform(() => Promise.reject(error), "");
    }
    submit.ariaBusy = null;
  };
  dialog.append(form);
  update();
  dialog.showModal();
}

/** @param {string} title */
function open(title) {
  const dialog = /** @type {HTMLDialogElement} */ (h("dialog", { "aria-label": title }, h("h2", title)));
  dialog.onclose = () => dialog.remove();
  document.body.append(dialog);
  return dialog;
}

/** @param {string} message */
function succeed(message) {
  const toast = h("p.toast", message);
  document.getElementById("toasts")?.append(toast);
  setTimeout(() => toast.remove(), TOAST_MS);
  refresh();
}

/**
 * @param {string} name
 * @param {string} title
 * @param {T.Attributes} [attributes]
 */
export const input = (name, title, attributes = {}) =>
  h(
    "label",
    { "data-key": name },
    title,
    h("input", { name, autocomplete: "off", autocapitalize: "off", spellcheck: "false" }, attributes),
  );

/**
 * @param {string} name
 * @param {string} title
 * @param {[value: string, text: string][]} choices
 * @param {string} [chosen]
 */
export function select(name, title, choices, chosen) {
  const options = choices.map(([value, text]) => h("option", { value, selected: value === chosen }, text));
  return h("label", { "data-key": name }, title, h("select", { name }, options));
}

/**
 * @param {string} name
 * @param {string} title
 */
export const checkbox = (name, title, required = false) =>
  h("label.check", { "data-key": name }, h("input", { type: "checkbox", name, required }), title);

/**
 * A field in which the user must type an object's name.
 * @param {string} name A DNS label, so only `-` has a meaning in a pattern.
 */
export const typedName = (name) => input("typed", `Type ${name} to confirm`, { required: true, pattern: name, title: name });
