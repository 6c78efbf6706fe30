// The layout shared by all views: navigation, cluster health and the user menu.

import { useContext, useEffect, useErrorBoundary, useRef } from "preact/hooks";
import { get, messageOf, post } from "../api/client";
import { useQuery } from "../api/query";
import logo from "../style/dunlin.svg";
import { Action, FormAction, Toasts } from "../ui/Action";
import { Field } from "../ui/Form";
import { Icon } from "../ui/Icon";
import { Heading } from "../ui/Layout";
import { Empty, NeedsRole, Notice } from "../ui/States";
import { Status } from "../ui/Text";
import { Outage, verdictOf } from "./Outage";
import { href, useRoute } from "./router";
import { SECTIONS, type Section, type View } from "./screens";
import { Caller, Cluster, useHasRole } from "./session";
import { toggleTheme, useTheme } from "./theme";

export function Shell() {
  const { path, params } = useRoute();
  const cluster = useQuery(() => get("/v1/overview"), [], 3000, "dialog");
  const section = SECTIONS.find(({ views }) => views.some((view) => view.path === path));
  const view = section?.views.find((view) => view.path === path);
  // Remount a detail page when its resource changes, so that an open dialog cannot act on the wrong resource.
  const key = view?.tab || path === "/" ? path : `${path}?${view?.namedBy ? params.get(view.namedBy) : params}`;
  const main = useRef<HTMLElement>(null);
  const verdict = verdictOf(cluster);
  const title = [verdict?.tone !== "good" && verdict?.word, section?.title, cluster.data?.cluster, "Dunlin"]
    .filter(Boolean)
    .join(" · ");
  useEffect(() => {
    document.title = title;
  }, [title]);
  useEffect(() => {
    // On a phone the tabs scroll sideways.
    for (const link of document.querySelectorAll("nav [aria-current]"))
      link.scrollIntoView({ block: "nearest", inline: "center" });
    scrollTo(0, 0);
  }, [path]);
  useEffect(() => {
    addEventListener("keydown", focusSearch);
    return () => removeEventListener("keydown", focusSearch);
  }, []);
  return (
    <Cluster.Provider value={cluster}>
      <div class="shell">
        <header class="side">
          <button type="button" class="skip" onClick={() => main.current?.focus()}>
            Skip to content
          </button>
          <Brand />
          <nav aria-label="Sections">
            {SECTIONS.map((one) => (
              <SectionLink key={one.title} section={one} isCurrent={one === section} />
            ))}
          </nav>
          <UserMenu />
        </header>
        <div class="page">
          <Outage />
          <main ref={main} tabIndex={-1}>
            {section && view ? <Content key={key} section={section} view={view} /> : <NotFound />}
            <Toasts />
          </main>
        </div>
      </div>
    </Cluster.Provider>
  );
}

/** The `/` key focuses the search box. */
function focusSearch(event: KeyboardEvent): void {
  const isTyping = event.composedPath().some((node) => node instanceof Element && node.matches(":read-write, select"));
  const search = document.querySelector<HTMLInputElement>("main input[type=search]");
  if (event.key !== "/" || isTyping || !search) return;
  event.preventDefault();
  search.select();
}

function Brand() {
  const cluster = useContext(Cluster);
  const verdict = verdictOf(cluster);
  return (
    <a class="brand" href={href("/")}>
      <img src={logo} alt="Dunlin" width={32} height={32} />
      <strong>{cluster.data?.cluster ?? "Dunlin"}</strong>
      {verdict && <Status tone={verdict.tone}>{verdict.word}</Status>}
    </a>
  );
}

function SectionLink({ section, isCurrent }: { section: Section; isCurrent: boolean }) {
  if (!useHasRole(section.role ?? "viewer")) return null;
  return (
    <a href={href(section.views[0].path)} aria-current={isCurrent ? "page" : undefined}>
      <Icon name={section.icon} />
      {section.title}
    </a>
  );
}

function UserMenu() {
  const { name, role } = useContext(Caller);
  const theme = useTheme();
  const other = `Switch to the ${theme === "dark" ? "light" : "dark"} theme`;
  return (
    <div class="me">
      <div title={name}>
        <strong>{name}</strong>
        <small>{role}</small>
      </div>
      {name.startsWith("account:") && (
        <FormAction
          label="Change your password"
          icon="key"
          submit="Change"
          run={(form) => post("/v1/password", { old_password: form("old"), new_password: form("new") })}
          done="Password changed."
        >
          <Field label="Current password" name="old" type="password" autocomplete="current-password" required />
          <Field label="New password" name="new" type="password" autocomplete="new-password" minLength={12} required />
        </FormAction>
      )}
      <button type="button" class="icon" onClick={toggleTheme} aria-label={other} title={other}>
        <Icon name={theme === "dark" ? "sun" : "moon"} />
      </button>
      <Action label="Log out" icon="leave" run={() => post("/v1/logout", undefined)} />
    </div>
  );
}

function Content({ section, view }: { section: Section; view: View }) {
  const [fault] = useErrorBoundary() as [unknown, () => void];
  const tabs = section.views.filter(({ tab }) => tab);
  return (
    <>
      {view.tab && (
        <Heading title={section.title}>
          {section.action && (
            <a class="button primary" href={href(section.action.path)}>
              {section.action.label}
            </a>
          )}
        </Heading>
      )}
      {view.tab && tabs.length > 1 && (
        <nav class="tabs" aria-label={section.title}>
          {tabs.map(({ path, tab }) => (
            <a key={path} href={href(path)} aria-current={path === view.path ? "page" : undefined}>
              {tab}
            </a>
          ))}
        </nav>
      )}
      {fault ? (
        <Notice tone="bad">
          Cannot display this view: {messageOf(fault)} The brokers may have been upgraded. Reload the page.
        </Notice>
      ) : (
        <NeedsRole minRole={section.role ?? "viewer"} what="This view">
          <view.screen />
        </NeedsRole>
      )}
    </>
  );
}

function NotFound() {
  return (
    <>
      <Heading title="Not found" />
      <Empty title="This page does not exist">
        Go to the <a href={href("/")}>overview</a>.
      </Empty>
    </>
  );
}
