// Asks for the credentials of a user of the cluster.

/** @import { Session } from "../types.js" */
import { SESSION_CHANGED, call } from "../api.js";
import { component, h, useState } from "../libraries.js";
import { button, form, input, useFields } from "../parts/forms.js";
import { failed } from "../parts/states.js";
import { useAction } from "../polling.js";
import { store, stored } from "../storage.js";

export const Login = component((/** @type {{session: Session}} */ { session }) => {
  const { values: { user, password, token }, bind } = useFields({ user: "", password: "", token: "" });
  const [hasToken, setHasToken] = useState(false);
  const action = useAction();
  if (session.login === "certificate") {
    return h("div.card.login", h("h1", "Log in"),
      h("p", "This cluster identifies users by their certificates. Import yours into the browser, and load the page again."));
  }
  const submit = () => action.run(async () => {
    store("session", (await call("login", hasToken ? { token: token.trim().replace(/^Bearer\s+/i, "") } : { user, password })).session);
    dispatchEvent(new Event(SESSION_CHANGED));
  });
  return form("form.card.login.stack", submit,
    h("h1", "Log in"),
    stored("session") && !action.isBusy && h("p", "Your session has ended. ", session.refusal),
    h("p.muted", "Use the credentials of a Kafka client. The console shows and does what the ACLs allow that user."),
    hasToken ? input("OAuth token", bind("token"), { type: "password", required: true }) : [
      input("User", bind("user"), { autocomplete: "username", required: true, autofocus: true }),
      input("Password", bind("password"), { type: "password", autocomplete: "current-password", required: true }),
    ],
    failed(action.failure),
    h("button.primary", { "aria-busy": action.isBusy }, "Log in"),
    session.takesTokens && button(hasToken ? "Use a password" : "Use a token",
      () => setHasToken(!hasToken), { class: "quiet" }));
});
