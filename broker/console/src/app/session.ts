// Contexts for the logged-in user and the cluster overview.

import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Schemas } from "../api/client";
import type { Query } from "../api/query";

export type Role = Schemas["AdminRole"];
export const ROLES = ["viewer", "operator", "administrator"] as const satisfies Role[];

export const Caller = createContext<Schemas["WhoAmI"]>({ name: "", role: "viewer" });
export const Cluster = createContext<Query<Schemas["GatheredOverview"]>>({ retry() {} });

/** Whether the user has at least this role. This only hides controls; the brokers enforce authorisation. */
export function useHasRole(role: Role): boolean {
  return ROLES.indexOf(useContext(Caller).role) >= ROLES.indexOf(role);
}
