// Who is logged in, and the cluster as every screen knows it.

import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Schemas } from "../api/client";
import type { Query } from "../api/query";

export type Role = Schemas["AdminRole"];
export const ROLES = ["viewer", "operator", "administrator"] as const satisfies Role[];

export const Caller = createContext<Schemas["WhoAmI"]>({ name: "", role: "viewer" });
export const Cluster = createContext<Query<Schemas["GatheredOverview"]>>({ retry() {} });

/** Whether the caller has this role or a higher one. It only hides controls: the brokers decide. */
export function useMay(role: Role): boolean {
  return ROLES.indexOf(useContext(Caller).role) >= ROLES.indexOf(role);
}
