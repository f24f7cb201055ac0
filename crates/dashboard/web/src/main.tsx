// The entry point: signs in, then draws the page.

import "@xterm/xterm/css/xterm.css";
import "uplot/dist/uPlot.min.css";
import "./styles/theme.css";
import "./styles/controls.css";
import "./styles/forms.css";
import "./styles/layout.css";
import "./styles/table.css";
import "./styles/views.css";
import { render } from "preact";
import { arrive } from "./api/sign-in";
import { isShared, signIn } from "./api/transport";
import { LocalApp, SharedApp } from "./app";

// A link that is pasted into an open page changes only the fragment.
addEventListener(
  "hashchange",
  () => /^#(token|invitation)=/.test(location.hash) && location.reload(),
);

if (isShared) {
  const failure = await arrive().then(
    () => undefined,
    (error: Error) => error,
  );
  render(<SharedApp failure={failure} />, document.body);
} else {
  await signIn();
  render(<LocalApp />, document.body);
}
