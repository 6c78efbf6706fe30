// A client's effective ACLs, in evaluation order.

import { post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { currentRoute, href } from "../../app/router";
import { words } from "../../text/format";
import { Card } from "../../ui/Layout";
import { Empty, Loaded, Notice } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Name, RecordLink, Sentence, Tag } from "../../ui/Text";

export function Acls({ acls }: { acls: (Schemas["AclSpec"] & { role?: string; origin?: string })[] }) {
  return (
    <Table
      label="ACLs"
      rows={acls}
      empty={<Empty title="No ACL applies">The default permissions apply.</Empty>}
      columns={[
        { title: "Effect", cell: ({ allow }) => <Tag tone={allow ? "good" : "bad"}>{allow ? "allow" : "deny"}</Tag> },
        { title: "Action", cell: (row) => words(row.action) },
        { title: "Topic", cell: (row) => <Name text={row.topic} /> },
        acls[0]?.role === undefined
          ? { title: "Priority", kind: "number", cell: (row) => row.priority }
          : {
              title: "Role",
              minor: true,
              cell: ({ role, origin }) =>
                role && (
                  <span title={origin}>
                    <RecordLink kind="role" name={role} />
                  </span>
                ),
            },
      ]}
    />
  );
}

export function EffectivePermissions({ username, clientId }: { username?: string | null; clientId: string }) {
  const request = { username, client_id: clientId };
  const check = <a href={href("/rights/check", { user: username, client: clientId })}>Check a topic</a>;
  return (
    <Card title="Effective permissions" tools={currentRoute().path !== "/rights/check" && check}>
      <Loaded query={useQuery(() => post("/v1/rights/effective", request), request)}>
        {({ refusal, roles, more, allowed_by_default: defaults }) => (
          <>
            {refusal && (
              <Notice tone="warn">
                This client cannot connect: <Sentence text={refusal} />
              </Notice>
            )}
            <Acls
              acls={roles.flatMap(({ name, source, acls }) =>
                acls.map((acl) => ({ ...acl, role: name, origin: source?.origin })),
              )}
            />
            <p class="faint note">
              {more && "Some ACLs are not shown. "}The first matching ACL applies. Otherwise{" "}
              {defaults.length > 0 ? `the client may only ${defaults.join(" and ")}` : "everything is denied"}.
            </p>
          </>
        )}
      </Loaded>
    </Card>
  );
}
