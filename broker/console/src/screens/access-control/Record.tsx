// Detail page for a user, group or role.

import { post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href, useChoice, useParam } from "../../app/router";
import { Copy, FormAction } from "../../ui/Action";
import { Card, DescriptionList, Heading } from "../../ui/Layout";
import { Code } from "../../ui/Payload";
import { Loaded, Notice } from "../../ui/States";
import { Name, Sentence, Tag } from "../../ui/Text";
import { confirmed, Edit } from "./Edit";
import { Acls, EffectivePermissions } from "./EffectivePermissions";
import { type Kind, Links, Origin } from "./Records";

export function RecordPage() {
  const kind = useChoice("kind", ["user", "group", "role"]);
  const name = useParam("name");
  const query = useQuery(() => post("/v1/rights/read", { kind, name }), [kind, name]);
  const record = query.data;
  const remove = async () => {
    const answer = await post("/v1/rights/remove", { kind, name });
    location.assign(href(`/rights/${kind}s`));
    return answer;
  };
  return (
    <>
      <Heading
        title={<Name text={name} />}
        above={[`/rights/${kind}s`, `All ${kind}s`]}
        badges={record?.user?.disabled && <Tag tone="warn">suspended</Tag>}
      >
        {kind === "user" && (
          <a class="button" href={href("/clients", { search: name })}>
            View clients
          </a>
        )}
        {record?.editable && (
          <>
            <Edit kind={kind} record={record} />
            <FormAction
              label={`Delete ${kind}`}
              minRole="administrator"
              danger
              submit="Delete"
              run={remove}
              done={confirmed(`The ${kind} was deleted.`)}
            >
              <p>
                Clients immediately lose the permissions granted by <Name text={name} />. This cannot be undone.
              </p>
            </FormAction>
          </>
        )}
      </Heading>
      <Loaded query={query}>{(record) => <Body kind={kind} name={name} record={record} />}</Loaded>
    </>
  );
}

function Body({ kind, name, record }: { kind: Kind; name: string; record: Schemas["RightsRecord"] }) {
  const { user, group, role } = record;
  const own = user ?? group ?? role;
  const names = (ranked: Schemas["RankedName"][]) => ranked.map(({ name }) => name);
  const roles = (user ?? group)?.roles;
  const groups = user ? names(user.groups) : record.groups;
  return (
    <>
      {record.cannot_edit && (
        <Notice tone="info">
          This {kind} is read-only in the console: <Sentence text={record.cannot_edit} />.
        </Notice>
      )}
      <div class="split">
        <div class="stack">
          <Card title="Details">
            <DescriptionList
              rows={{
                Origin: <Origin source={record} />,
                Title: own?.title,
                Description: own?.description,
                Authentication: user && (record.logins.join(", ") || "none"),
                "Client IDs": user && <Name text={user.client_ids.join(", ") || "any"} />,
                Roles: roles && <Links kind="role" names={names(roles)} />,
                Groups: kind !== "group" && <Links kind="group" names={groups} />,
                Users: kind !== "user" && <Links kind="user" names={record.users} />,
                More: record.more && "Only the first 100 are listed.",
                Wildcards: role?.denies_wildcards && "Subscriptions with + or # are denied.",
              }}
            />
          </Card>
          {user && <EffectivePermissions username={name} clientId={user.client_ids[0]?.replaceAll("*", "") ?? name} />}
          {role && (
            <Card title="ACLs">
              <Acls acls={role.acls} />
            </Card>
          )}
        </div>
        <Card title="Manifest" tools={<Copy label="Copy as manifest" text={record.manifest} />}>
          <Code label="Manifest" text={record.manifest} />
        </Card>
      </div>
    </>
  );
}
