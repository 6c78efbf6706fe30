// The admin API, typed by its OpenAPI document.

import type { components, paths } from "./schema";

export type Schemas = components["schemas"];

type Json<T> = T extends { content: { "application/json": infer J } } ? J : undefined;
type PathOf<M extends string> = { [P in keyof paths]: paths[P] extends Record<M, object> ? P : never }[keyof paths];
type ResponseOf<O> = O extends { responses: { 200: infer R } } ? Json<R> : never;

export type PostPath = PathOf<"post">;
export type Body<P extends PostPath> = paths[P]["post"] extends { requestBody: infer R } ? Json<R> : undefined;
export type ApiResponse<P extends PostPath> = ResponseOf<paths[P]["post"]>;

/** Longer than the broker's 15-second request timeout. */
const TIMEOUT_MS = 20_000;

/** Event bus for session expiry (`expired`) and changes made by the user (`changed`). */
export const appEvents = new EventTarget();

/** Reloads every view that is open. */
export function changed(): void {
  appEvents.dispatchEvent(new Event("changed"));
}

/** A failed request. `status` is 0 if there was no response. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

export function messageOf(error: unknown): string {
  const text = error instanceof Error ? error.message : String(error);
  return text.charAt(0).toUpperCase() + text.slice(1) + (/[.?!]$/.test(text) ? "" : ".");
}

export function get<P extends PathOf<"get">>(
  path: P,
  query?: paths[P]["get"]["parameters"]["query"],
): Promise<ResponseOf<paths[P]["get"]>> {
  const given = Object.entries(query ?? {}).filter(([, value]) => value != null);
  const search = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
  return request("GET", given.length > 0 ? `${path}?${search}` : path);
}

export function post<P extends PostPath>(path: P, body: Body<P>): Promise<ApiResponse<P>> {
  return request("POST", path, body);
}

async function request<T>(method: string, path: string, body?: unknown): Promise<T> {
  const response = await fetch(`.${path}`, {
    method,
    headers: { "X-Dunlin-Console": "1", "Content-Type": "application/json" },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).catch(() => {
    throw new ApiError(0, "the broker that serves this page is not responding");
  });
  // A proxy may return an error page that is not JSON.
  const answer: unknown = await response.json().catch(() => undefined);
  if (response.ok && answer !== undefined) return answer as T;
  // The `expired` handler calls `/v1/whoami`, so exclude that path to avoid a loop.
  if (response.status === 401 && path !== "/v1/whoami") appEvents.dispatchEvent(new Event("expired"));
  const refusal = answer as Partial<Schemas["ErrorBody"]> | undefined;
  throw new ApiError(response.status, refusal?.message ?? `a proxy returned status ${response.status}`);
}
