// Types that the page's modules share. `cargo xtask test ui-lint` generates the types of the API from `proto/`.

export type * from "roadstead/v1/admin.js";
export type * from "roadstead/v1/backup.js";
export type * from "roadstead/v1/fleet.js";
export type * from "roadstead/v1/instance.js";
export type * from "roadstead/v1/migration.js";
export type * from "roadstead/v1/placement.js";
export type * from "roadstead/v1/plan.js";
export type * from "roadstead/v1/rollout.js";
export type * from "roadstead/v1/spill.js";
export type * from "roadstead/v1/types.js";
export type * from "roadstead/v1/usage.js";

/** A request in which every field may be left out. In JSON, a field mask is a text with commas. */
export type Sparse<T> = T extends (infer Item)[]
  ? Sparse<Item>[]
  : T extends object
    ? { [Field in keyof T]?: Field extends "updateMask" ? string : Sparse<T[Field]> }
    : T;

/** The methods of a service, as the page calls them. */
export type Calls<Service> = {
  [Method in keyof Service]: Service[Method] extends (request: infer Request) => infer Answer
    ? (request: Sparse<Request>) => Answer
    : never;
};

/** The holder of the certificate, and the addresses of the replicas. */
export type Identity = { role: string; name: string; servers: string[] };

/** Content of an element. Strings become text, never markup. `false` and `undefined` are left out. */
export type Content = Node | string | number | false | undefined | Content[];

/** Attributes of an element. A function handles an event, and an object holds CSS properties. */
export type Attributes = Record<string, string | number | boolean | undefined | Handler | Record<string, string>>;
export type Handler = (event: Event) => unknown;

/** The part of the address after `#`, as in `/clusters/eu-1?days=7`. */
export type Route = { section: string; name: string; query: URLSearchParams };

/** Reads what a page shows, and returns its content. */
export type View = (route: Route) => Promise<Content>;

/** Backups and trial restores have the times of wall clocks. Other times follow the service's clock, which stops during outages. */
export type Clock = "service" | "wall";

/** The meaning of a colour. */
export type Tone = "good" | "busy" | "warn" | "bad" | "quiet";

/** The values of a form by the names of its fields. A checkbox that is not set has no value. */
export type Values = Record<string, string | undefined>;
