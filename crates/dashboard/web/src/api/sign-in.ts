// Signing in to the shared page, with a passkey or through the team's OpenID Connect provider.

import type { ClientCode, SignInMethod, SignInMethods, TokenSecret } from "../../generated/schema";
import { poll } from "./live";
import { hasSessionKey, request, storeSessionKey } from "./transport";

const SITE = "site/engine/v1";

/** These items of `sessionStorage` outlast a reload, and the visit to the provider. */
const INVITATION_ITEM = "isopod.invitation";
const CEREMONY_ITEM = "isopod.ceremony";
const RETURN_ITEM = "isopod.return";

/** The server's first step. The OpenAPI document leaves WebAuthn's options open. */
interface Ceremony {
  ceremony: string;
  options: {
    publicKey: PublicKeyCredentialCreationOptionsJSON & PublicKeyCredentialRequestOptionsJSON;
  };
  url: string;
}

/** The host name of the team's provider, if it has one. */
export const provider = poll("provider", 60_000, async (signal) => {
  return (await request<SignInMethods>(`${SITE}/sign-in`, { signal })).provider;
});

export function pendingInvitation(): string | null {
  return sessionStorage.getItem(INVITATION_ITEM);
}

export function discardInvitation(): void {
  sessionStorage.removeItem(INVITATION_ITEM);
  location.reload();
}

/** Takes an invitation or the provider's answer from the address, and removes it from the history. */
export async function arrive(): Promise<void> {
  const invitation = location.hash.match(/^#invitation=(.+)/)?.[1];
  if (invitation) {
    sessionStorage.setItem(INVITATION_ITEM, invitation);
    history.replaceState(null, "", "/#/");
  }

  const answer = new URLSearchParams(location.search);
  if (!answer.has("code") && !answer.has("error")) return;
  const ceremony = sessionStorage.getItem(CEREMONY_ITEM);
  sessionStorage.removeItem(CEREMONY_ITEM);
  history.replaceState(null, "", `/${sessionStorage.getItem(RETURN_ITEM) ?? ""}`);

  // Anybody can make such a link, so its text is shown only to a tab that awaits an answer.
  if (!ceremony) throw new Error("This tab has begun no sign-in. Please try again.");
  const refusal = answer.get("error_description") ?? answer.get("error");
  if (refusal !== null) throw new Error(`The provider has refused: ${refusal}`);
  await finish(ceremony, { provider: { code: answer.get("code"), state: answer.get("state") } });
}

/** Creates a passkey for an invitation, or else asks for one that exists. */
export async function signInWithPasskey(): Promise<void> {
  if (!window.PublicKeyCredential?.parseRequestOptionsFromJSON) {
    throw new Error("This browser has no support for passkeys, or needs an update.");
  }
  const { ceremony, options } = await begin("passkey");
  const asked = pendingInvitation()
    ? navigator.credentials.create({
        publicKey: PublicKeyCredential.parseCreationOptionsFromJSON(options.publicKey),
      })
    : navigator.credentials.get({
        publicKey: PublicKeyCredential.parseRequestOptionsFromJSON(options.publicKey),
      });
  const credential = await asked.catch((error: Error) => {
    // WebAuthn hides whether the user has cancelled, or has no passkey.
    throw error.name === "NotAllowedError" ? new Error("The browser gave no passkey.") : error;
  });

  await finish(ceremony, { passkey: credential });
  // Nothing that was loaded for an earlier person stays.
  location.reload();
}

/** Leaves for the provider, which sends the browser back to `arrive`. */
export async function signInWithProvider(): Promise<void> {
  const { ceremony, url } = await begin("provider");
  sessionStorage.setItem(CEREMONY_ITEM, ceremony);
  sessionStorage.setItem(RETURN_ITEM, location.hash);
  location.assign(url);
}

export async function signOut(): Promise<void> {
  await request(`${SITE}/session`, { method: "DELETE" });
  storeSessionKey(null);
}

/** Hands `isopod site login`, which listens on this machine, the code for a token. */
export async function authorizeClient(port: number, challenge: string, name: string) {
  const options = { method: "POST", body: { challenge, name } };
  const { code } = await request<ClientCode>(`${SITE}/session/clients`, options);
  location.replace(`http://127.0.0.1:${port}/?${new URLSearchParams({ code })}`);
}

function begin(method: SignInMethod): Promise<Ceremony> {
  const body = { method, invitation: pendingInvitation() ?? undefined };
  return request(`${SITE}/sign-in/begin`, { method: "POST", body });
}

async function finish(ceremony: string, proof: object): Promise<void> {
  const options = { method: "POST", body: { ceremony, proof } };
  const { secret } = await request<TokenSecret>(`${SITE}/sign-in/finish`, options);
  sessionStorage.removeItem(INVITATION_ITEM);
  // An earlier session must not outlive its place in this browser. Usually there is none.
  if (hasSessionKey()) await request(`${SITE}/session`, { method: "DELETE" }).catch(() => {});
  storeSessionKey(secret);
}
