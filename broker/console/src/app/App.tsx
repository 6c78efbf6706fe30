// Shows the login page until the user is authenticated.

import { useEffect, useState } from "preact/hooks";
import { Failure, get, messageOf, news, post } from "../api/client";
import { useQuery } from "../api/query";
import { Login } from "../screens/Login";
import { Loaded } from "../ui/States";
import { here, usePlace } from "./place";
import { Shell } from "./Shell";
import { Caller } from "./session";

function whoAmI() {
  return get("/v1/whoami").catch((error: unknown) => {
    if (error instanceof Failure && error.status === 401) return null;
    throw error;
  });
}

export function App() {
  const isArriving = usePlace().path === "/login";
  const [refusal, setRefusal] = useState<string>();
  useEffect(() => {
    if (isArriving) void arrive().then(setRefusal);
  }, [isArriving]);
  return isArriving ? null : <Gate refusal={refusal} />;
}

/** Redeems a login link or reads an OIDC error, then removes it from the browser history. */
async function arrive(): Promise<string | undefined> {
  const { params } = here();
  const link = params.get("link");
  const refusal = link ? await post("/v1/login", { link }).then(() => undefined, messageOf) : params.get("error");
  location.replace("#/");
  return refusal ? messageOf(refusal) : undefined;
}

function Gate({ refusal }: { refusal?: string }) {
  const caller = useQuery(whoAmI, []);
  const isIn = Boolean(caller.data);
  useEffect(() => {
    if (!isIn) return;
    news.addEventListener("expired", caller.retry);
    return () => news.removeEventListener("expired", caller.retry);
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
