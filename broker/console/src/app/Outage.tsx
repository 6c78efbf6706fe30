// The banner above every page while the cluster is not healthy.

import { useContext } from "preact/hooks";
import type { Schemas } from "../api/client";
import type { Query } from "../api/query";
import { plural } from "../text/format";
import { Icon } from "../ui/Icon";
import { Sentence } from "../ui/Text";
import { href, useRoute } from "./router";
import { Cluster } from "./session";

const VERDICTS = {
  Well: { word: "Healthy", tone: "good" },
  Degraded: { word: "Degraded", tone: "warn" },
  Down: { word: "Down", tone: "bad" },
  Unreachable: { word: "Unreachable", tone: "bad" },
} as const;

/** The cluster's health in one word. Absent until the first response. */
export function verdictOf({ data, error }: Query<Schemas["GatheredOverview"]>) {
  return error ? VERDICTS.Unreachable : data && VERDICTS[data.health];
}

function causeOf({ health, problems, brokers }: Schemas["GatheredOverview"]): string {
  const isRefusing = health === "Down" && !brokers.some(({ ready }) => ready);
  return [problems[0] && `${problems[0].title}.`, isRefusing && "Clients are disconnected."].filter(Boolean).join(" ");
}

export function Outage() {
  const cluster = useContext(Cluster);
  const isOverview = useRoute().path === "/";
  const verdict = verdictOf(cluster);
  if (!verdict || verdict.tone === "good") return null;
  const data = cluster.error ? undefined : cluster.data;
  return (
    <section class={`outage ${verdict.tone}`} aria-label="Cluster health">
      <Icon name="alert" />
      <p role={verdict.tone === "bad" ? "alert" : "status"}>
        <strong>The cluster is {verdict.word.toLowerCase()}.</strong>{" "}
        <Sentence text={data ? causeOf(data) : "This page may be out of date. Try the console of another broker."} />
      </p>
      {data && !isOverview && <a href={href("/")}>See {plural(data.problems.length, "problem")}</a>}
    </section>
  );
}
