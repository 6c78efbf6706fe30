// Shows the login page until the user is authenticated.

import { useEffect, useState } from "preact/hooks";
import { ApiError, appEvents, get, messageOf, post } from "../api/client";
import { useQuery } from "../api/query";
import { Login } from "../screens/Login";
import { Loaded } from "../ui/States";
import { currentRoute, useRoute } from "./router";
import { Shell } from "./Shell";
import { Caller } from "./session";

function whoAmI() {
  return get("/v1/whoami").catch((error: unknown) => {
    if (error instanceof ApiError && error.status === 401) return null;
    throw error;
  });
}

export function App() {
  const isArriving = useRoute().path === "/login";
  const [refusal, setRefusal] = useState<string>();
  useEffect(() => {
    if (isArriving) void completeLogin().then(setRefusal);
  }, [isArriving]);
  return isArriving ? null : <AuthGuard refusal={refusal} />;
}

/** Redeems a login link or reads an OIDC error, then removes it from the browser history. */
async function completeLogin(): Promise<string | undefined> {
  const { params } = currentRoute();
  const link = params.get("link");
  const refusal = link ? await post("/v1/login", { link }).then(() => undefined, messageOf) : params.get("error");
  location.replace("#/");
  return refusal ? messageOf(refusal) : undefined;
}

function AuthGuard({ refusal }: { refusal?: string }) {
  const caller = useQuery(whoAmI, []);
  const isIn = Boolean(caller.data);
  useEffect(() => {
    if (!isIn) return;
    appEvents.addEventListener("expired", caller.retry);
    return () => appEvents.removeEventListener("expired", caller.retry);
  }, [isIn, caller.retry]);
  if (caller.data === null) return <Login refusal={refusal} />;
  if (caller.data) {
    return (
      <Caller.Provider value={caller.data}>
        <Shell />
      </Caller.Provider>
    );
  }
  return (
    <main class="door">
      <Loaded query={caller}>{() => null}</Loaded>
    </main>
  );
}
