// Empty, loading, error and partial-result states.

import type { ComponentChildren } from "preact";
import { useContext } from "preact/hooks";
import type { Schemas } from "../api/client";
import type { Live, Pages } from "../api/query";
import { Caller, type Role, useHasRole } from "../app/session";
import { duration, plural } from "../text/format";
import { Icon } from "./Icon";
import { Sentence, Status, type Tone } from "./Text";

export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <p>{children}</p>}
    </div>
  );
}

export function Notice({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <Icon name={tone === "good" ? "check" : tone === "info" ? "question" : "alert"} />
      <div>{children}</div>
    </div>
  );
}

export function UnreachableBrokers({ brokers }: { brokers: Schemas["SilentBroker"][] }) {
  if (brokers.length === 0) return null;
  return (
    <Notice tone="warn">
      This view is incomplete. {brokers.map(({ broker, reason }) => `${broker} did not respond: ${reason}. `)}
    </Notice>
  );
}

function unreachableIn(data: unknown): Schemas["SilentBroker"][] {
  return (data as { silent?: Schemas["SilentBroker"][] } | null | undefined)?.silent ?? [];
}

interface LoadedProps<T> {
  query: Pages<T>;
  /** Hides notices shown elsewhere on the page: unreachable brokers (`silent`), or also refresh errors (`all`). */
  quiet?: "silent" | "all";
  children: (data: T) => ComponentChildren;
}

/** Renders a query result with its errors, unreachable brokers and pagination. */
export function Loaded<T>({ query, quiet, children }: LoadedProps<T>) {
  const { data, error, retry, back, forward } = query;
  return (
    <>
      {error && !(quiet === "all" && data !== undefined) && (
        <Notice tone="bad">
          <Sentence text={error} /> {data !== undefined && "Showing the last data received. "}
          <button type="button" class="link" onClick={retry}>
            Try again
          </button>
        </Notice>
      )}
      {!quiet && <UnreachableBrokers brokers={unreachableIn(data)} />}
      {data !== undefined ? children(data) : !error && <div class="loading" role="status" aria-label="Loading" />}
      {(back || forward) && (
        <div class="pager">
          <button type="button" disabled={!back} onClick={back}>
            Previous
          </button>
          <button type="button" disabled={!forward} onClick={forward}>
            Next
          </button>
        </div>
      )}
    </>
  );
}

export function NeedsRole({ minRole, what, children }: { minRole: Role; what: string; children: ComponentChildren }) {
  const { role } = useContext(Caller);
  if (useHasRole(minRole)) return <>{children}</>;
  return (
    <Empty title={`${what} requires the ${minRole} role`}>Your role is {role}. Ask an administrator for access.</Empty>
  );
}

export function LiveTools<T>({ live }: { live: Live<T> }) {
  const state = live.isPaused
    ? live.isEnded
      ? "Time limit reached"
      : "Paused"
    : live.isOn
      ? "Live"
      : live.error
        ? "Failed"
        : "Starting";
  return (
    <>
      <Status tone={live.isOn ? "good" : "plain"}>{state}</Status>
      <button type="button" onClick={live.toggle}>
        {live.isPaused ? "Resume" : "Pause"}
      </button>
      <button type="button" onClick={live.clear}>
        Clear
      </button>
    </>
  );
}

export function LiveNotices<T>({ live }: { live: Live<T> }) {
  return (
    <>
      {live.error && (
        <Notice tone="bad">
          <Sentence text={live.error} />
        </Notice>
      )}
      <UnreachableBrokers brokers={live.silent} />
      {live.gapMs > 0 && (
        <Notice tone="warn">
          The browser or the network delayed updates, so {duration(live.gapMs / 1000)} of traffic is missing from this
          view.
        </Notice>
      )}
      {live.dropped > 0 && (
        <Notice tone="info">
          This view has skipped {plural(live.dropped, "item")} because it could not keep up. Delivery to clients was not
          affected.
        </Notice>
      )}
    </>
  );
}
