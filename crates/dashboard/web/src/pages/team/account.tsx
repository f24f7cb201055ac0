// The signed-in person's own role, sessions and tokens.

import { useLive } from "../../api/live";
import { describeRole } from "../../api/people";
import { identity } from "../../api/session";
import { signOut } from "../../api/sign-in";
import { type Action, ActionButtons } from "../../components/dialog";
import { Card, Facts, Page } from "../../components/layout";
import { TokensCard } from "./credentials";

const SIGN_OUT: Action = { verb: "Sign out", icon: "lock", subject: "here", run: signOut };

export function AccountPage() {
  const user = useLive(identity).data;
  if (!user?.person) return null;
  return (
    <Page title="Account" actions={<ActionButtons actions={[SIGN_OUT]} />}>
      <Card title={user.person}>
        <Facts
          facts={{
            Role: describeRole(user.role),
            "Command line": <code>isopod site login {location.origin}</code>,
          }}
        />
      </Card>
      <TokensCard person={user.person} />
    </Page>
  );
}
