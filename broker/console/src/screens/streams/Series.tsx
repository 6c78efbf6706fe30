// Charts a numeric payload field over time. The broker aggregates the values to keep the response small.

import { type Body, post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { useParam } from "../../app/router";
import { micros, plural, precise, visible } from "../../text/format";
import { fromBase64, numbersIn, type Path } from "../../text/payload";
import { Chart } from "../../ui/Chart";
import { Choice, Field, QueryForm, submitQuery } from "../../ui/Form";
import { Empty, Loaded, Notice } from "../../ui/States";

export type Selection = Pick<Body<"/v1/streams/read">, "name" | "start" | "end" | "filter">;

const OFFERED_MAX = 12;

/** Converts a JSON path to a rule SQL expression, in which array indices start at 1. */
function expressionOf(path: Path): string {
  const steps = path.map((step) => {
    if (typeof step === "number") return `[${step + 1}]`;
    return /^[a-z_]\w*$/i.test(step) ? `.${step}` : `.'${step.replaceAll("'", "''")}'`;
  });
  return `payload${steps.join("")}`;
}

/** Suggests the numeric fields found in `samples`. */
export function Series({ selection, samples }: { selection: Selection; samples: Schemas["StreamMessage"][] }) {
  const value = useParam("value");
  const found = samples.flatMap(({ payload }) => [
    ...numbersIn(fromBase64(payload?.base64 ?? ""), expressionOf).keys(),
  ]);
  const offered = [...new Set(found)].slice(0, OFFERED_MAX);
  const options = offered.map((one) => [one, visible(one.replace("payload.", "").slice(0, 40))] as const);
  return (
    <>
      <QueryForm names={["value"]} submit="Chart">
        <Field label="Value (SQL expression)" name="value" initial={value} placeholder="payload.temperature" />
      </QueryForm>
      {options.length > 0 && (
        <div class="padded">
          <Choice label="Field to chart" options={options} value={value} choose={(value) => submitQuery({ value })} />
        </div>
      )}
      {value && <Lines request={{ ...selection, value }} />}
    </>
  );
}

function Lines({ request }: { request: Body<"/v1/streams/series"> }) {
  return (
    <Loaded query={useQuery(() => post("/v1/streams/series", request), request)}>
      {({ points, step_ms, skipped, sampled }) => {
        const line = (of: "mean" | "min" | "max") => points.map((point) => point[of]);
        const isSpread = points.some(({ min, max }) => min < max);
        const numbers = points.reduce((sum, { count }) => sum + count, 0);
        const without = skipped > 0 && `${plural(skipped, "message")} had no numeric value.`;
        return (
          <>
            {sampled && (
              <Notice tone="info">
                The chart samples the first messages of each interval and may miss peaks. Select a shorter range to
                include every message.
              </Notice>
            )}
            {numbers === 0 ? (
              <Empty title="No numeric values">
                {without || "No message matches this time range and topic filter."}
              </Empty>
            ) : (
              <>
                <Chart
                  title={request.value.slice(0, 40)}
                  times={points.map(({ at_ms }) => at_ms / 1000)}
                  lines={isSpread ? { mean: line("mean"), max: line("max"), min: line("min") } : { "": line("mean") }}
                  format={precise}
                  autoScale
                />
                <p class="padded faint">
                  {plural(numbers, "value")} in intervals of {micros(step_ms * 1000)}. {without}
                </p>
              </>
            )}
          </>
        );
      }}
    </Loaded>
  );
}
