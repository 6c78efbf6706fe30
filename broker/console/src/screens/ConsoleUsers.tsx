// The console's local accounts, and the admin API's tokens.

import { useState } from "preact/hooks";
import { get, post, type Schemas } from "../api/client";
import { useQuery } from "../api/query";
import { ROLES, type Role } from "../app/session";
import { appliedMessage, Copy, FormAction } from "../ui/Action";
import { Field, Select, type Values } from "../ui/Form";
import { Card } from "../ui/Layout";
import { Empty, Loaded, Notice } from "../ui/States";
import { Table } from "../ui/Table";
import { Name, Time } from "../ui/Text";

export function ConsoleUsers() {
  return (
    <>
      <Accounts />
      <Tokens />
    </>
  );
}

function EditAccount({ account }: { account?: Schemas["AccountSummary"] }) {
  const save = (form: Values) =>
    post("/v1/accounts", { name: form("name"), role: form("role") as Role, password: form("password") || null });
  return (
    <FormAction
      label={account ? "Edit" : "Add an account"}
      submit="Save"
      run={save}
      done={appliedMessage("Account saved.")}
    >
      <div class="row">
        <Field label="Name" name="name" initial={account?.name} readOnly={Boolean(account)} required />
        <Select label="Role" name="role" options={ROLES} initial={account?.role} />
      </div>
      <Field
        label="Password"
        name="password"
        type="password"
        autocomplete="new-password"
        minLength={12}
        required={!account}
        hint={
          account
            ? "Leave empty to keep the current password. Changing it logs the account out."
            : "At least 12 characters."
        }
      />
    </FormAction>
  );
}

function Accounts() {
  return (
    <Card title="Accounts" tools={<EditAccount />}>
      <Loaded query={useQuery(() => get("/v1/accounts"), [])}>
        {(accounts) => (
          <Table
            label="Accounts"
            rows={accounts}
            id={(row) => row.name}
            empty={
              <Empty title="No accounts">
                Accounts log in with a password. Use them if you do not have single sign-on.
              </Empty>
            }
            columns={[
              { title: "Name", cell: (row) => <Name text={row.name} /> },
              { title: "Role", cell: (row) => row.role },
              { title: "Password set", minor: true, cell: (row) => <Time seconds={row.password_changed_at} /> },
              {
                title: "Actions",
                kind: "tools",
                cell: (account) => (
                  <>
                    <EditAccount account={account} />
                    <FormAction
                      label="Remove"
                      danger
                      submit="Remove"
                      run={() => post("/v1/accounts/remove", { name: account.name })}
                      done={appliedMessage("Account removed.")}
                    >
                      <p>This removes the account {account.name} and logs out its sessions immediately.</p>
                    </FormAction>
                  </>
                ),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Tokens() {
  const [created, setCreated] = useState<string>();
  const create = async (form: Values) => {
    const request = { name: form("name"), role: form("role") as Role, lifetime_seconds: Number(form("days")) * 86_400 };
    setCreated((await post("/v1/tokens", request)).token);
  };
  const tools = (
    <FormAction label="Add a token" submit="Create" run={create}>
      <div class="row">
        <Field label="Name" name="name" placeholder="dashboard" required />
        <Select label="Role" name="role" options={ROLES} />
        <Select label="Validity (days)" name="days" options={["1", "30", "90", "365"]} initial="90" />
      </div>
    </FormAction>
  );
  return (
    <Card title="Tokens" tools={tools}>
      {created && (
        <Notice tone="good">
          Copy this token now. It will not be shown again: <code>{created}</code> <Copy label="Copy" text={created} />
        </Notice>
      )}
      <Loaded query={useQuery(() => get("/v1/tokens"), [])}>
        {(tokens) => (
          <Table
            label="Tokens"
            rows={tokens}
            id={(row) => row.name}
            empty={
              <Empty title="No tokens">
                A token lets a script use the <a href="./v1/openapi.json">admin API</a>, and can also be used to log in
                to the console.
              </Empty>
            }
            columns={[
              { title: "Name", cell: (row) => <Name text={row.name} /> },
              { title: "Role", cell: (row) => row.role },
              { title: "Expires", minor: true, cell: (row) => <Time seconds={row.expires_at} /> },
              {
                title: "Actions",
                kind: "tools",
                cell: ({ name }) => (
                  <FormAction
                    label="Revoke"
                    danger
                    submit="Revoke"
                    run={() => post("/v1/tokens/revoke", { name })}
                    done={appliedMessage("Token revoked.")}
                  >
                    <p>This revokes the token {name} and logs out its sessions immediately.</p>
                  </FormAction>
                ),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
