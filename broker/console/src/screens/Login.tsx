import { useState } from "preact/hooks";
import { changed, get, post } from "../api/client";
import { useQuery } from "../api/query";
import { saveRoute } from "../app/router";
import logo from "../style/dunlin.svg";
import { Choice, Field, Form, Submit, type Values } from "../ui/Form";
import { Card } from "../ui/Layout";
import { Loaded, Notice } from "../ui/States";

export function Login({ refusal }: { refusal?: string }) {
  const methods = useQuery(() => get("/v1/login/methods"), []);
  return (
    <main class="door">
      <header>
        <img src={logo} alt="" width={48} height={48} />
        <h1>Log in to Dunlin</h1>
      </header>
      {refusal && <Notice tone="bad">{refusal}</Notice>}
      <Loaded query={methods}>
        {({ oidc, accounts }) => (
          <>
            {oidc && (
              <a class="button primary" href="./v1/oidc/start" onClick={saveRoute}>
                Log in with single sign-on
              </a>
            )}
            <CredentialsForm hasAccounts={accounts} />
          </>
        )}
      </Loaded>
      <p class="faint">
        There is no default password. A login link works once, for 15 minutes. To get one, run{" "}
        <code>kubectl mqtt console</code>, or <code>mqtt-operator ctl console</code> in local mode. For a stand-alone
        broker, run <code>mqtt-broker console-link -c mosquitto.conf</code>, or the same with{" "}
        <code>--config broker.toml</code>.
      </p>
    </main>
  );
}

function CredentialsForm({ hasAccounts }: { hasAccounts: boolean }) {
  const [method, choose] = useState<"Account" | "Token">(hasAccounts ? "Account" : "Token");
  const logIn = async (form: Values) => {
    const credentials =
      method === "Token" ? { token: form("token").trim() } : { username: form("name"), password: form("password") };
    await post("/v1/login", credentials);
    changed();
  };
  return (
    <Card>
      <Form key={method} run={logIn} foot={<Submit>Log in</Submit>}>
        {hasAccounts && <Choice label="Login method" options={["Account", "Token"]} value={method} choose={choose} />}
        {method === "Token" ? (
          <Field label="Token" name="token" type="password" placeholder="dunlin_…" required />
        ) : (
          <>
            <Field label="Name" name="name" autocomplete="username" required />
            <Field label="Password" name="password" type="password" autocomplete="current-password" required />
          </>
        )}
      </Form>
    </Card>
  );
}
