// Certificates by expiry, and their revocation.

import { type Body, post, type Schemas } from "../api/client";
import { usePages } from "../api/query";
import { setParams, useChoice, useParam } from "../app/router";
import { words } from "../text/format";
import { appliedMessage, FormAction } from "../ui/Action";
import { Export } from "../ui/Export";
import { Choice, Field, Search, Select, type Values } from "../ui/Form";
import { Card } from "../ui/Layout";
import { Empty, Loaded } from "../ui/States";
import { Table } from "../ui/Table";
import { ClientLink, Name, Status, Tag, Time } from "../ui/Text";

type Certificate = Schemas["CertificateSummary"];
type Reason = NonNullable<Body<"/v1/revocations">["certificates"][number]["reason"]>;

const REASONS: Reason[] = [
  "keyCompromise",
  "superseded",
  "cessationOfOperation",
  "affiliationChanged",
  "privilegeWithdrawn",
  "unspecified",
];

/** Warns in the last fifth of the validity period, when a renewal is overdue. */
export function Expiry({ certificate: { not_before, not_after, is_revoked } }: { certificate: Certificate }) {
  if (is_revoked) return <Tag tone="bad">revoked</Tag>;
  const left = (not_after - Date.now() / 1000) / (not_after - not_before);
  return (
    <Status tone={left <= 0 ? "bad" : left < 0.2 ? "warn" : "good"}>
      <Time seconds={not_after} />
    </Status>
  );
}

/** Without a certificate, the dialog asks for a serial number. */
export function Revoke({ certificate }: { certificate?: Certificate }) {
  const revoke = (form: Values) => {
    const named = certificate
      ? { serial: certificate.serial, issuer: certificate.issuer_id, expires_at: certificate.not_after }
      : { serial: form("serial").trim() };
    return post("/v1/revocations", { certificates: [{ ...named, reason: form("reason") as Reason }] });
  };
  if (certificate?.is_revoked) return null;
  return (
    <FormAction
      label={certificate ? "Revoke" : "Revoke by serial number"}
      minRole="administrator"
      danger
      submit="Revoke"
      run={revoke}
      done={appliedMessage("Certificate revoked.")}
    >
      <p>
        Every broker disconnects and refuses clients that present{" "}
        {certificate ? <Name text={certificate.subject} /> : "the certificate"}. This cannot be undone.
      </p>
      {!certificate && <Field label="Serial number" name="serial" placeholder="4f:0a:…" required />}
      <Select label="Reason" name="reason" options={REASONS.map((reason) => [reason, words(reason)])} />
    </FormAction>
  );
}

/** Lists a CA once, with all brokers that have it. */
function withoutCopies(rows: Schemas["CertificateRow"][]): Schemas["CertificateRow"][] {
  const isCopy = (one: Certificate, other: Schemas["CertificateRow"]) =>
    other.role === "authority" && one.serial === other.serial && one.issuer_id === other.issuer_id;
  return rows.flatMap((row) => {
    if (row.role !== "authority") return [row];
    const copies = rows.filter((other) => isCopy(row, other));
    return copies[0] === row ? [{ ...row, broker: [...new Set(copies.map(({ broker }) => broker))].join(", ") }] : [];
  });
}

export function Certificates() {
  const role = useChoice("role", ["all", "client", "broker", "authority"]);
  const query = { search: useParam("search"), role: role === "all" ? null : role, limit: 50 };
  const pages = usePages(
    (after?: string) => post("/v1/certificates/list", { ...query, after }),
    (page) => page.next,
    query,
    30_000,
  );
  const tools = (
    <>
      <Search label="Search subject, client or serial number" />
      <Choice
        label="Use"
        options={[
          ["all", "All"],
          ["client", "Clients"],
          ["broker", "Brokers"],
          ["authority", "CAs"],
        ]}
        value={role}
        choose={(role) => setParams({ role })}
      />
      <Export
        name="certificates"
        load={(after?: string) => post("/v1/certificates/list", { ...query, after, limit: 1000 })}
        rows={(page) => page.certificates}
        next={(page) => page.next}
        columns={[
          "subject",
          "issuer",
          "serial",
          "not_before",
          "not_after",
          "is_revoked",
          "role",
          "client_id",
          "broker",
        ]}
      />
    </>
  );
  return (
    <Card tools={tools}>
      <Loaded query={pages}>
        {({ certificates }) => (
          <Table
            label="Certificates"
            rows={withoutCopies(certificates)}
            id={({ serial, broker, client_id, file, role }) => JSON.stringify([serial, broker, client_id, file, role])}
            empty={
              <Empty title="No certificates">
                This view lists broker certificates, CAs and the certificates of connected clients.
              </Empty>
            }
            columns={[
              { title: "Expires", cell: (row) => <Expiry certificate={row} /> },
              { title: "Subject", cell: (row) => <Name text={row.subject} /> },
              {
                title: "Used by",
                cell: ({ role, client_id }) =>
                  client_id ? <ClientLink id={client_id} /> : <Tag>{role === "authority" ? "CA" : role}</Tag>,
              },
              { title: "Broker", minor: true, cell: (row) => <span title={row.file ?? undefined}>{row.broker}</span> },
              { title: "Issuer", minor: true, cell: (row) => <Name text={row.issuer} /> },
              { title: "Actions", kind: "tools", cell: (row) => row.role === "client" && <Revoke certificate={row} /> },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function Revoked() {
  const search = useParam("search");
  const pages = usePages(
    (after?: string) => post("/v1/revocations/search", { search, after, limit: 50 }),
    (page) => page.next,
    search,
    30_000,
  );
  const tools = (
    <>
      <Search label="Search serial numbers" />
      <Revoke />
    </>
  );
  return (
    <Card tools={tools}>
      <Loaded query={pages}>
        {({ revocations }) => (
          <Table
            label="Revoked certificates"
            rows={revocations}
            empty={
              <Empty title="No revoked certificates">
                Revoke a device's certificate when it is lost or stolen. Every broker refuses it immediately.
              </Empty>
            }
            columns={[
              {
                title: "Serial number",
                cell: ({ serial, is_key }) => (
                  <>
                    <code>{serial}</code> {is_key && <Tag>key</Tag>}
                  </>
                ),
              },
              { title: "Reason", cell: (row) => words(row.reason) },
              {
                title: "Revoked",
                cell: (row) => (row.is_declared ? "in the cluster's spec" : <Time seconds={row.revoked_at} />),
              },
              { title: "Expires", minor: true, cell: (row) => <Time seconds={row.expires_at} /> },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
