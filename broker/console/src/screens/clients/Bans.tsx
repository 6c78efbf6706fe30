import { get, post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { stamp } from "../../text/format";
import { Action, appliedMessage, FormAction } from "../../ui/Action";
import { Field, Select, type Values } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Name, Time } from "../../ui/Text";

const KINDS: Record<Schemas["BanKind"], string> = {
  client_id: "Client ID",
  username: "Username",
  address: "Address or network",
};

const HOUR_MS = 3_600_000;

/** Bans the client ID `value`. If it is omitted, the dialog prompts for a target. */
export function Ban({ value }: { value?: string }) {
  const ban = (form: Values) =>
    post("/v1/bans", {
      kind: (form("kind") || "client_id") as Schemas["BanKind"],
      value: value ?? form("value"),
      until: Math.floor(Date.parse(form("until")) / 1000),
      reason: form("reason"),
    });
  return (
    <FormAction
      label={value ? "Ban" : "Add a ban"}
      minRole="operator"
      danger={Boolean(value)}
      submit="Ban"
      run={ban}
      done={appliedMessage("Ban added.")}
    >
      <p>
        Every broker disconnects and refuses {value ? <Name text={value} /> : "these clients"} until the ban expires.
      </p>
      {!value && (
        <div class="row">
          <Select label="Type" name="kind" options={Object.entries(KINDS)} />
          <Field label="Value" name="value" required />
        </div>
      )}
      <Field
        label="Until"
        name="until"
        type="datetime-local"
        initial={stamp(Date.now() + HOUR_MS)
          .slice(0, 16)
          .replace(" ", "T")}
        required
      />
      <Field label="Note" name="reason" hint="Visible only to console users." />
    </FormAction>
  );
}

export function Bans() {
  return (
    <Card title="Active bans" tools={<Ban />}>
      <Loaded query={useQuery(() => get("/v1/bans"), [], 5000)}>
        {({ bans }) => (
          <Table
            label="Bans"
            rows={bans}
            id={({ kind, value }) => kind + value}
            empty={
              <Empty title="No banned clients">A ban blocks a client ID, username or network until it expires.</Empty>
            }
            columns={[
              { title: "Type", minor: true, cell: (row) => KINDS[row.kind] },
              { title: "Value", cell: (row) => <Name text={row.value} /> },
              { title: "Expires", cell: (row) => <Time seconds={row.until} /> },
              { title: "Note", minor: true, cell: (row) => <Name text={row.reason || null} /> },
              { title: "Created", minor: true, cell: (row) => <Time seconds={row.created_at} /> },
              {
                title: "Actions",
                kind: "tools",
                cell: ({ kind, value }) => (
                  <Action
                    label="Unban"
                    minRole="operator"
                    run={() => post("/v1/bans/remove", { kind, value })}
                    done={appliedMessage("Ban removed.")}
                  />
                ),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
