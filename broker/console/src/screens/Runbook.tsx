// The runbook that ships with the broker. It renders the few kinds of Markdown that the file uses, as text.

import type { Schemas } from "../api/client";
import { useQuery } from "../api/query";
import { href, useParam } from "../app/router";
import { Card, Heading } from "../ui/Layout";
import { Code } from "../ui/Payload";
import { Loaded } from "../ui/States";
import { Table } from "../ui/Table";
import { Sentence } from "../ui/Text";

const SECTIONS: Partial<Record<Schemas["ProblemSubject"], string>> = {
  cluster: "MqttCluster",
  broker: "Ready",
  certificate: "CertificatesValid",
  capacity: "Warning conditions",
  source: "Warning conditions",
  clients: "Warning conditions",
};

/** The link to the section about a problem. */
export function runbookUrl({ subject, name, title, next_step }: Schemas["Problem"]): string {
  const kind = subject === "operator" ? (name?.split("/")[0] ?? "Operator errors") : `mqtt${subject}`;
  const condition = kind === "mqttcluster" ? /see (\w+):/.exec(next_step)?.[1] : undefined;
  return href("/runbook", {
    section: title.includes("quorum") ? "QuorumHealthy" : (SECTIONS[subject] ?? condition ?? kind),
  });
}

async function load(): Promise<{ level: number; title: string; blocks: string[] }[]> {
  const response = await fetch("./runbook.txt");
  if (!response.ok) throw new Error(`cannot load the runbook: status ${response.status}`);
  const sections = [];
  for (const block of (await response.text()).match(/^ *```[\s\S]*?^ *```|^(?:(?! *```).+\n)+/gm) ?? []) {
    const [, marks, title] = /^(#+) (.*)/.exec(block) ?? [];
    if (marks && title) sections.push({ level: marks.length, title, blocks: [] as string[] });
    else sections.at(-1)?.blocks.push(block);
  }
  return sections;
}

export function Runbook() {
  const wanted = useParam("section").toLowerCase();
  return (
    <>
      <Heading title="Runbook" above={["/", "Overview"]}>
        {wanted && <a href={href("/runbook")}>All sections</a>}
      </Heading>
      <Loaded query={useQuery(load, [])}>
        {(sections) => {
          const start = wanted ? sections.findIndex(({ title }) => title.toLowerCase().includes(wanted)) : -1;
          const end = sections.findIndex(({ level }, at) => at > start && level <= (sections[start]?.level ?? 0));
          return sections.slice(Math.max(start, 0), end < 0 ? undefined : end).map(({ title, blocks }) => (
            <Card key={title} title={title}>
              {blocks.map((block, at) => (
                <Block key={at} label={`${title}, part ${at + 1}`} text={block} />
              ))}
            </Card>
          ));
        }}
      </Loaded>
    </>
  );
}

function Block({ label, text }: { label: string; text: string }) {
  if (text.trimStart().startsWith("```")) return <Code label={label} text={text.replace(/^ *```.*\n|\n *```$/g, "")} />;
  const plain = text
    .replace(/\[([^\]]+)\]\([^)]+\)/g, "$1")
    .replaceAll("**", "")
    .trim();
  if (!plain.startsWith("|")) {
    return (
      <>
        {plain.split(/\n(?=\d+\. |- )/).map((item) => (
          <p key={item}>
            <Sentence text={item} />
          </p>
        ))}
      </>
    );
  }
  const [titles = [], , ...rows] = plain.split("\n").map((line) =>
    line
      .slice(1, -1)
      .split(" | ")
      .map((cell) => cell.trim()),
  );
  const columns = titles.map((title, at) => ({
    title,
    kind: "prose" as const,
    cell: (row: string[]) => <Sentence text={row[at] ?? ""} />,
  }));
  return <Table label={label} rows={rows} empty={null} columns={columns} />;
}
