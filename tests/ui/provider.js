// A real provider of logins on loopback, and the steps that a person takes at it.

/** @import { Page } from "playwright-core" */
/** @import { AddressInfo } from "node:net" */
import { constants, generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
// @ts-expect-error: the package has no types.
import Provider from "oidc-provider";

/** The secret has characters that HTTP's basic authentication must encode. */
export const CLIENT = { clientId: "roadstead", clientSecret: "a+b:c%d e" };

/** @type {Record<string, object>} */
const ACCOUNTS = {
  // Together, these groups are far larger than a cookie.
  ada: { email: "ada+ops@example.com", groups: [...Array.from({ length: 300 }, () => randomUUID()), "platform"] },
  sam: { email: "sam@example.com", groups: ["support"] },
  tom: { email: "tom@example.com", groups: ["anvils"] },
  eve: { email: "eve@example.com", groups: ["sales"] },
  una: { email: "una@example.com", groups: ["platform"], email_verified: false },
};

function newKeys() {
  const rsa = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;
  const [p256, p384] = ["P-256", "P-384"].map((namedCurve) => generateKeyPairSync("ec", { namedCurve }).privateKey);
  return { id: randomUUID(), rsa, p256: p256 ?? rsa, p384: p384 ?? rsa };
}

export class LoginProvider {
  server = createServer();
  keys = newKeys();
  issuer = "";

  async listen() {
    await once(this.server.listen(0, "127.0.0.1"), "listening");
    this.issuer = `http://127.0.0.1:${/** @type {AddressInfo} */ (this.server.address()).port}`;
  }

  /**
   * Registers a portal. Each call replaces the provider's keys.
   * @param {string} portal
   */
  register(portal) {
    this.keys = newKeys();
    const { id, ...keys } = this.keys;
    const grants = ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"];
    const provider = new Provider(this.issuer, {
      clients: [
        {
          client_id: CLIENT.clientId,
          client_secret: CLIENT.clientSecret,
          redirect_uris: [`${portal}/login/callback`],
          grant_types: grants,
        },
      ],
      jwks: { keys: Object.entries(keys).map(([name, key]) => ({ ...key.export({ format: "jwk" }), kid: `${id}-${name}` })) },
      claims: { email: ["email", "email_verified"], groups: ["groups"] },
      features: { deviceFlow: { enabled: true } },
      pkce: { required: () => true },
      ttl: Object.fromEntries(["AccessToken", "DeviceCode", "Grant", "IdToken", "Interaction", "Session"].map((kind) => [kind, 3600])),
      findAccount: (/** @type {unknown} */ _, /** @type {string} */ sub) => ({
        accountId: sub,
        claims: () => ({ sub, email_verified: true, ...ACCOUNTS[sub] }),
      }),
    });
    this.server.removeAllListeners("request").on("request", provider.callback());
  }

  /**
   * The JWT of a CI job, signed with a key that the provider publishes.
   * @param {object} claims They replace the usual claims.
   */
  jwt(claims = {}, alg = "RS256") {
    const name = alg === "ES256" ? "p256" : alg === "ES384" ? "p384" : "rsa";
    const usual = {
      iss: this.issuer,
      aud: "fleet",
      sub: "repo:acme/tenants",
      jti: randomUUID(),
      exp: Math.floor(Date.now() / 1000) + 3600,
    };
    const parts = [
      { alg, kid: `${this.keys.id}-${name}` },
      { ...usual, ...claims },
    ];
    const text = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    const padding = alg.startsWith("PS") ? { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: constants.RSA_PSS_SALTLEN_DIGEST } : {};
    const signature = sign(`sha${alg.slice(2)}`, Buffer.from(text), { key: this.keys[name], dsaEncoding: "ieee-p1363", ...padding });
    return `${text}.${signature.toString("base64url")}`;
  }

  stop() {
    this.server.close();
    this.server.closeAllConnections();
  }
}

/**
 * Fills in the provider's forms.
 * @param {Page} page
 * @param {string} account
 */
export async function enterPassword(page, account) {
  await page.locator("[name=login]").fill(account);
  await page.locator("[name=password]").fill("any");
  await page.getByRole("button", { name: "Sign-in" }).click();
  await page.getByRole("button", { name: "Continue" }).click();
}
