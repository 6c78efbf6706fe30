// Creates or edits a user, group or role managed by the console or by dynamic security.

import { useId, useState } from "preact/hooks";
import { post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { words } from "../../text/format";
import { appliedMessage, FormAction } from "../../ui/Action";
import { Checkbox, Field, type Values } from "../../ui/Form";
import { Icon } from "../../ui/Icon";
import type { Kind } from "./Records";

type Stored = Schemas["RightsRecord"];
type Acl = Schemas["AclSpec"];

const ACTIONS: Acl["action"][] = [
  "publish",
  "subscribe",
  "receive",
  "unsubscribe",
  "replay",
  "subscribe_literal",
  "unsubscribe_literal",
];

export function confirmed(text: string): (answer: Schemas["RightsChanged"]) => string {
  return ({ unconfirmed_brokers }) => appliedMessage(text)({ enforced: unconfirmed_brokers.length === 0 });
}

function lines(text: string): string[] {
  return text.split(/\r?\n/).filter((line) => line.trim() !== "");
}

/** Existing entries keep their priority. */
function ranked(text: string, before: Schemas["RankedName"][] = []): Schemas["RankedName"][] {
  return lines(text).map((line) => before.find(({ name }) => name === line) ?? { name: line.trim(), priority: null });
}

function save(kind: Kind, form: Values, old?: Stored) {
  const shared = { name: form("name"), title: old?.[kind]?.title ?? "", description: form("description") };
  const version = old?.version ?? "";
  if (kind === "role") {
    const role = { ...shared, denies_wildcards: Boolean(form("wildcards")), acls: JSON.parse(form("acls")) as Acl[] };
    return post("/v1/rights/roles", { role, version });
  }
  const roles = ranked(form("roles"), old?.[kind]?.roles);
  if (kind === "group") return post("/v1/rights/groups", { group: { ...shared, roles }, version });
  const groups = ranked(form("groups"), old?.user?.groups);
  const user = { ...shared, roles, groups, disabled: Boolean(form("disabled")), client_ids: lines(form("clients")) };
  const password = form("password") ? { set: form("password") } : form("remove") ? "remove" : "keep";
  return post("/v1/rights/users", { user, password, version });
}

export function Edit({ kind, record }: { kind: Kind; record?: Stored }) {
  const { user, group, role } = record ?? {};
  const own = record?.[kind];
  const names = (ranked?: Schemas["RankedName"][]) => ranked?.map(({ name }) => name).join("\n");
  return (
    <FormAction
      label={record ? `Edit ${kind}` : `Add a ${kind}`}
      minRole="administrator"
      submit="Save"
      run={(form) => save(kind, form, record)}
      done={confirmed(`The ${kind} was saved.`)}
    >
      <div class="row">
        <Field label="Name" name="name" initial={own?.name} readOnly={Boolean(record)} required />
        <Field label="Description" name="description" initial={own?.description} />
      </div>
      {kind === "user" && (
        <Field
          label="Password"
          name="password"
          type="password"
          autocomplete="new-password"
          hint={record && "Leave empty to keep the current password. Changing it disconnects the user's clients."}
        />
      )}
      {kind !== "role" && (
        <div class="row">
          <Names kind="role" initial={names((user ?? group)?.roles)} />
          {kind === "user" && <Names kind="group" initial={names(user?.groups)} />}
        </div>
      )}
      {kind === "user" && (
        <>
          <Field
            label="Client IDs (one per line)"
            name="clients"
            rows={2}
            initial={user?.client_ids.join("\n")}
            hint="For example, pump-*. Leave empty to allow any client ID."
          />
          <div class="row">
            <Checkbox label="Suspended" name="disabled" initial={user?.disabled} />
            {record?.logins.some((login) => login !== "certificate") && (
              <Checkbox label="Remove password" name="remove" />
            )}
          </div>
        </>
      )}
      {kind === "role" && (
        <>
          <AclRows initial={role?.acls} />
          <Checkbox label="Deny subscriptions with + or #" name="wildcards" initial={role?.denies_wildcards} />
        </>
      )}
    </FormAction>
  );
}

/** A list of roles or groups, which can be typed or picked. */
function Names({ kind, initial = "" }: { kind: "role" | "group"; initial?: string }) {
  const [text, setText] = useState(initial);
  const { data } = useQuery(() => post("/v1/rights/list", { kind, limit: 1000 }), kind);
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{kind === "role" ? "Roles" : "Groups"} (one per line)</label>
      <textarea
        id={id}
        name={`${kind}s`}
        rows={3}
        spellcheck={false}
        value={text}
        onInput={({ currentTarget }) => setText(currentTarget.value)}
      />
      <select
        aria-label={`Pick a ${kind}`}
        value=""
        onChange={({ currentTarget }) => setText([...lines(text), currentTarget.value].join("\n"))}
      >
        <option value="">Pick a {kind}…</option>
        {data?.rows.map(
          ({ name }) =>
            !lines(text).includes(name) && (
              <option key={name} value={name}>
                {name}
              </option>
            ),
        )}
      </select>
    </div>
  );
}

const NEW_ACL: Acl = { allow: true, action: "publish", topic: "", priority: 0 };

function AclRows({ initial = [NEW_ACL] }: { initial?: Acl[] }) {
  const [acls, setAcls] = useState(initial);
  return (
    <fieldset class="rules">
      <legend>ACLs, evaluated highest priority first. %u is the username and %c is the client ID.</legend>
      <input type="hidden" name="acls" value={JSON.stringify(acls)} />
      {acls.map((acl, at) => {
        const change = (part: Partial<Acl>) => setAcls(acls.with(at, { ...acl, ...part }));
        return (
          <div key={at} class="row">
            <select
              aria-label="Effect"
              value={acl.allow ? "allow" : "deny"}
              onChange={({ currentTarget }) => change({ allow: currentTarget.value === "allow" })}
            >
              <option>allow</option>
              <option>deny</option>
            </select>
            <select
              aria-label="Action"
              value={acl.action}
              onChange={({ currentTarget }) => change({ action: currentTarget.value as Acl["action"] })}
            >
              {ACTIONS.map((action) => (
                <option key={action} value={action}>
                  {words(action)}
                </option>
              ))}
            </select>
            <input
              type="text"
              aria-label="Topic"
              placeholder="plant/%u/#"
              required
              value={acl.topic}
              onInput={({ currentTarget }) => change({ topic: currentTarget.value })}
            />
            <input
              type="number"
              aria-label="Priority"
              required
              value={acl.priority}
              onChange={({ currentTarget }) => change({ priority: currentTarget.valueAsNumber })}
            />
            <button type="button" class="icon" aria-label="Remove ACL" onClick={() => setAcls(acls.toSpliced(at, 1))}>
              <Icon name="cross" />
            </button>
          </div>
        );
      })}
      <button type="button" onClick={() => setAcls([...acls, NEW_ACL])}>
        Add an ACL
      </button>
    </fieldset>
  );
}
