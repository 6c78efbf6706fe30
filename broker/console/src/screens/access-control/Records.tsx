// The lists of users, groups and roles.

import { type Body, post, type Schemas } from "../../api/client";
import { usePages } from "../../api/query";
import { useParam } from "../../app/router";
import { plural } from "../../text/format";
import { Export } from "../../ui/Export";
import { Search } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Count, Name, RecordLink, Tag } from "../../ui/Text";
import { Edit } from "./Edit";

export type Kind = Body<"/v1/rights/list">["kind"];

const OWNERS: Record<Schemas["RecordOwner"], string> = {
  operator: "operator",
  dynsec: "dynamic security",
  file: "file",
  console: "console",
};

const HINTS: Record<Kind, string> = {
  user: "Clients authenticate as a user. Apply an MqttUser, or add a user here.",
  group: "A group assigns the same roles to all its members.",
  role: "A role is a set of ACLs that allow or deny access to topics. Apply an MqttAcl, or add a role here.",
};

export function Origin({ source }: { source: Schemas["RecordSource"] }) {
  return (
    <>
      <Tag tone={source.editable ? "info" : "plain"}>{OWNERS[source.owner]}</Tag>{" "}
      {source.origin && <Name text={source.origin} />}
    </>
  );
}

export function Links({ kind, names }: { kind: Kind; names: string[] }) {
  if (names.length === 0) return <Name text={null} />;
  return (
    <span class="list">
      {names.map((name) => (
        <RecordLink key={name} kind={kind} name={name} />
      ))}
    </span>
  );
}

export const Users = () => <Records kind="user" />;
export const Groups = () => <Records kind="group" />;
export const Roles = () => <Records kind="role" />;

function Records({ kind }: { kind: Kind }) {
  const search = useParam("search");
  const pages = usePages(
    (after?: string) => post("/v1/rights/list", { kind, search, after, limit: 50 }),
    (page) => page.more && page.rows.at(-1)?.name,
    [kind, search],
    10_000,
  );
  const tools = (
    <>
      <Search label={`Search ${kind}s`} />
      {pages.data && <small>{plural(pages.data.total, kind)}</small>}
      <Export
        name={`${kind}s`}
        load={(after?: string) => post("/v1/rights/list", { kind, search, after, limit: 1000 })}
        rows={(page) => page.rows}
        next={(page) => page.more && page.rows.at(-1)?.name}
        columns={["name", "owner", "origin", "disabled", "logins", "groups", "roles"]}
      />
      {pages.data && !pages.data.cannot_create && <Edit kind={kind} />}
    </>
  );
  return (
    <Card tools={tools}>
      <Loaded query={pages}>
        {({ rows, cannot_create }) => (
          <Table
            label={`${kind}s`}
            rows={rows}
            id={(row) => row.name}
            empty={
              <Empty title={search ? `No matching ${kind}s` : `No ${kind}s yet`}>{cannot_create ?? HINTS[kind]}</Empty>
            }
            columns={[
              {
                title: "Name",
                cell: ({ name, disabled }) => (
                  <>
                    <RecordLink kind={kind} name={name} /> {disabled && <Tag tone="warn">suspended</Tag>}
                  </>
                ),
              },
              kind === "user" && {
                title: "Authentication",
                minor: true,
                cell: (row) => <Name text={row.logins.join(", ") || null} />,
              },
              kind === "user" && {
                title: "Groups",
                minor: true,
                cell: (row) => <Links kind="group" names={row.groups} />,
              },
              kind !== "role" && {
                title: "Roles",
                minor: true,
                cell: (row) => <Links kind="role" names={row.roles} />,
              },
              kind === "role" && { title: "ACLs", cell: (row) => <Count value={row.acls} /> },
              { title: "Origin", cell: (row) => <Origin source={row} /> },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
