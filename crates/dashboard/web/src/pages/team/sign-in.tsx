// The pages without navigation: signing in, accepting an invitation, and authorizing a client.

import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import type { Info } from "../../../generated/schema";
import { useLive } from "../../api/live";
import { describeRole } from "../../api/people";
import {
  authorizeClient,
  discardInvitation,
  pendingInvitation,
  provider,
  signInWithPasskey,
  signInWithProvider,
} from "../../api/sign-in";
import { Notice } from "../../components/states";
import { useTask } from "../../components/task";
import { navigate } from "../../router";

interface GateProps {
  title: string;
  text: ComponentChildren;
  error?: Error;
  /** The buttons. */
  children: ComponentChildren;
}

function Gate({ title, text, error, children }: GateProps) {
  useEffect(() => {
    document.title = `${title} · isopod`;
  }, [title]);
  return (
    <main class="gate">
      <div class="empty">
        <img src="/icon.svg" alt="" width={40} height={40} />
        <h1>{title}</h1>
        <p>{text}</p>
        <div class="choices">{children}</div>
      </div>
      {error && <Notice>{error.message}</Notice>}
    </main>
  );
}

/** `failure` is that of a return from the provider. */
export function SignInPage({ failure }: { failure?: Error }) {
  const providerName = useLive(provider).data;
  const attempt = useTask();
  const isInvited = pendingInvitation() !== null;
  return (
    <Gate
      title={isInvited ? "You are invited" : "Sign in"}
      text={
        isInvited
          ? `Choose how you sign in to ${location.host} from now on. The invitation works once.`
          : `If you are new to ${location.host}, or have lost your passkey, ask its admin for an invitation.`
      }
      error={attempt.isRunning ? undefined : (attempt.error ?? failure)}
    >
      <button type="button" class="primary" onClick={() => attempt.run(signInWithPasskey)}>
        {isInvited ? "Create a passkey" : "Sign in with a passkey"}
      </button>
      {providerName && (
        <button type="button" onClick={() => attempt.run(signInWithProvider)}>
          Continue with {providerName}
        </button>
      )}
      {isInvited && (
        <button type="button" class="link" onClick={discardInvitation}>
          Discard the invitation
        </button>
      )}
    </Gate>
  );
}

/** `isopod site login` opens `#/authorize/PORT/CHALLENGE/NAME`. */
export function AuthorizePage({ user, route }: { user: Info; route: string[] }) {
  const [, port = "", challenge, name] = route;
  const attempt = useTask();
  const cancel = (
    <button type="button" onClick={() => navigate()}>
      Cancel
    </button>
  );
  // Other characters in the port could send the code to another host.
  if (!/^\d{1,5}$/.test(port) || !challenge || !name) {
    return (
      <Gate title="This link is damaged" text="Run isopod site login again.">
        {cancel}
      </Gate>
    );
  }

  const authorize = () => attempt.run(() => authorizeClient(Number(port), challenge, name));
  return (
    <Gate
      title="Authorize a client?"
      text={
        <>
          <strong>{name}</strong> will act as {user.person}, with the role {describeRole(user.role)}
          . Agree only if you have just run <code>isopod site login</code> on this computer.
        </>
      }
      error={attempt.error}
    >
      {cancel}
      <button type="button" class="primary" disabled={attempt.isRunning} onClick={authorize}>
        Authorize
      </button>
    </Gate>
  );
}
